//! How `lock` tells an enclosing `run` whether the job has run: by lines in a temporary file, which a variable names.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

/// Variables that begin with `BELLWETHER_` are settings.
pub(crate) const VARIABLE: &str = "LOCK_NOTES_OF_BELLWETHER";

/// What one `lock` has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Note {
    /// It has not taken the lock, which is held or out of reach.
    NotRun { has_failed: bool },
    /// The node refuses the lock, as for lack of a right. That counts as a failed run of this host.
    Refused,
    /// It runs the command, and other hosts do so in their turn.
    Ran,
    /// It runs the command in place of other hosts.
    RanForAll { lock: String, revision: u64 },
}

impl Note {
    /// Tells the enclosing `run`, if there is one. One that is not told takes the job for a run of its own host.
    pub(crate) fn write(&self) {
        let file = std::env::var_os(VARIABLE).and_then(|path| OpenOptions::new().append(true).open(path).ok());
        if let Some((mut file, line)) = file.zip(serde_json::to_string(self).ok()) {
            let _ = file.write_all(format!("{line}\n").as_bytes());
        }
    }
}

/// The file for the notes about one job.
pub(crate) struct Notes(Option<NamedTempFile>);

impl Notes {
    /// A job also runs on a full disk.
    pub(crate) fn new() -> Self {
        Self(NamedTempFile::with_prefix("bellwether-run-").ok())
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        self.0.as_ref().map(NamedTempFile::path)
    }

    /// What a job with this exit code counts as.
    pub(crate) fn verdict(self, code: u8) -> Note {
        let text = self.path().and_then(|path| fs::read_to_string(path).ok());
        let lines = text.iter().flat_map(|text| text.lines());
        verdict(
            &Vec::from_iter(lines.filter_map(|line| serde_json::from_str(line).ok())),
            code,
        )
    }
}

/// A script with several locks, or one that fails by itself after a skip, is its own host's job.
fn verdict(notes: &[Note], code: u8) -> Note {
    match notes {
        [Note::NotRun { has_failed: false }] if code != 0 => Note::Ran,
        [Note::Refused, ..] => Note::Refused,
        [only] => only.clone(),
        _ => Note::Ran,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_lock_decides_and_it_hides_no_failure_of_its_script() {
        let [skipped, unreached] = [false, true].map(|has_failed| Note::NotRun { has_failed });
        for (notes, code, expected) in [
            (vec![], 1, Note::Ran),
            (vec![skipped.clone()], 0, skipped.clone()),
            (vec![skipped.clone()], 2, Note::Ran),
            (vec![unreached.clone()], 1, unreached.clone()),
            (vec![Note::Refused, unreached.clone()], 1, Note::Refused),
            (vec![skipped.clone(), unreached.clone()], 1, Note::Ran),
        ] {
            assert_eq!(verdict(&notes, code), expected, "{notes:?}");
        }
    }
}
