//! What the snapshots say about each node, and where the nodes differ.

use std::collections::BTreeMap;

use bellwether_message::Severity;
use bellwether_message::views::report::OwnProblem;
use bellwether_message::views::{InstanceSnapshot, Snapshot};

use crate::limits::BUFFER_NEARLY_FULL;
use crate::words::shortened;
use crate::{Check, Facts, Kind, Problem};

pub(super) fn find(facts: &Facts, found: &mut Vec<Problem>) {
    for of in facts.snapshots() {
        let mut problems = Vec::from_iter(of.own_problems.iter().map(read));
        problems.extend(storage(of));
        problems.extend(of.instances.iter().filter_map(|instance| buffer(of, instance)));
        if !of.former_names.is_empty() {
            let words = format!(
                "{} has data of {}, which it does not serve",
                of.node,
                shortened(&of.former_names, ", ")
            );
            problems.push(Problem::new(Kind::FormerName, &of.node, words));
        }
        found.extend(problems.into_iter().map(|problem| problem.nodes([of.node.clone()])));
    }
    found.extend(unread_alerts(facts));
    if let Some(versions) = differences(facts, |of| Some(of.version.clone())) {
        found.push(Problem::new(
            Kind::VersionsDiffer,
            "mesh",
            format!("several versions are running: {versions}"),
        ));
    }
    if let Some(values) = differences(facts, |of| Some(of.nats_own_subjects?.to_string())) {
        found.push(Problem::new(
            Kind::NatsSubjectsDiffer,
            "mesh",
            format!("`nats_own_subjects` is {values}"),
        ));
    }
}

/// The alerts come from the node that was asked. Its empty list says nothing if it has not read the alerts of other nodes.
fn unread_alerts(facts: &Facts) -> Option<Problem> {
    let asked = facts.asked()?;
    let own = facts.reports.get(asked)?;
    if own.ongoing_alerts.is_some() {
        return None;
    }
    let mut others = facts.snapshots().filter(|other| other.node != *asked);
    let knowing = others.find(|other| other.ongoing_alerts.unwrap_or(other.open_alerts as usize) > 0)?;
    let words = format!(
        "alerts could not be checked: {} has some, but {asked} collects none or has just started",
        knowing.node
    );
    Some(Problem::new(Kind::NotChecked, Check::Alerts, words))
}

fn read(own: &OwnProblem) -> Problem {
    let problem = match Kind::from_name(&own.kind) {
        Some(kind) => Problem::new(kind, &own.subject, &own.words),
        None => Problem::new(Kind::Other, format!("{}:{}", own.kind, own.subject), &own.words)
            .remedy("run `bellwether doctor` of the release of that node"),
    };
    problem.severity(own.severity)
}

fn storage(of: &Snapshot) -> impl Iterator<Item = Problem> {
    let mut affected: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for instance in &of.instances {
        if let Some(reason) = &instance.storage_problem {
            affected.entry(reason).or_default().push(instance.instance.name());
        }
    }
    affected.into_iter().map(|(reason, instances)| {
        let (node, instances) = (&of.node, instances.join(", "));
        let problem = |words: String| Problem::new(Kind::NotStored, format!("{node}:{reason}"), words);
        let refuses = |why: &str| problem(format!("{node} refuses messages of {instances}: {why}"));
        match reason {
            "in_memory" => {
                let words = format!("{node} keeps {instances} in memory only: it could not write its data directory");
                Problem::new(Kind::DataDirUnwritable, node, words)
            }
            "behind" => refuses("they are published faster than its disk stores them")
                .severity(Severity::Warning)
                .remedy("use a faster disk for `data_dir`, or publish less there"),
            "full" => refuses("its disk is full")
                .remedy("make space on the disk with `data_dir`; publishing then works again by itself"),
            "failed" => refuses("its disk has lost data")
                .remedy("see the node's log for the error, check the disk (`dmesg`), then restart the node"),
            "unreadable" => problem(format!("{node} cannot read messages of {instances} from its disk")),
            _ => refuses("its files cannot be written"),
        }
    })
}

fn buffer(of: &Snapshot, row: &InstanceSnapshot) -> Option<Problem> {
    let (node, instance, percent) = (&of.node, row.instance, row.fullest_queue_percent);
    if (percent as f64) < BUFFER_NEARLY_FULL * 100.0 {
        return None;
    }
    let mut words = format!("a buffer of {instance} on {node} is {percent} % full");
    if let Some(worst) = &row.worst {
        let client = worst
            .client
            .as_ref()
            .map_or_else(|| "a subscriber".to_owned(), ToString::to_string);
        words += &format!(
            ": {} messages of {} wait for {client}",
            worst.queue_messages,
            shortened(&worst.patterns, " ")
        );
    }
    Some(Problem::new(
        Kind::BusConsumerLagging,
        format!("{node}:{instance}"),
        words,
    ))
}

/// Such as `0.1.0 on a c; 0.2.0 on b`. `None` if all nodes that have a value agree.
fn differences(facts: &Facts, value: impl Fn(&Snapshot) -> Option<String>) -> Option<String> {
    let mut nodes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (value, of) in facts.snapshots().filter_map(|of| Some((value(of)?, of))) {
        nodes.entry(value).or_default().push(of.node.as_str());
    }
    let described = nodes
        .iter()
        .map(|(value, nodes)| format!("{value} on {}", shortened(nodes, " ")));
    (nodes.len() > 1).then(|| shortened(described, "; "))
}
