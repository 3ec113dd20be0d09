//! Nodes inside the test's own process, as programs embed them, and helpers for them.

use std::sync::Arc;
use std::time::Duration;

use bellwether::config::{Secrets, Storage};
use bellwether::messages::Source;
use bellwether::status::MemberState;
use bellwether::subscriptions::FeedPosition;
use bellwether::{
    Config, Delivery, Draft, Envelope, Instance, Member, Node, NodeBuilder, NodeId, Pattern, Subscription, Topic,
};
use serde_json::Value;

pub use crate::Lab;
use crate::deadline::{soon, until};

impl Lab {
    /// The configuration of a node that has no mesh, for `Node::start`.
    pub fn config(&self, name: &str) -> Config {
        let mut config = Config::new(NodeId::new(name).expect("a valid name"));
        config.listen = self.any_port();
        config.data_dir = Some(self.folder().join(name));
        config
    }

    /// The lab's secret, for a [`Config`].
    pub fn secrets(&self) -> Secrets {
        Secrets::new([self.secret()]).expect("it is long enough")
    }

    /// Configures a node that has no mesh.
    pub fn without_secret(&self, name: &str) -> NodeBuilder {
        let id = NodeId::new(name).expect("a valid name");
        Node::builder(id).data_dir(self.folder().join(name))
    }

    /// Configures a node with the lab's secret and address.
    pub fn builder(&self, name: &str) -> NodeBuilder {
        let builder = self.without_secret(name).listen(self.any_port());
        let builder = builder.secrets([self.secret()]).expect("it is long enough");
        builder.drain_timeout(Duration::from_secs(5))
    }

    /// Configures a node that keeps `audit` on disk.
    pub fn on_disk(&self, name: &str) -> NodeBuilder {
        let builder = self.builder(name);
        builder.instance(Instance::Audit, |audit| audit.storage = Storage::Disk)
    }

    /// Configures a node that joins others.
    pub fn joining(&self, name: &str, seeds: &[&Node]) -> NodeBuilder {
        let seeds = seeds.iter().map(|seed| address(seed));
        seeds.fold(self.builder(name), NodeBuilder::seed)
    }

    /// Starts a node that joins others.
    pub async fn start(&self, name: &str, seeds: &[&Node]) -> Node {
        let started = self.joining(name, seeds).start().await;
        started.unwrap_or_else(|err| panic!("{name} does not start: {err}"))
    }

    /// Starts two nodes, and waits until they are linked.
    pub async fn two_embedded(&self) -> [Node; 2] {
        let a = self.start("a", &[]).await;
        let b = self.start("b", &[&a]).await;
        linked([a, b]).await
    }

    /// Starts three nodes, and waits until they are linked.
    pub async fn three_embedded(&self) -> [Node; 3] {
        let a = self.start("a", &[]).await;
        let seeds = [&a];
        let (b, c) = tokio::join!(self.start("b", &seeds), self.start("c", &seeds));
        linked([a, b, c]).await
    }
}

/// The address of a node for other nodes.
pub fn address(node: &Node) -> String {
    node.listen_addr().expect("it has a secret").to_string()
}

/// Waits until all nodes are linked with each other in both directions, and know no other node.
pub async fn wait_until_linked<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    let nodes: Vec<&Node> = nodes.into_iter().collect();
    let is_linked = |member: &Member| member.inbound && member.outbound && member.state != MemberState::Down;
    for node in &nodes {
        until("all nodes are linked", || {
            let members = node.members();
            members.len() == nodes.len() && members.iter().all(is_linked)
        })
        .await;
    }
}

/// Returns the nodes once they are linked.
pub async fn linked<const N: usize>(nodes: [Node; N]) -> [Node; N] {
    wait_until_linked(&nodes).await;
    nodes
}

/// A position in the feed of a node's present epoch.
pub fn position(node: &Node, instance: Instance, seq: u64) -> FeedPosition {
    let (node, epoch) = (node.id().clone(), node.epoch());
    let source = Arc::new(Source { node, epoch });
    FeedPosition { instance, source, seq }
}

/// A message with a text.
pub fn draft(topic: &str, text: &str) -> Draft {
    Draft::new(self::topic(topic), "e").text(text)
}

/// A message with an event tag and JSON.
pub fn json_draft(topic: &str, event: &str, json: impl Into<String>) -> Draft {
    Draft::new(self::topic(topic), event.to_owned()).json(json)
}

/// A topic.
pub fn topic(text: &str) -> Topic {
    Topic::new(text).expect("a valid topic")
}

/// A pattern for topics.
pub fn pattern(text: &str) -> Pattern {
    Pattern::new(text).expect("a valid pattern")
}

/// Subscribes to one pattern, and expects all nodes to confirm it.
pub async fn subscribe(node: &Node, instance: Instance, topics: &str) -> Subscription {
    subscribe_to_all(node, instance, &[topics]).await
}

/// Subscribes to several patterns, and expects all nodes to confirm them.
pub async fn subscribe_to_all(node: &Node, instance: Instance, topics: &[&str]) -> Subscription {
    let subscribed = node.subscribe(instance, topics.iter().map(|text| pattern(text))).await;
    let (subscription, mut report) = subscribed.expect("the node accepts the subscription");
    // The node answers after two seconds, which may be too few on a busy machine.
    if !report.is_complete() {
        report = soon(
            "all nodes confirm the subscription",
            node.internals().became_live(&subscription),
        )
        .await;
    }
    assert!(report.is_complete(), "{report:?}");
    subscription
}

/// The next delivery.
pub async fn next_delivery(subscription: &mut Subscription) -> Delivery {
    let what = format!("a delivery on {:?}", subscription.patterns());
    let delivery = soon(&what, subscription.next()).await;
    delivery.expect("the subscription is open")
}

/// The next delivery, which must be a message.
pub async fn next_message(subscription: &mut Subscription) -> Envelope {
    match next_delivery(subscription).await {
        Delivery::Message(envelope) => envelope,
        other => panic!("{other:?}"),
    }
}

/// The text of the next message.
pub async fn next_text(subscription: &mut Subscription) -> String {
    let envelope = next_message(subscription).await;
    String::from_utf8(envelope.payload().to_vec()).expect("it is text")
}

/// The next message, and its JSON.
pub async fn next_json(subscription: &mut Subscription) -> (Envelope, Value) {
    let envelope = next_message(subscription).await;
    let payload = serde_json::from_slice(envelope.payload()).expect("it is JSON");
    (envelope, payload)
}

/// The topics of the next messages, up to one on a topic that ends with `last`.
pub async fn topics(subscription: &mut Subscription) -> Vec<String> {
    let mut topics = Vec::new();
    loop {
        let topic = next_message(subscription).await.topic().to_owned();
        if topic.ends_with("last") {
            return topics;
        }
        topics.push(topic);
    }
}
