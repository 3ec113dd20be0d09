//! Questions to another node, each on a stream of its own.
//!
//! A question has a [`Subject`], which gives the types of question and answer. The part of the program that has registered
//! for the subject at the other node answers it.

mod several;
pub(crate) mod work_stream;

use std::borrow::Cow;
use std::collections::HashMap;
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::NodeId;
use bellwether_protocol::control;
use bellwether_protocol::lane::Lane;
use futures_core::future::BoxFuture;
use quinn::{ReadError, ReadToEndError, RecvStream, SendStream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

pub(crate) use self::several::ask_each;
pub use self::several::{Asked, Missing};
use crate::linking::requests::{AnswerError, LOST, NOT_PASSED_ON, finish, refuse};
use crate::network::control_stream;
use crate::shared::{Mesh, Shared};
use crate::zones::in_other_zone;

/// First byte of the request. Requests of replays begin with the number of an instance.
pub(crate) const QUESTION: u8 = 0x51;
/// Maximum size of a question, and of an answer, in bytes. A larger question gets no answer, and a larger answer is
/// lost.
const MAX_BYTES: usize = 128 * 1024 * 1024;
/// Priority of questions and answers, below every feed on the lane: they must not delay live messages.
const PRIORITY: i32 = -3;

/// Asks for the time of another node: milliseconds since 1970, as i64 LE. Nodes that answer late do not count.
///
/// It is the cheapest question, so it also serves to see whether a node is reached. The reports of a node answer it.
pub const CLOCK: Subject<Raw, Raw> = Subject::new("clock", Lane::Urgent).within(Duration::from_secs(2));

/// A kind of question: `Q` is asked, and `A` is answered.
#[derive(Debug)]
pub struct Subject<Q, A> {
    route: Route,
    types: PhantomData<fn(Q) -> A>,
}

#[derive(Debug, Clone, Copy)]
struct Route {
    /// Is sent to other nodes, so it never changes.
    name: &'static str,
    lane: Lane,
    within: Option<Duration>,
}

impl<Q, A> Subject<Q, A> {
    /// A subject whose answers are awaited until the link is lost, or the node is found down.
    pub const fn new(name: &'static str, lane: Lane) -> Self {
        let within = None;
        Self {
            route: Route { name, lane, within },
            types: PhantomData,
        }
    }

    /// Limits the wait for an answer. After this time, the answer is [lost](NoAnswer::Lost).
    #[must_use]
    pub const fn within(mut self, time: Duration) -> Self {
        self.route.within = Some(time);
        self
    }
}

/// How a question or an answer is written. Types that serde knows are written as JSON.
pub trait Wire: Sized {
    /// The bytes that are sent.
    fn to_bytes(&self) -> Cow<'_, [u8]>;

    /// Like [`to_bytes`](Self::to_bytes), without a copy if the value has the bytes already.
    fn into_bytes(self) -> Vec<u8> {
        self.to_bytes().into_owned()
    }

    /// `None` if the bytes are malformed.
    fn from_bytes(bytes: Vec<u8>) -> Option<Self>;
}

impl<T: Serialize + DeserializeOwned> Wire for T {
    fn to_bytes(&self) -> Cow<'_, [u8]> {
        // What cannot be encoded is sent empty, and is malformed for the other node.
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        serde_json::from_slice(&bytes).ok()
    }
}

/// A question or an answer in a format of the caller. Empty for a question that has only its subject.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Raw(pub Vec<u8>);

impl Wire for Raw {
    fn to_bytes(&self) -> Cow<'_, [u8]> {
        Cow::Borrowed(&self.0)
    }

    fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        Some(Self(bytes))
    }
}

type Asking<'a> = BoxFuture<'a, Result<Vec<u8>, NoAnswer>>;
/// An answer, or `None` if the question makes no sense.
type Answering = BoxFuture<'static, Option<Vec<u8>>>;
type Answerer = Arc<dyn Fn(Vec<u8>) -> Answering + Send + Sync>;

/// The parts of this node that answer questions, by subject.
#[derive(Default)]
pub(crate) struct Answerers(Mutex<HashMap<&'static str, Answerer>>);

impl Answerers {
    /// Drops them all, with the parts of the node that they use.
    pub(crate) fn end(&self) {
        self.0.lock().clear();
    }
}

/// Why a node did not answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// It [is away](Mesh::is_away), and was not asked.
    #[error("the node is down or has stopped")]
    Away,
    /// No link to it is up. It has not received the question.
    #[error("there is no link to the node")]
    NotLinked,
    /// It does not answer this subject, or not yet.
    #[error("the node cannot answer this: it is starting, or a listener is switched off there")]
    Refused,
    /// The link was lost, the node was found down, or the answer was late or malformed. It may have received the question.
    #[error("the node does not answer, or the link to it was lost")]
    Lost,
}

impl Mesh {
    /// Answers the questions of other nodes on a subject from now on; `None` refuses a question. An answer ends early if
    /// it is no longer awaited.
    pub fn answer<Q: Wire, A: Wire, F>(&self, subject: &Subject<Q, A>, answer: impl Fn(Q) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Option<A>> + Send + 'static,
    {
        let answerer: Answerer = Arc::new(move |question| {
            let answering = Q::from_bytes(question).map(&answer);
            Box::pin(async move { answering?.await.map(A::into_bytes) })
        });
        self.shared.answerers.0.lock().insert(subject.route.name, answerer);
    }

    /// Asks another node, unless it [is away](Self::is_away).
    ///
    /// # Errors
    /// [`NoAnswer`].
    pub async fn ask<Q: Wire, A: Wire>(
        &self,
        subject: &Subject<Q, A>,
        node: &NodeId,
        question: &Q,
    ) -> Result<A, NoAnswer> {
        let answer = self.ask_in_time(subject.route, node, &question.to_bytes()).await?;
        A::from_bytes(answer).ok_or(NoAnswer::Lost)
    }

    /// Boxed, so that it is compiled once, and not in each crate that asks.
    fn ask_in_time<'a>(&'a self, route: Route, node: &'a NodeId, question: &'a [u8]) -> Asking<'a> {
        Box::pin(async move {
            if self.is_away(node) {
                return Err(NoAnswer::Away);
            }
            let asking = pin!(self.ask_bytes(node, route.lane, route.name, question));
            let asking = self.unless_away(node, asking);
            let answer = match route.within {
                Some(time) => timeout(time, asking).await.ok().flatten(),
                None => asking.await,
            };
            answer.unwrap_or(Err(NoAnswer::Lost))
        })
    }

    async fn ask_bytes(&self, node: &NodeId, lane: Lane, subject: &str, question: &[u8]) -> Result<Vec<u8>, NoAnswer> {
        if let Some(other) = in_other_zone(&self.shared, node) {
            let (_, send, recv) = other.open(&self.shared, node, lane).await.ok_or(NoAnswer::NotLinked)?;
            return ask_on(send, recv, subject, question).await;
        }
        let session = self.shared.links.to_node(node).ok_or(NoAnswer::NotLinked)?;
        let _turn = session.question_turns(lane).acquire().await;
        let connection = session
            .lane(&self.shared, lane)
            .await
            .map_err(|_| NoAnswer::NotLinked)?;
        let (send, recv) = connection.open_bi().await.map_err(|_| NoAnswer::NotLinked)?;
        ask_on(send, recv, subject, question).await
    }
}

async fn ask_on(
    mut send: SendStream,
    mut recv: RecvStream,
    subject: &str,
    question: &[u8],
) -> Result<Vec<u8>, NoAnswer> {
    send.set_priority(PRIORITY).ok();
    let request = (QUESTION, subject.to_owned());
    control_stream::write(&mut send, &request)
        .await
        .map_err(|_| NoAnswer::Lost)?;
    // If the node refuses the question, it stops reading.
    let _ = send.write_all(question).await;
    let _ = send.finish();
    read_rest(&mut recv).await.map_err(|err| match err {
        ReadToEndError::Read(ReadError::Reset(NOT_PASSED_ON)) => NoAnswer::NotLinked,
        ReadToEndError::Read(ReadError::Reset(code)) if code != LOST => NoAnswer::Refused,
        _ => NoAnswer::Lost,
    })
}

/// Reads a stream to its end, up to [`MAX_BYTES`].
///
/// Not by quinn's `read_to_end`, which reads out of order. After an ordered read, quinn-proto 0.11.19 then returns bytes
/// again that arrived twice, and panics when its count of them overflows.
async fn read_rest(recv: &mut RecvStream) -> Result<Vec<u8>, ReadToEndError> {
    let mut bytes = Vec::new();
    while let Some(chunk) = recv.read_chunk(usize::MAX, true).await? {
        if bytes.len() + chunk.bytes.len() > MAX_BYTES {
            return Err(ReadToEndError::TooLong);
        }
        bytes.extend_from_slice(&chunk.bytes);
    }
    Ok(bytes)
}

/// Answers a question. `request` begins with its kind.
pub(crate) async fn answer(
    shared: &Shared,
    request: &[u8],
    mut send: SendStream,
    mut recv: RecvStream,
) -> Result<(), AnswerError> {
    let answerer = control::decode::<(u8, String)>(request).and_then(|(_, subject)| {
        let answerers = shared.answerers.0.lock();
        answerers.get(subject.as_str()).cloned()
    });
    let Some(answerer) = answerer else {
        return refuse(&mut send);
    };
    send.set_priority(PRIORITY).ok();
    let question = read_rest(&mut recv).await.map_err(|_| AnswerError::NoRequest)?;
    let answer = tokio::select! {
        answer = answerer(question) => answer,
        _ = send.stopped() => return Ok(()),
    };
    match answer {
        Some(answer) => {
            send.write_all(&answer).await?;
            finish(&mut send).await;
            Ok(())
        }
        None => refuse(&mut send),
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::KeyRing;

    use super::*;
    use crate::mesh::MeshSettings;
    use crate::network::host::UdpSockets;
    use crate::supervisor::Supervisor;
    use crate::testing::{broker, source};

    const PATIENCE: Duration = Duration::from_secs(60);
    const LENGTH: Subject<Raw, usize> = Subject::new("length", Lane::Urgent).within(PATIENCE);

    #[tokio::test]
    async fn a_node_answers_what_it_knows() {
        let keyring = Arc::new(KeyRing::new("c", ["0123456789abcdef0123456789abcdef"]).unwrap());
        let supervisor = Supervisor::default();
        let start = async |name: &str, seeds: Vec<String>| {
            let mut settings = MeshSettings::new("c", keyring.clone(), "127.0.0.1:0".parse().unwrap());
            settings.seeds = seeds;
            let broker = broker(&source(name, 1), Some(&keyring));
            let started = Mesh::start(settings, broker, supervisor.clone(), Arc::new(UdpSockets));
            started.await.unwrap()
        };
        let a = start("a", Vec::new()).await;
        a.answer(&LENGTH, async |Raw(question)| {
            (!question.is_empty()).then_some(question.len())
        });
        let late = Subject::<(), ()>::new("late", Lane::Urgent).within(Duration::from_millis(10));
        a.answer(&late, |()| std::future::pending());
        let b = start("b", vec![a.address().to_string()]).await;
        b.joined().await;
        let [to_a, to_c] = ["a", "c"].map(|name| NodeId::new(name).unwrap());
        let long = Raw(vec![0; 5_000_000]);
        let (answers, missing) = b.ask_all(&LENGTH, [to_a.clone(), to_c.clone()], &long).all().await;
        assert_eq!(answers, [(to_a.clone(), 5_000_000)].into());
        assert_eq!(missing, [(to_c, NoAnswer::NotLinked)].into());

        assert_eq!(b.ask(&LENGTH, &to_a, &Raw::default()).await, Err(NoAnswer::Refused));
        let unknown = Subject::<Raw, usize>::new("width", Lane::Urgent).within(PATIENCE);
        assert_eq!(b.ask(&unknown, &to_a, &long).await, Err(NoAnswer::Refused));
        let malformed_question = Subject::<u8, ()>::new("late", Lane::Urgent).within(PATIENCE);
        assert_eq!(b.ask(&malformed_question, &to_a, &1).await, Err(NoAnswer::Refused));
        let malformed_answer = Subject::<u8, String>::new("length", Lane::Urgent).within(PATIENCE);
        assert_eq!(b.ask(&malformed_answer, &to_a, &1).await, Err(NoAnswer::Lost));
        assert_eq!(b.ask(&late, &to_a, &()).await, Err(NoAnswer::Lost));
        supervisor.stop().await;
    }
}
