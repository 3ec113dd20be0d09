//! Reads streams: from memory, by the index, or through the files.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use bellwether_catalogue::spelling::patterns_of_names;
use bellwether_mesh::on_disk;
use bellwether_message::{Batch, Envelope, Instance, Pattern, Topic};
use bellwether_store::{Bookmark, Row, StreamScan, from_page_cache};

use super::stream::Stream;
use super::{Page, ReadStream, STREAM_VERSION, StreamError, StreamMessage};

/// A page ends with the message that reaches this size in bytes.
const PAGE_BYTES: usize = 4 * 1024 * 1024;
/// Bytes that are searched for one page. If they have too few of the messages wanted, the page is shorter.
const SEARCHED_BYTES: usize = 16 * 1024 * 1024;
/// Topics that a read may name, so that it is first tried without another thread.
const FEW_TOPICS: usize = 4;
/// Number of places at which readers have stopped and may go on.
const MAX_BOOKMARKS: usize = 64;

/// Places in the files where readers have stopped, the newest last.
#[derive(Debug, Default)]
pub(crate) struct Bookmarks(VecDeque<Bookmark>);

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
pub(super) struct Found {
    pub(super) rows: VecDeque<Row>,
    /// Everything selected up to this number is among the rows.
    through: u64,
    /// Number of selected messages that are not returned yet, if they are counted.
    pub(super) pending: u64,
}

impl Stream {
    /// Reads the next messages.
    pub(super) async fn page(self: &Arc<Self>, read: &ReadStream) -> Result<Page, StreamError> {
        let known = match self.page_in_memory(read).or_else(|| self.page_in_cache(read)) {
            Some(page) if page.is_end || !read.counts => return Ok(page),
            known => known,
        };
        let (this, read) = (self.clone(), read.clone());
        let reading = move || {
            let mut page = known.map_or_else(|| this.page_on_disk(&read), Ok)?;
            if read.counts {
                let after = page.through;
                page.pending = this.count(&ReadStream { after, ..read })?;
            }
            Ok(page)
        };
        let page = on_disk(&*self.node.disk, reading).await;
        page.map_err(|err| self.storage_error(err))
    }

    /// Reads from the newest messages, if memory has all that follow.
    fn page_in_memory(&self, read: &ReadStream) -> Option<Page> {
        let last = self.stored.borrow().last.min(read.until);
        if read.after >= last {
            return Some(Page {
                through: read.after,
                is_end: true,
                ..Page::default()
            });
        }
        let tail: Vec<Batch> = self.with_state(|state| {
            let has_all = state.tail.front()?.first_seq() <= read.after + 1;
            // The limit for each topic needs the index.
            let is_enough = has_all && !read.last_per_topic && state.settings.max_messages_per_topic.is_none();
            is_enough.then(|| {
                state
                    .tail
                    .iter()
                    .filter(|batch| batch.last_seq() > read.after)
                    .cloned()
                    .collect()
            })
        })?;
        let messages = tail.iter().flat_map(Batch::envelopes);
        let messages = messages.filter(|message| message.seq() > read.after && message.seq() <= last);
        let selected = messages.filter(|message| read.selects(message.topic()));
        let mut selected: Vec<Envelope> = selected.take(read.max.saturating_add(1)).collect();
        let is_end = selected.len() <= read.max;
        selected.truncate(read.max);
        let through = match selected.last() {
            Some(newest) if !is_end => newest.seq(),
            _ if is_end => last,
            _ => read.after,
        };
        self.with_state(|state| selected.retain(|message| !state.removed.has(message.topic(), message.seq())));
        Some(Page {
            messages: selected.into_iter().map(StreamMessage::new).collect(),
            through,
            is_end,
            pending: 0,
        })
    }

    /// Reads a few topics by the index, if the page cache has all that is needed.
    fn page_in_cache(&self, read: &ReadStream) -> Option<Page> {
        let is_short = read.has_only_topics() && read.patterns.len() <= FEW_TOPICS;
        is_short.then(|| from_page_cache(|| self.page_on_disk(read))).flatten()
    }

    fn page_on_disk(&self, read: &ReadStream) -> io::Result<Page> {
        let last = self.stored.borrow().last.min(read.until);
        let removed = self.with_state(|state| state.removed.through());
        let read = ReadStream {
            after: read.after.max(removed),
            ..read.clone()
        };
        if read.after >= last || read.max == 0 {
            return Ok(Page {
                through: read.after,
                is_end: read.after >= last,
                ..Page::default()
            });
        }
        let mut found = match (read.last_per_topic, read.has_only_topics()) {
            (true, _) => self.newest_of_topics(&read, last, read.max)?,
            (false, true) => self.rows_of_topics(&read, last)?,
            (false, false) => return self.search(&read, last),
        };
        self.read_found(&mut found, read.max, last)
    }

    /// Reads the next of the rows that were found.
    pub(super) fn read_found(&self, found: &mut Found, max: usize, last: u64) -> io::Result<Page> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < PAGE_BYTES
            && rows.len() < max
            && let Some(row) = found.rows.pop_front()
        {
            bytes += row.bytes as usize;
            rows.push(row);
        }
        let through = match (found.rows.is_empty(), rows.last()) {
            (false, Some(row)) => row.number,
            _ => found.through,
        };
        let messages = self.log.read(&rows);
        self.node.on_read();
        Ok(Page {
            messages: messages?.into_iter().map(StreamMessage::new).collect(),
            through,
            is_end: through >= last,
            pending: 0,
        })
    }

    /// The next messages of a few topics, by the index.
    fn rows_of_topics(&self, read: &ReadStream, last: u64) -> io::Result<Found> {
        let topics: BTreeSet<&str> = read.patterns.iter().map(|pattern| pattern.as_str()).collect();
        let (limit, mut rows) = (self.settings().max_messages_per_topic, Vec::new());
        for topic in topics {
            let mut after = read.after.max(self.with_state(|state| state.removed.through_of(topic)));
            if let Some(limit) = limit {
                let newest = self.newest(topic)?;
                let first = (newest.version + 1).saturating_sub(limit).max(1);
                let first = self.topics.find_version(topic, first, limit)?;
                after = after.max(first.map_or(0, |first| first.number - 1));
            }
            let wanted = self.topics.rows(topic, after, read.max.saturating_add(1))?;
            let is_there =
                |row: &Row| row.number <= last && !self.with_state(|state| state.removed.has(topic, row.number));
            rows.extend(wanted.into_iter().filter(is_there));
        }
        rows.sort_unstable_by_key(|row| row.number);
        Ok(Found::of(rows.into(), read.max, last))
    }

    /// Counts the messages that a selection has after its number.
    pub(super) fn count(&self, read: &ReadStream) -> io::Result<u64> {
        let last = self.stored.borrow().last.min(read.until);
        let settings = self.settings();
        let (usage, removed, newest, single) = self.with_state(|state| {
            let removed = &state.removed;
            (state.usage, removed.through(), state.last, removed.single().clone())
        });
        let after = read.after.max(removed);
        if after >= last {
            return Ok(0);
        }
        let has_all = read.patterns.is_empty() || settings.patterns.iter().all(|own| read.patterns.contains(own));
        if has_all && !read.last_per_topic && after == removed {
            return Ok(usage.messages);
        }
        let are_all_single = usage.messages == newest - removed - single.count(removed, newest);
        if has_all && !read.last_per_topic && are_all_single {
            return Ok(last - after - single.count(after + 1, last));
        }
        if !read.last_per_topic {
            let topics = self.topics_after(read, after)?;
            return Ok(topics.iter().map(|(_, messages)| messages).sum());
        }
        let mut count = 0;
        for beginning in read.beginnings() {
            self.topics.for_each_topic(beginning, |topic, row| {
                let is_in_range = row.number > after && row.number <= last;
                let is_removed = || self.with_state(|state| state.removed.has(topic, row.number));
                count += u64::from(is_in_range && read.selects(topic) && !is_removed());
            })?;
        }
        Ok(count)
    }

    /// The topics that match a pattern, or all, each with its number of messages.
    pub(super) async fn topics_of(
        self: &Arc<Self>,
        pattern: Option<Pattern>,
    ) -> Result<Vec<(Topic, u64)>, StreamError> {
        let (this, read) = (
            self.clone(),
            ReadStream::new(pattern).with_names(self.settings().instance),
        );
        let topics = on_disk(&*self.node.disk, move || this.topics_after(&read, 0)).await;
        let topics = topics.map_err(|err| self.storage_error(err))?.into_iter();
        Ok(topics
            .filter_map(|(topic, messages)| Some((Topic::new(&topic).ok()?, messages)))
            .collect())
    }

    /// The selected topics that have messages after a number, with the number of these.
    pub(super) fn topics_after(&self, read: &ReadStream, after: u64) -> io::Result<Vec<(Box<str>, u64)>> {
        let limit = self.settings().max_messages_per_topic.unwrap_or(u64::MAX);
        let single = self.with_state(|state| state.removed.single().clone());
        let mut newest = Vec::new();
        for beginning in read.beginnings() {
            self.topics.for_each_topic(beginning, |topic, row| {
                if row.number > after && read.selects(topic) {
                    newest.push((Box::<str>::from(topic), row.version));
                }
            })?;
        }
        let mut topics = Vec::with_capacity(newest.len());
        for (topic, newest) in newest {
            let after = after.max(self.with_state(|state| state.removed.through_of(&topic)));
            // From there on, versions have no gaps.
            let Some(first) = self.topics.rows(&topic, after, 1)?.into_iter().next() else {
                continue;
            };
            // Meanwhile, later ones may have come, and the earlier ones may be removed.
            let mut messages = (newest + 1).saturating_sub(first.version).min(limit);
            for (from, through) in single.iter().filter(|(_, through)| *through >= first.number) {
                let rows = self.topics.rows(&topic, from - 1, (through - from) as usize + 1)?;
                messages = messages.saturating_sub(rows.iter().filter(|row| row.number <= through).count() as u64);
            }
            if messages > 0 {
                topics.push((topic, messages));
            }
        }
        Ok(topics)
    }

    /// The newest messages of all topics that are selected, the oldest of them first.
    pub(super) fn newest_of_topics(&self, read: &ReadStream, last: u64, max: usize) -> io::Result<Found> {
        let (mut rows, mut replaced) = (BTreeMap::new(), Vec::new());
        let mut add = |row: Row| {
            let is_next = rows.len() <= max || rows.last_key_value().is_some_and(|(last, _)| row.number < *last);
            if is_next && row.number > read.after && row.number <= last {
                rows.insert(row.number, row);
                if rows.len() > max.saturating_add(1) {
                    rows.pop_last();
                }
            }
        };
        let mut visit = |topic: &str, row: Row| {
            if row.number <= read.after || !read.selects(topic) {
                return;
            }
            match self.with_state(|state| state.removed.has(topic, row.number)) {
                true => replaced.push((Box::<str>::from(topic), row)),
                false => add(row),
            }
        };
        for beginning in read.beginnings() {
            if !read.has_only_topics() {
                self.topics.for_each_topic(beginning, &mut visit)?;
            } else if let Some(row) = self.topics.newest(beginning)? {
                visit(beginning, row);
            }
        }
        // Where the last message was removed alone, the one before it is the newest.
        for (topic, row) in replaced {
            self.newest_kept(&topic, row)?.into_iter().for_each(&mut add);
        }
        Ok(Found::of(rows.into_values().collect(), max, last))
    }

    /// Reads the files from a number on.
    pub(super) fn scan(&self, number: u64) -> io::Result<StreamScan> {
        let bookmark = self.bookmarks.lock().before(number);
        match bookmark {
            Some(bookmark) => StreamScan::from_bookmark(self.log.clone(), number, bookmark),
            None => Ok(StreamScan::new(self.log.clone(), number)),
        }
    }

    /// Remembers where a scan has stopped, for the next one.
    pub(super) fn remember(&self, scan: &StreamScan) {
        self.bookmarks.lock().add(scan.bookmark());
    }

    /// Goes through the files.
    fn search(&self, read: &ReadStream, last: u64) -> io::Result<Page> {
        let mut scan = self.scan(read.after + 1)?;
        let (mut messages, mut bytes, mut searched) = (Vec::new(), 0, 0);
        let mut through = read.after;
        while through < last && searched < SEARCHED_BYTES {
            let bookmark = scan.bookmark();
            let Some(part) = scan.next_part()? else {
                // What follows was damaged.
                through = last;
                break;
            };
            for (envelope, place) in part.messages {
                let number = envelope.seq();
                if number > last {
                    break;
                }
                searched += place.bytes as usize;
                if !read.selects(envelope.topic()) {
                    continue;
                }
                let message = StreamMessage::new(envelope);
                if !self.has(message.envelope.topic(), number, message.version)? {
                    continue;
                }
                if messages.len() >= read.max || bytes >= PAGE_BYTES {
                    self.bookmarks.lock().add(bookmark);
                    return Ok(Page {
                        messages,
                        through,
                        is_end: false,
                        pending: 0,
                    });
                }
                through = number;
                bytes += place.bytes as usize;
                messages.push(message);
            }
            through = part.through.min(last);
        }
        self.bookmarks.lock().add(scan.bookmark());
        Ok(Page {
            messages,
            through,
            is_end: through >= last,
            pending: 0,
        })
    }
}

impl Found {
    /// Takes rows, the oldest first, of which there may be one more than `max`: then others follow.
    fn of(mut rows: VecDeque<Row>, max: usize, last: u64) -> Self {
        let is_cut = rows.len() > max;
        rows.truncate(max);
        let through = rows.back().filter(|_| is_cut).map_or(last, |row| row.number);
        let pending = 0;
        Self { rows, through, pending }
    }
}

impl ReadStream {
    /// The selection with the names that topics have inside the mesh.
    pub(super) fn with_names(&self, instance: Instance) -> Self {
        let patterns = self.patterns.iter();
        Self {
            patterns: patterns
                .flat_map(|pattern| patterns_of_names(instance, pattern))
                .collect(),
            max: self.max.max(1),
            ..*self
        }
    }

    /// Whether it names its topics without wildcards, so that each can be looked up in the index.
    fn has_only_topics(&self) -> bool {
        !self.patterns.is_empty() && self.patterns.iter().all(|pattern| pattern.is_literal())
    }

    /// The beginnings that the selected topics have.
    fn beginnings(&self) -> BTreeSet<&str> {
        let beginnings: BTreeSet<&str> = self
            .patterns
            .iter()
            .map(|pattern| literal_beginning(pattern.as_str()))
            .collect();
        match beginnings.is_empty() {
            true => [""].into(),
            false => beginnings,
        }
    }

    pub(super) fn selects(&self, topic: &str) -> bool {
        self.patterns.is_empty() || self.patterns.iter().any(|pattern| pattern.matches(topic))
    }
}

impl StreamMessage {
    pub(super) fn new(envelope: Envelope) -> Self {
        Self {
            number: envelope.seq(),
            version: version_of(&envelope),
            envelope,
        }
    }
}

/// The beginning that all topics of a pattern have.
pub(super) fn literal_beginning(pattern: &str) -> &str {
    let mut end = 0;
    for level in pattern.split_inclusive(':') {
        if matches!(level.trim_end_matches(':'), "*" | "+") {
            break;
        }
        end += level.len();
    }
    pattern.get(..end).unwrap_or_default()
}

/// The version that a stored message carries.
pub(super) fn version_of(envelope: &Envelope) -> u64 {
    let head = envelope.head();
    let version = head
        .headers()
        .values(STREAM_VERSION)
        .next()
        .and_then(|version| version.parse().ok());
    version.unwrap_or_default()
}
