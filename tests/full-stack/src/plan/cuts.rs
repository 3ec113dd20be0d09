//! Adds to a plan what meets a cut: subscriptions that begin during it, a queue group, and repeated restarts.

use std::time::Duration;

use super::{Plan, SubscriptionPlan};
use crate::fault::{Fault, FaultPlan};
use crate::net::Impairment;
use crate::rng::Rng;

/// One of this many seeds with faults has these additions.
const EVERY: u64 = 3;
/// The pattern of the queue group.
const QUEUE: &str = "$queue:steady:*";

impl Plan {
    /// Whether it has a queue group, and a cut with subscriptions and restarts.
    pub fn has_busy_cut(&self) -> bool {
        let mut subscriptions = self.nodes.iter().flat_map(|node| &node.subscriptions);
        subscriptions.any(|subscription| subscription.patterns == [QUEUE])
    }

    /// In some seeds: cuts off one node, or its zone. Meanwhile, both sides subscribe, and the node may restart twice.
    pub(super) fn with_busy_cut(mut self) -> Self {
        // A second node with the same id is tried without other faults.
        let has_duplicate = self
            .faults
            .iter()
            .any(|plan| matches!(plan.fault, Fault::Duplicate { .. }));
        if self.faults.is_empty() || has_duplicate || self.seed % EVERY != 1 {
            return self;
        }
        let rng = &mut Rng::of(self.seed, "busy cut");
        let all: Vec<usize> = self.nodes.iter().map(|node| node.number).collect();
        let node = *rng.pick(&all);
        let zone = self.zones.iter().find(|zone| zone.contains(&node));
        let is_inside = |other: &usize| zone.map_or(*other == node, |zone| zone.contains(other));
        let (inside, outside): (Vec<usize>, Vec<usize>) = all.iter().copied().partition(is_inside);
        let outsider = *rng.pick(&outside);
        let cut = FaultPlan {
            after: Duration::from_millis(rng.within(2_000, 10_000)),
            duration: Duration::from_millis(rng.within(8_000, 18_000)),
            fault: match zone {
                Some(_) => Fault::Between {
                    one: inside,
                    other: outside,
                    impairment: Impairment::Cut,
                },
                None => Fault::Partition { left: inside },
            },
        };
        for (subscriber, publisher) in [(outsider, node), (node, outsider)] {
            let instance = self.nodes[publisher - 1].publishers[0].instance;
            let subscriber = &mut self.nodes[subscriber - 1];
            let in_cut = (self.warm_up + cut.after + cut.duration / 4).saturating_sub(subscriber.starts_after);
            let planned = [("*", in_cut), (QUEUE, Duration::ZERO)].map(|(pattern, after)| SubscriptionPlan {
                instance,
                patterns: vec![pattern.to_owned()],
                after,
                per_message: Duration::ZERO,
                duration: None,
            });
            // A member on the node itself would get all of its messages.
            let count = if subscriber.number == outsider { 2 } else { 1 };
            subscriber.subscriptions.extend(planned.into_iter().take(count));
        }
        if rng.in_thousand(600) {
            self.faults.extend([2, 3].map(|fifths| FaultPlan {
                after: cut.after + cut.duration * fifths / 5,
                duration: Duration::ZERO,
                fault: Fault::Crash { nodes: vec![node] },
            }));
        }
        self.faults.push(cut);
        self
    }
}
