//! Raises alerts for spools that fill up, and for the messages that streams have missed or a power failure may have taken.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{ConsumerKind, SpoolFigures};
use bellwether_message::{Instance, Severity};
use bellwether_problems::{Kind, Problem};
use serde_json::json;

use crate::node::Node;

const PERIOD: Duration = Duration::from_secs(1);
/// A spool pages from this share of its limit on, and the alert ends below [`ENDS_BELOW`].
const PAGES_FROM: f64 = 0.5;
const ENDS_BELOW: f64 = 0.4;
/// From this share on, a spool may refuse or miss messages.
const FULL_FROM: f64 = 0.95;

/// Reports for as long as the node runs.
pub(crate) async fn report(node: &Node) {
    report_power_failure(node);
    let mut ticks = node.reporting().interval(PERIOD);
    let mut missed = BTreeMap::<Arc<str>, u64>::new();
    loop {
        ticks.tick().await;
        let spools = node.broker().spools().figures();
        let filling = spools.iter().filter(|spool| spool.used >= PAGES_FROM);
        let is_over = |subject: &str| {
            !spools
                .iter()
                .any(|it| it.used >= ENDS_BELOW && subject_of(node, it) == subject)
        };
        let keeper = node.reporting().keeper();
        let problems = filling.map(|spool| filling_up(node, spool));
        keeper.report(Kind::SpoolFilling, problems, |alert| is_over(&alert.subject));
        // Work groups count their own losses.
        let of_streams = spools
            .iter()
            .filter(|spool| spool.consumer.kind == ConsumerKind::Stream);
        let before = std::mem::take(&mut missed);
        for spool in of_streams.filter(|spool| spool.missed > 0) {
            match before.get(&spool.consumer.folder) {
                None => keeper.happened(missed_by_stream(node, spool)),
                Some(known) if *known < spool.missed => keeper.hold(missed_by_stream(node, spool)),
                Some(_) => {}
            }
            missed.insert(spool.consumer.folder.clone(), spool.missed);
        }
    }
}

fn subject_of(node: &Node, spool: &SpoolFigures) -> String {
    let kind = match spool.consumer.kind {
        ConsumerKind::Stream => "stream",
        ConsumerKind::WorkGroup => "group",
    };
    format!("{}:{kind}:{}", node.id(), spool.consumer.name)
}

fn filling_up(node: &Node, spool: &SpoolFigures) -> Problem {
    let SpoolFigures { consumer, instance, .. } = spool;
    let own = node.id();
    let then = match instance {
        Instance::Events => "publishers on its topics are refused",
        _ => "it loses new messages",
    };
    let (severity, words) = match spool.used >= FULL_FROM {
        true => (
            Severity::Critical,
            format!("{own} keeps as many messages for {consumer} as it may: {then}"),
        ),
        false => (
            Severity::Error,
            format!("{own} has used half of its space for the messages of {consumer}; at the limit, {then}"),
        ),
    };
    let remedy = consumer.remedy();
    let words = format!("{words}. To do: {remedy}");
    let context = json!({
        "node": own,
        "consumer": &*consumer.name,
        "messages": spool.messages,
        "bytes": spool.bytes,
        "remedy": remedy,
    });
    Problem::new(Kind::SpoolFilling, subject_of(node, spool), words)
        .severity(severity)
        .context(context)
}

fn missed_by_stream(node: &Node, spool: &SpoolFigures) -> Problem {
    let SpoolFigures { consumer, missed, .. } = spool;
    let own = node.id();
    let remedy = "let the stream take messages again (`bellwether doctor` says how), publish these again, and resolve this alert";
    let words =
        format!("{consumer} loses messages: {own} has had no space for up to {missed} of them. To do: {remedy}");
    let context = json!({"node": own, "groups": 0, "stream": &*consumer.name, "messages": missed, "remedy": remedy});
    let subject = format!("{own}:{}:{}", node.epoch(), consumer.name);
    Problem::new(Kind::WorkLost, subject, words).context(context)
}

fn report_power_failure(node: &Node) {
    if !node.messaging().spools.unsynced.was_cut_off() {
        return;
    }
    let own = node.id();
    tracing::error!("the host has gone down while this node was writing: messages of its last second may be lost");
    let remedy = "let publishers check their last messages and repeat what is missing, and resolve this alert";
    let words = format!(
        "{own} may have lost what it accepted for streams, work groups and delays in the last second before its host went down. \
         To do: {remedy}"
    );
    let context = json!({"node": own, "groups": 0, "remedy": remedy});
    let subject = format!("{own}:{}:unsynced", node.epoch());
    node.reporting()
        .keeper()
        .happened(Problem::new(Kind::WorkLost, subject, words).context(context));
}
