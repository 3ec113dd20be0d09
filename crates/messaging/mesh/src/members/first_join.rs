//! How far a node has come with its first join.

use std::sync::atomic::Ordering;

use super::Members;
use crate::shared::Mesh;

impl Members {
    /// See [`Mesh::has_joined`].
    pub(crate) fn has_joined(&self) -> bool {
        self.has_joined.load(Ordering::Acquire)
    }

    /// Completes the first join, because there is no other node to wait for.
    pub(crate) fn mark_joined(&self) {
        if !self.has_joined.swap(true, Ordering::AcqRel) {
            self.notify_watchers();
        }
    }

    /// See [`Mesh::is_first_to_start`].
    pub(crate) fn mark_first_to_start(&self) {
        self.is_first_to_start.store(true, Ordering::Release);
    }

    /// Whether this node is no longer a newcomer: it was linked with another, or is the first of its mesh.
    pub(crate) fn is_established(&self) -> bool {
        self.has_joined() || self.roster().has_been_linked()
    }

    /// See [`Mesh::is_newcomer`].
    pub(crate) fn is_newcomer(&self) -> bool {
        // A node may be the only one of its zone.
        let knows_other_zones = self.of_all_zones.is_some() && self.all().len() > 1 && self.is_alone();
        !self.roster().is_joined(self.started.elapsed()) && !knows_other_zones
    }
}

impl Mesh {
    /// Whether the first join is complete: this node is linked in both directions with every member, or has neither
    /// seeds nor remembered members to wait for.
    pub fn has_joined(&self) -> bool {
        self.shared.members.has_joined()
    }

    /// Waits until the first join is complete. Cancel safe.
    pub async fn joined(&self) {
        let mut members = self.watch_members();
        while !self.has_joined() && members.changed().await.is_ok() {}
    }

    /// Whether this node has not been linked with all nodes of a mesh yet. Unlike [`has_joined`](Self::has_joined),
    /// this does not depend on seeds.
    pub fn is_newcomer(&self) -> bool {
        self.shared.members.is_newcomer()
    }

    /// Whether this node has no seed, had stopped in order, and has found none of its members running. It then serves
    /// although its first join may not be complete.
    pub fn is_first_to_start(&self) -> bool {
        self.shared.members.is_first_to_start.load(Ordering::Acquire)
    }
}
