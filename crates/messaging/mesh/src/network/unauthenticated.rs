//! Unauthenticated peers: whatever reaches the mesh port without belonging to the cluster.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_protocol::carrying::is_stand_in;

use crate::log_budget::LogBudget;

/// Minimum time between two warnings.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Counts unauthenticated peers, and names one of them in a rate-limited warning.
#[derive(Debug)]
pub struct UnauthenticatedPeers {
    connections: AtomicU64,
    datagrams: AtomicU64,
    warnings: LogBudget,
}

impl Default for UnauthenticatedPeers {
    fn default() -> Self {
        Self {
            connections: AtomicU64::new(0),
            datagrams: AtomicU64::new(0),
            warnings: LogBudget::new(1, WARN_EVERY),
        }
    }
}

impl UnauthenticatedPeers {
    /// Number of connection attempts that were refused.
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Number of datagrams that were not QUIC at all.
    pub fn datagrams(&self) -> u64 {
        self.datagrams.load(Ordering::Relaxed)
    }

    pub(crate) fn record(&self, address: SocketAddr, reason: &str) {
        // Only nodes with the secret have tunnels. A carrier that has stalled delivers handshakes that are long over.
        if is_stand_in(address) {
            return;
        }
        let refused = self.connections.fetch_add(1, Ordering::Relaxed) + 1;
        if self.warnings.allows() {
            tracing::warn!(
                %address,
                reason,
                refused,
                "refused an unauthenticated peer; others are only counted for 10 s"
            );
        }
    }

    pub(crate) fn record_datagrams(&self, datagrams: u64) {
        self.datagrams.fetch_add(datagrams, Ordering::Relaxed);
    }
}
