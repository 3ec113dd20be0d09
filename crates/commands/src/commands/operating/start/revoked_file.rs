//! The list of revoked tokens, reloaded whenever its file changes.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use bellwether_access::{Access, Revoked};
use tokio::time::{MissedTickBehavior, interval};

use super::files::{Stamp, stamp};

/// Interval between checks of the file.
const PERIOD: Duration = Duration::from_millis(500);
/// Largest list, in bytes: almost a million IDs. A larger list is not read: the previous list stays in force, and a
/// node does not start.
const MAX_BYTES: usize = 16 << 20;

/// The file, and its state when it was last read.
#[derive(Clone)]
pub(super) struct RevokedFile {
    path: PathBuf,
    seen: Option<Stamp>,
    /// The last problem that was logged, so that each is logged once.
    last_warning: Option<String>,
}

impl RevokedFile {
    /// Reads the list before it is used. Returns no tokens if the file does not exist: at a start nothing is revoked
    /// then, later all revoked tokens stay revoked.
    pub(super) fn read(path: &Path) -> anyhow::Result<(Self, Option<Revoked>)> {
        let mut file = Self {
            path: path.to_owned(),
            seen: None,
            last_warning: None,
        };
        let context = || format!("cannot read the revoked tokens in {}", file.path.display());
        let metadata = match std::fs::metadata(&file.path) {
            Ok(metadata) => metadata,
            Err(err) if err.kind() == ErrorKind::NotFound => {
                file.warn_once("the list of revoked tokens does not exist".to_owned());
                return Ok((file, None));
            }
            Err(err) => return Err(err).with_context(context),
        };
        let text = bellwether_text::read(&file.path, MAX_BYTES).with_context(context)?;
        let (revoked, err) = Revoked::parse(&text);
        if let Some(err) = err {
            return Err(err).with_context(|| format!("the list of revoked tokens in {}", file.path.display()));
        }
        file.seen = Some(stamp(&metadata));
        Ok((file, Some(revoked)))
    }

    /// Watches the file, forever. While it cannot be read, revoked tokens stay revoked.
    pub(super) async fn watch(mut self, access: &Access) {
        let mut ticks = interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            match self.read_if_changed().await {
                Ok(None) => {}
                Ok(Some(text)) => self.apply(&text, access),
                Err(err) => self.warn_once(format!("the list of revoked tokens cannot be read: {err}")),
            }
        }
    }

    /// Returns the text if the file has changed.
    async fn read_if_changed(&mut self) -> io::Result<Option<Vec<u8>>> {
        let metadata = match tokio::fs::metadata(&self.path).await {
            // The file did not exist before either.
            Err(err) if err.kind() == ErrorKind::NotFound && self.seen.is_none() => return Ok(None),
            found => found?,
        };
        let stamp = stamp(&metadata);
        if self.seen == Some(stamp) {
            return Ok(None);
        }
        // If the file is written while it is read, its stamp changes and it is read again.
        let path = self.path.clone();
        let text = tokio::task::spawn_blocking(move || bellwether_text::read(&path, MAX_BYTES)).await??;
        self.seen = Some(stamp);
        Ok(Some(text))
    }

    /// Applies a changed list. If it has an invalid line or is empty, as a failed copy leaves it, tokens that were
    /// revoked before stay revoked.
    fn apply(&mut self, text: &[u8], access: &Access) {
        let (revoked, err) = Revoked::parse(text);
        tracing::info!(tokens = revoked.len(), "list of revoked tokens loaded");
        if err.is_none() && !revoked.is_empty() {
            access.set_revoked(revoked);
            self.last_warning = None;
            return;
        }
        let total = access.add_revoked(revoked);
        let problem = match err {
            Some(err) => err.to_string(),
            None if total > 0 => "the list is empty; reload the node to accept its tokens again".to_owned(),
            None => return,
        };
        self.warn_once(format!("tokens that were revoked before stay revoked: {problem}"));
    }

    fn warn_once(&mut self, message: String) {
        if self.last_warning.as_ref() != Some(&message) {
            tracing::warn!(path = %self.path.display(), what = message, "revoked tokens");
            self.last_warning = Some(message);
        }
    }
}
