//! Hosts that UDP does not reach are full members through carriers.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::Subscription;
use bellwether::host::SocketFactory;
use bellwether::status::MemberState;
use bellwether_full_stack::net::{Condition, HostSockets, Hosts, Impairment, address_of};
use bellwether_full_stack::workloads::{Copies, ON_DISK};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::fleet::ledger::Ledger;
use crate::fleet::pages::Pager;
use crate::fleet::{Fleet, HEALED_WITHIN, Machine, id, next_text, number};

const MINUTE: Duration = Duration::from_secs(60);

impl Fleet {
    /// Hosts of which the first are carriers. Only n1 is a seed.
    fn with_carriers(carriers: usize, all: usize) -> Self {
        let mut fleet = Self::plan(&vec![""; all]);
        (1..=carriers).for_each(|host| fleet.host(host).carries = true);
        fleet
    }

    fn block_udp(&self, hosts: &[usize]) -> u64 {
        let hosts = Hosts::of(hosts.iter().copied());
        self.net
            .impose(Condition::both_ways(hosts, Hosts::ALL, Impairment::NoUdp))
    }

    async fn form(&mut self) {
        self.start_all().await;
        self.is_one_mesh_after("the first start").await;
    }

    fn carriers_between(&self, host: usize, peer: usize) -> Vec<usize> {
        let mut lives = self.node(host).member_lives().into_iter();
        lives
            .find(|life| life.node == id(peer))
            .unwrap()
            .carried_by
            .iter()
            .map(number)
            .collect()
    }

    fn tunnels(&self) -> usize {
        self.running()
            .into_iter()
            .map(|host| self.node(host).tunnels().tunnels)
            .sum()
    }

    /// Sends ten messages a second. Each must arrive within two seconds, and neither end may take the other for down.
    async fn passes_messages(&self, (from, to): (usize, usize), subscription: &mut Subscription, seconds: u32) {
        for text in (0..seconds * 10).map(|count| count.to_string()) {
            self.publish(from, &text);
            let arrived = timeout(Duration::from_secs(2), next_text(subscription, self.node(to)));
            assert_eq!(arrived.await.unwrap(), text);
            for (host, peer) in [(from, to), (to, from)] {
                let members = self.node(host).members();
                assert!(
                    members
                        .iter()
                        .any(|row| row.node == id(peer) && row.state != MemberState::Down),
                    "{members:?}"
                );
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn guests_outlast_the_stall_stop_and_death_of_either_carrier() {
    let mut fleet = Fleet::with_carriers(2, 4);
    fleet.block_udp(&[3, 4]);
    fleet.form().await;
    let mut subscription = fleet.subscribe(4).await;
    for carrier in [1, 2] {
        assert_eq!(fleet.carriers_between(3, 4), [1, 2]);
        fleet.passes_messages((3, 4), &mut subscription, 1).await;
        let stall = fleet.cut(&[carrier], &[1, 2, 3, 4]);
        fleet.passes_messages((3, 4), &mut subscription, 3).await;
        fleet.net.lift(stall);
        fleet.is_one_mesh_after("a stall").await;
    }
    for (carrier, is_clean) in [(1, false), (2, false), (1, true)] {
        let (node, sockets) = fleet.hosts[&carrier].running.clone().unwrap();
        if is_clean {
            node.shutdown().await;
        }
        sockets.kill();
        // A subscription would also report the end of the carrier's epoch.
        while subscription.try_next().is_some() {}
        fleet.passes_messages((3, 4), &mut subscription, 8).await;
        assert_eq!(fleet.carriers_between(3, 4), [3 - carrier]);
        fleet.lose_power(&[carrier]).await;
        fleet.start(carrier).await;
        fleet.is_one_mesh_after("the return of a carrier").await;
    }
    let alerts = fleet.node(3).alerts().all().into_iter();
    let keys = BTreeSet::from_iter(alerts.map(|alert| alert.key));
    assert!(
        !keys.contains("node_failure:n3") && !keys.contains("node_failure:n4"),
        "{keys:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_link_is_carried_only_while_udp_is_blocked_and_loses_nothing() {
    let mut fleet = Fleet::with_carriers(1, 3);
    fleet.form().await;
    let mut subscription = fleet.subscribe(3).await;
    let firewall = fleet.block_udp(&[3]);
    fleet.publish(2, "meanwhile");
    sleep(HEALED_WITHIN).await;
    fleet.is_one_mesh_after("UDP was blocked").await;
    assert_eq!(next_text(&mut subscription, fleet.node(3)).await, "meanwhile");
    assert_eq!([3, 1].map(|peer| fleet.carriers_between(2, peer)), [vec![1], vec![]]);
    fleet.net.lift(firewall);
    fleet.passes_messages((2, 3), &mut subscription, 50).await;
    assert_eq!((fleet.carriers_between(2, 3), fleet.tunnels()), (vec![], 0));
}

/// `FLEET_NODES=80` runs it with more nodes.
#[tokio::test(start_paused = true)]
async fn nodes_on_one_network_end_without_a_tunnel() {
    let mut fleet = Fleet::with_carriers(
        2,
        std::env::var("FLEET_NODES").map_or(6, |nodes| nodes.parse().unwrap()),
    );
    // Handshakes fail at first, as on busy hosts.
    let rough = Impairment::Rough {
        loss: 300,
        duplicates: 0,
        jitter_ms: 0,
    };
    let rough = fleet.net.impose(vec![Condition::new(Hosts::ALL, Hosts::ALL, rough)]);
    fleet.start_all().await;
    sleep(HEALED_WITHIN).await;
    assert!(fleet.tunnels() > 0);
    fleet.net.lift(rough);
    sleep(MINUTE).await;
    assert_eq!((fleet.problem(), fleet.tunnels()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn guests_with_the_address_of_a_member_advertise_stand_ins_and_a_clone_is_refused() {
    let mut fleet = Fleet::with_carriers(1, 2);
    fleet.form().await;
    fleet.net.put_behind_nat(Hosts::of([3]));
    fleet.block_udp(&[4, 5]);
    for at in 3..=5 {
        let (seed, advertises, clone_of) = (Some(1), Some(2), (at == 5).then_some(4));
        fleet.hosts.insert(
            at,
            Machine {
                at,
                seed,
                advertises,
                clone_of,
                ..Machine::default()
            },
        );
        fleet.start(at).await;
        sleep(HEALED_WITHIN).await;
    }
    assert!(
        timeout(HEALED_WITHIN, fleet.node(5).failed())
            .await
            .unwrap()
            .starts_with("duplicate_node_id")
    );
    fleet.remove(5).await;
    for host in 1..=4 {
        let members = fleet.node(host).members();
        let linked = members.iter().filter(|row| row.inbound && row.outbound);
        assert_eq!(
            Vec::from_iter(linked.map(|row| row.address.is_ipv6())),
            [false, false, true, true],
            "{members:?}"
        );
    }
    assert_eq!(fleet.carriers_between(1, 2), [0; 0]);
    fleet.passes_messages((3, 4), &mut fleet.subscribe(4).await, 1).await;
    fleet.stop(1).await;
    let remembered = std::fs::read_to_string(fleet.folder.path().join("1/members.json")).unwrap();
    assert!(
        remembered.contains("10.0.0.4:7400") && !remembered.contains("100::"),
        "{remembered}"
    );
}

#[tokio::test(start_paused = true)]
async fn strangers_at_the_tcp_port_get_nothing_and_keep_no_guest_out() {
    let mut fleet = Fleet::with_carriers(1, 3);
    fleet.block_udp(&[2, 3]);
    fleet.start(1).await;
    let (stranger, mut connections) = (HostSockets::new(&fleet.net), Vec::new());
    stranger.set_address(Some(address_of(9).ip()));
    for _ in 0..100 {
        connections.push(stranger.connect_tcp(address_of(1)).await.unwrap());
    }
    connections[0].write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    fleet.start(2).await;
    sleep(Duration::from_secs(2)).await;
    // Only 16 were kept, of which one has spoken.
    assert_eq!((fleet.node(1).strangers(), fleet.node(1).tunnels().guests), (85, 1));
    for mut connection in connections {
        let answered = timeout(HEALED_WITHIN, connection.read_to_end(&mut Vec::new())).await;
        assert!(answered.unwrap().unwrap() <= 7, "more than an alert of TLS");
    }

    fleet.start(3).await;
    fleet.is_one_mesh_after("a second guest").await;
    let secrets = bellwether::config::Secrets::new(["the secret of another simulated cluster, long enough"]).unwrap();
    for host in [1, 2] {
        fleet.node(host).replace_secrets(&secrets).unwrap();
    }
    sleep(HEALED_WITHIN).await;
    assert_eq!(
        (fleet.node(1).tunnels().guests, fleet.node(3).tunnels().tunnels),
        (1, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn streams_get_voters_with_direct_links_if_there_are_three() {
    for (direct, all) in [(3, 5), (1, 3)] {
        let mut fleet = Fleet::with_carriers(1, all);
        fleet.block_udp(&Vec::from_iter(direct + 1..=all));
        fleet.form().await;
        for host in [1, all - 1, all] {
            let ledger = Ledger::create(fleet.node(host), &format!("of-n{host}"), Copies::Default).await;
            sleep(HEALED_WITHIN).await;
            assert_eq!(
                ledger.keepers(fleet.node(1)),
                BTreeSet::from([1, 2, 3]),
                "n{host} of {all}"
            );
            ledger.check(fleet.node(all), "its creation").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn guests_that_are_lost_with_their_carrier_page_only_if_they_stay_away() {
    for (all, is_nat) in [(3, false), (7, false), (7, true)] {
        let (mut fleet, mut pager) = (Fleet::with_carriers(1, all), Pager::default());
        match is_nat {
            true => fleet.net.put_behind_nat(Hosts::of([3])),
            false => drop(fleet.block_udp(&[2, 3])),
        }
        fleet.form().await;
        sleep(HEALED_WITHIN).await;
        fleet.lose_power(&[1]).await;
        assert_eq!(
            pager.after(&fleet, MINUTE).await,
            ["node_failure:n1"],
            "{all}, NAT: {is_nat}"
        );
        fleet.lose_power(&[3]).await;
        fleet.start(1).await;
        let pages = pager.after(&fleet, if all == 3 { 4 * MINUTE } else { MINUTE }).await;
        assert_eq!(pages, ["node_failure:n1", "node_failure:n3"], "{all}, NAT: {is_nat}");
        fleet.start(3).await;
        sleep(HEALED_WITHIN).await;
        fleet.is_one_mesh_after("the return of all").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_laptop_that_wakes_behind_a_router_pages_nobody_and_is_ready_only_with_a_carrier() {
    // Without a pause, one dial happens to fit a mapping of the router.
    for (carriers, has_slept) in [(0, true), (0, false), (1, true)] {
        let (mut fleet, mut pager) = (Fleet::with_carriers(carriers, 3), Pager::default());
        fleet.host(3).is_ephemeral = true;
        fleet.form().await;
        Ledger::create(fleet.node(1), "orders", Copies::Default).await;
        fleet.net.put_behind_nat(Hosts::of([20]));
        if has_slept {
            fleet.set_address(3, None);
            sleep(HEALED_WITHIN).await;
        }
        fleet.set_address(3, Some(20));
        assert_eq!(pager.after(&fleet, MINUTE).await, [""; 0]);
        let waiting_for = fleet.node(3).readiness().waiting_for;
        let receives = fleet.node(3).members().iter().filter(|row| row.inbound).count() > 1;
        assert!(!has_slept || receives == (carriers == 1));
        assert_eq!(
            (waiting_for.is_empty(), waiting_for.contains("--carry")),
            (receives, !receives),
            "{waiting_for}"
        );
        fleet.set_address(3, Some(3));
        fleet.is_one_mesh_after("its return to the office").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_behind_a_router_without_a_carrier_pages_only_for_its_links() {
    let (mut fleet, mut pager) = (Fleet::with_carriers(0, 3), Pager::default());
    fleet.net.put_behind_nat(Hosts::of([3]));
    fleet.start_all().await;
    let pages = pager.after(&fleet, 2 * MINUTE).await;
    assert!(
        !pages.is_empty() && pages.iter().all(|key| key.starts_with("link_missing:")),
        "{pages:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn voters_holders_and_relays_are_servers_although_an_office_has_more_hosts() {
    let mut fleet = Fleet::with_carriers(2, 6);
    for (host, machine) in &mut fleet.hosts {
        machine.zone = if *host == 6 { "far" } else { "here" };
        (machine.history_bytes, machine.stores_messages) = (1 << 30, true);
    }
    let office = Hosts::of(3..=5);
    let router = fleet
        .net
        .impose(Condition::both_ways(office, office.others(), Impairment::NoUdp));
    fleet.start_all().await;
    sleep(HEALED_WITHIN).await;
    fleet.is_one_mesh_after("the first start").await;
    let mut ledgers = Vec::new();
    for host in 1..=5 {
        let node = fleet.node(host);
        ledgers.push(Ledger::create(node, &format!("of-n{host}"), Copies::Default).await);
        fleet.log(host, "line").await;
        let of_feeds = node.internals().mesh().unwrap().copy_holders(ON_DISK).unwrap();
        let relay = node.other_zones().remove(0).relay.unwrap();
        let duties = [fleet.holder_of(host), number(&of_feeds[0]), number(&relay)];
        assert!(duties.iter().all(|chosen| *chosen <= 2), "n{host}: {duties:?}");
    }
    sleep(HEALED_WITHIN).await;
    for ledger in &ledgers {
        let (keepers, home) = (ledger.keepers(fleet.node(1)), ledger.info(fleet.node(1)).home);
        assert!(
            keepers.is_superset(&[1, 2].into()) && number(&home) <= 2,
            "{keepers:?}, {home}"
        );
    }
    fleet.net.lift(router);
    sleep(MINUTE).await;
    assert_eq!(fleet.node(1).internals().mesh().unwrap().undialable(), BTreeSet::new());
}

#[tokio::test(start_paused = true)]
async fn guests_find_each_carrier_behind_a_balancer() {
    let mut fleet = Fleet::with_carriers(2, 4);
    fleet.block_udp(&[3, 4]);
    fleet.net.balance(9, &[1, 2]);
    (3..=4).for_each(|guest| fleet.host(guest).seed = Some(9));
    fleet.start_all().await;
    for restarted in [1, 2] {
        sleep(MINUTE / 2).await;
        assert_eq!(fleet.carriers_between(3, 4), [1, 2]);
        assert_eq!([1, 2].map(|carrier| fleet.node(carrier).strangers()), [0, 0]);
        fleet.stop(restarted).await;
        fleet.start(restarted).await;
    }
}
