//! Asks all nodes what a group has done with their messages.

use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{Lane, MemberState, Mesh};
use bellwether_message::NodeId;
use tokio::time::timeout;

use super::groups::Groups;
use crate::rules::{DoneBefore, GroupName};

/// Subject of the questions: the name of a group. The answer is a [`DoneBefore`], as JSON.
const SUBJECT: &str = "group_done";
/// Longest wait for a node, which only has to look something up.
const WITHIN: Duration = Duration::from_secs(5);

impl Groups {
    /// Answers the questions of other nodes.
    pub(super) fn answer_about_done(&self, mesh: &Mesh) {
        let this = Arc::downgrade(&self.0);
        mesh.answer(SUBJECT, move |question| {
            let this = this.upgrade().map(Self);
            async move {
                let name = GroupName::new(std::str::from_utf8(&question).ok()?).ok()?;
                serde_json::to_vec(&this?.get(&name).ok()?.done()?).ok()
            }
        });
    }

    /// What a group has done with the messages of each member.
    ///
    /// # Errors
    /// A member that does not answer, or does not run the group.
    pub async fn done(&self, name: &GroupName) -> Result<Vec<DoneBefore>, NodeId> {
        let own = self.get(name).ok().and_then(|group| group.done());
        let mut all = vec![own.ok_or_else(|| self.broker().source().node.clone())?];
        let Some(origins) = self.origins() else { return Ok(all) };
        for member in origins.mesh.members() {
            if member.state != MemberState::Own {
                let asking = origins
                    .mesh
                    .ask(&member.node, Lane::Urgent, SUBJECT, name.as_str().as_bytes());
                let answer = timeout(WITHIN, asking).await.ok().and_then(Result::ok);
                let done = answer.and_then(|answer| serde_json::from_slice(&answer).ok());
                all.push(done.ok_or(member.node)?);
            }
        }
        Ok(all)
    }
}
