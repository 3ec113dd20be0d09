//! The address at which others dial this node. It changes with the host's network.

use std::net::SocketAddr;

use bellwether_lock::Mutex;
use bellwether_protocol::own_address::NoAddress;
use tokio::sync::watch;

/// The address that this node advertises, and why it may be of no use.
pub(crate) struct Advertised {
    address: watch::Sender<SocketAddr>,
    problem: Mutex<Option<NoAddress>>,
}

impl Advertised {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self {
            address: watch::Sender::new(address),
            problem: Mutex::default(),
        }
    }

    /// The address at present.
    pub(crate) fn address(&self) -> SocketAddr {
        *self.address.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<SocketAddr> {
        self.address.subscribe()
    }

    pub(crate) fn replace(&self, address: SocketAddr) {
        self.address.send_replace(address);
    }

    /// Why other hosts cannot reach this node, if this host shows that.
    pub(crate) fn problem(&self) -> Option<NoAddress> {
        self.problem.lock().clone()
    }

    /// Records why other hosts cannot reach this node, and logs a change.
    pub(crate) fn set_problem(&self, problem: Option<NoAddress>) {
        if std::mem::replace(&mut *self.problem.lock(), problem.clone()) == problem {
            return;
        }
        match problem {
            Some(problem) => tracing::error!(reason = %problem, "other hosts cannot reach this node"),
            None => tracing::info!(address = %self.address(), "other hosts can reach this node again"),
        }
    }
}
