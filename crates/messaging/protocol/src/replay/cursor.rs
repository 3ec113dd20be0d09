//! Reads one feed of this node, or a copy of one, for a replay.

mod searching;
mod seek;
mod spooled;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bellwether_broker::matcher::Matcher;
use bellwether_broker::{Broker, Delivery, FeedStore, Gap, GapCause, Stored, StoredFeed, TopicPrefixes};
use bellwether_message::{Envelope, Instance, Pattern, Source, Timestamp};

pub use self::searching::Searched;
use self::searching::Searching;
use self::spooled::Spooled;
use super::BATCH_BYTES;

/// Maximum number of messages read under one lock of the backlog.
const READ_MESSAGES: usize = 256;
/// Maximum number of messages looked at before other tasks get their turn.
pub(super) const FILL_MESSAGES: u64 = 8_192;

/// A cursor over one of this node's own feeds, for one replay. If the instance is [on disk](Broker::store), creating
/// and reading it may block.
#[derive(Debug)]
pub struct ReplayCursor {
    /// Writer of the feed: this node, in its present epoch or an earlier one.
    source: Arc<Source>,
    pub(super) instance: Instance,
    matcher: Matcher<()>,
    prefixes: TopicPrefixes,
    next: u64,
    through: u64,
    /// Whether the feed belongs to an earlier epoch, or is a copy: the broker has nothing of it.
    is_on_disk_only: bool,
    /// Whether the feed is over, and its end is on disk.
    is_end_known: bool,
    /// The feed on disk, as long as it is read from there.
    stored: Option<Box<dyn StoredFeed>>,
    /// Where this node's feed of an earlier epoch was found: its storage, or its history.
    files: Option<Arc<dyn FeedStore>>,
    /// Set if what the backlog lacks is read from the spool of a stream.
    spooled: Option<Box<Spooled>>,
    /// Messages that were read from disk when the buffer was full. They come next.
    unread: Vec<Envelope>,
    /// The last message that was looked at and does not match.
    pub(super) passed: Option<Envelope>,
    /// The search that has to end before the first message is returned.
    seeking: Option<Seeking>,
    /// Set if only the matches of a query are wanted.
    searching: Option<Box<Searching>>,
    scratch: Vec<Envelope>,
}

#[derive(Debug)]
enum Seeking {
    Last { count: usize, found: VecDeque<u64> },
    Time(Timestamp),
}

impl ReplayCursor {
    /// A cursor that returns nothing.
    pub fn empty(source: &Arc<Source>, instance: Instance) -> Self {
        Self::at_first(source.clone(), instance, &[], 0)
    }

    /// A cursor at the first message of a feed.
    fn at_first(source: Arc<Source>, instance: Instance, patterns: &[Pattern], through: u64) -> Self {
        let mut matcher = Matcher::default();
        patterns.iter().for_each(|pattern| matcher.insert(pattern, ()));
        Self {
            source,
            instance,
            matcher,
            prefixes: TopicPrefixes::of(patterns),
            next: 1,
            through,
            is_on_disk_only: false,
            is_end_known: false,
            stored: None,
            files: None,
            spooled: None,
            unread: Vec::new(),
            passed: None,
            seeking: None,
            searching: None,
            scratch: Vec::new(),
        }
    }

    /// Writer of the feed that is read: this node, in its present epoch or an earlier one.
    pub fn source(&self) -> &Arc<Source> {
        &self.source
    }

    /// Whether the feed is read from disk only, because it belongs to an earlier epoch or is a copy.
    pub fn is_on_disk_only(&self) -> bool {
        self.is_on_disk_only
    }

    /// Whether the feed is over, and everything up to its end is here.
    pub fn is_end_known(&self) -> bool {
        self.is_end_known
    }

    /// Next seq that it looks at. Everything before was returned, does not match, or is gone.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Whether it holds a file, and what it has read ahead there.
    pub fn is_in_file(&self) -> bool {
        self.stored.is_some() || self.spooled.is_some()
    }

    /// Whether the home of a stream reads its spool.
    pub(super) fn is_for_stream(&self) -> bool {
        self.spooled.as_ref().is_some_and(|spooled| spooled.is_requested)
    }

    /// Drops what it holds, and goes on at a seq that it has reached before. Only for this node's own feeds.
    pub fn rewind(&mut self, seq: u64) {
        (self.next, self.stored, self.passed) = (seq, None, None);
        (self.unread, self.scratch) = Default::default();
        self.spooled.iter_mut().for_each(|spooled| spooled.ahead.clear());
        if let Some(searching) = &mut self.searching {
            searching.is_at_beginning = true;
        }
    }

    /// Passes the next messages and gaps to `out`, until it returns false or a limited number of messages was looked
    /// at. Returns false once everything was read.
    ///
    /// # Errors
    /// The disk cannot be read at present, and nothing was passed to `out`. Reading can be continued later.
    pub(super) fn read(&mut self, broker: &Broker, mut out: impl FnMut(Delivery) -> bool) -> io::Result<bool> {
        let more = self.read_wanted(broker, &mut out)?;
        self.date_notice(&mut out);
        Ok(more)
    }

    fn read_wanted(&mut self, broker: &Broker, mut out: impl FnMut(Delivery) -> bool) -> io::Result<bool> {
        let (begin, mut stop_at) = (self.next, self.next.saturating_add(FILL_MESSAGES));
        while self.next <= self.through && self.next < stop_at {
            let (skipped, candidates) = self.skip_other_topics(broker);
            stop_at = stop_at.saturating_add(skipped);
            let mut envelopes = std::mem::take(&mut self.scratch);
            let missing = match self.fetch(broker, candidates, &mut envelopes) {
                // Messages that were read before the error are returned first. The next call runs into the same error.
                Err(_) if self.next != begin => return Ok(true),
                fetched => fetched?,
            };
            if let Some((last, cause)) = missing {
                let (first, last) = (self.next, self.through.min(last));
                self.next = last + 1;
                // A request for the last few messages, or from a time that the backlog still covers, does not miss
                // older ones.
                let is_missed = match &self.seeking {
                    None => true,
                    Some(Seeking::Last { .. }) => false,
                    Some(Seeking::Time(from)) => {
                        envelopes.first().is_none_or(|oldest| oldest.timestamp() >= *from)
                            && (self.is_on_disk_only || broker.may_have_evicted_since(self.instance, *from))
                    }
                };
                if is_missed && first <= last {
                    let gap = Gap::up_to(self.source.clone(), self.instance, first, last, cause);
                    self.date_notice(&mut out);
                    out(Delivery::Gap(gap));
                    if let Some(searching) = &mut self.searching {
                        searching.is_at_beginning = true;
                    }
                }
            }
            let mut is_full = false;
            for envelope in envelopes.drain(..) {
                if envelope.seq() > self.through && !is_full {
                    // A sieve may have left out the last messages.
                    self.next = self.next.max(self.through + 1);
                    break;
                }
                if is_full && !self.is_in_file() {
                    break;
                }
                if is_full {
                    self.unread.push(envelope);
                    continue;
                }
                self.next = envelope.seq() + 1;
                if self.is_wanted(&envelope) {
                    self.passed = None;
                    is_full = !out(Delivery::Message(envelope));
                } else if self.seeking.is_none() {
                    self.passed = Some(envelope);
                }
            }
            self.scratch = envelopes;
            self.scratch.clear();
            if is_full {
                return Ok(true);
            }
            self.rewind_to_first_found();
        }
        Ok(self.next <= self.through)
    }

    /// Moves past the batches of the backlog that have none of the topics, and returns how many messages these have, and how
    /// many to read next. The last message is always read: it tells the requester how far the feed has come.
    fn skip_other_topics(&mut self, broker: &Broker) -> (u64, usize) {
        // A search also looks at the times of other messages.
        let needs_all = self.searching.is_some() || matches!(self.seeking, Some(Seeking::Time(_)));
        let has_read_ahead = !self.unread.is_empty() || self.spooled.as_ref().is_some_and(|of| !of.ahead.is_empty());
        if needs_all || self.is_on_disk_only || self.stored.is_some() || has_read_ahead {
            return (0, READ_MESSAGES);
        }
        let seqs = (self.next..self.through, READ_MESSAGES as u64);
        let run = broker.first_candidates(self.instance, seqs, &self.prefixes);
        let run = run.unwrap_or(self.through..self.through + 1);
        let skipped = run.start - std::mem::replace(&mut self.next, run.start);
        (skipped, (run.end - run.start).clamp(1, READ_MESSAGES as u64) as usize)
    }

    /// Appends the next messages to `out`, of the backlog at most `most`. If messages before them are gone, returns the last seq
    /// that is gone, and why.
    ///
    /// # Errors
    /// The disk cannot be read at present.
    fn fetch(&mut self, broker: &Broker, most: usize, out: &mut Vec<Envelope>) -> io::Result<Option<(u64, GapCause)>> {
        if !self.unread.is_empty() {
            out.append(&mut self.unread);
            return Ok(None);
        }
        if self.spooled.is_some() {
            return self.fetch_spooled(broker, most, out);
        }
        if self.is_on_disk_only {
            if self.stored.is_none() {
                // It was rewound. If the feed was deleted since, its rest is unknown.
                let opened = (self.files.as_ref()).and_then(|files| files.open(self.source.epoch, self.next));
                self.stored = opened.filter(|feed| *feed.source() == self.source);
                self.is_end_known &= self.stored.is_some();
            }
            let missing = self.fetch_stored(out)?;
            if missing.is_none() && out.is_empty() {
                self.through = self.next - 1;
            }
            return Ok(missing);
        }
        let read = broker.read_feed(self.instance, self.next, most, out);
        if read.oldest <= self.next {
            self.stored = None;
            return Ok(None);
        }
        let history = broker.history(self.instance);
        let Some(store) = broker.store(self.instance).or(history) else {
            return Ok(Some((read.oldest - 1, GapCause::BacklogOverrun)));
        };
        out.clear();
        if self.stored.is_none() {
            self.stored = store.open(self.source.epoch, self.next);
        }
        let missing = self.fetch_stored(out)?;
        let first_found = out.first().map_or(u64::MAX, Envelope::seq);
        // Messages that a sieve has left out are no hole.
        let has_hole = missing.is_some() || out.is_empty();
        if history.is_some() && has_hole && first_found > read.oldest {
            // History has a hole here, and the backlog goes on before it does.
            out.clear();
            self.stored = None;
            let read = broker.read_feed(self.instance, self.next, READ_MESSAGES, out);
            return Ok(Some((read.oldest - 1, GapCause::BacklogOverrun)));
        }
        if missing.is_none() && out.is_empty() {
            // A message leaves the backlog only once it is on disk, so its file has been deleted.
            self.stored = None;
            return Ok(Some((read.oldest - 1, GapCause::Storage)));
        }
        Ok(missing)
    }

    fn fetch_stored(&mut self, out: &mut Vec<Envelope>) -> io::Result<Option<(u64, GapCause)>> {
        let Some(stored) = &mut self.stored else {
            return Ok(None);
        };
        if let Some(searching) = &self.searching {
            stored.sift(searching.filter.clone());
        }
        let mut missing = None;
        loop {
            match stored.read() {
                Ok(Some(Stored::Messages(batch))) => {
                    out.extend(batch.envelopes());
                    break;
                }
                Ok(Some(Stored::Missing { last, cause })) => missing = Some((last, cause)),
                Err(err) if missing.is_none() => return Err(err),
                Ok(None) | Err(_) => break,
            }
        }
        Ok(missing)
    }

    fn matches(&self, envelope: &Envelope) -> bool {
        self.matcher.matches(envelope.topic())
    }

    fn is_wanted(&mut self, envelope: &Envelope) -> bool {
        if matches!(self.seeking, Some(Seeking::Time(from)) if envelope.timestamp() < from) {
            return false;
        }
        let matches = match &mut self.searching {
            Some(searching) => {
                searching.dates_gaps(envelope) || searching.filter.matches(envelope) && self.matches(envelope)
            }
            None => self.matches(envelope),
        };
        match &mut self.seeking {
            None => matches,
            Some(Seeking::Time(_)) => {
                self.seeking = None;
                matches
            }
            Some(Seeking::Last { count, found }) => {
                if matches && *count > 0 {
                    if found.len() == *count {
                        found.pop_front();
                    }
                    found.push_back(envelope.seq());
                }
                false
            }
        }
    }

    /// Once everything was searched for the last few messages, moves back to the first of them.
    fn rewind_to_first_found(&mut self) {
        if self.next > self.through
            && let Some(Seeking::Last { found, .. }) = &self.seeking
        {
            self.next = found.front().copied().unwrap_or(self.next);
            self.seeking = None;
        }
    }

    /// Appends the next deliveries of the feed to `out`. Returns false once everything was read.
    ///
    /// # Errors
    /// The disk cannot be read at present; see [`StoredFeed::read`]. Nothing was appended, and reading can be continued
    /// later.
    pub fn read_deliveries(&mut self, broker: &Broker, out: &mut VecDeque<Delivery>) -> io::Result<bool> {
        let mut bytes = 0;
        self.read(broker, |delivery| {
            if let Delivery::Message(envelope) = &delivery {
                bytes += envelope.cost();
            }
            out.push_back(delivery);
            bytes < BATCH_BYTES
        })
    }
}
