//! The report of one benchmark: Markdown for people, followed by JSON lines for scripts.

use std::fmt;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::machine::Machine;
use super::spread::Spread;

/// The report of one benchmark. Displayed as Markdown with the JSON lines in a fenced block.
#[derive(Debug)]
pub struct Report {
    bench: &'static str,
    text: String,
    lines: Vec<String>,
}

impl Report {
    /// Creates the report of the benchmark `bench`. `settings` apply to all its measurements.
    pub fn new(bench: &'static str, settings: Value) -> Self {
        let Machine {
            cores,
            model,
            hashing,
            kernel,
            compiler,
            commit,
        } = Machine::this();
        let machine = json!({ "cores": cores, "cpu": model, "hashing": hashing, "kernel": kernel });
        let line = json!({
            "bench": bench, "machine": machine, "commit": commit, "compiler": compiler,
            "release": !cfg!(debug_assertions), "settings": settings,
        });
        Self {
            bench,
            text: String::new(),
            lines: vec![line.to_string()],
        }
    }

    /// Adds a paragraph.
    pub fn paragraph(&mut self, paragraph: impl fmt::Display) {
        self.text += &format!("{paragraph}\n\n");
    }

    /// Adds a table. The first row is the header, and all rows have the same number of cells.
    pub fn table(&mut self, rows: &[Vec<String>]) {
        for (index, row) in rows.iter().enumerate() {
            self.text += &format!("| {} |\n", row.join(" | "));
            if index == 0 {
                self.text += &format!("|{}\n", "---|".repeat(row.len()));
            }
        }
        self.text += "\n";
    }

    /// Adds a measurement as a line of JSON.
    fn add_measurement(&mut self, mut measurement: Measurement) {
        measurement.bench = self.bench;
        let line = serde_json::to_string(&measurement);
        self.lines.push(line.expect("plain values become JSON"));
    }

    /// Adds a measurement as a line of JSON, and returns it as a cell of a table.
    pub fn cell(&mut self, measurement: Measurement, format: fn(f64) -> String) -> String {
        let cell = measurement.spread.shown(format);
        self.add_measurement(measurement);
        cell
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}```json\n{}\n```\n", self.text, self.lines.join("\n"))
    }
}

/// One measurement. The field names are read by scripts.
#[derive(Debug, Serialize)]
pub struct Measurement {
    bench: &'static str,
    row: String,
    metric: String,
    unit: &'static str,
    #[serde(flatten)]
    spread: Spread,
    #[serde(flatten)]
    settings: Map<String, Value>,
}

impl Measurement {
    /// Creates a measurement of `metric`, in `unit`, for one row of a table.
    pub fn new(row: &str, metric: impl Into<String>, unit: &'static str, spread: Spread) -> Self {
        Self {
            bench: "",
            row: row.to_owned(),
            metric: metric.into(),
            unit,
            spread,
            settings: Map::new(),
        }
    }

    /// Adds a setting under which it was measured.
    pub fn with(mut self, setting: &str, value: impl Into<Value>) -> Self {
        self.settings.insert(setting.to_owned(), value.into());
        self
    }
}

/// Creates the cells of one row.
pub fn cells<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::benchmark::hundredths;

    #[test]
    fn a_report_is_a_table_and_then_lines_of_json() {
        let mut report = Report::new("broker", json!({ "payload_bytes": 128 }));
        report.paragraph("One thread.");
        let measurement = Measurement::new("x", "rate", "1/s", Spread::from_iter([1.0, 3.0, 2.5]));
        let rate = report.cell(measurement.with("threads", 2), hundredths);
        report.table(&[cells(["row", "rate"]), cells(["x", &rate])]);

        let text = report.to_string();
        let table = "| row | rate |\n|---|---|\n| x | 2.50 (1.00–3.00) |\n";
        assert!(
            text.starts_with(&format!("One thread.\n\n{table}\n```json\n{{")),
            "{text}"
        );
        let lines: Vec<&str> = text.lines().filter(|line| line.starts_with('{')).collect();
        let first: Value = serde_json::from_str(lines[0]).expect("JSON");
        assert_eq!(
            (&first["bench"], &first["settings"]["payload_bytes"]),
            (&json!("broker"), &json!(128))
        );
        let measured = r#"{"bench":"broker","row":"x","metric":"rate","unit":"1/s","median":2.5,"lowest":1.0,"highest":3.0,"passes":3,"threads":2}"#;
        assert_eq!(lines[1..], [measured]);
    }
}
