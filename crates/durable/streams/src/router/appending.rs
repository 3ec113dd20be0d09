//! Checks an append, and queues it for the home of its stream.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether_broker::PublishSpan;
use bellwether_catalogue::event_type::CheckError;
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_message::{EXPIRES_AT, HeaderError, IDEMPOTENCY_KEY, Instance, MAX_HEADERS_BYTES, MAX_PAYLOAD_BYTES};
use tokio::runtime::Handle;

use super::Router;
use super::queueing::Destination;
use super::space::HeldBack;
use crate::log::{Answered, Waiting};
use crate::questions::AllowAges;
use crate::requests::{APPENDED_AS, Append, AppendError, MAX_APPENDED, RESERVED_HEADERS, STREAM_VERSION, StreamError};
use crate::rules::{Appended, Bucket, MAX_STREAM_NAME_BYTES, MIN_AGE, StreamId, StreamName, StreamSettings};

/// Size in bytes of the longest headers that are added to a message: a number, and the name of the stream with one.
const ADDED_HEADER_BYTES: usize = STREAM_VERSION.len() + APPENDED_AS.len() + MAX_STREAM_NAME_BYTES + 60;
/// Longest age of a key. Its end has to be a time with four digits for the year.
const MAX_KEY_AGE: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// What an append keeps from its admission until its answer.
#[derive(Default)]
struct Admitted {
    /// The error of an invalid append that [may be a repetition](Router::check_types).
    invalid: Option<Box<CheckError>>,
    /// The spans of messages that are traced, each with the message's place in the append, from 0.
    spans: Vec<(u64, Box<dyn PublishSpan>)>,
}

/// An append that has its place in the order of its stream. Resolves to the answer. If it is dropped, the messages may still
/// be stored.
#[doc(hidden)]
pub struct QueuedAppend {
    answered: Answered,
    admitted: Admitted,
    router: Arc<Router>,
    stream: (StreamId, StreamName),
    _held_back: Option<Arc<HeldBack>>,
}

impl Future for QueuedAppend {
    type Output = Result<Appended, AppendError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = ready!(Pin::new(&mut self.answered).poll(context));
        let Admitted { invalid, spans } = std::mem::take(&mut self.admitted);
        let (id, name) = &self.stream;
        let appended = match (answer, invalid) {
            (Ok(Err(AppendError::NotRepeated)), Some(err)) => Err((*err).into()),
            (Ok(appended), _) => appended,
            // The node stops, the stream was deleted, or its thread has panicked.
            (Err(_), _) => Err(self.router.directory.gone(*id, name).into()),
        };
        for (place, span) in spans {
            match &appended {
                Ok(appended) => span.end(Ok(&format_args!("{name}/{}", appended.first + place))),
                Err(err) => span.end(Err(err)),
            }
        }
        Poll::Ready(appended)
    }
}

impl fmt::Debug for QueuedAppend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("QueuedAppend")
            .field(&self.stream)
            .finish_non_exhaustive()
    }
}

impl Router {
    /// Appends messages at this node, or at the home of their stream.
    ///
    /// The first poll gives the append its place in the order. The exceptions are a stream that this node does not know yet,
    /// and the first key of a bucket with an age of its own.
    pub(crate) async fn append(self: &Arc<Self>, name: &StreamName, append: Append) -> Result<Appended, AppendError> {
        // Both futures are boxed, because they are large, and would otherwise be a part of each append.
        if let Some(age) = append.max_age {
            Box::pin(self.allow_age(name, age)).await?;
        }
        let to = match self.known_destination(name)? {
            Some(known) => known,
            None => Destination::NotOpenHere(Box::new(Box::pin(self.directory.find(name)).await?)),
        };
        let queued = self.admit_and_queue(name, to, append)?;
        queued.await
    }

    /// Gives an append its place in the order at once. Refuses the exceptions of [`append`](Self::append).
    pub(crate) fn queue_append(
        self: &Arc<Self>,
        name: &StreamName,
        append: Append,
    ) -> Result<QueuedAppend, AppendError> {
        if append.max_age.is_some() {
            return Err(AppendError::MaxAge { limit: None });
        }
        let unknown = || StreamError::Unknown { name: name.clone() };
        self.admit_and_queue(name, self.known_destination(name)?.ok_or_else(unknown)?, append)
    }

    fn known_destination(&self, name: &StreamName) -> Result<Option<Destination>, StreamError> {
        Ok(match self.serving.opened_by_name(name) {
            Some(stream) => Some(Destination::OpenHere(stream)),
            None => self.directory.known(name)?.map(Box::new).map(Destination::NotOpenHere),
        })
    }

    fn admit_and_queue(
        self: &Arc<Self>,
        name: &StreamName,
        to: Destination,
        mut append: Append,
    ) -> Result<QueuedAppend, AppendError> {
        if append.key.is_none() {
            let first = append.messages.first();
            let key = first.and_then(|(first, _)| first.headers.view().idempotency_key());
            append.key = key.map(str::to_owned);
        }
        let (bytes, admitted) = match &to {
            Destination::OpenHere(stream) => self.admit(name, &stream.settings(), &mut append)?,
            Destination::NotOpenHere(stream) => {
                let unknown = || StreamError::Unknown { name: name.clone() };
                self.admit(name, stream.settings.as_ref().ok_or_else(unknown)?, &mut append)?
            }
        };
        let (waiting, answered) = self.waiting(append, bytes);
        Ok(QueuedAppend {
            answered,
            admitted,
            router: self.clone(),
            stream: (to.id(), name.clone()),
            _held_back: self.queue_with_space(to, waiting),
        })
    }

    /// Makes sure that the home of a bucket ends a value at this age of its own. Buckets begin without that: it makes each
    /// start read all their messages.
    async fn allow_age(self: &Arc<Self>, name: &StreamName, age: Duration) -> Result<(), AppendError> {
        let stream = self.directory.find(name).await?;
        let Some(settings) = &stream.settings else {
            return Err(StreamError::Unknown { name: name.clone() }.into());
        };
        let limit = settings.max_age;
        if Bucket::of(name, settings).is_none() || !(MIN_AGE..=limit.unwrap_or(MAX_KEY_AGE)).contains(&age) {
            return Err(AppendError::MaxAge { limit });
        }
        if !settings.additions.removes_expired {
            let allowed = self.ask_home(&stream.home, AllowAges(stream.id)).await?;
            self.directory
                .learn([allowed.map_err(|refused| refused.of_stream(name, &stream.home))?]);
        }
        Ok(())
    }

    /// The request for an append of this task.
    fn waiting(&self, append: Append, bytes: usize) -> (Waiting, Answered) {
        let (mut waiting, answered) = Waiting::new(append, bytes);
        // Outside of a task, nothing shows that the runtime is running.
        let runtime = tokio::task::try_id().and_then(|_| Handle::try_current().ok());
        waiting.runtime = runtime.filter(|runtime| self.node.wakes_together(runtime));
        (waiting, answered)
    }

    /// [Checks](Self::check) messages that this node accepts, also against their event types, and begins their spans. Also
    /// returns their size.
    fn admit(
        &self,
        name: &StreamName,
        settings: &StreamSettings,
        append: &mut Append,
    ) -> Result<(usize, Admitted), AppendError> {
        append.mark_stated_origins();
        append.name_originating_node(self.node.own());
        let (bytes, mut admitted) = (self.check(name, settings, append)?, Admitted::default());
        // The records of a process are not checked. An event type for all topics may happen to have the name of a step,
        // and must not halt the process.
        if append.is_of_process {
            return Ok((bytes, admitted));
        }
        admitted.invalid = self.check_types(settings.instance, append)?.map(Box::new);
        if let Some(spans) = self.node.host().spans() {
            for (place, (draft, _)) in (0..).zip(&mut append.messages) {
                if let Some((span, traced)) = spans.begin(settings.instance, draft) {
                    *draft = traced;
                    admitted.spans.push((place, span));
                }
            }
        }
        Ok((bytes, admitted))
    }

    /// Checks messages, and prepares them to be stored. Returns their size in bytes, a little too high.
    pub(super) fn check(
        &self,
        name: &StreamName,
        settings: &StreamSettings,
        append: &mut Append,
    ) -> Result<usize, AppendError> {
        let count = append.messages.len();
        if !(1..=MAX_APPENDED).contains(&count) {
            return Err(AppendError::Count { count });
        }
        let max_payload = match (&settings.process, append.is_of_process) {
            (None, _) => self.node.max_payload_bytes(settings.instance),
            // The payload in a record of a process may have been accepted by a node with a higher limit.
            (Some(_), true) => MAX_PAYLOAD_BYTES,
            (Some(_), false) => return Err(self.directory.belongs_to_process(name).into()),
        };
        let mut bytes = 0;
        for (draft, _) in &mut append.messages {
            draft.topic = canonical_topic(settings.instance, &draft.topic).into_owned();
            if !settings.has(&draft.topic) {
                let (topic, stream) = (draft.topic.clone(), name.clone());
                return Err(AppendError::OtherTopic { topic, stream });
            }
            draft.check(max_payload)?;
            let headers = draft.headers.view();
            let mut reserved = RESERVED_HEADERS.into_iter();
            if let Some(header) = reserved.find(|header| headers.values(header).next().is_some()) {
                return Err(AppendError::ReservedHeader { header });
            }
            if let Some(key) = &append.key
                && headers.idempotency_key() != Some(key)
            {
                draft.headers.replace(IDEMPOTENCY_KEY, key)?;
            }
            if let Some(age) = append.max_age {
                // The header is set now so that it counts in the check of the size below. The writer replaces its value
                // with the exact time.
                let end = self.node.broker.timestamp().after(age);
                draft.headers.replace(EXPIRES_AT, &end.to_string())?;
            }
            let headers = draft.headers.view().as_str().len();
            if headers + ADDED_HEADER_BYTES > MAX_HEADERS_BYTES {
                let bytes = headers + ADDED_HEADER_BYTES;
                return Err(HeaderError::TooLong { bytes }.into());
            }
            bytes += draft.payload.len() + headers + draft.topic.as_str().len() + ADDED_HEADER_BYTES;
        }
        if count > 1 && bytes > MAX_PAYLOAD_BYTES {
            return Err(AppendError::TooLarge { bytes });
        }
        Ok(bytes)
    }

    /// Checks the messages of an append against their event types, and gives them the numbers of their versions.
    ///
    /// An append that is repeated must not be refused if its messages are there, although their type has changed since.
    /// So an invalid append with a key is sent as a mere repetition, and the error is returned as a value.
    fn check_types(&self, instance: Instance, append: &mut Append) -> Result<Option<CheckError>, CheckError> {
        let mut first_error = None;
        for (draft, _) in &mut append.messages {
            self.node.host().name_version(instance, draft);
            first_error = first_error.or_else(|| self.node.host().check(instance, draft).err());
        }
        match first_error {
            Some(err) if append.key.is_none() => Err(err),
            Some(err) => {
                append.only_if_repeated();
                Ok(Some(err))
            }
            None => Ok(None),
        }
    }
}
