//! Subscriptions to the whole mesh, resuming them, and the exchange of shared records, which uses one.

pub(crate) mod catch_up;
pub(crate) mod resume_token;
mod sharing;
pub(crate) mod subscription;
