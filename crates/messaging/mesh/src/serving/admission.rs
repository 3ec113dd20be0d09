//! Admission to links: only nodes of this mesh, one running node for each name, and a maximum number of members.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{NodeId, Source};
use bellwether_protocol::conflict::first_yields;
use bellwether_protocol::feature::{Feature, Features};
use bellwether_protocol::life::Life;
use bellwether_protocol::member::row_of;
use quinn::Connection;
use tokio::time::Instant;

use crate::linking::links::Link;
use crate::network::close::Close;
use crate::network::identity::certified_node;
use crate::shared::Shared;

/// Time that an older epoch has to show that it is running before a newer one replaces it.
const OLDER_EPOCH_ANSWERS_WITHIN: Duration = Duration::from_millis(1500);
/// Interval at which the older epoch is pinged, or its link awaited.
const ANSWER_POLL: Duration = Duration::from_millis(50);

/// Returns the name and address of each second node that an open alert names.
pub(crate) type ReportedDuplicates = Box<dyn Fn() -> Vec<(NodeId, SocketAddr)> + Send + Sync>;

impl Shared {
    /// The node that has answered a dial, if nothing shows that it belongs to this mesh. Clouds give the address of a removed
    /// host to the next one, of whatever system. So only a seed may lead to a node that is not known by its name.
    pub(crate) fn stranger_on(&self, link: &Link, connection: &Connection) -> Option<NodeId> {
        let (node, zone) = (certified_node(connection)?, self.other_zone_of(connection));
        let is_of_seed = self.members.has_seed_at(link.address);
        if is_of_seed || link.is_for(&node) || node == self.own.node || self.known_epoch(&node).is_some() {
            return None;
        }
        // Another zone has told this node where the members of its own zone are.
        let in_directory = self
            .zones
            .as_ref()
            .map(|zones| zones.own_addresses(self.started.elapsed()));
        if zone.is_none() && in_directory.is_some_and(|addresses| addresses.contains(&link.address)) {
            return None;
        }
        let remembered = self.members.remembered().members();
        let zones = self.zones.as_ref().map(|zones| zones.names()).unwrap_or_default();
        let is_remembered = remembered
            .iter()
            .any(|member| member.node == node || (zone.is_some() && member.zone == zone));
        let is_running = self.members.roster().is_running(&node);
        (!is_remembered && !is_running && !zone.is_some_and(|zone| zones.contains(&zone))).then_some(node)
    }

    /// Whether a node that has identified itself at this address may be linked with: there is one epoch per node id,
    /// and a maximum number of members. Called for both directions of a link, before anything is recorded.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        source: &Source,
        address: SocketAddr,
        joined: bool,
        features: Features,
    ) -> Result<(), Close> {
        if source.node == self.own.node {
            if source.epoch == self.own.epoch {
                return Err(Close::OwnDial);
            }
            if !first_yields((self.own.epoch, self.members.is_established()), (source.epoch, joined)) {
                return Err(self.refuse_duplicate(&source.node, address));
            }
            self.supervisor.fail(format!(
                "duplicate_node_id: another node named `{}` is in the mesh",
                self.own.node
            ));
            return Err(Close::Gone);
        }
        if self.newest_epoch(&source.node) > Some(source.epoch) {
            return Err(Close::StaleEpoch);
        }
        let known = self.known_epoch(&source.node);
        let is_new = !joined && features.has(Feature::FirstJoin) && known != Some(source.epoch);
        if is_new && self.is_name_kept(&source.node, address) {
            return Err(self.refuse_duplicate(&source.node, address));
        }
        // An older epoch has been part of the mesh, so only a newcomer yields to it.
        if let Some(epoch) = known.filter(|known| !joined && *known < source.epoch) {
            let node = source.node.clone();
            if self.is_still_running(&Source { node, epoch }).await {
                return Err(self.refuse_duplicate(&source.node, address));
            }
        }
        if !self.members.roster().has_capacity_for(&source.node) {
            return Err(Close::Full);
        }
        if known != Some(source.epoch) {
            self.duplicates.lock().on_admitted(&source.node, address);
        }
        Ok(())
    }

    /// Whether a name is kept for its member, which may be rebooting: the node at this address was refused as a second one.
    fn is_name_kept(&self, node: &NodeId, address: SocketAddr) -> bool {
        let was_refused_here = self.duplicates.lock().has(node, address, self.started.elapsed());
        let reported = self.reported_duplicates.get().map(|reported| reported());
        if !was_refused_here && !reported.unwrap_or_default().contains(&(node.clone(), address)) {
            return false;
        }
        let member = row_of(&self.members.in_zone(), node).cloned();
        let life = Life::of(member.as_ref(), self.lives.notice_of(node).as_ref());
        life != Some(Life::Forgotten) && !self.lives.is_ephemeral(node)
    }

    /// Records that a second node with the name of a member is refused.
    fn refuse_duplicate(&self, node: &NodeId, address: SocketAddr) -> Close {
        if self.duplicates.lock().record(node, address, self.started.elapsed()) {
            tracing::warn!(%node, %address, "refused a second node with the name of a member");
        }
        Close::DuplicateNodeId
    }

    /// Whether an older epoch shows in time that it is running. Waits for the whole time if there is no link to it,
    /// because it may just be dialed again.
    async fn is_still_running(&self, older: &Source) -> bool {
        let deadline = Instant::now() + OLDER_EPOCH_ANSWERS_WITHIN + self.links.round_trip(&older.node);
        while !self.members.roster().is_epoch_over(older) && Instant::now() < deadline {
            if self.links.ping(older, deadline.duration_since(Instant::now())).await == Some(true) {
                return true;
            }
            tokio::time::sleep(ANSWER_POLL).await;
        }
        false
    }

    /// Fails this node: its name belongs to another, or a newer epoch of it is known.
    pub(crate) fn fail_as_duplicate(&self, close: Close, address: SocketAddr) {
        let (reason, node) = (close.name(), &self.own.node);
        if close == Close::StaleEpoch {
            self.supervisor.fail(format!(
                "{reason}: the node at {address} knows a newer epoch of `{node}`; if no other node has this name, the \
                 clock was set back: start it again"
            ));
        } else {
            self.supervisor.fail(format!(
                "{reason}: the node at {address} knows another node named `{node}`; give this one another name with --name \
                 or, if it replaces a node that is gone for good, run `bellwether forget {node}` at a member"
            ));
        }
    }
}
