//! Lists endpoints with their state in the whole mesh.

use std::collections::{BTreeMap, BTreeSet};

use bellwether::Node;
use bellwether::work::{GroupFigures, GroupName};
use tokio::task::JoinSet;

use super::{ChangeError, Endpoints};
use crate::rules::health::{Health, Switch};
use crate::rules::waiting::Waiting;
use crate::rules::{Endpoint, EndpointName, endpoint_of};
use crate::view::{EndpointView, alert_filter, settings};
use crate::{keys, webhook};

impl Endpoints {
    /// All endpoints of the mesh, by name.
    pub async fn list(&self) -> Vec<EndpointView> {
        let inner = &self.inner;
        let mut names = inner.shared.configured();
        names.extend(inner.defined().into_keys());
        names.extend(inner.settings().endpoints.into_keys());
        // Remains of an endpoint that no node has any more.
        let groups = inner.node.groups().into_keys();
        names.extend(groups.filter_map(|group| endpoint_of(group.as_str())?.parse().ok()));
        let known = inner.shared.known().into_iter();
        names.extend(known.filter(|name| inner.has_remains(name)));
        self.views(names).await
    }

    /// One endpoint.
    ///
    /// # Errors
    /// [`ChangeError::Unknown`].
    pub async fn get(&self, name: &EndpointName) -> Result<EndpointView, ChangeError> {
        self.inner.check_known(name)?;
        let mut views = self.views([name.clone()].into()).await;
        views.pop().ok_or_else(|| ChangeError::Unknown(name.clone()))
    }

    async fn views(&self, names: BTreeSet<EndpointName>) -> Vec<EndpointView> {
        let inner = &self.inner;
        let groups = names.iter().flat_map(|name| webhook::groups_of(&inner.node, name));
        let mut metrics = metrics(&inner.node, groups.collect()).await;
        let (configured, defined, mut servers) = (inner.configured(), inner.defined(), inner.shared.servers());
        let view = |name: EndpointName| {
            let (endpoint, defined_in) = match (configured.get(&name), defined.get(&name)) {
                (None, Some(endpoint)) => (Some(endpoint), "api"),
                (endpoint, _) => (endpoint, "file"),
            };
            let nodes = servers.remove(&name).unwrap_or_default();
            let health: Health = inner.shared.get(&keys::health(&name)).unwrap_or_default();
            let switch = inner.shared.get(&keys::switch(&name)).unwrap_or(Switch::Active);
            let metrics = metrics.remove(name.as_str()).unwrap_or_default();
            let definition = inner.shared.changed_by(&keys::definition(&name));
            let waiting: Option<Waiting> = inner.shared.get(&keys::waiting(&name));
            let is_on = switch.is_on(inner.node.internals().timestamp());
            let failure = health.failures.first().filter(|_| health.failing_since.is_some());
            let failure = failure.map(|failure| failure.reason.clone());
            let (state, until, reason) = match switch {
                Switch::Disabled { reason } => ("disabled", None, Some(reason)),
                Switch::Paused { until } if !is_on => ("paused", until, failure),
                Switch::Active | Switch::Paused { .. } if nodes.is_empty() => ("unserved", None, failure),
                Switch::Active | Switch::Paused { .. } => ("active", None, failure),
            };
            EndpointView {
                kind: endpoint.map(|endpoint| endpoint.kind.name()),
                defined_in,
                changed_by: definition.filter(|_| defined_in == "api"),
                address: endpoint.and_then(Endpoint::address),
                settings: endpoint.map(settings).unwrap_or_default(),
                earlier_nodes: Vec::new(),
                takes: endpoint.map_or_else(|| inner.shared.filter_elsewhere(&name), alert_filter),
                state,
                until,
                reason,
                sender: inner.shared.sender(&name, &nodes),
                nodes,
                last_success: health.last_success,
                failing_since: health.failing_since,
                failures: health.failures,
                waiting: metrics.pending + metrics.unacknowledged,
                oldest: metrics.oldest,
                page_waits: waiting.is_some_and(|waiting| waiting.page.is_some()),
                name,
            }
        };
        names.into_iter().map(view).collect()
    }
}

/// Returns the progress of these work groups on all nodes, by the name of the endpoint.
async fn metrics(node: &Node, groups: Vec<GroupName>) -> BTreeMap<String, GroupFigures> {
    let mut asked = JoinSet::new();
    for group in groups {
        let node = node.clone();
        asked.spawn(async move {
            let metrics = node.mesh_group_figures(&group).await;
            (group, metrics)
        });
    }
    let mut sums: BTreeMap<String, GroupFigures> = BTreeMap::new();
    while let Some(answered) = asked.join_next().await {
        if let Ok((group, Ok((metrics, _)))) = answered
            && let Some(name) = endpoint_of(group.as_str())
        {
            sums.entry(name.to_owned()).or_default().add(&metrics);
        }
    }
    sums
}
