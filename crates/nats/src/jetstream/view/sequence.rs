//! The number of a message in a view.
//!
//! A NATS server numbers the messages of a stream one after the other. Here each node numbers its own, and no node
//! knows all of them. So clients see a number that is made of the time of publishing and the end of the node's own
//! number: the same at every node and for every consumer, and rising with the time. It has less than 53 bits until
//! 2093, since JavaScript reads numbers exactly only up to there.

use bellwether::{Envelope, Timestamp};

use crate::jetstream::stream::sequence_of;

/// 2024-01-01, from which the milliseconds are counted.
const BEGIN_MS: i64 = 1_704_067_200_000;
/// Bits of the node's own number.
const SEQ_BITS: u32 = 12;
const SEQ_MASK: u64 = (1 << SEQ_BITS) - 1;

/// The number of the message with this seq that a node has published at this time.
pub(crate) fn sequence(time: Timestamp, seq: u64) -> u64 {
    // The first number is never 0, which clients take for "none".
    let ms = u64::try_from(time.as_millis() - BEGIN_MS).unwrap_or(0).max(1);
    (ms << SEQ_BITS) | (seq & SEQ_MASK)
}

/// The time of publishing of the message with this number. Before all messages for the small numbers that a NATS server
/// would have given.
pub(crate) fn time_of(sequence: u64) -> Timestamp {
    let ms = i64::try_from(sequence >> SEQ_BITS).unwrap_or(i64::MAX - BEGIN_MS);
    Timestamp::from_millis(BEGIN_MS + ms)
}

/// Whether a message comes before the one with the number `sequence`, as far as their numbers show.
pub(crate) fn is_before(envelope: &Envelope, sequence: u64) -> bool {
    let own = sequence_of(envelope);
    if own >> SEQ_BITS != sequence >> SEQ_BITS {
        return own < sequence;
    }
    // Within a millisecond, the end of the node's numbers may have started again from 0.
    let ahead = (own & SEQ_MASK).wrapping_sub(sequence & SEQ_MASK) & SEQ_MASK;
    ahead > SEQ_MASK / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_rises_with_the_time_and_can_be_read_back() {
        let time = |ms| Timestamp::from_millis(BEGIN_MS + ms);
        assert!(sequence(time(1000), 5) < sequence(time(1000), 6));
        assert!(sequence(time(1000), 4095) < sequence(time(1001), 4096));
        assert_eq!(time_of(sequence(time(1000), 77_777)), time(1000));
        assert!(time_of(1) < time(1));
        let year_2090 = sequence(Timestamp::from_millis(3_786_912_000_000), u64::MAX);
        assert!(year_2090 < 1 << 53);
        assert!(sequence(Timestamp::from_millis(0), 0) > 0);
    }
}
