//! The one budget of memory for all that a node holds for its clients.
//!
//! It has two parts. *Output* is what is rendered for a connection, and not yet written. It can only be freed by closing that
//! connection, so it may take half of the budget. The *buffers* of subscriptions get the rest, and lose messages with a gap.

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
    /// Set when the output reaches its half, until it is no longer [short](Self::is_short).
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
        let (buffers, output, is_full, has_room, lost, closed, refused) = Default::default();
        Self {
            limit: AtomicUsize::new(usize::MAX),
            buffers,
            output,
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
        if self.is_full() && !self.is_short() && self.is_full.swap(false, SeqCst) {
            self.has_room.notify_waiters();
        }
    }

    /// Whether connections that do not read have to make room. That begins before anybody has to wait.
    pub fn is_short(&self) -> bool {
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
        let all = limit - self.output.load(Relaxed).min(limit / 2);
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
