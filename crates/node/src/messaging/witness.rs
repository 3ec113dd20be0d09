//! Lets other nodes witness the feeds on this node's disk, so that they cannot be changed unnoticed, not even by an
//! attacker who controls this host.
//!
//! A node publishes the heads of its feeds on `security`: every hour if they have changed, and when it stops. The nodes
//! that follow it by name repeat them with their own next message. So each head is in the files of other nodes, where
//! `bellwether store verify` finds it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bellwether_broker::Delivery;
use bellwether_mesh::Subscription;
use bellwether_message::views::{FEED_HEADS, FeedHead, FeedHeads};
use bellwether_message::{Draft, Envelope, Instance, NodeId, Pattern, Topic};
use bellwether_store::hex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

use crate::node::Node;

/// Interval at which changed heads are published.
const INTERVAL: Duration = Duration::from_secs(60 * 60);
/// Longest delay of a stop by the last message.
const STOP_WITHIN: Duration = Duration::from_secs(1);
/// Number of nodes that repeat the heads of one node.
const WITNESSES: usize = 3;
/// Feeds of other nodes whose heads are kept. When full, heads of further feeds are not repeated.
const MAX_FEEDS: usize = 1024;
/// Event tag of the messages.
const EVENT: &str = "feed_heads";

/// Requests the last message.
#[derive(Debug)]
pub(crate) struct Witness(mpsc::Sender<oneshot::Sender<()>>);

/// Requests for the task.
pub(crate) type Requests = mpsc::Receiver<oneshot::Sender<()>>;

impl Witness {
    pub(crate) fn new() -> (Self, Requests) {
        let (sender, requests) = mpsc::channel(1);
        (Self(sender), requests)
    }

    /// Publishes the heads of everything that is stored, if they have changed. Returns after [`STOP_WITHIN`] at the
    /// latest.
    pub(crate) async fn publish_last(&self) {
        let (done, published) = oneshot::channel();
        let publishing = async {
            // Without a task, nothing is on disk.
            if self.0.send(done).await.is_ok() {
                let _ = published.await;
            }
        };
        if timeout(STOP_WITHIN, publishing).await.is_err() {
            tracing::warn!("the last messages on disk have no witness: the disk is too slow");
        }
    }
}

/// Publishes the heads of a node that has feeds on disk, and repeats the heads of other nodes. Never returns.
pub(crate) async fn run(node: Node, mut requests: Requests) {
    let is_on_disk = Instance::ALL.into_iter().any(|instance| node.is_on_disk(instance));
    if let Some(mut received) = is_on_disk.then(|| subscribe(&node)).flatten() {
        let mut heads = Heads::default();
        let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let done = tokio::select! {
                delivery = received.next() => match delivery {
                    Some(delivery) => {
                        heads.on_delivery(&node, &delivery);
                        continue;
                    }
                    // The node has stopped.
                    None => break,
                },
                _ = ticks.tick() => None,
                Some(done) = requests.recv() => Some(done),
            };
            while let Some(delivery) = received.try_next() {
                heads.on_delivery(&node, &delivery);
            }
            heads.publish(&node).await;
            if let Some(done) = done {
                let _ = done.send(());
            }
        }
    }
    drop(requests);
    std::future::pending().await
}

fn subscribe(node: &Node) -> Option<Subscription> {
    let pattern = Pattern::new(&format!("{FEED_HEADS}:+")).ok()?;
    node.internals()
        .subscribe_at_once(Instance::Security, [pattern], None)
        .ok()
}

/// The heads that a node has published and received.
#[derive(Debug, Default)]
struct Heads {
    /// This node's heads, as they were published last.
    published: Vec<FeedHead>,
    /// Seq of the message with these heads.
    message: u64,
    /// The heads of other nodes, and whether they were repeated.
    received: BTreeMap<(NodeId, Instance), (FeedHead, bool)>,
}

impl Heads {
    fn on_delivery(&mut self, node: &Node, delivery: &Delivery) {
        let Delivery::Message(envelope) = delivery else { return };
        let members = node.zone_members().into_iter().map(|member| member.node).collect();
        let writer = &envelope.source().node;
        // Each zone has its own witnesses.
        let is_near = node
            .zone_of(writer)
            .is_none_or(|zone| Some(zone) == node.zone_of(node.id()));
        if is_near && repeats(node.id(), writer, &members) {
            self.on_message(envelope);
        }
    }

    /// Records the heads that another node has published of its present feeds.
    fn on_message(&mut self, envelope: &Envelope) {
        let Ok(FeedHeads { heads }) = serde_json::from_slice(envelope.payload()) else {
            return;
        };
        let source = envelope.source();
        for head in heads {
            let feed = (head.node.clone(), head.instance);
            let is_known = self.received.get(&feed).is_some_and(|(known, _)| *known == head);
            let fits = self.received.len() < MAX_FEEDS || self.received.contains_key(&feed);
            if (&head.node, head.epoch) == (&source.node, source.epoch) && !is_known && fits {
                self.received.insert(feed, (head, false));
            }
        }
    }

    /// Publishes this node's heads if they have changed, and heads of other nodes that were not repeated yet.
    async fn publish(&mut self, node: &Node) {
        let mut own = Vec::new();
        for instance in Instance::ALL {
            let Some(store) = node.broker().store(instance).cloned() else {
                continue;
            };
            // Messages that cannot be stored are not in the head.
            let _ = node.all_stored(instance).await;
            let head = match store.may_block() {
                true => tokio::task::spawn_blocking(move || store.head()).await.ok().flatten(),
                false => store.head(),
            };
            own.extend(head.map(|(seq, hash)| FeedHead {
                instance,
                node: node.id().clone(),
                epoch: node.epoch(),
                seq,
                hash: hex(&hash),
            }));
        }
        let Some(heads) = self.next_message(&mut own) else {
            return;
        };
        let (Ok(topic), Ok(json)) = (
            Topic::new(&format!("{FEED_HEADS}:{}", node.id())),
            serde_json::to_string(&heads),
        ) else {
            return;
        };
        match node.publish(Instance::Security, &Draft::new(topic, EVENT).json(json)) {
            Ok(id) => self.on_published(own, id.seq),
            // The node stops, or cannot store anything. Both are reported elsewhere.
            Err(err) => tracing::debug!(%err, "cannot publish the heads of the messages on disk"),
        }
    }

    /// Returns the heads to publish, if any has changed. Removes unchanged ones from `own`.
    fn next_message(&self, own: &mut Vec<FeedHead>) -> Option<FeedHeads> {
        // The message with the heads is itself in a feed. It must not cause the next one.
        own.retain(|head| head.instance != Instance::Security || head.seq != self.message);
        let mut heads: Vec<FeedHead> = self
            .received
            .values()
            .filter(|(_, is_repeated)| !is_repeated)
            .map(|(head, _)| head.clone())
            .collect();
        let has_changed = !heads.is_empty() || own.iter().any(|head| !self.published.contains(head));
        heads.extend(own.iter().cloned());
        has_changed.then_some(FeedHeads { heads })
    }

    fn on_published(&mut self, own: Vec<FeedHead>, message: u64) {
        (self.published, self.message) = (own, message);
        for (_, is_repeated) in self.received.values_mut() {
            *is_repeated = true;
        }
    }
}

/// Whether a node repeats the heads of `writer`: the nodes that follow it by name do, in a circle.
fn repeats(node: &NodeId, writer: &NodeId, members: &BTreeSet<NodeId>) -> bool {
    let after = members.range::<NodeId, _>((Bound::Excluded(writer), Bound::Unbounded));
    let before = members.range::<NodeId, _>(..writer);
    after.chain(before).take(WITNESSES).any(|witness| witness == node)
}

#[cfg(test)]
mod tests {
    use bellwether_message::Epoch;

    use super::*;

    fn name(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn head(node: &str, instance: Instance, seq: u64) -> FeedHead {
        FeedHead {
            instance,
            node: name(node),
            epoch: Epoch(1),
            seq,
            hash: seq.to_string(),
        }
    }

    #[test]
    fn three_other_nodes_repeat_the_heads_of_each() {
        let members: BTreeSet<NodeId> = ["a", "b", "c", "d", "e"].map(name).into();
        let witnesses = |writer: &str, members: &BTreeSet<NodeId>| {
            let all = members.iter().filter(|node| repeats(node, &name(writer), members));
            all.map(ToString::to_string).collect::<String>()
        };
        assert_eq!(witnesses("a", &members), "bcd");
        assert_eq!(witnesses("d", &members), "abe");
        // It has just left.
        assert_eq!(witnesses("cc", &members), "ade");
        assert_eq!(witnesses("a", &["a", "b"].map(name).into()), "b");
        assert_eq!(witnesses("a", &["a"].map(name).into()), "");
    }

    #[test]
    fn heads_are_published_once_and_the_message_with_them_is_no_reason_for_another() {
        let mut heads = Heads::default();
        let stored = |security| vec![head("a", Instance::Audit, 5), head("a", Instance::Security, security)];
        let mut own = stored(3);
        assert_eq!(heads.next_message(&mut own).unwrap().heads, own);
        heads.on_published(own, 4);
        assert_eq!(heads.next_message(&mut stored(4)), None);
        // Heads of another node are repeated, once.
        let other = head("b", Instance::Audit, 9);
        heads
            .received
            .insert((name("b"), Instance::Audit), (other.clone(), false));
        let mut own = stored(4);
        let repeated = heads.next_message(&mut own).unwrap().heads;
        assert_eq!(repeated, [other, head("a", Instance::Audit, 5)]);
        heads.on_published(own, 5);
        assert_eq!(heads.next_message(&mut stored(5)), None);
        assert!(heads.next_message(&mut stored(6)).is_some());
    }
}
