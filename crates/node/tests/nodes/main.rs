//! Whole nodes over loopback.

#![expect(clippy::unwrap_used, reason = "a set-up that fails fails its test")]

mod alerts;
mod apply_config;
mod backup;
mod buckets;
mod consumers;
mod copies;
mod emitters;
mod event_types;
mod first_version;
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
mod stream_acknowledgements;
mod stream_alerts;
mod stream_copies;
mod stream_cost;
mod stream_damage;
mod stream_elections;
mod stream_files;
mod stream_readers;
mod stream_successors;
mod streams;
mod streams_of_the_mesh;
mod subscription_health;
mod views;
mod work;
mod zones;
