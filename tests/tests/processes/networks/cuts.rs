//! Goal: every kind of client is told when its node is cut off, and gets what the others publish meanwhile.

use std::pin::Pin;

use bellwether_client::{Client, Delivery, Instance, Pattern};
use bellwether_tests::deadline::{patiently, soon};
use bellwether_tests::environment::last_release;
use bellwether_tests::program::spawn;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

const HTTP: &str = "127.0.0.1:7480";
const NATS: &str = "127.0.0.1:4222";

/// All that a client has read.
struct Transcript {
    from: Pin<Box<dyn AsyncRead>>,
    text: String,
}

impl Transcript {
    fn of(from: impl AsyncRead + 'static) -> Self {
        let (from, text) = (Box::pin(from), String::new());
        Self { from, text }
    }

    async fn after_sending(address: &str, request: &str) -> Self {
        let mut connection = TcpStream::connect(address).await.unwrap();
        connection.write_all(request.as_bytes()).await.unwrap();
        Self::of(connection)
    }

    /// Opens a WebSocket, and sends one text frame.
    async fn of_socket(path: &str, protocol: &str, text: &str) -> Self {
        let mut connection = TcpStream::connect(HTTP).await.unwrap();
        let handshake = format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n{protocol}\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        );
        connection.write_all(handshake.as_bytes()).await.unwrap();
        soon("the upgrade", connection.read_u8()).await.unwrap();
        let head = [0x81, 0x80 | u8::try_from(text.len()).unwrap(), 0, 0, 0, 0];
        connection.write_all(&[&head, text.as_bytes()].concat()).await.unwrap();
        Self::of(connection)
    }

    /// Reads up to these words, and returns what came before them since the last call.
    async fn until(&mut self, words: &str) -> String {
        let mut buffer = [0; 4096];
        loop {
            if let Some((before, rest)) = self.text.split_once(words) {
                let before = before.to_owned();
                self.text = rest.to_owned();
                return before;
            }
            let what = format!("{words} after {}", self.text);
            let length = soon(&what, self.from.read(&mut buffer)).await.unwrap();
            assert!(length > 0, "the end came before {what}");
            self.text.push_str(&String::from_utf8_lossy(&buffer[..length]));
        }
    }
}

impl Hosts {
    async fn cut_off_b(&self) {
        self.net.isolate("b");
        patiently("b has given up on a", async || {
            let members = self.members("b").await;
            members
                .iter()
                .any(|member| member.state == "down" && !member.inbound && !member.outbound)
        })
        .await;
    }

    async fn publish(&self, text: &str) {
        self.run("a", &format!("pub events orders:new {text}"))
            .await
            .expect(0, &[]);
    }
}

async fn http_subscriber() -> Transcript {
    let request = "GET /v1/subscribe?pattern=events/orders:* HTTP/1.1\r\nHost: localhost\r\n\r\n";
    Transcript::after_sending(HTTP, request).await
}

#[tokio::test]
async fn clients_that_subscribe_during_a_cut_are_told_so_and_get_the_later_messages() {
    let Some(hosts) = Hosts::of(&["a", "b"]) else { return };
    let _nodes = [hosts.node("a").start().await, hosts.node("b").nats(NATS).start().await];
    hosts.wait_until_linked(&["a", "b"]).await;
    hosts.run("b", "kv create limits").await.expect(0, &[]);
    hosts.run("b", "kv set limits first 1").await.expect(0, &[]);
    let run = |arguments: &str| spawn(bellwether_at(&hosts.net, "b").args(arguments.split(' ')));
    let mut commands = ["kv watch limits", "tail", "sub events orders:*"].map(run);
    let mut notices = commands
        .each_mut()
        .map(|child| Transcript::of(child.stderr.take().unwrap()));
    let mut values = Transcript::of(commands[0].stdout.take().unwrap());
    values.until("first").await;
    for notices in &mut notices[1..] {
        notices.until("live on 2 of 2 nodes").await;
    }
    hosts.publish("too-early").await;
    hosts.cut_off_b().await;
    for notices in &mut notices {
        notices.until("this node is cut off").await;
    }

    hosts.net.enter("b");
    let subscribe = r#"{"op":"subscribe","id":"s","patterns":["events/orders:*"]}"#;
    let join = r#"["1","1","events:orders:*","phx_join",{}]"#;
    let mut clients = vec![
        http_subscriber().await,
        Transcript::of_socket("/v1/socket", "Sec-WebSocket-Protocol: bellwether.v1\r\n", subscribe).await,
        Transcript::of_socket("/socket/websocket?vsn=2.0.0", "", join).await,
    ];
    for client in &mut clients {
        client.until(r#""known":2,"unreached":["a"],"cut_off":true"#).await;
    }
    let mut nats = Transcript::after_sending(NATS, "CONNECT {}\r\nSUB events.orders.* 1\r\nPING\r\n").await;
    nats.until("PONG").await;
    clients.push(nats);
    let client = Client::connect(format!("http://{HTTP}").as_str()).await.unwrap();
    let subscribing = client.subscribe([(Instance::Events, Pattern::new("orders:*").unwrap())]);
    let mut of_package = subscribing.open().await.unwrap();
    hosts.publish("in-the-cut").await;
    hosts.net.heal();
    hosts.wait_until_linked(&["a", "b"]).await;
    hosts.publish("after-the-cut").await;

    for client in &mut clients {
        let text = client.until("after-the-cut").await;
        assert!(
            text.contains("in-the-cut") && !text.contains("too-early") && !text.contains("gap"),
            "{text}"
        );
    }
    for notices in &mut notices {
        let before = notices.until("this node reaches the others again").await;
        assert!(!before.contains("not reached"), "{before}");
    }
    let (mut was_cut_off, mut payloads) = (Vec::new(), Vec::new());
    // The report can come before or after the messages.
    while payloads.len() < 2 || !was_cut_off.contains(&false) {
        match soon("a delivery", of_package.next()).await.unwrap().unwrap() {
            Delivery::Subscribed(report) => was_cut_off.push(report.is_cut_off),
            Delivery::Message(message) => payloads.push(message.payload),
            other => panic!("{other:?}"),
        }
    }
    was_cut_off.dedup();
    assert_eq!(was_cut_off, [true, false]);
    assert_eq!(payloads, ["in-the-cut", "after-the-cut"]);
}

#[tokio::test]
async fn what_a_node_of_the_last_release_has_published_during_a_cut_is_delivered() {
    let Some(earlier) = last_release() else { return };
    let Some(hosts) = Hosts::of(&["a", "b"]) else { return };
    let released = hosts
        .lab
        .node("a")
        .program(&earlier)
        .on_host(&hosts.net, "a")
        .http(HTTP);
    let _nodes = [released.start().await, hosts.node("b").start().await];
    hosts.wait_until_linked(&["a", "b"]).await;
    hosts.cut_off_b().await;
    let mut subscriber = spawn(bellwether_at(&hosts.net, "b").args(["sub", "events", "orders:*", "--format", "json"]));
    let mut notices = Transcript::of(subscriber.stderr.take().unwrap());
    notices.until("cut off").await;
    hosts.publish("in-the-cut").await;
    hosts.net.heal();
    let mut output = Transcript::of(subscriber.stdout.take().unwrap());
    let before = output.until("in-the-cut").await;
    assert!(!before.contains(r#""cause""#), "{before}");
}

#[tokio::test]
async fn doctor_and_subscribers_name_a_pair_without_a_link() {
    let Some(hosts) = Hosts::of(&["a", "b", "c"]) else {
        return;
    };
    hosts.net.cut("b", "c");
    let mut nodes = Vec::new();
    for host in ["a", "b", "c"] {
        nodes.push(hosts.node(host).start().await);
    }
    for (host, other) in [("b", "c"), ("c", "b")] {
        let words = format!("no link between {host} and {other} at ");
        eventually(&words, async || {
            hosts
                .problems(host)
                .await
                .iter()
                .any(|problem| problem.contains(&words))
        })
        .await;
    }
    let mut subscriber = spawn(bellwether_at(&hosts.net, "b").args(["sub", "events", "t"]));
    let mut notices = Transcript::of(subscriber.stderr.take().unwrap());
    notices.until("live on 2 of 3 nodes, not reached: c").await;
    hosts.net.heal();
    notices.until("live on 3 of 3 nodes").await;
}

/// The reply is published before its node has heard of the inbox.
#[tokio::test]
async fn a_subscription_that_prefers_not_to_wait_loses_nothing() {
    let Some(hosts) = Hosts::of(&["a", "b"]) else { return };
    let _nodes = hosts.start(["a", "b"]).await;
    hosts.net.cut("a", "b");
    let request = "GET /v1/subscribe?pattern=events/orders:* HTTP/1.1\r\nHost: localhost\r\nPrefer: wait=0\r\n\r\n";
    hosts.net.enter("b");
    let mut inbox = Transcript::after_sending(HTTP, request).await;
    inbox.until("\"live\":1").await;
    hosts.publish("early").await;
    hosts.net.heal();
    inbox.until("early").await;
}
