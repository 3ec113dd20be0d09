//! Feeds on disk: the messages that a node has published in one instance, kept over its restarts.
//!
//! Each feed has one writer, a node in one epoch, and a restart begins a new feed. So nothing is ever appended to the
//! files of an earlier epoch, and no two copies of a feed can differ in a message that both have.
//!
//! [`FeedLog`] holds the files of one instance, [`FeedWriter`] appends to them, and both reach the disk only through
//! [`Disk`]. A [`Committer`] stores the messages of a broker. `format` describes the files. A [`Journal`] keeps a small
//! state that changes, and [`states`] lists all of these. A [`GroupReader`] and a [`FeedCopy`] copy feeds to other nodes. Four rules make feeds safe:
//!
//! - **Stored means synced.** [`FeedWriter::append`] returns once the messages, and the name of a new file, are synced.
//! - **Nothing follows a failed write.** The next group begins a new file, whose name shows where it continues.
//! - **The files are the truth.** The only index is the list of their names. All else is read when it is needed.
//! - **Damage is local.** A damaged group of messages is reported as missing, and later groups are read. Unknown files
//!   are left alone.

// Damaged files must never make a node panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod archive;
mod boot;
mod committer;
mod comparison;
mod copy;
mod disk;
mod disk_health;
mod file_name;
mod format;
mod groups;
pub mod history;
mod journal;
pub mod kept;
pub mod layout;
mod listed_disk;
mod log;
mod lost;
mod mend;
mod os_disk;
mod packed;
mod page_cache;
mod reader;
mod receipt;
mod record_list;
mod retention;
mod segment_reader;
pub mod spool;
mod state_file;
pub mod states;
mod stream_copy;
mod stream_log;
mod topics;
mod verify;
mod watched_disk;
mod writer;

#[cfg(any(test, feature = "simulation"))]
#[cfg_attr(
    not(test),
    allow(clippy::indexing_slicing, reason = "its files are those of a test or a simulation")
)]
pub mod recorded_disk;
#[cfg(test)]
mod tests;

pub use self::archive::{ArchiveItem, ArchiveReader, ArchiveWriter};
pub use self::boot::boot_id;
pub use self::committer::{CommitThread, Committer, Next, park_until};
pub use self::copy::FeedCopy;
pub use self::disk::{Disk, DiskFile, DiskSpace};
pub use self::disk_health::{DiskHealth, DiskTrouble};
pub use self::groups::{FeedPart, GroupReader, Groups};
pub use self::journal::Journal;
pub use self::listed_disk::ListedDisk;
pub use self::log::{CopyMetrics, FeedInfo, FeedLog};
pub use self::mend::Mending;
pub use self::os_disk::{OsDisk, replace_file, replace_private_file};
pub use self::page_cache::from_page_cache;
pub use self::receipt::{Receipt, ReceiptFile};
pub use self::record_list::{read_records, write_records};
pub use self::retention::{AgeClock, Retention};
pub use self::state_file::StateFile;
pub use self::stream_copy::{CopiedGroup, StreamCopy, read_copied};
pub use self::stream_log::{
    BodyPlace, Bookmark, Checked, Fate, FileSurvey, Rewrites, StreamCheck, StreamFile, StreamLog, StreamOrigin,
    StreamPart, StreamRewriter, StreamScan, StreamWriter, file_bytes,
};
pub use self::topics::{Row, RowFilter, StreamTopics};
pub use self::verify::{Verified, Witness, hex};
pub use self::watched_disk::WatchedDisk;
pub use self::writer::{FeedWriter, Group, WriteError};
