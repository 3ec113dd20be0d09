//! The layer under all client protocols: HTTP, WebSocket, Phoenix channels and NATS. A listener only translates.
//!
//! - **Connections.** [`Connections`] accepts clients on [`sockets`], within limits. [`Arrival`] is the way in which a client is
//!   connected, with [its account](account_of). Each has its [`Turn`], since a thread serves many, and a [`SessionWatch`], which notices when it has
//!   lost its access. [`serve_on_threads`] moves clients to the thread that suits them. A connection that leaves
//!   HTTP continues in a [`Handover`], as a [`ClientSocket`] over a [`WebSocket`]. Its [`Output`] goes to a
//!   [`ClientStream`], and its [`Place`] keeps both within the budget for clients.
//! - **Publishing.** [`Publication`] checks a message and publishes it. [`PublishOptions`] are the conditions that its
//!   publisher asks for, such as confirmations by peers. [`PendingPublishes`] has the unfinished publications of one
//!   client. [`append()`] adds messages to a stream.
//! - **Subscribing.** A client names the start of its stream ([`Beginning`]). [`ClientSubscription`] tracks each
//!   delivery, and provides an opaque [`ResumeToken`], with which a later stream continues at that point: nothing is
//!   lost and nothing is repeated. A [`ReadySet`] holds all subscriptions of one client. Its
//!   [`QueueMembers`] get no turns while it is stalled. [`notice()`] is the JSON of
//!   gaps and other deliveries that are not messages. With a [`PresenceRequest`], a subscription also enters or watches a room.
//! - **Working.** A [`ClientWorker`] takes jobs of a work group for a client.
//! - **Defining.** [`may_define`] has the rights for everything that has a name and selects messages, and
//!   [`may_replace`] those for changes that discard some.
//! - **Errors.** Every failure becomes a [`Refusal`], whose [`Reason`] is the same for all protocols.

mod client_socket;
mod client_stream;
mod connections;
mod handover;
mod local_accounts;
mod log_throttle;
mod output;
mod place;
mod queue_members;
mod session_watch;
mod socket_ends;
pub mod sockets;
mod stall;
mod threads;
mod transport;
mod turn;
mod user_share;
mod users;
mod web_socket;

mod appending;
mod assurance;
mod changes;
mod own_messages;
mod pending_publishes;
mod publication;
mod publish_options;
mod publish_receipt;
mod together;

mod beginning;
mod client_presence;
mod client_subscription;
mod notice;
mod ready_set;

mod client_worker;
mod denied_copies;
mod discarding;
mod group_access;
mod job_json;
mod redefining;

mod refusal;

pub use bellwether::subscriptions::{ResumeToken, ResumeTokenError};

pub use self::appending::append;
pub use self::assurance::Assurance;
pub use self::beginning::{Beginning, BeginningError};
pub use self::changes::Changes;
pub use self::client_presence::{PresenceRequest, watch_room};
pub use self::client_socket::{Carrier, ClientSocket};
pub use self::client_stream::ClientStream;
pub use self::client_subscription::{
    ClientSubscription, Subscribed, SubscriptionEvent, SubscriptionFilter, pattern_warning,
};
pub use self::client_worker::{ClientWorker, MAX_CAPACITY};
pub use self::connections::{
    Connections, DEFAULT_IDLE_CONNECTIONS, admit_subscriber, admit_without_socket, open_session, serve_without_socket,
};
pub use self::denied_copies::DeniedTopics;
pub use self::discarding::may_replace;
pub use self::group_access::{
    check_has_own_settings, may_affect_endpoint, may_receive_all, may_receive_events_of, may_receive_stored, may_work,
};
pub use self::handover::{Handover, Upgrade, UpgradedSession, offers_protocol};
pub use self::job_json::JobJson;
pub use self::local_accounts::{account_of, kernel_names_owners};
pub use self::log_throttle::LogThrottle;
pub use self::notice::notice;
pub use self::output::{
    Inserted, Output, counted, hold_payload, keeps_page, share_equal, write_base64, write_cloud_event, write_message,
    write_payload,
};
pub use self::own_messages::OwnMessages;
pub use self::pending_publishes::{Outcome, PendingPublishes};
pub use self::place::{PAGE_BYTES, Place, UnfinishedInput};
pub use self::publication::{
    Publication, check_destination, check_json_depth, check_not_of_process, check_resolution, max_payload_bytes,
    without_byte_order_mark,
};
pub use self::publish_options::{OptionText, PublishOptions};
pub use self::publish_receipt::PublishReceipt;
pub use self::queue_members::QueueMembers;
pub use self::ready_set::ReadySet;
pub use self::redefining::{Selecting, may_define};
pub use self::refusal::{Reason, Refusal};
pub use self::session_watch::{SessionWatch, announce_changes};
pub use self::threads::{may_join_node, runtime, serve_on_threads};
pub use self::together::Alike;
pub use self::transport::{Arrival, Transport};
pub use self::turn::Turn;
pub use self::users::refuse_user;
pub use self::web_socket::{Message, ReadError, WebSocket, close_code};
