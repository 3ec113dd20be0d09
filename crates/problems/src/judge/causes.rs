//! Which problems only follow from other problems.

use std::collections::{BTreeMap, BTreeSet};

use bellwether_message::NodeId;

use crate::{Check, Facts, Judged, Kind};

/// Sets [`Judged::follows`], and only to the key of another listed problem.
pub(super) fn mark(facts: &Facts, problems: &mut [Judged]) {
    let keys: BTreeSet<String> = problems.iter().map(|problem| problem.key.clone()).collect();
    let unreached = unreached(facts, problems);
    let no_address = facts.asked().map(|asked| Kind::AddressLost.key(asked.as_str()));
    for problem in problems {
        let is_about_others = matches!(problem.check, Check::Members | Check::Links | Check::Zones);
        let causes = [
            no_address.clone().filter(|_| is_about_others),
            problem.follows.take(),
            loss(problem, &unreached),
        ];
        let mut causes = causes.into_iter().flatten().chain(wider(facts, problem));
        problem.follows = causes.find(|cause| *cause != problem.key && keys.contains(cause));
    }
}

/// The members that do not answer, each with the key of the problem that says why. Unlike the keeper, this counts a
/// stopped member as a cause: a stop pages only when it is overdue, so what follows from it still has to.
fn unreached(facts: &Facts, problems: &[Judged]) -> BTreeMap<NodeId, String> {
    let mut unreached = BTreeMap::new();
    // A later kind replaces an earlier kind: a node that others reach has not failed, whatever an alert says.
    for kind in [Kind::NodeStopped, Kind::NodeFailure, Kind::LinkMissing] {
        for problem in problems.iter().filter(|problem| problem.kind == kind) {
            let nodes = problem.nodes.iter().filter(|node| !facts.is_up(node));
            let nodes = nodes.filter(|node| kind != Kind::LinkMissing || super::links::is_reached(facts, node));
            unreached.extend(nodes.map(|node| (node.clone(), problem.key.clone())));
        }
    }
    unreached
}

/// The loss that explains a problem, if all its nodes are unreached.
fn loss(problem: &Judged, unreached: &BTreeMap<NodeId, String>) -> Option<String> {
    let can_follow = problem.kind == Kind::NodeFailure || problem.kind.row().explained_by.contains(&Kind::NodeFailure);
    let follows = can_follow && problem.nodes.iter().all(|node| unreached.contains_key(node));
    unreached.get(problem.nodes.first()?).filter(|_| follows).cloned()
}

/// The keys of the problems of which a problem may be a part. Nodes raise one alert for many links, zones or streams.
fn wider(facts: &Facts, problem: &Judged) -> Vec<String> {
    let (kind, nodes) = (problem.kind, problem.nodes.iter().map(NodeId::as_str));
    match (kind, problem.subject.rsplit_once(':')) {
        (Kind::LinkMissing, Some((one, other))) => vec![kind.key(one), kind.key(other)],
        (Kind::ZoneUnreachable, Some((from, zone))) => {
            // Each zone raises its own alert about the same zone.
            let from_here = facts
                .roster
                .lives
                .zone
                .iter()
                .map(|own| kind.key(&format!("{own}:{zone}")));
            from_here.chain([kind.key(from)]).collect()
        }
        (Kind::NotStored, Some((node, _))) => vec![Kind::DiskFailing.key(node)],
        (Kind::MessagesDropped, Some((place, "slow_subscriber"))) => vec![Kind::BusConsumerLagging.key(place)],
        (Kind::MessagesDropped, Some((place, "refused"))) => vec![Kind::BusPublicationsFailed.key(place)],
        (_, None) if problem.check == Check::Streams => nodes.map(|home| kind.key(&format!("node:{home}"))).collect(),
        _ => Vec::new(),
    }
}
