//! A node stops while a stream that needs it takes longer to copy than the node has to drain.

use std::time::Duration;

use bellwether::{Config, Node};
use bellwether_full_stack::net::{Condition, Hosts, Impairment};
use bellwether_full_stack::workloads::Copies;
use tokio::time::{Instant, sleep, timeout};

use crate::fleet::ledger::Ledger;
use crate::fleet::losses::{give_work, losses, mail};
use crate::fleet::{Fleet, HEALED_WITHIN, next_text};

/// The first three of six hosts have a stream of which a new copy takes 20 s.
async fn old_and_new_hosts() -> (Fleet, Ledger) {
    let mut fleet = Fleet::plan(&[""; 6]);
    for host in 1..=3 {
        fleet.start(host).await;
    }
    fleet.is_one_mesh_after("the first start").await;
    let ledger = Ledger::create(fleet.node(1), "large", Copies::Default).await;
    for _ in 0..60 {
        ledger.append(fleet.node(1), 100_000).await.unwrap();
    }
    for host in 4..=6 {
        fleet.start(host).await;
    }
    fleet.is_one_mesh_after("the start of the new hosts").await;
    let narrow = Impairment::Narrow { bytes_per_ms: 300 };
    fleet.net.impose(vec![Condition::new(Hosts::ALL, Hosts::ALL, narrow)]);
    (fleet, ledger)
}

async fn stop_in_time(node: Node) {
    assert_eq!(node.shutdown().await.unconfirmed, []);
    assert_eq!(node.copies_cut_short(), [], "{}", node.id());
}

#[tokio::test(start_paused = true)]
async fn a_large_stream_takes_appends_while_all_its_voters_get_sigterm() {
    for apart in [10, 0] {
        let (mut fleet, ledger) = old_and_new_hosts().await;
        let (began, writer) = (
            Instant::now(),
            tokio::spawn(ledger.clone().write(fleet.node(6).clone())),
        );
        let stop = move |node: Node| async move {
            sleep(Duration::from_secs(
                apart * (crate::fleet::number(node.id()) as u64 - 1),
            ))
            .await;
            stop_in_time(node).await;
        };
        let event = format!("three stops, {apart} s apart");
        assert_eq!(fleet.stop_with(&[1, 2, 3], stop).await, [], "{event}");
        let pause = ledger.longest_pause(began);
        assert!(pause < HEALED_WITHIN, "{event}: {pause:?}");
        writer.abort();
        let home = crate::fleet::number(&ledger.info(fleet.node(6)).home);
        ledger.check(fleet.node(home), &event).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_cut_short_at_the_limit() {
    let (mut fleet, ledger) = old_and_new_hosts().await;
    fleet.stop_with(&[3], stop_in_time).await;
    let (node, began) = (fleet.node(2).clone(), Instant::now());
    let mut config = Config::new(node.id().clone());
    config.copy_timeout = Duration::from_secs(7);
    node.take_over(&config, &config);
    fleet.stop(2).await;
    assert_eq!(began.elapsed().as_secs(), 5 + 7);
    assert_eq!(node.copies_cut_short(), [ledger.name]);
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_is_killed_during_the_copy_loses_nothing() {
    let (mut fleet, ledger) = old_and_new_hosts().await;
    fleet.stop(3).await;
    fleet.node(1).forget(&crate::fleet::id(3)).await.unwrap();
    let (node, mut subscription) = (fleet.node(2).clone(), fleet.subscribe(6).await);
    give_work(&node).await;
    fleet.publish(2, "the last message");
    assert!(timeout(Duration::from_secs(5), node.shutdown()).await.is_err());
    fleet.lose_power(&[2]).await;
    assert_eq!(next_text(&mut subscription, fleet.node(6)).await, "the last message");
    sleep(2 * HEALED_WITHIN).await;
    ledger.check(fleet.node(1), "the kill").await;

    fleet.start(2).await;
    sleep(HEALED_WITHIN).await;
    let node = fleet.node(2);
    assert_eq!((node.group_figures()[&mail()].pending, node.later().len()), (20, 3));
    assert_eq!(losses(node, 2), "");
}
