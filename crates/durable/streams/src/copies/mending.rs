//! A node fetches the parts of a stream that its disk has damaged: the home from its holders, and a holder from the others.

use std::io;
use std::sync::Arc;

use bellwether_mesh::on_disk;
use bellwether_message::{Envelope, NodeId};
use bellwether_store::{StreamLog, StreamRewriter};

use super::{CopyError, Part, PartWanted, ask_about_copy};
use crate::directory::Directory;
use crate::log::stub_of;
use crate::rules::{LogOutline, Removed, StreamId, StreamName};

/// The files of a stream at a node that mends them.
#[derive(Debug)]
pub(crate) struct Mending {
    pub(crate) id: StreamId,
    pub(crate) name: StreamName,
    pub(crate) log: StreamLog,
    pub(crate) outline: LogOutline,
    pub(crate) removed: Arc<Removed>,
}

impl Mending {
    /// Asks each of the `sources` for what is still damaged. `seal` may block. Returns whether all have said what they
    /// have, and that could be written.
    pub(crate) async fn fetch_from(
        &self,
        directory: &Arc<Directory>,
        sources: &[NodeId],
        seal: impl Fn() -> io::Result<StreamRewriter> + Clone + Send + 'static,
    ) -> bool {
        let mut have_answered = true;
        for source in sources {
            let holes: Vec<_> = self.removed.others_among(self.log.damaged()).iter().collect();
            for hole in holes {
                if let Err(err) = self.fetch(directory, source, hole, seal.clone()).await {
                    tracing::debug!(stream = %self.name, node = %source, %err, "a damaged part of a stream cannot be fetched");
                    have_answered = false;
                    break;
                }
            }
        }
        have_answered
    }

    async fn fetch(
        &self,
        directory: &Arc<Directory>,
        source: &NodeId,
        (mut first, last): (u64, u64),
        seal: impl Fn() -> io::Result<StreamRewriter> + Clone + Send + 'static,
    ) -> Result<(), CopyError> {
        while first <= last {
            let wanted = PartWanted {
                first,
                last,
                log: self.outline.clone(),
                erased: self.removed.erasures.forgotten,
            };
            let ((), copied) = ask_about_copy(directory, source, Part(self.id, wanted), &[]).await?;
            if copied.is_empty() {
                break;
            }
            let (seal, removed) = (seal.clone(), self.removed.clone());
            // The source may not have erased removed messages yet, so they are written as stubs, without payloads.
            let stub = move |message: &Envelope| {
                let is_removed = removed.has(message.topic(), message.seq());
                is_removed.then(|| stub_of(message)).flatten()
            };
            let mended = on_disk(&*directory.node.disk, move || seal()?.mend(copied, stub)).await?;
            let Some((from, through)) = mended else { break };
            tracing::warn!(stream = %self.name, first = from, last = through, node = %source, "damaged messages of a stream were fetched from another node: check the disk of this one");
            first = through + 1;
        }
        Ok(())
    }
}
