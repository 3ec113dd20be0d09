//! I3, I5, I7 and the probes of I12: each matching message of a feed is delivered, in a gap, or beyond an unknown tail.

use std::rc::Rc;

use super::ends::is_end_due;
use super::guarantee::{AtAnswer, Guarantee};
use super::tail::Tail;
use super::track::Track;
use crate::history::{FastMap, History, Ledger, Message, Patterns, Subscription};
use crate::invariant::Invariant;
use crate::report::Report;
use crate::rules::{Rules, micros};

/// Compares feeds with the deliveries to subscriptions.
pub(super) struct Coverage {
    rules: Rules,
    /// The indices of the matching messages, by feed and set of patterns.
    matching: FastMap<(usize, usize), Rc<[u32]>>,
    /// Time within which a probe must arrive, in microseconds.
    probe_limit: u64,
}

/// Missing messages of one feed, reported once per invariant.
pub(super) struct Missing {
    pub(super) invariant: Invariant,
    /// Index of the publish call of the first one.
    pub(super) at: usize,
    pub(super) description: String,
    seq: u64,
    count: u64,
}

impl Coverage {
    pub(super) fn new(history: &History<'_>, rules: &Rules) -> Self {
        let probe_limit = micros(rules.probe_within).saturating_add(history.clock.tolerance);
        Self {
            rules: rules.clone(),
            matching: FastMap::default(),
            probe_limit,
        }
    }

    /// Returns the indices of the feed's messages that match the set of patterns.
    pub(super) fn matching(
        &mut self,
        history: &History<'_>,
        index: usize,
        set: usize,
        patterns: &mut Patterns<'_>,
    ) -> Rc<[u32]> {
        let find = || {
            let messages = history.ledgers[index].messages.iter().zip(0_u32..);
            let matching = messages
                .filter(|(message, _)| patterns.matches(set, message.topic, history.topics.name(message.topic)));
            matching.map(|(_, index)| index).collect()
        };
        self.matching.entry((index, set)).or_insert_with(find).clone()
    }

    /// Time within which a probe must arrive, in microseconds.
    pub(super) fn probe_limit(&self) -> u64 {
        self.probe_limit
    }

    /// Checks one feed of one subscription.
    pub(super) fn check(
        &mut self,
        history: &History<'_>,
        subscription: &Subscription,
        index: usize,
        track: Option<&Track>,
        patterns: &mut Patterns<'_>,
        report: &mut Report,
    ) -> Vec<Missing> {
        let ledger = &history.ledgers[index];
        let guarantee = Guarantee::of(history, subscription, ledger);
        // A node that stops hands over only the messages of subscriptions that it knows.
        let may_be_unknown = guarantee.was(AtAnswer::Away) && !track.is_some_and(Track::is_known);
        let tail = match Tail::of(history, subscription, ledger) {
            Tail::HandedOver if may_be_unknown => Tail::Dead,
            tail => tail,
        };
        if track.is_none()
            && (tail == Tail::Open || matches!(guarantee, Guarantee::None))
            && !has_probes(history, ledger)
        {
            return Vec::new();
        }
        let matching = self.matching(history, index, subscription.patterns, patterns);
        let feed = Feed {
            history,
            subscription,
            ledger,
            track,
            guarantee,
            tail,
        };
        feed.compare(&matching, self, report)
    }
}

/// Whether anything was published in the feed after `quiet`.
fn has_probes(history: &History<'_>, ledger: &Ledger) -> bool {
    let latest = ledger.messages.last().map(|message| message.latest);
    latest
        .zip(history.quiet)
        .is_some_and(|(latest, quiet)| latest.at > quiet.at)
}

/// Whether the subscribe call had returned when the message's publish began.
pub(super) fn is_accepted_before(history: &History<'_>, subscription: &Subscription, message: &Message) -> bool {
    let accepted = subscription.accepted.as_ref();
    accepted.is_some_and(|accepted| history.clock.surely_before(accepted.moment, message.call))
}

/// One feed of one subscription.
struct Feed<'a, 'e> {
    history: &'a History<'e>,
    subscription: &'a Subscription,
    ledger: &'a Ledger,
    track: Option<&'a Track>,
    guarantee: Guarantee,
    tail: Tail,
}

/// Position of the comparison in the deliveries and gaps.
#[derive(Default)]
struct ScanPosition {
    delivered: usize,
    gap: usize,
    /// The highest last seq of all gaps passed so far.
    gap_until: u64,
}

impl Feed<'_, '_> {
    fn compare(&self, matching: &[u32], coverage: &Coverage, report: &mut Report) -> Vec<Missing> {
        let mut missing: Vec<Missing> = Vec::new();
        let mut gaps: Vec<(u64, u64)> = Vec::new();
        if let Some(track) = self.track {
            gaps.extend(track.gaps.iter().map(|gap| (gap.first, gap.last)));
            gaps.sort_unstable();
        }
        let last = self.track.and_then(Track::last).unwrap_or(0);
        let mut position = ScanPosition::default();
        for index in &matching[self.begin(matching)..] {
            let message = &self.ledger.messages[*index as usize];
            let receipt = self.receipt_of(message.seq, &gaps, &mut position);
            if self.is_probe(message) {
                self.check_probe(message, receipt, coverage, report, &mut missing);
                continue;
            }
            if receipt.is_none() && !self.is_due(message) {
                continue;
            }
            if message.seq > last {
                match self.tail {
                    Tail::Open => break,
                    Tail::Dead if self.is_loss_unreported(&coverage.rules) => {
                        self.add(Invariant::I3, message, &mut missing);
                        continue;
                    }
                    Tail::Dead => {
                        report.beyond_tail += 1;
                        continue;
                    }
                    Tail::Running | Tail::HandedOver => {}
                }
            }
            report.due += 1;
            match receipt {
                Some(Receipt::Delivered) => report.due_delivered += 1,
                Some(Receipt::InGap) => report.due_in_gaps += 1,
                None => match self.violated_invariant(message, last, &position) {
                    Some(invariant) => self.add(invariant, message, &mut missing),
                    None => report.beyond_tail += 1,
                },
            }
        }
        missing
    }

    /// Index of the first matching message that may be due. Those checked with the earlier, resumed subscription are
    /// skipped.
    fn begin(&self, matching: &[u32]) -> usize {
        let above = |seq: u64| matching.partition_point(|index| self.ledger.messages[*index as usize].seq < seq);
        if let Some(checked) = self.track.and_then(|track| track.checked.last) {
            return above(checked.saturating_add(1));
        }
        let received = self.track.and_then(|track| track.first).map_or(matching.len(), above);
        let guaranteed = self.guarantee.first_due(self.ledger, matching, self.history.clock);
        let probes = self.history.quiet.map_or(matching.len(), |quiet| {
            self.ledger.first_after(matching, quiet, self.history.clock)
        });
        received.min(guaranteed).min(probes)
    }

    fn receipt_of(&self, seq: u64, gaps: &[(u64, u64)], position: &mut ScanPosition) -> Option<Receipt> {
        let delivered = self.track.map_or(&[][..], |track| &track.delivered);
        if position.delivered == 0 {
            position.delivered = delivered.partition_point(|known| *known < seq);
        }
        while delivered.get(position.delivered).is_some_and(|known| *known < seq) {
            position.delivered += 1;
        }
        while let Some((_, last)) = gaps.get(position.gap).filter(|(first, _)| *first <= seq) {
            position.gap_until = position.gap_until.max(*last);
            position.gap += 1;
        }
        if delivered.get(position.delivered) == Some(&seq) {
            Some(Receipt::Delivered)
        } else {
            (position.gap_until >= seq).then_some(Receipt::InGap)
        }
    }

    fn is_due(&self, message: &Message) -> bool {
        if self.guarantee.holds_for(message, self.history.clock) {
            return true;
        }
        let first = self.track.and_then(|track| track.first);
        first.is_some_and(|first| first < message.seq)
    }

    /// Whether the subscription has heard nothing of a feed that is over, although its node could know of it: it was linked
    /// with that epoch, or is with a later one that remembers it. Ends of feeds that it knows are checked separately.
    fn is_loss_unreported(&self, rules: &Rules) -> bool {
        let (history, process) = (self.history, self.ledger.process);
        let Some((process, quiet)) = process.map(|process| history.processes.get(process)).zip(history.quiet) else {
            return false;
        };
        self.track.is_none()
            && (history.processes.is_remembered(process, quiet)
                || self.guarantee.was(AtAnswer::Live) && is_end_due(history, rules, self.subscription, process))
    }

    /// Returns the invariant that a missing message violates; `None` if it was lost with a source that died.
    fn violated_invariant(&self, message: &Message, last: u64, position: &ScanPosition) -> Option<Invariant> {
        let track = self.track;
        let first = track.and_then(|track| track.first);
        // The last seq below the message that was delivered or in a gap.
        let delivered = track.and_then(|track| track.delivered.get(position.delivered.checked_sub(1)?));
        let below = delivered.copied().unwrap_or(0).max(position.gap_until);
        let is_after_tail = track.is_some_and(|track| {
            let mut tails = track.tails.iter();
            tails.any(|tail| *tail < message.seq && *tail >= below)
        });
        if is_after_tail {
            let is_lost_with_it = self.ledger.process.is_some_and(|process| {
                let process = self.history.processes.get(process);
                process.ended_before(self.history.quiet)
                    && !process.handed_over_to(self.history.node_epoch_of(self.subscription), self.history.has_views)
            });
            return (!is_lost_with_it).then_some(Invariant::I5);
        }
        if first.is_none_or(|first| message.seq < first) {
            return Some(if self.guarantee.was(AtAnswer::Live) {
                Invariant::I7
            } else {
                Invariant::I3
            });
        }
        Some(if self.tail == Tail::HandedOver && message.seq > last {
            Invariant::I5
        } else {
            Invariant::I3
        })
    }

    fn is_probe(&self, message: &Message) -> bool {
        self.history.quiet.is_some_and(|quiet| message.call.at > quiet.at)
    }

    /// After `quiet`, each message of a running source must reach each subscription that was made before it.
    fn check_probe(
        &self,
        message: &Message,
        receipt: Option<Receipt>,
        coverage: &Coverage,
        report: &mut Report,
        missing: &mut Vec<Missing>,
    ) {
        let was_there = is_accepted_before(self.history, self.subscription, message);
        let is_settled = self.history.quiet.zip(self.subscription.accepted.as_ref());
        let is_settled = is_settled.is_some_and(|(quiet, accepted)| accepted.moment.at < quiet.at);
        let is_owed = was_there && (is_settled || self.guarantee.holds_for(message, self.history.clock));
        let process = self.ledger.process.map(|process| self.history.processes.get(process));
        let died = process.and_then(|process| process.end.as_ref()).map(|end| end.moment);
        let ends = [died, self.subscription.closed];
        let until = ends.iter().flatten().map(|end| end.t).min().unwrap_or(self.history.end);
        let had_time = message.call.t.saturating_add(coverage.probe_limit) <= until;
        if !coverage.rules.liveness || !is_owed || !had_time {
            return;
        }
        report.probes_due += 1;
        if receipt == Some(Receipt::Delivered) {
            report.probes_delivered += 1;
        } else {
            self.add(Invariant::I12, message, missing);
        }
    }

    fn add(&self, invariant: Invariant, message: &Message, missing: &mut Vec<Missing>) {
        let known = missing.iter_mut().find(|known| known.invariant == invariant);
        if let Some(known) = known {
            known.count += 1;
            let others = known.count - 1;
            known.description = format!(
                "{} (and {others} more, up to seq {})",
                self.describe(known),
                message.seq
            );
            return;
        }
        let mut first = Missing {
            invariant,
            at: message.call.at,
            description: String::new(),
            seq: message.seq,
            count: 1,
        };
        first.description = self.describe(&first);
        missing.push(first);
    }

    fn describe(&self, missing: &Missing) -> String {
        let seq = missing.seq;
        let expected = match missing.invariant {
            Invariant::I12 => "is a probe after quiet and was not delivered",
            Invariant::I7 => "was published after the subscribe call returned, but was neither delivered nor in a gap",
            Invariant::I5 if self.tail == Tail::HandedOver => {
                "was acknowledged by a node that stopped cleanly, but was neither delivered nor in a gap"
            }
            Invariant::I5 => "is beyond an unknown tail, but its node is running",
            _ => "was neither delivered nor in a gap, and is not beyond an unknown tail",
        };
        format!("seq {seq} {expected}")
    }
}

/// How a message was accounted for.
#[derive(Clone, Copy, PartialEq)]
enum Receipt {
    Delivered,
    InGap,
}
