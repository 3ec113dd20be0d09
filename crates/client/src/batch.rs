//! Publishes many messages with one request.

use std::time::Duration;

use bellwether_message::views::PeerOutcome;
use bellwether_message::{Draft, Instance, LaterId, MessageId, Timestamp};
use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::http::request::Builder;
use memchr::{memchr, memchr_iter};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::time::timeout;

use crate::assurance::Assurance;
use crate::attempts::Attempts;
use crate::client::{Client, Retry, with_body};
use crate::connection::Connection;
use crate::draft_line::{NDJSON, write_line};
use crate::error::CallError;
use crate::publish::{PublishError, Published, Unreached};
use crate::query::Path;

/// Longest answer for one message, in bytes. An answer that lists 256 peers has about 25 KiB.
const ANSWER_LINE_BYTES: usize = 1024 * 1024;

/// The result of a batch.
#[derive(Debug)]
#[non_exhaustive]
pub struct Batch {
    /// The outcome of each message, in order, as far as they are known.
    pub outcomes: Vec<Result<Published, PublishError>>,
    /// Why the other outcomes are unknown. For the messages that `outcomes` does not cover, this error shows whether
    /// they may have been published. `None` if all were answered.
    pub failure: Option<PublishError>,
}

impl Client {
    /// Publishes messages in order, with one request, and returns once the node has answered for all of them. A message
    /// that is refused does not stop the others.
    ///
    /// Each message costs a small part of a call of [`publish`](Self::publish). Their number is limited only by the
    /// memory of this program, which holds all of them as JSON. The node accepts them one after the other. If the
    /// connection is lost, the messages without an answer are sent again, and published only once, as by
    /// [`publish`](Self::publish). If the future is dropped, any of the messages may or may not be published.
    ///
    /// ```no_run
    /// use bellwether_client::{Assurance, Client, Draft, Instance, Topic};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let topic = Topic::new("orders:new")?;
    /// let drafts = (1..=100).map(|n| Draft::new(topic.clone(), "order").json(format!(r#"{{"n":{n}}}"#)));
    /// let orders: Vec<(Instance, Draft)> = drafts.map(|draft| (Instance::Events, draft)).collect();
    /// let batch = client.publish_batch(&orders, &Assurance::default()).await;
    /// let published = batch.outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    /// println!("{published} of {}", orders.len());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn publish_batch(&self, messages: &[(Instance, Draft)], assurance: &Assurance) -> Batch {
        let mut lines = Vec::new();
        let mut unsent = Vec::with_capacity(messages.len());
        for (instance, draft) in messages {
            let checked = draft.check(usize::MAX);
            if checked.is_ok() {
                write_line(&mut lines, *instance, draft);
            }
            unsent.push(checked.err().map(PublishError::from));
        }
        let mut outcomes = Outcomes::new(unsent);
        let published = self.publish_unanswered(lines.into(), assurance, &mut outcomes).await;
        let failure = match published {
            Ok(()) if !outcomes.are_complete() => Some(self.unexpected_json().into()),
            published => published.err(),
        };
        Batch {
            outcomes: outcomes.known,
            failure,
        }
    }

    /// Publishes a single message as JSON, for content that HTTP headers cannot carry.
    pub(crate) async fn publish_in_batch(
        &self,
        instance: Instance,
        draft: &Draft,
        assurance: &Assurance,
    ) -> Result<Published, PublishError> {
        let mut batch = self.publish_batch(&[(instance, draft.clone())], assurance).await;
        match (batch.outcomes.pop(), batch.failure) {
            (Some(outcome), _) => outcome,
            (None, Some(failure)) => Err(failure),
            (None, None) => Err(self.unexpected_json().into()),
        }
    }

    /// Sends the lines, and repeats unanswered lines until all are answered or the node is gone.
    async fn publish_unanswered(
        &self,
        lines: Bytes,
        assurance: &Assurance,
        outcomes: &mut Outcomes,
    ) -> Result<(), PublishError> {
        if lines.is_empty() {
            return Ok(());
        }
        let mut query = Path::new("/v1/publish").query();
        assurance.add_to(&mut query);
        let mut attempts = Attempts::begin(self);
        loop {
            let mut request = attempts.request(&query).header(CONTENT_TYPE, NDJSON);
            if self.settings().options.slows_down {
                request = request.header("bellwether-slow-down", "true");
            }
            let answered = outcomes.answered;
            let unanswered = without_first(&lines, answered);
            let Err(err) = self.publish_lines(request, unanswered, assurance, outcomes).await else {
                return Ok(());
            };
            if outcomes.answered > answered {
                attempts.on_progress();
            }
            attempts.next(err).await?;
        }
    }

    async fn publish_lines(
        &self,
        request: Builder,
        lines: Bytes,
        assurance: &Assurance,
        outcomes: &mut Outcomes,
    ) -> Result<(), PublishError> {
        let answer_timeout = self.settings().options.answer_timeout;
        let request = with_body(request, lines)?;
        let (mut lease, response) = self.send(request, answer_timeout, Retry::Never).await?;
        let connection = lease.start_request();
        if response.status() != StatusCode::OK {
            return Err(connection.refusal(response, answer_timeout).await.into());
        }
        let longest = answer_timeout + assurance.extra_wait();
        read_answers(connection, response.into_body(), longest, outcomes).await?;
        lease.finish_request();
        Ok(())
    }
}

/// The lines, with the first ones empty. The remaining lines keep their numbers, on which their idempotency keys
/// depend.
fn without_first(lines: &Bytes, count: usize) -> Bytes {
    if count == 0 {
        return lines.clone();
    }
    let end = memchr_iter(b'\n', lines).nth(count - 1);
    let rest = end.and_then(|end| lines.get(end + 1..));
    [&vec![b'\n'; count][..], rest.unwrap_or_default()].concat().into()
}

/// Reads answers until the batch is complete. `longest` limits the wait for each part of the response.
async fn read_answers(
    connection: &Connection,
    mut body: Incoming,
    longest: Duration,
    outcomes: &mut Outcomes,
) -> Result<(), PublishError> {
    let mut received = BytesMut::new();
    loop {
        let frame = match timeout(longest, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(Some(Err(err))) => return Err(connection.lost(&err).into()),
            Ok(None) => return Ok(()),
            Err(_) => return Err(connection.silent(longest).into()),
        };
        let Ok(data) = frame.into_data() else { continue };
        let mut searched = received.len();
        received.extend_from_slice(&data);
        while let Some(end) = received.get(searched..).and_then(|new| memchr(b'\n', new)) {
            let line = received.split_to(searched + end);
            received.advance(1);
            searched = 0;
            match serde_json::from_slice::<AnswerLine>(&line) {
                Ok(answer) => outcomes.record(answer)?,
                Err(_) => return Err(connection.not_a_node("an invalid line").into()),
            }
        }
        if received.len() > ANSWER_LINE_BYTES {
            return Err(connection.not_a_node("an answer that does not end").into());
        }
    }
}

/// The outcomes that are known so far.
struct Outcomes {
    known: Vec<Result<Published, PublishError>>,
    /// For each message whose outcome is not known yet: the error if it was not sent.
    unsent: std::vec::IntoIter<Option<PublishError>>,
    /// Number of lines that the node has answered.
    answered: usize,
}

impl Outcomes {
    fn new(unsent: Vec<Option<PublishError>>) -> Self {
        let mut outcomes = Self {
            known: Vec::with_capacity(unsent.len()),
            unsent: unsent.into_iter(),
            answered: 0,
        };
        outcomes.skip_unsent();
        outcomes
    }

    /// Moves on to the next message that was sent: the node gives no answer for messages that were not sent.
    fn skip_unsent(&mut self) {
        while let Some(Some(_)) = self.unsent.as_slice().first() {
            self.known.extend(self.unsent.next().flatten().map(Err));
        }
    }

    fn are_complete(&self) -> bool {
        self.unsent.as_slice().is_empty()
    }

    fn record(&mut self, answer: AnswerLine) -> Result<(), PublishError> {
        if answer.done.is_some() {
            return Ok(());
        }
        let refusal = || CallError::refused_line(&answer.reason, &answer.error);
        let outcome = match (answer.id, answer.line) {
            (Some(id), _) => Published {
                id,
                duplicate: answer.duplicate,
                confirmed: answer.confirmed,
                required: answer.required,
                peers: answer.peers,
                unreached: answer.unreached,
                warning: answer.warning,
            }
            .into_result(),
            (None, Some(_)) => Err(refusal().into()),
            // The batch ended early, and earlier messages may still wait for confirmations.
            (None, None) => return Err(PublishError::Ambiguous { source: refusal() }),
        };
        // Answers after the last message are ignored.
        self.answered += 1;
        if self.unsent.next().is_some() {
            self.known.push(outcome);
            self.skip_unsent();
        }
        Ok(())
    }
}

/// One line of the node's answer.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct AnswerLine {
    pub(crate) id: Option<MessageId>,
    /// Id and time of a message that the node publishes later.
    pub(crate) later: Option<LaterId>,
    pub(crate) due: Option<Timestamp>,
    pub(crate) duplicate: bool,
    confirmed: usize,
    required: usize,
    peers: Vec<PeerOutcome>,
    unreached: Option<Box<Unreached>>,
    warning: Option<String>,
    line: Option<u64>,
    pub(crate) error: String,
    pub(crate) reason: String,
    done: Option<IgnoredAny>,
}
