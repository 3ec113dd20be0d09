//! Two linked nodes, and checks of the messages that a subscriber on one receives from the other.

use bellwether::catalogue::{MessageType, all_types, type_of, types_named};
use bellwether::integration::Sent;
use bellwether::{Delivery, Draft, Envelope, Instance, Node, NodeBuilder, Subscription};
pub(crate) use bellwether_tests::deadline::until;
use bellwether_tests::embedded::next_delivery;
pub(crate) use bellwether_tests::embedded::{Lab, address, pattern, topic, wait_until_linked};
pub(crate) use bellwether_tests::json::AssertHas;
use serde_json::Value;

/// Event tag of a message published to show that no other arrived before it.
const MARKER: &str = "marker";

/// Configures a node whose integration helper is on, but reports nothing by itself.
pub(crate) fn silent(lab: &Lab, name: &str) -> NodeBuilder {
    lab.builder(name).integration(|integration| {
        integration.enabled = true;
        integration.report_system = false;
        integration.report_health = false;
        integration.report_metrics = false;
        integration.report_members = false;
    })
}

/// Two linked nodes: `a` publishes, `b` subscribes.
pub(crate) struct Pair {
    pub(crate) lab: Lab,
    pub(crate) a: Node,
    pub(crate) b: Node,
}

impl Pair {
    pub(crate) async fn new() -> Self {
        let lab = Lab::default();
        let (a, b) = (silent(&lab, "a"), silent(&lab, "b"));
        Self::of(lab, a, b).await
    }

    /// Nodes that publish nothing at all by themselves. Others compare the alerts that they know.
    pub(crate) async fn without_alerting() -> Self {
        let lab = Lab::default();
        let builder = |name| silent(&lab, name).integration(|integration| integration.alerting.enabled = false);
        let (a, b) = (builder("a"), builder("b"));
        Self::of(lab, a, b).await
    }

    pub(crate) async fn of(lab: Lab, a: NodeBuilder, b: NodeBuilder) -> Self {
        let a = a.start().await.unwrap();
        let b = b.seed(address(&a)).start().await.unwrap();
        wait_until_linked([&a, &b]).await;
        Self { lab, a, b }
    }

    /// Subscribes on `b`, to topics and patterns as ExESDB Gater writes them.
    pub(crate) async fn subscribe(&self, instance: Instance, topics: &[&str]) -> Subscription {
        subscribe(&self.b, instance, topics).await
    }

    /// Publishes a payload with an event tag on `a`.
    pub(crate) fn publish(&self, instance: Instance, topic: &str, tag: &str, payload: &Value) {
        let draft = Draft::new(self::topic(topic), tag.to_owned()).json(payload.to_string());
        self.a.publish(instance, &draft).unwrap();
    }

    /// Publishes a typed message on `a`, on its default topic if `on` is `None`.
    pub(crate) fn publish_typed(&self, message_type: &'static MessageType, payload: Value, on: Option<&str>) {
        self.a.publish_payload(message_type, payload, on.map(topic)).unwrap();
    }

    /// Checks that no unread message is left, by publishing a marker on this topic that must arrive next.
    pub(crate) async fn assert_no_more_messages(&self, subscription: &mut Subscription, topic: &str) {
        self.publish(subscription.instance(), topic, MARKER, &Value::Null);
        assert_eq!(
            next(subscription).await.head().event,
            MARKER,
            "unexpected message on {topic}"
        );
    }
}

/// Finds a message type by name, and checks that there is only one.
pub(crate) fn type_named(name: &str) -> &'static MessageType {
    match types_named(name).as_slice() {
        [one] => one,
        found => panic!("{} of {} types are called {name}", found.len(), all_types().count()),
    }
}

/// Checks that the integration helper has published a message.
pub(crate) fn assert_published(outcome: bellwether::integration::Outcome) {
    assert!(matches!(outcome, Ok(Sent::Published(_))), "{outcome:?}");
}

/// Subscribes, and checks that the subscription is live on every node.
pub(crate) async fn subscribe(node: &Node, instance: Instance, topics: &[&str]) -> Subscription {
    bellwether_tests::embedded::subscribe_to_all(node, instance, topics).await
}

/// Returns the next message. Ends of feeds are skipped, since nodes may have left.
pub(crate) async fn next(subscription: &mut Subscription) -> Envelope {
    loop {
        match next_delivery(subscription).await {
            Delivery::Message(envelope) => return envelope,
            Delivery::EpochEnded(_) => {}
            other => panic!("{other:?} on {:?}", subscription.patterns()),
        }
    }
}

/// Returns the payload of the next message. Checks that it is signed, comes from `a`, and has this event tag and this
/// topic, by its canonical name.
pub(crate) async fn receive(subscription: &mut Subscription, topic: &str, tag: &str) -> Value {
    let envelope = next(subscription).await;
    let head = envelope.head();
    assert_eq!((envelope.topic(), head.event), (topic, tag));
    assert!(envelope.is_signed());
    assert_eq!(envelope.reporting_node(), "a");
    payload(&envelope)
}

/// Like [`receive`], for a message of the catalogue: also checks that the payload is valid and has a timestamp in the
/// standard format.
pub(crate) async fn receive_typed(subscription: &mut Subscription, topic: &str, tag: &str) -> Value {
    let payload = receive(subscription, topic, tag).await;
    let message_type = type_of(subscription.instance(), tag).unwrap();
    let validated = message_type.validate(payload.clone()).unwrap();
    assert_eq!(validated, payload, "published payloads must be normalized");
    let time = payload["timestamp"].as_str().unwrap();
    assert!(
        time.len() == 24 && time.ends_with('Z'),
        "expected UTC with milliseconds: {time}"
    );
    payload
}

pub(crate) fn payload(envelope: &Envelope) -> Value {
    serde_json::from_slice(envelope.payload()).unwrap()
}
