//! The key file of a running node: warns if it differs from the keys in use, and loads it when `bellwether keys` asks.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bellwether::audit::Change;
use bellwether::config::Secrets;
use bellwether_message::Timestamp;
use bellwether_problems::{Kind, Problem};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::reload::{Reloader, SECRETS};
use crate::key_socket;

/// Longest time for which a command, or a file system that hangs, delays other requests to the node.
const WITHIN: Duration = Duration::from_secs(3);
/// Who has loaded the keys, on `audit`.
const BY: &str = "bellwether keys";

#[derive(Default)]
pub(super) struct KeyWatch {
    file: Option<PathBuf>,
    listener: Option<Arc<UnixListener>>,
    /// A read that has not ended in time. No second read is begun beside it.
    reading: Option<JoinHandle<Option<anyhow::Result<Secrets>>>>,
    /// Whether the previous check has found a difference. A single one may be a command at work.
    has_differed: bool,
}

impl KeyWatch {
    /// Follows the file that the settings name now.
    pub(super) fn follow(&mut self, file: Option<PathBuf>) {
        if self.file != file {
            (self.listener, self.reading) = (file.as_deref().and_then(key_socket::listen).map(Arc::new), None);
            self.file = file;
        }
    }

    /// Waits for a command; `None` without a socket, or after an error. Cancel safe.
    pub(super) fn accept(&self) -> impl Future<Output = Option<UnixStream>> + use<> {
        let (listener, file) = (self.listener.clone(), self.file.clone());
        async move {
            let (listener, file) = listener.zip(file)?;
            loop {
                let (stream, _) = listener.accept().await.ok()?;
                if key_socket::may_ask(&stream, &file) {
                    return Some(stream);
                }
            }
        }
    }

    /// `None` if there is no file to read again, as after a start with a pipe, or if it takes too long.
    async fn read(&mut self) -> Option<anyhow::Result<Secrets>> {
        let file = self.file.clone()?;
        let read = move || file.is_file().then(|| Ok(Secrets::read(&file)?));
        let read = timeout(WITHIN, self.reading.get_or_insert_with(|| spawn_blocking(read))).await;
        let read = read.ok()?;
        self.reading = None;
        read.ok().flatten()
    }
}

impl Reloader {
    /// Raises or ends the warning about the key file. Call it at intervals.
    pub(super) async fn check_key_file(&mut self) {
        let is_in_use = |secrets: Secrets| secrets.is_same(&self.current.secrets);
        let differs = self.keys.read().await.is_some_and(|read| !read.is_ok_and(is_in_use));
        let (keeper, host) = (self.node.internals().keeper(), self.node.id());
        let problem = |words: String| Problem::new(Kind::KeysNotLoaded, host, words).context(json!({"node": host}));
        if std::mem::replace(&mut self.keys.has_differed, differs) && differs {
            keeper.hold(problem(format!(
                "the key file of {host} differs from the keys in use. To do: on {host}, finish the step with `bellwether keys`, or \
                 reload the node; if the change is not yours, undo it"
            )));
        } else if !differs {
            keeper.end(problem(format!("{host} uses the keys of its key file")));
        }
    }

    /// Answers a command. If that fails, the command reports it.
    pub(super) async fn serve_keys(&mut self, mut stream: UnixStream) {
        let loaded = match timeout(WITHIN, stream.read_u8()).await {
            Ok(Ok(key_socket::SHOW)) => Ok(()),
            Ok(Ok(key_socket::LOAD)) => self.load_keys().await,
            _ => return,
        };
        let answer = loaded.map_or_else(|err| json!({"error": format!("{err:#}")}), |()| self.shown_keys());
        let _ = timeout(WITHIN, stream.write_all(answer.to_string().as_bytes())).await;
    }

    /// Loads the keys alone: an error in the configuration must not keep a thief in.
    async fn load_keys(&mut self) -> anyhow::Result<()> {
        // It may have read the file before the change.
        self.keys.reading = None;
        let secrets = self.keys.read().await.context("the node cannot read its key file")??;
        if !secrets.is_same(&self.current.secrets) {
            self.node.replace_secrets(&secrets)?;
            self.current.secrets = secrets;
            let change = Change::new("configuration", self.node.id().as_str(), "reload");
            self.node
                .internals()
                .audit(BY, change.fields(json!({"changed": [SECRETS], "needs_restart": []})));
            // The listeners follow the node by themselves, but perhaps only after the answer.
            if let Some(keyring) = self.node.internals().watch_key_ring() {
                self.live_settings.access.replace_keyring(&keyring.borrow());
            }
        }
        Ok(())
    }

    fn shown_keys(&self) -> Value {
        let mut shown = json!(self.node.keys());
        shown["tokens"] = json!(self.live_settings.access.tokens_of_keys(Timestamp::now()));
        shown["cluster"] = json!(self.current.cluster);
        shown
    }
}
