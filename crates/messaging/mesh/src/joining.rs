//! The tasks by which a node finds the others, and stays with them: seeds, remembered members, its own address, and the roster.

pub(crate) mod known_members;
pub(crate) mod own_address;
pub(crate) mod roster;
pub(crate) mod seeds;
