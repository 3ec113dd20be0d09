//! Finds other zones that cannot meet, such as two sites behind NAT. Their hub reaches both, and would see nothing wrong.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_message::ZoneName;
use bellwether_protocol::lane::Lane;

use crate::questions::Subject;
use crate::shared::Mesh;

/// Asks for the zones that a node knows and has never reached.
const NEVER_REACHED: Subject<(), Vec<ZoneName>> =
    Subject::new("zones.never_reached", Lane::Urgent).within(Duration::from_millis(800));

impl Mesh {
    pub(crate) fn answer_about_zones(&self) {
        let mesh = self.clone();
        self.answer(&NEVER_REACHED, move |()| {
            let unreached = mesh.other_zones().into_iter().filter(|other| other.never_reached);
            std::future::ready(Some(unreached.map(|other| other.zone).collect()))
        });
    }

    /// Pairs of running zones that have never reached each other. Asks the zones for which this node is the relay.
    pub async fn zones_apart(&self) -> BTreeSet<[ZoneName; 2]> {
        let mut running = self.other_zones();
        running.retain(|other| other.state == "up");
        let read_here = running
            .iter()
            .filter(|other| running.len() > 1 && other.relay.as_ref() == Some(&self.shared.own.node));
        let relays = Vec::from_iter(read_here.filter_map(|other| other.remote_relay.clone()));
        let (answers, _) = self.ask_all(&NEVER_REACHED, relays, &()).all().await;
        let mut pairs = BTreeSet::new();
        for (relay, unreached) in answers {
            let Some(one) = self.zone_of(&relay) else { continue };
            let others = running
                .iter()
                .map(|other| &other.zone)
                .filter(|other| unreached.contains(other));
            pairs.extend(others.map(|other| [other.min(&one).clone(), other.max(&one).clone()]));
        }
        pairs
    }
}
