//! Reports of benchmark results: values of several passes, in Markdown for people and in JSON lines for scripts, with
//! the machine on which they were measured.

mod format;
mod machine;
mod report;
mod spread;
mod status_line;

pub use self::format::{count, hundredths, mebibytes, microseconds, milliseconds};
pub use self::machine::Machine;
pub use self::report::{Measurement, Report, cells};
pub use self::spread::{Spread, percentile};
pub use self::status_line::StatusLine;
