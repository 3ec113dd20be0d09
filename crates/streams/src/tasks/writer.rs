//! Serves the requests of a stream, one thread at a time, and appends to it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{error, io};

use bellwether_broker::StorageProblem;
use bellwether_message::bucket::sets_value;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Batch, BatchBuilder, Draft, EXPIRES_AT, Sealer, Timestamp, Topic};
use bellwether_store::{AgeClock, BodyPlace, StreamWriter, WriteError};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::expiry::marker_append;
use super::homed::HOME_BYTES;
use super::queue::{Request, Waiting};
use super::reading::version_of;
use super::removing::Oldest;
use super::rewriting::Sealed;
use super::stream::Stream;
use crate::requests::{Append, AppendError, PurgeError, ReadStream, STREAM_VERSION, StreamError, TooFewCopies};
use crate::rules::replication::Event;
use crate::rules::{
    Appended, AppendedKeys, Expect, Expiring, KEY_WINDOW, KeysIncomplete, Limit, Marker, MessageIds, Newest, Numbering,
    Ranges, SteadyClock, StreamSettings, Usage,
};

/// Pause between two warnings that the duplicate window of a stream is too long for its ids.
const WARN_INTERVAL: Duration = Duration::from_hours(1);

/// What the thread of a stream needs, beside the parts that it shares with readers.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) log: StreamWriter,
    keys: AppendedKeys,
    ids: MessageIds,
    /// From then on, forgotten ids are logged again.
    warns_at: Duration,
    pub(super) oldest: Oldest,
    pub(super) clock: AgeClock,
    pub(super) steady_clock: SteadyClock,
    pub(super) expiring: Expiring,
    /// Topics that have become empty by age, and are to get a marker.
    pub(super) markers: Vec<(Topic, Marker)>,
    /// What was written last, as long as too few copies have it.
    pub(super) awaiting_copies: Option<AwaitingCopies>,
    /// Set after an error after which it is unknown what the disk has.
    has_failed: bool,
    /// Set once the definition of a deleted bucket has its last revision. Further appends are dropped.
    pub(super) is_deleted: bool,
    sealer: Arc<Sealer>,
}

/// Something that is on the disk of the home, and waits for copies.
#[derive(Debug)]
pub(super) enum AwaitingCopies {
    /// Messages, with their places. Nobody can read them yet.
    Messages(Box<WriteBatch>, Vec<BodyPlace>),
    /// A purge, and the number of its messages.
    Purge(oneshot::Sender<Result<u64, PurgeError>>, u64),
    /// The state by which the files are to be rewritten.
    Seal(oneshot::Sender<io::Result<Sealed>>, Box<Sealed>),
    /// Anything that nobody waits for: the files as they were opened, or a purge that is overdue.
    Other,
}

/// Messages that are stored together, and the answers that wait for that.
#[derive(Debug)]
pub(super) struct WriteBatch {
    numbering: Numbering,
    time: Timestamp,
    open: BatchBuilder,
    sealed: Vec<Batch>,
    placed: Vec<(Topic, Newest)>,
    /// Time and number of the messages that expire.
    expiring: Vec<(Timestamp, u64)>,
    usage: Usage,
    /// Idempotency key of the last message in this batch.
    last_key: Option<Option<String>>,
    /// Keys of the appends in this batch.
    keys: HashMap<String, Appended>,
    /// Their values of `Nats-Msg-Id`.
    ids: HashMap<String, Appended>,
    answers: Vec<Answering>,
    /// Bytes that the disk can still take: of any append, and of one that removes a value.
    room: (u64, u64),
    holes: Ranges,
}

/// The answer to an append, until its batch is stored.
#[derive(Debug)]
struct Answering {
    to: oneshot::Sender<Result<Appended, AppendError>>,
    outcome: Result<Appended, AppendError>,
    /// As in [`Waiting`].
    is_refused: Option<Arc<AtomicBool>>,
    /// As in [`Waiting`].
    runtime: Option<Handle>,
    _space: Option<OwnedSemaphorePermit>,
}

/// Answers that are sent when this is dropped, so also by a runtime that has ended.
struct Answers(Vec<Answering>);

impl Answers {
    /// Sends the answers, each from the [runtime](Waiting::runtime) of its receiver.
    fn send(mut self) {
        // A runtime may not run for a long time, and all streams share the space.
        self.0.iter_mut().for_each(|answer| answer._space = None);
        while let Some(runtime) = self.0.iter().find_map(|answer| answer.runtime.clone()) {
            let is_there = |answer: &mut Answering| answer.runtime.as_ref().is_some_and(|own| own.id() == runtime.id());
            let there = Self(self.0.extract_if(.., is_there).collect());
            runtime.spawn(async move { drop(there) });
        }
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        for answer in self.0.drain(..) {
            drop(answer.to.send(answer.outcome));
        }
    }
}

impl Answering {
    /// Answers with an error instead.
    fn refuse(self, err: AppendError) {
        if let Some(is_refused) = self.is_refused {
            is_refused.store(true, Ordering::Relaxed);
        }
        drop(self.to.send(Err(err)));
    }
}

impl WriteBatch {
    /// Checks that the node has space for more bytes. The removal of a key may take a part of the reserve.
    fn check_disk(&self, stream: &Stream, bytes: u64, is_removal: bool) -> Result<(), AppendError> {
        if stream.node.is_full() && !is_removal {
            return Err(AppendError::HomeFull { limit: HOME_BYTES });
        }
        if bytes > if is_removal { self.room.1 } else { self.room.0 } {
            stream.node.space.on_refused(bytes);
            // Now less is worth a pass.
            stream.node.wake_keeper();
            return Err(AppendError::NotStored(StorageProblem::Full));
        }
        Ok(())
    }
}

impl Writer {
    pub(super) fn new(
        log: StreamWriter,
        (keys, ids): (AppendedKeys, MessageIds),
        clock: AgeClock,
        sealer: &Sealer,
    ) -> Self {
        Self {
            sealer: Arc::new(sealer.for_source(log.source())),
            log,
            keys,
            ids,
            warns_at: Duration::ZERO,
            oldest: Oldest::default(),
            clock,
            steady_clock: SteadyClock::default(),
            expiring: Expiring::default(),
            markers: Vec::new(),
            awaiting_copies: None,
            has_failed: false,
            is_deleted: false,
        }
    }

    /// Serves appends, or one other request.
    pub(super) fn serve(&mut self, stream: &Arc<Stream>, requests: Vec<Request>) {
        let mut appends = Vec::new();
        for request in requests {
            match request {
                Request::Append(waiting) => appends.push(waiting),
                // A caller that has gone needs no answer, here and below.
                Request::Purge(.., answer) | Request::PurgeDamaged(answer) if self.awaiting_copies.is_some() => {
                    // The request may be a repetition of the purge that waits.
                    let may_be_stored = !matches!(self.awaiting_copies, Some(AwaitingCopies::Messages(..)));
                    drop(answer.send(Err(stream.too_few_copies(may_be_stored).into())));
                }
                Request::Purge(purge, erase, answer) => {
                    let purged = self.purge(stream, purge, erase);
                    self.answer_purge(stream, purged, answer);
                }
                Request::PurgeDamaged(answer) => {
                    let purged = Self::purge_damaged(stream);
                    self.answer_purge(stream, purged, answer);
                }
                Request::CountAgain => Self::count_again(stream),
                Request::Seal { erases_all, answer } => self.seal(stream, erases_all, answer),
                Request::Forget(erased) => self.forget(stream, &erased),
                Request::Change(definition, answer) => drop(answer.send(self.change(stream, *definition))),
                Request::Expire => {
                    self.remove_expired(stream);
                    self.apply_limits(stream);
                }
                Request::Commit => match self.awaiting_copies.take() {
                    Some(AwaitingCopies::Messages(batch, places)) => self.finish(stream, *batch, Ok(places)),
                    Some(AwaitingCopies::Purge(answer, purged)) => drop(answer.send(Ok(purged))),
                    Some(AwaitingCopies::Seal(answer, sealed)) => drop(answer.send(Ok(*sealed))),
                    _ => self.apply_limits(stream),
                },
                Request::Overdue => self.on_overdue(stream),
                Request::Stop => {
                    self.stop(stream);
                    stream.close();
                }
            }
        }
        self.append(stream, appends);
        if !stream.is_ending() {
            self.append_markers(stream);
        }
    }

    /// Answers a purge once enough copies have it.
    fn answer_purge(
        &mut self,
        stream: &Stream,
        purged: Result<u64, PurgeError>,
        answer: oneshot::Sender<Result<u64, PurgeError>>,
    ) {
        match purged {
            Ok(purged) if stream.await_copies() => self.awaiting_copies = Some(AwaitingCopies::Purge(answer, purged)),
            purged => drop(answer.send(purged)),
        }
    }

    /// Tells the keeper from which number on idempotency keys still count, and returns that.
    pub(super) fn note_keys(&mut self, stream: &Stream) -> u64 {
        let now = stream.node.uptime();
        let from = self.keys.needed_from(now).min(self.ids.needed_from(now));
        // Keys that come later are behind the last message.
        let next = stream.with_state(|state| state.last) + 1;
        stream.keys_from.store(from.min(next), Ordering::Relaxed);
        from
    }

    /// Closes the files of a stream that is idle.
    pub(super) fn rest(&mut self, stream: &Stream) {
        self.note_keys(stream);
        self.log.close();
        self.oldest.close();
    }

    /// Answers the callers that wait for copies. What they have written counts once enough copies have it.
    fn on_overdue(&mut self, stream: &Arc<Stream>) {
        let too_few = stream.too_few_copies(true);
        match &mut self.awaiting_copies {
            None => return,
            Some(AwaitingCopies::Messages(batch, _)) => {
                // Captured messages go on waiting, or they would be added twice.
                for answer in batch.answers.extract_if(.., |answer| answer.is_refused.is_none()) {
                    answer.refuse(too_few.clone().into());
                }
            }
            Some(other) => {
                if let AwaitingCopies::Purge(answer, _) = std::mem::replace(other, AwaitingCopies::Other) {
                    drop(answer.send(Err(too_few.clone().into())));
                }
            }
        }
        if !stream.is_ending() {
            let TooFewCopies { current, needed, .. } = too_few;
            tracing::warn!(stream = %stream.name(), current, needed, "too few nodes keep a copy of a stream: appends are refused");
        }
    }

    /// Writes what the next start would otherwise have to find out.
    fn stop(&mut self, stream: &Arc<Stream>) {
        self.awaiting_copies = None;
        if stream.directory.home_of(stream.id).is_none() {
            // It is deleted.
            return stream.end_files();
        }
        if let Err(err) = self.log.finish() {
            let err = &err as &dyn error::Error;
            tracing::warn!(stream = %stream.name(), err, "cannot mark the end of a stream");
        }
        let write = || {
            match stream.topics.is_damaged() || stream.with_state(|state| state.is_blind()) {
                true => stream.topics.clear(1)?,
                false => stream.write_index()?,
            }
            stream.note_removed()
        };
        if let Err(err) = write() {
            tracing::warn!(stream = %stream.name(), %err, "the index of a stream cannot be written: the next start makes it again");
        }
        stream.end_files();
    }

    /// Stores appends together, and answers them.
    pub(super) fn append(&mut self, stream: &Arc<Stream>, appends: Vec<Waiting>) {
        if appends.is_empty() || self.is_deleted {
            return;
        }
        if self.awaiting_copies.is_some() {
            return self.refuse_all(stream, appends);
        }
        let settings = stream.settings();
        self.renew_sealer(stream, &settings);
        let now = stream.node.uptime();
        let (last, usage, protections) = stream.with_state(|state| (state.last, state.usage, state.protections));
        self.ids.set_window(protections.duplicate_window);
        let mut batch = WriteBatch {
            numbering: Numbering::after(last),
            time: stream.node.broker.timestamp(),
            open: BatchBuilder::new(self.sealer.source().clone()),
            sealed: Vec::new(),
            placed: Vec::with_capacity(appends.len()),
            expiring: Vec::new(),
            usage,
            last_key: None,
            keys: HashMap::new(),
            ids: HashMap::new(),
            answers: Vec::with_capacity(appends.len()),
            room: stream.node.space.room(),
            holes: stream.holes(),
        };
        for Waiting {
            append,
            bytes,
            answer,
            _space,
            is_refused,
            runtime,
        } in appends
        {
            let accepted = match &is_refused {
                // It must not overtake that message: the log shows how far a feed was captured.
                Some(is_refused) if is_refused.load(Ordering::Relaxed) => {
                    Err(AppendError::NotStored(StorageProblem::Behind))
                }
                _ => self.accept(stream, &settings, &mut batch, append, (bytes, now)),
            };
            if let (Some(is_refused), Err(_)) = (&is_refused, &accepted) {
                is_refused.store(true, Ordering::Relaxed);
            }
            batch.answers.push(Answering {
                to: answer,
                outcome: accepted,
                is_refused,
                runtime,
                _space,
            });
        }
        batch.sealed.extend(batch.open.finish());
        match self.write(stream, &settings, &batch) {
            // A refusal, too, may rest on a state that another home has changed.
            Ok(places) if (!places.is_empty() || stream.copying.has_elections()) && stream.await_copies() => {
                self.awaiting_copies = Some(AwaitingCopies::Messages(Box::new(batch), places));
            }
            written => self.finish(stream, batch, written),
        }
    }

    /// Refuses appends, because too few copies have got what was written last.
    fn refuse_all(&mut self, stream: &Stream, appends: Vec<Waiting>) {
        let (too_few, now) = (stream.too_few_copies(false), stream.node.uptime());
        for waiting in appends {
            // A request that is repeated may be among the messages that wait, also since before a restart.
            let is_known = waiting.append.request_key().is_some_and(|key| {
                let waits =
                    matches!(&self.awaiting_copies, Some(AwaitingCopies::Messages(batch, _)) if batch.keys.contains_key(&key));
                waits || matches!(self.keys.find(&key, None, now), Ok(Some(_)))
            });
            if let Some(is_refused) = waiting.is_refused {
                is_refused.store(true, Ordering::Relaxed);
            }
            let refused = TooFewCopies {
                may_be_stored: is_known || waiting.append.first_sent.is_some(),
                ..too_few.clone()
            };
            drop(waiting.answer.send(Err(refused.into())));
        }
    }

    /// Lets the messages of a batch be read once they are written, and answers its appends.
    fn finish(&mut self, stream: &Arc<Stream>, batch: WriteBatch, written: Result<Vec<BodyPlace>, StorageProblem>) {
        if let Err(problem) = written.and_then(|places| self.commit(stream, &batch, places)) {
            // All depend on it: a condition that was not met may be met without the messages before.
            let answers = batch.answers.into_iter();
            return answers.for_each(|answer| answer.refuse(AppendError::NotStored(problem)));
        }
        let now = stream.node.uptime();
        for (key, appended) in &batch.keys {
            self.keys.add(key, *appended, now);
        }
        self.add_ids(stream, batch.ids, now);
        self.note_keys(stream);
        // Limits apply before the answer, so that the caller never reads more than they allow.
        self.apply_limits(stream);
        Answers(batch.answers).send();
    }

    fn add_ids(&mut self, stream: &Stream, ids: HashMap<String, Appended>, now: Duration) {
        let mut ids = Vec::from_iter(ids);
        ids.sort_unstable_by_key(|(_, appended)| appended.first);
        for (id, appended) in ids {
            self.ids.add(&id, appended, Duration::ZERO, now);
        }
        if let Some(covered) = self.ids.shortened_window(now).filter(|_| now >= self.warns_at) {
            self.warns_at = now + WARN_INTERVAL;
            tracing::warn!(stream = %stream.name(), ?covered, "a stream has too many ids for its `duplicate_window`: older duplicates are stored again");
        }
    }

    /// Numbers the messages of an append and adds them to the batch, or finds out why not.
    fn accept(
        &mut self,
        stream: &Arc<Stream>,
        settings: &StreamSettings,
        batch: &mut WriteBatch,
        append: Append,
        (bytes, now): (usize, Duration),
    ) -> Result<Appended, AppendError> {
        let (key, id) = (append.request_key(), append.message_id().map(str::to_owned));
        if let Some(id) = &id
            && let Some(known) = batch.ids.get(id).copied().or_else(|| self.ids.find(id, now))
        {
            return Ok(Appended {
                is_repeated: true,
                ..known
            });
        }
        // After a short window, an id is free again, but not for a node that repeats a request.
        let is_free = id.is_some() && self.ids.window() < KEY_WINDOW && append.first_sent.is_none();
        if let Some(key) = key.as_ref().filter(|_| !is_free) {
            if let Some(known) = batch.keys.get(key) {
                return Ok(Appended {
                    is_repeated: true,
                    ..*known
                });
            }
            match self.keys.find(key, append.first_sent, now) {
                Ok(Some(known)) => return Ok(known),
                Ok(None) => {}
                Err(KeysIncomplete) => {
                    let known = self
                        .appended_before(stream, &append)
                        .map_err(|err| stream.storage_error(err))?;
                    return known.ok_or(AppendError::UnknownOutcome);
                }
            }
        } else if append.first_sent.is_some() {
            return Err(AppendError::UnknownOutcome);
        }
        let (protections, ages) = stream.with_state(|state| (state.protections, state.ages));
        for (draft, _) in &append.messages {
            protections.check_message(draft).map_err(|rule| stream.refusal(rule))?;
        }
        Self::check_holes(stream, batch, &append)?;
        self.check_last(stream, batch, &append)?;
        Self::check_newest(stream, batch, &append)?;
        for (draft, expect) in &append.messages {
            if !batch.numbering.knows(&draft.topic) || is_planted(Planted::NewestMissingInCheck) {
                let newest = stream
                    .newest(draft.topic.as_str())
                    .map_err(|err| stream.storage_error(err))?;
                batch.numbering.learn(&draft.topic, newest);
            }
            if let Expect::Number(expected) = *expect
                && ages.is_bucket
                && ages.has_limit()
            {
                self.end_key(stream, settings, batch, (draft, expected), now)?;
            }
        }
        if let Some(limit) = settings
            .max_messages_per_topic
            .filter(|_| settings.additions.refuses_on_full_topic)
            && Self::would_replace(stream, batch, &append, limit).map_err(|err| stream.storage_error(err))?
        {
            return Err(AppendError::Full(Limit::OnTopic(limit)));
        }
        let more = Usage {
            messages: append.messages.len() as u64,
            bytes: bytes as u64,
        };
        let mut drafts = append.messages.iter().map(|(draft, _)| draft);
        let only_removes = drafts.all(|draft| !sets_value(draft.headers.view()));
        let mut has_space = batch.usage.check(more, settings).map_err(AppendError::Full);
        if has_space.is_err() {
            // A bucket that is full takes removals, and values that replace others.
            has_space = match only_removes {
                true => Ok(()),
                false => {
                    let replaced = Self::replaced(stream, settings, &append);
                    let left = batch.usage.without(replaced.map_err(|err| stream.storage_error(err))?);
                    left.check(more, settings).map_err(AppendError::Full)
                }
            };
        }
        let has_space = has_space.and_then(|()| batch.check_disk(stream, more.bytes, ages.is_bucket && only_removes));
        let first = batch.numbering.last() + 1;
        let messages = append.messages.iter().map(|(draft, expect)| (&draft.topic, *expect));
        let placed = match has_space {
            Ok(()) => batch.numbering.append(messages),
            Err(full) => return Err(full),
        };
        let placed = match placed {
            Ok(placed) => placed,
            Err(wrong) => {
                let known = self
                    .appended_before(stream, &append)
                    .map_err(|err| stream.storage_error(err))?;
                return known.ok_or(AppendError::WrongVersion(wrong));
            }
        };
        let appended = Appended {
            first,
            last: batch.numbering.last(),
            version: placed.last().map_or(0, |last| last.version),
            is_repeated: false,
        };
        batch.usage.messages += more.messages;
        batch.usage.bytes += more.bytes;
        batch.room = (
            batch.room.0.saturating_sub(more.bytes),
            batch.room.1.saturating_sub(more.bytes),
        );
        let time = append.published_at.unwrap_or(batch.time);
        batch.last_key = Some(append.key.clone());
        for ((mut draft, _), placed) in append.messages.into_iter().zip(placed) {
            // There is space for it: the request was checked.
            let _ = draft.headers.push(STREAM_VERSION, &placed.version.to_string());
            if let Some(age) = append.max_age {
                // By the clock that ends the value.
                let _ = draft.headers.replace(EXPIRES_AT, &time.after(age).to_string());
            }
            let is_large = BatchBuilder::is_large(&draft.payload);
            if is_large || batch.open.is_full() {
                batch.sealed.extend(batch.open.finish());
            }
            let absorbed = self.sealer.absorb(&draft.payload);
            let sealed = self.sealer.seal(absorbed, &draft, placed.number, time, &mut batch.open);
            sealed.expect("a checked draft can be sealed");
            if is_large {
                batch.sealed.extend(batch.open.finish());
            }
            if ages.has_own {
                batch
                    .expiring
                    .extend(draft.headers.view().expires_at().map(|time| (time, placed.number)));
            }
            batch.placed.push((draft.topic, placed));
        }
        if let Some(key) = key {
            batch.keys.insert(key, appended);
        }
        batch.ids.extend(id.map(|id| (id, appended)));
        Ok(appended)
    }

    /// Lets a key count as absent for a condition that expects this revision, if its newest message is too old, or is a
    /// marker of which the publisher need not know. Before the `next` value, one that has ended gets its marker.
    fn end_key(
        &mut self,
        stream: &Arc<Stream>,
        settings: &StreamSettings,
        batch: &mut WriteBatch,
        (next, expected): (&Draft, u64),
        now: Duration,
    ) -> Result<(), AppendError> {
        let topic = &next.topic;
        let newest = stream.stored_on(topic, batch.numbering.newest(topic).number);
        let Some(newest) = newest.map_err(|err| stream.storage_error(err))? else {
            return Ok(());
        };
        let ages = stream.with_state(|state| state.ages);
        if ages.hides(&newest, batch.time) {
            let marker = ages.marker_for(&newest, batch.time);
            if let Some(marker) = marker.filter(|_| sets_value(next.headers.view())) {
                let (append, bytes) = marker_append(marker, topic.clone(), Expect::Any, batch.time);
                self.accept(stream, settings, batch, append, (bytes, now))?;
            }
        } else if expected != 0 || !Marker::is_of_key(&newest) {
            return Ok(());
        }
        let version = batch.numbering.newest(topic).version;
        batch.numbering.learn(topic, Newest { number: 0, version });
        Ok(())
    }

    /// The messages that go because their topics have as many as they may.
    fn replaced(stream: &Arc<Stream>, settings: &StreamSettings, append: &Append) -> io::Result<Usage> {
        let (mut replaced, mut topics) = (Usage::default(), HashMap::new());
        let Some(limit) = settings.max_messages_per_topic else {
            return Ok(replaced);
        };
        for (draft, _) in &append.messages {
            *topics.entry(draft.topic.as_str()).or_insert(0) += 1;
        }
        for (topic, more) in topics {
            let newest = stream.newest(topic)?.version;
            let through = (newest + more).saturating_sub(limit).min(newest);
            for version in (through + 1).saturating_sub(more).max(1)..=through {
                if let Some(row) = stream.topics.find_version(topic, version, limit)?
                    && stream.has(topic, row.number, row.version)?
                {
                    replaced.add(row.bytes.into());
                }
            }
        }
        Ok(replaced)
    }

    /// Whether an append removes a message by the limit for each topic, also one of the same batch.
    fn would_replace(stream: &Stream, batch: &WriteBatch, append: &Append, limit: u64) -> io::Result<bool> {
        let mut versions = HashMap::new();
        for (Draft { topic, .. }, _) in &append.messages {
            let version = versions
                .entry(topic)
                .or_insert_with(|| batch.numbering.newest(topic).version);
            *version += 1;
            let (topic, replaced) = (topic.as_str(), version.saturating_sub(limit));
            if replaced > stream.newest(topic)?.version {
                return Ok(true);
            }
            if replaced > 0
                && let Some(row) = stream.topics.find_version(topic, replaced, limit)?
                && stream.has(topic, row.number, row.version)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Refuses conditions on topics that may have damaged messages.
    fn check_holes(stream: &Stream, batch: &WriteBatch, append: &Append) -> Result<(), StreamError> {
        let Some(first) = batch.holes.iter().next() else {
            return Ok(());
        };
        if append.expect_newest.is_some() && stream.with_state(|state| state.is_blind()) {
            return Err(stream.damaged(first));
        }
        for (draft, _) in append.messages.iter().filter(|(_, expect)| *expect != Expect::Any) {
            let hole = stream.moment().hole_on(&batch.holes, draft.topic.as_str());
            if let Some(hole) = hole.map_err(|err| stream.storage_error(err))? {
                return Err(stream.damaged(hole));
            }
        }
        Ok(())
    }

    /// Checks what an append expects of the newest message on some topics.
    fn check_newest(stream: &Stream, batch: &WriteBatch, append: &Append) -> Result<(), AppendError> {
        let Some((patterns, expected)) = &append.expect_newest else {
            return Ok(());
        };
        let read = ReadStream::new(patterns.iter().cloned()).with_names(stream.settings().instance);
        let last = match batch.placed.iter().rfind(|(topic, _)| read.selects(topic.as_str())) {
            Some((_, placed)) => placed.number,
            None => {
                let found = stream.moment().newest_of_topics(&read, usize::MAX);
                let rows = found.map_err(|err| stream.storage_error(err))?.rows;
                rows.back().map_or(0, |row| row.number)
            }
        };
        match last == *expected {
            true => Ok(()),
            false => Err(AppendError::WrongLast { last, key: None }),
        }
    }

    /// Checks what an append expects of the last message of the stream.
    fn check_last(&self, stream: &Arc<Stream>, batch: &WriteBatch, append: &Append) -> Result<(), AppendError> {
        let last = batch.numbering.last();
        if append.expect_last_key.is_none() && append.expect_last.is_none_or(|expected| expected == last) {
            return Ok(());
        }
        let key = match &batch.last_key {
            Some(key) => key.clone(),
            None => {
                let message = stream.log.find(last).map_err(|err| stream.storage_error(err))?;
                message.and_then(|message| message.head().headers().idempotency_key().map(str::to_owned))
            }
        };
        let has_number = append.expect_last.is_none_or(|expected| expected == last);
        let has_key = append.expect_last_key.is_none() || append.expect_last_key == key;
        match has_number && has_key {
            true => Ok(()),
            false => Err(AppendError::WrongLast { last, key }),
        }
    }

    /// The answer to an earlier attempt of this append, if the message after the expected version has its key.
    /// That can be known long after the key itself was forgotten.
    fn appended_before(&self, stream: &Arc<Stream>, append: &Append) -> io::Result<Option<Appended>> {
        let Some(((draft, Expect::Version(expected)), key)) = append.messages.first().zip(append.key.as_deref()) else {
            return Ok(None);
        };
        let topic = draft.topic.as_str();
        let Some(version) = expected.checked_add(1) else {
            return Ok(None);
        };
        let newest = stream.newest(topic)?;
        if newest.version < version {
            return Ok(None);
        }
        let within = newest.version - expected;
        let Some(row) = self.row_of_version(stream, topic, version, within)? else {
            return Ok(None);
        };
        let last = row + append.messages.len() as u64 - 1;
        let has_key = |number| {
            let message = stream.log.find(number)?;
            let message = message.filter(|message| message.head().headers().idempotency_key() == Some(key));
            Ok::<_, io::Error>(message.map(|message| version_of(&message)))
        };
        let is_same = has_key(row)?.is_some();
        Ok(has_key(last)?.filter(|_| is_same).map(|version| Appended {
            first: row,
            last,
            version,
            is_repeated: true,
        }))
    }

    fn row_of_version(&self, stream: &Arc<Stream>, topic: &str, version: u64, within: u64) -> io::Result<Option<u64>> {
        let row = stream.topics.find_version(topic, version, within)?;
        let row = row.filter(|row| !stream.with_state(|state| state.removed.has(topic, row.number)));
        Ok(row.map(|row| row.number))
    }

    /// Writes and syncs the messages of a batch. Returns their places.
    fn write(
        &mut self,
        stream: &Arc<Stream>,
        settings: &StreamSettings,
        batch: &WriteBatch,
    ) -> Result<Vec<BodyPlace>, StorageProblem> {
        // Refusals, too: the holders may have messages that change them.
        if self.has_failed && (!batch.sealed.is_empty() || stream.copying.has_elections()) {
            return Err(StorageProblem::Failed);
        }
        if batch.sealed.is_empty() {
            return Ok(Vec::new());
        }
        if let Err(err) = stream.write_rows() {
            tracing::error!(stream = %stream.name(), %err, "the index of streams cannot be written; appending fails");
            return Err(StorageProblem::Unwritable);
        }
        let (copying, last, mut is_sent) = (&stream.copying, batch.numbering.last(), false);
        // Voters sync at the same time. If this node then loses the batch, it is like one that an election has left over.
        let send = || {
            is_sent = copying.has_elections();
            if is_sent {
                copying.on(Event::Written(last));
            }
        };
        let written = copying.watch_write(|| match copying.is_awaited() {
            true => self
                .log
                .append_for_copies(&batch.sealed, batch.time, settings.max_bytes, send),
            false => self.log.append(&batch.sealed, batch.time, settings.max_bytes),
        });
        let places = written.map_err(|err| self.on_error(stream, &err, is_sent))?;
        if !is_sent {
            copying.on(Event::Written(last));
        }
        Ok(places)
    }

    /// Lets the messages of a batch be read.
    fn commit(
        &mut self,
        stream: &Arc<Stream>,
        batch: &WriteBatch,
        places: Vec<BodyPlace>,
    ) -> Result<(), StorageProblem> {
        if places.is_empty() {
            return Ok(());
        }
        stream.with_state(|state| state.before_batch = Some(state.readable()));
        for ((topic, placed), place) in batch.placed.iter().zip(places) {
            let row = place.row(placed.number, placed.version);
            if let Err(err) = stream.add(topic.as_str(), row) {
                tracing::error!(stream = %stream.name(), %err, "the index of streams cannot be read: the stream stops until it is made again, or the node is restarted");
                self.has_failed = true;
                stream.node.wake_keeper();
                return Err(StorageProblem::Failed);
            }
        }
        for (time, number) in &batch.expiring {
            self.expiring.add(*time, *number);
            stream.expire_by(*time);
        }
        stream.with_state(|state| {
            state.keep(batch.sealed.clone());
            state.before_batch = None;
        });
        let last = batch.numbering.last();
        stream.stored.send_modify(|stored| stored.last = last);
        let placed = batch
            .placed
            .iter()
            .map(|(topic, placed)| (topic.as_str(), placed.number));
        stream.watches.on_appended(placed, last);
        stream.node.on_stored();
        Ok(())
    }

    /// `is_sent`: whether holders may have the batch, so that no other one may get its numbers in this term.
    fn on_error(&mut self, stream: &Arc<Stream>, err: &WriteError, is_sent: bool) -> StorageProblem {
        let problem = match err {
            _ if is_sent => StorageProblem::Failed,
            err if err.is_full() => StorageProblem::Full,
            err if err.is_final() => StorageProblem::Failed,
            _ => StorageProblem::Unwritable,
        };
        self.has_failed |= problem == StorageProblem::Failed;
        if self.has_failed {
            stream.copying.on_disk_failure();
        }
        let err = err as &dyn error::Error;
        tracing::error!(stream = %stream.name(), %problem, err, "messages cannot be stored; appending fails");
        stream.node.wake_keeper();
        problem
    }

    /// Signs with the key that the node has now.
    fn renew_sealer(&mut self, stream: &Arc<Stream>, settings: &StreamSettings) {
        let present = stream.node.broker.sealer(settings.instance);
        if present.key() != self.sealer.key() {
            self.sealer = Arc::new(present.for_source(self.log.source()));
        }
    }
}
