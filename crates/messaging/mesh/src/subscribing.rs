//! Subscriptions to the whole mesh, and resuming them.

pub(crate) mod catch_up;
pub(crate) mod resume_token;
mod sharing;
pub(crate) mod subscription;
