//! The journal with the ends of the feeds at each clean stop. By it, a later epoch tells readers how much they have missed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bellwether_broker::{Broker, EarlierEpoch, FeedEnd};
use bellwether_lock::Mutex;
use bellwether_message::Epoch;
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, Journal};
use serde::{Deserialize, Serialize};

/// Maximum number of stops in the journal. When full, the oldest goes: readers are told that its ends are unknown.
const MAX_STOPS: usize = 32;

/// A record of the journal, as JSON.
#[derive(Serialize, Deserialize)]
struct Stop {
    epoch: Epoch,
    ends: Vec<FeedEnd>,
}

#[derive(Debug, Default)]
pub(crate) struct CleanStops {
    /// `None` after the stop, and if the journal cannot be used.
    journal: Mutex<Option<Journal>>,
    ends: BTreeMap<Epoch, Vec<FeedEnd>>,
}

impl CleanStops {
    /// Reads the journal. May block.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        let read = |record: &[u8]| serde_json::from_slice::<Stop>(record).ok();
        match Journal::open_if_there(disk, StateFolder::stops(data_dir), "ends", read) {
            Ok((journal, stops)) => Self {
                journal: Mutex::new(Some(journal)),
                ends: stops.into_iter().map(|stop| (stop.epoch, stop.ends)).collect(),
            },
            Err(err) => {
                tracing::warn!(%err, "cannot read the last seqs of earlier epochs: readers are told that they are unknown");
                Self::default()
            }
        }
    }

    pub(crate) fn with_ends(&self, epoch: Epoch) -> EarlierEpoch {
        let ends = self.ends.get(&epoch).cloned().unwrap_or_default();
        EarlierEpoch { epoch, ends }
    }

    /// Adds the present epoch. Call it once the broker refuses publishes.
    pub(crate) async fn close(&self, broker: &Broker) {
        let Some(journal) = self.journal.lock().take() else {
            return;
        };
        let earlier = self.ends.clone().into_iter().rev().take(MAX_STOPS - 1);
        let all = earlier.chain([(broker.source().epoch, broker.feed_ends())]);
        let records: Vec<_> = all
            .filter_map(|(epoch, ends)| serde_json::to_vec(&Stop { epoch, ends }).ok())
            .collect();
        if let Err(err) = journal.write(records).await.and_then(|(_, written)| written) {
            tracing::warn!(%err, "cannot store the last seqs of this epoch: readers will be told that they are unknown");
        }
    }
}
