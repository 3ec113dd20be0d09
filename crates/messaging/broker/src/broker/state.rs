//! The state of an instance that its lock protects: the backlog, and the subscriptions.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Envelope, Instance, Pattern, Sealer, Segment};
use foldhash::fast::RandomState;

use super::budget::Filling;
use super::sources::SlotState;
use super::tap::{MAX_TAPPED_PATTERNS, TapState};
use super::topic_watch::TopicWatches;
use super::{BacklogExtent, LastSeq, PublishError, StorageProblem, SubscribeError, Waiting};
use crate::backlog::Backlog;
use crate::catch_up::{CatchUps, Moment};
use crate::gates::{CLOSED, Gate, Gates, Scope, SourceSlot};
use crate::interest::{Interest, SharedInterest};
use crate::matcher::retain;
use crate::pattern_group::PatternGroup;
use crate::queue_group::{Choices, Dropped, QueueGroup, marker_of};
use crate::routes::Routes;
use crate::settings::InstanceSettings;
use crate::signal::Signal;
use crate::spool::OpenRun;
use crate::timeline::Timeline;

/// Maximum number of queue groups without members whose dropped messages are remembered. When full, the oldest is forgotten.
const MAX_UNTOLD: usize = 256;

type GatesByPattern = HashMap<Pattern, Gates, RandomState>;

#[derive(Debug)]
pub(super) struct State {
    pub(super) instance: Instance,
    /// The time of the last tick.
    pub(super) now: Duration,
    pub(super) interest: Arc<SharedInterest>,
    pub(super) settings: InstanceSettings,
    /// Signs the messages.
    pub(super) sealer: Arc<Sealer>,
    pub(super) backlog: Backlog,
    pub(super) timeline: Timeline,
    /// Memory for copies of messages that this node's buffers receive while the batch is still open.
    pub(super) segment: Segment,
    /// With the standard hasher, which simulations seed: its order decides who is woken first.
    pub(super) groups: HashSet<Arc<PatternGroup>>,
    /// Number of subscriptions ever made. It tells whether a subscription is older than an event.
    pub(super) subscribed: u64,
    /// The groups that wait for messages that they may have missed, by the numbers of their first subscriptions.
    pub(super) catching_up: BTreeMap<u64, Arc<PatternGroup>>,
    /// Their catch-ups that were not [taken](super::Broker::take_waiting) yet.
    pub(super) waiting: Vec<Waiting>,
    /// Queue groups that have members, here or at a peer.
    pub(super) queue_groups: HashMap<Pattern, QueueGroup>,
    /// Subscriptions that have left their queue group. They get only messages for which other sources chose this node
    /// before they learned that the group has left.
    pub(super) leaving: Vec<Arc<PatternGroup>>,
    /// Which peers queue groups have chosen for messages of this node.
    pub(super) choices: Choices,
    /// Whether a queue group had a report for a link to send at the last tick.
    pub(super) has_dropped: bool,
    /// What queue groups without members have dropped. Their next member is told.
    untold: VecDeque<(Pattern, Dropped)>,
    /// Which groups get the messages of a topic.
    pub(super) routes: Routes,
    /// From which seq on each source sends the messages of a pattern, for each scope.
    gates: [GatesByPattern; 2],
    /// The scopes whose interest has the patterns of subscriptions.
    pub(super) scopes: &'static [Scope],
    /// By their ids.
    pub(super) taps: BTreeMap<usize, TapState>,
    /// Whether taps report the end of this node's feed.
    pub(super) has_own_feed_ended: bool,
    /// One for each [watch](super::Broker::watch_feed) of the feed. They wake the writers of the links to peers.
    pub(super) signals: Vec<Arc<Signal>>,
    /// They wake the readers of some topics only, which are the work groups.
    pub(super) watches: TopicWatches,
    /// The newest messages that are for spools.
    pub(super) open_run: OpenRun,
    pub(super) filling: Filling,
    /// Size of the newest message of another source, as counted against a buffer's capacity in bytes.
    pub(super) newest_cost: usize,
    /// For each slot, its source and the last seq received from it.
    pub(super) last_seqs: Vec<Option<LastSeq>>,
    /// As many as `last_seqs`.
    pub(super) slots: Vec<SlotState>,
    /// Why no message can be stored at present.
    pub(super) storage_problem: Option<StorageProblem>,
    /// Whether the node stops, so that nothing can be published any more.
    pub(super) closed: bool,
}

impl State {
    pub(super) fn new(
        instance: Instance,
        interest: Arc<SharedInterest>,
        settings: InstanceSettings,
        sealer: Arc<Sealer>,
    ) -> Self {
        Self {
            instance,
            now: Duration::ZERO,
            interest,
            settings,
            backlog: Backlog::new(sealer.source().clone()),
            sealer,
            segment: Segment::default(),
            timeline: Timeline::default(),
            groups: HashSet::new(),
            subscribed: 0,
            catching_up: BTreeMap::new(),
            waiting: Vec::new(),
            queue_groups: HashMap::new(),
            leaving: Vec::new(),
            choices: Choices::default(),
            has_dropped: false,
            untold: VecDeque::new(),
            routes: Routes::default(),
            gates: Default::default(),
            scopes: &[Scope::Mesh],
            taps: BTreeMap::new(),
            has_own_feed_ended: false,
            signals: Vec::new(),
            watches: TopicWatches::default(),
            open_run: OpenRun::default(),
            filling: Filling::default(),
            newest_cost: 0,
            last_seqs: Vec::new(),
            slots: Vec::new(),
            storage_problem: None,
            closed: false,
        }
    }

    /// Fails if no message can be published at present.
    pub(super) fn check_open(&self) -> Result<(), PublishError> {
        if self.closed {
            return Err(PublishError::Closed);
        }
        match self.storage_problem() {
            Some(problem) => Err(PublishError::Storage(problem)),
            None => Ok(()),
        }
    }

    /// Raises the signals of the readers of the backlog. Returns all signals that are to be notified.
    pub(super) fn raise_signals(&mut self) -> Vec<Arc<Signal>> {
        let mut raised = self.watches.take_raised();
        raised.extend(self.signals.iter().filter(|signal| signal.raise()).cloned());
        raised
    }

    /// Why a message that is published now could not be stored.
    pub(super) fn storage_problem(&self) -> Option<StorageProblem> {
        let awaits_disk = || self.backlog.awaits_disk(&self.settings);
        self.storage_problem
            .or_else(|| awaits_disk().then_some(StorageProblem::Behind))
    }

    /// Appends up to `max` messages of this node's feed to `out`, from `seq` on.
    pub(super) fn read_feed(&mut self, seq: u64, max: usize, out: &mut Vec<Envelope>) -> BacklogExtent {
        out.extend(self.backlog.envelopes_from(seq).take(max));
        self.backlog_extent()
    }

    pub(super) fn backlog_extent(&self) -> BacklogExtent {
        BacklogExtent {
            oldest: self.backlog.oldest(),
            head: self.backlog.head(),
        }
    }

    /// Whether this node has published a message on the topic after the one with the seq `seen`, or may have, because
    /// the backlog has dropped some messages since.
    pub(super) fn has_published_after(&mut self, seen: u64, topic: &str) -> bool {
        let is_on_topic = |envelope: Envelope| envelope.topic() == topic;
        self.backlog.envelopes_from(seen + 1).any(is_on_topic) || self.backlog.oldest() > seen + 1
    }

    /// Returns the groups whose buffers are filling up, and removes the others from `filling`.
    pub(super) fn filling_groups(&mut self) -> impl Iterator<Item = &Arc<PatternGroup>> {
        self.filling.groups.retain(|group| group.lock().update_filling());
        self.filling.groups.iter()
    }

    pub(super) fn set_last_seq(&mut self, slot: SourceSlot, seq: u64) {
        if let Some(last) = self.last_seqs.get_mut(slot.0).and_then(Option::as_mut) {
            last.seq = seq;
        }
    }

    /// The last seq of a source that is accounted for here.
    pub(super) fn passed(&self, slot: SourceSlot) -> u64 {
        let last = self.last_seqs.get(slot.0).and_then(Option::as_ref);
        let known = last.zip(self.slots.get(slot.0));
        known.map_or(0, |(last, known)| last.seq.max(known.passed))
    }

    /// `since`: when the group begins, if it catches up.
    pub(super) fn add_group(
        &mut self,
        group: PatternGroup,
        since: Option<Moment>,
        max_patterns: usize,
    ) -> Result<Arc<PatternGroup>, SubscribeError> {
        let passed = (0..self.slots.len()).map(|slot| self.passed(SourceSlot(slot)));
        group.lock().catch_ups = since.map(|since| Box::new(CatchUps::new(since, self.subscribed, passed.collect())));
        let group = Arc::new(group);
        let patterns = &group.patterns;
        {
            // All stay locked, so that other instances cannot take the capacity meanwhile.
            let mut interests: Vec<_> = self.scopes.iter().map(|scope| self.interest.lock(*scope)).collect();
            if !interests
                .iter()
                .all(|interest| interest.has_capacity_for(self.instance, patterns, max_patterns))
            {
                return Err(SubscribeError::TooManyPatterns);
            }
            for ((interest, gates), scope) in interests.iter_mut().zip(&mut self.gates).zip(self.scopes) {
                for pattern in patterns.iter().filter(|_| group.receives(*scope)) {
                    let gates = hold(interest, gates, (self.instance, pattern), self.slots.len());
                    gates.groups.push(group.clone());
                }
            }
        }
        if let Some(queue_group) = queue_group_of(patterns) {
            self.change_queue_group(queue_group, |queue_group| queue_group.add_worker(group.clone()));
        } else {
            self.routes.add_group(&group);
            self.groups.insert(group.clone());
        }
        // From the last slot on, so that `live_from` is allocated once.
        let slots = (0..self.last_seqs.len()).rev();
        slots.for_each(|slot| self.refresh_group(&group, SourceSlot(slot)));
        Ok(group)
    }

    pub(super) fn remove_group(&mut self, group: &Arc<PatternGroup>) {
        if let Some(queue_group) = queue_group_of(&group.patterns) {
            self.change_queue_group(queue_group, |queue_group| queue_group.remove_worker(group));
        } else {
            self.routes.remove_group(group);
            self.groups.remove(group);
        }
        self.filling.groups.retain(|known| !Arc::ptr_eq(known, group));
        for scope in self.scopes.iter().filter(|scope| group.receives(**scope)) {
            for pattern in &group.patterns {
                self.release(*scope, pattern, |gates| {
                    retain(&mut gates.groups, |known| !Arc::ptr_eq(known, group))
                });
            }
        }
    }

    pub(super) fn is_in_zone(&self) -> bool {
        self.scopes.contains(&Scope::Zone)
    }

    /// Adds the patterns of all subscriptions to the interest of [`Scope::Zone`], from now on.
    pub(super) fn enter_zone(&mut self) {
        if self.is_in_zone() {
            return;
        }
        self.scopes = &[Scope::Mesh, Scope::Zone];
        let groups = self.all_groups().filter(|group| !self.is_leaving(group));
        for group in groups.cloned().collect::<Vec<_>>() {
            for pattern in &group.patterns {
                self.hold(Scope::Zone, pattern).groups.push(group.clone());
            }
        }
    }

    /// Records that one more group or tap needs a pattern. The caller adds it to the gates that are returned.
    pub(super) fn hold(&mut self, scope: Scope, pattern: &Pattern) -> &mut Gates {
        let gates = &mut self.gates[scope as usize];
        hold(
            &mut self.interest.lock(scope),
            gates,
            (self.instance, pattern),
            self.slots.len(),
        )
    }

    /// Records that one group or tap fewer needs a pattern. `remove` takes it out of the gates.
    pub(super) fn release(&mut self, scope: Scope, pattern: &Pattern, remove: impl FnOnce(&mut Gates)) {
        let all = self.gates_mut(scope);
        if let Some(gates) = all.get_mut(pattern) {
            remove(gates);
            if gates.groups.is_empty() && gates.taps == 0 {
                all.remove(pattern);
            }
        }
        self.interest.lock(scope).release(self.instance, pattern);
    }

    pub(super) fn scope_of(&self, slot: SourceSlot) -> Scope {
        self.slots.get(slot.0).map_or(Scope::Mesh, |known| known.scope)
    }

    pub(super) fn gates(&self, scope: Scope) -> &GatesByPattern {
        &self.gates[scope as usize]
    }

    pub(super) fn gates_mut(&mut self, scope: Scope) -> &mut GatesByPattern {
        &mut self.gates[scope as usize]
    }

    /// The gates of the scope of a source.
    pub(super) fn gates_of(&self, slot: SourceSlot) -> &GatesByPattern {
        self.gates(self.scope_of(slot))
    }

    /// Takes a subscription out of its queue group, but keeps it for messages that are on their way.
    pub(super) fn remove_worker(&mut self, group: &Arc<PatternGroup>) {
        if queue_group_of(&group.patterns).is_some() && !self.is_leaving(group) {
            self.remove_group(group);
            self.leaving.push(group.clone());
        }
    }

    /// Removes a subscription that has left its queue group. Returns false if it has not.
    pub(super) fn remove_leaving(&mut self, group: &Arc<PatternGroup>) -> bool {
        let has_left = self.is_leaving(group);
        if has_left {
            self.leaving.retain(|known| !Arc::ptr_eq(known, group));
            self.filling.groups.retain(|known| !Arc::ptr_eq(known, group));
        }
        has_left
    }

    fn is_leaving(&self, group: &Arc<PatternGroup>) -> bool {
        self.leaving.iter().any(|known| Arc::ptr_eq(known, group))
    }

    /// The pattern groups of all subscriptions, including members of queue groups.
    pub(super) fn all_groups(&self) -> impl Iterator<Item = &Arc<PatternGroup>> {
        let workers = self.queue_groups.values().flat_map(QueueGroup::workers);
        self.groups.iter().chain(workers).chain(&self.leaving)
    }

    /// Changes a queue group. It is created if necessary, and removed if it has no members left.
    pub(super) fn change_queue_group(&mut self, pattern: &Pattern, change: impl FnOnce(&mut QueueGroup)) {
        let group = self.queue_groups.entry(pattern.clone()).or_insert_with(|| {
            self.routes.add_queue_group(pattern);
            let mut group = QueueGroup::new(self.backlog.head());
            let untold = self.untold.iter().position(|(known, _)| known == pattern);
            group.dropped = untold
                .and_then(|index| self.untold.remove(index))
                .map(|(_, dropped)| dropped);
            group
        });
        change(group);
        let has_reading_tap = |scope| self.taps.values().any(|tap| tap.has_reading_member(scope, pattern));
        // Without a member here, the pattern is not in the interest, or is about to be removed.
        let has_members = !group.workers().is_empty() || group.taps > 0;
        for scope in self.scopes.iter().filter(|_| has_members) {
            let members = match group.reading_workers(*scope) {
                0 => usize::from(has_reading_tap(*scope)),
                workers => workers,
            };
            self.interest.lock(*scope).resize(self.instance, pattern, members);
        }
        if group.marker.is_none() && self.scopes.contains(&Scope::Zone) {
            group.marker = marker_of(pattern);
        }
        let passes_over_workers = || group.reading_workers(Scope::Zone) == 0 && has_reading_tap(Scope::Zone);
        let is_elsewhere = group.taps > 0 && (group.workers().is_empty() || passes_over_workers());
        if let Some(marker) = group.marker.as_ref().filter(|_| group.is_marked != is_elsewhere) {
            let mut interest = self.interest.lock(Scope::Zone);
            if group.is_marked {
                interest.release(self.instance, marker);
            }
            group.is_marked = is_elsewhere && interest.len() < MAX_TAPPED_PATTERNS;
            if group.is_marked {
                interest.hold(self.instance, marker);
            }
        }
        if group.is_empty() {
            if let Some(dropped) = group.dropped {
                self.untold.truncate(MAX_UNTOLD - 1);
                self.untold.push_front((pattern.clone(), dropped));
            }
            self.queue_groups.remove(pattern);
            self.routes.remove_queue_group(pattern);
        }
    }

    /// Sets the gates of a source for all patterns.
    pub(super) fn set_gates(&mut self, slot: SourceSlot, gate: Gate) {
        let all = self.gates_mut(self.scope_of(slot));
        all.values_mut().for_each(|gates| *gates.get_mut(slot) = gate);
        self.all_groups().for_each(|group| self.refresh_group(group, slot));
    }

    /// Updates the seq from which a group receives the source: the highest among the group's patterns.
    pub(super) fn refresh_group(&self, group: &PatternGroup, slot: SourceSlot) {
        let live_from = |pattern| {
            self.gates_of(slot)
                .get(pattern)
                .map_or(CLOSED, |gates| gates.get(slot).live_from)
        };
        let from = group.patterns.iter().map(live_from).max();
        let from = from.filter(|_| group.receives(self.scope_of(slot)));
        group.lock().set_live_from(slot, from.unwrap_or(CLOSED));
    }
}

fn hold<'a>(
    interest: &mut Interest,
    gates: &'a mut GatesByPattern,
    (instance, pattern): (Instance, &Pattern),
    slots: usize,
) -> &'a mut Gates {
    let added = interest.hold(instance, pattern);
    gates.entry(pattern.clone()).or_insert_with(|| Gates::new(added, slots))
}

/// Returns the queue group that a subscription with these patterns joins. It then has no other pattern.
fn queue_group_of(patterns: &[Pattern]) -> Option<&Pattern> {
    patterns.first().filter(|pattern| pattern.queue().is_some())
}
