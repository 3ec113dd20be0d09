//! Sends messages and alerts of a node to systems outside the mesh: webhooks and on-call services.
//!
//! The [rules] are plain state. Around them are tasks, connections and files.
//!
//! - A **webhook** is a worker of a work group for each of its instances. So its pending messages are kept where they
//!   were published, and a restart forgets none of them.
//! - An **on-call service** is sent the difference between the alerts of the mesh and the alerts that it was sent.
//! - Each endpoint has one sender, among the nodes that know the endpoint. All nodes share the progress, so another one
//!   can take over.

mod client;
mod endpoints;
mod evidence;
mod keys;
mod network;
mod on_call;
mod problems;
mod received;
mod reports;
pub mod rules;
mod seal;
mod sender;
mod sending;
mod settings;
mod shared;
mod trial;
mod view;
mod webhook;

pub use self::endpoints::{ChangeError, Endpoints};
pub use self::network::{Connection, HostNetwork, Network, Pending, Stream};
#[doc(hidden)]
pub use self::rules::masking::masked;
#[doc(hidden)]
pub use self::rules::quote::{Evidence, Logged};
pub use self::rules::told::Notification;
pub use self::settings::Settings;
pub use self::trial::Tested;
pub use self::view::EndpointView;

/// Compiles the examples of the crate's page in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../manual/reference/webhooks.md")]
struct Readme;
