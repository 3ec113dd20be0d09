//! The rules of streams.
//!
//! - [`StreamSettings`] and [`Definitions`]: which streams there are, and the topics of each.
//! - `admission`: which [appends](crate::Append) join a write batch.
//! - [`Numbering`]: numbers and versions of appended messages, and the conditions on them ([`Expect`]).
//! - [`AppendedKeys`]: recognises appends that are repeated.
//! - [`Bucket`]: which topic a key has in a key-value bucket.
//! - [`Removed`] and [`Usage`]: what purges and limits have removed; `purged`: where the feeds still have
//!   that; [`Protections`]: what must not change.
//! - [`rewriting`]: when files are rewritten, and what stays in them.
//! - [`Ages`] and [`Expiring`]: when a message is too old, and which ones are next. [`EarlierClocks`]: by whose clock.
//! - [`Lineage`] and [`Removal`]: what a reader is told about its position.
//! - `placement`: which nodes should keep copies, and vote. `Quorum`: which of them an answer waits for.
//! - [`outlook`]: what a home does about nodes that stop or retire, and about failure domains. `impairment`: what
//!   its holders tell it of their disks and links.
//! - [`replication`] and [`Holders`]: what a home does about its copies, and what it knows of them.
//! - [`election`]: how the voters of a stream choose its next home, and how they are changed; [`candidate`]: the steps of
//!   a node that stands.
//! - [`Cut`] and [`Restoration`]: how the logs of a home and its holders become equal again.
//! - [`StreamProblem`] and [`Failover`]: what operators are told about a stream; `advice`: when to give data up.
//!
//! All are plain state: time is passed in, and nothing here reads or writes a file.

mod additions;
pub(crate) mod admission;
pub(crate) mod advice;
mod ages;
pub(crate) mod append;
mod bucket;
pub mod candidate;
pub(crate) mod canvass;
pub(crate) mod changed_groups;
mod definitions;
mod earlier_clocks;
pub mod election;
mod expiring;
mod failover;
mod holders;
pub(crate) mod impairment;
mod keys;
mod name;
mod number_set;
mod numbering;
pub mod outlook;
mod owners;
pub(crate) mod patience;
pub(crate) mod placement;
mod position;
mod problems;
mod protections;
pub(crate) mod purged;
mod quorum;
mod ranges;
mod removed;
pub mod replication;
mod republish;
mod restoring;
pub mod rewriting;
mod settings;
mod usage;

pub use self::additions::Additions;
pub use self::ages::{Ages, Marker, SteadyClock};
pub use self::bucket::{Bucket, BucketError};
pub use self::definitions::{Abandoned, Definition, DefinitionError, Definitions, MAX_STREAMS, StreamId};
pub use self::earlier_clocks::{EarlierClocks, Reading, ToldClocks};
pub use self::expiring::Expiring;
pub(crate) use self::failover::COPIES_FOR_FAILOVER;
pub use self::failover::{Failover, VoterInfo, VoterState};
pub use self::holders::{Holders, LogOutline, Written, majority};
pub use self::keys::{Appended, AppendedKeys, KEY_WINDOW, KeysIncomplete, MAX_IDS, MAX_KEYS, MessageIds};
pub use self::name::{MAX_STREAM_NAME_BYTES, StreamName, StreamNameError};
pub(crate) use self::number_set::NumberSet;
pub use self::numbering::{Expect, Newest, Numbering, WrongVersion};
pub use self::position::{Lineage, Removal};
pub(crate) use self::problems::{Examined, Measured, Outage, Space};
pub use self::problems::{ProblemKind, ProblemLevel, StreamProblem};
pub use self::protections::{Protected, Protections, RemovedWhen};
pub use self::purged::Hiding;
pub(crate) use self::quorum::Quorum;
pub use self::ranges::Ranges;
pub use self::removed::{Erasures, MAX_PURGES, Purge, Removed, TooManyPurges};
pub use self::republish::{Level, Republish};
pub use self::restoring::{Cut, Offer, Restoration, Rewritten};
pub(crate) use self::settings::is_default;
pub use self::settings::{
    Keeps, MAX_COPIES, MAX_MESSAGES_PER_TOPIC, MAX_STREAM_PATTERNS, MIN_AGE, SettingsError, StreamSettings, WhenDone,
    WhenFull,
};
pub use self::usage::{Limit, Usage};
pub use bellwether_message::overlap;
