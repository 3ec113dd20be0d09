//! Checks that a node stores the messages that it is to keep on disk, and that the other files in its data directory can
//! be read.

use std::collections::BTreeMap;
use std::path::Path;

use bellwether_client::{InstanceInfo, Snapshot};
use bellwether_message::NodeId;
use bellwether_store::states::check_states;
use bellwether_store::{OsDisk, layout};

use super::finding::{Finding, Verdict, shortened};
use crate::commands::store::MISPLACED;

const CHECK: &str = "storage";
const FILES: &str = "data_files";
const DISKS: &str = "disks";

pub(super) fn check(instances: &[InstanceInfo]) -> Finding {
    let problems = || instances.iter().filter_map(|info| info.storage_problem.as_deref());
    // A warning must not hide a critical problem of another instance.
    let critical = problems().find(|problem| !matches!(*problem, "in_memory" | "behind"));
    let Some(problem) = critical.or_else(|| problems().next()) else {
        let finding = damaged_files(instances).or_else(|| unknown_files(instances));
        let finding = finding
            .or_else(|| restoring(instances))
            .or_else(|| missing_copies(instances));
        return finding.unwrap_or_else(|| Finding::ok(CHECK, stored(instances)));
    };
    let affected = instances
        .iter()
        .filter(|info| info.storage_problem.as_deref() == Some(problem));
    let affected = names(affected);
    let finding = |verdict, found: &str| Finding::new(CHECK, verdict, format!("{affected}: {found}"));
    match problem {
        "in_memory" => finding(
            Verdict::Warning,
            "kept in memory, since the data directory could not be written",
        )
        .why("what this node has published there is lost when it stops")
        .advice(
            "let the node's user write to `data_dir`, and restart the node; or set `storage = \"memory\"` for them",
        ),
        "behind" => finding(Verdict::Warning, "published faster than the disk stores it")
            .why("publishers are refused until the disk has caught up")
            .advice("use a faster disk for `data_dir`, or publish less there"),
        "full" => finding(Verdict::Critical, "refused, since the disk is full")
            .why("nothing can be published there")
            .advice("make space on the disk with `data_dir`; publishing then works again by itself"),
        "failed" => finding(Verdict::Critical, "refused, since the disk has lost data")
            .why("nothing can be published there until the node is restarted")
            .advice("see the node's log for the error, check the disk (`dmesg`), then restart the node"),
        "unreadable" => finding(Verdict::Critical, "cannot be read from disk")
            .why("replays and links that are behind wait for these messages")
            .advice(
                "see the node's log for the error, and check the disk or mount with `data_dir`; reading then continues \
                 by itself",
            ),
        _ => finding(Verdict::Critical, "refused, since the files cannot be written")
            .why("nothing can be published there")
            .advice("see the node's log for the error; publishing works again by itself once files can be written"),
    }
}

/// Names the nodes whose disks are slow, or take no writes. `None` if there are none.
pub(super) fn check_disks(snapshots: &BTreeMap<NodeId, Snapshot>) -> Option<Finding> {
    let of_disk = |(node, snapshot): (_, &'_ Snapshot)| {
        let problem = snapshot
            .problems
            .iter()
            .find_map(|problem| problem.strip_prefix("its disk "))?;
        Some((problem.starts_with("is slow"), format!("the disk of {node} {problem}")))
    };
    let (are_slow, found): (Vec<bool>, Vec<String>) = snapshots.iter().filter_map(of_disk).unzip();
    if found.is_empty() {
        return None;
    }
    let found = shortened(found, "; ");
    if are_slow.iter().all(|is_slow| *is_slow) {
        let finding = Finding::new(DISKS, Verdict::Warning, found)
            .why("appends and publishers wait for it; a write that takes five seconds moves the streams of that node away")
            .advice("look for other programs that use the disk (`iostat -x 1`), and check it (`dmesg`, `smartctl`)");
        return Some(finding);
    }
    let finding = Finding::new(DISKS, Verdict::Critical, found)
        .why("that node stores nothing; its streams go to other voters, and those without voters refuse appends")
        .advice("check that disk (`df -h`, `dmesg`, `smartctl`); the node tries it again every five seconds");
    Some(finding)
}

/// Checks all files in a data directory except those with messages, which `bellwether store verify` reads. `None` if the
/// folder cannot be read: another check reports that.
pub(super) fn check_files(data_dir: &Path) -> Option<Finding> {
    let unread = check_states(&OsDisk, data_dir).ok()?;
    let found: Vec<String> = unread.iter().map(ToString::to_string).collect();
    if found.is_empty() {
        return Some(Finding::ok(
            FILES,
            "groups, endpoints, alerts and messages for later can be read",
        ));
    }
    let finding = Finding::new(FILES, Verdict::Warning, found.join("; "))
        .why("the damaged records are missing; everything else in these files is used")
        .advice(
            "check the disk and the memory of this host; create again what is missing, or restore it from a backup; then \
             delete the files that end with `.unread`",
        );
    Some(finding)
}

/// Warns of messages that the node does not read, since they were copied into the wrong place.
pub(super) fn check_misplaced(data_dir: &Path) -> Option<Finding> {
    let found = layout::misplaced(&OsDisk, data_dir);
    let first = found.first()?;
    let others = match found.len() {
        1 => String::new(),
        count => format!(" and {} other folders", count - 1),
    };
    let finding = Finding::new(
        FILES,
        Verdict::Warning,
        format!("messages in {}{others} are not read", first.display()),
    )
    .why(MISPLACED)
    .advice("stop the node, move them there, and start it; delete them if it has these messages already");
    Some(finding)
}

/// Lists the instances on disk, with the time of the oldest message and the duration of a sync.
fn stored(instances: &[InstanceInfo]) -> String {
    let on_disk = instances.iter().filter(|info| info.storage == "disk");
    let stored: Vec<String> = on_disk
        .map(|info| {
            let mut text = info.instance.to_string();
            if let Some(since) = info.stored_since {
                text += &format!(" since {since}");
            }
            if info.sync_us > 0 {
                text += &format!(", synced in {:.1} ms", info.sync_us as f64 / 1e3);
            }
            text
        })
        .collect();
    match stored[..] {
        [] => "all instances are kept in memory".to_owned(),
        _ => format!("on disk: {}", stored.join("; ")),
    }
}

/// Warns of damaged messages that no copy has replaced yet.
fn damaged_files(instances: &[InstanceInfo]) -> Option<Finding> {
    let found = listed(instances, |info| &info.damaged_files)?;
    let finding = Finding::new(CHECK, Verdict::Warning, format!("damaged files: {found}"))
        .why("replays report the damaged messages in them as a gap, unless another node has a copy")
        .advice("check the disk (`dmesg`); `bellwether store verify` lists the damaged messages");
    Some(finding)
}

/// Warns while messages come back that the disk lacks.
fn restoring(instances: &[InstanceInfo]) -> Option<Finding> {
    let affected = || instances.iter().filter(|info| info.is_restoring);
    affected().next()?;
    let found = format!("{}: being restored from copies", names(affected()));
    let finding = Finding::new(CHECK, Verdict::Warning, found)
        .why("the disk lacks messages that other nodes have; until they are back, replays read them there")
        .advice("keep the other nodes running; if it stays so, start those that are down");
    Some(finding)
}

/// Lists the files of each instance that has some.
fn listed(instances: &[InstanceInfo], files: impl Fn(&InstanceInfo) -> &Vec<String>) -> Option<String> {
    let with_some = instances.iter().filter(|info| !files(info).is_empty());
    let found: Vec<String> = with_some
        .map(|info| format!("{}: {}", info.instance, files(info).join(", ")))
        .collect();
    (!found.is_empty()).then(|| found.join("; "))
}

/// Warns of files that the node leaves alone.
fn unknown_files(instances: &[InstanceInfo]) -> Option<Finding> {
    let found = listed(instances, |info| &info.unknown_files)?;
    let found = format!("files that are not understood: {found}");
    let finding = Finding::new(CHECK, Verdict::Warning, found)
        .why("messages in them are not read, and they are never deleted")
        .advice(
            "the node's log names their folder and the reason; upgrade the node if they are of a later version, \
             otherwise move them away",
        );
    Some(finding)
}

/// Warns if not all copies are complete.
fn missing_copies(instances: &[InstanceInfo]) -> Option<Finding> {
    let missing = || instances.iter().filter(|info| info.copies < info.copies_wanted);
    let first = missing().next()?;
    let behind: Vec<&str> = first.copies_behind.iter().map(|node| node.as_str()).collect();
    let (found, advice) = match behind[..] {
        [] => (
            "there are too few nodes for all copies".to_owned(),
            "start more nodes of this version, or lower `copies`",
        ),
        _ => (
            format!("not copied completely to {} yet", behind.join(", ")),
            "wait some minutes; if it stays so, see the logs of these nodes, and set the same `copies` on all nodes",
        ),
    };
    let finding = Finding::new(CHECK, Verdict::Warning, format!("{}: {found}", names(missing())))
        .why("messages that exist on one disk only are lost with it")
        .advice(advice);
    Some(finding)
}

fn names<'a>(instances: impl Iterator<Item = &'a InstanceInfo>) -> String {
    let names: Vec<&str> = instances.map(|info| info.instance.name()).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::snapshots;
    use super::*;

    #[test]
    fn a_disk_that_takes_no_writes_is_critical_and_a_slow_one_a_warning() {
        let checked = |of_a: &[&str], of_b: &[&str]| {
            let nodes = [("a", json!({"problems": of_a})), ("b", json!({"problems": of_b}))];
            check_disks(&snapshots(&nodes)).map(|finding| (finding.verdict, finding.found))
        };
        assert_eq!(checked(&["another problem"], &[]), None);
        let slow = (Verdict::Warning, "the disk of b is slow".to_owned());
        assert_eq!(checked(&[], &["its disk is slow"]), Some(slow));
        let both = (
            Verdict::Critical,
            "the disk of a hangs; the disk of b is slow".to_owned(),
        );
        assert_eq!(checked(&["its disk hangs"], &["its disk is slow"]), Some(both));
    }

    #[test]
    fn problems_are_named_with_their_instances() {
        let info = |instance: &str, fields: Value| -> InstanceInfo {
            let mut json = json!({"instance": instance, "max_payload_bytes": 1, "storage": "disk"});
            json.as_object_mut()
                .unwrap()
                .extend(fields.as_object().unwrap().clone());
            serde_json::from_value(json).unwrap()
        };
        let events = info("events", json!({"storage": "memory"}));
        let audit = |fields| info("audit", fields);
        let copied = |behind: &[&str]| audit(json!({"copies_wanted": 1, "copies_behind": behind}));
        let since = json!({"stored_since": "2026-11-22T03:00:00Z", "sync_us": 420});
        for (instances, verdict, found) in [
            (vec![events.clone()], Verdict::Ok, "all instances are kept in memory"),
            (vec![events.clone(), audit(json!({}))], Verdict::Ok, "on disk: audit"),
            (
                vec![audit(json!({})), info("alerts", since)],
                Verdict::Ok,
                "on disk: audit; alerts since 2026-11-22T03:00:00.000Z, synced in 0.4 ms",
            ),
            (
                vec![info("alerts", json!({"unknown_files": ["backup.tar"]}))],
                Verdict::Warning,
                "files that are not understood: alerts: backup.tar",
            ),
            (
                vec![info("alerts", json!({"damaged_files": ["1-1.feed"]}))],
                Verdict::Warning,
                "damaged files: alerts: 1-1.feed",
            ),
            (
                vec![audit(json!({"is_restoring": true}))],
                Verdict::Warning,
                "audit: being restored from copies",
            ),
            (
                vec![copied(&["b"])],
                Verdict::Warning,
                "audit: not copied completely to b yet",
            ),
            (
                vec![copied(&[])],
                Verdict::Warning,
                "audit: there are too few nodes for all copies",
            ),
        ] {
            assert_eq!(check(&instances).result(), (verdict, found));
        }
        for problem in ["full", "unwritable", "failed", "unreadable", "behind", "in_memory"] {
            let refused = ["audit", "security"].map(|instance| info(instance, json!({"storage_problem": problem})));
            let found = check(&[&[events.clone()][..], &refused].concat());
            let is_warning = matches!(problem, "behind" | "in_memory");
            assert_eq!(found.verdict == Verdict::Warning, is_warning, "{found:?}");
            assert!(found.found.starts_with("audit, security: "), "{found:?}");
        }
    }
}
