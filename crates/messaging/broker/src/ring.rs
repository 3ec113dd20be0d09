//! The buffer of one group: a ring that several subscriptions read, each with a cursor of its own.
//!
//! Bounded in items and bytes. When it is full, the oldest item is dropped, and every cursor that had not read it gets
//! one gap per feed with the exact number of messages missed. By the instance's [`Overflow`] policy the cursor then
//! continues, or ends. A slow cursor does not affect the others.

mod budget;
mod capacity;
mod cursor;
mod lag;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::task::Waker;
use std::time::Duration;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Batch, Envelope, Instance, OnDemand, SharedDefault};
use smallvec::SmallVec;

use self::budget::Counted;
pub(crate) use self::capacity::usable_capacity;
pub(crate) use self::cursor::CursorId;
use self::cursor::{Cursor, Rearmost};
use self::lag::Lag;
use crate::client_memory::ClientMemory;
use crate::client_task::ClientTask;
use crate::delivery::{Delivery, GapCause};
use crate::footprint::Footprint;
use crate::settings::{InstanceSettings, Overflow};

/// Maximum number of items returned by one read, so that a reader's own buffer stays small.
const READ_MESSAGES: usize = 128;
/// Size in bytes after which a read returns no further item.
const READ_BYTES: usize = 256 * 1024;

/// Buffer of the subscriptions of one group.
#[derive(Debug)]
pub(crate) struct Ring {
    /// Made for the first item, since most topics are quiet.
    held: OnDemand<Held>,
    /// Position of the first item; positions never repeat.
    start: u64,
    /// Set once a client reads the ring.
    memory: Option<Arc<ClientMemory>>,
    instance: Instance,
    max_messages: usize,
    max_bytes: usize,
    overflow: Overflow,
    cursors: SmallVec<[Option<Cursor>; 1]>,
    /// Number of cursors, those that have ended included.
    readers: u32,
    /// Number of cursors of clients.
    clients: u32,
    /// Number of cursors that have a waker.
    asleep: u32,
    rearmost: Rearmost,
    closed: bool,
}

/// The items of a ring, and all that it needs only while it has some.
#[derive(Debug, Default)]
struct Held {
    items: VecDeque<Item>,
    bytes: usize,
    counted: Counted,
    /// One entry for each set of cursors that fell behind at the same item.
    lags: SmallVec<[Option<Lag>; 1]>,
    /// Number of cursors that have missed items and not read the gap yet.
    lagging: usize,
    /// Position of the rearmost cursor, and the time when a waiting publisher first found it there.
    rearmost_since: Option<(u64, Duration)>,
    footprint: Footprint,
}

impl SharedDefault for Held {
    fn shared() -> &'static Self {
        static EMPTY: LazyLock<Held> = LazyLock::new(Held::default);
        &EMPTY
    }
}

/// A [`Delivery`] in a third of its size. A message for a crowd is in the ring of each client that has patterns of its own.
#[derive(Debug, Clone)]
enum Item {
    Message(Envelope),
    Other(Box<Delivery>),
}

impl Item {
    fn cost(&self) -> usize {
        match self {
            Self::Message(envelope) => envelope.cost(),
            Self::Other(other) => other.cost(),
        }
    }

    fn message(&mut self) -> Option<&mut Envelope> {
        match self {
            Self::Message(envelope) => Some(envelope),
            Self::Other(_) => None,
        }
    }

    fn into_delivery(self) -> Delivery {
        match self {
            Self::Message(envelope) => Delivery::Message(envelope),
            Self::Other(other) => *other,
        }
    }
}

/// Result of a read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Read {
    /// Items were returned, of which this many are messages.
    Some { messages: u64 },
    /// Nothing to read yet. The waker is stored.
    Pending,
    /// Nothing to read, and nothing will follow.
    Closed,
}

impl Ring {
    /// Creates an empty ring. It keeps at least one item, however large.
    pub(crate) fn new(instance: Instance, settings: &InstanceSettings) -> Self {
        Self {
            held: OnDemand::default(),
            start: 0,
            memory: None,
            instance,
            max_messages: settings.queue_messages,
            max_bytes: settings.queue_bytes,
            overflow: settings.overflow,
            cursors: SmallVec::new(),
            readers: 0,
            clients: 0,
            asleep: 0,
            rearmost: Rearmost::default(),
            closed: false,
        }
    }

    /// Adds an item. Returns the number of message deliveries lost by overflow. The wakers of sleeping readers are
    /// moved to `wake`, to be woken once all locks are released.
    pub(crate) fn push(&mut self, item: Delivery, wake: &mut Vec<Waker>) -> u64 {
        if self.skip_without_readers(1) {
            return 0;
        }
        self.append(item);
        self.enforce_bounds(wake)
    }

    fn append(&mut self, item: Delivery) {
        let (held, cost) = (&mut *self.held, item.cost());
        held.bytes += cost;
        held.items.push_back(match item {
            Delivery::Message(envelope) => {
                held.footprint.add(1, cost, envelope.piece());
                Item::Message(envelope)
            }
            other => {
                held.footprint.add_cost(1, cost);
                Item::Other(Box::new(other))
            }
        });
    }

    /// Adds the messages in `range` of a batch, like [`push`](Self::push).
    pub(crate) fn push_batch(&mut self, batch: &Batch, range: Range<usize>, wake: &mut Vec<Waker>) -> u64 {
        if range.is_empty() || self.skip_without_readers(range.len()) {
            return 0;
        }
        let (held, messages) = (&mut *self.held, range.len());
        let cost = range.clone().map(|index| batch.cost_at(index)).sum();
        held.footprint.add(messages, cost, batch.piece());
        held.bytes += cost;
        held.items.extend(batch.clone().range(range).map(Item::Message));
        if messages > 1 && is_planted(Planted::SwappedInBatch) {
            held.items.swap(held.items.len() - 2, held.items.len() - 1);
        }
        self.enforce_bounds(wake)
    }

    /// Whether all cursors have stopped. If so, the new items only take up positions and are not kept.
    fn skip_without_readers(&mut self, items: usize) -> bool {
        let has_no_readers = self.rearmost.cursors == 0 && self.held.lagging == 0;
        if has_no_readers {
            self.start = self.end() + items as u64;
            self.held.reset();
        }
        has_no_readers
    }

    /// Enforces the bounds after an addition, and wakes readers. Returns the number of deliveries lost.
    fn enforce_bounds(&mut self, wake: &mut Vec<Waker>) -> u64 {
        let mut lost = 0;
        while self.held.items.len() > 1
            && !is_planted(Planted::QueueUnbounded)
            && (self.held.items.len() > self.max_messages || self.held.bytes > self.max_bytes)
        {
            lost += self.drop_oldest();
        }
        if self.held.footprint.is_excessive() && !self.is_counted() {
            let held = &mut *self.held;
            held.footprint.shrink(held.items.iter_mut().map(Item::message));
        }
        self.wake_all(wake);
        lost
    }

    /// Applies new settings. Items that no longer fit are lost as by an overflow. Returns the number of deliveries
    /// lost.
    pub(crate) fn apply(&mut self, settings: &InstanceSettings, wake: &mut Vec<Waker>) -> u64 {
        self.max_messages = settings.queue_messages;
        self.max_bytes = settings.queue_bytes;
        self.overflow = settings.overflow;
        match self.held.items.len() > self.max_messages || self.held.bytes > self.max_bytes {
            true => self.enforce_bounds(wake),
            false => 0,
        }
    }

    /// Closes the ring. Readers get the remaining items and `last`, then [`Read::Closed`]. Even in a full ring, `last`
    /// displaces no other item.
    pub(crate) fn close(&mut self, last: Option<Delivery>, wake: &mut Vec<Waker>) {
        if let Some(last) = last.filter(|_| !self.closed && !self.skip_without_readers(1)) {
            self.append(last);
        }
        self.closed = true;
        self.wake_all(wake);
    }

    /// Appends gaps for the items that the cursor missed, then its next items, to `out`. With nothing to read, `waker`
    /// is stored. A client gets one item: what has left the ring does not count, and it may stall before the next.
    pub(crate) fn read(&mut self, id: CursorId, out: &mut VecDeque<Delivery>, waker: Option<&Waker>) -> Read {
        let is_of_client = self.cursor_mut(id).is_some_and(|cursor| cursor.is_of_client());
        self.read_bytes(id, if is_of_client { 1 } else { READ_BYTES }, out, waker)
    }

    /// Like [`read`](Self::read), up to the item that reaches this size.
    pub(crate) fn read_bytes(
        &mut self,
        id: CursorId,
        max_bytes: usize,
        out: &mut VecDeque<Delivery>,
        waker: Option<&Waker>,
    ) -> Read {
        let (end, now) = (self.end(), self.now());
        let Some(cursor) = self.cursors.get_mut(id.0).and_then(Option::as_mut) else {
            return Read::Closed;
        };
        if cursor.has_ended {
            return Read::Closed;
        }
        if cursor.task.is_none() && cursor.is_of_client() {
            cursor.task = ClientTask::current();
        }
        let before = cursor.position;
        if cursor.lag.is_none() && before == end {
            return match (self.closed, waker) {
                (true, _) => Read::Closed,
                (false, Some(waker)) => {
                    if cursor.waker.is_none() {
                        self.asleep += 1;
                        cursor.waker = Some(waker.clone());
                    } else if let Some(kept) = &mut cursor.waker {
                        kept.clone_from(waker);
                    }
                    Read::Pending
                }
                (false, None) => Read::Pending,
            };
        }
        cursor.on_messages(now);
        let position = if let Some(lag) = cursor.lag.take() {
            if self.overflow == Overflow::Disconnect {
                cursor.has_ended = true;
                cursor.position = end;
                self.report_missed(lag, GapCause::Disconnected, out);
                self.trim();
                return Read::Some { messages: 0 };
            }
            self.report_missed(lag, GapCause::SlowSubscriber, out);
            self.start
        } else {
            self.leave_position(before);
            before
        };
        let (position, messages) = self.take_items(position, max_bytes, out);
        if let Some(cursor) = self.cursor_mut(id) {
            cursor.position = position;
        }
        self.rearmost.add(position);
        self.trim();
        Read::Some { messages }
    }

    /// Frees the memory for items, unless a reader has yet to get an item or a gap.
    pub(crate) fn free_if_empty(&mut self) {
        if self.held.items.is_empty() && self.held.lagging == 0 {
            self.held.reset();
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.held.items.len()
    }

    /// Index of the first item that a cursor at this position has not read.
    fn index_of(&self, position: u64) -> usize {
        let read = usize::try_from(position.saturating_sub(self.start)).unwrap_or(usize::MAX);
        read.min(self.held.items.len())
    }

    pub(crate) fn end(&self) -> u64 {
        self.start + self.held.items.len() as u64
    }

    /// The time by the clock of the budget.
    fn now(&self) -> u64 {
        self.memory.as_ref().map_or(0, |memory| memory.now())
    }

    fn wake_all(&mut self, wake: &mut Vec<Waker>) {
        if self.asleep > 0 {
            let now = self.now();
            for cursor in self.cursors.iter_mut().flatten() {
                if let Some(waker) = cursor.waker.take() {
                    cursor.on_messages(now);
                    wake.push(waker);
                }
            }
            self.asleep = 0;
        }
    }

    /// Appends the next items of a cursor at this position to `out`. Returns its new position, and how many of them are
    /// messages.
    fn take_items(&mut self, position: u64, max_bytes: usize, out: &mut VecDeque<Delivery>) -> (u64, u64) {
        let (begin, held) = (self.index_of(position), &mut *self.held);
        let (mut taken, mut bytes, mut messages) = (0, 0, 0);
        for item in held.items.range(begin..).take(READ_MESSAGES) {
            if bytes >= max_bytes {
                break;
            }
            bytes += item.cost();
            taken += 1;
            messages += u64::from(matches!(item, Item::Message(_)));
        }
        if self.readers == 1 {
            // There is no other reader: move the items instead of counting references up and down.
            held.bytes -= held.items.drain(..begin).map(|item| item.cost()).sum::<usize>() + bytes;
            out.extend(held.items.drain(..taken).map(Item::into_delivery));
            self.start = position + taken as u64;
        } else {
            out.extend(held.items.range(begin..begin + taken).cloned().map(Item::into_delivery));
        }
        (position + taken as u64, messages)
    }

    /// Drops the items that every cursor has read. While a cursor lags nothing is dropped, because it will read all
    /// there is.
    fn trim(&mut self) {
        self.drop_read_items();
        if let Some(held) = self.held.if_present().filter(|held| held.items.is_empty()) {
            held.footprint.clear();
        }
        self.count_dropped();
    }

    fn drop_read_items(&mut self) {
        if self.held.lagging > 0 {
            return;
        }
        // No cursor reads any more, though some may remain to keep their group alive.
        let keep_from = match self.rearmost.cursors {
            0 => self.end(),
            _ => self.rearmost.position.max(self.start),
        };
        while self.start < keep_from {
            let Some(item) = self.held.items.pop_front() else { break };
            self.held.bytes -= item.cost();
            self.start += 1;
        }
    }

    fn drop_oldest(&mut self) -> u64 {
        let Some(item) = self.held.items.pop_front() else {
            return 0;
        };
        self.held.bytes -= item.cost();
        if self.rearmost.cursors > 0 && self.rearmost.position <= self.start {
            self.fall_behind();
        }
        self.start += 1;
        let item = item.into_delivery();
        for lag in self.held.lags.iter_mut().flatten() {
            lag.miss(&item);
        }
        if matches!(item, Delivery::Message(_)) {
            self.held.lagging as u64
        } else {
            0
        }
    }
}

/// Puts an item into the first free place, and returns its index.
fn insert<T>(places: &mut SmallVec<[Option<T>; 1]>, item: T) -> usize {
    let free = places.iter().position(Option::is_none).unwrap_or(places.len());
    match places.get_mut(free) {
        Some(place) => *place = Some(item),
        None => places.push(Some(item)),
    }
    free
}

#[cfg(test)]
mod tests;
