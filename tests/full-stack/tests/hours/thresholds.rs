//! A shop reports the depths of its queues, and thresholds page the service `duty`.

use std::collections::BTreeMap;

use bellwether::alerts::{AlertState, Selector};
use bellwether::catalogue::families::metrics::PerformanceMetric;
use bellwether::metrics::{Threshold, ThresholdKind, ThresholdRule, ThresholdScope};
use bellwether::{Draft, Instance, Topic};
use bellwether_full_stack::rng::Rng;
use serde_json::json;
use tokio::time::sleep;

use crate::fleet::hosts::{id, seed};
use crate::hours::silences::{CALLED, CLOSED, HOSTS, MINUTE, NEVER, Site, play};

const DEEP: &str = "metric_critical:app:deep:shop";
const FULL: [(&str, u32); 2] = [("sms", 1), ("mail", 900)];
const EMPTY: [(&str, u32); 2] = [("sms", 1), ("mail", 1)];

impl Site {
    /// Sets a critical limit of 100. `rule` is `ID METRIC`, and the labels that it selects.
    async fn watch(&self, at: usize, scope: ThresholdScope, rule: &str) {
        let (words, table) = (
            Vec::from_iter(rule.split(' ')),
            self.fleet.node(at).internals().metric_table(),
        );
        let labels = words.iter().filter_map(|word| word.split_once('='));
        let labels = labels
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let mut rule = ThresholdRule::new(words[0], words[1], ThresholdKind::Max);
        rule.critical = Some(100.0);
        rule.labels = labels;
        table.set(Threshold { rule, scope }).unwrap();
        table.confirm(words[0]).await;
    }

    /// Reports one queue after the other, each three times a minute.
    async fn depths(&self, through: usize, queues: &[(&str, u32)], minutes: usize) {
        for (queue, depth) in queues.repeat(3 * minutes) {
            let metric = PerformanceMetric::new("depth", depth, "jobs").component("shop");
            let metric = metric.tags(json!({"queue": queue})).node("app");
            self.fleet.node(through).publish_typed(&metric, None).unwrap();
            sleep(MINUTE / 3 / queues.len() as u32).await;
        }
    }

    async fn restart(&mut self, hosts: &[usize]) {
        self.kill(hosts).await;
        self.start(hosts).await;
    }

    fn duty(&self, key: &str) -> (usize, bool) {
        self.told(key)[0]
    }
}

#[test]
fn an_alert_that_outlasts_a_value_just_within_its_limit_does_not_call_it_above() {
    play(async |site| {
        site.watch(2, ThresholdScope::Node, "deep depth").await;
        site.depths(2, &FULL, 1).await;
        site.depths(2, &[("sms", 1), ("mail", 98)], 1).await;
        let title = "depth of shop on app is 98 (queue=mail), not yet well below its critical limit of 100";
        assert_eq!((site.alert(DEEP).title.as_str(), site.duty(DEEP)), (title, CALLED));
    });
}

#[test]
fn one_alert_follows_its_series_through_silence_restarts_and_a_lost_threshold() {
    play(async |site| {
        // The threshold of a program is not stored.
        let mut rule = ThresholdRule::new("deep", "depth", ThresholdKind::Max);
        rule.critical = Some(100.0);
        site.fleet.node(2).add_threshold(rule).unwrap();
        site.depths(2, &FULL, 1).await;
        let first = site.alert(DEEP).alert_id;
        sleep(6 * MINUTE).await;
        site.depths(2, &[("post", 1), ("sms", 500), ("mail", 900)], 1).await;
        let title = "depth of shop on app is 900 (queue=mail) and 500 (queue=sms), above its critical limit of 100";
        assert_eq!((site.alert(DEEP).title.as_str(), site.duty(DEEP)), (title, CALLED));

        site.restart(&[2]).await;
        assert!(
            site.alert(DEEP)
                .title
                .contains("`deep` has ended with the restart of n2")
        );
        site.watch(2, ThresholdScope::Node, "deep depth").await;
        site.depths(2, &[("mail", 1), ("sms", 500)], 1).await;
        assert!(site.alert(DEEP).title.contains("is 500 (queue=sms),"));
        assert_eq!((site.alert(DEEP).alert_id, site.duty(DEEP)), (first, CALLED));

        site.depths(2, &EMPTY, 3).await;
        assert_eq!(site.duty(DEEP), CLOSED);
    });
}

#[test]
fn a_threshold_of_one_node_outlasts_restarts_until_the_mesh_gets_a_later_one() {
    play(async |site| {
        let in_force = |site: &Site, host: usize| {
            let first = site.fleet.node(host).internals().metric_table().thresholds().remove(0);
            (first.scope, first.rule.metric_name)
        };
        site.watch(1, ThresholdScope::Mesh, "deep earlier").await;
        for host in [2, 3] {
            site.watch(host, ThresholdScope::Node, "deep depth queue=mail").await;
            site.fleet.node(host).internals().metric_table().stored().await.unwrap();
        }
        site.restart(&[2]).await;
        site.depths(2, &FULL, 1).await;
        assert_eq!(site.duty(DEEP), CALLED);

        site.kill(&[3]).await;
        site.watch(1, ThresholdScope::Mesh, "deep later").await;
        site.start(&[3]).await;
        sleep(MINUTE).await;
        for host in [2, 3] {
            assert_eq!(in_force(site, host), (ThresholdScope::Mesh, "later".to_owned()));
        }
        assert_eq!(site.duty(DEEP), CLOSED);
    });
}

#[test]
fn a_threshold_of_the_mesh_pages_once_for_its_hosts_and_every_node_shows_the_present_value() {
    play(async |site| {
        site.watch(1, ThresholdScope::Mesh, "deep depth").await;
        let key = |host: usize| format!("metric_critical:n{host}:deep:shop");
        let report = async |hosts: &[usize], depth: u32| {
            for host in hosts {
                let metric = PerformanceMetric::new("depth", depth, "jobs").component("shop");
                site.fleet.node(*host).publish_typed(&metric, None).unwrap();
            }
            sleep(MINUTE / 2).await;
        };
        report(&[1], 200).await;
        report(&[1, 2, 3], 300).await;
        // The route of `team` takes only the hosts 3 and 4.
        assert_eq!(
            [1, 2, 3].map(|host| site.told(&key(host))),
            [[CALLED, NEVER], [NEVER, NEVER], [NEVER, CALLED]]
        );
        let listed = site.fleet.node(4).alerts().all();
        let of = |host| listed.iter().find(|alert| alert.key == key(host)).unwrap();
        assert!(of(1).title.contains("is 300,") && of(1).count == 1, "{:?}", of(1));
        assert_eq!(of(2).context["paged_as"], key(1));

        site.fleet
            .node(2)
            .alerts()
            .acknowledge(&key(1), "ann", None, None)
            .unwrap();
        report(&HOSTS, 300).await;
        assert_eq!(site.alert(&key(3)).state, AlertState::Acknowledged);
        assert_eq!(site.told(&key(4)), [CALLED, CALLED]);
        let alerts = site.fleet.node(2).alerts();
        alerts.acknowledge(&key(1), "ann", None, None).unwrap();
        assert_eq!(alerts.one(&key(4)).unwrap().state, AlertState::Open);
        report(&HOSTS, 1).await;
        assert_eq!([1, 4].map(|host| site.duty(&key(host))), [CLOSED; 2]);
    });
}

#[test]
fn an_acknowledgement_leaves_the_hosts_that_page_only_another_team() {
    play(async |site| {
        site.route_of_duty = Some(Selector::default().tag("role", "web"));
        site.restart(&[1, 3]).await;
        site.watch(1, ThresholdScope::Mesh, "deep depth").await;
        for host in HOSTS {
            let metric = PerformanceMetric::new("depth", 300, "jobs").component("shop");
            site.fleet.node(host).publish_typed(&metric, None).unwrap();
        }
        sleep(MINUTE / 2).await;
        let key = |host: usize| format!("metric_critical:n{host}:deep:shop");
        let alerts = site.fleet.node(4).alerts();
        alerts.acknowledge(&key(1), "ann", None, None).unwrap();
        let is_open = |host| alerts.one(&key(host)).unwrap().state == AlertState::Open;
        assert_eq!(HOSTS.map(is_open), [false, false, true, true]);
    });
}

#[test]
fn a_full_queue_whose_worker_has_died_keeps_its_alert_until_that_is_resolved() {
    play(async |site| {
        site.watch(2, ThresholdScope::Mesh, "deep depth").await;
        site.depths(2, &FULL, 1).await;
        site.depths(2, &[("sms", 1)], 3).await;
        site.restart(&[2]).await;
        site.depths(2, &[("sms", 1)], 10).await;
        assert_eq!(site.duty(DEEP), CALLED);

        let alerts = site.fleet.node(1).alerts();
        alerts.acknowledge(DEEP, "ann", None, Some("it is removed")).unwrap();
        site.depths(2, &[("sms", 1)], 1).await;
        assert_eq!(site.duty(DEEP), CLOSED);
        site.depths(2, &[("sms", 500)], 1).await;
        assert!(site.alert(DEEP).title.contains("is 500 (queue=sms),"));
        site.depths(2, &[("sms", 1)], 3).await;
        assert_eq!(site.duty(DEEP), (2, false));
    });
}

#[test]
fn a_value_through_another_node_counts_and_a_deleted_threshold_ends_its_alert() {
    play(async |site| {
        site.watch(2, ThresholdScope::Node, "deep depth").await;
        site.depths(4, &EMPTY, 1).await;
        site.depths(2, &FULL, 1).await;
        site.depths(4, &FULL, 2).await;
        assert_eq!(site.duty(DEEP), CALLED);
        site.depths(4, &EMPTY, 1).await;
        assert_eq!(site.duty(DEEP), CLOSED);

        site.watch(2, ThresholdScope::Mesh, "deep depth").await;
        site.depths(2, &FULL, 1).await;
        site.kill(&[2]).await;
        assert_eq!(site.duty(DEEP), (2, true));
        site.depths(4, &EMPTY, 1).await;
        site.start(&[2]).await;
        assert_eq!(site.duty(DEEP), (2, false));

        site.depths(4, &FULL, 1).await;
        site.kill(&[4]).await;
        let table = site.fleet.node(1).internals().metric_table();
        table.remove_from_mesh("deep");
        assert_eq!(table.confirm("deep").await.missing, [id(4)]);
        sleep(MINUTE).await;
        assert_eq!(site.alert(DEEP).state, AlertState::Cleared);
        // After the second return of an alert, its incident ends two minutes late.
        sleep(2 * MINUTE).await;
        assert_eq!(site.duty(DEEP), (3, false));
        site.start(&[4]).await;
        assert_eq!(site.fleet.node(4).internals().metric_table().thresholds(), []);
    });
}

#[test]
fn logged_errors_page_until_a_quiet_minute_also_after_a_restart() {
    play(async |site| {
        site.watch(1, ThresholdScope::Mesh, "any bellwether.log_errors").await;
        site.watch(1, ThresholdScope::Mesh, "shop bellwether.log_errors service=shop")
            .await;
        for topic in ["logs:mailer:error", "logs:shop:info"].repeat(101) {
            let line = Draft::new(Topic::new(topic).unwrap(), "line");
            site.fleet.node(2).publish(Instance::Logging, &line).unwrap();
        }
        for _ in 0..7 {
            if site.duty("metric_critical:n2:any") == NEVER {
                sleep(MINUTE / 6).await;
            }
        }
        sleep(MINUTE / 6).await;
        site.kill(&[2]).await;
        assert!(
            site.alert("metric_critical:n2:any")
                .title
                .contains("is 101 (service=mailer)")
        );
        assert_eq!(site.duty("metric_critical:n2:any"), CALLED);
        site.start(&[2]).await;
        sleep(MINUTE).await;
        assert_eq!(
            ["any", "shop"].map(|rule| site.duty(&format!("metric_critical:n2:{rule}"))),
            [CLOSED, NEVER]
        );
    });
}

/// After each step, a threshold has an open incident if and only if one of its queues is full, and has called once for it.
#[test]
fn queues_fill_at_random_while_their_program_moves_and_nodes_restart() {
    play(async |site| {
        site.watch(1, ThresholdScope::Mesh, "deep depth").await;
        site.watch(3, ThresholdScope::Mesh, "mail depth queue=mail").await;
        let (mut rng, mut through, mut expected) = (Rng::new(seed()), 2, [NEVER; 2]);
        let mut depths = BTreeMap::from(FULL);
        for _ in 0..std::env::var("FLEET_HOURS").map_or(12, |hours| 20 * hours.parse::<usize>().unwrap()) {
            site.depths(through, &Vec::from_iter(depths.clone()), 2).await;
            let are_full = [depths.values().any(|depth| *depth > 100), depths["mail"] > 100];
            for ((calls, is_open), is_full) in expected.iter_mut().zip(are_full) {
                (*calls, *is_open) = (*calls + usize::from(is_full && !*is_open), is_full);
            }
            let told = [DEEP, "metric_critical:app:mail:shop"].map(|key| site.duty(key));
            assert_eq!(told, expected, "FLEET_SEED={}: {depths:?} through {through}", seed());
            let step = *rng.pick(&[
                "mail", "mail", "sms", "sms", "move", "move", "pause", "restart", "blackout",
            ]);
            println!("{step}");
            match step {
                "move" => through = *rng.pick(&HOSTS),
                "pause" => sleep(6 * MINUTE).await,
                "restart" => site.restart(&[through]).await,
                "blackout" => site.restart(&HOSTS).await,
                queue => _ = depths.insert(queue, 901 - depths[queue]),
            }
        }
    });
}
