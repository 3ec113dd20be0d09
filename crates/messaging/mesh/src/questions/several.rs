//! Asks several nodes: all at once, and only those that can answer.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_message::NodeId;
use tokio::task::JoinSet;

use super::{NoAnswer, Subject, Wire};
use crate::shared::{Mesh, Shared};

/// A question that several nodes are asked. Dropping it withdraws the question.
#[derive(Debug)]
#[must_use = "the question is withdrawn when this is dropped"]
pub struct Asked<A> {
    open: JoinSet<(NodeId, Result<A, NoAnswer>)>,
    missing: Missing,
}

/// The nodes that have not answered a question, each with the reason.
pub type Missing = BTreeMap<NodeId, NoAnswer>;

/// Nobody is asked: the node is in no mesh.
impl<A> Default for Asked<A> {
    fn default() -> Self {
        Self {
            open: JoinSet::new(),
            missing: Missing::new(),
        }
    }
}

impl<A: 'static> Asked<A> {
    /// The next answer to arrive; `None` if no more will. Cancel safe.
    pub async fn next(&mut self) -> Option<(NodeId, A)> {
        loop {
            match self.open.join_next().await? {
                Ok((node, Ok(answer))) => return Some((node, answer)),
                Ok((node, Err(reason))) => drop(self.missing.insert(node, reason)),
                Err(err) if err.is_panic() => std::panic::resume_unwind(err.into_panic()),
                // The runtime ends, and this task with it.
                Err(_) => {}
            }
        }
    }

    /// Waits for the remaining answers. Also returns all nodes that have not answered.
    pub async fn all(mut self) -> (BTreeMap<NodeId, A>, Missing) {
        let mut answers = BTreeMap::new();
        while let Some((node, answer)) = self.next().await {
            answers.insert(node, answer);
        }
        (answers, self.missing)
    }
}

impl Mesh {
    /// Asks nodes at the same time, in a way of the caller's choice. `ask` is not called for a node that
    /// [is away](Self::is_away), and its future is dropped when its node is found down.
    pub fn ask_each<A: Send + 'static, F>(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        ask: impl FnMut(NodeId) -> F,
    ) -> Asked<A>
    where
        F: Future<Output = Result<A, NoAnswer>> + Send + 'static,
    {
        ask_each(&self.shared, nodes, ask)
    }

    /// Asks [each](Self::ask_each) of these nodes the same question.
    pub fn ask_all<Q: Wire, A: Wire + Send + 'static>(
        &self,
        subject: &Subject<Q, A>,
        nodes: impl IntoIterator<Item = NodeId>,
        question: &Q,
    ) -> Asked<A> {
        let (route, question) = (subject.route, Arc::<[u8]>::from(question.to_bytes()));
        self.ask_each(nodes, |node| {
            let (mesh, question) = (self.clone(), question.clone());
            async move { A::from_bytes(mesh.ask_in_time(route, &node, &question).await?).ok_or(NoAnswer::Lost) }
        })
    }
}

/// See [`Mesh::ask_each`].
pub(crate) fn ask_each<A: Send + 'static, F>(
    shared: &Arc<Shared>,
    nodes: impl IntoIterator<Item = NodeId>,
    mut ask: impl FnMut(NodeId) -> F,
) -> Asked<A>
where
    F: Future<Output = Result<A, NoAnswer>> + Send + 'static,
{
    let mut asked = Asked::default();
    for node in nodes {
        if shared.members.is_away(&node) {
            asked.missing.insert(node, NoAnswer::Away);
            continue;
        }
        let shared = shared.clone();
        let asking = Box::pin(ask(node.clone()));
        asked.open.spawn(async move {
            let answer = shared.members.unless_away(&node, asking).await;
            (node, answer.unwrap_or(Err(NoAnswer::Lost)))
        });
    }
    asked
}
