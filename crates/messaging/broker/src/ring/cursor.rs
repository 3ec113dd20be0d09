//! The cursors of a ring: each has the place up to which one subscription has read.

use std::sync::Arc;
use std::task::Waker;

use bellwether_message::Envelope;
use bellwether_message::views::ClientInfo;

use super::{Item, Ring, insert};
use crate::client_memory::ClientMemory;
use crate::client_task::ClientTask;

/// Identifies a cursor of a ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CursorId(pub(super) usize);

#[derive(Debug)]
pub(super) struct Cursor {
    /// Position of the next item to read, unless the cursor lags.
    pub(super) position: u64,
    /// Index of the [lag](super::lag::Lag) that has the items missed since the last read.
    pub(super) lag: Option<u32>,
    /// The cursor reads no more. It was ended by [`Overflow::Disconnect`](crate::Overflow::Disconnect), or was
    /// [stopped](Ring::stop) and only keeps its group alive.
    pub(super) has_ended: bool,
    pub(super) waker: Option<Waker>,
    /// When it last read, or was woken for new items, by the clock of the budget.
    pub(super) unread_since: u64,
    /// The task that reads for a client, once it has read.
    pub(super) task: Option<Arc<ClientTask>>,
    /// Whether the reader is the node itself, not a program.
    is_nodes_own: bool,
    /// The client that reads, if it is known.
    client: Option<Arc<ClientInfo>>,
}

/// The cursors that are furthest behind, among those that have missed nothing: their position and number. Without any,
/// both are 0.
#[derive(Debug, Default)]
pub(super) struct Rearmost {
    pub(super) position: u64,
    pub(super) cursors: usize,
}

impl Ring {
    /// Adds a cursor that reads the items added from now on.
    pub(crate) fn add_cursor(&mut self) -> CursorId {
        let end = self.end();
        let cursor = Cursor {
            position: end,
            lag: None,
            has_ended: false,
            waker: None,
            unread_since: 0,
            task: None,
            is_nodes_own: false,
            client: None,
        };
        self.readers += 1;
        self.rearmost.add(end);
        CursorId(insert(&mut self.cursors, cursor))
    }

    /// Marks the cursor of a subscription that the node itself has.
    pub(crate) fn mark_as_nodes_own(&mut self, id: CursorId) {
        if let Some(cursor) = self.cursor_mut(id) {
            cursor.is_nodes_own = true;
        }
    }

    /// Whether the node itself has the subscription of this cursor.
    pub(crate) fn is_nodes_own(&self, id: CursorId) -> bool {
        self.cursor(id).is_some_and(|cursor| cursor.is_nodes_own)
    }

    /// Records which client has the subscription of this new cursor, and the budget that its unread items count towards.
    pub(crate) fn set_client(&mut self, id: CursorId, client: Arc<ClientInfo>, memory: &Arc<ClientMemory>) {
        if let Some(cursor) = self.cursor_mut(id) {
            (cursor.client, cursor.unread_since) = (Some(client), memory.now());
            self.memory.get_or_insert_with(|| memory.clone());
            self.clients += 1;
        }
    }

    /// The client that has the subscription of this cursor, if it is known.
    pub(crate) fn client(&self, id: CursorId) -> Option<Arc<ClientInfo>> {
        self.cursor(id)?.client.clone()
    }

    /// Removes a cursor and the items that only it still needed. Returns true if it was the last.
    pub(crate) fn remove_cursor(&mut self, id: CursorId) -> bool {
        if let Some(cursor) = self.cursors.get_mut(id.0).and_then(Option::take) {
            self.readers -= 1;
            self.clients -= u32::from(cursor.client.is_some());
            self.asleep -= u32::from(cursor.waker.is_some());
            match cursor.lag {
                Some(lag) => drop(self.leave_lag(lag)),
                None if cursor.has_ended => {}
                None => self.leave_position(cursor.position),
            }
            self.trim();
        }
        self.readers == 0
    }

    /// Stops a cursor: it reads no more, and no items are kept for it. It remains only to keep its group alive.
    pub(crate) fn stop(&mut self, id: CursorId) {
        let Some(cursor) = self.cursor_mut(id) else { return };
        if std::mem::replace(&mut cursor.has_ended, true) {
            return;
        }
        let (lag, position) = (cursor.lag.take(), cursor.position);
        match lag {
            Some(lag) => drop(self.leave_lag(lag)),
            None => self.leave_position(position),
        }
        self.trim();
    }

    /// All cursors, those that have ended included.
    pub(crate) fn cursors(&self) -> impl Iterator<Item = CursorId> {
        self.cursors
            .iter()
            .enumerate()
            .filter(|(_, cursor)| cursor.is_some())
            .map(|(id, _)| CursorId(id))
    }

    /// The position of the next item that the cursor reads; `None` if it has missed items, or has ended.
    pub(crate) fn read_up_to(&self, id: CursorId) -> Option<u64> {
        Some(self.cursor(id).filter(|cursor| cursor.keeps_up())?.position)
    }

    /// Number of items that the cursor has not read.
    pub(crate) fn unread_count(&self, id: CursorId) -> usize {
        let cursor = self.cursor(id);
        cursor.map_or(0, |cursor| self.held.items.len() - self.index_of(cursor.position))
    }

    /// The message that the cursor takes with its next read.
    pub(crate) fn peek(&self, id: CursorId) -> Option<&Envelope> {
        let cursor = self.cursor(id).filter(|cursor| !cursor.has_ended)?;
        match self.held.items.get(self.index_of(cursor.position))? {
            Item::Message(message) => Some(message),
            Item::Other(_) => None,
        }
    }

    /// Number and size in bytes of the items that the cursor has not read.
    pub(crate) fn unread_by(&self, id: CursorId) -> (usize, usize) {
        let Some(cursor) = self.cursor(id) else { return (0, 0) };
        let unread = self.held.items.range(self.index_of(cursor.position)..);
        (unread.len(), unread.map(Item::cost).sum())
    }

    fn cursor(&self, id: CursorId) -> Option<&Cursor> {
        self.cursors.get(id.0).and_then(Option::as_ref)
    }

    pub(super) fn cursor_mut(&mut self, id: CursorId) -> Option<&mut Cursor> {
        self.cursors.get_mut(id.0).and_then(Option::as_mut)
    }

    /// Records that a cursor that has missed nothing leaves `position`. Rescans the cursors only when the last one
    /// leaves the rearmost position, so once per round of all readers.
    pub(super) fn leave_position(&mut self, position: u64) {
        if position == self.rearmost.position && self.rearmost.cursors > 0 {
            self.rearmost.cursors -= 1;
            if self.rearmost.cursors == 0 {
                self.find_rearmost(position);
            }
        }
    }

    /// Finds the lowest position above `left` (the cursor that just left may still be listed there).
    pub(super) fn find_rearmost(&mut self, left: u64) {
        self.rearmost = Rearmost::default();
        let cursors = self.cursors.iter().flatten();
        for cursor in cursors.filter(|cursor| cursor.keeps_up() && cursor.position > left) {
            self.rearmost.add(cursor.position);
        }
    }
}

impl Cursor {
    /// Whether a client of a listener reads with it. Only these count towards the budget for clients, and lose to it.
    pub(super) fn is_of_client(&self) -> bool {
        self.client.is_some() && !self.has_ended
    }

    /// It takes items, or gets some that it has waited for.
    pub(super) fn on_messages(&mut self, now: u64) {
        self.unread_since = now;
        self.task.iter().for_each(|task| task.on_messages());
    }

    /// Whether the cursor has missed nothing and has not ended.
    pub(super) fn keeps_up(&self) -> bool {
        self.lag.is_none() && !self.has_ended
    }
}

impl Rearmost {
    /// Takes a further cursor into account.
    pub(super) fn add(&mut self, position: u64) {
        if self.cursors == 0 || position < self.position {
            *self = Self { position, cursors: 1 };
        } else if position == self.position {
            self.cursors += 1;
        }
    }
}
