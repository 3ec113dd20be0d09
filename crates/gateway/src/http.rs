//! HTTP itself: connections, credentials, bodies and answers. All routes use it.

pub(crate) mod admission;
pub(crate) mod body;
pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod cors;
pub(crate) mod credentials;
pub(crate) mod endless;
pub(crate) mod exchange;
pub(crate) mod forwarded;
pub(crate) mod guard;
pub(crate) mod lingering;
pub(crate) mod listener;
pub(crate) mod request;
pub(crate) mod request_timer;
pub(crate) mod response;
pub(crate) mod socket_file;
pub(crate) mod stream;
pub(crate) mod stream_format;
