//! Queue groups: each message reaches one member or is counted in a gap, and reaches exactly one when the mesh is at rest.

use std::time::Duration;

use super::coverage::{Coverage, is_accepted_before};
use super::track::{ReportedGap, Track};
use crate::history::{FastMap, History, Message, Patterns, Subscription};
use crate::invariant::Invariant;
use crate::report::Report;
use crate::rules::{Rules, micros};
use crate::violation::Findings;

/// Time after an unsubscribe for which other nodes may still choose the member. A link outlasts a cut of several seconds.
const CHOSEN_AFTER_LEAVING: Duration = Duration::from_secs(20);

/// What the members of each queue group have got.
#[derive(Debug, Default)]
pub(super) struct QueueGroups {
    /// By set of patterns, feed and seq: the index of the delivery's event.
    delivered: FastMap<(usize, usize, u64), usize>,
    /// By set of patterns and feed.
    gaps: FastMap<(usize, usize), Vec<ReportedGap>>,
}

impl QueueGroups {
    /// Records the gaps of a member.
    pub(super) fn record_track(&mut self, member: &Subscription, track: &Track) {
        self.gaps
            .entry((member.patterns, track.ledger))
            .or_default()
            .extend(&track.gaps);
    }

    /// I3: each message of a running source reached a member or is counted in a gap, if the group had a member from then on.
    /// A member that leaves may take with it what it had not read.
    pub(super) fn check_losses(
        &self,
        history: &History<'_>,
        (coverage, patterns): (&mut Coverage, &mut Patterns<'_>),
        report: &mut Report,
        findings: &mut Findings,
    ) {
        let Some(quiet) = history.quiet else { return };
        let mut groups: FastMap<(usize, u8), Vec<&Subscription>> = FastMap::default();
        for member in history.subscriptions.iter().filter(|one| one.is_in_queue) {
            groups
                .entry((member.patterns, member.instance as u8))
                .or_default()
                .push(member);
        }
        for ((set, instance), members) in groups {
            let (stay, left): (Vec<_>, Vec<_>) = members.into_iter().partition(|member| member.is_open_at(quiet));
            for (index, ledger) in history.ledgers.iter().enumerate() {
                let process = ledger.process.map(|process| history.processes.get(process));
                if ledger.instance as u8 != instance || process.is_none_or(|process| process.ended_before(Some(quiet)))
                {
                    continue;
                }
                let matching = coverage.matching(history, index, set, patterns);
                let messages = matching.iter().map(|position| &ledger.messages[*position as usize]);
                let due = messages.filter(|message| {
                    message.call.at < quiet.at
                        && stay.iter().any(|member| is_accepted_before(history, member, message))
                        && !left.iter().any(|member| may_have_taken(history, member, message))
                });
                let due = due.inspect(|_| report.queue_due += 1);
                let lost: Vec<&Message> = due
                    .filter(|message| !self.delivered.contains_key(&(set, index, message.seq)))
                    .collect();
                let gaps = self.gaps.get(&(set, index)).map_or(&[][..], Vec::as_slice);
                if let Some((message, how)) = find_unreported(&lost, gaps) {
                    let (feed, seq, member) = (
                        history.feed_name(index),
                        message.seq,
                        history.subscription_name(stay[0]),
                    );
                    let description =
                        format!("feed {feed}: seq {seq} reached no member of the queue group of {member}, {how}");
                    findings.add(Invariant::I3, message.call.at, message.call.t, description);
                }
            }
        }
    }

    /// Records a delivery to a member. Returns a description of the violation if another delivery was recorded before.
    pub(super) fn record_delivery(
        &mut self,
        subscription: &Subscription,
        ledger: usize,
        seq: u64,
        at: usize,
    ) -> Option<String> {
        let earlier = self.delivered.insert((subscription.patterns, ledger, seq), at)?;
        Some(format!(
            "seq {seq} was delivered twice in a queue group, first at event {earlier}"
        ))
    }

    /// I12: each message that a running source published after `quiet` reached a member, if there was one.
    pub(super) fn check_probes(
        &self,
        history: &History<'_>,
        rules: &Rules,
        (coverage, patterns): (&mut Coverage, &mut Patterns<'_>),
        findings: &mut Findings,
    ) {
        let Some(quiet) = history.quiet.filter(|_| rules.liveness) else {
            return;
        };
        let members = history.subscriptions.iter().filter(|one| one.is_in_queue);
        let settled = members.filter(|one| {
            let was_accepted = one
                .accepted
                .as_ref()
                .is_some_and(|accepted| accepted.moment.at < quiet.at);
            was_accepted && one.closed.is_none()
        });
        let mut checked = FastMap::default();
        for member in settled {
            if checked.insert((member.patterns, member.instance as u8), ()).is_some() {
                continue;
            }
            for (index, ledger) in history.ledgers.iter().enumerate() {
                let process = ledger.process.map(|process| history.processes.get(process));
                if ledger.instance != member.instance || process.is_none_or(|process| process.end.is_some()) {
                    continue;
                }
                for position in coverage.matching(history, index, member.patterns, patterns).iter() {
                    let message = &ledger.messages[*position as usize];
                    let had_time = message.call.t.saturating_add(coverage.probe_limit()) <= history.end;
                    let is_due = message.call.at > quiet.at && had_time && is_accepted_before(history, member, message);
                    if is_due && !self.delivered.contains_key(&(member.patterns, index, message.seq)) {
                        let description = format!(
                            "feed {}: seq {} is a probe after quiet, but reached no member of a queue group",
                            history.feed_name(index),
                            message.seq
                        );
                        findings.add(Invariant::I12, message.call.at, message.call.t, description);
                    }
                }
            }
        }
    }
}

/// The first of the `lost` messages that the gaps do not account for, and how.
fn find_unreported<'m>(lost: &[&'m Message], gaps: &[ReportedGap]) -> Option<(&'m Message, String)> {
    let is_in_gap = |message: &Message| gaps.iter().any(|gap| (gap.first..=gap.last).contains(&message.seq));
    if let Some(message) = lost.iter().find(|message| !is_in_gap(message)) {
        return Some((message, "and is in no gap".to_owned()));
    }
    let counted = gaps.iter().map(|gap| gap.count).fold(0, u64::saturating_add);
    let uncounted = lost.get(usize::try_from(counted).ok()?)?;
    Some((
        uncounted,
        format!("whose gaps count {counted} of {} lost messages", lost.len()),
    ))
}

/// Whether a member that has left may have been chosen for a message, or for the report of its loss.
fn may_have_taken(history: &History<'_>, member: &Subscription, message: &Message) -> bool {
    let Some(closed) = member.closed else { return false };
    let end = member
        .process
        .and_then(|process| history.processes.get(process).end.as_ref());
    // What is sent to a node that has ended is not acknowledged, so its origin reports it.
    let is_with_node = end.is_some_and(|end| end.moment.at == closed.at);
    let later = if is_with_node { 0 } else { micros(CHOSEN_AFTER_LEAVING) };
    message.call.t <= closed.t + later + history.clock.tolerance
}
