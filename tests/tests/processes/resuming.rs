//! Resumed subscriptions continue where they stopped: no message is missing or repeated.

use std::collections::BTreeMap;

use bellwether::Instance;
use bellwether_tests::deadline::{SOON, eventually, soon};
use bellwether_tests::environment::last_release;
use bellwether_tests::program::spawn;
use bellwether_tests::{Client, Item, Lab, Message, Stream, Traffic, wait_until_linked};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{ChildStderr, ChildStdout};
use tokio::time::timeout;

const ALL: &[&str] = &["events/*"];

/// The last received seq of each feed, by node and epoch.
#[derive(Debug, Default)]
pub(super) struct Received(BTreeMap<(String, u64), u64>);

impl Received {
    /// Records a message. Panics unless it is the next of its feed; all messages match.
    pub(super) fn take(&mut self, message: &Message) {
        let (_, node, epoch, seq) = message.id_parts();
        let last = self.0.entry((node.to_owned(), epoch)).or_default();
        assert_eq!(seq, *last + 1, "of {node}: {message:?}");
        *last = seq;
    }

    /// Reads until `is_enough` returns true. Returns the ends of epochs. Panics at a gap.
    async fn read(&mut self, stream: &mut Stream, is_enough: impl Fn(&Self) -> bool) -> Vec<Value> {
        let mut ended = Vec::new();
        while !is_enough(self) {
            match stream.next().await {
                Some(Item::Message(message)) => self.take(&message),
                Some(Item::EpochEnded(end)) => ended.push(end),
                Some(Item::Subscribed { .. } | Item::Live(_)) => {}
                other => panic!("{other:?}"),
            }
        }
        ended
    }

    /// Number of messages received from a node, over all its epochs.
    fn of(&self, node: &str) -> u64 {
        let feeds = self.0.iter().filter(|((name, _), _)| name == node);
        feeds.map(|(_, last)| last).sum()
    }
}

async fn publish(client: &mut Client, node: &str, count: u64) {
    for number in 0..count {
        client.publish("events", node, number.to_string()).await;
    }
}

/// Goal: a client that reconnects repeatedly while three nodes publish receives every message once. Method: it reads
/// some messages, drops its connection, and reconnects to another node, at once or after a while.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_reconnects_under_load_gets_every_message_once() {
    let lab = Lab::default();
    let nodes = lab.three().await;
    let mut traffic = Vec::new();
    for node in &nodes {
        traffic.push(Traffic::begin(node, "events", node.name()).await);
    }
    let mut received = Received::default();
    let mut stream = nodes[1].client().await.subscribe_from(ALL, "earliest").await;
    for round in 0..9 {
        for _ in 0..150 {
            match stream.next().await {
                Some(Item::Message(message)) => received.take(&message),
                Some(Item::Subscribed { .. }) => {}
                Some(Item::Live(live)) => assert_eq!(live["incomplete"], Value::Array(Vec::new())),
                other => panic!("{other:?}"),
            }
        }
        let token = stream.resume_token().to_owned();
        drop(stream);
        if round % 3 == 2 {
            let so_far = received.of("a");
            let published = async || {
                let instances: Vec<Value> = nodes[0].client().await.list("/v1/instances").await;
                instances[0]["published"].as_u64() > Some(so_far + 100)
            };
            eventually("a has published more messages meanwhile", published).await;
        }
        stream = nodes[round % 3].client().await.resume(ALL, &token).await;
    }
    let mut published = BTreeMap::new();
    for (node, traffic) in nodes.iter().zip(traffic) {
        published.insert(node.name(), traffic.stop().await);
    }
    let has_all = |received: &Received| published.iter().all(|(node, count)| received.of(node) >= *count);
    assert!(received.read(&mut stream, has_all).await.is_empty());
    for (node, count) in published {
        assert_eq!(received.of(node), count, "of {node}");
    }
}

#[tokio::test]
async fn a_client_resumes_at_another_node_when_its_own_dies() {
    let lab = Lab::default();
    let [a, mut b, c] = lab.three().await;
    let mut received = Received::default();
    let mut stream = b.client().await.subscribe_from(ALL, "live").await;
    for node in [&a, &b, &c] {
        publish(&mut node.client().await, node.name(), 2).await;
    }
    for _ in 0..6 {
        received.take(&stream.message().await);
    }
    b.kill().await;
    for node in [&a, &c] {
        publish(&mut node.client().await, node.name(), 2).await;
    }
    let mut stream = c.client().await.resume(ALL, stream.resume_token()).await;
    let has_all = |received: &Received| received.of("a") >= 4 && received.of("c") >= 4;
    assert!(received.read(&mut stream, has_all).await.is_empty());
    // The old epoch has ended, and the new one is received from its first message on.
    let b = lab.restart(&b, &a).await;
    publish(&mut b.client().await, "b", 1).await;
    let ended = received.read(&mut stream, |received| received.of("b") >= 3).await;
    assert!(matches!(&ended[..], [.., end] if end["node"] == "b"), "{ended:?}");
}

/// `bellwether sub` resumes automatically, and is notified of each end of an epoch once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sub_resumes_when_its_node_is_killed_and_restarted() {
    let lab = Lab::default();
    let [a, mut b, c] = lab.three().await;
    let mut sub = spawn(&mut b.command("sub events * --format json"));
    let mut output = Output {
        lines: BufReader::new(sub.stdout.take().unwrap()).lines(),
        errors: BufReader::new(sub.stderr.take().unwrap()).lines(),
        received: Received::default(),
        ended: Vec::new(),
    };
    output.wait_for_error_line("subscribed, live on 3 of 3 nodes").await;
    publish(&mut b.client().await, "b", 3).await;
    output.until(|received| received.of("b") == 3).await;
    let traffic = [
        Traffic::begin(&a, "events", "a").await,
        Traffic::begin(&c, "events", "c").await,
    ];
    output
        .until(|received| received.of("a") > 50 && received.of("c") > 50)
        .await;
    b.kill().await;
    output.wait_for_error_line("is gone; trying until it is back").await;
    let b = lab.restart(&b, &a).await;
    output.wait_for_error_line("resumed where it stood").await;
    publish(&mut b.client().await, "b", 2).await;
    let mut published = Vec::new();
    for traffic in traffic {
        published.push(traffic.stop().await);
    }
    output
        .until(|received| received.of("a") >= published[0] && received.of("c") >= published[1] && received.of("b") >= 5)
        .await;
    assert_eq!(output.received.of("a"), published[0]);
    assert_eq!(output.received.of("c"), published[1]);
    // After a clean stop, the node itself has reported its last message.
    let mut b = b;
    assert_eq!(b.terminate().await, 0);
    let b = lab.restart(&b, &a).await;
    output.wait_for_error_line("resumed where it stood").await;
    publish(&mut b.client().await, "b", 1).await;
    output.until(|received| received.of("b") == 6).await;
    let ends = output
        .ended
        .iter()
        .map(|ended| [&ended["node"], &ended["last_seq"], &ended["tail_unknown"]]);
    let expected = [json!(["b", 3, true]), json!(["b", 2, false])];
    assert_eq!(
        ends.map(|ended| json!(ended)).collect::<Vec<_>>(),
        expected,
        "each once"
    );
}

/// The output of `bellwether sub`.
struct Output {
    lines: Lines<BufReader<ChildStdout>>,
    errors: Lines<BufReader<ChildStderr>>,
    received: Received,
    ended: Vec<Value>,
}

impl Output {
    async fn wait_for_error_line(&mut self, words: &str) {
        let reading = async {
            loop {
                let line = self
                    .errors
                    .next_line()
                    .await
                    .unwrap()
                    .expect("the program is still running");
                if line.contains(words) {
                    return;
                }
            }
        };
        soon(&format!("a line on standard error with: {words}"), reading).await;
    }

    /// Records messages until `is_enough` returns true. Panics at a gap.
    async fn until(&mut self, is_enough: impl Fn(&Received) -> bool) {
        while !is_enough(&self.received) {
            let line = timeout(SOON, self.lines.next_line()).await;
            let line = line.unwrap_or_else(|_| panic!("no further output after {:?}", self.received));
            let line = line.unwrap().expect("the program is still running");
            let mut item: Value = serde_json::from_str(&line).unwrap();
            if item.get("id").is_some() {
                self.received.take(&serde_json::from_value(item).unwrap());
            } else if item.get("epoch_ended").is_some() {
                self.ended.push(item["epoch_ended"].take());
            } else {
                assert!(item.get("live").is_some(), "{line}");
            }
        }
    }
}

/// The token for all instances has the compact layout, and the token for one instance has the plain layout.
#[tokio::test]
async fn a_client_resumes_at_a_node_of_the_last_release_and_back() {
    let Some(earlier) = last_release() else { return };
    let every_instance = Instance::ALL.map(|instance| format!("{instance}/new"));
    let every_instance: Vec<&str> = every_instance.iter().map(String::as_str).collect();
    for patterns in [ALL, &every_instance] {
        let lab = Lab::default();
        let new = lab.node("new").listen(lab.free_address()).start().await;
        let old = lab.node("old").program(&earlier).seed(new.mesh()).start().await;
        wait_until_linked(&[&new, &old]).await;
        let (mut received, mut stream) = (
            Received::default(),
            new.client().await.subscribe_from(patterns, "live").await,
        );
        publish(&mut new.client().await, "new", 1).await;
        received.take(&stream.message().await);
        for (node, count) in [(&old, 2), (&new, 3)] {
            let token = stream.resume_token().to_owned();
            drop(stream);
            publish(&mut new.client().await, "new", 1).await;
            stream = node.client().await.resume(patterns, &token).await;
            let mut replaying = patterns.len();
            while replaying > 0 {
                match stream.next().await {
                    Some(Item::Message(message)) => received.take(&message),
                    Some(Item::Live(live)) if live["incomplete"] == json!([]) => replaying -= 1,
                    Some(Item::Subscribed { .. }) => {}
                    other => panic!("{patterns:?}: {other:?}"),
                }
            }
            assert_eq!(received.of("new"), count, "{patterns:?}");
        }
    }
}

#[tokio::test]
async fn subscribers_of_a_busy_topic_are_told_of_a_lost_host_and_those_in_rust_on_request() {
    use bellwether_client::{Client, Delivery, Instance, Pattern};
    use bellwether_tests::deadline::under_load;

    let lab = Lab::default();
    let [a, _b, mut c] = lab.three().await;
    let client = Client::connect(a.url().as_str()).await.unwrap();
    let request = client.subscribe([(Instance::Events, Pattern::new("t").unwrap())]);
    let mut plain = request.clone().open().await.unwrap();
    let mut asking = request.with_lost_nodes().open().await.unwrap();
    let mut publisher = a.client().await;
    c.kill().await;
    let told = async {
        loop {
            publisher.publish("events", "t", "busy").await;
            if let Some(Ok(Delivery::Subscribed(report))) = asking.next().await
                && !report.unreached.is_empty()
            {
                return report.unreached;
            }
        }
    };
    assert_eq!(under_load("the notice", told).await[0].as_str(), "c");
    publisher.publish("events", "t", "last").await;
    loop {
        match under_load("the last message", plain.next()).await.unwrap().unwrap() {
            Delivery::Message(message) if message.payload == "last" => break,
            Delivery::Subscribed(report) => assert!(report.unreached.is_empty(), "{report:?}"),
            _ => {}
        }
    }
}
