//! The memory for a read whose size is not known before.

use std::sync::Arc;

use super::{MemoryPool, Need, Pace, ReaderKind, Reservation, SMALL_BYTES};

/// The memory for one read. If the pool was full, the read is on trial: a result without room is dropped, and read again after
/// [`end_trial`](Self::end_trial).
#[doc(hidden)]
#[derive(Debug)]
pub struct ReadRoom {
    /// Counts the read, and then its result.
    pub reserved: Reservation,
    bytes: usize,
    trial: Option<Trial>,
}

#[derive(Debug)]
struct Trial {
    /// Of the client that gets the result.
    pace: Pace,
    kind: ReaderKind,
    /// Of the result, once its size is known.
    need: Need,
}

impl ReadRoom {
    /// Room for a read of at most `bytes`, for a client with this pace. It does not wait behind messages. Cancel safe.
    pub async fn reserve(pool: &Arc<MemoryPool>, bytes: usize, pace: Pace, kind: ReaderKind) -> Self {
        let need = Need::LARGE;
        let trial = pool.is_full().then_some(Trial { pace, kind, need });
        let reserved = pool.reserve_for(bytes, Need::READ).await;
        Self { reserved, bytes, trial }
    }

    /// Room for a read of any size, if the pool stays ample.
    pub fn for_speed(pool: &Arc<MemoryPool>, bytes: usize) -> Option<Self> {
        let mut reserved = pool.count(0);
        reserved.try_grow_to(bytes).then_some(Self {
            reserved,
            bytes,
            trial: None,
        })
    }

    /// Whether its result may have to be dropped.
    pub fn is_on_trial(&self) -> bool {
        self.trial.is_some()
    }

    /// The size of the largest result that it [keeps](Self::keeps) at present. A larger one need not be loaded. `None`: any size.
    pub fn max_kept(&self) -> Option<usize> {
        let trial = self.trial.as_ref()?;
        let is_kept = |bytes| self.reserved.is_admitted(Need::of(bytes, false, trial.pace));
        // Needs change in about these steps.
        let sizes = (SMALL_BYTES..self.bytes + SMALL_BYTES).step_by(SMALL_BYTES);
        Some(sizes.take_while(|bytes| is_kept(*bytes)).last().unwrap_or(SMALL_BYTES))
    }

    /// Whether a result of this size may wait for its client. Returns the memory that the result does not need.
    pub fn keeps(&mut self, bytes: usize) -> bool {
        self.reserved.set(bytes);
        let Some(trial) = &mut self.trial else { return true };
        trial.need = Need::of(bytes, false, trial.pace).by(trial.kind);
        bytes <= SMALL_BYTES || self.reserved.is_admitted(trial.need)
    }

    /// Returns the memory, and waits for it as a message of the size that was not kept, or else as a large one. Cancel safe.
    pub async fn end_trial(&mut self) {
        if let Some(trial) = &self.trial {
            self.reserved.set(0);
            let pool = self.reserved.pool().clone();
            self.reserved = pool.reserve_for(self.bytes, trial.need).await;
            self.trial = None;
        }
    }
}
