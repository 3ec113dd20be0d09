//! The health of the services of the mesh, and the tags of its hosts.
//!
//! Each node keeps the last health of the services that report through it. A list asks all nodes.

mod alerting;
mod asking;
mod deputies;
mod file;

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_catalogue::families::health::{ComponentHealth, NodeStatus};
use bellwether_catalogue::field::Object;
use bellwether_lock::Mutex;
use bellwether_message::Draft;
#[doc(inline)]
pub use bellwether_message::views::{
    HostInfo, HostList, Service, ServiceCounts, ServiceHost, ServiceList, ServiceStatus, Tags,
};

use self::alerting::{Alerting, removing};
#[doc(inline)]
pub use self::asking::Forgotten;
use self::deputies::Deputies;
use self::file::ServicesFile;
pub(crate) use self::file::write_last;
use crate::alerts::AlertsPart;
use crate::alerts::silences::OwnProfile;
use crate::context::Part;
use crate::rules::budget::Budget;
use crate::rules::services::{Cards, MAX_ENTRIES, Report, ServiceTable, stopped_service};

const PERIOD: Duration = Duration::from_secs(1);
/// Log lines about reports that the table refuses.
const LOGGING: Budget = Budget::new(Duration::from_secs(600), 0);

pub(crate) type ServicesPart = Part<ServicesState, AlertsPart>;

/// What a node knows of services. No other lock is taken while one of its locks is held.
#[derive(Debug)]
pub(crate) struct ServicesState {
    table: Mutex<ServiceTable>,
    cards: Mutex<Cards>,
    /// The names of this node's checks; `None` until the program has said them.
    checks: Mutex<Option<BTreeSet<String>>>,
    file: Mutex<ServicesFile>,
    logging: Mutex<Budget>,
}

impl Default for ServicesState {
    fn default() -> Self {
        Self {
            table: Mutex::default(),
            cards: Mutex::default(),
            checks: Mutex::default(),
            file: Mutex::default(),
            logging: Mutex::new(LOGGING),
        }
    }
}

/// The services of the mesh, as one node finds them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Services {
    node: ServicesPart,
}

impl ServicesPart {
    pub(crate) fn services(&self) -> Services {
        Services { node: self.clone() }
    }

    /// Keeps what a message that this node has published on `health` says about a service.
    pub(crate) fn record_health(&self, draft: &Draft) {
        let Some(report) = Report::read(draft, self.id()) else {
            return;
        };
        alerting::end_store_failure(self, &report);
        let state = &self.state;
        let is_named = |checks: &BTreeSet<String>| checks.contains(&report.service);
        let is_check = report.node == self.id().as_str() && state.checks.lock().as_ref().is_some_and(is_named);
        let (at, now) = (self.now(), self.uptime());
        let is_kept = state.table.lock().on_report(report, is_check, at, now);
        if !is_kept && state.logging.lock().take(1, now) {
            tracing::warn!(
                max = MAX_ENTRIES,
                "the health of further services is not kept: remove old ones with `bellwether services NAME --forget`"
            );
        }
    }

    /// Removes a service if a message that this node has published says that it has stopped in order.
    pub(crate) fn record_stop(&self, draft: &Draft) {
        if let Some((service, node)) = stopped_service(draft, self.id()) {
            remove(self, &service, node.as_deref());
        }
    }
}

impl Services {
    /// The services that report through this node, by name. No other node is asked.
    pub fn here(&self) -> Vec<(String, ServiceHost)> {
        let table = self.node.state.table.lock();
        let entries = table.entries();
        entries
            .map(|entry| (entry.service.clone(), entry.view(self.node.id())))
            .collect()
    }

    /// How many reports this node has not kept because it had 1,024 services.
    pub fn refused(&self) -> u64 {
        self.node.state.table.lock().refused
    }

    /// Names the checks that the program runs for this node. The services of its earlier checks are removed.
    #[doc(hidden)]
    pub fn set_checks(&self, names: BTreeSet<String>) {
        let state = &self.node.state;
        *state.checks.lock() = Some(names.clone());
        removing(&self.node, None, |table| table.keep_checks(&names));
    }

    /// Publishes the result of a check, also while the integration is disabled.
    #[doc(hidden)]
    pub fn report_check(&self, name: &str, status: NodeStatus, details: Object) {
        let message = ComponentHealth::new(name, self.node.id(), status).details(details);
        if let Err(err) = self.node.publish_typed(&message, None) {
            tracing::debug!(check = name, %err, "cannot publish the result of a check");
        }
    }
}

/// Removes a service, on one host or on all. Returns the hosts on which it was known.
fn remove(node: &ServicesPart, service: &str, host: Option<&str>) -> Vec<String> {
    let here = host.is_none_or(|host| host == node.id().as_str()).then_some(service);
    removing(node, here, |table| table.remove(service, host))
}

/// Finds silent services, raises their alerts, and keeps the table on disk and its names at other nodes.
pub(crate) async fn run(node: ServicesPart) {
    let state = &node.state;
    asking::answer_nodes(&node);
    deputies::answer_nodes(&node);
    file::restore(&node).await;
    let checks = state.checks.lock().clone();
    if let Some(checks) = checks {
        removing(&node, None, |table| table.keep_checks(&checks));
    }
    let watching = async {
        let (mut ticks, mut alerting) = (node.interval(PERIOD), Alerting::default());
        let mut profile = OwnProfile::default();
        loop {
            ticks.tick().await;
            let (at, now) = (node.now(), node.uptime());
            node.integration.apply_intervals(now);
            // The reports of a suspended host have not arrived yet.
            if !node.doubts_itself() {
                state.table.lock().on_tick(at, now);
            }
            let names = state
                .table
                .lock()
                .entries()
                .map(|entry| entry.service.clone())
                .collect();
            profile.check(&node.uses, names);
            alerting.check(&node);
        }
    };
    // Apart from the alerts, which must not wait for a disk or a peer.
    let keeping = async {
        let (mut ticks, mut deputies) = (node.interval(PERIOD), Deputies::default());
        loop {
            ticks.tick().await;
            deputies.check(&node).await;
            file::write_if_due(&node).await;
        }
    };
    tokio::join!(watching, keeping);
}
