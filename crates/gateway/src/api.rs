//! What all handlers share.

use std::sync::Arc;

use bellwether::Node;
use bellwether::backend_lists::BackendLists;
use bellwether::member_lists::MemberLists;
use bellwether_access::Access;
use bellwether_delivery::max_payload_bytes;
use bellwether_outside::Endpoints;

use crate::http::body::Budget;
use crate::http::guard::Guard;
use crate::messaging::phoenix::PollSessions;
use crate::operating::control::Control;
use crate::operating::mesh_view::KeptSnapshots;

/// Maximum size of a message in JSON without its payload: 4 KiB of headers, escaped, and a dozen short texts.
const MAX_FIELDS_BYTES: usize = 64 * 1024;

/// A handle of the gateway's state.
pub(crate) type Api = Arc<GatewayState>;

/// The state of a gateway.
pub(crate) struct GatewayState {
    pub(crate) node: Node,
    pub(crate) access: Access,
    /// `None` if the node is embedded in a program that accepts no control requests.
    pub(crate) control: Option<Control>,
    /// `None` if the program has none.
    pub(crate) endpoints: Option<Endpoints>,
    pub(crate) kept_snapshots: KeptSnapshots,
    pub(crate) member_lists: MemberLists,
    pub(crate) backend_lists: BackendLists,
    /// Returns how many log lines the program has lost, if it counts them.
    pub(crate) dropped_log_lines: Option<fn() -> u64>,
    pub(crate) guard: Guard,
    pub(crate) bodies: Budget,
    pub(crate) poll_sessions: PollSessions,
}

impl GatewayState {
    /// Maximum length of a line or frame with one message: the largest payload of any instance in base64, and the other
    /// fields.
    pub(crate) fn max_line_bytes(&self) -> usize {
        max_payload_bytes(&self.node).div_ceil(3) * 4 + MAX_FIELDS_BYTES
    }
}
