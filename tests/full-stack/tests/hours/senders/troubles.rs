//! Paging itself is in trouble: a wrong key, a wrong clock, a forgotten pause, or no node with the service.

use bellwether::{Config, Timestamp};
use bellwether_outside::rules::Secret;
use bellwether_outside::rules::health::Switch;

use super::{Scene, play};
use crate::hosts::id;
use crate::outages::{Fault, Outage};

const FAILING: &str = "endpoint_failing:duty";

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
fn a_pause_that_keeps_a_page_back_is_a_problem_and_stops_the_heartbeat() {
    play(2, "pagerduty", async |scene| {
        scene.set_heartbeat("/up?ping=");
        scene.switch(Switch::Paused { until: None }).await;
        scene.within(10).await;
        assert_eq!((scene.heartbeats().await, scene.lists(FAILING)), (vec![1, 2], false));
        scene.raise("a");
        assert_eq!((scene.within(50).await.len(), scene.lists(FAILING)), (0, true));
        assert!(scene.heartbeats().await.is_empty());
        scene.switch(Switch::Active).await;
        assert_eq!((scene.within(10).await.len(), scene.lists(FAILING)), (1, false));
        assert_eq!(scene.heartbeats().await, [1, 2]);
    });
}

#[test]
fn a_heartbeat_that_is_refused_is_a_warning() {
    play(1, "pagerduty", async |scene| {
        for (path, fails) in [("/typo", true), ("/up?ping=", false)] {
            scene.set_heartbeat(path);
            assert!(scene.within(150).await.is_empty());
            assert_eq!(scene.lists("endpoint_failing:heartbeat:n1"), fails);
        }
    });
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
        assert_eq!(scene.heartbeats().await, [1, 2]);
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
