//! What releases up to 0.9.0 have stored for the groups of instances in memory: the messages that waited at a clean stop, and
//! the numbers of those that a crash has cost. A node moves the messages into spools when it starts, and deletes the files.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bellwether_message::{Envelope, Instance, Place};
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, Journal};
use serde::Deserialize;

use super::LOG_TARGET;
use crate::rules::GroupName;
use crate::rules::packed::unpack;

/// Name of the journal with the numbers.
const TALLY: &str = "tally";

/// A record of the numbers, as JSON. The last one counts.
#[derive(Debug, Deserialize)]
struct Tally {
    waiting: BTreeMap<GroupName, u64>,
}

/// The files of an earlier release that were read.
#[derive(Debug, Default)]
pub(super) struct Saved {
    messages: BTreeMap<Instance, Vec<Envelope>>,
    journals: Vec<Journal>,
    /// Whether some messages could not be moved, so that the files have to stay.
    pub(super) is_needed: bool,
}

impl Saved {
    /// Reads the messages. Also returns the numbers of the lost jobs, whose file it deletes.
    pub(super) fn open(disk: &Arc<dyn Disk>, folder: &StateFolder) -> (Self, BTreeMap<GroupName, u64>) {
        let mut this = Self::default();
        for instance in Instance::ALL {
            match Journal::open_if_there(disk.clone(), folder.clone(), instance.name(), unpack) {
                Ok((_, records)) if records.is_empty() => {}
                Ok((journal, records)) => {
                    let mut messages: Vec<Envelope> = records.into_iter().flatten().collect();
                    messages.sort_by_key(Place::of);
                    messages.dedup_by_key(|message| Place::of(message));
                    this.messages.insert(instance, messages);
                    this.journals.push(journal);
                }
                // A file is in the way of the groups' folder. `Disk::open` has logged that for the definitions.
                Err(err) if err.kind() == io::ErrorKind::NotADirectory => {}
                Err(err) => {
                    tracing::error!(target: LOG_TARGET, folder = %folder.path.display(), %instance, %err, "cannot read the messages that waited for work groups at the last stop: they stay where they are");
                }
            }
        }
        (this, take_tally(disk, folder).unwrap_or_default())
    }

    /// The messages of an instance, in their order.
    pub(super) fn of(&self, instance: Instance) -> &[Envelope] {
        self.messages.get(&instance).map_or(&[], Vec::as_slice)
    }

    /// Deletes the files, unless they are still needed.
    pub(super) fn delete(self) {
        for journal in self.journals.into_iter().filter(|_| !self.is_needed) {
            if let Err(err) = journal.delete() {
                tracing::warn!(target: LOG_TARGET, %err, "cannot delete the messages of the last stop, which are in spools now");
            }
        }
    }
}

fn take_tally(disk: &Arc<dyn Disk>, folder: &StateFolder) -> Option<BTreeMap<GroupName, u64>> {
    let understand = |record: &[u8]| serde_json::from_slice::<Tally>(record).ok();
    let (journal, mut records) = Journal::open_if_there(disk.clone(), folder.clone(), TALLY, understand).ok()?;
    let last = records.pop()?;
    // If it stays, the loss is reported twice.
    let _ = journal.delete();
    Some(last.waiting)
}
