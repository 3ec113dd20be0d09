//! The services of the operating system that a node uses, replaceable in simulations, and its broker, usable alone.

use std::sync::Arc;

#[doc(inline)]
pub use bellwether_broker::Broker;
#[doc(inline)]
pub use bellwether_mesh::{HostAddress, SocketFactory, TcpConnection, TcpPort, bind_second};
#[doc(hidden)]
pub use bellwether_mesh::{NoAddress, PathState, UdpSockets, examine_path, host_network, is_stand_in};
use bellwether_message::Timestamp;
#[doc(inline)]
pub use bellwether_message::WallClock;
#[doc(inline)]
pub use bellwether_store::{Disk, DiskFile};

/// Sockets and the wall clock of a node. The default is the real host.
#[derive(Debug, Clone)]
pub struct Host {
    /// Creates the sockets of the mesh.
    pub sockets: Arc<dyn SocketFactory>,
    /// Reads the wall clock: for the timestamps of messages, and for the lowest epoch that a start may take.
    pub clock: WallClock,
}

impl Default for Host {
    fn default() -> Self {
        Self {
            sockets: Arc::new(UdpSockets),
            clock: Timestamp::now,
        }
    }
}
