//! The recorder: writes one process's part of a history.

use std::path::Path;
use std::sync::Arc;

use bellwether_history::{Kind, NodeEpoch, Writer};
use bellwether_lock::Mutex;
use bellwether_message::Digest;

use crate::clock::now_ns;

/// Appends events to a file, with timestamps of a clock that all processes of a host share. Cheap to clone.
///
/// Events that are only [appended](Self::append) are lost if the process is killed. Callers flush the record of a
/// publish before they publish, so that no message can be received without a recorded publish.
#[derive(Debug, Clone)]
pub struct Recorder {
    node_epoch: NodeEpoch,
    writer: Arc<Mutex<Writer>>,
}

impl Recorder {
    /// Opens a file for appending the events of one epoch of a node.
    pub fn open(path: &Path, node: &str, epoch: u64) -> std::io::Result<Self> {
        Ok(Self {
            node_epoch: NodeEpoch::new(node, epoch),
            writer: Arc::new(Mutex::new(Writer::append_to(path)?)),
        })
    }

    /// Returns a recorder for another node or epoch that writes to the same file.
    pub fn for_node(&self, node: &str, epoch: u64) -> Self {
        Self {
            node_epoch: NodeEpoch::new(node, epoch),
            writer: self.writer.clone(),
        }
    }

    /// Buffers an event with the current time.
    pub fn append(&self, kind: Kind) {
        let event = self.node_epoch.at(now_ns() / 1000, kind);
        self.writer.lock().append(&event).expect("a history can be written");
    }

    /// Writes all buffered events.
    pub fn flush(&self) {
        self.writer.lock().flush().expect("a history can be written");
    }

    /// Writes an event with the current time, and all buffered ones.
    pub fn write(&self, kind: Kind) {
        self.append(kind);
        self.flush();
    }
}

/// A hash (FNV-1a) by which a history distinguishes payloads.
pub fn fingerprint(payload: &[u8]) -> u64 {
    Digest::of(payload.iter().copied())
}
