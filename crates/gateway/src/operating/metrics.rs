//! `GET /metrics`: metrics in the formats of Prometheus and OpenMetrics.
//!
//! Label values are from closed lists or names of nodes and need no escaping, except for the labels of [`reports`] and
//! [`series`]. No counter has a topic as its label, so the number of samples is bounded; `/v1/topics` lists the busiest topics.

mod exposition;
mod instances;
mod members;
mod reports;
mod series;
mod streams;

use std::sync::OnceLock;

use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use bellwether::integration::IntegrationStatus;
use bellwether::processes::RunFigures;
use bellwether::status::{ProcessFigures, SpanCounts};
use bellwether::work::{GroupFigures, JOB_BUCKETS_MS};
use bellwether::{Instance, Timestamp};
use bellwether_access::Caller;
use bellwether_delivery::Refusal;

use self::exposition::{Exposition, Metric, TextFormat, metrics};
use crate::api::Api;
use crate::http::client::Client;
use crate::routes::list_routes;

const BROADCASTS: [Metric<IntegrationStatus>; 3] = metrics! {
    /// Broadcasts published by helpers and reporters.
    bellwether_broadcasts_published_total: |status| status.published;
    /// Broadcasts that were refused.
    bellwether_broadcasts_failed_total: |status| status.failed;
    /// Whether helpers and reporters are enabled.
    bellwether_integration_enabled: |status| u8::from(status.enabled);
};

/// Only nodes that create spans have them.
const SPANS: [Metric<SpanCounts>; 3] = metrics! {
    /// Spans of messages that this node published.
    bellwether_spans_published_total: |counts| counts.published;
    /// Spans of messages delivered to subscriptions of this node.
    bellwether_spans_delivered_total: |counts| counts.delivered;
    /// Messages with a sampled trace context that got no span because of the rate limit.
    bellwether_spans_left_out_total: |counts| counts.left_out;
};

/// The work groups, as far as they concern messages that this node has published.
const GROUPS: [Metric<GroupFigures>; 9] = metrics! {
    /// Messages published here that wait for a worker of the group.
    bellwether_group_pending_messages: |group| group.pending;
    /// Jobs that are handed out and not answered.
    bellwether_group_unacknowledged_jobs: |group| group.unacknowledged;
    /// Messages that workers of the group have done.
    bellwether_group_acknowledged_total: |group| group.acknowledged;
    /// Deliveries of a message after the first one.
    bellwether_group_redelivered_total: |group| group.redelivered;
    /// Messages that became dead letters.
    bellwether_group_dead_letters_total: |group| group.dead;
    /// Messages that retention has deleted or a spool has missed before they were done, at most.
    bellwether_group_deleted_messages_total: |group| group.deleted;
    /// Age of the oldest message that is not done; 0 if all are.
    bellwether_group_oldest_seconds: |group| group.oldest.map_or(0.0, age);
    /// How near that message is to being deleted by retention, or its spool to being full, from 0 to 1.
    bellwether_group_retention_used_ratio: |group| group.retention_used.unwrap_or(0.0);
    /// Workers of the group on this node.
    bellwether_group_workers: |group| group.workers;
};

/// The processes whose home is this node.
const PROCESSES: [Metric<RunFigures>; 7] = metrics! {
    /// Runs of the process that do or undo a step.
    bellwether_process_running_runs: |process| process.running;
    /// Runs of the process that wait for a person.
    bellwether_process_stuck_runs: |process| process.stuck;
    /// Runs of the process that are done.
    bellwether_process_done_total: |process| process.done;
    /// Runs of the process that are undone. A run that has to be undone once more is not counted meanwhile.
    bellwether_process_undone_runs: |process| process.undone;
    /// Messages that were removed from the stream before the process has read them.
    bellwether_process_missed_total: |process| process.missed;
    /// Age of the oldest run that has not ended; 0 if all have.
    bellwether_process_oldest_seconds: |process| process.oldest.map_or(0.0, age);
    /// Whether the process cannot use its log, or cannot read its events.
    bellwether_process_halted: |process| u8::from(process.problem.is_some());
};

/// Whether a client may see the series with this topic.
pub(crate) fn may_see(caller: &Caller, topic: &str) -> bool {
    let may_look = caller.has_look_permission() && !caller.is_denied(Instance::Metrics, topic);
    may_look || caller.may_receive(Instance::Metrics, topic)
}

fn age(oldest: Timestamp) -> f64 {
    Timestamp::now().since(oldest).as_secs_f64()
}

list_routes! {
    /// Metrics for Prometheus
    /// 200 text/plain;version=0.0.4;charset=utf-8 text - the text format 0.0.4
    /// 200 application/openmetrics-text;version=1.0.0;charset=utf-8 text - OpenMetrics, if the Accept header names it
    GET "/metrics" metrics = metrics;
}

pub(crate) async fn metrics(State(api): State<Api>, client: Client, headers: HeaderMap) -> Result<Response, Refusal> {
    client.may_look()?;
    let node = &api.node;
    let format = TextFormat::accepted(&headers);
    let mut out = Exposition::new(format);
    instances::write_instances(node, &mut out);
    members::write_members(node, &mut out);
    out.singles(&BROADCASTS, &node.integration().status());
    if let Some(counts) = node.span_counts() {
        out.singles(&SPANS, &counts);
    }
    reports::write_reports(node, client.caller(), &mut out);
    reports::write_services(node, client.caller(), &mut out);
    series::write_series(node, client.caller(), &mut out);
    let groups = node.group_figures().into_iter();
    let groups = groups.map(|(group, metrics)| (format!("group=\"{group}\""), metrics));
    out.table(&GROUPS, &groups.collect::<Vec<_>>());
    write_job_times(&api, &mut out);
    streams::write_streams(node, &mut out);
    let processes = node.processes().kept_here().into_iter();
    let processes = processes.map(|(process, figures)| (format!("process=\"{process}\""), figures));
    out.table(&PROCESSES, &processes.collect::<Vec<_>>());
    write_disk(&api, &mut out);
    write_expiries(&api, &mut out);
    write_process(&mut out);
    if let Some(count) = api.dropped_log_lines {
        let help = "Log lines that could not be written.";
        out.single("bellwether_log_lines_dropped_total", help, count());
    }
    Ok(([(header::CONTENT_TYPE, format.content_type())], out.finish()).into_response())
}

fn write_job_times(api: &Api, out: &mut Exposition) {
    let name = "bellwether_group_job_seconds";
    let help = "Time from handing out a job here until its answer, or the end of its time for an answer.";
    out.describe(name, "histogram", help);
    for (group, times) in api.node.internals().job_times() {
        out.histogram(
            name,
            &format!("group=\"{group}\""),
            &JOB_BUCKETS_MS,
            times.at_most(),
            times.sum(),
        );
    }
}

fn write_disk(api: &Api, out: &mut Exposition) {
    let trouble = api.node.internals().disk_trouble().map(|trouble| trouble.name());
    let sample = |problem| (format!("problem=\"{problem}\""), u8::from(trouble == Some(problem)));
    let help = "1 if writes to the disk with the data directory have this problem.";
    out.family(
        "bellwether_disk_problem",
        help,
        ["fails", "hangs", "full", "slow"].map(sample),
    );
}

/// Writes what depends on the clock: when certificate and tokens expire, and how far the clock is off.
fn write_expiries(api: &Api, out: &mut Exposition) {
    let seconds = |at: Timestamp| at.as_millis() as f64 / 1e3;
    let certificate = api
        .node
        .internals()
        .certificate_expires_at()
        .map(|at| ("", seconds(at)));
    let help = "When the certificate of the listeners expires.";
    out.family("bellwether_certificate_expires_timestamp_seconds", help, certificate);
    let tokens = api.access.tokens_in_use(Timestamp::now()).into_iter().map(|token| {
        let labels = format!("principal=\"{}\",token=\"{}\"", token.principal, token.id);
        (labels, seconds(token.expires_at))
    });
    let help = "When a token expires that a client has used here within the last day.";
    out.family("bellwether_token_expires_timestamp_seconds", help, tokens);
    let clock = api.node.internals().clock_ahead().map(|ahead| ("", ahead));
    let help = "How far the clock of this node is ahead of those of most nodes.";
    out.family("bellwether_clock_ahead_seconds", help, clock);
}

/// Writes metrics of the process, under the names that all Prometheus clients use.
fn write_process(out: &mut Exposition) {
    /// Computed once, because the difference of two clocks varies a little with every reading.
    static STARTED: OnceLock<f64> = OnceLock::new();

    let now = ProcessFigures::now();
    let cpu = now.cpu.as_secs_f64();
    out.single("process_cpu_seconds_total", "CPU time used, in seconds.", cpu);
    let numbers = [
        ("process_resident_memory_bytes", "Resident memory.", now.resident_bytes),
        ("process_open_fds", "Open file descriptors.", now.open_files),
        ("process_max_fds", "Limit of open file descriptors.", now.max_open_files),
        ("process_threads", "Threads.", now.threads),
    ];
    for (name, help, value) in numbers {
        if let Some(value) = value {
            out.single(name, help, value);
        }
    }
    if let Some(running) = now.running {
        let started = STARTED.get_or_init(|| Timestamp::now().as_millis() as f64 / 1000.0 - running.as_secs_f64());
        let help = "Start time, in seconds since 1970.";
        out.single("process_start_time_seconds", help, started);
    }
}
