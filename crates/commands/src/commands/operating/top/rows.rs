//! The rows of the views of `bellwether top`. Pure.

pub(super) mod groups;
pub(super) mod hosts;
pub(super) mod instances;
pub(super) mod members;
pub(super) mod services;
pub(super) mod streams;
pub(super) mod subscribers;

use bellwether_client::InstanceSnapshot;
use bellwether_message::Severity;
use bellwether_problems::Judged;
use bellwether_problems::limits::BUFFER_NEARLY_FULL;

use super::cell::Cell;
use super::mesh::NodeSnapshots;
use crate::table::TextColumn;

/// How urgently a row needs attention, which decides its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Fine,
    Poor,
    Bad,
}

impl Health {
    /// The health of a row with these problems.
    fn of<'a>(problems: impl IntoIterator<Item = &'a Judged>) -> Self {
        match problems.into_iter().map(|problem| problem.severity).max() {
            None | Some(Severity::Info) => Self::Fine,
            Some(Severity::Warning) => Self::Poor,
            Some(Severity::Error | Severity::Critical) => Self::Bad,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Row {
    pub(super) cells: Vec<Cell>,
    pub(super) health: Health,
}

/// The cells as columns of text with these titles.
pub(super) fn text_columns(titles: impl Iterator<Item = String>, rows: &[Row]) -> Vec<TextColumn> {
    let column = |(column, title): (usize, String)| {
        let cells = || rows.iter().filter_map(|row| row.cells.get(column));
        let texts = cells().map(|cell| cell.text.clone()).collect();
        TextColumn::new(&title, texts, cells().any(Cell::is_number))
    };
    titles.enumerate().map(column).collect()
}

fn dropped(instance: &InstanceSnapshot) -> u64 {
    instance.dropped.values().sum()
}

/// The nodes over which a row is summed, with a name for them: all, or each of them in a row of its own.
fn scopes<'a>(nodes: &'a [&'a NodeSnapshots], per_node: bool) -> Vec<(&'a str, &'a [&'a NodeSnapshots])> {
    match per_node {
        true => nodes.chunks(1).map(|one| (one[0].latest.node.as_str(), one)).collect(),
        false => vec![("all", nodes)],
    }
}

fn health_of(dropped: Option<f64>, full: Option<f64>) -> Health {
    match (dropped, full) {
        (Some(rate), _) if rate > 0.0 => Health::Bad,
        (_, Some(percent)) if percent >= BUFFER_NEARLY_FULL * 100.0 => Health::Poor,
        _ => Health::Fine,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bellwether_client::{Service, ServiceHost};
    use bellwether_message::{Instance, Timestamp};
    use bellwether_problems::{Kind, Problem, own};
    use tokio::time::Instant;

    use super::super::mesh::tests::{judged, mesh, snapshot};
    use super::super::mesh::{Mesh, SILENT_AFTER};
    use super::super::view::{View, summary};
    use super::*;
    use crate::facts::tests::lives;
    use crate::stream_list::tests::troubled;

    /// The cells of a row as they are shown.
    fn shown(row: &Row) -> Vec<String> {
        row.cells.iter().map(|cell| cell.text.clone()).collect()
    }

    #[test]
    fn every_row_has_a_cell_for_each_title() {
        let now = Instant::now();
        let mut mesh = mesh(now);
        mesh.update(snapshot("c", 1, 1, 0), now);
        mesh.facts.lists.streams = Some(vec![troubled("orders", 1, "damaged", "critical")]);
        let host = ServiceHost::unknown("a".into(), "a".parse().unwrap(), "t".into());
        mesh.facts
            .lists
            .services
            .services
            .extend(Service::of("web".into(), vec![host]));
        mesh.hosts.missing.push("c".parse().unwrap());
        for view in View::ALL {
            for per_node in [false, true] {
                let rows = view.rows(&mesh, per_node, now);
                assert!(!rows.is_empty());
                assert!(
                    rows.iter().all(|row| row.cells.len() == view.titles().len()),
                    "{view:?}"
                );
            }
            assert!(view.default_sort().column < view.titles().len());
        }
    }

    #[test]
    fn a_member_is_shown_with_its_own_counters_and_the_state_that_others_see() {
        let now = Instant::now();
        let rows = View::Members.rows(&mesh(now), false, now);
        assert_eq!(
            shown(&rows[0]),
            [
                "a", "alive", "-", "2s", "50", "0", "100", "5.0", "1/1", "210 µs", "0", "25 %", "32.0 MiB", "31", "1",
                "0.1.0"
            ]
        );
        let late = View::Members.rows(&mesh(now), false, now + SILENT_AFTER);
        assert_eq!(late[1].cells[1].text, "silent");
        assert_eq!(late[1].health, Health::Bad);
        assert_eq!(shown(&late[1])[4..8], ["-"; 4], "a silent node has no current rates");
        assert_eq!(
            summary(&mesh(now), now + SILENT_AFTER),
            "2 nodes, - published/s, 2 silent"
        );
        assert!(View::Subscribers.rows(&mesh(now), false, now + SILENT_AFTER).is_empty());

        let mut alone = Mesh::default();
        alone.update(snapshot("a", 1, 1_000, 100), now);
        let rows = View::Members.rows(&alone, false, now);
        assert_eq!(shown(&rows[1])[..3], ["b", "alive", "-"]);
        assert_eq!(rows[1].health, Health::Bad, "it has sent no snapshot");
        assert_eq!(summary(&alone, now), "1 nodes, - published/s, 1 silent");
        assert_eq!(summary(&mesh(now), now), "2 nodes, 100 published/s");
    }

    #[test]
    fn absent_members_have_rows_and_only_the_missed_need_attention() {
        let (start, mut mesh) = (Instant::now(), Mesh::default());
        let now = start + SILENT_AFTER;
        for (node, at) in [("a", now), ("c", start), ("g", start)] {
            mesh.update(snapshot(node, 1, 1_000, 0), at);
        }
        // `d` has restarted since the states were asked for, and `g` is forgotten.
        mesh.update(snapshot("d", 2, 1_000, 0), now);
        mesh.facts.roster.lives = lives(&[
            "a retiring",
            "b down ephemeral",
            "c stopped",
            "d stopped",
            "e stopped overdue",
            "f down",
            "h stopped zone=far",
        ]);
        mesh.facts.reports.clear();
        let mut mesh = judged(mesh, now);
        mesh.facts.roster.members[1].member.node = "d".parse().unwrap();
        mesh.judge(now);
        let rows = View::Members.rows(&mesh, false, now);
        assert!(rows.iter().all(|row| row.cells.len() == View::Members.titles().len()));
        let rows: Vec<String> = rows
            .iter()
            .map(|row| format!("{} {:?}", shown(row)[..3].join(" "), row.health))
            .collect();
        assert_eq!(
            rows,
            [
                "a retiring - Fine",
                "d alive - Fine",
                "b down ephemeral, not expected back Fine",
                "c stopped due back in 7m Fine",
                "e stopped overdue by 2m Poor",
                "f down lost 3m ago Bad",
            ]
        );
        assert_eq!(summary(&mesh, now), "2 of 5 nodes, - published/s, 2 stopped, 1 down");
    }

    #[test]
    fn a_node_with_problems_shows_the_worst_one() {
        let now = Instant::now();
        let row = |problems: &[&str], after: Duration| {
            let mut report = snapshot("a", 1, 1_000, 0);
            let problem = |words: &&str| Problem::new(Kind::ResourceWarning, words, *words);
            report.own_problems = own::reported(problems.iter().map(problem).collect());
            report.instances.clear();
            let mut mesh = Mesh::default();
            mesh.update(report, now);
            let row = View::Members
                .rows(&judged(mesh, now + after), false, now + after)
                .remove(0);
            (row.cells[2].text.clone(), row.health)
        };
        let at_once = Duration::ZERO;
        assert_eq!(row(&[], at_once), ("-".to_owned(), Health::Fine));
        let disk = "92 % of disk is used";
        assert_eq!(row(&[disk], at_once), (disk.to_owned(), Health::Poor));
        assert_eq!(row(&[disk, "b", "c"], at_once).0, format!("{disk} +2"));
        assert_eq!(row(&[&"x".repeat(40)], at_once).0, "x".repeat(36) + "…");
        assert_eq!(row(&[disk], SILENT_AFTER), ("-".to_owned(), Health::Bad));
    }

    #[test]
    fn work_groups_are_summed_or_listed_for_each_node() {
        let now = Instant::now();
        let sums = View::Groups.rows(&judged(mesh(now), now), false, now);
        assert_eq!(
            shown(&sums[0]),
            ["mail", "all", "8", "2", "100", "0", "0", "1m 0s", "60 %", "6"]
        );
        assert_eq!(sums[0].health, Health::Poor, "its oldest message is deleted soon");
        let each = View::Groups.rows(&mesh(now), true, now);
        assert_eq!(shown(&each[1])[..3], ["mail", "b", "4"]);
    }

    #[test]
    fn instances_are_summed_or_listed_for_each_node() {
        let now = Instant::now();
        let sums = View::Instances.rows(&mesh(now), false, now);
        assert_eq!(sums.len(), Instance::ALL.len());
        let alerts = sums.iter().find(|row| row.cells[0].text == "alerts").unwrap();
        assert_eq!(
            shown(alerts),
            [
                "alerts", "all", "100", "200", "100", "0", "10", "30", "4", "24", "90 %", "10", "4.0 KiB", "-", "-"
            ]
        );
        assert_eq!(alerts.health, Health::Bad);
        let each = View::Instances.rows(&mesh(now), true, now);
        assert_eq!(each.len(), 2 * Instance::ALL.len());
        let b = each
            .iter()
            .find(|row| row.cells[0].text == "alerts" && row.cells[1].text == "b");
        assert_eq!(shown(b.unwrap())[2..4], ["50", "100"]);
    }

    #[test]
    fn size_and_age_on_disk_are_shown_or_why_nothing_is_stored() {
        let now = Instant::now();
        let events = |problem: Option<&str>| {
            let mut mesh = Mesh::default();
            for (node, problem) in [("a", None), ("b", problem)] {
                let mut report = snapshot(node, 1, 1_000, 0);
                let of = &mut report.instances[1];
                (of.stored_bytes, of.storage_problem) = (Some(1_024), problem.map(str::to_owned));
                of.stored_since = Some(Timestamp::from_millis(report.at.as_millis() - 7_200_000));
                mesh.update(report, now);
            }
            let rows = View::Instances.rows(&mesh, false, now);
            let events = rows.iter().find(|row| row.cells[0].text == "events").unwrap();
            let mut cells = shown(events);
            assert_eq!(cells.pop().unwrap(), "2h 0m");
            (cells.pop().unwrap(), events.health)
        };
        assert_eq!(events(None), ("2.0 KiB".to_owned(), Health::Fine));
        assert_eq!(events(Some("full")), ("full".to_owned(), Health::Bad));
        assert_eq!(events(Some("in_memory")), ("in_memory".to_owned(), Health::Poor));
    }

    #[test]
    fn the_worst_subscriber_of_each_instance_is_shown() {
        let now = Instant::now();
        let rows = View::Subscribers.rows(&mesh(now), false, now);
        // There is no subscription to events.
        assert_eq!(rows.len(), 2);
        assert_eq!(
            shown(&rows[0]),
            [
                "a",
                "alerts",
                "system_alerts:*",
                "9",
                "10",
                "90 %",
                "a client of cron at 10.0.0.7:4000",
                "12",
                "2",
                "5.0"
            ]
        );
        let columns = [true, false].map(|is_terminal| View::Subscribers.table(&rows, is_terminal).len());
        assert_eq!(columns, [10, 9], "scripts get the same columns always");
    }
}
