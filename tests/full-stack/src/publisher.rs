//! Publishers: tasks that publish on a node while the load lasts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether::publishing::PublishConfirmedError;
use bellwether::{Confirm, Draft, Instance, MessageId, Node, PublishError, Topic};
use bellwether_history::{Kind, NodeEpoch};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::plan::PublisherPlan;
use crate::record::Record;
use crate::rng::{Fingerprint, Rng};

/// Longest wait of a publisher for the nodes that keep copies.
const COPIED_WITHIN: Duration = Duration::from_secs(5);
/// Time after which a message is published again that was not copied or was refused.
const PUBLISH_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The nodes that would have to confirm a message are recorded after one of this many bursts.
const RECEIVERS_EVERY: u64 = 8;

/// Publishes on one node and records each publish in the history. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Publisher {
    node: Node,
    node_epoch: NodeEpoch,
    record: Record,
    calls: Arc<AtomicU64>,
}

impl Publisher {
    /// Creates a publisher for a node that has just started.
    pub fn new(node: &Node, node_epoch: &NodeEpoch, record: &Record) -> Self {
        Self {
            node: node.clone(),
            node_epoch: node_epoch.clone(),
            record: record.clone(),
            calls: Arc::default(),
        }
    }

    /// Publishes one message.
    ///
    /// # Errors
    /// The node refuses it.
    pub fn publish(&self, instance: Instance, topic: &str, bytes: usize) -> Result<MessageId, PublishError> {
        let (call, draft) = self.call(instance, topic, bytes);
        let published = self.node.publish(instance, &draft);
        match &published {
            Ok(id) => self.on_published(call, id),
            Err(err) => self.on_refused(call, err.to_string()),
        }
        published
    }

    /// Publishes one message, and waits until it is on the disks of all nodes that are to keep a copy. Then it has to
    /// survive the loss of this node's disk, like everything that was published before. Returns whether it is there.
    async fn publish_copied(&self, (instance, copies): (Instance, usize), topic: &str, bytes: usize) -> bool {
        let (call, draft) = self.call(instance, topic, bytes);
        let publishing = self
            .node
            .publish_confirmed(instance, &draft, Confirm::Peers(copies), COPIED_WITHIN);
        match publishing.await {
            Ok(confirmed) => {
                self.on_published(call, &confirmed.id);
                if confirmed.is_confirmed() {
                    self.on_stored(&confirmed.id);
                }
                return confirmed.is_confirmed();
            }
            // It was published, with a seq that is unknown here.
            Err(PublishConfirmedError::NotStored(_)) => self.record.reached("full disk"),
            Err(err) => self.on_refused(call, err.to_string()),
        }
        false
    }

    /// Publishes until a message is on the disks of all nodes that are to keep a copy. Returns false if the deadline has
    /// passed.
    pub async fn publish_until_copied(&self, instance: Instance, copies: usize, deadline: Instant) -> bool {
        while Instant::now() < deadline {
            if self.publish_copied((instance, copies), "orders:eu:new", 16).await {
                return true;
            }
            // Until the disk has room again.
            sleep(PUBLISH_AGAIN_AFTER).await;
        }
        false
    }

    /// Name of the node.
    pub fn node(&self) -> &str {
        &self.node_epoch.node
    }

    /// Waits until a message is on disk, or cannot be stored, and records that.
    async fn record_stored(&self, id: MessageId) {
        match self.node.stored(&id).await {
            Ok(()) => self.on_stored(&id),
            Err(_) => self.record.reached("full disk"),
        }
    }

    /// Records a call of the node, and creates its message.
    fn call(&self, instance: Instance, topic: &str, bytes: usize) -> (u64, Draft) {
        let call = self.calls.fetch_add(1, Ordering::Relaxed) + 1;
        let mut text = format!("{}/{}/{call}/", self.node_epoch.node, self.node_epoch.epoch);
        text.extend(std::iter::repeat_n('.', bytes.saturating_sub(text.len())));
        let hash = Fingerprint::of(text.as_bytes());
        self.record
            .node_event(&self.node_epoch, Kind::publish_call(call, instance, topic, hash));
        let topic = Topic::new(topic).expect("topics of plans are valid");
        (call, Draft::new(topic, "simulated").text(text))
    }

    fn on_published(&self, call: u64, id: &MessageId) {
        self.record
            .node_event(&self.node_epoch, Kind::PublishAck { call, seq: id.seq });
    }

    fn on_refused(&self, call: u64, error: String) {
        self.record
            .node_event(&self.node_epoch, Kind::PublishFail { call, error });
    }

    fn on_stored(&self, id: &MessageId) {
        let (instance, seq) = (id.instance, id.seq);
        self.record.node_event(&self.node_epoch, Kind::Stored { instance, seq });
    }

    /// Records the nodes that would have to confirm a message. Asking them would change the traffic of every seed.
    fn record_receivers(&self, instance: Instance, topic: &str) {
        if let Some(mesh) = (self.node.internals().mesh()).filter(|mesh| mesh.has_joined() && mesh.zone().is_none()) {
            let peers = mesh.possible_receivers(instance, topic).into_iter();
            let (topic, peers) = (topic.into(), peers.map(|peer| peer.node.as_str().into()).collect());
            self.record
                .node_event(&self.node_epoch, Kind::WouldConfirm { instance, topic, peers });
        }
    }

    /// Publishes as planned, until the node refuses or the load ends. If other nodes keep copies of the messages on
    /// disk, only copied ones count as stored.
    pub async fn run(self, plan: PublisherPlan, copies: usize, mut rng: Rng, mut load: watch::Receiver<bool>) {
        for burst in 0.. {
            tokio::select! {
                biased;
                ended = load.wait_for(|goes_on| !goes_on) => {
                    drop(ended);
                    return;
                }
                () = sleep(plan.every) => {}
            }
            let mut last = None;
            for _ in 0..plan.burst {
                let topic = rng.pick(&plan.topics).clone();
                match self.publish(plan.instance, &topic, plan.bytes) {
                    Ok(id) => last = Some(id),
                    // The disk is full, or slower than the publisher.
                    Err(PublishError::Storage(_)) => break,
                    Err(_) => return,
                }
            }
            if burst % RECEIVERS_EVERY == 0 && last.is_some() {
                (plan.topics.iter()).for_each(|topic| self.record_receivers(plan.instance, topic));
            }
            match last.filter(|_| self.node.is_on_disk(plan.instance)) {
                Some(_) if copies > 0 => {
                    let topic = rng.pick(&plan.topics).clone();
                    self.publish_copied((plan.instance, copies), &topic, plan.bytes).await;
                }
                Some(last) => self.record_stored(last).await,
                None => {}
            }
        }
    }
}
