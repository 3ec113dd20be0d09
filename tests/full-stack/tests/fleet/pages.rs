//! One cause, one page: what an on-call service and subscribers get when several hosts are lost, cut off or starved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::alerts::{Level, Severity};
use bellwether::members::ForgetError;
use bellwether::streams::{StreamName, StreamSettings};
use bellwether::{Delivery, Instance, Pattern, ReplayFrom, Subscription};
use bellwether_full_stack::net::{Condition, Hosts, Impairment};
use bellwether_full_stack::workloads::Copies;
use bellwether_mesh::{Lane, Subject};
use bellwether_outside::rules::incident::{self, Event, Incident, Rule};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{advance, sleep};

use crate::fleet::{Fleet, SIX_MINUTES, id, next_text};

const SECOND: Duration = Duration::from_secs(1);
/// Time within which a mesh is calm again.
const CALM_WITHIN: Duration = Duration::from_secs(30);
const NONE: [&str; 0] = [];

/// An on-call service that all hosts reach, also those that are cut off. Every node sends to it, which is the worst case.
#[derive(Default)]
pub(crate) struct Pager {
    /// The incidents that each host has opened.
    known: BTreeMap<usize, Vec<Incident>>,
    /// The key of each incident that has ever been opened, by its id.
    pages: BTreeMap<String, String>,
}

impl Pager {
    /// Lets time pass. Returns the keys of all pages so far.
    pub(crate) async fn after(&mut self, fleet: &Fleet, time: Duration) -> Vec<&str> {
        for _ in 0..time.as_secs() * 2 {
            sleep(SECOND / 2).await;
            self.look(fleet);
        }
        let mut keys: Vec<&str> = self.pages.values().map(String::as_str).collect();
        keys.sort_unstable();
        keys
    }

    fn look(&mut self, fleet: &Fleet) {
        let rule = Rule {
            severity: Severity::Error,
            level: Level::Level1,
            is_complete: true,
        };
        for host in fleet.running() {
            let known = self.known.entry(host).or_default();
            for notice in incident::due(&fleet.node(host).alerts().all(), known, rule) {
                known.retain(|incident| incident.id != notice.incident.id);
                if notice.event == Event::Trigger {
                    self.pages
                        .insert(notice.incident.id.clone(), notice.incident.key.clone());
                    known.push(notice.incident);
                }
            }
        }
    }
}

impl Fleet {
    /// Lasting hosts, and after them ephemeral ones.
    async fn of_both_kinds(lasting: usize, ephemeral: usize) -> Self {
        let mut fleet = Self::plan(&vec![""; lasting + ephemeral]);
        (lasting + 1..=lasting + ephemeral).for_each(|host| fleet.host(host).is_ephemeral = true);
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        fleet
    }

    async fn subscribe_to_members(&self, host: usize) -> Subscription {
        let patterns = ["node_failure", "node_recovered"].map(|topic| Pattern::new(topic).unwrap());
        self.node(host).subscribe(Instance::Alerts, patterns).await.unwrap().0
    }

    /// Creates a stream without copies, which is away with its home.
    async fn keep_stream_at(&self, host: usize) {
        let name = format!("of-n{host}");
        let settings = StreamSettings::new(Instance::Events, [Pattern::new(&name).unwrap()]);
        let (streams, name) = (self.node(host).streams(), StreamName::new(&name).unwrap());
        let created = Copies::Chosen(0).create(self.node(host), &name, settings);
        created.await.unwrap();
        assert_eq!(streams.get(&name).unwrap().home, id(host));
        sleep(3 * SECOND).await;
    }

    #[track_caller]
    fn has_no_alert(&self) {
        for host in self.running() {
            assert_eq!(self.open_alerts(host), NONE, "at n{host}");
        }
    }
}

/// The alerts that a subscription has got since the last call, sorted: `node_failure n3`.
fn told(subscription: &mut Subscription) -> Vec<String> {
    let messages = std::iter::from_fn(|| subscription.try_next()).filter_map(|delivery| match delivery {
        Delivery::Message(message) => {
            let payload: Value = serde_json::from_slice(message.payload()).unwrap();
            Some(format!("{} {}", message.topic(), payload["node"].as_str().unwrap()))
        }
        Delivery::Gap(gap) => panic!("{gap:?}"),
        _ => None,
    });
    let mut told: Vec<String> = messages.collect();
    told.sort();
    told
}

fn each(topic: &str, hosts: impl IntoIterator<Item = usize>) -> Vec<String> {
    let mut each: Vec<String> = hosts.into_iter().map(|host| format!("{topic} n{host}")).collect();
    each.sort();
    each
}

#[tokio::test(start_paused = true)]
async fn a_host_that_is_cut_off_is_one_incident_and_only_its_own_subscribers_hear_of_each_peer() {
    let (fleet, mut pager) = (Fleet::of(&[""; 5]).await, Pager::default());
    fleet.keep_stream_at(2).await;
    let (mut inside, mut outside) = (fleet.subscribe_to_members(1).await, fleet.subscribe_to_members(4).await);
    for cuts in 1..=2 {
        let cut = fleet.cut(&[1], &[2, 3, 4, 5]);
        assert_eq!(
            pager.after(&fleet, 2 * CALM_WITHIN).await,
            vec!["node_failure:n1"; cuts]
        );
        let mut open = fleet.open_alerts(1);
        open.sort();
        assert_eq!(open, ["node_failure:n1", "stream_away:of-n2"]);
        assert_eq!(fleet.node(1).internals().missing_nodes(), [2, 3, 4, 5].map(id));
        assert_eq!(told(&mut inside), each("node_failure", 2..=5));
        fleet.net.lift(cut);
        assert_eq!(pager.after(&fleet, 2 * CALM_WITHIN).await.len(), cuts);
        fleet.has_no_alert();
        assert_eq!(told(&mut outside), ["node_failure n1", "node_recovered n1"]);
        assert_eq!(
            told(&mut inside),
            [each("node_failure", [1]), each("node_recovered", 1..=5)].concat()
        );
    }
    let replay = fleet.node(4).subscribe_from(
        Instance::Alerts,
        [Pattern::new("node_failure").unwrap()],
        ReplayFrom::Last(99),
    );
    let mut replay = replay.await.unwrap().0;
    sleep(3 * SECOND).await;
    assert_eq!(told(&mut replay), each("node_failure", [1, 1]));
}

#[tokio::test(start_paused = true)]
async fn several_hosts_on_the_smaller_side_page_once_and_equal_sides_report_each_other() {
    let fleet = Fleet::of(&[""; 6]).await;
    let (mut pager, mut second) = (Pager::default(), fleet.subscribe_to_members(5).await);
    let cut = fleet.cut(&[2, 5], &[1, 3, 4, 6]);
    let pages = ["node_cut_off:n2,n5", "node_failure:n2", "node_failure:n5"];
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await, pages);
    assert_eq!(told(&mut second), each("node_failure", [1, 3, 4, 6]));
    fleet.net.lift(cut);
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await, pages);
    fleet.has_no_alert();

    fleet.cut(&[1, 2, 3], &[4, 5, 6]);
    let pages = Vec::from_iter((1..=6).map(|host| format!("node_failure:n{host}")));
    assert_eq!(Pager::default().after(&fleet, CALM_WITHIN).await, pages);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_stays_down_when_the_majority_is_back_pages_by_itself() {
    for survivor_restarts in [false, true] {
        let (mut fleet, mut pager) = (Fleet::of(&[""; 3]).await, Pager::default());
        fleet.keep_stream_at(3).await;
        fleet.lose_power(&[2, 3]).await;
        assert_eq!(pager.after(&fleet, CALM_WITHIN).await, ["node_failure:n1"]);
        if survivor_restarts {
            fleet.stop(1).await;
            fleet.start(1).await;
        }
        assert_eq!(pager.after(&fleet, SIX_MINUTES).await, ["node_failure:n1"]);
        assert!(fleet.open_alerts(1).contains(&"node_failure:n1".to_owned()));
        fleet.start(2).await;
        let pages = ["node_failure:n1", "node_failure:n3"];
        assert_eq!(pager.after(&fleet, 2 * CALM_WITHIN).await, pages);
        assert_eq!(
            BTreeSet::from_iter(fleet.open_alerts(2)),
            BTreeSet::from([pages[1], "stream_away:of-n3"].map(str::to_owned))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_streams_of_a_failed_host_page_only_if_they_are_away_after_it_is_forgotten() {
    let (mut fleet, mut pager) = (Fleet::of(&[""; 5]).await, Pager::default());
    fleet.keep_stream_at(4).await;
    fleet.keep_stream_at(5).await;
    fleet.lose_power(&[4, 5]).await;
    let failures = ["node_failure:n4", "node_failure:n5"];
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, failures);
    assert_eq!(fleet.open_alerts(1).len(), 4);
    fleet.node(1).forget(&id(5)).await.unwrap();
    assert_eq!(
        pager.after(&fleet, 2 * CALM_WITHIN).await,
        [failures[0], failures[1], "stream_away:of-n5"]
    );
    fleet.start(4).await;
    assert_eq!(pager.after(&fleet, 2 * CALM_WITHIN).await.len(), 3);
    assert_eq!(fleet.open_alerts(1), ["stream_away:of-n5"]);
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_laptop_that_goes_offline_pages_nobody() {
    for lasting in [1, 3] {
        let (fleet, mut pager, laptop) = (Fleet::of_both_kinds(lasting, 1).await, Pager::default(), lasting + 1);
        fleet.keep_stream_at(1).await;
        let (mut inside, mut outside) = (
            fleet.subscribe_to_members(laptop).await,
            fleet.subscribe_to_members(1).await,
        );
        let cut = fleet.cut(&[laptop], &Vec::from_iter(1..=lasting));
        assert_eq!(pager.after(&fleet, SIX_MINUTES).await, NONE);
        assert_eq!(told(&mut inside), each("node_failure", 1..=lasting));
        fleet.net.lift(cut);
        assert_eq!(pager.after(&fleet, CALM_WITHIN).await, NONE);
        assert_eq!(told(&mut inside), each("node_recovered", 1..=lasting));
        assert_eq!(told(&mut outside), NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn six_hosts_that_are_lost_together_page_once_until_all_are_back_or_forgotten() {
    let (mut fleet, mut pager) = (Fleet::of(&[""; 12]).await, Pager::default());
    fleet.keep_stream_at(8).await;
    let mut subscription = fleet.subscribe_to_members(2).await;
    fleet.lose_power(&[1, 5, 6, 7, 8, 9]).await;
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await, ["nodes_lost:mesh"]);
    assert_eq!(told(&mut subscription), each("node_failure", [1, 5, 6, 7, 8, 9]));
    for host in [1, 8] {
        fleet.start(host).await;
    }
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await, ["nodes_lost:mesh"]);
    assert_eq!(fleet.open_alerts(1).len(), 5, "{:?}", fleet.open_alerts(1));
    let forgotten = fleet.node(12).forget_down().await.unwrap();
    assert_eq!(Vec::from_iter(forgotten.into_keys()), [5, 6, 7, 9].map(id));
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await, ["nodes_lost:mesh"]);
    fleet.has_no_alert();
}

/// Seven hosts stand for two hundred: the survivors are the smaller side.
#[tokio::test(start_paused = true)]
async fn one_command_ends_the_alerts_about_most_of_a_fleet() {
    let (mut fleet, mut pager) = (Fleet::of(&[""; 10]).await, Pager::default());
    fleet.lose_power(&Vec::from_iter(4..=10)).await;
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, ["node_cut_off:n1,n2,n3"]);
    let refused = fleet.node(2).forget_down().await;
    assert!(
        matches!(refused, Err(ForgetError::MayBeCutOff { reached: 2, down: 7 })),
        "{refused:?}"
    );
    assert_eq!(fleet.node(2).forget_down_by_force().await.unwrap().len(), 7);
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await.len(), 1);
    fleet.has_no_alert();
    assert_eq!(fleet.node(3).internals().missing_nodes(), []);
}

#[tokio::test(start_paused = true)]
async fn ephemeral_hosts_that_are_killed_leave_no_alert() {
    let (mut fleet, mut pager) = (Fleet::of_both_kinds(3, 7).await, Pager::default());
    let of_host = fleet.node(9).integration();
    of_host
        .broadcast_alert("disk_failing", "error", "it fails", json!({"node": "n9"}))
        .unwrap();
    sleep(SECOND).await;
    fleet.lose_power(&Vec::from_iter(4..=10)).await;
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, ["disk_failing:n9"]);
    fleet.has_no_alert();
    assert_eq!(fleet.node(1).alerts().all().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_lacks_many_links_has_one_alert() {
    let mut fleet = Fleet::plan(&[""; 5]);
    let firewall = fleet.cut(&[5], &[2, 3, 4]);
    fleet.start_all().await;
    let mut pager = Pager::default();
    assert_eq!(pager.after(&fleet, 2 * CALM_WITHIN).await, ["link_missing:n5"]);
    fleet.net.lift(firewall);
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await.len(), 1);
    fleet.has_no_alert();
}

/// Lets only the urgent lanes through to a host.
fn new_firewall(fleet: &Fleet, host: usize) -> u64 {
    let only_urgent = |other: usize| {
        let from_port = fleet.net.dialing_ports(other)[0];
        Condition::new(
            Hosts::of([other]),
            Hosts::of([host]),
            Impairment::OnlyFlow { from_port },
        )
    };
    let others = fleet.numbers().into_iter().filter(|other| *other != host);
    fleet.net.impose(others.map(only_urgent).collect())
}

/// Whether a host lists its links from and to another host as up.
fn links(fleet: &Fleet, host: usize, other: usize) -> (bool, bool) {
    let mut members = fleet.node(host).members().into_iter();
    let member = members.find(|member| member.node == *fleet.node(other).id()).unwrap();
    (member.inbound, member.outbound)
}

#[tokio::test(start_paused = true)]
async fn a_lane_that_cannot_be_dialed_pages_once_as_a_missing_link() {
    for (size, host, page) in [
        (4, 1, "link_missing:n1"),
        (4, 4, "link_missing:n4"),
        (2, 1, "link_missing:n1:n2"),
    ] {
        let (fleet, mut pager) = (Fleet::of(&vec![""; size]).await, Pager::default());
        let firewall = new_firewall(&fleet, host);
        let subscribing = fleet
            .node(host)
            .subscribe(Instance::Events, [Pattern::new("t").unwrap()]);
        let (mut subscription, _) = subscribing.await.unwrap();
        fleet.publish(2, "behind the firewall");
        assert_eq!(pager.after(&fleet, SIX_MINUTES).await, [page]);
        let ends = [links(&fleet, host, 2), links(&fleet, 2, host)];
        assert_eq!(ends, [(false, true), (true, false)]);
        let alerts = fleet.node(2).alerts().all();
        assert!(alerts.len() == 1 && alerts[0].title.contains("allow UDP"), "{alerts:?}");
        assert!(alerts[0].title.contains("new firewall"), "{alerts:?}");

        fleet.net.lift(firewall);
        assert_eq!(
            next_text(&mut subscription, fleet.node(host)).await,
            "behind the firewall"
        );
        assert_eq!(pager.after(&fleet, CALM_WITHIN).await, [page]);
        fleet.is_one_mesh_after("the firewall was opened").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lane_is_dialed_until_it_is_open_although_its_only_user_has_given_up() {
    const QUESTION: Subject<bool, bool> = Subject::new("test", Lane::Bulk).within(Duration::from_millis(500));
    let (fleet, mut pager) = (Fleet::of(&[""; 3]).await, Pager::default());
    let firewall = new_firewall(&fleet, 3);
    let mesh = fleet.node(1).internals().mesh().unwrap();
    assert!(mesh.ask(&QUESTION, fleet.node(3).id(), &true).await.is_err());
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, ["link_missing:n1:n3"]);
    fleet.net.lift(firewall);
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await.len(), 1);
    fleet.is_one_mesh_after("the firewall was opened").await;
}

#[tokio::test(start_paused = true)]
async fn a_lane_opens_on_a_line_that_has_become_slow_since_its_link_came_up() {
    const QUESTION: Subject<bool, bool> = Subject::new("test", Lane::Bulk).within(Duration::from_secs(20));
    let fleet = Fleet::of(&[""; 2]).await;
    // In steps, so that the link stays up. In the end, a handshake takes longer than a dial nearby may.
    for _ in 0..6 {
        let further = Impairment::Distant { delay_ms: 100 };
        (fleet.net).impose(Condition::both_ways(Hosts::of([1]), Hosts::of([2]), further));
        sleep(20 * SECOND).await;
    }
    let mesh = |host| fleet.node(host).internals().mesh().unwrap();
    mesh(2).answer(&QUESTION, |asked| async move { Some(asked) });
    assert!(mesh(1).ask(&QUESTION, fleet.node(2).id(), &true).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_lane_that_fails_briefly_or_to_an_ephemeral_host_pages_nobody() {
    for (is_ephemeral, lasts) in [(false, 6 * SECOND), (true, SIX_MINUTES)] {
        let (mut fleet, mut pager) = (Fleet::plan(&[""; 3]), Pager::default());
        fleet.host(3).is_ephemeral = is_ephemeral;
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        let firewall = new_firewall(&fleet, 3);
        let subscribing = fleet.node(3).subscribe(Instance::Events, [Pattern::new("t").unwrap()]);
        let _subscription = subscribing.await.unwrap();
        pager.after(&fleet, lasts).await;
        assert_eq!(links(&fleet, 1, 3), (true, false));
        fleet.net.lift(firewall);
        assert_eq!(pager.after(&fleet, CALM_WITHIN).await, NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_is_behind_with_confirming_subscriptions_has_one_alert() {
    let (fleet, mut pager) = (Fleet::of(&[""; 4]).await, Pager::default());
    let slow = Condition::new(Hosts::of([4]), Hosts::of(1..=3), Impairment::Distant { delay_ms: 400 });
    let slow = fleet.net.impose(vec![slow]);
    let mut subscribing = JoinSet::new();
    // Its confirmation of one pattern arrives only after the next is wanted.
    for round in 0..200 {
        for (host, instance) in [(1, Instance::Events), (2, Instance::Events), (3, Instance::Metrics)] {
            let (node, pattern) = (fleet.node(host).clone(), Pattern::new(&format!("t{round}")).unwrap());
            subscribing.spawn(async move { node.subscribe(instance, [pattern]).await.unwrap() });
        }
        sleep(SECOND / 5).await;
        pager.look(&fleet);
    }
    fleet.net.lift(slow);
    assert_eq!(pager.after(&fleet, CALM_WITHIN).await, ["bus_instance_unavailable:n4"]);
    fleet.has_no_alert();
}

/// The nodes run for a moment every 800 ms, and most of their packets are lost in full buffers. So each loses other peers,
/// at other times.
#[tokio::test(start_paused = true)]
async fn thirty_hosts_that_are_starved_for_a_minute_page_at_most_once() {
    let (fleet, mut pager) = (Fleet::of(&[""; 30]).await, Pager::default());
    for round in 0..6 {
        let groups = |group| Vec::from_iter((1..=30).filter(|host| (host / (round + 1)) % 4 == group));
        let cuts = [(0, 1), (0, 2), (0, 3), (1, 2), (1, 3)].map(|(one, other)| fleet.cut(&groups(one), &groups(other)));
        for _ in 0..12 {
            advance(SECOND * 4 / 5).await;
            sleep(SECOND / 30).await;
            pager.look(&fleet);
        }
        cuts.into_iter().for_each(|cut| fleet.net.lift(cut));
    }
    let pages = pager.after(&fleet, CALM_WITHIN).await;
    assert!(pages.len() <= 1, "{pages:?}");
    assert_eq!(fleet.problem(), None);
}

#[tokio::test(start_paused = true)]
async fn streams_that_lose_voters_page_only_if_a_voter_without_an_alert_is_missing() {
    let (mut fleet, mut pager) = (Fleet::of(&[""; 3]).await, Pager::default());
    let settings = StreamSettings::new(Instance::Events, [Pattern::new("orders").unwrap()]);
    let name = StreamName::new("orders").unwrap();
    Copies::Chosen(2).create(fleet.node(1), &name, settings).await.unwrap();
    sleep(CALM_WITHIN).await;
    fleet.lose_power(&[3]).await;
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, ["node_failure:n3"]);
    assert_eq!(
        fleet.open_alerts(2),
        ["node_failure:n3", "stream_copies_missing:orders"]
    );
    fleet.stop(2).await;
    assert_eq!(
        pager.after(&fleet, 3 * CALM_WITHIN).await,
        ["node_failure:n3", "stream_no_majority:orders"]
    );
    fleet.start(2).await;
    fleet.start(3).await;
    assert_eq!(pager.after(&fleet, 2 * CALM_WITHIN).await.len(), 2);
    fleet.has_no_alert();
}

#[tokio::test(start_paused = true)]
async fn two_hosts_that_lose_only_each_other_page_once_and_neither_is_down_until_it_is() {
    let (mut fleet, mut pager) = (Fleet::of(&[""; 4]).await, Pager::default());
    fleet.keep_stream_at(4).await;
    fleet.cut(&[1], &[4]);
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, ["link_missing:n1:n4"]);
    fleet.stop(1).await;
    pager.after(&fleet, CALM_WITHIN).await;
    fleet.start(1).await;
    assert_eq!(pager.after(&fleet, 3 * CALM_WITHIN).await, ["link_missing:n1:n4"]);
    fleet.lose_power(&[4]).await;
    assert_eq!(
        pager.after(&fleet, 3 * CALM_WITHIN).await,
        ["link_missing:n1:n4", "node_failure:n4"]
    );
    assert_eq!(fleet.open_alerts(2), ["node_failure:n4", "stream_away:of-n4"]);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_stays_off_after_a_power_cut_pages_although_nobody_has_seen_it_fail() {
    let (mut fleet, mut pager) = (Fleet::of(&[""; 3]).await, Pager::default());
    fleet.lose_power(&[1, 2, 3]).await;
    fleet.start(1).await;
    fleet.start(2).await;
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, NONE, "it may still be booting");
    assert_eq!(pager.after(&fleet, SIX_MINUTES).await, ["node_failure:n3"]);
    fleet.start(3).await;
    sleep(CALM_WITHIN).await;
    fleet.has_no_alert();
}
