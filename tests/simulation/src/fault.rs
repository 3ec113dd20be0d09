//! Faults: drawn with the plan, and applied when they are due.

use bellwether_protocol::lane::Lane;

use crate::random::Random;
use crate::time::{MS, SECOND};

/// Duration of a long fault. Members that are down leave the view before its end.
const LONG: u64 = 320 * SECOND;
/// Time between two changes of a flapping path.
pub(crate) const FLAP_EVERY: u64 = 200 * MS;

/// A fault with its times. All times are in microseconds.
#[derive(Debug, Clone)]
pub(crate) struct Planned {
    pub(crate) begins_at: u64,
    pub(crate) lasts: u64,
    pub(crate) fault: Fault,
}

/// A kind of fault. Hosts are numbered from 0; each has one node. In a `mask`, bit `n` stands for host `n`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The connections from one host to another are lost: all of them, or those of one lane.
    Loss { from: usize, to: usize, lane: Option<Lane> },
    /// Data between two hosts takes `extra` microseconds more.
    Delay { a: usize, b: usize, extra: u64 },
    /// Part of the data between two hosts is lost and sent again.
    Lossy { a: usize, b: usize, percent: u64 },
    /// The network is partitioned into the hosts of the mask and the others.
    Split { mask: u32 },
    /// Nothing gets from one host to another, but everything gets back.
    OneWay { from: usize, to: usize },
    /// Nothing gets from one of two hosts to the other, but both reach the rest.
    Pair { a: usize, b: usize },
    /// The path between two hosts is cut and restored repeatedly.
    Flap { a: usize, b: usize },
    /// A node is killed, and started again when the fault ends.
    Crash { host: usize },
    /// A node is stopped cleanly, and started again when the fault ends.
    Stop { host: usize },
    /// The power of the hosts in the mask fails, and one of them loses its disk. Their nodes are started again when the
    /// fault ends.
    LostDisk { host: usize, mask: u32 },
    /// A node is suspended.
    Pause { host: usize },
    /// All wall clocks jump by `ms` milliseconds, back if negative.
    ClockJump { ms: i64 },
    /// A second node with the id of node `of` starts on the spare host.
    Duplicate { of: usize },
    /// The subscribers on a host stop reading.
    Sleep { host: usize },
    /// The disk of a host is full: `free` bytes still fit.
    FullDisk { host: usize, free: usize },
    /// The disk of a host fails to sync once.
    FailedSync { host: usize },
}

impl Planned {
    pub(crate) fn ends_at(&self) -> u64 {
        self.begins_at + self.lasts
    }

    /// Draws the faults of a run.
    pub(crate) fn draw_all(random: &mut Random, nodes: usize, busy_for: u64, is_long: bool) -> Vec<Self> {
        let count = random.between(3, 10);
        let mut all: Vec<Self> = (0..count).map(|_| Self::draw(random, nodes, busy_for)).collect();
        if is_long {
            let host = random.index(nodes);
            let fault = if random.percent(60) {
                Fault::Split { mask: 1 << host }
            } else {
                Fault::Crash { host }
            };
            all.push(Self {
                begins_at: random.between(SECOND, busy_for),
                lasts: LONG,
                fault,
            });
        }
        all.sort_by_key(|planned| planned.begins_at);
        all
    }

    /// Draws the faults of disks.
    pub(crate) fn draw_on_disks(random: &mut Random, nodes: usize, busy_for: u64) -> Vec<Self> {
        let draw = |_| {
            let host = random.index(nodes);
            let (fault, lasts) = match random.percent(60) {
                true => {
                    let free = random.index(3_000);
                    (Fault::FullDisk { host, free }, random.between(100 * MS, 4 * SECOND))
                }
                false => (Fault::FailedSync { host }, 0),
            };
            Self {
                begins_at: random.between(SECOND, busy_for),
                lasts,
                fault,
            }
        };
        (0..3).map(draw).collect()
    }

    /// Draws the losses of a disk. In one run it is always the same one: what was only there and on a second lost disk
    /// is gone.
    pub(crate) fn draw_lost_disk(random: &mut Random, nodes: usize, busy_for: u64) -> Vec<Self> {
        let host = random.index(nodes);
        let draw = |_| {
            let others = random.below(1 << nodes) as u32;
            Self {
                begins_at: random.between(2 * SECOND, busy_for),
                lasts: random.between(10 * MS, 2 * SECOND),
                fault: Fault::LostDisk {
                    host,
                    mask: others | 1 << host,
                },
            }
        };
        (0..2).map(draw).collect()
    }

    /// Draws a cut or a pause that ends shortly before or after the time limit of a ping, of a member without a link, or
    /// of a silent connection.
    pub(crate) fn draw_near_limit(random: &mut Random, nodes: usize, busy_for: u64) -> Self {
        let a = random.index(nodes);
        let b = (a + 1 + random.index(nodes - 1)) % nodes;
        let limit = random.pick(&[SECOND, 2 * SECOND, 6 * SECOND]);
        Self {
            begins_at: random.between(SECOND, busy_for),
            lasts: random.between(limit - 300 * MS, limit + 300 * MS),
            fault: match random.below(4) {
                0 => Fault::Pair { a, b },
                1 => Fault::OneWay { from: a, to: b },
                2 => Fault::Split { mask: 1 << a },
                _ => Fault::Pause { host: a },
            },
        }
    }

    /// Draws a cut of one node, which ends twice in that time.
    pub(crate) fn draw_restarts_in_cut(random: &mut Random, nodes: usize, busy_for: u64) -> [Self; 3] {
        let (host, cut_at) = (random.index(nodes), random.between(SECOND, busy_for / 2));
        let lasts = random.between(3 * SECOND, 9 * SECOND);
        let [first, second] = [1, 2].map(|thirds| Self {
            begins_at: cut_at + lasts * thirds / 3,
            lasts: 100 * MS,
            fault: if random.percent(75) {
                Fault::Crash { host }
            } else {
                Fault::Stop { host }
            },
        });
        let fault = Fault::Split { mask: 1 << host };
        [
            Self {
                begins_at: cut_at,
                lasts,
                fault,
            },
            first,
            second,
        ]
    }

    fn draw(random: &mut Random, nodes: usize, busy_for: u64) -> Self {
        let begins_at = random.between(SECOND, busy_for);
        let host = random.index(nodes);
        let other = (host + 1 + random.index(nodes - 1)) % nodes;
        let short = random.between(100 * MS, 3 * SECOND);
        let long = random.between(3 * SECOND, 9 * SECOND);
        let cut = random.pick(&[short, short, long]);
        let (a, b) = (host, other);
        let (fault, lasts) = match random.below(24) {
            0..=2 => {
                let lane = random.pick(&[None, Some(Lane::Urgent), Some(Lane::Events), Some(Lane::Bulk)]);
                (Fault::Loss { from: a, to: b, lane }, 0)
            }
            3 => (
                Fault::Delay {
                    a,
                    b,
                    extra: random.between(20 * MS, 800 * MS),
                },
                cut,
            ),
            4 | 5 => (
                Fault::Lossy {
                    a,
                    b,
                    percent: random.between(5, 60),
                },
                cut,
            ),
            6..=8 => (
                Fault::Split {
                    mask: random.between(1, (1 << nodes) - 2) as u32,
                },
                cut,
            ),
            9 | 10 => (Fault::OneWay { from: a, to: b }, cut),
            11 | 12 => (Fault::Pair { a, b }, cut),
            13 => (Fault::Flap { a, b }, cut),
            14..=16 => (Fault::Crash { host }, random.pick(&[10 * MS, 500 * MS, short, cut])),
            17..=19 => (Fault::Stop { host }, random.pick(&[short, cut])),
            20 => (Fault::Pause { host }, random.pick(&[short, cut])),
            21 => (
                Fault::ClockJump {
                    ms: random.pick(&[3_600_000, -3_600_000]),
                },
                0,
            ),
            22 => (Fault::Duplicate { of: host }, 4 * SECOND),
            _ => (Fault::Sleep { host }, short),
        };
        Self {
            begins_at,
            lasts,
            fault,
        }
    }
}
