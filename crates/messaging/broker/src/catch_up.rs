//! Catch-ups: what a pattern group may have missed of a node, and the deliveries of that node that wait for it.
//!
//! A link brings the present epoch of a node, from the moment at which that node learns of a pattern. So a group may
//! have missed messages if the node learns of it only after the subscribe was answered, and if the node has had epochs
//! without a link. The group then holds back the node's deliveries while the missed messages are fetched.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Epoch, Instance, NodeId, Place, Source, Timestamp};

use crate::delivery::{Delivery, EpochEnded, Gap, GapCause};
use crate::gates::SourceSlot;
use crate::settings::InstanceSettings;

/// Deliveries are held back for this long, and until the broker's next tick. What is still missing then is reported.
pub const MAX_HOLD_BACK: Duration = Duration::from_secs(4);
/// The unknown end of an epoch is held back for this long, while the restarted node is asked for the true one.
pub const MAX_HOLD_END: Duration = Duration::from_secs(1);
/// A subscription counts as answered after this time, even if its owner has not waited for other nodes.
const ANSWERED_AFTER: Duration = Duration::from_secs(1);
/// Maximum number of nodes for which a group remembers an epoch with an unknown end. When full, the oldest is forgotten:
/// its end was reported, and its stored messages are not fetched.
const MAX_OPEN_ENDS: usize = 16;

/// A moment at this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// Time since the start of the node. It stands still while the host is suspended.
    pub uptime: Duration,
    /// The wall clock.
    pub time: Timestamp,
}

/// The messages of one node that a pattern group may have missed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missed {
    /// The node, in its present epoch.
    pub source: Arc<Source>,
    /// Instance of the group.
    pub instance: Instance,
    /// When the group's first subscription began.
    pub since: Moment,
    /// The epochs before the present one.
    pub earlier: Earlier,
    /// The place of [`Earlier::Rest`] or [`Earlier::Unread`], if its unknown end has not been reported yet. The broker reports it
    /// before anything later, unless it is given an end of that epoch.
    pub held_end: Option<Place>,
    /// The seqs of the present epoch. The link brings all later ones.
    pub seqs: Range<u64>,
}

/// The earlier epochs of a node that a pattern group may have missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Earlier {
    /// None: the present epoch is older than the group.
    None,
    /// Any: this node has known no other epoch.
    Any,
    /// The epochs after this one.
    After(Epoch),
    /// Everything after this place. The group has got all messages up to there, and an unknown end of that epoch.
    Rest(Place),
    /// As [`Rest`](Self::Rest), but the group has got no message of that epoch, and may have begun long after the place.
    Unread(Place),
}

/// The state of a pattern group that catches up.
#[derive(Debug)]
pub(crate) struct CatchUps {
    pub(crate) since: Moment,
    /// Numbers of its first and its latest subscription, among all of the instance.
    pub(crate) first: u64,
    pub(crate) latest: u64,
    pub(crate) is_answered: bool,
    /// By slot: a seq that the source had passed before the group began. 0 for later sources.
    passed: Box<[u64]>,
    open_ends: VecDeque<(NodeId, Earlier, Option<Place>)>,
    pub(crate) running: Vec<Running>,
    /// The first seq that was fetched of the present epoch of a source.
    fetched_from: Vec<(SourceSlot, u64)>,
}

/// The catch-up of one group with one source.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) slot: SourceSlot,
    pub(crate) source: Arc<Source>,
    instance: Instance,
    /// The seqs of the present epoch that are still missing.
    seqs: Range<u64>,
    /// The last place that was delivered of an earlier epoch whose end has not followed yet.
    unended: Option<Place>,
    /// The deliveries of the source, which wait. The catch-up is given up when they fill a subscription's buffer.
    held: Vec<Delivery>,
    held_bytes: usize,
    /// The first tick at which deliveries waited.
    held_since: Option<Duration>,
}

impl CatchUps {
    pub(crate) fn new(since: Moment, number: u64, passed: Box<[u64]>) -> Self {
        Self {
            since,
            first: number,
            latest: number,
            is_answered: false,
            passed,
            open_ends: VecDeque::new(),
            running: Vec::new(),
            fetched_from: Vec::new(),
        }
    }

    /// Whether the subscriber may rely on getting all later messages. A confirmation that comes now is late.
    pub(crate) fn is_promised(&self, now: Duration) -> bool {
        self.is_answered || now >= self.since.uptime + ANSWERED_AFTER
    }

    /// A seq that a source had passed before the group began.
    pub(crate) fn passed(&self, slot: SourceSlot) -> u64 {
        self.passed.get(slot.0).copied().unwrap_or(0)
    }

    /// Forgets a source that is detached. `missed` is what the next epoch of its node has to catch up on.
    pub(crate) fn on_detached(
        &mut self,
        slot: SourceSlot,
        node: &NodeId,
        missed: Option<Earlier>,
        held_end: Option<Place>,
    ) {
        if let Some(passed) = self.passed.get_mut(slot.0) {
            *passed = 0;
        }
        self.fetched_from.retain(|(known, _)| *known != slot);
        if let Some(missed) = missed {
            self.take_open_end(node);
            self.open_ends.truncate(MAX_OPEN_ENDS - 1);
            self.open_ends.push_front((node.clone(), missed, held_end));
        }
    }

    pub(crate) fn take_open_end(&mut self, node: &NodeId) -> Option<(Earlier, Option<Place>)> {
        let index = self.open_ends.iter().position(|(known, ..)| known == node)?;
        self.open_ends
            .remove(index)
            .map(|(_, missed, held_end)| (missed, held_end))
    }

    /// Takes the unknown end that is due in the catch-up with a source, if `is_due` selects its place.
    pub(crate) fn take_unended(&mut self, source: &Source, is_due: impl FnOnce(Place) -> bool) -> Option<Delivery> {
        let running = self.running.iter_mut().find(|running| *running.source == *source)?;
        let place = running.unended.take_if(|place| is_due(*place))?;
        Some(unknown_end(&source.node, running.instance, place))
    }

    pub(crate) fn of_slot(&mut self, slot: SourceSlot) -> Option<&mut Running> {
        self.running.iter_mut().find(|running| running.slot == slot)
    }

    /// The seq from which the group gets everything of a source whose link brings it from `gate` on. `None` while earlier
    /// messages may follow.
    pub(crate) fn live_from(&self, slot: SourceSlot, gate: u64) -> Option<u64> {
        if (self.running.iter()).any(|running| running.slot == slot && !running.seqs.is_empty()) {
            return None;
        }
        let fetched = self.fetched_from.iter().find(|(known, _)| *known == slot);
        Some(fetched.map_or(gate, |(_, first)| gate.min(*first)))
    }

    /// Records a fetched delivery. Returns false if the catch-up with this source is over.
    pub(crate) fn on_fetched(&mut self, source: &Source, delivery: &Delivery) -> bool {
        let Some(running) = self.running.iter_mut().find(|running| *running.source == *source) else {
            return false;
        };
        let Some((of, first, last)) = delivery.extent() else {
            running.unended = None;
            return true;
        };
        if of.epoch < source.epoch {
            running.unended = Some(Place {
                epoch: of.epoch,
                seq: last,
            });
            return true;
        }
        running.seqs.start = last + 1;
        if !self.fetched_from.iter().any(|(known, _)| *known == running.slot) {
            self.fetched_from.push((running.slot, first));
        }
        true
    }
}

impl Running {
    pub(crate) fn new(slot: SourceSlot, missed: &Missed) -> Self {
        Self {
            slot,
            source: missed.source.clone(),
            instance: missed.instance,
            seqs: missed.seqs.clone(),
            unended: missed.held_end,
            held: Vec::new(),
            held_bytes: 0,
            held_since: None,
        }
    }

    pub(crate) fn hold(&mut self, delivery: Delivery) {
        self.held_bytes += delivery.cost();
        self.held.push(delivery);
    }

    /// Number and size in bytes of the deliveries that wait.
    pub(crate) fn held(&self) -> (usize, usize) {
        (self.held.len(), self.held_bytes)
    }

    /// Whether the deliveries that wait fill one of `parts` equal parts of a subscription's buffer.
    pub(crate) fn fills(&self, parts: usize, settings: &InstanceSettings) -> bool {
        self.held.len() >= settings.queue_messages.div_ceil(parts) || self.held_bytes >= settings.queue_bytes / parts
    }

    /// Whether deliveries have waited for too long. To be called at each tick.
    pub(crate) fn is_overdue(&mut self, now: Duration) -> bool {
        !self.held.is_empty() && now >= *self.held_since.get_or_insert(now) + MAX_HOLD_BACK
    }

    /// The deliveries that have waited. If the catch-up is not complete, reports of what is missing come first.
    pub(crate) fn end(self, is_complete: bool) -> impl Iterator<Item = Delivery> {
        let unended = self
            .unended
            .map(|place| unknown_end(&self.source.node, self.instance, place));
        let (first, last) = (self.seqs.start, self.seqs.end.saturating_sub(1));
        let gap = Gap::up_to(self.source, self.instance, first, last, GapCause::Unreachable);
        let gap = (!is_complete && first <= last).then_some(Delivery::Gap(gap));
        unended.into_iter().chain(gap).chain(self.held)
    }
}

/// The report that an epoch of a node is over, and that messages after the place may be lost.
pub fn unknown_end(node: &NodeId, instance: Instance, Place { epoch, seq }: Place) -> Delivery {
    let node = node.clone();
    Delivery::EpochEnded(EpochEnded {
        source: Arc::new(Source { node, epoch }),
        instance,
        last_seq: seq,
        tail_unknown: true,
    })
}
