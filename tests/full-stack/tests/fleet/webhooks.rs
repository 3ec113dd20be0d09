//! Hosts go while they have webhooks to send, and delayed messages for these. Each message arrives, or its loss has an alert.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether::later::Due;
use bellwether::{Draft, Instance, Node, Topic};
use bellwether_full_stack::net::Hosts;
use bellwether_full_stack::rng::Rng;
use bellwether_full_stack::workloads::Kill;
use bellwether_lock::Mutex;
use bellwether_outside::rules::Endpoint;
use bellwether_outside::{Connection, Endpoints, Network, Pending, Settings};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream, duplex};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::fleet::losses::{SHARED_WITHIN, losses, replace_disk};
use crate::fleet::{Fleet, HEALED_WITHIN, Machine, id, seed};

const ANSWER_TAKES: Duration = Duration::from_millis(300);

/// The way from one process to the receiver of the webhook, in memory.
#[derive(Debug, Clone)]
struct Uplink {
    /// The bodies of the requests of all processes.
    arrived: Arc<Mutex<Vec<String>>>,
    cut: CancellationToken,
}

impl Uplink {
    async fn serve(self, connection: DuplexStream) -> io::Result<()> {
        let (mut connection, mut body) = (BufReader::new(connection), Vec::new());
        loop {
            let mut line = String::new();
            if connection.read_line(&mut line).await? == 0 || self.cut.is_cancelled() {
                // Without any time between them, the failures of simultaneous requests would count one by one.
                sleep(ANSWER_TAKES).await;
                return Ok(());
            }
            if let Some(length) = line.to_lowercase().strip_prefix("content-length:") {
                body.resize(length.trim().parse().unwrap(), 0);
            } else if line == "\r\n" {
                connection.read_exact(&mut body).await?;
                self.arrived.lock().push(String::from_utf8(body.clone()).unwrap());
                sleep(ANSWER_TAKES).await;
                connection.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
            }
        }
    }
}

impl Network for Uplink {
    fn resolve(&self, _: &str, port: u16) -> Pending<io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { Ok(vec![([192, 0, 2, 1], port).into()]) })
    }

    fn connect(&self, _: SocketAddr) -> Pending<io::Result<Connection>> {
        let (client, server) = duplex(64 * 1024);
        tokio::spawn(self.clone().serve(server));
        Box::pin(async move { Ok(Box::new(client) as Connection) })
    }
}

/// A fleet whose hosts all have the same webhook.
struct Shop {
    fleet: Fleet,
    senders: BTreeMap<usize, (Endpoints, Uplink)>,
    arrived: Arc<Mutex<Vec<String>>>,
}

impl Shop {
    async fn of(size: usize) -> Self {
        let mut shop = Self {
            fleet: Fleet::plan(&vec![""; size]),
            senders: BTreeMap::new(),
            arrived: Arc::default(),
        };
        for host in 1..=size {
            shop.start(host).await;
        }
        shop.fleet.is_one_mesh_after("the first start").await;
        shop
    }

    async fn start(&mut self, host: usize) {
        let fields = json!({
            "kind": "webhook", "url": "http://shop.test", "patterns": ["events/orders"], "body": "payload",
            "secrets": [format!("whsec_{}", "abcd".repeat(8))],
        });
        let endpoint = Endpoint::from_fields(None, fields.as_object().unwrap().clone()).unwrap();
        let settings = Settings {
            endpoints: [("billing".parse().unwrap(), endpoint)].into(),
            ..Settings::default()
        };
        self.fleet.host(host).seed = self.fleet.running().first().copied();
        self.fleet.start(host).await;
        let (arrived, cut) = (self.arrived.clone(), CancellationToken::new());
        let uplink = Uplink { arrived, cut };
        let endpoints = Endpoints::start_on(self.fleet.node(host), settings, Arc::new(uplink.clone()));
        self.senders.insert(host, (endpoints, uplink));
    }

    /// Returns the number of the messages that the node has left behind.
    async fn terminate(&mut self, host: usize) -> u64 {
        let (endpoints, _) = self.senders.remove(&host).unwrap();
        assert_eq!(endpoints.shutdown_node().await.unconfirmed, []);
        let left = self.fleet.stop_with(&[host], async |_| ()).await;
        left.iter().map(|kept| kept.count).sum()
    }

    async fn kill(&mut self, host: usize, kill: Kill) {
        let (endpoints, uplink) = self.senders.remove(&host).unwrap();
        uplink.cut.cancel();
        self.fleet.kill(&[host], kill).await;
        endpoints.stop().await;
    }

    fn any_node(&self) -> &Node {
        self.fleet.node(self.fleet.running()[0])
    }

    /// Publishes orders, perhaps with a delay, and returns their texts.
    async fn order(&self, host: usize, count: u64, delay: Option<Duration>) -> Vec<String> {
        let node = self.fleet.node(host);
        let texts =
            Vec::from_iter((0..count).map(|nth| format!("n{host} {} {delay:?} {nth}", node.internals().timestamp())));
        for text in &texts {
            let draft = Draft::new(Topic::new("orders").unwrap(), "new").text(text.clone());
            if let Some(delay) = delay {
                node.publish_later(Instance::Events, &draft, Due::After(delay))
                    .await
                    .unwrap();
            } else {
                node.publish(Instance::Events, &draft).unwrap();
            }
        }
        texts
    }

    fn lacks(&self, texts: &[String]) -> bool {
        let arrived = BTreeSet::from_iter(self.arrived.lock().clone());
        !texts.iter().all(|text| arrived.contains(text))
    }
}

/// The last node has no other node that could send.
#[tokio::test(start_paused = true)]
async fn a_stopping_node_sends_its_webhooks_once() {
    let mut shop = Shop::of(3).await;
    for host in 1..=3 {
        let orders = shop.order(host, 60, None).await;
        assert_eq!(shop.terminate(host).await, 0, "n{host}");
        assert!(!shop.lacks(&orders), "n{host}");
        assert_eq!(shop.arrived.lock().len(), 60 * host);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_webhooks_only_within_its_drain_time_and_not_for_a_receiver_that_is_away() {
    let mut shop = Shop::of(1).await;
    let (orders, began) = (shop.order(1, 400, None).await, Instant::now());
    let left = shop.terminate(1).await;
    assert!(left > 0 && began.elapsed() < Duration::from_secs(10));
    assert_eq!(shop.arrived.lock().len() as u64 + left, 400);

    shop.start(1).await;
    shop.senders[&1].1.cut.cancel();
    sleep(HEALED_WITHIN).await;
    let began = Instant::now();
    assert_eq!(shop.terminate(1).await, left);
    assert!(began.elapsed() < Duration::from_secs(2));

    shop.start(1).await;
    sleep(6 * HEALED_WITHIN).await;
    assert!(!shop.lacks(&orders));
    assert_eq!(shop.arrived.lock().len(), 400);
}

/// A node may stay a member for minutes after that, while its streams are copied.
#[tokio::test(start_paused = true)]
async fn another_node_sends_as_soon_as_the_sender_has_stopped_its_endpoints() {
    for (stopping, staying) in [(1, 2), (2, 1)] {
        let shop = Shop::of(2).await;
        shop.senders[&stopping].0.stop().await;
        let orders = shop.order(staying, 1, None).await;
        sleep(SHARED_WITHIN).await;
        assert!(!shop.lacks(&orders));
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Sigterm,
    Kill(Kill),
    Force,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Then {
    Restart,
    NewDisk,
    Forget,
}

#[tokio::test(start_paused = true)]
async fn each_loss_of_a_webhook_or_a_delayed_message_has_an_alert() {
    let (mut shop, mut rng) = (Shop::of(3).await, Rng::of(seed(), "webhooks"));
    let ends = [End::Sigterm, End::Kill(Kill::Crash), End::Kill(Kill::PowerCut)].into_iter();
    let mut steps =
        Vec::from_iter(ends.flat_map(|end| [Then::Restart, Then::NewDisk, Then::Forget].map(|then| (end, then))));
    steps.push((End::Force, Then::Forget));
    steps.sort_by_cached_key(|_| rng.next());
    for (at, (end, then)) in (4..).zip(steps) {
        let host = *rng.pick(&shop.fleet.running());
        let earlier = losses(shop.any_node(), host);
        let mut orders = shop.order(host, rng.within(1, 100), None).await;
        let delayed = shop.order(host, rng.within(1, 5), Some(Duration::from_secs(30))).await;
        sleep(Duration::from_millis(rng.within(1500, 3000))).await;
        orders.extend(shop.order(host, rng.within(1, 300), None).await);
        sleep(Duration::from_millis(rng.within(1100, 2000))).await;
        if end == End::Force {
            shop.fleet.node(host).retire_by_force().await.unwrap();
        }
        match end {
            End::Kill(kill) => shop.kill(host, kill).await,
            End::Sigterm | End::Force => assert!(shop.terminate(host).await > 0),
        }
        sleep(SHARED_WITHIN).await;
        if then == Then::NewDisk {
            replace_disk(&mut shop.fleet, host);
        }
        if then == Then::Forget {
            shop.any_node().forget(&id(host)).await.unwrap();
            shop.fleet.hosts.insert(
                at,
                Machine {
                    at,
                    ..Machine::default()
                },
            );
        }
        shop.start(if then == Then::Forget { at } else { host }).await;
        // Long enough for the delayed messages, if the node still has them.
        sleep(HEALED_WITHIN * if then == Then::Restart { 3 } else { 1 }).await;

        let mut alerts = losses(shop.any_node(), host);
        for known in earlier.lines() {
            alerts = alerts.replacen(known, "", 1);
        }
        let event = format!("{end:?} and {then:?} of n{host}: {alerts}");
        assert_eq!(shop.lacks(&delayed), then != Then::Restart, "{event}");
        if then == Then::Restart {
            // The last orders are over a second old, and so they are synced.
            assert!(!shop.lacks(&orders), "{event}");
            // A node cannot know whether a power cut has taken its last writes.
            assert_eq!(alerts.trim().is_empty(), end != End::Kill(Kill::PowerCut), "{event}");
        }
        assert_eq!(alerts.contains("delayed messages"), shop.lacks(&delayed), "{event}");
        // Without the disk of a killed node, nobody knows whether its last jobs were done.
        if shop.lacks(&orders) || then == Then::Restart || !matches!(end, End::Kill(_)) {
            assert_eq!(alerts.contains("billing"), shop.lacks(&orders), "{event}");
        }
    }
}

/// Each host is the hub once, since the names decide which node sends.
#[tokio::test(start_paused = true)]
async fn branches_that_reach_only_their_hub_have_their_webhooks_sent_once() {
    for hosts @ [hub, one, other] in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        let mut shop = Shop {
            fleet: Fleet::plan(&["a", "b", "c"]),
            senders: BTreeMap::new(),
            arrived: Arc::default(),
        };
        shop.fleet.net.put_behind_nat(Hosts::of([one, other]));
        shop.fleet.cut(&[one], &[other]);
        shop.fleet.host(other).second_seed = Some(hub);
        for host in hosts {
            shop.start(host).await;
        }
        sleep(2 * HEALED_WITHIN).await;
        let mut orders = Vec::new();
        for host in hosts {
            orders.extend(shop.order(host, 2, None).await);
        }
        sleep(HEALED_WITHIN).await;
        let arrived = shop.arrived.lock().clone();
        assert!(!shop.lacks(&orders) && arrived.len() == 6, "hub n{hub}: {arrived:?}");
    }
}
