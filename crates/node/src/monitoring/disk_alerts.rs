//! Tells operators when the disk of a node is slow, takes no writes, or has no room for history.

use std::time::Duration;

use bellwether_message::Severity;
use bellwether_problems::{Kind, Problem};
use bellwether_reporting::alerts::{COMMON_CAUSE, full_pool};
use bellwether_store::DiskTrouble;
use bellwether_streams::StreamName;
use serde_json::json;

use super::clients::Shortage;
use crate::internals::Internals;
use crate::node::Node;

/// Time between two checks.
const PERIOD: Duration = Duration::from_secs(1);
/// A stream with voters that is still here after this number of checks has found no other home.
const CHECKS_FOR_ELECTION: u32 = 5;
/// Time after its start in which a node has written enough to find its disk slow.
const SLOWNESS_FOUND_WITHIN: Duration = Duration::from_secs(30);
/// Number of streams that an alert names.
const NAMED_STREAMS: usize = 5;

impl Node {
    /// What is wrong with the disk, in a few words that begin with "its disk".
    pub(crate) fn disk_problem(&self) -> Option<String> {
        Some(format!(
            "its disk {}",
            self.disk_words(self.internals().disk_trouble())?
        ))
    }

    /// Continues a sentence that begins with "the disk".
    pub(crate) fn disk_words(&self, trouble: Option<DiskTrouble>) -> Option<String> {
        let lacks_space = self.messaging().spools.writer.lacks_space();
        let needs_restart = || self.streams().failed_here().iter().any(|name| !self.has_voters(name));
        match trouble {
            Some(trouble) if trouble.stops_writes() => Some(trouble.to_string()),
            _ if needs_restart() => Some("has lost a write: check it, and restart the node".to_owned()),
            _ if lacks_space => {
                Some("is nearly full: messages for streams and work groups wait in memory only".to_owned())
            }
            slow => slow.map(|slow| slow.to_string()),
        }
    }

    /// The problem of a disk that has no room for history.
    pub(crate) fn history_problem(&self) -> Option<Problem> {
        let own = self.id();
        (!self.history()?.has_room()?).then(|| {
            let words = format!("the disk of {own} has too little free space for history");
            Problem::new(Kind::HistoryNoRoom, own, words)
                .context(json!({"node": own, COMMON_CAUSE: full_pool(None, own)}))
        })
    }

    fn has_voters(&self, stream: &StreamName) -> bool {
        self.streams().get(stream).is_some_and(|info| !info.voters.is_empty())
    }
}

impl Internals<'_> {
    /// What is wrong with the disk that has the data directory.
    ///
    /// A node whose data directory was never writable runs from memory, which its instances show. That is no trouble of its
    /// disk, unless streams count on it.
    pub fn disk_trouble(self) -> Option<DiskTrouble> {
        let keeps_streams = || {
            let mut all = self.node.streams().list().into_iter();
            all.any(|stream| stream.home == *self.node.id() || stream.holders.contains(self.node.id()))
        };
        self.node
            .messaging()
            .disk_health
            .trouble()
            .filter(|_| self.node.messaging().was_writable || keeps_streams())
    }
}

/// Raises and ends the alerts, for as long as the node runs.
pub(crate) async fn report(node: &Node) {
    report_unwritable(node);
    let (mut alerts, mut ticks) = (DiskAlerts::default(), node.reporting().interval(PERIOD));
    let mut shortage = Shortage::default();
    loop {
        ticks.tick().await;
        shortage.check(node);
        alerts.check(node);
        alerts.check_history(node);
        // The previous epoch may not have stored these alerts, so this node may hear of them only after its start.
        for kind in [Kind::DataDirUnwritable, Kind::FormerName] {
            node.reporting().keeper().end_where(kind, |_| true);
        }
    }
}

/// Only a restart changes which instances are in memory.
fn report_unwritable(node: &Node) {
    let lacking = node
        .instances()
        .into_iter()
        .filter(|info| info.storage_problem == Some("in_memory"));
    let (own, instances) = (node.id(), Vec::from_iter(lacking.map(|info| info.instance.name())));
    let context = json!({"node": own, "instances": instances, "remedy": Kind::DataDirUnwritable.row().remedy});
    let problem = |words| Problem::new(Kind::DataDirUnwritable, own, words).context(context);
    match instances.join(", ").as_str() {
        "" => node
            .reporting()
            .keeper()
            .end(problem(format!("{own} stores all that it should"))),
        named => node.reporting().keeper().hold(problem(format!(
            "{own} cannot write its data directory, and keeps {named} only in memory"
        ))),
    }
}

#[derive(Debug, Default)]
struct DiskAlerts {
    /// Number of checks in a row at which the disk took no writes.
    failures: u32,
    /// Whether a write has failed since the start. Only a successful probe ends that trouble.
    has_failed: bool,
    /// The uptime since which history has had no room.
    lacks_room_since: Option<Duration>,
}

impl DiskAlerts {
    fn check(&mut self, node: &Node) {
        let (own, trouble) = (node.id(), node.internals().disk_trouble());
        let stops_writes = trouble.as_ref().is_some_and(DiskTrouble::stops_writes);
        self.failures = if stops_writes {
            self.failures.saturating_add(1)
        } else {
            0
        };
        let stuck = self.stuck_streams(node);
        let lacks_space = node.messaging().spools.writer.lacks_space();
        let is_failing = stops_writes || lacks_space || !stuck.is_empty();
        let is_slow = trouble.is_some() && !is_failing;
        let cause =
            (lacks_space || trouble == Some(DiskTrouble::Full)).then(|| json!({COMMON_CAUSE: full_pool(None, own)}));
        let words = node.disk_words(trouble).unwrap_or_default();
        let problem = |kind, words| Problem::new(kind, own, words).context(json!({"node": own}));
        let failing = is_failing.then(|| match named(&stuck) {
            Some(streams) => {
                let words = format!("appends to {streams} fail, because the disk of {own} {words}");
                problem(Kind::DiskFailing, words).severity(Severity::Critical)
            }
            None if stops_writes && node.broker().spools().is_disk_broken() => {
                let words =
                    format!("the disk of {own} {words}; messages for streams and work groups wait in memory only");
                problem(Kind::DiskFailing, words)
            }
            None => problem(Kind::DiskFailing, format!("the disk of {own} {words}")),
        });
        let failing = failing.map(|problem| cause.into_iter().fold(problem, Problem::context));
        // A node that could not write at its restart has not seen its disk work until a probe succeeds.
        let works = node
            .messaging()
            .disk_health
            .trouble()
            .is_none_or(|trouble| !trouble.stops_writes());
        self.has_failed |= !works;
        node.reporting().keeper().report(Kind::DiskFailing, failing, |alert| {
            works && (alert.is_of_this_epoch || node.messaging().was_writable || self.has_failed)
        });
        let slow = is_slow.then(|| problem(Kind::DiskSlow, format!("the disk of {own} {words}")));
        let has_measured = node.uptime() >= SLOWNESS_FOUND_WITHIN;
        node.reporting()
            .keeper()
            .report(Kind::DiskSlow, slow, |alert| alert.is_of_this_epoch || has_measured);
    }

    /// A brief use of the disk raises no alert.
    fn check_history(&mut self, node: &Node) {
        let (kind, problem, now) = (Kind::HistoryNoRoom, node.history_problem(), node.uptime());
        self.lacks_room_since = problem.as_ref().map(|_| self.lacks_room_since.unwrap_or(now));
        let lasts = self
            .lacks_room_since
            .is_some_and(|since| now >= since + kind.row().delay);
        let has_room = node.history().is_none_or(|history| history.has_room() == Some(true));
        node.reporting()
            .keeper()
            .report(kind, problem.filter(|_| lasts), |_| has_room);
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
