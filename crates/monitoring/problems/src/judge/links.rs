//! The links between running nodes, and the lines to other zones.

use std::collections::{BTreeMap, BTreeSet};

use bellwether_message::views::roster::Liveness;
use bellwether_message::views::{Member, Snapshot};
use bellwether_message::{NodeId, Severity};
use serde_json::json;

use crate::words::shortened;
use crate::{Facts, Kind, Problem};

/// Packets below this size are small. QUIC starts with packets of 1,200 bytes and then probes for the largest that the
/// path carries: any Ethernet, and most tunnels, carry more than this.
const SMALL_BYTES: u64 = 1280;
/// Uptime of a node after which the largest packets of its paths are known.
const PROBED_AFTER_MS: u64 = 60_000;

pub(super) fn find(facts: &Facts, found: &mut Vec<Problem>) {
    missing_links(facts, found);
    single_carriers(facts, found);
    found.extend(small_packets(facts));
    if let Some(own) = facts.own_snapshot() {
        zones(own, found);
        found.extend(zones_apart(facts, own));
    }
}

/// Whether a node other than the node that was asked is linked with this member.
pub(super) fn is_reached(facts: &Facts, node: &NodeId) -> bool {
    let asked = facts.asked();
    let mut seen = facts
        .snapshots()
        .filter(|of| Some(&of.node) != asked)
        .flat_map(|of| &of.members);
    seen.any(|member| member.node == *node && is_linked(member))
}

fn is_linked(member: &Member) -> bool {
    member.liveness() == Liveness::Alive && member.inbound && member.outbound
}

/// Every node with a snapshot must be linked with all running nodes of its zone.
fn missing_links(facts: &Facts, found: &mut Vec<Problem>) {
    let (asked, mut running) = (facts.asked(), BTreeMap::new());
    // The list of members is newer than the snapshot of the same node, and decides who is absent.
    let seen_by = |of| seen_by(facts, of, asked);
    for of in facts.snapshots() {
        let linked = of.members.iter().filter(|member| is_linked(member));
        let linked = linked.filter(|member| Some(&of.node) != asked || facts.is_up(&member.node));
        running.extend(linked.map(|member| (&member.node, (&of.zone, member.address.as_str()))));
    }
    for of in facts.snapshots() {
        running.insert(
            &of.node,
            (&of.zone, facts.member(&of.node).map_or("", |member| &member.address)),
        );
    }
    running.retain(|node, _| !facts.is_excused(node));
    let mut pairs: BTreeMap<[&NodeId; 2], BTreeSet<String>> = BTreeMap::new();
    for of in facts.snapshots().filter(|of| running.contains_key(&of.node)) {
        let (node, seen) = (&of.node, seen_by(of));
        for (&peer, &(zone, address)) in running.iter().filter(|(peer, _)| **peer != node) {
            let has_snapshot = facts.reports.contains_key(peer);
            // A node without a zone gets the snapshots of all zones, which are not linked with each other.
            let is_near = *zone == of.zone || (has_snapshot && (zone.is_none() || of.zone.is_none()));
            let words = match seen.get(peer).filter(|member| member.liveness() != Liveness::Down) {
                _ if !is_near => continue,
                Some(member) if !member.outbound => format!("no link from {node} to {peer} at {address}"),
                Some(member) if !member.inbound => {
                    let own_address = running.get(node).map_or("", |(_, address)| address);
                    format!("no link from {peer} to {node} at {own_address}")
                }
                Some(_) => continue,
                None => format!("no link between {node} and {peer} at {address}, which other hosts reach"),
            };
            pairs.entry([node.min(peer), node.max(peer)]).or_default().insert(words);
        }
    }
    found.extend(pairs.into_iter().map(|([one, other], words)| {
        let problem = Problem::new(Kind::LinkMissing, format!("{one}:{other}"), shortened(words, "; "));
        // Snapshots differ for a moment whenever a node comes or goes. If it lasts, the alert makes it critical.
        problem.severity(Severity::Warning).nodes([one.clone(), other.clone()])
    }));
}

fn seen_by<'a>(facts: &'a Facts, of: &'a Snapshot, asked: Option<&NodeId>) -> BTreeMap<&'a NodeId, &'a Member> {
    match Some(&of.node) == asked {
        true => facts
            .roster
            .members
            .iter()
            .map(|row| (&row.member.node, &row.member))
            .collect(),
        false => of.members.iter().map(|member| (&member.node, member)).collect(),
    }
}

/// A link with the carrier itself needs no second carrier.
fn single_carriers(facts: &Facts, found: &mut Vec<Problem>) {
    let mut links: BTreeMap<&NodeId, BTreeSet<[&NodeId; 2]>> = BTreeMap::new();
    for report in facts.snapshots() {
        let node = &report.node;
        for (peer, carriers) in &report.carried {
            if let [carrier] = &carriers[..]
                && ![node, peer].contains(&carrier)
            {
                links
                    .entry(carrier)
                    .or_default()
                    .insert([node.min(peer), node.max(peer)]);
            }
        }
    }
    for (carrier, links) in links {
        let pairs = shortened(links.iter().map(|[one, other]| format!("{one} and {other}")), ", ");
        let mut words = format!("only {carrier} carries the links between {pairs}");
        let dependent = facts.lists.streams.iter().flatten().filter(|stream| {
            let voters = stream.failover.iter().flat_map(|failover| &failover.voters);
            let votes = |node: &&NodeId| voters.clone().any(|voter| voter.node == node.as_str());
            links.iter().any(|ends| ends.iter().all(votes))
        });
        let streams = shortened(dependent.map(|stream| stream.known_as().1), ", ");
        if !streams.is_empty() {
            words += &format!("; so the failover of {streams} depends on {carrier}");
        }
        found.push(Problem::new(Kind::SingleCarrier, carrier, words).nodes([carrier.clone()]));
    }
}

fn small_packets(facts: &Facts) -> Option<Problem> {
    let mut small = Vec::new();
    for of in facts.snapshots().filter(|of| of.uptime_ms >= PROBED_AFTER_MS) {
        for link in &of.links {
            // 0 means unknown.
            let sizes = link
                .lanes
                .iter()
                .map(|lane| lane.mtu_bytes)
                .filter(|bytes| (1..SMALL_BYTES).contains(bytes));
            small.extend(
                sizes
                    .min()
                    .map(|least| format!("{} to {}: {least} bytes", of.node, link.peer)),
            );
        }
    }
    let words = format!("only small packets pass from {}", shortened(&small, "; "));
    (!small.is_empty()).then(|| Problem::new(Kind::PacketsSmall, "mesh", words))
}

/// A zone that reaches no other has [`Kind::ZoneUnreachable`] instead.
fn zones_apart(facts: &Facts, own: &Snapshot) -> Option<Problem> {
    let from = own
        .zone
        .as_ref()
        .filter(|_| own.other_zones.iter().any(|zone| zone.state == "up"))?;
    let unreached = own.other_zones.iter().filter(|other| other.never_reached);
    let mut pairs = BTreeSet::from_iter(unreached.map(|other| [from.min(&other.zone), from.max(&other.zone)]));
    pairs.extend(
        facts
            .snapshots()
            .flat_map(|report| &report.zones_apart)
            .map(|pair| pair.each_ref()),
    );
    let named = shortened(pairs.iter().map(|[one, other]| format!("{one} and {other}")), ", ");
    let words = format!("no messages pass between the zones {named}: they have never reached each other");
    (!pairs.is_empty()).then(|| Problem::new(Kind::ZonesApart, "mesh", words))
}

fn zones(own: &Snapshot, found: &mut Vec<Problem>) {
    let Some(from) = &own.zone else { return };
    // Sites behind NAT reach only their hub.
    let reaches_any = own.other_zones.iter().any(|zone| zone.state == "up");
    for zone in own
        .other_zones
        .iter()
        .filter(|zone| !(zone.never_reached && reaches_any))
    {
        let (kind, state) = match zone.is_unreachable() {
            true => (Kind::ZoneUnreachable, " is unreachable"),
            false if zone.problem.is_empty() => continue,
            false if zone.duplicates.is_empty() => (Kind::ZoneSlow, ""),
            false => (Kind::ZoneDuplicateNames, ""),
        };
        let name = &zone.zone;
        let words = format!("the zone {name}{state}: {}", zone.problem);
        found.push(Problem::new(kind, format!("{from}:{name}"), words).context(json!({"zone": name})));
    }
    if !own.without_zone.is_empty() {
        let words = format!("without a zone: {}", shortened(&own.without_zone, " "));
        found.push(Problem::new(Kind::ZoneNotSet, from, words).nodes(own.without_zone.clone()));
    }
}
