//! Which problems only follow from other problems.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use bellwether_message::{NodeId, Severity};

use super::too_old;
use crate::{About, Check, Facts, Judged, Kind};

/// A longer chain of causes is a circle, which the alerts of programs can form.
const MAX_CHAIN: usize = 8;

/// Sets [`Judged::follows`], and only to the key of another listed problem. Each chain ends at a problem that is no note,
/// since views count only the ends.
pub(super) fn mark(facts: &Facts, problems: &mut [Judged]) {
    let counted = problems.iter().filter(|problem| problem.severity > Severity::Info);
    let keys: BTreeSet<String> = counted.map(|problem| problem.key.clone()).collect();
    let services = problems.iter().filter(|it| it.kind == Kind::ServiceHealthFailure);
    let services = Vec::from_iter(services.map(|service| (service.key.clone(), service.nodes.clone())));
    let unreached = unreached(facts, problems);
    let no_address = facts.asked().map(|asked| Kind::AddressLost.key(asked.as_str()));
    let refusal = problems.iter().find(|it| it.kind == Kind::NodeTooOld).cloned();
    for problem in &mut *problems {
        let is_about_others = matches!(problem.check, Check::Members | Check::Links | Check::Zones);
        let is_whole =
            |(key, nodes): &&(String, Vec<NodeId>)| is_part_of(&problem.key, key, nodes.iter().map(NodeId::as_str));
        let refusal = refusal.as_ref().filter(|refusal| too_old::explains(refusal, problem));
        let causes = [
            refusal.map(|refusal| refusal.key.clone()),
            no_address.clone().filter(|_| is_about_others),
            problem.follows.take(),
            loss(problem, &unreached),
            services.iter().find(is_whole).map(|(key, _)| key.clone()),
        ];
        let mut causes = causes.into_iter().flatten().chain(wider(facts, problem));
        problem.follows = causes.find(|cause| *cause != problem.key && keys.contains(cause));
    }
    let following = problems
        .iter()
        .filter_map(|problem| Some((problem.key.clone(), problem.follows.clone()?)));
    let causes: BTreeMap<String, String> = following.collect();
    for problem in problems {
        let mut chain = successors(causes.get(&problem.key), |key| causes.get(*key));
        if chain.nth(MAX_CHAIN).is_some() {
            problem.follows = None;
        }
    }
}

/// Whether the problem with the key `part` belongs to the incident of the problem `whole`, which these `hosts` have. Views, pages
/// and acknowledgements all ask this. A failed unit is a part of its failing service, which is one problem for all hosts.
pub fn is_part_of<'a>(part: &str, whole: &str, hosts: impl IntoIterator<Item = &'a str>) -> bool {
    let unit = part
        .strip_prefix(Kind::UnitFailing.name())
        .and_then(|rest| rest.strip_prefix(':')?.split_once(':'));
    unit.zip(whole.split_once(':'))
        .is_some_and(|((host, unit), (kind, service))| {
            kind == Kind::ServiceHealthFailure.name()
                && unit.strip_suffix(".service") == Some(service.trim_end_matches(".service"))
                && hosts.into_iter().any(|failing| failing == host)
        })
}

/// The members that do not answer, each with the key of the problem that says why. Unlike the keeper, this counts a
/// stopped member as a cause: a stop pages only when it is overdue, so what follows from it still has to.
fn unreached(facts: &Facts, problems: &[Judged]) -> BTreeMap<NodeId, String> {
    let mut unreached = BTreeMap::new();
    // A later kind replaces an earlier kind: a node that others reach has not failed, whatever an alert says.
    for kind in [
        Kind::NodeStopped,
        Kind::NodeFailure,
        Kind::LinkMissing,
        Kind::NodeTooOld,
    ] {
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
    let row = problem.kind.row();
    let can_follow = problem.kind == Kind::NodeFailure || row.explained_by.contains(&Kind::NodeFailure);
    // What has failed on a host that is dead now is not over, but nobody can mend it before the host is back.
    let is_local = matches!(row.about, About::OwnNode | About::Client);
    let explains = |node: &NodeId| {
        let cause = unreached.get(node);
        cause.is_some_and(|cause| can_follow || (is_local && *cause == Kind::NodeFailure.key(node.as_str())))
    };
    let follows = problem.nodes.iter().all(explains);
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
        (Kind::EndpointFailing, None) => vec![Kind::EndpointHeld.key(&problem.subject)],
        (Kind::NotStored, Some((node, _))) => vec![Kind::DiskFailing.key(node)],
        (Kind::MessagesDropped, Some((place, "slow_subscriber"))) => vec![Kind::BusConsumerLagging.key(place)],
        (Kind::MessagesDropped, Some((place, "refused"))) => vec![Kind::BusPublicationsFailed.key(place)],
        (_, None) if problem.check == Check::Streams => nodes.map(|home| kind.key(&format!("node:{home}"))).collect(),
        _ => Vec::new(),
    }
}
