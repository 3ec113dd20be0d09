//! Reports, problems and snapshots.

#[doc(hidden)]
pub mod backend_lists;
mod clients;
pub(crate) mod disk_alerts;
pub(crate) mod os_process;
pub(crate) mod problems;
pub(crate) mod reporting;
pub(crate) mod snapshot;

use std::sync::Arc;

use bellwether_config::Config;
use bellwether_lock::Mutex;
use bellwether_reporting::{InstanceInfo, ReportingNode};

use crate::messaging::Messaging;
use crate::messaging::requests::RequestGuard;
use crate::node::Node;

/// What a node keeps for its reports.
#[derive(Debug)]
pub(crate) struct Monitoring {
    pub(crate) reporting: ReportingNode,
    pub(crate) request_guard: Arc<RequestGuard>,
    /// For snapshots. `None` if the node serves no NATS clients.
    nats_own_subjects: Option<bool>,
    budget: Mutex<clients::Budget>,
}

impl Monitoring {
    pub(crate) fn start(config: &Config, bus: &Messaging) -> Self {
        let (broker, mesh, supervisor) = (bus.broker.clone(), bus.mesh.clone(), bus.supervisor.clone());
        let health = bus.disk_health_of_files();
        let files = (bus.data_dir.as_path(), &health, bus.disk().clone(), bus.was_writable);
        let reporting = ReportingNode::start(broker, mesh, supervisor, config, files, bus.spans.publish_observer());
        ReportingNode::start_trends(&reporting, bus.history.clone());
        let services = reporting.services();
        let own = bus.broker.source().node.clone();
        let request_guard = Arc::new(RequestGuard {
            broker: bus.broker.clone(),
            tags: Box::new(move || services.tags_of(&own)),
        });
        Self {
            reporting,
            request_guard,
            nats_own_subjects: config.nats.map(|_| config.nats_own_subjects),
            budget: Mutex::default(),
        }
    }
}

/// # Figures of instances
impl Node {
    /// All ten instances with their totals, sizes and limits.
    pub fn instances(&self) -> Vec<InstanceInfo> {
        self.reporting().instances()
    }

    pub(crate) fn reporting(&self) -> &ReportingNode {
        &self.monitoring().reporting
    }
}
