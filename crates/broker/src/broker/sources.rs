//! Other sources: their slots, and the gates from which on their messages are delivered.

use std::sync::Arc;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, Pattern, Source};

use super::{Broker, Exchange};
use crate::gates::{CLOSED, Gate, Scope, SourceSlot};

/// Last seq of a source's feed that has arrived in this instance.
#[derive(Debug, Clone)]
pub(crate) struct LastSeq {
    pub(crate) source: Arc<Source>,
    pub(crate) seq: u64,
}

/// The scope of a source, and what taps need to know of its feed in this instance.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SlotState {
    pub(super) scope: Scope,
    /// Nothing else was wanted up to this seq.
    pub(super) passed: u64,
    /// Whether the source has stopped cleanly.
    pub(super) has_ended: bool,
}

impl Broker {
    /// Assigns a slot to another source, so that its messages can be delivered. With `from_start`, existing
    /// subscriptions receive it from its first message.
    pub fn attach(&self, source: Arc<Source>, from_start: bool) -> SourceSlot {
        self.attach_in(Scope::Mesh, source, from_start)
    }

    /// Like [`attach`](Self::attach), for a source of any scope.
    pub fn attach_in(&self, scope: Scope, source: Arc<Source>, from_start: bool) -> SourceSlot {
        let mut slots = self.inner.slots.lock();
        let free = slots.iter().position(|in_use| !in_use).unwrap_or(slots.len());
        match slots.get_mut(free) {
            Some(in_use) => *in_use = true,
            None => slots.push(true),
        }
        let slot = SourceSlot(free);
        for exchange in &self.inner.exchanges {
            let mut state = exchange.lock();
            if state.last_seqs.len() <= slot.0 {
                state.last_seqs.resize(slot.0 + 1, None);
                state.slots.resize(slot.0 + 1, SlotState::default());
            }
            state.slots[slot.0] = SlotState {
                scope,
                ..SlotState::default()
            };
            let source = source.clone();
            state.last_seqs[slot.0] = Some(LastSeq { source, seq: 0 });
            if from_start {
                let (live_from, confirmed) = (1, false);
                state.set_gates(slot, Gate { live_from, confirmed });
            }
            state.restate_taps(slot);
        }
        slot
    }

    /// Lets all present patterns of an instance receive a source from this seq on, even if its feed had come further.
    /// Returns false and changes nothing if any pattern receives it already.
    pub fn begin_at(&self, slot: SourceSlot, instance: Instance, live_from: u64) -> bool {
        let mut state = self.exchange(instance).lock();
        let mut gates = state.gates_of(slot).values();
        if live_from == 0 || gates.any(|gates| gates.get(slot).live_from != CLOSED) {
            return false;
        }
        state.set_last_seq(slot, live_from - 1);
        if let Some(known) = state.slots.get_mut(slot.0) {
            known.passed = live_from - 1;
        }
        let confirmed = false;
        state.set_gates(slot, Gate { live_from, confirmed });
        state.restate_taps(slot);
        true
    }

    /// Removes a source. Its slot may be assigned to another.
    pub fn detach(&self, slot: SourceSlot) {
        for exchange in &self.inner.exchanges {
            let mut state = exchange.lock();
            if let Some(last) = state.last_seqs.get_mut(slot.0) {
                *last = None;
            }
            state.set_gates(slot, Gate::default());
            state.forget_in_taps(slot);
        }
        if let Some(in_use) = self.inner.slots.lock().get_mut(slot.0) {
            *in_use = false;
        }
    }

    /// Records a source's confirmation that it sends every message that matches the pattern from `live_from` on.
    /// `added` is the version of the interest that announced the pattern. Returns false and changes nothing if that
    /// entry has been removed.
    pub fn confirm(&self, slot: SourceSlot, instance: Instance, pattern: &Pattern, added: u64, live_from: u64) -> bool {
        let mut state = self.exchange(instance).lock();
        let scope = state.scope_of(slot);
        let Some(gates) = state
            .gates_mut(scope)
            .get_mut(pattern)
            .filter(|gates| gates.added == added || is_planted(Planted::StaleConfirmation))
        else {
            return false;
        };
        *gates.get_mut(slot) = Gate {
            live_from,
            confirmed: true,
        };
        let groups = gates.groups.clone();
        groups.iter().for_each(|group| state.refresh_group(group, slot));
        state.restate_taps(slot);
        true
    }

    /// Seq from which the source was asked to send the pattern's messages, or has confirmed to; `None` if neither.
    pub fn live_from(&self, slot: SourceSlot, instance: Instance, pattern: &Pattern) -> Option<u64> {
        let state = self.exchange(instance).lock();
        let gate = state.gates_of(slot).get(pattern)?.get(slot);
        (gate.live_from != CLOSED).then_some(gate.live_from)
    }

    /// The patterns for which [`live_from`](Self::live_from) has a seq, sorted: each with the version that has added it,
    /// and that seq.
    pub fn live_patterns(&self, slot: SourceSlot, instance: Instance) -> Vec<(Pattern, u64, u64)> {
        let state = self.exchange(instance).lock();
        let all = state.gates_of(slot).iter();
        let open = all.filter(|(_, gates)| gates.get(slot).live_from != CLOSED);
        let live = open.map(|(pattern, gates)| (pattern.clone(), gates.added, gates.get(slot).live_from));
        let mut live: Vec<_> = live.collect();
        drop(state);
        live.sort_unstable();
        live
    }

    /// Whether the source has confirmed all of the patterns.
    pub fn is_confirmed(&self, slot: SourceSlot, instance: Instance, patterns: &[Pattern]) -> bool {
        self.exchange(instance).is_confirmed(slot, patterns)
    }

    /// Whether the source has confirmed every pattern that this node subscribes to in the instance. `None` stands for a
    /// source that has never been attached: it has confirmed nothing, which suffices where there are no patterns.
    pub fn has_confirmed_all(&self, slot: Option<SourceSlot>, instance: Instance) -> bool {
        let state = self.exchange(instance).lock();
        let scope = slot.map_or(Scope::Mesh, |slot| state.scope_of(slot));
        let mut gates = state.gates(scope).values().filter(|gates| !gates.groups.is_empty());
        gates.all(|gates| slot.is_some_and(|slot| gates.get(slot).confirmed))
    }
}

impl Exchange {
    /// Whether the source has confirmed all of the patterns.
    pub(crate) fn is_confirmed(&self, slot: SourceSlot, patterns: &[Pattern]) -> bool {
        let state = self.lock();
        let gates = state.gates_of(slot);
        let is_confirmed = |pattern| gates.get(pattern).is_some_and(|gates| gates.get(slot).confirmed);
        patterns.iter().all(is_confirmed)
    }
}
