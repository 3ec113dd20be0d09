//! What the checks of the mesh say beside problems. Pure.

use std::collections::BTreeSet;

use bellwether_client::{InstanceInfo, Snapshot};
use bellwether_message::views::roster::{LifeState, ListedLife};
use bellwether_message::views::stream::{ListedStream, states};
use bellwether_problems::words::shortened;
use bellwether_problems::{Check, Facts, Judgement, MemberCount, copies_commands, unprotected_streams};

use super::finding::Finding;
use crate::version::Build;

/// Round trip in microseconds from which two nodes are taken to be at different sites.
const FAR_US: u64 = 40_000;
/// Number of members from which zones save much between sites.
const MANY_MEMBERS: usize = 10;

/// What a check without problems has seen. `None` if it is then left out.
pub(super) fn describe(check: Check, facts: &Facts, judgement: &Judgement, is_for_people: bool) -> Option<String> {
    Some(match check {
        Check::Members => members(facts, judgement.members),
        Check::Links => {
            let linked = match facts.snapshots().count() {
                0 | 1 => "there is no other node to link with".to_owned(),
                count if count < judgement.members.all => {
                    format!("the {count} nodes that answer are linked with each other in both directions")
                }
                count => format!("all {count} nodes are linked with each other in both directions"),
            };
            linked + &carried_links(facts)
        }
        Check::Names => "no name was used twice in the last minutes".to_owned(),
        Check::Alerts => "no alert is open".to_owned(),
        Check::Versions => {
            let (version, ours) = (&facts.snapshots().next()?.version, Build::current().version);
            let found = format!("{version} on {}", shortened(facts.snapshots().map(|of| &of.node), " "));
            if version == ours {
                found
            } else {
                format!("{found}; this program is {ours}")
            }
        }
        Check::Mtu => packets(facts),
        Check::Storage => stored(&facts.lists.instances, is_for_people),
        Check::Groups => match BTreeSet::from_iter(facts.snapshots().flat_map(|of| of.groups.keys())).len() {
            0 => "there are no work groups".to_owned(),
            count => format!("work groups without problems: {count}"),
        },
        Check::Zones => zones(facts.own_snapshot()?)?,
        Check::Streams => {
            let streams = facts.lists.streams.as_ref()?;
            let buckets = streams.iter().filter(|stream| stream.bucket.is_some()).count();
            match streams.len() {
                0 => "there are no streams or buckets".to_owned(),
                all => format!("streams without problems: {}; buckets: {buckets}", all - buckets),
            }
        }
        Check::Services if !facts.lists.services.services.is_empty() => {
            format!("none of {} fails", facts.lists.services.services.len())
        }
        _ => return None,
    })
}

/// Counts the members, and names the members that go or are away with good reason.
pub(super) fn members(facts: &Facts, MemberCount { up, all }: MemberCount) -> String {
    let lives = &facts.roster.lives;
    let count = match up == all {
        true => format!("nodes known: {all}, all alive"),
        false => format!("nodes known: {all}, {up} of {all} up"),
    };
    let describe = |life: &ListedLife| match life.expectation(lives.at) {
        Some(expectation) => format!("{}: {} ({expectation})", life.state, life.node),
        None => format!("{}: {}", life.state, life.node),
    };
    let excused = lives
        .near()
        .filter(|life| life.state != LifeState::Alive && !life.is_missed(lives.at));
    shortened([count].into_iter().chain(excused.map(describe)), "; ")
}

/// Names the carried links as the end of a sentence; empty if there are none.
fn carried_links(facts: &Facts) -> String {
    let links = facts.reports.iter().flat_map(|(node, report)| {
        report.carried.iter().map(move |(peer, carriers)| {
            format!(
                "{} and {} by {}",
                node.min(peer),
                node.max(peer),
                shortened(carriers, " ")
            )
        })
    });
    match shortened(BTreeSet::from_iter(links), ", ") {
        none if none.is_empty() => none,
        links => format!("; carried: {links}"),
    }
}

fn packets(facts: &Facts) -> String {
    let links = facts.snapshots().flat_map(|of| &of.links);
    // 0 means unknown.
    let sizes = links.filter_map(|link| {
        link.lanes
            .iter()
            .map(|lane| lane.mtu_bytes)
            .filter(|bytes| *bytes > 0)
            .min()
    });
    let sizes = Vec::from_iter(sizes);
    match sizes.iter().min().zip(sizes.iter().max()) {
        Some((least, most)) => format!("{} links carry packets of {least} to {most} bytes", sizes.len()),
        None => "there is no link to check".to_owned(),
    }
}

/// Lists the instances on disk, with the time of the oldest message and the duration of a sync.
fn stored(instances: &[InstanceInfo], is_for_people: bool) -> String {
    let on_disk = instances.iter().filter(|info| info.storage == "disk");
    let stored: Vec<String> = on_disk
        .map(|info| {
            let mut text = info.instance.to_string();
            if let Some(since) = info.stored_since {
                text += &format!(" since {since}");
            } else if is_for_people {
                text += " has no messages";
            }
            if info.sync_us > 0 {
                text += &format!(", synced in {:.1} ms", info.sync_us as f64 / 1e3);
            }
            text
        })
        .collect();
    match stored[..] {
        [] => "all instances are kept in memory".to_owned(),
        _ => format!("on disk: {}", stored.join("; ")),
    }
}

/// The zones, as the queried node sees them. `None` if it has no zone, and needs none.
fn zones(queried: &Snapshot) -> Option<String> {
    let farthest = queried.links.iter().max_by_key(|link| link.round_trip_us);
    let far = farthest.filter(|link| link.round_trip_us >= FAR_US && queried.members.len() >= MANY_MEMBERS);
    let hint = far.map(|link| {
        let (node, peer, ms) = (&queried.node, &link.peer, link.round_trip_us / 1_000);
        format!(
            "{node} and {peer} are {ms} ms apart: set `zone` to one name for each site, and each message crosses once"
        )
    });
    let Some(own) = &queried.zone else { return hint };
    let zones = &queried.other_zones;
    let described = zones.iter().map(|zone| match zone.state.as_str() {
        "up" => format!("{} ({} of {} up)", zone.zone, zone.nodes_up, zone.nodes),
        state => format!("{} ({state})", zone.zone),
    });
    let others = match zones.is_empty() {
        true => "no other zone is known: is a seed in one?".to_owned(),
        false => format!("others: {}", shortened(described, ", ")),
    };
    let hint = hint.map(|hint| format!("; {hint}")).unwrap_or_default();
    Some(format!("this is {own}; {others}{hint}"))
}

/// Which streams go on without their homes. One that was given no copies is no problem, and missing copies have a finding.
pub(super) fn failover(streams: &[ListedStream]) -> Option<Finding> {
    let known = streams
        .iter()
        .filter_map(|stream| Some((stream, stream.failover.as_ref()?)));
    let (on, off): (Vec<_>, Vec<_>) = known.partition(|(_, failover)| failover.on);
    let mut found = format!("failover is on for {} of {}", on.len(), on.len() + off.len());
    let is_short = |(stream, _): &&(&ListedStream, _)| stream.missing_copies != Some(0);
    if let Some((stream, failover)) = on.iter().find(is_short).or(on.first()) {
        let (name, voters) = (stream.known_as().1, states(&failover.voters));
        found += &format!("; {name} is in term {}: {voters}", failover.term);
    }
    if let Some((stream, failover)) = off.first() {
        found += &format!("; for {} it is {}", stream.known_as().1, failover.words);
    }
    (on.len() + off.len() > 0).then(|| Finding::ok(Check::Streams.name(), found))
}

/// Names the streams that could have failover. Their number of copies may be a deliberate choice, so that is no problem.
pub(super) fn chosen_copies(facts: &Facts) -> Option<Finding> {
    let chosen = Vec::from_iter(unprotected_streams(facts).filter(|stream| !stream.default_copies));
    let names = shortened(chosen.iter().map(|stream| stream.known_as().1), ", ");
    let found = format!("could have failover, but are set to fewer than two copies: {names}");
    let advice = format!("unless that is intended: {}", copies_commands(facts, &chosen));
    (!chosen.is_empty()).then(|| Finding::ok(Check::Streams.name(), found).advice(advice))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::facts::tests::lives;

    #[test]
    fn members_that_nobody_misses_are_named() {
        let mut facts = Facts::default();
        facts.roster.lives = lives(&["a retiring", "b stopped", "c down", "d stopped zone=far"]);
        let found = "nodes known: 3, 1 of 3 up; retiring: a; stopped: b (due back in 7m)";
        assert_eq!(members(&facts, MemberCount { up: 1, all: 3 }), found);
    }

    #[test]
    fn instances_on_disk_are_named_with_their_oldest_message() {
        let instances: Vec<InstanceInfo> = serde_json::from_value(json!([
            {"instance": "events", "max_payload_bytes": 1, "storage": "memory"},
            {"instance": "audit", "max_payload_bytes": 1, "storage": "disk", "stored_since": "2026-11-22T03:00:00Z", "sync_us": 420},
            {"instance": "security", "max_payload_bytes": 1, "storage": "disk"},
        ])).unwrap();
        assert_eq!(stored(&instances[..1], true), "all instances are kept in memory");
        let for_scripts = "on disk: audit since 2026-11-22T03:00:00.000Z, synced in 0.4 ms; security";
        assert_eq!(stored(&instances, false), for_scripts);
        assert_eq!(stored(&instances, true), format!("{for_scripts} has no messages"));
    }
}
