//! A [`Bus`] publishes, subscribes, sends requests, watches the members and takes locks. `Node::bus` and `Client::bus` both return it, so a
//! program is written once, and runs with its own node or beside the node of its host.

mod absences;
mod adapter;
mod answers;
mod bus;
mod cursor;
mod error;
mod failures;
mod gate;
mod inbox;
mod known_members;
mod lock;
mod message;
mod roll_call;
mod sender;
mod subscription;

#[doc(hidden)]
pub use self::absences::Absences;
#[doc(hidden)]
pub use self::adapter::{Adapter, Feed, Flow, Key, KeyAnswer, KeyFailure, Lists, Received, Wanted};
pub use self::answers::Answers;
pub use self::bus::Bus;
pub use self::cursor::{Cursor, CursorError};
pub use self::error::Error;
#[doc(hidden)]
pub use self::failures::Failures;
#[doc(hidden)]
pub use self::known_members::known_members;
#[doc(hidden)]
pub use self::lock::{Claim, Contender};
pub use self::message::Message;
#[doc(hidden)]
pub use self::message::{FAILED_EVENT, REPORT_FAILURE, UNPUBLISHED_REPLY};
#[doc(hidden)]
pub use self::roll_call::RollCall;
pub use self::roll_call::Unanswered;
pub use self::sender::Sender;
pub use self::subscription::Subscription;
#[doc(inline)]
pub use bellwether_message::Hosts;
#[doc(inline)]
pub use bellwether_message::views::backends::{Backend, BackendList, BackendState};
#[doc(inline)]
pub use bellwether_message::views::member_list::{ChangeKind, MemberChange, MemberList, WatchedMember};
#[doc(inline)]
pub use bellwether_message::views::{Gap, roster::LifeState};
