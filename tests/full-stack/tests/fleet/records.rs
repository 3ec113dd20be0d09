//! Shared records reach every node, and cost what differs. Ended tokens stand for all registers: there may be most of them.

use std::ops::Range;
use std::time::Duration;

use bellwether::status::MemberState;
use bellwether::{Delivery, Instance, Pattern, Subscription};
use bellwether_full_stack::net::Impairment;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::fleet::{Fleet, HEALED_WITHIN, Machine, id};

/// Bytes that the record of one ended token may cost on its way to one node.
const RECORD_BYTES: u64 = 170;
/// Bytes that a few nodes may send in all for everything else, during a start or a stop and the ten seconds after it.
const OTHER_BYTES: u64 = 700_000;

impl Fleet {
    async fn log_out(&self, host: usize, users: Range<u64>) {
        let team = self.node(host).internals().team();
        for user in users {
            team.end_tokens("shop", &user.to_string()).await.unwrap();
        }
    }

    /// The number of these users whose tokens a node knows as ended.
    fn logged_out(&self, host: usize, users: Range<u64>) -> u64 {
        let ended_at = self.node(host).internals().team().end_check();
        users.filter_map(|user| ended_at("shop", &user.to_string())).count() as u64
    }

    /// The bytes that all hosts have sent.
    fn bytes(&self) -> u64 {
        let packets = self.net.packets();
        self.hosts.values().map(|machine| packets.bytes_from(machine.at)).sum()
    }

    /// Lets the nodes agree, and asserts that no more than this number of `records` has moved since they had sent `before`.
    async fn moves_only(&self, records: u64, before: u64, event: &str) {
        self.is_one_mesh_after(event).await;
        let bytes = self.bytes() - before;
        println!("{event}: {bytes} bytes for {records} records");
        assert!(bytes <= OTHER_BYTES + records * RECORD_BYTES, "{event}: {bytes} bytes");
    }

    /// Starts only the first host, which ends the tokens of these users.
    async fn with_logouts(zones: &[&'static str], users: u64) -> Self {
        let mut fleet = Self::plan(zones);
        fleet.start(1).await;
        fleet.log_out(1, 0..users).await;
        fleet
    }
}

/// The bytes of the messages that have arrived. A gap fails the test.
async fn bytes_without_gap(subscription: &mut Subscription) -> usize {
    let mut bytes = 0;
    while let Ok(delivery) = timeout(Duration::ZERO, subscription.next()).await {
        match delivery.unwrap() {
            Delivery::Message(message) => bytes += message.payload().len(),
            Delivery::EpochEnded(ended) => assert!(!ended.tail_unknown),
            other => panic!("{other:?}"),
        }
    }
    bytes
}

#[tokio::test(start_paused = true)]
async fn with_the_most_ended_tokens_a_join_a_restart_and_a_stop_cost_what_differs() {
    const USERS: u64 = 100_000;
    const MISSED: u64 = 100;
    let mut fleet = Fleet::with_logouts(&[""; 3], USERS - MISSED).await;
    let before = fleet.bytes();
    fleet.start(2).await;
    fleet.moves_only(USERS, before, "the first join").await;
    let all = ["*", "$bw:*"].map(|pattern| Pattern::new(pattern).unwrap());
    let (mut system, _) = fleet.node(2).subscribe(Instance::System, all).await.unwrap();

    let before = fleet.bytes();
    fleet.start(3).await;
    fleet.moves_only(USERS, before, "a join to two nodes").await;

    let before = fleet.bytes();
    fleet.stop(3).await;
    fleet.start(3).await;
    fleet.moves_only(0, before, "a restart").await;

    let before = fleet.bytes();
    fleet.stop(3).await;
    fleet.moves_only(0, before, "a stop").await;

    fleet.log_out(1, USERS - MISSED..USERS).await;
    let before = fleet.bytes();
    fleet.start(3).await;
    fleet.moves_only(MISSED, before, "a return").await;

    assert_eq!([1, 2, 3].map(|host| fleet.logged_out(host, 0..USERS)), [USERS; 3]);
    assert!(bytes_without_gap(&mut system).await < 100_000);
    assert_eq!(fleet.node(1).alerts().all().len(), 0, "a node was called down");
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_cut_take_only_what_the_other_has_added() {
    let mut fleet = Fleet::with_logouts(&[""; 4], 10_000).await;
    for host in 2..=4 {
        fleet.start(host).await;
    }
    fleet.moves_only(3 * 10_000, 0, "three joins at once").await;
    let cut = fleet.cut(&[1, 2], &[3, 4]);
    sleep(HEALED_WITHIN).await;
    // Each side forgets the messages about its changes, so that no link brings them later.
    for (host, users) in [(1, 10_000..10_020), (4, 10_020..10_040)] {
        fleet.log_out(host, users).await;
        fleet.stop(host).await;
        fleet.start(host).await;
    }
    let before = fleet.bytes();
    fleet.net.lift(cut);
    sleep(HEALED_WITHIN).await;
    fleet.moves_only(4 * 20, before, "the end of the cut").await;
    assert_eq!([1, 2, 3, 4].map(|host| fleet.logged_out(host, 0..10_040)), [10_040; 4]);
}

#[tokio::test(start_paused = true)]
async fn records_cross_once_to_a_new_zone() {
    let mut fleet = Fleet::with_logouts(&["x", "y", "y", "y", "y"], 10_000).await;
    let from_x = |fleet: &Fleet| fleet.net.packets().bytes_from(1);
    for host in 2..=5 {
        fleet.start(host).await;
    }
    sleep(2 * HEALED_WITHIN).await;
    assert_eq!([2, 3, 4, 5].map(|host| fleet.logged_out(host, 0..10_000)), [10_000; 4]);
    assert!(
        from_x(&fleet) <= OTHER_BYTES + 10_000 * RECORD_BYTES,
        "{}",
        from_x(&fleet)
    );
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_gets_records_that_never_stop_changing() {
    let mut fleet = Fleet::with_logouts(&[""; 2], 1_000).await;
    fleet.start(2).await;
    for user in 1_000..1_050 {
        fleet.log_out(1, user..user + 1).await;
        sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(fleet.logged_out(2, 0..1_000), 1_000);
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_on_a_slow_link_gets_all_records_and_stays_alive() {
    let mut fleet = Fleet::with_logouts(&[""; 2], 10_000).await;
    fleet.impair(&[1], &[2], Impairment::Narrow { bytes_per_ms: 20 });
    fleet.start(2).await;
    sleep(12 * HEALED_WITHIN).await;
    assert_eq!(fleet.logged_out(2, 0..10_000), 10_000);
    assert_eq!(fleet.node(1).alerts().all().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_dial_its_peer_gets_the_records_of_that_peer() {
    let mut fleet = Fleet::plan(&[""; 2]);
    fleet.hosts.insert(
        2,
        Machine {
            at: 2,
            advertises: Some(9),
            ..Machine::default()
        },
    );
    fleet.start(2).await;
    fleet.log_out(2, 0..10).await;
    fleet.stop(2).await;
    fleet.host(2).seed = Some(1);
    fleet.start_all().await;
    sleep(2 * HEALED_WITHIN).await;
    let members = fleet.node(1).members();
    assert!(members.iter().any(|it| it.node == id(2) && !it.outbound), "{members:?}");
    assert_eq!(fleet.logged_out(1, 0..10), 10);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_hands_over_the_alerts_that_only_it_knows() {
    let mut fleet = Fleet::plan(&[""; 2]);
    fleet.start(1).await;
    let program = fleet.node(1).integration();
    program
        .broadcast_alert("boiler", "critical", "it is cold", json!({}))
        .unwrap();
    sleep(HEALED_WITHIN).await;
    // Now only its records have the alert, and no message.
    fleet.stop(1).await;
    fleet.start(1).await;
    let known = fleet.open_alerts(1);
    assert_eq!(known.len(), 1);

    fleet.start(2).await;
    let is_linked = |fleet: &Fleet| {
        let mut members = fleet.node(1).members().into_iter();
        members.any(|it| it.state == MemberState::Alive && it.inbound && it.outbound)
    };
    while !is_linked(&fleet) {
        sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(fleet.open_alerts(2), [""; 0]);
    fleet.stop(1).await;
    assert_eq!(fleet.open_alerts(2), known);
}
