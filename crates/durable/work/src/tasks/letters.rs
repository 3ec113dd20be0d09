//! The [dead letters](Letters) of instances in memory with their journal, and the questions of other nodes about dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{Lane, Mesh, Raw, Subject};
use bellwether_message::{Envelope, Epoch, NodeId, Place};
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, Journal};

use super::LOG_TARGET;
use super::groups::Groups;
use crate::rules::GroupName;
use crate::rules::letters::{LetterChange, Letters};
use crate::rules::packed::{pack, unpack};

/// Name of the journal.
const NAME: &str = "dead";
/// Asks for up to a number of the newest letters of a work group. They are answered [packed](pack).
const LETTERS: Subject<(GroupName, usize), Raw> =
    Subject::new("dead_letters", Lane::Bulk).within(Duration::from_secs(5));
/// Asks which of a node's dead letters of a work group were sent again. The answer has the epoch and the seq of each.
const SENT_AGAIN: Subject<GroupName, Vec<(Epoch, u64)>> =
    Subject::new("dead_letters_sent_again", Lane::Bulk).within(Duration::from_secs(5));

/// The dead letters of a node, with their journal.
#[derive(Debug)]
pub(super) struct StoredLetters {
    disk: Arc<dyn Disk>,
    folder: StateFolder,
    letters: Mutex<Letters>,
    /// `None` while there is none, or it cannot be read. Locked while it is written, and before the letters.
    journal: Mutex<Option<Journal>>,
}

impl StoredLetters {
    pub(super) fn open(disk: Arc<dyn Disk>, folder: StateFolder) -> Self {
        let mut this = Self {
            disk,
            folder,
            letters: Mutex::default(),
            journal: Mutex::default(),
        };
        match this.read() {
            Ok((journal, records)) => {
                (this.journal, this.letters) = (Mutex::new(Some(journal)), Mutex::new(Letters::restore(records)));
            }
            // A file is in the way of the groups' folder. `Disk::open` has logged that for the definitions.
            Err(err) if err.kind() == io::ErrorKind::NotADirectory => {}
            Err(err) => {
                tracing::error!(target: LOG_TARGET, folder = %this.folder.path.display(), %err, "cannot read the dead letters: they stay where they are");
            }
        }
        this
    }

    fn read(&self) -> io::Result<(Journal, Vec<LetterChange>)> {
        Journal::open_if_there(self.disk.clone(), self.folder.clone(), NAME, LetterChange::decode)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Letters> {
        self.letters.lock()
    }

    /// Writes and syncs all changes so far. Blocks.
    pub(super) fn store(&self) -> io::Result<()> {
        let mut journal = self.journal.lock();
        if !self.lock().has_changes() {
            return Ok(());
        }
        let mut open = match journal.take() {
            Some(journal) => journal,
            None => match self.read()? {
                (journal, unread) if unread.is_empty() => journal,
                _ => {
                    return Err(io::Error::other(
                        "earlier dead letters can be read again: restart the node",
                    ));
                }
            },
        };
        let (changes, are_all) = {
            let mut letters = self.lock();
            if open.wants_rewrite() || letters.is_empty() {
                letters.want_all();
            }
            letters.take_changes()
        };
        if are_all {
            open.want_rewrite();
        }
        let stored = open.store(changes.iter().map(LetterChange::encode));
        if stored.is_ok() && are_all && changes.is_empty() {
            return open.delete();
        }
        *journal = Some(open);
        stored.inspect_err(|_| self.lock().want_all())
    }
}

impl Groups {
    /// Answers the questions of other nodes.
    pub(super) fn answer_about_letters(&self, mesh: &Mesh) {
        self.answer_with(mesh, &LETTERS, |this, (name, last)| async move {
            let mut answer = Vec::new();
            pack(&this.own_letters(&name, last), &mut answer);
            Some(Raw(answer))
        });
        self.answer_with(mesh, &SENT_AGAIN, |this, name| async move {
            let places = this.own_sent_again(&name)?.into_iter();
            Some(places.map(|place| (place.epoch, place.seq)).collect())
        });
    }

    /// The newest letters of this node, the oldest first.
    fn own_letters(&self, name: &GroupName, last: usize) -> Vec<Envelope> {
        let mut letters: Vec<Envelope> = self.disk().letters.lock().newest(name).take(last).cloned().collect();
        letters.reverse();
        letters
    }

    /// The dead letters of a group that the nodes keep for instances in memory: up to `last` of each node. The flag is
    /// false if a node is away, or has not answered in time.
    pub async fn kept_dead_letters(&self, name: &GroupName, last: usize) -> (Vec<Envelope>, bool) {
        let mut letters = self.own_letters(name, last);
        let Some(origins) = self.origins() else {
            return (letters, true);
        };
        let asked = origins
            .mesh
            .ask_all(&LETTERS, origins.mesh.others(), &(name.clone(), last));
        let (answers, missing) = asked.all().await;
        let mut is_complete = missing.is_empty();
        for Raw(packed) in answers.into_values() {
            let theirs = unpack(&packed);
            is_complete &= theirs.is_some();
            letters.extend(theirs.into_iter().flatten());
        }
        (letters, is_complete)
    }

    /// The places of the newest dead letters of a group that were sent again, by the node that has published them. A node
    /// that has not answered is missing.
    pub async fn dead_letters_sent_again(&self, name: &GroupName) -> BTreeMap<NodeId, BTreeSet<Place>> {
        let mut by_node = BTreeMap::new();
        if let Some(origins) = self.origins() {
            let (answers, _) = origins
                .mesh
                .ask_all(&SENT_AGAIN, origins.mesh.others(), name)
                .all()
                .await;
            for (node, places) in answers {
                by_node.insert(
                    node,
                    places.into_iter().map(|(epoch, seq)| Place { epoch, seq }).collect(),
                );
            }
        }
        if let Some(own) = self.own_sent_again(name) {
            by_node.insert(self.broker().source().node.clone(), own);
        }
        by_node
    }

    /// The places of this node's newest dead letters that were sent again. `None` if it does not know the group.
    fn own_sent_again(&self, name: &GroupName) -> Option<BTreeSet<Place>> {
        let group = self.get(name).ok()?;
        let places = group.lock().dispatcher.sent_again().collect();
        Some(places)
    }
}
