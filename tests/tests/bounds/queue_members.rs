//! A member of a queue group hangs, with each protocol and at each place in a mesh, while another member reads.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether::{Delivery, Instance, Node, Subscription};
use bellwether_tests::deadline::under_load;
use bellwether_tests::embedded::{json_draft, linked, subscribe};
use bellwether_tests::{Client, Lab};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use crate::clients::{Http, nats_options};
use crate::nowhere;
use crate::server::{Server, owner};

const JOB_BYTES: usize = 8_000;
const JOB_INTERVAL: Duration = Duration::from_millis(40);
/// A member that gets this many jobs in a row is the only one that gets turns.
const IN_A_ROW: usize = 40;

#[derive(Debug, Clone, Copy)]
enum Protocol {
    Nats,
    Http,
    WebSocket,
    WebSocketWithCredit,
    Phoenix,
    LongPoll,
    /// The page hangs after an answer that a proxy may still be passing on.
    LongPollAfterLargeAnswer,
    Embedded,
}

/// The indexes of the nodes of the publisher, of the member that hangs, and of the member that reads.
type Places = [usize; 3];

#[tokio::test]
async fn a_stalled_member_gets_no_turn_until_it_reads_again_with_any_protocol() {
    let servers = start(["a", "b", "c"], false).await;
    let protocols = [
        Protocol::Nats,
        Protocol::Http,
        Protocol::WebSocket,
        Protocol::WebSocketWithCredit,
        Protocol::Phoenix,
        Protocol::LongPoll,
        Protocol::LongPollAfterLargeAnswer,
        Protocol::Embedded,
    ];
    check_all(servers, &protocols, &[[0, 0, 0], [0, 0, 1], [0, 1, 1], [0, 1, 2]]).await;
}

#[tokio::test]
async fn a_stalled_member_gets_no_turn_while_a_member_in_any_zone_reads() {
    let servers = start(["a1", "a2", "b1", "b2", "c1"], true).await;
    // Either node of a zone may be its relay.
    let near = [[0, 0, 2], [1, 1, 2], [0, 1, 3], [1, 0, 3]];
    let far = [[0, 2, 3], [0, 3, 2], [0, 2, 4], [1, 2, 4], [0, 4, 3], [1, 4, 3]];
    let protocols = [Protocol::Nats, Protocol::WebSocketWithCredit];
    check_all(servers, &protocols, &[&near[..], &far].concat()).await;
}

/// The first letter of a name is its zone.
async fn start<const N: usize>(names: [&str; N], has_zones: bool) -> Arc<[Server]> {
    let lab = Lab::default();
    let mut nodes: Vec<Node> = Vec::new();
    for name in names {
        let builder = lab.joining(name, nodes.first().as_slice());
        let builder = if has_zones { builder.zone(&name[..1]) } else { builder };
        nodes.push(builder.start().await.unwrap());
    }
    let nodes: [Node; N] = linked(nodes.try_into().unwrap()).await;
    let serve = |node: Node| Server::serve(lab.clone(), node.clone(), nowhere::endpoints(&node));
    nodes.map(serve).into()
}

async fn check_all(servers: Arc<[Server]>, protocols: &[Protocol], places: &[Places]) {
    let mut checks = JoinSet::new();
    for protocol in protocols {
        for places in places {
            checks.spawn(check(servers.clone(), *protocol, *places));
        }
    }
    checks.join_all().await;
}

/// Publishes numbered jobs until the reading member gets all, and then until the other member has caught up and gets a new job.
async fn check(servers: Arc<[Server]>, protocol: Protocol, places: Places) {
    let [publisher, hanging, reading] = places;
    let topic = format!("{protocol:?}{publisher}{hanging}{reading}");
    let mut member = Member::join(&servers[hanging], protocol, &topic).await;
    let mut reader = subscribe(&servers[reading].node, Instance::Events, &format!("$queue:w:{topic}")).await;
    let mut ticks = interval(JOB_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut published = 0;
    let publish = |published: &mut usize| {
        let job = format!(r##""#{published}#{}!""##, "x".repeat(JOB_BYTES));
        let node = &servers[publisher].node;
        node.publish(Instance::Events, &json_draft(&topic, "job", job)).unwrap();
        *published += 1;
    };

    let mut of_reader = BTreeSet::new();
    let passed_over = async {
        let mut in_a_row = 0;
        while in_a_row < IN_A_ROW {
            tokio::select! {
                _ = ticks.tick() => publish(&mut published),
                delivery = reader.next() => {
                    let number = number_of(delivery);
                    let follows = of_reader.last().is_some_and(|last| last + 1 == number);
                    in_a_row = if follows { in_a_row + 1 } else { 1 };
                    of_reader.insert(number);
                }
            }
        }
    };
    under_load(&format!("{topic}: the reader gets all jobs"), passed_over).await;

    // Two other zones get unequal shares, so the member might get no job while both read.
    let zones = places.map(|index| servers[index].node.zone_of(servers[index].node.id()));
    let has_three_zones = BTreeSet::from(zones).len() == 3;
    reader.queue_member().unwrap().set_stalled(has_three_zones);
    let first_new = published;
    let reads_again = async {
        let mut reading = pin!(member.read_up_to(first_new));
        loop {
            tokio::select! {
                _ = ticks.tick() => publish(&mut published),
                delivery = reader.next() => of_reader.extend([number_of(delivery)]),
                numbers = &mut reading => return numbers,
            }
        }
    };
    let of_member = under_load(&format!("{topic}: the member gets turns again"), reads_again).await;
    let last_of_reader = *of_reader.range(..first_new).next_back().unwrap();
    for number in 0..=last_of_reader {
        let is_delivered_once = of_reader.contains(&number) != of_member.contains(&number);
        assert!(is_delivered_once, "{topic}: job {number}");
    }
}

fn number_of(delivery: Option<Delivery>) -> usize {
    let Some(Delivery::Message(job)) = delivery else {
        panic!("{delivery:?}")
    };
    numbers_in(&String::from_utf8_lossy(job.payload())).next().unwrap()
}

/// The numbers of the jobs in a text.
fn numbers_in(text: &str) -> impl Iterator<Item = usize> {
    text.split('#').filter_map(|part| part.parse().ok())
}

/// A member of the queue group `w` that reads nothing until it is told to.
enum Member {
    Stream(Http),
    WithoutCredit(Http),
    Polling { page: Client, path: String },
    Embedded(Box<Subscription>),
}

impl Member {
    async fn join(server: &Server, protocol: Protocol, topic: &str) -> Self {
        let pattern = format!("$queue:w:{topic}");
        let join = format!(r#"["1","1","events:{pattern}","phx_join",{{}}]"#);
        let subscribe_frame = |more| format!(r#"{{"op":"subscribe","id":"s","patterns":["events/{pattern}"]{more}}}"#);
        let socket = async |path, frame: String, answer| {
            let mut socket = Http::web_socket(server.http, &owner(), path).await;
            socket.send_frame(&frame).await;
            while !socket.frame().await.contains(answer) {}
            socket
        };
        match protocol {
            Protocol::Nats => {
                let mut client = Http(BufReader::new(TcpStream::connect(server.nats).await.unwrap()));
                let options = nats_options(&owner(), "");
                let lines = format!("CONNECT {options}\r\nSUB events.{topic} w 1\r\nPING\r\n");
                client.send(lines.as_bytes()).await;
                let mut answers = String::new();
                while !answers.ends_with("PONG\r\n") {
                    assert!(client.0.read_line(&mut answers).await.unwrap() > 0, "{answers}");
                }
                Self::Stream(client)
            }
            Protocol::Http => {
                let request = format!("GET /v1/subscribe?pattern=events/{pattern}");
                let mut client = Http::begin(server.http, &owner(), &request, "").await;
                assert_eq!(client.status().await, 200);
                Self::Stream(client)
            }
            Protocol::WebSocket => Self::Stream(socket("/v1/socket", subscribe_frame(""), "subscribed").await),
            Protocol::WebSocketWithCredit => {
                Self::WithoutCredit(socket("/v1/socket", subscribe_frame(r#","credit":3"#), "subscribed").await)
            }
            Protocol::Phoenix => Self::Stream(socket("/socket/websocket?vsn=2.0.0", join, "phx_reply").await),
            Protocol::Embedded => Self::Embedded(subscribe(&server.node, Instance::Events, &pattern).await.into()),
            Protocol::LongPoll | Protocol::LongPollAfterLargeAnswer => {
                let mut page = Client::connect(server.http).await.with_token(&owner());
                let opened = page.get("/socket/longpoll?vsn=2.0.0").await.json();
                let path = format!("/socket/longpoll?vsn=2.0.0&token={}", opened["token"].as_str().unwrap());
                page.post(&path, "text/plain", join).await;
                assert!(page.get(&path).await.body.contains("phx_reply"));
                if let Protocol::LongPollAfterLargeAnswer = protocol {
                    let large = json_draft(topic, "job", format!(r#""{}""#, "x".repeat(3 * JOB_BYTES)));
                    server.node.publish(Instance::Events, &large).unwrap();
                    while page.get(&path).await.body.len() < 3 * JOB_BYTES {}
                }
                Self::Polling { page, path }
            }
        }
    }

    /// Reads until it has the job `number` or a later job. Returns the numbers of all its jobs.
    async fn read_up_to(&mut self, number: usize) -> BTreeSet<usize> {
        if let Self::WithoutCredit(socket) = self {
            socket.send_frame(r#"{"op":"credit","id":"s","n":100000}"#).await;
        }
        let mut numbers = BTreeSet::new();
        while numbers.last().is_none_or(|last| *last < number) {
            numbers.extend(numbers_in(&self.read().await));
        }
        numbers
    }

    /// Returns a text that does not end within the number of a job.
    async fn read(&mut self) -> String {
        match self {
            Self::Embedded(subscription) => format!("#{}#", number_of(subscription.next().await)),
            Self::Polling { page, path } => page.get(path).await.body,
            Self::Stream(client) | Self::WithoutCredit(client) => {
                let mut bytes = Vec::new();
                let length = client.0.read_until(b'!', &mut bytes).await.unwrap();
                assert!(length > 0, "the member is disconnected");
                String::from_utf8_lossy(&bytes).into_owned()
            }
        }
    }
}
