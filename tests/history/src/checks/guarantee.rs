//! The point from which a subscription must get the messages of a source: the answer to its subscribe call, for every
//! source. It makes no difference whether the source was linked, down or unknown then.

use crate::history::{Clock, History, Ledger, Message, Moment, Subscription};

/// The messages of a feed that a subscription is guaranteed to get.
#[derive(Clone, Copy, Debug)]
pub(super) enum Guarantee {
    /// No messages, until something of the feed has arrived: the subscribe call has not returned.
    None,
    /// All messages whose publish began after `moment`.
    Since { moment: Moment, source: AtAnswer },
}

/// The state of a source at the answer to a subscribe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AtAnswer {
    /// It had confirmed the subscription.
    Live,
    /// It was running, and had not confirmed.
    Away,
    /// It started later.
    NotStarted,
}

impl Guarantee {
    /// The guarantee of a subscription. One that resumes another has the guarantee of the first one: what was published
    /// in between is not lost.
    pub(super) fn of(history: &History<'_>, subscription: &Subscription, ledger: &Ledger) -> Self {
        if let Some(earlier) = subscription.of {
            return Self::of(history, &history.subscriptions[earlier], ledger);
        }
        let process = ledger.process.map(|process| history.processes.get(process));
        let Some((process, accepted)) = process.zip(subscription.accepted.as_ref()) else {
            return Self::None;
        };
        let was_connected = ledger.process == subscription.process
            || match &accepted.seen {
                Some(seen) => seen.contains(&(process.node, process.epoch)),
                None => !history.has_views,
            };
        let source = if !history.clock.surely_before(process.start, accepted.moment) {
            AtAnswer::NotStarted
        } else if was_connected && !accepted.unconfirmed.contains(&process.node) {
            AtAnswer::Live
        } else {
            AtAnswer::Away
        };
        Self::Since {
            moment: accepted.moment,
            source,
        }
    }

    /// Returns the position, among the `matching` messages of the feed, of the first that may be due.
    pub(super) fn first_due(self, ledger: &Ledger, matching: &[u32], clock: Clock) -> usize {
        match self {
            Self::None => matching.len(),
            Self::Since { moment, .. } => ledger.first_after(matching, moment, clock),
        }
    }

    /// Whether this message is due even if nothing before it has arrived.
    pub(super) fn holds_for(self, message: &Message, clock: Clock) -> bool {
        matches!(self, Self::Since { moment, .. } if clock.surely_before(moment, message.call))
    }

    /// Whether the source was in this state at the answer.
    pub(super) fn was(self, state: AtAnswer) -> bool {
        matches!(self, Self::Since { source, .. } if source == state)
    }
}
