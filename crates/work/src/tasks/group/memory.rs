//! Bounds the messages that all groups of a node have in memory. Clients can create a thousand groups, so the bound is as large as
//! the budget for clients. It is no part of that budget: a group without workers must not make a subscriber lose.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bellwether_broker::ClientMemory;

use crate::rules::dispatcher::Room;

/// The part of one group. It counts until it is dropped.
#[derive(Debug)]
pub(super) struct GroupMemory {
    of_all: Arc<AtomicUsize>,
    own: usize,
    budget: Arc<ClientMemory>,
}

impl GroupMemory {
    pub(super) fn new(of_all: Arc<AtomicUsize>, budget: Arc<ClientMemory>) -> Self {
        Self { of_all, own: 0, budget }
    }

    /// Says how many bytes the group holds now.
    pub(super) fn set(&mut self, bytes: usize) {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.own, bytes));
        self.of_all.fetch_add(change, Relaxed);
    }

    /// [Sets](Self::set) these bytes, and returns what all groups leave.
    pub(super) fn room(&mut self, bytes: usize) -> Room {
        self.set(bytes);
        let (held, limit) = (self.of_all.load(Relaxed), self.budget.limit());
        if held > limit {
            // Each group has two references.
            Room::Share(limit / Arc::strong_count(&self.of_all).div_ceil(2))
        } else if held > limit / 2 {
            Room::Short
        } else {
            Room::Ample
        }
    }
}

impl Drop for GroupMemory {
    fn drop(&mut self) {
        self.set(0);
    }
}
