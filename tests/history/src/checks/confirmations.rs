//! I21: a confirmation by all never succeeds because a node with a subscriber cannot be reached.

use crate::history::{EndKind, History, Subscription};
use crate::invariant::Invariant;
use crate::kind::Kind;
use crate::violation::Findings;

pub(crate) fn check_confirmations(history: &mut History<'_>, findings: &mut Findings) {
    for (at, event) in history.events.iter().enumerate() {
        let Kind::WouldConfirm { instance, topic, peers } = &event.kind else {
            continue;
        };
        let (publisher, number) = (history.nodes.number(&event.node), history.topics.number(topic));
        for subscription in &history.subscriptions {
            let node = history.nodes.name(subscription.node);
            if subscription.instance == *instance
                && !peers.iter().any(|peer| **peer == *node)
                && is_live_on(history, subscription, (publisher, event.epoch), at)
                && history.patterns.matches(subscription.patterns, number, topic)
            {
                let name = history.subscription_name(subscription);
                let description = format!("{} would confirm a message on {topic} without {name}", event.node);
                findings.add(Invariant::I21, at, event.t, description);
            }
        }
    }
}

/// Whether another node's epoch had confirmed the subscription before the event `at`, and it is still open then.
fn is_live_on(history: &History<'_>, subscription: &Subscription, other: (usize, u64), at: usize) -> bool {
    let (Some(accepted), Some(process)) = (&subscription.accepted, subscription.process) else {
        return false;
    };
    // A node has left for its peers some time before its end is recorded.
    let end = history.processes.get(process).end.as_ref();
    let runs = end.is_none_or(|end| matches!(end.kind, EndKind::Dead) && end.moment.at > at);
    let is_open = accepted.moment.at < at && subscription.closed.is_none_or(|closed| closed.at > at);
    let has_confirmed =
        !accepted.unconfirmed.contains(&other.0) && accepted.seen.iter().flatten().any(|it| *it == other);
    runs && is_open && has_confirmed && subscription.node != other.0 && !subscription.is_in_queue
}
