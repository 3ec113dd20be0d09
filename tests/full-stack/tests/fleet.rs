//! The life of a fleet: hosts reboot, get other addresses, are replaced and cut off, and stay one mesh.

mod advice;
mod backends;
mod carriers;
mod confirming;
mod crowd;
mod history;
pub(crate) mod hosts;
mod large;
mod ledger;
mod lineage;
mod lives;
mod locks;
mod losses;
mod order;
mod pages;
mod presence;
mod records;
mod replaced_seed;
mod replacing;
mod requests;
mod resting;
mod roll;
mod stopping;
mod trends;
mod voters;
mod webhooks;
mod zones;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bellwether::status::MemberState;
use bellwether::streams::{Append, Expect, StreamName, StreamSettings};
use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Delivery, Draft, Instance, Node, Pattern, Topic};
use bellwether_full_stack::clock;
use bellwether_full_stack::net::Hosts;
use bellwether_full_stack::rng::Rng;
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep, timeout};

use self::hosts::{Fleet, HEALED_WITHIN, Machine, SIX_MINUTES, id, next_text, number, seed};

/// A thread would end at another place in each run, so a seed that passes here could fail on a busy machine.
#[test]
fn a_fleet_starts_no_thread() {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    let mut runtime = Builder::new_current_thread();
    runtime.enable_all().start_paused(true).on_thread_start(|| {
        THREADS.fetch_add(1, Ordering::Relaxed);
    });
    runtime.build().unwrap().block_on(async {
        let mut fleet = Fleet::of(&[""; 3]).await;
        fleet.lose_power(&[3]).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(fleet.node(1).alerts().open().len(), 1);
        fleet.start(3).await;
        fleet.is_one_mesh_after("a reboot").await;
        fleet.stop(1).await;
    });
    assert_eq!(THREADS.load(Ordering::Relaxed), 0);
}

/// The quiet hours of a day are left out: only the wall clocks pass them.
#[tokio::test(start_paused = true)]
async fn a_fleet_of_twelve_lives_through_a_month() {
    const FIRST_MEMBERS: usize = 12;
    let mut fleet = Fleet::of(&[""; FIRST_MEMBERS]).await;
    let (mut rng, mut unused) = (Rng::new(1), FIRST_MEMBERS + 1..);
    for day in 1..=30 {
        clock::set(1, 24 * 3600 * 1000);
        let hosts = fleet.numbers();
        let host = *rng.pick(&hosts);
        let event = match day {
            9 | 30 => {
                fleet.lose_power(&hosts).await;
                // The DHCP server has lost its leases, too, and gives the same addresses to other hosts.
                let addresses: Vec<usize> = fleet.hosts.values().map(|machine| machine.at).collect();
                for (host, at) in hosts.iter().zip(addresses.iter().cycle().skip(day / 30)) {
                    fleet.set_address(*host, Some(*at));
                }
                for host in hosts {
                    sleep(Duration::from_millis(rng.within(0, 1500))).await;
                    fleet.start(host).await;
                }
                "all have lost their power"
            }
            _ if day % 2 == 0 && hosts[0] <= FIRST_MEMBERS => {
                let (at, seed) = (unused.next().unwrap(), Some(fleet.host(hosts[0]).at));
                fleet.hosts.insert(
                    at,
                    Machine {
                        at,
                        seed,
                        ..Machine::default()
                    },
                );
                fleet.start(at).await;
                fleet.is_one_mesh_after(&format!("day {day}: n{at} is new")).await;
                fleet.node(hosts[0]).retire().await.unwrap();
                fleet.remove(hosts[0]).await;
                "the oldest host was retired"
            }
            _ if day % 3 == 0 => {
                fleet.set_address(host, unused.next());
                "it has another address"
            }
            _ => {
                match day % 3 {
                    1 => fleet.stop(host).await,
                    _ => fleet.lose_power(&[host]).await,
                }
                let is_long = day == 29;
                sleep(if is_long {
                    SIX_MINUTES
                } else {
                    Duration::from_secs(rng.within(1, 20))
                })
                .await;
                if rng.in_thousand(500) {
                    fleet.set_address(host, unused.next());
                }
                fleet.start(host).await;
                "it has rebooted"
            }
        };
        fleet.is_one_mesh_after(&format!("day {day} (n{host}): {event}")).await;
    }
    assert!(fleet.numbers().iter().all(|host| *host > FIRST_MEMBERS));
}

#[tokio::test(start_paused = true)]
async fn without_a_seed_both_sides_of_a_long_cut_find_each_other() {
    let mut fleet = Fleet::of(&[""; 5]).await;
    fleet.remove(1).await;
    // Otherwise it is missed after ten minutes.
    sleep(HEALED_WITHIN).await;
    fleet.node(2).forget(&id(1)).await.unwrap();
    for (one, other) in [(&[2][..], &[3, 4, 5][..]), (&[2, 3], &[4, 5])] {
        let cut = fleet.cut(one, other);
        sleep(SIX_MINUTES).await;
        assert_eq!(fleet.node(2).members().len(), one.len());
        fleet.net.lift(cut);
        fleet.is_one_mesh_after("the end of the cut").await;
    }
}

#[tokio::test(start_paused = true)]
async fn zones_find_each_other_when_the_seed_between_them_is_gone() {
    let mut fleet = Fleet::of(&["x", "x", "y", "y"]).await;
    fleet.remove(1).await;
    fleet.lose_power(&[2, 3, 4]).await;
    fleet.start_all().await;
    fleet.is_one_mesh_after("a power failure").await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_node_waits_for_the_members_that_have_not_left() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    fleet.remove(3).await;
    fleet.lose_power(&[2]).await;
    sleep(HEALED_WITHIN).await;
    // After a clean stop, it would be ready alone.
    fleet.lose_power(&[1]).await;
    fleet.start(1).await;
    sleep(HEALED_WITHIN).await;
    let waiting_for = fleet.node(1).readiness().waiting_for;
    assert!(
        waiting_for.contains("(n2 at 10.0.0.2:7400)") && waiting_for.contains("leave --forget"),
        "{waiting_for}"
    );

    let alerts = fleet.node(1).alerts();
    let down = alerts.open().remove(0);
    alerts
        .acknowledge(&down.alert_id, "operator", None, Some("retired"))
        .unwrap();
    fleet.is_one_mesh_after("the host was retired").await;
    fleet.stop(1).await;
    fleet.start(1).await;
    assert!(fleet.node(1).readiness().ready);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_left_for_good_neither_dials_nor_is_dialed() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    fleet.node(3).forget_members().await.unwrap();
    fleet.stop(3).await;
    fleet.host(3).seed = None;
    fleet.start(3).await;
    assert!(fleet.node(3).readiness().ready);
    sleep(SIX_MINUTES).await;
    assert_eq!([1, 2, 3].map(|host| fleet.node(host).members().len()), [2, 2, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_new_host_at_the_address_of_the_seed_is_found() {
    for loses_power in [false, true] {
        let mut fleet = Fleet::of(&[""; 3]).await;
        match loses_power {
            true => fleet.lose_power(&[1]).await,
            false => fleet.stop(1).await,
        }
        fleet.hosts.remove(&1);
        fleet.hosts.insert(
            4,
            Machine {
                at: 1,
                ..Machine::default()
            },
        );
        fleet.start(4).await;
        sleep(HEALED_WITHIN).await;
        let members = fleet.node(4).members();
        assert_eq!(
            members
                .iter()
                .filter(|member| member.inbound && member.outbound)
                .count(),
            3,
            "{members:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_mesh_at_the_address_of_a_former_member_stays_apart() {
    for loses_power in [false, true] {
        let mut fleet = Fleet::of(&[""; 3]).await;
        match loses_power {
            true => fleet.lose_power(&[3]).await,
            false => fleet.stop(3).await,
        }
        for (host, at, seed) in [(4, 4, None), (5, 3, Some(4))] {
            let machine = Machine {
                at,
                seed,
                ..Machine::default()
            };
            fleet.hosts.insert(host, machine);
            fleet.start(host).await;
        }
        sleep(SIX_MINUTES * 2).await;
        assert_eq!([1, 2, 4, 5].map(|host| fleet.node(host).members().len()), [2; 4]);
        assert!(fleet.node(1).members().iter().all(|member| number(&member.node) < 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_refuses_a_clone_from_the_moment_that_it_has_the_alert() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let is_refused_by = async |fleet: &mut Fleet, seed| {
        let clone = Machine {
            at: 4,
            seed: Some(seed),
            clone_of: Some(2),
            ..Machine::default()
        };
        fleet.hosts.insert(4, clone);
        fleet.start(4).await;
        let reason = timeout(HEALED_WITHIN, fleet.node(4).failed()).await;
        fleet.remove(4).await;
        reason.is_ok_and(|reason| reason.starts_with("duplicate_node_id"))
    };
    assert!(is_refused_by(&mut fleet, 1).await);
    fleet.stop(2).await;
    let alerted = async {
        while !fleet
            .node(3)
            .alerts()
            .is_raised(&format!("duplicate_node_id:{}", id(2)))
        {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(HEALED_WITHIN, alerted).await.unwrap();
    assert!(is_refused_by(&mut fleet, 3).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_follows_its_host_to_other_addresses_and_loses_nothing() {
    for (zones, follows_seed) in [([""; 4], false), ([""; 4], true), (["x", "x", "y", "z"], false)] {
        let mut fleet = Fleet::plan(&zones);
        (fleet.host(3).follows_seed, fleet.host(4).follows_seed) = (follows_seed, follows_seed);
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        let mut subscriptions = [(2, fleet.subscribe(2).await), (3, fleet.subscribe(3).await)];
        // To a new address, back again, two hosts at once, and two that swap theirs.
        for moves in [&[(3, 30)][..], &[(3, 3)], &[(3, 23), (4, 24)], &[(3, 24), (4, 23)]] {
            let event = format!("{moves:?} in {zones:?}, following the seed: {follows_seed}");
            for (host, at) in moves {
                fleet.set_address(*host, Some(*at));
            }
            [2, 3].into_iter().for_each(|host| fleet.publish(host, &event));
            fleet.is_one_mesh_after(&event).await;
            for (host, subscription) in &mut subscriptions {
                assert_eq!(next_text(subscription, fleet.node(*host)).await, event);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_ready_while_its_host_has_no_address() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    for at in [3, 30] {
        fleet.set_address(3, None);
        sleep(Duration::from_secs(30)).await;
        let waiting_for = fleet.node(3).readiness().waiting_for;
        assert!(
            waiting_for.contains("10.0.0.3 is not an address of this host"),
            "{waiting_for}"
        );
        fleet.set_address(3, Some(at));
        fleet.is_one_mesh_after("the return of its network").await;
    }
}

#[tokio::test(start_paused = true)]
async fn messages_go_on_within_two_seconds_when_a_nat_takes_other_ports() {
    for zones in [["hub", "shop"], ["", ""]] {
        let mut fleet = Fleet::plan(&zones);
        fleet.net.put_behind_nat(Hosts::of([2]));
        if zones[0].is_empty() {
            fleet.net.forward_listening_ports();
        }
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        let mut subscriptions = [(1, fleet.subscribe(1).await), (2, fleet.subscribe(2).await)];
        for round in 0..12 {
            // At another moment between two keep-alive packets each time.
            sleep(Duration::from_millis(5000 + 270 * round)).await;
            fleet.net.renumber_nat();
            let began = Instant::now();
            [1, 2].into_iter().for_each(|host| fleet.publish(host, "m"));
            for (host, subscription) in &mut subscriptions {
                next_text(subscription, fleet.node(*host)).await;
            }
            assert!(
                began.elapsed() < Duration::from_secs(2),
                "{zones:?}: {:?}",
                began.elapsed()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_restarted_while_it_is_cut_off_leaves_no_alert() {
    let mut fleet = Fleet::of(&[""; 4]).await;
    let cut = fleet.cut(&[3], &[1, 2, 4]);
    sleep(HEALED_WITHIN).await;
    assert_eq!(fleet.open_alerts(3), ["node_failure:n3"]);
    fleet.stop(3).await;
    fleet.start(3).await;
    fleet.remove(4).await;
    fleet.net.lift(cut);
    fleet.is_one_mesh_after("the end of the cut").await;
}

#[tokio::test(start_paused = true)]
async fn an_alert_stays_while_its_raiser_does_not_reach_the_node() {
    let fleet = Fleet::of(&[""; 3]).await;
    fleet.cut(&[1], &[3]);
    for wait in [Duration::from_secs(30), SIX_MINUTES] {
        sleep(wait).await;
        assert_eq!(fleet.open_alerts(2), ["link_missing:n1:n3"]);
    }
}

#[tokio::test(start_paused = true)]
async fn shops_that_never_reach_each_other_are_no_incident_but_a_lost_shop_is() {
    let mut fleet = Fleet::plan(&["hub", "s2", "s3", "s4", "s5"]);
    fleet.net.put_behind_nat(Hosts::of(2..=5));
    for shop in 2..5 {
        fleet.cut(&[shop], &(shop + 1..=5).collect::<Vec<_>>());
    }
    fleet.start_all().await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(fleet.open_alerts(1), [""; 0]);
    let apart = fleet
        .node(2)
        .other_zones()
        .into_iter()
        .filter(|zone| zone.never_reached);
    assert_eq!(
        apart.map(|zone| zone.zone.to_string()).collect::<Vec<_>>(),
        ["s3", "s4", "s5"]
    );

    let snapshots = [Pattern::new("$bw:snapshot:n1").unwrap()];
    let mut snapshots = fleet
        .node(1)
        .internals()
        .subscribe_at_once(Instance::Diagnostics, snapshots, None)
        .unwrap();
    let snapshot = next_text(&mut snapshots, fleet.node(2)).await;
    assert!(
        snapshot.contains(r#""zones_apart":[["s2","s3"],["s2","s4"],"#),
        "{snapshot}"
    );

    // The hub is restarted before it has raised the alert.
    let cut = fleet.cut(&[1], &[5]);
    fleet.stop(1).await;
    fleet.start(1).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(fleet.open_alerts(1), ["zone_unreachable:hub:s5"]);
    // The alert stays true if the hub forgets that it has reached the shop.
    fleet.stop(1).await;
    std::fs::remove_file(fleet.folder.path().join("1/members.json")).unwrap();
    fleet.start(1).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(fleet.open_alerts(1), ["zone_unreachable:hub:s5"]);
    fleet.net.lift(cut);
    sleep(Duration::from_secs(30)).await;
    assert_eq!(fleet.open_alerts(1), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_loses_its_power_is_noticed_reported_and_linked_again_within_seconds() {
    const NOTICED_WITHIN: Duration = Duration::from_secs(3);
    const REPORTED_WITHIN: Duration = Duration::from_secs(5);
    const LINKED_WITHIN: Duration = Duration::from_secs(5);
    let mut fleet = Fleet::of(&[""; 3]).await;
    let others = [1, 2].map(|host| fleet.node(host).clone());
    let mut subscriptions = Vec::new();
    for (instance, topics) in [
        (Instance::Alerts, "*"),
        (Instance::Lifecycle, "*"),
        (Instance::Health, "cluster:health"),
    ] {
        let subscribing = others[1].subscribe(instance, [Pattern::new(topics).unwrap()]);
        subscriptions.push(subscribing.await.unwrap().0);
    }
    let watching = async {
        sleep(NOTICED_WITHIN).await;
        for members in others.each_ref().map(Node::members) {
            let lost = members.iter().find(|member| member.node.as_str() == "n3");
            assert_eq!(lost.unwrap().state, MemberState::Down, "{members:?}");
        }
        sleep(REPORTED_WITHIN - NOTICED_WITHIN).await;
        let mut reports = Vec::new();
        for subscription in &mut subscriptions {
            while let Some(delivery) = subscription.try_next() {
                if let Delivery::Message(message) = delivery
                    && message.originating_node() == "n3"
                {
                    reports.push(format!("{} {}", message.reporting_node(), message.head().event));
                }
            }
        }
        reports.sort();
        let expected = [
            "n1 cluster_health_updated",
            "n1 cluster_membership_changed",
            "n1 node_lifecycle_event",
            "n1 system_alert",
            "n2 cluster_membership_changed",
        ];
        assert_eq!(reports, expected);
    };
    tokio::join!(fleet.lose_power(&[3]), watching);

    fleet.start(3).await;
    sleep(LINKED_WITHIN).await;
    for members in [1, 2, 3].map(|host| fleet.node(host).members()) {
        let linked = members.iter().filter(|member| member.inbound && member.outbound);
        assert_eq!(linked.count(), 3, "{members:?}");
    }
}

/// The limit is that of ExESDB Gater.
#[tokio::test(start_paused = true)]
async fn ten_subscribers_on_another_host_have_a_message_within_half_a_second() {
    let fleet = Fleet::of(&[""; 2]).await;
    let mut subscriptions = Vec::new();
    for _ in 0..10 {
        subscriptions.push(fleet.subscribe(2).await);
    }
    let began = Instant::now();
    fleet.publish(1, "hello");
    for subscription in &mut subscriptions {
        assert_eq!(next_text(subscription, fleet.node(2)).await, "hello");
    }
    assert!(began.elapsed() < Duration::from_millis(500), "{:?}", began.elapsed());
}

/// A firewall between two hosts was never opened. Gossip reaches them by way of the seed.
#[tokio::test(start_paused = true)]
async fn two_members_without_a_link_have_one_alert_that_names_them() {
    let mut fleet = Fleet::plan(&[""; 4]);
    let firewall = fleet.cut(&[2], &[3]);
    fleet.start_all().await;
    for waited in [Duration::from_secs(30), SIX_MINUTES] {
        sleep(waited).await;
        for host in fleet.numbers() {
            assert_eq!(
                fleet.open_alerts(host),
                ["link_missing:n2:n3"],
                "at n{host} after {waited:?}"
            );
        }
    }
    let subscribing = fleet.node(2).subscribe(Instance::Events, [Pattern::new("t").unwrap()]);
    let (mut subscription, _) = subscribing.await.unwrap();
    let reach = fleet.node(2).reach(&subscription);
    assert_eq!(
        (reach.report.live, reach.known, reach.unreached),
        (3, 4, vec![fleet.node(3).id().clone()])
    );
    fleet.publish(3, "behind the firewall");
    fleet.net.lift(firewall);
    sleep(Duration::from_secs(15)).await;
    fleet.is_one_mesh_after("the firewall was opened").await;
    assert_eq!(next_text(&mut subscription, fleet.node(2)).await, "behind the firewall");
}

#[tokio::test(start_paused = true)]
async fn a_node_tells_a_home_without_a_link_from_one_that_is_away() {
    let mut fleet = Fleet::of(&[""; 4]).await;
    let orders = StreamName::new("orders").unwrap();
    let settings = StreamSettings::new(Instance::Events, [Pattern::new("orders:*").unwrap()]);
    fleet.node(3).streams().set(&orders, settings).await.unwrap();
    let streams = fleet.node(2).streams();
    let info = streams.find(&orders).await.unwrap();
    let expect = async |words: &str, remedy: &str| {
        let listed = streams.problems(&info, streams.figures(&orders).await.as_ref());
        let alerted = streams.examine().remove(0).problems.unwrap();
        for problem in [&listed[0], &alerted[0]] {
            assert!(problem.words.ends_with(words), "{problem:?}");
            assert!(problem.remedy.starts_with(remedy), "{problem:?}");
        }
    };

    fleet.cut(&[2], &[3]);
    sleep(Duration::from_secs(30)).await;
    expect("n3 runs, but the two have no link", "allow UDP between n2 and n3").await;
    fleet.node(1).streams().figures(&orders).await.unwrap();

    fleet.lose_power(&[3]).await;
    sleep(Duration::from_secs(10)).await;
    expect("its home n3 is away", "start n3").await;
}

/// The acknowledgement is on the disks of the first two homes only. The second is lost before it has filled the third voter.
#[tokio::test(start_paused = true)]
async fn a_confirmed_job_stays_done_when_two_homes_in_a_row_lose_their_power() {
    for restarts_alone in [false, true] {
        let mut fleet = Fleet::of(&[""; 3]).await;
        let (orders, billing) = (StreamName::new("orders").unwrap(), GroupName::new("billing").unwrap());
        let mut settings = StreamSettings::new(Instance::Events, [Pattern::new("orders:*").unwrap()]);
        settings.copies = 2;
        fleet.node(1).streams().set(&orders, settings).await.unwrap();
        let mut group = GroupSettings::of_stream(orders.clone());
        group.begin = GroupBegin::Earliest;
        fleet.node(1).set_group(&billing, group).unwrap();
        sleep(HEALED_WITHIN).await;

        let cut = fleet.cut(&[3], &[1, 2]);
        for _ in 0..2 {
            let order = Append::new(Draft::new(Topic::new("orders:7").unwrap(), "placed"), Expect::Any);
            fleet.node(1).streams().append(&orders, order).await.unwrap();
        }
        let mut worker = fleet.node(1).work(&billing).unwrap();
        worker.next().await.unwrap().done_confirmed().await.unwrap();
        drop(worker);
        fleet.lose_power(&[1]).await;
        fleet.net.lift(cut);
        // Mostly n2, which has the best log. n3 wins if it stands for the fourth time while n2 waits between attempts.
        let second = fleet.successor_known_at(3, &orders).await;
        let third = if second == 2 { 3 } else { 2 };
        fleet.lose_power(&[second]).await;
        fleet.start(1).await;
        if restarts_alone {
            // It has learned of its successor, and loses its memory before it has voted.
            fleet.successor_known_at(1, &orders).await;
            let cut = fleet.cut(&[1], &[third]);
            sleep(HEALED_WITHIN).await;
            fleet.lose_power(&[1]).await;
            fleet.net.lift(cut);
            fleet.start(1).await;
        }

        sleep(HEALED_WITHIN).await;
        let mut worker = fleet.node(third).work(&billing).unwrap();
        let job = timeout(SIX_MINUTES, worker.next()).await.unwrap().unwrap();
        assert_eq!(job.number(), Some(2), "restarts alone: {restarts_alone}");
    }
}
