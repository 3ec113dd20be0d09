//! Creates, changes, deletes and moves streams, wherever their home is.

use std::sync::Arc;

use bellwether_mesh::BoxFuture;
use bellwether_message::NodeId;
use tokio::time::{Instant, sleep};

use super::Router;
use crate::context::new_id;
use crate::questions::{
    AWAY_WITHIN, AcceptLoss, Asks, Create, Delete, Deleted, FiguresOf, HandOver, OrRefused, Question, RETRY_AFTER,
    Refused, Set, SetAnswer, TakeOver, Wanted,
};
use crate::requests::{MoveError, SetOutcome, SetStreamError, StreamError};
use crate::rules::advice::Doubt;
use crate::rules::{Bucket, Definition, StreamId, StreamName};

/// What an operator says of the home from which a stream is moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Former {
    Runs,
    IsLost,
    /// So are the copies that would be needed. Messages may be lost.
    IsLostWithCopies,
}

/// Where a request wants a new stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewHome {
    /// A user has named this node. Only then is a stream created before the node has joined.
    Named,
    /// At this node, unless it is ephemeral, is about to go, cannot write, or reaches the voters only through carriers.
    Here,
    /// Like `Here`, but a node that may not vote prefers one that may.
    Voter,
}

impl Router {
    /// Creates a stream, or changes its settings.
    pub(crate) async fn set(
        self: &Arc<Self>,
        name: &StreamName,
        mut wanted: Wanted,
        new_home: NewHome,
    ) -> Result<SetOutcome, SetStreamError> {
        let (mut began, mut has_asked) = (Instant::now(), false);
        let patience = || match self.directory.find_by_name(name) {
            Some((id, _)) => self.directory.patience(id),
            None => AWAY_WITHIN,
        };
        loop {
            let known = self.directory.with_table(|table| {
                table.check_running()?;
                table.definitions.check(name, &wanted.settings)?;
                Ok::<_, SetStreamError>(table.definitions.get(name).map(|known| known.home.clone()))
            })?;
            let (home, is_known) = match known {
                Some(home) => (home, true),
                None => {
                    // The members are asked once before the stream is created: it may exist although this node does not
                    // know it, for example if this node is its home and has lost its disk.
                    if !std::mem::replace(&mut has_asked, true) {
                        let found = self.directory.find(name).await;
                        began = Instant::now();
                        match found {
                            Ok(_) => continue,
                            Err(StreamError::Unknown { .. }) => {}
                            Err(StreamError::NotJoined { .. }) if new_home == NewHome::Named => {}
                            Err(err) => return Err(err.into()),
                        }
                    }
                    if new_home != NewHome::Named && self.node.running().len() > 1 {
                        self.node.check_disk().await;
                    }
                    if let Some(home) = self.other_home(new_id(name), new_home) {
                        let question = |wanted| Create(name.clone(), wanted);
                        match self.set_at(&home, name, wanted.clone(), question).await {
                            // The node has gone meanwhile. The next turn chooses another one.
                            Err(SetStreamError::Stream(StreamError::HomeAway { .. }))
                                if began.elapsed() < 2 * AWAY_WITHIN =>
                            {
                                continue;
                            }
                            set => return set,
                        }
                    }
                    self.node.check_lasting()?;
                    self.continue_revisions(name, &mut wanted).await;
                    let id = new_id(name);
                    match self.directory.reserve(name, id).await {
                        None => return self.serving.set_here(name, Some(id), wanted).await,
                        // The asked node may not know yet that the stream of that home is deleted.
                        Some(home) if !self.node.running().contains(&home) && began.elapsed() < AWAY_WITHIN => {
                            sleep(RETRY_AFTER).await;
                            continue;
                        }
                        Some(home) => (home, false),
                    }
                }
            };
            let set = match home == *self.node.own() {
                true => self.serving.set_here(name, None, wanted.clone()).await,
                false => {
                    let question = |wanted| Set(name.clone(), wanted, is_known);
                    self.set_at(&home, name, wanted.clone(), question).await
                }
            };
            match set {
                // The home is about to create the stream, has deleted it, or hands it over.
                Err(SetStreamError::Stream(StreamError::Unknown { .. } | StreamError::HomeAway { .. }))
                    if began.elapsed() < patience() =>
                {
                    sleep(RETRY_AFTER).await;
                }
                set => return set,
            }
        }
    }

    /// The node that is to keep a new stream in place of this one, if there is one.
    fn other_home(&self, id: StreamId, new_home: NewHome) -> Option<NodeId> {
        let placement = self.node.placement(id);
        if new_home != NewHome::Named
            && let Some(home) = placement.better_home(self.node.own())
        {
            return Some(home.clone());
        }
        let goes = placement.going.contains_key(self.node.own());
        let prefers_voter = goes || (new_home == NewHome::Voter && !placement.home_may_vote);
        let mut prospects = placement.prospects.iter().filter(|_| new_home != NewHome::Named);
        let voter = prospects.clone().find(|prospect| prefers_voter && prospect.may_vote);
        Some(voter.or_else(|| prospects.find(|_| goes))?.node.clone())
    }

    /// Lets a new bucket begin above the revisions of deleted ones with its name, so that none of their ETags matches.
    /// NATS clients expect theirs to begin with 1.
    async fn continue_revisions(self: &Arc<Self>, name: &StreamName, wanted: &mut Wanted) {
        let settings = &mut wanted.settings;
        if settings.extra.is_some() || Bucket::of(name, settings).is_none() {
            return;
        }
        // A node that has joined after the deletion may not know of it.
        let asked = self.node.ask_others(Deleted(name.clone()));
        let others = asked.all().await.0.into_values().flatten();
        let own = self.directory.with_table(|table| table.definitions.deleted(name));
        let now = self.node.broker.timestamp();
        settings.additions.begins_after = Bucket::begins_after(others.chain(own), now);
    }

    /// Has another node create or change a stream.
    pub(crate) async fn set_at<Q: Asks<Question, Answer = OrRefused<SetAnswer>>>(
        self: &Arc<Self>,
        node: &NodeId,
        name: &StreamName,
        wanted: Wanted,
        question: impl FnOnce(Wanted) -> Q,
    ) -> Result<SetOutcome, SetStreamError> {
        let sent = wanted.settings.clone();
        let set = self.ask_home(node, question(wanted)).await?;
        let SetAnswer(is_new, definition, before) = set.map_err(|refused| refused.of_set(name, node))?;
        let settings = definition.as_ref().and_then(|stream| stream.settings.clone());
        self.directory.learn(definition);
        Ok(SetOutcome {
            is_new,
            before,
            settings: settings.unwrap_or(sent),
        })
    }

    /// Deletes a stream, at its home. If nobody reaches the home, the stream is [abandoned](crate::Abandoned). Returns whether
    /// there was one.
    pub(crate) fn delete<'a>(self: &'a Arc<Self>, name: &'a StreamName) -> BoxFuture<'a, Result<bool, StreamError>> {
        Box::pin(async move {
            let stream = match self.directory.find(name).await {
                Err(StreamError::Unknown { .. }) => return Ok(false),
                found => found?,
            };
            let is_gone = !self.node.members().iter().any(|member| member.node == stream.home);
            // Without a majority, no home will be elected.
            let has_no_home =
                || !self.node.running().contains(&stream.home) && self.node.check_voters(&stream).is_err();
            if (is_gone || (stream.has_elections() && has_no_home())) && stream.home != *self.node.own() {
                if matches!(
                    self.node.doubt_about(std::slice::from_ref(&stream.home)),
                    Some(Doubt::NoLink(..) | Doubt::OneWay(_))
                ) {
                    return Err(self.directory.away(stream.id, stream.home));
                }
                return self.serving.delete_here(stream.id, true).await;
            }
            let deleted = self.ask_home(&stream.home, Delete(stream.id)).await?;
            let deleted = deleted.map_err(|refused| refused.of_stream(name, &stream.home))?;
            let was_there = deleted.is_some();
            self.directory.learn(deleted);
            Ok(was_there)
        })
    }

    /// Gives a stream another home, and waits until it can be used there.
    pub(crate) fn move_to<'a>(
        self: &'a Arc<Self>,
        name: &'a StreamName,
        to: &'a NodeId,
        former: Former,
    ) -> BoxFuture<'a, Result<(), MoveError>> {
        Box::pin(async move {
            let stream = self.directory.find(name).await?;
            if to == self.node.own() {
                self.node.check_lasting()?;
            } else if !self.node.can_be_home(to) {
                return Err(MoveError::NoSuchNode { node: to.clone() });
            }
            let (asked, moved) = match former {
                Former::IsLostWithCopies => (to, self.ask_home(to, AcceptLoss(stream.id)).await?),
                Former::IsLost => (to, self.ask_home(to, TakeOver(stream.id)).await?),
                Former::Runs => (
                    &stream.home,
                    self.ask_home(&stream.home, HandOver(stream.id, to.clone())).await?,
                ),
            };
            self.directory
                .learn([moved.map_err(|refused| refused.of_move(name, asked))?]);
            let opened = self.ask_home(to, FiguresOf(stream.id)).await?;
            Ok(opened.map(drop).map_err(|refused| refused.of_stream(name, to))?)
        })
    }

    /// Makes this node the home of a stream whose home is lost.
    pub(super) async fn take_over(self: &Arc<Self>, id: StreamId) -> Result<Definition, MoveError> {
        let stream = self.serving.take_over(id).await?;
        if !stream.has_elections() {
            return Ok(stream);
        }
        // A stream with elections is not taken over: its voters have elected a new home, or are about to. That home is
        // asked to hand the stream over to this node.
        let moved = self
            .ask_home(&stream.home, HandOver(id, self.node.own().clone()))
            .await?;
        moved.map_err(|refused| refused.of_move(&stream.name, &stream.home))
    }

    /// Like [`take_over`](Self::take_over), but with too few copies, the stream goes on from that of this node.
    pub(super) async fn accept_loss(self: &Arc<Self>, id: StreamId) -> Result<Definition, MoveError> {
        let opened = async {
            let stream = self.take_over(id).await?;
            self.directory.learn([stream.clone()]);
            self.serving.open_own(id).await?.confirm().await?;
            Ok(stream)
        };
        match opened.await {
            Err(MoveError::Stream(StreamError::NoMajority(_) | StreamError::CopiesAway { .. })) => {}
            // The former home is running, but may have returned without its files. Only then does this node go on.
            Err(MoveError::HomeIsRunning { home }) => match self.ask_home(&home, FiguresOf(id)).await? {
                Err(Refused::CopiesAway(..) | Refused::Lost) => {}
                _ => return Err(MoveError::HomeIsRunning { home }),
            },
            // Most voters are running, but their copies may be emptied or damaged.
            Err(MoveError::Stream(StreamError::HomeAway { .. })) if self.serving.elections.lacks_majority(id).await => {
            }
            moved => return moved,
        }
        self.serving.elections.go_on_alone(id).await
    }
}
