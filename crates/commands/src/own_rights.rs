//! Asks a node what the client of a command may do there.

use bellwether_client::Client;
use bellwether_message::Instance;
use serde::Deserialize;

/// A part of the answer of `GET /v1/me`.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct OwnRights {
    pub(crate) closed_instances: Vec<ClosedInstance>,
    /// Whether every account may do everything, because the system does not tell the node who connects.
    pub(crate) accounts_unknown: bool,
}

/// An instance in which the client may receive nothing.
#[derive(Debug, Deserialize)]
pub(crate) struct ClosedInstance {
    pub(crate) instance: Instance,
    pub(crate) reason: String,
}

impl OwnRights {
    /// Knows of no restriction if the node does not answer. The command's own request then names the cause.
    pub(crate) async fn ask(client: &Client) -> Self {
        client.get("/v1/me?program").await.unwrap_or_default()
    }
}
