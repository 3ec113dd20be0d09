//! Draws the faults of a run with workloads. Most of them are restarts, of the home of the streams or during a cut.

use std::time::Duration;

use super::draw::draw_rough;
use super::{Fault, FaultPlan};
use crate::rng::Rng;

/// Draws three to six faults of `nodes`, and the first start of the `newcomer`, which no other fault starts.
pub(crate) fn draw_restarts(
    rng: &mut Rng,
    nodes: &[usize],
    home: usize,
    newcomer: Option<usize>,
    load: Duration,
) -> Vec<FaultPlan> {
    let mut drawn: Vec<_> = (0..rng.within(3, 6)).map(|_| draw_fault(rng, nodes, home)).collect();
    if let Some(node) = newcomer {
        let cut = Duration::from_millis(rng.within(1_000, 16_000));
        drawn.push((Fault::StartInCut { node, is_clean: true }, cut));
    }
    let planned = drawn.into_iter().map(|(fault, duration)| FaultPlan {
        after: Duration::from_millis(rng.within(0, load.saturating_sub(duration).as_millis() as u64)),
        duration,
        fault,
    });
    let mut faults: Vec<_> = planned.collect();
    faults.sort_by_key(|fault| fault.after);
    faults
}

/// Draws a fault by which the home is dead or cut off for the time `away`, while the other nodes go on publishing.
pub(crate) fn draw_absent_home(rng: &mut Rng, home: usize, away: Duration, load: Duration) -> FaultPlan {
    FaultPlan {
        after: Duration::from_millis(rng.within(0, load.as_millis() as u64)),
        duration: away,
        fault: match rng.in_thousand(500) {
            true => Fault::Crash { nodes: vec![home] },
            false => Fault::Partition { left: vec![home] },
        },
    }
}

fn draw_fault(rng: &mut Rng, all: &[usize], home: usize) -> (Fault, Duration) {
    let node = *rng.pick(all);
    let nodes = vec![if rng.in_thousand(500) { home } else { node }];
    let away = Duration::from_millis(*rng.pick(&[0, 300, 1_000, 4_000]));
    let cut = Duration::from_millis(rng.within(500, 16_000));
    match rng.within(1, 100) {
        1..=35 => (Fault::Stop { nodes }, away),
        36..=55 => (Fault::Crash { nodes }, away),
        56..=60 => (Fault::Crash { nodes: all.to_vec() }, away),
        61..=75 => (Fault::StartInCut { node, is_clean: true }, cut),
        76..=85 => (Fault::StartInCut { node, is_clean: false }, cut),
        86..=94 => (Fault::Partition { left: nodes }, cut / 2),
        _ => (Fault::Rough(draw_rough(rng)), cut / 2),
    }
}
