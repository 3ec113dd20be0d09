//! Questions to another node, each on a stream of its own.
//!
//! A question has a subject. The part of the program that has registered for this subject at the other node answers it.
//! Question and answer are bytes of the caller's own format.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bellwether_lock::Mutex;
use bellwether_message::NodeId;
use bellwether_protocol::control;
use bellwether_protocol::feature::Feature;
use bellwether_protocol::lane::Lane;
use quinn::{ReadError, ReadToEndError, RecvStream, SendStream};

use crate::control_stream;
use crate::mesh::Mesh;
use crate::replay::{AnswerError, finish, refuse};
use crate::shared::Shared;
use crate::zones::{LOST, NOT_PASSED_ON};

/// First byte of the request. Requests of replays begin with the number of an instance.
pub(crate) const QUESTION: u8 = 0x51;
/// Questions that a node can ask another one at once, on each lane. Further questions wait.
pub(crate) const MAX_QUESTIONS: usize = 1024;
/// Maximum size of a question, and of an answer, in bytes. A larger question gets no answer, and a larger answer is
/// lost.
const MAX_BYTES: usize = 128 * 1024 * 1024;
/// Priority of questions and answers, below every feed on the lane: they must not delay live messages.
const PRIORITY: i32 = -3;

/// An answer, or `None` if the question makes no sense.
type Answering = Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send>>;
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

impl fmt::Debug for Answerers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.lock().keys()).finish()
    }
}

/// Why a node did not answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// No link to it is up. It has not received the question.
    #[error("there is no link to the node")]
    NotLinked,
    /// It runs an earlier version, or does not know the subject.
    #[error("the node cannot answer this: its version is too old, or a listener is switched off there")]
    Refused,
    /// The link was lost. It may have received the question.
    #[error("the link to the node was lost")]
    Lost,
}

impl Mesh {
    /// Answers the questions of other nodes on a subject from now on. An answer ends early if it is no longer awaited.
    pub fn answer<F>(&self, subject: &'static str, answer: impl Fn(Vec<u8>) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Option<Vec<u8>>> + Send + 'static,
    {
        let answerer: Answerer = Arc::new(move |question| Box::pin(answer(question)));
        self.shared.answerers.0.lock().insert(subject, answerer);
    }

    /// Asks another node. Waits as long as the link is up.
    ///
    /// # Errors
    /// [`NoAnswer`].
    pub async fn ask(&self, node: &NodeId, lane: Lane, subject: &str, question: &[u8]) -> Result<Vec<u8>, NoAnswer> {
        if let Some(other) = self.shared.in_other_zone(node) {
            let (_, send, recv) = other.open(&self.shared, node, lane).await.ok_or(NoAnswer::NotLinked)?;
            return ask_on(send, recv, subject, question).await;
        }
        let session = self.shared.links.to_node(node).ok_or(NoAnswer::NotLinked)?;
        if !session.features.has(Feature::Questions) {
            return Err(NoAnswer::Refused);
        }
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
    use std::sync::Arc;
    use std::time::Duration;

    use bellwether_message::KeyRing;

    use super::*;
    use crate::host::UdpSockets;
    use crate::mesh::MeshSettings;
    use crate::supervisor::Supervisor;
    use crate::testing::{broker, source};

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
        a.answer("length", async |question: Vec<u8>| {
            (!question.is_empty()).then(|| question.len().to_string().into_bytes())
        });
        let b = start("b", vec![a.address().to_string()]).await;
        b.joined().await;
        let to = |name: &str| NodeId::new(name).unwrap();
        let ask = async |node: &str, subject: &str, question: &[u8]| {
            let node = to(node);
            let asked = b.ask(&node, Lane::Urgent, subject, question);
            tokio::time::timeout(Duration::from_secs(60), asked)
                .await
                .expect("an answer within a minute")
        };
        let long = vec![0; 5_000_000];
        assert_eq!(ask("a", "length", &long).await.unwrap(), b"5000000");
        for (node, subject, question, expected) in [
            ("a", "length", &b""[..], NoAnswer::Refused),
            ("a", "width", &long, NoAnswer::Refused),
            ("c", "length", b"1", NoAnswer::NotLinked),
        ] {
            assert_eq!(ask(node, subject, question).await, Err(expected), "{node} {subject}");
        }
        supervisor.stop().await;
    }
}
