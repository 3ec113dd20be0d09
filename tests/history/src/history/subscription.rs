//! Subscriptions: their patterns, the nodes that confirmed them, and their deliveries.

use bellwether_message::Instance;

use super::moment::Moment;

/// One subscription.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) id: u64,
    pub(crate) node: usize,
    /// The epoch of its node, as an index of the processes; `None` if the history does not contain it.
    pub(crate) process: Option<usize>,
    pub(crate) instance: Instance,
    /// Number of its set of patterns.
    pub(crate) patterns: usize,
    /// Whether it is a member of a queue group, and so gets only its share of the matching messages.
    pub(crate) is_in_queue: bool,
    pub(crate) called: Moment,
    /// The time from which it asked for a replay, in microseconds.
    pub(crate) looks_back_to: Option<u64>,
    /// When it asked for a replay from the earliest message on.
    pub(crate) asked_for_all: Option<Moment>,
    pub(crate) accepted: Option<Accepted>,
    /// The earlier subscription that this one resumed.
    pub(crate) of: Option<usize>,
    /// When it was closed. Nothing is guaranteed after that.
    pub(crate) closed: Option<Moment>,
    pub(crate) items: Vec<Item>,
}

/// The return of a subscribe call.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) moment: Moment,
    pub(crate) unconfirmed: Vec<usize>,
    /// The nodes and epochs that its node saw at that time; `None` if the node had not reported any.
    pub(crate) seen: Option<Vec<(usize, u64)>>,
}

/// One delivery, gap, end or `live` event, by the index of the event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Item {
    pub(crate) at: usize,
    /// Index of its feed; `None` for `live`.
    pub(crate) ledger: Option<usize>,
}

impl Subscription {
    /// Whether it was still open at `quiet`.
    pub(crate) fn is_open_at(&self, quiet: Moment) -> bool {
        self.closed.is_none_or(|closed| closed.at > quiet.at)
    }

    pub(crate) fn close(&mut self, moment: Moment) {
        let earlier = self.closed.filter(|closed| closed.at < moment.at);
        self.closed = Some(earlier.unwrap_or(moment));
    }
}
