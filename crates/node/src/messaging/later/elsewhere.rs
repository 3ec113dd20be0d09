//! Messages that wait at any node of the mesh: each node lists and cancels them all.

use std::time::Duration;

use bellwether_broker::MAX_LATER_MESSAGES;
use bellwether_mesh::{Asked, Lane, Mesh, Subject};
use bellwether_message::{LaterId, NodeId};
use serde::{Deserialize, Serialize};

use super::{CancelError, LaterMessage, LaterMessages, Request, WaitingMessage};
use crate::node::Node;

/// A node that does not answer in time is listed as missing.
const LATER: Subject<Question, LaterAnswer> = Subject::new("later", Lane::Urgent).within(Duration::from_secs(5));

/// A question of another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Question {
    /// The messages that wait; of one principal, or all.
    List(Option<String>),
    Find(LaterId),
    Cancel(LaterId),
}

/// The messages that the question is about, or why none was cancelled.
type LaterAnswer = Result<Vec<WaitingMessage>, String>;

/// The messages that wait in the mesh.
#[derive(Debug, Clone, Default)]
pub struct MeshLater {
    /// The messages, the next one first; at most [`MAX_LATER_MESSAGES`]. Beyond it, the last messages are left out.
    pub messages: Vec<WaitingMessage>,
    /// Whether there are more.
    pub has_more: bool,
    /// Nodes that have not told theirs, because they are away or starting.
    pub missing: Vec<NodeId>,
}

impl MeshLater {
    fn add(&mut self, messages: Vec<WaitingMessage>) {
        self.messages.extend(messages);
        self.messages.sort_by_key(|message| (message.due, message.id));
        self.has_more |= self.messages.len() > MAX_LATER_MESSAGES;
        self.messages.truncate(MAX_LATER_MESSAGES);
    }
}

impl LaterMessages {
    /// Answers the questions of other nodes.
    pub(crate) fn answer_nodes(&self, mesh: &Mesh, own: &NodeId) {
        let (this, own) = (self.clone(), own.clone());
        mesh.answer(&LATER, move |question| {
            let (this, own) = (this.clone(), own.clone());
            async move { Some(this.answer(&own, question).await) }
        });
    }

    async fn answer(&self, own: &NodeId, question: Question) -> LaterAnswer {
        let view = |message: &LaterMessage| view(message, own);
        match question {
            Question::List(publisher) => {
                let schedule = self.schedule.lock();
                let is_wanted = |message: &&LaterMessage| match &publisher {
                    Some(publisher) => message.publisher == *publisher,
                    None => true,
                };
                Ok(schedule.all_waiting().filter(is_wanted).map(view).collect())
            }
            Question::Find(id) => Ok(self.schedule.lock().waiting(id).map(view).into_iter().collect()),
            Question::Cancel(id) => match self.ask(|answer| Request::Cancel(id, answer)).await {
                Some(Ok(message)) => Ok(vec![view(&message)]),
                Some(Err(CancelError::Unknown { .. })) => Ok(Vec::new()),
                Some(Err(err)) => Err(err.to_string()),
                None => Err(CancelError::Closed.to_string()),
            },
        }
    }
}

/// # Delayed messages of all nodes
impl Node {
    /// The messages that all nodes of the mesh publish later, or only the messages of one principal.
    pub async fn mesh_later(&self, publisher: Option<&str>) -> MeshLater {
        let question = Question::List(publisher.map(str::to_owned));
        let mut all = MeshLater::default();
        let own = self.messaging().later.answer(self.id(), question.clone()).await;
        all.add(own.unwrap_or_default());
        let (answers, missing) = self.ask_others(&question, |_| true).all().await;
        all.missing.extend(missing.into_keys());
        for (node, answer) in answers {
            match answer {
                Ok(messages) => all.add(messages),
                Err(_) => all.missing.push(node),
            }
        }
        all.missing.sort_unstable();
        all
    }

    /// Finds a message that any node publishes later.
    ///
    /// # Errors
    /// [`CancelError::Unknown`] or [`CancelError::Away`].
    pub async fn find_later(&self, id: LaterId) -> Result<WaitingMessage, CancelError> {
        if let Some(message) = self.messaging().later.schedule.lock().waiting(id) {
            return Ok(view(message, self.id()));
        }
        // Unless its node was restarted since, a member has the epoch in the id.
        let mut with_epoch = self.members();
        with_epoch.retain(|member| member.epoch == id.epoch);
        let may_have = |node: &NodeId| with_epoch.is_empty() || with_epoch.iter().any(|member| member.node == *node);
        let mut asked = self.ask_others(&Question::Find(id), may_have);
        let mut missing = Vec::new();
        while let Some((node, answer)) = asked.next().await {
            match answer.map(|messages| messages.into_iter().next()) {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => {}
                Err(_) => missing.push(node),
            }
        }
        missing.extend(asked.all().await.1.into_keys());
        missing.sort_unstable();
        Err(match missing.is_empty() {
            true => CancelError::Unknown { id },
            false => CancelError::Away { id, nodes: missing },
        })
    }

    /// Cancels a message that was [found](Self::find_later) at this node or another one.
    ///
    /// # Errors
    /// [`CancelError`]
    pub async fn cancel_waiting(&self, found: &WaitingMessage) -> Result<(), CancelError> {
        let (id, question) = (found.id, Question::Cancel(found.id));
        let other = found.node.as_ref().filter(|node| *node != self.id());
        let Some((node, mesh)) = other.zip(self.mesh()) else {
            return self.cancel_later(id).await.map(drop);
        };
        match mesh.ask(&LATER, node, &question).await {
            Ok(Ok(cancelled)) if cancelled.is_empty() => Err(CancelError::Unknown { id }),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(reason)) => Err(CancelError::Elsewhere {
                node: node.clone(),
                reason,
            }),
            // If it was lost on the way, the message may be cancelled: then it is unknown at the next attempt.
            Err(_) => Err(CancelError::Away {
                id,
                nodes: vec![node.clone()],
            }),
        }
    }

    /// Asks the other members for which `is_asked` holds.
    fn ask_others(&self, question: &Question, is_asked: impl Fn(&NodeId) -> bool) -> Asked<LaterAnswer> {
        let Some(mesh) = self.mesh() else {
            return Asked::default();
        };
        mesh.ask_all(&LATER, mesh.others().into_iter().filter(is_asked), question)
    }
}

fn view(message: &LaterMessage, node: &NodeId) -> WaitingMessage {
    WaitingMessage {
        id: message.id,
        due: message.due,
        instance: message.instance,
        topic: message.draft.topic.clone(),
        event: message.draft.event.to_string(),
        payload_bytes: message.draft.payload.len(),
        publisher: message.publisher.clone(),
        node: Some(node.clone()),
    }
}
