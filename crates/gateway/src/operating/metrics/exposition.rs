//! Writes metrics in text form: families of samples.

use std::borrow::Borrow;
use std::fmt::{Display, Write};
use std::time::Duration;

use axum::http::{HeaderMap, header};

/// The text format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TextFormat {
    /// The Prometheus text format 0.0.4.
    Text,
    /// OpenMetrics 1.0.0: the description of a counter omits `_total`, and the text ends with a marker.
    OpenMetrics,
}

impl TextFormat {
    /// OpenMetrics if the `Accept` header names it, else the Prometheus format.
    pub(super) fn accepted(headers: &HeaderMap) -> Self {
        let accepted = headers.get_all(header::ACCEPT).iter();
        let mut accepted = accepted.filter_map(|value| value.to_str().ok());
        match accepted.any(|value| value.contains("application/openmetrics-text")) {
            true => Self::OpenMetrics,
            false => Self::Text,
        }
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// A metric of `T`: its name, its description, and how its value is read. The value is text, since a floating-point
/// number would round large counters.
pub(super) type Metric<T> = (&'static str, &'static str, fn(&T) -> String);

/// Lists metrics: the description as a doc comment, then the name and the value.
macro_rules! metrics {
    ($($(#[doc = $help:literal])+ $name:ident: |$of:ident| $value:expr;)+) => {
        [$((stringify!($name), concat!($($help),+), |$of| $value.to_string())),+]
    };
}
pub(super) use metrics;

/// The text written so far. Labels are given as `instance="events"`, or empty.
#[derive(Debug)]
pub(super) struct Exposition {
    text: String,
    format: TextFormat,
}

impl Exposition {
    pub(super) fn new(format: TextFormat) -> Self {
        Self {
            text: String::with_capacity(32 * 1024),
            format,
        }
    }

    /// Writes a family of counters, whose names end with `_total`, or of gauges: labels and value of each sample.
    pub(super) fn family<L: AsRef<str>, V: Display>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        self.describe(name, kind, help);
        for (labels, value) in samples {
            self.sample(name, labels.as_ref(), value);
        }
    }

    /// Writes a family with one sample without labels.
    pub(super) fn single(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, help, [("", value)]);
    }

    /// Writes metrics that have a sample for each item.
    pub(super) fn table<T, I: Borrow<T>>(&mut self, metrics: &[Metric<T>], items: &[(String, I)]) {
        for (name, help, value) in metrics {
            let samples = items
                .iter()
                .map(|(labels, item)| (labels, value(Borrow::<T>::borrow(item))));
            self.family(name, help, samples);
        }
    }

    /// Writes metrics that have one sample each.
    pub(super) fn singles<T>(&mut self, metrics: &[Metric<T>], of: &T) {
        self.table(metrics, &[(String::new(), of)]);
    }

    /// Writes the samples of one histogram. `at_most` has the count for each of the ends, and then the count of all.
    pub(super) fn histogram(
        &mut self,
        name: &str,
        labels: &str,
        ends_ms: &[u64],
        at_most: impl IntoIterator<Item = u64>,
        sum: Duration,
    ) {
        let ends = ends_ms.iter().map(|end| format!("{:?}", *end as f64 / 1000.0));
        let mut count = 0;
        for (end, at_most) in ends.chain(["+Inf".to_owned()]).zip(at_most) {
            self.line(format_args!("{name}_bucket{{{labels},le=\"{end}\"}} {at_most}"));
            count = at_most;
        }
        self.sample(&format!("{name}_sum"), labels, sum.as_secs_f64());
        self.sample(&format!("{name}_count"), labels, count);
    }

    /// Writes the description of a family. Its samples must follow.
    pub(super) fn describe(&mut self, name: &str, kind: &str, help: &str) {
        let described = match self.format {
            TextFormat::OpenMetrics if kind == "counter" => name.strip_suffix("_total").unwrap_or(name),
            _ => name,
        };
        let help = help.trim_start();
        self.line(format_args!("# HELP {described} {help}\n# TYPE {described} {kind}"));
    }

    pub(super) fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        match labels {
            "" => self.line(format_args!("{name} {value}")),
            _ => self.line(format_args!("{name}{{{labels}}} {value}")),
        }
    }

    fn line(&mut self, line: std::fmt::Arguments<'_>) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "{line}");
    }

    /// Returns the complete text.
    pub(super) fn finish(mut self) -> String {
        if self.format == TextFormat::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_metrics_differs_in_counter_names_and_end_marker() {
        let text = |format| {
            let mut out = Exposition::new(format);
            out.single("a_total", "A.", 1);
            out.single("b", "B.", 2);
            out.finish()
        };
        let samples = "b 2\n";
        assert_eq!(
            text(TextFormat::Text),
            format!("# HELP a_total A.\n# TYPE a_total counter\na_total 1\n# HELP b B.\n# TYPE b gauge\n{samples}")
        );
        assert_eq!(
            text(TextFormat::OpenMetrics),
            format!("# HELP a A.\n# TYPE a counter\na_total 1\n# HELP b B.\n# TYPE b gauge\n{samples}# EOF\n")
        );
    }

    #[test]
    fn counters_keep_all_their_digits() {
        const COUNTERS: [Metric<u64>; 1] = metrics! {
            /// Things.
            things_total: |count| count;
        };
        let mut out = Exposition::new(TextFormat::Text);
        out.singles(&COUNTERS, &u64::MAX);
        let text = out.finish();
        assert!(text.ends_with("\nthings_total 18446744073709551615\n"), "{text}");
    }

    #[test]
    fn the_accept_header_selects_the_format() {
        let format = |accept: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT, accept.parse().unwrap());
            TextFormat::accepted(&headers)
        };
        assert_eq!(format("*/*"), TextFormat::Text);
        assert_eq!(
            format("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5"),
            TextFormat::OpenMetrics
        );
        assert_eq!(TextFormat::accepted(&HeaderMap::new()), TextFormat::Text);
    }
}
