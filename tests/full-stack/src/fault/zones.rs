//! Draws the faults of a run with zones. Most of them hit relays, or the lines between them.

use std::time::Duration;

use bellwether::status::ZoneName;
use bellwether_protocol::zones::relays;

use super::draw::{draw_partition_time, draw_rough};
use super::{Fault, FaultPlan};
use crate::net::Impairment;
use crate::plan::{name, zone_name};
use crate::rng::Rng;

/// Draws three to eight faults.
pub(crate) fn draw_in_zones(rng: &mut Rng, zones: &[Vec<usize>], load: Duration) -> Vec<FaultPlan> {
    let mut faults: Vec<FaultPlan> = Vec::new();
    for _ in 0..rng.within(3, 8) {
        let (fault, duration) = draw_fault(rng, zones);
        let latest = load.saturating_sub(duration).as_millis() as u64;
        faults.push(FaultPlan {
            after: Duration::from_millis(rng.within(0, latest)),
            duration,
            fault,
        });
    }
    faults.sort_by_key(|fault| fault.after);
    faults
}

/// Draws a cut between two zones, for the outage at the end of a run.
pub(crate) fn draw_between_zones(rng: &mut Rng, zones: &[Vec<usize>]) -> FaultPlan {
    let (here, there) = draw_pair(rng, zones);
    FaultPlan {
        after: Duration::ZERO,
        duration: Duration::from_millis(rng.within(500, 15_000)),
        fault: cut(&zones[here], &zones[there]),
    }
}

fn draw_fault(rng: &mut Rng, zones: &[Vec<usize>]) -> (Fault, Duration) {
    let (here, there) = draw_pair(rng, zones);
    let (near, far) = (&zones[here], &zones[there]);
    let ranked = ranked(near, there);
    let (first, rest) = ranked.split_at(1);
    let both = ranked.iter().take(2).copied().collect();
    let short = Duration::from_millis(rng.within(500, 15_000));
    let away = Duration::from_millis(*rng.pick(&[0, 500, 4_000, 12_000]));
    let between = |impairment| Fault::Between {
        one: near.clone(),
        other: far.clone(),
        impairment,
    };
    match rng.within(1, 100) {
        1..=18 => (Fault::Crash { nodes: first.to_vec() }, away),
        19..=26 => (Fault::Crash { nodes: both }, away),
        27..=30 => (Fault::Crash { nodes: near.clone() }, away),
        31..=40 => (Fault::Stop { nodes: ranked }, away / 4),
        41..=52 => {
            let others = zones.concat().into_iter().filter(|node| !near.contains(node));
            (cut(near, &others.collect::<Vec<_>>()), draw_partition_time(rng))
        }
        53..=58 => (cut(near, far), short),
        // The second relay has to take over.
        59..=66 => (cut(first, far), short),
        // Both parts of the zone have a relay.
        67..=76 => (cut(first, rest), short),
        77..=84 => {
            let bytes_per_ms = rng.within(5, 60);
            (between(Impairment::Narrow { bytes_per_ms }), short)
        }
        85..=92 => (between(draw_rough(rng)), short),
        93..=96 => (Fault::NoReading { node: ranked[0] }, short),
        _ => (Fault::Rotate { each: away / 20 }, short),
    }
}

fn cut(one: &[usize], other: &[usize]) -> Fault {
    Fault::Between {
        one: one.to_vec(),
        other: other.to_vec(),
        impairment: Impairment::Cut,
    }
}

/// Draws the places of two zones.
fn draw_pair(rng: &mut Rng, zones: &[Vec<usize>]) -> (usize, usize) {
    let last = zones.len() as u64 - 1;
    let (one, step) = (rng.within(0, last) as usize, rng.within(1, last) as usize);
    (one, (one + step) % zones.len())
}

/// The nodes of a zone in the order in which they are relays to the zone at the place `other`.
fn ranked(nodes: &[usize], other: usize) -> Vec<usize> {
    let ids: Vec<_> = nodes.iter().filter_map(|node| name(*node).parse().ok()).collect();
    let other = ZoneName::new(&zone_name(other)).expect("names of plans are valid");
    let number = |id: &bellwether::NodeId| nodes.iter().copied().find(|node| name(*node) == id.as_str());
    relays(&other, &ids, usize::MAX).iter().filter_map(number).collect()
}
