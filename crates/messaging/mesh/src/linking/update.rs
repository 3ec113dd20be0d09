//! Carries out what the roster decides after an event.

use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{NodeId, Source};
use bellwether_protocol::roster::Roster;

use crate::shared::Shared;

/// Time that a suspect has to answer a ping, beside the round trip. The roster uses the same limit.
const PING_WITHIN: Duration = Duration::from_secs(1);

/// Passes an event to the roster, publishes changes of the membership view, dials the nodes that the roster names,
/// and pings its suspects.
pub(crate) fn update(shared: &Arc<Shared>, event: impl FnOnce(&mut Roster, Duration)) {
    let applied = shared.members.apply(event);
    let is_stopping = shared.supervisor.is_stopping();
    for node in applied.to_ping.into_iter().filter(|_| !is_stopping) {
        shared.supervisor.spawn("ping", ping(shared.clone(), node));
    }
    let Some(to_dial) = applied.to_dial else { return };
    shared.members.publish(applied.completes_join, &shared.broker);
    for (node, address, is_running) in to_dial.into_iter().filter(|_| !is_stopping) {
        shared.links.ensure(shared, &node, address, is_running);
    }
}

async fn ping(shared: Arc<Shared>, node: NodeId) {
    let epoch = shared.members.roster().known_epoch(&node);
    let Some(source) = epoch.map(|epoch| Source { node, epoch }) else {
        return;
    };
    let round_trip = shared.links.round_trip(&source.node);
    shared.members.on_round_trip(&source, round_trip);
    if shared.links.ping(&source, PING_WITHIN + round_trip).await == Some(true) {
        update(&shared, |roster, now| roster.on_pong(&source, now));
    }
}
