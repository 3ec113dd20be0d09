//! Checks the lines to other zones, and whether a mesh would be better off with zones. Pure.

use bellwether_client::{OtherZone, Snapshot};

use super::finding::{Finding, Verdict, shortened};

pub(super) const CHECK: &str = "zones";
/// Round trip in microseconds from which two nodes are taken to be at different sites.
const FAR_US: u64 = 40_000;
/// Number of members from which zones save much between sites.
const MANY_MEMBERS: usize = 10;

/// Checks the zones, as the queried node sees them. `None` if it has no zone, and needs none.
pub(super) fn check(queried: &Snapshot) -> Option<Finding> {
    let farthest = queried.links.iter().max_by_key(|link| link.round_trip_us);
    let far = farthest.filter(|link| link.round_trip_us >= FAR_US && queried.members.len() >= MANY_MEMBERS);
    let hint = far.map(|link| {
        let (node, peer, ms) = (&queried.node, &link.peer, link.round_trip_us / 1_000);
        format!(
            "{node} and {peer} are {ms} ms apart: set `zone` to one name for each site, and each message crosses once"
        )
    });
    let Some(own) = &queried.zone else {
        return hint.map(|hint| Finding::ok(CHECK, hint));
    };
    let zones = &queried.other_zones;
    // Sites behind NAT reach only their hub.
    let reaches_any = zones.iter().any(|zone| zone.state == "up");
    let is_expected = |zone: &&OtherZone| zone.never_reached && reaches_any;
    let (apart, zones): (Vec<_>, Vec<_>) = zones.iter().partition(is_expected);
    let troubled = zones.iter().filter(|zone| !zone.problem.is_empty());
    let problems = shortened(troubled.map(|zone| format!("{}: {}", zone.zone, zone.problem)), "; ");
    let finding = if zones.iter().any(|zone| zone.is_unreachable()) {
        Finding::new(CHECK, Verdict::Critical, problems)
            .why("messages of that zone do not arrive; they follow once it is back, as far as its nodes retain them")
            .advice("allow UDP from all nodes of one zone to all nodes of the other; is the secret the same there?")
    } else if !problems.is_empty() {
        Finding::new(CHECK, Verdict::Warning, problems)
            .why("messages of that zone arrive late, or not at all")
            .advice("`bellwether members` and `bellwether top` show each zone with its relays")
    } else if !queried.without_zone.is_empty() {
        let nodes = shortened(queried.without_zone.iter().map(ToString::to_string), " ");
        Finding::new(CHECK, Verdict::Warning, format!("without a zone: {nodes}"))
            .why("these nodes exchange messages only with the nodes that they are linked with themselves")
            .advice("update them, and set `zone` there")
    } else {
        let described = zones.iter().map(|zone| match zone.state.as_str() {
            "up" => format!("{} ({} of {} up)", zone.zone, zone.nodes_up, zone.nodes),
            state => format!("{} ({state})", zone.zone),
        });
        let others = match zones.is_empty() {
            true => "no other zone is known: is a seed in one?".to_owned(),
            false => format!("others: {}", shortened(described, ", ")),
        };
        let hint = hint.map(|hint| format!("; {hint}")).unwrap_or_default();
        let apart = match shortened(apart.iter().map(|zone| zone.zone.to_string()), ", ") {
            none if none.is_empty() => none,
            names => format!("; never reached, so no messages pass (for that, one side must let UDP in): {names}"),
        };
        Finding::ok(CHECK, format!("this is {own}; {others}{apart}{hint}"))
    };
    Some(finding)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::doctor::tests::snapshots;

    #[test]
    fn of_twenty_zones_of_fifty_nodes_only_those_with_a_problem_are_spelled_out() {
        let mut queried = snapshots(&[("a", json!({"zone": "z0"}))]).pop_first().unwrap().1;
        for number in 1..20 {
            let mut zone = OtherZone::new(format!("z{number}").parse().unwrap());
            (zone.state, zone.nodes, zone.nodes_up) = ("up".to_owned(), 50, 50);
            queried.other_zones.push(zone);
        }
        let healthy = check(&queried).unwrap();
        assert!(
            healthy.found.ends_with("z10 (50 of 50 up), and 9 more"),
            "{}",
            healthy.found
        );
        queried.other_zones[2].problem = "widen the line".to_owned();
        assert_eq!(
            check(&queried).unwrap().result(),
            (Verdict::Warning, "z3: widen the line")
        );
        queried.other_zones[2].state = "unreachable".to_owned();
        assert_eq!(check(&queried).unwrap().verdict, Verdict::Critical);
        queried.other_zones[2].never_reached = true;
        let apart = check(&queried).unwrap();
        assert!(
            apart.verdict == Verdict::Ok && apart.found.ends_with("let UDP in): z3"),
            "{}",
            apart.found
        );
    }
}
