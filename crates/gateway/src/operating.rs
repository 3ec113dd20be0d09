//! The routes that show, probe, reload and stop a node.

pub(crate) mod backends;
pub(crate) mod control;
pub(crate) mod list_watch;
pub(crate) mod member_watch;
pub(crate) mod mesh_view;
pub(crate) mod metrics;
pub(crate) mod probes;
pub(crate) mod topics;
pub(crate) mod views;
