//! The alert about the unit that ships the journal. The node asks systemd, since a shipper that is stopped or refused cannot
//! tell the node. Only systemd also knows whether the operator wants the unit to run.

use std::convert::Infallible;
use std::time::Duration;

use bellwether::Node;
use bellwether_problems::{Kind, Problem};
use bellwether_reporting::systemctl::{Properties, is_host_stopping, since_boot};
use bellwether_text::shortened;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::commands::messaging::publish::NOT_SHIPPING;
use crate::settings::{SHIPPER_UNIT, is_in_unit};

const KIND: Kind = Kind::JournalNotShipped;
/// Pause between two looks while all is well. Each look starts a process.
const PAUSE: Duration = Duration::from_secs(60);
/// Pause between other looks, and the time limit of a look.
const SHORT_PAUSE: Duration = Duration::from_secs(15);
/// Looks in a row that raise the alert, and that end it. An upgrade, or a restart of the node, is over sooner.
const LOOKS_TO_RAISE: u32 = 3;
const LOOKS_TO_END: u32 = 2;
/// A shipper that systemd has restarted works once it has run for this long.
const RECOVERED_AFTER: Duration = Duration::from_secs(15);
/// Part of the shipper's words that fits the title of an alert beside the remedy.
const REASON_BYTES: usize = 200;

#[derive(Debug, PartialEq, Eq)]
enum Shipper {
    /// It ships, or is not meant to.
    Well,
    /// It waits for its start, the host shuts down, or systemd does not answer.
    Unknown,
    Stopped,
    /// It runs, and gives this reason why no record passes.
    Refused(String),
}

/// Only the node of the packaged service watches: to other nodes of a host, the shipper is a unit like any other.
pub(super) async fn watch(node: &Node) -> Infallible {
    if !is_in_unit() {
        return std::future::pending().await;
    }
    let (keeper, host) = (node.internals().keeper(), node.id());
    let problem = |words: String| Problem::new(KIND, host, words).context(json!({"unit": SHIPPER_UNIT}));
    let (mut good_looks, mut bad_looks) = (0_u32, 0_u32);
    loop {
        let looked = timeout(SHORT_PAUSE, look())
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));
        let shipper = looked.unwrap_or_else(|err| {
            tracing::debug!(%err, "cannot ask systemd about the shipper of the journal");
            Shipper::Unknown
        });
        (good_looks, bad_looks) = match shipper {
            Shipper::Well => (good_looks.saturating_add(1), 0),
            Shipper::Unknown => (0, 0),
            _ => (0, bad_looks.saturating_add(1)),
        };
        if good_looks >= LOOKS_TO_END {
            keeper.end(problem(format!("{SHIPPER_UNIT} on {host} works, or is disabled")));
        } else if bad_looks >= LOOKS_TO_RAISE {
            let (why, remedy) = match &shipper {
                Shipper::Refused(reason) => (shortened(reason, REASON_BYTES), "check /etc/bellwether/journal.env"),
                _ => ("its shipper does not run", "start or disable that unit"),
            };
            let missing = problem(format!(
                "the journal of {host} is not shipped: {why}. To do: on {host}, see `systemctl status bellwether-journal`, \
                 and {remedy}"
            ));
            keeper.hold_anew_if_differs("runs", missing.context(json!({"runs": shipper != Shipper::Stopped})));
        }
        let is_settled = good_looks >= LOOKS_TO_END || shipper == Shipper::Unknown;
        sleep(if is_settled { PAUSE } else { SHORT_PAUSE }).await;
    }
}

async fn look() -> anyhow::Result<Shipper> {
    let shipper = judge(&Properties::of_unit(SHIPPER_UNIT).await?, since_boot());
    // At a shutdown the shipper stops at once, and the node only after the programs that use it.
    let is_shutdown = shipper == Shipper::Stopped && is_host_stopping().await?;
    Ok(if is_shutdown { Shipper::Unknown } else { shipper })
}

fn judge(unit: &Properties, now: Duration) -> Shipper {
    if unit.is_active() {
        return match unit.get("StatusText").strip_prefix(NOT_SHIPPING) {
            Some(reason) => Shipper::Refused(reason.to_owned()),
            None if unit.restarts() > 0 && now < unit.started_at() + RECOVERED_AFTER => Shipper::Stopped,
            None => Shipper::Well,
        };
    }
    let has_crashed = unit.get("SubState").starts_with("auto-restart");
    // At a boot, its start waits until the node is ready.
    if !has_crashed && !matches!(unit.get("Job"), "" | "0") {
        Shipper::Unknown
    } else if has_crashed || unit.get("UnitFileState").starts_with("enabled") {
        Shipper::Stopped
    } else {
        Shipper::Well
    }
}

#[cfg(test)]
mod tests {
    use super::Shipper::*;
    use super::*;

    #[test]
    fn only_a_shipper_that_is_meant_to_run_can_be_missing() {
        for (shown, expected) in [
            ("ActiveState=inactive,UnitFileState=,Job=", Well),
            ("ActiveState=failed,UnitFileState=disabled,Job=", Well),
            ("ActiveState=inactive,UnitFileState=masked,Job=", Well),
            ("ActiveState=inactive,UnitFileState=enabled,Job=", Stopped),
            ("ActiveState=inactive,UnitFileState=enabled,Job=87", Unknown),
            (
                "ActiveState=activating,SubState=auto-restart,UnitFileState=disabled",
                Stopped,
            ),
            (
                "ActiveState=active,NRestarts=4,ActiveEnterTimestampMonotonic=99000000",
                Stopped,
            ),
            (
                "ActiveState=active,NRestarts=4,ActiveEnterTimestampMonotonic=50000000",
                Well,
            ),
            (
                "ActiveState=active,StatusText=not shipping: denied",
                Refused("denied".into()),
            ),
        ] {
            assert_eq!(
                judge(&Properties(shown.replace(',', "\n")), Duration::from_secs(100)),
                expected,
                "{shown}"
            );
        }
    }
}
