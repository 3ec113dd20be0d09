//! A mesh in which some nodes have the last release, as while it is upgraded node by node.

use std::collections::BTreeMap;

use bellwether_tests::environment::last_release;
use bellwether_tests::{Item, Lab, Process, Stream, wait_until_linked};

const INSTANCES: [&str; 2] = ["events", "alerts"];
const ALL: &[&str] = &["events/*", "alerts/*"];

/// Number of messages of each instance and node.
type Counts = BTreeMap<(String, String), u64>;

/// Publishes on a node, in each instance, the next `count` numbers.
async fn publish(node: &Process, count: u64, published: &mut Counts) {
    let mut client = node.client().await;
    for instance in INSTANCES {
        let next = published
            .entry((instance.to_owned(), node.name().to_owned()))
            .or_default();
        for number in *next..*next + count {
            client.publish(instance, node.name(), number.to_string()).await;
        }
        *next += count;
    }
}

/// A subscriber of one node, and its deliveries.
struct Reader {
    stream: Stream,
    received: Counts,
    has_resumed: bool,
}

impl Reader {
    async fn at(node: &Process) -> Self {
        let stream = node.client().await.subscribe_from(ALL, "live").await;
        assert_eq!(stream.live(), (3, 3), "{}", node.name());
        Self {
            stream,
            received: Counts::new(),
            has_resumed: false,
        }
    }

    /// Continues at a node that was started again.
    async fn resume_at(&mut self, node: &Process) {
        self.stream = node.client().await.resume(ALL, self.stream.resume_token()).await;
        self.has_resumed = true;
    }

    /// Reads until everything published has arrived. Panics unless each message comes once and in order.
    async fn read_all(&mut self, published: &Counts) {
        while self.received != *published {
            match self.stream.next().await {
                Some(Item::Message(message)) => {
                    let feed = (message.instance.clone(), message.reporting_node.clone());
                    let next = self.received.entry(feed).or_default();
                    assert_eq!(message.text(), next.to_string(), "{message:?}");
                    assert!(message.signed, "{message:?}");
                    *next += 1;
                }
                // A node that was started again does not know how its own last epoch has ended.
                Some(Item::EpochEnded(ended)) => assert!(self.has_resumed || ended["tail_unknown"] == false, "{ended}"),
                Some(Item::Subscribed { .. } | Item::Live(_)) => {}
                other => panic!("{other:?} after {:?}", self.received),
            }
        }
    }
}

/// Goal: nodes of two releases lose nothing between them, also while one after the other is upgraded. Method: one node
/// of each release joins by a node of the other.
#[tokio::test]
async fn a_mesh_is_upgraded_node_by_node_without_loss() {
    let Some(earlier) = last_release() else { return };
    let lab = Lab::default();
    let a = lab.node("a").program(&earlier).start().await;
    let b = lab.node("b").seed(a.mesh()).start().await;
    let c = lab.node("c").program(&earlier).seed(b.mesh()).start().await;
    let mut nodes = [a, b, c];
    wait_until_linked(&nodes).await;

    let mut published = Counts::new();
    let mut readers = Vec::new();
    for node in &nodes {
        readers.push(Reader::at(node).await);
    }
    for node in &nodes {
        publish(node, 100, &mut published).await;
    }
    for reader in &mut readers {
        reader.read_all(&published).await;
    }

    for (upgraded, seed) in [(0, 1), (2, 0)] {
        assert_eq!(nodes[upgraded].terminate().await, 0);
        for (index, node) in nodes.iter().enumerate() {
            if index != upgraded {
                publish(node, 50, &mut published).await;
            }
        }
        nodes[upgraded] = lab.restart(&nodes[upgraded], &nodes[seed]).await;
        readers[upgraded].resume_at(&nodes[upgraded]).await;
        wait_until_linked(&nodes).await;
        for node in &nodes {
            publish(node, 50, &mut published).await;
        }
        for reader in &mut readers {
            reader.read_all(&published).await;
        }
    }
}
