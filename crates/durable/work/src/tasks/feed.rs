//! Reads this node's messages of an instance, over all epochs: from memory, and older ones from the group's spool, or
//! from the files of the instance.

use std::io;

use bellwether_broker::{Broker, Spool, SpoolContent, SpoolPart, Stored, StoredFeed};
use bellwether_mesh::{READ_AGAIN_AFTER, on_thread};
use bellwether_message::{Envelope, Epoch, Instance, Place, Timestamp};
use tokio::time::sleep;

use crate::rules::dispatcher::LARGEST_READ_BYTES;

/// Maximum number of messages read from memory at once.
const READ_MESSAGES: usize = 256;
/// Once this many messages were read from disk at once, no more are added. The group's task takes all of them before it
/// lets other tasks run on its thread.
const STORED_MESSAGES: usize = 1_024;
/// Once the messages read from disk at once have this size in bytes, no more are added.
const STORED_BYTES: usize = 512 * 1024;

/// A place in the feeds of this node, from which they are read on.
#[derive(Debug)]
pub(super) struct OwnFeeds {
    broker: Broker,
    instance: Instance,
    next: Place,
    /// The feed on disk, as long as it is read from there.
    stored: Option<Box<dyn StoredFeed>>,
    /// The spool of the group. Without one, all messages of the instance are read.
    spool: Option<Spool>,
}

/// The next part of a feed.
#[derive(Debug)]
pub(crate) enum Part {
    Messages(Vec<Envelope>),
    /// Messages that were deleted before they were read.
    Deleted {
        epoch: Epoch,
        first: u64,
        last: u64,
    },
    /// The messages that the group's spool has between two places.
    Spooled {
        first: Place,
        messages: Vec<Envelope>,
        last: u64,
    },
    /// Messages that the group's spool does not have: they are done, on other topics, or counted as missed.
    Passed {
        first: Place,
        last: u64,
    },
    /// The selected messages of a stream between two numbers.
    Stream {
        first: u64,
        messages: Vec<Envelope>,
        through: u64,
    },
}

impl Part {
    /// The messages that were read.
    pub(super) fn messages(&self) -> &[Envelope] {
        match self {
            Self::Messages(messages) | Self::Spooled { messages, .. } | Self::Stream { messages, .. } => messages,
            Self::Deleted { .. } | Self::Passed { .. } => &[],
        }
    }
}

impl OwnFeeds {
    pub(super) fn new(broker: Broker, instance: Instance, spool: Option<Spool>, next: Place) -> Self {
        Self {
            broker,
            instance,
            next,
            stored: None,
            spool,
        }
    }

    /// Another reader of the same messages, which begins at the same place.
    pub(super) fn again(&self) -> Self {
        Self::new(self.broker.clone(), self.instance, self.spool.clone(), self.next)
    }

    /// The next place that is read.
    pub(super) fn next(&self) -> Place {
        self.next
    }

    /// Whether messages may be missing that were published before the first one that is there.
    pub(super) fn may_get_earlier(&self) -> bool {
        self.broker
            .store(self.instance)
            .is_some_and(|store| store.may_get_more())
    }

    /// Whether messages may be missing that were published later than others.
    pub(super) fn may_get_later(&self) -> bool {
        self.broker
            .store(self.instance)
            .is_some_and(|store| store.is_returning())
    }

    /// Continues at another place.
    pub(super) fn skip_to(&mut self, place: Place) {
        if self.next != place {
            self.next = place;
            self.stored = None;
        }
    }

    /// Reads on: up to `max` messages, or some more from disk. Returns nothing once everything was read. If it has to
    /// wait for the disk, it does so on another thread. An error means that the disk cannot be read at present, but
    /// [later](READ_AGAIN_AFTER).
    pub(super) async fn read(mut self, max: usize) -> (Self, io::Result<Vec<Part>>) {
        if max == 0 {
            return (self, Ok(Vec::new()));
        }
        if let Ok(read) = self.read_recent(max) {
            return (self, Ok(read.into_iter().collect()));
        }
        let store_may_block = self.broker.store(self.instance).is_some_and(|store| store.may_block());
        let spool_may_block = self.spool.as_ref().is_some_and(Spool::may_block) && self.next_spooled().is_some();
        if !store_may_block && !spool_may_block {
            let read = self.read_parts(max);
            return (self, read);
        }
        on_thread(move || {
            let read = self.read_parts(max);
            (self, read)
        })
        .await
    }

    /// Moves to a place before which nothing was published at this time or later. Waits while the disk cannot be read.
    pub(super) async fn seek(mut self, time: Timestamp) -> Self {
        let Some(store) = self.broker.store(self.instance).cloned() else {
            return self;
        };
        let from = self.next.epoch;
        let found = loop {
            let store = store.clone();
            let found = match store.may_block() {
                true => on_thread(move || store.find_time(from, time)).await,
                false => store.find_time(from, time),
            };
            match found {
                Ok(found) => break found,
                Err(_) => sleep(READ_AGAIN_AFTER).await,
            }
        };
        // If the store has found nothing, all messages on disk are older than `time`. Continue with the oldest message
        // in memory, where all messages are that are not on disk yet.
        let (epoch, seq) = found.unwrap_or_else(|| {
            let kept = self.broker.backlog_extent(self.instance);
            (self.broker.source().epoch, kept.oldest)
        });
        // The spool cannot be searched. The group leaves out its older messages.
        let found = Place { epoch, seq };
        self.skip_to(self.next_spooled().map_or(found, |spooled| spooled.min(found)));
        self
    }

    /// Reads from memory.
    ///
    /// # Errors
    /// The next message is not there; with the seq of the oldest one that is.
    fn read_recent(&mut self, max: usize) -> Result<Option<Part>, u64> {
        if self.next.epoch < self.broker.source().epoch {
            return Err(1);
        }
        let mut messages = Vec::new();
        if self.stored.is_some() {
            // While the feed is read from disk, the backlog nearly always has only later messages. Check that first, so
            // that they are not fetched in vain.
            let kept = self.broker.backlog_extent(self.instance);
            if kept.oldest > self.next.seq {
                return Err(kept.oldest);
            }
        }
        let mut max = max.min(READ_MESSAGES);
        // What the spool has missed is counted as lost, whether or not the backlog still has it.
        if let Some(missed) = self.spool.as_ref().and_then(|spool| spool.first_missed_from(self.next)) {
            match missed.seq - self.next.seq {
                0 => return Err(self.next.seq),
                before => max = max.min(usize::try_from(before).unwrap_or(usize::MAX)),
            }
        }
        let kept = self.broker.read_feed(self.instance, self.next.seq, max, &mut messages);
        if kept.oldest > self.next.seq {
            return Err(kept.oldest);
        }
        self.stored = None;
        let mut bytes = 0;
        let is_last = |message: &Envelope| {
            bytes += message.cost();
            bytes >= LARGEST_READ_BYTES
        };
        if let Some(last) = messages.iter().position(is_last) {
            messages.truncate(last + 1);
        }
        Ok(messages.last().map(Envelope::seq).map(|last| {
            self.next.seq = last + 1;
            Part::Messages(messages)
        }))
    }

    /// Reads parts until they have `max` messages, [`STORED_MESSAGES`] or [`STORED_BYTES`]. On disk, a part has some
    /// 16 KiB, which are read in less time than it takes to change to another thread and back.
    fn read_parts(&mut self, max: usize) -> io::Result<Vec<Part>> {
        let max = max.min(STORED_MESSAGES);
        let (mut parts, mut messages, mut bytes) = (Vec::new(), 0, 0);
        while messages < max && bytes < STORED_BYTES {
            match self.read_any(max - messages) {
                Ok(Some(part)) => {
                    messages += part.messages().len();
                    bytes += part.messages().iter().map(Envelope::cost).sum::<usize>();
                    parts.push(part);
                }
                Err(err) if parts.is_empty() => return Err(err),
                // After an error, the parts that were read before it come first.
                Ok(None) | Err(_) => break,
            }
        }
        Ok(parts)
    }

    fn read_any(&mut self, max: usize) -> io::Result<Option<Part>> {
        loop {
            let oldest = match self.read_recent(max) {
                Ok(read) => return Ok(read),
                Err(oldest) => oldest,
            };
            let spooled = self.next_spooled();
            if spooled == Some(self.next) {
                match self.read_spooled(max, oldest)? {
                    Some(part) => return Ok(Some(part)),
                    None => continue,
                }
            }
            let was_open = self.stored.is_some();
            if let Some(part) = self.read_stored(spooled)? {
                return Ok(Some(part));
            }
            let present = self.broker.source().epoch;
            let is_past = self.next.epoch < present;
            let in_epoch = spooled.filter(|spooled| spooled.epoch == self.next.epoch);
            match (self.stored.take(), in_epoch) {
                // The file may have grown since the reader was opened. The next round opens a new reader.
                (Some(_), _) if !is_past && was_open => {}
                (_, Some(spooled)) if is_past => return Ok(Some(self.passed(spooled.seq - 1))),
                (Some(_), _) if is_past => self.next = Place::after_epoch(self.next.epoch),
                _ if is_past => self.next = Place::of_epoch(spooled.map_or(present, |spooled| spooled.epoch)),
                _ if self.spool.as_ref().is_some_and(Spool::takes_messages) => {
                    let next = in_epoch.map_or(oldest, |spooled| spooled.seq.min(oldest));
                    if next > self.next.seq {
                        return Ok(Some(self.passed(next - 1)));
                    }
                }
                // The next message is neither in memory nor on disk, so it was deleted. It cannot be on its way to the
                // disk: with a store, a message leaves the memory only once it is written.
                _ => return Ok(Some(self.deleted(oldest - 1))),
            }
        }
    }

    /// The next place for which the spool accounts.
    fn next_spooled(&self) -> Option<Place> {
        self.spool.as_ref()?.first_from(self.next)
    }

    /// Reads from the spool. `oldest` is the first seq of the backlog. `None` if the next messages are done meanwhile.
    fn read_spooled(&mut self, max: usize, oldest: u64) -> io::Result<Option<Part>> {
        self.stored = None;
        let read = self
            .spool
            .as_ref()
            .map_or(Ok(None), |spool| spool.read(self.next, max))?;
        let Some(SpoolPart { first, last, content }) = read.filter(|part| part.first == self.next) else {
            return Ok(None);
        };
        Ok(Some(match content {
            SpoolContent::Messages(messages) => {
                self.next.seq = last + 1;
                Part::Spooled { first, messages, last }
            }
            SpoolContent::Missed => self.passed(last),
            SpoolContent::Lost if first.epoch < self.broker.source().epoch => self.deleted(last),
            SpoolContent::Lost => self.deleted(last.min(oldest - 1).max(first.seq)),
        }))
    }

    /// Reads from the files of the instance, not beyond the place that is `spooled`. `None` if there is nothing more in this epoch; without [`stored`](Self::stored) also in later
    /// ones.
    fn read_stored(&mut self, spooled: Option<Place>) -> io::Result<Option<Part>> {
        if self.stored.is_none() {
            let store = self.broker.store(self.instance);
            let opened = store.and_then(|store| store.open(self.next.epoch, self.next.seq));
            let comes_first = |epoch| spooled.is_none_or(|spooled| Place::of_epoch(epoch) < spooled);
            let Some(feed) = opened.filter(|feed| comes_first(feed.source().epoch)) else {
                return Ok(None);
            };
            let epoch = feed.source().epoch;
            if epoch != self.next.epoch {
                self.next = Place::of_epoch(epoch);
            }
            self.stored = Some(feed);
        }
        let read = self.stored.as_mut().map_or(Ok(None), |feed| feed.read());
        Ok(read?.map(|stored| match stored {
            Stored::Messages(batch) => {
                self.next.seq = batch.last_seq() + 1;
                Part::Messages(batch.envelopes().collect())
            }
            Stored::Missing { last, .. } => {
                let in_epoch = spooled.filter(|spooled| spooled.epoch == self.next.epoch);
                self.deleted(in_epoch.map_or(last, |spooled| last.min(spooled.seq - 1)))
            }
        }))
    }

    fn passed(&mut self, last: u64) -> Part {
        let first = self.next;
        self.next.seq = last + 1;
        Part::Passed { first, last }
    }

    fn deleted(&mut self, last: u64) -> Part {
        let Place { epoch, seq: first } = self.next;
        self.next.seq = last + 1;
        Part::Deleted { epoch, first, last }
    }
}
