//! Benchmark of two lanes on one slow link: alerts alongside a flood of logs. Each node is a process on its own host.

use std::time::Duration;

use bellwether::Instance;
use bellwether_tests::benchmark::{Measurement, Report, StatusLine, cells, count, microseconds};
use bellwether_tests::participant::{Latency, Load};
use bellwether_tests::{Participant, Scenario};
use serde_json::json;
use tokio::time::sleep;

const LIMIT_MBIT: u32 = 100;
const PASS: Duration = Duration::from_secs(5);
/// Messages per second and payload size: three times the capacity of the link.
const LOGS: (u64, usize) = (40_000, 1024);
const ALERTS: (u64, usize) = (1_000, 128);
/// The default of the instance `logging`.
const BACKLOG_MESSAGES: usize = 131_072;

/// Runs the benchmark if this machine supports test networks.
pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let settings = json!({
        "limit_mbit": LIMIT_MBIT, "seconds": PASS.as_secs(), "alerts_per_s": ALERTS.0, "alert_bytes": ALERTS.1,
        "logs_per_s": LOGS.0, "log_bytes": LOGS.1,
    });
    let mut report = Report::new("isolation", settings);
    let (mut alone, mut beside, mut logs) = (Vec::new(), Vec::new(), Vec::new());
    for pass in 1..=passes {
        status.show(format_args!("isolation: pass {pass} of {passes}"));
        let Some(scenario) = Scenario::on_hosts(&["a", "b"]) else {
            report.paragraph("Two lanes on one slow link: skipped, since this needs root and network namespaces.");
            return Ok(report);
        };
        let results = one_pass(&scenario).await;
        alone.push(results.alone);
        beside.push(results.beside);
        logs.push(results.logs);
    }
    report.paragraph(format_args!(
        "From A to B over a link limited to {LIMIT_MBIT} Mbit/s (tbf, 50 ms of buffer): {} alerts/s of {} B, alone and \
         alongside {} logs/s of {} B, on two lanes. Lost: reported in gaps before the last alert arrived.",
        ALERTS.0, ALERTS.1, LOGS.0, LOGS.1
    ));
    let series = [
        ("alerts", "nothing", &alone),
        ("alerts", "logs", &beside),
        ("logging", "alerts", &logs),
    ];
    add_to_report(&series, &mut report);
    Ok(report)
}

/// Instance, load at the same time, and the results of all passes.
type Series<'a> = (&'static str, &'static str, &'a Vec<LaneResult>);

fn add_to_report(series: &[Series<'_>], report: &mut Report) {
    let mut rows = vec![cells([
        "instance",
        "beside",
        "messages/s received",
        "p50",
        "p99",
        "lost",
    ])];
    for (instance, other, results) in series {
        let mut cell = |metric: &str, unit, format, of: fn(&LaneResult) -> f64| {
            let measurement = Measurement::new(instance, metric, unit, results.iter().map(of).collect());
            report.cell(measurement.with("beside", *other), format)
        };
        rows.push(vec![
            (*instance).to_owned(),
            (*other).to_owned(),
            cell("messages", "1/s", count, |result| {
                result.latency.count as f64 / PASS.as_secs_f64()
            }),
            cell("latency_p50", "ns", microseconds, |result| {
                result.latency.p50_us as f64 * 1e3
            }),
            cell("latency_p99", "ns", microseconds, |result| {
                result.latency.p99_us as f64 * 1e3
            }),
            results.iter().map(|result| result.lost).sum::<u64>().to_string(),
        ]);
        // The table has the sum of all passes instead.
        cell("lost", "messages", count, |result| result.lost as f64);
    }
    report.table(&rows);
}

/// Results of one pass: alerts alone, alerts alongside logs, and these logs.
struct PassResults {
    alone: LaneResult,
    beside: LaneResult,
    logs: LaneResult,
}

async fn one_pass(scenario: &Scenario) -> PassResults {
    let [mut a, mut b] = scenario
        .nodes(["a", "b"], |setup| setup.backlog_messages = BACKLOG_MESSAGES)
        .await;
    scenario.net().limit("a", LIMIT_MBIT);
    let on_alerts = b.subscribe(Instance::Alerts, "load:*").await;
    let on_logs = b.subscribe(Instance::Logging, "load:*").await;

    a.publish(load(Instance::Alerts, ALERTS)).await;
    sleep(PASS).await;
    let alone = LaneResult::take(&mut a, &mut b, Instance::Alerts, on_alerts).await;
    a.publish(load(Instance::Logging, LOGS)).await;
    a.publish(load(Instance::Alerts, ALERTS)).await;
    sleep(PASS).await;
    PassResults {
        alone,
        beside: LaneResult::take(&mut a, &mut b, Instance::Alerts, on_alerts).await,
        logs: LaneResult::of(&mut b, on_logs).await,
    }
}

fn load(instance: Instance, (rate, bytes): (u64, usize)) -> Load {
    Load {
        instance,
        topic: "load:all".to_owned(),
        count: u64::MAX,
        rate,
        waits: false,
        bytes,
    }
}

/// Results of one instance in one pass.
struct LaneResult {
    latency: Latency,
    lost: u64,
}

impl LaneResult {
    /// Stops the load, waits until everything published has arrived, and returns the results.
    async fn take(a: &mut Participant, b: &mut Participant, instance: Instance, sub: u64) -> Self {
        let published = a.stop_publishing(instance).await;
        b.wait_for_seq(sub, "a", published.last_seq).await;
        Self::of(b, sub).await
    }

    /// Returns the results so far.
    async fn of(b: &mut Participant, sub: u64) -> Self {
        Self {
            lost: b.received_feeds(sub).await.of("a").missing(),
            latency: b.latency(sub).await,
        }
    }
}
