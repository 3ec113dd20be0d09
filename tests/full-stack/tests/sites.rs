//! Nodes at several sites: far apart, behind NAT, on narrow lines, and cut off.

use std::future::poll_fn;
use std::io::IoSliceMut;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;
use std::time::Duration;

use bellwether::host::{Host, SocketFactory};
use bellwether::status::MemberState;
use bellwether::{Confirm, Delivery, Draft, Instance, Member, Node, NodeId, Pattern, Subscription, Topic};
use bellwether_full_stack::clock;
use bellwether_full_stack::net::{self, Condition, HostSockets, Hosts, Impairment, SimNet, address_of};
use bellwether_store::recorded_disk::RecordedDisk;
use quinn::AsyncUdpSocket;
use quinn::udp::{RecvMeta, Transmit};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const SECRET: &str = "the secret of a simulated cluster, long enough";
/// Time within which the links are up, in simulated time.
const LINKED_WITHIN: Duration = Duration::from_secs(30);
/// Time for which they must stay up.
const STAYS_FOR: Duration = Duration::from_secs(60);

/// A network whose hosts count from 1. Host 1 is the seed of all others.
struct Sites {
    net: SimNet,
    folder: TempDir,
}

impl Sites {
    fn new(delay_ms: u64, jitter_ms: u64) -> Self {
        Self::with_seed(1, delay_ms, jitter_ms)
    }

    /// The seed decides which packets are delayed or lost.
    fn with_seed(seed: u64, delay_ms: u64, jitter_ms: u64) -> Self {
        clock::begin();
        let mtu = 1452;
        let net = SimNet::new(
            seed,
            net::Path {
                delay_ms,
                jitter_ms,
                mtu,
            },
            true,
        );
        tokio::spawn(net.clone().run());
        let folder = tempfile::tempdir().unwrap();
        Self { net, folder }
    }

    /// Starts a node, without a zone if the name is empty.
    async fn start_one(&self, host: usize, zone: &str) -> Node {
        let mut builder = Node::builder(NodeId::new(&format!("n{host}")).unwrap())
            .secrets([SECRET])
            .unwrap()
            .listen(address_of(host))
            .data_dir(self.folder.path().join(host.to_string()))
            // A real disk is used on other threads, whose timing differs from run to run.
            .disk(Arc::new(RecordedDisk::default()))
            .host(Host {
                sockets: Arc::new(HostSockets::new(&self.net)),
                clock: clock::of(1),
            });
        if host > 1 {
            builder = builder.seed(address_of(1).to_string());
        }
        if !zone.is_empty() {
            builder = builder.zone(zone);
        }
        builder.start().await.unwrap()
    }

    /// Starts a node in each of these zones, and waits until all are linked.
    async fn start<const N: usize>(&self, zones: [&str; N]) -> [Node; N] {
        let mut nodes = Vec::new();
        for (host, zone) in (1..).zip(zones) {
            nodes.push(self.start_one(host, zone).await);
        }
        let linked = async {
            while !are_linked(&nodes) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(LINKED_WITHIN, linked).await.expect("all nodes are linked");
        nodes.try_into().unwrap()
    }

    /// Bytes so far between the hosts up to `last` and all others.
    fn bytes_across(&self, last: usize) -> usize {
        let across = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            let [from, to] = [words[1], words[2]].map(|address| address.parse::<SocketAddr>().unwrap().ip());
            let is_across = (from <= address_of(last).ip()) != (to <= address_of(last).ip());
            is_across.then(|| words[3].parse::<usize>().unwrap())
        };
        self.net.packets().lines().lines().filter_map(across).sum()
    }

    fn impose(&self, one: &[usize], other: &[usize], impairment: Impairment) -> u64 {
        let [one, other] = [one, other].map(|hosts| Hosts::of(hosts.iter().copied()));
        self.net.impose(Condition::both_ways(one, other, impairment))
    }
}

async fn subscribe(node: &Node, instance: Instance) -> Subscription {
    let (subscription, report) = node.subscribe(instance, [Pattern::new("t").unwrap()]).await.unwrap();
    assert!(report.is_complete(), "{report:?}");
    subscription
}

fn publish(node: &Node, instance: Instance, text: &str) {
    let draft = Draft::new(Topic::new("t").unwrap(), "e").text(text.to_owned());
    node.publish(instance, &draft).unwrap();
}

/// The payload of the next message. Ends of epochs are skipped.
async fn next_text(subscription: &mut Subscription) -> String {
    loop {
        match timeout(LINKED_WITHIN, subscription.next()).await.unwrap() {
            Some(Delivery::Message(message)) => return String::from_utf8(message.payload().to_vec()).unwrap(),
            other => assert!(matches!(other, Some(Delivery::EpochEnded(_))), "{other:?}"),
        }
    }
}

/// The place among `nodes` of the relay through which `reader` reads the first other zone.
fn relay_of(reader: &Node, nodes: &[Node]) -> usize {
    let relay = reader.other_zones().remove(0).relay.unwrap();
    nodes.iter().position(|node| *node.id() == relay).unwrap()
}

fn are_linked(nodes: &[Node]) -> bool {
    nodes.iter().all(|node| {
        let members = node.members();
        let is_linked = |state, inbound, outbound| state != MemberState::Down && inbound && outbound;
        members.len() == nodes.len() && members.iter().all(|m| is_linked(m.state, m.inbound, m.outbound))
    })
}

#[tokio::test(start_paused = true)]
async fn nodes_more_than_a_second_apart_are_linked_and_stay_so() {
    let sites = Sites::new(700, 100);
    let nodes = sites.start([""; 3]).await;

    let (mut subscription, report) = nodes[2]
        .subscribe(Instance::Alerts, [Pattern::new("*").unwrap()])
        .await
        .unwrap();
    assert_eq!((report.nodes, report.joined), (3, true));
    publish(&nodes[1], Instance::Alerts, "far");
    assert_eq!(next_text(&mut subscription).await, "far");
    // The lane of `events` is dialed only now.
    let events = nodes[2]
        .internals()
        .subscribe_at_once(Instance::Events, [Pattern::new("*").unwrap()], None)
        .unwrap();
    let report = timeout(LINKED_WITHIN, nodes[2].internals().became_live(&events))
        .await
        .unwrap();
    assert!(report.is_complete(), "{report:?}");

    let until = Instant::now() + STAYS_FOR;
    while Instant::now() < until {
        assert!(are_linked(&nodes), "{:#?}", nodes[0].members());
        sleep(Duration::from_millis(100)).await;
    }
}

/// Prints its figures, with `--no-capture`.
#[tokio::test(start_paused = true)]
async fn one_mesh_gossips_less_between_distant_sites_and_still_notices_a_dead_node() {
    let (hosts, mut idle): (Vec<usize>, _) = ((1..=24).collect(), Vec::new());
    for delay_ms in [0, 20] {
        let sites = Sites::new(1, 0);
        sites.impose(&hosts[..12], &hosts[12..], Impairment::Distant { delay_ms });
        let nodes = sites.start([""; 24]).await;
        sleep(Duration::from_secs(10)).await;
        let before = sites.bytes_across(12);
        for _ in 0..300 {
            sleep(Duration::from_millis(100)).await;
            let mut members = nodes.iter().flat_map(Node::members);
            assert!(members.all(|member| matches!(member.state, MemberState::Own | MemberState::Alive)));
        }
        idle.push((sites.bytes_across(12) - before) / 30);

        sites.impose(&[24], &hosts, Impairment::Cut);
        let (cut_at, (dead, others)) = (Instant::now(), nodes.split_last().unwrap());
        let is_missed = |member: Member| member.node == *dead.id() && member.state == MemberState::Down;
        while !others.iter().all(|node| node.members().into_iter().any(is_missed)) {
            assert!(cut_at.elapsed() < Duration::from_secs(5), "in simulated time");
            sleep(Duration::from_millis(50)).await;
        }
        println!(
            "{delay_ms} ms apart: {idle:?} bytes/s; down at all nodes after {:?}",
            cut_at.elapsed()
        );
    }
    assert!(idle[1] < idle[0] / 2, "{idle:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_only_seed_is_in_another_zone_has_all_members_when_it_has_joined() {
    let sites = Sites::new(10, 2);
    let _running = sites.start(["a", "b"]).await;
    let late = sites.start_one(3, "b").await;
    let (_, report) = late
        .subscribe(Instance::Events, [Pattern::new("t").unwrap()])
        .await
        .unwrap();
    assert_eq!((report.live, report.joined), (3, true));
}

#[tokio::test(start_paused = true)]
async fn a_zone_behind_nat_is_read_on_all_lanes_whichever_of_its_nodes_are_left() {
    let sites = Sites::new(10, 2);
    sites.net.put_behind_nat(Hosts::of([3, 4, 5]));
    let [a1, a2, inside @ ..] = sites.start(["a", "a", "b", "b", "b"]).await;
    let mut subscriptions = Vec::new();
    for instance in [Instance::Alerts, Instance::Events, Instance::Logging] {
        subscriptions.extend([subscribe(&a1, instance).await, subscribe(&a2, instance).await]);
    }
    let mut inside = Vec::from(inside);
    while let Some(first) = inside.first() {
        let relay = inside.remove(relay_of(first, &inside));
        for pair in subscriptions.chunks_mut(2) {
            publish(&relay, pair[0].instance(), relay.id().as_str());
            for subscription in pair {
                assert_eq!(next_text(subscription).await, relay.id().as_str());
            }
        }
        relay.shutdown().await;
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn both_halves_of_a_zone_that_is_cut_in_two_exchange_messages_with_other_zones() {
    let sites = Sites::new(10, 2);
    let [outside, halves @ ..] = sites.start(["a", "b", "b", "b", "b"]).await;
    let mut subscription = subscribe(&outside, Instance::Events).await;
    let mut inside = [
        subscribe(&halves[0], Instance::Alerts).await,
        subscribe(&halves[3], Instance::Alerts).await,
    ];
    let mut exchange = async |text: &str| {
        for node in &halves {
            publish(node, Instance::Events, text);
            assert_eq!(next_text(&mut subscription).await, text, "{}", node.id());
        }
        publish(&outside, Instance::Alerts, text);
        for subscription in &mut inside {
            assert_eq!(next_text(subscription).await, text);
        }
        assert_eq!(outside.other_zones()[0].nodes_up, 4);
    };
    let cut = sites.impose(&[2, 3], &[4, 5], Impairment::Cut);
    exchange("at once").await;
    // The halves have forgotten each other.
    sleep(Duration::from_secs(320)).await;
    exchange("later").await;
    sites.net.lift(cut);
    sleep(LINKED_WITHIN).await;
    exchange("healed").await;
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_missing_after_a_change_of_relay_are_read_once_by_the_new_relay() {
    const MESSAGES: usize = 100;
    let sites = Sites::new(10, 2);
    let [origin, readers @ ..] = sites.start(["a", "b", "b", "b", "b"]).await;
    let mut subscriptions = Vec::new();
    for node in &readers {
        subscriptions.push(subscribe(node, Instance::Events).await);
    }
    let first = relay_of(&readers[0], &readers);
    sites.impose(&[first + 2], &[1, 2, 3, 4, 5], Impairment::Cut);
    subscriptions.remove(first);
    let text = "x".repeat(1_000);
    (0..MESSAGES).for_each(|_| publish(&origin, Instance::Events, &text));
    for subscription in &mut subscriptions {
        for _ in 0..MESSAGES {
            assert_eq!(next_text(subscription).await, text);
        }
    }
    let second = &readers[relay_of(&readers[(first + 1) % readers.len()], &readers)];
    let read = second.other_zones()[0].received_bytes[&Instance::Events] as usize;
    assert_eq!(read / (MESSAGES * text.len()), 1, "{read} bytes");
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_line_of_50_kbit_stays_up_carries_alerts_and_is_reported_as_slow() {
    let sites = Sites::new(10, 2);
    let [here, there] = sites.start(["a", "b"]).await;
    let _logs = subscribe(&there, Instance::Logging).await;
    let mut alerts = subscribe(&there, Instance::Alerts).await;
    sites.impose(&[1], &[2], Impairment::Narrow { bytes_per_ms: 6 });
    let log = "x".repeat(1_000);
    for second in 0..STAYS_FOR.as_secs() {
        (0..200).for_each(|_| publish(&here, Instance::Logging, &log));
        publish(&here, Instance::Alerts, &second.to_string());
        assert_eq!(next_text(&mut alerts).await, second.to_string());
        sleep(Duration::from_secs(1)).await;
        assert_eq!(there.other_zones()[0].state, "up", "after {second} s");
    }
    let zone = there.other_zones().remove(0);
    assert_eq!(zone.slow, [Instance::Logging]);
    assert!(zone.problem.contains("widen the line"), "{}", zone.problem);
}

const ONE_OF_EACH_LANE: [Instance; 3] = [Instance::Logging, Instance::Events, Instance::Audit];

/// Two nodes, of which the second receives one instance and the alerts of the first over 10 Mbit/s, with a buffer of 200 ms.
struct NarrowPath {
    sites: Sites,
    nodes: [Node; 2],
    flooded: Instance,
    alerts: Subscription,
}

impl NarrowPath {
    const BYTES_PER_MS: u64 = 1_250;
    const STEP: Duration = Duration::from_millis(10);

    async fn new(flooded: Instance, delay_ms: u64, zones: [&str; 2]) -> Self {
        Self::between(Sites::new(delay_ms, 1), flooded, zones).await
    }

    async fn between(sites: Sites, flooded: Instance, zones: [&str; 2]) -> Self {
        let nodes = sites.start(zones).await;
        let mut flood = subscribe(&nodes[1], flooded).await;
        tokio::spawn(async move { while flood.next().await.is_some() {} });
        let alerts = subscribe(&nodes[1], Instance::Alerts).await;
        let bytes_per_ms = Self::BYTES_PER_MS;
        sites.impose(&[1], &[2], Impairment::Narrow { bytes_per_ms });
        Self {
            sites,
            nodes,
            flooded,
            alerts,
        }
    }

    /// Publishes for 4 s, at this percentage of the path's rate. Returns the longest time that an alert has taken
    /// meanwhile in milliseconds, and the percentage of the rate that was used.
    async fn carry(&mut self, percent: u64) -> (u128, u64) {
        let (before, began, log) = (self.sites.bytes_across(1), Instant::now(), "x".repeat(1_250));
        let steps = (0..400).map(|step| began + Self::STEP * step);
        let sending = async {
            for at in steps.clone() {
                sleep_until(at).await;
                (0..percent / 10).for_each(|_| publish(&self.nodes[0], self.flooded, &log));
                publish(&self.nodes[0], Instance::Alerts, "alert");
            }
        };
        let mut longest = 0;
        let receiving = async {
            for at in steps.clone() {
                next_text(&mut self.alerts).await;
                longest = at.elapsed().as_millis().max(longest);
            }
        };
        tokio::join!(sending, receiving);
        let bytes = (self.sites.bytes_across(1) - before) as u64;
        (longest, 100 * bytes / (4_000 * Self::BYTES_PER_MS))
    }
}

#[test]
fn a_flood_after_a_quiet_time_fills_the_path_but_not_its_buffer() {
    flood_after_a_quiet_time(["", ""], ONE_OF_EACH_LANE.map(|instance| (instance, 1)));
    // Events are acknowledged late, so how far their window overshoots depends on the seed.
    flood_after_a_quiet_time(["", ""], (2..=20).map(|seed| (Instance::Events, seed)));
}

#[test]
fn a_flood_after_a_quiet_time_fills_the_path_between_zones_but_not_its_buffer() {
    flood_after_a_quiet_time(["a", "b"], ONE_OF_EACH_LANE.map(|instance| (instance, 1)));
    // Acknowledgements that are too rare show only with some seeds.
    flood_after_a_quiet_time(["a", "b"], (2..=12).map(|seed| (Instance::Events, seed)));
}

fn flood_after_a_quiet_time(zones: [&str; 2], cases: impl IntoIterator<Item = (Instance, u64)>) {
    for (instance, seed) in cases {
        // The nodes of a case end with its runtime. Otherwise they would change the order of tasks in the next cases.
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        let (longest_ms, used) = runtime.block_on(async {
            let mut path = NarrowPath::between(Sites::with_seed(seed, 10, 1), instance, zones).await;
            path.carry(10).await;
            path.carry(200).await
        });
        assert!(
            longest_ms < 50 && used > 90,
            "{instance}, {zones:?}, seed {seed}: {longest_ms} ms, {used} %"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_fills_a_path_that_loses_or_reorders_packets() {
    // What a loss costs depends on its moment, so each lane has seeds of its own.
    for (seed, instance) in (1..).zip(ONE_OF_EACH_LANE.repeat(2)) {
        for (delay_ms, loss, jitter_ms) in [(50, 10, 0), (30, 0, 5)] {
            let mut path = NarrowPath::between(Sites::with_seed(seed, delay_ms, 1), instance, ["", ""]).await;
            let duplicates = 0;
            path.sites.impose(
                &[1],
                &[2],
                Impairment::Rough {
                    loss,
                    duplicates,
                    jitter_ms,
                },
            );
            path.carry(150).await;
            let (_, used) = path.carry(150).await;
            assert!(used > 70, "{instance}, seed {seed}, loss {loss}: {used} %");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn logs_fill_a_path_again_that_has_become_longer() {
    let mut path = NarrowPath::new(Instance::Logging, 1, ["", ""]).await;
    path.carry(200).await;
    path.sites.impose(&[1], &[2], Impairment::Distant { delay_ms: 30 });
    path.carry(200).await;
    let (longest_ms, used) = path.carry(200).await;
    assert!(longest_ms < 100 && used > 90, "{longest_ms} ms, {used} %");
}

#[tokio::test(start_paused = true)]
async fn a_lasting_flood_of_logs_on_a_long_path_does_not_fill_the_buffer_again_and_again() {
    let mut path = NarrowPath::new(Instance::Logging, 40, ["", ""]).await;
    path.carry(200).await;
    let (longest_ms, used) = path.carry(200).await;
    assert!(longest_ms < 100 && used > 90, "{longest_ms} ms, {used} %");
}

/// Another program, which sends from host 1 to host 2 as TCP does: one more packet in each round trip, and 30 % fewer after a
/// loss. Counts the bytes that arrive.
async fn send_like_tcp(net: SimNet, arrived: Arc<AtomicU64>) {
    const BYTES: usize = 1_250;
    let ends = [1, 2].map(|host| SocketAddr::new(address_of(host).ip(), 9000));
    let [sender, receiver] = ends.map(|end| HostSockets::new(&net).socket(end).unwrap());
    let send = |socket: &dyn AsyncUdpSocket, destination, number: u64, bytes: usize| {
        let mut contents = number.to_le_bytes().to_vec();
        contents.resize(bytes, 0);
        let transmit = Transmit {
            destination,
            ecn: None,
            contents: &contents,
            segment_size: None,
            src_ip: None,
        };
        socket.try_send(&transmit).unwrap();
    };
    let receive = |socket: &dyn AsyncUdpSocket, context: &mut Context<'_>| {
        let mut number = [0; 8];
        let received = socket.poll_recv(context, &mut [IoSliceMut::new(&mut number)], &mut [RecvMeta::default()]);
        received.map(|_| u64::from_le_bytes(number))
    };
    let (mut window, mut sent, mut acked, mut recovered_at) = (10.0, 0, 0, 0);
    loop {
        while ((sent - acked) as f64) < window {
            sent += 1;
            send(&*sender, ends[1], sent, BYTES);
        }
        tokio::select! {
            biased;
            number = poll_fn(|context| receive(&*receiver, context)) => {
                arrived.fetch_add(BYTES as u64, Ordering::Relaxed);
                send(&*receiver, ends[0], number, 8);
            }
            number = poll_fn(|context| receive(&*sender, context)) => {
                if number > acked + 1 && acked >= recovered_at {
                    (window, recovered_at) = (f64::max(0.7 * window, 2.0), sent);
                }
                (window, acked) = (window + 1.0 / window, number);
            }
        }
    }
}

/// With the longer round trip, the buffer is as small beside it as in many routers.
#[tokio::test(start_paused = true)]
async fn a_flood_and_tcp_share_a_path_whose_buffer_tcp_keeps_full() {
    for (instance, delay_ms) in [(Instance::Logging, 10), (Instance::Events, 10), (Instance::Events, 100)] {
        let mut path = NarrowPath::new(instance, delay_ms, ["", ""]).await;
        let arrived = Arc::new(AtomicU64::new(0));
        let other = tokio::spawn(send_like_tcp(path.sites.net.clone(), arrived.clone()));
        sleep(Duration::from_secs(30)).await;
        path.carry(120).await;
        path.carry(120).await;
        let (before, began) = (arrived.load(Ordering::Relaxed), Instant::now());
        for _ in 0..5 {
            path.carry(120).await;
        }
        let capacity = began.elapsed().as_millis() as u64 * NarrowPath::BYTES_PER_MS;
        let of_tcp = 100 * (arrived.load(Ordering::Relaxed) - before) / capacity;
        assert!(
            (33..75).contains(&of_tcp),
            "{instance}, {delay_ms} ms: TCP has {of_tcp} %"
        );
        other.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_sends_no_more_than_a_rate_limit_without_a_buffer_lets_pass() {
    for (instance, delay_ms) in [(Instance::Logging, 10), (Instance::Events, 30)] {
        let mut path = NarrowPath::new(instance, delay_ms, ["", ""]).await;
        let bytes_per_ms = NarrowPath::BYTES_PER_MS / 2;
        path.sites.impose(&[1], &[2], Impairment::Limited { bytes_per_ms });
        path.carry(100).await;
        let mut sent = 0;
        for _ in 0..4 {
            sent += path.carry(100).await.1;
        }
        let of_limit = sent / 2;
        assert!((70..115).contains(&of_limit), "{instance}: {of_limit} %");
    }
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_within_a_zone_does_not_wait_for_the_rare_acknowledgements() {
    let sites = Sites::new(1, 0);
    let [here, there] = sites.start(["a", "a"]).await;
    let _subscription = subscribe(&there, Instance::Events).await;
    let draft = Draft::new(Topic::new("t").unwrap(), "e");
    for pause in [0, 3, 4, 20].map(Duration::from_secs) {
        sleep(pause).await;
        publish(&here, Instance::Events, "acknowledged at once, after the pause");
        sleep(Duration::from_millis(50)).await;
        let confirmed = here.publish_confirmed(Instance::Events, &draft, Confirm::All, Duration::from_millis(100));
        assert_eq!(confirmed.await.unwrap().confirmed(), 1, "after {pause:?}");
    }
}
