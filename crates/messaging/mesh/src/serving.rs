//! The tasks at both ends of a link: they admit the peer, report the link to all that follow members, and pass on its requests.

pub(crate) mod admission;
pub(crate) mod inbound;
pub(crate) mod outbound;
