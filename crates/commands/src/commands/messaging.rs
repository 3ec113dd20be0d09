//! Commands that publish, subscribe and look at messages.

pub(crate) mod catalogue;
pub(crate) mod later;
pub(crate) mod message_command;
pub(crate) mod publish;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod say;
pub(crate) mod sub;
pub(crate) mod subscribe;
pub(crate) mod tail;
pub(crate) mod trace;
pub(crate) mod validate;
