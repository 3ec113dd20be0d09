//! Checks that the clocks of the hosts agree. Pure.

use std::collections::BTreeMap;

use bellwether_client::Snapshot;
use bellwether_message::{NodeId, Timestamp};
use bellwether_problems::limits::{CLOCK_ERROR_MS, CLOCK_WARNING_MS};

use super::finding::{Finding, Verdict};

const CHECK: &str = "clocks";

/// How far a clock is ahead of this host's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Offset {
    ahead_ms: i64,
    /// Uncertainty of `ahead_ms`, in both directions.
    error_ms: u64,
}

/// The clocks of the nodes, compared with this host's.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    /// For each node, the largest difference between the time in a snapshot and its arrival here. The least delayed
    /// snapshot has it.
    ahead_ms: BTreeMap<NodeId, i64>,
}

impl Clocks {
    /// Records a snapshot that arrived at `now`.
    pub(super) fn record(&mut self, snapshot: &Snapshot, now: Timestamp) {
        let ahead = snapshot.at.as_millis().saturating_sub(now.as_millis());
        let most = self.ahead_ms.entry(snapshot.node.clone()).or_insert(ahead);
        *most = ahead.max(*most);
    }

    /// Evaluates the clocks. A snapshot travels from its node to the queried one and from there to this host, which
    /// takes between zero and the sum of both round trips. Half of that sum is the best estimate, and also its error.
    pub(super) fn evaluate(&self, to_queried_us: u64, to_peer_us: impl Fn(&NodeId) -> u64) -> Finding {
        let offsets = self.ahead_ms.iter().map(|(node, ahead)| {
            // Times are whole milliseconds.
            let error_ms = to_queried_us.saturating_add(to_peer_us(node)).div_ceil(2_000) + 1;
            let offset = Offset {
                ahead_ms: ahead.saturating_add_unsigned(error_ms),
                error_ms,
            };
            (node, offset)
        });
        evaluate(&offsets.collect::<Vec<_>>())
    }
}

fn evaluate(offsets: &[(&NodeId, Offset)]) -> Finding {
    let mut sorted: Vec<i64> = offsets.iter().map(|(_, offset)| offset.ahead_ms).collect();
    sorted.sort_unstable();
    let Some(middle) = sorted.get(sorted.len() / 2).copied() else {
        return Finding::unknown(CHECK, "no node has reported its time");
    };
    let described = offsets.iter().map(|(node, offset)| {
        let sign = if offset.ahead_ms < 0 { '-' } else { '+' };
        let ahead = offset.ahead_ms.unsigned_abs();
        let (seconds, ms) = (ahead / 1_000, ahead % 1_000);
        format!("{node} {sign}{seconds}.{ms:03} s (±{} ms)", offset.error_ms)
    });
    let found = format!(
        "against the clock of this host: {}",
        described.collect::<Vec<_>>().join(", ")
    );
    // The least that a clock is off by: this host's compared with the median of the nodes, and each node's compared
    // with that.
    let least_error = offsets.iter().map(|(_, offset)| offset.error_ms).min();
    let this_host = ("this host".to_owned(), middle, least_error.unwrap_or(0));
    let others = offsets.iter().map(|(node, offset)| {
        let ahead_ms = offset.ahead_ms.saturating_sub(middle);
        (format!("the host of {node}"), ahead_ms, offset.error_ms)
    });
    let off_by =
        |(name, ahead_ms, error_ms): (String, i64, u64)| (name, ahead_ms.unsigned_abs().saturating_sub(error_ms));
    let all = std::iter::once(this_host).chain(others).map(off_by);
    let (wrong, off_by): (Vec<String>, Vec<u64>) = all.filter(|(_, ms)| *ms > CLOCK_WARNING_MS).unzip();
    let verdict = match off_by.iter().max() {
        None => return Finding::ok(CHECK, found),
        Some(..=CLOCK_ERROR_MS) => Verdict::Warning,
        Some(_) => Verdict::Critical,
    };
    Finding::new(CHECK, verdict, found)
        .why(
            "times in messages, and the validity of tokens and certificates, depend on the clocks of the hosts; the \
             delivery of messages does not",
        )
        .advice(format!(
            "synchronize the clock by a service (chrony, systemd-timesyncd: `timedatectl`) on {}",
            wrong.join(", ")
        ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluated(offsets: &[(&str, i64, u64)]) -> Finding {
        let nodes: Vec<_> = offsets.iter().map(|(node, ..)| NodeId::new(node).unwrap()).collect();
        let offsets = offsets.iter().zip(&nodes).map(|((_, ahead_ms, error_ms), node)| {
            let offset = Offset {
                ahead_ms: *ahead_ms,
                error_ms: *error_ms,
            };
            (node, offset)
        });
        evaluate(&offsets.collect::<Vec<_>>())
    }

    #[test]
    fn a_host_whose_clock_differs_from_the_median_is_named() {
        let good = evaluated(&[("a", 3, 2), ("b", -400, 2)]);
        assert_eq!(good.verdict, Verdict::Ok);
        assert_eq!(
            good.found,
            "against the clock of this host: a +0.003 s (±2 ms), b -0.400 s (±2 ms)"
        );
        for (clocks, verdict, wrong) in [
            ([0, 5_000, 2], Verdict::Warning, "on the host of b"),
            ([0, -70_000, 2], Verdict::Critical, "on the host of b"),
            ([9_000, 9_100, 9_050], Verdict::Warning, "on this host"),
        ] {
            let [a, b, c] = clocks;
            let finding = evaluated(&[("a", a, 1), ("b", b, 1), ("c", c, 1)]);
            assert_eq!(finding.verdict, verdict, "{finding:?}");
            assert!(finding.advice.as_ref().unwrap().ends_with(wrong), "{finding:?}");
        }
        assert_eq!(evaluated(&[]).verdict, Verdict::Unknown);
    }

    #[test]
    fn an_offset_that_the_network_delay_explains_is_accepted() {
        assert_eq!(evaluated(&[("a", 1_400, 500)]).verdict, Verdict::Ok);
        assert_eq!(
            evaluated(&[("a", i64::MIN, 5), ("b", i64::MAX, 5)]).verdict,
            Verdict::Critical
        );
    }

    #[test]
    fn the_least_delayed_snapshot_counts_and_half_the_round_trip_is_the_error() {
        let snapshot = |at: i64| -> Snapshot {
            let json = serde_json::json!({"node": "b", "epoch": 1, "at": Timestamp::from_millis(at), "uptime_ms": 1});
            serde_json::from_value(json).unwrap()
        };
        let mut clocks = Clocks::default();
        clocks.record(&snapshot(10_000), Timestamp::from_millis(10_300));
        clocks.record(&snapshot(11_000), Timestamp::from_millis(11_004));
        clocks.record(&snapshot(12_000), Timestamp::from_millis(12_100));
        let finding = clocks.evaluate(2_000, |_| 4_000);
        assert_eq!(finding.found, "against the clock of this host: b +0.000 s (±4 ms)");
    }
}
