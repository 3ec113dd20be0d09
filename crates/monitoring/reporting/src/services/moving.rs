//! Follows programs that report through changing nodes: compares entries with those of other nodes, and passes on stops and the runs of
//! jobs under locks.

use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

use bellwether_mesh::{Lane, Subject};
use bellwether_message::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use super::alerting::removing;
use super::asking::{ANSWER_WITHIN, ahead_ms};
use super::{PERIOD, ServicesPart};
use crate::rules::services::{Entry, Key, Stop, by_own_clock, names_one_host};

const COMPARE: Subject<Question, Answer> = Subject::new("services.compare", Lane::Urgent).within(ANSWER_WITHIN);
/// Pause between two rounds for each node that is asked, while no alert is near. So a node asks two questions a second,
/// however large the mesh is.
const PAUSE_PER_NODE: Duration = Duration::from_millis(500);
/// Stops that wait for the next round. Further stops only apply at this node.
const MAX_STOPS: usize = 256;

#[derive(Serialize, Deserialize)]
struct Question {
    asked_at: Timestamp,
    wanted: Vec<Key>,
    /// Each with its age.
    stops: Vec<(Stop, Duration)>,
    /// The jobs whose runs under locks are wanted, and such runs of the node that asks.
    #[serde(default)]
    jobs: Vec<String>,
    #[serde(default)]
    runs: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
struct Answer {
    ahead_ms: i64,
    entries: Vec<Entry>,
}

pub(super) fn answer_nodes(node: &ServicesPart) {
    if let (Some(mesh), node) = (node.mesh(), node.clone()) {
        mesh.answer(&COMPARE, move |question| ready(Some(answer(&node, &question))));
    }
}

fn answer(node: &ServicesPart, question: &Question) -> Answer {
    let (ahead_ms, now) = (ahead_ms(node, question.asked_at), node.uptime());
    if !question.stops.is_empty() {
        removing(node, None, |table| {
            for (stop, age) in &question.stops {
                table.on_stop(stop, now.saturating_sub(*age));
            }
        });
    }
    let at = node.now();
    let mut table = node.state.table.lock();
    for mut run in question.runs.iter().cloned() {
        run.last_report = at.before(question.asked_at.since(run.last_report));
        table.on_shared_run(&run, at, now);
    }
    let of_jobs = question.jobs.iter().flat_map(|job| table.of(job));
    let wanted = question.wanted.iter().filter_map(|key| table.entry(key));
    let entries = wanted
        .chain(of_jobs.filter(|entry| entry.is_shared_run()))
        .cloned()
        .collect();
    Answer { ahead_ms, entries }
}

/// Tells the other nodes of a stop in the next round: for the host that it names, and the hosts that it has `removed` here.
pub(super) fn pass_on(node: &ServicesPart, stop: &Stop, removed: Vec<String>) {
    let (now, mut stops) = (node.uptime(), node.state.stops.lock());
    for host in removed
        .into_iter()
        .chain(stop.node.clone())
        .filter(|host| names_one_host(host))
    {
        let stop = Stop {
            node: Some(host),
            ..stop.clone()
        };
        stops.retain(|(waiting, _)| *waiting != stop);
        if stops.len() < MAX_STOPS {
            stops.push((stop, now));
        }
    }
}

pub(super) async fn run(node: &ServicesPart) {
    let (mut ticks, mut pause, mut told_at) = (node.interval(PERIOD), Duration::ZERO, Duration::ZERO);
    loop {
        ticks.tick().await;
        let (grace, now) = (node.default_grace(), node.uptime());
        let wanted = node.state.table.lock().to_compare(grace, pause, now);
        let jobs = node.state.table.lock().jobs_to_compare(pause, now);
        let runs = node.state.table.lock().take_untold_runs();
        let has_entries = !(wanted.is_empty() && jobs.is_empty() && runs.is_empty());
        // A stop has to arrive before another node has missed the program for its grace period.
        if !has_entries && (now < told_at + pause.min(grace / 3) || node.state.stops.lock().is_empty()) {
            continue;
        }
        let stops = std::mem::take(&mut *node.state.stops.lock());
        let question = Question {
            asked_at: node.now(),
            wanted,
            jobs,
            runs,
            stops: stops
                .into_iter()
                .map(|(stop, at)| (stop, now.saturating_sub(at)))
                .collect(),
        };
        let (answers, _) = node.services().ask_others(&COMPARE, &question).await;
        (pause, told_at) = (PAUSE_PER_NODE * node.members().len() as u32, now);
        compare(node, &question, answers, now);
    }
}

fn compare(node: &ServicesPart, question: &Question, answers: BTreeMap<NodeId, Answer>, now: Duration) {
    let mut others: BTreeMap<Key, Vec<(NodeId, Entry)>> = BTreeMap::new();
    for (peer, answer) in answers {
        for mut entry in answer.entries {
            entry.last_report = by_own_clock(entry.last_report, answer.ahead_ms);
            others.entry(entry.key()).or_default().push((peer.clone(), entry));
        }
    }
    let at = node.now();
    removing(node, None, |table| {
        for (_, run) in others.values().flatten().filter(|(_, entry)| entry.is_shared_run()) {
            table.on_shared_run(run, at, now);
        }
        table.on_jobs_compared(&question.jobs, now);
        for key in &question.wanted {
            table.compare(key, node.id(), others.remove(key).unwrap_or_default(), now);
        }
    });
}
