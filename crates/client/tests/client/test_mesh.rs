//! Nodes with their gateways, and helpers that wait for them.

use std::net::SocketAddr;

use bellwether::Node;
use bellwether::config::InstanceSettings;
use bellwether_access::Access;
use bellwether_client::{Client, ContentType, Delivery, Draft, Instance, Message, Pattern, Subscription, Topic};
use bellwether_gateway::{Gateway, ServeError};
use bellwether_tests::deadline::SOON;
use bellwether_tests::embedded::Lab;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The nodes of one test.
pub(crate) struct TestMesh {
    pub(crate) lab: Lab,
}

/// A node with its gateway.
pub(crate) struct ServedNode {
    pub(crate) node: Node,
    pub(crate) addr: SocketAddr,
    stop: CancellationToken,
    serving: JoinHandle<Result<(), ServeError>>,
}

impl TestMesh {
    pub(crate) fn new() -> Self {
        Self { lab: Lab::default() }
    }

    pub(crate) async fn start(&self, name: &str, seeds: &[&ServedNode]) -> ServedNode {
        let any = self.lab.any_port();
        self.start_at(name, any, any, seeds, |_| {}).await
    }

    /// Starts a node at these addresses, with changed settings for `events`.
    pub(crate) async fn start_at(
        &self,
        name: &str,
        listen: SocketAddr,
        http: SocketAddr,
        seeds: &[&ServedNode],
        events: impl FnOnce(&mut InstanceSettings),
    ) -> ServedNode {
        let seeds: Vec<&Node> = seeds.iter().map(|seed| &seed.node).collect();
        let builder = self.lab.joining(name, &seeds).listen(listen);
        let node = builder.instance(Instance::Events, events).start().await.unwrap();
        let gateway = Gateway::bind(http).unwrap();
        let addr = gateway.local_addr().unwrap();
        let stop = CancellationToken::new();
        let serving = tokio::spawn(gateway.serve(node.clone(), Access::open(), stop.clone()));
        ServedNode {
            node,
            addr,
            stop,
            serving,
        }
    }
}

impl ServedNode {
    pub(crate) async fn client(&self) -> Client {
        Client::connect(format!("http://{}", self.addr)).await.unwrap()
    }

    pub(crate) async fn shutdown(self) {
        self.node.shutdown().await;
        self.stop.cancel();
        self.serving.await.unwrap().unwrap();
    }
}

/// Fails the test if the future takes too long.
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, future).await.expect("timed out")
}

pub(crate) fn pattern(text: &str) -> Pattern {
    Pattern::new(text).unwrap()
}

pub(crate) fn draft(topic: &str, payload: impl Into<String>) -> Draft {
    Draft::new(Topic::new(topic).unwrap(), "tag").text(payload)
}

/// Opens a subscription.
pub(crate) async fn subscribe(client: &Client, instance: Instance, topics: &str) -> Subscription {
    let subscribe = client.subscribe([(instance, pattern(topics))]);
    subscribe.open().await.unwrap()
}

/// Payloads of every content type.
pub(crate) fn payloads() -> [(ContentType, &'static [u8]); 5] {
    [
        (ContentType::Json, br#"{"n": 1.0}"#),
        (ContentType::Text, "é\n\"".as_bytes()),
        (ContentType::Bytes, b"\0\xff"),
        (ContentType::from_name("text/csv"), b"1;2"),
        (ContentType::from_name("image/png"), b"\x89PNG"),
    ]
}

/// The next message. Skips other items, but fails on a gap.
pub(crate) async fn next_message(subscription: &mut Subscription) -> Message {
    loop {
        match soon(subscription.next())
            .await
            .expect("the subscription ended")
            .unwrap()
        {
            Delivery::Message(message) => return message,
            Delivery::Gap(gap) => panic!("{gap:?}"),
            _ => {}
        }
    }
}
