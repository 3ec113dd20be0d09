//! What a ring takes of the [budget for clients](crate::ClientMemory), and how it gives some back.

use bellwether_message::Piece;

use super::cursor::Cursor;
use super::{Item, Ring};

/// Places for items that an empty ring may keep.
const SPARE_ITEMS: usize = 16;

impl Ring {
    /// The address and size of the piece of memory with the newest message, and before them the other bytes that were added
    /// since the last call.
    pub(crate) fn take_added(&mut self) -> (usize, (usize, usize)) {
        let own = self.own_memory();
        let grown = own.saturating_sub(std::mem::replace(&mut self.counted, own));
        (std::mem::take(&mut self.added) + grown, self.footprint.newest())
    }

    pub(super) fn has_client(&self) -> bool {
        self.cursors.iter().flatten().any(Cursor::is_of_client)
    }

    /// Copies messages that keep too much other memory alive, and returns their cost. The rings of clients leave the time for
    /// that to the budget: a thousand with the same messages would all copy at once.
    pub(crate) fn copy_if_sparse(&mut self) -> usize {
        match self.footprint.is_excessive() {
            true => self.footprint.shrink(self.items.iter_mut().map(Item::message)),
            false => 0,
        }
    }

    /// Notes which clients stall, and frees spare memory. Returns the earliest round since which a client with unread items has
    /// stalled. It is the next round if they all only wait for the node.
    pub(crate) fn begin_round(&mut self, round: u64) -> Option<u64> {
        let end = self.end();
        let clients = self.cursors.iter_mut().flatten().filter(|cursor| cursor.is_of_client());
        let stalled_since = clients.filter_map(|cursor| {
            let is_blocked = cursor.task.as_ref().is_none_or(|task| task.is_blocked());
            if !is_blocked || cursor.position == end {
                cursor.stalled = (cursor.position, round + 1);
            } else if cursor.position != cursor.stalled.0 {
                cursor.stalled = (cursor.position, round);
            }
            (cursor.position < end).then_some(cursor.stalled.1)
        });
        let stalled_since = stalled_since.min();
        self.free_spare();
        stalled_since.filter(|_| !self.items.is_empty())
    }

    fn free_spare(&mut self) {
        if self.items.capacity() > 4 * self.items.len() + SPARE_ITEMS {
            self.items.shrink_to(2 * self.items.len());
        }
        if self.items.is_empty() {
            self.footprint = Default::default();
        }
    }

    /// Bytes of the ring itself.
    pub(crate) fn own_memory(&self) -> usize {
        self.items.capacity() * size_of::<Item>()
    }

    /// At most the bytes of the ring and its messages. Other rings may hold the same messages.
    pub(crate) fn at_most(&self) -> usize {
        self.own_memory() + self.bytes + self.footprint.surplus()
    }

    /// The pieces of memory with its messages. A piece may come more than once.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = Piece> {
        let mut previous = 0;
        self.items.iter().filter_map(move |item| match item {
            Item::Message(message) => {
                Some(message.piece()).filter(|piece| std::mem::replace(&mut previous, piece.begin) != piece.begin)
            }
            Item::Other(_) => None,
        })
    }

    /// Drops the items that only clients need which have stalled since `round` or longer. Returns the number of deliveries
    /// lost.
    pub(crate) fn shed(&mut self, round: u64) -> u64 {
        let is_spared = |cursor: &&Cursor| !cursor.has_ended && (!cursor.is_of_client() || cursor.stalled.1 > round);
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
