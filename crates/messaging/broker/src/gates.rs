//! Gates: the seq from which a source sends everything that matches a pattern.
//!
//! Earlier messages of the source are not delivered to the pattern's groups, because they would arrive incompletely.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::pattern_group::PatternGroup;

/// Gate value that lets nothing through: no message has this seq.
pub(crate) const CLOSED: u64 = u64::MAX;

/// Index of another source in the broker's tables. Valid until the source is detached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SourceSlot(pub(crate) usize);

/// The kinds of sources that are asked for different patterns. Each kind has an interest of its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Scope {
    /// Sources whose messages are for this node alone.
    #[default]
    Mesh,
    /// Sources in this node's zone. They are also asked for the messages that this node passes on to other zones, and
    /// those patterns must never be announced back to the other zones.
    Zone,
}

/// The gates of one pattern, one per source.
#[derive(Debug)]
pub(crate) struct Gates {
    /// Version of the interest that added the pattern.
    pub(crate) added: u64,
    /// Groups that subscribe to the pattern.
    pub(crate) groups: SmallVec<[Arc<PatternGroup>; 1]>,
    /// Number of taps that have the pattern.
    pub(crate) taps: usize,
    by_slot: Vec<Gate>,
}

/// The gate of one source. Closed until the source was asked to send the pattern's messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Gate {
    pub(crate) live_from: u64,
    pub(crate) confirmed: bool,
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            live_from: CLOSED,
            confirmed: false,
        }
    }
}

impl Gates {
    /// Creates the gates of a pattern that version `added` of the interest added. All are closed.
    pub(crate) fn new(added: u64, slots: usize) -> Self {
        Self {
            added,
            groups: SmallVec::new(),
            taps: 0,
            by_slot: Vec::with_capacity(slots),
        }
    }

    /// Returns the gate of a source; closed if it has no entry.
    pub(crate) fn get(&self, slot: SourceSlot) -> Gate {
        self.by_slot.get(slot.0).copied().unwrap_or_default()
    }

    pub(crate) fn get_mut(&mut self, slot: SourceSlot) -> &mut Gate {
        if self.by_slot.len() <= slot.0 {
            self.by_slot.resize(slot.0 + 1, Gate::default());
        }
        &mut self.by_slot[slot.0]
    }
}
