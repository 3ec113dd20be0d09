//! Tells the readers of a stream about the messages that a node's spool has lost or missed.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bellwether_broker::Gap;
use bellwether_message::{Envelope, MessageId, NodeId, Source};

/// For each node, the seqs that the stream lacks. That node's next message names them in a header.
#[derive(Debug, Default)]
pub(super) struct Missed {
    open: BTreeMap<NodeId, Seqs>,
    /// The messages of the present batch that follow such seqs.
    following: Vec<(MessageId, Seqs)>,
}

#[derive(Debug)]
struct Seqs {
    source: Arc<Source>,
    first: u64,
    last: u64,
}

impl fmt::Display for Seqs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Source { node, epoch } = &*self.source;
        write!(f, "{node}/{epoch}/{}-{}", self.first, self.last)
    }
}

impl Missed {
    /// Gaps in a row are one range. Of several epochs, the first says from where on messages are missing.
    pub(super) fn on_gap(&mut self, gap: &Gap) {
        let seqs = self.open.entry(gap.source.node.clone()).or_insert_with(|| Seqs {
            source: gap.source.clone(),
            first: gap.first,
            last: gap.last,
        });
        if seqs.source == gap.source {
            seqs.last = seqs.last.max(gap.last);
        }
    }

    /// Whether a node's next message has anything to tell.
    pub(super) fn has_gaps(&self) -> bool {
        !self.open.is_empty()
    }

    /// Takes the next message that will be added to the stream.
    pub(super) fn on_message(&mut self, message: &Envelope) {
        let seqs = self.open.remove(&message.source().node);
        self.following.extend(seqs.map(|seqs| (message.id(), seqs)));
    }

    /// The value of the header for a message of the present batch.
    pub(super) fn before(&self, message: &Envelope) -> Option<String> {
        let (_, seqs) = self.following.iter().find(|(id, _)| *id == message.id())?;
        Some(seqs.to_string())
    }

    /// Ends a batch.
    pub(super) fn on_added(&mut self) {
        self.following.clear();
    }
}
