//! The cells of a table: their text, and how they are sorted. Pure.

use std::cmp::Ordering;

use crate::output::printable;

/// Shown for an unknown value.
const UNKNOWN: &str = "-";

/// Text, or a number with its unit.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Cell {
    /// Short, and without characters that control a terminal.
    pub(super) text: String,
    /// None for text. An unknown number is less than any other.
    number: Option<f64>,
}

impl Cell {
    pub(super) fn text(text: &str) -> Self {
        let text = match text {
            "" => UNKNOWN.to_owned(),
            text => printable(text).into_owned(),
        };
        Self { text, number: None }
    }

    pub(super) fn count(count: u64) -> Self {
        Self::known_count(Some(count))
    }

    pub(super) fn known_count(count: Option<u64>) -> Self {
        Self::number(count.map(|count| count as f64), |_| {
            count.unwrap_or_default().to_string()
        })
    }

    /// A rate per second, which is unknown until there are two snapshots: `0`, `0.4`, `12`, `1234`, `12.3k`, `4.5M`.
    pub(super) fn rate(rate: Option<f64>) -> Self {
        Self::number(rate, |rate| match rate {
            0.0 => "0".to_owned(),
            rate if rate < 10.0 => format!("{rate:.1}"),
            rate if rate < 10_000.0 => format!("{rate:.0}"),
            rate if rate < 1e6 => format!("{:.1}k", rate / 1e3),
            rate => format!("{:.1}M", rate / 1e6),
        })
    }

    pub(super) fn percent(percent: Option<f64>) -> Self {
        Self::number(percent, |percent| format!("{percent:.0} %"))
    }

    /// A size: `999 B`, `1.5 KiB`, `12.0 MiB`.
    pub(super) fn bytes(bytes: Option<u64>) -> Self {
        Self::number(bytes.map(|bytes| bytes as f64), |bytes| {
            let (mut value, mut unit) = (bytes, "B");
            for next in ["KiB", "MiB", "GiB", "TiB"] {
                if value < 1024.0 {
                    break;
                }
                (value, unit) = (value / 1024.0, next);
            }
            let digits = usize::from(unit != "B");
            format!("{value:.digits$} {unit}")
        })
    }

    /// A duration in microseconds: `210 µs`, `1.2 ms`, `2.0 s`.
    pub(super) fn micros(micros: Option<u64>) -> Self {
        Self::number(micros.map(|micros| micros as f64), |micros| match micros {
            micros if micros < 1e3 => format!("{micros} µs"),
            micros if micros < 1e6 => format!("{:.1} ms", micros / 1e3),
            micros => format!("{:.1} s", micros / 1e6),
        })
    }

    /// An age in milliseconds: `12s`, `3m 5s`, `2h 3m`, `9d 4h`.
    pub(super) fn age(ms: Option<u64>) -> Self {
        Self::number(ms.map(|ms| ms as f64), |ms| {
            let seconds = (ms / 1e3) as u64;
            let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
            match seconds {
                0..60 => format!("{seconds}s"),
                60..3_600 => format!("{minutes}m {}s", seconds % 60),
                3_600..86_400 => format!("{hours}h {}m", minutes % 60),
                _ => format!("{days}d {}h", hours % 24),
            }
        })
    }

    fn number(number: Option<f64>, text: impl Fn(f64) -> String) -> Self {
        Self {
            text: number.map_or(UNKNOWN.to_owned(), text),
            number: Some(number.unwrap_or(f64::NEG_INFINITY)),
        }
    }

    pub(super) fn is_number(&self) -> bool {
        self.number.is_some()
    }

    /// Compares by value. Text is less than any number.
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        match (self.number, other.number) {
            (Some(one), Some(other)) => one.total_cmp(&other),
            (None, None) => self.text.cmp(&other.text),
            (Some(_), None) => Ordering::Greater,
            (None, Some(_)) => Ordering::Less,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_short_and_have_their_unit() {
        for (cell, shown) in [
            (Cell::text("a\x1b[2J"), "a\\u{1b}[2J"),
            (Cell::text(""), "-"),
            (Cell::count(1_234_567), "1234567"),
            (Cell::rate(None), "-"),
            (Cell::rate(Some(0.0)), "0"),
            (Cell::rate(Some(0.44)), "0.4"),
            (Cell::rate(Some(1_234.0)), "1234"),
            (Cell::rate(Some(12_340.0)), "12.3k"),
            (Cell::rate(Some(4.5e6)), "4.5M"),
            (Cell::percent(Some(12.4)), "12 %"),
            (Cell::bytes(Some(1_023)), "1023 B"),
            (Cell::bytes(Some(1_536)), "1.5 KiB"),
            (Cell::bytes(Some(u64::MAX)), "16777216.0 TiB"),
            (Cell::micros(Some(210)), "210 µs"),
            (Cell::micros(Some(1_240)), "1.2 ms"),
            (Cell::micros(Some(2_000_000)), "2.0 s"),
            (Cell::age(Some(12_000)), "12s"),
            (Cell::age(Some(185_000)), "3m 5s"),
            (Cell::age(Some(7_380_000)), "2h 3m"),
            (Cell::age(Some(792_000_000)), "9d 4h"),
        ] {
            assert_eq!(cell.text, shown, "{cell:?}");
        }
    }

    #[test]
    fn an_unknown_value_is_less_than_zero() {
        assert_eq!(Cell::rate(None).compare(&Cell::rate(Some(0.0))), Ordering::Less);
        assert_eq!(Cell::rate(Some(9.0)).compare(&Cell::rate(Some(10.0))), Ordering::Less);
        assert_eq!(Cell::text("b").compare(&Cell::text("a")), Ordering::Greater);
    }
}
