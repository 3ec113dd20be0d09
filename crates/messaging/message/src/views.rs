//! Reports of a node about itself, its mesh and its subscriptions, as JSON.
//!
//! Nodes write these types and clients read them, so each field is defined only once. Field names are promises to every
//! client; a field that is added later gets `#[serde(default)]`, because older nodes do not send it.
//!
//! Some types have parameters for the types of their fields: a node writes constants, addresses and sizes, where a
//! client reads texts and 64-bit numbers. The defaults are the types of a client.

mod delivery;
mod feed_heads;
mod group_figures;
mod instance;
mod member;
mod publish;
mod selector;
mod services;
mod silence;
mod snapshot;
mod zone;

// For the gateway and the commands.
#[doc(hidden)]
pub mod backends;
#[doc(hidden)]
pub mod member_list;
#[doc(hidden)]
pub mod report;
#[doc(hidden)]
pub mod roster;
#[doc(hidden)]
pub mod stream;
#[doc(hidden)]
pub mod trends;

pub use self::delivery::{EpochEnded, Gap, Live, LiveReport};
pub use self::feed_heads::{FEED_HEADS, FeedHead, FeedHeads};
pub use self::group_figures::{GroupFigures, GroupProgress};
pub use self::instance::InstanceInfo;
pub use self::member::{ClientInfo, Member, Subscriber};
pub use self::publish::{LaterMessage, PeerOutcome};
pub use self::selector::Selector;
pub use self::services::{
    CheckRun, HostInfo, HostList, Service, ServiceCounts, ServiceHost, ServiceList, ServiceStatus, Tags,
};
pub use self::silence::{NewSilence, Silence, SilenceChange, SilenceState};
pub use self::snapshot::{
    ForeignNode, InstanceSnapshot, LaneSnapshot, Link, ProcessSnapshot, Snapshot, WorstSubscriber,
};
pub use self::zone::OtherZone;
