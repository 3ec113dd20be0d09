//! Leaves out of a replay what concerns only the time after `--until`. Notices have no time, so those in doubt stay.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_client::Delivery;
use bellwether_message::{Epoch, Instance, MessageId, NodeId, Timestamp};
use serde::Deserialize;

use crate::past::End;

/// An epoch is the time of a start, by a clock that may have been ahead by this much and was corrected afterwards.
const EPOCH_MAY_BE_AHEAD: Duration = Duration::from_secs(2 * 3600);

pub(super) struct Until {
    end: End,
    now: Timestamp,
    /// The nodes whose last message in an instance was published after the period.
    passed: BTreeSet<(Instance, NodeId)>,
}

impl Until {
    pub(super) fn new(end: End, now: Timestamp) -> Self {
        let passed = BTreeSet::new();
        Self { end, now, passed }
    }

    /// When a message was published, given in its JSON form; `None` if that was after the period.
    pub(super) fn on_message(&mut self, json: &[u8]) -> Option<Timestamp> {
        #[derive(Deserialize)]
        struct Published {
            id: MessageId,
            timestamp: Timestamp,
        }
        let Ok(Published { id, timestamp }) = serde_json::from_slice(json) else {
            return Some(Timestamp::from_millis(i64::MIN));
        };
        let is_included = self.end.includes(timestamp);
        match is_included {
            true => self.passed.remove(&(id.instance, id.node)),
            false => self.passed.insert((id.instance, id.node)),
        };
        is_included.then_some(timestamp)
    }

    /// Records that the replay may begin again.
    pub(super) fn on_reconnected(&mut self) {
        self.passed.clear();
    }

    /// Whether the replay has all messages of a node in the period, or has reported them.
    pub(super) fn has_passed(&self, instance: Instance, node: &NodeId) -> bool {
        self.passed.contains(&(instance, node.clone()))
    }

    /// Whether a notice may concern the period.
    pub(super) fn includes(&self, notice: &Delivery) -> bool {
        let (instance, node, Epoch(epoch), is_loss) = match notice {
            Delivery::Gap(gap) => (gap.instance, &gap.node, gap.epoch, true),
            Delivery::EpochEnded(ended) => (ended.instance, &ended.node, ended.epoch, ended.tail_unknown),
            _ => return true,
        };
        let start = Timestamp::from_millis(i64::try_from(epoch).unwrap_or(0));
        let doubt = if is_loss { EPOCH_MAY_BE_AHEAD } else { Duration::ZERO };
        // A start in the future shows a clock that was further ahead.
        let began_after = !self.end.includes(start.before(doubt)) && start <= self.now;
        !began_after && !self.has_passed(instance, node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn at(hour: i64) -> Timestamp {
        Timestamp::from_millis(hour * HOUR)
    }

    fn ended(node: &str, start: i64, tail_unknown: bool) -> Delivery {
        let feed = format!(r#""instance":"audit","node":"{node}","epoch":{}"#, start * HOUR);
        Delivery::of(&format!(r#"{{"epoch_ended":{{{feed},"last_seq":1,"tail_unknown":{tail_unknown}}}}}"#).into())
    }

    #[test]
    fn a_loss_is_left_out_only_if_its_epoch_surely_began_after_the_period() {
        let until = Until::new(End::Before(at(10)), at(20));
        let shown = |is_loss| [9, 11, 13, 21].map(|start| until.includes(&ended("a", start, is_loss)));
        assert_eq!(shown(true), [true, true, false, true]);
        assert_eq!(shown(false), [true, false, false, true]);
    }

    #[test]
    fn nothing_of_a_node_counts_after_a_message_from_beyond_the_period() {
        let mut until = Until::new(End::Before(at(10)), at(20));
        // The clock is set back before the last message.
        for (hour, is_included) in [(9, true), (10, false), (8, true)] {
            let message = format!(r#"{{"id":"audit/a/1/1","timestamp":"{}"}}"#, at(hour));
            assert_eq!(until.on_message(message.as_bytes()), is_included.then(|| at(hour)));
            assert_eq!(
                ["a", "b"].map(|node| until.includes(&ended(node, 1, true))),
                [is_included, true]
            );
        }
    }
}
