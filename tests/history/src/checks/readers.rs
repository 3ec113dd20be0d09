//! I19 and I20: a subscriber that looks back or resumes is told what it lacks, and of no loss that it has not had.

use std::sync::Arc;

use super::track::Track;
use crate::history::{History, Ledger, Message, Moment, Subscription};
use crate::kind::Kind;

/// The cursor of a connected subscriber lags behind a feed by up to this many microseconds: a heartbeat, and the time
/// after which a node reports messages that do not match.
const CURSOR_LAG: u64 = 22_000_000;
/// Microseconds after its start, or after a fault, within which the other nodes know of a node.
const KNOWN_WITHIN: u64 = 20_000_000;

/// One feed, as a subscription and those that it resumes have read it.
pub(super) struct ReadFeed<'a, 'e> {
    pub(super) history: &'a History<'e>,
    pub(super) subscription: &'a Subscription,
    pub(super) ledger: &'a Ledger,
    pub(super) matching: &'a [u32],
    pub(super) track: Option<&'a Track>,
}

impl<'a> ReadFeed<'a, '_> {
    /// I19: each matching message from before the call is delivered or reported, unless the last end of the replay names its
    /// node. Returns the index of the publish call of the first other one, and a description.
    pub(super) fn check_told(&self) -> Result<(), (usize, String)> {
        let (history, subscription) = (self.history, self.subscription);
        let Some((since, incomplete)) = self.wanted_since().zip(self.last_incomplete()) else {
            return Ok(());
        };
        let is_named = incomplete
            .iter()
            .any(|node| **node == *history.nodes.name(self.ledger.node));
        let has_settled = history.quiet.is_some_and(|quiet| subscription.is_open_at(quiet));
        let is_running = history
            .processes
            .running()
            .any(|process| process.node == self.ledger.node);
        let is_excused = match has_settled {
            true => is_named && !is_running,
            false => is_named || self.may_be_unknown(),
        };
        // A hole before the last delivery violates I3, which knows nothing of the time before the first subscription.
        let began_live = self.chain().all(|each| each.looks_back_to.is_none());
        let checked = self.track.filter(|_| began_live).and_then(Track::last).unwrap_or(0);
        let is_due = |message: &&Message| {
            message.seq > checked
                && message.call.t > since + history.clock.tolerance
                && history.clock.surely_before(message.call, subscription.called)
        };
        match self
            .matching()
            .filter(is_due)
            .find(|message| !self.is_told(message.seq))
        {
            Some(message) if !is_excused => Err((
                message.call.at,
                format!(
                    "seq {} is neither delivered nor reported at the end of the replay",
                    message.seq
                ),
            )),
            _ => Ok(()),
        }
    }

    /// I20: no gap begins at a time at which the subscriber was connected, and has missed nothing. Returns the index of the
    /// first such gap, and a description.
    pub(super) fn check_no_false_gap(&self) -> Result<(), (usize, String)> {
        let gaps = self.track.iter().flat_map(|track| &track.gaps[track.checked.gaps..]);
        for gap in gaps {
            let Some(first) = self.ledger.find(gap.first) else {
                continue;
            };
            let missed = self
                .matching()
                .find(|message| (gap.first..=gap.last).contains(&message.seq));
            let has_followed = |earlier: &Subscription| {
                let Some((accepted, closed)) = earlier.accepted.as_ref().zip(earlier.closed) else {
                    return false;
                };
                let until = first.call.t + CURSOR_LAG;
                let has_ended = (self.ledger.process).is_none_or(|of| self.history.processes.get(of).ended_by(until));
                accepted.moment.t < first.call.t
                    && until < closed.t
                    && !has_ended
                    && missed.is_none_or(|missed| missed.call.t > until)
                    && !self.had_fault(earlier.node, first.call, until)
            };
            if self.chain().skip(1).any(has_followed) {
                let description = format!(
                    "a gap begins at seq {}, when the subscriber was connected and nothing matched",
                    gap.first
                );
                return Err((gap.at, description));
            }
        }
        Ok(())
    }

    /// The subscription, and then those that it resumes.
    fn chain(&self) -> impl Iterator<Item = &'a Subscription> {
        let earlier = |later: &&Subscription| Some(&self.history.subscriptions[later.of?]);
        std::iter::successors(Some(self.subscription), earlier)
    }

    fn matching(&self) -> impl Iterator<Item = &'a Message> {
        self.matching.iter().map(|index| &self.ledger.messages[*index as usize])
    }

    /// The time from which the subscriber wants messages, in microseconds.
    fn wanted_since(&self) -> Option<u64> {
        let first = self.chain().last()?;
        first
            .looks_back_to
            .or(first.accepted.as_ref().map(|accepted| accepted.moment.t))
    }

    /// The nodes that the last end of the replay names; `None` if the replay has not ended.
    fn last_incomplete(&self) -> Option<&'a [Arc<str>]> {
        let last = self.subscription.items.iter().rfind(|item| item.ledger.is_none())?;
        match &self.history.events[last.at].kind {
            Kind::Live { incomplete, .. } => Some(incomplete),
            _ => None,
        }
    }

    /// Whether the subscriber's node may not have heard of the epoch yet: it is new, or has begun behind a cut.
    fn may_be_unknown(&self) -> bool {
        self.ledger.process.is_none_or(|process| {
            let start = self.history.processes.get(process).start;
            let known_by = start.t + KNOWN_WITHIN;
            self.subscription.called.t < known_by || self.had_fault(self.subscription.node, start, known_by)
        })
    }

    /// Whether the origin or a node had a fault from shortly before a moment until a time.
    fn had_fault(&self, node: usize, from: Moment, until: u64) -> bool {
        let from = from.t.saturating_sub(KNOWN_WITHIN);
        self.history
            .faults
            .affected([node, node, self.ledger.node], from, until)
    }

    fn is_told(&self, seq: u64) -> bool {
        self.track.is_some_and(|track| {
            track.delivered.binary_search(&seq).is_ok()
                || track.gaps.iter().any(|gap| (gap.first..=gap.last).contains(&seq))
                || track.tails.iter().any(|tail| *tail < seq)
        })
    }
}
