//! Which nodes there are: gossip, seeds, zones, and the notices about members.

pub(crate) mod away;
pub(crate) mod clocks;
pub(crate) mod member_log;
