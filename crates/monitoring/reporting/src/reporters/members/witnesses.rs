//! Asks other nodes whether they reach a member that this node has lost. If one does, the member is not down: a link is
//! missing, which has an alert of its own.

use std::time::Duration;

use bellwether_mesh::{CLOCK, Lane, Member, MemberState, Mesh, Raw, Subject};
use bellwether_message::NodeId;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Asks whether a node answers the asked node. It takes less than the second for which losses settle, so no alert waits.
const REACHES: Subject<NodeId, bool> = Subject::new("reaches", Lane::Urgent).within(Duration::from_millis(900));
/// Time that the lost member has for its answer to a witness.
const ANSWER_WITHIN: Duration = Duration::from_millis(700);
/// Nodes that are asked about one member.
const WITNESSES: usize = 3;
/// Questions at one time. No questions are asked about further members: many losses at once are not missing links.
const MAX_QUESTIONS: usize = 5 * WITNESSES;

/// Answers the questions of other nodes.
pub(crate) fn answer_nodes(mesh: &Mesh) {
    let asked = mesh.clone();
    mesh.answer(&REACHES, move |lost| {
        let mesh = asked.clone();
        async move {
            let is_linked = mesh
                .zone_members()
                .iter()
                .any(|member| member.node == lost && is_linked(member));
            // This node may only be late in noticing the loss. Every node answers the question for its time.
            let question = Raw::default();
            Some(
                is_linked
                    && matches!(
                        timeout(ANSWER_WITHIN, mesh.ask(&CLOCK, &lost, &question)).await,
                        Ok(Ok(_))
                    ),
            )
        }
    });
}

/// The questions of this node that are not answered yet.
#[derive(Debug, Default)]
pub(super) struct Witnesses(JoinSet<Option<NodeId>>);

impl Witnesses {
    pub(super) fn ask_about(&mut self, mesh: &Mesh, lost: &NodeId) {
        if self.0.len() >= MAX_QUESTIONS {
            return;
        }
        let mut members = mesh.zone_members();
        // Each node asks the nodes after it, so that no node is asked by all.
        let own = members.iter().position(|member| member.state == MemberState::Own);
        members.rotate_left(own.unwrap_or_default());
        for witness in members.into_iter().filter(is_linked).take(WITNESSES) {
            let (mesh, lost) = (mesh.clone(), lost.clone());
            self.0
                .spawn(async move { mesh.ask(&REACHES, &witness.node, &lost).await.ok()?.then_some(lost) });
        }
    }

    /// Waits for the next member that a witness has reached. Cancel safe.
    pub(super) async fn reached(&mut self) -> NodeId {
        while let Some(answer) = self.0.join_next().await {
            if let Ok(Some(member)) = answer {
                return member;
            }
        }
        std::future::pending().await
    }
}

pub(super) fn is_linked(member: &Member) -> bool {
    member.state == MemberState::Alive && member.inbound && member.outbound
}
