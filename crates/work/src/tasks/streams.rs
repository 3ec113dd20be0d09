//! What groups need of streams with a home. The node, which keeps the streams, provides it.

use std::fmt::Debug;
use std::io;

use async_trait::async_trait;
use bellwether_message::{Envelope, NodeId, Pattern, Timestamp};
pub use bellwether_streams::{GroupStates, StreamPart};
use bellwether_streams::{Ranges, StreamId, StreamName, StreamSettings};
use tokio::sync::watch;

use crate::rules::dispatcher::{JobEnd, Removals};

/// The streams that a node knows.
#[async_trait]
pub trait Streams: Debug + Send + Sync {
    /// Reads a stream. `None` if this node is not its home in this term.
    async fn feed(&self, id: StreamId, term: u64) -> io::Result<Option<Box<dyn StreamFeed>>>;

    /// The node that keeps a stream; `None` if there is no such stream.
    fn home_of(&self, id: StreamId) -> Option<NodeId>;

    /// The term of a stream, if this node is its home. It rises whenever the stream gets a home.
    fn term_here(&self, id: StreamId) -> Option<u64>;

    /// The progress of the groups of a stream, as the previous home has passed it on. May block.
    fn copied_states(&self, id: StreamId) -> GroupStates;

    /// A group has made progress, which the copies of its stream are to get from [`Groups::states`](super::Groups::states).
    fn on_progress(&self, id: StreamId);

    /// Jobs of a step have ended, which the process with this stream is to learn. The group is locked meanwhile.
    fn on_ends(&self, id: StreamId, ends: Vec<(u64, JobEnd)>);

    /// The node that has kept a stream, if the stream is deleted.
    fn former_home_of(&self, id: StreamId) -> Option<NodeId>;

    /// Notified when a stream was created, changed or deleted.
    fn changes(&self) -> watch::Receiver<()>;

    /// Id and settings of the stream with this name.
    fn find_by_name(&self, name: &StreamName) -> Option<(StreamId, StreamSettings)>;

    /// Name and settings of a stream; `None` if there is no such stream.
    fn settings_of(&self, id: StreamId) -> Option<(StreamName, StreamSettings)>;

    /// Number of the last message of a stream, if this node keeps it and has opened it.
    fn last_number(&self, id: StreamId) -> Option<u64>;

    /// How close a message is to its removal by a limit of its stream, from 0 to 1.
    fn limit_used(&self, id: StreamId, message: &Envelope) -> f64;
}

/// Reads a stream for one group, at the home of the stream.
///
/// Of the messages up to `newest_through`, only the newest on each topic are selected. Without patterns, all topics are.
#[async_trait]
pub trait StreamFeed: Debug + Send + Sync {
    /// Reads on from the number `next`, up to `max` messages. `None` if there is nothing more at present.
    async fn read(
        &mut self,
        next: u64,
        max: usize,
        patterns: &[Pattern],
        newest_through: u64,
    ) -> io::Result<Option<StreamPart>>;

    /// Counts the selected messages from the number `next` on. Also returns the last number of the stream.
    async fn count(&self, next: u64, patterns: &[Pattern], newest_through: u64) -> io::Result<(u64, u64)>;

    /// Returns a number before which no message was stored at this time or later.
    async fn number_at(&self, time: Timestamp) -> u64;

    /// Whether the stream has ended here. It may be opened again.
    fn has_ended(&self) -> bool;

    /// Whether messages are removed once they are done.
    fn removes_done(&self) -> bool;

    /// Whether other nodes are to keep copies of the stream.
    fn has_copies(&self) -> bool;

    /// Removes messages that are done.
    async fn remove(&self, done: &Ranges) -> io::Result<()>;

    /// Whether messages may have been removed since the last call, in whatever way.
    fn has_removed(&mut self) -> bool;

    /// Finds out whether messages were removed. It does not keep the stream open.
    fn removals(&self) -> Box<dyn Removals>;

    /// Waits until something was appended or removed since the last read. Cancel safe.
    async fn changed(&mut self);
}
