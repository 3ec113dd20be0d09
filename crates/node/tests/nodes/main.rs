//! Whole nodes over loopback. `scripts/test CRATE` also runs the module that has the name of that crate.

#![expect(clippy::unwrap_used, reason = "a set-up that fails fails its test")]

mod alerts;
mod any_thread;
mod apply_config;
mod consumers;
mod copies;
mod emitters;
mod event_types;
#[path = "../../examples/embedded.rs"]
mod example;
mod integration;
mod keys;
mod later;
mod log_bridge;
mod lost_socket;
mod membership;
mod monitoring;
mod processes;
mod publishing;
mod queue_groups;
mod replay;
mod reporting;
#[cfg(feature = "otel")]
mod spans;
mod storage;
mod streams;
mod subscription_health;
mod work;
mod zones;
