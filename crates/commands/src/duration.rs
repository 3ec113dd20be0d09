//! Durations as people type them: `5s`, `500ms`, `2m`, `30d`.

use std::ops::RangeInclusive;
use std::time::Duration;

use bellwether_text::quantity::{self, Unit};

use crate::failure::print_warnings;

/// Longest duration: a year. A longer one is a typing error and would overflow clocks.
const MAX_DURATION: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Parses a number with a unit, such as `ms`, `s`, `m`, `h` or `d`. Prints a warning if its spelling is unusual.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let duration = quantity::duration(text).ok_or_else(|| {
        format!("`{text}` is not a duration; write a number and a unit, such as `5s`, `500ms`, `2m` or `1h`")
    })?;
    print_warnings(Unit::Milliseconds.warning(text));
    match !duration.is_zero() && duration <= MAX_DURATION {
        true => Ok(duration),
        false => Err(format!(
            "`{text}` is out of range; write a duration from `1ms` to a year, `8760h`"
        )),
    }
}

/// Parses an element of a list. Terms in an unusual order, `1s 10s 5m`, are refused: they may be further elements.
pub(crate) fn parse_in_list(text: &str) -> Result<Duration, String> {
    match Unit::Milliseconds.warning(text) {
        Some(_) => Err(format!("`{text}` may be one duration or several")),
        None => parse(text),
    }
}

/// Whole milliseconds, as nodes take them.
pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

/// Parses a number of milliseconds, or a duration with its unit.
pub(crate) fn milliseconds(text: &str) -> Result<u64, String> {
    let unit = Unit::Milliseconds;
    unit.parse(text).ok_or_else(|| format!("write {}", unit.expected()))
}

/// Parses a number of seconds within a range, or a duration with its unit.
pub(crate) fn seconds(text: &str, range: RangeInclusive<u64>) -> Result<Duration, String> {
    print_warnings(Unit::Seconds.warning(text));
    let seconds = Unit::Seconds.parse(text).filter(|seconds| range.contains(seconds));
    seconds.map(Duration::from_secs).ok_or_else(|| {
        let (min, max) = range.into_inner();
        format!("{text} is not in {min}..={max} seconds")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_a_number_and_a_unit() {
        assert_eq!(parse("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(parse("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("1.5 m"), Ok(Duration::from_secs(90)));
        assert_eq!((parse("365d"), parse("1 Year")), (Ok(MAX_DURATION), Ok(MAX_DURATION)));
        for invalid in [
            "",
            "5",
            "s",
            "-5s",
            "1,5s",
            "5M",
            "0s",
            "99999999999999999999s",
            "9999999h",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn numbers_have_a_unit_of_their_own() {
        assert_eq!((milliseconds("200"), milliseconds("0.2s")), (Ok(200), Ok(200)));
        assert!(milliseconds("soon").unwrap_err().contains("10s"));
        assert_eq!(seconds("30", 0..=30), seconds("0.5m", 0..=30));
        assert!(seconds("31s", 0..=30).unwrap_err().contains("0..=30 seconds"));
    }
}
