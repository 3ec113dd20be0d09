//! The node's HTTP listener for other programs on the host: publishing, subscribing and monitoring.
//!
//! It only translates: requests become calls of a [`Node`](bellwether::Node), and deliveries become lines of JSON. It
//! stores no messages and decides nothing about them, so stopping or flooding it does not harm the mesh. No handler
//! blocks its thread. The manual (`reference/http.md`) has the paths, and an example.

mod connection;
mod gateway;
mod lingering;
mod listener;
mod request_timer;
mod socket_file;

mod api;
mod circuit_breaker;
mod client;
mod credentials;
mod guard;
mod idempotency;
mod request;
mod response;
mod routes;
mod shared_headers;

mod batch;
mod body;
mod cloud_event;
mod cloud_event_list;
mod message_line;
mod otlp;
mod patterns;
mod phoenix;
mod publication;
mod publish;
mod records;
mod search;
mod silences;
mod socket;
mod subscribe;
mod trace_context;
mod typed_publish;

mod job_answer;
mod jobs;
mod work;

mod streams;

mod alerts;
mod backup;
mod broadcast;
mod buckets;
mod control;
mod cors;
mod dead_letters;
mod endpoints;
mod event_types;
mod groups;
mod integration;
mod later;
mod series;
mod services;
mod subscription_health;
mod subsystems;
mod team;
mod thresholds;

mod catalogue;

mod deliveries;
mod named_session;
mod stream;
mod stream_format;

mod dashboard;
mod mesh_view;
mod metrics;
mod probes;
mod problems;
mod processes;
mod topics;
mod views;

pub use self::control::{Control, ControlRequest, Reloaded, Stage, Stop};
pub use self::gateway::{BindError, Gateway, ServeError};
pub use self::listener::TeamListener;
pub use self::phoenix::check_channel_frame;
pub use self::routes::openapi_document;
pub use self::socket::check_socket_frames;
pub use self::socket_file::SocketError;
pub use bellwether_delivery::{Beginning, BeginningError, ResumeTokenError};

/// Compiles the examples of the crate's page in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../manual/reference/http.md")]
struct Readme;
