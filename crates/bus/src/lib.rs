//! A [`Bus`] publishes, subscribes, sends requests and watches the members. `Node::bus` and `Client::bus` both return it, so a
//! program is written once, and runs with its own node or beside the node of its host.

mod bus;
mod error;
mod inbox;
mod message;
mod subscription;

use bellwether_message::{Draft, Instance, MessageId, Pattern, Timestamp};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

pub use self::bus::Bus;
pub use self::error::Error;
pub use self::message::Message;
#[doc(hidden)]
pub use self::message::{FAILED_EVENT, REPORT_FAILURE};
pub use self::subscription::Subscription;
#[doc(inline)]
pub use bellwether_message::views::member_list::{ChangeKind, MemberChange, MemberList, WatchedMember};
#[doc(inline)]
pub use bellwether_message::views::{Gap, roster::LifeState};

/// The items of an [`Adapter`]. They end only after an [`Error::Failed`], or when the embedded node has stopped.
#[doc(hidden)]
pub type Items<T> = BoxStream<'static, Result<T, Error>>;

/// A message as an [`Adapter`] delivers it.
#[doc(hidden)]
#[derive(Debug)]
pub struct Received {
    pub id: MessageId,
    pub timestamp: Timestamp,
    pub draft: Draft,
}

/// What a [`Bus`] needs of an embedded node, or of a client.
#[doc(hidden)]
pub trait Adapter: Send + Sync + 'static {
    /// Refuses a request for which there is no subscriber. Publishes a message with an idempotency key only once.
    fn publish(&self, instance: Instance, draft: Draft) -> BoxFuture<'_, Result<MessageId, Error>>;

    /// `at_once` does not wait for other nodes to confirm. Their messages follow all the same.
    fn subscribe(&self, instance: Instance, pattern: Pattern, at_once: bool) -> Opening<'_, Received>;

    /// The lists need no `changes`.
    fn watch_members(&self) -> Opening<'_, MemberList>;

    /// Delivers what was published, if the exit of the program would lose it.
    fn close(&self) -> BoxFuture<'_, Result<(), Error>>;
}

#[doc(hidden)]
pub type Opening<'a, T> = BoxFuture<'a, Result<Items<T>, Error>>;
