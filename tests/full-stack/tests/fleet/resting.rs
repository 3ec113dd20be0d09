//! A calm mesh gossips little, and still finds a dead host at once.

use std::time::Duration;

use bellwether::status::MemberState;
use bellwether_full_stack::net::Impairment;
use tokio::time::sleep;

use crate::fleet::{Fleet, number};

const STEP: Duration = Duration::from_millis(50);
const WELL: [MemberState; 2] = [MemberState::Own, MemberState::Alive];

async fn fleet_of(hosts: usize) -> Fleet {
    let mut fleet = Fleet::plan(&vec![""; hosts]);
    for host in 1..=hosts {
        fleet.start(host).await;
        // Nodes whose rounds begin in the same millisecond overtake each other at the hub, and then ask each other.
        sleep(Duration::from_millis(23)).await;
    }
    fleet
}

/// Lets time pass, in which none of these hosts may doubt another.
async fn pass(fleet: &Fleet, running: &[usize], millis: u128) {
    for _ in 0..millis / STEP.as_millis() {
        sleep(STEP).await;
        for member in running.iter().flat_map(|host| fleet.node(*host).members()) {
            assert!(
                WELL.contains(&member.state) || !running.contains(&number(&member.node)),
                "{member:?}"
            );
        }
    }
}

async fn expect_rest(fleet: &Fleet) {
    let running = fleet.running();
    pass(fleet, &running, 40_000).await;
    let received = || -> u64 { running.iter().map(|host| fleet.node(*host).gossip().received).sum() };
    let before = received();
    pass(fleet, &running, 10_000).await;
    // Random contacts take 200.
    let for_each = (received() - before) / running.len() as u64;
    assert!(for_each <= 50, "{for_each} messages for each of {running:?}");
}

#[tokio::test(start_paused = true)]
async fn only_the_dead_are_suspected_at_rest_and_they_are_down_within_three_seconds() {
    let mut fleet = fleet_of(8).await;
    // Any host; the hub; the next hub and others; one of three; one of two.
    for dead in [&[5][..], &[1], &[2, 3, 8], &[7], &[4]] {
        expect_rest(&fleet).await;
        let others = Vec::from_iter(fleet.running().into_iter().filter(|host| !dead.contains(host)));
        // Unlike the loss of power, a cut takes no simulated time.
        fleet.cut(dead, &others);
        pass(&fleet, &others, 2_800).await;
        for member in others.into_iter().flat_map(|host| fleet.node(host).members()) {
            assert!(
                member.state == MemberState::Down || !dead.contains(&number(&member.node)),
                "{member:?}"
            );
        }
        fleet.lose_power(dead).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_pauses_at_rest_for_a_second_and_a_half_is_not_down() {
    for hosts in [3, 5] {
        pause_in_turn(&fleet_of(hosts).await).await;
    }
}

async fn pause_in_turn(fleet: &Fleet) {
    // The hub and another host, at each phase of two rounds.
    for (phase, paused) in (0..8).flat_map(|phase| [(phase, 1), (phase, 3)]) {
        let others = Vec::from_iter(fleet.running().into_iter().filter(|host| *host != paused));
        sleep(Duration::from_secs(28) + STEP * phase).await;
        let pause = fleet.impair(&[paused], &others, Impairment::Held);
        for step in 0..40 {
            if STEP * step == Duration::from_millis(1_500) {
                fleet.net.lift(pause);
            }
            sleep(STEP).await;
            for member in others.iter().flat_map(|host| fleet.node(*host).members()) {
                assert_ne!(member.state, MemberState::Down, "phase {phase}: {member:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_is_cut_from_the_hub_keeps_all_others() {
    let fleet = fleet_of(5).await;
    expect_rest(&fleet).await;
    fleet.cut(&[1], &[4]);
    for _ in 0..1_000 {
        sleep(STEP).await;
        for host in fleet.running() {
            for member in fleet.node(host).members() {
                let is_cut = matches!((host, number(&member.node)), (1, 4) | (4, 1));
                assert!(is_cut || WELL.contains(&member.state), "n{host}: {member:?}");
            }
        }
    }
}
