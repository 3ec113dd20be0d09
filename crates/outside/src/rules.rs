//! Endpoints: systems outside the mesh that are sent messages or alerts.
//!
//! - [`endpoint`]: endpoints, and the validation of their settings.
//! - [`address`]: the addresses that a node may connect to for an endpoint.
//! - [`signature`]: how requests are signed.
//! - [`pace`]: when the next request is sent after a failure, and when a message is given up.
//! - [`health`]: whether an endpoint works, and when it is disabled.
//! - [`incident`]: the notices for an on-call service about the alerts of the mesh.
//! - [`agenda`]: which of them are in the next request.
//! - [`notice`]: the bodies of these requests.
//! - [`received`]: alerts that Prometheus sends.
//! - [`turn`]: which node sends.
//!
//! All of it is plain state: time is passed in, and nothing is sent here.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

pub mod agenda;
pub(crate) mod doubt;
pub(crate) mod flapping;
pub mod health;
pub(crate) mod heartbeat;
pub mod incident;
pub(crate) mod masking;
pub mod notice;
pub mod pace;
pub(crate) mod quote;
pub mod received;
pub(crate) mod remembered;
pub(crate) mod returns;
pub(crate) mod sequel;
pub mod signature;
pub(crate) mod told;
pub mod turn;
pub(crate) mod updates;
pub(crate) mod waiting;

pub use bellwether_config::endpoint::{
    self, Endpoint, EndpointName, EndpointNameError, EndpointUrl, Kind, MAX_NAME_BYTES, Secret, SecretError, Url,
    UrlError, address, endpoint_of,
};
