//! The invariants that a history is checked for.

use bellwether_message::named;

named! {
    /// An invariant of the mesh, by its number in the table of `tests/README.md`.
    #[non_exhaustive]
    pub enum Invariant {
        /// The history contradicts itself: the fault is in its writer, not in the mesh.
        Form = "form",
        /// Every delivered message was published before, under the same seq and unaltered, and matches the
        /// subscription.
        I1 = "I1",
        /// The seqs delivered to a subscription rise strictly within each feed.
        I2 = "I2",
        /// Each matching message that any node publishes after the answer to a subscribe is delivered, in a gap, or in an
        /// epoch whose unknown end was reported; ends of feeds are reported.
        I3 = "I3",
        /// Gaps are accurate: they cover no delivered message, do not overlap, and their counts are right.
        I4 = "I4",
        /// An unknown tail contains no acknowledged message of a node that is still running or stopped cleanly.
        I5 = "I5",
        /// Messages that counted as stored are in every complete replay from the earliest message on, whatever has
        /// crashed since.
        I6 = "I6",
        /// No message is missing at the beginning of a subscription, of a node that the subscribe call reported as live.
        I7 = "I7",
        /// Epochs of a node rise, and a feed that has ended stays ended.
        I8 = "I8",
        /// Measured levels stay within their bounds and return to their idle values.
        I11 = "I11",
        /// After the last fault all nodes see the same members, and every subscription gets every message.
        I12 = "I12",
        /// A healthy member is not considered down for long.
        I13 = "I13",
        /// Nothing panics, and no process exits unexpectedly.
        I14 = "I14",
        /// Each message of a work group is done or a dead letter in the end.
        I17 = "I17",
        /// Jobs of one node with the same key are worked on one after the other, in order, unless a fault affects the
        /// nodes.
        I18 = "I18",
        /// A replay from a time, and a resume, deliver or report each matching message of their period, or name its node.
        I19 = "I19",
        /// A resume reports no gap for a time in which the subscriber was connected and nothing matched.
        I20 = "I20",
        /// A confirmation by all needs each node with a matching subscription that was live on the publisher's node.
        I21 = "I21",
    }
}
