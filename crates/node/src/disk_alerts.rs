//! Tells operators when the disk of a node is slow, or takes no writes.

use std::time::Duration;

use bellwether_message::Severity;
use bellwether_reporting::alerts::{Followed, OwnAlert};
use bellwether_store::DiskTrouble;
use bellwether_streams::StreamName;
use serde_json::json;

use crate::node::Node;

const FAILING: &str = "disk_failing";
const SLOW: &str = "disk_slow";
/// Time between two checks.
const PERIOD: Duration = Duration::from_secs(1);
/// A stream with voters that is still here after this number of checks has found no other home.
const CHECKS_FOR_ELECTION: u32 = 5;
/// Number of streams that an alert names.
const NAMED_STREAMS: usize = 5;

impl Node {
    /// What is wrong with the disk that has the data directory.
    ///
    /// A node whose data directory was never writable runs from memory, which its instances show. That is no trouble of its
    /// disk, unless streams count on it.
    #[doc(hidden)]
    pub fn disk_trouble(&self) -> Option<DiskTrouble> {
        let keeps_streams = || {
            let mut all = self.streams().list().into_iter();
            all.any(|stream| stream.home == *self.id() || stream.holders.contains(self.id()))
        };
        self.disk_health()
            .trouble()
            .filter(|_| self.was_writable() || keeps_streams())
    }

    /// What is wrong with the disk, in a few words that begin with "its disk".
    pub(crate) fn disk_problem(&self) -> Option<String> {
        Some(format!("its disk {}", self.disk_words(self.disk_trouble())?))
    }

    /// Continues a sentence that begins with "the disk".
    fn disk_words(&self, trouble: Option<DiskTrouble>) -> Option<String> {
        let needs_restart = || self.streams().failed_here().iter().any(|name| !self.has_voters(name));
        match trouble {
            Some(trouble) if trouble.stops_writes() => Some(trouble.to_string()),
            _ if needs_restart() => Some("has lost a write: check it, and restart the node".to_owned()),
            slow => slow.map(|slow| slow.to_string()),
        }
    }

    fn has_voters(&self, stream: &StreamName) -> bool {
        self.streams().get(stream).is_some_and(|info| !info.voters.is_empty())
    }
}

/// Raises and ends the alerts, for as long as the node runs.
pub(crate) async fn report(node: Node) {
    let (mut alerts, mut ticks) = (DiskAlerts::default(), node.interval(PERIOD));
    loop {
        ticks.tick().await;
        alerts.check(&node);
    }
}

#[derive(Debug, Default)]
struct DiskAlerts {
    raised: Followed,
    /// Number of checks in a row at which the disk took no writes.
    failures: u32,
}

impl DiskAlerts {
    fn check(&mut self, node: &Node) {
        let (own, trouble) = (node.id(), node.disk_trouble());
        let stops_writes = trouble.as_ref().is_some_and(DiskTrouble::stops_writes);
        self.failures = if stops_writes {
            self.failures.saturating_add(1)
        } else {
            0
        };
        let stuck = self.stuck_streams(node);
        let is_failing = stops_writes || !stuck.is_empty();
        let is_slow = trouble.is_some() && !is_failing;
        let words = node.disk_words(trouble).unwrap_or_default();
        let alert = |alert_type: &str, severity, message| OwnAlert {
            alert_type: alert_type.to_owned(),
            subject: own.to_string(),
            severity,
            message,
            context: json!({"node": own}),
        };
        let failing = match named(&stuck) {
            Some(streams) => {
                let message = format!("appends to {streams} fail, because the disk of {own} {words}");
                alert(FAILING, Severity::Critical, message)
            }
            None => alert(FAILING, Severity::Error, format!("the disk of {own} {words}")),
        };
        let over = format!("the disk of {own} takes writes again");
        failing.follow(node, is_failing, &mut self.raised, &over);
        let over = format!("the disk of {own} is no longer slow");
        let slow = alert(SLOW, Severity::Warning, format!("the disk of {own} {words}"));
        slow.follow(node, is_slow, &mut self.raised, &over);
    }

    /// The streams of this node that refuse appends, and that no other voter takes.
    fn stuck_streams(&self, node: &Node) -> Vec<StreamName> {
        let mut stuck = node.streams().failed_here();
        if self.failures > 0 {
            let own = node.streams().list().into_iter().filter(|info| info.home == *node.id());
            stuck = own.map(|info| info.name).collect();
        }
        stuck.retain(|name| !node.has_voters(name) || self.failures > CHECKS_FOR_ELECTION);
        stuck
    }
}

/// The first streams of a list; `None` if it is empty.
fn named(streams: &[StreamName]) -> Option<String> {
    let first: Vec<&str> = streams.iter().take(NAMED_STREAMS).map(StreamName::as_str).collect();
    match streams.len() - first.len() {
        _ if streams.is_empty() => None,
        0 => Some(first.join(", ")),
        more => Some(format!("{} and {more} more streams", first.join(", "))),
    }
}
