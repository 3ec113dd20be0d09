//! The rules of work groups, without sockets, tasks or clocks.
//!
//! - [`dispatcher`]: the part of an origin. It hands out the messages that its node has published, and gets the
//!   answers.
//! - [`pool`]: the part of a node with workers. It takes as many jobs as they can hold.
//! - [`demand`], [`calls`] and [`frame`]: the messages between both.
//! - [`definitions`]: which groups there are.
//! - `queue`: which messages a stream with `when_done: remove` removes.
//! - [`record`]: the state of an origin on disk.
//! - [`letters`] and [`packed`]: dead letters and waiting messages of instances in memory, for the disk.
//!
//! All are plain state: time is passed in, and they return the next steps.

pub mod calls;
pub mod definitions;
pub mod demand;
pub mod dispatcher;
pub mod frame;
pub mod letters;
pub mod packed;
pub mod pool;
pub(crate) mod queue;
pub mod record;

mod ahead;
mod dead_letter;
mod done_before;
mod error;
mod job;
mod job_times;
pub(crate) mod joining;
mod now;
mod pause;
mod progress;
mod ring_map;
mod selection;
mod settings;

pub use self::dead_letter::{dead_letter, failed_deliveries, original_topic};
pub use self::done_before::{DoneBefore, is_done_before};
pub use self::error::{AnswerError, GroupError, OutcomeError};
pub use self::job::{Answer, JobId, JobIdError, place_of};
pub use self::now::Now;
pub use self::selection::Selection;
pub use self::settings::{
    GroupBegin, GroupBeginError, GroupSettings, MAX_ACK_WAIT, MAX_GROUP_PATTERNS, MAX_RETRY_DELAYS, MAX_UNACKNOWLEDGED,
    SettingsError,
};
pub use bellwether_message::dead_letter::DEAD_LETTERS;
#[doc(inline)]
pub use bellwether_message::views::GroupFigures;

pub use self::job_times::{JOB_BUCKETS_MS, JobTimes};
#[doc(inline)]
pub use bellwether_message::{GroupName, GroupNameError, MAX_GROUP_NAME_BYTES, OrderKey, OrderKeyError};
