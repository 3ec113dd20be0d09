//! Reports problems with other zones: one alert for the zone, and none for its nodes, which that zone reports itself.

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
        let before = std::mem::replace(&mut known, zones.iter().map(|zone| zone.zone.clone()).collect());
        // The alerts about a zone that is forgotten end.
        zones.extend(before.difference(&known).cloned().map(OtherZone::new));
        for zone in &zones {
            let name = &zone.zone;
            // While a relay is dialing, it is not known whether the problems are over.
            if zone.state == "connecting" && known.contains(name) {
                continue;
            }
            let is_away = zone.is_unreachable() && zone.away_ms >= AWAY_MS;
            for (alert_type, severity, lasts, what) in [
                ("zone_unreachable", Severity::Critical, is_away, "is unreachable"),
                ("zone_slow", Severity::Warning, !zone.slow.is_empty(), "is behind"),
                (
                    "zone_duplicate_names",
                    Severity::Error,
                    !zone.duplicates.is_empty(),
                    "has names twice",
                ),
            ] {
                // A node that has just started does not know for how long the zone has been away.
                if !lasts && zone.is_unreachable() && alert_type == "zone_unreachable" {
                    continue;
                }
                let alert = OwnAlert {
                    alert_type: alert_type.to_owned(),
                    subject: format!("{own}:{name}"),
                    severity,
                    message: format!("zone {name} {what}, seen from {own}: {}", zone.problem),
                    context: json!({"zone": name, "from": own, "reason": zone.reason, "nodes": zone.nodes}),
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
