//! Markers: rare situations, each of which must occur in some seed.

use std::collections::BTreeMap;

use bellwether_history::{Event, Kind};
use serde::{Deserialize, Serialize};

/// The markers that the seeds of one mesh must reach.
pub const OF_ONE_MESH: [&str; 46] = [
    "a member is suspect",
    "append at the wrong version refused",
    "back after it was down",
    "back after it was forgotten",
    "clean end of a feed",
    "confirmed late",
    "drained under load",
    "drain ran out of time",
    "duplicate id refused",
    "earlier epoch read from disk",
    "end of a feed with an unknown tail",
    "epoch above the clock",
    "epoch below a known one refused",
    "forgotten after five minutes down",
    "full disk",
    "gap: backlog_overrun",
    "gap: link_overrun",
    "gap: slow_subscriber",
    "gap of several messages from another node",
    "home of a stream started without its files",
    "link lost to a member that is not down",
    "messages restored after the loss of a disk",
    "node considered down",
    "node replaced on another host",
    "outcome of an append unknown",
    "packet duplicated",
    "packet lost",
    "perfect without faults",
    "read from a copy while the writer is away",
    "restart at once",
    "restart seen",
    "resumed after it was down, without a gap",
    "secret replaced on all nodes",
    "several epochs of a node received by one subscription",
    "started with a damaged file",
    "started with an older backup",
    "started with half of a file",
    "stream complete at a node",
    "stream created on both sides of a partition",
    "stream moved",
    "stream taken over from a lost home",
    "stream with a branch",
    "stream worked on",
    "subscribed before the first join",
    "subscribed with some not confirmed",
    "work group of a stream at its limit",
];

/// The markers that the seeds with workloads must reach.
pub const OF_WORKLOADS: [&str; 15] = [
    "backlog turned over by another topic",
    "bucket refused before the first join",
    "dead letter of a queue",
    "delayed message in memory published after a restart",
    "delayed message published after a restart",
    "home of the streams away for over five minutes",
    "key set during a read",
    "run done",
    "run undone after a step has failed",
    "run undone after a step was overdue",
    "second bucket of one name",
    "set of a key at the wrong revision refused",
    "unsynced message kept in a crash",
    "unsynced message missing after a power cut",
    "work group rewound under load",
];

/// The markers that runs with elections must reach.
pub const OF_ELECTIONS: [&str; 2] = ["home of a stream elected", "voter started without its files"];

/// How often each marker was reached.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Markers {
    counts: BTreeMap<String, u64>,
}

impl Markers {
    /// Counts a marker.
    ///
    /// # Panics
    /// If there is no such marker.
    pub fn reached(&mut self, marker: &'static str) {
        let is_known =
            OF_ONE_MESH.contains(&marker) || OF_WORKLOADS.contains(&marker) || OF_ELECTIONS.contains(&marker);
        assert!(is_known, "no marker is called `{marker}`");
        *self.counts.entry(marker.to_owned()).or_default() += 1;
    }

    /// Whether a marker was reached.
    pub fn has(&self, marker: &str) -> bool {
        self.counts.contains_key(marker)
    }

    /// Adds the counts of another seed.
    pub fn add(&mut self, other: &Self) {
        for (marker, count) in &other.counts {
            *self.counts.entry(marker.clone()).or_default() += count;
        }
    }

    /// How often a marker was reached.
    pub fn count(&self, marker: &str) -> u64 {
        self.counts.get(marker).copied().unwrap_or(0)
    }

    /// Counts the markers that can be found in a history.
    pub fn find(&mut self, events: &[Event]) {
        let mut received: BTreeMap<(u64, &str), Received> = BTreeMap::new();
        for event in events {
            let (sub, feed) = match &event.kind {
                Kind::Deliver { sub, feed, .. } => (*sub, feed),
                Kind::Gap {
                    sub,
                    feed,
                    cause,
                    count,
                    ..
                } => {
                    self.on_gap(cause);
                    if feed.origin != event.node && *count > 1 {
                        self.reached("gap of several messages from another node");
                    }
                    (*sub, feed)
                }
                Kind::EpochEnded {
                    sub,
                    feed,
                    tail_unknown,
                    ..
                } => {
                    self.reached(match tail_unknown {
                        true => "end of a feed with an unknown tail",
                        false => "clean end of a feed",
                    });
                    let known = received.entry((*sub, &feed.origin)).or_default();
                    known.ended = Some(feed.origin_epoch);
                    continue;
                }
                Kind::MemberDown { member, .. } => {
                    self.reached("node considered down");
                    for ((_, origin), received) in &mut received {
                        received.was_down |= **member == **origin;
                    }
                    continue;
                }
                _ => continue,
            };
            let epoch = feed.origin_epoch;
            let known = received.entry((sub, &feed.origin)).or_default();
            let is_gap = matches!(event.kind, Kind::Gap { .. });
            match known.epoch {
                Some(before) if before < epoch => self.reached("several epochs of a node received by one subscription"),
                Some(before) if before == epoch && known.was_down && !is_gap => {
                    self.reached("resumed after it was down, without a gap");
                }
                _ => {}
            }
            if known.ended == Some(epoch) {
                self.reached("back after it was forgotten");
            }
            *known = Received {
                epoch: Some(epoch),
                was_down: false,
                ended: None,
            };
        }
    }

    fn on_gap(&mut self, cause: &str) {
        match cause {
            "backlog_overrun" => self.reached("gap: backlog_overrun"),
            "link_overrun" => self.reached("gap: link_overrun"),
            "slow_subscriber" => self.reached("gap: slow_subscriber"),
            _ => {}
        }
    }
}

/// The last deliveries of a subscription from one node.
#[derive(Debug, Default)]
struct Received {
    epoch: Option<u64>,
    /// Whether any node has considered this one down since.
    was_down: bool,
    /// The epoch whose end was reported.
    ended: Option<u64>,
}
