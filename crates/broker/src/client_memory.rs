//! The one budget of memory for all that a node holds for its clients.
//!
//! *Output* is what is rendered for a connection, and not yet written. It can only be freed by closing that connection, so it may
//! take half of the budget. The same goes for a [`Holding`], and a quarter. The *buffers* of subscriptions get the rest, and lose
//! messages with a gap.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize};

use bellwether_message::Instance;
use tokio::sync::Notify;

use crate::counters::Total;

/// An instance whose buffers hold less than this part of the budget claims no equal share of it.
const CLAIMS_FROM: usize = 32;

/// The budget of a node, and what is used of it.
#[doc(hidden)]
#[derive(Debug)]
pub struct ClientMemory {
    limit: AtomicUsize,
    /// By instance, as last measured.
    buffers: [AtomicUsize; Instance::COUNT],
    output: AtomicUsize,
    /// By [`Held`].
    held: [AtomicUsize; 2],
    /// Set when the output reaches its half, until it is below three eighths.
    is_full: AtomicBool,
    has_room: Notify,
    /// Messages that subscriptions have lost to the budget.
    pub lost: Total,
    /// Connections that were closed because they did not read their output while memory was short.
    pub closed: Total,
    /// Connections and requests that were refused for lack of memory or files, or by `limits.connections`.
    pub refused: Total,
}

impl Default for ClientMemory {
    fn default() -> Self {
        let (buffers, output, held, is_full, has_room, lost, closed, refused) = Default::default();
        Self {
            limit: AtomicUsize::new(usize::MAX),
            buffers,
            output,
            held,
            is_full,
            has_room,
            lost,
            closed,
            refused,
        }
    }
}

impl ClientMemory {
    /// Sets the budget in bytes. Without this call, there is none.
    pub fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
        self.remove_output(0);
    }

    /// The budget in bytes.
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Counts rendered bytes. They exist already, so this cannot fail: [wait for room](Self::room) before rendering.
    pub fn add_output(&self, bytes: usize) {
        if self.output.fetch_add(bytes, SeqCst) + bytes >= self.limit() / 2 {
            self.is_full.store(true, SeqCst);
        }
    }

    /// Counts rendered bytes as written or dropped.
    pub fn remove_output(&self, bytes: usize) {
        self.output.fetch_sub(bytes, SeqCst);
        if self.is_full() && !self.has_much_output() && self.is_full.swap(false, SeqCst) {
            self.has_room.notify_waiters();
        }
    }

    /// Whether connections that stall have to make room. That begins before anybody has to wait.
    pub fn is_short(&self) -> bool {
        self.has_much_output() || self.held.iter().any(|bytes| bytes.load(Relaxed) > self.limit() / 8)
    }

    fn has_much_output(&self) -> bool {
        self.output.load(SeqCst) > self.limit() / 8 * 3
    }

    /// Whether nothing more may be rendered.
    pub fn is_full(&self) -> bool {
        self.is_full.load(SeqCst)
    }

    /// Waits until something may be rendered. Cancel safe.
    pub async fn room(&self) {
        loop {
            let notified = self.has_room.notified();
            if !self.is_full() {
                return;
            }
            notified.await;
        }
    }

    /// Bytes that the buffers of an instance may hold: what all else leaves, but at least an equal share among the instances that
    /// need much. So only an instance above its share loses messages.
    pub(crate) fn allowance(&self, instance: Instance) -> usize {
        let limit = self.limit();
        let held: usize = self.held.iter().map(|bytes| bytes.load(Relaxed)).sum();
        let all = limit - self.output.load(Relaxed).min(limit / 2) - held.min(limit / 4);
        let others = Instance::ALL.into_iter().filter(|other| *other != instance);
        let held = others.map(|other| self.buffers[other.index()].load(Relaxed));
        let claims = 1 + held.clone().filter(|bytes| *bytes > limit / CLAIMS_FROM).count();
        all.saturating_sub(held.sum()).max(all / claims)
    }

    /// Notes what the buffers of an instance hold.
    pub(crate) fn set_buffers(&self, instance: Instance, bytes: usize) {
        self.buffers[instance.index()].store(bytes, Relaxed);
    }
}

/// What a connection holds beside its output.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub enum Held {
    /// The beginning of a large message of the client.
    Input,
    /// Messages that a replay or a consumer has read ahead.
    ReadAhead,
}

/// Bytes that count towards the budget until this is dropped.
#[doc(hidden)]
#[derive(Debug)]
pub struct Holding {
    memory: Arc<ClientMemory>,
    kind: Held,
    bytes: usize,
}

impl Holding {
    /// Holds nothing yet.
    pub fn new(memory: Arc<ClientMemory>, kind: Held) -> Self {
        Self { memory, kind, bytes: 0 }
    }

    /// Says how many bytes are held now. One client alone never makes memory [short](ClientMemory::is_short).
    pub fn set(&mut self, bytes: usize) {
        let bytes = bytes.min(self.memory.limit() / 8);
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        self.memory.held[self.kind as usize].fetch_add(change, Relaxed);
    }

    /// Whether all of this kind have used up their part.
    pub fn is_full(&self) -> bool {
        self.memory.held[self.kind as usize].load(Relaxed) > self.memory.limit() / 4
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.set(0);
    }
}
