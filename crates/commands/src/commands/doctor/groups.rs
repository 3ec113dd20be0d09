//! Checks that the work groups of the mesh get their work done.

use std::collections::BTreeMap;

use bellwether_client::{GroupFigures, Snapshot};
use bellwether_message::NodeId;

use super::finding::{Finding, Verdict};

const CHECK: &str = "groups";
/// How near the oldest message may be to its deletion before there is a warning, and before it is critical.
pub(in crate::commands) const RETENTION_USED: f64 = 0.5;
pub(in crate::commands) const RETENTION_NEARLY_OVER: f64 = 0.9;

pub(super) fn check(snapshots: &BTreeMap<NodeId, Snapshot>) -> Finding {
    let mut groups: BTreeMap<&str, GroupFigures> = BTreeMap::new();
    for (name, metrics) in snapshots.values().flat_map(|snapshot| &snapshot.groups) {
        groups.entry(name).or_default().add(metrics);
    }
    let with = |is_affected: &dyn Fn(&GroupFigures) -> bool| -> Vec<&str> {
        let affected = groups.iter().filter(|(_, metrics)| is_affected(metrics));
        affected.map(|(name, _)| *name).collect()
    };
    let used = |metrics: &GroupFigures| metrics.retention_used.unwrap_or(0.0);
    let nearly_over = with(&|metrics| used(metrics) >= RETENTION_NEARLY_OVER);
    let slow = with(&|metrics| used(metrics) >= RETENTION_USED);
    let idle = with(&|metrics| metrics.workers == 0 && metrics.pending > 0);
    let lost = with(&|metrics| metrics.deleted > 0);
    let dead = with(&|metrics| metrics.dead > 0 || metrics.dead_kept.is_some());
    let named = |groups: &[&str], problem: &str| format!("{}: {problem}", groups.join(", "));
    if !nearly_over.is_empty() {
        let found = named(&nearly_over, "messages are about to be deleted before they are done");
        Finding::new(CHECK, Verdict::Critical, found)
            .why("what is deleted by retention is never worked on")
            .advice("start more workers, or raise `retain_bytes` and `retain_age_s`, or the backlog, of the instance")
    } else if !slow.is_empty() {
        let found = named(&slow, "the oldest message has used half of its retention");
        Finding::new(CHECK, Verdict::Warning, found)
            .why("if the workers stay as slow, messages are deleted before they are done")
            .advice("start more workers, or keep the messages of the instance for longer")
    } else if !idle.is_empty() {
        let found = named(&idle, "messages wait, and there is no worker");
        Finding::new(CHECK, Verdict::Warning, found)
            .why("they are deleted in the end without having been worked on")
            .advice(
                "start a worker, or delete the group if it is not needed: `bellwether groups`; a group `webhook-…` \
                 waits for an endpoint: `bellwether endpoints`",
            )
    } else if !lost.is_empty() {
        Finding::new(CHECK, Verdict::Warning, named(&lost, "messages were lost before they were done"))
            .why("retention has deleted them, or they waited in the memory of a node that crashed")
            .advice(
                "publish them again; `bellwether groups show GROUP` counts them (`deleted`), and the alert `work_lost` \
                 names a crash. Against crashes, let the group work on a stream, or set `storage = \"disk\"` for its instance",
            )
    } else if !dead.is_empty() {
        Finding::new(CHECK, Verdict::Warning, named(&dead, "there are dead letters"))
            .why("workers could not finish these messages")
            .advice("see `bellwether groups dead GROUP`, and then `bellwether groups again`")
    } else {
        let found = match groups.len() {
            0 => "there are no work groups".to_owned(),
            count => format!("work groups without problems: {count}"),
        };
        Finding::ok(CHECK, found)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::snapshots;
    use super::*;

    #[test]
    fn the_worst_problem_of_all_nodes_together_is_named() {
        let checked = |one: Value, other: Value| {
            let [one, other] = [one, other].map(|metrics| json!({"groups": {"mail": metrics}}));
            check(&snapshots(&[("a", one), ("b", other)]))
        };
        assert_eq!(check(&BTreeMap::new()).verdict, Verdict::Ok);
        let working = json!({"workers": 1});
        for (metrics, verdict, words) in [
            (json!({"pending": 7}), Verdict::Ok, "without problems: 1"),
            (json!({"dead": 1}), Verdict::Warning, "dead letters"),
            (json!({"dead_kept": 1}), Verdict::Warning, "dead letters"),
            (
                json!({"retention_used": 0.5}),
                Verdict::Warning,
                "half of its retention",
            ),
            (
                json!({"retention_used": 0.95, "dead": 1}),
                Verdict::Critical,
                "about to be deleted",
            ),
        ] {
            let found = checked(metrics, working.clone());
            assert_eq!(found.verdict, verdict, "{found:?}");
            assert!(found.found.contains(words), "{found:?}");
        }
        let idle = checked(json!({"pending": 7}), json!({}));
        assert!(idle.found.contains("there is no worker"), "{idle:?}");
    }
}
