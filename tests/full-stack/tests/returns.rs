//! Nodes that come back, after restarts and cuts of any length: whatever has waited for them goes on.

mod publishers;
mod readers;
mod subscribers;

use std::sync::Arc;
use std::time::Duration;

use bellwether::config::Storage;
use bellwether::host::Host;
use bellwether::processes::{ProcessSettings, Step};
use bellwether::streams::{Append, Expect, ReadStream, StreamName, StreamSettings};
use bellwether::subscriptions::FeedPosition;
use bellwether::work::{GroupBegin, GroupName, GroupSettings, Worker};
use bellwether::{Delivery, Draft, Envelope, Instance, Node, NodeId, Pattern, ReplayFrom, Subscription, Topic};
use bellwether_full_stack::clock;
use bellwether_full_stack::net::{self, Condition, HostSockets, Hosts, Impairment, SimNet, address_of};
use bellwether_store::recorded_disk::RecordedDisk;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

const SECRET: &str = "the secret of a simulated cluster, long enough";
/// The instance on disk.
const AUDIT: Instance = Instance::Audit;
/// Longest wait for a condition, in simulated time.
const WITHIN: Duration = Duration::from_secs(90);
/// Longer than members that are down are remembered, and than a replay waits for a node.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(330);
/// The hosts of a stream's home and of a node that publishes or works.
const HUB: usize = 1;
const SHOP: usize = 2;
/// The zones of a single host. Its node has no mesh.
const WITHOUT_SECRET: [&str; 1] = [""];

/// Hosts that count from 1, each with the zone of its node, or an empty text. Each node has all others as seeds.
struct Hosted {
    net: SimNet,
    folder: TempDir,
    zones: Vec<&'static str>,
    disks: Vec<RecordedDisk>,
    /// Whether the nodes that start from now on have a copy of the instance on disk.
    has_copies: bool,
    /// Whether the nodes keep history, as the program does.
    has_history: bool,
    /// The hosts that have `logging` on disk.
    storing_logs: Vec<usize>,
    running: Vec<Option<(Node, HostSockets)>>,
}

impl Hosted {
    fn new(zones: &[&'static str]) -> Self {
        clock::begin();
        let (delay_ms, jitter_ms, mtu) = (5, 2, 1452);
        let path = net::Path {
            delay_ms,
            jitter_ms,
            mtu,
        };
        let net = SimNet::new(1, path, false);
        tokio::spawn(net.clone().run());
        Self {
            net,
            folder: tempfile::tempdir().unwrap(),
            zones: zones.to_vec(),
            has_copies: false,
            has_history: false,
            storing_logs: Vec::new(),
            disks: zones.iter().map(|_| RecordedDisk::default()).collect(),
            running: zones.iter().map(|_| None).collect(),
        }
    }

    async fn linked(zones: &[&'static str]) -> Self {
        Self::new(zones).link().await
    }

    async fn link(mut self) -> Self {
        let count = self.zones.len();
        for host in 1..=count {
            self.start(host).await;
        }
        let nodes = || (1..=count).map(|host| self.node(host));
        let is_linked = |node: &Node| {
            let members = node.members().into_iter();
            members.filter(|member| member.inbound && member.outbound).count() == count
        };
        until("all are linked", || nodes().all(is_linked)).await;
        self
    }

    fn node(&self, host: usize) -> &Node {
        &self.running[host - 1].as_ref().unwrap().0
    }

    async fn start(&mut self, host: usize) {
        let sockets = HostSockets::new(&self.net);
        let mut builder = Node::builder(NodeId::new(&format!("n{host}")).unwrap())
            .data_dir(self.folder.path().join(host.to_string()))
            .disk(Arc::new(self.disks[host - 1].clone()))
            .instance(AUDIT, |audit| {
                (audit.storage, audit.copies) = (Storage::Disk, self.has_copies.into())
            })
            .host(Host {
                sockets: Arc::new(sockets.clone()),
                clock: clock::of(host),
            });
        if self.has_history {
            builder = builder.history(1 << 30);
        }
        if self.storing_logs.contains(&host) {
            builder = builder.instance(Instance::Logging, |logs| logs.storage = Storage::Disk);
        }
        if self.zones != WITHOUT_SECRET {
            builder = builder.secrets([SECRET]).unwrap().listen(address_of(host));
        }
        for other in (1..=self.zones.len()).filter(|other| *other != host) {
            builder = builder.seed(address_of(other).to_string());
        }
        if !self.zones[host - 1].is_empty() {
            builder = builder.zone(self.zones[host - 1]);
        }
        self.running[host - 1] = Some((builder.start().await.unwrap(), sockets));
    }

    /// Stops a node cleanly, or lets its host lose its power.
    async fn end(&mut self, host: usize, crashes: bool) {
        let (node, sockets) = self.running[host - 1].take().unwrap();
        if crashes {
            sockets.kill();
            let disk = &mut self.disks[host - 1];
            *disk = disk.after_power_failure(disk.operation_count(), &mut |_| 0);
        }
        node.shutdown().await;
        sockets.kill();
        sleep(Duration::from_secs(1)).await;
    }

    async fn restart(&mut self, host: usize, crashes: bool) {
        self.end(host, crashes).await;
        self.start(host).await;
    }

    /// Deletes the data directory of a node that does not run.
    fn wipe(&mut self, host: usize) {
        self.disks[host - 1] = RecordedDisk::default();
        std::fs::remove_dir_all(self.folder.path().join(host.to_string())).unwrap();
    }

    /// Sets a host that has crashed back to the start of its first epoch. It publishes some messages before it has a link, finds out
    /// what has happened, and is stopped.
    async fn revert(&mut self, host: usize, epoch: bellwether::messages::Epoch, messages: usize) {
        self.wipe(host);
        let since_start = clock::of(host)().as_millis() - epoch.0 as i64;
        clock::set(host, -since_start);
        self.start(host).await;
        clock::set(host, since_start);
        let (node, draft) = (self.node(host), Draft::new(Topic::new("chat").unwrap(), "said"));
        assert_eq!(node.epoch(), epoch);
        for _ in 0..messages {
            node.publish(AUDIT, &draft).unwrap();
        }
        let reason = timeout(WITHIN, node.failed()).await.expect("it notices");
        assert!(reason.starts_with("spoilt_epoch"), "{reason}");
        assert!(node.publish(Instance::Events, &draft).is_err());
        self.end(host, false).await;
    }

    fn cut_off(&self, host: usize) -> u64 {
        let alone = Hosts::of([host]);
        (self.net).impose(Condition::both_ways(alone, alone.others(), Impairment::Cut))
    }
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < WITHIN, "{what}");
        sleep(Duration::from_millis(50)).await;
    }
}

fn sales() -> StreamName {
    StreamName::new("sales").unwrap()
}

fn patterns() -> [Pattern; 1] {
    [Pattern::new("sales:*").unwrap()]
}

fn sale(number: u64) -> Draft {
    Draft::new(Topic::new("sales:1").unwrap(), "sold").text(number.to_string())
}

fn number(message: &Envelope) -> u64 {
    str::from_utf8(message.payload()).unwrap().parse().unwrap()
}

async fn create_stream(node: &Node) {
    let (streams, name) = (node.streams(), sales());
    streams
        .set(&name, StreamSettings::new(AUDIT, patterns()))
        .await
        .unwrap();
}

/// The numbers in the stream, once it has `count` messages or the time is over.
async fn in_stream(node: &Node, count: u64) -> Vec<u64> {
    let began = Instant::now();
    loop {
        let page = node.streams().read(&sales(), &ReadStream::new([])).await;
        let messages = page.map(|page| page.messages).unwrap_or_default();
        if messages.len() as u64 >= count || began.elapsed() > WITHIN {
            return messages.iter().map(|message| number(&message.envelope)).collect();
        }
        sleep(Duration::from_millis(200)).await;
    }
}

async fn worker(node: &Node, group: &GroupName) -> Worker {
    until("the group is known", || node.group(group).is_some()).await;
    node.work(group).unwrap()
}

/// Does jobs until one has this number. Earlier ones may come again after a crash.
async fn work_until(worker: &mut Worker, wanted: u64, case: &str) {
    loop {
        let job = timeout(WITHIN, worker.next()).await;
        let job = job.unwrap_or_else(|_| panic!("{case}: no job {wanted}")).unwrap();
        let done = number(job.envelope());
        assert_eq!(job.done_confirmed().await, Ok(()), "{case}");
        if done == wanted {
            return;
        }
    }
}

/// Tells a story in one mesh and between two zones. Each `sell` stores a message at the shop. In the end, the stream at
/// the hub has all of them once and in order, and a work group on the same topics gets them, too.
async fn all_sales_arrive(story: &str) {
    for zones in [["", ""], ["hub", "shop"]] {
        let mut hosts = match story.starts_with("open") {
            true => Hosted::new(&zones),
            false => Hosted::linked(&zones).await,
        };
        if hosts.running[HUB - 1].is_none() {
            hosts.start(HUB).await;
            hosts.start(SHOP).await;
            until("the hub has joined", || hosts.node(HUB).readiness().ready).await;
            // The hub forgets the shop, which is away when the stream is created.
            hosts.end(SHOP, false).await;
        }
        create_stream(hosts.node(HUB)).await;
        let (group, mut settings) = (GroupName::new("books").unwrap(), GroupSettings::new(AUDIT, patterns()));
        settings.begin = GroupBegin::Earliest;
        hosts.node(HUB).set_group(&group, settings).unwrap();
        let (mut sold, mut cut) = (0, 0);
        for step in story.split(", ") {
            match step {
                "sell" => {
                    sold += 1;
                    let id = hosts.node(SHOP).publish(AUDIT, &sale(sold)).unwrap();
                    hosts.node(SHOP).stored(&id).await.unwrap();
                }
                "arrived" => assert_eq!(in_stream(hosts.node(HUB), sold).await.len() as u64, sold, "{story}"),
                "cut" => cut = hosts.cut_off(SHOP),
                "heal" => hosts.net.lift(cut),
                "wait" | "open" => sleep(Duration::from_secs(10)).await,
                "wait long" => sleep(FORGOTTEN_AFTER).await,
                "stop" => hosts.end(SHOP, false).await,
                "start" => hosts.start(SHOP).await,
                "restart" | "crash" => hosts.restart(SHOP, step == "crash").await,
                "restart hub" | "crash hub" => hosts.restart(HUB, step == "crash hub").await,
                other => panic!("{other}"),
            }
        }
        let case = format!("{story} in {zones:?}");
        let all: Vec<u64> = (1..=sold).collect();
        assert_eq!(in_stream(hosts.node(HUB), sold).await, all, "{case}");
        let mut worker = worker(hosts.node(HUB), &group).await;
        for number in &all {
            work_until(&mut worker, *number, &case).await;
        }
        // The position is right, too: nothing is added again.
        hosts.restart(HUB, true).await;
        hosts.node(SHOP).publish(AUDIT, &sale(sold + 1)).unwrap();
        let found = in_stream(hosts.node(HUB), sold + 1).await;
        assert_eq!(found, [all, vec![sold + 1]].concat(), "{case}");
        for host in [HUB, SHOP] {
            hosts.end(host, true).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_what_a_node_has_stored_before_a_restart_during_a_cut() {
    all_sales_arrive("sell, arrived, cut, sell, wait, restart, sell, heal").await;
    all_sales_arrive("sell, arrived, cut, sell, crash, sell, heal").await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_needs_no_later_message_to_ask_for_earlier_ones() {
    all_sales_arrive("sell, arrived, cut, sell, wait, crash, heal").await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_whole_epochs_that_its_home_has_never_seen() {
    all_sales_arrive("cut, sell, crash, sell, sell, restart, restart, sell, heal").await;
    all_sales_arrive("sell, arrived, stop, cut, start, sell, restart, sell, heal").await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_the_messages_of_a_node_that_was_away_when_it_was_created() {
    all_sales_arrive("open, cut, start, sell, restart, sell, heal").await;
    all_sales_arrive("open, cut, start, sell, restart, sell, restart hub, heal").await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_waits_for_a_node_however_long_the_cut_is() {
    all_sales_arrive("sell, arrived, cut, sell, wait long, sell, heal").await;
    all_sales_arrive("sell, arrived, cut, sell, restart, sell, wait long, heal").await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_everything_if_its_home_is_restarted_during_the_cut_as_well() {
    all_sales_arrive("sell, arrived, cut, sell, restart, sell, crash hub, wait, heal").await;
    all_sales_arrive("sell, arrived, cut, sell, restart hub, wait long, sell, heal").await;
    all_sales_arrive("sell, arrived, cut, sell, restart hub, wait long, crash, sell, heal").await;
}

/// Goal: the messages of a program that runs once do not wait for an answer about its earlier epochs.
#[tokio::test(start_paused = true)]
async fn a_stream_gets_the_messages_of_a_node_that_starts_publishes_and_stops() {
    for instance in [Instance::Events, AUDIT] {
        let mut hosts = Hosted::linked(&["", ""]).await;
        let (streams, name) = (hosts.node(HUB).streams(), sales());
        streams
            .set(&name, StreamSettings::new(instance, patterns()))
            .await
            .unwrap();
        for number in 1..=3 {
            hosts.restart(SHOP, false).await;
            until("the shop has joined", || hosts.node(SHOP).readiness().ready).await;
            hosts.node(SHOP).publish(instance, &sale(number)).unwrap();
        }
        hosts.end(SHOP, false).await;
        assert_eq!(in_stream(hosts.node(HUB), 3).await, [1, 2, 3], "{instance}");
    }
}

#[tokio::test(start_paused = true)]
async fn later_messages_wait_for_earlier_ones_while_their_node_cannot_be_asked() {
    let mut hosts = Hosted::linked(&["", ""]).await;
    create_stream(hosts.node(HUB)).await;
    let cut = hosts.cut_off(SHOP);
    hosts.node(SHOP).publish(AUDIT, &sale(1)).unwrap();
    hosts.restart(SHOP, false).await;
    // The shop can dial the hub, but not the other way round.
    hosts.net.put_behind_nat(Hosts::of([SHOP]));
    hosts.net.lift(cut);
    let (mut live, _) = hosts.node(HUB).subscribe(AUDIT, patterns()).await.unwrap();
    timeout(WITHIN, hosts.node(HUB).internals().became_live(&live))
        .await
        .ok();
    hosts.node(SHOP).publish(AUDIT, &sale(2)).unwrap();
    assert_eq!(next_number(&mut live).await, 2);
    hosts.node(HUB).publish(AUDIT, &sale(0)).unwrap();
    sleep(Duration::from_secs(30)).await;
    assert_eq!(in_stream(hosts.node(HUB), 1).await, [0]);
    hosts.net.put_behind_nat(Hosts::default());
    assert_eq!(in_stream(hosts.node(HUB), 3).await, [0, 1, 2]);
}

const THREE: [[&str; 3]; 3] = [["", "", ""], ["near", "far", "near"], ["near", "far", "far"]];

/// Appends at a node that has just started.
async fn append(node: &Node, number: u64) {
    let (streams, name) = (node.streams(), sales());
    streams
        .append(&name, Append::new(sale(number), Expect::Any))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn workers_in_any_zone_get_the_jobs_of_a_stream_after_each_restart_of_its_home() {
    for zones in THREE {
        let mut hosts = Hosted::linked(&zones).await;
        create_stream(hosts.node(HUB)).await;
        let group = GroupName::new("couriers").unwrap();
        let settings = GroupSettings::of_stream(sales());
        hosts.node(HUB).set_group(&group, settings).unwrap();
        let mut worker = worker(hosts.node(SHOP), &group).await;
        for number in 1..=8 {
            append(hosts.node(HUB), number).await;
            work_until(&mut worker, number, &format!("{zones:?}")).await;
            hosts.restart(HUB, number > 4).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_follows_a_stream_of_another_node_over_its_restarts_and_a_long_cut() {
    for zones in THREE {
        let mut hosts = Hosted::linked(&zones).await;
        create_stream(hosts.node(HUB)).await;
        let (processes, name) = (hosts.node(SHOP).processes(), StreamName::new("ship").unwrap());
        let settings = ProcessSettings::new(sales(), "sold", [Step::new("pack")]);
        processes.set(&name, settings).await.unwrap();
        let to = hosts.node(3).id().clone();
        hosts.node(SHOP).streams().move_to(&name, &to).await.unwrap();
        let mut worker = worker(hosts.node(SHOP), &GroupName::new("ship-pack").unwrap()).await;
        for number in 1..=4 {
            let cut = (number == 3).then(|| hosts.cut_off(HUB));
            append(hosts.node(HUB), number).await;
            if let Some(cut) = cut {
                hosts.restart(HUB, true).await;
                sleep(FORGOTTEN_AFTER).await;
                hosts.net.lift(cut);
            }
            work_until(&mut worker, number, &format!("{zones:?}")).await;
            hosts.restart(HUB, number == 2).await;
        }
    }
}

/// The number of the next message. There may be no gap before it.
async fn next_number(subscription: &mut Subscription) -> u64 {
    loop {
        match timeout(WITHIN, subscription.next()).await.unwrap().unwrap() {
            Delivery::Message(message) => return number(&message),
            other => assert!(!matches!(other, Delivery::Gap(_)), "{other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_group_is_chosen_again_by_a_node_that_was_restarted_during_a_cut() {
    for zones in THREE {
        let mut hosts = Hosted::linked(&zones).await;
        let queue = [Pattern::new("$queue:tills:sales:*").unwrap()];
        let (mut member, _) = hosts.node(SHOP).subscribe(AUDIT, queue).await.unwrap();
        for (number, away) in (1..).zip([Duration::ZERO, FORGOTTEN_AFTER]) {
            let cut = hosts.cut_off(HUB);
            hosts.restart(HUB, number == 1).await;
            sleep(away).await;
            hosts.net.lift(cut);
            until("the member is known", || hosts.node(HUB).is_wanted(AUDIT, "sales:1")).await;
            sleep(Duration::from_secs(20)).await;
            hosts.node(HUB).publish(AUDIT, &sale(number)).unwrap();
            assert_eq!(next_number(&mut member).await, number, "{zones:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_resumed_subscription_gets_all_epochs_of_a_node_that_was_cut_off() {
    for zones in THREE {
        let mut hosts = Hosted::linked(&zones).await;
        let first = hosts.node(SHOP).publish(AUDIT, &sale(1)).unwrap();
        let (node, epoch) = (first.node, first.epoch);
        let (instance, source, seq) = (AUDIT, Arc::new(bellwether::messages::Source { node, epoch }), first.seq);
        let cut = hosts.cut_off(SHOP);
        for number in 2..=3 {
            let id = hosts.node(SHOP).publish(AUDIT, &sale(number)).unwrap();
            hosts.node(SHOP).stored(&id).await.unwrap();
            hosts.restart(SHOP, number == 2).await;
        }
        let from = ReplayFrom::Resume(vec![FeedPosition { instance, source, seq }]);
        let (mut resumed, _) = hosts.node(HUB).subscribe_from(AUDIT, patterns(), from).await.unwrap();
        sleep(Duration::from_secs(10)).await;
        hosts.net.lift(cut);
        hosts.node(SHOP).publish(AUDIT, &sale(4)).unwrap();
        for number in 2..=4 {
            assert_eq!(next_number(&mut resumed).await, number, "{zones:?}");
        }
        // A late end of the first epoch would put it back into resume tokens, which then repeat all later ones.
        let end = timeout(WITHIN, resumed.next()).await.unwrap();
        assert!(matches!(end, Some(Delivery::Live(_))), "{end:?}");
        let id = hosts.node(SHOP).publish(AUDIT, &sale(5)).unwrap();
        let next = timeout(WITHIN, resumed.next()).await.unwrap();
        assert!(
            matches!(&next, Some(Delivery::Message(message)) if message.id() == id),
            "{next:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_after_a_message_waits_for_its_node_while_that_restarts() {
    let mut hosts = Hosted::linked(&["", ""]).await;
    let mut ids = Vec::new();
    for (number, host) in (1..).zip([HUB, SHOP, HUB]) {
        ids.push(hosts.node(host).publish(AUDIT, &sale(number)).unwrap());
        sleep(Duration::from_millis(10)).await;
    }
    hosts.end(SHOP, false).await;
    let from = ReplayFrom::After(ids.swap_remove(1));
    let (mut replay, _) = hosts.node(HUB).subscribe_from(AUDIT, patterns(), from).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    hosts.start(SHOP).await;
    assert_eq!(next_number(&mut replay).await, 3);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_is_on_its_way_to_a_lost_holder_is_committed_with_the_next_holder() {
    let hosts = Hosted::linked(&[""; 3]).await;
    let (streams, mut settings) = (hosts.node(HUB).streams(), StreamSettings::new(AUDIT, patterns()));
    settings.copies = 1;
    streams.set(&sales(), settings).await.unwrap();
    let append = async |number| streams.append(&sales(), Append::new(sale(number), Expect::Any)).await;
    append(1).await.unwrap();
    let holders = || streams.get(&sales()).unwrap().holders;
    let (lost, spare) = match holders() == [hosts.node(2).id().clone()] {
        true => (2, 3),
        false => (3, 2),
    };
    hosts.cut_off(lost);
    assert_eq!(append(2).await.unwrap().last, 2);
    assert_eq!(holders(), [hosts.node(spare).id().clone()]);
}
