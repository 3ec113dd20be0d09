//! Groups of streams at the home of their stream, which hands out all of their jobs.

use std::sync::Arc;

use bellwether_mesh::{Lane, MemberState, Mesh};
use bellwether_message::NodeId;

use super::LOG_TARGET;
use super::group::Group;
use super::groups::Groups;
use crate::rules::definitions::Definition;
use crate::rules::{GroupFigures, GroupName};

/// Subject of the questions: the definition of a group, as JSON. So a group that was created just now is known at the
/// home, too. The answer has the figures of the group there.
const SUBJECT: &str = "stream_group";

impl Groups {
    /// Answers the questions of other nodes.
    pub(super) fn answer_nodes(&self, mesh: &Mesh) {
        let this = Arc::downgrade(&self.0);
        mesh.answer(SUBJECT, move |question| {
            let this = this.upgrade().map(Self);
            async move {
                let definition: Definition = serde_json::from_slice(&question).ok()?;
                let (this, name) = (this?, definition.name.clone());
                this.learn(vec![definition]);
                let figures = this.get(&name).ok()?.metrics_of_stream().await?;
                serde_json::to_vec(&figures).ok()
            }
        });
    }

    /// The state of a group at the home of its stream. `None` if that does not answer.
    pub(super) async fn figures_at_home(&self, group: &Group, home: &NodeId) -> Option<GroupFigures> {
        if *home == self.broker().source().node {
            return group.metrics_of_stream().await;
        }
        let definition = self.definitions().get(&group.name).cloned()?;
        let question = serde_json::to_vec(&definition).ok()?;
        let mesh = &self.origins()?.mesh;
        let answer = mesh.ask(home, Lane::Urgent, SUBJECT, &question).await.ok()?;
        serde_json::from_slice(&answer).ok()
    }

    /// Lets groups follow their stream, for as long as the node runs. Once it is deleted, its home deletes them, or any
    /// node if that is gone.
    pub(super) async fn follow_streams(self) {
        let streams = self.streams().clone();
        let mut changes = streams.changes();
        loop {
            changes.borrow_and_update();
            self.follow_homes();
            let mut ended: Vec<GroupName> = Vec::new();
            for group in self.all() {
                let Some((_, stream)) = group.stream() else { continue };
                let Some(home) = streams.former_home_of(stream) else {
                    continue;
                };
                if home == self.broker().source().node || !self.has_member(&home) {
                    ended.push(group.name.clone());
                }
            }
            for name in ended {
                tracing::info!(target: LOG_TARGET, group = %name, "a work group is deleted with its stream");
                self.delete(&name);
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    fn has_member(&self, node: &NodeId) -> bool {
        let members = self.origins().map(|origins| origins.mesh.members()).unwrap_or_default();
        let mut others = members.into_iter().filter(|member| member.state != MemberState::Own);
        others.any(|member| member.node == *node)
    }
}
