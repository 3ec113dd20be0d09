//! The task that deletes the files of what streams no longer keep. It sleeps while nothing is appended, removed or read.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_mesh::on_disk;
use tokio::time::sleep;

use super::Homed;
use crate::rules::StreamId;
use crate::tasks::context::NodeContext;
use crate::tasks::homed::HOME_BYTES;
use crate::tasks::stream::{State, Stream};

/// Pause between two rounds while messages are appended.
const PAUSE: Duration = Duration::from_secs(1);

/// Goes through the open streams whenever something has changed.
pub(super) async fn run(homed: Weak<Homed>, node: Arc<NodeContext>) {
    let mut seen = BTreeMap::new();
    loop {
        let Some(streams) = homed.upgrade().map(|homed| homed.all_open()) else {
            return;
        };
        let is_busy = has_changed(&streams, &mut seen);
        let context = node.clone();
        let has_open_files = on_disk(&*node.disk, move || tidy(&context, &streams)).await;
        sleep(PAUSE).await;
        if !is_busy && !has_open_files {
            node.has_work().await;
        }
    }
}

/// Whether a stream has got messages since the last round. Frees the memory of the others.
fn has_changed(streams: &[Arc<Stream>], seen: &mut BTreeMap<StreamId, u64>) -> bool {
    let mut has_changed = false;
    for stream in streams {
        let last = stream.with_state(|state| state.last);
        if seen.insert(stream.id, last) == Some(last) {
            stream.with_state(State::drop_tail);
        } else {
            has_changed = true;
        }
    }
    seen.retain(|id, _| streams.iter().any(|stream| stream.id == *id));
    has_changed
}

/// Returns whether readers have left files open.
fn tidy(node: &NodeContext, streams: &[Arc<Stream>]) -> bool {
    let mut has_open_files = false;
    for stream in streams {
        if let Err(err) = stream.delete_old_files() {
            tracing::warn!(stream = %stream.name(), %err, "the oldest files of a stream cannot be deleted");
        }
        has_open_files |= stream.log.close_unused();
    }
    let bytes: u64 = streams.iter().map(|stream| stream.log.bytes()).sum();
    node.file_bytes.store(bytes, Ordering::Relaxed);
    node.set_full(bytes >= HOME_BYTES);
    has_open_files
}
