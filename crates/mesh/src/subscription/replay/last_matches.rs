//! Keeps the last matches of a search, with the gaps and ends that may lie among them. Pure.

use std::collections::{BTreeMap, VecDeque};

use bellwether_broker::{Delivery, Gap, GapCause};
use bellwether_message::{Envelope, NodeId, Segment, Source, Timestamp};

/// Maximum size of the kept messages in bytes. Beyond it, the oldest ones become gaps.
const MAX_BYTES: usize = 64 * 1024 * 1024;
/// Maximum number of gaps and ends that are kept of one node. When full, the oldest is dropped.
const MAX_NOTICES: usize = 256;

pub(super) struct LastMatches {
    count: usize,
    /// Number of messages so far, matching or not. It gives each item its place in the replay.
    seen: u64,
    matches: VecDeque<(u64, Timestamp, Delivery)>,
    /// Number of the first matches that have become gaps.
    dropped: usize,
    bytes: usize,
    /// A match is copied here, so that it does not keep the memory of its neighbours in the feed.
    memory: Segment,
    notices: BTreeMap<NodeId, VecDeque<Notice>>,
}

/// A gap, or the end of an epoch.
struct Notice {
    place: u64,
    /// The place of the next message of its node.
    followed_at: Option<u64>,
    delivery: Delivery,
}

impl LastMatches {
    pub(super) fn new(count: usize) -> Self {
        Self {
            count,
            seen: 0,
            matches: VecDeque::new(),
            dropped: 0,
            bytes: 0,
            memory: Segment::default(),
            notices: BTreeMap::new(),
        }
    }

    /// Call it for each message of the replay, and for a match before [`push`](Self::push).
    pub(super) fn on_seen(&mut self, node: &NodeId) {
        self.seen += 1;
        let notices = self.notices.get_mut(node).into_iter().flatten().rev();
        for notice in notices.take_while(|notice| notice.followed_at.is_none()) {
            notice.followed_at = Some(self.seen);
        }
    }

    pub(super) fn push(&mut self, delivery: Delivery) {
        if let Delivery::Message(message) = &delivery {
            self.push_match(message);
        } else if let Some(source) = source_of_notice(&delivery) {
            let notices = self.notices.entry(source.node.clone()).or_default();
            if notices.len() == MAX_NOTICES {
                notices.pop_front();
            }
            notices.push_back(Notice {
                place: self.seen,
                followed_at: None,
                delivery,
            });
        }
    }

    fn push_match(&mut self, message: &Envelope) {
        let copy = Delivery::Message(message.moved_to(&mut self.memory));
        self.matches.push_back((self.seen, message.timestamp(), copy));
        self.bytes += message.cost();
        if self.matches.len() > self.count {
            match self.matches.pop_front() {
                Some((.., Delivery::Message(oldest))) => self.bytes -= oldest.cost(),
                _ => self.dropped -= 1,
            }
        }
        while self.bytes > MAX_BYTES
            && let Some((.., kept)) = self.matches.get_mut(self.dropped)
            && let Delivery::Message(oldest) = kept
        {
            (self.bytes, self.dropped) = (self.bytes - oldest.cost(), self.dropped + 1);
            let (source, seq) = (oldest.source().clone(), oldest.seq());
            *kept = Delivery::Gap(Gap::up_to(
                source,
                oldest.instance(),
                seq,
                seq,
                GapCause::SlowSubscriber,
            ));
        }
    }

    /// The time of the first match, if there are enough. Nothing older is missed then.
    pub(super) fn beginning(&self) -> Option<Timestamp> {
        self.first().map(|(_, time)| time)
    }

    fn first(&self) -> Option<(u64, Timestamp)> {
        let (place, time, _) = self.matches.front().filter(|_| self.matches.len() == self.count)?;
        Some((*place, *time))
    }

    /// The matches and notices, in their order. `was_over` tells whether an epoch had ended before a time.
    pub(super) fn finish(self, was_over: impl Fn(&Source, Timestamp) -> bool) -> Vec<Delivery> {
        let first = self.first();
        let is_older = |notice: &Notice| {
            first
                .zip(source_of_notice(&notice.delivery))
                .is_some_and(|((place, time), source)| {
                    notice.followed_at.is_some_and(|at| at <= place) || was_over(source, time)
                })
        };
        let notices = self.notices.into_values().flatten().filter(|notice| !is_older(notice));
        let mut all = Vec::from_iter(self.matches.into_iter().map(|(place, _, delivery)| (place, delivery)));
        all.extend(notices.map(|notice| (notice.place, notice.delivery)));
        all.sort_by_key(|(place, _)| *place);
        all.into_iter().map(|(_, delivery)| delivery).collect()
    }
}

/// The feed that a gap or an end is about; `None` for other deliveries.
pub(super) fn source_of_notice(delivery: &Delivery) -> Option<&Source> {
    match delivery {
        Delivery::Gap(gap) => Some(&gap.source),
        Delivery::EpochEnded(ended) => Some(&ended.source),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bellwether_message::{Draft, Epoch, Instance, Sealer, Topic};

    use super::*;

    /// `a+` is a match of node a, `a-` another message, and `a?` a gap.
    fn last(count: usize, replay: &str, payload_bytes: usize) -> String {
        let mut last = LastMatches::new(count);
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text("x".repeat(payload_bytes));
        for (item, seq) in replay.split_whitespace().zip(1..) {
            let (node, kind) = item.split_at(1);
            let (node, epoch) = (NodeId::new(node).unwrap(), Epoch(1));
            let source = Arc::new(Source { node, epoch });
            match kind {
                "?" => last.push(Delivery::Gap(Gap::up_to(
                    source.clone(),
                    Instance::Logging,
                    seq,
                    seq,
                    GapCause::Storage,
                ))),
                _ => last.on_seen(&source.node),
            }
            if kind == "+" {
                let sealer = Sealer::new("c", None, source, Instance::Logging);
                last.push(Delivery::Message(
                    sealer.seal_one(&draft, seq, Timestamp::from_millis(1)).unwrap(),
                ));
            }
        }
        let text = |delivery: &Delivery| {
            let kind = source_of_notice(delivery).map_or('+', |_| '?');
            format!("{}{kind}", delivery.extent().unwrap().0.node)
        };
        Vec::from_iter(last.finish(|source, _| source.node.as_str() == "z").iter().map(text)).join(" ")
    }

    #[test]
    fn a_gap_is_left_out_only_if_it_surely_lies_before_the_last_matches() {
        assert_eq!(last(2, "a? b? z? b- a+ a+", 1), "a+ a+");
        assert_eq!(last(3, "a? b? z? b- a+ a+", 1), "a? b? z? a+ a+");
        assert_eq!(last(2, "b? c? a+ a+ b- a? a+", 1), "b? c? a+ a? a+");
    }

    #[test]
    fn matches_that_take_too_much_memory_become_gaps() {
        let expected = format!("a? a?{}", " a+".repeat(63));
        assert_eq!(last(65, &"a+ ".repeat(70), MAX_BYTES / 64), expected);
    }
}
