//! Reasons for closing a connection: application codes of QUIC, each with a name for the log.

use bellwether_message::named;
use quinn::{Connection, ConnectionClose, ConnectionError, TransportErrorCode, VarInt};

named! {
    /// Why a node closes a connection. Peers know the reasons by their position: a new one comes last.
    pub(crate) enum Close {
        /// The hello was malformed, or its node id is not the one in the certificate.
        BadHello = "bad_hello",
        /// The dialer runs a release before 0.9.0, or has a wire version that this node does not support.
        UnsupportedVersion = "unsupported_version",
        /// The hello is from another cluster.
        WrongCluster = "wrong_cluster",
        /// A newer epoch of the node is known.
        StaleEpoch = "stale_epoch",
        /// Another node with this id is running, and answers.
        DuplicateNodeId = "duplicate_node_id",
        /// A node dialed itself.
        OwnDial = "own_dial",
        /// The mesh has reached its maximum number of members.
        Full = "full",
        /// A newer link of the same dialer has taken over.
        Replaced = "replaced",
        /// The peer is no longer a member.
        Gone = "gone",
        /// The node is stopping cleanly; it has sent everything it had.
        Leaving = "leaving",
        /// A frame broke the protocol or failed verification.
        Protocol = "protocol",
        /// The key that certifies the peer or signs its messages was removed from the keyring. With another key the
        /// peer may connect again at once.
        KeyRemoved = "key_removed",
    }
}

/// Sent with [`Close::Leaving`] in place of its name by a node that must not be dialed back into the mesh.
pub(crate) const FOR_GOOD: &str = "leaving_for_good";

/// Whether the other end has closed a connection because it leaves for good.
pub(crate) fn is_for_good(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ApplicationClosed(close) if close.reason == FOR_GOOD)
}

/// Whether a dialer has given up before its hello, as members do: a firewall drops the answers to its port, or it has
/// looked for another zone at an address that several sites use. A dialer with another secret sends an alert of TLS.
pub(crate) fn is_given_up(error: &ConnectionError) -> bool {
    let is_aborted = |close: &ConnectionClose| close.error_code == TransportErrorCode::APPLICATION_ERROR;
    matches!(error, ConnectionError::ConnectionClosed(close) if is_aborted(close))
        || Close::of(error) == Some(Close::Gone)
}

impl Close {
    /// The application code of QUIC, from 1.
    pub(crate) fn code(self) -> VarInt {
        VarInt::from_u32(self as u32 + 1)
    }

    /// Closes a connection for this reason. The peer also gets its name.
    pub(crate) fn close(self, connection: &Connection) {
        connection.close(self.code(), self.name().as_bytes());
    }

    /// Returns the code that the other end closed with, if it did.
    pub(crate) fn of(error: &ConnectionError) -> Option<Self> {
        let ConnectionError::ApplicationClosed(close) = error else {
            return None;
        };
        Self::ALL.into_iter().find(|known| known.code() == close.error_code)
    }
}
