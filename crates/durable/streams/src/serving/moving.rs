//! A stream gets another home: its home hands it over, or a node takes over from one that is lost.
//!
//! The definition decides who the home is. A home that hands a stream over stores the next definition once its successor
//! has everything. A node that takes over stores it first, and then [restores](super::restoring) the stream from the
//! copies, like a home that has lost its disk: the holders that it asks answer the old home no more.
//!
//! With several voters, a move is an [election](crate::elections) in which the home asks its successor to stand.

use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{Feature, living, on_disk};
use bellwether_message::{Instance, NodeId};
use bellwether_store::DiskTrouble;
use tokio::time::{sleep, timeout};

use super::Serving;
use super::restoring::too_few;
use crate::copies::{CopyError, CopyState, IsWhole, Keep, Session, Stand, ask_about_copy, storage};
use crate::log::Stream;
use crate::questions::ELECTED_WITHIN;
use crate::requests::{MoveError, StreamError};
use crate::rules::election::FIRST_TERM;
use crate::rules::replication::{Event, Succession};
use crate::rules::{Definition, StreamId, majority};

/// Pause before the definitions are written again after an error.
const WRITE_AGAIN_AFTER: Duration = Duration::from_millis(250);

impl Serving {
    /// Hands a stream of this node over to another one. If the disk here fails or hangs, a voter is
    /// [asked to take the stream](super::giving_way), and the caller has to ask that new home. A stream without voters is
    /// not touched then, so that it can still be read.
    pub(crate) async fn hand_over(self: &Arc<Self>, id: StreamId, to: NodeId) -> Result<Definition, MoveError> {
        let (known, mut health) = (self.directory.own_definition(id)?, self.node.health.changes());
        let is_broken =
            |trouble: &Option<DiskTrouble>| matches!(trouble, Some(DiskTrouble::Hangs | DiskTrouble::Fails(_)));
        let trouble = tokio::select! {
            biased;
            Some(trouble) = async { health.wait_for(is_broken).await.ok()?.clone() } => trouble,
            moved = self.hand_over_in_order(id, to) => return moved,
        };
        let home = &known.home;
        if !known.has_elections() {
            return Err(MoveError::Failed(format!(
                "without failover, a move has to write at `{home}`, whose disk {trouble}. Repair that disk, or save the stream \
                 with `bellwether backup`"
            )));
        }
        match timeout(ELECTED_WITHIN, self.directory.elected_instead(id, home)).await {
            Ok(()) => Err(self.directory.gone(id, &known.name).into()),
            Err(_) => Err(MoveError::Failed(format!(
                "no other voter takes it, and the disk of `{home}` {trouble}"
            ))),
        }
    }

    /// The stream is served until the successor has nearly everything.
    async fn hand_over_in_order(self: &Arc<Self>, id: StreamId, to: NodeId) -> Result<Definition, MoveError> {
        let (this, stream) = (self.clone(), self.open_own(id).await?);
        if to == *self.node.own() {
            return Ok(stream.copying.definition.borrow().clone());
        }
        let known = stream.copying.definition.borrow().clone();
        let may_vote = self.node.has_role(&to, Feature::StreamVotes) == Some(true);
        if known.has_elections() && known.voter(&to).is_none() && !may_vote {
            let why = format!("`{to}` may not vote: turn its `stream_votes` on, or lower `copies` to 1 first");
            return Err(MoveError::Failed(why));
        }
        self.node
            .complete(async move {
                let copying = &stream.copying;
                copying.on(Event::Successor(to.clone()));
                if let Some(other) =
                    copying.with_rule(|rule, _| rule.successor().filter(|other| **other != to).cloned())
                {
                    return Err(MoveError::Failed(format!("it is being moved to `{other}`")));
                }
                let moved = match this.wait_for_successor(&stream, &to).await {
                    // Of several callers, only the one that stops the stream goes on. The others have to ask again.
                    Ok(()) if !stream.stop() => return Err(stream.gone().into()),
                    Ok(()) if copying.definition.borrow().has_elections() => {
                        let elected = this.have_elected(&stream, &to).await;
                        return elected.map_err(|err| MoveError::Failed(format!("`{to}` was not elected: {err}")));
                    }
                    Ok(()) => this.finish_hand_over(&stream, &to).await,
                    Err(err) => {
                        copying.on(Event::NoSuccessor);
                        return Err(err);
                    }
                };
                // If the hand-over has failed, this node is still the home and opens the stream again.
                this.forget_open(&stream);
                moved.map_err(|err| MoveError::Failed(format!("`{to}` did not get its last messages: {err}")))
            })
            .await
    }

    async fn wait_for_successor(&self, stream: &Stream, to: &NodeId) -> Result<(), MoveError> {
        let mut events = stream.copying.events.subscribe();
        let mut stored = stream.stored.subscribe();
        loop {
            match stream.copying.with_rule(|rule, now| rule.succession(to, now)) {
                Succession::CatchingUp => {}
                Succession::Ready => return Ok(()),
                Succession::Failed if stream.copying.confirmed.borrow().lacks_majority => {
                    return Err(StreamError::from(stream.too_few_copies(false)).into());
                }
                Succession::Failed if self.node.impairments.cannot_write(to) => {
                    let why = format!("`{to}` takes no copy of it: its disk fails, or has no room for appends");
                    return Err(MoveError::Failed(why));
                }
                Succession::Failed => {
                    let own = self.node.own();
                    let why = format!("`{to}` takes no copy of it: see the log of `{own}` for the reason");
                    return Err(MoveError::Failed(why));
                }
            }
            tokio::select! {
                _ = events.changed() => {}
                _ = stored.wait_for(|stored| stored.has_ended) => return Err(stream.gone().into()),
            }
        }
    }

    /// Sends the rest of a stream that is ending, and stores the definition that names its new home.
    async fn finish_hand_over(self: &Arc<Self>, stream: &Arc<Stream>, to: &NodeId) -> Result<Definition, CopyError> {
        stream.ended().await;
        let (id, term) = (stream.id, stream.copying.definition.borrow().term);
        if stream.copying.definition.borrow().has_elections() {
            return Err(CopyError::failed("the stream has got its voters at the same time"));
        }
        let mut session = Session::begin(&self.senders, stream, to).await?;
        let written = loop {
            if let Some(written) = session.send_next(true, Some(term + 1)).await? {
                break written;
            }
        };
        // It may be gone before it learns that it is the home.
        if self.node.placement(id).going.contains_key(to) {
            return Err(CopyError::failed("it is about to stop or retire, or cannot write"));
        }
        let (node, groups) = (stream.node.clone(), self.groups.states(id, term));
        let keep_as_copy = move || {
            CopyState::change(&node, id, |state| {
                (state.home_in, state.is_whole) = (Some(term), true);
                state.groups = groups.unwrap_or_default();
            })
        };
        on_disk(&*stream.node.disk, keep_as_copy).await?;
        let moved = stream.copying.with_rule(|rule, _| rule.handed_over(to, written));
        match self.directory.store(moved.clone()).await {
            Ok(true) => tracing::info!(stream = %moved.name, home = %to, "a stream has moved to another node"),
            Ok(false) => return Err(CopyError::failed("the stream was changed at the same time")),
            Err(err) => {
                // The new definition may be on disk in spite of the error, and would move the stream after a restart.
                // So nothing more may be appended here until the file is written again without it.
                while !self.directory.is_stopping() {
                    let this = self.clone();
                    match on_disk(&*stream.node.disk, move || this.directory.store_all(Vec::new())).await {
                        Ok(()) => break,
                        Err(_) => sleep(WRITE_AGAIN_AFTER).await,
                    }
                }
                return Err(CopyError::failed(err));
            }
        }
        if self.node.broker.refuses_publishes_in(Instance::System) {
            self.have_published(&moved).await;
        }
        Ok(moved)
    }

    /// A node that stops publishes nothing, so only its own disk would know the new home. It gives the definition to that
    /// home, and if the home fails or stops, too, to another node that stays.
    async fn have_published(&self, moved: &Definition) {
        let staying = || {
            let prospects = self.node.placement(moved.id).prospects.into_iter();
            prospects.map(|prospect| prospect.node)
        };
        let others = staying().filter(|node| *node != moved.home);
        for node in [moved.home.clone()].into_iter().chain(others) {
            let kept = ask_about_copy(&self.directory, &node, Keep(Box::new(moved.clone())), &[]).await;
            if kept.is_ok() && staying().any(|other| other == node) {
                return;
            }
        }
    }

    /// Lets `to` stand for election, for a stream that is ending here. If it loses, this node stands again.
    async fn have_elected(self: &Arc<Self>, stream: &Arc<Stream>, to: &NodeId) -> Result<Definition, CopyError> {
        stream.ended().await;
        self.elections.give_way(stream.id, to, self.node.uptime());
        self.forget_open(stream);
        let known = self
            .directory
            .present_definition(stream.id)
            .map_err(CopyError::failed)?;
        let elected = ask_about_copy(&self.directory, to, Stand(Box::new(known)), &[]).await;
        let (elected, _) = elected.inspect_err(|_| self.elections.stop_giving_way(stream.id, to))?;
        self.directory.learn([Definition::clone(&elected)]);
        tracing::info!(stream = %elected.name, home = %to, "a stream has moved to another node");
        Ok(*elected)
    }

    /// Ends a stream whose holders may all vote. It is opened again in the first term with voters, and adds them then.
    pub(super) async fn begin_elections(self: Arc<Self>, stream: Arc<Stream>) {
        if !stream.stop() {
            return;
        }
        stream.ended().await;
        let (this, known) = (self.clone(), stream.copying.definition.borrow().clone());
        let (name, groups) = (known.name.clone(), self.groups.states(known.id, known.term));
        let begun = on_disk(&*self.node.disk, move || {
            // If the node crashes after marking the files and before storing the definition, their terms differ, and
            // the stream is restored from its copies.
            let marked = CopyState::change(&this.node, known.id, |state| {
                (state.home_in, state.is_whole) = (Some(FIRST_TERM), true);
                state.groups.extend(groups.into_iter().flatten());
            });
            marked.map_err(|source| storage(&known, source))?;
            this.directory
                .store_now(known.changed(known.settings.clone()).in_term(FIRST_TERM))
        });
        match begun.await {
            Ok(true) => tracing::info!(stream = %name, "the home of a stream is elected from now on"),
            Ok(false) => {}
            Err(err) => tracing::warn!(stream = %name, %err, "a stream cannot get its voters: this is tried again"),
        }
        self.forget_open(&stream);
    }

    /// Gives the holders of a stream that has ended how far its topics and work groups have come. The node may not return.
    pub(super) async fn send_last_progress(self: Arc<Self>, stream: Arc<Stream>) {
        for node in &stream.copying.current_holders() {
            if let Ok(mut session) = Session::begin(&self.senders, &stream, node).await {
                // If this fails, a new home only repeats what the bridge and the work groups did in the last second.
                let _ = session.send_next(true, None).await;
            }
        }
    }

    /// Makes this node the home of a stream whose home is lost. The stream is restored when it is opened. Does nothing if
    /// it has elections.
    pub(crate) async fn take_over(self: &Arc<Self>, id: StreamId) -> Result<Definition, MoveError> {
        loop {
            // The next term replaces every definition of the present term, so it has to start from the latest one,
            // which names the present holders.
            let stream = self.directory.latest(id).await?;
            if stream.home == *self.node.own() || stream.has_elections() {
                return Ok(stream);
            }
            if living(self.node.members()).iter().any(|(node, _)| *node == stream.home) {
                return Err(MoveError::HomeIsRunning { home: stream.home });
            }
            // The term is begun only if enough whole copies answer for a restore. Once it has begun, the old home can
            // no longer return and go on with its own files.
            let mut present = 0;
            for node in &stream.holders {
                let is_whole = match node == self.node.own() {
                    true => self.copies.has_whole_copy(id).await,
                    false if !stream.voters.is_empty() => {
                        self.elections.poll(node, &stream).await.map(|polled| polled.is_whole)
                    }
                    false => ask_about_copy(&self.directory, node, IsWhole(id), &[])
                        .await
                        .map(|(is_whole, _)| is_whole),
                };
                present += usize::from(is_whole.unwrap_or(false));
            }
            if present < majority(stream.holders.len()) {
                return Err(too_few(&stream, present).into());
            }
            let (this, node) = (self.clone(), &self.node);
            // A move that was not completed may have left the files marked as those of the next home.
            let unmark = move || {
                let node = &this.node;
                this.copies
                    .close(id, || CopyState::change(node, id, |state| state.home_in = None))
            };
            on_disk(&*node.disk, unmark)
                .await
                .map_err(|source| storage(&stream, source))?;
            let moved = stream.moved(self.node.own().clone(), stream.holders.clone(), u64::MAX);
            let stored = self.directory.store(moved.clone()).await;
            if stored.map_err(|err| MoveError::Failed(err.to_string()))? {
                tracing::warn!(stream = %moved.name, lost = %stream.home, "this node takes over a stream from its lost home");
                return Ok(moved);
            }
        }
    }
}
