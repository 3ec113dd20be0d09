//! Reads the feeds of one source in turns with other replays, from the source or, while it has none, from copies.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Delivery, Reservation};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, Instance, NodeId, Source};
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::replay::{Query, ReplayRequest, ReplayStart};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::ahead::{Ahead, MAX_PARTS, PATIENCE};
use super::received::ReplayAnswer;
use super::{Part, Position, ReplayError, Replays};
use crate::feeds::copies::{find_copies, has_copies};
use crate::network::endpoint::STREAM_WINDOW;

/// Time after which a replay lets another one have its turn, if one waits. Not before its first message is complete, so
/// that large ones arrive over slow links, too.
const TURN: Duration = Duration::from_secs(5);
/// Turns after which a replay up to the newest message ends, once it has reached messages that were published after it began. The
/// next round continues from there, so a subscriber that is slower than the publishers goes live in the end.
const MAX_TURNS: usize = 16;

/// The task that reads for a replay.
pub(super) struct Reading {
    at: Position,
    /// The newest epoch of a copy that is read only because the source does not answer at present.
    copied_until: Option<Epoch>,
    ahead: Arc<Ahead>,
    parts: mpsc::Sender<Result<Part, ReplayError>>,
}

/// An answer while it is read.
struct Open {
    answer: ReplayAnswer,
    /// Counts the window of its stream, which fills while the answer waits for a prompt reader.
    window: Reservation,
    waited: Duration,
    ends_at: Instant,
    /// Size of its parts so far.
    bytes: usize,
}

/// How a turn has ended.
enum Ended {
    /// The replay goes on once there is room for a part of this size.
    Paused(usize),
    /// With the last part, or else with the end of a copy.
    Finished { is_last: bool },
}

impl Reading {
    /// Reads from a position on, until the receiver is dropped.
    pub(super) fn spawn(at: Position, ahead: Arc<Ahead>) -> mpsc::Receiver<Result<Part, ReplayError>> {
        let (sender, parts) = mpsc::channel(MAX_PARTS);
        at.shared.clone().supervisor.spawn("replay of a peer", async move {
            let mut this = Self {
                at,
                copied_until: None,
                ahead,
                parts: sender.clone(),
            };
            let read = tokio::select! {
                biased;
                () = sender.closed() => Ok(()),
                read = this.read() => read,
            };
            if let Err(err) = read {
                // An error means that the reader has gone.
                let _ = sender.send(Err(err)).await;
            }
        });
        parts
    }

    /// Sends all parts of the answer, from the source or, while it is away or has lost its feeds, from a copy of them.
    /// Returns early if their reader has gone.
    async fn read(&mut self) -> Result<(), ReplayError> {
        match self.at.replays.clone() {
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
        let copied = Instance::from_index(self.at.request.instance).filter(|of| has_copies(&self.at.shared, *of));
        let copied = copied.filter(|_| !is_planted(Planted::CopiesNotRead));
        let found = match copied {
            Some(instance) => find_copies(&self.at.shared, instance, Some(&self.at.source.node)).await,
            None => Vec::new(),
        };
        let is_silent = err.may_pass()
            && (self.at.shared.members.in_zone().iter()).any(|member| {
                member.state != MemberState::Own
                    && (&member.node, member.epoch) == (&self.at.source.node, self.at.source.epoch)
            });
        for found in found {
            self.copied_until = is_silent.then_some(Epoch(found.holding.last_epoch));
            match self.read_from_holder(&found.holder).await {
                Ok(true) => return Ok(()),
                // The source may have more.
                Ok(false) => break,
                Err(err) => {
                    let err = &err as &dyn std::error::Error;
                    tracing::debug!(holder = %found.holder, writer = %self.at.source, err, "a copy does not answer");
                }
            }
        }
        match err {
            // It may be back.
            ReplayError::NotLinked => self.read_from_source().await,
            // It has no earlier epochs, or has lost them.
            ReplayError::Refused => {
                self.skip_to_present_epoch();
                self.read_from_source().await
            }
            err => Err(err),
        }
    }

    async fn read_from_holder(&mut self, holder: &NodeId) -> Result<bool, ReplayError> {
        let shared = self.at.shared.clone();
        let reading = Box::pin(self.read_from(Some(holder)));
        let read = shared.members.unless_away(holder, reading);
        read.await.unwrap_or(Err(ReplayError::NotLinked))
    }

    fn skip_to_present_epoch(&mut self) {
        if self.at.request.epoch < self.at.source.epoch.0 {
            self.at.request.epoch = self.at.source.epoch.0;
            if let ReplayStart::Seq(_) = self.at.request.start {
                self.at.request.start = ReplayStart::Seq(1);
            }
        }
    }

    async fn read_from_source(&mut self) -> Result<(), ReplayError> {
        let source = self.at.source.clone();
        let mut members = self.at.shared.members.watch_all();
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
        loop {
            let request = self.next_request();
            let answer = ReplayAnswer::request(
                &self.at.shared,
                holder,
                &self.at.source,
                (&request, self.at.is_for_user),
                &self.at.replays,
            )
            .await?;
            let (begin, feed) = (answer.seen(), answer.source().clone());
            if self.at.feed.as_ref() != Some(&feed) && !self.begin_feed(&feed) {
                return Ok(true);
            }
            let mut open = Open {
                answer,
                window: self.at.shared.broker.client_memory().output.count(0),
                waited: Duration::ZERO,
                ends_at: Instant::now() + TURN,
                bytes: 0,
            };
            let ended = self
                .read_turn(&mut open, (begin, request.through), holder.is_some())
                .await?;
            // The turn is returned before the reader is waited for.
            drop(open);
            match ended {
                Ended::Paused(bytes) => self.ahead.until_room(bytes).await,
                Ended::Finished { is_last } => return Ok(is_last),
            }
        }
    }

    /// The request for the rest, or for as much of it as a slow reader has room for.
    fn next_request(&self) -> ReplayRequest {
        let mut request = self.at.request.clone();
        // Feeds of earlier epochs are always sent to their end, and a search would count its last matches up to `through`.
        if let (ReplayStart::Seq(first), None) = (request.start, &request.query.0)
            && request.epoch == self.at.source.epoch.0
            && let Some(seqs) = self.ahead.seqs_to_request()
        {
            request.through = request.through.min(first.saturating_add(seqs - 1));
        }
        request
    }

    /// Sends the parts of one answer, which has the seqs after `begin` up to `through`, as long as the reader keeps up.
    async fn read_turn(
        &mut self,
        open: &mut Open,
        (begin, through): (u64, u64),
        is_copy: bool,
    ) -> Result<Ended, ReplayError> {
        let (mut sent, mut is_recent) = (begin, false);
        let ended = loop {
            let mut part = open.answer.read().await?;
            let (seen, bytes) = (part.seen.unwrap_or(begin), part.bytes());
            if part.deliveries.is_empty() && !part.is_last && seen == sent {
                continue;
            }
            if !self.make_room(open, bytes).await {
                break Ended::Paused(bytes);
            }
            (sent, open.bytes) = (seen, open.bytes + bytes);
            is_recent |=
                matches!(part.deliveries.back(), Some(Delivery::Message(last)) if last.timestamp() >= self.at.began_at);
            let has_advanced = seen > begin;
            let may_end = has_advanced && (Instant::now() >= open.ends_at || open.waited >= PATIENCE);
            let is_at_limit = part.is_last && seen >= through && through < self.at.request.through;
            part.is_last &= !is_at_limit;
            let is_over = is_at_limit || may_end && !open.answer.extend_turn();
            // A feed of an earlier epoch does not grow, so it is read to its end.
            let is_past = part.source.epoch < self.at.source.epoch;
            let may_have_more = match is_past {
                true => part.is_cut && self.copied_until.is_some_and(|newest| part.source.epoch >= newest),
                false => seen < self.at.request.through,
            };
            let is_end_of_copy = part.is_last && is_copy && may_have_more;
            let is_last = part.is_last && !is_end_of_copy || is_recent && !is_past && self.is_long();
            if has_advanced {
                // Not before: the request may be for the messages since a time.
                self.at.go_on_at(seen.saturating_add(1));
            }
            part.seen = (has_advanced || is_last).then_some(seen);
            part.is_cut &= is_last && is_past;
            part.is_last = is_last;
            let is_sent = self.parts.try_send(Ok(part)).is_ok();
            self.ahead.until_offer_taken().await;
            if !is_sent || is_last || is_end_of_copy {
                break Ended::Finished {
                    is_last: !is_end_of_copy || is_last,
                };
            }
            if is_over {
                break Ended::Paused(0);
            }
        };
        self.ahead.on_turn(sent - begin, open.bytes);
        Ok(ended)
    }

    /// Whether it has had many turns, and would never end if its reader is slower than the publishers.
    fn is_long(&self) -> bool {
        let ReplayRequest { through, query, .. } = &self.at.request;
        *through == u64::MAX
            && self.ahead.turns() >= MAX_TURNS
            && !query.0.as_deref().is_some_and(Query::takes_one_round)
    }

    /// Counts a part that is about to be sent. Waits for that only while the reader is prompt. Returns false if there is no room.
    async fn make_room(&self, open: &mut Open, bytes: usize) -> bool {
        if self.ahead.try_add(bytes) {
            return true;
        }
        // The reader may only lack the thread.
        tokio::task::yield_now().await;
        while !self.ahead.try_add(bytes) {
            let patience = self.ahead.patience();
            if patience.is_zero() || open.answer.is_of_peer() && !open.count_window() {
                self.ahead.add_lag(PATIENCE);
                return false;
            }
            match timeout(patience, self.ahead.until_taken()).await {
                Ok(waited) => open.waited += waited,
                Err(_) => self.ahead.add_lag(patience),
            }
        }
        true
    }

    /// Reports the feed with which a source answers, by a part without deliveries. If another one was read before, the
    /// rest of that was deleted between two turns, and the part ends it. Returns whether to read on.
    fn begin_feed(&mut self, feed: &Arc<Source>) -> bool {
        let before = self.at.feed.replace(feed.clone());
        let is_cut = before.is_some();
        let part = Part {
            source: before.unwrap_or_else(|| feed.clone()),
            deliveries: VecDeque::new(),
            seen: None,
            is_last: is_cut,
            is_cut,
        };
        self.ahead.add_empty();
        self.parts.try_send(Ok(part)).is_ok() && !is_cut
    }
}

impl Open {
    /// Returns false if others need the memory.
    fn count_window(&mut self) -> bool {
        self.window.set(0);
        let pool = self.window.pool();
        let has_room = pool.used() + STREAM_WINDOW as usize <= pool.size() && !pool.has_waiters();
        self.window.set(if has_room { STREAM_WINDOW as usize } else { 0 });
        has_room
    }
}
