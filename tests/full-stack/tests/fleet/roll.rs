//! All nodes have one list of members, whatever each of them has seen or missed.

use std::time::Duration;

use bellwether::members::Life;
use bellwether::{Delivery, Instance, Pattern};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::fleet::hosts::Machine;
use crate::fleet::{Fleet, HEALED_WITHIN, id, number};

/// Longer than a node that has started waits for the others, and then for the alert of another node.
const TWELVE_MINUTES: Duration = Duration::from_secs(720);

impl Fleet {
    /// Starts a new host at an address.
    async fn add(&mut self, host: usize, at: usize, is_ephemeral: bool) {
        let machine = Machine {
            at,
            seed: Some(1),
            is_ephemeral,
            ..Machine::default()
        };
        self.hosts.insert(host, machine);
        self.start(host).await;
    }

    /// Checks which members all running nodes miss, in their lists and in what they call incomplete.
    #[track_caller]
    fn all_miss(&self, expected: &[(usize, Life)]) {
        for at in self.running() {
            let lives = self.node(at).member_lives().into_iter();
            let absent = lives.filter(|member| !member.life.runs());
            let absent = Vec::from_iter(absent.map(|member| (number(&member.node), member.life)));
            assert_eq!(absent, expected, "at n{at}");
            let incomplete = self.node(at).internals().mesh().unwrap().absent_members();
            assert_eq!(
                incomplete,
                Vec::from_iter(expected.iter().map(|(host, _)| id(*host))),
                "at n{at}"
            );
        }
    }

    /// The keys of the alerts about single members that a node has, also of those that are over.
    fn failures(&self, host: usize) -> Vec<String> {
        let all = self.node(host).alerts().all().into_iter().map(|alert| alert.key);
        all.filter(|key| key.starts_with("node_failure")).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_stays_off_after_a_power_cut_is_missed_although_a_new_host_has_its_address() {
    let mut fleet = Fleet::of(&[""; 4]).await;
    fleet.lose_power(&[1, 2, 3, 4]).await;
    for host in 1..=3 {
        fleet.start(host).await;
    }
    fleet.add(5, 4, false).await;
    sleep(HEALED_WITHIN).await;
    fleet.all_see(4, Some(Life::Down), &[]);
    fleet.all_miss(&[(4, Life::Down)]);
    sleep(TWELVE_MINUTES).await;
    fleet.all_see(4, Some(Life::Down), &["node_failure:n4"]);

    let alerts = fleet.node(5).alerts();
    let down = alerts.open().remove(0);
    alerts
        .acknowledge(&down.alert_id, "operator", None, Some("retired"))
        .unwrap();
    fleet.is_one_mesh_after("the resolution of its alert").await;
    fleet.all_miss(&[]);
}

#[tokio::test(start_paused = true)]
async fn each_node_misses_and_can_forget_a_host_that_only_some_remember() {
    let mut fleet = Fleet::of(&["fra"; 24]).await;
    fleet.lose_power(&fleet.numbers()).await;
    for host in 1..24 {
        fleet.start(host).await;
    }
    sleep(2 * HEALED_WITHIN).await;
    fleet.all_miss(&[(24, Life::Down)]);
    let mut unaware = fleet.running().into_iter();
    let unaware = unaware.find(|host| fleet.node(*host).missing_members().is_empty());
    fleet.node(unaware.unwrap()).forget(&id(24)).await.unwrap();
    fleet.is_one_mesh_after("it was forgotten").await;
    fleet.all_miss(&[]);
}

#[tokio::test(start_paused = true)]
async fn a_stop_during_a_cut_stays_a_stop() {
    // The registrar or another node is cut off. Or each side has half of the hosts, and reports the other.
    for side in [&[1][..], &[3], &[1, 2]] {
        let mut fleet = Fleet::of(&[""; 4]).await;
        let others = Vec::from_iter((1..=4).filter(|host| !side.contains(host)));
        let cut = fleet.cut(side, &others);
        sleep(2 * HEALED_WITHIN).await;
        fleet.node(4).announce_stop(2 * TWELVE_MINUTES).await;
        fleet.stop(4).await;
        fleet.net.lift(cut);
        for wait in [2 * HEALED_WITHIN, TWELVE_MINUTES] {
            sleep(wait).await;
            fleet.all_see(4, Some(Life::Stopped), &[]);
            fleet.all_miss(&[(4, Life::Stopped)]);
        }
        assert_eq!(fleet.failures(3).contains(&"node_failure:n4".into()), side.len() > 1);
    }
}

#[tokio::test(start_paused = true)]
async fn forgetting_an_earlier_epoch_changes_nothing_about_a_later_one() {
    for (cut_off, crashes) in [(1, true), (3, true), (1, false)] {
        let mut fleet = Fleet::of(&[""; 4]).await;
        let cut = fleet.cut(&[cut_off], &Vec::from_iter((1..=4).filter(|host| *host != cut_off)));
        sleep(HEALED_WITHIN).await;
        fleet.stop(4).await;
        fleet.start(4).await;
        sleep(HEALED_WITHIN).await;
        match crashes {
            true => fleet.lose_power(&[4]).await,
            false => fleet.stop(4).await,
        }
        sleep(2 * HEALED_WITHIN).await;
        fleet.node(cut_off).forget(&id(4)).await.unwrap();
        fleet.net.lift(cut);
        sleep(2 * HEALED_WITHIN).await;
        match crashes {
            true => fleet.all_see(4, Some(Life::Down), &["node_failure:n4"]),
            false => fleet.all_see(4, Some(Life::Stopped), &[]),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_hears_of_each_return_once_after_most_hosts_were_lost() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let subscribe = |instance, topic| {
        let patterns = [Pattern::new(topic).unwrap()];
        fleet
            .node(1)
            .internals()
            .subscribe_at_once(instance, patterns, None)
            .unwrap()
    };
    let subscriptions = [
        (subscribe(Instance::Lifecycle, "node_lifecycle"), 4),
        (subscribe(Instance::Alerts, "node_recovered"), 2),
    ];
    fleet.lose_power(&[2, 3]).await;
    sleep(HEALED_WITHIN).await;
    for host in [2, 3] {
        fleet.start(host).await;
    }
    fleet.is_one_mesh_after("their return").await;
    // Two go down, and come back.
    for (mut subscription, count) in subscriptions {
        let mut told: Vec<Value> = Vec::new();
        while let Ok(delivery) = timeout(HEALED_WITHIN, subscription.next()).await {
            if let Some(Delivery::Message(message)) = delivery {
                told.push(serde_json::from_slice(message.payload()).unwrap());
            }
        }
        assert_eq!(told.len(), count, "{told:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_alert_ends_with_the_return_of_its_member_although_its_raiser_is_down() {
    let mut fleet = Fleet::of(&[""; 5]).await;
    let cut = fleet.cut(&[1, 2], &[3, 4, 5]);
    sleep(HEALED_WITHIN).await;
    assert_eq!(fleet.open_alerts(1), ["node_cut_off:n1,n2"]);
    // No node that has seen the failures is left to announce the returns.
    fleet.lose_power(&[3, 4, 5]).await;
    fleet.start(4).await;
    fleet.start(5).await;
    fleet.net.lift(cut);
    sleep(3 * HEALED_WITHIN).await;
    fleet.all_see(3, Some(Life::Down), &["node_failure:n3"]);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_returns_as_ephemeral_is_not_missed() {
    for crashes in [false, true] {
        let mut fleet = Fleet::of(&[""; 3]).await;
        fleet.stop(3).await;
        fleet.host(3).is_ephemeral = true;
        fleet.start(3).await;
        sleep(Duration::from_secs(3)).await;
        match crashes {
            true => fleet.lose_power(&[3]).await,
            false => fleet.stop(3).await,
        }
        sleep(TWELVE_MINUTES).await;
        fleet.all_miss(&[]);
        assert_eq!(fleet.failures(1), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_host_that_returns_in_the_same_epoch_is_on_the_roll_again() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let cut = fleet.cut(&[3], &[1, 2]);
    sleep(HEALED_WITHIN).await;
    fleet.node(1).forget(&id(3)).await.unwrap();
    sleep(HEALED_WITHIN).await;
    fleet.net.lift(cut);
    fleet.is_one_mesh_after("the end of the cut").await;
    fleet.lose_power(&[1, 2, 3]).await;
    fleet.start(1).await;
    fleet.start(2).await;
    fleet.add(4, 3, false).await;
    sleep(HEALED_WITHIN).await;
    fleet.all_miss(&[(3, Life::Down)]);
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_disk_misses_no_member_of_the_original() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    fleet.lose_power(&[1, 2, 3]).await;
    let file = fleet.folder.path().join("1/members.json");
    let mut stored: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    stored["machine"] = "another".into();
    std::fs::write(file, stored.to_string()).unwrap();
    fleet.start(1).await;
    fleet.add(4, 4, false).await;
    // The second start remembers n4, and must not find the old roll again.
    for _ in 0..2 {
        sleep(TWELVE_MINUTES).await;
        fleet.all_miss(&[]);
        fleet.lose_power(&[1, 4]).await;
        fleet.start(1).await;
        fleet.start(4).await;
    }
    assert_eq!(fleet.failures(1), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn zones_that_reach_only_a_hub_do_not_miss_each_other() {
    let mut fleet = Fleet::plan(&["hub", "east", "east", "west", "west"]);
    fleet.cut(&[2, 3], &[4, 5]);
    fleet.start_all().await;
    sleep(TWELVE_MINUTES).await;
    fleet.all_miss(&[]);
    assert_eq!(fleet.open_alerts(1), [""; 0]);
}
