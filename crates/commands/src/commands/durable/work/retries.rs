//! When a job that has failed is handed out again.

use std::time::Duration;

use bellwether::work::{GroupName, GroupSettings};
use bellwether_client::{Client, Path};
use serde::Deserialize;
use tokio::sync::OnceCell;

/// Pauses after the first, second, … failure of a command, in a work group without delays of its own. The last one repeats.
/// With the default of five deliveries, a job outlasts a restart of the service that its command needs.
const DEFAULT_DELAYS_MS: [u64; 4] = [1_000, 5_000, 30_000, 120_000];

/// Knows the settings of a work group for retries, from the first failure on.
#[derive(Debug)]
pub(super) struct Retries {
    client: Client,
    group: GroupName,
    settings: OnceCell<RetrySettings>,
}

/// The part of a work group's settings that decides about retries.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct RetrySettings {
    /// 0: no limit.
    max_deliveries: u32,
    retry_delays_ms: Vec<u64>,
}

impl Retries {
    pub(super) fn new(client: Client, group: GroupName) -> Self {
        let settings = OnceCell::new();
        Self {
            client,
            group,
            settings,
        }
    }

    /// A client that may not read the settings assumes no delays and no limit.
    pub(super) async fn settings(&self) -> RetrySettings {
        let path = Path::new("/v1/groups").segment(self.group.as_str());
        let asked = self.settings.get_or_try_init(|| self.client.get(path.as_str())).await;
        asked.cloned().unwrap_or_default()
    }
}

impl RetrySettings {
    /// The pause after a command has failed in this delivery.
    pub(super) fn delay_after_failure(&self, delivery: u32) -> Duration {
        let of_group = delay_after(&self.retry_delays_ms, delivery);
        of_group
            .or(delay_after(&DEFAULT_DELAYS_MS, delivery))
            .unwrap_or_default()
    }

    /// When a job returns whose worker has `asked` for a pause after this delivery. `None` if it becomes a dead letter.
    pub(super) fn returns_after(&self, delivery: u32, asked: Duration) -> Option<Duration> {
        let is_last = self.max_deliveries > 0 && delivery >= self.max_deliveries;
        let of_group = delay_after(&self.retry_delays_ms, delivery).unwrap_or_default();
        (!is_last).then_some(asked.max(of_group))
    }
}

fn delay_after(delays_ms: &[u64], delivery: u32) -> Option<Duration> {
    GroupSettings::after_deliveries(delays_ms, delivery).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_unless_the_work_group_has_its_own() {
        let delays = |settings: &str| {
            let settings: RetrySettings = serde_json::from_str(settings).unwrap();
            [1, 2, 3, 4, 5].map(|delivery| {
                let delay = settings.returns_after(delivery, settings.delay_after_failure(delivery));
                delay.map(|delay| delay.as_secs())
            })
        };
        assert_eq!(delays("{}"), [1, 5, 30, 120, 120].map(Some));
        assert_eq!(delays(r#"{"max_deliveries":3}"#), [Some(1), Some(5), None, None, None]);
        assert_eq!(delays(r#"{"retry_delays_ms":[0,2000]}"#), [0, 2, 2, 2, 2].map(Some));
    }
}
