//! The members of a node: their states, and how they are forgotten or stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_mesh::{ForgetError, Life, MemberLife, Mesh, Parting};
use bellwether_message::{NodeId, ZoneName};

use crate::hooks;
use crate::members::Kept;
use crate::node::Node;

/// # Members that come and go
impl Node {
    /// All members of all zones with their states, by name. Unlike [`members`](Self::members), it also has those that have
    /// stopped, or have been down for more than five minutes. They stay until they are [forgotten](Self::forget).
    pub fn member_lives(&self) -> Vec<MemberLife> {
        let mut lives = self.mesh().map(Mesh::listed_lives).unwrap_or_default();
        lives.retain(|member| member.life != Life::Forgotten);
        lives
    }

    /// Gives up a member that has stopped or is down, at all nodes: its copies of streams are replaced at once, nobody dials
    /// it, and the alerts about it end. If it returns, it is a new member. Returns the work that only the member had, which
    /// raises the alert `work_lost`.
    ///
    /// # Errors
    /// [`ForgetError`]; nothing has changed.
    pub async fn forget(&self, member: &NodeId) -> Result<Vec<Kept>, ForgetError> {
        let mesh = self
            .mesh()
            .ok_or_else(|| ForgetError::Unknown { node: member.clone() })?;
        mesh.forget(member).await?;
        Ok(hooks::on_forgotten(self, member))
    }

    /// [Forgets](Self::forget) all lasting members of this node's zone that are down. Returns these, each with the work that
    /// only it had. Members that have stopped cleanly stay.
    ///
    /// # Errors
    /// [`ForgetError::MayBeCutOff`] if this node reaches no other, or more members are down than run; nothing has changed.
    pub async fn forget_down(&self) -> Result<BTreeMap<NodeId, Vec<Kept>>, ForgetError> {
        self.forget_down_if(false).await
    }

    /// Like [`forget_down`](Self::forget_down), also at a node that may be cut off. To such a node, all others are down.
    ///
    /// # Errors
    /// None at present.
    pub async fn forget_down_by_force(&self) -> Result<BTreeMap<NodeId, Vec<Kept>>, ForgetError> {
        self.forget_down_if(true).await
    }

    async fn forget_down_if(&self, is_forced: bool) -> Result<BTreeMap<NodeId, Vec<Kept>>, ForgetError> {
        let Some(mesh) = self.mesh() else {
            return Ok(BTreeMap::new());
        };
        let forgotten = mesh.forget_down(is_forced).await?.into_iter();
        Ok(forgotten
            .map(|member| (member.clone(), hooks::on_forgotten(self, &member)))
            .collect())
    }

    /// [Forgets](Self::forget) another zone that has stopped or is unreachable, with all its hosts. Returns these, each with
    /// the work that only it had.
    ///
    /// # Errors
    /// [`ForgetError`]; nothing has changed.
    pub async fn forget_zone(&self, zone: &ZoneName) -> Result<BTreeMap<NodeId, Vec<Kept>>, ForgetError> {
        let mesh = self
            .mesh()
            .ok_or_else(|| ForgetError::UnknownZone { zone: zone.clone() })?;
        let forgotten = mesh.forget_zone(zone).await?.into_iter();
        Ok(forgotten
            .map(|member| (member.clone(), hooks::on_forgotten(self, &member)))
            .collect())
    }

    /// Tells the members that this node is about to [stop](Self::shutdown), and will be back within this time. Until then,
    /// its absence raises no warning; without this call, that is ten minutes. From now on it gets no new copies.
    pub async fn announce_stop(&self, back_within: Duration) {
        if let Some(mesh) = self.mesh() {
            mesh.announce_parting(Parting::Stops, Some(back_within)).await;
        }
    }

    /// Announces that the whole mesh stops, so that no stream moves, and asks all other nodes to stop. The caller then
    /// [stops](Self::shutdown) this node. Returns the nodes that go on running: those that do not answer, and embedded
    /// nodes whose programs do not await [`stop_requested`](Self::stop_requested).
    pub async fn stop_others(&self, back_within: Option<Duration>) -> Vec<NodeId> {
        match self.mesh() {
            Some(mesh) => mesh.stop_others(back_within).await,
            None => Vec::new(),
        }
    }

    /// Waits until another node [stops the whole mesh](Self::stop_others). The caller should then shut down. Cancel safe.
    pub async fn stop_requested(&self) {
        match self.mesh() {
            Some(mesh) => mesh.stop_requested().await,
            None => std::future::pending().await,
        }
    }
}
