//! The gateway over real sockets on the loopback interface, in front of a node without a mesh.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod rights;
mod server;
mod socket_client;
mod websocket;

mod access;
mod alerts;
mod audit;
mod backup;
mod batch;
mod bodies;
mod broadcast;
mod buckets;
mod catalogue;
mod cloud_events;
mod connections;
mod control;
mod dashboard;
mod endpoints;
mod event_types;
mod guard;
mod idempotency;
mod keys;
mod later;
mod limits;
mod listeners;
mod metrics;
mod openapi;
mod otlp;
mod phoenix;
mod policy_changes;
mod presence;
mod problems;
mod processes;
mod publish;
mod records;
mod resuming;
mod series;
mod services;
mod sessions;
mod socket;
mod socket_access;
mod streams;
mod subscribe;
mod subsystems;
mod team;
mod thresholds;
mod trace_context;
mod typed_publish;
mod user_share;
mod users;
mod views;
mod work;
mod work_access;
