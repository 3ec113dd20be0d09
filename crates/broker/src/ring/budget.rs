//! What a ring takes of the [budget for clients](crate::ClientMemory), and how it gives some back.

use bellwether_message::Piece;

use super::Ring;
use super::cursor::Cursor;
use crate::delivery::Delivery;

/// Places for items that an empty ring may keep.
const SPARE_ITEMS: usize = 16;

impl Ring {
    /// The cost of the items that were added since the last call, and the address and size of the piece of memory with the
    /// newest message.
    pub(crate) fn take_added(&mut self) -> (usize, (usize, usize)) {
        (std::mem::take(&mut self.added), self.footprint.newest())
    }

    pub(super) fn has_client(&self) -> bool {
        self.cursors.iter().flatten().any(Cursor::is_of_client)
    }

    /// Copies messages that keep too much other memory alive, and returns their cost. The rings of clients leave the time for
    /// that to the budget: a thousand with the same messages would all copy at once.
    pub(crate) fn copy_if_sparse(&mut self) -> usize {
        match self.footprint.is_excessive() {
            true => self.footprint.shrink(&mut self.items),
            false => 0,
        }
    }

    /// Notes which cursors have read all that there was when this was last noted, and frees spare memory. Returns the earliest
    /// round since which a client has unread items.
    pub(crate) fn begin_round(&mut self, round: u64) -> Option<u64> {
        let end = self.end();
        let mut behind_since = None::<u64>;
        for cursor in self.cursors.iter_mut().flatten().filter(|cursor| cursor.is_of_client()) {
            if cursor.lag.is_none() && cursor.position >= cursor.owed.0 {
                cursor.owed = (end, round);
            }
            if cursor.position < end {
                behind_since = Some(behind_since.unwrap_or(round).min(cursor.owed.1));
            }
        }
        self.free_spare();
        behind_since.filter(|_| !self.items.is_empty())
    }

    fn free_spare(&mut self) {
        if self.items.capacity() > 4 * self.items.len() + SPARE_ITEMS {
            self.items.shrink_to(2 * self.items.len());
        }
        if self.items.is_empty() {
            self.footprint = Default::default();
        }
    }

    /// The cost of its items.
    pub(crate) fn cost(&self) -> usize {
        self.bytes
    }

    /// Bytes of the ring itself, and at most those of its messages. Other rings may hold the same messages.
    pub(crate) fn memory(&self) -> (usize, usize) {
        let own = self.items.capacity() * size_of::<Delivery>();
        (own, self.bytes + self.footprint.surplus())
    }

    /// The pieces of memory with its messages. A piece may come more than once.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = Piece> {
        let mut previous = 0;
        self.items.iter().filter_map(move |item| match item {
            Delivery::Message(message) => {
                Some(message.piece()).filter(|piece| std::mem::replace(&mut previous, piece.begin) != piece.begin)
            }
            _ => None,
        })
    }

    /// Drops the items that only clients need which have been behind since `round` or longer. Returns the number of deliveries
    /// lost.
    pub(crate) fn shed(&mut self, round: u64) -> u64 {
        let is_spared = |cursor: &&Cursor| !cursor.has_ended && (!cursor.is_of_client() || cursor.owed.1 > round);
        let spared = self.cursors.iter().flatten().filter(is_spared);
        let keep_from = spared.map(|cursor| cursor.position).min().unwrap_or(u64::MAX);
        let mut lost = 0;
        while self.start < keep_from && !self.items.is_empty() {
            lost += self.drop_oldest();
        }
        self.free_spare();
        lost
    }
}
