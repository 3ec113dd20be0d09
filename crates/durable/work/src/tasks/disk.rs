//! The groups of a node on disk: their definitions, their progress, and the [dead letters](super::letters) of instances in
//! memory.
//!
//! One thread writes changes, a moment after they were made; on a disk that never blocks, a task does. Only a confirmed
//! acknowledgement on a stream with elections waits for that: jobs whose progress a crash has lost are done again.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{io, mem};

use bellwether_lock::Mutex;
use bellwether_mesh::{on_disk, on_thread};
use bellwether_message::Envelope;
use bellwether_store::states::StateFolder;
use bellwether_store::{Journal, ListedDisk};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::LOG_TARGET;
use super::group::Group;
use super::groups::{Groups, Inner};
use super::letters::StoredLetters;
use super::saved::Saved;
use crate::rules::GroupName;
use crate::rules::definitions::Definition;
use crate::rules::letters::Letters;
use crate::rules::record::Record;

/// Changes within this time are written together.
const COLLECT_FOR: Duration = Duration::from_millis(2);
/// Interval at which writes are synced, and a write that has failed is tried again.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// Numbers of messages, for the groups that have any.
type Counts = BTreeMap<GroupName, u64>;

/// The folder of a node's groups.
#[derive(Debug)]
pub(super) struct Disk {
    files: Arc<dyn bellwether_store::Disk>,
    folder: StateFolder,
    journals: Mutex<Journals>,
    /// Empty once the groups of the disk have started.
    pub(super) saved: Mutex<Saved>,
    pub(super) letters: StoredLetters,
    /// Dead letters that had no space, and that their groups have not counted yet.
    dropped_letters: Mutex<Counts>,
    /// The jobs that an earlier release has lost in a crash.
    pub(super) lost: Counts,
    /// Whether something has changed that is not written.
    has_changes: AtomicBool,
    /// Groups that have changed, each listed once until it is written.
    changed: Mutex<Vec<GroupName>>,
    /// Whether a definition has changed: groups may be new or gone.
    checks_all: AtomicBool,
    stops: AtomicBool,
    /// Started with the first change.
    thread: Mutex<Option<JoinHandle<()>>>,
    /// Wakes the task that writes in place of the thread.
    wake: Notify,
    /// Has the definitions. Known from the first change on.
    groups: OnceLock<Weak<Inner>>,
}

#[derive(Debug)]
struct Journals {
    /// `None` as long as they cannot be read: also if a later version has written them, whose files must not be
    /// touched.
    definitions: Option<Journal>,
    /// The groups that a restart would find, each with the number of the change by which it has begun.
    defined: BTreeMap<GroupName, u64>,
    states: BTreeMap<GroupName, Journal>,
    has_failed: bool,
    /// Whether something was written since the last sync.
    needs_sync: bool,
}

impl Journals {
    /// Records that these definitions are on disk, the latest last.
    fn on_defined(&mut self, definitions: &[Definition]) {
        for Definition {
            name,
            settings,
            started,
            ..
        } in definitions
        {
            match settings {
                Some(_) => self.defined.insert(name.clone(), started.change),
                None => self.defined.remove(name),
            };
        }
    }
}

impl Disk {
    /// Reads the definitions in a folder, if there is one.
    pub(super) fn open(files: Arc<dyn bellwether_store::Disk>, folder: StateFolder) -> (Self, Vec<Definition>) {
        let files: Arc<dyn bellwether_store::Disk> = Arc::new(ListedDisk::new(files));
        let (journal, definitions) = match open_definitions(&files, &folder) {
            Ok((journal, definitions)) => (Some(journal), definitions),
            Err(err) => {
                tracing::error!(target: LOG_TARGET, folder = %folder.path.display(), %err, "cannot read the work groups: those of other nodes are used, and nothing is stored until they can be read");
                (None, Vec::new())
            }
        };
        let waiting = StateFolder::waiting(&folder.path);
        let (mut saved, lost) = Saved::open(&files, &waiting);
        saved.is_needed = journal.is_none();
        let this = Self {
            saved: Mutex::new(saved),
            letters: StoredLetters::open(files.clone(), waiting),
            dropped_letters: Mutex::default(),
            lost,
            files,
            folder,
            journals: Mutex::new(Journals {
                definitions: journal,
                defined: BTreeMap::new(),
                states: BTreeMap::new(),
                has_failed: false,
                needs_sync: false,
            }),
            has_changes: AtomicBool::new(false),
            changed: Mutex::default(),
            checks_all: AtomicBool::new(false),
            stops: AtomicBool::new(false),
            thread: Mutex::default(),
            wake: Notify::new(),
            groups: OnceLock::new(),
        };
        this.journals.lock().on_defined(&definitions);
        (this, definitions)
    }

    /// Reads the state of a group.
    pub(super) fn read_state(&self, name: &GroupName) -> Vec<Record> {
        match self.open_state(name) {
            Ok((journal, records)) => {
                self.journals.lock().states.insert(name.clone(), journal);
                records
            }
            Err(err) => {
                tracing::error!(target: LOG_TARGET, group = %name, %err, "cannot read what is done of a work group: its messages are worked on again");
                Vec::new()
            }
        }
    }

    /// Makes the thread write the definitions, and the changes of all groups.
    pub(super) fn raise(&self, groups: &Groups) {
        self.groups.get_or_init(|| Arc::downgrade(&groups.0));
        self.checks_all.store(true, Ordering::Release);
        self.has_changes.store(true, Ordering::Release);
        if !self.may_block() {
            return self.wake.notify_one();
        }
        let mut thread = self.thread.lock();
        match &*thread {
            Some(thread) => thread.thread().unpark(),
            None => {
                let groups = groups.clone();
                let run = move || groups.disk().run(&groups);
                match thread::Builder::new().name("work groups".to_owned()).spawn(run) {
                    Ok(started) => *thread = Some(started),
                    Err(err) => tracing::error!(target: LOG_TARGET, %err, "cannot store work groups"),
                }
            }
        }
    }

    /// Makes the thread write the changes of a group that is on disk.
    pub(super) fn on_change(&self, group: &GroupName) {
        self.changed.lock().push(group.clone());
        self.set(&self.has_changes);
    }

    /// Changes the dead letters, and makes the thread write them.
    pub(super) fn change_letters(&self, change: impl FnOnce(&mut Letters)) {
        change(&mut self.letters.lock());
        self.set(&self.has_changes);
    }

    pub(super) fn add_letters(&self, added: impl Iterator<Item = Envelope>) {
        self.change_letters(|letters| {
            for group in added.flat_map(|letter| letters.add(letter)) {
                *self.dropped_letters.lock().entry(group).or_default() += 1;
            }
        });
    }

    /// Waits until all dead letters so far survive a power failure.
    pub(super) async fn store_letters(self: &Arc<Self>) -> io::Result<()> {
        let this = self.clone();
        on_disk(&*self.files, move || this.letters.store()).await
    }

    /// Waits until the progress of a group in a term of its stream survives a power failure. Returns whether it does.
    pub(super) async fn store_state(self: &Arc<Self>, group: &Arc<Group>, term: u64) -> bool {
        let (this, group) = (self.clone(), group.clone());
        on_disk(&*self.files, move || {
            let journals = &mut *this.journals.lock();
            let is_present = || {
                let state = group.lock();
                state.term == Some(term) && state.is_on_disk && !state.is_deleted
            };
            if !is_present() || this.stops.load(Ordering::Acquire) {
                return false;
            }
            let written = this.write_state(journals, &group);
            let stored = written.and_then(|()| journals.states.get_mut(&group.name).map_or(Ok(()), Journal::sync));
            if let Err(err) = &stored
                && !mem::replace(&mut journals.has_failed, true)
            {
                tracing::error!(target: LOG_TARGET, group = %group.name, %err, "cannot store a work group: its acknowledgements are not confirmed");
                this.set(&this.has_changes);
            }
            stored.is_ok() && is_present()
        })
        .await
    }

    /// Sets a flag, and wakes the thread for it.
    fn set(&self, flag: &AtomicBool) {
        if !flag.swap(true, Ordering::AcqRel) {
            self.wake.notify_one();
            let thread = self.thread.lock();
            thread.iter().for_each(|thread| thread.thread().unpark());
        }
    }

    /// Whether a thread has to write. Otherwise [`run_as_task`](Self::run_as_task) does.
    pub(super) fn may_block(&self) -> bool {
        self.files.may_block()
    }

    fn run(&self, groups: &Groups) {
        let mut synced_at = Instant::now();
        loop {
            let stops = self.stops.load(Ordering::Acquire);
            let pause = self.step(groups, &mut synced_at, stops);
            if stops {
                return;
            }
            thread::park_timeout(pause);
            // Wait a moment for more changes, to write them together.
            thread::park_timeout(COLLECT_FOR);
        }
    }

    /// Writes changes for as long as the node runs, on a disk that never blocks.
    pub(super) async fn run_as_task(&self, groups: &Groups) {
        let mut synced_at = Instant::now();
        loop {
            let pause = self.step(groups, &mut synced_at, false);
            // Whether the pause is over or the task was woken does not matter: `step` checks what there is to do.
            let _ = timeout(pause, self.wake.notified()).await;
            sleep(COLLECT_FOR).await;
        }
    }

    /// Writes the changes, and syncs them if that is due. Returns the longest pause before the next step.
    fn step(&self, groups: &Groups, synced_at: &mut Instant, is_last: bool) -> Duration {
        let mut journals = self.journals.lock();
        if self.has_changes.swap(false, Ordering::AcqRel) || journals.has_failed {
            self.write(&mut journals, groups);
        }
        if journals.needs_sync && (is_last || synced_at.elapsed() >= SYNC_INTERVAL) {
            self.sync(&mut journals);
            *synced_at = Instant::now();
        }
        match journals.needs_sync || journals.has_failed {
            true => SYNC_INTERVAL,
            false => Duration::MAX,
        }
    }

    fn write_letters(&self, groups: &Groups) -> io::Result<()> {
        let dropped = mem::take(&mut *self.dropped_letters.lock());
        for (name, letters) in dropped {
            tracing::debug!(target: LOG_TARGET, group = %name, letters, "the oldest dead letters are deleted: this node keeps too many");
            if let Ok(group) = groups.get(&name) {
                group.lock().dispatcher.add_deleted(letters);
            }
        }
        self.letters.store()
    }

    fn write(&self, journals: &mut Journals, groups: &Groups) {
        journals.needs_sync = true;
        // Before the definitions are written: a group that is deleted after that needs another check.
        let checks_all = self.checks_all.swap(false, Ordering::AcqRel) || journals.has_failed;
        let mut written = self.write_definitions(journals, groups);
        written = written.and(self.write_letters(groups));
        let changed = mem::take(&mut *self.changed.lock());
        let checks_all = checks_all || self.checks_all.load(Ordering::Acquire);
        let listed = match checks_all {
            true => groups.all(),
            false => changed.iter().filter_map(|name| groups.get(name).ok()).collect(),
        };
        // A file that cannot be written must not keep the others from being written.
        if checks_all {
            let names: BTreeSet<&GroupName> = {
                let on_disk = listed.iter().filter(|group| group.lock().keeps_file());
                on_disk.map(|group| &group.name).collect()
            };
            // A deleted group keeps its progress until the deletion is stored, or a restart would repeat all its jobs.
            let awaits_deletion = |name: &GroupName| journals.defined.contains_key(name) && groups.get(name).is_err();
            let is_unused = |name: &GroupName, _: &mut Journal| !names.contains(name) && !awaits_deletion(name);
            for (_, journal) in journals.states.extract_if(.., is_unused) {
                written = written.and(journal.delete());
            }
        }
        for group in &listed {
            written = written.and(self.write_state(journals, group));
        }
        let had_failed = mem::replace(&mut journals.has_failed, written.is_err());
        match written {
            Err(err) if !had_failed => {
                tracing::error!(target: LOG_TARGET, folder = %self.folder.path.display(), %err, "cannot store work groups: after a restart, messages may be worked on again");
            }
            Ok(()) if had_failed => tracing::info!(target: LOG_TARGET, "work groups are stored again"),
            _ => {}
        }
    }

    fn write_definitions(&self, journals: &mut Journals, groups: &Groups) -> io::Result<()> {
        let changed = groups.take_unstored();
        let journal = match &mut journals.definitions {
            Some(journal) => journal,
            None => {
                let (journal, unread) = open_definitions(&self.files, &self.folder)?;
                if !unread.is_empty() {
                    // The file could not be read at the start, so this node does not have the definitions in it. The
                    // first write would replace them.
                    return Err(io::Error::other("the earlier ones can be read again: restart the node"));
                }
                journals.definitions.insert(journal)
            }
        };
        let encode = |definition: &Definition| serde_json::to_vec(definition).ok();
        if journal.wants_rewrite() {
            let all: Vec<Definition> = groups.definitions().all().cloned().collect();
            journal.rewrite(all.iter().filter_map(encode))?;
            journals.defined.clear();
            journals.on_defined(&all);
        } else if !changed.is_empty() {
            journal.store(changed.iter().filter_map(encode))?;
            journals.on_defined(&changed);
        }
        Ok(())
    }

    fn write_state(&self, journals: &mut Journals, group: &Group) -> io::Result<()> {
        let mut state = group.lock();
        state.is_listed = false;
        if !state.is_on_disk || !(state.dispatcher.has_changes() || journals.has_failed) {
            return Ok(());
        }
        drop(state);
        let journal = self.journal_of(journals, &group.name)?;
        let changes = group.lock().dispatcher.take_changes();
        if let Some(changes) = changes.filter(|_| !journal.wants_rewrite()) {
            return journal.append(changes.iter().map(Record::encode));
        }
        // The changes are taken, so nothing may be appended until the whole state is written.
        journal.want_rewrite();
        let all = group.all_records();
        if let Some(Record::Begin(change, _)) = all.first() {
            self.store_beginning(journals, &group.name, *change)?;
        }
        // One damaged record could otherwise have all finished messages worked on again, so all are there twice.
        let twice = all.iter().chain(&all).map(Record::encode);
        self.journal_of(journals, &group.name)?.rewrite(twice)
    }

    /// Stores the definitions, if the disk has a group only as it was before it began again by this change. A restart with
    /// that definition would discard the new progress, and repeat all jobs.
    fn store_beginning(&self, journals: &mut Journals, name: &GroupName, change: u64) -> io::Result<()> {
        let is_outdated = journals.defined.get(name).is_some_and(|stored| *stored != change);
        match self.groups.get().filter(|_| is_outdated).and_then(Weak::upgrade) {
            Some(groups) => self.write_definitions(journals, &Groups(groups)),
            None => Ok(()),
        }
    }

    fn journal_of<'a>(&self, journals: &'a mut Journals, name: &GroupName) -> io::Result<&'a mut Journal> {
        Ok(match journals.states.entry(name.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.open_state(name)?.0),
        })
    }

    fn open_state(&self, name: &GroupName) -> io::Result<(Journal, Vec<Record>)> {
        let folder = StateFolder::progress(&self.folder.path);
        Journal::open(self.files.clone(), folder, name.as_str(), Record::decode)
    }

    fn sync(&self, journals: &mut Journals) {
        journals.needs_sync = false;
        let Journals {
            definitions, states, ..
        } = &mut *journals;
        let synced = definitions
            .iter_mut()
            .chain(states.values_mut())
            .try_for_each(Journal::sync);
        if let Err(err) = synced {
            tracing::error!(target: LOG_TARGET, folder = %self.folder.path.display(), %err, "cannot store work groups: after a restart, messages may be worked on again");
            journals.has_failed = true;
        }
    }

    /// Writes the rest, and ends the thread.
    pub(super) async fn close(&self, groups: &Groups) {
        if self.stops.swap(true, Ordering::AcqRel) {
            return;
        }
        let thread = self.thread.lock().take();
        let groups = groups.clone();
        let is_in_use = thread.is_some();
        let closing = move || match thread {
            Some(thread) => {
                thread.thread().unpark();
                // A panic was printed when it happened.
                let _ = thread.join();
            }
            None => drop(groups.disk().step(&groups, &mut Instant::now(), true)),
        };
        match self.may_block() {
            true if is_in_use => on_thread(closing).await,
            _ => closing(),
        }
    }
}

/// Opens the journal with the definitions of all groups. The folder beside it has a journal for each group.
fn open_definitions(
    files: &Arc<dyn bellwether_store::Disk>,
    folder: &StateFolder,
) -> io::Result<(Journal, Vec<Definition>)> {
    let read = |record: &[u8]| serde_json::from_slice(record).ok();
    Journal::open_if_there(files.clone(), folder.clone(), "definitions", read)
}
