//! Links between nodes: dialing, accepting, and the control frames and questions on them.

pub(crate) mod dial;
pub(crate) mod dial_limits;
pub(crate) mod links;
pub(crate) mod metrics;
pub(crate) mod reader;
pub(crate) mod session;
pub(crate) mod set_back;
pub(crate) mod sources;
pub(crate) mod too_old;
pub(crate) mod turns;
pub(crate) mod writer;
