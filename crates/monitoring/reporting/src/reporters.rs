//! Reporters: parts of a node that publish their observations.
//!
//! Each reporter is an ordinary client of its node, and nothing else depends on it. Reporters publish while the
//! integration is enabled; one that is disabled by its own setting does not run at all.

mod bus;
mod clock;
mod duplicates;
mod expiries;
pub(crate) mod health;
pub(crate) mod lives;
mod members;
mod meshes;
mod metrics;
mod peers;
pub(crate) mod system;
mod too_old;
mod units;
mod zones;

use std::sync::Arc;
use std::time::Duration;

use bellwether_config::IntegrationSettings;
use bellwether_lock::Mutex;
use bellwether_mesh::Mesh;
use bellwether_message::Timestamp;
use bellwether_problems::Kind;

use crate::alerts::AlertsPart;
use crate::context::ticks::if_any;
use crate::context::{Part, measure_lateness};
use crate::rules::bus_rules::BusRule;
use crate::rules::mesh_identity::MeshIdentity;

pub(crate) type ReportersPart = Part<Findings, AlertsPart>;

/// What the reporters have found, as far as others ask for it.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// When the certificate of the listeners expires.
    certificate: Mutex<Option<Timestamp>>,
    mesh_identity: Mutex<MeshIdentity>,
}

/// Runs the reporters that the settings enable. Each is restarted when a setting that it uses changes.
pub(crate) fn spawn(node: &ReportersPart) {
    let settings = node.integration.settings.borrow().clone();
    let supervisor = &node.supervisor;
    if settings.report_system {
        supervisor.spawn_forever("report system", system::run(node.clone()));
    }
    let members = |s: &IntegrationSettings| s.report_members.then_some(());
    let run = |node, _| members::run(node);
    supervisor.spawn_forever("report members", restart_on_change(node.clone(), members, run));
    supervisor.spawn_forever("watch the node", watch_node(node.clone()));
    if let Some(mesh) = node.mesh() {
        members::answer_nodes(mesh);
        supervisor.spawn_forever("measure lateness", measure_lateness(Arc::clone(node)));
        supervisor.spawn_forever("watch the mesh", watch_mesh(node.clone(), mesh.clone()));
    }
}

async fn watch_node(node: ReportersPart) {
    let health = |s: &IntegrationSettings| {
        let limits = (s.resource_warning, s.resource_critical, s.resources.clone());
        s.report_health.then_some((s.health_interval, s.report_mounts, limits))
    };
    let units = |s: &IntegrationSettings| (s.report_health && s.report_units).then_some(s.health_interval);
    let metrics = |s: &IntegrationSettings| s.report_metrics.then_some(s.metrics_interval);
    tokio::join!(
        restart_on_change(node.clone(), health, health::run),
        restart_on_change(node.clone(), units, units::run),
        restart_on_change(node.clone(), instances_interval, bus::run),
        restart_on_change(node.clone(), metrics, metrics::run),
    );
}

async fn watch_mesh(node: ReportersPart, mesh: Mesh) {
    let zones = mesh
        .zone()
        .map(|zone| zones::run(node.clone(), mesh.clone(), zone.clone()));
    tokio::join!(
        clock::run(node.clone()),
        meshes::run(node.clone()),
        peers::watch_links(node.clone(), mesh.clone()),
        restart_on_change(node.clone(), instances_interval, peers::watch_interest),
        duplicates::run(node.clone(), mesh.clone()),
        too_old::run(node.clone(), mesh.clone()),
        lives::run(node.clone(), mesh.clone()),
        if_any(zones),
    );
}

fn instances_interval(settings: &IntegrationSettings) -> Option<Duration> {
    settings.report_instances.then_some(settings.instances_interval)
}

/// Ends this node's alerts of the reporters that an operator has turned off.
pub(crate) fn end_alerts_of_disabled(node: &ReportersPart) {
    let mut kinds = Vec::new();
    {
        let settings = node.integration.settings.borrow();
        if !settings.report_health {
            kinds.extend([Kind::ResourceWarning, Kind::ResourceCritical, Kind::HostUnwatched]);
        }
        if !settings.report_health || !settings.report_units {
            kinds.push(Kind::UnitFailing);
        }
        if !settings.report_instances {
            kinds.extend(BusRule::ALL.map(bus::kind_of));
            kinds.push(Kind::BusInstanceUnavailable);
        }
    }
    if kinds.contains(&Kind::UnitFailing) {
        node.keeper().end(units::unwatched(node, "no longer watches its units"));
    }
    for kind in kinds {
        node.keeper().report(kind, [], |alert| alert.reporter == *node.id());
    }
}

/// Runs a reporter while `part` returns the settings that it uses, and restarts it when they change.
async fn restart_on_change<K, F>(
    node: ReportersPart,
    part: impl Fn(&IntegrationSettings) -> Option<K>,
    run: impl Fn(ReportersPart, IntegrationSettings) -> F,
) where
    K: PartialEq,
    F: Future<Output = ()>,
{
    let mut settings = node.integration.settings.subscribe();
    loop {
        let now = settings.borrow_and_update().clone();
        let before = part(&now);
        let running = before.as_ref().map(|_| run(node.clone(), now));
        let changed = async { settings.wait_for(|settings| part(settings) != before).await.is_ok() };
        let is_over = tokio::select! {
            () = if_any(running) => true,
            has_changed = changed => !has_changed,
        };
        if is_over {
            return std::future::pending().await;
        }
    }
}
