//! What programs ask of streams, what they get back, and why requests fail. Nothing here waits or has state.

mod error;
mod info;
mod problems;
mod read;

pub use self::error::{AdoptError, AppendError, MoveError, PurgeError, SetStreamError, StreamError, TooFewCopies};
pub use self::info::{GroupStates, SetOptions, SetOutcome, StreamFigures, StreamInfo};
pub(crate) use self::problems::{HOME_BYTES, outage_of};
pub(crate) use self::read::Unloaded;
pub(crate) use self::read::literal_beginning;
pub use self::read::{Page, ReadStream, StreamMessage};
pub use crate::rules::append::{
    APPENDED_AS, Append, MAX_APPENDED, MISSED_BEFORE, ORIGIN, ORIGIN_STATED, STREAM_VERSION, UNCHECKED,
};
pub(crate) use crate::rules::append::{RESERVED_HEADERS, message_id, request_key, version_of};
