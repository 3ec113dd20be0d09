//! A running node that a command of `keys` asks for its keys, and has load its key file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow};
use bellwether_client::Client;
use bellwether_message::KeyId;
use serde::Deserialize;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::node_keys::NodeKeys;
use crate::failure::{Failure, print_stderr};
use crate::key_socket;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub(super) enum RunningNode {
    /// By the name of its [socket](key_socket), and its key file.
    Socket(String, PathBuf),
    /// With the user's own token: a node on another system than Linux, or in another container.
    Http(Client),
}

impl RunningNode {
    pub(super) async fn keys(&self) -> Result<NodeKeys, Failure> {
        match self {
            Self::Socket(name, file) => Ok(ask(name, file, key_socket::SHOW).await?),
            Self::Http(client) => Ok(client.get("/v1/keys").await?),
        }
    }

    /// Has the node load its key file, and fails unless it has exactly these keys afterwards.
    pub(super) async fn load(&self, ids: &[KeyId]) -> Result<(), Failure> {
        let has_changed = match self {
            Self::Socket(name, file) => ask(name, file, key_socket::LOAD).await.map(|_| false)?,
            Self::Http(client) => reload(client).await?,
        };
        match self.keys().await {
            Ok(keys) if keys.are(ids) => Ok(()),
            Ok(_) => Err(
                Failure::new("it has reloaded its keys, but they are not those of the file")
                    .hint("Is it another node's file? Name the right node with --node, or the right file with --file."),
            ),
            // The caller may not view the keys, or its token has ended with a removed key.
            Err(Failure::Failed { error, .. }) if has_changed => {
                print_stderr(format_args!(
                    "the node has reloaded its keys, but they could not be checked: {error:#}"
                ));
                Ok(())
            }
            Err(err) => Err(err),
        }
    }
}

async fn ask(name: &str, file: &Path, request: u8) -> anyhow::Result<NodeKeys> {
    let exchange = async {
        let (mut stream, mut answer) = (key_socket::connect(name, file).await?, Vec::new());
        stream.write_u8(request).await.ok()?;
        stream.read_to_end(&mut answer).await.ok()?;
        serde_json::from_slice::<Value>(&answer).ok()
    };
    let answer = timeout(ANSWER_WITHIN, exchange).await.ok().flatten();
    let answer = answer.context("the node of this key file does not answer")?;
    match answer["error"].as_str() {
        Some(error) => Err(anyhow!("{error}")),
        None => Ok(NodeKeys::deserialize(answer)?),
    }
}

/// Makes the node reload its configuration. Returns whether its secrets have changed.
async fn reload(client: &Client) -> Result<bool, Failure> {
    match client.post::<Value>("/v1/reload", "").await {
        Ok(reloaded) => Ok(reloaded["changed"]
            .as_array()
            .is_some_and(|all| all.contains(&"secrets".into()))),
        Err(err) => Err(anyhow!("{err}").into()),
    }
}
