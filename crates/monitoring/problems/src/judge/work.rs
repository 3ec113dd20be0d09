//! Work that does not get done: by work groups, endpoints and processes.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::views::GroupFigures;
use bellwether_message::views::report::ListedEndpoint;
use bellwether_message::webhook_group::webhook_of;
use bellwether_message::{Severity, Timestamp};

use crate::limits::{RETENTION_ERROR, RETENTION_WARNING};
use crate::remedy::command;
use crate::words::counted;
use crate::{Facts, Kind, Problem};

/// An on-call service that has failed for this long is a problem, long before its alert.
const FAILS_AFTER: Duration = Duration::from_secs(30);
/// A notice that waits is tried more often than this.
const TRIED_WITHIN: Duration = Duration::from_secs(60);

pub(super) fn find(facts: &Facts, found: &mut Vec<Problem>) {
    let held = Vec::from_iter(facts.lists.endpoints.iter().filter_map(held));
    groups(facts, &held, found);
    found.extend(held);
    let endpoints = facts.lists.endpoints.iter();
    found.extend(endpoints.filter_map(|endpoint| failing(endpoint, facts.roster.lives.at)));
    for process in &facts.lists.processes {
        let name = &process.process;
        if process.stuck > 0 {
            let words = format!(
                "{} of {name} cannot go on without a person",
                counted(process.stuck, "run", "runs")
            );
            found.push(Problem::new(Kind::ProcessStuck, name, words));
        }
        if let Some(why) = &process.problem {
            let words = format!("the process {name} has a problem: {why}");
            found.push(Problem::new(Kind::ProcessHalted, name, words).nodes([process.home.clone()]));
        }
    }
}

fn groups(facts: &Facts, held: &[Problem], found: &mut Vec<Problem>) {
    let mut groups: BTreeMap<&str, GroupFigures> = BTreeMap::new();
    for (name, figures) in facts.snapshots().flat_map(|of| &of.groups) {
        groups.entry(name).or_default().add(figures);
    }
    for (name, sum) in groups {
        if let Some(used) = sum.retention_used.filter(|used| *used >= RETENTION_WARNING) {
            let words = format!(
                "the messages of the work group {name} have used {:.0} % of their retention",
                used * 100.0
            );
            let severity = if used >= RETENTION_ERROR {
                Severity::Error
            } else {
                Severity::Warning
            };
            found.push(Problem::new(Kind::JobsAtRisk, name, words).severity(severity));
        }
        let is_held = webhook_of(name).is_some_and(|webhook| held.iter().any(|problem| problem.subject == webhook));
        if sum.workers == 0 && sum.pending > 0 && !is_held {
            let words = format!(
                "{} for the work group {name}, which has no worker",
                waiting(sum.pending)
            );
            found.push(Problem::new(Kind::WorkersAbsent, name, words).severity(Severity::Warning));
        }
        let dead = sum.dead_open.unwrap_or(0);
        if dead > 0 {
            let messages = counted(dead, "message", "messages");
            let words = format!("{messages} of the work group {name} could not be finished: there are dead letters");
            found.push(Problem::new(Kind::DeadLetters, name, words));
        }
    }
}

/// The problem of an on-call service that does not take the notices that wait.
fn failing(endpoint: &ListedEndpoint, now: Timestamp) -> Option<Problem> {
    let (name, since, last) = (&endpoint.name, endpoint.failing_since?, endpoint.failures.first()?);
    let fails = endpoint.takes.is_some() && last.at.since(since) >= FAILS_AFTER && now.since(last.at) < TRIED_WITHIN;
    let words = format!("the on-call service {name} has failed since {since}: {}", last.reason);
    fails.then(|| Problem::new(Kind::EndpointFailing, name, words).severity(Severity::Warning))
}

/// The problem of an endpoint that gets nothing although messages wait.
fn held(endpoint: &ListedEndpoint) -> Option<Problem> {
    let (kind, why) = match endpoint.state.as_str() {
        _ if endpoint.waiting == 0 && !endpoint.page_waits => return None,
        "active" => return None,
        "disabled" => (Kind::EndpointDisabled, "it is disabled".to_owned()),
        "unserved" => (Kind::EndpointHeld, "no node can send to it".to_owned()),
        state => (Kind::EndpointHeld, format!("it is {state}")),
    };
    let reason = endpoint
        .reason
        .as_ref()
        .map(|reason| format!(" ({reason})"))
        .unwrap_or_default();
    let words = match endpoint.page_waits {
        true => format!(
            "a notification waits for the on-call service {}: {why}{reason}",
            endpoint.name
        ),
        false => format!(
            "{} for the endpoint {}: {why}{reason}",
            waiting(endpoint.waiting),
            endpoint.name
        ),
    };
    let problem = Problem::new(kind, &endpoint.name, words).severity(Severity::Warning);
    Some(match endpoint.page_waits && endpoint.state == "paused" {
        true => problem.remedy(format!(
            "run {}",
            command("bellwether endpoints enable NAME", |_| &endpoint.name)
        )),
        false => problem,
    })
}

fn waiting(messages: u64) -> String {
    counted(messages, "message waits", "messages wait")
}
