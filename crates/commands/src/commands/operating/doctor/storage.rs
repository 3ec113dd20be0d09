//! Checks that the files in the data directory of this host can be read.

use std::path::Path;

use bellwether_store::states::check_states;
use bellwether_store::{OsDisk, layout};

use super::finding::{Finding, Verdict};
use crate::commands::operating::store::MISPLACED;

const FILES: &str = "data_files";

/// Checks all files in a data directory except those with messages, which `bellwether store verify` reads. `None` if the
/// folder cannot be read: another check reports that.
pub(super) fn check_files(data_dir: &Path) -> Option<Finding> {
    if matches!(data_dir.try_exists(), Ok(false)) {
        let found =
            "none were checked: no node has used this directory. If yours uses another, give --config or --data-dir";
        return Some(Finding::ok(FILES, found));
    }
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
