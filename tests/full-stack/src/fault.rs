//! Faults of a run, and their times.

mod draw;
mod restarts;
mod zones;

use std::time::Duration;

pub(crate) use self::draw::{draw_all, draw_damaged_disk, draw_full_disk, draw_lost_disk, draw_lost_home, draw_outage};
pub(crate) use self::restarts::{draw_absent_home, draw_restarts};
pub(crate) use self::zones::{draw_between_zones, draw_in_zones};
use crate::net::{Condition, Hosts, Impairment};

/// Offset from a host's number to that of its replacement.
pub const REPLACEMENT: usize = 8;

/// A fault with its times, counted from the end of the warm-up.
#[derive(Debug, Clone)]
pub struct FaultPlan {
    /// When the fault begins.
    pub after: Duration,
    /// How long the fault lasts. For a crash or stop: how long the node stays away.
    pub duration: Duration,
    /// The fault.
    pub fault: Fault,
}

/// A kind of fault. Nodes are identified by number, from 1.
#[derive(Debug, Clone)]
pub enum Fault {
    /// F1: datagrams on all paths are lost, duplicated and reordered.
    Rough(Impairment),
    /// The bandwidth of all paths of one node is low.
    Narrow {
        /// The affected node.
        node: usize,
        /// Bandwidth in bytes per millisecond.
        bytes_per_ms: u64,
    },
    /// F2: the mesh is partitioned in two.
    Partition {
        /// The nodes on one side; all others are on the other.
        left: Vec<usize>,
    },
    /// F3: nothing gets from one node to another, but everything gets back.
    OneWay {
        /// The node whose datagrams are lost.
        from: usize,
        /// The node that does not receive them.
        to: usize,
    },
    /// F3: two nodes cannot reach each other, but both reach the rest.
    Pair {
        /// One node.
        one: usize,
        /// The other node.
        other: usize,
    },
    /// F2: the paths between some nodes and some others are impaired in both directions, such as those between zones.
    Between {
        /// The nodes on one side.
        one: Vec<usize>,
        /// The nodes on the other side.
        other: Vec<usize>,
        /// What happens to their datagrams.
        impairment: Impairment,
    },
    /// F3: the connections by which a node has dialed all others are cut, but only those of one lane.
    Lane {
        /// The node that has dialed.
        node: usize,
        /// The place of the lane among those that the node has dialed, counted from 0 in the order of their first dials.
        lane: usize,
    },
    /// F4: the path between two nodes is cut and restored repeatedly.
    Flapping {
        /// One node.
        one: usize,
        /// The other node.
        other: usize,
        /// How long the path is cut, and then how long it works.
        each: Duration,
    },
    /// F5: nodes are killed and started again.
    Crash {
        /// The nodes, killed at the same time.
        nodes: Vec<usize>,
    },
    /// F5: a node is killed and started again with its id on another host, without its data.
    Replace {
        /// The node.
        node: usize,
        /// Offset of the other host's clock, in milliseconds.
        clock_ms: i64,
    },
    /// F5: the power of several nodes fails, and one of them loses its disk. It comes back last, on another host; until
    /// then, the others read its messages from copies. This begins once all other faults are over.
    LostDisk {
        /// The node that loses its disk.
        lost: usize,
        /// All nodes whose power fails, this one included.
        nodes: Vec<usize>,
        /// Offset of the other host's clock, in milliseconds.
        clock_ms: i64,
    },
    /// F14: the power of several nodes fails, and the disk of one of them is damaged before it is started again. The
    /// others come back after it. This begins once all faults of other kinds are over.
    DamagedDisk {
        /// The node whose disk is damaged.
        damaged: usize,
        /// All nodes whose power fails, this one included.
        nodes: Vec<usize>,
        /// The damage.
        damage: Damage,
    },
    /// F5: the stream is moved to a node, and the power of that fails while the disks of the holders take nothing. This
    /// begins once all faults of other kinds are over.
    LostHome {
        /// The node.
        node: usize,
        /// Whether it comes back without its files of streams.
        loses_files: bool,
        /// The node that takes the stream over before it comes back, if any.
        successor: Option<usize>,
    },
    /// F5: a node is killed, and started again without its files of streams.
    Emptied {
        /// The node.
        node: usize,
    },
    /// F2, F5: a node is cut off from all others, and started in the middle of that time. If it is running, it ends first.
    StartInCut {
        /// The node.
        node: usize,
        /// Whether it is stopped cleanly. Otherwise it is killed.
        is_clean: bool,
    },
    /// F6: a node is killed and started repeatedly.
    CrashLoop {
        /// The node.
        node: usize,
        /// Number of kills.
        times: u64,
    },
    /// F7: a node is suspended, as the others see it: nothing comes from it, and it gets everything at once when it
    /// continues. Its own timers go on.
    Suspend {
        /// The node.
        node: usize,
    },
    /// F8: a node's clock jumps, and is corrected at the end.
    Clock {
        /// The node.
        node: usize,
        /// Size of the jump in milliseconds; negative means back.
        by_ms: i64,
        /// Whether the node is killed and restarted while its clock is wrong.
        restart: bool,
    },
    /// F9: a second node with the same id is started on another host.
    Duplicate {
        /// The node whose id is used.
        node: usize,
    },
    /// F10: no subscriber of a node reads.
    NoReading {
        /// The node.
        node: usize,
    },
    /// F15: the disk of a node is full.
    FullDisk {
        /// The node.
        node: usize,
    },
    /// F13: nodes are stopped cleanly under load, and started again.
    Stop {
        /// The nodes, one after the other.
        nodes: Vec<usize>,
    },
    /// F21: the cluster secret is replaced on all nodes, one after the other, in three rounds: the new one is added,
    /// put first, and the old one removed.
    Rotate {
        /// Pause between one node and the next.
        each: Duration,
    },
}

/// The damage to the disk of a node that is not running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// All files are those of an earlier moment, as after the restoration of a backup.
    OldBackup,
    /// A file with messages of the node has lost its second half.
    HalfLost,
    /// One byte has changed in a file with messages of the node.
    FlippedByte,
}

impl Fault {
    /// The fault's name in the history.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Rough(_) => "rough",
            Self::Narrow { .. } => "narrow",
            Self::Partition { .. } => "partition",
            Self::OneWay { .. } => "one_way",
            Self::Pair { .. } => "pair",
            Self::Between { .. } => "between",
            Self::Lane { .. } => "lane",
            Self::Flapping { .. } => "flapping",
            Self::Crash { .. } => "crash",
            Self::Replace { .. } => "replace",
            Self::LostDisk { .. } => "lost_disk",
            Self::DamagedDisk { .. } => "damaged_disk",
            Self::LostHome { .. } => "lost_home",
            Self::Emptied { .. } => "emptied",
            Self::StartInCut { .. } => "start_in_cut",
            Self::CrashLoop { .. } => "crash_loop",
            Self::Suspend { .. } => "suspend",
            Self::Clock { .. } => "clock",
            Self::Duplicate { .. } => "duplicate",
            Self::NoReading { .. } => "no_reading",
            Self::FullDisk { .. } => "full_disk",
            Self::Stop { .. } => "stop",
            Self::Rotate { .. } => "rotate",
        }
    }

    /// The nodes whose links or processes are affected; all if empty.
    pub fn nodes(&self) -> Vec<usize> {
        match self {
            // Any node may be a relay for the others.
            Self::Rough(_) | Self::Rotate { .. } | Self::Between { .. } | Self::StartInCut { .. } => Vec::new(),
            Self::Partition { left: nodes }
            | Self::Crash { nodes }
            | Self::LostDisk { nodes, .. }
            | Self::DamagedDisk { nodes, .. }
            | Self::Stop { nodes } => nodes.clone(),
            Self::OneWay { from: one, to: other } | Self::Pair { one, other } | Self::Flapping { one, other, .. } => {
                vec![*one, *other]
            }
            Self::Narrow { node, .. }
            | Self::Lane { node, .. }
            | Self::Replace { node, .. }
            | Self::LostHome { node, .. }
            | Self::CrashLoop { node, .. }
            | Self::Emptied { node }
            | Self::Suspend { node }
            | Self::Clock { node, .. }
            | Self::Duplicate { node }
            | Self::NoReading { node }
            | Self::FullDisk { node } => vec![*node],
        }
    }

    /// The node that moves to another host.
    pub fn moved(&self) -> Option<usize> {
        match self {
            Self::Replace { node, .. } | Self::LostDisk { lost: node, .. } => Some(*node),
            _ => None,
        }
    }

    /// The network conditions to impose while the fault lasts.
    pub fn conditions(&self) -> Vec<Condition> {
        match self {
            Self::Rough(impairment) => vec![Condition::new(Hosts::ALL, Hosts::ALL, *impairment)],
            Self::Narrow { node, bytes_per_ms } => {
                let impairment = Impairment::Narrow {
                    bytes_per_ms: *bytes_per_ms,
                };
                Condition::both_ways(hosts_of(&[*node]), Hosts::ALL, impairment)
            }
            Self::Partition { left } => {
                let left = hosts_of(left);
                Condition::both_ways(left, left.others(), Impairment::Cut)
            }
            Self::StartInCut { node, .. } => Self::Partition { left: vec![*node] }.conditions(),
            Self::Between { one, other, impairment } => {
                let [one, other] = [one, other].map(|nodes| Hosts::of(nodes.iter().copied()));
                Condition::both_ways(one, other, *impairment)
            }
            Self::OneWay { from, to } => {
                let (from, to) = (hosts_of(&[*from]), hosts_of(&[*to]));
                vec![Condition::new(from, to, Impairment::Cut)]
            }
            Self::Suspend { node } => {
                let host = hosts_of(&[*node]);
                vec![
                    Condition::new(host, Hosts::ALL, Impairment::Cut),
                    Condition::new(Hosts::ALL, host, Impairment::Held),
                ]
            }
            Self::Pair { one, other } | Self::Flapping { one, other, .. } => {
                Condition::both_ways(hosts_of(&[*one]), hosts_of(&[*other]), Impairment::Cut)
            }
            _ => Vec::new(),
        }
    }
}

/// Returns the hosts of nodes, with those that may replace them.
pub(crate) fn hosts_of(nodes: &[usize]) -> Hosts {
    Hosts::of(nodes.iter().flat_map(|node| [*node, node + REPLACEMENT]))
}
