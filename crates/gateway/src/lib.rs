//! The node's HTTP listener for other programs on the host: publishing, subscribing and monitoring.
//!
//! It only translates: requests become calls of a [`Node`](bellwether::Node), and deliveries become lines of JSON. It
//! stores no messages and decides nothing about them, so stopping or flooding it does not harm the mesh. No handler
//! blocks its thread. The manual (`reference/http.md`) has an example.

mod api;
mod durable;
mod gateway;
mod http;
mod messaging;
mod monitoring;
mod operating;
mod routes;

pub use self::gateway::{BindError, Gateway, ServeError};
pub use self::http::listener::TeamListener;
pub use self::http::socket_file::SocketError;
pub use self::messaging::phoenix::check_channel_frame;
pub use self::messaging::socket::check_socket_frames;
pub use self::operating::control::{Control, ControlRequest, Reloaded, Stage, Stop};
pub use self::routes::openapi_document;
pub use bellwether_delivery::{Beginning, BeginningError, ResumeTokenError};

/// Compiles the examples of the crate's page in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../manual/reference/http.md")]
struct Readme;
