//! Compares the clock of this node with the clocks of others. The mesh does not depend on clocks, but people compare
//! the times in messages, and tokens and certificates are valid by them. Resume tokens allow for the differences.

use std::future::ready;
use std::time::Duration;

use bellwether_mesh::{CLOCK, MemberState, Raw};
use bellwether_message::{NodeId, Severity, Timestamp};
use bellwether_problems::limits::{CLOCK_ERROR_MS, CLOCK_WARNING_MS};
use bellwether_problems::{Kind, Problem};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::reporters::ReportersPart;

/// Interval between two comparisons.
const PERIOD: Duration = Duration::from_secs(30);
/// Maximum number of other nodes that are asked. Further nodes are not.
const MAX_ASKED: usize = 8;

/// How far a clock is ahead of this node's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Offset {
    ahead_ms: i64,
    /// Uncertainty of `ahead_ms`, in both directions.
    error_ms: u64,
}

impl Offset {
    /// The part of `ahead_ms` that is beyond its uncertainty.
    fn certain_ms(self) -> i64 {
        match self.ahead_ms {
            ..0 => self.ahead_ms.saturating_add_unsigned(self.error_ms).min(0),
            _ => self.ahead_ms.saturating_sub_unsigned(self.error_ms).max(0),
        }
    }
}

/// Answers other nodes, and asks them in turn.
pub(super) async fn run(node: ReportersPart) {
    let Some(mesh) = node.mesh() else {
        return std::future::pending().await;
    };
    let broker = node.broker().clone();
    mesh.answer(&CLOCK, move |_| {
        let now = broker.timestamp().as_millis();
        ready(Some(Raw(now.to_le_bytes().to_vec())))
    });
    mesh.joined().await;
    let mut ticks = node.interval(PERIOD);
    let mut was_off = false;
    let (mut members, mut has_compared) = (mesh.watch_members(), false);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            // The first node of a mesh compares as soon as there is a second.
            Ok(()) = members.changed(), if !has_compared => {}
        }
        let offsets = ask_others(&node).await;
        let (now, certain) = (node.now().as_millis(), || {
            offsets.iter().map(|offset| offset.certain_ms())
        });
        let shows = |ahead_ms| Timestamp::from_millis(now.saturating_add(ahead_ms));
        if let Some((earliest, latest)) = certain().min().zip(certain().max()) {
            mesh.on_clocks_compared(shows(earliest), shows(latest));
            has_compared = true;
        }
        let ahead = ahead_of_most(offsets);
        *node.standing.clock_ahead_ms.lock() = ahead.map(|ahead| ahead.ahead_ms);
        let Some(offset @ Offset { ahead_ms, .. }) = ahead else {
            node.keeper().release(Kind::ClockDrift, node.id().as_str());
            continue;
        };
        let off_by = offset.certain_ms().unsigned_abs();
        let is_off = off_by > CLOCK_WARNING_MS;
        // A single measurement may be wrong, such as after a host was suspended.
        if std::mem::replace(&mut was_off, is_off) == is_off {
            let id = node.id();
            let direction = if ahead_ms < 0 { "behind" } else { "ahead of" };
            let seconds = ahead_ms.unsigned_abs() as f64 / 1e3;
            let problem =
                |words| Problem::new(Kind::ClockDrift, id, words).context(json!({"node": id, "ahead_ms": ahead_ms}));
            let drift = problem(format!(
                "the clock of {id} is {seconds:.1} s {direction} those of most nodes"
            ));
            match is_off {
                true if off_by > CLOCK_ERROR_MS => node.keeper().hold(drift.severity(Severity::Error)),
                true => node.keeper().hold(drift),
                false => node.keeper().end(problem(format!("the clock of {id} is right again"))),
            }
        }
    }
}

/// Asks some other nodes for their time.
async fn ask_others(node: &ReportersPart) -> Vec<Offset> {
    let others = node.zone_members().into_iter().filter(|member| {
        let is_other = member.state != MemberState::Own && member.state != MemberState::Down;
        is_other && member.outbound
    });
    let mut asked = JoinSet::new();
    for member in others.take(MAX_ASKED) {
        asked.spawn(ask(node.clone(), member.node));
    }
    asked.join_all().await.into_iter().flatten().collect()
}

async fn ask(node: ReportersPart, other: NodeId) -> Option<Offset> {
    let (sent_at, sent) = (Instant::now(), node.now().as_millis());
    let Raw(answer) = node.mesh()?.ask(&CLOCK, &other, &Raw::default()).await.ok()?;
    let theirs = i64::from_le_bytes(answer.try_into().ok()?);
    // Half of the round trip is the best estimate of the time that the question took, and also its error. Times are
    // whole milliseconds.
    let error_ms = sent_at.elapsed().as_millis() as u64 / 2 + 1;
    let ahead_ms = theirs.saturating_sub(sent).saturating_sub_unsigned(error_ms);
    Some(Offset { ahead_ms, error_ms })
}

/// How far this node's clock is ahead of most: of the median of all, itself included. `None` if no other is known.
fn ahead_of_most(mut all: Vec<Offset>) -> Option<Offset> {
    if all.is_empty() {
        return None;
    }
    all.push(Offset::default());
    all.sort_unstable();
    let median = all.get(all.len() / 2)?;
    Some(Offset {
        ahead_ms: median.ahead_ms.saturating_neg(),
        ..*median
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_compared_with_the_median() {
        let ahead = |others: &[i64]| {
            let offset = |ahead_ms: &i64| Offset {
                ahead_ms: *ahead_ms,
                error_ms: 2,
            };
            ahead_of_most(others.iter().map(offset).collect()).map(|offset| offset.ahead_ms)
        };
        assert_eq!(ahead(&[]), None);
        assert_eq!(ahead(&[5_000, 3]), Some(-3), "the other clock is wrong");
        assert_eq!(ahead(&[5_000, 5_003]), Some(-5_000), "this clock is behind");
        assert_eq!(ahead(&[-5_000, -5_003]), Some(5_000));
        // Of two clocks, one is blamed, not both.
        assert_eq!([ahead(&[5_000]), ahead(&[-5_000])], [Some(-5_000), Some(0)]);
        assert_eq!(ahead(&[i64::MIN, i64::MIN]), Some(i64::MAX));
    }
}
