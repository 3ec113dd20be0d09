//! Reads streams: from memory, by the index, or through the files.

mod listing;
mod one_message;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::on_disk;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Batch, BatchBuilder, Envelope, Pattern, Topic};
use bellwether_store::{Bookmark, Row, StreamScan, from_page_cache};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::listing::Listings;
use super::moment::Moment;
use super::present::Unconfirmed;
use super::stream::Stream;
use super::stub::is_stub;
use crate::requests::{Page, ReadStream, StreamError, StreamMessage, Unloaded};
use crate::rules::{Marker, NumberSet, Ranges, Removal};

/// A page ends with the message that reaches this size in bytes.
const PAGE_BYTES: usize = 4 * 1024 * 1024;
/// Bytes that are searched for one page. If they have too few of the messages wanted, the page is shorter.
const SEARCHED_BYTES: usize = 16 * 1024 * 1024;
/// Topics that a read may name, so that it is first tried without another thread.
const FEW_TOPICS: usize = 4;
/// Number of places at which readers have stopped and may go on.
const MAX_BOOKMARKS: usize = 64;
/// Attempts of a read whose files are deleted or rewritten meanwhile. The last one reports them as removed.
const ATTEMPTS: usize = 3;
/// Longest wait of a read for damaged messages to be fetched from a copy.
const MENDED_WITHIN: Duration = Duration::from_secs(3);

/// Places in the files where readers have stopped, the newest last.
#[derive(Debug, Default)]
pub(super) struct Bookmarks(VecDeque<Bookmark>);

impl Bookmarks {
    fn add(&mut self, bookmark: Option<Bookmark>) {
        let Some(bookmark) = bookmark else { return };
        self.0.retain(|known| known.next != bookmark.next);
        if self.0.len() == MAX_BOOKMARKS {
            self.0.pop_front();
        }
        self.0.push_back(bookmark);
    }

    fn before(&self, number: u64) -> Option<Bookmark> {
        let before = self.0.iter().filter(|known| known.next <= number);
        before.max_by_key(|known| known.next).copied()
    }
}

/// Rows found in the index.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(super) rows: VecDeque<Row>,
    /// Everything selected up to this number is among the rows.
    through: u64,
    /// The last number that the read can reach.
    end: u64,
    /// Number of selected messages that are not returned yet, if they are counted.
    pending: u64,
    /// Number of the passes that had begun. A later one may take the messages of the rows.
    passes: u64,
}

impl Stream {
    /// Reads the next messages.
    pub(crate) async fn page(self: &Arc<Self>, read: &ReadStream) -> Result<Page, StreamError> {
        let mut until = None;
        loop {
            let attempted = self.damage.attempted.subscribe();
            let page = page_as_it_is(self, read).await?;
            if may_be_returned(self, read, &page, attempted, &mut until).await? {
                return Unconfirmed::new(page).for_read(self, read).await;
            }
        }
    }

    /// Reads the next of the newest messages of all topics. `found` has those that an earlier call has left: up to `topics`
    /// are found at once.
    pub(crate) async fn page_of_newest(
        self: &Arc<Self>,
        read: &ReadStream,
        mut found: Found,
        topics: usize,
    ) -> Result<(Page, Found), StreamError> {
        let checked = self.moment().check_position(read);
        if let Err(reused) = checked {
            return Err(reused.present(self).await?);
        }
        let (this, own) = (self.clone(), read.clone());
        let reading = move || {
            let moment = moment_for(&this, &own);
            if !found.rows.is_empty() && found.passes == moment.passes {
                let page = moment.read_found(&own, &mut found)?;
                if !moment.is_overtaken() {
                    return Ok((moment.finish(&own, page), found));
                }
            }
            let page = read_whole(&this, &own, |moment, read| {
                found = moment.newest_of_topics(read, topics)?;
                found.pending = if read.counts { moment.count(read)? } else { 0 };
                found.passes = moment.passes;
                moment.read_found(read, &mut found)
            })?;
            Ok((page, found))
        };
        let (page, found) = on_disk(&*self.node.disk, reading)
            .await
            .map_err(|err| self.storage_error(err))?;
        match page.removed.is_some_and(|removed| removed.damaged.is_some()) {
            true => Ok((self.page(read).await?, Found::default())),
            false => Ok((Unconfirmed::new(page).for_read(self, read).await?, found)),
        }
    }

    /// The topics that match a pattern, or all, each with its number of messages.
    pub(crate) async fn topics_of(
        self: &Arc<Self>,
        pattern: Option<Pattern>,
    ) -> Result<Vec<(Topic, u64)>, StreamError> {
        let (this, read) = (
            self.clone(),
            ReadStream::new(pattern).with_names(self.settings().instance),
        );
        let counting = move || this.look(|moment| moment.topics_after(&read, 0));
        let topics = on_disk(&*self.node.disk, counting).await.present(self).await?;
        Ok(topics
            .map_err(|err| self.storage_error(err))?
            .into_iter()
            .filter_map(|(topic, messages)| Some((Topic::new(&topic).ok()?, messages)))
            .collect())
    }

    /// Reads the files from a number on.
    pub(crate) fn scan(&self, number: u64) -> StreamScan {
        let bookmark = self.bookmarks.lock().before(number);
        match bookmark {
            Some(bookmark) => StreamScan::from_bookmark(self.log.clone(), number, bookmark),
            None => StreamScan::new(self.log.clone(), number),
        }
    }

    /// Remembers where a scan has stopped, for the next one.
    pub(crate) fn remember(&self, scan: &StreamScan) {
        self.bookmarks.lock().add(scan.bookmark());
    }
}

/// Whether a page has all that is known. If it lacks damaged messages that a copy may give, waits for the next attempt,
/// but not beyond `until`.
async fn may_be_returned(
    stream: &Stream,
    read: &ReadStream,
    page: &Page,
    mut attempted: watch::Receiver<()>,
    until: &mut Option<Instant>,
) -> Result<bool, StreamError> {
    let Some((first, last)) = page.removed.and_then(|removed| removed.damaged) else {
        return Ok(true);
    };
    let holes = stream.holes();
    let mut holes = holes.within(first, last).peekable();
    if holes.peek().is_some() && holes.all(|hole| stream.damage.is_lost(hole)) {
        // The damaged messages are lost. Most readers get the page without them. But a read of the newest messages
        // would take an earlier value for the present one, and a process would go on without an event.
        return match read.last_per_topic || stream.settings().process.is_some() {
            true => Err(stream.damaged((first, last))),
            false => Ok(true),
        };
    }
    stream.node.hurry_keeper();
    let until = *until.get_or_insert_with(|| Instant::now() + MENDED_WITHIN);
    match timeout_at(until, attempted.changed()).await {
        Ok(_) if !stream.is_ending() => Ok(false),
        _ => Err(stream.damaged((first, last))),
    }
}

async fn page_as_it_is(stream: &Arc<Stream>, read: &ReadStream) -> Result<Page, StreamError> {
    let moment = moment_for(stream, read);
    if let Err(reused) = moment.check_position(read) {
        return Err(reused.present(stream).await?);
    }
    let is_bug = is_planted(Planted::ReadAcrossWrite) && read.last_per_topic;
    let quick = moment.page_in_memory(read).or_else(|| moment.page_in_cache(read));
    if let Some(page) = quick.filter(|page| (page.is_end || !read.counts) && !is_bug) {
        return Ok(moment.finish(read, page));
    }
    let (this, mut read) = (stream.clone(), read.clone());
    if is_bug {
        read.until = read.until.min(moment.last);
    }
    drop(moment);
    let reading = move || {
        if read.is_lookup
            && let Some(page) = one_message::look_up(&this, &mut read)?
        {
            return Ok(page);
        }
        read_whole(&this, &read, |moment, read| {
            let known = moment.page_in_memory(read);
            let mut page = known.map_or_else(|| moment.page_on_disk(read), Ok)?;
            if read.counts {
                page.pending = moment.count(&read.clone().after(page.through))?;
            }
            Ok(page)
        })
    };
    let page = on_disk(&*stream.node.disk, reading).await;
    page.map_err(|err| stream.storage_error(err))
}

/// Reads a page at one moment, and at a later one if files that it needs were deleted or rewritten meanwhile. May
/// block.
fn read_whole(
    stream: &Stream,
    read: &ReadStream,
    mut read_at: impl FnMut(&Moment<'_>, &ReadStream) -> io::Result<Page>,
) -> io::Result<Page> {
    let (mut attempts, mut read) = (0, Cow::Borrowed(read));
    loop {
        let moment = moment_for(stream, &read);
        if moment.lacks_state_of(&read) {
            // A pass may have taken messages that were the newest when the listing began. So the listing is
            // extended to the present, and gets the messages that have replaced them.
            (read.to_mut().until, read.to_mut().is_as_of_until) = (u64::MAX, false);
            continue;
        }
        let mut page = read_at(&moment, &read)?;
        attempts += 1;
        match moment.deleted_since(&read) {
            // A pass has begun during the read, so the read is repeated. That rarely happens many times: passes
            // begin a second apart, or more if the stream is so large that a read takes that long.
            _ if moment.is_overtaken() && attempts < 10 * ATTEMPTS => continue,
            _ if moment.is_overtaken() => return Err(io::Error::other("it is rewritten faster than it is read")),
            Some(_) if attempts < ATTEMPTS => continue,
            Some(through) => Removal::add(&mut page.removed, read.after + 1, through, false),
            None => {}
        }
        return Ok(moment.finish(&read, page));
    }
}

fn moment_for<'a>(stream: &'a Stream, read: &ReadStream) -> Moment<'a> {
    let mut moment = stream.moment();
    if read.is_as_of_until {
        moment.last = moment.last.min(read.until);
        let now = stream.node.uptime();
        stream.with_state(|state| state.listed_at = Some(now));
    }
    moment
}

impl Moment<'_> {
    /// The last number that a read can reach.
    fn end(&self, read: &ReadStream) -> u64 {
        self.last.min(read.until)
    }

    /// Whether a listing needs messages that were replaced since it began, and that a pass may have taken.
    fn lacks_state_of(&self, read: &ReadStream) -> bool {
        read.is_as_of_until && read.until < self.rewritten && self.settings.max_messages_per_topic.is_some()
    }

    /// Whether the index has all that a read needs. It does not show which messages are markers.
    fn is_by_index(&self, read: &ReadStream) -> bool {
        read.has_only_topics() && !(read.is_watching && self.ages.is_bucket && self.ages.has_limit())
    }

    /// Fails if the reader has got its position from other messages than the stream has. To a home that was replaced,
    /// the readers of its successor look the same. So the error has to be confirmed, even for a read that may be stale.
    fn check_position(&self, read: &ReadStream) -> Result<(), Unconfirmed<StreamError>> {
        let Some(lineage) = read.lineage else { return Ok(()) };
        let agreed = match lineage.stream == self.stream.id {
            true => lineage.agreed_with(&self.stream.epochs, self.last),
            false => 0,
        };
        if read.after <= agreed {
            return Ok(());
        }
        let name = self.stream.name();
        Err(Unconfirmed::new(StreamError::OtherLineage { name, agreed }))
    }

    /// The number up to which files were deleted that a read at this moment may have needed.
    fn deleted_since(&self, read: &ReadStream) -> Option<u64> {
        let deleted = self.stream.with_state(|state| state.deleted);
        (deleted > self.removed.through().max(read.after)).then_some(deleted)
    }

    /// Leaves out values that are too old, and adds what the reader is told beside the messages.
    fn finish(&self, read: &ReadStream, mut page: Page) -> Page {
        // A reader that asks how many messages are left is also given the values that have expired and are not removed
        // yet. That number includes them, so the reader would otherwise wait for messages that never come.
        if read.last_per_topic && !read.counts && self.ages.has_limit() {
            let now = self.stream.node.broker.timestamp();
            page.messages.retain(|message| !self.ages.hides(&message.envelope, now));
        }
        for message in &mut page.messages {
            if BatchBuilder::is_alone(message.envelope.body()) {
                self.stream.held.lock().share(&mut message.envelope);
            }
        }
        let known = read.after.max(self.settings.additions.begins_after);
        // The reader is told of removed messages after its position, unless it reads the newest message of each topic
        // from the beginning: such a read lacks nothing.
        if known < self.removed.through() && !(read.last_per_topic && read.after == 0) {
            Removal::add(&mut page.removed, known + 1, self.removed.through(), false);
        }
        Page {
            removed: page.removed.and_then(|removed| removed.through(page.through)),
            last: Some(self.last),
            lineage: Some(self.stream.lineage),
            ..page
        }
    }

    /// Reads from the newest messages, if memory has all that follow.
    fn page_in_memory(&self, read: &ReadStream) -> Option<Page> {
        let last = self.end(read);
        if self.lacks_state_of(read) {
            return None;
        }
        if read.after >= last {
            return Some(Page {
                through: read.after,
                is_end: true,
                ..Page::default()
            });
        }
        // Only the index tells which message is the newest of its topic, or was replaced under the limit per topic.
        if read.last_per_topic || self.settings.max_messages_per_topic.is_some() {
            return None;
        }
        let tail: Vec<Batch> = self
            .stream
            .with_state(|state| Some(state.tail_after(read.after)?.cloned().collect()))?;
        let messages = tail.iter().flat_map(Batch::envelopes);
        let messages = messages.filter(|message| message.seq() > read.after && message.seq() <= last);
        let selected = messages.filter(|message| read.selects(message.topic()));
        let mut page = Page {
            through: read.after,
            ..Page::default()
        };
        for message in selected {
            let number = message.seq();
            if self.removed.has(message.topic(), number) {
                Removal::add(&mut page.removed, number, number, false);
            } else if page.messages.len() < read.max {
                page.messages.push(StreamMessage::new(message));
                page.through = number;
            } else {
                return Some(page);
            }
        }
        (page.through, page.is_end) = (last, true);
        Some(page)
    }

    /// Reads a few topics by the index, if the page cache has all that is needed.
    fn page_in_cache(&self, read: &ReadStream) -> Option<Page> {
        let is_short = self.is_by_index(read) && read.patterns.len() <= FEW_TOPICS && !self.lacks_state_of(read);
        let page = is_short.then(|| from_page_cache(|| self.page_on_disk(read))).flatten();
        page.filter(|_| self.deleted_since(read).is_none() && !self.is_overtaken())
    }

    fn page_on_disk(&self, read: &ReadStream) -> io::Result<Page> {
        let (after, last) = (read.after.max(self.removed.through()), self.end(read));
        if after >= last || read.max == 0 {
            return Ok(Page {
                through: after,
                is_end: after >= last,
                ..Page::default()
            });
        }
        let mut removed = None;
        let mut found = match (read.last_per_topic, self.is_by_index(read)) {
            // A listing is kept only from the second page on, because most readers want no second page.
            (true, _) if read.after > 0 && !read.has_only_topics() => return self.page_of_listing(read),
            (true, _) => self.newest_of_topics(read, read.max)?,
            (false, true) => self.rows_of_topics(read, after, &mut removed)?,
            (false, false) => {
                return match self.next_too_large(read, after)? {
                    Some(unloaded) => Ok(Page::in_place_of(unloaded, read)),
                    None => self.search(read, after),
                };
            }
        };
        let mut page = self.read_found(read, &mut found)?;
        if let Some(removed) = removed {
            Removal::add(&mut page.removed, removed.first, removed.last, removed.is_replaced);
        }
        Ok(page)
    }

    /// Reads the next of the rows that were found.
    fn read_found(&self, read: &ReadStream, found: &mut Found) -> io::Result<Page> {
        if let Some(unloaded) = self.first_too_large(read, found) {
            return Ok(Page::in_place_of(unloaded, read));
        }
        let mut rows = Vec::new();
        let mut bytes = 0;
        while bytes < PAGE_BYTES
            && rows.len() < read.max
            && let Some(row) = found.rows.pop_front()
        {
            bytes += row.bytes as usize;
            rows.push(row);
        }
        let through = match (found.rows.is_empty(), rows.last()) {
            (false, Some(row)) => row.number,
            _ => found.through,
        };
        found.pending = found.pending.saturating_sub(rows.len() as u64);
        let messages = self.stream.log.read(&rows);
        self.stream.node.wake_keeper();
        let mut messages = messages?;
        messages.retain(|message| !is_stub(message));
        Ok(Page {
            removed: self.damage_among(read, (&rows, &messages), through),
            messages: messages.into_iter().map(StreamMessage::new).collect(),
            through,
            is_end: through >= found.end,
            pending: found.pending,
            ..Page::default()
        })
    }

    /// The first message of the next page for which the reader has no memory.
    fn first_too_large(&self, read: &ReadStream, found: &Found) -> Option<Unloaded> {
        read.max_loaded?;
        let mut rows = found.rows.iter().take(read.max);
        rows.find_map(|row| self.too_large(read, row.number, row.bytes as usize))
    }

    /// The message after a number, if the reader has no memory for it. Whether a pattern selects it, only the message itself tells.
    fn next_too_large(&self, read: &ReadStream, after: u64) -> io::Result<Option<Unloaded>> {
        if read.max_loaded.is_none() || !read.patterns.is_empty() {
            return Ok(None);
        }
        let mut scan = self.stream.scan(after + 1);
        let bytes = scan.bytes_of_next()?;
        self.stream.remember(&scan);
        Ok(bytes.and_then(|bytes| self.too_large(read, scan.next_number(), bytes)))
    }

    /// A message that another reader holds takes no further memory.
    fn too_large(&self, read: &ReadStream, number: u64, bytes: usize) -> Option<Unloaded> {
        let is_too_large = bytes > read.max_loaded? && !self.stream.held.lock().is_held(number);
        is_too_large.then_some(Unloaded { number, bytes })
    }

    /// What a read by the index lacks for damage, up to a number: `rows` without messages, and what the index lacks.
    fn damage_among(
        &self,
        read: &ReadStream,
        (rows, messages): (&[Row], &[Envelope]),
        through: u64,
    ) -> Option<Removal> {
        let (mut damaged, mut found) = (None, messages.iter().peekable());
        let holes = (rows.len() > messages.len()).then(|| self.stream.holes());
        for row in rows {
            if found.next_if(|message| message.seq() == row.number).is_none()
                && holes.as_ref().is_some_and(|holes| holes.contains(row.number))
            {
                Removal::add_damaged(&mut damaged, row.number, row.number);
            }
        }
        // If only the newest message of a single topic is read, damage before that message does not matter.
        let is_single = read.last_per_topic && read.has_only_topics() && read.patterns.len() == 1;
        let after = rows.first().filter(|_| is_single).map_or(read.after, |row| row.number);
        let blind = self.stream.with_state(|state| state.blind.clone());
        for (first, last) in self.removed.others_among(blind.within(after + 1, through)).iter() {
            Removal::add_damaged(&mut damaged, first, last);
        }
        damaged
    }

    /// The next messages of a few topics, by the index. Those that are gone are added to `removed`.
    fn rows_of_topics(&self, read: &ReadStream, after: u64, removed: &mut Option<Removal>) -> io::Result<Found> {
        let topics: BTreeSet<&str> = read.patterns.iter().map(|pattern| pattern.as_str()).collect();
        let (index, end, mut rows) = (&self.stream.topics, self.end(read), Vec::new());
        // All rows up to this number were looked at.
        let mut through = end;
        for topic in topics {
            let purged = after.max(self.removed.through_of(topic));
            let (first_version, replaced) = self.replaced_on(topic)?;
            let begin = purged.max(replaced);
            let first = match begin > after {
                true => index.rows(topic, after, 1)?.pop().filter(|row| row.number <= begin),
                false => None,
            };
            if let Some(first) = first {
                Removal::add(removed, first.number, begin, first.number > purged);
            }
            if after < self.rewritten {
                self.add_rewritten(topic, after, removed)?;
            }
            let wanted = index.rows(topic, begin, read.max.saturating_add(1))?;
            if let Some(row) = wanted.get(read.max) {
                through = through.min(row.number);
            }
            for (row, next) in wanted.iter().zip(wanted.iter().skip(1)) {
                if next.version > row.version + 1 && row.number + 1 < next.number {
                    Removal::add(removed, row.number + 1, next.number - 1, next.version <= first_version);
                }
            }
            for row in wanted {
                let is_purged = self.removed.has(topic, row.number);
                match is_purged || row.version < first_version {
                    true => Removal::add(removed, row.number, row.number, !is_purged),
                    false => rows.push(row),
                }
            }
        }
        rows.retain(|row| row.number <= through);
        rows.sort_unstable_by_key(|row| row.number);
        Ok(Found::of(rows.into(), read.max, through, end))
    }

    /// Adds the messages of a topic that may have come between a number and its next row, and that a pass has taken.
    fn add_rewritten(&self, topic: &str, after: u64, removed: &mut Option<Removal>) -> io::Result<()> {
        let index = &self.stream.topics;
        let (next, purged) = (index.rows(topic, after, 1)?.pop(), self.removed.through_of(topic));
        if purged > after {
            Removal::add(removed, after + 1, purged.min(self.rewritten), false);
        }
        let Some(next) = next.filter(|next| next.number > after + 1 && next.version > 1) else {
            return Ok(());
        };
        let before = index.newest_before(topic, after + 1)?;
        if before.is_none_or(|before| before.version + 1 < next.version) {
            let last = (next.number - 1).min(self.rewritten);
            let is_single = self.removed.single().overlaps(after + 1, last);
            let is_replaced = self.settings.max_messages_per_topic.is_some() && !is_single;
            if is_single || is_replaced || self.removed.erasures.forgotten_through > after {
                Removal::add(removed, after + 1, last, is_replaced);
            }
        }
        Ok(())
    }

    /// The first version of a topic that is not replaced, and a number up to which all its messages are; 0 if none is known.
    fn replaced_on(&self, topic: &str) -> io::Result<(u64, u64)> {
        let Some(limit) = self.settings.max_messages_per_topic else {
            return Ok((0, 0));
        };
        let first = (self.newest(topic)?.version + 1).saturating_sub(limit);
        if first <= 1 {
            return Ok((0, 0));
        }
        let added_since = self.stream.with_state(|state| state.last).saturating_sub(self.last);
        let row = self.stream.topics.find_version(topic, first, limit + added_since)?;
        let row = row.filter(|row| row.number <= self.last);
        Ok((first, row.map_or(0, |row| row.number - 1)))
    }

    /// Counts the messages that a selection has after its number.
    pub(crate) fn count(&self, read: &ReadStream) -> io::Result<u64> {
        let (last, removed, single) = (self.end(read), self.removed.through(), self.removed.single());
        let after = read.after.max(removed);
        if after >= last {
            return Ok(0);
        }
        let has_all = read.patterns.is_empty() || self.settings.patterns.iter().all(|own| read.patterns.contains(own));
        if has_all && !read.last_per_topic && after == removed {
            return Ok(self.usage.messages);
        }
        let are_all_single = self.usage.messages == self.last - removed - single.count(removed, self.last);
        if has_all && !read.last_per_topic && are_all_single {
            return Ok(last - after - single.count(after + 1, last));
        }
        // A listing shows an earlier state than the kept numbers, unless nothing was appended since it began.
        let is_present = || !read.is_as_of_until || self.stream.with_state(|state| state.last) == self.last;
        if is_present()
            && let Some(count) = self.ask_selection(read, NumberSet::count)?
            && is_present()
        {
            return Ok(count);
        }
        if !read.last_per_topic {
            let topics = self.topics_after(read, after)?;
            return Ok(topics.iter().map(|(_, messages)| messages).sum());
        }
        let mut count = 0;
        self.for_each_newest(read, |_| count += 1)?;
        Ok(count)
    }

    /// The selected topics that have messages after a number, with the number of these.
    fn topics_after(&self, read: &ReadStream, after: u64) -> io::Result<Vec<(Box<str>, u64)>> {
        let (index, limit) = (
            &self.stream.topics,
            self.settings.max_messages_per_topic.unwrap_or(u64::MAX),
        );
        let mut newest = Vec::new();
        self.for_each_topic(read, |topic, row| {
            if row.number > after {
                newest.push((Box::<str>::from(topic), row));
            }
        })?;
        let mut topics = Vec::with_capacity(newest.len());
        for (topic, newest) in newest {
            let after = after.max(self.removed.through_of(&topic));
            let Some(newest) = self.row_then(&topic, newest)?.filter(|row| row.number > after) else {
                continue;
            };
            // A pass may have taken the rows of messages that were removed alone, so up to `gaps_until` the rows are
            // counted one by one. After it, the versions have no gaps, and their difference is the count.
            let gaps_until = self.removed.single().last().min(self.rewritten).min(newest.number);
            let is_kept = |row: &Row| newest.version.saturating_sub(row.version) < limit;
            let mut messages = 0;
            self.for_each_row(&topic, (after, gaps_until), |row| {
                messages += u64::from(is_kept(row) && !self.removed.single().contains(row.number));
                Ok(())
            })?;
            let first = index.rows(&topic, after.max(gaps_until), 1)?.pop();
            if let Some(first) = first.filter(|first| first.number <= newest.number) {
                messages += (newest.version + 1).saturating_sub(first.version).min(limit);
                for (from, through) in self.removed.single().within(first.number, newest.number) {
                    let rows = index.rows(&topic, from - 1, (through - from) as usize + 1)?;
                    let removed = rows.iter().filter(|row| row.number <= through && is_kept(row));
                    messages = messages.saturating_sub(removed.count() as u64);
                }
            }
            if messages > 0 {
                topics.push((topic, messages));
            }
        }
        Ok(topics)
    }

    /// The newest messages of all topics that are selected, the oldest of them first.
    pub(super) fn newest_of_topics(&self, read: &ReadStream, max: usize) -> io::Result<Found> {
        let mut rows = BTreeMap::new();
        self.for_each_newest(read, |row| {
            if rows.len() <= max || rows.last_key_value().is_some_and(|(last, _)| row.number < *last) {
                rows.insert(row.number, row);
                if rows.len() > max.saturating_add(1) {
                    rows.pop_last();
                }
            }
        })?;
        let end = self.end(read).max(read.after);
        Ok(Found::of(rows.into_values().collect(), max, end, end))
    }

    /// Calls `visit` with the newest message of each selected topic, if the read reaches it.
    fn for_each_newest(&self, read: &ReadStream, mut visit: impl FnMut(Row)) -> io::Result<()> {
        let is_reached = |row: &Row| row.number > read.after && row.number <= self.end(read);
        // Topics whose last row is removed, or was added after this moment. Their newest message is looked up below.
        let mut others = Vec::new();
        self.for_each_topic(read, |topic, row| {
            if row.number <= read.after.max(self.removed.through_of(topic)) {
                return;
            }
            if row.number > self.last || self.removed.single().contains(row.number) {
                others.push((Box::<str>::from(topic), row));
            } else if is_reached(&row) {
                visit(row);
            }
        })?;
        for (topic, row) in others {
            if let Some(last) = self.row_then(&topic, row)?
                && let Some(newest) = self.newest_kept(&topic, last)?.filter(is_reached)
            {
                visit(newest);
            }
        }
        Ok(())
    }

    /// Calls `visit` once for each selected topic, with the last message that the index has by now. Returns how many topics
    /// were matched against wildcards.
    pub(super) fn for_each_topic(&self, read: &ReadStream, mut visit: impl FnMut(&str, Row)) -> io::Result<usize> {
        let (index, mut covered, mut searched) = (&self.stream.topics, None, 0);
        for beginning in read.beginnings() {
            if read.has_only_topics() {
                index
                    .newest(beginning)?
                    .into_iter()
                    .for_each(|row| visit(beginning, row));
            } else if covered.is_none_or(|covered| !beginning.starts_with(covered)) {
                covered = Some(beginning);
                index.for_each_topic(beginning, |topic, row| {
                    searched += 1;
                    if read.selects(topic) {
                        visit(topic, row);
                    }
                })?;
            }
        }
        Ok(searched)
    }

    /// Goes through the files.
    fn search(&self, read: &ReadStream, after: u64) -> io::Result<Page> {
        let mut page = Page {
            through: after,
            ..Page::default()
        };
        let mut gaps = Ranges::default();
        self.search_into(read, &mut page, &mut gaps)?;
        let holes = self.stream.holes();
        for (first, last) in holes.within(after + 1, page.through) {
            Removal::add_damaged(&mut page.removed, first, last);
        }
        // The topics of messages that a pass has taken are unknown. So all of them that the read may have selected are
        // reported as removed.
        let purged = LazyCell::new(|| self.removed.purged_among(&read.patterns));
        for (first, last) in gaps.within(after + 1, page.through) {
            let single = self.removed.single().within(first, last);
            single.for_each(|(first, last)| Removal::add(&mut page.removed, first, last, false));
            if first <= *purged {
                Removal::add(&mut page.removed, first, last.min(*purged), false);
            }
            if self.settings.max_messages_per_topic.is_some() {
                Removal::add(&mut page.removed, first, last, true);
            }
        }
        Ok(page)
    }

    /// Fills a page from its number `through` on. Adds the numbers that the files no longer have to `gaps`.
    fn search_into(&self, read: &ReadStream, page: &mut Page, gaps: &mut Ranges) -> io::Result<()> {
        let (last, mut scan) = (self.end(read), self.stream.scan(page.through + 1));
        let (mut bytes, mut searched) = (0, 0);
        while page.through < last && searched < SEARCHED_BYTES {
            let bookmark = scan.bookmark();
            let Some(part) = scan.next_part()? else {
                // What follows was damaged.
                page.through = last;
                break;
            };
            let mut next = part.first;
            for (envelope, place) in part.messages {
                let number = envelope.seq();
                gaps.insert(std::mem::replace(&mut next, number + 1), number - 1);
                if number > last {
                    break;
                }
                searched += place.bytes as usize;
                if !read.selects(envelope.topic()) {
                    continue;
                }
                if !self.has_stored(&envelope)? {
                    let has_limit = self.settings.max_messages_per_topic.is_some();
                    let is_replaced = has_limit && !self.removed.has(envelope.topic(), number);
                    if !(is_replaced && read.is_watching && Marker::is_one(&envelope)) {
                        Removal::add(&mut page.removed, number, number, is_replaced);
                        continue;
                    }
                }
                if page.messages.len() >= read.max || bytes >= PAGE_BYTES {
                    self.stream.bookmarks.lock().add(bookmark);
                    return Ok(());
                }
                page.through = number;
                bytes += place.bytes as usize;
                page.messages.push(StreamMessage::new(envelope));
                if read.is_lookup {
                    self.stream.bookmarks.lock().add(bookmark);
                    page.is_end = number >= last;
                    return Ok(());
                }
            }
            gaps.insert(next, part.through);
            page.through = part.through.min(last);
            // Without patterns, the next part would be loaded only to find a message for which the page has no room.
            let is_full = page.messages.len() >= read.max.max(1) || bytes >= PAGE_BYTES;
            if is_full && read.patterns.is_empty() {
                break;
            }
        }
        self.stream.remember(&scan);
        page.is_end = page.through >= last;
        Ok(())
    }
}

impl Found {
    /// Takes all rows up to the number `through`, the oldest first, or more than `max` of them: then others follow.
    fn of(mut rows: VecDeque<Row>, max: usize, through: u64, end: u64) -> Self {
        let is_cut = rows.len() > max;
        rows.truncate(max);
        Self {
            through: rows.back().filter(|_| is_cut).map_or(through, |row| row.number),
            rows,
            end,
            pending: 0,
            passes: 0,
        }
    }
}
