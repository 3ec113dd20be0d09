//! The way of appended messages to the home of their stream.
//!
//! A node that is not the home passes them on in their order, all that wait together. If the link breaks, it sends them
//! again: each request has an idempotency key, so nothing is appended twice.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::rules::{
    Appended, Bucket, Definition, Expect, MAX_STREAM_NAME_BYTES, MIN_AGE, StreamId, StreamName, StreamSettings,
};
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_mesh::{Feature, NoAnswer};
use bellwether_message::{
    EXPIRES_AT, Envelope, HeaderError, IDEMPOTENCY_KEY, Instance, MAX_HEADERS_BYTES, MAX_PAYLOAD_BYTES, Sealer,
};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use super::home::Home;
use super::questions::{self, AWAY_WITHIN, AllowAges, AppendHead, Outcomes, RETRY_AFTER, outdated};
use super::queue::{Answered, Request, Waiting};
use super::refused::Refused;
use super::{APPENDED_AS, Append, AppendError, MAX_APPENDED, RESERVED_HEADERS, STREAM_VERSION, StreamError};
use bellwether_catalogue::event_type::CheckError;

/// Size in bytes of the longest headers that are added to a message: a number, and the name of the stream with one.
const ADDED_HEADER_BYTES: usize = STREAM_VERSION.len() + APPENDED_AS.len() + MAX_STREAM_NAME_BYTES + 60;
/// Appends are passed on together up to this size in bytes. One that is larger is sent alone.
const TOGETHER_BYTES: usize = 4 * 1024 * 1024;
/// Longest age of a key. Its end has to be a time with four digits for the year.
const MAX_KEY_AGE: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The appends that wait to be passed on to the home of a stream, while some are on their way.
#[derive(Debug, Default)]
pub(super) struct Passing(BTreeMap<StreamId, VecDeque<Waiting>>);

/// What is known of appends that their home has not answered.
#[derive(Debug, Clone, Copy)]
enum Unanswered {
    NotSent,
    MayHaveArrived,
}

impl Home {
    /// Checks the messages of an append against their event types, and gives them the numbers of their versions.
    ///
    /// An append that is repeated must not be refused if its messages are there, although their type has changed since.
    /// So an invalid append with a key gets a condition that cannot be met, and the error is returned as a value: the
    /// append is to be sent, and only the answer to an earlier request can be a success.
    fn check_types(&self, instance: Instance, append: &mut Append) -> Result<Option<CheckError>, CheckError> {
        let mut first_error = None;
        for (draft, _) in &mut append.messages {
            self.host().name_version(instance, draft);
            first_error = first_error.or_else(|| self.host().check(instance, draft).err());
        }
        match first_error {
            Some(err) if append.key.is_none() => Err(err),
            Some(err) => {
                for (_, expect) in &mut append.messages {
                    *expect = Expect::Number(u64::MAX);
                }
                Ok(Some(err))
            }
            None => Ok(None),
        }
    }

    /// Appends messages at this node, or at the home of their stream.
    pub(super) async fn append(
        self: &Arc<Self>,
        name: &StreamName,
        mut append: Append,
    ) -> Result<Appended, AppendError> {
        if append.key.is_none() {
            let first = append.messages.first();
            let key = first.and_then(|(first, _)| first.headers.view().idempotency_key());
            append.key = key.map(str::to_owned);
        }
        if let Some(age) = append.max_age {
            Box::pin(self.allow_age(name, age)).await?;
        }
        let (id, answered, invalid) = match self.serving(name) {
            Some(stream) => {
                let (bytes, invalid) = self.admit(name, &stream.settings(), &mut append)?;
                let space = self.space_for(bytes).await;
                let (waiting, answered) = self.waiting(append, bytes, space);
                if let Some(Request::Append(waiting)) = stream.try_ask(Request::Append(waiting)) {
                    let definition = stream.copying.definition.borrow().clone();
                    self.pass_on(definition, waiting);
                }
                (stream.id, answered, invalid)
            }
            // Boxed, because this large future would otherwise be a part of each append.
            None => Box::pin(self.find_and_queue(name, append)).await?,
        };
        // Without an answer, the stream was deleted or its thread has panicked.
        let appended = answered.await.unwrap_or_else(|_| Err(self.gone(id, name).into()));
        match (appended, invalid) {
            (Err(AppendError::WrongVersion(_) | AppendError::WrongLast { .. }), Some(err)) => Err(err.into()),
            (appended, _) => appended,
        }
    }

    /// Makes sure that the home of a bucket ends a value at this age of its own. Buckets begin without that: it makes each
    /// start read all their messages.
    async fn allow_age(self: &Arc<Self>, name: &StreamName, age: Duration) -> Result<(), AppendError> {
        let stream = self.find(name).await?;
        let Some(settings) = &stream.settings else {
            return Err(StreamError::Unknown { name: name.clone() }.into());
        };
        let limit = settings.max_age;
        if Bucket::of(name, settings).is_none() || !(MIN_AGE..=limit.unwrap_or(MAX_KEY_AGE)).contains(&age) {
            return Err(AppendError::MaxAge { limit });
        }
        if self.lacks(&stream.home, Feature::KeyAges) {
            return Err(outdated(&stream.home).into());
        }
        if !settings.additions.removes_expired {
            let allowed = self.ask_home(&stream.home, AllowAges(stream.id)).await?;
            self.learn([allowed.map_err(|refused| refused.of_stream(name, &stream.home))?]);
        }
        Ok(())
    }

    /// Queues an append for a stream that is not open at this node.
    async fn find_and_queue(
        self: &Arc<Self>,
        name: &StreamName,
        mut append: Append,
    ) -> Result<(StreamId, Answered, Option<CheckError>), AppendError> {
        let stream = self.find(name).await?;
        let unknown = || StreamError::Unknown { name: name.clone() };
        let settings = stream.settings.as_ref().ok_or_else(unknown)?;
        let (bytes, invalid) = self.admit(name, settings, &mut append)?;
        let space = self.space_for(bytes).await;
        let (waiting, answered) = self.waiting(append, bytes, space);
        let id = stream.id;
        let refused = match self.here(&stream).await? {
            Some(open) => open.try_ask(Request::Append(waiting)),
            None => Some(Request::Append(waiting)),
        };
        // Also while the stream moves away from this node.
        if let Some(Request::Append(waiting)) = refused {
            self.pass_on(stream, waiting);
        }
        Ok((id, answered, invalid))
    }

    /// The request for an append of this task.
    fn waiting(&self, append: Append, bytes: usize, space: OwnedSemaphorePermit) -> (Waiting, Answered) {
        let (mut waiting, answered) = Waiting::new(append, bytes, Some(space));
        // Without a real disk, no other thread answers.
        if self.surroundings().disk.may_block() {
            waiting.runtime = runtime_with_one_thread();
        }
        (waiting, answered)
    }

    /// [Checks](Self::check) messages that this node accepts, also against their event types. Returns their size, and the
    /// error of an invalid append that [may be a repetition](Self::check_types).
    fn admit(
        &self,
        name: &StreamName,
        settings: &StreamSettings,
        append: &mut Append,
    ) -> Result<(usize, Option<CheckError>), AppendError> {
        let bytes = self.check(name, settings, append)?;
        match append.is_of_process {
            // A type for all topics may have the name of a step. It must not halt the process.
            true => Ok((bytes, None)),
            false => Ok((bytes, self.check_types(settings.instance, append)?)),
        }
    }

    /// Checks messages, and prepares them to be stored. Returns their size in bytes, a little too high.
    fn check(&self, name: &StreamName, settings: &StreamSettings, append: &mut Append) -> Result<usize, AppendError> {
        let count = append.messages.len();
        if !(1..=MAX_APPENDED).contains(&count) {
            return Err(AppendError::Count { count });
        }
        let max_payload = match (&settings.process, append.is_of_process) {
            (None, _) => self.max_payload_bytes(settings.instance),
            // Another node may have accepted the payload.
            (Some(_), true) => MAX_PAYLOAD_BYTES,
            (Some(_), false) => return Err(self.belongs_to_process(name).into()),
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
                // It needs its space now. The writer gives it the exact time.
                let end = self.surroundings().broker.timestamp().after(age);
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

    /// Queues an append for the home of its stream. The first one starts the task that sends the queue.
    fn pass_on(self: &Arc<Self>, stream: Definition, mut waiting: Waiting) {
        // Of a request that was sent before, the home would not know a new key.
        if waiting.append.first_sent.is_none() {
            waiting.append.key.get_or_insert_with(|| self.next_key());
        }
        let is_first = {
            let mut passing = self.passing.lock();
            let is_first = !passing.0.contains_key(&stream.id);
            passing.0.entry(stream.id).or_default().push_back(waiting);
            is_first
        };
        if is_first {
            let this = self.clone();
            self.surroundings()
                .supervisor
                .spawn("appends to other nodes", async move {
                    while let Some(appends) = this.next_to_pass(stream.id) {
                        this.pass_together(&stream, appends).await;
                    }
                });
        }
    }

    fn next_to_pass(&self, stream: StreamId) -> Option<Vec<Waiting>> {
        let mut passing = self.passing.lock();
        let waiting = passing.0.get_mut(&stream)?;
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while let Some(next) = waiting.front()
            && (taken.is_empty() || bytes + next.bytes <= TOGETHER_BYTES)
        {
            bytes += next.bytes;
            taken.extend(waiting.pop_front());
        }
        if taken.is_empty() {
            passing.0.remove(&stream);
            return None;
        }
        Some(taken)
    }

    /// Sends appends to the home until it has answered, and answers their senders.
    async fn pass_together(self: &Arc<Self>, stream: &Definition, appends: Vec<Waiting>) {
        let Some(settings) = &stream.settings else { return };
        // Messages need no signature on a link.
        let sealer = Sealer::new("", None, self.surroundings().broker.source().clone(), settings.instance);
        let time = self.surroundings().broker.timestamp();
        let drafts = appends.iter().flat_map(|waiting| &waiting.append.messages);
        let sealed = drafts
            .zip(1..)
            .map(|((draft, _), seq)| sealer.seal_one(draft, seq, time));
        let messages: Vec<Envelope> = sealed.collect::<Result<_, _>>().expect("a checked draft can be sealed");
        let answer = self.send_appends(stream, &appends, &messages).await;
        let (name, home) = (
            &stream.name,
            &self.home_of(stream.id).unwrap_or_else(|| stream.home.clone()),
        );
        match answer {
            Ok(outcomes) => {
                for (waiting, outcome) in appends.into_iter().zip(outcomes) {
                    // A caller that has gone needs no answer, here and below.
                    let _ = waiting
                        .answer
                        .send(outcome.map_err(|refused| refused.of_append(name, home)));
                }
            }
            Err(unanswered) => {
                for waiting in appends {
                    let _ = waiting.answer.send(Err(match unanswered {
                        Unanswered::MayHaveArrived => AppendError::HomeLost { home: home.clone() },
                        Unanswered::NotSent => StreamError::HomeAway { home: home.clone() }.into(),
                    }));
                }
            }
        }
    }

    /// Returns the outcomes. While the home is away, tries again for some seconds.
    async fn send_appends(
        self: &Arc<Self>,
        stream: &Definition,
        appends: &[Waiting],
        messages: &[Envelope],
    ) -> Result<Outcomes, Unanswered> {
        let (first_sent, mut may_have_arrived, mut lost_at) = (Instant::now(), false, None);
        loop {
            let heads = appends.iter().map(|waiting| {
                let again = may_have_arrived.then(|| first_sent.elapsed());
                let earlier = waiting
                    .append
                    .first_sent
                    .map(|ago| ago.saturating_add(first_sent.elapsed()));
                AppendHead {
                    expect: waiting.append.messages.iter().map(|(_, expect)| *expect).collect(),
                    key: waiting.append.key.clone(),
                    first_sent_ms: earlier.max(again).map(millis),
                    expect_last: waiting.append.expect_last,
                    expect_last_key: waiting.append.expect_last_key.clone(),
                    expect_newest: waiting.append.expect_newest.clone(),
                    max_age_ms: waiting.append.max_age.map(millis),
                }
            });
            let question = questions::Append(stream.id, heads.collect());
            let home = self.home_of(stream.id).unwrap_or_else(|| stream.home.clone());
            match self.ask_with(&home, question, messages).await {
                Ok(outcomes) if !outcomes.iter().any(|outcome| matches!(outcome, Err(Refused::Stopping))) => {
                    // With these errors the home could not check for duplicates, so the outcome is unknown.
                    let is_closed = |outcome: &_| {
                        matches!(
                            outcome,
                            Err(Refused::CopiesAway(..) | Refused::Lost | Refused::Storage(_))
                        )
                    };
                    return match may_have_arrived && outcomes.iter().all(is_closed) {
                        true => Err(Unanswered::MayHaveArrived),
                        false => Ok(outcomes),
                    };
                }
                // Some appends were stored before the home stopped.
                Ok(outcomes) => {
                    may_have_arrived |= outcomes
                        .iter()
                        .any(|outcome| !matches!(outcome, Err(Refused::Stopping)));
                }
                Err(err) => may_have_arrived |= err == NoAnswer::Lost,
            }
            if lost_at.get_or_insert_with(Instant::now).elapsed() >= AWAY_WITHIN || self.is_stopping() {
                return Err(match may_have_arrived {
                    true => Unanswered::MayHaveArrived,
                    false => Unanswered::NotSent,
                });
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Appends messages for another node. They are stored together.
    pub(super) async fn append_for_node(
        self: &Arc<Self>,
        id: StreamId,
        appends: Vec<AppendHead>,
        messages: Vec<Envelope>,
    ) -> Outcomes {
        let stream = match self.open_own(id).await {
            Ok(stream) => stream,
            Err(err) => {
                let refused = Refused::from(err);
                return appends.iter().map(|_| Err(refused.clone())).collect();
            }
        };
        let (mut messages, settings, name) = (messages.iter(), stream.settings(), stream.name());
        let (mut requests, mut waiting) = (Vec::with_capacity(appends.len()), Vec::with_capacity(appends.len()));
        for head in appends {
            let drafts = messages.by_ref().take(head.expect.len()).map(Envelope::to_draft);
            let mut append = Append {
                messages: drafts.zip(head.expect).collect(),
                key: head.key,
                first_sent: head.first_sent_ms.map(Duration::from_millis),
                expect_last: head.expect_last,
                expect_last_key: head.expect_last_key,
                expect_newest: head.expect_newest,
                max_age: head.max_age_ms.map(Duration::from_millis),
                published_at: None,
                is_of_process: false,
            };
            waiting.push(match self.check(&name, &settings, &mut append) {
                Ok(bytes) => {
                    // Its sender has space for it. To wait for space here, too, could block two nodes for good.
                    let (waiting, answered) = Waiting::new(append, bytes, None);
                    requests.push(waiting);
                    Ok(answered)
                }
                Err(err) => Err(Refused::from(err)),
            });
        }
        stream.ask_together(requests);
        let mut outcomes = Vec::with_capacity(waiting.len());
        for answered in waiting {
            outcomes.push(match answered {
                Ok(answered) => match answered.await {
                    Ok(outcome) => outcome.map_err(Refused::from),
                    Err(_) => Err(stream.gone().into()),
                },
                Err(refused) => Err(refused),
            });
        }
        outcomes
    }
}

/// The runtime of this task, if it has a single thread.
fn runtime_with_one_thread() -> Option<Handle> {
    // Outside of a task, nothing shows that the runtime is running.
    tokio::task::try_id()?;
    let runtime = Handle::try_current().ok()?;
    (runtime.runtime_flavor() == RuntimeFlavor::CurrentThread).then_some(runtime)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
