//! Views: streams without a home, which show the messages that the nodes retain on some subjects of an instance.
//!
//! Each instance is a view. A client that creates a stream gets a view if the name is not valid for a stream with a home,
//! or while a member runs a release without such streams. Each node numbers its own messages, so a view has no numbering of
//! its own: see [`sequence`].

pub(crate) mod config;
pub(crate) mod reader;
pub(crate) mod sequence;
pub(crate) mod survey;
