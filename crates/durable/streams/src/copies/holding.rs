//! A node that keeps copies of streams: what it does for their homes, and how it gets rid of a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{BoxFuture, on_disk};
use bellwether_problems::Kind;
use bellwether_store::states::StateFolder;
use bellwether_store::{Journal, StreamLog, StreamScan};
use bytes::Bytes;
use tokio::sync::Notify;

use super::files::{CopyFiles, CopyState, has_folder};
use super::fills::Fills;
use super::mending::Mending;
use super::{Compare, CopyError, CopyUpdate, OwnStreams, Surveyed, ask_about_copy};
use crate::context::{NodeContext, new_copy, new_id, random};
use crate::directory::Directory;
use crate::log::{Claim, Claims, Stream, TOPICS, is_stub};
use crate::requests::{GroupStates, StreamError};
use crate::rules::candidate::Polled;
use crate::rules::election::Standing;
use crate::rules::{Definition, LogOutline, Removed, StreamId, ToldClocks};

/// Pause between two attempts to mend damaged copies.
const MENDED_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The streams of which a node has files that it has not opened as their home.
#[derive(Debug)]
pub struct Copies {
    pub(super) node: Arc<NodeContext>,
    pub(super) directory: Arc<Directory>,
    own_streams: Weak<dyn OwnStreams>,
    /// An entry stays until its stream is deleted, so that there is one lock for its files.
    slots: Mutex<BTreeMap<StreamId, Arc<Mutex<Slot>>>>,
    with_files: Mutex<BTreeSet<StreamId>>,
    /// The last term for which this node has received each stream as its next home. Never on disk, where a backup would keep it.
    received_for: Mutex<BTreeMap<StreamId, u64>>,
    /// The abandoned streams whose logs are being saved, or could not be saved. No session begins with their files.
    pub(super) saving: Mutex<BTreeSet<StreamId>>,
    pub(crate) claims: Arc<Claims>,
    pub(crate) fills: Mutex<Fills>,
    /// Notified when there are files of one more stream.
    pub(crate) added: Notify,
    /// When damaged copies may be mended again. `None` while that is done.
    mend_at: Mutex<Option<Duration>>,
}

/// What the keeper has found of the copies that are open.
#[derive(Debug, Default)]
pub(crate) struct Tidied {
    /// Size of the files of each one, in bytes.
    pub(crate) bytes: Vec<(StreamId, u64)>,
    pub(crate) has_open_files: bool,
    pub(crate) damaged: Vec<StreamId>,
}

/// Locked by a thread that may wait for the disk.
#[derive(Debug, Default)]
struct Slot {
    /// `None` before the first use, and after an error.
    files: Option<CopyFiles>,
    /// The present session, and the definition with which it has begun.
    session: Option<(u64, Definition)>,
    /// Whether messages are being saved that the home does not have. No session begins meanwhile.
    is_branching: bool,
}

impl Copies {
    /// Looks of which streams there are files.
    pub(crate) fn open(directory: &Arc<Directory>, own_streams: Weak<dyn OwnStreams>) -> Self {
        let node = directory.node.clone();
        let folders = node.disk.list_folders(&node.folder).unwrap_or_default();
        Self {
            node,
            directory: directory.clone(),
            own_streams,
            slots: Mutex::default(),
            with_files: Mutex::new(folders.iter().filter_map(|name| name.parse().ok()).collect()),
            received_for: Mutex::default(),
            saving: Mutex::default(),
            claims: Arc::default(),
            fills: Mutex::default(),
            added: Notify::new(),
            mend_at: Mutex::new(Some(Duration::ZERO)),
        }
    }

    /// Notes that there are files of a stream.
    pub(crate) fn add(&self, id: StreamId) {
        if self.with_files.lock().insert(id) {
            self.added.notify_one();
        }
    }

    pub(crate) fn all(&self) -> Vec<StreamId> {
        self.with_files.lock().iter().copied().collect()
    }

    /// Closes the files of a copy, and ends its session. Runs `then` before anything can open them again. May block.
    pub(crate) fn close<T>(&self, id: StreamId, then: impl FnOnce() -> T) -> T {
        let slot = self.slot(id);
        let mut slot = slot.lock();
        (slot.files, slot.session) = (None, None);
        then()
    }

    /// Gives the files of a stream to its home, which is this node. Also returns the id of their copy, if the stream has
    /// voters. Fails if this node has voted in a later term.
    pub(crate) async fn begin_serving(self: &Arc<Self>, stream: &Definition) -> Result<(Claim, u64), StreamError> {
        let (this, known) = (self.clone(), stream.clone());
        let begin = move || {
            let (id, term) = (known.id, known.term);
            this.close(id, || {
                let standing = match (known.has_elections(), known.voters.is_empty()) {
                    (true, _) => CopyState::read(&this.node, id)?.1.unwrap_or_default().standing,
                    (false, true) => Standing::default(),
                    (false, false) => CopyState::change(&this.node, id, |state| {
                        let copy = Some(state.standing.copy).filter(|copy| *copy != 0);
                        (state.standing.copy, state.standing.copied_in) = (copy.unwrap_or_else(|| new_copy(id)), term);
                        (state.home_in, state.is_whole) = (Some(term), true);
                        state.standing
                    })?,
                };
                let may_serve = !known.has_elections() || (standing.promised, standing.copied_in) == (term, term);
                Ok(may_serve.then(|| (this.claims.claim(id), standing.copy)))
            })
        };
        let begun = on_disk(&*self.node.disk, begin).await;
        let begun = begun.map_err(|source| storage(stream, source))?;
        begun.ok_or_else(|| self.directory.gone(stream.id, &stream.name))
    }

    /// The stream that has its files open at this node, if one has. It is not there yet while they are opened.
    pub(crate) fn served(&self, id: StreamId) -> Option<Weak<Stream>> {
        self.claims.get(id)
    }

    /// Whether this node has received all of a stream since its start, to be its home in the present term.
    pub(crate) fn has_received(&self, stream: &Definition) -> bool {
        self.received_for.lock().get(&stream.id) == Some(&stream.term)
    }

    /// Forgets a deleted stream.
    pub(crate) fn forget(&self, id: StreamId) {
        self.slots.lock().remove(&id);
        self.with_files.lock().remove(&id);
        self.received_for.lock().remove(&id);
        self.node.told_clocks.lock().remove(&id);
    }

    fn slot(&self, id: StreamId) -> Arc<Mutex<Slot>> {
        self.slots.lock().entry(id).or_default().clone()
    }

    /// The log of a copy that is open. May block.
    pub(crate) fn open_log(&self, id: StreamId) -> Option<(StreamLog, LogOutline)> {
        let slot = self.slots.lock().get(&id)?.clone();
        slot.lock().files.as_ref().map(|files| (files.log(), files.outline()))
    }

    /// Closes the files of idle copies. May block.
    pub(crate) fn tidy(&self) -> Tidied {
        let (slots, mut tidied) = (self.slots.lock().clone(), Tidied::default());
        for (id, slot) in slots {
            if let Some(files) = &mut slot.lock().files {
                let log = files.log();
                tidied.bytes.push((id, log.bytes()));
                tidied.has_open_files |= files.rest();
                let is_damaged = !files.removed.others_among(log.damaged()).is_empty();
                tidied.damaged.extend(is_damaged.then_some(id));
            }
        }
        tidied
    }

    /// Begins to mend copies that are damaged. Returns when to look again, at the latest.
    pub(crate) fn mend_if_due(self: &Arc<Self>, damaged: Vec<StreamId>) -> Option<Duration> {
        let mut mend_at = self.mend_at.lock();
        if damaged.is_empty() || mend_at.take_if(|at| *at <= self.node.uptime()).is_none() {
            return mend_at.filter(|_| !damaged.is_empty());
        }
        let this = self.clone();
        self.node.supervisor.spawn("damage in copies", async move {
            for id in damaged {
                this.mend(id).await;
            }
            *this.mend_at.lock() = Some(this.node.uptime() + MENDED_AGAIN_AFTER);
            this.node.wake_keeper();
        });
        None
    }

    async fn mend(self: &Arc<Self>, id: StreamId) -> Option<bool> {
        let (slot, stream) = (self.slot(id), self.directory.by_id(id)?);
        let mut sources = [vec![stream.home], stream.holders].concat();
        sources.retain(|node| node != self.node.own());
        let open = slot.clone();
        let found = on_disk(&*self.node.disk, move || {
            let slot = open.lock();
            let files = slot.files.as_ref()?;
            let mending = Mending {
                id,
                name: stream.name,
                log: files.log(),
                outline: files.outline(),
                removed: files.removed.clone(),
            };
            Some((mending, slot.session.as_ref()?.0))
        });
        let (mending, session) = found.await?;
        let seal = move || {
            let slot = &mut *slot.lock();
            // A later session may have cut the copy.
            let is_same = slot.session.as_ref().is_some_and(|(present, _)| *present == session);
            let files = slot.files.as_mut().filter(|_| is_same);
            files.ok_or(io::ErrorKind::Interrupted)?.seal()
        };
        Some(mending.fetch_from(&self.directory, &sources, seal).await)
    }

    /// Answers the home of a stream that begins a session.
    pub(crate) async fn on_survey(self: &Arc<Self>, stream: Definition) -> Result<Surveyed, CopyError> {
        if let Some(own_streams) = self.own_streams.upgrade() {
            own_streams.start_keeper();
        }
        self.accept_definition(&stream).await?;
        let own = self.node.own().clone();
        self.begin_session_if(stream, move |files, stream, _| match files.standing() {
            standing if standing.may_follow(&own, stream) => Ok(()),
            standing => Err(CopyError::Promised(standing.promised)),
        })
        .await
    }

    /// Stores a definition, also that of a deleted stream. Any other comes from a home that stops, and is published for it.
    pub(crate) async fn keep_definition(self: &Arc<Self>, stream: Definition) -> Result<(), CopyError> {
        self.directory.learn([stream.clone()]);
        if stream.settings.is_some() {
            self.directory.publish(stream.clone());
        }
        let this = self.clone();
        Ok(on_disk(&*self.node.disk, move || this.directory.store_all(vec![stream])).await?)
    }

    /// What this node has of a stream. Changes nothing, and ends no session.
    pub(crate) async fn look_at(self: &Arc<Self>, id: StreamId) -> Result<Polled, CopyError> {
        let this = self.clone();
        on_disk(&*self.node.disk, move || {
            // The answer also tells whether there is room, by the last look at the disk.
            this.node.space.make_room();
            let slot = this.slot(id);
            let mut slot = slot.lock();
            let serves = this.served(id).is_some();
            if !serves && slot.files.is_none() && has_folder(&this.node, id)? {
                slot.files = Some(CopyFiles::open(&this.node, id)?);
            }
            let polled = slot.files.as_ref().map(|files| Polled {
                standing: files.standing(),
                last: files.end(),
                lost_through: files.lost_through(),
                is_whole: files.is_whole(),
                ..Polled::default()
            });
            Ok(Polled {
                serves,
                ..polled.unwrap_or_default()
            })
        })
        .await
    }

    /// Stores a definition of the home. From then on, also after a restart, no earlier home gets an answer.
    async fn accept_definition(self: &Arc<Self>, stream: &Definition) -> Result<(), CopyError> {
        self.directory.learn([stream.clone()]);
        let known = self.present_term(stream)?;
        let this = self.clone();
        on_disk(&*self.node.disk, move || this.directory.store_all(vec![known])).await?;
        Ok(())
    }

    /// The definition that this node knows, if it is of the same term.
    fn present_term(&self, stream: &Definition) -> Result<Definition, CopyError> {
        let known = self
            .directory
            .by_id(stream.id)
            .ok_or_else(|| CopyError::failed("unknown stream"))?;
        match known.has_term_of(stream) && known.settings.is_some() {
            true => Ok(known),
            false => Err(CopyError::Outdated(Box::new(known))),
        }
    }

    /// Begins a session with the copy on this node, for the home in `stream`.
    pub(crate) async fn begin_session(self: &Arc<Self>, stream: Definition) -> Result<Surveyed, CopyError> {
        self.begin_session_if(stream, |_, _, _| Ok(())).await
    }

    /// Begins a session unless `admit` fails, which gets the copy, `stream`, and the definition that this node knows.
    pub(crate) async fn begin_session_if(
        self: &Arc<Self>,
        stream: Definition,
        admit: impl FnOnce(&mut CopyFiles, &Definition, &Definition) -> Result<(), CopyError> + Send + 'static,
    ) -> Result<Surveyed, CopyError> {
        let this = self.clone();
        on_disk(&*self.node.disk, move || {
            let slot = this.slot(stream.id);
            let mut slot = slot.lock();
            let known = this.present_term(&stream)?;
            let is_open = || {
                this.own_streams
                    .upgrade()
                    .is_some_and(|own| own.has_files_open(stream.id))
            };
            // While this node opens the stream as its home, it may be restoring the files, so another home gets no
            // session. That is not needed with elections: a candidate uses its files only within a session.
            let is_restored = stream.home != *this.node.own() && !stream.has_elections() && is_open();
            if slot.is_branching || this.is_saving(stream.id) || is_restored || this.served(stream.id).is_some() {
                return Err(CopyError::failed(
                    "the node is still busy with its own files of the stream",
                ));
            }
            this.add(stream.id);
            let mut files = match slot.files.take() {
                Some(files) => files,
                None => {
                    this.node.space.make_room();
                    CopyFiles::open(&this.node, stream.id)?
                }
            };
            match admit(&mut files, &stream, &known) {
                Ok(()) => {}
                // The disk may have failed, so `files` is dropped, and the next session opens the files again.
                Err(err @ CopyError::Failed(_)) => {
                    slot.session = None;
                    return Err(err);
                }
                Err(err) => {
                    slot.files = Some(files);
                    return Err(err);
                }
            }
            let surveyed = Surveyed {
                standing: files.standing(),
                session: random(stream.id.0),
                log: files.outline(),
                is_whole: files.is_whole(),
                rewritten: files.rewritten(),
                lost_through: files.lost_through(),
            };
            (slot.files, slot.session) = (Some(files), Some((surveyed.session, stream)));
            Ok(surveyed)
        })
        .await
    }

    /// Uses the copy of a stream on a thread that may wait for the disk, unless the session is over. An error ends it.
    pub(crate) async fn in_session<T: Send + 'static>(
        self: &Arc<Self>,
        (id, session): (StreamId, u64),
        work: impl FnOnce(&mut CopyFiles, &mut bool, &Definition) -> io::Result<T> + Send + 'static,
    ) -> Result<T, CopyError> {
        let this = self.clone();
        on_disk(&*self.node.disk, move || {
            let slot = this.slot(id);
            let slot = &mut *slot.lock();
            let begun = slot.session.as_ref().filter(|(present, _)| *present == session);
            let Some(((_, stream), files)) = begun.zip(slot.files.as_mut()) else {
                return Err(CopyError::failed("the session is over"));
            };
            let done = work(files, &mut slot.is_branching, &this.present_term(stream)?);
            Ok(done.inspect_err(|_| (slot.files, slot.session) = (None, None))?)
        })
        .await
    }

    /// Changes the copy of a stream. Messages that it loses by that are saved first. Returns its last number.
    pub(crate) async fn update_copy(
        self: &Arc<Self>,
        id: StreamId,
        session: u64,
        mut update: CopyUpdate,
        batches: Bytes,
    ) -> Result<u64, CopyError> {
        // Noted before the disk is waited for, and kept only if the update is accepted.
        let readings = std::mem::take(&mut update.clocks);
        let clocks = (!readings.is_empty()).then(|| ToldClocks::new(readings, self.node.uptime()));
        if let Some(stream) = update.definition.take() {
            self.accept_definition(&stream).await?;
        }
        if let Some(last) = update.cut {
            self.branch_after(id, session, last).await?;
        }
        let (is_whole, home_in, own) = (update.is_whole, update.home_in, self.node.own().clone());
        let applied = self.in_session((id, session), move |files, _, stream| {
            // The session may have begun with a definition in which this node was no voter, so that its vote did not matter.
            if update.copied_in.is_some() && !files.standing().may_follow(&own, stream) {
                return Ok(Err(CopyError::Promised(files.standing().promised)));
            }
            let (max_bytes, before) = (
                stream.settings.as_ref().and_then(|settings| settings.max_bytes),
                files.last(),
            );
            files.apply(update, batches, max_bytes)?;
            Ok(Ok((files.last(), files.last() > before, files.standing().copy)))
        });
        let (last, has_grown, copy) = applied.await??;
        if let Some(clocks) = clocks {
            self.node.told_clocks.lock().insert(id, clocks);
        }
        if let Some(term) = home_in {
            self.received_for.lock().insert(id, term);
        }
        self.fills
            .lock()
            .on_update(id, is_whole.then_some(copy), has_grown, self.node.uptime());
        Ok(last)
    }

    pub(crate) async fn has_whole_copy(&self, id: StreamId) -> Result<bool, CopyError> {
        let node = self.node.clone();
        Ok(on_disk(&*self.node.disk, move || CopyState::is_whole(&node, id)).await?)
    }

    pub(crate) async fn state_of_copy(self: &Arc<Self>, id: StreamId, session: u64) -> Result<CopyUpdate, CopyError> {
        self.in_session((id, session), |files, _, _| Ok(files.state())).await
    }

    pub(crate) async fn read_copy(
        self: &Arc<Self>,
        id: StreamId,
        session: u64,
        from: u64,
    ) -> Result<(bool, Vec<u8>), CopyError> {
        self.in_session((id, session), move |files, _, _| files.read(from))
            .await
    }

    /// The progress of the work groups of a stream, as it came from the previous home. May block.
    pub fn copied_groups(&self, id: StreamId) -> GroupStates {
        match CopyState::read(&self.node, id) {
            Ok((_, state)) => state.unwrap_or_default().groups,
            Err(err) => {
                tracing::error!(%err, "cannot read what the work groups of a stream have done: its messages are worked on again");
                GroupStates::new()
            }
        }
    }

    /// Deletes the copy of a stream that does not list this node, unless its home is filling it. Returns whether it is gone.
    pub(crate) async fn give_up_copy(self: &Arc<Self>, stream: Definition) -> Result<bool, CopyError> {
        let (id, home) = (stream.id, stream.home.clone());
        let compare = |log| Compare(id, self.node.own().clone(), log);
        // The home is first asked without a session: beginning one would end the session in which the home may be
        // filling this copy.
        let ((_, is_needed), _) = ask_about_copy(&self.directory, &home, compare(Default::default()), &[]).await?;
        if is_needed {
            return Ok(false);
        }
        let Surveyed { session, log, .. } = self.begin_session(stream).await?;
        let ((agreed, is_needed), _) = ask_about_copy(&self.directory, &home, compare(log), &[]).await?;
        if is_needed {
            return Ok(false);
        }
        self.branch_after(id, session, agreed).await?;
        self.in_session((id, session), |files, _, _| files.empty()).await?;
        let this = self.clone();
        on_disk(&*self.node.disk, move || {
            let slot = this.slot(id);
            let mut slot = slot.lock();
            // If the session is no longer the one begun above, the home has begun to fill the copy again.
            let is_unused = slot.session.take_if(|(present, _)| *present == session).is_some();
            if is_unused {
                slot.files = None;
                this.remove_files(id)?;
                this.with_files.lock().remove(&id);
            }
            Ok(is_unused)
        })
        .await
    }

    /// Saves the messages of a copy after the number `last` in a stream of their own, and removes them from the copy.
    async fn branch_after(self: &Arc<Self>, id: StreamId, session: u64, last: u64) -> Result<(), CopyError> {
        let this = self.clone();
        let branching = async move {
            let found = this.in_session((id, session), move |files, is_branching, stream| {
                if files.last() > last && !*is_branching && files.is_from_before_deletion(stream) {
                    tracing::info!(stream = %stream.name, "a copy has missed the deletion of a stream that was restored since: its later messages are dropped");
                    files.cut(last)?;
                }
                if files.last() > last && !*is_branching && files.is_unanswered_after(last, stream)? {
                    let messages = files.last() - last;
                    tracing::info!(stream = %stream.name, messages, "messages that were never answered are dropped after an election");
                    files.cut(last)?;
                }
                let has_more = files.last() > last;
                let begins = has_more && !std::mem::replace(is_branching, true);
                Ok(begins.then(|| (stream.clone(), files.log(), files.removed.clone())))
            });
            let Some((stream, log, removed)) = found.await? else {
                return Ok(());
            };
            let saved = this.clone().save_branch(stream, (log, removed), last).await;
            let slot = this.slot(id);
            on_disk(&*this.node.disk, move || {
                let slot = &mut *slot.lock();
                slot.is_branching = false;
                saved.map_err(|err| CopyError::failed(bellwether_text::with_causes(&err)))?;
                let cut = slot.files.as_mut().map_or(Ok(()), |files| files.cut(last));
                Ok(cut.inspect_err(|_| (slot.files, slot.session) = (None, None))?)
            })
            .await
        };
        // Runs to its end even if the caller goes away. If the messages were saved but not cut off the copy, the next
        // session would save them again.
        let completed = self.node.complete(async { Ok::<_, StreamError>(branching.await) });
        completed.await.map_err(CopyError::failed)?
    }

    /// Boxed, because it opens a stream, and may be called while another one is opened.
    pub(super) fn save_branch(
        self: Arc<Self>,
        stream: Definition,
        (log, removed): (StreamLog, Arc<Removed>),
        last: u64,
    ) -> BoxFuture<'static, Result<(), StreamError>> {
        Box::pin(async move {
            let (mut scan, mut branch, mut saved) = (StreamScan::new(log, last + 1), None, 0);
            loop {
                let part;
                (scan, part) = on_disk(&*self.node.disk, move || {
                    let part = scan.next_part();
                    (scan, part)
                })
                .await;
                let name = stream.name.clone();
                let Some(part) = part.map_err(|source| StreamError::Storage { name, source })? else {
                    break;
                };
                let mut messages: Vec<_> = part.messages.into_iter().map(|(message, _)| message).collect();
                messages.retain(|message| !is_stub(message) && !removed.has(message.topic(), message.seq()));
                if messages.is_empty() {
                    continue;
                }
                let own_streams = self.own_streams.upgrade().ok_or(StreamError::Stopping)?;
                let branch = match &branch {
                    Some(branch) => branch,
                    None => {
                        let created = self.create_branch(&stream).await?;
                        branch.insert(own_streams.clone().open_branch(created).await?)
                    }
                };
                if !own_streams.add_to_branch(branch, &messages).await {
                    return Err(branch.gone());
                }
                saved += messages.len();
            }
            if let Some(branch) = branch {
                let (name, branch) = (&stream.name, branch.name());
                tracing::error!(stream = %name, %branch, messages = saved, "the mesh has gone on without messages that this node has: they are in a stream of their own");
                let message = match stream.settings {
                    Some(_) => format!(
                        "{saved} messages of the stream {name} that its new home lacked are in {branch}; their senders may have appended them again"
                    ),
                    None => format!(
                        "the stream {name} was deleted at a node that did not reach its home: {saved} messages are saved in {branch}"
                    ),
                };
                self.node.host().on_event(branch.problem(Kind::StreamBranched, message));
            }
            Ok(())
        })
    }

    async fn create_branch(self: &Arc<Self>, stream: &Definition) -> Result<Definition, StreamError> {
        let refused = |words: String| StreamError::Refused {
            home: self.node.own().clone(),
            words,
        };
        let name = self
            .directory
            .with_table(|table| table.definitions.free_name(&stream.name, self.node.own()));
        let (name, settings) = name
            .zip(stream.settings_of_branch())
            .ok_or_else(|| self.directory.gone(stream.id, &stream.name))?;
        let (id, now) = (new_id(&name), self.node.broker.timestamp());
        let branch = Definition {
            is_branch: true,
            ..Definition::new(name, id, self.node.own().clone(), now).changed(Some(settings))
        };
        match self.directory.store(branch.clone()).await {
            Ok(true) => Ok(branch),
            Ok(false) => Err(refused(format!("`{}` was created at the same time", branch.name))),
            Err(err) => Err(refused(err.to_string())),
        }
    }

    /// Notes that the files of a stream are those of its home in a term. May block.
    pub(crate) fn mark_as_home(&self, id: StreamId, term: u64) -> io::Result<()> {
        CopyState::change(&self.node, id, |state| {
            (state.home_in, state.is_whole) = (Some(term), true);
        })
    }

    /// Deletes the files of a stream, if there are any. Its folder goes last: it shows that something is left.
    pub(crate) fn remove_files(&self, id: StreamId) -> io::Result<()> {
        for states in StateFolder::of_streams(&self.node.folder) {
            let (journal, _) = Journal::open_if_there(self.node.disk.clone(), states, &id.to_string(), |_| Some(()))?;
            journal.delete()?;
        }
        self.node.receipt_of(id)?.delete()?;
        let folder = self.node.folder_of(id);
        self.node.remove_folder(&folder.join(TOPICS))?;
        self.node.remove_folder(&folder)
    }
}

pub(crate) fn storage(stream: &Definition, source: io::Error) -> StreamError {
    let name = stream.name.clone();
    StreamError::Storage { name, source }
}
