//! The routes that publish and subscribe, with the WebSocket and Phoenix channels.

pub(crate) mod batch;
pub(crate) mod catalogue;
pub(crate) mod cloud_event;
pub(crate) mod cloud_event_list;
pub(crate) mod deliveries;
pub(crate) mod event_types;
pub(crate) mod idempotency;
pub(crate) mod later;
pub(crate) mod message_line;
pub(crate) mod named_session;
pub(crate) mod patterns;
pub(crate) mod phoenix;
pub(crate) mod presence;
pub(crate) mod publication;
pub(crate) mod publish;
pub(crate) mod records;
pub(crate) mod search;
pub(crate) mod shared_headers;
pub(crate) mod socket;
pub(crate) mod subscribe;
pub(crate) mod tokens;
pub(crate) mod trace_context;
pub(crate) mod typed_publish;
