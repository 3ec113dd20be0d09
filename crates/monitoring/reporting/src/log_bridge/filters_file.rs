//! The file in which a node keeps the published log filters. The other nodes know the same, but all may stop at once.

use std::sync::Arc;
use std::time::Duration;

use bellwether_store::read_records;
use bellwether_store::states::LOG_FILTERS;
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::context::records::{decode, encode};
use crate::log_bridge::LogsPart;
use crate::rules::log_filter::PublishedFilter;

/// Time after a failed write until the next one.
const PAUSE: Duration = Duration::from_secs(10);

/// What the file has. A write holds the lock until it is over, also if its task has ended meanwhile.
#[derive(Debug, Default)]
pub(super) struct FiltersFile(Arc<Mutex<Vec<PublishedFilter>>>);

/// Reads what an earlier epoch has stored. Blocks, so that the filters apply to the first log entry.
pub(crate) fn restore(node: &LogsPart) {
    let stored: Vec<PublishedFilter> = node.file(LOG_FILTERS).read(
        "some log filters in a file cannot be read: they are known only if another node has them",
        |content| decode(read_records(content).unwrap_or((Vec::new(), 1))),
    );
    node.state.published_filters.learn(stored.clone());
    // Nothing else has run yet.
    if let Ok(mut written) = node.state.filters_file.0.try_lock() {
        *written = stored;
    }
}

/// Writes the file after each change.
pub(super) async fn keep(node: &LogsPart) {
    let mut changes = node.state.published_filters.changes();
    loop {
        while !write(node).await {
            sleep(PAUSE).await;
        }
        // Cannot fail: the node has the sender.
        let _ = changes.changed().await;
    }
}

/// Writes the filters unless the file has them. Returns false after a failure, which the health of the disk reports.
pub(crate) async fn write(node: &LogsPart) -> bool {
    let mut written = node.state.filters_file.0.clone().lock_owned().await;
    let known = node.state.published_filters.share();
    if *written == known {
        return true;
    }
    let file = node.file(LOG_FILTERS);
    let writing = node.file_work.spawn(move || {
        let is_written = file.write(&encode(&known)).is_ok();
        if is_written {
            *written = known;
        }
        is_written
    });
    writing.await.unwrap_or(false)
}
