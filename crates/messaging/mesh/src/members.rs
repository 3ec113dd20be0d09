//! Which nodes there are: gossip, seeds, zones, and the notices about members.

pub(crate) mod away;
pub(crate) mod clocks;
pub(crate) mod known_members;
pub(crate) mod lives;
pub(crate) mod member_log;
pub(crate) mod membership;
pub(crate) mod own_address;
pub(crate) mod seeds;
pub(crate) mod zones;
