//! Counts published and failed lines.

use bellwether_client::{PublishError, Published};
use bellwether_message::MAX_PAYLOAD_BYTES;
use bellwether_text::Line;
use serde::Serialize;

use crate::arguments::publishing::unreached_warning;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::output::Format;

/// Failed lines that are reported individually; further ones are only counted.
const MAX_FAILURES_REPORTED: u64 = 20;

/// Warning about a payload that may be text in another encoding, such as Windows-1252.
pub(super) const NOT_TEXT: &str =
    "not UTF-8 or has a NUL byte, and is published unchanged; save text as UTF-8, or give --content-type";

/// The totals of one run.
#[derive(Debug, Default, Serialize)]
pub(super) struct Tally {
    /// Messages acknowledged by the node, and confirmed by as many peers as required.
    pub(super) published: u64,
    /// Messages that were refused or not acknowledged, or published but not confirmed by enough peers.
    pub(super) failed: u64,
    /// Id of a message that was published alone; if it is published later, the id for `bellwether later`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<String>,
    /// Blank lines.
    #[serde(skip)]
    pub(super) skipped: u64,
    /// Failed messages that were published, but not confirmed by enough peers.
    #[serde(skip)]
    unconfirmed: u64,
    /// Failed lines that may be published.
    #[serde(skip)]
    unknown: u64,
    /// Whether a line that is not text was reported.
    #[serde(skip)]
    has_warned: bool,
    /// Whether a warning of the node was printed.
    #[serde(skip)]
    has_node_warned: bool,
    /// Whether hosts that are out of reach were named.
    #[serde(skip)]
    has_named_unreached: bool,
}

impl Tally {
    /// Counts a line. Returns an error if further lines would fail too.
    pub(super) fn record(&mut self, outcome: Result<(), LineError>) -> Result<(), Failure> {
        self.count(outcome.is_ok());
        match outcome {
            Ok(()) => Ok(()),
            Err(LineError::Publish(err)) if err.may_heal() => Err(err.into()),
            Err(err) => {
                self.report_failure(&err);
                Ok(())
            }
        }
    }

    /// The number of the last line that is counted.
    pub(super) fn line(&self) -> u64 {
        self.published + self.failed + self.skipped
    }

    /// Counts and reports lines that may or may not be published, from the line `first` on.
    pub(super) fn record_unknown(&mut self, first: u64, lines: u64, err: &PublishError) {
        (self.failed, self.unknown) = (self.failed + lines, self.unknown + lines);
        let last = self.line();
        print_stderr(format_args!(
            "lines {first} to {last} may not be published, and are not sent twice: {err}"
        ));
    }

    pub(super) fn count(&mut self, is_published: bool) {
        if is_published {
            self.published += 1;
        } else {
            self.failed += 1;
        }
    }

    /// Reports the first line that is not text. `index` counts from the first line that is not in the
    /// tally yet.
    pub(super) fn warn_of_encoding(&mut self, index: u64) {
        if !std::mem::replace(&mut self.has_warned, true) {
            let line = self.line() + index + 1;
            print_stderr(format_args!("line {line} is {NOT_TEXT}"));
        }
    }

    /// Prints the warnings about the next line, unless an earlier line had one of their kind.
    pub(super) fn warn_once(&mut self, published: Option<&Published>) {
        let line = self.line() + 1;
        let warnings = published.map(|published| [published.warning.clone(), unreached_warning(published)]);
        let said = [&mut self.has_node_warned, &mut self.has_named_unreached];
        for (warning, is_said) in warnings.into_iter().flatten().zip(said) {
            let new = warning.filter(|_| !std::mem::replace(is_said, true));
            print_warnings(new.map(|warning| format!("line {line}: {warning}")));
        }
    }

    pub(super) fn failure_summary(&self) -> String {
        let (failed, all) = (self.failed, self.failed + self.published);
        match self.unconfirmed {
            0 if self.unknown > 0 => format!(
                "{failed} of {all} lines failed: {} of them may be published",
                self.unknown
            ),
            0 => format!("{failed} of {all} lines were not published"),
            unconfirmed => {
                format!("{failed} of {all} lines failed: {unconfirmed} of them were published, but not confirmed")
            }
        }
    }

    /// Reports why the last counted line failed.
    fn report_failure(&mut self, err: &LineError) {
        self.unconfirmed += u64::from(matches!(err, LineError::Publish(PublishError::Unconfirmed { .. })));
        let line = self.line();
        match self.failed {
            ..=MAX_FAILURES_REPORTED => print_stderr(format_args!("line {line}: {err}")),
            n if n == MAX_FAILURES_REPORTED + 1 => {
                print_stderr("more lines failed; from here on they are only counted");
            }
            _ => {}
        }
    }

    pub(super) fn print(&self, format: Format) -> Result<(), Failure> {
        format.print(self, &format!("{} published, {} failed", self.published, self.failed))
    }
}

/// Why a line was not published, or not confirmed as required.
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error("the line is too long: no node accepts more than {MAX_PAYLOAD_BYTES} bytes")]
    TooLong,
    #[error("{}", Line::MALFORMED)]
    Malformed,
    #[error(transparent)]
    Publish(#[from] PublishError),
}
