//! Replay of the nodes' backlogs, merged, before a subscription continues with new messages.
//!
//! The feeds that a node has written in its epochs follow each other. If a node keeps its feeds on disk, feeds of
//! earlier epochs are read first, from where the replay begins. Feeds of a node that is gone are read from copies.
//!
//! A replay works in rounds: each asks every source for the messages published since the previous round, while nothing
//! is buffered here. Once a round brings few messages, the live subscription begins, and a last round asks for exactly
//! the messages in between, so that none is lost or repeated. Nodes that do not answer are read later, in the same way.

mod absent_nodes;
mod after_message;
mod earlier_epochs;
mod feed;
mod history;
mod last_matches;
mod lost_epochs;
mod positions;
mod round;
mod searching;
mod silent_nodes;
mod sources;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bellwether_broker::{Broker, Delivery, Live, Position, Subscription};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, Instance, NodeId, Pattern, Source, Timestamp};
use bellwether_protocol::replay::ReplayStart;
use tokio::sync::{mpsc, oneshot};

use self::after_message::Undated;
use self::feed::Feed;
use self::history::HistoryPlan;
use self::lost_epochs::{Account, Owed};
use self::positions::{Positions, Start};
use self::round::Sink;
use self::searching::Searching;
use self::sources::Absent;
use super::delivered::last_seq;
use super::live_on_some::LeftOut;
use super::search::Wanted;
use super::{MessageSelection, ReplayFrom};
use crate::mesh::Mesh;

/// Deliveries read ahead of the subscriber. When full, the sources wait; messages that leave their backlogs meanwhile
/// become a gap.
pub(super) const READ_AHEAD: usize = 256;
/// A round with fewer messages has caught up: the live subscription begins.
const CAUGHT_UP_BELOW: u64 = 1_024;
/// Maximum number of rounds. A subscriber too slow to catch up then goes live as well, and gets a gap.
const MAX_ROUNDS: usize = 16;

/// An item that a replay sends to its subscription.
#[derive(Debug)]
pub(super) enum Item {
    Delivery(Delivery),
    /// The replay has ended.
    Live(Handover),
    /// The subscription, which is live on some nodes, must be handed back. Then it gets it again as
    /// [`Live`](Self::Live).
    Pause(oneshot::Sender<Paused>),
}

/// A live subscription that is not read while the last messages before its next ones are replayed.
#[derive(Debug)]
pub(super) struct Paused {
    pub(super) live: Subscription,
    /// Nodes whose live messages were left out.
    pub(super) left_out: Vec<LeftOut>,
}

impl Paused {
    /// For each source whose live messages arrive, the last seq before the next live message of the subscription.
    fn before_live(&self) -> Vec<(Arc<Source>, u64)> {
        let last_before = |position: Position| {
            let left_out = self
                .left_out
                .iter()
                .filter_map(|left_out| left_out.last_of(&position.source));
            let last = (position.live_from? - 1).max(left_out.max().unwrap_or(0));
            Some((position.source, last))
        };
        self.live.positions().into_iter().filter_map(last_before).collect()
    }
}

/// The transition from a replay to new messages.
#[derive(Debug)]
pub(super) struct Handover {
    /// The end of the replay, as it is reported; `None` if nothing more was read.
    pub(super) live: Option<Live>,
    /// The live subscription with which to continue.
    pub(super) subscription: Subscription,
    /// Nodes that did not answer. Their live messages are left out, because the replay goes on with them later.
    pub(super) left_out: Vec<LeftOut>,
    /// Feeds that the replay has read further than the link had brought them, each with the last seq read: a source
    /// replays from its own backlog, which can overtake the link that carries the same feed.
    pub(super) ahead: Vec<(Arc<Source>, u64)>,
    /// Feeds that were read from a copy, each with the last seq read, whose end was reported as unknown. Their writers
    /// may come back and continue them.
    pub(super) cut: Vec<(Arc<Source>, u64)>,
    /// Nodes whose feeds were read up to the present epoch, so that the ends of earlier ones were reported.
    pub(super) read: Vec<NodeId>,
}

/// The subscriber has dropped its subscription.
struct Unsubscribed;

/// Runs a replay and hands over to the live subscription. `anchor` keeps the patterns announced to peers meanwhile.
/// A search that ends with the replay has no anchor.
pub(super) async fn run(
    broker: Broker,
    mesh: Option<Mesh>,
    (subscribed, anchor): ((Instance, Vec<Pattern>), Option<Subscription>),
    (selection, wanted): (Option<Arc<dyn MessageSelection>>, Option<Arc<Wanted>>),
    (from, token_time, absent): (ReplayFrom, Option<Timestamp>, Vec<Source>),
    reported_ends: Vec<(Arc<Source>, u64)>,
    items: mpsc::Sender<Item>,
) {
    let dated = mesh
        .as_ref()
        .zip(token_time)
        .filter(|_| !is_planted(Planted::UnnamedNodeSkipped));
    let new_task = || {
        let mut task = ReplayTask {
            selection: selection.clone(),
            search: wanted.clone().map(Searching::new),
            reported_ends: reported_ends.clone(),
            absent: absent.iter().cloned().map(Absent::from).collect(),
            ..ReplayTask::new(&broker, mesh.as_ref(), subscribed.clone(), &items)
        };
        task.account.default = dated.map(|(mesh, time)| Owed::Unnamed(mesh.by_own_clock(time)));
        task
    };
    let replay = async {
        if wanted.as_ref().is_some_and(|wanted| wanted.query.takes_one_round()) {
            let task = Box::pin(ReplayTask::search(new_task, from)).await?;
            return task.run(Sink::Deliver, anchor).await;
        }
        let mut task = new_task();
        let sink = task.prepare(from).await?;
        task.run(sink, anchor).await
    };
    // An error means that the subscriber is gone, and there is no one to report to. A search may run for long without
    // sending anything, and would not notice that.
    tokio::select! {
        biased;
        _ = replay => {}
        () = items.closed(), if wanted.is_some() => {}
    }
}

struct ReplayTask<'a> {
    broker: &'a Broker,
    mesh: Option<&'a Mesh>,
    instance: Instance,
    patterns: Vec<Pattern>,
    selection: Option<Arc<dyn MessageSelection>>,
    search: Option<Searching>,
    positions: Positions,
    account: Account,
    history: HistoryPlan,
    /// Feeds that were opened before the first round.
    opened: Vec<Feed>,
    /// Nodes that are gone. Others have copies of their feeds.
    absent: Vec<Absent>,
    /// Earlier epochs of which a source has begun to send the feed.
    begun: Vec<Arc<Source>>,
    /// See [`Handover::cut`].
    cut: Vec<(Arc<Source>, u64)>,
    /// Feeds whose end an earlier subscription has reported, each with its last seq.
    reported_ends: Vec<(Arc<Source>, u64)>,
    /// Nodes in whose feed of this epoch an earlier subscription had no position yet. The feed is read from the time of the
    /// resume, and its messages before that become a gap.
    unplaced: BTreeMap<NodeId, Epoch>,
    replayed: u64,
    /// Nodes that have not answered completely.
    incomplete: BTreeSet<NodeId>,
    /// Members that are read from copies, which have nothing of their last epoch.
    uncopied: BTreeSet<NodeId>,
    /// The nodes that the last end of the replay has named as incomplete.
    named: Vec<NodeId>,
    /// Named nodes that have not come back.
    given_up: BTreeSet<NodeId>,
    /// Incomplete nodes that may answer later.
    silent: BTreeSet<NodeId>,
    /// Incomplete nodes that did not answer in time. They are asked again once the subscription is live.
    unanswered: BTreeSet<NodeId>,
    /// The only node whose feeds are read; `None`: the feeds of all nodes are.
    only: Option<NodeId>,
    /// Whether messages that cannot be read now count as missing.
    gives_up: bool,
    /// Set if the replay begins after a message whose time is unknown.
    undated: Option<Undated>,
    items: &'a mpsc::Sender<Item>,
}

impl<'a> ReplayTask<'a> {
    fn new(
        broker: &'a Broker,
        mesh: Option<&'a Mesh>,
        (instance, patterns): (Instance, Vec<Pattern>),
        items: &'a mpsc::Sender<Item>,
    ) -> Self {
        Self {
            broker,
            mesh,
            instance,
            patterns,
            selection: None,
            search: None,
            positions: Positions::default(),
            account: Account::default(),
            history: HistoryPlan::default(),
            opened: Vec::new(),
            absent: Vec::new(),
            begun: Vec::new(),
            cut: Vec::new(),
            reported_ends: Vec::new(),
            unplaced: BTreeMap::new(),
            replayed: 0,
            incomplete: BTreeSet::new(),
            uncopied: BTreeSet::new(),
            named: Vec::new(),
            given_up: BTreeSet::new(),
            silent: BTreeSet::new(),
            unanswered: BTreeSet::new(),
            only: None,
            gives_up: false,
            undated: None,
            items,
        }
    }

    /// Does all that precedes the first round. Returns the destination of its messages.
    async fn prepare(&mut self, from: ReplayFrom) -> Result<Sink, Unsubscribed> {
        self.find_history(&from).await;
        let sink = self.begin(from).await?;
        self.choose_copies();
        self.report_absent(|history, node| !history.reads_copies_of(node))
            .await?;
        Ok(sink)
    }

    async fn run(mut self, sink: Sink, anchor: Option<Subscription>) -> Result<(), Unsubscribed> {
        let Some(anchor) = anchor else {
            return self.end_search().await;
        };
        self.catch_up(sink).await?;
        self.report_uncopied().await?;
        let Ok(live) = self.broker.subscribe(self.instance, self.patterns.clone()) else {
            return Ok(());
        };
        drop(anchor);
        let left_out = Vec::new();
        self.go_live(Paused { live, left_out }).await?;
        self.read_silent_nodes().await
    }

    /// Sets the positions from which the first round reads. Returns the destination of its messages.
    async fn begin(&mut self, from: ReplayFrom) -> Result<Sink, Unsubscribed> {
        match from {
            ReplayFrom::Live => {}
            ReplayFrom::Earliest => self.begin_at(ReplayStart::Seq(1), None).await?,
            ReplayFrom::Time(time) => self.begin_at(ReplayStart::Time(time.as_millis()), Some(time)).await?,
            ReplayFrom::Last(count) => {
                let count = count.min(ReplayFrom::MAX_LAST);
                // A source cannot select messages, so its last N messages may not be the last N selected ones.
                self.positions.default = Some(Start::in_any_epoch(match self.selection {
                    Some(_) => ReplayStart::Seq(1),
                    None => ReplayStart::Last(count),
                }));
                return Ok(Sink::KeepLast(count as usize, VecDeque::new()));
            }
            ReplayFrom::After(id) => self.begin_after(id).await?,
            ReplayFrom::Resume(positions) | ReplayFrom::Token(positions, _) => {
                let of_instance = positions
                    .into_iter()
                    .filter(|position| position.instance == self.instance);
                let mut positions: Vec<_> = of_instance.map(|position| (position.source, position.seq)).collect();
                // A source that is not listed was not known then. Its earlier messages are not missing.
                let newest = positions.iter().map(|(source, _)| source.epoch).max();
                self.positions.default = Some(Start::of_epoch(newest.map_or(Epoch(u64::MAX), Epoch::next)));
                positions.retain(|(source, _)| self.reads(&source.node));
                self.resume(positions).await?;
            }
        }
        Ok(Sink::Deliver)
    }

    /// Reads in rounds until one brings few messages. The messages of the first one go to `sink`.
    async fn catch_up(&mut self, mut sink: Sink) -> Result<(), Unsubscribed> {
        for _ in 0..MAX_ROUNDS {
            let before = self.replayed;
            self.round(|_| Some(u64::MAX), &mut sink).await?;
            if let Sink::KeepLast(_, kept) = std::mem::replace(&mut sink, Sink::Deliver) {
                for delivery in kept {
                    self.deliver(delivery).await?;
                }
                // Later rounds only add new messages.
                self.positions.default = None;
                self.silent.retain(|node| self.positions.of_node(node).is_some());
            }
            if self.replayed - before < CAUGHT_UP_BELOW {
                break;
            }
        }
        Ok(())
    }

    /// Delivers the messages before the first live ones, and hands the live subscription over.
    async fn go_live(&mut self, paused: Paused) -> Result<(), Unsubscribed> {
        let mut before_live = paused.before_live();
        if self.only.is_none() {
            // Their live messages may begin in an earlier epoch, like those of a node that was silent.
            before_live.retain(|(source, _)| !paused.live.joined_catch_ups().contains(source));
        }
        let replay_to = |source: &Arc<Source>| {
            let known = before_live.iter().find(|(known, _)| known == source);
            known.map(|(_, last)| *last)
        };
        self.round(replay_to, &mut Sink::Deliver).await?;
        let handover = self.handover(paused, replay_to);
        self.items.send(Item::Live(handover)).await.map_err(|_| Unsubscribed)
    }

    fn handover(&mut self, paused: Paused, replay_to: impl Fn(&Arc<Source>) -> Option<u64>) -> Handover {
        let Paused { live, mut left_out } = paused;
        let incomplete = self.lacking();
        let leave_out = |node: &NodeId| {
            let resume_at = incomplete.contains(node).then(|| self.resume_position(node));
            LeftOut::new(node.clone(), resume_at.flatten())
        };
        match &self.only {
            None => left_out = self.silent.iter().map(leave_out).collect(),
            Some(node) => left_out.retain(|left_out| left_out.node != *node || self.silent.contains(node)),
        }
        let is_read = |node: &NodeId| self.reads(node) && !self.silent.contains(node);
        let read = || {
            self.positions
                .in_present_epoch()
                .filter(|(source, _)| is_read(&source.node))
        };
        // The end of an epoch that the replay has left is reported, and must not be reported again.
        let is_left =
            |source: &Source| read().any(|(later, _)| later.node == source.node && later.epoch > source.epoch);
        let ahead = read().filter_map(|(source, at)| match at {
            _ if is_left(source) => None,
            // The live messages of a node that was silent may begin in an earlier epoch.
            ReplayStart::Seq(next)
                if self.only.is_some() || replay_to(source).is_none_or(|wanted| next - 1 > wanted) =>
            {
                Some((source.clone(), next - 1))
            }
            _ => None,
        });
        let (ahead, read) = (ahead.collect(), read().map(|(source, _)| source.node.clone()).collect());
        // The subscriber does not wait for a node that was not named.
        let is_news = |node: &NodeId| is_read(node) && (self.named.contains(node) || incomplete.contains(node));
        let end = self.only.as_ref().is_none_or(is_news).then(|| {
            self.named.clone_from(&incomplete);
            Live {
                instance: self.instance,
                replayed: self.replayed,
                incomplete,
            }
        });
        Handover {
            ahead,
            read,
            live: end,
            subscription: live,
            left_out,
            cut: std::mem::take(&mut self.cut),
        }
    }

    /// Begins with all feeds that the sources still have, at this place of each. Epochs that are gone are reported, if
    /// they ended after `since`.
    async fn begin_at(&mut self, at: ReplayStart, since: Option<Timestamp>) -> Result<(), Unsubscribed> {
        self.positions.default = Some(Start::in_any_epoch(at));
        self.account.default = Some(since.map_or(Owed::Retained, Owed::Since));
        self.settle_epochs().await
    }

    async fn deliver(&mut self, delivery: Delivery) -> Result<(), Unsubscribed> {
        if let Delivery::EpochEnded(ended) = &delivery {
            self.account.ended.insert(ended.source.clone());
            if last_seq(&self.reported_ends, &ended.source).is_some_and(|last| ended.last_seq <= last) {
                return Ok(());
            }
        }
        if let Some(undated) = &mut self.undated {
            if undated.withholds(&delivery) {
                return Ok(());
            }
            if let Some(gap) = undated.gap_before(&delivery) {
                self.send(Delivery::Gap(gap)).await?;
            }
        }
        self.send(delivery).await
    }

    async fn send(&mut self, delivery: Delivery) -> Result<(), Unsubscribed> {
        let due = match &mut self.search {
            Some(search) => search.pass_on(delivery),
            None => Some(delivery),
        };
        match due {
            Some(delivery) => self.send_now(delivery).await,
            None => Ok(()),
        }
    }

    async fn send_now(&mut self, delivery: Delivery) -> Result<(), Unsubscribed> {
        self.replayed += u64::from(matches!(delivery, Delivery::Message(_)));
        self.items
            .send(Item::Delivery(delivery))
            .await
            .map_err(|_| Unsubscribed)
    }
}

#[cfg(test)]
mod tests;
