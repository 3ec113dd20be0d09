//! Minutes instead of hours: how soon a page arrives, and what the service knows afterwards.

mod troubles;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Timestamp;
use bellwether_lock::Mutex;
use bellwether_outside::rules::Endpoint;
use bellwether_outside::{Endpoints, Settings};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fleet::hosts::{Fleet, number};
use crate::hours::outages::{Fault, Outage};
use crate::hours::pager::{Pager, Uplink};

/// A fleet with the endpoint `duty`.
struct Scene {
    fleet: Fleet,
    kind: &'static str,
    pager: Arc<Mutex<Pager>>,
    endpoints: BTreeMap<usize, Endpoints>,
}

fn play(hosts: usize, kind: &'static str, test: impl AsyncFnOnce(&mut Scene)) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(async {
            let fleet = Fleet::plan(&vec![""; hosts]);
            let mut scene = Scene {
                fleet,
                kind,
                pager: Arc::default(),
                endpoints: BTreeMap::new(),
            };
            for host in 1..=hosts {
                scene.start(host).await;
            }
            scene.within(35).await;
            test(&mut scene).await;
        });
}

impl Scene {
    async fn start(&mut self, host: usize) {
        let fields = json!({"kind": self.kind, "url": "http://pager.test", "secrets": ["key"]});
        let endpoint = Endpoint::from_fields(None, fields.as_object().unwrap().clone()).unwrap();
        let settings = Settings {
            endpoints: [("duty".parse().unwrap(), endpoint)].into(),
            ..Settings::default()
        };
        self.fleet.host(host).gossip_interval = Some(Duration::from_secs(1));
        self.fleet.start(host).await;
        let uplink = Uplink {
            pager: self.pager.clone(),
            host,
            is_dead: Arc::default(),
        };
        self.endpoints.insert(
            host,
            Endpoints::start_on(self.fleet.node(host), settings, Arc::new(uplink)),
        );
    }

    /// Stops the node that sends, and returns its host.
    async fn stop_sender(&mut self) -> usize {
        let host = self.sender().await;
        self.endpoints.remove(&host).unwrap().stop().await;
        self.fleet.terminate(&[host]).await;
        host
    }

    async fn sender(&self) -> usize {
        number(
            &self
                .endpoints
                .values()
                .next()
                .unwrap()
                .list()
                .await
                .remove(0)
                .sender
                .unwrap(),
        )
    }

    fn alert(&self, severity: &str, context: Value) {
        let program = self.fleet.node(self.fleet.running()[0]).integration();
        program.broadcast_alert("payout", severity, "text", context).unwrap();
    }

    fn raise(&self, key: &str) {
        self.alert("critical", json!({"alert_key": key}));
    }

    fn end(&self, key: &str) {
        self.alert("info", json!({"clears_key": key}));
    }

    /// Lets time pass. Returns the requests on which the service has acted since the last call.
    async fn within(&self, seconds: u64) -> Vec<Value> {
        sleep(Duration::from_secs(seconds)).await;
        std::mem::take(&mut self.pager.lock().requests)
    }

    /// What every node shows with an alert.
    fn told(&self, key: &str) -> Vec<String> {
        let at = |(host, endpoints): (&usize, &Endpoints)| {
            endpoints.notifications(&self.fleet.node(*host).alerts().one(key).unwrap().alert_id)
        };
        let mut all = Vec::from_iter(self.endpoints.iter().map(at));
        all.dedup();
        assert_eq!(all.len(), 1, "{all:?}");
        all[0]
            .iter()
            .map(|one| format!("{} {}", one.notice, one.status))
            .collect()
    }
}

#[test]
fn a_page_arrives_within_45_s_if_only_one_of_six_nodes_has_a_way_out() {
    play(6, "pagerduty", async |scene| {
        for key in ["a", "b"] {
            // This leaves an open connection, on which the next request waits in vain.
            scene.raise(&format!("before {key}"));
            assert_eq!(scene.within(3).await.len(), 1);
            let spared = scene.sender().await % 6 + 1;
            scene.pager.lock().outage = Some(Outage::new(Fault::NoWayOut, [spared], 600));
            scene.raise(key);
            assert_eq!((scene.within(45).await.len(), scene.sender().await), (1, spared));
            assert_eq!(scene.told(key), ["trigger failed", "trigger sent"]);
        }
    });
}

#[test]
fn a_service_that_fails_for_all_nodes_has_one_alert_and_gets_the_page_soon_after_its_return() {
    play(3, "pagerduty", async |scene| {
        scene.pager.lock().outage = Some(Outage::new(Fault::Status(500), [], 680));
        scene.raise("a");
        scene.within(680).await;
        assert_eq!(scene.fleet.open_alerts(1), ["a", "endpoint_failing:duty"]);
        assert_eq!(scene.fleet.node(1).alerts().all().len(), 2);
        scene.within(30).await;
        assert_eq!(scene.fleet.open_alerts(1), ["a"]);
        assert_eq!(Vec::from_iter(scene.pager.lock().open()), ["a"]);
        assert_eq!(scene.told("a"), ["trigger failed", "trigger sent"]);
    });
}

#[test]
fn a_page_gets_its_end_from_the_next_sender_if_it_may_have_arrived() {
    for kind in ["pagerduty", "alertmanager"] {
        for (fault, ends) in [(Fault::AnswerLost, 1), (Fault::NoWayOut, 0), (Fault::Status(403), 0)] {
            play(2, kind, async |scene| {
                scene.pager.lock().outage = Some(Outage::new(fault, [], 600));
                scene.raise("a");
                scene.within(3).await;
                scene.stop_sender().await;
                scene.end("a");
                scene.within(10).await;
                scene.pager.lock().outage = None;
                let requests = scene.within(45).await;
                assert_eq!(requests.len(), ends, "{fault:?}: {requests:?}");
                assert!(requests.iter().all(|request| is_end(scene, request)), "{requests:?}");
            });
        }
    }
}

#[test]
fn an_alert_that_is_raised_again_pages_although_the_answer_to_its_end_was_lost() {
    play(1, "pagerduty", async |scene| {
        scene.raise("a");
        scene.within(3).await;
        scene.pager.lock().outage = Some(Outage::new(Fault::AnswerLost, [], 10));
        scene.end("a");
        scene.within(3).await;
        scene.raise("a");
        scene.within(45).await;
        assert_eq!(Vec::from_iter(scene.pager.lock().open()), ["a"]);
    });
}

#[test]
fn a_restarted_sender_does_not_repeat_an_alert_that_has_ended() {
    for kind in ["pagerduty", "alertmanager"] {
        play(3, kind, async |scene| {
            scene.raise("a");
            assert_eq!(scene.within(20).await.len(), 1);
            let sender = scene.stop_sender().await;
            scene.end("a");
            let requests = scene.within(20).await;
            assert!(is_end(scene, requests.last().unwrap()), "{requests:?}");
            scene.start(sender).await;
            assert_eq!((scene.within(90).await, scene.sender().await), (Vec::new(), sender));
        });
    }
}

fn is_end(scene: &Scene, request: &Value) -> bool {
    let now = scene.fleet.node(scene.fleet.running()[0]).internals().timestamp();
    match request[0]["endsAt"].as_str() {
        Some(end) => end.parse::<Timestamp>().unwrap() <= now,
        None => request["event_action"] == "resolve",
    }
}
