//! Stories about the upkeep of hosts: their disks fill up, and they are repaired, set up anew, or ended by an autoscaling group.

use bellwether::alerts::{NewSilence, Selector};
use bellwether::streams::{StreamName, StreamSettings};
use bellwether::{Draft, Instance, Pattern, PublishError, Topic};
use bellwether_full_stack::workloads::Copies;
use bellwether_outside::rules::received::ReceivedAlert;
use serde_json::{Value, json};

use super::services::play;
use super::{EPHEMERAL, MINUTE, Stage};
use crate::fleet::hosts::id;

const CART_FAILS: &[&str] = &["service_health_failure:cart"];
const SPOT: [usize; 3] = [EPHEMERAL, EPHEMERAL + 1, EPHEMERAL + 2];

impl Stage {
    /// The program `cart` reports on these hosts, and a minute passes.
    async fn report_cart(&mut self, hosts: &[usize], status: &str, details: Value) {
        for host in hosts {
            let program = self.fleet.node(*host).integration();
            program
                .broadcast_health_update("cart", status, details.clone())
                .unwrap();
        }
        self.pass_minute().await;
    }

    /// Every node lists the hosts of `cart` like this, for example as `2 healthy`.
    async fn expect_cart(&self, counts: &str) {
        for host in self.fleet.running() {
            let list = self.fleet.node(host).services().list(&["cart".to_owned()]).await;
            let listed = String::from_iter(list.services.iter().map(|service| service.counts.to_string()));
            assert_eq!(listed, counts, "at n{host}");
        }
    }

    /// Prometheus reports an alert to a host. Returns whether the host has accepted it.
    fn fire(&self, host: usize, alert: Value) -> bool {
        let (alerts, _) = ReceivedAlert::read(json!([alert]).to_string().as_bytes()).unwrap();
        self.endpoints[&host].0.receive_alerts(&alerts).is_ok()
    }

    /// Of the keys with this beginning: the open incidents, and the pages so far.
    fn calls_about(&self, prefix: &str) -> (usize, usize) {
        let pager = self.pager.lock();
        let pages = pager.pages.iter().filter(|(key, _)| key.starts_with(prefix));
        (
            pager.open().iter().filter(|key| key.starts_with(prefix)).count(),
            pages.map(|(_, count)| count).sum(),
        )
    }

    fn wipe(&mut self, host: usize) {
        self.fleet.host(host).disk = Default::default();
        std::fs::remove_dir_all(self.fleet.folder.path().join(host.to_string())).unwrap();
    }
}

fn critical(payload: &str) -> Draft {
    Draft::new(Topic::new("system_alerts:critical").unwrap(), "critical_alert").json(payload.to_owned())
}

#[test]
fn alerts_that_a_full_disk_refuses_page_once_and_end() {
    play(3, async |stage| {
        stage.stop(&[1, 2, 3]).await;
        stage
            .fleet
            .hosts
            .values_mut()
            .for_each(|machine| machine.stores_alerts = true);
        stage.start(&[1, 2, 3]).await;
        stage.pass_minute().await;
        // One of them is the sender.
        for host in 1..=3 {
            let (node, name) = (stage.fleet.node(host).clone(), format!("Outage{host}"));
            stage.fleet.host(host).disk.set_full(true);
            node.publish(Instance::Alerts, &critical(&"x".repeat(500_000))).unwrap();
            stage.pass_minute().await;
            let (firing, key) = (json!({"labels": {"alertname": name}}), format!("prometheus:{name}"));
            for _attempt in 0..2 {
                let refused = node.publish(Instance::Alerts, &critical(&format!("{name} alone")));
                assert!(matches!(refused, Err(PublishError::Storage(_))), "{refused:?}");
                let in_run = format!("{name} in a run");
                let (_, refused) = node.internals().publish_many(
                    bellwether::publishing::Publisher::Answered,
                    Instance::Alerts,
                    &mut critical(""),
                    [in_run.as_bytes()].into_iter(),
                    &mut Default::default(),
                );
                assert!(refused.is_err());
                assert!(
                    node.integration()
                        .broadcast_alert(&name, "error", "m", json!({}))
                        .is_err()
                );
                assert!(!stage.fire(host, firing.clone()));
                stage.pass_minute().await;
                assert_eq!([stage.calls_about(&name), stage.calls_about(&key)], [(3, 3), (1, 1)]);
            }
            stage.fire(
                host,
                json!({"labels": firing["labels"], "endsAt": node.internals().timestamp()}),
            );
            stage.pass_minute().await;
            assert_eq!(stage.calls_about(&key), (0, 1));
            stage.fleet.host(host).disk.set_full(false);
        }
    });
}

#[test]
fn a_critical_alert_with_a_quotation_mark_in_its_message_pages() {
    play(3, async |stage| {
        let broken = r#"{"message":"database "shop" does not exist"}"#;
        stage
            .fleet
            .node(2)
            .publish(Instance::Alerts, &critical(broken))
            .unwrap();
        stage.pass_minute().await;
        assert_eq!(stage.calls_about(broken), (1, 1));
    });
}

#[test]
fn what_follows_from_the_stop_of_a_silenced_host_pages_only_after_the_silence() {
    play(3, async |stage| {
        for (name, home, copies) in [("letters", 1, 2), ("notes", 3, 0)] {
            let settings = StreamSettings::new(Instance::Events, [Pattern::new(name).unwrap()]);
            let name = StreamName::new(name).unwrap();
            Copies::Chosen(copies)
                .create(stage.fleet.node(home), &name, settings)
                .await
                .unwrap();
        }
        stage.pass_minute().await;
        let (silences, host) = (stage.fleet.node(1).alerts().silences(), Selector::default().host("n3"));
        for (select, minutes) in [
            (host.clone().service("db"), 60),
            (host.clone().key("node_stopped"), 60),
            (host, 13),
        ] {
            silences
                .add(NewSilence::new(select, minutes * MINUTE, "new disk"), "ann")
                .await
                .unwrap();
        }
        stage.stop(&[3]).await;
        stage.pass_minutes(11).await;
        for host in [2, 3] {
            let address = bellwether_full_stack::net::address_of(host);
            assert!(stage.fire(
                1,
                json!({"labels": {"alertname": format!("Down{host}"), "instance": address}})
            ));
        }
        stage.pass_minute().await;
        assert_eq!(
            [stage.calls_about(""), stage.calls_about("prometheus:Down2")],
            [(1, 1); 2]
        );
        stage.pass_minutes(3).await;
        for key in ["stream_copies_missing:letters", "stream_away:notes", "prometheus:Down3"] {
            assert_eq!(stage.calls_about(key), (1, 1), "{key}");
        }
    });
}

#[test]
fn a_failing_service_outlasts_its_ephemeral_hosts_until_it_works_on_another() {
    play(3, async |stage| {
        let [first, second, third] = SPOT;
        stage.add(first).await;
        stage.add(second).await;
        stage.report_cart(&[first, second], "unhealthy", json!({})).await;
        for host in [first, second] {
            stage.stop(&[host]).await;
            stage.pass_minute().await;
            stage.expect_cart("1 unhealthy").await;
        }
        stage.stop(&[1, 2, 3]).await;
        stage.start(&[1, 2, 3]).await;
        stage.pass_minutes(12).await;
        stage.expect_of_services(CART_FAILS, 1);
        stage.add(third).await;
        for (status, keys) in [("unhealthy", CART_FAILS), ("healthy", &[])] {
            stage.report_cart(&[third], status, json!({})).await;
            stage.expect_of_services(keys, 1);
        }
        stage.stop(&[third]).await;
        stage.pass_minute().await;
        stage.expect_cart("").await;
    });
}

#[test]
fn the_failure_on_a_lost_ephemeral_host_ends_with_a_healthy_host_or_when_it_is_forgotten() {
    play(3, async |stage| {
        let [first, second, _] = SPOT;
        stage.add(first).await;
        stage.add(second).await;
        stage.report_cart(&[second], "healthy", json!({})).await;
        for (host, keys, pages, counts) in [(first, &[][..], 1, "1 healthy"), (second, CART_FAILS, 2, "1 unhealthy")] {
            stage.report_cart(&[host], "unhealthy", json!({})).await;
            stage.kill(&[host]).await;
            stage.pass_minutes(7).await;
            stage.expect_of_services(keys, pages);
            stage.expect_cart(counts).await;
        }
        let done = stage.fleet.node(2).services().forget("cart", None).await;
        assert_eq!(Vec::from_iter(done.forgotten), [id(second).as_str()]);
        stage.pass_minute().await;
        stage.expect_of_services(&[], 2);
        stage.expect_cart("").await;
    });
}

#[test]
fn a_host_that_is_set_up_anew_is_expected_to_have_its_services_unless_it_was_forgotten() {
    play(3, async |stage| {
        stage.report_cart(&[3], "healthy", json!({"interval_ms": "2m"})).await;
        // The new node stores a service, and restarts, before it meets the nodes that have its card.
        stage.stop(&[3]).await;
        stage.stop(&[1, 2]).await;
        stage.wipe(3);
        stage.start(&[3]).await;
        stage.pass_minute().await;
        stage.stop(&[3]).await;
        stage.start(&[1, 2, 3]).await;
        stage.pass_minute().await;
        stage.expect_cart("1 unknown").await;
        stage.expect_of_services(&[], 0);
        stage.pass_minutes(6).await;
        stage.expect_of_services(CART_FAILS, 1);
        for (is_forgotten, keys, counts) in [(false, CART_FAILS, "1 unknown"), (true, &[], "")] {
            stage.kill(&[3]).await;
            stage.wipe(3);
            stage.pass_minute().await;
            if is_forgotten {
                stage.fleet.node(1).forget(&id(3)).await.unwrap();
                stage.pass_minute().await;
            }
            stage.start(&[3]).await;
            stage.pass_minute().await;
            stage.expect_of_services(keys, 1);
            stage.expect_cart(counts).await;
        }
    });
}

#[test]
fn a_service_stays_listed_when_its_host_dies_with_both_nodes_that_have_its_card() {
    for has_restarted in [false, true] {
        play(5, async move |stage| {
            // A stop leaves a card without `cart` at all other nodes.
            if has_restarted {
                stage.pass_minute().await;
                stage.stop(&[5]).await;
                stage.start(&[5]).await;
                stage.pass_minute().await;
            }
            stage.report_cart(&[5], "healthy", json!({})).await;
            let ranked = stage.fleet.node(5).internals().mesh().unwrap().ranked_for("n5");
            let others = Vec::from_iter(ranked.iter().map(crate::fleet::hosts::number).filter(|host| *host != 5));
            stage.kill(&[5, others[0], others[1]]).await;
            stage.pass_minute().await;
            stage.expect_cart("1 unknown").await;
            let done = stage.fleet.node(others[2]).services().forget("cart", None).await;
            assert_eq!(Vec::from_iter(done.forgotten), ["n5"]);
            stage.pass_minute().await;
            stage.expect_cart("").await;
        });
    }
}
