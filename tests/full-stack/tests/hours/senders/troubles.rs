//! Paging itself is in trouble: a wrong key, a wrong clock, a forgotten pause, or no node with the service.

use bellwether::{Config, Timestamp};
use bellwether_outside::rules::Secret;
use bellwether_outside::rules::health::Switch;

use super::{Scene, play};
use crate::fleet::hosts::id;
use crate::hours::outages::{Fault, Outage};

const FAILING: &str = "endpoint_failing:duty";
const NEVER_CALLED: &str = "endpoint_failing:heartbeat:n3";

impl Scene {
    /// Whether all running nodes list an alert.
    #[track_caller]
    fn lists(&self, key: &str) -> bool {
        let hosts = self.fleet.running().into_iter();
        let mut lists = Vec::from_iter(hosts.map(|host| self.fleet.node(host).alerts().is_raised(key)));
        lists.dedup();
        assert_eq!(lists.len(), 1, "the nodes disagree");
        lists[0]
    }

    fn set_heartbeat(&self, path: &str) {
        for host in self.fleet.running() {
            let mut plain = Config::new(id(host));
            let reports = &mut plain.integration;
            (reports.enabled, reports.report_health, reports.report_metrics) = (true, false, false);
            let mut config = plain.clone();
            config.integration.heartbeat_url = Secret::new(&format!("http://pager.test{path}"));
            self.fleet.node(host).take_over(&plain, &config);
        }
    }

    /// The hosts that call the heartbeat URL in the next minute.
    async fn heartbeats(&self) -> Vec<usize> {
        self.pager.lock().heartbeats.clear();
        self.within(60).await;
        let mut hosts = self.pager.lock().heartbeats.clone();
        hosts.sort_unstable();
        hosts
    }

    async fn switch(&self, switch: Switch) {
        self.endpoints[&1]
            .switch(&"duty".parse().unwrap(), switch, "ann")
            .await
            .unwrap();
    }
}

#[test]
fn another_node_tries_a_refused_page_unless_the_service_asks_for_a_pause() {
    for (status, headers, pages) in [(400, "", 1), (429, "", 0), (503, "retry-after: 90\r\n", 0)] {
        play(3, "pagerduty", async |scene| {
            let sender = scene.sender().await;
            scene.pager.lock().outage = Some(Outage::new(Fault::Status(status), [sender % 3 + 1], 900));
            scene.pager.lock().headers = headers;
            scene.raise("a");
            assert_eq!(
                (scene.within(42).await.len(), scene.lists(FAILING)),
                (pages, false),
                "{status}"
            );
            for seconds in [8, 700] {
                assert_eq!(
                    (scene.within(seconds).await.len(), scene.lists(FAILING)),
                    (0, pages == 0),
                    "{status}"
                );
            }
        });
    }
}

#[test]
fn a_page_that_all_nodes_are_refused_is_one_problem_and_the_sender_stops_changing() {
    play(3, "pagerduty", async |scene| {
        scene.pager.lock().outage = Some(Outage::new(Fault::Status(400), [], 900));
        scene.raise("a");
        scene.within(52).await;
        let sender = scene.sender().await;
        for _ in 0..20 {
            assert_eq!((scene.lists(FAILING), scene.sender().await), (true, sender));
            scene.within(5).await;
        }
    });
}

#[test]
fn a_pause_stops_the_heartbeat_and_is_a_problem_if_it_keeps_a_page_back() {
    play(2, "pagerduty", async |scene| {
        scene.set_heartbeat("/up?ping=");
        scene.switch(Switch::Paused { until: None }).await;
        scene.within(10).await;
        assert_eq!((scene.heartbeats().await, scene.lists(FAILING)), (vec![], false));
        scene.raise("a");
        assert_eq!((scene.within(50).await.len(), scene.lists(FAILING)), (0, true));
        assert!(scene.heartbeats().await.is_empty());
        scene.switch(Switch::Active).await;
        assert_eq!((scene.within(10).await.len(), scene.lists(FAILING)), (1, false));
        assert_eq!(scene.heartbeats().await, [1]);
    });
}

#[test]
fn of_the_nodes_with_one_heartbeat_url_one_calls_that_can_page_and_reach_it() {
    play(4, "pagerduty", async |scene| {
        scene.set_heartbeat("/up?ping=");
        assert_eq!(scene.heartbeats().await, [1]);
        scene.fleet.node(1).integration().disable();
        assert_eq!(scene.heartbeats().await, [2]);
        scene.pager.lock().outage = Some(Outage::new(Fault::NoWayOut, [1, 3, 4], 900));
        scene.within(60).await;
        assert_eq!(scene.heartbeats().await, [3]);
        scene.within(180).await;
        assert!(!scene.lists("endpoint_failing:heartbeat:n2"));
        scene.endpoints.remove(&3).unwrap().stop().await;
        scene.fleet.terminate(&[3]).await;
        scene.within(120).await;
        assert_eq!(scene.heartbeats().await, [4]);
    });
}

#[test]
fn a_heartbeat_that_is_refused_or_reaches_no_check_is_one_warning() {
    for (hosts, wrong) in [(1, "/typo"), (6, "/deleted")] {
        play(hosts, "pagerduty", async |scene| {
            for (path, fails) in [(wrong, true), ("/up?ping=", false)] {
                scene.set_heartbeat(path);
                assert!(scene.within(150).await.is_empty());
                let alerts = scene.fleet.node(1).alerts().open().into_iter().map(|alert| alert.key);
                let alerts = Vec::from_iter(alerts.filter(|key| key.contains("heartbeat")));
                assert_eq!(alerts, Vec::from_iter(fails.then_some("endpoint_failing:heartbeat:n1")));
                assert!((1..=5).contains(&scene.heartbeats().await.len()));
            }
        });
    }
}

#[test]
fn a_service_that_has_missed_a_page_has_a_problem_until_it_accepts_a_request() {
    play(2, "pagerduty", async |scene| {
        scene.pager.lock().outage = Some(Outage::new(Fault::Status(403), [], 200));
        scene.raise("a");
        scene.within(60).await;
        scene.end("a");
        scene.within(130).await;
        assert!(scene.lists(FAILING));
        scene.within(40).await;
        assert!(!scene.lists(FAILING) && scene.pager.lock().pages.is_empty());
    });
}

#[test]
fn the_loss_of_the_last_on_call_service_is_a_problem_until_it_is_removed() {
    play(3, "pagerduty", async |scene| {
        scene.endpoints[&3].configure(Default::default());
        scene.set_heartbeat("/up?ping=");
        scene.within(10).await;
        assert_eq!(scene.heartbeats().await, [1]);
        assert!(!scene.lists(NEVER_CALLED));
        for host in [1, 2] {
            scene.fleet.node(host).retire().await.unwrap();
            scene.endpoints.remove(&host).unwrap().stop().await;
            scene.fleet.terminate(&[host]).await;
            scene.within(30).await;
            assert_eq!(scene.lists(FAILING), host == 2);
        }
        assert!(scene.heartbeats().await.is_empty());
        scene.endpoints[&3]
            .remove(&"duty".parse().unwrap(), "ann")
            .await
            .unwrap();
        scene.within(60).await;
        assert!(!scene.lists(FAILING) && scene.endpoints[&3].list().await.is_empty());
        assert!(scene.lists(NEVER_CALLED));
    });
}

#[test]
fn alertmanager_gets_the_ends_of_alerts_by_its_own_clock() {
    for (header, date) in [
        ("date: Tue, 01 Jan 2030 00:00:00 GMT\r\n", "2030-01-01T00:00:00Z"),
        ("date: Wed, 01 Jan 2020 00:00:00 GMT\r\n", "2020-01-01T00:00:00Z"),
    ] {
        play(1, "alertmanager", async |scene| {
            scene.pager.lock().headers = header;
            let minutes_left = async || {
                let request = scene.within(3).await.pop().unwrap();
                let end: Timestamp = request[0]["endsAt"].as_str().unwrap().parse().unwrap();
                end.since(date.parse().unwrap()).as_secs() / 60
            };
            scene.raise("a");
            assert_eq!(minutes_left().await, 5);
            scene.end("a");
            assert_eq!(minutes_left().await, 0);
        });
    }
}
