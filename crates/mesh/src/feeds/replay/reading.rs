//! Reads the feeds of one source in turns with other replays, from the source or, while it has none, from copies.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Delivery;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, Instance, NodeId, Source};
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::replay::{Query, ReplayRequest, ReplayStart};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::received::ReplayAnswer;
use super::turns::Claim;
use super::{HEAVY_TURNS, PARTS, Part, ReplayError, Replays, SMALL_PART_BYTES};
use crate::feeds::copies::find_copies;
use crate::network::endpoint::STREAM_WINDOW;
use crate::shared::Shared;

/// Time after which a replay lets another one have its turn, if one waits. Not before its first message is complete, so
/// that large ones arrive over slow links, too.
const TURN: Duration = Duration::from_secs(5);
/// A subscriber that takes nothing for this long gives up the turn of its replay.
const PATIENCE: Duration = Duration::from_secs(1);
/// Turns after which a replay up to the newest message ends where it is. The next round continues from there, so a
/// subscriber that is slower than the publishers goes live in the end.
const MAX_TURNS: usize = 16;

/// A replay, and how far it has come.
pub(super) struct Reading<'a> {
    pub(super) shared: &'a Arc<Shared>,
    /// Writer of the feeds, in its present epoch.
    pub(super) source: &'a Arc<Source>,
    pub(super) request: ReplayRequest,
    pub(super) replays: Replays,
    /// The feed that is read.
    pub(super) feed: Option<Arc<Source>>,
    /// The newest epoch of a copy that is read only because the source does not answer at present.
    pub(super) copied_until: Option<Epoch>,
    pub(super) claim: Claim,
    pub(super) parts: &'a mpsc::Sender<Result<Part, ReplayError>>,
}

impl Reading<'_> {
    /// Sends all parts of the answer, from the source or, while it is away or has lost its feeds, from a copy of them.
    /// Returns early if their reader has gone.
    pub(super) async fn read(&mut self) -> Result<(), ReplayError> {
        match self.replays.clone() {
            Replays::PieceAt(holder) => return self.read_from_holder(&holder).await.map(drop),
            Replays::CopyAt(holder) if !is_planted(Planted::CopiesNotRead) => {
                if let Ok(true) = self.read_from_holder(&holder).await {
                    return Ok(());
                }
            }
            _ => {}
        }
        let mut read = self.read_from_source().await;
        if read.as_ref().is_err_and(ReplayError::is_lost_connection) {
            read = self.read_from_source().await;
        }
        let Err(err) = read else {
            return Ok(());
        };
        let copied = Instance::from_index(self.request.instance).filter(|of| self.shared.has_copies(*of));
        let copied = copied.filter(|_| !is_planted(Planted::CopiesNotRead));
        let found = match copied {
            Some(instance) => find_copies(self.shared, instance, Some(&self.source.node)).await,
            None => Vec::new(),
        };
        let is_silent = err.may_pass()
            && (self.shared.members.borrow().iter()).any(|member| {
                member.state != MemberState::Own
                    && (&member.node, member.epoch) == (&self.source.node, self.source.epoch)
            });
        for found in found {
            self.copied_until = is_silent.then_some(Epoch(found.holding.last_epoch));
            match self.read_from_holder(&found.holder).await {
                Ok(true) => return Ok(()),
                // The source may have more.
                Ok(false) => break,
                Err(err) => {
                    let err = &err as &dyn std::error::Error;
                    tracing::debug!(holder = %found.holder, writer = %self.source, err, "a copy does not answer");
                }
            }
        }
        match err {
            // It may be back.
            ReplayError::NotLinked => self.read_from_source().await,
            // It has no earlier epochs, like every node of the first released version, or has lost them.
            ReplayError::Refused => {
                self.skip_to_present_epoch();
                self.read_from_source().await
            }
            err => Err(err),
        }
    }

    async fn read_from_holder(&mut self, holder: &NodeId) -> Result<bool, ReplayError> {
        let read = self.shared.unless_away(holder, Box::pin(self.read_from(Some(holder))));
        read.await.unwrap_or(Err(ReplayError::NotLinked))
    }

    fn skip_to_present_epoch(&mut self) {
        if self.request.epoch < self.source.epoch.0 {
            self.request.epoch = self.source.epoch.0;
            if let ReplayStart::Seq(_) = self.request.start {
                self.request.start = ReplayStart::Seq(1);
            }
        }
    }

    async fn read_from_source(&mut self) -> Result<(), ReplayError> {
        let (source, mut members) = (self.source.clone(), self.shared.all_members().subscribe());
        let gone = async {
            let is_up = |member: &Member| {
                member.node == source.node && member.epoch == source.epoch && member.state != MemberState::Down
            };
            let _ = members.wait_for(|members| !members.iter().any(is_up)).await;
        };
        tokio::select! {
            read = self.read_from(None) => read.map(drop),
            () = gone => Err(ReplayError::NotLinked),
        }
    }

    /// Sends the parts of the answer of the source or, if a holder is given, of its copy, in as many turns as it takes.
    /// Returns false if the copy has no more, but the source may have. Cancel safe: it can be continued with another
    /// one.
    async fn read_from(&mut self, holder: Option<&NodeId>) -> Result<bool, ReplayError> {
        for turn in 1.. {
            let opened = ReplayAnswer::request(
                self.shared,
                holder,
                self.source,
                (&self.request, self.claim),
                &self.replays,
            )
            .await?;
            let mut window = self.shared.broker.client_memory().output.count(0);
            let (begin, ends_at) = (opened.seen(), Instant::now() + TURN);
            let feed = opened.source().clone();
            if self.feed.as_ref() != Some(&feed) && !self.begin_feed(&feed).await {
                return Ok(true);
            }
            let is_past = feed.epoch < self.source.epoch;
            let mut answer = Some(opened);
            while let Some(open) = &mut answer {
                let mut part = open.read().await?;
                let seen = part.seen.unwrap_or(begin);
                let is_small = part.deliveries.iter().map(Delivery::cost).sum::<usize>() <= SMALL_PART_BYTES;
                let (parts, places) = (self.parts, if is_small { 1 } else { PARTS });
                let fills_window = parts.capacity() < places && !part.is_last && open.is_of_peer();
                let may_wait =
                    !fills_window || self.claim.turns == HEAVY_TURNS || window.try_grow_to(STREAM_WINDOW as usize);
                let reserved = match may_wait {
                    true => timeout(PATIENCE, parts.reserve_many(places)).await.ok(),
                    false => None,
                };
                let reserved = match reserved {
                    Some(reserved) => reserved,
                    None => {
                        (answer, self.claim.turns) = (None, if may_wait { 1 } else { HEAVY_TURNS });
                        window.set(0);
                        parts.reserve_many(places).await
                    }
                };
                let Some(reserved) = reserved.ok().and_then(|mut places| places.next()) else {
                    return Ok(true);
                };
                let has_advanced = seen > begin;
                let may_end = has_advanced && Instant::now() >= ends_at;
                if may_end && answer.as_mut().is_some_and(|answer| !answer.extend_turn()) {
                    answer = None;
                }
                // A feed of an earlier epoch does not grow, so it is read to its end.
                let is_long = turn >= MAX_TURNS && self.request.through == u64::MAX && !is_past;
                let is_long = is_long && !self.request.query.0.as_deref().is_some_and(Query::takes_one_round);
                let may_have_more = match is_past {
                    true => part.is_cut && self.copied_until.is_some_and(|newest| feed.epoch >= newest),
                    false => seen < self.request.through,
                };
                let is_end_of_copy = part.is_last && holder.is_some() && may_have_more;
                let is_last = part.is_last && !is_end_of_copy || answer.is_none() && has_advanced && is_long;
                if has_advanced {
                    // Not before: the request may be for the messages since a time.
                    (self.request.epoch, self.request.start) = (feed.epoch.0, ReplayStart::Seq(seen.saturating_add(1)));
                }
                part.seen = (has_advanced || is_last).then_some(seen);
                part.is_cut &= is_last && is_past;
                part.is_last = is_last;
                reserved.send(Ok(part));
                if is_last || is_end_of_copy {
                    return Ok(is_last);
                }
            }
        }
        Ok(true)
    }

    /// Reports the feed with which a source answers, by a part without deliveries. If another one was read before, the
    /// rest of that was deleted between two turns, and the part ends it. Returns whether to read on.
    async fn begin_feed(&mut self, feed: &Arc<Source>) -> bool {
        let is_cut = self.feed.is_some();
        let part = Part {
            source: self.feed.as_ref().unwrap_or(feed).clone(),
            deliveries: VecDeque::new(),
            seen: None,
            is_last: is_cut,
            is_cut,
        };
        let is_sent = self.parts.send(Ok(part)).await.is_ok();
        // Not before: if this is cancelled, nothing was sent.
        self.feed = Some(feed.clone());
        is_sent && !is_cut
    }
}
