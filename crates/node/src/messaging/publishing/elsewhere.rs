//! Finds messages that an earlier attempt has published at another node.
//!
//! A client that has lost the answer may try again at another node: a load balancer chooses one for each connection, or
//! its own node is gone. So before a message with an idempotency key is published, the other nodes are asked for it. They
//! remember who has asked: if that node cannot be asked at the next attempt, nobody knows whether it has published the
//! message.

mod attempts;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, PublishError};
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_lock::Mutex;
use bellwether_mesh::{Lane, Member, MemberState, Mesh, Subject, find_message};
use bellwether_message::{Draft, Envelope, Instance, LaterId, MessageId, Pattern, Timestamp, Topic};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use self::attempts::{Attempts, MessageKey, Publisher};
use super::Attempt;
use crate::internals::Internals;
use crate::messaging::later::{AcceptedLater, LaterMessages};
use crate::node::Node;

/// A node asks what another node knows of each message.
const PUBLISHED: Subject<(Publisher, Question), Vec<Knowledge>> =
    Subject::new("published", Lane::Urgent).within(WITHIN);
/// Longest wait for another node. Then the message is published or, if it may be a repetition, refused as
/// [`PublishError::UnknownOutcome`].
const WITHIN: Duration = Duration::from_secs(1);
/// Longest wait for the first join of this node. A join takes about a second, and publishers that have waited for a
/// restart try again as soon as the node accepts clients. Only repeated messages wait for it; after this time they are
/// refused.
const JOINED_WITHIN: Duration = Duration::from_secs(3);

/// The result of a search for a message at the other nodes.
#[derive(Debug)]
pub enum Searched {
    /// No other node has the message. It can be published while this is held.
    New(UnderWay),
    /// Another node has published it.
    Published(MessageId),
    /// Another node has accepted it, to publish it later.
    Later(AcceptedLater),
}

/// An attempt to publish a message at this node. Until it is dropped, other nodes do not publish the same message.
#[derive(Debug)]
pub struct UnderWay(Option<(Node, MessageKey)>);

/// What a node that is about to publish messages sends to the others.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Question {
    /// The messages, each with the time since its first attempt in milliseconds, if that may have been at any node.
    messages: Vec<(MessageKey, Option<u64>)>,
    /// Messages that it has asked about before, and has not published.
    withdrawn: Vec<MessageKey>,
}

/// What a node knows of a message.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Knowledge {
    Published(MessageId),
    Later(LaterId, Timestamp),
    /// An attempt is under way there, or the node may have forgotten one.
    Unknown,
    NotPublished {
        /// Whether it would know also what it has published before it was restarted.
        knows_earlier_epochs: bool,
        /// Nodes that have asked before.
        asked_by: Vec<Publisher>,
    },
}

/// The answers of the other nodes about a message; `None` if a node gave none.
type Answers = Vec<(Publisher, Option<Knowledge>)>;

/// The search of a node for earlier attempts, and its answers to the searches of others.
#[derive(Debug, Default)]
pub(crate) struct Elsewhere {
    attempts: Mutex<Attempts>,
    /// What to ask the other nodes next, with the receivers of the answers. All that waits is sent together.
    waiting: Mutex<(Question, Vec<oneshot::Sender<Answers>>)>,
}

/// # Publish once at several nodes
impl Node {
    /// Asks all other nodes for earlier attempts to publish a message. `None` if this node stops meanwhile.
    async fn find_attempts(&self, message: &MessageKey, first_sent: Option<Duration>) -> Option<Answers> {
        let first_sent_ms = first_sent.map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX));
        let (sender, answers) = oneshot::channel();
        self.send_to_others(|question, senders| {
            question.messages.push((message.clone(), first_sent_ms));
            senders.push(sender);
        });
        // The question is not even sent if the node has stopped just before.
        timeout(2 * WITHIN, answers).await.ok()?.ok()
    }

    /// Adds something to the next question, and has it sent.
    fn send_to_others(&self, add: impl FnOnce(&mut Question, &mut Vec<oneshot::Sender<Answers>>)) {
        let mut waiting = self.messaging().elsewhere.waiting.lock();
        let (question, senders) = &mut *waiting;
        let is_first = question.messages.is_empty() && question.withdrawn.is_empty();
        add(question, senders);
        drop(waiting);
        if is_first {
            self.supervisor()
                .spawn("ask for earlier attempts", send_question(self.clone()));
        }
    }
}

impl Internals<'_> {
    /// Finds out whether another node has a message already, before this node [publishes](Node::publish_once) it. Does
    /// not search for a message that this node has, or without an idempotency key. `is_first`: the publisher would say
    /// if there had been an earlier attempt.
    ///
    /// # Errors
    /// [`PublishError::UnknownOutcome`] if a node may have published the message that cannot be asked, or is about to;
    /// [`PublishError::Closed`] if this node is stopping.
    pub async fn search_elsewhere(
        self,
        instance: Instance,
        draft: &Draft,
        attempt: Attempt<'_>,
        is_first: bool,
    ) -> Result<Searched, PublishError> {
        let (Some(mesh), Some(key)) = (self.node.mesh(), attempt.key_of(draft)) else {
            return Ok(Searched::New(UnderWay(None)));
        };
        let attempts = &self.node.messaging().elsewhere.attempts;
        if is_first && attempts.lock().has_none_of_others() {
            return Ok(Searched::New(UnderWay(None)));
        }
        let message = MessageKey {
            instance,
            topic: canonical_topic(instance, &draft.topic).to_string(),
            key: key.to_owned(),
        };
        if is_first {
            // If others were asked, its publisher has given this attempt up, and tried again there.
            return match attempts.lock().of_others(&message).is_empty() {
                true => Ok(Searched::New(UnderWay(None))),
                false => Err(PublishError::UnknownOutcome),
            };
        }
        if self.published_before(instance, draft, attempt)?.is_some() {
            return Ok(Searched::New(UnderWay(None)));
        }
        // Its links end, too. Without them, the outcome would seem to be unknown, and publishers would give up.
        if self.node.broker().refuses_publishes_in(instance) {
            return Err(PublishError::Closed);
        }
        attempts.lock().begin(&message);
        let under_way = UnderWay(Some((self.node.clone(), message.clone())));
        if attempt.first_sent.is_some() && timeout(JOINED_WITHIN, mesh.joined()).await.is_err() {
            return Err(PublishError::UnknownOutcome);
        }
        let Some(answers) = self.node.find_attempts(&message, attempt.first_sent).await else {
            return Err(PublishError::UnknownOutcome);
        };
        let mut publishers = attempts.lock().of_others(&message);
        let knows_earlier = knows_earlier_epochs(self.node.broker(), &message, self.node.uptime());
        let mut answered = HashMap::from([(self.node.id().clone(), (self.node.epoch(), knows_earlier))]);
        let (mut is_unknown, mut is_complete) = (false, true);
        for (Publisher { node, epoch }, knowledge) in answers {
            match knowledge {
                Some(Knowledge::Published(id)) => return Ok(Searched::Published(id)),
                Some(Knowledge::Later(id, due)) => {
                    let is_duplicate = true;
                    return Ok(Searched::Later(AcceptedLater { id, due, is_duplicate }));
                }
                Some(Knowledge::Unknown) => is_unknown = true,
                Some(Knowledge::NotPublished {
                    knows_earlier_epochs,
                    asked_by,
                }) => {
                    publishers.extend(asked_by);
                    answered.insert(node, (epoch, knows_earlier_epochs));
                }
                None => is_complete = false,
            }
        }
        let has_answered = |publisher: &Publisher| {
            let answer = answered.get(&publisher.node);
            answer.is_some_and(|(epoch, knows_earlier)| *epoch == publisher.epoch || *knows_earlier)
        };
        is_unknown |= !publishers.iter().all(has_answered);
        // The first attempt may have been at any node that was there then.
        is_unknown |= attempt
            .first_sent
            .is_some_and(|ago| !is_complete || mesh.may_have_run_within(ago + WITHIN));
        match is_unknown {
            true => Err(PublishError::UnknownOutcome),
            false => Ok(Searched::New(under_way)),
        }
    }

    /// Whether another node has asked for a key that begins with `PREFIX/`. Then its publisher may have given up attempts that are
    /// still on their way to this node.
    pub(super) fn was_repeated_elsewhere(self, prefix: &str) -> bool {
        self.node.messaging().elsewhere.attempts.lock().has_others_after(prefix)
    }

    /// The message that an earlier attempt has published on a topic, at any node. `None` if that node no longer retains it,
    /// or does not answer.
    pub async fn first_message(self, id: &MessageId, topic: &Topic) -> Option<Envelope> {
        let finding = find_message(
            self.node.broker(),
            self.node.mesh(),
            id,
            Pattern::new(topic.as_str()).ok()?,
        );
        timeout(2 * WITHIN, finding).await.ok()?
    }
}

/// Sends everything that waits to the other nodes, and passes on their answers.
async fn send_question(node: Node) {
    let (question, senders) = std::mem::take(&mut *node.messaging().elsewhere.waiting.lock());
    let publisher = Publisher {
        node: node.id().clone(),
        epoch: node.epoch(),
    };
    let Some(mesh) = node.mesh() else { return };
    let mut others = node.members();
    others.retain(|member| member.state != MemberState::Own);
    let asked = mesh.ask_all(&PUBLISHED, mesh.recent_others(), &(publisher, question));
    let (mut answered, _) = asked.all().await;
    let mut answers: Vec<Answers> = senders.iter().map(|_| Answers::new()).collect();
    for Member { node, epoch, .. } in others {
        // A node that refuses the question is starting, and may have the message on its disk. So it counts as unanswered.
        let mut answer = answered.remove(&node).into_iter().flatten();
        let member = Publisher { node, epoch };
        for answers in &mut answers {
            answers.push((member.clone(), answer.next()));
        }
    }
    for (sender, answers) in senders.into_iter().zip(answers) {
        // The publisher may have gone.
        let _ = sender.send(answers);
    }
}

impl Elsewhere {
    /// Answers the questions of other nodes.
    pub(crate) fn answer_nodes(self: &Arc<Self>, mesh: &Mesh, broker: &Broker, later: &LaterMessages) {
        let (this, broker, later, started) = (self.clone(), broker.clone(), later.clone(), Instant::now());
        mesh.answer(&PUBLISHED, move |(by, question)| {
            let (this, broker, later, uptime) = (this.clone(), broker.clone(), later.clone(), started.elapsed());
            async move {
                for message in &question.withdrawn {
                    this.attempts.lock().on_withdrawn(message, &by);
                }
                // The node that asks waits for all answers together. Without an answer, it would publish a message again
                // that only waits for the disk here.
                let stored_by = Instant::now() + WITHIN / 2;
                let mut answer = Vec::new();
                for (message, first_sent_ms) in question.messages {
                    let first_sent = first_sent_ms.map(Duration::from_millis);
                    answer.push(match find(&broker, &later, &message, first_sent, stored_by).await {
                        Some(knowledge) => knowledge,
                        None if this.attempts.lock().is_under_way(&message) => Knowledge::Unknown,
                        None => Knowledge::NotPublished {
                            knows_earlier_epochs: knows_earlier_epochs(&broker, &message, uptime),
                            asked_by: this.attempts.lock().on_asked(message, &by),
                        },
                    });
                }
                Some(answer)
            }
        });
    }
}

/// Finds a message that this node has published, or publishes later. `None` if there is none. Waits for the disk until
/// `stored_by`.
async fn find(
    broker: &Broker,
    later: &LaterMessages,
    message: &MessageKey,
    first_sent: Option<Duration>,
    stored_by: Instant,
) -> Option<Knowledge> {
    let MessageKey { instance, topic, key } = message;
    let key = Some(key.as_str());
    match broker.published_before(*instance, topic, Attempt { key, first_sent }) {
        // The next publisher gets the same promise as the first: the message is on disk, if its instance is.
        Ok(Some(id)) => Some(match timeout_at(stored_by, broker.stored(&id)).await {
            Ok(Ok(())) => Knowledge::Published(id),
            Ok(Err(_)) | Err(_) => Knowledge::Unknown,
        }),
        Ok(None) => {
            let accepted = later.with_key(*instance, topic, &message.key)?;
            Some(Knowledge::Later(accepted.id, accepted.due))
        }
        Err(_) => Some(Knowledge::Unknown),
    }
}

/// Whether this node would know if it had published a message shortly before it was started.
fn knows_earlier_epochs(broker: &Broker, message: &MessageKey, uptime: Duration) -> bool {
    let attempt = Attempt {
        key: Some(&message.key),
        first_sent: Some(uptime),
    };
    broker
        .published_before(message.instance, &message.topic, attempt)
        .is_ok()
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let Some((node, message)) = self.0.take() else { return };
        node.messaging().elsewhere.attempts.lock().end(&message);
        let MessageKey { instance, topic, key } = &message;
        let (key, first_sent) = (Some(key.as_str()), None);
        let published = node
            .broker()
            .published_before(*instance, topic, Attempt { key, first_sent });
        let is_known = matches!(published, Ok(Some(_)))
            || node
                .messaging()
                .later
                .with_key(*instance, topic, &message.key)
                .is_some();
        // It may be dropped on any thread. Outside of a runtime, nothing can be sent, and the others forget it later.
        if !is_known && Handle::try_current().is_ok() {
            node.send_to_others(|question, _| question.withdrawn.push(message));
        }
    }
}
