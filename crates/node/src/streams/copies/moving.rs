//! A stream gets another home: its home hands it over, or a node takes over from one that is lost.
//!
//! The definition decides who the home is. A home that hands a stream over stores the next definition once its successor
//! has everything. A node that takes over stores it first, and then restores the stream from the copies, like a home that
//! has lost its disk: the holders that it asks answer the old home no more.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{Mesh, living};
use bellwether_message::NodeId;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_streams::{Definition, Removed, StreamId, StreamName, majority};
use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::held::CopyState;
use super::sending::{Session, changed};
use super::{CopyError, CopyQuestion, Surveyed, Update};
use crate::streams::home::{Home, on_disk};
use crate::streams::questions::{AWAY_WITHIN, Question, RETRY_AFTER};
use crate::streams::refused::Refused;
use crate::streams::stream::Stream;
use crate::streams::{MoveError, StreamError, StreamFigures};

/// Longest wait for a holder to say what it has.
const SURVEY_WITHIN: Duration = Duration::from_secs(5);
/// Shortest and longest pause before a stream is opened again, or a copy offered again to its home.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));
/// Number of streams that are restored or given up at once.
const AT_ONCE: usize = 8;

/// What a holder has for a node that restores a stream.
struct Offer {
    node: NodeId,
    surveyed: Surveyed,
    state: Update,
    removed: Removed,
}

impl Offer {
    /// Number of its last message, which may be removed.
    fn last(&self) -> u64 {
        self.surveyed.log.last.max(self.removed.through())
    }
}

impl Home {
    /// Gives a stream another home, and waits until it can be used there.
    pub(in crate::streams) async fn move_to(
        self: &Arc<Self>,
        name: &StreamName,
        to: &NodeId,
        is_lost: bool,
    ) -> Result<(), MoveError> {
        let stream = self.find(name).await?;
        if to != self.own() && !self.candidates(stream.id).contains(to) {
            return Err(MoveError::NoSuchNode { node: to.clone() });
        }
        let (asked, question) = match is_lost {
            true => (to, Question::TakeOver(stream.id)),
            false => (&stream.home, Question::HandOver(stream.id, to.clone())),
        };
        let moved: Result<Definition, Refused> = self.ask_home(asked, &question).await?;
        self.learn([moved.map_err(|refused| refused.of_move(name, asked))?]);
        let opened: Result<StreamFigures, Refused> = self.ask_home(to, &Question::FiguresOf(stream.id)).await?;
        Ok(opened.map(drop).map_err(|refused| refused.of_stream(name, to))?)
    }

    /// Hands a stream of this node over to another one. It is served until that one has nearly everything.
    pub(in crate::streams) async fn hand_over(
        self: &Arc<Self>,
        id: StreamId,
        to: NodeId,
    ) -> Result<Definition, MoveError> {
        let (this, stream) = (self.clone(), self.open_own(id).await?);
        if to == *self.own() {
            return Ok(stream.copying.definition.borrow().clone());
        }
        self.complete(async move {
            let copying = &stream.copying;
            let other = copying.successor.lock().get_or_insert(to.clone()).clone();
            if other != to {
                return Err(MoveError::Failed(format!("it is being moved to `{other}`")));
            }
            copying.wake.notify_one();
            let moved = match this.wait_for_successor(&stream, &to).await {
                // Of several callers, one goes on. The others ask again.
                Ok(()) if !stream.stop() => return Err(stream.gone().into()),
                Ok(()) => this.finish_hand_over(&stream, &to).await,
                Err(err) => {
                    *copying.successor.lock() = None;
                    copying.wake.notify_one();
                    return Err(err);
                }
            };
            // Unless it has moved, it is opened again.
            this.forget_open(&stream);
            moved.map_err(|err| MoveError::Failed(format!("`{to}` did not get its last messages: {err}")))
        })
        .await
    }

    async fn wait_for_successor(&self, stream: &Stream, to: &NodeId) -> Result<(), MoveError> {
        let mut rounds = stream.copying.targets.subscribe();
        let mut stored = stream.stored.subscribe();
        loop {
            let (is_current, away) = {
                let holders = stream.copying.holders.lock();
                (holders.is_current(to), holders.away_for(to, stream.node.uptime()))
            };
            if is_current {
                return Ok(());
            }
            let is_given_up = stream.copying.successor.lock().as_ref() != Some(to);
            if is_given_up || away.is_some_and(|away| away >= AWAY_WITHIN) {
                let why = format!(
                    "`{to}` takes no copy of it: see the log of `{}` for the reason",
                    self.own()
                );
                return Err(MoveError::Failed(why));
            }
            tokio::select! {
                _ = rounds.changed() => {}
                _ = stored.wait_for(|stored| stored.has_ended) => return Err(stream.gone().into()),
            }
        }
    }

    /// Sends the rest of a stream that is ending, and stores the definition that names its new home.
    async fn finish_hand_over(self: &Arc<Self>, stream: &Arc<Stream>, to: &NodeId) -> Result<Definition, CopyError> {
        stream.ended().await;
        let (id, term) = (stream.id, stream.copying.definition.borrow().term);
        let mut session = Session::begin(self, stream, to).await?;
        let written = loop {
            if let Some(written) = session.send_next(true, Some(term + 1)).await? {
                break written;
            }
        };
        let (node, groups) = (stream.node.clone(), self.group_states(id, term));
        let keep_as_copy = move || {
            CopyState::change(&node, id, |state| {
                (state.home_in, state.is_whole) = (Some(term), true);
                state.groups = groups.unwrap_or_default();
            })
        };
        on_disk(&*stream.node.disk, keep_as_copy).await?;
        let known = stream.copying.definition.borrow().clone();
        let mut holders = known.holders.clone();
        holders.retain(|node| node != to && stream.copying.holders.lock().has(node, written));
        holders.push(self.own().clone());
        holders.truncate(known.copies());
        let moved = known.moved(to.clone(), holders, written.last);
        match self.store(moved.clone(), None).await {
            Ok(true) => tracing::info!(stream = %moved.name, home = %to, "a stream has moved to another node"),
            Ok(false) => return Err(CopyError::failed("the stream was changed at the same time")),
            Err(err) => {
                // The disk may have the definition. Until it is certain that it has not, nothing more may be appended here.
                while !self.is_stopping() {
                    let this = self.clone();
                    match on_disk(&*stream.node.disk, move || this.store_all(Vec::new())).await {
                        Ok(()) => break,
                        Err(_) => sleep(PAUSES.0).await,
                    }
                }
                return Err(CopyError::failed(err));
            }
        }
        Ok(moved)
    }

    /// Gives the holders of a stream that has ended how far its topics and work groups have come. The node may not return.
    pub(in crate::streams) async fn send_last_progress(self: Arc<Self>, stream: Arc<Stream>) {
        let holders = stream.copying.definition.borrow().holders.clone();
        for node in &holders {
            if stream.copying.holders.lock().is_current(node)
                && let Ok(mut session) = Session::begin(&self, &stream, node).await
            {
                // Otherwise the last second is done again.
                let _ = session.send_next(true, None).await;
            }
        }
    }

    /// Makes this node the home of a stream whose home is lost. The stream is restored when it is opened.
    pub(in crate::streams) async fn take_over(self: &Arc<Self>, id: StreamId) -> Result<Definition, MoveError> {
        loop {
            // The next term replaces all changes of this one, so none may be missed: they name the holders.
            let stream = self.latest(id).await?;
            if stream.home == *self.own() {
                return Ok(stream);
            }
            if living(self.surroundings().members())
                .iter()
                .any(|(node, _)| *node == stream.home)
            {
                return Err(MoveError::HomeIsRunning { home: stream.home });
            }
            // Once the term has begun, the old home could no longer go on with what it has.
            let mut present = 0;
            for node in &stream.holders {
                let is_whole = match node == self.own() {
                    true => self.has_whole_copy(id).await,
                    false => self
                        .ask_about_copy(node, &CopyQuestion::IsWhole(id), &[])
                        .await
                        .map(|(is_whole, _)| is_whole),
                };
                present += usize::from(is_whole.unwrap_or(false));
            }
            if present < majority(stream.holders.len()) {
                return Err(too_few(&stream, present).into());
            }
            let (this, node) = (self.clone(), self.surroundings());
            // A move that was not completed may have left the files marked as those of the next home.
            let unmark = move || {
                let node = this.surroundings();
                this.holdings
                    .close(id, || CopyState::change(node, id, |state| state.home_in = None))
            };
            on_disk(&*node.disk, unmark)
                .await
                .map_err(|source| storage(&stream, source))?;
            let moved = stream.moved(self.own().clone(), stream.holders.clone(), u64::MAX);
            let stored = self.store(moved.clone(), None).await;
            if stored.map_err(|err| MoveError::Failed(err.to_string()))? {
                tracing::warn!(stream = %moved.name, lost = %stream.home, "this node takes over a stream from its lost home");
                return Ok(moved);
            }
        }
    }

    /// Makes sure that the files of a stream of this node have everything, before they are opened. Returns its definition
    /// then.
    pub(in crate::streams) async fn make_complete(self: &Arc<Self>, id: StreamId) -> Result<Definition, StreamError> {
        let stream = self.own_definition(id)?;
        let (this, known) = (self.clone(), stream.clone());
        let look = move || {
            this.holdings
                .close(id, || CopyState::is_home(this.surroundings(), &known))
        };
        let is_home = on_disk(&*self.surroundings().disk, look).await;
        let mut removed = Removed::default();
        if is_home.map_err(|source| storage(&stream, source))? {
            if stream.holders.is_empty() {
                return Ok(stream);
            }
            let own = self.offer(self.own().clone(), &stream).await;
            self.close_copy(id).await;
            let own = own.map_err(|err| storage(&stream, io::Error::other(err.to_string())))?;
            // This also tells a home that was replaced while it was away.
            let offers = self.offers(&stream).await;
            let has_more = |offer: &Offer| {
                let log = &offer.surveyed.log;
                log.last > own.surveyed.log.agreed_with(log).max(own.removed.through())
                    || !own.removed.covers(&offer.removed)
            };
            if !offers.iter().any(has_more) {
                return self.own_definition(id).and_then(|now| same_term(now, &stream));
            }
            removed = own.removed;
        }
        self.latest(id).await?;
        let stream = self.own_definition(id)?;
        if stream.holders.is_empty() {
            let (name, home) = (stream.name, stream.home);
            return Err(StreamError::Lost { name, home });
        }
        let mut offers = self.offers(&stream).await;
        if is_planted(Planted::NumbersFromOneAgain) {
            offers
                .iter_mut()
                .for_each(|offer| offer.surveyed.log = Default::default());
        }
        if offers.len() < majority(stream.holders.len()) {
            // They may have named a later home.
            self.own_definition(id)?;
            return Err(too_few(&stream, offers.len()));
        }
        let restored = self.restore(&stream, offers, removed).await;
        restored.map_err(|err| match self.own_definition(id) {
            Ok(_) => storage(
                &stream,
                io::Error::other(format!("its copies cannot be fetched: {err}")),
            ),
            Err(err) => err,
        })
    }

    /// What the holders of a stream have, as far as they answer and their copies are whole. A node that has just started
    /// waits a moment for its links.
    async fn offers(self: &Arc<Self>, stream: &Definition) -> Vec<Offer> {
        let mut asked = JoinSet::new();
        for node in stream.holders.clone() {
            let (this, stream) = (self.clone(), stream.clone());
            asked.spawn(async move {
                loop {
                    match timeout(SURVEY_WITHIN, this.offer(node.clone(), &stream)).await {
                        Ok(Ok(offer)) => return offer.surveyed.is_whole.then_some(offer),
                        Ok(Err(CopyError::Failed(_))) if this.surroundings().uptime() < AWAY_WITHIN => {
                            sleep(RETRY_AFTER).await;
                        }
                        _ => return None,
                    }
                }
            });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }

    /// Begins a session with a node, which may be this one, and asks what it has.
    async fn offer(self: &Arc<Self>, node: NodeId, stream: &Definition) -> Result<Offer, CopyError> {
        let surveyed: Surveyed = match node == *self.own() {
            true => self.begin_session(stream.clone()).await?,
            false => {
                self.ask_about_copy(&node, &CopyQuestion::Survey(stream.clone()), &[])
                    .await?
                    .0
            }
        };
        let mut state: Update = match node == *self.own() {
            true => self.state_of_copy(stream.id, surveyed.session).await?,
            false => {
                self.ask_about_copy(&node, &CopyQuestion::State(stream.id, surveyed.session), &[])
                    .await?
                    .0
            }
        };
        let mut removed = Removed::default();
        state.purges.drain(..).for_each(|purge| removed.add(purge));
        Ok(Offer {
            node,
            surveyed,
            state,
            removed,
        })
    }

    async fn close_copy(self: &Arc<Self>, id: StreamId) {
        let this = self.clone();
        on_disk(&*self.surroundings().disk, move || this.holdings.close(id, || ())).await;
    }

    /// Completes the files of this node from the longest copy, with the purges of all, and begins the next term.
    async fn restore(
        self: &Arc<Self>,
        stream: &Definition,
        mut offers: Vec<Offer>,
        mut removed: Removed,
    ) -> Result<Definition, CopyError> {
        let id = stream.id;
        offers.sort_by_key(|offer| (offer.surveyed.log.last, offer.node == *self.own()));
        let purges = offers.iter().flat_map(|offer| offer.removed.purges());
        purges.for_each(|purge| removed.add(purge));
        let progress = offers.iter().filter_map(|offer| offer.state.progress.clone());
        let progress = progress.max_by_key(|progress| progress.order());
        let last = offers.iter().map(Offer::last).max().unwrap_or_default();
        let longest = &offers
            .last()
            .ok_or_else(|| CopyError::failed("there is no copy"))?
            .surveyed
            .log;
        let is_complete = |offer: &&Offer| {
            let is_equal = offer.surveyed.log.agreed_with(longest) == offer.surveyed.log.last && offer.last() >= last;
            offer.node != *self.own() && is_equal && offer.removed.covers(&removed)
        };
        let holders = offers
            .iter()
            .filter(is_complete)
            .map(|offer| offer.node.clone())
            .collect();
        let source = offers.swap_remove(offers.len() - 1);

        let own = self.begin_session(stream.clone()).await?;
        let (first, agreed) = (source.state.first, own.log.agreed_with(&source.surveyed.log));
        // Files with removed messages are deleted, not saved in a branch.
        let is_removed = agreed < own.log.last && own.log.last <= removed.through();
        let beginning = Update {
            cut: Some(if is_removed { own.log.last } else { agreed }),
            empties: is_removed || own.log.lacks_beginning_of(&source.surveyed.log, removed.through()),
            first,
            purges: removed.purges().collect(),
            progress,
            groups: source.state.groups,
            ..Update::default()
        };
        let mut next = self.update_copy(id, own.session, beginning, Bytes::new()).await? + 1;
        while next <= source.surveyed.log.last {
            let question = CopyQuestion::Fetch(id, source.surveyed.session, next);
            let (is_end, groups) = self.ask_about_copy(&source.node, &question, &[]).await?;
            next = self.update_copy(id, own.session, Update::default(), groups).await? + 1;
            if is_end {
                break;
            }
        }
        let end = Update {
            is_whole: true,
            home_in: Some(stream.term + 1),
            ..Update::default()
        };
        self.update_copy(id, own.session, end, Bytes::new()).await?;
        self.close_copy(id).await;
        let restored = stream.moved(self.own().clone(), holders, last);
        match self.store(restored.clone(), None).await.map_err(CopyError::failed)? {
            true => {
                tracing::warn!(stream = %stream.name, from = %source.node, last, "a stream was restored from its copies")
            }
            false => return Err(CopyError::failed("the stream was changed at the same time")),
        }
        Ok(restored)
    }

    /// Makes what this node has agree with the definitions, forever: opens the streams that it has become the home of, ends
    /// those that have another one, and deletes copies that are no longer needed.
    pub(in crate::streams) async fn follow_definitions(self: Arc<Self>) {
        let mut changes = self.changed.subscribe();
        let mut members = self.surroundings().mesh.as_ref().map(Mesh::watch_members);
        let (mut pause, mut logged) = (PAUSES.0, BTreeSet::new());
        loop {
            changes.mark_unchanged();
            for stream in self.all_open().iter().filter(|stream| self.is_outdated_here(stream)) {
                self.reopen(stream);
            }
            let (mut steps, mut is_done) = (JoinSet::new(), true);
            let mut left = self.unsettled().into_iter();
            loop {
                for stream in left.by_ref().take(AT_ONCE - steps.len()) {
                    steps.spawn(self.clone().settle(stream));
                }
                let Some(step) = steps.join_next().await else { break };
                let Ok((stream, settled)) = step else { continue };
                is_done &= matches!(settled, Ok(true));
                match settled {
                    Err(err) if logged.insert(stream.id) => {
                        tracing::error!(stream = %stream.name, err = &err as &dyn std::error::Error, "cannot open a stream");
                    }
                    Err(_) => {}
                    Ok(_) => drop(logged.remove(&stream.id)),
                }
            }
            pause = tokio::select! {
                _ = changes.changed() => PAUSES.0,
                () = self.holdings.added.notified() => PAUSES.0,
                () = changed(&mut members), if !is_done => PAUSES.0,
                () = sleep(pause), if !is_done => PAUSES.1.min(pause * 2),
            };
        }
    }

    /// Ends a stream. It is opened again if this node is still its home.
    pub(super) fn reopen(self: &Arc<Self>, stream: &Arc<Stream>) {
        if stream.stop() {
            let (this, stream) = (self.clone(), stream.clone());
            self.surroundings().supervisor.spawn("end of a stream", async move {
                stream.ended().await;
                this.forget_open(&stream);
            });
        }
    }

    /// The streams of this node that are not open, and those whose files it may no longer need.
    fn unsettled(&self) -> Vec<Definition> {
        let own = self.own_streams().into_iter().filter(|id| self.opened(*id).is_none());
        let copies = self.holdings.all().into_iter().filter(|id| {
            self.with_table(|table| {
                table.definitions.by_id(*id).is_some_and(|known| {
                    known.settings.is_none() || (known.home != *self.own() && !known.holders.contains(self.own()))
                })
            })
        });
        own.chain(copies).filter_map(|id| self.by_id(id)).collect()
    }

    /// Returns whether nothing more has to be done for the stream.
    async fn settle(self: Arc<Self>, stream: Definition) -> (Definition, Result<bool, StreamError>) {
        let settled = if stream.settings.is_none() {
            self.end(&stream).await;
            Ok(true)
        } else if stream.home == *self.own() {
            match self.open(&stream).await {
                Err(StreamError::HomeAway { .. } | StreamError::Unknown { .. } | StreamError::Stopping) => Ok(false),
                opened => opened.map(|_| true),
            }
        } else {
            Ok(self.give_up_copy(stream.clone()).await.unwrap_or(false))
        };
        (stream, settled)
    }
}

fn same_term(present: Definition, before: &Definition) -> Result<Definition, StreamError> {
    match present.has_term_of(before) {
        true => Ok(present),
        false => Err(StreamError::HomeAway { home: present.home }),
    }
}

fn too_few(stream: &Definition, present: usize) -> StreamError {
    StreamError::CopiesAway {
        name: stream.name.clone(),
        holders: stream.holders.clone(),
        present,
    }
}

fn storage(stream: &Definition, source: io::Error) -> StreamError {
    let name = stream.name.clone();
    StreamError::Storage { name, source }
}
