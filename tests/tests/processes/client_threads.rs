//! A client notices nothing when it moves between the threads of its node.

use std::time::{Duration, Instant};

use bellwether_tests::deadline::soon;
use bellwether_tests::{Lab, Process};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;

/// A node places its clients by their last quarter of a second.
const PHASE: Duration = Duration::from_millis(700);

struct Connection(BufStream<TcpStream>);

impl Connection {
    async fn open(node: &Process, operations: &str) -> Self {
        let mut this = Self(BufStream::new(TcpStream::connect(node.nats()).await.unwrap()));
        this.send(&format!("CONNECT {{\"verbose\":false}}\r\n{operations}PING\r\n"))
            .await;
        while this.line().await != "PONG" {}
        this
    }

    async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(soon("the next line", self.0.read_line(&mut line)).await.unwrap(), 0);
        line.trim_end().to_owned()
    }

    /// The payload of the next message.
    async fn number(&mut self) -> usize {
        while !self.line().await.starts_with("MSG") {}
        self.line().await.parse().unwrap()
    }
}

/// Goal: order and completeness hold over all moves, and a node stops cleanly with clients on its own thread. Method: a
/// publisher and its subscriber at another node exchange single messages, which takes them to the threads of their nodes, and
/// floods, which takes them to further threads.
#[tokio::test]
async fn messages_keep_their_order_while_clients_talk_and_flood_in_turns() {
    let lab = Lab::default();
    let [mut a, mut b, _c] = lab
        .three_with(|node| node.with_nats().variable("BELLWETHER_CLIENT_THREADS", "2"))
        .await;
    let mut subscriber = Connection::open(&b, "SUB numbers 1\r\n").await;
    let (mut publisher, mut next) = (Connection::open(&a, "").await, 0);
    for (together, size) in [(1, 20), (2_000, 500), (1, 20), (100, 16_000), (1, 20)] {
        let began = Instant::now();
        while began.elapsed() < PHASE {
            let numbers = next..next + together;
            let publish = |number| format!("PUB numbers {size}\r\n{:size$}\r\n", format!("{number}"));
            publisher.send(&numbers.clone().map(publish).collect::<String>()).await;
            for number in numbers {
                assert_eq!(subscriber.number().await, number);
            }
            next += together;
        }
    }
    assert_eq!(tokio::join!(a.terminate(), b.terminate()), (0, 0));
}
