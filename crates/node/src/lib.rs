//! A mesh for cluster-wide events, to embed in a Rust program. Begin with [`Node::bus`]; the sections below have all that a
//! [`Bus`] lacks.
//!
//! ```rust,no_run
//! use bellwether::{Node, NodeId};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let secret = std::env::var("SECRET_KEY_BASE")?;
//! let bus = Node::builder(NodeId::new("shop-1")?).secrets([secret])?.seed("10.0.0.1:7400").start().await?.bus();
//! let mut orders = bus.subscribe::<u32>("orders:*").await?;
//! bus.publish("orders:new", &4711).await?;
//! println!("{:?}", orders.next().await);
//! bus.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Run a node
//!
//! A [`Node`] finds its peers by gossip and exchanges messages with them over QUIC. It is started by a [`NodeBuilder`],
//! or from a [`Config`], which comes from a file, environment variables and flags. [`StartError`] is the reason why it
//! did not start. [`Node::members`] returns each [`Member`] of the mesh.
//!
//! # Publish
//!
//! A [`Draft`] is published on a [`Topic`] of one of ten separate PubSub systems, the [instances](Instance), and gets a
//! [`MessageId`]. It can have [`Headers`]. With [`Node::publish_confirmed`], peers [`Confirm`] that they hold it; the
//! result is a [`Confirmed`]. [`Node::publish_later`] publishes a message [later]. [`PublishError`] is the reason why a
//! message was refused. An instance can be kept [on disk](config::Storage); [`Node::stored`] waits until a message is
//! there. The payloads of [event types](event_types) are checked against their schemas.
//!
//! # Subscribe
//!
//! A [`Subscription`] receives the messages of all nodes that match a [`Pattern`]. Each [`Delivery`] is a message in
//! its [`Envelope`], a [`Gap`] where messages were lost, or a change at its source. The [`LiveReport`] lists the nodes
//! that already send, [`ReplayFrom`] starts with earlier messages, and [`SubscribeError`] is the reason why there is no
//! subscription. Every message is signed, and names its node by [`NodeId`] and its time by [`Timestamp`].
//!
//! # Work
//!
//! A [work group](work) hands each message to one worker in the mesh, and hands it out again until that has answered.
//!
//! # Keep
//!
//! A [stream](streams) has one home, which numbers its messages, checks conditions on them and keeps them. Its events
//! start [processes], whose steps are all done, or undone.
//!
//! # Report
//!
//! The [`Integration`] publishes the typed messages of the [`catalogue`], and switches the node's own reports on; a
//! message that does not match its type is a [`PublishTypedError`]. [`alerts`], [`metrics`] and [`subscription_health`]
//! have the state of the mesh, [`emitters`] deliver the events of event stores, and a [`log_bridge`] publishes a
//! program's log records.

mod builder;
mod bus_adapter;
mod directory_lock;
mod durable;
mod hooks;
pub mod host;
mod internals;
mod messaging;
mod monitoring;
mod node;

#[doc(inline)]
pub use bellwether_broker::{Delivery, Gap, PublishError, SubscribeError};
#[doc(inline)]
pub use bellwether_bus::{self as bus, Bus};
#[doc(inline)]
pub use bellwether_config::Config;
#[doc(inline)]
pub use bellwether_mesh::{Member, ReplayFrom, Subscription};
#[doc(inline)]
pub use bellwether_message::{
    Confirm, Draft, Envelope, Headers, Instance, MessageId, NodeId, Pattern, Timestamp, Topic,
};
#[doc(inline)]
pub use bellwether_reporting::integration::{Integration, PublishTypedError};

pub use self::builder::NodeBuilder;
#[doc(hidden)]
pub use self::directory_lock::is_in_use;
#[doc(hidden)]
pub use self::durable::backup;
#[doc(inline)]
pub use self::durable::{processes, streams, work};
#[doc(hidden)]
pub use self::internals::Internals;
#[doc(hidden)]
pub use self::messaging::known_members::remembered_members;
#[doc(hidden)]
pub use self::messaging::member_lists;
#[doc(hidden)]
pub use self::messaging::presence;
#[doc(inline)]
pub use self::messaging::publishing::Confirmed;
pub use self::messaging::stored_names::with_stored_name;
#[doc(inline)]
pub use self::messaging::{event_types, keys, later, publishing};
#[doc(hidden)]
pub use self::monitoring::backend_lists;
pub use self::node::{Node, StartError};
#[doc(inline)]
pub use bellwether_message::views::LiveReport;

#[doc(hidden)]
pub use bellwether_broker::QueueMember;
#[doc(hidden)]
pub use bellwether_broker::{
    ClientMemory, ClientTask, MemoryPool, Need, Pace, ReadRoom, ReaderKind, Reservation, SMALL_BYTES, UserShare,
};
#[doc(hidden)]
pub use bellwether_reporting::audit;
#[doc(hidden)]
pub use bellwether_reporting::register::team;
#[doc(hidden)]
pub use bellwether_reporting::rules::look_alikes::look_alike_warning;
#[doc(hidden)]
pub use bellwether_reporting::trends;
#[doc(inline)]
pub use bellwether_reporting::{
    alerts, emitters, integration, log_bridge, metrics, services, subscription_health, subsystems,
};
#[doc(inline)]
pub use {bellwether_access as access, bellwether_catalogue as catalogue, bellwether_config as config};

/// Hosts that come and go: the states of members, and how a node stops, retires or is forgotten.
///
/// ```rust,no_run
/// # async fn example(node: bellwether::Node) -> Result<(), Box<dyn std::error::Error>> {
/// // Passes streams and copies to other nodes. If that is not possible, it fails, and the node goes on.
/// node.retire().await?;
/// node.leave().await;
/// for item in node.left_behind() {
///     eprintln!("{}", item.words);
/// }
/// # Ok(())
/// # }
/// ```
pub mod members {
    #[doc(inline)]
    pub use bellwether_mesh::{ForgetError, Life, MemberLife};

    pub use crate::durable::kept::{Fate, Kept, KeptKind};
    pub use crate::durable::retiring::RetireError;
}

/// The parts of a message, their limits, and why one is invalid.
pub mod messages {
    #[doc(inline)]
    pub use bellwether_message::json::MessageJson;
    #[doc(inline)]
    pub use bellwether_message::{
        ConfirmTextError, ContentType, DEFAULT_EVENT, DraftError, EXPIRES_AT, Epoch, Head, HeaderError, HeadersView,
        IDEMPOTENCY_KEY, InstanceError, MAX_ID_BYTES, MAX_PAYLOAD_BYTES, MessageIdError, NodeIdError, SealError,
        Source, TRACEPARENT, TRACESTATE, TimestampError, TopicError, TraceParent,
    };
}

/// Items of a subscription other than messages, and its position in the feeds.
pub mod subscriptions {
    #[doc(inline)]
    pub use bellwether_broker::{EpochEnded, GapCause, Live, Position};
    #[doc(inline)]
    pub use bellwether_mesh::{FeedPosition, ResumeToken, ResumeTokenError};
    #[doc(inline)]
    pub use bellwether_message::{SubscriptionScope, SubscriptionScopeError};

    #[doc(hidden)]
    pub use crate::messaging::drain::Drain;
    #[doc(hidden)]
    pub use crate::messaging::reach::KnownNodes;
    pub use crate::messaging::reach::Reach;
    pub use crate::messaging::selection::SubscribeOptions;
    #[doc(hidden)]
    pub use bellwether_mesh::{Candidate, Filter, MissingSpan, NodeTimes, NoticeTimes, Query, Search, StreamPosition};
}

/// The state of a node and its mesh, for operators.
pub mod status {
    #[doc(inline)]
    pub use bellwether_broker::{
        Counters, DropReason, LATENCY_BUCKETS_MS, Latency, LatencyCounts, NotStored, StorageProblem, StoreFigures,
        TopicCount,
    };
    #[doc(inline)]
    pub use bellwether_mesh::{GossipFigures, Lane, LaneFigures, LinkFigures, MemberState, SeedStatus, TunnelFigures};
    #[doc(inline)]
    pub use bellwether_message::{ZoneName, views::OtherZone};
    #[doc(inline)]
    pub use bellwether_reporting::InstanceInfo;

    pub use crate::messaging::readiness::{MissingMember, Readiness};
    pub use crate::messaging::span_counts::SpanCounts;
    #[cfg(feature = "otel")]
    pub use crate::messaging::spans::SPANS_PER_SECOND;
    pub use crate::messaging::storage::KeepError;
    pub use crate::monitoring::os_process::ProcessFigures;
    pub use crate::monitoring::snapshot::{InstanceRow, LaneRow, LinkRow, ProcessRow, SNAPSHOTS, Snapshot, WorstRow};
    pub use crate::node::Stopped;
    #[doc(inline)]
    pub use bellwether_message::views::{ClientInfo, Subscriber};
}

/// Compiles the examples of the crate's page in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../manual/reference/rust-node.md")]
struct Readme;
