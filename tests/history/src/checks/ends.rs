//! Ends of feeds: each is reported, and at the right seq.

use super::track::{ReportedEnd, Track};
use crate::history::{EndKind, History, Ledger, Process, Subscription};
use crate::rules::{Rules, micros};

/// I8: checks the last seq that an end reports against the published messages and the last seq `delivered`.
pub(super) fn check_last_seq(
    rules: &Rules,
    ledger: &Ledger,
    ended: ReportedEnd,
    delivered: Option<u64>,
) -> Result<(), String> {
    let last_seq = ended.last_seq;
    if let Some(delivered) = delivered.filter(|delivered| *delivered > last_seq) {
        return Err(format!(
            "the feed's end was reported at seq {last_seq}, but seq {delivered} had been delivered"
        ));
    }
    if !ended.tail_unknown && ledger.is_whole() && last_seq < ledger.acked_head() {
        let acked = ledger.acked_head();
        return Err(format!(
            "a clean end of the feed was reported at seq {last_seq}, but seq {acked} was acknowledged"
        ));
    }
    let stored = ledger.stored.iter().map(|(_, seq)| *seq).max().unwrap_or(0);
    if !ended.tail_unknown && last_seq < stored {
        return Err(format!(
            "a clean end of the feed was reported at seq {last_seq}, but seq {stored} counted as stored"
        ));
    }
    let highest = ledger.head().saturating_add(ledger.unplaced);
    if rules.complete_feeds && last_seq > highest {
        return Err(format!(
            "the feed's end was reported at seq {last_seq}, but only {highest} messages were published"
        ));
    }
    Ok(())
}

/// I3: a subscription that had received anything of a feed must be notified when the feed's epoch has ended.
pub(super) fn check_end_is_reported(
    history: &History<'_>,
    rules: &Rules,
    subscription: &Subscription,
    track: &Track,
) -> Result<(), (usize, String)> {
    let ledger = &history.ledgers[track.ledger];
    let process = ledger.process.map(|process| history.processes.get(process));
    let (Some(quiet), Some(process)) = (history.quiet, process) else {
        return Ok(());
    };
    let Some(end) = process.end.as_ref().filter(|end| end.moment.at < quiet.at) else {
        return Ok(());
    };
    if !subscription.is_open_at(quiet) || track.ended.is_some() || !track.is_known() {
        return Ok(());
    }
    if !is_end_due(history, rules, subscription, process) {
        return Ok(());
    }
    let how = match end.kind {
        EndKind::Stopped { .. } => "stopped",
        EndKind::Dead => "died",
    };
    let description = format!("the node {how} here, but the feed's end was not reported to the subscription");
    Err((end.moment.at, description))
}

/// Whether the node of a subscription must know at `quiet` that a process has ended.
pub(super) fn is_end_due(history: &History<'_>, rules: &Rules, subscription: &Subscription, process: &Process) -> bool {
    let Some((quiet, end)) = history.quiet.zip(process.end.as_ref()) else {
        return false;
    };
    let ended_for = quiet.t.saturating_sub(end.moment.t);
    process.handed_over_to(history.node_epoch_of(subscription), history.has_views)
        || history.processes.has_successor(process, quiet)
        || rules.gone_after.is_some_and(|gone| ended_for >= micros(gone))
}
