//! An operator types every command that any node advises, without reading the warnings. No answered write is lost in silence.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::streams::StreamName;
use bellwether::{Node, NodeId};
use bellwether_full_stack::net::Hosts;
use bellwether_full_stack::rng::Rng;
use bellwether_full_stack::workloads::Copies;
use bellwether_store::recorded_disk::{DiskFault, RecordedDisk};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN, seed};

/// What a node says about a stream: in the error of an append, to `doctor`, and in alerts.
async fn advice_at(node: &Node, ledger: &Ledger) -> Vec<String> {
    let streams = node.streams();
    let Some(info) = streams.get(&ledger.name) else {
        return Vec::new();
    };
    let mut advice = Vec::from_iter(ledger.append(node, 0).await.err());
    let listed = streams.problems(&info, streams.figures(&ledger.name).await.as_ref());
    advice.extend(listed.into_iter().map(|problem| problem.remedy));
    let alerts = node.alerts().open().into_iter();
    let alerts = alerts.filter(|alert| {
        alert
            .context
            .get("stream")
            .is_some_and(|name| name == ledger.name.as_str())
    });
    advice.extend(alerts.filter_map(|alert| Some(alert.context.get("remedy")?.as_str()?.to_owned())));
    advice
}

/// Runs the commands in a piece of advice. Returns the kinds of those that the node has obeyed.
async fn follow(node: &Node, advice: &str) -> Vec<&'static str> {
    let (streams, mut obeyed) = (node.streams(), Vec::new());
    let (stream, host) = (|name| StreamName::new(name).unwrap(), |name| NodeId::new(name).unwrap());
    for command in advice.split('`').filter_map(|part| part.strip_prefix("bellwether ")) {
        let (kind, is_done) = match Vec::from_iter(command.split(' '))[..] {
            ["forget", name] => ("forget", node.forget(&host(name)).await.is_ok()),
            ["streams", "delete", name] => ("delete", streams.delete(&stream(name)).await.is_ok()),
            ["streams", "move", name, to, "--lost"] => {
                ("lost", streams.move_lost_to(&stream(name), &host(to)).await.is_ok())
            }
            ["streams", "move", name, to, "--lost", "--accept-loss"] => (
                "accept-loss",
                streams.move_accepting_loss(&stream(name), &host(to)).await.is_ok(),
            ),
            // These only look, need a number from the operator, or repeat the previous command for all streams.
            ["doctor"] | ["streams", "set", _, "--copies", "N"] | ["streams", "move", _, "--lost"] => continue,
            _ => unreachable!("the operator does not know `{command}`"),
        };
        obeyed.extend(is_done.then_some(kind));
    }
    obeyed
}

/// One disk fails, and then one or two hosts are cut off, while programs write. Six seeds in a row have all cases.
#[tokio::test(start_paused = true)]
async fn an_operator_who_follows_all_advice_beside_cuts_and_bad_disks_loses_no_answered_write() {
    let (mut rng, mut obeyed) = (Rng::of(seed(), "advice"), BTreeSet::new());
    let faults = [DiskFault::ReadOnly, DiskFault::Full, DiskFault::Hangs(HEALED_WITHIN)];
    let fault = faults[seed() as usize % faults.len()];
    let (fleet, mut ledgers, mut writers) = (Fleet::of(&[""; 5]).await, Vec::new(), JoinSet::new());
    let mut hosts = fleet.numbers();
    hosts.rotate_left(rng.within(0, 4) as usize);
    let all_copies = [Copies::Default; 5]
        .into_iter()
        .chain([Copies::Chosen(1), Copies::Chosen(0)]);
    for (nth, copies) in all_copies.enumerate() {
        let ledger = Ledger::create(fleet.node(hosts[nth % 5]), &format!("s{nth}"), copies).await;
        writers.spawn(ledger.clone().write(fleet.node(*rng.pick(&hosts)).clone()));
        ledgers.push(ledger);
    }
    // Not at the home of a stream without failover, which would need a restart.
    let broken = *rng.pick(&hosts[2..]);
    fleet.hosts[&broken].disk.break_after(0, fault);
    sleep(Duration::from_millis(rng.within(0, 8_000))).await;
    let (away, others) = hosts.split_at(2 - seed() as usize % 2);
    let (cut, event) = (
        fleet.cut(away, others),
        format!("{fault:?} at n{broken}, and the cut of {away:?}"),
    );
    sleep(Duration::from_millis(rng.within(3_000, 25_000))).await;
    for node in hosts.iter().map(|host| fleet.node(*host)) {
        let following = ledgers.iter().map(|ledger| {
            let (node, ledger) = (node.clone(), ledger.clone());
            async move { follow(&node, &advice_at(&node, &ledger).await.join(". ")).await }
        });
        obeyed.extend(JoinSet::from_iter(following).join_all().await.concat());
    }
    sleep(Duration::from_secs(2)).await;
    fleet.net.lift(cut);
    sleep(Duration::from_secs(3)).await;
    writers.shutdown().await;
    fleet.hosts[&broken].disk.mend();
    sleep(3 * HEALED_WITHIN).await;
    for ledger in &ledgers {
        ledger.check_with_branches(fleet.node(*rng.pick(&hosts)), &event).await;
    }
    assert!(
        obeyed.contains("delete") || obeyed.contains("accept-loss"),
        "{obeyed:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_deletion_by_a_home_without_files_leaves_a_branch_at_the_holder_behind_a_cut() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let ledger = Ledger::create(fleet.node(1), "orders", Copies::Chosen(1)).await;
    let holder = ledger.keepers(fleet.node(1)).pop_last().unwrap();
    let third = if holder == 2 { 3 } else { 2 };
    sleep(Duration::from_secs(2)).await;
    fleet.lose_power(&[1]).await;
    let cut = fleet.cut(&[holder], &[1, third]);
    fleet.host(1).disk = RecordedDisk::default();
    fleet.start(1).await;
    sleep(2 * HEALED_WITHIN).await;
    let advice = advice_at(fleet.node(third), &ledger).await;
    assert_eq!(follow(fleet.node(third), &advice[1]).await, ["delete"]);
    fleet.net.lift(cut);
    sleep(2 * HEALED_WITHIN).await;
    assert_eq!(ledger.check_with_branches(fleet.node(1), "the heal").await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_says_so_and_its_deletion_leaves_a_branch_at_each_voter() {
    for restores in [false, true] {
        let fleet = Fleet::of(&[""; 4]).await;
        let ledger = Ledger::create(fleet.node(1), "orders", Copies::Default).await;
        let voters = Vec::from_iter(ledger.keepers(fleet.node(1)));
        let lone = (2..=4).find(|host| !voters.contains(host)).unwrap();
        sleep(HEALED_WITHIN).await;
        let streams = fleet.node(lone).streams();
        let mut backup = streams.save_part(&ledger.name, None).await.unwrap();
        backup.set_copies(0);
        let cut = fleet.cut(&[lone], &voters);
        sleep(3 * HEALED_WITHIN).await;
        let advice = advice_at(fleet.node(lone), &ledger).await;
        let doubts = |words: &String| words.contains(&format!("n{lone} may be the one that is cut off"));
        assert!(advice.len() == 3 && advice.iter().all(doubts), "{advice:?}");
        assert_eq!(follow(fleet.node(lone), &advice[1]).await, ["delete"]);
        if restores {
            streams.restore_part(&backup).await.unwrap();
        }
        ledger.check(fleet.node(1), "the deletion behind the cut").await;
        fleet.net.lift(cut);
        sleep(3 * HEALED_WITHIN).await;
        assert_eq!(fleet.node(1).streams().get(&ledger.name).is_some(), restores);
        assert_eq!(ledger.check_with_branches(fleet.node(lone), "the heal").await, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_by_the_home_leaves_no_branch_at_a_voter_that_was_cut_off() {
    let fleet = Fleet::of(&[""; 3]).await;
    let ledger = Ledger::create(fleet.node(1), "orders", Copies::Default).await;
    let cut = fleet.cut(&[1], &[2, 3]);
    ledger.check(fleet.node(2), "the cut").await;
    fleet.node(2).streams().delete(&ledger.name).await.unwrap();
    fleet.net.lift(cut);
    fleet.is_one_mesh_after("the heal").await;
    assert_eq!(ledger.disks(&fleet), BTreeSet::new());
}

#[tokio::test(start_paused = true)]
async fn a_home_that_another_member_or_zone_reaches_is_not_given_up() {
    for (zones, was_reached) in [
        ([""; 3], false),
        (["hub", "east", "west"], false),
        (["hub", "east", "west"], true),
    ] {
        let mut fleet = Fleet::plan(&zones);
        if !was_reached {
            fleet.cut(&[2], &[3]);
        }
        fleet.start_all().await;
        sleep(2 * HEALED_WITHIN).await;
        let ledger = Ledger::create(fleet.node(2), "orders", Copies::Chosen(0)).await;
        fleet.node(1).streams().find(&ledger.name).await.unwrap();
        fleet.node(3).streams().find(&ledger.name).await.unwrap();
        fleet.cut(&[2], &[3]);
        sleep(3 * HEALED_WITHIN).await;
        let advice = advice_at(fleet.node(3), &ledger).await.join(". ");
        assert!(
            advice.contains("allow UDP between n3 and n2") && !advice.contains("delete"),
            "{zones:?}: {advice}"
        );
        fleet.node(3).streams().delete(&ledger.name).await.unwrap_err();

        fleet.lose_power(&[2]).await;
        sleep(3 * HEALED_WITHIN).await;
        let advice = advice_at(fleet.node(3), &ledger).await.join(". ");
        assert!(
            advice.contains("start n2") && advice.contains("delete"),
            "{zones:?}: {advice}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_gets_only_answers_gives_up_no_stream() {
    let mut fleet = Fleet::plan(&[""; 4]);
    fleet.net.put_behind_nat(Hosts::of([4]));
    for host in 1..=3 {
        fleet.start(host).await;
    }
    sleep(HEALED_WITHIN).await;
    let ledgers = [
        Ledger::create(fleet.node(2), "voted", Copies::Chosen(2)).await,
        Ledger::create(fleet.node(2), "single", Copies::Chosen(0)).await,
    ];
    fleet.start(4).await;
    sleep(2 * HEALED_WITHIN).await;
    let streams = fleet.node(4).streams();
    for ledger in &ledgers {
        streams.find(&ledger.name).await.unwrap();
        sleep(3 * HEALED_WITHIN).await;
        let advice = advice_at(fleet.node(4), ledger).await.join(". ");
        assert!(advice.contains("other nodes do not reach n4"), "{advice}");
        for wrong in ["accept-loss", "delete", "start n2", "start these", "missing"] {
            assert!(!advice.contains(wrong), "{advice}");
        }
        let voters = streams.failover(&ledger.info(fleet.node(4)), None).voters;
        assert!(voters.iter().all(|voter| voter.state.name() == "unknown"), "{voters:?}");
        streams.delete(&ledger.name).await.unwrap_err();
        ledger.check(fleet.node(1), "the refused deletion").await;
    }
}
