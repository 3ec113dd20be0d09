//! Admission to links: only nodes of this mesh, one running node for each name, and a maximum number of members.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Epoch, NodeId, Source};
use bellwether_protocol::conflict::first_yields;
use bellwether_protocol::feature::{Feature, Features};
use bellwether_protocol::life::Life;
use bellwether_protocol::member::row_of;
use quinn::Connection;
use tokio::time::Instant;

use crate::linking::links::Link;
use crate::linking::peer_zone::other_zone_of;
use crate::network::close::Close;
use crate::network::identity::certified_node;
use crate::shared::{Mesh, Shared};

/// Time that an older epoch has to show that it is running before a newer one replaces it.
const OLDER_EPOCH_ANSWERS_WITHIN: Duration = Duration::from_millis(1500);
/// Interval at which the older epoch is pinged, or its link awaited.
const ANSWER_POLL: Duration = Duration::from_millis(50);

/// Returns the name and address of each second node that an open alert names.
pub(crate) type ReportedDuplicates = Box<dyn Fn() -> Vec<(NodeId, SocketAddr)> + Send + Sync>;

/// The node that has answered a dial, if nothing shows that it belongs to this mesh. Clouds give the address of a removed
/// host to the next one, of whatever system. So only a seed may lead to a node that is not known by its name.
pub(crate) fn stranger_on(shared: &Shared, link: &Link, connection: &Connection) -> Option<NodeId> {
    let node = certified_node(connection)?;
    let zone = other_zone_of(shared, connection);
    let is_of_seed = shared.members.has_seed_at(link.address);
    if is_of_seed || link.is_for(&node) || node == shared.own.node || known_epoch(shared, &node).is_some() {
        return None;
    }
    // Another zone has told this node where the members of its own zone are.
    let in_directory = shared
        .zones
        .as_ref()
        .map(|zones| zones.own_addresses(shared.started.elapsed()));
    if zone.is_none() && in_directory.is_some_and(|addresses| addresses.contains(&link.address)) {
        return None;
    }
    let remembered = shared.members.remembered().members();
    let zones = shared.zones.as_ref().map(|zones| zones.names()).unwrap_or_default();
    let is_remembered = remembered
        .iter()
        .any(|member| member.node == node || (zone.is_some() && member.zone == zone));
    let is_running = shared.members.roster().is_running(&node);
    (!is_remembered && !is_running && !zone.is_some_and(|zone| zones.contains(&zone))).then_some(node)
}

/// Whether a node that has identified itself at this address may be linked with: there is one epoch per node id,
/// and a maximum number of members. Called for both directions of a link, before anything is recorded.
pub(super) async fn admit(
    shared: &Arc<Shared>,
    source: &Source,
    address: SocketAddr,
    joined: bool,
    features: Features,
) -> Result<(), Close> {
    if source.node == shared.own.node {
        if source.epoch == shared.own.epoch {
            return Err(Close::OwnDial);
        }
        let own = (shared.own.epoch, shared.members.is_established());
        if !first_yields(own, (source.epoch, joined)) {
            return Err(refuse_duplicate(shared, &source.node, address));
        }
        shared.supervisor.fail(format!(
            "duplicate_node_id: another node named `{}` is in the mesh",
            shared.own.node
        ));
        return Err(Close::Gone);
    }
    if newest_epoch(shared, &source.node) > Some(source.epoch) {
        return Err(Close::StaleEpoch);
    }
    let known = known_epoch(shared, &source.node);
    let is_new = !joined && features.has(Feature::FirstJoin) && known != Some(source.epoch);
    if is_new && is_name_kept(shared, &source.node, address) {
        return Err(refuse_duplicate(shared, &source.node, address));
    }
    // An older epoch has been part of the mesh, so only a newcomer yields to it.
    if let Some(epoch) = known.filter(|known| !joined && *known < source.epoch) {
        let node = source.node.clone();
        if is_still_running(shared, &Source { node, epoch }).await {
            return Err(refuse_duplicate(shared, &source.node, address));
        }
    }
    if !shared.members.roster().has_capacity_for(&source.node) {
        return Err(Close::Full);
    }
    if known != Some(source.epoch) {
        shared.duplicates.lock().on_admitted(&source.node, address);
    }
    Ok(())
}

/// Whether a name is kept for its member, which may be rebooting: the node at this address was refused as a second one.
fn is_name_kept(shared: &Shared, node: &NodeId, address: SocketAddr) -> bool {
    let was_refused_here = shared.duplicates.lock().has(node, address, shared.started.elapsed());
    let reported = shared.reported_duplicates.get().map(|reported| reported());
    if !was_refused_here && !reported.unwrap_or_default().contains(&(node.clone(), address)) {
        return false;
    }
    let member = row_of(&shared.members.in_zone(), node).cloned();
    let life = Life::of(member.as_ref(), shared.lives.notice_of(node).as_ref());
    life != Some(Life::Forgotten) && !shared.lives.is_ephemeral(node)
}

/// Records that a second node with the name of a member is refused.
fn refuse_duplicate(shared: &Shared, node: &NodeId, address: SocketAddr) -> Close {
    if shared.duplicates.lock().record(node, address, shared.started.elapsed()) {
        tracing::warn!(%node, %address, "refused a second node with the name of a member");
    }
    Close::DuplicateNodeId
}

/// Whether an older epoch shows in time that it is running. Waits for the whole time if there is no link to it,
/// because it may just be dialed again.
async fn is_still_running(shared: &Shared, older: &Source) -> bool {
    let deadline = Instant::now() + OLDER_EPOCH_ANSWERS_WITHIN + shared.links.round_trip(&older.node);
    while !shared.members.roster().is_epoch_over(older) && Instant::now() < deadline {
        if shared.links.ping(older, deadline.duration_since(Instant::now())).await == Some(true) {
            return true;
        }
        tokio::time::sleep(ANSWER_POLL).await;
    }
    false
}

/// Highest epoch of a node that was ever known here, as far as copies show that after a restart.
pub(super) fn newest_epoch(shared: &Shared, node: &NodeId) -> Option<Epoch> {
    let copied = shared.copies.as_ref().and_then(|copies| copies.newest_epoch(node));
    known_epoch(shared, node).max(copied)
}

/// Highest epoch of a node that is known from links.
fn known_epoch(shared: &Shared, node: &NodeId) -> Option<Epoch> {
    let in_view = shared.members.roster().known_epoch(node);
    in_view.max(shared.sources.known_epoch(node))
}

impl Mesh {
    /// Nodes that were refused in the last minutes because another node with their name is running, each with the
    /// address that it advertised.
    pub fn duplicates(&self) -> Vec<(NodeId, SocketAddr)> {
        self.shared.duplicates.lock().recent(self.uptime())
    }

    /// Has this node also refuse the [duplicates](Self::duplicates) that other nodes report. `reported` is called whenever a
    /// new node asks to join, and must not keep the mesh alive. Only the first call of this method counts.
    pub fn refuse_duplicates_in(&self, reported: impl Fn() -> Vec<(NodeId, SocketAddr)> + Send + Sync + 'static) {
        self.shared.reported_duplicates.get_or_init(|| Box::new(reported));
    }
}
