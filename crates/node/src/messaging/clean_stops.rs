//! The journal with the ends of the feeds at each clean stop. By it, a later epoch tells readers how much they have missed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bellwether_broker::{Broker, EarlierEpoch, FeedEnd};
use bellwether_lock::Mutex;
use bellwether_mesh::Mesh;
use bellwether_message::{Epoch, Instance};
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, Journal};
use serde::{Deserialize, Serialize};

/// Maximum number of stops in the journal. When full, the oldest goes: readers are told that its ends are unknown.
const MAX_STOPS: usize = 32;

/// A record of the journal, as JSON.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Stop {
    epoch: Epoch,
    /// Empty if the epoch was spoilt.
    ends: Vec<FeedEnd>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_spoilt: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    steady_until: Option<i64>,
}

#[derive(Debug, Default)]
pub(crate) struct CleanStops {
    /// `None` after the stop, and if the journal cannot be used.
    journal: Mutex<Option<Journal>>,
    stops: BTreeMap<Epoch, Stop>,
}

impl CleanStops {
    /// Reads the journal. May block.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        let read = |record: &[u8]| serde_json::from_slice::<Stop>(record).ok();
        match Journal::open_if_there(disk, StateFolder::stops(data_dir), "ends", read) {
            Ok((journal, stops)) => Self {
                journal: Mutex::new(Some(journal)),
                stops: stops.into_iter().map(|stop| (stop.epoch, stop)).collect(),
            },
            Err(err) => {
                tracing::warn!(%err, "cannot read the last seqs of earlier epochs: readers are told that they are unknown");
                Self::default()
            }
        }
    }

    pub(crate) fn with_ends(&self, epoch: Epoch) -> EarlierEpoch {
        let Stop {
            ends,
            is_spoilt,
            steady_until,
            ..
        } = self.stops.get(&epoch).cloned().unwrap_or_default();
        EarlierEpoch {
            epoch,
            ends,
            steady_until,
            is_spoilt,
        }
    }

    /// Adds the present epoch. Call it once the broker refuses publishes.
    pub(crate) async fn close(&self, broker: &Broker, mesh: Option<&Mesh>) {
        let Some(journal) = self.journal.lock().take() else {
            return;
        };
        let (epoch, is_spoilt) = (broker.source().epoch, broker.is_spoilt());
        let ends = if is_spoilt { Vec::new() } else { broker.feed_ends() };
        let timeline = mesh.map(|mesh| broker.timeline(Instance::Events, mesh.uptime()));
        let steady_until = timeline
            .filter(|_| !is_spoilt)
            .and_then(|timeline| timeline.steady_until());
        let present = Stop {
            epoch,
            ends,
            is_spoilt,
            steady_until,
        };
        let all = self.stops.values().rev().take(MAX_STOPS - 1).chain([&present]);
        let records: Vec<_> = all.filter_map(|stop| serde_json::to_vec(stop).ok()).collect();
        if let Err(err) = journal.write(records).await.and_then(|(_, written)| written) {
            tracing::warn!(%err, "cannot store the last seqs of this epoch: readers will be told that they are unknown");
        }
    }
}
