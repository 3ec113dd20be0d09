//! Stories about whole zones, and about guests that lose all their carriers.

use bellwether::alerts::{NewSilence, Selector};

use super::services::play_in;
use super::{MINUTE, Stage};
use crate::hours::layout::Layout;

impl Stage {
    /// These alerts have an incident, and there have been `pages` so far.
    #[track_caller]
    pub(super) fn expect_incidents(&self, keys: &[&str], pages: usize) {
        let pager = self.pager.lock();
        assert_eq!(Vec::from_iter(pager.open()), keys);
        assert_eq!(pager.pages.values().sum::<usize>(), pages, "{:?}", pager.pages);
    }

    pub(super) async fn silence_host(&self, host: usize) {
        let new = NewSilence::new(Selector::default().host(format!("n{host}")), 60 * MINUTE, "new kernel");
        self.fleet.node(host).alerts().silences().add(new, "ann").await.unwrap();
    }
}

#[test]
fn a_zone_that_is_shut_down_pages_once_for_its_host_and_the_service_that_runs_nowhere_else() {
    play_in(Layout::TwoZones, 2, async |stage| {
        stage.report_job(2, "mail");
        stage.pass_minute().await;
        stage.stop(&[2, 1]).await;
        stage.start(&[1]).await;
        stage.pass_minutes(12).await;
        stage.expect_incidents(&["node_stopped:n2"], 1);
        assert!(stage.fleet.node(1).alerts().is_raised("service_stopped:mail"));
        stage.fleet.node(1).forget_zone(&"even".parse().unwrap()).await.unwrap();
        stage.pass_minute().await;
        stage.expect_incidents(&[], 1);
        assert_eq!(stage.fleet.problem(), None);
    });
}

/// Of two guests, neither is on the smaller side.
#[test]
fn the_stop_of_the_only_carrier_pages_once_unless_it_is_short_or_silenced() {
    for hosts in [3, 4] {
        play_in(Layout::Guests { carriers: 1 }, hosts, async |stage| {
            for (minutes, is_silenced, open, pages) in [
                (0, false, vec![], 0),
                (2, false, vec!["node_stopped:n1"], 1),
                (2, true, vec![], 1),
            ] {
                if is_silenced {
                    stage.silence_host(1).await;
                }
                stage.stop(&[1]).await;
                stage.pass_minutes(minutes).await;
                stage.expect_incidents(&open, pages);
                stage.start(&[1]).await;
                stage.pass_minutes(2).await;
                stage.expect_incidents(&[], pages);
                assert_eq!(stage.fleet.problem(), None);
            }
        });
    }
}

#[test]
fn guests_report_both_dead_carriers_and_not_themselves_also_after_a_restart() {
    play_in(Layout::Guests { carriers: 2 }, 4, async |stage| {
        stage.kill(&[1, 2]).await;
        stage.pass_minute().await;
        stage.expect_incidents(&["node_failure:n1", "node_failure:n2"], 2);
        stage.kill(&[3]).await;
        stage.start(&[3]).await;
        stage.pass_minutes(12).await;
        stage.expect_incidents(&["node_failure:n1", "node_failure:n2"], 2);
        stage.start(&[1, 2]).await;
        stage.pass_minutes(2).await;
        stage.expect_incidents(&[], 2);
    });
}
