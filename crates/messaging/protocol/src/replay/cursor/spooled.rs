//! Reads a stream's spool for a replay, where the backlog has no messages any more.
//!
//! The stream's home requests the spool by name. It needs no other message, so seqs that the spool leaves out are no gap. Any
//! other replay of the stream's topics gets what the spool has of earlier epochs, and each hole as a gap.

use std::collections::VecDeque;
use std::io;

use bellwether_broker::{Broker, GapCause, Spool, SpoolContent};
use bellwether_message::{Envelope, Epoch, Instance, Pattern, Place, Source, Timestamp};

use super::{ReplayCursor, Seeking};
use crate::replay::ReplayStart;

/// The spool that a cursor reads.
#[derive(Debug)]
pub(super) struct Spooled {
    spool: Spool,
    /// Whether the stream's home has requested it.
    pub(super) is_requested: bool,
    /// The rest of the last file that was read.
    pub(super) ahead: VecDeque<Envelope>,
}

/// What comes next in a spool.
enum Next {
    /// The messages ahead.
    Messages,
    /// The seqs up to this one have none of the stream's messages, or only those that it has captured.
    Hole(u64),
    Lost(u64),
}

impl ReplayCursor {
    /// Begins in a spool, if the replay is to read one. Returns whether it does.
    pub(super) fn seek_spooled(
        &mut self,
        broker: &Broker,
        patterns: &[Pattern],
        from: Epoch,
        start: ReplayStart,
    ) -> bool {
        let (seq, time) = match start {
            ReplayStart::Seq(seq) => (seq.max(1), None),
            ReplayStart::Time(ms) => (1, Some(Timestamp::from_millis(ms))),
            ReplayStart::Last(_) => return false,
        };
        let wanted = Place { epoch: from, seq };
        let Some(spooled) = Spooled::find(broker, self.instance, patterns, wanted, time.is_some()) else {
            return false;
        };
        let present = self.source.epoch;
        let epoch = spooled.spool.first_from(wanted).map_or(present, |first| first.epoch);
        if epoch < present {
            let end = broker.earlier_ends(self.instance).find(|(ended, _)| *ended == epoch);
            let node = self.source.node.clone();
            self.source = Source { node, epoch }.into();
            self.is_on_disk_only = true;
            self.is_end_known = end.is_some();
            self.through = end.map_or(u64::MAX, |(_, end)| end.last);
        }
        self.next = if epoch == from { seq } else { 1 };
        self.seeking = time.map(Seeking::Time);
        self.spooled = Some(Box::new(spooled));
        true
    }

    /// Like [`fetch`](Self::fetch), for a cursor with a spool.
    pub(super) fn fetch_spooled(
        &mut self,
        broker: &Broker,
        most: usize,
        out: &mut Vec<Envelope>,
    ) -> io::Result<Option<(u64, GapCause)>> {
        let Some(spooled) = &mut self.spooled else {
            return Ok(None);
        };
        // The last seq for which the spool has to account. It has got each message before that has left the backlog.
        let mut last = self.through;
        if !self.is_on_disk_only && spooled.ahead.is_empty() {
            let oldest = broker.read_feed(self.instance, self.next, most, out).oldest;
            if oldest <= self.next {
                return Ok(None);
            }
            out.clear();
            last = last.min(oldest - 1);
        }
        let next = Place {
            epoch: self.source.epoch,
            seq: self.next,
        };
        match spooled.next(next)? {
            // The end of a feed that has not stopped cleanly.
            Next::Hole(u64::MAX) if last == u64::MAX => self.through = self.next - 1,
            Next::Hole(through) if spooled.is_requested => self.next = last.min(through) + 1,
            Next::Hole(through) => return Ok(Some((last.min(through), GapCause::BacklogOverrun))),
            Next::Lost(through) => return Ok(Some((last.min(through), GapCause::Storage))),
            Next::Messages if spooled.is_requested => out.extend(spooled.ahead.drain(..)),
            Next::Messages => {
                let seqs = self.next..;
                out.extend(seqs.map_while(|seq| spooled.ahead.pop_front_if(|message| message.seq() == seq)));
            }
        }
        Ok(None)
    }
}

impl Spooled {
    /// The spool that a replay from this place has to read, if any.
    fn find(broker: &Broker, instance: Instance, patterns: &[Pattern], from: Place, is_by_time: bool) -> Option<Self> {
        let requested = broker.requested_spool(instance, patterns);
        let is_requested = requested.is_some();
        let spool = match requested {
            Some(spool) => spool,
            // Only a part of an epoch is there, so a search could miss messages without a gap.
            None if is_by_time || broker.history(instance).is_some() => return None,
            None => broker.spool_of_stream(instance, patterns)?,
        };
        let first = spool.first_from(from);
        let has_earlier_epoch = first.is_some_and(|first| first.epoch < broker.source().epoch);
        let is_read = match broker.store(instance) {
            // The instance has come to disk since. What begins earlier is read.
            Some(store) => {
                let stored = store.open(from.epoch, from.seq).map(|feed| {
                    let (epoch, seq) = store.oldest().unwrap_or((Epoch(0), 1));
                    Place { epoch, seq }.max(Place::of_epoch(feed.source().epoch)).max(from)
                });
                let is_first = first.is_some_and(|first| stored.is_none_or(|stored| first <= stored));
                is_first && (has_earlier_epoch || is_requested && spool.takes_messages())
            }
            None => is_requested || has_earlier_epoch,
        };
        is_read.then(|| Self {
            spool,
            is_requested,
            ahead: VecDeque::new(),
        })
    }

    fn next(&mut self, next: Place) -> io::Result<Next> {
        if self.ahead.is_empty() {
            let first = self.spool.first_from(next).filter(|first| first.epoch == next.epoch);
            let part = match first {
                Some(first) if first == next => self.spool.read(next, usize::MAX)?,
                Some(first) => return Ok(Next::Hole(first.seq - 1)),
                None => return Ok(Next::Hole(u64::MAX)),
            };
            // Its messages may be done meanwhile.
            let Some(part) = part.filter(|part| part.first == next) else {
                return Ok(Next::Hole(next.seq));
            };
            match part.content {
                SpoolContent::Messages(messages) if messages.is_empty() => return Ok(Next::Hole(part.last)),
                SpoolContent::Messages(messages) => self.ahead = messages.into(),
                SpoolContent::Missed | SpoolContent::Lost => return Ok(Next::Lost(part.last)),
            }
        }
        Ok(match self.ahead.front().map(Envelope::seq) {
            Some(first) if first > next.seq => Next::Hole(first - 1),
            _ => Next::Messages,
        })
    }
}
