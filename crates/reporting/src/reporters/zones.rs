//! Reports problems with other zones: one alert for the zone, and none for its nodes, which that zone reports itself.
//! A zone that is unreachable is reported by one of the others, not by each, and only by one that has reached it before.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_mesh::{MemberState, Mesh};
use bellwether_message::views::OtherZone;
use bellwether_message::{Severity, ZoneName};
use serde_json::json;

use crate::alerts::{Followed, OwnAlert};
use crate::node::ReportingNode;

/// Interval at which the zones are looked at.
const PERIOD: Duration = Duration::from_secs(2);
/// Time for which a zone is away before that raises an alert, in milliseconds: longer than a change of both relays.
const AWAY_MS: u64 = 10_000;
/// Further time for which zones leave that alert to the first of them, in milliseconds.
const LEFT_TO_FIRST_MS: u64 = 6_000;
const UNREACHABLE: &str = "zone_unreachable";
/// Field of an alert's context that earlier versions lack: the zone was reached before.
const REACHED: &str = "reached_before";

/// Follows the other zones. The first living node of each zone raises the alerts.
pub(super) async fn run(node: ReportingNode, mesh: Mesh, own: ZoneName) {
    mesh.joined().await;
    let (mut ticks, mut raised) = (node.interval(PERIOD), Followed::new());
    let mut known = BTreeSet::new();
    loop {
        ticks.tick().await;
        let mut living = mesh
            .zone_members()
            .into_iter()
            .filter(|member| member.state != MemberState::Down);
        let first = living.find(|member| mesh.zone_of(&member.node).is_some());
        let is_first = first.is_some_and(|first| first.node == *node.id());
        let mut zones = mesh.other_zones();
        let is_isolated = follow_isolation(&node, (&own, is_first), &zones, &mut raised);
        let is_first_zone = !zones.iter().any(|zone| zone.state == "up" && zone.zone < own);
        let away_ms = AWAY_MS + if is_first_zone { 0 } else { LEFT_TO_FIRST_MS };
        let before = std::mem::replace(&mut known, zones.iter().map(|zone| zone.zone.clone()).collect());
        // The alerts about a zone that is forgotten end.
        zones.extend(before.difference(&known).cloned().map(OtherZone::new));
        for zone in &zones {
            let name = &zone.zone;
            // While a relay is dialing, it is not known whether the problems are over.
            if zone.state == "connecting" && known.contains(name) {
                continue;
            }
            let is_reported = |by: &ZoneName| node.alerts().is_raised(&format!("{UNREACHABLE}:{by}:{name}"));
            let is_away =
                zone.is_cut_off() && zone.away_ms >= away_ms && !is_isolated && !known.iter().any(is_reported);
            for (alert_type, severity, lasts, what) in [
                (UNREACHABLE, Severity::Critical, is_away, "is unreachable"),
                ("zone_slow", Severity::Warning, !zone.slow.is_empty(), "is behind"),
                (
                    "zone_duplicate_names",
                    Severity::Error,
                    !zone.duplicates.is_empty(),
                    "has names twice",
                ),
            ] {
                // A node that has just started does not know for how long the zone has been away, nor whether others
                // have reached it. Earlier versions have also reported zones that they never reached.
                let is_mistaken = zone.never_reached && was_mistaken(&node, &format!("{UNREACHABLE}:{own}:{name}"));
                if !lasts && zone.is_unreachable() && alert_type == UNREACHABLE && !is_mistaken {
                    continue;
                }
                let alert = OwnAlert {
                    alert_type: alert_type.to_owned(),
                    subject: format!("{own}:{name}"),
                    severity,
                    message: format!("zone {name} {what}, seen from {own}: {}", zone.problem),
                    context: json!({
                        "zone": name, "from": own, "reason": zone.reason, "nodes": zone.nodes,
                        REACHED: !zone.never_reached,
                    }),
                };
                // An alert stays with the node that has raised it, until its problem is over.
                if is_first || !lasts {
                    alert.follow(
                        &node,
                        lasts,
                        &mut raised,
                        &format!("{alert_type} of zone {name} is over"),
                    );
                }
            }
        }
    }
}

/// Whether an earlier version has raised the open alert with this key about a zone of which it knew no member.
fn was_mistaken(node: &ReportingNode, key: &str) -> bool {
    if !node.alerts().is_raised(key) {
        return false;
    }
    let mut contexts = node
        .alerts()
        .open()
        .into_iter()
        .filter(|alert| alert.key == key)
        .map(|alert| alert.context);
    contexts.any(|context| !context.contains_key(REACHED) && context.get("nodes") == Some(&json!(0)))
}

/// Follows the alert that this zone reaches no other, in place of one alert for each of them. Returns whether that is so.
/// `is_first`: whether this node raises the alerts of its zone.
fn follow_isolation(
    node: &ReportingNode,
    (own, is_first): (&ZoneName, bool),
    zones: &[OtherZone],
    raised: &mut Followed,
) -> bool {
    let running = || {
        zones
            .iter()
            .filter(|zone| zone.state != "stopped" && !zone.never_reached)
    };
    let is_isolated = running().count() > 1 && running().all(OtherZone::is_unreachable);
    let longest_away = running().max_by_key(|zone| zone.away_ms).filter(|_| is_isolated);
    let lasts = longest_away.is_some_and(|zone| zone.away_ms >= AWAY_MS);
    // A node that has joined its zone during a cut has reached no other.
    let is_unsure = zones.iter().any(|zone| zone.never_reached);
    if (lasts && is_first) || (running().count() <= 1 && !is_unsure) || running().any(|zone| zone.state == "up") {
        let problem = longest_away.map_or("", |zone| &zone.problem);
        let alert = OwnAlert {
            alert_type: UNREACHABLE.to_owned(),
            subject: own.to_string(),
            severity: Severity::Critical,
            message: format!("zone {own} reaches no other zone: {problem}"),
            context: json!({"zone": own, "from": own}),
        };
        alert.follow(node, lasts, raised, &format!("zone {own} reaches other zones again"));
    }
    is_isolated
}
