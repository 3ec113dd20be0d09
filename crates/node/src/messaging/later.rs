//! Publishing messages later: a node keeps them until they are due.
//!
//! One task has the schedule, writes its journal and publishes. A message that is due is published with its id as
//! idempotency key. If the node ends before the journal records it as published, it is published again, and an instance
//! on disk and a stream recognise it.

mod elsewhere;
mod journal;
mod keeper;
mod writing;

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;

#[doc(inline)]
pub use bellwether_broker::{LaterMessage, MAX_LATER_BYTES, MAX_LATER_MESSAGES, MAX_LATER_TIME, Share};
use bellwether_broker::{PublishError, Schedule};
use bellwether_catalogue::spelling::canonical_draft;
#[doc(inline)]
pub use bellwether_message::views::LaterMessage as WaitingMessage;
use bellwether_message::{Draft, IDEMPOTENCY_KEY, Instance, MessageId, NodeId, Timestamp};
#[doc(inline)]
pub use bellwether_message::{Due, LaterId};
use bellwether_store::Disk;
use tokio::sync::{mpsc, oneshot};

pub use self::elsewhere::MeshLater;
use self::journal::HostTime;
pub(crate) use self::keeper::Keeper;
use crate::messaging::publishing::Attempt;
use crate::node::Node;

/// Requests that wait for the task, and most that it writes together. Further requests wait.
const REQUESTS: usize = 256;
/// Longest wait for the disk when a node stops.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// A request to publish a message later.
#[derive(Debug, Clone, Copy)]
pub struct Later<'a> {
    /// When it is due.
    pub due: Due,
    /// Name of the principal that publishes it; empty for the program that contains the node.
    pub publisher: &'a str,
    /// Details of an earlier attempt, if the message may have been accepted before.
    pub attempt: Attempt<'a>,
    /// How much of the node's capacity for delayed messages the publisher may use.
    pub share: Share,
}

impl From<Due> for Later<'_> {
    fn from(due: Due) -> Self {
        Self {
            due,
            publisher: "",
            attempt: Attempt::default(),
            share: Share::All,
        }
    }
}

/// A message that the node has accepted, to publish it later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcceptedLater {
    /// The id for cancelling the message.
    pub id: LaterId,
    /// When it is due, by the clock of the node's host.
    pub due: Timestamp,
    /// Whether the node had the message already, from an earlier attempt.
    pub is_duplicate: bool,
}

/// Why a message is not published later.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LaterError {
    /// An earlier attempt was accepted, and the message is published already.
    #[error("the message is published already, as {id}")]
    Published {
        /// Id of the message.
        id: MessageId,
    },
    /// The message is due too late.
    #[error("a message can be published up to {} days later", MAX_LATER_TIME.as_secs() / 86_400)]
    TooLate,
    /// The node keeps the maximum number or size of messages.
    #[error(
        "this node already keeps {MAX_LATER_MESSAGES} messages for later, or {} MiB of them; cancel some, or wait",
        MAX_LATER_BYTES >> 20
    )]
    Full,
    /// The publisher has used up its [`Share`].
    #[error(
        "this node already keeps {} messages of this publisher for later, or {} MiB of them: more needs the right to \
         administer; cancel some, or wait",
        MAX_LATER_MESSAGES / 2,
        MAX_LATER_BYTES >> 21
    )]
    ShareUsed,
    /// The instance is on disk, and the message could not be written.
    #[error("the message could not be written to the data directory")]
    Storage {
        /// The error of the file system.
        source: io::Error,
    },
    /// The message is invalid, or the node is stopping.
    #[error(transparent)]
    Publish(#[from] PublishError),
}

/// Why a message was not cancelled.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CancelError {
    /// No such message waits: it is published, or was cancelled.
    #[error("there is no message `{id}` to publish later: it is published, or was cancelled")]
    Unknown {
        /// The id.
        id: LaterId,
    },
    /// The message may wait at one of these nodes, which do not answer.
    #[error(
        "the message `{id}` may still wait at {}: cancel it once that answers again",
        names(nodes)
    )]
    Away {
        /// The id.
        id: LaterId,
        /// The nodes.
        nodes: Vec<NodeId>,
    },
    /// The node with the message has not cancelled it.
    #[error("node `{node}`: {reason}")]
    Elsewhere {
        /// The node.
        node: NodeId,
        /// Its reason.
        reason: String,
    },
    /// The cancellation could not be written. The message still waits.
    #[error("the data directory cannot be written; the message still waits")]
    Storage {
        /// The error of the file system.
        source: io::Error,
    },
    /// The node is stopping.
    #[error("the node is stopping")]
    Closed,
}

fn names(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| format!("node `{node}`")).collect();
    names.join(" or ")
}

/// # Publish later
impl Node {
    /// Publishes a message when it is due. Until then it can be [cancelled](Self::cancel_later).
    ///
    /// The message is on disk when this returns, and survives a restart. If it became due in the meantime, it is published at
    /// once. While the disk is broken, a message of an instance in memory is accepted all the same, and waits in memory.
    ///
    /// A message with an idempotency key is accepted once, as by [`publish_once`](Self::publish_once). Dropping the
    /// future does not cancel the message.
    ///
    /// # Errors
    /// [`LaterError`]; the message is not published later.
    pub async fn publish_later<'a>(
        &self,
        instance: Instance,
        draft: &Draft,
        later: impl Into<Later<'a>>,
    ) -> Result<AcceptedLater, LaterError> {
        let Later {
            due,
            publisher,
            attempt,
            share,
        } = later.into();
        let mut draft = canonical_draft(instance, draft).into_owned();
        let checked = draft.check(self.max_payload_bytes(instance));
        checked.map_err(PublishError::from)?;
        let clock = self.broker().timestamp();
        let (due, delay) = match due {
            Due::At(time) => (time, None),
            Due::After(delay) => (clock.after(delay), Some(delay)),
        };
        if due > clock.after(MAX_LATER_TIME) {
            return Err(LaterError::TooLate);
        }
        if let Some(key) = attempt.key
            && draft.headers.view().idempotency_key().is_none()
        {
            // If the headers have no space left, this key is left out.
            let _ = draft.headers.push(IDEMPOTENCY_KEY, key);
        }
        let message = LaterMessage {
            // The task gives it a number.
            id: LaterId {
                epoch: self.epoch(),
                number: 0,
            },
            instance,
            draft: Arc::new(draft),
            publisher: publisher.to_owned(),
            due,
            delay,
            is_on_disk: true,
        };
        let first_sent = attempt.first_sent;
        let accepted = self
            .messaging()
            .later
            .ask(|answer| Request::Add(message, first_sent, share, answer));
        accepted.await.unwrap_or(Err(PublishError::Closed.into()))
    }

    /// The messages that this node publishes later, the next one first. [`mesh_later`](Self::mesh_later) has the
    /// messages of all nodes.
    pub fn later(&self) -> Vec<LaterMessage> {
        let schedule = self.messaging().later.schedule.lock();
        let mut waiting: Vec<LaterMessage> = schedule.all_waiting().cloned().collect();
        waiting.sort_by_key(|message| (message.due, message.id));
        waiting
    }

    /// Cancels a message that this node publishes later, and returns it. For one at any node, see
    /// [`find_later`](Self::find_later).
    ///
    /// # Errors
    /// [`CancelError`]
    pub async fn cancel_later(&self, id: LaterId) -> Result<LaterMessage, CancelError> {
        let cancelled = self.messaging().later.ask(|answer| Request::Cancel(id, answer)).await;
        cancelled.unwrap_or(Err(CancelError::Closed))
    }
}

/// The messages of a node that it publishes later.
#[derive(Debug, Clone)]
pub(crate) struct LaterMessages {
    schedule: Arc<Mutex<Schedule>>,
    requests: mpsc::Sender<Request>,
}

#[derive(Debug)]
enum Request {
    Add(
        LaterMessage,
        Option<Duration>,
        Share,
        ResultSender<AcceptedLater, LaterError>,
    ),
    Cancel(LaterId, ResultSender<LaterMessage, CancelError>),
    /// Answered once nothing is being written, and nothing more will be.
    Stop(oneshot::Sender<()>),
}

type ResultSender<T, E> = oneshot::Sender<Result<T, E>>;

impl LaterMessages {
    /// Reads the journal of an earlier epoch, and takes over the messages that `refused` has in memory, the refused
    /// node that this node replaces. `clock` and `uptime` are the present time. Blocks. The [`Keeper`] does the rest.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        (clock, uptime): (Timestamp, Duration),
        refused: Option<&Self>,
    ) -> (Self, Keeper) {
        let (journal, mut messages) = match journal::open(disk, data_dir, &HostTime::at(clock)) {
            Ok((journal, messages)) => (Ok(journal), messages),
            Err(err) => {
                tracing::error!(data_dir = %data_dir.display(), %err, "cannot read the messages to publish later: they stay where they are");
                (Err(err.to_string()), Vec::new())
            }
        };
        if let Some(refused) = refused {
            let schedule = refused.schedule.lock();
            let written: HashSet<LaterId> = messages.iter().map(|message| message.id).collect();
            let in_memory = schedule
                .all_waiting()
                .filter(|message| !message.is_on_disk && !written.contains(&message.id));
            messages.extend(in_memory.cloned());
        }
        let mut schedule = Schedule::default();
        schedule.follow_clock(clock, uptime);
        for message in messages {
            schedule.add(message, clock, uptime);
        }
        let schedule = Arc::new(Mutex::new(schedule));
        let (requests, incoming) = mpsc::channel(REQUESTS);
        let keeper = Keeper::new(schedule.clone(), incoming, journal);
        (Self { schedule, requests }, keeper)
    }

    /// The number of the waiting messages, and of those among them that are only in memory.
    pub(crate) fn count(&self) -> (u64, u64) {
        let schedule = self.schedule.lock();
        schedule.all_waiting().fold((0, 0), |(all, in_memory), message| {
            (all + 1, in_memory + u64::from(!message.is_on_disk))
        })
    }

    /// The message that waits with this idempotency key on a topic.
    pub(crate) fn with_key(&self, instance: Instance, topic: &str, key: &str) -> Option<AcceptedLater> {
        let schedule = self.schedule.lock();
        let known = schedule.with_key(instance, topic, key)?;
        Some(AcceptedLater {
            id: known.id,
            due: known.due,
            is_duplicate: true,
        })
    }

    /// Ends the writing, so that the next epoch can read the journal. The messages of the present epoch must be stored.
    pub(crate) async fn stop(&self) {
        if tokio::time::timeout(STOP_WITHIN, self.ask(Request::Stop))
            .await
            .is_err()
        {
            tracing::error!("the disk does not answer: messages that were published later may be published again");
        }
    }

    /// Sends a request to the task. `None` if the node has stopped.
    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.requests.send(request(answer)).await.ok()?;
        answered.await.ok()
    }
}
