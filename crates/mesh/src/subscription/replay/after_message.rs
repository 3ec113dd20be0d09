//! A replay that begins after a message: exactly in its feed, and at its time in all others.
//!
//! An id has no time, so the node of the message is asked for it. Without an answer, nobody can tell which messages of
//! other feeds are older. These are neither repeated nor skipped in silence: they are reported as gaps.

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Delivery, Gap, GapCause};
use bellwether_message::{Epoch, MessageId, Pattern, Source, SubscriptionScope, Timestamp};
use bellwether_protocol::replay::ReplayStart;
use tokio::time::{Instant, sleep};

use super::history::HistoryPlan;
use super::lost_epochs::Owed;
use super::positions::Start;
use super::sources::Absent;
use super::{ReplayTask, Unsubscribed};
use crate::subscription::delivered::last_of;

/// Time for which the node of the message is awaited: enough for a restart.
const AWAITED_FOR: Duration = Duration::from_secs(3);
/// Time after which it is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// What a node knows of the time of its message.
enum Published {
    At(Timestamp),
    /// The message has left the backlog, as the messages of its age have at other nodes.
    LongAgo,
    /// The node does not have the message, which is not later than this time.
    Before(Timestamp),
}

/// The messages that may be older than the message after which a replay begins.
pub(super) struct Undated {
    after: MessageId,
    /// Messages from this time on are later.
    before: Timestamp,
    /// The withheld messages that are not reported yet: at most one gap for each node.
    gaps: Vec<Gap>,
}

impl Undated {
    /// Adds a message to the gap of its feed if it may be older. Returns whether it has.
    pub(super) fn withholds(&mut self, delivery: &Delivery) -> bool {
        let Delivery::Message(message) = delivery else {
            return false;
        };
        let (source, instance, seq) = (message.source(), message.instance(), message.seq());
        let follows = source.node == self.after.node && instance == self.after.instance;
        if follows || message.timestamp() >= self.before {
            return false;
        }
        match self.gaps.iter_mut().find(|gap| gap.source == *source) {
            Some(gap) => (gap.last, gap.count) = (seq, gap.count + 1),
            None => (self.gaps).push(Gap::up_to(source.clone(), instance, seq, seq, GapCause::Unreachable)),
        }
        true
    }

    /// Takes the gap that precedes a delivery in its feed.
    pub(super) fn gap_before(&mut self, delivery: &Delivery) -> Option<Gap> {
        let (source, _) = last_of(delivery)?;
        self.gaps.extract_if(.., |gap| gap.source.node == source.node).next()
    }

    pub(super) fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }
}

impl ReplayTask<'_> {
    /// Sets the positions from which the first round reads.
    pub(super) async fn begin_after(&mut self, id: MessageId) -> Result<(), Unsubscribed> {
        let asked_at = self.broker.timestamp();
        let published = match self.time_in_history(&id).await {
            Some(time) => Some(Published::At(time)),
            None => self.await_time_of(&id, asked_at).await,
        };
        if !matches!(published, Some(Published::At(_))) {
            // Without a time, other feeds would begin days before the message.
            self.history = HistoryPlan::default();
        }
        if published.is_none() {
            self.incomplete.insert(id.node.clone());
        }
        // No message is older than its epoch.
        let not_before = start_of(id.epoch).filter(|start| *start <= asked_at);
        let (time, seq) = match published.unwrap_or(Published::Before(asked_at)) {
            Published::At(time) => (Some(time), id.seq),
            // So a gap names the message itself.
            Published::LongAgo => (None, id.seq.saturating_sub(1)),
            Published::Before(before) => {
                let (after, gaps) = (id.clone(), Vec::new());
                self.undated = Some(Undated { after, before, gaps });
                (not_before, id.seq)
            }
        };
        let others = time.map_or(ReplayStart::Seq(1), |time| ReplayStart::Time(time.as_millis()));
        if id.instance != self.instance {
            return self.begin_at(others, time).await;
        }
        self.positions.default = Some(Start::in_any_epoch(others));
        let MessageId { node, epoch, .. } = id;
        self.account.default = Some(time.map_or(Owed::Retained, Owed::Since));
        self.resume(vec![(Arc::new(Source { node, epoch }), seq)]).await
    }

    /// Asks for the time of a message until its node, or a copy, answers. `None` if that takes too long, or the
    /// node is away and no copy has answered.
    async fn await_time_of(&mut self, id: &MessageId, now: Timestamp) -> Option<Published> {
        let until = Instant::now() + AWAITED_FOR;
        loop {
            let published = self.time_of(id, now).await;
            let may_return = self.mesh.is_some_and(|mesh| !mesh.is_away(&id.node));
            if published.is_some() || !may_return || Instant::now() >= until {
                return published;
            }
            sleep(ASK_AGAIN_AFTER).await;
        }
    }

    /// Asks once for the time of a message. `None` without an answer.
    async fn time_of(&mut self, id: &MessageId, now: Timestamp) -> Option<Published> {
        // The message may be of another zone than the subscription.
        let mesh = self.mesh.map(|mesh| mesh.in_scope(SubscriptionScope::Mesh));
        let everything = (id.instance, vec![Pattern::new("*").ok()?]);
        let mut reader = ReplayTask::new(self.broker, mesh.as_ref(), everything, self.items);
        reader.only = Some(id.node.clone());
        reader.history.is_read = self.history.is_read;
        if let Some(mesh) = mesh.as_ref().filter(|_| reader.current_sources().is_empty()) {
            let absent = mesh.absent_writers(id.instance).await;
            reader.absent = absent.into_iter().map(Absent::from).collect();
        }
        let source = reader.current_sources().pop()?;
        let start = Start {
            epoch: id.epoch,
            at: ReplayStart::Seq(id.seq),
        };
        let mut feed = reader.open_feed(&source, start, id.seq).await?;
        feed.read().await.ok()?;
        let later_epoch = feed
            .reading
            .as_ref()
            .map(|read| read.epoch)
            .filter(|read| *read > id.epoch);
        // Of an earlier epoch in memory, a clean stop keeps only some messages, whatever their age.
        let goes_by_age = id.epoch == source.epoch || self.broker.store(id.instance).is_some();
        Some(match (later_epoch, feed.pop()) {
            (Some(epoch), _) => Published::Before(start_of(epoch).map_or(now, |start| start.min(now))),
            (None, Some(Delivery::Message(message))) if message.id() == *id => Published::At(message.timestamp()),
            (None, Some(Delivery::Gap(gap))) if gap.cause == GapCause::BacklogOverrun && goes_by_age => {
                Published::LongAgo
            }
            _ => Published::Before(now),
        })
    }
}

/// When an epoch began. It is earlier only if the clock of the node was set back.
fn start_of(epoch: Epoch) -> Option<Timestamp> {
    i64::try_from(epoch.0).ok().map(Timestamp::from_millis)
}
