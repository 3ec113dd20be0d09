//! What a [`Bus`](crate::Bus) needs of an embedded node, or of a client.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether_message::{Draft, Instance, MessageId, Pattern, Timestamp};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use crate::{BackendList, Cursor, Error, Failures, MemberList};

/// The lists of a watch. They end as the items of a [`Feed`] do.
pub type Lists<L> = BoxStream<'static, Result<L, Error>>;

/// The source of a bus.
pub trait Adapter: Send + Sync + 'static {
    /// Refuses a request for which there is no subscriber. Publishes a message with an idempotency key only once.
    fn publish(&self, instance: Instance, draft: Draft) -> BoxFuture<'_, Result<MessageId, Error>>;

    /// The way of a new [`Sender`](crate::Sender).
    fn flow(&self, failures: Arc<Failures>) -> Box<dyn Flow>;

    /// Subscribes.
    fn subscribe(&self, wanted: Wanted) -> BoxFuture<'_, Result<Box<dyn Feed<Received>>, Error>>;

    /// The lists need no `changes`.
    fn watch_members(&self) -> BoxFuture<'_, Result<Lists<MemberList>, Error>>;

    /// The lists may have the backends of other services, too.
    fn watch_backends(&self, service: &str) -> BoxFuture<'_, Result<Lists<BackendList>, Error>>;

    /// A key of a bucket.
    fn key(&self, bucket: &str, name: &str) -> Result<Box<dyn Key>, Error>;

    /// Delivers what was published or sent, if the exit of the program would lose it.
    fn close(&self) -> BoxFuture<'_, Result<(), Error>>;
}

/// Publishes messages in order, without waiting for their answers. It records those that fail.
pub trait Flow: Send + Sync {
    /// Takes a message if that needs no wait.
    fn try_send(&mut self, instance: Instance, draft: &Draft) -> bool;

    /// Waits for room, and takes a message.
    fn send<'a>(&'a mut self, instance: Instance, draft: &'a Draft) -> BoxFuture<'a, ()>;

    /// Waits until each message is published, or has failed. Cancel safe.
    fn flush(&mut self) -> BoxFuture<'_, ()>;
}

/// The key of a lock. Revision 0 stands for a key without a value.
pub trait Key: Send + Sync {
    /// Its revision and its value, if it has one.
    fn get(&self) -> KeyAnswer<'_, Option<(u64, Vec<u8>)>>;

    /// Sets a value that ends after `age`, if the key has this revision. Returns the new one then.
    fn set_if(&self, revision: u64, value: String, age: Duration) -> KeyAnswer<'_, Option<u64>>;

    /// Removes the value if the key has this revision. Returns whether it had.
    fn remove_if(&self, revision: u64) -> KeyAnswer<'_, bool>;
}

/// The answer to a request about a [`Key`].
pub type KeyAnswer<'a, T> = BoxFuture<'a, Result<T, KeyFailure>>;

/// Why a request about a [`Key`] has failed.
#[derive(Debug)]
pub struct KeyFailure {
    /// The error of the client or the node.
    pub cause: Box<dyn std::error::Error + Send + Sync>,
    /// Whether a later attempt may work, as after a restart or a failover.
    pub may_heal: bool,
    /// Whether a write may have had its effect nevertheless.
    pub is_uncertain: bool,
}

/// A subscription as a bus asks for it.
#[derive(Debug, Clone)]
pub struct Wanted {
    /// Its instance.
    pub instance: Instance,
    /// Its pattern.
    pub pattern: Pattern,
    /// Where it resumes.
    pub after: Option<Cursor>,
    /// Whether it does not wait for other nodes to confirm. Their messages follow all the same.
    pub at_once: bool,
    /// Whether it has the items [`Error::Away`] and [`Error::AllBack`].
    pub tells_of_absences: bool,
}

/// The items of a subscription. They end only after an [`Error::Failed`], after a drain, or when the embedded node has stopped.
pub trait Feed<T>: Send {
    /// The next item.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Error>>>;

    /// The position after the last item.
    fn cursor(&mut self) -> Option<Cursor> {
        None
    }

    /// Takes no new messages, and ends after the earlier ones.
    fn drain(&mut self) {}
}

/// A message as an [`Adapter`] delivers it.
#[derive(Debug)]
pub struct Received {
    /// Its id.
    pub id: MessageId,
    /// When it was published.
    pub timestamp: Timestamp,
    /// All else.
    pub draft: Draft,
}
