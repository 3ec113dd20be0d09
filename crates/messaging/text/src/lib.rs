//! Reads text as people save and type it: files from any editor, shell or spreadsheet, and values entered by hand. Quotes
//! it in errors.
//!
//! | for | use |
//! | --- | --- |
//! | a text file of limited size | [`read_text`], [`read`] |
//! | bytes that should be text | [`decode`], [`to_utf8`] |
//! | text that arrives in pieces | [`Lines`] |
//! | `%XX` in a text | [`percent_decoded`] |
//! | a payload that may be text or binary | [`marked_text`], [`is_text`] |
//! | a path that may begin with `~` | [`expand_home`] |
//! | a line of a secret file | [`secret`] |
//! | certificates and keys | [`pem`] |
//! | a duration or size with its unit | [`quantity`] |
//! | a flag, a list, a value in quotes | [`value`] |
//! | a misspelled word | [`nearest`] |
//! | an error message that quotes what was given | [`excerpt`], [`shortened`], [`without_middle`] |
//! | an error with its causes | [`with_causes`] |
//!
//! Text is UTF-8, or UTF-16 if a byte order mark says so. The mark, and white space around a value, are not part of it.
//! Text that cannot be understood is an error that names the line, never a guess. Except for files of limited size, the
//! variable `HOME` and whether a path exists, nothing is read here.

mod encoding;
mod error_text;
mod file;
mod home;
mod lines;
mod nearest;
pub mod pem;
mod percent;
pub mod quantity;
pub mod secret;
pub mod value;

pub use self::encoding::{EncodingError, decode, is_text, marked_text, to_utf8};
pub use self::error_text::{excerpt, shortened, with_causes, without_middle};
pub use self::file::{read, read_from, read_text};
pub use self::home::{HomeError, expand_home};
pub use self::lines::{Line, Lines};
pub use self::nearest::nearest;
pub use self::percent::percent_decoded;
