//! The sending side of a feed on one link: a cursor over the backlog, which sends the messages that the peer wants.

mod interest;
mod messages;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::matcher::Matcher;
use bellwether_broker::{BatchTail, Broker, Dropped, GapCause, QueueSeat, Stored};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, Pattern, SealError, Sealer};
use foldhash::fast::RandomState;

use crate::frame_buffer::FrameBuffer;
use crate::mark::Mark;

/// Bytes collected before they are passed to QUIC. Measured: passing 32–128 KiB at once costs a third as much as
/// passing 2 KiB.
const BATCH_BYTES: usize = 64 * 1024;
/// Maximum number of batches, of up to 16 KiB each, read under one lock of the backlog.
const READ_BATCHES: usize = 8;
/// After this many unwanted messages in a row the peer gets a [`Mark::Skipped`], so that a resume need not go back over
/// them.
const SKIP_MARK: u64 = 1024;
/// Maximum number of messages looked at in one fill, so that a peer that wants little of a long backlog does not hold
/// up the others.
const FILL_MESSAGES: u64 = 8_192;
/// A request that has waited this long for the link is sent with a [`Mark::Time`].
const WAITED_FROM: Duration = Duration::from_millis(100);

/// One instance's feed on its way to one peer. Lives as long as the link.
///
/// Every pattern has the seq from which it is live. So no message is matched against interest that is newer than when
/// the cursor could first see the message, and the peer gets the same messages with or without a resume.
#[derive(Debug)]
pub struct OutgoingFeed {
    instance: Instance,
    /// The sealer that was announced to the peer; `None` until it is asked for.
    sealer: Option<Arc<Sealer>>,
    /// The cursor: next seq to look at.
    next: u64,
    /// Last seq that the stream has accounted for to the peer.
    accounted_through: u64,
    wants: HashMap<Pattern, Wanted>,
    matcher: Matcher<(Pattern, u64)>,
    /// Topic → the lowest seq from which it is wanted.
    cache: HashMap<Box<[u8]>, u64, RandomState>,
    unconfirmed: Vec<Pattern>,
    /// Whether a pattern was confirmed since unwanted messages were last reported.
    has_confirmed: bool,
    /// The peer's seat in queue groups; without one it is never chosen.
    seat: Option<QueueSeat>,
    /// Number of queue groups that the peer wants to take part in.
    queue_groups: usize,
    /// The peer may have been chosen for messages up to this seq by queue groups that it has left since.
    chosen_through: u64,
    /// Reports of dropped messages that are not sent yet, each with its queue group.
    dropped: Vec<(Pattern, Dropped)>,
    /// Up to this seq, the peer has got its messages of queue groups, or a report.
    choices_through: u64,
    scratch: Vec<BatchTail>,
    /// Whether the peer's whole interest has arrived. Until then the cursor does not move, because messages of an
    /// earlier link would be skipped if they were matched against a part of it.
    interest_known: bool,
    /// Whether the backlog has not been read yet. Messages that are missing at the first read were evicted while there
    /// was no link.
    is_first_read: bool,
    /// The last gap reported to the peer.
    last_gap: Option<(u64, u64)>,
    ending: bool,
}

#[derive(Debug, Clone, Copy)]
struct Wanted {
    added: u64,
    from: u64,
}

/// Result of a fill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filled {
    /// More to do: the buffer is full, or a further fill has to look at the rest.
    More,
    /// Everything published so far has been looked at.
    CaughtUp,
    /// The backlog has dropped the [next](OutgoingFeed::next) messages, but they are on disk: read them, and
    /// [send](OutgoingFeed::fill_stored) them.
    OnDisk,
    /// Everything has been looked at, and the end of the feed was sent.
    Ended,
}

impl OutgoingFeed {
    /// Creates a feed with its cursor at `next`; 0 = after `head`, the newest message. A `next` beyond that has
    /// [spoilt the epoch](Broker::spoil), and gets no feed.
    pub fn new(instance: Instance, next: u64, head: u64) -> Self {
        let next = if next == 0 || is_planted(Planted::ResumeForgotten) {
            head + 1
        } else {
            next
        };
        Self {
            instance,
            sealer: None,
            next,
            accounted_through: next - 1,
            wants: HashMap::new(),
            matcher: Matcher::default(),
            cache: HashMap::default(),
            unconfirmed: Vec::new(),
            has_confirmed: false,
            seat: None,
            queue_groups: 0,
            chosen_through: 0,
            dropped: Vec::new(),
            choices_through: next - 1,
            scratch: Vec::new(),
            interest_known: false,
            is_first_read: true,
            last_gap: None,
            ending: false,
        }
    }

    /// Lets the peer take part in queue groups.
    pub fn set_queue_membership(&mut self, seat: QueueSeat) {
        seat.on_ack(self.accounted_through);
        self.seat = Some(seat);
    }

    /// Records that the peer has everything up to this seq.
    pub fn on_ack(&self, seq: u64) {
        self.seat.iter().for_each(|seat| seat.on_ack(seq));
    }

    /// Returns the sealer of the stream. Call it before the first fill, for the header that the stream announces. If
    /// the broker's keyring is replaced later, the next fill announces the new key in the stream.
    pub fn sealer(&mut self, broker: &Broker) -> &Arc<Sealer> {
        self.sealer.get_or_insert_with(|| broker.sealer(self.instance))
    }

    /// Announces the signing key to the peer if it has changed. Returns the present sealer.
    fn announce_key(&mut self, broker: &Broker, out: &mut FrameBuffer) -> Result<Arc<Sealer>, SealError> {
        let current = broker.sealer(self.instance);
        let announced = self.sealer(broker);
        if let Some(key) = current.key().filter(|key| announced.key() != Some(*key)) {
            if !is_planted(Planted::NewKeyNotAnnounced) {
                out.put_mark(&announced.seal_mark(&Mark::Key { key: key.0 })?);
            }
            self.sealer = Some(current.clone());
        }
        Ok(current)
    }

    /// First seq that the stream accounts for.
    pub fn start(&self) -> u64 {
        self.accounted_through + 1
    }

    /// Last seq of the last gap that was reported; 0 without one.
    pub fn gap_through(&self) -> u64 {
        self.last_gap.map_or(0, |(_, last)| last)
    }

    /// Last seq that the stream has accounted for: once the peer acknowledges it, it has everything.
    pub fn accounted_through(&self) -> u64 {
        self.accounted_through
    }

    /// Next seq that the cursor looks at.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Whether this seq is in the last gap reported to the peer.
    pub fn is_in_last_gap(&self, seq: u64) -> bool {
        self.last_gap.is_some_and(|(first, last)| (first..=last).contains(&seq))
    }

    /// Whether this seq was skipped as unwanted, and the peer has not been notified yet.
    pub fn has_skipped(&self, seq: u64) -> bool {
        self.accounted_through < seq && seq < self.next
    }

    /// Ends the feed: once everything else is sent, its end is sent.
    pub fn end(&mut self) {
        self.ending = true;
    }

    /// Whether unwanted messages were passed since the stream last accounted for any. They are reported after a while
    /// ([`report_skips`](Self::report_skips)), so that a resume does not ask for them again when the backlog has
    /// dropped them.
    pub fn has_unreported_skips(&self) -> bool {
        self.is_wanted() && self.next - 1 > self.accounted_through
    }

    /// Whether to report them at once: a pattern was confirmed, and a subscription that has left its queue group may
    /// wait for everything before it. Then returns false until the next confirmation.
    pub fn must_report_skips(&mut self) -> bool {
        std::mem::take(&mut self.has_confirmed) && self.has_unreported_skips()
    }

    /// Reports the unwanted messages passed so far.
    pub fn report_skips(&mut self, broker: &Broker, out: &mut FrameBuffer) -> Result<(), SealError> {
        if self.has_unreported_skips() {
            let through = self.next - 1;
            let sealer = self.announce_key(broker, out)?;
            out.put_mark(&sealer.seal_mark(&Mark::Skipped { through })?);
            self.accounted_through = through;
        }
        Ok(())
    }

    /// Appends frames to `out`: confirmations of patterns, then the messages that are wanted. Returns how far it came,
    /// and the number of messages appended.
    pub fn fill(&mut self, broker: &Broker, out: &mut FrameBuffer) -> Result<(Filled, u64), SealError> {
        let stop_at = self.next.saturating_add(FILL_MESSAGES);
        if !self.interest_known {
            return Ok((Filled::CaughtUp, 0));
        }
        let sealer = self.announce_key(broker, out)?;
        let sealer = &*sealer;
        self.confirm_patterns(sealer, out)?;
        self.put_dropped(sealer, out)?;
        let mut messages = 0;
        loop {
            let mut tails = std::mem::take(&mut self.scratch);
            let wanted = self.is_wanted() || self.next <= self.chosen_through;
            let read = match wanted {
                true => broker.read_batches(self.instance, self.next, READ_BATCHES, &mut tails),
                false => broker.backlog_extent(self.instance),
            };
            if !wanted {
                self.next = read.head + 1;
            }
            if read.oldest > self.next {
                // The peer may also have been chosen for some of them.
                let is_missed = self.misses(read.oldest - 1) || self.next <= self.chosen_through;
                if is_missed && broker.store(self.instance).is_some() {
                    tails.clear();
                    self.scratch = tails;
                    return Ok((Filled::OnDisk, messages));
                }
                self.report_gap(read.oldest - 1, GapCause::BacklogOverrun, sealer, out)?;
            }
            self.is_first_read = false;
            let mut full = false;
            for mut tail in tails.drain(..) {
                if out.len() >= BATCH_BYTES {
                    full = true;
                    break;
                }
                if tail.batch.key() != sealer.key()
                    && !is_planted(Planted::OldSignatureKept)
                    && let Some(batch) = sealer.re_sign(&tail.batch, tail.from)
                {
                    tail = BatchTail { batch, from: 0 };
                }
                self.tell_time(broker, &tail, sealer, out)?;
                messages += match self.chosen(&tail) {
                    chosen if chosen.is_empty() => self.put_wanted(&tail, out),
                    chosen => self.put_chosen(&tail, &chosen, sealer, out)?,
                };
            }
            self.scratch = tails;
            if full {
                return Ok((Filled::More, messages));
            }
            if self.next > read.head {
                break;
            }
            if self.next >= stop_at {
                return Ok((Filled::More, messages));
            }
        }
        if self.ending {
            let ended = Mark::EpochEnded {
                last: self.next - 1 + u64::from(is_planted(Planted::EndTooHigh)),
            };
            out.put_mark(&sealer.seal_mark(&ended)?);
            self.accounted_through = self.next - 1;
            return Ok((Filled::Ended, messages));
        }
        if self.next - 1 - self.accounted_through >= SKIP_MARK {
            self.report_skips(broker, out)?;
        }
        Ok((Filled::CaughtUp, messages))
    }

    /// Lets the peer find out which of these requests are late.
    fn tell_time(
        &self,
        broker: &Broker,
        tail: &BatchTail,
        sealer: &Sealer,
        out: &mut FrameBuffer,
    ) -> Result<(), SealError> {
        let mut messages = tail.batch.clone().range(tail.from..tail.batch.len()).peekable();
        let has_waited = (messages.peek()).is_some_and(|oldest| broker.least_age(oldest) >= WAITED_FROM);
        if has_waited && messages.any(|message| message.has_time_limit()) {
            let time = broker.time_to_tell(self.instance);
            out.put_mark(&sealer.seal_mark(&Mark::Time(time.into()))?);
        }
        Ok(())
    }

    /// Tells the peer from which seq on its new patterns are live.
    fn confirm_patterns(&mut self, sealer: &Sealer, out: &mut FrameBuffer) -> Result<(), SealError> {
        for pattern in std::mem::take(&mut self.unconfirmed) {
            if let Some(wanted) = self.wants.get(&pattern) {
                let live = Mark::Live {
                    pattern: pattern.as_str(),
                    added: wanted.added,
                    from: wanted.from,
                };
                out.put_mark(&sealer.seal_mark(&live)?);
                self.has_confirmed = true;
            }
        }
        Ok(())
    }

    /// Appends messages read from disk: `parts` begin with the [next](Self::next) message or before it. If they are
    /// empty, the messages that the backlog does not have are gone. Returns the number of messages appended.
    pub fn fill_stored(&mut self, broker: &Broker, parts: &[Stored], out: &mut FrameBuffer) -> Result<u64, SealError> {
        let sealer = self.announce_key(broker, out)?;
        if parts.is_empty() {
            let oldest = broker.backlog_extent(self.instance).oldest;
            if oldest > self.next {
                self.report_gap(oldest - 1, GapCause::BacklogOverrun, &sealer, out)?;
            }
        }
        let mut messages = 0;
        for part in parts {
            match part {
                Stored::Messages(batch) if batch.last_seq() >= self.next => {
                    let from = self.next.saturating_sub(batch.first_seq()) as usize;
                    let batch = batch.clone();
                    let is_signed = batch.key() == sealer.key();
                    let re_signed = if is_signed { None } else { sealer.re_sign(&batch, from) };
                    let tail = re_signed.map_or(BatchTail { batch, from }, |batch| BatchTail { batch, from: 0 });
                    self.tell_time(broker, &tail, &sealer, out)?;
                    // One by one, because messages from disk have no framing of their own.
                    messages += self.put_chosen(&tail, &self.chosen(&tail), &sealer, out)?;
                }
                Stored::Missing { last, cause } if *last >= self.next => {
                    self.report_gap(*last, *cause, &sealer, out)?;
                }
                Stored::Messages(_) | Stored::Missing { .. } => {}
            }
        }
        self.is_first_read = false;
        Ok(messages)
    }

    /// Moves the cursor past `last`, up to which the messages are gone, and reports the gap.
    fn report_gap(
        &mut self,
        last: u64,
        cause: GapCause,
        sealer: &Sealer,
        out: &mut FrameBuffer,
    ) -> Result<(), SealError> {
        if self.misses(last) && !is_planted(Planted::GapMarkNotSent) {
            let (first, resumed) = (self.next, self.is_first_read);
            let gap = match cause {
                GapCause::Storage => Mark::Damaged { first, last },
                _ => Mark::Gap { first, last, resumed },
            };
            out.put_mark(&sealer.seal_mark(&gap)?);
            self.accounted_through = last;
            self.last_gap = Some((self.next, last));
        }
        self.next = last + 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
