//! Raises one alert while nodes of a release before 0.9.0 are refused.

use std::time::Duration;

use bellwether_mesh::{Mesh, TOO_OLD_REPORTED_FOR, UPGRADE_STEP};
use bellwether_message::NodeId;
use bellwether_problems::{Kind, Problem, too_old};
use serde::Deserialize;

use crate::alerts::OpenAlert;
use crate::reporters::ReportersPart;

const PERIOD: Duration = Duration::from_secs(1);

pub(super) async fn run(node: ReportersPart, mesh: Mesh) {
    let mut ticks = node.interval(PERIOD);
    loop {
        ticks.tick().await;
        let refused = mesh.too_old();
        let problem = (!refused.is_empty()).then(|| with_step(too_old(&refused), node.id()));
        let is_over = |alert: &OpenAlert| {
            // After its own start, this node gives the old nodes the time to dial it, unless they have shown a later release.
            let has_waited = node.uptime() >= TOO_OLD_REPORTED_FOR;
            alert.is_of_this_epoch || has_waited || are_upgraded(&mesh, alert)
        };
        node.keeper().report(Kind::NodeTooOld, problem, is_over);
    }
}

/// The title has the step, because the list of alerts shows no remedies.
fn with_step(mut problem: Problem, own: &NodeId) -> Problem {
    problem.words += &format!(" (at {own}). To do: {UPGRADE_STEP}");
    problem
}

/// Whether each node that the alert lists is linked now.
fn are_upgraded(mesh: &Mesh, alert: &OpenAlert) -> bool {
    let listed = alert.context.get("refused").map(Vec::<NodeId>::deserialize);
    let listed = listed.and_then(Result::ok);
    listed.is_some_and(|nodes| nodes.iter().all(|node| mesh.features(node).is_some()))
}
