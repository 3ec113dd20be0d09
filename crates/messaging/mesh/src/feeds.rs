//! What is asked of feeds beyond their live messages: confirmations, replays, copies and history.

pub(crate) mod confirmation;
pub(crate) mod copies;
pub(crate) mod history;
mod interest;
mod published;
pub(crate) mod replay;
