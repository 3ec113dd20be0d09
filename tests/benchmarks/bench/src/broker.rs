//! Benchmark of one broker: publishes and deliveries, without a network.

mod case;
mod one_thread;
mod two_threads;

use std::time::Duration;

use bellwether_tests::benchmark::{Measurement, Report, StatusLine, cells, count, nanoseconds};
use serde_json::json;

use self::case::{Case, cases};

/// Duration of one pass.
const PASS: Duration = Duration::from_millis(700);
/// Number of messages published before they are read. The buffers hold many more.
const BATCH: usize = 250;

/// Results of one pass.
struct PassResult {
    publishes_per_s: f64,
    /// Time of one publish alone. With two threads, this includes the effects of the other thread.
    publish_ns: f64,
}

/// Measures all cases, in turns.
pub(crate) fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let settings = json!({
        "payload_bytes": case::PAYLOAD_BYTES, "pass_ms": PASS.as_millis() as u64, "batch_messages": BATCH,
        "two_threads_window_messages": two_threads::WINDOW,
    });
    let mut report = Report::new("broker", settings);
    let cases = cases();
    let mut results: Vec<Vec<PassResult>> = cases.iter().map(|_| Vec::new()).collect();
    for pass in 1..=passes {
        for (case, results) in cases.iter().zip(&mut results) {
            status.show(format_args!("broker: pass {pass} of {passes}: {}", case.name));
            results.push(match case.own_percent {
                None => one_thread::pass(case)?,
                Some(percent) => two_threads::pass(case, percent)?,
            });
        }
    }
    add_to_report(&cases, &results, &mut report);
    Ok(report)
}

fn add_to_report(cases: &[Case], results: &[Vec<PassResult>], report: &mut Report) {
    report.paragraph(format_args!(
        "One broker: every message of {} B is signed, buffered and read by each matching subscription. With two \
         threads, one publishes and reads some of the subscriptions, the other reads the rest.",
        case::PAYLOAD_BYTES
    ));
    let mut rows = vec![cells([
        "subscriptions",
        "threads",
        "publishes/s",
        "deliveries/s",
        "per publish, alone",
        "per publish, read by all",
    ])];
    for (case, results) in cases.iter().zip(results) {
        let threads = case.own_percent.map_or(1, |_| 2);
        let mut cell = |metric: &str, unit, format, of: &dyn Fn(&PassResult) -> f64| {
            let measurement = Measurement::new(&case.name, metric, unit, results.iter().map(of).collect());
            report.cell(measurement.with("threads", threads), format)
        };
        rows.push(vec![
            case.name.clone(),
            threads.to_string(),
            cell("publishes", "1/s", count, &|result| result.publishes_per_s),
            cell("deliveries", "1/s", count, &|result| {
                result.publishes_per_s * case.reached as f64
            }),
            cell("publish_alone", "ns", nanoseconds, &|result| result.publish_ns),
            cell("publish_and_read", "ns", nanoseconds, &|result| {
                1e9 / result.publishes_per_s
            }),
        ]);
    }
    report.table(&rows);
}
