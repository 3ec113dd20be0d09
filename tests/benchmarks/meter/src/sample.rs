//! The objects to measure: messages of a signed feed, and the nodes at both ends.

use std::sync::Arc;

use bellwether_broker::{Broker, InstanceSettings, Subscription};
use bellwether_message::{
    ContentType, Draft, Envelope, Instance, KeyRing, Opener, Pattern, Sealer, Source, Timestamp, Topic,
};

/// Name of the cluster of both nodes.
pub const CLUSTER: &str = "bench";
/// The feed's instance.
pub const INSTANCE: Instance = Instance::Events;
/// The measured payloads, by name and size in bytes.
pub const PAYLOADS: [(&str, usize); 2] = [("128 B", 128), ("1 KiB", 1024)];
/// Timestamp of the messages. It is some weeks after the epoch's number, as on a node that has run for that long.
pub const TIME: Timestamp = Timestamp::from_millis(1_803_000_000_000);
/// Default number of messages per round.
pub const BATCH: usize = 256;

/// The default topic; matches `orders:*`.
const TOPIC: &str = "orders:eu-west:1042:updated";

/// Returns the `n`th of many topics below `orders`.
pub fn topic(n: usize) -> Topic {
    Topic::new(&format!("orders:eu-west:{n}:updated")).expect("a topic")
}

/// Parses a pattern.
pub fn pattern(text: &str) -> Pattern {
    Pattern::new(text).expect("a pattern")
}

/// Creates a message on the default topic with a payload of `payload` bytes.
pub fn draft(payload: usize) -> Draft {
    draft_on(Topic::new(TOPIC).expect("a topic"), payload)
}

/// Creates a message on `topic` with a payload of `payload` bytes.
pub fn draft_on(topic: Topic, payload: usize) -> Draft {
    Draft::new(topic, "order_updated").payload(ContentType::Bytes, vec![b'x'; payload])
}

/// The keyring shared by both nodes.
pub fn keys() -> KeyRing {
    KeyRing::new(CLUSTER, ["a secret that is long enough to be taken"]).expect("a secret")
}

/// The source of the feed.
pub fn writer() -> Arc<Source> {
    source("writer")
}

/// Creates the feed's sealer.
pub fn sealer() -> Sealer {
    Sealer::new(CLUSTER, Some(&keys()), writer(), INSTANCE)
}

/// Creates an opener for the feed.
pub fn opener() -> Opener {
    let sealer = sealer();
    let header = sealer.header().expect("a signed feed");
    Opener::new(Some(&keys()), CLUSTER, header).expect("the same keys")
}

/// Seals the drafts as the beginning of the feed, from seq 1.
pub fn feed(drafts: impl IntoIterator<Item = Draft>) -> Vec<Envelope> {
    let sealer = sealer();
    (1..)
        .zip(drafts)
        .map(|(seq, draft)| seal(&sealer, &draft, seq))
        .collect()
}

/// Seals one message of the feed.
pub fn seal(sealer: &Sealer, draft: &Draft, seq: u64) -> Envelope {
    sealer.seal_one(draft, seq, TIME).expect("a short head")
}

/// Creates the broker of the node that publishes the feed.
pub fn writing_broker() -> Broker {
    broker(&writer())
}

/// Creates the broker of a node that receives the feed.
pub fn receiving_broker() -> Broker {
    broker(&source("reader"))
}

/// Subscribes to all topics below `orders`.
pub fn subscribe(broker: &Broker) -> Subscription {
    broker
        .subscribe(INSTANCE, [pattern("orders:*")])
        .expect("a subscription")
}

/// Reads everything buffered for the subscription. Returns the number of deliveries.
pub fn drain(subscription: &mut Subscription) -> usize {
    std::iter::from_fn(|| subscription.try_next()).count()
}

fn source(node: &str) -> Arc<Source> {
    Arc::new(Source::new(node, 1_800_000_000_000).expect("a node id"))
}

fn broker(source: &Source) -> Broker {
    let settings = Instance::ALL.map(InstanceSettings::default_for);
    Broker::new(CLUSTER, source.clone(), Some(&keys()), &settings)
}
