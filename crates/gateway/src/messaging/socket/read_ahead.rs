//! Frames that a socket has read before their turn, in search of credit.
//!
//! A publish with `wait` holds up the frames behind it. If it waits for a subscription of the same socket, the credit that would end
//! the wait is among them.

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether::{MemoryPool, Reservation};

/// Bytes of frames that one socket keeps. One frame may exceed it.
const MAX_BYTES: usize = 4 << 20;

pub(super) struct ReadAhead {
    frames: VecDeque<String>,
    bytes: usize,
    max_bytes: usize,
    /// Of the pool for unfinished input.
    memory: Reservation,
}

impl ReadAhead {
    /// `queued_bytes` is the client's limit of that name.
    pub(super) fn new(pool: &Arc<MemoryPool>, queued_bytes: usize) -> Self {
        Self {
            frames: VecDeque::new(),
            bytes: 0,
            max_bytes: MAX_BYTES.min(queued_bytes),
            memory: pool.count(0),
        }
    }

    /// It leaves a part of the pool free, so it never makes another client wait.
    pub(super) fn has_room(&self) -> bool {
        self.bytes < self.max_bytes && self.memory.pool().is_ample()
    }

    pub(super) fn push(&mut self, frame: String) {
        self.bytes += cost(&frame);
        self.memory.set(self.bytes);
        self.frames.push_back(frame);
    }

    pub(super) fn pop(&mut self) -> Option<String> {
        let frame = self.frames.pop_front()?;
        self.bytes -= cost(&frame);
        self.memory.set(self.bytes);
        Some(frame)
    }
}

fn cost(frame: &String) -> usize {
    size_of::<String>() + frame.capacity()
}
