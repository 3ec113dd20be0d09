//! Members that are absent or silent, have not joined, or share a name.

use std::collections::BTreeSet;

use bellwether_message::NodeId;
use bellwether_message::views::roster::{Liveness, Seed, near_members};
use bellwether_message::views::{Member, Snapshot};

use super::links::is_reached;
use crate::words::shortened;
use crate::{Check, Facts, Kind, MemberCount, Problem};

pub(super) fn find(facts: &Facts, found: &mut Vec<Problem>) -> MemberCount {
    let all = expected(facts);
    let up = all.iter().filter(|node| facts.is_up(node)).count();
    let absences = Vec::from_iter(all.iter().filter_map(|node| absence(facts, node)));
    // With a single other member, its failure says as much.
    let is_alone = up == 1
        && absences
            .iter()
            .filter(|problem| problem.kind == Kind::NodeFailure)
            .count()
            > 1;
    found.extend(absences);
    found.extend(
        facts
            .own_snapshot()
            .filter(|_| is_alone)
            .and_then(|own| cut_off(facts, own)),
    );
    for row in &facts.roster.members {
        found.extend(
            row.name_clash()
                .map(|words| about(Kind::DuplicateNodeId, &row.member.node, words)),
        );
    }
    match facts.asked().zip(facts.roster.joining.address_problem.as_ref()) {
        Some((asked, words)) => found.push(about(Kind::AddressLost, asked, words.clone())),
        None => {
            let joining = facts.snapshots().filter(|of| !of.ready && !facts.is_excused(&of.node));
            found.extend(joining.map(|of| not_ready(facts, &of.node)));
        }
    }
    if facts.own_snapshot().is_none() {
        found.push(Problem::new(
            Kind::NotChecked,
            Check::Node,
            "the node that was asked has sent no status",
        ));
    }
    MemberCount { up, all: all.len() }
}

/// The members of the zone, from every list that may have them, without ephemeral members that are away.
fn expected(facts: &Facts) -> BTreeSet<&NodeId> {
    let (roster, own) = (&facts.roster, facts.own_snapshot());
    let mut all: BTreeSet<&NodeId> = near_members(&roster.members).map(|member| &member.node).collect();
    all.extend(
        roster
            .lives
            .near()
            .filter(|life| life.is_absent())
            .map(|life| &life.node),
    );
    let remembered = roster
        .joining
        .missing_members
        .iter()
        .filter(|member| member.zone.is_none());
    let mut further: BTreeSet<&NodeId> = remembered.map(|member| &member.node).collect();
    let near = facts
        .snapshots()
        .filter(|of| own.is_some_and(|own| own.zone == of.zone && own.node != of.node));
    let of_others: BTreeSet<&NodeId> = near.flat_map(|of| &of.members).map(|member| &member.node).collect();
    further.extend(
        of_others
            .into_iter()
            .filter(|node| !all.contains(node) && is_reached(facts, node)),
    );
    all.extend(further.into_iter().filter(|node| facts.member(node).is_none()));
    all.retain(|node| facts.is_up(node) || !roster.lives.of(node.as_str()).is_some_and(|life| life.is_ephemeral));
    all
}

fn absence(facts: &Facts, node: &NodeId) -> Option<Problem> {
    let lives = &facts.roster.lives;
    let overdue = lives.of(node.as_str()).filter(|life| life.is_overdue(lives.at));
    let silent = |words: &str| Some(about(Kind::NodeSilent, node, format!("{node} {words}")));
    let problem = match (facts.member(node).map(Member::liveness), overdue) {
        _ if facts.is_excused(node) => return None,
        (Some(Liveness::Own), _) => return None,
        (Some(Liveness::Alive | Liveness::Unknown), _) if facts.reports.contains_key(node) => return None,
        (Some(Liveness::Alive | Liveness::Unknown), _) => return silent("is up, but has sent no status"),
        (Some(Liveness::Suspect), _) => return silent("is suspected to be down"),
        // The missing link is the problem.
        _ if is_reached(facts, node) => return None,
        (_, Some(life)) => {
            let by = life.expectation(lives.at).unwrap_or_default();
            about(Kind::NodeStopped, node, format!("{node} has stopped, and is {by}"))
        }
        (_, None) => about(Kind::NodeFailure, node, format!("{node} is down")),
    };
    Some(problem.remedy(format!(
        "start {node}; if it is gone for good, run `bellwether forget {node}`"
    )))
}

/// A single node that is cut off raises its alert with the key of its own failure.
fn cut_off(facts: &Facts, own: &Snapshot) -> Option<Problem> {
    let (node, key) = (&own.node, Kind::NodeFailure.key(own.node.as_str()));
    let has_alert = facts
        .lists
        .alerts
        .iter()
        .any(|alert| alert.key == key && !alert.is_cleared());
    let words = format!("{node} reaches no other host: it is cut off, unless they have all failed");
    (!has_alert && own.other_zones.iter().all(|zone| zone.state != "up")).then(|| about(Kind::NodeCutOff, node, words))
}

fn not_ready(facts: &Facts, node: &NodeId) -> Problem {
    let mut problem = about(Kind::NodeNotReady, node, format!("{node} has not joined its mesh yet"));
    if facts.asked() != Some(node) {
        return problem;
    }
    for seed in facts.roster.seeds.iter().filter_map(Seed::problem) {
        problem.words += &format!("; no link to its seed {seed}");
    }
    if facts.roster.joining.missing_members.is_empty() {
        return problem;
    }
    problem.words += &format!("; it remembers {}", shortened(facts.roster.joining.missing(), ", "));
    problem.remedy(
        "start one of these, or name a running member with --seed; if they are gone for good, run `bellwether leave \
         --forget`, and start the node again without seeds",
    )
}

fn about(kind: Kind, node: &NodeId, words: String) -> Problem {
    Problem::new(kind, node, words).nodes([node.clone()])
}
