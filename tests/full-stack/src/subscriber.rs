//! Subscribers: tasks that subscribe on a node and record their deliveries.

use std::time::Duration;

use bellwether::messages::Source;
use bellwether::status::MemberState;
use bellwether::{Delivery, Instance, Node, NodeId, Pattern, ReplayFrom, SubscribeError, Subscription};
use bellwether_history::{Feed, Kind, NodeEpoch};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::plan::SubscriptionPlan;
use crate::record::Record;
use crate::rng::Fingerprint;
use crate::watcher::Watcher;

/// Time limit for a replay of everything.
const READ_ALL_WITHIN: Duration = Duration::from_secs(60);

/// How fast the subscribers of a node read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// As fast as planned.
    Planned,
    /// Not at all.
    Stopped,
    /// Without delay.
    Full,
}

/// A subscriber on one node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Subscriber {
    /// The node.
    pub node: Node,
    /// The node's id and epoch, for events.
    pub node_epoch: NodeEpoch,
    /// Records the events.
    pub record: Record,
    /// Records the node's membership view, by which the checker decides which messages a subscription must get.
    pub watcher: Watcher,
    /// How fast to read.
    pub pace: watch::Receiver<Pace>,
    /// Counts the open subscriptions of the node.
    pub open: watch::Sender<usize>,
}

impl Subscriber {
    /// Subscribes and reads as planned, until the node stops.
    pub async fn run(mut self, plan: SubscriptionPlan) {
        tokio::time::sleep(plan.after).await;
        loop {
            let until = plan.duration.map(|duration| Instant::now() + duration);
            let ended = self.subscribe(&plan, until).await;
            match ended {
                Ended::Over => {}
                Ended::NodeStopped => return,
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }

    async fn subscribe(&mut self, plan: &SubscriptionPlan, until: Option<Instant>) -> Ended {
        let sub = self.record.next_subscription();
        let patterns = plan.patterns.iter().map(String::as_str);
        let call = Kind::subscribe_call(sub, plan.instance, patterns, "live");
        self.record.node_event(&self.node_epoch, call);
        let patterns = plan
            .patterns
            .iter()
            .map(|text| Pattern::new(text).expect("patterns of plans are valid"));
        let subscribed = self.node.subscribe(plan.instance, patterns).await;
        let (subscription, report) = match subscribed {
            Ok(subscribed) => subscribed,
            Err(SubscribeError::Closed) => return Ended::NodeStopped,
            Err(err) => {
                self.record
                    .violation(format!("{} cannot subscribe: {err}", self.node_epoch.node));
                return Ended::NodeStopped;
            }
        };
        self.open.send_modify(|open| *open += 1);
        // Dropping the set aborts its task, also when the reader is aborted because its node is killed.
        let mut confirming = JoinSet::new();
        if !self.node.readiness().ready {
            self.record.reached("subscribed before the first join");
        }
        // So the checker knows which members the answer has counted as live.
        self.watcher.record_changes();
        let unconfirmed = report.not_yet.iter().map(|node| node.as_str().into()).collect();
        self.record
            .node_event(&self.node_epoch, Kind::SubscribeOk { sub, unconfirmed });
        if !report.is_complete() {
            self.record.reached("subscribed with some not confirmed");
            confirming.spawn(self.clone().confirm(sub, &subscription, report.not_yet));
        }
        let ended = self.read(sub, subscription, plan.per_message, until).await;
        drop(confirming);
        self.open.send_modify(|open| *open -= 1);
        if matches!(ended, Ended::Over) {
            self.record.node_event(&self.node_epoch, Kind::Unsubscribe { sub });
        }
        ended
    }

    /// Records which of the `not_yet` nodes have confirmed, once the subscription is live on every node.
    fn confirm(
        self,
        sub: u64,
        subscription: &Subscription,
        not_yet: Vec<NodeId>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let live = self.node.internals().became_live(subscription);
        async move {
            if !live.await.is_complete() {
                return;
            }
            self.watcher.record_changes();
            for member in self.node.members() {
                if member.state != MemberState::Down && not_yet.contains(&member.node) {
                    let source = member.node.as_str().into();
                    self.record
                        .node_event(&self.node_epoch, Kind::Confirmed { sub, source });
                    self.record.reached("confirmed late");
                }
            }
        }
    }

    async fn read(
        &mut self,
        sub: u64,
        mut subscription: Subscription,
        per_message: Duration,
        until: Option<Instant>,
    ) -> Ended {
        let over = async {
            match until {
                Some(until) => tokio::time::sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        let mut over = std::pin::pin!(over);
        loop {
            tokio::select! {
                biased;
                () = &mut over => return Ended::Over,
                _ = self.pace.wait_for(|pace| *pace != Pace::Stopped) => {}
            }
            let delivery = tokio::select! {
                biased;
                () = &mut over => return Ended::Over,
                delivery = subscription.next() => delivery,
            };
            let Some(delivery) = delivery else {
                return Ended::NodeStopped;
            };
            self.record
                .node_event(&self.node_epoch, kind_of(sub, subscription.instance(), delivery));
            if !per_message.is_zero() && *self.pace.borrow_and_update() == Pace::Planned {
                tokio::select! {
                    biased;
                    () = &mut over => return Ended::Over,
                    _ = self.pace.wait_for(|pace| *pace == Pace::Full) => {}
                    () = tokio::time::sleep(per_message) => {}
                }
            }
        }
    }
}

/// Reads everything that the nodes keep of an instance, from the earliest message on, and records it. A node that is
/// `away` is not recorded as incomplete, although it may have published more: its copies must have all that counts as
/// stored.
pub(crate) async fn read_all(
    (node, node_epoch): (&Node, &NodeEpoch),
    record: &Record,
    instance: Instance,
    away: Option<&str>,
) {
    const ALL: &str = "*";
    let sub = record.next_subscription();
    record.node_event(node_epoch, Kind::subscribe_call(sub, instance, [ALL], "earliest"));
    let pattern = Pattern::new(ALL).expect("a pattern");
    let reading = async {
        let (mut all, _) = node
            .subscribe_from(instance, [pattern], ReplayFrom::Earliest)
            .await
            .ok()?;
        loop {
            let delivery = all.next().await?;
            let is_last = matches!(delivery, Delivery::Live(_));
            if matches!(&delivery, Delivery::EpochEnded(ended) if !ended.tail_unknown) {
                record.reached("earlier epoch read from disk");
            }
            let mut kind = kind_of(sub, instance, delivery);
            match &mut kind {
                Kind::Live { incomplete, .. } => incomplete.retain(|node| Some(&**node) != away),
                Kind::Deliver { feed, .. } if Some(&*feed.origin) == away => {
                    record.reached("read from a copy while the writer is away");
                }
                _ => {}
            }
            record.node_event(node_epoch, kind);
            if is_last {
                return Some(());
            }
        }
    };
    if !matches!(tokio::time::timeout(READ_ALL_WITHIN, reading).await, Ok(Some(()))) {
        record.violation(format!("{}: a replay of everything has not ended", node_epoch.node));
    }
    record.node_event(node_epoch, Kind::Unsubscribe { sub });
}

/// Why a subscriber stopped reading.
enum Ended {
    /// The planned time is over.
    Over,
    /// The stream has ended.
    NodeStopped,
}

/// The event of a delivery.
pub fn kind_of(sub: u64, instance: Instance, delivery: Delivery) -> Kind {
    let feed = |source: &Source| Feed::new(source.node.as_str(), source.epoch.0, instance);
    match delivery {
        Delivery::Message(message) => {
            let hash = Fingerprint::of(message.payload());
            Kind::deliver(sub, feed(message.source()), message.seq(), message.topic(), hash)
        }
        Delivery::Gap(gap) => {
            let (feed, cause, seqs) = (feed(&gap.source), gap.cause.name(), gap.first..=gap.last);
            Kind::gap(sub, feed, seqs, gap.count, gap.exact, cause)
        }
        Delivery::EpochEnded(end) => Kind::epoch_ended(sub, feed(&end.source), end.last_seq, end.tail_unknown),
        Delivery::Live(live) => Kind::Live {
            sub,
            replayed: live.replayed,
            incomplete: live.incomplete.iter().map(|node| node.as_str().into()).collect(),
        },
        other => unreachable!("an unknown kind of delivery: {other:?}"),
    }
}
