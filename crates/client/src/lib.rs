//! Connects a program to the node on its host. Begin with [`Client::bus`]; the same program can later embed a node.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let bus = bellwether_client::Client::connect("http://127.0.0.1:7480").await?.bus();
//! let mut orders = bus.subscribe::<u32>("orders:*").await?;
//! bus.publish("orders:new", &4711).await?;
//! while let Some(item) = orders.next().await {
//!     match item {
//!         Ok(order) => println!("{} from {}", order.payload, order.reporting_node),
//!         Err(loss) => eprintln!("{loss}"),
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The client speaks HTTP/1.1 and WebSocket to the node's listener, over TCP, TLS (feature `tls`) or a Unix socket; it contains no mesh, no
//! gossip and no QUIC. For all that a [`Bus`] lacks, it has methods of its own, with the instances, topics, patterns and drafts
//! that a node uses:
//!
//! | task | see |
//! | --- | --- |
//! | connect, with a token and certificates | [`Client::connect`], [`Client::options`] |
//! | publish | [`Client::publish`], [`Client::publish_json`], [`Client::publish_typed`]; many messages at once: [`Client::publish_batch`] |
//! | wait for capacity and confirmations | [`Client::publish_assured`] |
//! | publish later, cancel | [`Client::publish_later`], [`Client::later`], [`Client::cancel_later`] |
//! | subscribe, resume | [`Client::subscribe`], [`Subscription::cursor`] |
//! | request and reply | [`Client::request`], [`Client::inbox`], [`Message::reply`] |
//! | work on the messages of a work group | [`Client::work`], [`Job`] |
//! | keep events in a stream, append under a condition, read | [`Client::stream`] |
//! | keep the newest value of each key in a bucket, watch it | [`Client::bucket`] |
//! | inspect a node | [`Client::members`], [`Client::instances`], [`Client::subscribers`] |
//! | watch all nodes | [`Client::watch_mesh`] |

// Input from the network must never panic this process.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod bus_adapter;
mod client;
mod options;

mod assurance;
mod batch;
mod draft_line;
mod later;
mod outbox;
mod publish;

mod beginning;
mod delivery;
mod message;
mod subscription;

mod request;
mod work;

mod buckets;
mod event_types;
mod streams;

mod list_watch;
mod mesh_watch;
mod services;
mod silences;

mod address;
mod attempts;
mod enclosed;
mod error;
mod query;
mod token;

mod backoff;
mod connection;
mod event_stream;
mod events;
mod lasting_stream;
mod pool;
mod socket;

pub use self::address::{AddressError, NodeAddress};
pub use self::assurance::Assurance;
pub use self::batch::Batch;
pub use self::beginning::{Beginning, BeginningError};
pub use self::buckets::{BucketChange, BucketHandle, BucketValue, BucketWatch};
pub use self::client::Client;
pub use self::delivery::{Continuation, Delivery, Reconnected, Subscribed};
pub use self::error::CallError;
pub use self::event_stream::Loss;
pub use self::event_types::{EventType, NEWEST_VERSION};
pub use self::later::PublishedLater;
#[doc(hidden)]
pub use self::list_watch::ListWatch;
pub use self::mesh_watch::MeshWatch;
pub use self::message::Message;
pub use self::options::{AsAddress, ConnectError, Options};
pub use self::publish::{PublishError, Published, PublishedTyped, TypedDraft};
pub use self::query::{Path, Query};
pub use self::request::{Asked, Inbox, ReplyError, RequestError};
pub use self::streams::{
    AppendError, Appended, Expect, ReadStream, Removal, StreamHandle, StreamItem, StreamMessage, StreamPage,
    StreamReader,
};
pub use self::subscription::{Item, StreamError, Subscribe, SubscribeError, Subscription};
pub use self::work::{Job, MessageOutcome, Work, WorkItem, Worker};
#[doc(inline)]
pub use bellwether_bus::{self as bus, Bus, Cursor, CursorError};
pub use bellwether_message::views::{
    ClientInfo, EpochEnded, ForeignNode, Gap, GroupFigures, HostInfo, HostList, InstanceInfo, InstanceSnapshot,
    LaneSnapshot, LaterMessage, Link, Live, Member, NewSilence, OtherZone, PeerOutcome, ProcessSnapshot, Selector,
    Service, ServiceCounts, ServiceHost, ServiceList, ServiceStatus, Silence, SilenceChange, SilenceState, Snapshot,
    Subscriber, WorstSubscriber,
};
pub use bellwether_message::{
    Confirm, ConfirmTextError, ContentType, Draft, DraftError, Due, Epoch, HeaderError, Headers, IDEMPOTENCY_KEY,
    Instance, InstanceError, LaterId, LaterIdError, MessageId, NodeId, NodeIdError, Pattern, Severity, SeverityError,
    SubscriptionScope, SubscriptionScopeError, Timestamp, Topic, TopicError,
};

/// Compiles the examples of the crate's page in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../manual/reference/rust-client.md")]
struct Readme;

/// Compiles the examples of the recipes.
#[cfg(doctest)]
#[doc = include_str!("../../manual/recipes.md")]
struct Recipes;
