//! What programs ask of streams, what they get back, and why requests fail. Only types: nothing here waits or decides.

mod append;
mod error;
mod info;
mod read;

pub use self::append::{APPENDED_AS, Append, MAX_APPENDED, ORIGIN, STREAM_VERSION, UNCHECKED};
pub(crate) use self::append::{RESERVED_HEADERS, message_id, request_key};
pub use self::error::{AdoptError, AppendError, MoveError, PurgeError, SetStreamError, StreamError, TooFewCopies};
pub use self::info::{SetOptions, SetOutcome, StreamFigures, StreamInfo};
pub use self::read::{Page, ReadStream, StreamMessage};
