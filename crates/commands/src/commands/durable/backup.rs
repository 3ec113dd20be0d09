//! `bellwether backup` and `bellwether restore`: streams with their work groups, and event types, in one file.
//!
//! The file is an [archive](bellwether_store::ArchiveWriter) with these records:
//!
//! ```text
//! archive = contents ‖ part* ‖ end
//! ```
//!
//! The parts of a stream follow each other. A stream that cannot be saved has none, and the end names it.

mod archive;
mod progress;
mod restore;
mod save;

use std::collections::BTreeMap;

use bellwether::backup::Definitions;
use bellwether::streams::StreamName;
use bellwether_message::Timestamp;
use serde::{Deserialize, Serialize};

pub(crate) use self::restore::Restore;
pub(crate) use self::save::Backup;
use crate::failure::Failure;
use crate::output::Format;
use crate::table::{self, Columns};

/// The kinds of records. Others are of later releases, and are passed over.
const CONTENTS: u8 = 1;
const PART: u8 = 2;
const END: u8 = 3;

const OUTCOMES: Columns = Columns("STREAM STATE MESSAGES LAST BYTES PROBLEM");

/// The first record, as JSON.
#[derive(Debug, Serialize, Deserialize)]
struct Contents {
    begun_at: Timestamp,
    /// The streams that were to be saved.
    streams: Vec<StreamName>,
    definitions: Definitions,
}

/// The last record, as JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
struct End {
    /// The streams that could not be saved, with the reasons.
    failed: BTreeMap<StreamName, String>,
}

/// What has become of a stream.
#[derive(Debug, Clone, Serialize)]
struct Outcome {
    stream: StreamName,
    state: &'static str,
    #[serde(flatten)]
    size: Option<Size>,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

/// A stream in an archive.
#[derive(Debug, Clone, Copy, Serialize)]
struct Size {
    messages: u64,
    /// Its last number.
    last: u64,
    /// Size of its parts.
    bytes: u64,
}

impl Outcome {
    /// `state` is the word for a success.
    fn new(stream: StreamName, state: &'static str, result: Result<Size, String>) -> Self {
        Self {
            stream,
            state: if result.is_ok() { state } else { "failed" },
            size: result.as_ref().ok().copied(),
            problem: result.err(),
        }
    }
}

/// Prints what has become of the streams. Fails if any has failed: `undone` says what they are not.
fn report(mut outcomes: Vec<Outcome>, format: Format, undone: &str) -> Result<(), Failure> {
    outcomes.sort_by(|one, other| one.stream.cmp(&other.stream));
    let printed = match outcomes.is_empty() && format == Format::Text {
        true => Ok(()),
        false => table::print_rows(&outcomes, OUTCOMES, format),
    };
    let failed = outcomes.iter().filter(|outcome| outcome.problem.is_some());
    match failed.map(|outcome| outcome.stream.as_str()).collect::<Vec<_>>()[..] {
        [] => printed,
        ref names => Err(Failure::new(format!("{undone}: {}", names.join(", ")))),
    }
}
