//! Guests that are lost with their last carrier page under the key of that carrier's failure.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_catalogue::alert::PAGED_AS;
use bellwether_message::NodeId;
use bellwether_problems::{Kind, Problem};
use serde_json::json;

use crate::alerts::{Audience, OpenAlert};
use crate::context::LivingMembers;
use crate::reporters::ReportersPart;
use crate::rules::cluster_watch::TURN_TIMEOUT;
use crate::rules::losses::Epochs;
use crate::rules::peer_troubles::turn;

/// A guest that is not back within this time after its carrier pages by itself.
const BACK_WITHIN: Duration = Duration::from_secs(30);

/// The key of the alert that pages for a lost member, if its last carrier is lost, too.
pub(super) fn paged_as(node: &ReportersPart, member: &NodeId) -> Option<String> {
    let carrier = node
        .mesh()?
        .lost_carrier_of([member])
        .filter(|carrier| carrier != member)?;
    Some(Kind::NodeFailure.key(carrier.as_str()))
}

#[derive(Debug, Default)]
pub(super) struct GuestPages {
    /// The carrier whose failure this node has reported as its guest.
    reported: Option<NodeId>,
    /// Since when the failure of each guest names an alert that is not open.
    unexplained_since: BTreeMap<String, Duration>,
}

impl GuestPages {
    /// Reports a carrier in place of this node, if only that carrier led to the `lost` members, and returns it. All other
    /// members may be guests, too, so that no larger side reports it.
    pub(super) fn on_cut_off(&mut self, node: &ReportersPart, lost: &Epochs) -> Option<NodeId> {
        let mesh = node.mesh().filter(|mesh| !mesh.is_ephemeral(node.id()))?;
        let carrier = mesh.lost_carrier_of(lost.keys())?;
        if !node.known_alerts().is_raised(&Kind::NodeFailure.key(carrier.as_str())) {
            let words = format!(
                "Node {carrier} is down, unless the network of its guest {} has failed",
                node.id()
            );
            let context = json!({"node": carrier, "failed_node": carrier, "epoch": lost.get(&carrier)?});
            let failure = Problem::new(Kind::NodeFailure, &carrier, words).context(context);
            node.keeper().announce_failure(&failure, Audience::Mesh);
            self.reported = Some(carrier.clone());
        }
        Some(carrier)
    }

    /// Ends the alert about the carrier if that is among the members that are `back`, and takes it out of them.
    pub(super) fn on_back(&mut self, node: &ReportersPart, back: &mut Epochs) {
        if let Some(carrier) = self.reported.take_if(|carrier| back.remove(carrier).is_some()) {
            let over = Problem::new(Kind::NodeFailure, &carrier, format!("Node {carrier} is back"));
            node.keeper()
                .announce_return(over.context(json!({"node": carrier})), Audience::Mesh);
        }
    }

    /// Raises the failure of a guest again if it has outlasted that of its carrier. Call it about once a second.
    pub(super) fn check(&mut self, node: &ReportersPart) {
        let (keeper, now, before) = (
            node.keeper(),
            node.uptime(),
            std::mem::take(&mut self.unexplained_since),
        );
        let is_over =
            |cause: &str| cause.starts_with(Kind::NodeFailure.name()) && !node.known_alerts().is_raised(cause);
        let is_unexplained = |alert: &OpenAlert| alert.text(PAGED_AS).is_some_and(is_over) && node.may_blame_others();
        for alert in keeper.open(Kind::NodeFailure).into_iter().filter(is_unexplained) {
            let since = before.get(&alert.subject).copied().unwrap_or(now);
            if now < since + BACK_WITHIN + turn(LivingMembers::of(node).rank(), TURN_TIMEOUT) {
                self.unexplained_since.insert(alert.subject, since);
                continue;
            }
            let mut failure = alert.into_end(Kind::NodeFailure);
            failure.words = format!("{} has outlasted its cause, and is raised again", failure.key());
            keeper.end(failure.clone());
            failure.words = format!("Node {} is down", failure.subject);
            keeper.announce_failure(&failure, Audience::Mesh);
        }
    }
}
