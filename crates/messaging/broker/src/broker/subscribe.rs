//! Subscribes, and ends subscriptions.

use std::sync::{Arc, MutexGuard};

use bellwether_message::{Instance, Pattern, Source, SubscriptionScope};
use tokio::sync::watch;

use super::{Broker, Exchange, LastSeq};
use crate::catch_up::Moment;
use crate::gates::{CLOSED, Scope, SourceSlot};
use crate::interest::{Interest, MAX_PATTERNS};
use crate::pattern_group::{PatternGroup, Patterns};
use crate::queue_group::QueueGroup;
use crate::ring::{CursorId, Ring};
use crate::subscription::{Position, Progress, Since, Subscription};

/// Beginning of the topics on which nodes exchange messages among themselves.
const RESERVED: &str = "$bw:";

/// Why a subscription was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscribeError {
    /// No pattern was given.
    #[error("no pattern was given")]
    NoPattern,
    /// The pattern of a queue group was combined with other patterns.
    #[error("a queue group's pattern must be the only pattern of its subscription: subscribe separately for each")]
    QueueNotAlone,
    /// A replay was requested for a queue group.
    #[error("a queue group receives new messages only; to replay earlier ones, subscribe without a queue group")]
    QueueReplay,
    /// The node has reached [`MAX_PATTERNS`].
    #[error("this node already has {} distinct patterns; use wildcards", MAX_PATTERNS)]
    TooManyPatterns,
    /// The node is stopping.
    #[error("the node is stopping and accepts no more subscriptions")]
    Closed,
}

impl Broker {
    /// Subscribes to messages of `instance` that match any of `patterns`, from now on. A message that matches several
    /// of them is delivered once. Peers learn of the patterns through the [interest](Self::interest).
    ///
    /// # Errors
    /// [`SubscribeError`].
    pub fn subscribe(
        &self,
        instance: Instance,
        patterns: impl IntoIterator<Item = Pattern>,
    ) -> Result<Subscription, SubscribeError> {
        let mut patterns = Patterns::from_iter(patterns);
        patterns.sort_unstable();
        patterns.dedup();
        patterns.shrink_to_fit();
        if patterns.is_empty() {
            return Err(SubscribeError::NoPattern);
        }
        let exchange = self.exchange(instance).clone();
        // What nodes tell each other is of use only while it is new.
        let is_of_programs = patterns.iter().any(|pattern| !pattern.as_str().starts_with(RESERVED));
        let began = self.catches_up_since.filter(|_| is_of_programs).map(|uptime| Moment {
            uptime,
            time: self.timestamp(),
        });
        let max_patterns = self.user().map_or(MAX_PATTERNS, |user| user.max_patterns);
        let (group, cursor, since) = exchange.subscribe(patterns, self.scope, began, max_patterns)?;
        exchange.interest.announce();
        if self.is_nodes_own {
            group.lock().ring.mark_as_nodes_own(cursor);
        }
        if let Some(client) = &self.client {
            group.lock().ring.set_client(cursor, client.clone(), &exchange.memory);
        }
        let mut subscription = Subscription::new(exchange, group, cursor, since);
        if self.client.is_none() {
            subscription.watch_as_embedded_member();
        }
        Ok(subscription)
    }

    /// The patterns that this node has subscriptions for. Hold the guard only briefly, because it blocks subscribing.
    pub fn interest(&self) -> MutexGuard<'_, Interest> {
        self.interest_in(Scope::Mesh)
    }

    /// The patterns for which the sources of a scope are asked. Hold the guard only briefly.
    pub fn interest_in(&self, scope: Scope) -> MutexGuard<'_, Interest> {
        self.inner.interest.lock(scope)
    }

    /// Begins to keep the interest of [`Scope::Zone`]. Call it before a source of that scope is attached.
    pub fn enter_zone(&self) {
        let exchanges = &self.inner.exchanges;
        exchanges.iter().for_each(|exchange| exchange.lock().enter_zone());
    }

    /// The version of the interest, as a receiver that is notified of changes.
    pub fn interest_version(&self) -> watch::Receiver<u64> {
        self.inner.interest.watch()
    }

    /// Whether the topic matches a subscription or tap of this node, or a queue group with a member that is not away.
    pub fn is_wanted(&self, instance: Instance, topic: &str) -> bool {
        let state = &mut *self.exchange(instance).lock();
        let route = state.routes.lookup(topic.as_bytes(), 0);
        let is_present = |pattern| {
            state
                .queue_groups
                .get(pattern)
                .is_some_and(QueueGroup::has_present_member)
        };
        !route.groups.is_empty() || !route.taps.is_empty() || route.queue_groups.iter().any(is_present)
    }

    /// Whether a subscription of this node, or a queue group, matches a topic by a pattern that `is_meant` accepts.
    pub fn has_pattern_for(&self, instance: Instance, topic: &str, is_meant: &dyn Fn(&Pattern) -> bool) -> bool {
        self.exchange(instance).lock().routes.has_pattern_for(topic, is_meant)
    }
}

impl Exchange {
    /// Adds a cursor to the group with these patterns, which is created if necessary.
    /// `began` is the present moment, if the group is to catch up.
    fn subscribe(
        &self,
        patterns: Patterns,
        scope: SubscriptionScope,
        began: Option<Moment>,
        max_patterns: usize,
    ) -> Result<(Arc<PatternGroup>, CursorId, Since), SubscribeError> {
        let mut state = self.lock();
        if state.closed {
            return Err(SubscribeError::Closed);
        }
        if patterns.len() > 1 && patterns.iter().any(|pattern| pattern.queue().is_some()) {
            return Err(SubscribeError::QueueNotAlone);
        }
        let scope = if state.is_in_zone() {
            scope
        } else {
            SubscriptionScope::Mesh
        };
        let ring = Ring::new(self.instance, &state.settings);
        let wanted = PatternGroup::new(patterns, scope, began.is_some(), ring);
        state.subscribed += 1;
        let known = state.groups.get(&wanted).cloned();
        let group = match known {
            Some(group) => group,
            None => state.add_group(wanted, began, max_patterns)?,
        };
        let mut inner = group.lock();
        let id = inner.ring.add_cursor();
        let catching_up = inner.running().iter().map(|running| running.source.clone()).collect();
        if let Some(catch_ups) = &mut inner.catch_ups {
            catch_ups.latest = state.subscribed;
        }
        drop(inner);
        let own = LastSeq {
            source: self.source.clone(),
            seq: state.backlog.head(),
        };
        let mut last_seqs = Vec::with_capacity(1 + state.last_seqs.len());
        last_seqs.extend(std::iter::once(own).chain(state.last_seqs.iter().flatten().cloned()));
        let last_seqs = last_seqs.into();
        Ok((group, id, Since { last_seqs, catching_up }))
    }

    /// Returns the seq from which a cursor receives each feed. `since` is the last seq of each when it was
    /// [added](Self::subscribe).
    pub(crate) fn positions(&self, group: &PatternGroup, since: &[LastSeq]) -> Vec<Position> {
        let state = self.lock();
        let inner = group.lock();
        let initial_seq = |source: &Arc<Source>| {
            since
                .iter()
                .find(|known| known.source == *source)
                .map(|known| known.seq)
        };
        let own = &self.source;
        let own = Position {
            source: own.clone(),
            live_from: initial_seq(own).map(|seq| seq + 1),
        };
        let others = state.last_seqs.iter().enumerate().filter_map(|(slot, last)| {
            let (known, slot) = (state.slots.get(slot)?, SourceSlot(slot));
            // Resume tokens would otherwise name every node that has ever crashed.
            let is_gone = group.catches_up && known.gone_after.is_some();
            let last = last.as_ref().filter(|_| group.receives(known.scope) && !is_gone)?;
            let mut live_from = Some(inner.live_from(slot)).filter(|gate| *gate != CLOSED);
            if let Some(catch_ups) = &inner.catch_ups {
                live_from = live_from.and_then(|gate| catch_ups.live_from(slot, gate));
            }
            let first = initial_seq(&last.source).unwrap_or(0) + 1;
            Some(Position {
                source: last.source.clone(),
                live_from: live_from.map(|from| from.max(first)),
            })
        });
        std::iter::once(own).chain(others).collect()
    }

    /// See [`Subscription::progress`].
    pub(crate) fn progress(&self, group: &PatternGroup) -> Progress {
        let state = self.lock();
        let inner = group.lock();
        let own = (self.source.clone(), Some(state.backlog.head()));
        let others = state.last_seqs.iter().zip(&state.slots).enumerate();
        let others = others.filter_map(|(slot, (last, known))| {
            let is_open = group.receives(known.scope) && known.gone_after.is_none() && !known.has_ended;
            let (last, slot) = (last.as_ref().filter(|_| is_open)?, SourceSlot(slot));
            let gate = inner.live_from(slot);
            let is_whole = gate != CLOSED && !inner.running().iter().any(|running| running.slot == slot);
            Some((
                last.source.clone(),
                is_whole.then(|| state.passed(slot).max(gate.saturating_sub(1))),
            ))
        });
        Progress {
            feeds: std::iter::once(own).chain(others).collect(),
            end: inner.ring.end(),
        }
    }

    /// Removes a cursor, and the group if it was the last one.
    pub(crate) fn unsubscribe(&self, group: &Arc<PatternGroup>, id: CursorId) {
        {
            let mut state = self.lock();
            let last = group.lock().ring.remove_cursor(id);
            if last && let Some(catch_ups) = &group.lock().catch_ups {
                state.catching_up.remove(&catch_ups.first);
            }
            if last && !state.remove_leaving(group) {
                state.remove_group(group);
            }
        }
        self.interest.announce();
    }

    /// Takes a subscription out of its queue group. See [`Subscription::leave_queue_group`].
    pub(crate) fn remove_worker(&self, group: &Arc<PatternGroup>) {
        self.lock().remove_worker(group);
        self.interest.announce();
    }

    /// Counts that a stall of a member of a queue group has begun or ended. See [`QueueMember`](crate::QueueMember).
    pub(crate) fn count_stall(&self, worker: &Arc<PatternGroup>, has_begun: bool) {
        {
            let mut state = self.lock();
            let mut inner = worker.lock();
            inner.stalls = inner.stalls.saturating_add_signed(if has_begun { 1 } else { -1 });
            let is_stalled = inner.stalls > 0;
            drop(inner);
            for pattern in &worker.patterns {
                state.change_queue_group(pattern, |group| group.set_stalled(worker, is_stalled));
            }
        }
        self.interest.announce();
    }

    /// Takes a subscription out of its queue group once it was chosen for this many messages, the unread ones included.
    /// See [`Subscription::leave_queue_group_after`].
    pub(crate) fn limit_worker(&self, group: &Arc<PatternGroup>, cursor: CursorId, messages: u64) {
        {
            let mut state = self.lock();
            let mut inner = group.lock();
            let left = messages.saturating_sub(inner.ring.unread_count(cursor) as u64);
            inner.limit(left);
            drop(inner);
            if left > 0 {
                return;
            }
            state.remove_worker(group);
        }
        self.interest.announce();
    }
}
