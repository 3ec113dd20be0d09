//! Which node calls a heartbeat URL. Healthchecks takes five requests in a minute, so of the connected nodes with one URL, one calls.

use bellwether_message::NodeId;
use serde::{Deserialize, Serialize};

/// Failures in a row, of all nodes together, that are a problem. A service that has never been called may not notice that itself.
const MAX_FAILURES: u32 = 3;

/// What a node with an on-call service tells the others about its heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Beat {
    /// A fingerprint of its URL; empty without a URL.
    pub(crate) url: String,
    pub(crate) can_page: bool,
    /// Whether it is the caller, and its last request was accepted.
    pub(crate) is_well: bool,
    /// Its failed requests since any node has had a success.
    pub(crate) failures: u32,
}

/// The node that calls, of those with one URL. It stays the caller until it fails; then the nodes take turns.
pub(crate) fn caller(beats: &[(NodeId, Beat)]) -> Option<&(NodeId, Beat)> {
    let able = beats.iter().filter(|(_, beat)| beat.can_page);
    able.min_by_key(|(node, beat)| (!beat.is_well, beat.failures, node))
}

/// The node that reports that the requests keep failing, if they do.
pub(crate) fn reporter(beats: &[(NodeId, Beat)]) -> Option<&NodeId> {
    let failing = beats.iter().filter(|(_, beat)| beat.failures > 0);
    let failures = failing
        .clone()
        .fold(0, |sum: u32, (_, beat)| sum.saturating_add(beat.failures));
    failing.map(|(node, _)| node).min().filter(|_| failures >= MAX_FAILURES)
}
