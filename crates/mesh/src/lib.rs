//! Connects Bellwether nodes: identity, membership, links, interest, fan-out.
//!
//! The crate `bellwether_protocol` has the rules, without sockets, tasks or clocks; this crate adds them. `outbound`,
//! `session` and `writer` publish on the links that this node dials, `inbound` and `reader` receive on the links that
//! its peers dial. Only `dial` opens connections for `links`, and `zones` to other zones; only `bellwether_protocol::roster` decides which nodes
//! are members.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod away;
mod clocks;
mod known_members;
mod lives;
mod membership;
mod mesh;
mod own_address;
pub mod records;
mod seeds;
mod shared;
mod supervisor;

mod endpoint;
mod host;
mod identity;
mod keys;
mod log_budget;
mod metrics;
mod unauthenticated;

mod blocking;
mod carrying;
mod catch_up;
mod close;
mod confirmation;
mod control_stream;
mod copies;
mod dial;
mod dial_limits;
mod history;
mod inbound;
mod links;
mod outbound;
mod probe;
mod questions;
mod reader;
mod replay;
mod resume_token;
mod session;
mod socket;
mod sources;
mod stored_register;
mod subscription;
mod tokio_socket;
mod wakeup_schedule;
mod work_stream;
mod writer;
mod zones;

#[cfg(test)]
mod later_version;
#[cfg(test)]
mod testing;

pub use self::blocking::{READ_AGAIN_AFTER, on_disk, on_thread};
pub use self::carrying::TunnelFigures;
pub use self::confirmation::Outcome;
pub use self::copies::CopySettings;
pub use self::endpoint::bind_second;
pub use self::history::{NodeHistory, StoredTrends, Stretch, TrendFeed};
pub use self::host::{SocketFactory, TcpConnection, TcpPort, UdpSockets};
pub use self::identity::IdentityError;
pub use self::keys::MemberKeys;
pub use self::lives::{ForgetError, NoticeFiles};
pub use self::mesh::{MemberSet, Mesh, MeshError, MeshSettings};
pub use self::metrics::{GossipFigures, LaneFigures, LinkFigures};
pub use self::own_address::host_network;
pub use self::probe::{PathState, examine_path};
pub use self::questions::{Asked, Missing, NoAnswer, Raw, Subject, Wire};
pub use self::replay::find_message;
pub use self::resume_token::{ResumeToken, ResumeTokenError};
pub use self::stored_register::{RegisterState, StoredRegister};
pub use self::subscription::{
    CompleteSubscription, DeliveryObserver, FeedPosition, MessageSelection, MissingSpan, NodeTimes, NoticeTimes,
    Received, ReplayFrom, Search, StreamPosition, Subscription, subscribe,
};
pub use self::supervisor::Supervisor;
pub use self::unauthenticated::UnauthenticatedPeers;
pub use self::work_stream::{NoWorkStream, WorkReader, WorkStream, WorkStreamClosed, WorkWriter};
pub use bellwether_protocol::carrying::is_stand_in;
pub use bellwether_protocol::conflict::REPORTED_FOR as DUPLICATE_REPORTED_FOR;
pub use bellwether_protocol::feature::{Feature, Features};
pub use bellwether_protocol::known_members::KnownMember;
pub use bellwether_protocol::lane::Lane;
pub use bellwether_protocol::life::{Life, MemberLife, Parting};
pub use bellwether_protocol::member::{Member, MemberState, living};
pub use bellwether_protocol::own_address::{HostAddress, NoAddress};
pub use bellwether_protocol::replay::{Candidate, Filter, Query};
pub use bellwether_protocol::roster::Unlinked;
pub use bellwether_protocol::seed::SeedStatus;
/// What a large asynchronous function returns if other crates call it. The body of an `async fn` is compiled in each crate
/// that awaits it, with all that the body awaits. In a box, it is compiled once, in its own crate. Not for the path of a
/// message: each call allocates.
pub use futures_core::future::BoxFuture;
