//! F2: a node is cut off from another one or from all, and connected again.

use std::time::Duration;

use bellwether::Instance;
use bellwether_tests::{Participant, Scenario};

use super::load::{all_publish_and_subscribe, run_for, seconds, stop_and_check_deliveries, waiting};

const RATE: u64 = 20_000;
/// How long the load runs before and after the cut.
const NORMAL_LOAD: Duration = Duration::from_secs(1);
/// Far below the number of messages published during a cut, and far above that in transit at other times.
const SMALL_BACKLOG: usize = 20_000;

#[tokio::test]
async fn after_a_cut_the_peer_gets_every_message_in_order() {
    let Some(scenario) = Scenario::on_hosts(&["a", "b", "c"]) else {
        return;
    };
    let [mut a, mut b, mut c] = scenario.nodes(["a", "b", "c"], |_| {}).await;
    let on_b = b.subscribe(Instance::Events, "load:*").await;
    let on_c = c.subscribe(Instance::Events, "load:*").await;
    a.publish(waiting(Instance::Events, RATE)).await;
    run_for(NORMAL_LOAD).await;

    scenario.cut("a", "b");
    run_for(seconds(5, 8)).await;
    scenario.heal();

    run_for(NORMAL_LOAD).await;
    let published = a.stop_publishing(Instance::Events).await;
    for (node, sub) in [(&mut b, on_b), (&mut c, on_c)] {
        let feed = node.wait_for_seq(sub, "a", published.last_seq).await;
        feed.expect_all(published);
        let latency = node.latency(sub).await;
        println!("{}: {latency}", node.name());
    }
    println!("{}", scenario.finish([a, b, c], &[(1, on_b), (2, on_c)]).await);
}

#[tokio::test]
async fn after_a_cut_longer_than_the_backlog_the_peer_gets_one_exact_gap() {
    let Some(scenario) = Scenario::on_hosts(&["a", "b", "c"]) else {
        return;
    };
    let bounds = |setup: &mut bellwether_tests::participant::Setup| setup.backlog_messages = SMALL_BACKLOG;
    let [mut a, mut b, mut c] = scenario.nodes(["a", "b", "c"], bounds).await;
    let on_b = b.subscribe(Instance::Events, "load:*").await;
    let on_c = c.subscribe(Instance::Events, "load:*").await;
    a.publish(waiting(Instance::Events, RATE)).await;
    run_for(NORMAL_LOAD).await;

    scenario.cut("a", "b");
    let before = c.received_feeds(on_c).await.of("a").last_seq;
    run_for(seconds(4, 20)).await;
    // A slow machine publishes less than the backlog holds in that time.
    c.wait_for_seq(on_c, "a", before + SMALL_BACKLOG as u64 * 3 / 2).await;
    scenario.heal();
    // The load continues until the link is up again, so that more messages follow the gap than fit in the backlog.
    wait_for_new_message(&mut b, on_b, "a").await;
    run_for(NORMAL_LOAD).await;

    let published = a.stop_publishing(Instance::Events).await;
    let feed = b.wait_for_seq(on_b, "a", published.last_seq).await;
    feed.expect_one_gap(published);
    println!("b: {feed:?}");
    let feed = c.wait_for_seq(on_c, "a", published.last_seq).await;
    feed.expect_all(published);
    println!("{}", scenario.finish([a, b, c], &[(1, on_b), (2, on_c)]).await);
}

#[tokio::test]
async fn both_sides_of_a_partition_keep_serving_and_lose_nothing() {
    let Some(scenario) = Scenario::on_hosts(&["a", "b", "c"]) else {
        return;
    };
    let mut nodes = scenario.nodes(["a", "b", "c"], |_| {}).await;
    let subs = all_publish_and_subscribe(&mut nodes, 2_000).await;
    run_for(NORMAL_LOAD).await;

    scenario.isolate("a");
    let [a, b, _] = &mut nodes;
    a.wait_for_down_state("b", true).await;
    a.wait_for_down_state("c", true).await;
    b.wait_for_down_state("a", true).await;
    run_for(seconds(7, 120)).await;
    scenario.heal();

    run_for(NORMAL_LOAD).await;
    stop_and_check_deliveries(&mut nodes, &subs).await;
    println!("{}", scenario.finish(nodes, &subs).await);
}

/// Waits until the subscription receives new messages of `origin`.
async fn wait_for_new_message(node: &mut Participant, sub: u64, origin: &str) {
    let before = node.received_feeds(sub).await.of(origin).last_seq;
    node.wait_for_seq(sub, origin, before + 1).await;
}
