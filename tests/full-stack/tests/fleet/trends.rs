//! Trends: the courses of series over days, also of hosts that have died or lost their disk.

use std::time::Duration;

use bellwether::trends::{SeriesFilter, Steps};
use bellwether_full_stack::clock;
use bellwether_store::recorded_disk::RecordedDisk;
use serde_json::json;
use tokio::time::sleep;

use crate::fleet::{Fleet, HEALED_WITHIN, id};

const DAY_MS: i64 = 86_400_000;

impl Fleet {
    fn report_depth(&self, host: usize, values: &[i32]) {
        for value in values {
            let _ = self
                .node(host)
                .integration()
                .broadcast_metrics("shop", json!({"depth": value}));
        }
    }

    /// The steps of the week that have values, and the missing nodes.
    async fn depths(&self, host: usize) -> String {
        let (trends, names) = (self.node(host).internals().trends(), vec!["depth".to_owned()]);
        let steps = Steps::covering(
            trends.now().before(Duration::from_hours(7 * 24)),
            None,
            2_100,
            trends.now(),
        );
        let list = trends
            .list(
                SeriesFilter {
                    names,
                    ..SeriesFilter::default()
                },
                Vec::new(),
                steps,
            )
            .await;
        let mut words = Vec::new();
        for series in &list.series {
            let step = |nth: usize| {
                Some(format!(
                    "{}/{}/{}",
                    series.min[nth]?, series.mean[nth]?, series.max[nth]?
                ))
            };
            words.extend((0..series.mean.len()).filter_map(step));
        }
        words.extend(list.missing.iter().map(|node| format!("lacks:{node}")));
        words.join(" ")
    }

    fn trend_files(&self, host: usize) -> Vec<String> {
        let names = self.hosts[&host].disk.files().into_keys();
        names.filter(|name| name.contains("/history/metrics/n3/")).collect()
    }

    /// Only the wall clocks pass the time. A question makes n3 look at its clock.
    async fn skip_time(&self, ms: i64) {
        self.depths(3).await;
        clock::set(1, ms);
        self.depths(3).await;
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_week_of_a_dead_host_is_read_in_any_zone_after_restarts_and_once_it_is_forgotten() {
    let mut fleet = Fleet::with_history(&["far", "near", "near"]).await;
    fleet.report_depth(3, &[1, 3]);
    fleet.skip_time(6 * DAY_MS + 240_000).await;
    fleet.report_depth(3, &[9]);
    // The period ends without any question.
    sleep(Duration::from_secs(65)).await;
    fleet.lose_power(&[3]).await;
    // Other zones remember a loss by its notice, which is written after ten seconds.
    sleep(3 * HEALED_WITHIN).await;
    fleet.restart(&[1, 2]).await;
    for host in [1, 2] {
        assert_eq!(fleet.depths(host).await, "1/2/3 9/9/9 lacks:n3");
    }
    fleet.node(2).forget(&id(3)).await.unwrap();
    sleep(HEALED_WITHIN).await;
    assert_eq!(fleet.depths(1).await, "1/2/3 9/9/9");
}

/// The two values of the first period are in different epochs, so the mean shows if either counts twice.
#[tokio::test(start_paused = true)]
async fn a_value_counts_once_whether_it_is_in_memory_on_disk_or_at_two_holders() {
    let mut fleet = Fleet::with_history(&[""; 3]).await;
    fleet.report_depth(3, &[0]);
    fleet.restart(&[3]).await;
    fleet.report_depth(3, &[8]);
    // Until the period has left the last hour.
    for _ in 0..15 {
        assert_eq!(fleet.depths(1).await, "0/4/8");
        fleet.skip_time(300_000).await;
    }
    for holder in [1, 2] {
        fleet.stop(holder).await;
        sleep(2 * HEALED_WITHIN).await;
        fleet.start(holder).await;
        sleep(HEALED_WITHIN).await;
    }
    assert!(!fleet.trend_files(1).is_empty() && !fleet.trend_files(2).is_empty());
    fleet.lose_power(&[3]).await;
    assert_eq!(fleet.depths(1).await, "0/4/8 lacks:n3");
}

#[tokio::test(start_paused = true)]
async fn the_copy_stands_in_for_a_damaged_or_lost_disk() {
    let mut fleet = Fleet::with_history(&[""; 3]).await;
    for value in [1, 2, 3] {
        fleet.report_depth(3, &[value]);
        fleet.skip_time(300_000).await;
    }
    fleet.restart(&[3]).await;
    let (file, disk) = (fleet.trend_files(3).remove(0), fleet.host(3).disk.clone());
    let second = 2_f64.to_le_bytes().repeat(3);
    disk.flip(
        &file,
        disk.files()[&file]
            .windows(second.len())
            .position(|bytes| bytes == second)
            .unwrap(),
    );
    assert_eq!(fleet.depths(3).await, "1/1/1 2/2/2 3/3/3");
    fleet.stop(3).await;
    fleet.host(3).disk = RecordedDisk::default();
    fleet.start(3).await;
    sleep(HEALED_WITHIN).await;
    assert_eq!(fleet.depths(3).await, "1/1/1 2/2/2 3/3/3");
}
