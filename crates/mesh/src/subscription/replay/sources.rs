//! The sources that a replay reads: this node, the members, and nodes that are gone but have copies.

use std::sync::Arc;

use bellwether_message::{Epoch, NodeId, Source};
use bellwether_protocol::member::MemberState;

use super::ReplayTask;

/// A node that is gone. Others have copies of its feeds.
pub(super) struct Absent {
    /// The node, in an epoch later than all that it can have had, so that all its feeds belong to earlier epochs.
    source: Arc<Source>,
    /// The newest epoch of which there is a copy.
    newest: Epoch,
}

impl From<Source> for Absent {
    fn from(newest: Source) -> Self {
        let source = Source {
            node: newest.node,
            epoch: Epoch(u64::MAX),
        };
        Self {
            source: Arc::new(source),
            newest: newest.epoch,
        }
    }
}

impl ReplayTask<'_> {
    /// The current epochs of the nodes that are read: this node, all members, and gone nodes of which there are copies.
    pub(super) fn current_sources(&self) -> Vec<Arc<Source>> {
        let mut sources = vec![self.broker.source().clone()];
        if let Some(mesh) = self.mesh {
            let members = mesh.members();
            let is_member = |source: &Arc<Source>| {
                members
                    .iter()
                    .any(|member| member.node == source.node && member.state != MemberState::Own)
            };
            sources.extend(mesh.sources().into_iter().filter(is_member));
        }
        for Absent { source, .. } in &self.absent {
            if !sources.iter().any(|present| present.node == source.node) {
                sources.push(source.clone());
            }
        }
        sources.retain(|source| self.reads(&source.node));
        sources
    }

    /// Whether the feeds of a node are read at present.
    pub(super) fn reads(&self, node: &NodeId) -> bool {
        self.only.as_ref().is_none_or(|only| only == node)
            && self.search.as_ref().is_none_or(|search| search.wanted.reads(node))
    }

    /// The newest epoch of which there is a copy, if the source is a node that is gone.
    pub(super) fn newest_copied(&self, source: &Source) -> Option<Epoch> {
        let absent = self.absent.iter().find(|absent| *absent.source == *source);
        absent.map(|absent| absent.newest)
    }
}
