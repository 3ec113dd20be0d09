//! Finds where a replay begins, in the backlog and on disk.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bellwether_broker::{Broker, FeedStore};
use bellwether_message::{Envelope, Epoch, Instance, Pattern, Timestamp};

use super::{FILL_MESSAGES, ReplayCursor, Seeking};
use crate::replay::{MAX_LAST, ReplayStart};

impl ReplayCursor {
    /// Creates a cursor for the first feed that this node has of epoch `from` or later. It looks no further than the
    /// newest message at present, and in the present epoch no further than `through`. `None` if the present epoch is
    /// earlier.
    ///
    /// `is_awaited` returns false once the cursor is not needed any more. Then the search for the last messages of a
    /// rare pattern ends, and the cursor is useless.
    ///
    /// # Errors
    /// The disk cannot be read at present; see [`StoredFeed::read`](bellwether_broker::StoredFeed::read). It can be
    /// tried again later.
    pub fn new(
        broker: &Broker,
        instance: Instance,
        patterns: &[Pattern],
        (from, start): (Epoch, ReplayStart),
        through: u64,
        is_awaited: &dyn Fn() -> bool,
    ) -> io::Result<Option<Self>> {
        let source = broker.source().clone();
        if from > source.epoch {
            return Ok(None);
        }
        let through = through.min(broker.head(instance));
        let mut this = Self::at_first(source, instance, patterns, through);
        if this.seek_spooled(broker, patterns, from, start) {
            return Ok(Some(this));
        }
        match store_for(broker, instance, start) {
            Some(store) => {
                this.files = Some(store.clone());
                this.seek_stored(broker, &**store, (from, start), is_awaited)?;
            }
            None => match start {
                ReplayStart::Seq(seq) if from == this.source.epoch => this.next = seq.max(1),
                ReplayStart::Seq(_) => {}
                ReplayStart::Last(count) => {
                    let (count, found) = (count.min(MAX_LAST) as usize, VecDeque::new());
                    // Where a pattern with rare matches needs more, the cursor searches from the oldest end, in its turns.
                    if let (0, first) = this.last_in_backlog(broker, count, FILL_MESSAGES) {
                        this.next = first.unwrap_or(through).max(1);
                    }
                    this.seeking = Some(Seeking::Last { count, found });
                }
                ReplayStart::Time(ms) => this.seeking = Some(Seeking::Time(Timestamp::from_millis(ms))),
            },
        }
        if !this.is_on_disk_only && this.next == 1 {
            this.next = broker.own_from(instance);
        }
        Ok(Some(this))
    }

    /// Creates a cursor for the first feed that a copy has of epoch `from` or later. It looks no further than the end
    /// of the copy, and in the epoch `present` of the writer no further than `through`. `None` if the copy has nothing
    /// from there on. For `is_awaited` see [`new`](Self::new).
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn of_copy(
        copy: &dyn FeedStore,
        instance: Instance,
        patterns: &[Pattern],
        (from, start): (Epoch, ReplayStart),
        (present, through): (Epoch, u64),
        is_awaited: &dyn Fn() -> bool,
    ) -> io::Result<Option<Self>> {
        let newest = copy.newest_epoch().filter(|newest| *newest >= from);
        let newest = newest.and_then(|newest| Some((newest, copy.open(newest, 1)?)));
        let Some((newest, feed)) = newest else { return Ok(None) };
        let mut this = Self::at_first(feed.source().clone(), instance, patterns, u64::MAX);
        let (epoch, seq) = match start {
            ReplayStart::Seq(seq) => (from, seq.max(1)),
            ReplayStart::Last(count) => {
                let mut matches = |envelope: &Envelope| this.matches(envelope) || !is_awaited();
                let count = count.min(MAX_LAST) as usize;
                let found = copy.find_last((Epoch(u64::MAX), 1), count, &mut matches)?;
                if found.is_none() {
                    // Passes over the newest feed, without a message.
                    let found = VecDeque::new();
                    this.seeking = Some(Seeking::Last { count: 0, found });
                }
                found.unwrap_or((newest, 1)).max((from, 1))
            }
            ReplayStart::Time(ms) => {
                let time = Timestamp::from_millis(ms);
                this.seeking = Some(Seeking::Time(time));
                copy.find_time(from, time)?.unwrap_or((newest, 1))
            }
        };
        let Some(feed) = copy.open(epoch, seq) else {
            return Ok(None);
        };
        this.source = feed.source().clone();
        this.next = if this.source.epoch == epoch { seq } else { 1 };
        this.is_on_disk_only = true;
        if this.source.epoch == present {
            this.through = through;
        } else {
            this.is_end_known = copy.is_end_known(this.source.epoch)?;
        }
        this.stored = Some(feed);
        Ok(Some(this))
    }

    /// Finds the start among the feeds on disk and in the backlog.
    fn seek_stored(
        &mut self,
        broker: &Broker,
        store: &dyn FeedStore,
        (from, start): (Epoch, ReplayStart),
        is_awaited: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let present = self.source.epoch;
        let (epoch, seq) = match start {
            ReplayStart::Seq(seq) => (from, seq.max(1)),
            ReplayStart::Last(count) => {
                let count = count.min(MAX_LAST) as usize;
                let found = self.find_last(broker, store, count, is_awaited)?;
                found.unwrap_or((present, self.through + 1)).max((from, 1))
            }
            ReplayStart::Time(ms) => {
                let time = Timestamp::from_millis(ms);
                self.seeking = Some(Seeking::Time(time));
                let oldest = broker.backlog_extent(self.instance).oldest;
                let oldest = oldest.max(broker.own_from(self.instance));
                let found = store.find_time(from, time)?;
                match found {
                    // If it is not on disk, it can only be one that was published some milliseconds ago.
                    _ if broker.store(self.instance).is_some() => found.unwrap_or((present, oldest)),
                    Some(found) if found.0 < present => found,
                    _ if !broker.may_have_evicted_since(self.instance, time) => (present, oldest),
                    Some((_, seq)) => (present, seq.min(oldest)),
                    // History ends before that time, so the messages from its end up to the backlog are a gap.
                    None => (present, store.head().map_or(1, |(last, _)| last + 1).min(oldest)),
                }
            }
        };
        let stored = store.open(epoch, seq).filter(|feed| feed.source().epoch < present);
        if let Some(feed) = stored {
            self.source = feed.source().clone();
            self.is_on_disk_only = true;
            let epoch = self.source.epoch;
            self.is_end_known = store.is_end_known(epoch)? && !broker.spoilt_epochs().contains(&epoch);
            self.through = u64::MAX;
            self.stored = Some(feed);
        }
        self.next = if self.source.epoch == epoch { seq } else { 1 };
        Ok(())
    }

    /// Position of the last messages that match, this many of them if there are as many.
    fn find_last(
        &self,
        broker: &Broker,
        store: &dyn FeedStore,
        count: usize,
        is_awaited: &dyn Fn() -> bool,
    ) -> io::Result<Option<(Epoch, u64)>> {
        if count == 0 {
            return Ok(None);
        }
        let (present, (missing, first)) = (self.source.epoch, self.last_in_backlog(broker, count, u64::MAX));
        // Read afterwards, so that the disk is asked for what has left the backlog meanwhile.
        let oldest = broker
            .backlog_extent(self.instance)
            .oldest
            .max(broker.own_from(self.instance));
        let before = (present, oldest.min(first.unwrap_or(self.through + 1)));
        // Once the cursor is not needed, everything counts as found, which ends the search.
        let mut matches = |envelope: &Envelope| self.matches(envelope) || !is_awaited();
        let earlier = match missing {
            0 => None,
            missing => store.find_last(before, missing, &mut matches)?,
        };
        Ok(earlier.or_else(|| Some((present, first?))))
    }

    /// Searches the backlog from its newest end for `count` matches, among about `most` messages. Returns how many matches are
    /// missing, and the seq of the oldest that it has found.
    fn last_in_backlog(&self, broker: &Broker, mut count: usize, mut most: u64) -> (usize, Option<u64>) {
        let mut seqs = broker.own_from(self.instance)..self.through + 1;
        let (mut first, mut envelopes) = (None, Vec::new());
        while count > 0
            && most > 0
            && let Some(part) = broker.last_candidates(self.instance, seqs.clone(), &self.prefixes)
        {
            broker.read_feed(
                self.instance,
                part.start,
                (part.end - part.start) as usize,
                &mut envelopes,
            );
            let matches = envelopes
                .drain(..)
                .rev()
                .filter(|it| part.contains(&it.seq()) && self.matches(it));
            for found in matches.take(count) {
                (count, first) = (count - 1, Some(found.seq()));
            }
            (seqs.end, most) = (part.start, most.saturating_sub(part.end - part.start));
        }
        (count, first)
    }
}

/// The files in which a replay of this node's feeds begins, if there are any.
fn store_for(broker: &Broker, instance: Instance, start: ReplayStart) -> Option<&Arc<dyn FeedStore>> {
    let history = broker
        .history(instance)
        .filter(|_| !matches!(start, ReplayStart::Last(_)));
    broker.store(instance).or(history)
}
