//! Stories about hosts that shut down cleanly, and do not return.

use std::time::Duration;

use bellwether::Config;
use bellwether::alerts::Severity;
use serde_json::json;
use tokio::time::sleep;

use super::services::play;
use crate::fleet::hosts::id;

#[test]
fn hosts_that_stop_together_page_once_unless_they_are_silenced_or_may_stay_off() {
    play(7, async |stage| {
        let mut plain = Config::new(id(4));
        let reports = &mut plain.integration;
        (reports.enabled, reports.report_health, reports.report_metrics) = (true, false, false);
        let mut laptop = plain.clone();
        laptop.integration.alerting.page_when_stopped = false;
        stage.fleet.node(4).take_over(&plain, &laptop);
        stage.report_job(7, "mail");
        stage.silence_host(5).await;
        stage.pass_minute().await;
        stage.stop(&[4, 5, 6, 7]).await;
        stage.pass_minutes(11).await;
        stage.expect_incidents(&["node_stopped:n6"], 1);
        stage.expect_page_about("n6", "It also concerns n7, mail");

        let alerts = stage.fleet.node(2).alerts();
        alerts.acknowledge("node_stopped:n6", "ann", None, None).unwrap();
        sleep(Duration::from_secs(5)).await;
        stage.start(&[6]).await;
        stage.pass_minute().await;
        stage.expect_incidents(&["node_stopped:n7"], 1);
        assert_eq!(stage.fleet.open_alerts(1), ["node_stopped:n5"]);
        assert_eq!(alerts.one("node_stopped:n4").unwrap().severity, Severity::Warning);
        stage.start(&[7]).await;
        stage.pass_minute().await;
        stage.expect_incidents(&[], 1);
    });
}

#[test]
fn a_stop_about_which_an_earlier_release_has_warned_stays_a_warning() {
    play(4, async |stage| {
        stage.fleet.node(4).announce_stop(Duration::from_secs(20)).await;
        stage.stop(&[4]).await;
        // No node reports the stop, until n3 has done so as an earlier release would.
        (1..=3).for_each(|host| stage.fleet.node(host).integration().disable());
        stage.pass_minute().await;
        let (key, alerts) = ("node_stopped:n4", stage.fleet.node(1).alerts());
        let (context, earlier) = (
            json!({"alert_key": key, "node": "n4"}),
            stage.fleet.node(3).integration(),
        );
        earlier.enable();
        earlier
            .broadcast_alert("node_stopped", "warning", "Node n4 is not back", context)
            .unwrap();
        sleep(Duration::from_secs(5)).await;
        (1..=2).for_each(|host| stage.fleet.node(host).integration().enable());
        stage.pass_minutes(2).await;
        assert_eq!(alerts.one(key).unwrap().severity, Severity::Warning);
        stage.expect_incidents(&[], 0);
    });
}
