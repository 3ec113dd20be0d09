//! Takes each request to the home of its stream, which is this node or another node.

mod answering;
mod appending;
mod forwarding;
mod managing;
mod news;
mod place;
mod queueing;
mod space;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{BoxFuture, NoAnswer, Raw};
use bellwether_message::{BatchBuilder, Envelope, HeldMessages, Instance, NodeId};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

pub use self::appending::QueuedAppend;
use self::forwarding::LastForwarded;
pub(crate) use self::managing::{Former, NewHome};
use self::news::Followed;
pub(crate) use self::place::Place;
use self::queueing::Queues;
use self::space::AppendSpace;
use crate::context::{NodeContext, random};
use crate::directory::Directory;
use crate::questions::{
    AWAY_WITHIN, Asks, PageHead, Question, RETRY_AFTER, Read, STREAM, frame, unframe, unreadable_answer,
};
use crate::requests::{Page, ReadStream, StreamError, StreamMessage};
use crate::rules::{Definition, StreamId, StreamName};
use crate::serving::Serving;

/// Longest wait for a former home. One that has handed its stream over answers in this time, and nothing is sent twice.
const LAST_ANSWER_WITHIN: Duration = Duration::from_millis(50);

/// The requests of this node that are on their way to a home.
#[derive(Debug)]
pub(crate) struct Router {
    node: Arc<NodeContext>,
    pub(crate) directory: Arc<Directory>,
    serving: Arc<Serving>,
    space: AppendSpace,
    /// Appends to streams that are not open here.
    queues: Mutex<Queues>,
    /// The idempotency keys of this node: their random beginning, and the next number.
    keys: (u64, AtomicU64),
    last_forwarded: LastForwarded,
    /// Streams of other nodes that are followed here.
    followed: Mutex<Followed>,
    newly_followed: Notify,
    /// The large messages of other nodes' streams that readers hold here.
    held: Mutex<HeldMessages>,
}

impl Router {
    pub(crate) fn new(serving: &Arc<Serving>) -> Self {
        Self {
            node: serving.node.clone(),
            directory: serving.directory.clone(),
            serving: serving.clone(),
            space: AppendSpace::default(),
            queues: Mutex::default(),
            keys: (random(&serving.node.cluster), AtomicU64::new(1)),
            last_forwarded: LastForwarded::default(),
            followed: Mutex::default(),
            newly_followed: Notify::new(),
            held: Mutex::default(),
        }
    }

    /// Finds where a stream is read.
    pub(crate) async fn place(self: &Arc<Self>, name: &StreamName) -> Result<(Place, Instance), StreamError> {
        if let Some(stream) = self.serving.opened_by_name(name) {
            let instance = stream.settings().instance;
            return Ok((Place::Here(stream), instance));
        }
        let stream = self.directory.find(name).await?;
        let instance = stream
            .settings
            .as_ref()
            .map_or(Instance::Events, |settings| settings.instance);
        Ok((self.place_of(stream).await?, instance))
    }

    pub(crate) async fn place_of(self: &Arc<Self>, stream: Definition) -> Result<Place, StreamError> {
        Ok(match self.serving.here(&stream).await? {
            Some(open) => Place::Here(open),
            None => Place::Elsewhere(self.clone(), Box::new(stream)),
        })
    }

    /// Reads a page of a stream that another node keeps.
    pub(crate) async fn page_of(
        self: &Arc<Self>,
        (id, name): (StreamId, &StreamName),
        home: &NodeId,
        read: &ReadStream,
    ) -> Result<Page, StreamError> {
        let (head, mut messages) = self.ask_with_messages(home, Read(id, read.clone())).await?;
        for message in messages
            .iter_mut()
            .filter(|message| BatchBuilder::is_alone(message.body()))
        {
            self.held.lock().share(message);
        }
        let PageHead {
            through,
            is_end,
            pending,
            last,
            lineage,
            removed,
            unloaded,
        } = head.map_err(|refused| refused.of_stream(name, home))?;
        // A message that another reader at this node holds takes no further memory.
        if unloaded.is_some_and(|unloaded| self.held.lock().is_held(unloaded.number)) && read.max_loaded.is_some() {
            let read = read.clone().loading_up_to(None);
            return Box::pin(self.page_of((id, name), home, &read)).await;
        }
        Ok(Page {
            messages: messages.into_iter().map(StreamMessage::new).collect(),
            through,
            is_end,
            pending,
            last,
            lineage,
            removed,
            unloaded,
        })
    }

    /// Asks the home of a stream, which may be this node. Waits for its restart, or for the election of another home.
    /// The question may arrive twice.
    pub(crate) async fn ask_home<Q: Asks<Question>>(
        self: &Arc<Self>,
        home: &NodeId,
        question: Q,
    ) -> Result<Q::Answer, StreamError> {
        Ok(self.ask_with_messages(home, question).await?.0)
    }

    /// Asks the home of a stream, and also returns the messages of the answer.
    async fn ask_with_messages<Q: Asks<Question>>(
        self: &Arc<Self>,
        home: &NodeId,
        question: Q,
    ) -> Result<(Q::Answer, Vec<Envelope>), StreamError> {
        let (answer, home) = self.send_to_home(home, question.into()).await?;
        unframe(&answer.0).ok_or_else(|| unreadable_answer(&home))
    }

    /// Also returns the node that has answered.
    pub(crate) async fn send_to_home(
        self: &Arc<Self>,
        home: &NodeId,
        question: Question,
    ) -> Result<(Raw, NodeId), StreamError> {
        let (framed, mut lost_at) = (frame(&question, &[]), None);
        loop {
            let id = question.stream();
            let present = id.and_then(|id| self.directory.home_of(id));
            let home = present.as_ref().unwrap_or(home);
            let patience = || match id {
                Some(id) => self.directory.patience(id),
                None if self.node.is_away(home) => Duration::ZERO,
                None => AWAY_WITHIN,
            };
            let answer = match id {
                Some(id) => self.send_unless_replaced(id, home, &framed).await,
                None => self.send(home, &framed).await,
            };
            match answer {
                Ok(answer) => return Ok((answer, home.clone())),
                Err(_) if self.directory.is_stopping() => return Err(StreamError::Stopping),
                // The question is repeated for a while: a node refuses questions until its streams are there after a
                // start, and while the stream moves.
                Err(_) if lost_at.get_or_insert_with(Instant::now).elapsed() < patience() => self.pause(id, home).await,
                Err(_) => {
                    return Err(match id {
                        Some(id) => self.directory.away(id, home.clone()),
                        None => StreamError::HomeAway { home: home.clone() },
                    });
                }
            }
        }
    }

    /// Sends a question to the home of a stream once, and waits as [`send`](Self::send) does, until another home is elected.
    async fn send_unless_replaced(
        self: &Arc<Self>,
        id: StreamId,
        home: &NodeId,
        question: &Raw,
    ) -> Result<Raw, NoAnswer> {
        tokio::select! {
            biased;
            answer = self.send(home, question) => answer,
            () = async {
                self.directory.elected_instead(id, home).await;
                sleep(LAST_ANSWER_WITHIN).await;
            } => Err(NoAnswer::Lost),
        }
    }

    /// Waits before a question about a stream is sent again.
    async fn pause(&self, id: Option<StreamId>, home: &NodeId) {
        match id {
            Some(id) => drop(timeout(RETRY_AFTER, self.directory.elected_instead(id, home)).await),
            None => sleep(RETRY_AFTER).await,
        }
    }

    /// Sends a question with its messages once, and waits as [`send`](Self::send) does.
    async fn ask_with<Q: Asks<Question>>(
        self: &Arc<Self>,
        node: &NodeId,
        question: Q,
        messages: &[Envelope],
    ) -> Result<Q::Answer, NoAnswer> {
        let answer = self.send(node, &frame(&question.into(), messages)).await?;
        Ok(unframe(&answer.0).ok_or(NoAnswer::Refused)?.0)
    }

    /// Sends a question once, and waits until the link is lost, or the node is found down.
    ///
    /// Boxed, because an answer may have to ask, too.
    fn send<'a>(self: &'a Arc<Self>, node: &'a NodeId, question: &'a Raw) -> BoxFuture<'a, Result<Raw, NoAnswer>> {
        Box::pin(async move {
            if node == self.node.own() {
                return self.answer(question).await.ok_or(NoAnswer::Refused);
            }
            let mesh = self.node.mesh.as_ref().ok_or(NoAnswer::NotLinked)?;
            mesh.ask(&STREAM, node, question).await
        })
    }
}
