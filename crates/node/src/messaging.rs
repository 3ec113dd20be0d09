//! The bus: publishing, subscribing, members, and the feeds on disk.

pub(crate) mod clean_stops;
pub(crate) mod epoch_file;
pub mod event_types;
pub mod keys;
pub(crate) mod known_members;
pub mod later;
pub(crate) mod members;
pub mod publishing;
pub(crate) mod reach;
pub(crate) mod readiness;
pub(crate) mod selection;
pub(crate) mod span_counts;
#[cfg(feature = "otel")]
pub(crate) mod spans;
#[cfg(not(feature = "otel"))]
#[path = "messaging/no_spans.rs"]
pub(crate) mod spans;
pub(crate) mod storage;
pub(crate) mod stored_names;
pub(crate) mod subscribing;
pub(crate) mod witness;
