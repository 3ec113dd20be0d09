//! Connects Bellwether nodes: identity, membership, links, interest, fan-out.
//!
//! The crate `bellwether_protocol` has the rules, without sockets, tasks or clocks; this crate adds them. Its `README.md` names
//! the files by which a node joins and a message travels, in the order in which to read them.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod blocking;
mod carrying;
mod feeds;
mod gossip;
mod hooks;
mod joining;
mod linking;
mod lives;
mod log_budget;
mod member_set;
mod members;
mod mesh;
mod network;
mod own_records;
mod questions;
pub mod records;
mod serving;
mod shared;
mod stored_register;
mod subscribing;
mod supervisor;
mod wakeup_schedule;
mod zones;

#[cfg(test)]
mod testing;

pub use self::blocking::{READ_AGAIN_AFTER, on_disk, on_thread};
pub use self::carrying::TunnelFigures;
pub use self::feeds::confirmation::Outcome;
pub use self::feeds::copies::CopySettings;
pub use self::feeds::history::{NodeHistory, StoredTrends, Stretch, TrendFeed};
pub use self::feeds::replay::find_message;
pub use self::gossip::GossipFigures;
pub use self::joining::own_address::host_network;
pub use self::linking::metrics::{LaneFigures, LinkFigures};
pub use self::lives::{ForgetError, NoticeFiles};
pub use self::member_set::MemberSet;
pub use self::mesh::{MemberKeys, MeshError, MeshSettings};
pub use self::network::endpoint::bind_second;
pub use self::network::host::{SocketFactory, TcpConnection, TcpPort, UdpSockets};
pub use self::network::identity::IdentityError;
pub use self::network::probe::{PathState, examine_path};
pub use self::network::unauthenticated::UnauthenticatedPeers;
pub use self::questions::work_stream::{WorkReader, WorkStream, WorkStreamClosed, WorkWriter};
pub use self::questions::{Asked, CLOCK, Missing, NoAnswer, Raw, Subject, Wire};
pub use self::shared::Mesh;
pub use self::stored_register::{RegisterState, StoredRegister};
pub use self::subscribing::resume_token::{ResumeToken, ResumeTokenError};
pub use self::subscribing::subscription::{
    CompleteSubscription, DeliveryObserver, FeedPosition, MessageSelection, MissingSpan, NodeTimes, NoticeTimes,
    Received, ReplayFrom, Search, StreamPosition, Subscription, subscribe,
};
pub use self::supervisor::Supervisor;
pub use bellwether_protocol::carrying::is_stand_in;
pub use bellwether_protocol::conflict::REPORTED_FOR as DUPLICATE_REPORTED_FOR;
pub use bellwether_protocol::feature::{Feature, Features};
pub use bellwether_protocol::known_members::KnownMember;
pub use bellwether_protocol::lane::Lane;
pub use bellwether_protocol::life::{Life, MemberLife, Parting};
pub use bellwether_protocol::member::{Member, MemberState, living, own_member};
pub use bellwether_protocol::own_address::{HostAddress, NoAddress};
pub use bellwether_protocol::replay::{Candidate, Filter, Query};
pub use bellwether_protocol::roster::Unlinked;
pub use bellwether_protocol::seed::SeedStatus;
pub use bellwether_protocol::too_old::{REPORTED_FOR as TOO_OLD_REPORTED_FOR, UPGRADE_STEP};
/// What a large asynchronous function returns if other crates call it. The body of an `async fn` is compiled in each crate
/// that awaits it, with all that the body awaits. In a box, it is compiled once, in its own crate. Not for the path of a
/// message: each call allocates.
pub use futures_core::future::BoxFuture;
