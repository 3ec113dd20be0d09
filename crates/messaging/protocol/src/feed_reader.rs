//! The receiving side of a data stream: splits frames, verifies them, checks their order in the feed, and passes them
//! to the broker.

use std::ops::Range;
use std::sync::Arc;

use bellwether_broker::{Broker, DropReason, Dropped, EpochEnded, Gap, GapCause, MAX_PATTERNS, SourceSlot};
use bellwether_message::{
    BatchBuilder, Instance, KeyId, KeyRing, Opener, Pattern, Source, StreamHeader, Verified, VerifyError,
};
use bytes::Bytes;

use crate::frame::{Frame, FrameError, FrameParser};
use crate::incoming_feed::{IncomingFeed, Opened, OrderError};
use crate::mark::Mark;

/// Maximum number of queue groups of a node that can choose it for one message: as many as it may have patterns.
const MAX_CHOSEN: usize = MAX_PATTERNS;

/// Receives one data stream of one feed.
///
/// The feed itself outlives the stream and is passed in. Its owner keeps it locked while frames are taken, so that the
/// stream of an older link never delivers beside the stream of a newer link.
pub struct FeedReader {
    parser: FrameParser,
    frames: FrameReader,
}

/// The parts of a [`FeedReader`] that process frames, without the parser that splits the stream.
struct FrameReader {
    instance: Instance,
    slot: SourceSlot,
    source: Arc<Source>,
    keyring: Arc<KeyRing>,
    /// Header of the stream, with the key that signs at present.
    header: StreamHeader,
    opener: Opener,
    /// Messages not yet passed to the broker.
    batch: BatchBuilder,
    /// The messages in `batch` that are not verified yet. They are verified together.
    unverified: Vec<Unverified>,
    /// Results of their verification; empty between uses, kept for its memory.
    opened: Vec<Result<Verified, VerifyError>>,
    /// Queue groups that have chosen this node for a message, with the message's index in `unverified`.
    chosen: Vec<(usize, Pattern)>,
    /// Queue groups that have chosen this node for the next message.
    next_chosen: Vec<Pattern>,
}

struct Unverified {
    /// Distance of its seq to the seq of the previous frame.
    delta: u64,
    /// Byte range of the body in the batch.
    body: Range<usize>,
}

impl FeedReader {
    /// Begins to read a stream that announced `header` and starts at seq `start` of the feed. `source` is the
    /// authenticated peer. The header must name the same node.
    ///
    /// # Errors
    /// [`ReceiveError`]; the feed is unchanged.
    pub fn begin(
        header: &StreamHeader,
        start: u64,
        (cluster, keyring): (&str, &Arc<KeyRing>),
        (source, slot): (&Arc<Source>, SourceSlot),
        feed: &mut IncomingFeed,
    ) -> Result<Self, ReceiveError> {
        // Only the authenticated node at the other end may write the feed.
        if header.source != **source {
            return Err(ReceiveError::Header);
        }
        let opener = opener(keyring, cluster, header)?;
        feed.on_start(start)?;
        Ok(Self {
            parser: FrameParser::default(),
            frames: FrameReader {
                instance: header.instance,
                slot,
                source: source.clone(),
                keyring: keyring.clone(),
                header: header.clone(),
                opener,
                batch: BatchBuilder::signed_by(source.clone(), Some(header.key)),
                unverified: Vec::new(),
                opened: Vec::new(),
                chosen: Vec::new(),
                next_chosen: Vec::new(),
            },
        })
    }

    /// Instance of the feed.
    pub fn instance(&self) -> Instance {
        self.frames.instance
    }

    /// Replaces the keyring that verifies the stream.
    ///
    /// # Errors
    /// [`ReceiveError::KeyRemoved`] if the key that signs the stream is not in it; the stream must be given up.
    pub fn replace_keyring(&mut self, keyring: Arc<KeyRing>) -> Result<(), ReceiveError> {
        let is_known = keyring.contains(self.frames.header.key);
        self.frames.keyring = keyring;
        is_known.then_some(()).ok_or(ReceiveError::KeyRemoved)
    }

    /// Takes the next bytes of the stream, and delivers every complete frame. Passing many chunks at once is cheaper,
    /// because their messages are delivered together. Returns true if the source has confirmed a pattern
    /// ([`Mark::Live`]).
    ///
    /// # Errors
    /// [`ReceiveError`]; messages verified before the error were delivered, and the stream must be given up.
    pub fn take(
        &mut self,
        chunks: impl IntoIterator<Item = Bytes>,
        feed: &mut IncomingFeed,
        broker: &Broker,
    ) -> Result<bool, ReceiveError> {
        let confirmed = self.take_some(chunks, feed, broker)?;
        self.flush(feed, broker)?;
        Ok(confirmed)
    }

    /// Like [`take`](Self::take), if more bytes may have arrived: the last messages wait to be verified side by side with
    /// the next. [Flush](Self::flush) them before waiting for the stream.
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub fn take_some(
        &mut self,
        chunks: impl IntoIterator<Item = Bytes>,
        feed: &mut IncomingFeed,
        broker: &Broker,
    ) -> Result<bool, ReceiveError> {
        let confirmed = self.take_frames(chunks, feed, broker);
        if confirmed.is_err() {
            // Messages before an error are valid.
            self.flush(feed, broker)?;
        }
        confirmed
    }

    /// Delivers the messages that [`take_some`](Self::take_some) has kept.
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub fn flush(&mut self, feed: &mut IncomingFeed, broker: &Broker) -> Result<(), ReceiveError> {
        Ok(self.frames.flush(feed, broker)?)
    }

    fn take_frames(
        &mut self,
        chunks: impl IntoIterator<Item = Bytes>,
        feed: &mut IncomingFeed,
        broker: &Broker,
    ) -> Result<bool, ReceiveError> {
        let mut confirmed = false;
        for chunk in chunks {
            self.parser.push(chunk);
            while let Some(frame) = self.parser.next_frame()? {
                match frame {
                    Frame::Message { delta, body } => self.frames.take_message(feed, delta, body, broker)?,
                    Frame::Mark { body } => confirmed |= self.frames.take_mark(feed, body, broker)?,
                }
            }
        }
        Ok(confirmed)
    }

    /// Whether a frame has begun and is incomplete. A stream must not end then.
    pub fn is_inside_frame(&self) -> bool {
        self.parser.is_inside_frame()
    }
}

impl FrameReader {
    fn take_message(
        &mut self,
        feed: &mut IncomingFeed,
        delta: u64,
        body: &[u8],
        broker: &Broker,
    ) -> Result<(), ReceiveError> {
        if !self.batch.takes(body) {
            self.flush(feed, broker)?;
            self.batch.reserve_for(body);
        }
        if !self.next_chosen.is_empty() {
            let index = self.unverified.len();
            self.chosen
                .extend(self.next_chosen.drain(..).map(|group| (index, group)));
        }
        let at = self.batch.append(body);
        let is_full = self.batch.is_full_after(body);
        let body = at..at + body.len();
        self.unverified.push(Unverified { delta, body });
        if is_full {
            self.flush(feed, broker)?;
        }
        Ok(())
    }

    fn take_mark(&mut self, feed: &mut IncomingFeed, body: &[u8], broker: &Broker) -> Result<bool, ReceiveError> {
        let Some(mark) = self.opener.open_mark(body).map_err(ReceiveError::Unverified)? else {
            // Of a later version, which does not rely on it here.
            return Ok(false);
        };
        if !matches!(mark, Mark::QueueGroup { .. }) {
            self.flush(feed, broker)?;
        }
        match mark {
            Mark::QueueGroup { pattern } => {
                let group = Pattern::new(pattern).ok().filter(|pattern| pattern.queue().is_some());
                let has_capacity = self.next_chosen.len() < MAX_CHOSEN;
                self.next_chosen.push(group.filter(|_| has_capacity).ok_or(OrderError)?);
            }
            Mark::Key { key } => {
                self.header.key = KeyId(key);
                self.batch = BatchBuilder::signed_by(self.source.clone(), Some(self.header.key));
                self.opener = opener(&self.keyring, &self.header.cluster, &self.header)?;
            }
            Mark::Live { pattern, added, from } => {
                let pattern = Pattern::new(pattern).map_err(|_| ReceiveError::Order(OrderError))?;
                return Ok(broker.confirm(self.slot, self.instance, &pattern, added, from));
            }
            Mark::Gap { first, last, resumed } => {
                feed.on_gap(first, last)?;
                let cause = if resumed {
                    GapCause::BacklogOverrun
                } else {
                    GapCause::LinkOverrun
                };
                self.deliver_gap(first, last, cause, broker);
            }
            Mark::Damaged { first, last } => {
                feed.on_gap(first, last)?;
                self.deliver_gap(first, last, GapCause::Storage, broker);
            }
            Mark::Dropped {
                pattern,
                first,
                last,
                count,
            } => {
                let group = Pattern::new(pattern).map_err(|_| OrderError)?;
                broker.deliver_dropped(self.slot, self.instance, &group, dropped(first, last, count)?);
            }
            Mark::Time(time) => broker.on_time_told(&self.source.node, self.instance, time.into()),
            Mark::Skipped { through } => {
                feed.on_skipped(through)?;
                broker.skip(self.slot, self.instance, through);
            }
            Mark::EpochEnded { last } => {
                if !feed.on_ended(last)? {
                    return Ok(false);
                }
                let ended = EpochEnded {
                    source: self.source.clone(),
                    instance: self.instance,
                    last_seq: last,
                    tail_unknown: false,
                };
                broker.deliver_end(self.slot, &ended);
            }
        }
        Ok(false)
    }

    fn deliver_gap(&self, first: u64, last: u64, cause: GapCause, broker: &Broker) {
        let gap = Gap::up_to(self.source.clone(), self.instance, first, last, cause);
        broker.deliver_gap(self.slot, &gap);
    }

    /// Verifies the messages received and passes them to the broker.
    ///
    /// # Errors
    /// [`OrderError`] if one is out of order; the messages before it were delivered.
    fn flush(&mut self, feed: &mut IncomingFeed, broker: &Broker) -> Result<(), OrderError> {
        let bodies = self
            .unverified
            .iter()
            .map(|message| self.batch.appended(message.body.clone()));
        self.opener.open_many(bodies, &mut self.opened);
        let mut chosen = std::mem::take(&mut self.chosen).into_iter().peekable();
        // Bytes at the front of the batch that were delivered with messages before.
        let mut delivered = 0;
        let mut outcome = Ok(());
        for (index, (message, opened)) in self.unverified.drain(..).zip(self.opened.drain(..)).enumerate() {
            match feed.on_opened(message.delta, opened) {
                Ok(Opened::Message(verified)) => {
                    self.batch.accept(verified, message.body.start - delivered);
                    let place = self.batch.len() - 1;
                    while let Some((_, group)) = chosen.next_if(|(of, _)| *of == index) {
                        self.chosen.push((place, group));
                    }
                }
                Ok(Opened::Unverified { seq }) => {
                    while chosen.next_if(|(of, _)| *of == index).is_some() {}
                    broker.counters(self.instance).dropped(DropReason::Unverified).add(1);
                    let rest = self.batch.split_off(message.body.end - delivered);
                    deliver(&mut self.batch, &mut self.chosen, self.slot, self.instance, broker);
                    let gap = Gap::up_to(self.source.clone(), self.instance, seq, seq, GapCause::Unverified);
                    broker.deliver_gap(self.slot, &gap);
                    self.batch.append(&rest);
                    delivered = message.body.end;
                }
                Err(err) => {
                    outcome = Err(err);
                    break;
                }
            }
        }
        deliver(&mut self.batch, &mut self.chosen, self.slot, self.instance, broker);
        outcome
    }
}

/// Passes the verified messages to the broker.
fn deliver(
    batch: &mut BatchBuilder,
    chosen: &mut Vec<(usize, Pattern)>,
    slot: SourceSlot,
    instance: Instance,
    broker: &Broker,
) {
    if let Some(batch) = batch.finish() {
        broker.deliver_chosen(slot, instance, &batch, chosen);
        chosen.clear();
    }
}

/// Checks the numbers of a report about a queue group.
pub(crate) fn dropped(first: u64, last: u64, count: u64) -> Result<Dropped, OrderError> {
    let all = Dropped::up_to(first, last).filter(|all| first > 0 && (1..=all.count).contains(&count));
    all.map(|all| Dropped { count, ..all }).ok_or(OrderError)
}

pub(crate) fn opener(keyring: &KeyRing, cluster: &str, header: &StreamHeader) -> Result<Opener, ReceiveError> {
    if !keyring.contains(header.key) {
        return Err(ReceiveError::UnknownKey(header.key));
    }
    Opener::new(Some(keyring), cluster, header).map_err(ReceiveError::Unverified)
}

/// Why a data stream was given up. Everything verified before was delivered; the link is dialed again and resumes.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The header does not name the authenticated peer.
    #[error("the stream's header does not name this peer")]
    Header,
    /// A mark failed verification, or the stream is of another cluster.
    #[error("the stream failed verification")]
    Unverified(#[source] VerifyError),
    /// The stream is signed with a key that is not in the keyring.
    #[error("the stream is signed with the key {0}, which this node does not have")]
    UnknownKey(KeyId),
    /// The key that signs the stream was removed from the keyring.
    #[error("the stream is signed with a key that was removed")]
    KeyRemoved,
    /// A frame is malformed or too long.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A frame is out of order.
    #[error(transparent)]
    Order(#[from] OrderError),
}

#[cfg(test)]
mod tests;
