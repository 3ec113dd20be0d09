//! The results of several passes, and percentiles.

use serde::Serialize;

/// The results of several passes. Shown as the median with the lowest and the highest in brackets. Without any pass,
/// all three are NaN.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Spread {
    /// For an even number of passes, the mean of the middle two.
    pub median: f64,
    /// The lowest result.
    pub lowest: f64,
    /// The highest result.
    pub highest: f64,
    /// Number of passes.
    pub passes: usize,
}

impl Spread {
    /// Formats the median with `format`, and the lowest and the highest of several passes.
    pub fn shown(&self, format: fn(f64) -> String) -> String {
        let [median, lowest, highest] = [self.median, self.lowest, self.highest].map(format);
        match self.passes {
            0 => "not measured".to_owned(),
            1 => median,
            _ => format!("{median} ({lowest}–{highest})"),
        }
    }
}

impl FromIterator<f64> for Spread {
    fn from_iter<I: IntoIterator<Item = f64>>(passes: I) -> Self {
        let mut values: Vec<f64> = passes.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
        let last = values.len().saturating_sub(1);
        Self {
            median: f64::midpoint(at(last / 2), at(values.len() / 2)),
            lowest: at(0),
            highest: at(last),
            passes: values.len(),
        }
    }
}

/// Returns the smallest value that `permille` thousandths of the values do not exceed, or 0 if there are no values. The
/// values must be sorted.
pub fn percentile<T: Copy + Default>(sorted: &[T], permille: usize) -> T {
    let rank = (sorted.len() * permille).div_ceil(1000);
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::benchmark::{count, hundredths};

    #[test]
    fn the_median_is_shown_first() {
        let spread = Spread::from_iter([3e6, 1_234_000.0, 2e4]);
        assert_eq!(spread.shown(count), "1.23 M (20 k–3.00 M)");
        assert_eq!(Spread::from_iter([0.5]).shown(hundredths), "0.50");
        assert_eq!(Spread::from_iter([]).shown(hundredths), "not measured");
    }

    #[test]
    fn the_median_of_an_even_number_of_passes_is_a_mean() {
        assert_eq!(Spread::from_iter([4.0, 1.0, 2.0, 9.0]).median.to_string(), "3");
    }

    #[test]
    fn a_percentile_is_a_value_that_occurred() {
        let values: Vec<u64> = (1..=1000).collect();
        assert_eq!(
            [500, 990, 999].map(|permille| percentile(&values, permille)),
            [500, 990, 999]
        );
        assert_eq!(percentile(&[7], 999), 7);
        assert_eq!(percentile::<u64>(&[], 500), 0);
    }
}
