//! What a ring takes of the [budget for clients](crate::ClientMemory), and how it gives some back.

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_message::HeldOnce;

use super::cursor::Cursor;
use super::{Item, Ring};
use crate::memory_pool::Reservation;

/// Places for items, and for pieces, that an empty ring may keep. These do not count.
const SPARE_PLACES: usize = 16;

/// The memory of a ring with clients.
#[derive(Debug, Default)]
pub(super) struct Counted {
    /// The places of the ring itself.
    places: Option<Reservation>,
    pieces: VecDeque<HeldPiece>,
    /// The position of the first item whose piece is not listed yet.
    until: u64,
}

/// A piece of memory with messages of the ring. It counts until the last ring lets go of it.
#[derive(Debug)]
struct HeldPiece {
    /// The position of the first of these messages, and when it came, by the clock of the budget.
    from: u64,
    came_at: u64,
    address: usize,
    _counted: Arc<Reservation>,
}

impl Ring {
    /// Whether only clients read. The messages of a program that embeds the node cannot be taken away, so they do not count.
    pub(super) fn is_counted(&self) -> bool {
        self.memory.is_some() && self.clients == self.readers
    }

    /// Counts the items that were added since the last call. `pieces` are those of all rings of the instance.
    pub(crate) fn count_added(&mut self, pieces: &mut HeldOnce<usize, Reservation>) {
        let (end, is_counted) = (self.end(), self.is_counted());
        let (Some(memory), Some(held), true) = (&self.memory, self.held.if_present(), is_counted) else {
            return;
        };
        let (counted, pool) = (&mut held.counted, &memory.unread[self.instance.index()]);
        // Only while there is room for the copies: a thousand rings with the same messages would all copy at once.
        if held.footprint.is_excessive() && pool.used() < memory.allowance(self.instance) {
            let moved = held.footprint.shrink(held.items.iter_mut().map(Item::message));
            counted.until = counted.until.min(end - moved as u64);
            while counted.pieces.pop_back_if(|last| last.from >= counted.until).is_some() {}
        }
        let from = std::mem::replace(&mut counted.until, end).max(self.start);
        for (from, item) in (from..).zip(held.items.range((from - self.start) as usize..)) {
            let Item::Message(message) = item else { continue };
            let piece = message.piece();
            if counted.pieces.back().is_none_or(|last| last.address != piece.begin) {
                counted.pieces.push_back(HeldPiece {
                    from,
                    came_at: memory.now(),
                    address: piece.begin,
                    _counted: pieces.hold(piece.begin, || pool.count(piece.bytes)),
                });
            }
        }
        self.count_dropped();
    }

    /// Gives back the memory of the items that have left the ring.
    pub(super) fn count_dropped(&mut self) {
        let (Some(memory), Some(held)) = (&self.memory, self.held.if_present()) else {
            return;
        };
        let (counted, pool) = (&mut held.counted, &memory.unread[self.instance.index()]);
        while counted.pieces.get(1).is_some_and(|next| next.from <= self.start) {
            counted.pieces.pop_front();
        }
        if held.items.is_empty() {
            counted.pieces.clear();
            held.footprint = Default::default();
        }
        let bytes = trim_places(&mut held.items) + trim_places(&mut counted.pieces);
        if bytes > 0 || counted.places.is_some() {
            counted.places.get_or_insert_with(|| pool.count(0)).set(bytes);
        }
    }

    /// The longest time for which a client has left its items unread, and the bytes of the ring.
    pub(crate) fn longest_unread(&self) -> Option<(u64, usize)> {
        let now = (!self.held.items.is_empty()).then(|| self.now())?;
        let behind = (self.cursors.iter().flatten()).filter(|cursor| cursor.position < self.end());
        let longest = behind.filter_map(|cursor| self.unread_time(cursor, now)).max()?;
        Some((longest, self.held.bytes))
    }

    /// How long a client has left its next item unread although the node would have served it. `None` for other readers.
    fn unread_time(&self, cursor: &Cursor, now: u64) -> Option<u64> {
        let pieces = cursor.is_of_client().then_some(&self.held.counted.pieces)?;
        let of_next = pieces.partition_point(|piece| piece.from <= cursor.position);
        let came_at = of_next.checked_sub(1).map_or(0, |index| pieces[index].came_at);
        let until = cursor.task.as_ref().and_then(|task| task.last_chance()).unwrap_or(now);
        Some(until.saturating_sub(cursor.unread_since.max(came_at)))
    }

    /// Drops the items that only those clients need which have left them unread this long. Returns the number of deliveries lost.
    pub(crate) fn shed(&mut self, unread_for: u64) -> u64 {
        let now = self.now();
        let is_spared = |cursor: &&Cursor| !cursor.has_ended && self.unread_time(cursor, now) < Some(unread_for);
        let spared = self.cursors.iter().flatten().filter(is_spared);
        let keep_from = spared.map(|cursor| cursor.position).min().unwrap_or(u64::MAX);
        let mut lost = 0;
        while self.start < keep_from && !self.held.items.is_empty() {
            lost += self.drop_oldest();
        }
        self.count_dropped();
        lost
    }
}

/// Frees most of the unused places of a queue. Returns the bytes of the others.
fn trim_places<T>(queue: &mut VecDeque<T>) -> usize {
    if queue.capacity() > 4 * queue.len() + SPARE_PLACES {
        queue.shrink_to(2 * queue.len());
    }
    queue.capacity().saturating_sub(SPARE_PLACES) * size_of::<T>()
}
