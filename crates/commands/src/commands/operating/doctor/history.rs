//! Says how far back history goes. Its warnings are in the table of problems. Pure.

use bellwether_message::views::report::HistoryReport;
use bellwether_message::{Instance, NodeId};
use bellwether_problems::Facts;
use bellwether_problems::words::shortened;

use super::finding::Finding;
use crate::past::local;

/// `None` if no node keeps history.
pub(super) fn check(facts: &Facts) -> Option<Finding> {
    let reports = facts
        .reports
        .iter()
        .map(|(node, report)| (node, report.history.as_ref()));
    Some(Finding::ok("history", describe(&Vec::from_iter(reports))?))
}

fn describe(nodes: &[(&NodeId, Option<&HistoryReport>)]) -> Option<String> {
    let kept = || nodes.iter().filter_map(|(node, report)| Some((*node, (*report)?)));
    let most = kept().map(|(_, report)| report.bytes).max()?;
    let mut parts = Vec::new();
    // A flood of logs shortens only their own history.
    for (name, is_logs) in [("logs", true), ("health and starts", false)] {
        let begins = kept().filter_map(|(node, report)| {
            let times = report
                .since
                .iter()
                .filter(|(instance, _)| (**instance == Instance::Logging) == is_logs);
            Some((
                local(*times.map(|(_, time)| time).min()?)
                    .strftime("%Y-%m-%d %H:%M")
                    .to_string(),
                node,
            ))
        });
        match (begins.clone().min(), begins.max()) {
            (Some((oldest, _)), Some((newest, node))) if oldest < newest => {
                parts.push(format!("{name} go back to {oldest}, on {node} only to {newest}"))
            }
            (Some((oldest, _)), _) => parts.push(format!("{name} go back to {oldest}")),
            _ => {}
        }
    }
    parts.push(format!("up to {} MiB on a node", most.div_ceil(1 << 20)));
    let failing = kept().filter_map(|(node, report)| Some(format!("{node} ({})", report.problem.as_ref()?)));
    let uncopied = kept().filter(|(_, report)| report.lacks_holder).map(|(node, _)| node);
    let without = nodes
        .iter()
        .filter(|(_, report)| report.is_none())
        .map(|(node, _)| node);
    for (words, names) in [
        ("not written at present on", shortened(failing, ", ")),
        ("no other node takes the copy of", shortened(uncopied, ", ")),
        ("none is kept by", shortened(without, ", ")),
    ] {
        parts.extend((!names.is_empty()).then(|| format!("{words} {names}")));
    }
    Some(parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_history_and_all_that_is_lacking_are_named() {
        let [a, b, c] = ["a", "b", "c"].map(|name| NodeId::new(name).unwrap());
        let since = |time: &str| HistoryReport {
            since: [(Instance::Logging, time.parse().unwrap())].into(),
            ..HistoryReport::default()
        };
        let (long, mut short) = (since("2026-03-15T12:00:00Z"), since("2026-04-15T12:00:00Z"));
        (short.problem, short.lacks_holder) = (Some("the disk hangs".to_owned()), true);
        let found = describe(&[(&a, Some(&long)), (&b, Some(&short)), (&c, None)]).unwrap();
        for part in [
            "logs go back to 2026-03",
            "on b only to 2026-04",
            "on b (the disk hangs)",
            "the copy of b",
            "none is kept by c",
        ] {
            assert!(found.contains(part), "{found}");
        }
        assert_eq!(describe(&[(&c, None)]), None);
    }
}
