//! One node's ten PubSub instances: backlog, matching, subscriptions.
//!
//! The rules of delivery are plain synchronous state ([`matcher`], `backlog`, `ring`, `interest`); [`Subscription`] is
//! a thin async wrapper. The broker does not know that other nodes exist: it knows sources, and messages from other
//! sources enter beside local ones.

pub mod matcher;

mod backlog;
mod broker;
mod catch_up;
mod embedded_members;
mod gates;
mod interest;
mod on_the_way;
mod pattern_group;
mod queue_group;
mod queue_member;
mod ring;
mod spool;
mod subscription;
mod tap_buffer;
mod timeline;
mod topic_filter;

mod client_memory;
mod client_task;
mod counters;
mod delivery;
mod feed_store;
mod footprint;
mod latency;
mod memory_pool;
mod observer;
mod published_keys;
mod routes;
#[cfg(test)]
mod samples;
mod schedule;
mod settings;
mod signal;

pub use self::backlog::BatchTail;
pub use self::broker::{
    Attempt, BacklogExtent, Broker, EarlierEpoch, FeedEnd, FeedWatch, FreeCapacity, MAX_TAPPED_PATTERNS, NeededFrom,
    NotPublished, NotStored, NumberedKeys, PublishError, PublishedUntil, QueueSeat, Queues, StorageProblem,
    SubscribeError, SubscriptionInfo, Tap, TapOverflow, ToldTime, TopicWatch, UserShare, Waiting, Wakeups, Withheld,
};
pub use self::catch_up::{Earlier, MAX_HOLD_BACK, MAX_HOLD_END, Missed, Moment, unknown_end};
#[doc(hidden)]
pub use self::client_memory::{ClientMemory, SpareReplays};
pub use self::client_task::ClientTask;
pub use self::counters::{Counters, DropReason};
pub use self::delivery::{Delivery, EpochEnded, Gap, GapCause, Live};
pub use self::feed_store::{FeedStore, Sieve, StoreFigures, Stored, StoredFeed};
pub use self::gates::{Scope, SourceSlot};
pub use self::interest::{Change, Interest, InterestEntry, InterestUpdate, MAX_PATTERNS, QueueSize};
pub use self::latency::{LATENCY_BUCKETS_MS, Latency, LatencyCounts};
pub use self::memory_pool::{MemoryPool, Need, Pace, ReadRoom, ReaderKind, Reservation, SMALL_BYTES};
pub use self::observer::{PublishObserver, PublishSpan};
pub use self::published_keys::KEY_WINDOW;
pub use self::queue_group::{Dropped, Presence};
pub use self::queue_member::QueueMember;
pub use self::routes::TopicCount;
pub use self::schedule::{LaterMessage, MAX_LATER_BYTES, MAX_LATER_MESSAGES, MAX_LATER_TIME, Schedule, Share};
pub use self::settings::{InstanceSettings, Overflow, Storage};
pub use self::spool::{
    Consumer, ConsumerKind, FoundFile, Progressing, Publisher, Spool, SpoolContent, SpoolFigures, SpoolFile,
    SpoolFiles, SpoolPart, SpoolRecords, SpoolWrite, SpoolWrites, Spools,
};
pub use self::subscription::{Answering, Position, Progress, Subscription};
pub use self::tap_buffer::Tapped;
pub use self::timeline::{Located, Timeline};
pub use self::topic_filter::TopicPrefixes;
