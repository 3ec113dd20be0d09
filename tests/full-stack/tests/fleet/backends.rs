//! What a balancer is told while checks fail, and hosts restart, crash and are cut off.

use std::path::Path;
use std::time::Duration;

use bellwether::bus::{BackendList, Subscription};
use bellwether::config::{Config, Layer};
use bellwether_full_stack::net::Impairment;
use serde_json::Map;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::fleet::hosts::{Fleet, HEALED_WITHIN, Machine};

const SECOND: Duration = Duration::from_secs(1);
const SHOPS: [usize; 2] = [2, 3];

/// Gives a node checks of `shop`, `shop1` and so on, as the program does at its start.
fn configure(fleet: &Fleet, host: usize, services: usize) -> Vec<String> {
    let names = Vec::from_iter((0..services).map(|nth| format!("shop{nth}").replace("shop0", "shop")));
    let text = String::from_iter(
        names
            .iter()
            .map(|name| format!("[checks.{name}]\ntcp = 'localhost:8080'\n")),
    );
    let config = Config::resolve(Layer::from_toml(&text, Path::new("node.toml")).unwrap()).unwrap();
    fleet.node(host).services().set_checks(&config.checks);
    names
}

fn check(fleet: &Fleet, host: usize, status: &str) {
    fleet
        .node(host)
        .services()
        .report_check("shop", status.into(), Map::new());
}

/// Ends the nodes as the program does at SIGTERM.
async fn stop_for_restart(fleet: &mut Fleet, hosts: &[usize]) {
    let stop = async |node: bellwether::Node| {
        node.services().stay_in_during_restart().await;
        node.shutdown().await;
    };
    fleet.stop_with(hosts, stop).await;
}

async fn start(fleet: &mut Fleet, host: usize) {
    fleet.start(host).await;
    if SHOPS.contains(&host) {
        configure(fleet, host, 1);
    }
}

struct Watcher(Subscription<BackendList>);

impl Watcher {
    async fn at(fleet: &Fleet, host: usize) -> Self {
        Self(fleet.node(host).bus().watch_backends("shop", &[]).await.unwrap())
    }

    /// The states in the next list that is trusted.
    async fn next(&mut self) -> String {
        loop {
            let list = self.0.next().await.unwrap().unwrap();
            if !list.cut_off {
                return Vec::from_iter(list.backends.iter().map(|backend| backend.state.name())).join(" ");
            }
        }
    }

    async fn is_told(&mut self, expected: &str, within: Duration) {
        let told = timeout(within, self.next()).await;
        assert_eq!(told.as_deref(), Ok(expected));
    }

    /// Each list that is trusted within this time has these states.
    async fn keeps(&mut self, expected: &str, time: Duration) {
        let end = Instant::now() + time;
        while let Ok(told) = timeout_at(end, self.next()).await {
            assert_eq!(told, expected);
        }
    }
}

/// n1 is the balancer, and n4 has no service.
async fn fleet_with_shops() -> (Fleet, Watcher) {
    let fleet = Fleet::of(&[""; 4]).await;
    for host in SHOPS {
        configure(&fleet, host, 1);
        check(&fleet, host, "healthy");
    }
    sleep(HEALED_WITHIN).await;
    let mut watcher = Watcher::at(&fleet, 1).await;
    watcher.is_told("in in", SECOND).await;
    (fleet, watcher)
}

#[tokio::test(start_paused = true)]
async fn a_failed_check_takes_a_host_out_at_once_however_often_it_has_changed() {
    let (fleet, mut watcher) = fleet_with_shops().await;
    // More often than the profile may change.
    for _ in 0..6 {
        check(&fleet, 2, "unhealthy");
        watcher.is_told("out in", SECOND).await;
        check(&fleet, 2, "healthy");
        watcher.keeps("out in", SECOND).await;
        check(&fleet, 2, "degraded");
        watcher.is_told("in in", 12 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_all_nodes_takes_no_host_out() {
    let (mut fleet, _) = fleet_with_shops().await;
    stop_for_restart(&mut fleet, &[1, 2, 3, 4]).await;
    sleep(3 * SECOND).await;
    for host in [1, 4, 2] {
        start(&mut fleet, host).await;
    }
    let mut watcher = Watcher::at(&fleet, 1).await;
    watcher.is_told("in in", 15 * SECOND).await;
    start(&mut fleet, 3).await;
    watcher.keeps("in in", 40 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_that_stays_away_is_lost_and_only_a_fresh_check_brings_it_back() {
    let (mut fleet, mut watcher) = fleet_with_shops().await;
    for (end, lost_within) in [("a stop", 6), ("a shutdown", 1), ("a crash", 4)] {
        println!("{end}");
        match end {
            "a stop" => {
                stop_for_restart(&mut fleet, &[2]).await;
                watcher.keeps("in in", 25 * SECOND).await;
            }
            "a shutdown" => fleet.stop(2).await,
            _ => fleet.lose_power(&[2]).await,
        }
        watcher.is_told("lost in", lost_within * SECOND).await;
        start(&mut fleet, 2).await;
        watcher.is_told("out in", HEALED_WITHIN).await;
        watcher.keeps("out in", 10 * SECOND).await;
        check(&fleet, 2, "healthy");
        watcher.is_told("in in", SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_watcher_that_is_cut_off_or_new_trusts_only_the_true_list() {
    let (mut fleet, mut watcher) = fleet_with_shops().await;
    let cut = fleet.impair(&[1], &[2, 3, 4], Impairment::Cut);
    watcher.keeps("no list", 10 * SECOND).await;
    check(&fleet, 3, "unhealthy");
    watcher.keeps("no list", 20 * SECOND).await;
    fleet.net.lift(cut);
    watcher.is_told("in out", 2 * HEALED_WITHIN).await;

    let newcomer = Machine {
        at: 5,
        seed: Some(1),
        ..Machine::default()
    };
    fleet.hosts.insert(5, newcomer);
    fleet.start(5).await;
    Watcher::at(&fleet, 5).await.is_told("in out", HEALED_WITHIN).await;
}

/// `FLEET_HOSTS=100` has the size of a real fleet.
#[tokio::test(start_paused = true)]
async fn a_watcher_at_every_host_causes_no_traffic() {
    let hosts = std::env::var("FLEET_HOSTS").map_or(5, |hosts| hosts.parse().unwrap());
    let mut fleet = Fleet::plan(&vec![""; hosts]);
    fleet.start_all().await;
    for host in 1..=hosts {
        for name in configure(&fleet, host, 10) {
            fleet
                .node(host)
                .services()
                .report_check(&name, "healthy".into(), Map::new());
        }
    }
    // Until gossip has come to rest.
    sleep(60 * SECOND).await;
    let sent = || {
        (1..=hosts)
            .map(|host| fleet.net.packets().bytes_from(host))
            .sum::<u64>()
    };
    let traffic = async || {
        let before = sent();
        sleep(30 * SECOND).await;
        sent() - before
    };
    let unwatched = traffic().await;
    let mut watchers = Vec::new();
    for host in 1..=hosts {
        watchers.push(Watcher::at(&fleet, host).await);
    }
    let watched = traffic().await;
    println!("{unwatched} bytes without watchers, {watched} with them");
    // Gossip chooses its contacts at random.
    assert!(watched <= unwatched + unwatched / 20);
    for watcher in &mut watchers {
        watcher.is_told(&vec!["in"; hosts].join(" "), SECOND).await;
    }
}
