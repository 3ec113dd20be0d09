//! The exchange of interest on a link: the acceptor announces the patterns that it wants, the dialer collects them.

use bellwether_broker::{Broker, Change, InterestEntry, InterestUpdate, MAX_PATTERNS, Scope, SourceSlot};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, Pattern};

use crate::control::{InterestChange, InterestFrame, QueueMembers, WANTS_PER_FRAME, Want};

/// Announces this node's interest to one source. Lives as long as the link.
#[derive(Debug)]
pub struct InterestAnnouncer {
    slot: SourceSlot,
    scope: Scope,
    /// Version that was announced last; `None` before the first frame.
    announced_version: Option<u64>,
    /// Number of the last resize of a queue group that was announced.
    announced_resize: u64,
}

impl InterestAnnouncer {
    /// Starts without anything announced. `slot` is the source's slot in the broker.
    pub fn new(slot: SourceSlot) -> Self {
        Self::in_scope(Scope::Mesh, slot)
    }

    /// Like [`new`](Self::new), for a source of any scope.
    pub fn in_scope(scope: Scope, slot: SourceSlot) -> Self {
        Self {
            slot,
            scope,
            announced_version: None,
            announced_resize: 0,
        }
    }

    /// Returns the frames that announce all changes since the last call; at first, the whole interest.
    pub fn frames(&mut self, broker: &Broker) -> Vec<InterestFrame> {
        let (version, update) = {
            let interest = broker.interest_in(self.scope);
            let update = match self.announced_version {
                Some(version) => interest.since(version),
                None => InterestUpdate::Whole(interest.entries().collect()),
            };
            (interest.version(), update)
        };
        self.announced_version = Some(version + u64::from(is_planted(Planted::InterestChangeLost) && version % 5 == 4));
        let add = |entry| self.change(broker, entry, true);
        let change = |change: Change| self.change(broker, change.entry, change.added);
        let (whole, changes): (bool, Vec<InterestChange>) = match update {
            InterestUpdate::Whole(entries) => (true, entries.into_iter().map(add).collect()),
            InterestUpdate::Changes(changes) => (false, changes.into_iter().map(change).collect()),
        };
        let frame = |changes: &[InterestChange], more| InterestFrame {
            version,
            whole,
            more,
            changes: changes.to_vec(),
        };
        if whole && changes.is_empty() {
            return vec![frame(&[], false)];
        }
        let parts = changes.chunks(WANTS_PER_FRAME);
        let last = parts.len().saturating_sub(1);
        parts.enumerate().map(|(at, part)| frame(part, at < last)).collect()
    }

    /// Returns the sizes of queue groups that have changed since the last call. Send them after the [frames](Self::frames).
    pub fn queue_members(&mut self, broker: &Broker) -> Vec<QueueMembers> {
        let (interest, mut changed) = (broker.interest_in(self.scope), Vec::new());
        for (resize, size) in interest.resized_after(self.announced_resize) {
            // The source would ignore the size of a queue group that it does not know yet.
            if Some(size.entry.added) > self.announced_version {
                break;
            }
            self.announced_resize = resize;
            changed.push(QueueMembers {
                instance: size.entry.instance as u8,
                pattern: size.entry.pattern.to_string(),
                members: size.members,
            });
        }
        changed
    }

    fn change(&self, broker: &Broker, entry: InterestEntry, is_added: bool) -> InterestChange {
        let (instance, pattern, added) = (entry.instance as u8, entry.pattern.to_string(), entry.added);
        match is_added {
            true => InterestChange::Add(Want {
                instance,
                pattern,
                added,
                live_from: broker.live_from(self.slot, entry.instance, &entry.pattern).unwrap_or(0),
            }),
            false => InterestChange::Remove {
                instance,
                pattern,
                added,
            },
        }
    }
}

/// Collects the interest that a peer announces. Lives as long as the link.
#[derive(Debug, Default)]
pub struct InterestCollector {
    /// Parts received of a whole interest that is not complete yet.
    parts: Vec<Want>,
}

/// A change of a peer's interest in an instance.
#[derive(Debug, PartialEq, Eq)]
pub enum PeerInterestChange {
    /// Patterns that replace all earlier ones: each with the version that added it, and the seq from which it was live
    /// (0 = from now on).
    Replace(Vec<(Pattern, u64, u64)>),
    /// A pattern was added: by this version, live from this seq (0 = from now on).
    Add(Pattern, u64, u64),
    /// A pattern was removed that this version had added.
    Remove(Pattern, u64),
}

impl InterestCollector {
    /// Processes a frame. Returns the changes that it completes: none for a part that others follow.
    pub fn on_frame(&mut self, frame: InterestFrame) -> Result<Vec<(Instance, PeerInterestChange)>, InterestError> {
        if !frame.whole {
            return frame.changes.into_iter().map(parse_change).collect();
        }
        for change in frame.changes {
            let InterestChange::Add(want) = change else {
                return Err(InterestError::Malformed);
            };
            self.parts.push(want);
        }
        if self.parts.len() > MAX_PATTERNS {
            return Err(InterestError::TooMany);
        }
        if frame.more {
            return Ok(Vec::new());
        }
        let mut whole = Instance::ALL.map(|instance| (instance, Vec::new()));
        for want in std::mem::take(&mut self.parts) {
            let pattern = Pattern::new(&want.pattern).map_err(|_| InterestError::Malformed)?;
            let (_, wants) = whole
                .get_mut(usize::from(want.instance))
                .ok_or(InterestError::Malformed)?;
            wants.push((pattern, want.added, want.live_from));
        }
        let replace = |(instance, wants)| (instance, PeerInterestChange::Replace(wants));
        Ok(whole.map(replace).into())
    }
}

fn parse_change(change: InterestChange) -> Result<(Instance, PeerInterestChange), InterestError> {
    let parse = |instance: u8, pattern: &str| {
        let instance = Instance::from_index(instance);
        instance.zip(Pattern::new(pattern).ok()).ok_or(InterestError::Malformed)
    };
    Ok(match change {
        InterestChange::Add(want) => {
            let (instance, pattern) = parse(want.instance, &want.pattern)?;
            (instance, PeerInterestChange::Add(pattern, want.added, want.live_from))
        }
        InterestChange::Remove {
            instance,
            pattern,
            added,
        } => {
            let (instance, pattern) = parse(instance, &pattern)?;
            (instance, PeerInterestChange::Remove(pattern, added))
        }
    })
}

/// Why a peer's interest cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InterestError {
    /// The frame contains an invalid instance or pattern, or a removal where only additions may be.
    #[error("the peer's interest is malformed")]
    Malformed,
    /// The frame has more patterns than a node may have.
    #[error("the peer wants more patterns than a node may have")]
    TooMany,
}
