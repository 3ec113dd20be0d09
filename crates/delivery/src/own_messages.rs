//! The messages that a client has published itself, for clients that do not want them back (`echo:false`).

use std::collections::VecDeque;

use bellwether::Instance;

/// The seqs of one client's messages in the feeds of its node. At most `MAX_RANGES` ranges of 16 bytes are kept per instance. When
/// full, the oldest is dropped; messages in it that are not delivered yet reach their publisher.
#[derive(Debug, Default)]
pub struct OwnMessages<const MAX_RANGES: usize> {
    /// Per instance, in rising order: the first and last seq of each contiguous range.
    ranges: [VecDeque<(u64, u64)>; Instance::COUNT],
}

impl<const MAX_RANGES: usize> OwnMessages<MAX_RANGES> {
    /// Records a message that the client has published.
    pub fn record(&mut self, instance: Instance, seq: u64) {
        let Some(ranges) = self.ranges.get_mut(instance.index()) else {
            return;
        };
        match ranges.back_mut() {
            Some((_, last)) if *last + 1 == seq => *last = seq,
            _ => {
                if ranges.len() == MAX_RANGES {
                    ranges.pop_front();
                }
                ranges.push_back((seq, seq));
            }
        }
    }

    /// Whether the client has published this message.
    pub fn contains(&self, instance: Instance, seq: u64) -> bool {
        let Some(ranges) = self.ranges.get(instance.index()) else {
            return false;
        };
        let end = ranges.partition_point(|(first, _)| *first <= seq);
        let range = end.checked_sub(1).and_then(|index| ranges.get(index));
        range.is_some_and(|(_, last)| seq <= *last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_RANGES: usize = 100;

    #[test]
    fn only_recorded_messages_are_contained() {
        let mut own = OwnMessages::<MAX_RANGES>::default();
        let recorded = [1, 2, 3, 7, 9, 10, 400];
        for seq in recorded {
            own.record(Instance::Events, seq);
        }
        for seq in 0..500 {
            assert_eq!(own.contains(Instance::Events, seq), recorded.contains(&seq), "{seq}");
            assert!(!own.contains(Instance::Health, seq));
        }
    }

    #[test]
    fn the_oldest_ranges_are_dropped() {
        let mut own = OwnMessages::<MAX_RANGES>::default();
        for seq in 0..=MAX_RANGES as u64 {
            own.record(Instance::Events, seq * 2);
        }
        assert!(!own.contains(Instance::Events, 0));
        assert!(own.contains(Instance::Events, 2));
        assert!(own.contains(Instance::Events, 2 * MAX_RANGES as u64));
    }
}
