//! Which instances of a node have history.

use std::path::Path;
use std::sync::Arc;

use bellwether_broker::{Broker, Storage};
use bellwether_config::{Config, Origin};
use bellwether_mesh::{Feature, Mesh, NodeHistory, TrendFeed};
use bellwether_message::{Instance, Source, WallClock};
use bellwether_store::Disk;
use bellwether_store::history::HistoryFiles;

use super::has_configured_storage;
use crate::internals::Internals;
use crate::messaging::Messaging;
use crate::node::Node;

/// The instances in memory that are written behind their publishers. They have a copy, too.
const WRITTEN: [Instance; 3] = [Instance::Logging, Instance::Health, Instance::Lifecycle];

/// The instances that are stored anyway, and only get a copy.
const STORED: [Instance; 3] = [Instance::Alerts, Instance::Audit, Instance::Security];

/// Opens the history, if the node keeps any. Call it once the stored instances are attached to the broker.
///
/// `disk` must not be watched: a write of history that fails is no reason for an alert, or to move streams.
pub(crate) fn open(
    disk: Arc<dyn Disk>,
    data_dir: &Path,
    config: &Config,
    broker: &Broker,
    clock: WallClock,
) -> Option<Arc<NodeHistory>> {
    if !config.keeps_history || config.history_bytes == 0 {
        return None;
    }
    let may_reach_disk = |instance: &Instance| {
        broker.settings(*instance).storage != Storage::Memory || !has_configured_storage(config, *instance)
    };
    let has_default_copies = |instance: &Instance| {
        broker.settings(*instance).copies == 0
            && config.origin(&format!("instances.{instance}.copies")) == Origin::Program
    };
    let in_memory = WRITTEN.into_iter().filter(|instance| broker.store(*instance).is_none());
    let written: Vec<Instance> = in_memory.filter(may_reach_disk).collect();
    let copied = WRITTEN
        .into_iter()
        .chain(STORED)
        .filter(may_reach_disk)
        .filter(has_default_copies);
    let trends = may_reach_disk(&Instance::Metrics).then(|| {
        // Configured copies have the messages of `metrics`, and so do not replace the copy of the trends.
        let is_copied = has_default_copies(&Instance::Metrics) || broker.settings(Instance::Metrics).copies > 0;
        TrendFeed::new(&config.cluster, Source::clone(broker.source()), clock, is_copied)
    });

    let files = HistoryFiles::open(disk, data_dir, broker.source().clone(), &written, config.history_bytes);
    if let Err(err) = files.delete_superseded(|epoch| broker.has_continued(epoch)) {
        tracing::warn!(%err, "cannot delete the history of an epoch that was taken over: its messages are there twice");
    }
    Some(NodeHistory::new(
        files,
        broker,
        &config.cluster,
        written,
        copied.collect(),
        trends,
    ))
}

impl Messaging {
    /// Whether the replays of clients read the history of an instance, once another member keeps one.
    pub(crate) fn may_read_history(&self, instance: Instance) -> bool {
        let has_own = self.history.as_ref().is_some_and(|history| history.covers(instance));
        has_own || self.broker.settings(instance).copies == 0 && can_have_history(instance)
    }
}

fn can_have_history(instance: Instance) -> bool {
    WRITTEN.contains(&instance) || STORED.contains(&instance)
}

impl Node {
    /// Whether the replays of clients read the history of an instance. A node that keeps none reads that of the others.
    pub(crate) fn reads_history(&self, instance: Instance) -> bool {
        self.has_history(instance)
            || self.broker().settings(instance).copies == 0 && self.internals().may_be_in_history(instance)
    }
}

impl Internals<'_> {
    /// Whether the history of this node, or of another member, may have messages of an instance.
    pub fn may_be_in_history(self, instance: Instance) -> bool {
        let elsewhere = |mesh: &Mesh| !mesh.others().iter().all(|node| mesh.is_without(node, Feature::History));
        self.node.has_history(instance) || can_have_history(instance) && self.node.mesh().is_some_and(elsewhere)
    }
}
