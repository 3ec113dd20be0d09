//! Short formats for the numbers in result tables.

/// Formats a count as `1.23 M`, `56 k` or `789`.
pub fn count(value: f64) -> String {
    match value {
        1e6.. => format!("{:.2} M", value / 1e6),
        1e4.. => format!("{:.0} k", value / 1e3),
        _ => format!("{value:.0}"),
    }
}

/// Formats a number with two decimals.
pub fn hundredths(value: f64) -> String {
    format!("{value:.2}")
}

/// Formats nanoseconds as whole microseconds.
pub fn microseconds(ns: f64) -> String {
    format!("{:.0} µs", ns / 1e3)
}

/// Formats whole milliseconds.
pub fn milliseconds(ms: f64) -> String {
    format!("{ms:.0} ms")
}

/// Formats bytes as mebibytes.
pub fn mebibytes(bytes: f64) -> String {
    format!("{:.1} MiB", bytes / 1024.0 / 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_shortened() {
        assert_eq!(microseconds(1_700.0), "2 µs");
        assert_eq!(mebibytes(1_572_864.0), "1.5 MiB");
        assert_eq!([999.0, 12_345.0].map(count), ["999", "12 k"]);
    }
}
