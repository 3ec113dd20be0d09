//! When the page about a lost member comes, and when its incident ends.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::Stage;
use super::services::play;
use crate::fleet::hosts::id;
use crate::hours::outages::{Fault, Outage};

const SECOND: Duration = Duration::from_secs(1);
const LOST: &str = "node_failure:n3";

impl Stage {
    /// Cuts n3 off until its alert has been open for these seconds, and waits for the end of that alert.
    async fn drop_line(&self, seconds: u32) {
        let cut = self.fleet.cut(&[3], &[1, 2]);
        self.until_lost_is(true).await;
        sleep(seconds * SECOND).await;
        self.fleet.net.lift(cut);
        self.until_lost_is(false).await;
        sleep(10 * SECOND).await;
    }

    async fn until_lost_is(&self, is_raised: bool) {
        for _ in 0..60 {
            if self.fleet.node(1).alerts().is_raised(LOST) == is_raised {
                return;
            }
            sleep(SECOND).await;
        }
        panic!("{:?}", self.fleet.open_alerts(1));
    }

    /// The number of pages so far, and of the keys with an open incident.
    fn paged(&self) -> (usize, usize) {
        let pager = self.pager.lock();
        (pager.pages.values().sum(), pager.open().len())
    }

    /// The services would otherwise have to report each minute.
    async fn forget_services(&self) {
        for service in crate::hours::story::SERVICES {
            self.fleet.node(1).services().forget(service, None).await;
        }
    }
}

#[test]
fn a_short_drop_pages_nobody_and_a_loose_cable_is_one_incident_that_ends_late() {
    for end in ["time", "resolution", "forget"] {
        play(3, async |stage| {
            stage.forget_services().await;
            stage.drop_line(4).await;
            assert_eq!(stage.paged(), (0, 0));
            for _ in 0..6 {
                stage.drop_line(6).await;
            }
            assert_eq!(stage.paged(), (1, 1));
            match end {
                "time" => {
                    sleep(14 * 60 * SECOND).await;
                    assert_eq!(stage.paged(), (1, 1));
                    sleep(50 * SECOND).await;
                }
                "resolution" => stage
                    .fleet
                    .node(2)
                    .alerts()
                    .acknowledge(LOST, "ann", None, Some("new cable"))
                    .unwrap(),
                _ => {
                    stage.stop(&[3]).await;
                    sleep(10 * SECOND).await;
                    assert_eq!(stage.paged(), (1, 1));
                    stage.fleet.node(2).forget(&id(3)).await.unwrap();
                }
            }
            sleep(5 * SECOND).await;
            assert_eq!(stage.paged(), (1, 0), "{end}");
        });
    }
}

#[test]
fn the_alert_of_a_program_neither_waits_nor_ends_late() {
    play(1, async |stage| {
        let program = stage.fleet.node(1).integration();
        for pages in 1..=3 {
            for (severity, field, open) in [("critical", "alert_key", 1), ("info", "clears_key", 0)] {
                program
                    .broadcast_alert("node_failure", severity, "text", json!({field: "node_failure:nas"}))
                    .unwrap();
                sleep(2 * SECOND).await;
                assert_eq!(stage.paged(), (pages, open));
            }
        }
    });
}

#[test]
fn an_outage_always_has_an_incident_when_one_of_two_dead_hosts_returns() {
    for (back, dead) in [(1, 2), (2, 3), (3, 1)] {
        play(3, async |stage| {
            stage.kill(&[back, dead]).await;
            stage.pass_minutes(1).await;
            stage.start(&[back]).await;
            stage.pass_minutes(2).await;
            let pager = stage.pager.lock();
            let told = Vec::from_iter(pager.requests.iter().map(|request| request["event_action"].clone()));
            assert_eq!(told, ["trigger", "trigger", "resolve"]);
            assert_eq!(Vec::from_iter(pager.open()), [format!("node_failure:n{dead}")]);
        });
    }
}

#[test]
fn a_host_without_any_network_does_not_page_afterwards_that_it_could_not_page() {
    play(3, async |stage| {
        stage.forget_services().await;
        for (pages, seconds) in [(1, 120), (2, 720)] {
            stage.pager.lock().outage = Some(Outage::new(Fault::NoWayOut, [1, 2], u64::from(seconds) + 10));
            stage.drop_line(seconds).await;
            sleep(90 * SECOND).await;
            assert!(stage.fleet.node(1).alerts().one("endpoint_failing:duty").is_some());
            assert_eq!((stage.paged(), stage.fleet.problem()), ((pages, 0), None));
        }
    });
}

#[test]
fn a_node_that_has_not_joined_pages_after_30_s_and_stays_unready() {
    play(3, async |stage| {
        stage.kill(&[1, 2, 3]).await;
        stage.start(&[2]).await;
        let node = stage.fleet.node(2);
        node.integration()
            .broadcast_alert("payout", "critical", "text", json!({}))
            .unwrap();
        let is_open = |stage: &Stage, key: &str| stage.pager.lock().open().contains(key);
        for (seconds, has_paged) in [(28, false), (5, true)] {
            sleep(seconds * SECOND).await;
            assert_eq!(
                (is_open(stage, "payout:n2"), node.readiness().ready),
                (has_paged, false)
            );
        }
        for (minutes, has_paged) in [(9, false), (2, true)] {
            stage.pass_minutes(minutes).await;
            assert_eq!(is_open(stage, "node_failure:n2"), has_paged);
        }
    });
}

#[test]
fn a_service_that_all_nodes_get_during_an_alert_is_sent_its_page_once() {
    play(5, async |stage| {
        let program = stage.fleet.node(1).integration();
        program
            .broadcast_alert("payout", "critical", "text", json!({}))
            .unwrap();
        sleep(5 * SECOND).await;
        for (endpoints, _) in stage.endpoints.values() {
            endpoints.configure(super::on_call_services(&["duty", "further"]));
        }
        sleep(20 * SECOND).await;
        assert_eq!(stage.pager.lock().requests.len(), 2);
    });
}
