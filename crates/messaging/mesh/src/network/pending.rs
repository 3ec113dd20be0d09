//! Bounds the connections that have not sent a valid hello yet.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use bellwether_lock::Mutex;

/// Maximum number of connections that have not sent a valid hello yet. Further connections are refused. Half of them
/// are kept for addresses of members, so that others cannot lock members out.
const MAX_PENDING: usize = 64;
/// Maximum number of such connections from one address, unless it is a member's.
const MAX_PENDING_PER_ADDRESS: usize = 16;
/// With more such connections than this, peers first have to prove that their address is their own.
const MAX_UNPROVEN: usize = MAX_PENDING / 4;

/// Number of connections without a valid hello, by address.
#[derive(Debug, Default)]
pub(crate) struct PendingHellos {
    by_address: Mutex<HashMap<IpAddr, usize>>,
}

/// Counts one connection as pending until it is dropped.
pub(crate) struct PendingPermit {
    pending: Arc<PendingHellos>,
    address: IpAddr,
}

impl PendingHellos {
    /// Admits a connection from this address; `None` if too many are pending.
    pub(crate) fn try_acquire(self: &Arc<Self>, address: IpAddr, is_of_member: bool) -> Option<PendingPermit> {
        let mut by_address = self.by_address.lock();
        let all: usize = by_address.values().sum();
        let limit = if is_of_member { MAX_PENDING } else { MAX_PENDING / 2 };
        let here = by_address.entry(address).or_default();
        if all >= limit || (*here >= MAX_PENDING_PER_ADDRESS && !is_of_member) {
            if *here == 0 {
                by_address.remove(&address);
            }
            return None;
        }
        *here += 1;
        Some(PendingPermit {
            pending: self.clone(),
            address,
        })
    }

    /// Whether more than [`MAX_UNPROVEN`] connections are pending.
    pub(crate) fn is_under_pressure(&self) -> bool {
        self.by_address.lock().values().sum::<usize>() > MAX_UNPROVEN
    }
}

impl Drop for PendingPermit {
    fn drop(&mut self) {
        let mut by_address = self.pending.by_address.lock();
        if let Some(count) = by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                by_address.remove(&self.address);
            }
        }
    }
}
