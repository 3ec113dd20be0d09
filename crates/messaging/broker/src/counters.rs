//! Counters of an instance. All metrics of messages are taken from here.

use std::sync::atomic::{AtomicU64, Ordering};

use bellwether_message::named;

use crate::latency::Latency;

/// Totals of one instance since the node started. They never decrease.
#[derive(Debug, Default)]
pub struct Counters {
    /// Messages accepted from local publishers.
    pub published: Total,
    /// Messages delivered to local subscriptions, counted once per subscription.
    pub delivered: Total,
    /// Messages sent to peers, counted once per peer.
    pub forwarded: Total,
    /// Messages accepted from peers.
    pub received: Total,
    /// Local subscriptions that were ended because they read too slowly.
    pub disconnected: Total,
    /// Requests that were late or meant for other hosts, counted once per subscription.
    pub withheld_requests: Total,
    /// Time from publishing to delivery of the messages in `delivered`.
    pub latency: Latency,
    dropped: [Total; DropReason::ALL.len()],
}

named! {
    /// Why a message did not reach a subscription that wanted it, or was refused.
    pub enum DropReason {
        /// A subscription's buffer was full.
        SlowSubscriber = "slow_subscriber",
        /// A source's backlog moved past this node's link, which was too slow. Counts messages that may have matched.
        LinkOverrun = "link_overrun",
        /// A source's backlog moved on while there was no link. Counts messages that may have matched.
        BacklogOverrun = "backlog_overrun",
        /// A frame from a peer failed verification.
        Unverified = "unverified",
        /// A local publish was refused.
        Refused = "refused",
    }
}

impl Counters {
    /// Messages dropped or refused for one reason.
    pub fn dropped(&self, reason: DropReason) -> &Total {
        &self.dropped[reason as usize]
    }
}

/// A counter that never decreases.
#[derive(Debug, Default)]
pub struct Total(AtomicU64);

impl Total {
    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Adds `n`, for a counter to which only the holder of one lock adds. Takes a fraction of the time.
    pub(crate) fn add_locked(&self, n: u64) {
        self.0.store(self.0.load(Ordering::Relaxed) + n, Ordering::Relaxed);
    }

    /// Present value.
    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
