//! Stories about services that do not run on every host: daily jobs, hosts that are shut down, and programs behind a balancer.

use bellwether::alerts::AlertState;
use bellwether_full_stack::clock;
use serde_json::json;
use tokio::time::sleep;

use super::{MINUTE, Stage};
use crate::fleet::hosts::id;
use crate::hours::layout::Layout;

pub(super) fn play(hosts: usize, story: impl AsyncFnOnce(&mut Stage)) {
    play_in(Layout::OneNetwork, hosts, story);
}

pub(super) fn play_in(layout: Layout, hosts: usize, story: impl AsyncFnOnce(&mut Stage)) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build().unwrap();
    runtime.block_on(async { story(&mut Stage::new(layout, hosts).await).await });
}

impl Stage {
    pub(super) fn report_job(&self, host: usize, job: &str) {
        let program = self.fleet.node(host).integration();
        program
            .broadcast_health_update(job, "healthy", json!({"interval_ms": "24h"}))
            .unwrap();
    }

    /// The program `cart` on the host `app` reports every two seconds for two minutes, through these nodes in turn.
    async fn report_through(&mut self, hosts: &[usize], status: &str) {
        let programs = Vec::from_iter(
            hosts
                .iter()
                .map(|host| self.fleet.node(*host).integration().about_node("app")),
        );
        let reporting = async {
            for program in programs.iter().cycle().take(60) {
                program
                    .broadcast_health_update("cart", status, json!({"interval_ms": "2s"}))
                    .unwrap();
                sleep(MINUTE / 30).await;
            }
        };
        tokio::join!(reporting, self.pass_minutes(2));
    }

    pub(super) async fn pass_minutes(&mut self, minutes: u32) {
        for _ in 0..minutes {
            self.pass_minute().await;
        }
    }

    /// The stop of a host has paged once, with these words.
    #[track_caller]
    pub(super) fn expect_page_about(&self, host: &str, words: &str) {
        let (pager, key) = (self.pager.lock(), format!("node_stopped:{host}"));
        let mut pages = pager.requests.iter().map(|request| &request["payload"]);
        let page = pages.find(|page| page["custom_details"]["key"] == key).unwrap();
        assert!(page["summary"].as_str().unwrap().contains(words), "{page}");
        assert_eq!(pager.pages[&key], 1);
    }

    /// These alerts about services are open at every node, and have an incident unless they are warnings, or page with their
    /// stopped hosts. Services have paged `pages` times so far.
    #[track_caller]
    pub(super) fn expect_of_services(&self, keys: &[&str], pages: usize) {
        let is_of_service = |key: &String| key.starts_with("service_");
        for host in self.fleet.running() {
            let alerts = self.fleet.node(host).alerts().all().into_iter();
            let ongoing = alerts
                .filter(|alert| alert.state != AlertState::Cleared)
                .map(|alert| alert.key);
            assert_eq!(Vec::from_iter(ongoing.filter(is_of_service)), keys, "at n{host}");
        }
        let pager = self.pager.lock();
        let paging = Vec::from_iter(
            keys.iter()
                .copied()
                .filter(|key| key.starts_with("service_health_failure")),
        );
        let is_own = |key: &String| is_of_service(key) && !key.starts_with("service_stopped");
        assert_eq!(Vec::from_iter(pager.open().into_iter().filter(is_own)), paging);
        let counts = pager.pages.iter().filter(|(key, _)| is_of_service(key));
        assert_eq!(counts.map(|(_, count)| count).sum::<usize>(), pages);
    }
}

#[test]
fn a_daily_job_is_missed_although_its_host_restarts_each_day() {
    play(3, async |stage| {
        stage.report_job(1, "backup");
        for day in 1..=3 {
            stage.report_job(1, "billing");
            stage.pass_minutes(1).await;
            stage.expect_of_services(&[], 0);
            match day {
                2 => stage.stop(&[1, 2, 3]).await,
                _ => stage.kill(&[1, 2, 3]).await,
            }
            // All hosts have this clock.
            clock::set(1, 24 * 3_600_000);
            stage.start(&[1, 2, 3]).await;
            stage.pass_minutes(7).await;
        }
        stage.expect_of_services(&["service_health_failure:backup"], 1);
        stage.report_job(1, "backup");
        stage.pass_minutes(1).await;
        stage.expect_of_services(&[], 1);
    });
}

#[test]
fn a_service_pages_ten_minutes_after_its_last_host_was_shut_down() {
    play(5, async |stage| {
        for host in [4, 5] {
            stage.report_job(host, "mail");
        }
        stage.stop(&[5]).await;
        stage.pass_minutes(11).await;
        stage.stop(&[4]).await;
        stage.pass_minutes(9).await;
        stage.expect_of_services(&[], 0);
        stage.pass_minutes(2).await;
        stage.expect_of_services(&["service_stopped:mail"], 0);
        stage.expect_page_about("n4", "It also concerns mail");

        stage.stop(&[1, 2, 3]).await;
        stage.start(&[1, 2, 3]).await;
        for (host, left, open) in [
            (
                4,
                &["service_stopped:mail"][..],
                &["node_stopped:n5", "service_stopped:mail"][..],
            ),
            (5, &[], &[]),
        ] {
            stage.pass_minutes(1).await;
            stage.fleet.node(2).forget(&id(host)).await.unwrap();
            stage.pass_minutes(1).await;
            stage.expect_of_services(left, 0);
            stage.expect_incidents(open, 2);
        }
    });
}

#[test]
fn planned_work_pages_only_when_it_is_overdue_and_a_retirement_never() {
    play(5, async |stage| {
        stage.report_job(4, "mail");
        stage.report_job(5, "fax");
        stage.pass_minutes(1).await;
        stage.fleet.node(5).retire().await.unwrap();
        stage.fleet.node(4).announce_stop(14 * MINUTE).await;
        stage.stop(&[4, 5]).await;
        stage.pass_minutes(13).await;
        stage.expect_of_services(&[], 0);
        stage.pass_minutes(2).await;
        stage.expect_of_services(&["service_stopped:mail"], 0);
        stage.expect_page_about("n4", "It also concerns mail");
        assert!(!stage.pager.lock().pages.contains_key("node_stopped:n5"));
        stage.fleet.node(2).services().forget("mail", None).await;
        stage.pass_minutes(1).await;
        stage.expect_of_services(&[], 0);
    });
}

#[test]
fn a_program_behind_a_balancer_is_one_service() {
    const ALL: &[usize] = &[1, 2, 3, 4, 5];
    const FAILURE: &[&str] = &["service_health_failure:cart"];
    play(5, async |stage| {
        for (hosts, status, keys, pages) in [
            (ALL, "healthy", &[][..], 0),
            (&[2], "healthy", &[], 0),
            (ALL, "degraded", &["service_degraded:cart"], 0),
            (ALL, "down", FAILURE, 1),
            (&[3], "down", FAILURE, 1),
            (ALL, "healthy", &[], 1),
        ] {
            println!("{status} through {hosts:?}");
            stage.report_through(hosts, status).await;
            stage.expect_of_services(keys, pages);
            let list = stage.fleet.node(1).services().list(&["cart".to_owned()]).await;
            assert_eq!(
                list.services[0].counts.to_string(),
                format!("1 {}", status.replace("down", "unhealthy"))
            );
        }
        stage.pass_minutes(1).await;
        stage.expect_of_services(FAILURE, 2);
        let program = stage.fleet.node(1).integration().about_node("app");
        program.broadcast_system_lifecycle("stopped", "cart", "1").unwrap();
        stage.pass_minutes(1).await;
        stage.expect_of_services(&[], 2);
    });
}

#[test]
fn a_failure_that_becomes_a_degradation_has_its_warning_before_it_ends() {
    play(1, async |stage| {
        let program = stage.fleet.node(1).integration();
        for (status, time) in [("unhealthy", MINUTE), ("degraded", MINUTE / 3)] {
            program.broadcast_health_update("cart", status, json!({})).unwrap();
            sleep(time).await;
        }
        stage.expect_of_services(&["service_degraded:cart"], 1);
    });
}
