//! I1, I2 and I8: goes through the deliveries to each subscription, event by event. Whole feeds are checked afterwards.

mod content;

use super::coverage::Coverage;
use super::ends::{check_end_is_reported, check_last_seq};
use super::gaps::{check_gap, check_gaps};
use super::queues::QueueGroups;
use super::readers::ReadFeed;
use super::stored::{check_stored, replay_of};
use super::track::{ReportedEnd, ReportedGap, Track};
use crate::history::{FastMap, History, Item, Patterns, Subscription};
use crate::invariant::Invariant;
use crate::kind::Kind;
use crate::report::Report;
use crate::rules::Rules;
use crate::violation::Findings;

/// Checks everything that all subscriptions received.
pub(crate) fn check_deliveries(history: &mut History<'_>, rules: &Rules, report: &mut Report, findings: &mut Findings) {
    let patterns = std::mem::take(&mut history.patterns);
    let mut is_resumed = vec![false; history.subscriptions.len()];
    for earlier in history.subscriptions.iter().filter_map(|one| one.of) {
        is_resumed[earlier] = true;
    }
    let mut checker = DeliveryChecker {
        no_gaps: rules.calm && history.faults.is_empty(),
        by_instance: feeds_by_instance(history),
        slots: vec![None; history.ledgers.len()],
        newest: vec![0; history.nodes.len()],
        coverage: Coverage::new(history, rules),
        kept: FastMap::default(),
        queues: QueueGroups::default(),
        history,
        rules,
        patterns,
        report,
        findings,
    };
    for (index, subscription) in checker.history.subscriptions.iter().enumerate() {
        let tracks = checker.check_subscription(subscription);
        if is_resumed[index] {
            checker.kept.insert(index, tracks);
        }
    }
    let matching = (&mut checker.coverage, &mut checker.patterns);
    checker
        .queues
        .check_probes(checker.history, rules, matching, checker.findings);
    let matching = (&mut checker.coverage, &mut checker.patterns);
    checker
        .queues
        .check_losses(checker.history, matching, checker.report, checker.findings);
}

fn feeds_by_instance(history: &History<'_>) -> FastMap<u8, Vec<usize>> {
    let mut feeds: FastMap<u8, Vec<usize>> = FastMap::default();
    for (index, ledger) in history.ledgers.iter().enumerate() {
        feeds.entry(ledger.instance as u8).or_default().push(index);
    }
    feeds
}

struct DeliveryChecker<'w, 'e> {
    history: &'w History<'e>,
    rules: &'w Rules,
    patterns: Patterns<'e>,
    report: &'w mut Report,
    findings: &'w mut Findings,
    /// Whether every gap is a violation, since the run had no faults.
    no_gaps: bool,
    by_instance: FastMap<u8, Vec<usize>>,
    /// The index of the track of each feed for the current subscription.
    slots: Vec<Option<usize>>,
    /// The newest epoch of each node from which the current subscription got a message.
    newest: Vec<u64>,
    coverage: Coverage,
    queues: QueueGroups,
    /// The tracks of subscriptions that are resumed later.
    kept: FastMap<usize, Vec<Track>>,
}

impl<'e> DeliveryChecker<'_, 'e> {
    fn check_subscription(&mut self, subscription: &Subscription) -> Vec<Track> {
        let earlier = subscription.of.and_then(|of| self.kept.get(&of));
        let mut tracks: Vec<Track> = earlier.into_iter().flatten().map(Track::resumed).collect();
        self.newest.fill(0);
        for (slot, track) in tracks.iter().enumerate() {
            self.slots[track.ledger] = Some(slot);
            if !track.delivered.is_empty() {
                let ledger = &self.history.ledgers[track.ledger];
                let newest = &mut self.newest[ledger.node];
                *newest = ledger.epoch.max(*newest);
            }
        }
        for item in &subscription.items {
            self.on_item(subscription, *item, &mut tracks);
        }
        self.check_tracks(subscription, &tracks);
        for track in &tracks {
            self.slots[track.ledger] = None;
        }
        tracks
    }

    fn on_item(&mut self, subscription: &Subscription, item: Item, tracks: &mut Vec<Track>) {
        let events = self.history.events;
        let kind = &events[item.at].kind;
        let Some(ledger) = item.ledger else {
            if let Kind::Live { replayed, .. } = kind {
                self.report.replayed += replayed;
            }
            return;
        };
        let slot = *self.slots[ledger].get_or_insert_with(|| {
            tracks.push(Track::new(ledger));
            tracks.len() - 1
        });
        let track = &mut tracks[slot];
        match kind {
            Kind::Deliver { seq, topic, hash, .. } => {
                self.report.delivered += 1;
                self.check_content(subscription, item.at, ledger, *seq, topic, *hash);
                self.check_order(subscription, item.at, *seq, track);
                if subscription.is_in_queue
                    && let Some(description) = self.queues.record_delivery(subscription, ledger, *seq, item.at)
                {
                    self.add(Invariant::I2, item.at, subscription, ledger, &description);
                }
            }
            Kind::Gap {
                first,
                last,
                count,
                exact,
                cause,
                ..
            } => {
                match self.report.gaps.get_mut(cause) {
                    Some(reported) => *reported += 1,
                    None => _ = self.report.gaps.insert(cause.clone(), 1),
                }
                self.report.reported_missing += count;
                let reported = ReportedGap {
                    first: *first,
                    last: *last,
                    count: *count,
                    exact: *exact,
                    at: item.at,
                };
                // What a node publishes before it knows of any member is lost to a queue group, also without a fault.
                if self.no_gaps && !(subscription.is_in_queue && &**cause == "unreachable") {
                    let description = format!("seqs {first} to {last} are in a gap ({cause}) in a run without faults");
                    self.add(Invariant::I3, item.at, subscription, ledger, &description);
                }
                if let Err(description) = check_gap(reported) {
                    self.add(Invariant::I4, item.at, subscription, ledger, &description);
                }
                if first <= last {
                    track.on_received(*first);
                    track.gaps.push(reported);
                }
            }
            Kind::EpochEnded {
                last_seq, tail_unknown, ..
            } => {
                let ended = ReportedEnd {
                    last_seq: *last_seq,
                    tail_unknown: *tail_unknown,
                    at: item.at,
                };
                self.on_ended(subscription, ended, track);
            }
            _ => {}
        }
    }

    /// I2 and I8. The message counts as delivered even if it violates one of them: it is not missing.
    fn check_order(&mut self, subscription: &Subscription, at: usize, seq: u64, track: &mut Track) {
        let ledger = &self.history.ledgers[track.ledger];
        let newest = &mut self.newest[ledger.node];
        if *newest > ledger.epoch {
            let description = format!("seq {seq} was delivered after a message of the later epoch {newest}");
            self.add(Invariant::I8, at, subscription, track.ledger, &description);
        } else {
            *newest = ledger.epoch;
            if let Some(description) = check_after_end(seq, track) {
                self.add(Invariant::I8, at, subscription, track.ledger, &description);
            }
        }
        match track.delivered.last() {
            Some(last) if *last >= seq => {
                let (description, position) = match track.delivered.binary_search(&seq) {
                    Ok(_) => (format!("seq {seq} was delivered twice"), None),
                    Err(position) => (format!("seq {seq} was delivered after seq {last}"), Some(position)),
                };
                if let Some(position) = position {
                    track.delivered.insert(position, seq);
                }
                self.add(Invariant::I2, at, subscription, track.ledger, &description);
            }
            _ => track.delivered.push(seq),
        }
        track.on_received(seq);
    }

    fn on_ended(&mut self, subscription: &Subscription, ended: ReportedEnd, track: &mut Track) {
        let ledger = &self.history.ledgers[track.ledger];
        if let Some(earlier) = track.ended.filter(|earlier| !earlier.tail_unknown) {
            let description = format!(
                "the feed's end was reported again, at seq {}, after a clean end at seq {}",
                ended.last_seq, earlier.last_seq
            );
            self.add(Invariant::I8, ended.at, subscription, track.ledger, &description);
            return;
        }
        if ended.tail_unknown {
            self.report.unknown_ends += 1;
            track.tails.push(ended.last_seq);
        } else {
            self.report.clean_ends += 1;
        }
        if let Err(description) = check_last_seq(self.rules, ledger, ended, track.delivered.last().copied()) {
            self.add(Invariant::I8, ended.at, subscription, track.ledger, &description);
        }
        track.ended = Some(ended);
    }

    /// Checks that need a whole feed.
    fn check_tracks(&mut self, subscription: &Subscription, tracks: &[Track]) {
        let history = self.history;
        // A member of a queue group gets a share of the messages. The others are not missing, and its gaps only count
        // its share.
        let feeds = self.by_instance.get(&(subscription.instance as u8));
        let feeds = feeds.filter(|_| !subscription.is_in_queue);
        for index in feeds.into_iter().flatten() {
            let track = self.slots[*index].map(|slot| &tracks[slot]);
            if let Some(replay) = replay_of(history, subscription) {
                let matching = self
                    .coverage
                    .matching(history, *index, subscription.patterns, &mut self.patterns);
                let delivered = track.map_or(&[][..], |track| &track.delivered);
                let checked = check_stored(history, *index, &matching, replay, delivered, self.report);
                if let Err((at, description)) = checked {
                    let description = describe(history, subscription, *index, &description);
                    self.findings.add(Invariant::I6, at, history.events[at].t, description);
                }
            }
            if subscription.of.is_some() || subscription.looks_back_to.is_some() {
                let matching = self
                    .coverage
                    .matching(history, *index, subscription.patterns, &mut self.patterns);
                let (ledger, matching) = (&history.ledgers[*index], &*matching);
                let feed = ReadFeed {
                    history,
                    subscription,
                    ledger,
                    matching,
                    track,
                };
                for (invariant, checked) in [
                    (Invariant::I19, feed.check_told()),
                    (Invariant::I20, feed.check_no_false_gap()),
                ] {
                    if let Err((at, description)) = checked {
                        let description = describe(history, subscription, *index, &description);
                        self.findings.add(invariant, at, history.events[at].t, description);
                    }
                }
            }
            let missing = self
                .coverage
                .check(history, subscription, *index, track, &mut self.patterns, self.report);
            for missing in missing {
                let t = history.events[missing.at].t;
                let description = describe(history, subscription, *index, &missing.description);
                self.findings.add(missing.invariant, missing.at, t, description);
            }
        }
        for track in tracks {
            let matching = self
                .coverage
                .matching(history, track.ledger, subscription.patterns, &mut self.patterns);
            let gaps = match subscription.is_in_queue {
                true => {
                    self.queues.record_track(subscription, track);
                    Vec::new()
                }
                false => check_gaps(self.rules, &history.ledgers[track.ledger], &matching, track),
            };
            for (at, description) in gaps {
                self.add(Invariant::I4, at, subscription, track.ledger, &description);
            }
            if let Err((at, description)) = check_end_is_reported(history, self.rules, subscription, track) {
                self.add(Invariant::I3, at, subscription, track.ledger, &description);
            }
        }
    }

    fn add(&mut self, invariant: Invariant, at: usize, subscription: &Subscription, ledger: usize, description: &str) {
        let description = describe(self.history, subscription, ledger, description);
        self.findings.add(invariant, at, self.history.events[at].t, description);
    }
}

fn check_after_end(seq: u64, track: &Track) -> Option<String> {
    match track.ended {
        Some(ended) if !ended.tail_unknown => Some(format!(
            "seq {seq} was delivered after the feed's clean end at seq {}",
            ended.last_seq
        )),
        _ => {
            let tail = track.tails.iter().max().filter(|tail| **tail >= seq)?;
            Some(format!(
                "seq {seq} was delivered after an end that was reported at seq {tail}"
            ))
        }
    }
}

fn describe(history: &History<'_>, subscription: &Subscription, ledger: usize, description: &str) -> String {
    format!(
        "{}, feed {}: {description}",
        history.subscription_name(subscription),
        history.feed_name(ledger)
    )
}
