//! Draws the faults of a run.

use std::time::Duration;

use super::{Damage, Fault, FaultPlan};
use crate::net::Impairment;
use crate::rng::Rng;

/// Time at the beginning reserved for a duplicate node, which is tried without other faults.
const DUPLICATE_ALONE: Duration = Duration::from_secs(8);
/// Times of silence, in milliseconds, after which nodes react: a request for copies is given up (1 s), a suspect counts
/// as down (2 s), a keep-alive packet is due (3 s), and a connection is lost at one end (6 s, up to 3 s earlier if
/// nothing was sent before) or at both (9 s).
const TIME_LIMITS_MS: [u64; 7] = [1_000, 2_000, 3_000, 4_000, 5_000, 6_000, 9_000];
/// Greatest difference, in milliseconds, between an outage and the time limit near which it ends.
const NEAR_LIMIT_MS: u64 = 500;

/// Draws three to ten faults for `count` nodes.
pub(crate) fn draw_all(rng: &mut Rng, count: usize, load: Duration) -> Vec<FaultPlan> {
    let mut faults: Vec<FaultPlan> = Vec::new();
    let mut earliest = Duration::ZERO;
    if rng.in_thousand(120) {
        faults.push(FaultPlan {
            after: Duration::ZERO,
            duration: Duration::from_secs(4),
            fault: Fault::Duplicate {
                node: draw_node(rng, count),
            },
        });
        earliest = DUPLICATE_ALONE;
    }
    let wanted = rng.within(3, 10);
    while (faults.len() as u64) < wanted {
        let (fault, duration) = draw_fault(rng, count);
        let latest = load.saturating_sub(duration).max(earliest + Duration::from_secs(1));
        let after = rng.within(earliest.as_millis() as u64, latest.as_millis() as u64);
        faults.push(FaultPlan {
            after: Duration::from_millis(after),
            duration,
            fault,
        });
    }
    faults.sort_by_key(|fault| fault.after);
    faults
}

/// Draws the time for which the disk of a node is full.
pub(crate) fn draw_full_disk(rng: &mut Rng, count: usize, load: Duration) -> FaultPlan {
    let load = load.as_millis() as u64;
    FaultPlan {
        after: Duration::from_millis(rng.within(0, load / 2)),
        duration: Duration::from_millis(rng.within(500, 8_000)),
        fault: Fault::FullDisk {
            node: draw_node(rng, count),
        },
    }
}

/// Draws the loss of a disk. It is not that of node 1, which may have no seeds: others would find it late on another
/// host.
pub(crate) fn draw_lost_disk(rng: &mut Rng, count: usize) -> FaultPlan {
    let lost = usize::try_from(rng.within(2, count as u64)).unwrap_or(2);
    let nodes = (1..=count).filter(|node| *node == lost || rng.in_thousand(500));
    let nodes = nodes.collect();
    FaultPlan {
        after: Duration::ZERO,
        duration: Duration::from_millis(rng.within(100, 3_000)),
        fault: Fault::LostDisk {
            lost,
            nodes,
            clock_ms: *rng.pick(&[0, 0, -3_600_000]),
        },
    }
}

/// Draws the loss of the home of a stream.
pub(crate) fn draw_lost_home(rng: &mut Rng, count: usize) -> FaultPlan {
    let [node, after] = [count, count - 1].map(|most| usize::try_from(rng.within(1, most as u64)).unwrap_or(1));
    FaultPlan {
        after: Duration::ZERO,
        duration: Duration::from_millis(rng.within(200, 1_500)),
        fault: Fault::LostHome {
            node,
            loses_files: rng.in_thousand(400),
            successor: rng.in_thousand(500).then_some((node - 1 + after) % count + 1),
        },
    }
}

/// Draws a fault of the network that mostly ends shortly before or after one of the mesh's time limits. `after` is not
/// used.
pub(crate) fn draw_outage(rng: &mut Rng, count: usize) -> FaultPlan {
    let (one, other) = draw_pair(rng, count);
    let fault = match rng.within(1, 10) {
        1..=3 => Fault::Pair { one, other },
        4 => Fault::OneWay { from: one, to: other },
        5..=6 => Fault::Partition { left: vec![one] },
        7..=8 => Fault::Suspend { node: one },
        _ => Fault::Lane {
            node: one,
            lane: usize::try_from(rng.within(0, 2)).unwrap_or_default(),
        },
    };
    let duration = match rng.within(1, 20) {
        1..=16 => {
            let limit = rng.pick(&TIME_LIMITS_MS);
            rng.within(limit.saturating_sub(NEAR_LIMIT_MS), limit + NEAR_LIMIT_MS)
        }
        17..=19 => rng.within(50, 12_000),
        _ => rng.within(12_000, 60_000),
    };
    FaultPlan {
        after: Duration::ZERO,
        duration: Duration::from_millis(duration),
        fault,
    }
}

/// Draws the damage to a disk. A backup is made after this time.
pub(crate) fn draw_damaged_disk(rng: &mut Rng, count: usize, load: Duration) -> FaultPlan {
    let damaged = draw_node(rng, count);
    let nodes = (1..=count).filter(|node| *node == damaged || rng.in_thousand(200));
    FaultPlan {
        fault: Fault::DamagedDisk {
            damaged,
            nodes: nodes.collect(),
            damage: *rng.pick(&[
                Damage::OldBackup,
                Damage::OldBackup,
                Damage::HalfLost,
                Damage::FlippedByte,
            ]),
        },
        after: Duration::from_millis(rng.within(0, load.as_millis() as u64)),
        duration: Duration::from_millis(rng.within(100, 3_000)),
    }
}

fn draw_fault(rng: &mut Rng, count: usize) -> (Fault, Duration) {
    let (one, other) = draw_pair(rng, count);
    let short = Duration::from_millis(rng.within(500, 15_000));
    match rng.within(1, 100) {
        1..=18 => (Fault::Rough(draw_rough(rng)), short),
        19..=22 => {
            let bytes_per_ms = rng.within(5, 60);
            let node = one;
            (Fault::Narrow { node, bytes_per_ms }, short)
        }
        23..=38 => (
            Fault::Partition {
                left: draw_some(rng, count),
            },
            draw_partition_time(rng),
        ),
        39..=45 => (Fault::OneWay { from: one, to: other }, short),
        46..=51 => (Fault::Pair { one, other }, short),
        52..=57 => {
            let each = Duration::from_millis(*rng.pick(&[200, 200, 700, 2000]));
            (Fault::Flapping { one, other, each }, short)
        }
        58..=72 => {
            let nodes = match rng.within(1, 10) {
                1..=8 => vec![one],
                9 => draw_some(rng, count),
                _ => (1..=count).collect(),
            };
            let at_once = rng.in_thousand(500);
            let away = if at_once { 0 } else { rng.within(100, 30_000) };
            (Fault::Crash { nodes }, Duration::from_millis(away))
        }
        73..=76 => {
            let clock_ms = *rng.pick(&[0, 0, -3_600_000]);
            (Fault::Replace { node: one, clock_ms }, short)
        }
        77 => {
            let times = rng.within(5, 20);
            (Fault::CrashLoop { node: one, times }, Duration::ZERO)
        }
        78..=83 => {
            let by_ms = *rng.pick(&[3_600_000, -3_600_000]);
            let restart = rng.in_thousand(600);
            (
                Fault::Clock {
                    node: one,
                    by_ms,
                    restart,
                },
                short,
            )
        }
        84..=90 => (Fault::NoReading { node: one }, short),
        91..=94 => {
            let each = Duration::from_millis(*rng.pick(&[0, 50, 700]));
            (Fault::Rotate { each }, each * 3 * u32::try_from(count).unwrap_or(1))
        }
        _ => {
            let all = rng.in_thousand(300);
            let nodes = if all { (1..=count).collect() } else { vec![one] };
            (Fault::Stop { nodes }, Duration::from_millis(rng.within(0, 4000)))
        }
    }
}

pub(super) fn draw_rough(rng: &mut Rng) -> Impairment {
    Impairment::Rough {
        loss: *rng.pick(&[0, 10, 50, 50, 150, 300]),
        duplicates: *rng.pick(&[0, 20, 200]),
        jitter_ms: *rng.pick(&[0, 20, 100, 400]),
    }
}

pub(super) fn draw_partition_time(rng: &mut Rng) -> Duration {
    Duration::from_millis(match rng.within(1, 25) {
        1..=10 => rng.within(300, 4000),
        11..=20 => rng.within(4000, 15_000),
        21..=24 => rng.within(15_000, 40_000),
        _ => 120_000,
    })
}

fn draw_node(rng: &mut Rng, count: usize) -> usize {
    usize::try_from(rng.within(1, count as u64)).unwrap_or(1)
}

fn draw_pair(rng: &mut Rng, count: usize) -> (usize, usize) {
    let one = draw_node(rng, count);
    let step = usize::try_from(rng.within(1, count as u64 - 1)).unwrap_or(1);
    (one, (one - 1 + step) % count + 1)
}

/// Draws at least one of the nodes, but not all.
fn draw_some(rng: &mut Rng, count: usize) -> Vec<usize> {
    let all_but_one = rng.in_thousand(200);
    let (one, _) = draw_pair(rng, count);
    let is_in = |rng: &mut Rng, node: usize| match all_but_one {
        true => node != one,
        false => node == one || (node != one % count + 1 && rng.in_thousand(300)),
    };
    (1..=count).filter(|node| is_in(rng, *node)).collect()
}
