//! A stop strands no stream, moves no more than it has to, and says what it leaves behind.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::members::{ForgetError, KeptKind, RetireError};
use bellwether::streams::{StreamInfo, WhenDone};
use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Delivery, Node};
use bellwether_full_stack::net::{Condition, Hosts, Impairment};
use bellwether_full_stack::rng::Rng;
use bellwether_full_stack::workloads::Copies;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN, id, next_text, number, seed};

/// Longer than the minute after which an absent holder is replaced.
const REPLACED_WITHIN: Duration = Duration::from_secs(70);

/// Time within which a new copy of the large stream is filled.
const FILLED_WITHIN: Duration = Duration::from_secs(20);

/// Streams with default copies at each node, one with one copy, and one without.
async fn small_streams(fleet: &Fleet) -> Vec<Ledger> {
    let mut ledgers = vec![
        Ledger::create(fleet.node(1), "one_copy", Copies::Chosen(1)).await,
        Ledger::create(fleet.node(2), "no_copy", Copies::Chosen(0)).await,
    ];
    for host in fleet.running() {
        ledgers.push(Ledger::create(fleet.node(host), &format!("of_{host}"), Copies::Default).await);
    }
    sleep(Duration::from_secs(2)).await;
    ledgers
}

/// A stream with three voters, on a network on which a new copy takes 20 s: twice the drain timeout. Returns the hosts of
/// its home, of the other voters, and then the rest.
async fn large_stream(fleet: &Fleet) -> (Ledger, Vec<usize>) {
    let ledger = Ledger::create(fleet.node(1), "large", Copies::Default).await;
    for _ in 0..100 {
        ledger.append(fleet.node(1), 20_000).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    let narrow = Impairment::Narrow { bytes_per_ms: 100 };
    fleet.net.impose(vec![Condition::new(Hosts::ALL, Hosts::ALL, narrow)]);
    let (mut hosts, voters) = (fleet.running(), ledger.keepers(fleet.node(1)));
    assert_eq!(ledger.info(fleet.node(1)).voters.len(), 3);
    hosts.sort_by_key(|host| (*host != 1, !voters.contains(host)));
    (ledger, hosts)
}

#[tokio::test(start_paused = true)]
async fn no_data_moves_when_the_whole_mesh_is_stopped() {
    let mut fleet = Fleet::of(&[""; 5]).await;
    let ledgers = small_streams(&fleet).await;
    let disks = |fleet: &Fleet| Vec::from_iter(ledgers.iter().map(|ledger| ledger.disks(fleet)));
    let before = disks(&fleet);
    assert_eq!(Vec::from_iter(before.iter().map(BTreeSet::len)), [2, 1, 3, 3, 3, 3, 3]);

    let stop = async |node: Node| {
        match number(node.id()) {
            1 => assert_eq!(node.stop_others(None).await, []),
            // Some programs take longer, and their nodes could take the streams of the others.
            host => {
                node.stop_requested().await;
                sleep(Duration::from_secs(2 * (host as u64 - 2))).await;
            }
        }
        node.shutdown().await;
    };
    assert_eq!(fleet.stop_with(&[5, 4, 3, 2, 1], stop).await, []);
    assert_eq!(disks(&fleet), before);

    fleet.start_all().await;
    fleet.is_one_mesh_after("the start of all").await;
    sleep(REPLACED_WITHIN).await;
    for (ledger, before) in ledgers.iter().zip(&before) {
        ledger.check(fleet.node(5), "the start of all").await;
        assert_eq!(ledger.keepers(fleet.node(5)), *before, "{}", ledger.name);
    }
    assert_eq!(disks(&fleet), before);
}

#[tokio::test(start_paused = true)]
async fn a_new_home_soon_replaces_a_holder_that_was_lost_during_the_hand_over() {
    let mut fleet = Fleet::of(&[""; 4]).await;
    let ledger = Ledger::create(fleet.node(1), "one_copy", Copies::Chosen(1)).await;
    sleep(Duration::from_secs(2)).await;
    let holder = number(&ledger.info(fleet.node(1)).holders[0]);
    let successor = if holder == 2 { 3 } else { 2 };
    fleet.lose_power(&[holder]).await;
    fleet
        .node(1)
        .streams()
        .move_to(&ledger.name, &id(successor))
        .await
        .unwrap();
    assert_eq!(ledger.keepers(fleet.node(1)), BTreeSet::from([holder, successor]));
    ledger.check(fleet.node(successor), "the hand-over").await;
}

#[tokio::test(start_paused = true)]
async fn appends_in_a_row_keep_their_order_when_the_stream_moves_to_their_node_and_away() {
    let fleet = Fleet::of(&[""; 3]).await;
    for copies in 0..=2 {
        let ledger = Ledger::create(fleet.node(1), &format!("with_{copies}"), Copies::Chosen(copies)).await;
        sleep(Duration::from_secs(2)).await;
        let mut appends = JoinSet::new();
        let writing = async {
            loop {
                let (ledger, node) = (ledger.clone(), fleet.node(2).clone());
                appends.spawn(async move { ledger.append(&node, 0).await.unwrap() });
                sleep(Duration::from_millis(2)).await;
            }
        };
        let moving = async {
            for home in [3, 2, 1] {
                fleet.node(1).streams().move_to(&ledger.name, &id(home)).await.unwrap();
                sleep(Duration::from_millis(300)).await;
            }
        };
        tokio::select! {
            () = writing => {}
            () = moving => {}
        }
        let last = appends.join_all().await.len() as u64 + 1;
        assert_eq!(ledger.numbers(), Vec::from_iter(1..=last), "{copies} copies");
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_were_stopped_one_by_one_start_in_any_order() {
    let rng = &mut Rng::of(seed(), "orders");
    let mut shuffled = |mut hosts: Vec<usize>| {
        hosts.sort_by_cached_key(|_| rng.next());
        hosts
    };
    let of_three = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];
    let of_three = of_three.map(|starts| (vec![1, 2, 3], starts.to_vec()));
    let all = || Vec::from_iter(1..=5);
    let mut of_five = vec![(all(), all()), (all(), vec![5, 4, 3, 2, 1])];
    of_five.extend((0..4).map(|_| (shuffled(all()), shuffled(all()))));
    for orders in [&of_three[..], &of_five] {
        let mut fleet = Fleet::of(&vec![""; orders[0].0.len()]).await;
        let ledgers = small_streams(&fleet).await;
        for ((stops, starts), pause) in orders.iter().zip([0, 2, 8].into_iter().cycle()) {
            let event = format!("stopping {stops:?} and starting {starts:?}, {pause} s apart");
            let last = fleet.node(*stops.last().unwrap());
            let writers = ledgers.iter().map(|ledger| ledger.clone().write(last.clone()));
            let writers: JoinSet<()> = writers.collect();
            for host in stops {
                sleep(Duration::from_secs(pause)).await;
                fleet.stop(*host).await;
            }
            drop(writers);
            for host in starts {
                sleep(Duration::from_secs(pause)).await;
                fleet.start(*host).await;
            }
            fleet.is_one_mesh_after(&event).await;
            for ledger in &ledgers {
                ledger.check(fleet.node(starts[0]), &event).await;
                let info = ledger.info(fleet.node(starts[0]));
                assert!(!info.has_default_copies || info.voters.len() == 3, "{event}: {info:?}");
            }
        }
    }
}

/// With one voter dead, each restart of another voter takes the majority away, and no new copy is filled in time.
#[tokio::test(start_paused = true)]
async fn a_rollout_with_a_dead_host_pauses_a_large_stream_only_for_each_restart() {
    const RESTART: Duration = Duration::from_secs(2);
    /// For the links of the new epoch, an election, and the pause of the writer.
    const RESUMED_WITHIN: Duration = Duration::from_secs(2);
    for (size, is_home_first) in [(3, true), (3, false), (5, true), (5, false)] {
        let mut fleet = Fleet::plan(&vec![""; size + 1]);
        let client = size + 1;
        fleet.host(client).is_ephemeral = true;
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        let (ledger, mut hosts) = large_stream(&fleet).await;
        hosts.retain(|host| *host != client);
        fleet.lose_power(&[hosts.remove(2)]).await;
        sleep(HEALED_WITHIN).await;
        if !is_home_first {
            hosts.reverse();
        }
        let writer = tokio::spawn(ledger.clone().write(fleet.node(client).clone()));
        for host in hosts {
            let (began, event) = (Instant::now(), format!("the restart of n{host} of {size}"));
            fleet.stop(host).await;
            sleep(RESTART).await;
            fleet.start(host).await;
            fleet.ready(host).await;
            sleep(RESUMED_WITHIN).await;
            let pause = ledger.longest_pause(began);
            assert!(pause < RESTART + RESUMED_WITHIN, "{event} pauses for {pause:?}");
        }
        writer.abort();
        ledger.check(fleet.node(client), "the rollout").await;
    }
}

/// The first node gets permission to stop, and stops answering before the homes of its streams notice.
#[tokio::test(start_paused = true)]
async fn five_become_three_by_two_sigterms_that_are_milliseconds_apart() {
    for apart_ms in [10, 34, 49, 55, 61] {
        let mut fleet = Fleet::of(&[""; 5]).await;
        let mut ledgers = Vec::new();
        for nth in 0..10 {
            ledgers.push(Ledger::create(fleet.node(1 + nth % 5), &format!("s{nth}"), Copies::Default).await);
        }
        sleep(Duration::from_secs(2)).await;
        let stop = move |node: Node| async move {
            sleep(Duration::from_millis(apart_ms * (number(node.id()) as u64 - 4))).await;
            node.shutdown().await;
        };
        let event = format!("two stops, {apart_ms} ms apart");
        assert_eq!(fleet.stop_with(&[4, 5], stop).await, [], "{event}");
        sleep(Duration::from_secs(1)).await;
        for ledger in &ledgers {
            ledger.check(fleet.node(1), &event).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn five_become_three_by_two_sigterms_although_no_copy_is_filled_in_time() {
    // The home, the two other voters, and a node without a copy.
    for places in [[0, 1], [0, 2], [1, 2], [0, 3], [2, 3]] {
        let mut fleet = Fleet::of(&[""; 5]).await;
        let (ledger, hosts) = large_stream(&fleet).await;
        let (going, client) = (places.map(|place| hosts[place]), fleet.node(hosts[4]).clone());
        let event = format!("the stop of {going:?} of {hosts:?}");
        let writer = tokio::spawn(ledger.clone().write(client.clone()));
        let began = Instant::now();
        assert_eq!(fleet.terminate(&going).await, [], "{event}");
        let took = began.elapsed();
        sleep(Duration::from_secs(1)).await;
        let StreamInfo { home, voters, .. } = ledger.info(&client);
        let are_voters = places[1] < 3;
        if are_voters {
            // The voter that stays goes on without elections.
            let stays = hosts[3 - places[0] - places[1]];
            assert_eq!((number(&home), voters), (stays, Vec::new()), "{event}");
        } else {
            // The majority stays, so the nodes are taken to restart.
            assert!(
                voters.len() == 3 && took < Duration::from_secs(2),
                "{event}: {voters:?}, {took:?}"
            );
        }
        sleep(HEALED_WITHIN).await;
        writer.abort();
        if !are_voters {
            ledger.check(&client, &event).await;
            continue;
        }
        sleep(FILLED_WITHIN).await;
        ledger.check(&client, &event).await;
        sleep(REPLACED_WITHIN).await;
        assert_eq!(
            ledger.keepers(&client),
            fleet.running().into_iter().collect(),
            "{event}"
        );

        // The stream has failover again.
        let home = number(&ledger.info(&client).home);
        fleet.lose_power(&[home]).await;
        ledger.check(fleet.node(fleet.running()[0]), &event).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_names_the_streams_that_it_leaves_behind() {
    let mut fleet = Fleet::of(&[""; 5]).await;
    let plain = Ledger::create(fleet.node(1), "no_copy", Copies::Chosen(0)).await;
    let (large, hosts) = large_stream(&fleet).await;
    let (voters, other) = (&hosts[..3], hosts[4]);

    let left = fleet.terminate(voters).await;
    let named = |kind, name: &str| Vec::from_iter(left.iter().filter(|kept| kept.kind == kind && kept.name == name));
    assert_eq!(named(KeptKind::Stream, "no_copy").len(), 1, "{left:#?}");
    assert_eq!(named(KeptKind::Copy, "large").len(), 3, "{left:#?}");
    for kept in named(KeptKind::Copy, "large") {
        assert!(
            voters.iter().all(|host| kept.words.contains(&format!("n{host}"))),
            "{kept:?}"
        );
    }
    sleep(REPLACED_WITHIN).await;
    let alerts = fleet.open_alerts(other);
    assert!(alerts.iter().any(|key| key.ends_with(":large")), "{alerts:?}");

    for host in voters {
        fleet.start(*host).await;
    }
    sleep(HEALED_WITHIN).await;
    for ledger in [plain, large] {
        ledger.check(fleet.node(other), "the return of the disks").await;
    }
}

/// A queue without copies has removed the message, so the dead letter is all that is left of it.
#[tokio::test(start_paused = true)]
async fn a_node_does_not_retire_with_a_dead_letter_of_a_stream() {
    for has_moved in [false, true] {
        let fleet = Fleet::of(&[""; 3]).await;
        let (node, couriers) = (fleet.node(1), GroupName::new("couriers").unwrap());
        let queue = Ledger::create(node, "parcels", Copies::Chosen(0)).await;
        let mut settings = queue.info(node).settings;
        settings.when_done = WhenDone::Remove;
        node.streams().set(&queue.name, settings).await.unwrap();
        let mut group = GroupSettings::of_stream(queue.name.clone());
        group.begin = GroupBegin::Earliest;
        node.set_group(&couriers, group).unwrap();
        sleep(HEALED_WITHIN).await;
        let mut worker = fleet.node(3).work(&couriers).unwrap();
        worker.next().await.unwrap().give_up("there is no such address");
        sleep(HEALED_WITHIN).await;
        if has_moved {
            node.streams().move_to(&queue.name, &id(2)).await.unwrap();
        }

        let Err(RetireError::Blocked(kept)) = node.retire().await else {
            panic!("it retires with a dead letter; moved: {has_moved}");
        };
        assert!(kept.len() == 1 && kept[0].kind == KeptKind::DeadLetters, "{kept:?}");
        let (letters, _) = node.kept_dead_letters(&couriers, 1).await;
        node.send_dead_letter_again(&couriers, &letters[0].id()).await.unwrap();
        timeout(HEALED_WITHIN, worker.next()).await.unwrap().unwrap().done();
        sleep(HEALED_WITHIN).await;
        assert_eq!(kept[0].words.contains("--force"), has_moved, "{kept:?}");
        match has_moved {
            true => node.retire_by_force().await.unwrap(),
            false => node.retire().await.unwrap(),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_gives_up_neither_its_stream_nor_its_members_without_force() {
    let fleet = Fleet::of(&[""; 4]).await;
    let node = fleet.node(1);
    Ledger::create(node, "orders", Copies::Chosen(0)).await;
    fleet.cut(&[1], &[2, 3, 4]);
    fleet.cut(&[4], &[2, 3]);
    sleep(HEALED_WITHIN).await;

    let Err(RetireError::Blocked(kept)) = node.retire().await else {
        panic!("it retires with the only copy of a stream");
    };
    assert!(kept.len() == 1 && kept[0].kind == KeptKind::Stream, "{kept:?}");
    let refused = node.forget_down().await;
    assert!(
        matches!(refused, Err(ForgetError::MayBeCutOff { reached: 0, down: 3 })),
        "{refused:?}"
    );
    assert_eq!(node.member_lives().len(), 4);

    node.forget(&id(4)).await.unwrap();
    node.retire_by_force().await.unwrap();
    // It is cut off, too, but keeps nothing.
    fleet.node(4).retire().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_retires_waits_for_peers_that_need_more_than_a_second() {
    let fleet = Fleet::of(&[""; 3]).await;
    let node = fleet.node(1);
    node.retire().await.unwrap();
    let far = Impairment::Distant { delay_ms: 700 };
    fleet.net.impose(vec![Condition::new(Hosts::ALL, Hosts::ALL, far)]);
    assert_eq!(node.leave().await.unconfirmed, []);
}

/// The peer gets the ends of the feeds, but its acknowledgements are lost. It repeats them as soon as the link is back.
#[tokio::test(start_paused = true)]
async fn a_stop_during_a_cut_does_not_spoil_the_epoch() {
    for (zone, seconds) in [("", 6), ("north", 4), ("north", 6), ("north", 7)] {
        let mut fleet = Fleet::of(&[zone; 3]).await;
        let mut far = fleet.subscribe(1).await;
        let mut near = fleet.subscribe(3).await;
        fleet.publish(3, "last");
        assert_eq!(next_text(&mut far, fleet.node(1)).await, "last");
        let to_stopping = Condition::new(Hosts::of([1]), Hosts::of([3]), Impairment::Cut);
        let cut = fleet.net.impose(vec![to_stopping]);
        let net = fleet.net.clone();
        tokio::join!(fleet.stop(3), async {
            sleep(Duration::from_secs(seconds)).await;
            net.lift(cut);
        });
        assert!(matches!(near.next().await, Some(Delivery::Message(_))));
        let end = near.next().await;
        let is_whole = matches!(&end, Some(Delivery::EpochEnded(ended)) if !ended.tail_unknown);
        assert!(is_whole, "in `{zone}`, after a cut of {seconds} s: {end:?}");
    }
}
