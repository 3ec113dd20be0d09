//! Saves a stream part by part, wherever its home is, and restores it at this node.

use bytes::Bytes;

use super::Streams;
use crate::backup::{BackupPart, RestoreError};
use crate::questions::{BackupCursor, Head, OrRefused, Save, split_head, unreadable_answer};
use crate::requests::StreamError;
use crate::rules::StreamName;

impl Streams {
    /// Reads the first part of a backup, or the one `after` a cursor. That is a first part again if the stream has changed
    /// too much meanwhile. A part may have no messages, while the home mends or rewrites its files.
    #[doc(hidden)]
    pub async fn save_part(&self, name: &StreamName, after: Option<BackupCursor>) -> Result<BackupPart, StreamError> {
        let stream = self.0.directory.find(name).await?;
        let question = Save(stream.id, after).into();
        let (answer, home) = self.0.router.send_to_home(&stream.home, question).await?;
        let answer = Bytes::from(answer.0);
        let (head, groups) = split_head::<OrRefused<Head>>(&answer).ok_or_else(|| unreadable_answer(&home))?;
        let head = head.map_err(|refused| refused.of_stream(name, &home))?;
        BackupPart::new(head, answer.slice_ref(groups)).ok_or_else(|| unreadable_answer(&home))
    }

    /// Takes the next part of a backup. With the last part, this node is the home of the stream. The future must not be
    /// dropped.
    #[doc(hidden)]
    pub async fn restore_part(&self, part: &BackupPart) -> Result<(), RestoreError> {
        self.0.restores.restore_part(part).await
    }

    /// Waits until a restored stream can be read, and captures what is published on its topics.
    #[doc(hidden)]
    pub async fn open_restored(&self, name: &StreamName) -> Result<(), StreamError> {
        if let Some(stream) = self.0.serving.here(&self.0.directory.find(name).await?).await? {
            stream.bridge.live().await;
        }
        Ok(())
    }
}
