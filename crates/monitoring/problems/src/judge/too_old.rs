//! Nodes of a release before 0.9.0, which later nodes refuse.

use std::collections::BTreeSet;

use bellwether_message::NodeId;
use serde_json::json;

use crate::words::{MAX_NAMED, shortened};
use crate::{Facts, Judged, Kind, Problem};

/// The subject of a problem that the mesh has at most once.
pub const WHOLE_MESH: &str = "mesh";

/// The one problem about all nodes that are refused for their release.
pub fn too_old(nodes: &BTreeSet<NodeId>) -> Problem {
    let names = shortened(nodes, ", ");
    let words = format!("Nodes of a release before 0.9.0 are refused: {names}");
    let problem = Problem::new(Kind::NodeTooOld, WHOLE_MESH, words);
    let listed = Vec::from_iter(nodes.iter().take(MAX_NAMED));
    problem.nodes(nodes.iter().cloned()).context(json!({"refused": listed}))
}

/// Takes the place of the problems that call a refused node absent, since their remedies would start or forget it.
pub(super) fn find(facts: &Facts, found: &mut Vec<Problem>) {
    let refused = facts.snapshots().flat_map(|report| &report.refused_as_too_old);
    let refused = BTreeSet::from_iter(refused.cloned());
    if refused.is_empty() {
        return;
    }
    let is_mistaken = |problem: &Problem| match problem.kind {
        Kind::NodeFailure | Kind::NodeStopped => problem.nodes.iter().all(|node| refused.contains(node)),
        Kind::NodeCutOff => true,
        _ => false,
    };
    found.retain(|problem| !is_mistaken(problem));
    found.push(too_old(&refused));
}

/// Whether a problem of joining or of links may follow from the `refusal`.
pub(super) fn explains(refusal: &Judged, problem: &Judged) -> bool {
    match problem.kind {
        Kind::NodeNotReady => true,
        Kind::LinkMissing | Kind::NodeSilent => problem.nodes.iter().any(|node| refusal.nodes.contains(node)),
        _ => false,
    }
}
