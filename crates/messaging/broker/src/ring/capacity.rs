//! Free capacity of a ring, for publishers that wait for it.

use std::time::Duration;

use super::Ring;

/// Publishers that wait for capacity leave one part in four of each buffer to those that do not wait.
const RESERVE_DIVISOR: usize = 4;
/// A cursor that has not moved for this long no longer holds publishers back, and will get a gap.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// The part of a buffer's capacity that waiting publishers may fill.
pub(crate) fn usable_capacity(bound: usize) -> usize {
    bound - bound / RESERVE_DIVISOR
}

impl Ring {
    /// Returns how many more items may be added before a cursor that reads falls behind, less the reserved part.
    /// `None` if there is no such cursor, if all have read everything, or if the rearmost has not moved for
    /// [`STUCK_AFTER`].
    pub(crate) fn free_capacity(&mut self, now: Duration) -> Option<usize> {
        let (rearmost, unread) = (self.rearmost.position, self.unread());
        if unread == 0 {
            self.held.if_present()?.rearmost_since = None;
            return None;
        }
        match self.held.rearmost_since {
            Some((position, since)) if position == rearmost => {
                if now.saturating_sub(since) >= STUCK_AFTER {
                    return None;
                }
            }
            _ => self.held.rearmost_since = Some((rearmost, now)),
        }
        let by_count = usable_capacity(self.max_messages).saturating_sub(unread);
        // The ring may also hold earlier items for lagging cursors, so estimate the unread bytes by the average size.
        let each = (self.held.bytes / self.held.items.len().max(1)).max(1);
        let by_bytes = (usable_capacity(self.max_bytes) / each).saturating_sub(unread);
        Some(by_count.min(by_bytes))
    }

    /// Whether this many items and bytes can be added without a loss for a cursor that reads.
    pub(crate) fn has_room_for(&self, (items, bytes): (usize, usize)) -> bool {
        self.unread() == 0 || (self.unread() + items <= self.max_messages && self.held.bytes + bytes <= self.max_bytes)
    }

    /// Number of items that the rearmost cursor that reads has not read; 0 without such a cursor.
    fn unread(&self) -> usize {
        match self.rearmost.cursors {
            0 => 0,
            _ => usize::try_from(self.end() - self.rearmost.position).unwrap_or(usize::MAX),
        }
    }

    /// Whether a cursor that reads has unread items, and the ring is filled to more than a quarter.
    pub(crate) fn is_filling(&self) -> bool {
        self.unread() > 0
            && (self.held.items.len() > self.max_messages / RESERVE_DIVISOR
                || self.held.bytes > self.max_bytes / RESERVE_DIVISOR)
    }

    /// Position of the rearmost cursor that reads, if it has left half of the buffer or more unread.
    pub(crate) fn crowded_at(&self) -> Option<u64> {
        let unread = self.unread();
        let is_crowded = unread >= self.max_messages.div_ceil(2)
            || (self.held.bytes >= self.max_bytes / 2 && self.held.lagging == 0);
        (unread > 0 && is_crowded).then_some(self.rearmost.position)
    }
}
