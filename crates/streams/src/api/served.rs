//! Streams that are the log of a process. It alone changes their messages.

use std::sync::Arc;

use bellwether_mesh::on_disk;
use bellwether_message::Timestamp;

use crate::log::Erase;
use crate::requests::{PurgeError, StreamError};
use crate::rules::{Purge, StreamId};
use crate::serving::Homed;

impl Homed {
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
            stream.purge(Purge::all_through(through), Erase::Later).await?;
        }
        Ok(())
    }
}
