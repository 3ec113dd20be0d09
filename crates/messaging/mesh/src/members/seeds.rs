//! What is known of the seeds since they were last checked.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use bellwether_protocol::seed::SeedStatus;

use super::Members;

impl Members {
    /// The seeds, in the order of the configuration.
    pub(crate) fn seeds(&self) -> Vec<SeedStatus> {
        self.seeds.lock().clone()
    }

    pub(crate) fn seed_addresses(&self) -> Vec<SocketAddr> {
        let seeds = self.seeds.lock();
        seeds.iter().flat_map(|seed| &seed.addresses).copied().collect()
    }

    /// Whether one of the seeds has this address.
    pub(crate) fn has_seed_at(&self, address: SocketAddr) -> bool {
        self.seeds.lock().iter().any(|seed| seed.addresses.contains(&address))
    }

    /// Whether this node has no seed but itself. It may have none at all.
    pub(crate) fn has_no_seed(&self) -> bool {
        self.has_no_seed.load(Ordering::Acquire)
    }

    /// Whether this node has seeds, and is each of them itself.
    pub(crate) fn is_own_only_seed(&self) -> bool {
        self.has_no_seed() && !self.seeds.lock().is_empty()
    }

    pub(crate) fn set_seeds(&self, seeds: Vec<SeedStatus>) {
        *self.seeds.lock() = seeds;
    }

    pub(crate) fn set_has_no_seed(&self, has_no_seed: bool) {
        self.has_no_seed.store(has_no_seed, Ordering::Release);
    }
}
