//! `confirm=all` while members are cut off, dead, stopped, or not found yet.

use std::time::Duration;

use bellwether::{Confirm, Draft, Instance, Topic};
use tokio::time::{Instant, sleep};

use crate::fleet::{Fleet, HEALED_WITHIN, SIX_MINUTES, id};

const WITHIN: Duration = Duration::from_secs(10);

/// The answer at n1, in words. It must not take the whole time.
async fn answer(fleet: &Fleet, topic: &str) -> String {
    let (draft, began) = (Draft::new(Topic::new(topic).unwrap(), "e"), Instant::now());
    let publishing = fleet
        .node(1)
        .publish_confirmed(Instance::Events, &draft, Confirm::All, WITHIN);
    let answer = publishing.await.unwrap();
    assert!(began.elapsed() < WITHIN, "{answer:?}");
    let peers = answer
        .peers
        .iter()
        .map(|peer| format!(", {} {:?}", peer.node, peer.outcome));
    format!(
        "{} of {}{}",
        answer.confirmed(),
        answer.required,
        String::from_iter(peers)
    )
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_cut_off_counts_for_the_topics_that_it_wanted_until_it_is_back() {
    let fleet = Fleet::of(&[""; 3]).await;
    let _subscriptions = [fleet.subscribe(2).await, fleet.subscribe(3).await];
    let cut = fleet.cut(&[1, 2], &[3]);
    for pause in [Duration::ZERO, Duration::from_secs(15), SIX_MINUTES] {
        sleep(pause).await;
        assert_eq!(
            answer(&fleet, "t").await,
            "1 of 2, n2 Confirmed, n3 TimedOut",
            "{pause:?}"
        );
        assert_eq!(answer(&fleet, "other").await, "0 of 0", "{pause:?}");
    }
    fleet.net.lift(cut);
    fleet.is_one_mesh_after("the end of the cut").await;
    assert_eq!(answer(&fleet, "t").await, "2 of 2, n2 Confirmed, n3 Confirmed");
}

#[tokio::test(start_paused = true)]
async fn a_dead_member_with_unknown_subscribers_counts_until_it_is_forgotten_and_a_stopped_one_never() {
    let mut fleet = Fleet::of(&[""; 4]).await;
    let _subscription = fleet.subscribe(4).await;
    fleet.stop(4).await;
    fleet.lose_power(&[3]).await;
    sleep(SIX_MINUTES).await;
    fleet.lose_power(&[1]).await;
    fleet.start(1).await;
    fleet.ready(1).await;
    for pause in [Duration::ZERO, SIX_MINUTES] {
        sleep(pause).await;
        assert_eq!(answer(&fleet, "t").await, "0 of 1, n3 TimedOut", "{pause:?}");
    }
    fleet.node(1).forget(&id(3)).await.unwrap();
    sleep(HEALED_WITHIN).await;
    assert_eq!(answer(&fleet, "t").await, "0 of 0");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_not_joined_confirms_nothing() {
    let mut fleet = Fleet::plan(&[""; 2]);
    (fleet.host(1).seed, fleet.host(2).seed) = (Some(2), None);
    fleet.start(1).await;
    sleep(SIX_MINUTES).await;
    assert_eq!(answer(&fleet, "t").await, "0 of 1");
}

#[tokio::test(start_paused = true)]
async fn a_lost_host_of_another_zone_does_not_count() {
    let mut fleet = Fleet::of(&["x", "x", "y", "y"]).await;
    fleet.lose_power(&[3, 4]).await;
    for pause in [Duration::from_secs(15), SIX_MINUTES] {
        sleep(pause).await;
        assert_eq!(answer(&fleet, "t").await, "0 of 0");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_out_of_reach_is_named_whether_it_is_cut_off_or_has_stopped() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let out_of_reach = |fleet: &Fleet| fleet.node(1).internals().mesh().unwrap().out_of_reach();
    for others in [&[1][..], &[1, 2]] {
        assert_eq!(out_of_reach(&fleet), []);
        let cut = fleet.cut(others, &[3]);
        for pause in [Duration::from_secs(15), SIX_MINUTES] {
            sleep(pause).await;
            assert_eq!(out_of_reach(&fleet), [id(3)], "{others:?} {pause:?}");
        }
        fleet.net.lift(cut);
        sleep(HEALED_WITHIN).await;
    }
    fleet.stop(2).await;
    assert_eq!(out_of_reach(&fleet), [id(2)]);
}
