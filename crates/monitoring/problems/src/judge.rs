//! Finds the problems in the facts, and joins them with the alerts.

mod alerts;
mod causes;
mod links;
mod members;
mod nodes;
mod routes;
mod services;
mod streams;
#[cfg(test)]
mod tests;
mod too_old;
mod work;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bellwether_message::Severity;
use bellwether_message::planted::{Planted, is_planted};

pub use self::causes::is_part_of;
pub use self::streams::{copies_commands, stream_problems, unprotected_streams};
pub use self::too_old::{WHOLE_MESH, too_old};
use crate::{Facts, Judged, Judgement, Kind, Problem};

/// The problems by kind and key. The alert of a program may have the key of a node's problem, and is another problem.
type Found = BTreeMap<(Kind, String), Judged>;

/// Says what is wrong. Facts that are missing are problems, too.
pub fn judge(facts: &Facts) -> Judgement {
    let mut problems = Vec::new();
    let members = members::find(facts, &mut problems);
    for find in [
        links::find,
        nodes::find,
        work::find,
        streams::find,
        services::find,
        routes::find,
        too_old::find,
    ] {
        find(facts, &mut problems);
    }
    for (check, why) in &facts.lists.unread {
        problems.push(Problem::new(
            Kind::NotChecked,
            check,
            format!("{check} could not be checked: {why}"),
        ));
    }
    let mut found: Found = problems
        .into_iter()
        .map(|problem| ((problem.kind, problem.key()), problem.into()))
        .collect();
    alerts::add(&facts.lists.alerts, &mut found);
    let mut problems: Vec<Judged> = found.into_values().collect();
    for absent in problems
        .iter_mut()
        .filter(|problem| matches!(problem.kind, Kind::NodeFailure | Kind::NodeStopped))
    {
        absent.since = facts
            .roster
            .lives
            .of(&absent.subject)
            .and_then(|life| life.since)
            .or(absent.since);
    }
    for problem in problems.iter_mut().filter(|problem| problem.kind.has_parts()) {
        problem.since = services::since(facts, problem);
    }
    causes::mark(facts, &mut problems);
    if is_planted(Planted::AcknowledgedLossIsWell) {
        let is_in_roster = |problem: &Judged| problem.nodes.iter().any(|node| facts.member(node).is_some());
        problems.retain(|problem| {
            is_in_roster(problem) || (problem.alert_id.is_some() && problem.acknowledged_by.is_none())
        });
    }
    problems.sort_by_key(|problem| {
        (
            problem.severity == Severity::Info,
            problem.follows.is_some(),
            Reverse(problem.severity),
        )
    });
    Judgement { problems, members }
}
