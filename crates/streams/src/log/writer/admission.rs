//! Decides whether an append joins a write batch, and numbers and signs its messages.
//!
//! An append counts the earlier appends of its batch as stored. It reads the stream, and writes nothing.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::StorageProblem;
use bellwether_message::bucket::sets_value;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{BatchBuilder, Draft, EXPIRES_AT};

use super::{WriteBatch, Writer};
use crate::log::expiry::{marker_append, stored_on};
use crate::log::stream::Stream;
use crate::requests::{Append, AppendError, HOME_BYTES, ReadStream, STREAM_VERSION, StreamError, version_of};
use crate::rules::{Ages, Appended, Expect, KEY_WINDOW, KeysIncomplete, Limit, Marker, Newest, StreamSettings, Usage};

/// The admission of one append.
pub(super) struct Admission<'a> {
    pub(in crate::log) stream: &'a Arc<Stream>,
    pub(in crate::log) settings: &'a StreamSettings,
    /// Has the keys of earlier batches, and signs.
    pub(in crate::log) writer: &'a mut Writer,
    pub(in crate::log) batch: &'a mut WriteBatch,
    /// Uptime of the node.
    pub(in crate::log) now: Duration,
}

impl Admission<'_> {
    /// Adds an append of this size in bytes to the batch, or finds out why not.
    pub(super) fn accept(mut self, append: Append, bytes: u64) -> Result<Appended, AppendError> {
        let key = append.request_key();
        let id = append.message_id().map(str::to_owned);
        if let Some(first_answer) = self.find_repeated(&append, key.as_deref(), id.as_deref())? {
            return Ok(first_answer);
        }
        let ages = self.check_protections(&append)?;
        self.check_holes(&append)?;
        self.check_last(&append)?;
        self.check_newest(&append)?;
        self.look_up_topics(&append, ages)?;
        let appended = self.add(append, bytes, ages)?;
        // A repetition that was found in the log adds no message, and so no key.
        if !appended.is_repeated {
            self.batch.keys.extend(key.map(|key| (key, appended)));
            self.batch.ids.extend(id.map(|id| (id, appended)));
        }
        Ok(appended)
    }

    /// The answer that the append has got before, by its idempotency key or its `Nats-Msg-Id`.
    fn find_repeated(
        &mut self,
        append: &Append,
        key: Option<&str>,
        id: Option<&str>,
    ) -> Result<Option<Appended>, AppendError> {
        let (batch, writer) = (&*self.batch, &mut *self.writer);
        let repeated = |known: Appended| {
            Some(Appended {
                is_repeated: true,
                ..known
            })
        };
        if let Some(known) = id.and_then(|id| batch.ids.get(id).copied().or_else(|| writer.ids.find(id, self.now))) {
            return Ok(repeated(known));
        }
        // A duplicate window may be shorter than that of keys. An id is then free again for a client, but not for a node that
        // repeats its request.
        let is_free = id.is_some() && writer.ids.window() < KEY_WINDOW && append.first_sent.is_none();
        let Some(key) = key.filter(|_| !is_free) else {
            return append.first_sent.map_or(Ok(None), |_| Err(AppendError::UnknownOutcome));
        };
        if let Some(known) = batch.keys.get(key) {
            return Ok(repeated(*known));
        }
        match writer.keys.find(key, append.first_sent, self.now) {
            Ok(known) => Ok(known),
            Err(KeysIncomplete) => {
                let known = self.stored(self.appended_before(append))?;
                known.map(Some).ok_or(AppendError::UnknownOutcome)
            }
        }
    }

    /// Turns an error of the disk into one of the stream.
    fn stored<T>(&self, read: io::Result<T>) -> Result<T, StreamError> {
        read.map_err(|err| self.stream.storage_error(err))
    }

    /// Checks the messages against the settings. Returns how messages of the stream end by age.
    fn check_protections(&self, append: &Append) -> Result<Ages, StreamError> {
        let (protections, ages) = self.stream.with_state(|state| (state.protections, state.ages));
        for (draft, _) in &append.messages {
            protections
                .check_message(draft)
                .map_err(|rule| self.stream.refusal(rule))?;
        }
        Ok(ages)
    }

    /// Refuses conditions on topics that may have damaged messages.
    fn check_holes(&self, append: &Append) -> Result<(), StreamError> {
        let (stream, holes) = (self.stream, &self.batch.holes);
        let Some(first) = holes.iter().next() else {
            return Ok(());
        };
        if append.expect_newest.is_some() && stream.with_state(|state| state.is_blind()) {
            return Err(stream.damaged(first));
        }
        for (draft, _) in append.messages.iter().filter(|(_, expect)| *expect != Expect::Any) {
            if let Some(hole) = self.stored(stream.moment().hole_on(holes, draft.topic.as_str()))? {
                return Err(stream.damaged(hole));
            }
        }
        Ok(())
    }

    /// Checks what an append expects of the last message of the stream.
    fn check_last(&self, append: &Append) -> Result<(), AppendError> {
        let last = self.batch.numbering.last();
        let has_number = append.expect_last.is_none_or(|expected| expected == last);
        if has_number && append.expect_last_key.is_none() {
            return Ok(());
        }
        let key = match &self.batch.last_key {
            Some(key) => key.clone(),
            None => {
                let message = self.stored(self.stream.log.find(last))?;
                message.and_then(|message| message.head().headers().idempotency_key().map(str::to_owned))
            }
        };
        if has_number && append.expect_last_key == key {
            return Ok(());
        }
        Err(AppendError::WrongLast { last, key })
    }

    /// Checks what an append expects of the newest message on some topics.
    fn check_newest(&self, append: &Append) -> Result<(), AppendError> {
        let Some((patterns, expected)) = &append.expect_newest else {
            return Ok(());
        };
        let read = ReadStream::new(patterns.iter().cloned()).with_names(self.settings.instance);
        let last = match self
            .batch
            .placed
            .iter()
            .rfind(|(topic, _)| read.selects(topic.as_str()))
        {
            Some((_, placed)) => placed.number,
            None => {
                let found = self.stored(self.stream.moment().newest_of_topics(&read, usize::MAX))?;
                found.rows.back().map_or(0, |row| row.number)
            }
        };
        if last == *expected {
            return Ok(());
        }
        Err(AppendError::WrongLast { last, key: None })
    }

    /// Tells the batch the newest message on each topic of an append.
    fn look_up_topics(&mut self, append: &Append, ages: Ages) -> Result<(), AppendError> {
        for (draft, expect) in &append.messages {
            if !self.batch.numbering.knows(&draft.topic) || is_planted(Planted::NewestMissingInCheck) {
                let newest = self.stored(self.stream.newest(draft.topic.as_str()))?;
                self.batch.numbering.learn(&draft.topic, newest);
            }
            if let Expect::Number(expected) = *expect
                && ages.is_bucket
                && ages.has_limit()
            {
                self.end_key(draft, expected, ages)?;
            }
        }
        Ok(())
    }

    /// Lets a key count as absent for a condition that expects this revision, if its newest message is too old, or is a
    /// marker of which the publisher need not know. Before the `next` value, a value that has ended gets its marker.
    fn end_key(&mut self, next: &Draft, expected: u64, ages: Ages) -> Result<(), AppendError> {
        let (topic, time) = (&next.topic, self.batch.time);
        let newest = stored_on(self.stream, topic, self.batch.numbering.newest(topic).number);
        let Some(newest) = self.stored(newest)? else {
            return Ok(());
        };
        if ages.hides(&newest, time) {
            let marker = ages.marker_for(&newest, time);
            if let Some(marker) = marker.filter(|_| sets_value(next.headers.view())) {
                let (append, bytes) = marker_append(marker, topic.clone(), Expect::Any, time);
                self.check_protections(&append)?;
                self.add(append, bytes as u64, ages)?;
            }
        } else if expected != 0 || !Marker::is_of_key(&newest) {
            return Ok(());
        }
        let version = self.batch.numbering.newest(topic).version;
        self.batch.numbering.learn(topic, Newest { number: 0, version });
        Ok(())
    }

    /// Adds an append whose topics the batch knows, if there is space and its topics have the expected versions.
    fn add(&mut self, append: Append, bytes: u64, ages: Ages) -> Result<Appended, AppendError> {
        let messages = append.messages.len() as u64;
        self.check_space(&append, Usage { messages, bytes }, ages)?;
        let first = self.batch.numbering.last() + 1;
        let conditions = append.messages.iter().map(|(draft, expect)| (&draft.topic, *expect));
        let placed = match self.batch.numbering.append(conditions) {
            Ok(placed) => placed,
            Err(wrong) => {
                let known = self.stored(self.appended_before(&append))?;
                return known.ok_or(AppendError::WrongVersion(wrong));
            }
        };
        let batch = &mut *self.batch;
        let appended = Appended {
            first,
            last: batch.numbering.last(),
            version: placed.last().map_or(0, |last| last.version),
            is_repeated: false,
        };
        batch.usage.messages += messages;
        batch.usage.bytes += bytes;
        batch.room = batch.room.saturating_sub(bytes);
        batch.room_for_removals = batch.room_for_removals.saturating_sub(bytes);
        self.seal(append, placed, ages);
        Ok(appended)
    }

    /// Checks the limits of the stream, of its node, and of the disk.
    fn check_space(&self, append: &Append, more: Usage, ages: Ages) -> Result<(), AppendError> {
        let (settings, batch, node) = (self.settings, &*self.batch, &self.stream.node);
        if let Some(limit) = settings
            .max_messages_per_topic
            .filter(|_| settings.additions.refuses_on_full_topic)
            && self.stored(self.would_replace(append, limit))?
        {
            return Err(AppendError::Full(Limit::OnTopic(limit)));
        }
        let only_removes = append
            .messages
            .iter()
            .all(|(draft, _)| !sets_value(draft.headers.view()));
        // A bucket that is full takes removals, and values that replace others.
        if !only_removes && batch.usage.check(more, settings).is_err() {
            let left = batch.usage.without(self.stored(self.replaced(append))?);
            left.check(more, settings).map_err(AppendError::Full)?;
        }
        let is_removal = ages.is_bucket && only_removes;
        if node.is_full() && !is_removal {
            return Err(AppendError::HomeFull { limit: HOME_BYTES });
        }
        if more.bytes
            > if is_removal {
                batch.room_for_removals
            } else {
                batch.room
            }
        {
            node.space.on_refused(more.bytes);
            // With a full disk, the keeper also rewrites files that free only a little space.
            node.wake_keeper();
            return Err(AppendError::NotStored(StorageProblem::Full));
        }
        Ok(())
    }

    /// Signs the messages of an append at their places.
    fn seal(&mut self, append: Append, placed: impl IntoIterator<Item = Newest>, ages: Ages) {
        let (batch, sealer) = (&mut *self.batch, &self.writer.sealer);
        let time = append.published_at.unwrap_or(batch.time);
        batch.last_key = Some(append.key);
        for ((mut draft, _), placed) in append.messages.into_iter().zip(placed) {
            // The router has checked that the headers have space for these two.
            let _ = draft.headers.push(STREAM_VERSION, &placed.version.to_string());
            if let Some(age) = append.max_age {
                // Counted by the clock of the home, which also decides when the value has ended.
                let _ = draft.headers.replace(EXPIRES_AT, &time.after(age).to_string());
            }
            let is_large = BatchBuilder::is_large(&draft.payload);
            if is_large || batch.open.is_full() {
                batch.sealed.extend(batch.open.finish());
            }
            let absorbed = sealer.absorb(&draft.payload);
            let sealed = sealer.seal(absorbed, &draft, placed.number, time, &mut batch.open);
            sealed.expect("a checked draft can be sealed");
            if is_large {
                batch.sealed.extend(batch.open.finish());
            }
            if ages.has_own {
                let expires_at = draft.headers.view().expires_at();
                batch.expiring.extend(expires_at.map(|time| (time, placed.number)));
            }
            batch.placed.push((draft.topic, placed));
        }
    }

    /// The messages that an append removes because their topics have as many as they may.
    fn replaced(&self, append: &Append) -> io::Result<Usage> {
        let (mut replaced, mut topics) = (Usage::default(), HashMap::new());
        let Some(limit) = self.settings.max_messages_per_topic else {
            return Ok(replaced);
        };
        for (draft, _) in &append.messages {
            *topics.entry(draft.topic.as_str()).or_insert(0) += 1;
        }
        for (topic, more) in topics {
            let newest = self.stream.newest(topic)?.version;
            let through = (newest + more).saturating_sub(limit).min(newest);
            for version in (through + 1).saturating_sub(more).max(1)..=through {
                if let Some(row) = self.stream.topics.find_version(topic, version, limit)?
                    && self.stream.has(topic, row.number, row.version)?
                {
                    replaced.add(row.bytes.into());
                }
            }
        }
        Ok(replaced)
    }

    /// Whether an append removes a message by the limit for each topic, also one of the same batch.
    fn would_replace(&self, append: &Append, limit: u64) -> io::Result<bool> {
        let (stream, mut versions) = (self.stream, HashMap::new());
        for (Draft { topic, .. }, _) in &append.messages {
            let version = versions
                .entry(topic)
                .or_insert_with(|| self.batch.numbering.newest(topic).version);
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

    /// The answer to an earlier attempt of this append, if the message after the expected version has its key.
    /// That can be known long after the key itself was forgotten.
    fn appended_before(&self, append: &Append) -> io::Result<Option<Appended>> {
        let Some(((draft, Expect::Version(expected)), key)) = append.messages.first().zip(append.key.as_deref()) else {
            return Ok(None);
        };
        let (stream, topic) = (self.stream, draft.topic.as_str());
        let Some(version) = expected.checked_add(1) else {
            return Ok(None);
        };
        let newest = stream.newest(topic)?;
        if newest.version < version {
            return Ok(None);
        }
        let row = stream.topics.find_version(topic, version, newest.version - expected)?;
        let Some(row) = row.filter(|row| !stream.with_state(|state| state.removed.has(topic, row.number))) else {
            return Ok(None);
        };
        let (first, last) = (row.number, row.number + append.messages.len() as u64 - 1);
        let version_with_key = |number| {
            let message = stream.log.find(number)?;
            let message = message.filter(|message| message.head().headers().idempotency_key() == Some(key));
            Ok::<_, io::Error>(message.map(|message| version_of(&message)))
        };
        let is_same = version_with_key(first)?.is_some();
        Ok(version_with_key(last)?.filter(|_| is_same).map(|version| Appended {
            first,
            last,
            version,
            is_repeated: true,
        }))
    }
}
