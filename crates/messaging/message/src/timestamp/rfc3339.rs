//! The text form of timestamps: written in one form of RFC 3339, read in all of them.
//!
//! The form that nodes write is on the path of each message, so it is written and read here. jiff reads the others.

use std::cell::Cell;
use std::fmt;
use std::str::FromStr;

use bellwether_text::excerpt;

use super::{LAST_MS, Timestamp, YEAR_ZERO_MS};
use crate::text::serde_as_text;

const DAY_MS: i64 = 86_400_000;
/// Days in 400 years, after which the calendar repeats.
const CYCLE_DAYS: i64 = 146_097;
/// Days from -0400-03-01 to 0000-01-01. Dates are calculated from there: the leap day is then the last of its year, and
/// no number is negative.
const DAYS_BEFORE_YEAR_ZERO: i64 = CYCLE_DAYS - 60;

thread_local! {
    /// The last time that this thread has written, and its text.
    static LAST_WRITTEN: Cell<(Timestamp, [u8; 24])> =
        const { Cell::new((Timestamp(0), *b"1970-01-01T00:00:00.000Z")) };
}

impl Timestamp {
    /// The text that `Display` writes. Most messages that are written or read were published in the same millisecond as
    /// the previous message.
    pub(crate) fn text(self) -> [u8; 24] {
        let (last, text) = LAST_WRITTEN.get();
        if last == self {
            return text;
        }
        let text = self.calculate_text();
        LAST_WRITTEN.set((self, text));
        text
    }

    /// Calculated without branches, because each message that a client receives contains a timestamp.
    fn calculate_text(self) -> [u8; 24] {
        let since_year_zero = self.0.clamp(YEAR_ZERO_MS, LAST_MS) - YEAR_ZERO_MS;
        let (days, time) = (since_year_zero / DAY_MS, since_year_zero % DAY_MS);
        let (year, month, day) = date(days);
        let (hour, minute, rest) = (time / 3_600_000, time / 60_000 % 60, time % 60_000);
        let mut text = *b"0000-00-00T00:00:00.000Z";
        // No pair of digits depends on another, so the processor calculates them side by side.
        let pairs = [
            (0, year / 100),
            (2, year % 100),
            (5, month),
            (8, day),
            (11, hour),
            (14, minute),
            (17, rest / 1_000),
            (20, rest / 10 % 100),
            (21, rest % 100),
        ];
        for (at, pair) in pairs {
            if let Some([tens, ones]) = text.get_mut(at..at + 2) {
                (*tens, *ones) = (b'0' + (pair / 10) as u8, b'0' + (pair % 10) as u8);
            }
        }
        text
    }

    /// Parses the output of [`text`](Self::text). `None` for everything else, other forms of valid times included.
    fn from_text(text: &str) -> Option<Self> {
        let text: &[u8; 24] = text.as_bytes().try_into().ok()?;
        let pair = |at| pair(text, at);
        let days = days_before(pair(0) * 100 + pair(2), pair(5), pair(8));
        let minutes = (days * 24 + pair(11)) * 60 + pair(14);
        let time = Self(YEAR_ZERO_MS + minutes * 60_000 + pair(17) * 1_000 + pair(20) * 10 + pair(21) % 10);
        // Any other text, such as a day that does not exist, gives a time that is written differently.
        (*text == time.text()).then_some(time)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.text()).unwrap_or_default())
    }
}

impl FromStr for Timestamp {
    type Err = TimestampError;

    fn from_str(text: &str) -> Result<Self, TimestampError> {
        if let Some(time) = Self::from_text(text) {
            return Ok(time);
        }
        if !is_in_known_form(text) {
            return Err(TimestampError::Shape { given: excerpt(text) });
        }
        let time: jiff::Timestamp = text
            .parse()
            .map_err(|_| TimestampError::NoSuchTime { given: excerpt(text) })?;
        // Before 1970 the fraction is negative, and `as_millisecond` would cut it towards the future.
        let fraction_ms = time.subsec_nanosecond().div_euclid(1_000_000);
        Ok(Self(time.as_second() * 1_000 + i64::from(fraction_ms)))
    }
}

serde_as_text!(Timestamp, "a time");

/// Why text is not a timestamp. Given text is escaped and shortened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimestampError {
    /// The text is not in the form of RFC 3339.
    #[error(
        "`{given}` is not a time in RFC 3339: write it as `2026-11-21T10:57:54.123Z` or with an offset such as `+01:00`"
    )]
    Shape {
        /// The text.
        given: String,
    },
    /// The form is right, but a number in it is out of range.
    #[error(
        "`{given}` names a time that does not exist or is too late: check month, day, hour, minute, second and offset; \
         the last time is `9999-12-30T22:00:00.999Z`"
    )]
    NoSuchTime {
        /// The text.
        given: String,
    },
}

/// Year, month and day of the date this many days after 0000-01-01. In the calculation a year begins in March, and
/// `(153 * month + 2) / 5` is the number of its days before a month.
fn date(days: i64) -> (i64, i64, i64) {
    let days = days + DAYS_BEFORE_YEAR_ZERO;
    let (cycle, day) = (days / CYCLE_DAYS, days % CYCLE_DAYS);
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let year = 400 * (cycle - 1) + year;
    match month < 10 {
        true => (year, month + 3, day),
        false => (year + 1, month - 9, day),
    }
}

/// Days from 0000-01-01 to a date.
fn days_before(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = match month > 2 {
        true => (year + 400, month - 3),
        false => (year + 399, month + 9),
    };
    let years = 365 * year + year / 4 - year / 100 + year / 400;
    years + (153 * month + 2) / 5 + day - 1 - DAYS_BEFORE_YEAR_ZERO
}

/// Whether a text has the form of RFC 3339, whatever its numbers are. jiff reads more, such as a time without seconds or
/// with the name of a zone, which other nodes and consumers would refuse.
///
/// Also accepts these forms of ISO 8601: offsets without a colon, as `date +%z` prints them, or without minutes, as
/// PostgreSQL does, and a comma before the decimals (`date --iso-8601=ns`).
fn is_in_known_form(text: &str) -> bool {
    let Some((date_and_time, rest)) = text.as_bytes().split_at_checked(19) else {
        return false;
    };
    let (decimals, offset) = match rest {
        [b'.' | b',', rest @ ..] => rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count()),
        _ => (&b"0"[..], rest),
    };
    let is_offset = match offset {
        [b'Z' | b'z'] => true,
        [b'+' | b'-', distance @ ..] => [&b"00:00"[..], b"0000", b"00"]
            .iter()
            .any(|shape| has_shape(distance, shape)),
        _ => false,
    };
    has_shape(date_and_time, b"0000-00-00T00:00:00") && (1..=9).contains(&decimals.len()) && is_offset
}

/// The number that two digits of `text` form; 0 behind its end.
fn pair(text: &[u8], at: usize) -> i64 {
    match text.get(at..at + 2) {
        Some([tens, ones]) => i64::from(tens & 15) * 10 + i64::from(ones & 15),
        _ => 0,
    }
}

/// Whether `text` has digits where `shape` has `0`, one of RFC 3339's separators for `T`, and otherwise the same bytes.
fn has_shape(text: &[u8], shape: &[u8]) -> bool {
    text.len() == shape.len()
        && text.iter().zip(shape).all(|(byte, shape)| match shape {
            b'0' => byte.is_ascii_digit(),
            b'T' => matches!(byte, b'T' | b't' | b' '),
            same => byte == same,
        })
}
