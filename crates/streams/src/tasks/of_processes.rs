//! Streams that are the log of a process. It alone changes their messages.

use std::sync::Arc;

use crate::rules::{Definition, Expect, Purge, StreamId, StreamName, StreamSettings};
use bellwether_mesh::on_disk;
use bellwether_message::{Draft, Timestamp};

use super::home::Home;
use super::{Append, AppendError, PurgeError, StreamError};

impl Home {
    /// The streams that are logs of processes. Branches are none: their topics belong to another stream.
    pub fn logs_of_processes(&self) -> Vec<Definition> {
        self.with_table(|table| {
            let is_log = |settings: &StreamSettings| settings.process.is_some();
            let all = table.definitions.present().filter(|known| !known.is_branch);
            let logs = all.filter(|known| known.settings.as_ref().is_some_and(is_log));
            logs.cloned().collect()
        })
    }

    /// Whether a stream has the jobs of a process.
    pub fn is_log_of_process(&self, id: StreamId) -> bool {
        self.with_table(|table| {
            let settings = table.definitions.by_id(id).and_then(|known| known.settings.as_ref());
            settings.is_some_and(|settings| settings.process.is_some())
        })
    }

    /// Appends for a process, if the log still ends with the number `last`.
    pub async fn append_to_log(
        self: &Arc<Self>,
        name: &StreamName,
        drafts: Vec<Draft>,
        last: u64,
    ) -> Result<(), AppendError> {
        let mut drafts = drafts.into_iter();
        let Some(first) = drafts.next() else { return Ok(()) };
        let mut append = drafts.fold(Append::new(first, Expect::Any), |all, next| all.and(next, Expect::Any));
        (append.expect_last, append.is_of_process) = (Some(last), true);
        self.append(name, append).await.map(drop)
    }

    /// Deletes a log, which [`Streams::delete`](super::Streams::delete) refuses.
    pub async fn delete_log(self: &Arc<Self>, name: &StreamName) -> Result<(), StreamError> {
        self.delete(name).await.map(drop)
    }

    /// A number up to which all messages of a log are older than `time`: the end of a file, or 0.
    pub async fn last_before(self: &Arc<Self>, id: StreamId, time: Timestamp) -> Result<u64, StreamError> {
        let stream = self.open_own(id).await?;
        let log = stream.log.clone();
        let first = on_disk(&*stream.node.disk, move || log.number_at(time)).await;
        Ok(first.saturating_sub(1))
    }

    /// Removes the messages of a log that are before the number `needed`.
    pub async fn trim_log(self: &Arc<Self>, id: StreamId, needed: u64) -> Result<(), PurgeError> {
        let (stream, through) = (self.open_own(id).await?, needed.saturating_sub(1));
        if through >= stream.figures().first {
            let (pattern, from) = (None, None);
            stream.purge(Purge { pattern, from, through }).await?;
        }
        Ok(())
    }

    /// Lets new settings keep the process of a stream. Whoever does not set the process can only change the copies.
    pub(super) fn keep_process(
        &self,
        name: &StreamName,
        settings: &mut StreamSettings,
        before: &StreamSettings,
    ) -> Result<(), StreamError> {
        match (&before.process, &settings.process) {
            (None, Some(_)) => Err(self.refusal(
                name,
                format!("`{name}` is a stream: choose another name for the process"),
            )),
            (Some(_), None) => {
                let mut kept = before.clone();
                (kept.copies, settings.process) = (settings.copies, before.process.clone());
                match *settings == kept {
                    true => Ok(()),
                    false => Err(self.belongs_to_process(name)),
                }
            }
            _ => Ok(()),
        }
    }

    pub(super) fn belongs_to_process(&self, name: &StreamName) -> StreamError {
        self.refusal(name, format!(
            "`{name}` is the log of a process, which alone adds and removes its messages: change or delete the process"
        ))
    }

    pub(super) fn refusal(&self, name: &StreamName, words: String) -> StreamError {
        let home = self.get(name).map_or_else(|| self.own().clone(), |log| log.home);
        StreamError::Refused { home, words }
    }
}
