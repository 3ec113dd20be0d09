//! The endpoints of a node, as programs and operators use them.

mod changes;
mod listing;
mod stopping;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bellwether::{Node, PublishTypedError, Timestamp};
use bellwether_http::TlsClient;
use bellwether_lock::Mutex;
use serde::de::IgnoredAny;
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::changes::ChangeError;
use crate::client::Transport;
use crate::network::{HostNetwork, Network};
use crate::on_call::Memory;
use crate::received::ReceivedAlerts;
use crate::rules::EndpointName;
use crate::rules::address::Reach;
use crate::rules::endpoint::Endpoint;
use crate::rules::health::{Health, Switch};
use crate::rules::received::ReceivedAlert;
use crate::rules::told::Notification;
use crate::sending::Assignment;
use crate::settings::Settings;
use crate::shared::{Served, Shared};
use crate::trial::{self, Tested};
use crate::view::alert_filter;
use crate::{keys, sender, webhook};

/// The endpoints of a node. Cheap to clone; [`stop`](Self::stop) ends the tasks.
#[derive(Debug, Clone)]
pub struct Endpoints {
    inner: Arc<Inner>,
}

/// The state that the handles and the tasks share.
#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) node: Node,
    pub(crate) shared: Arc<Shared>,
    pub(crate) transport: Arc<Transport>,
    /// The tasks that send to webhooks, and the task that starts all senders.
    pub(crate) tasks: TaskTracker,
    /// The tasks that send to on-call services.
    pub(crate) on_call_tasks: TaskTracker,
    pub(crate) memory: Arc<Memory>,
    /// All other tasks.
    services: TaskTracker,
    settings: Mutex<Settings>,
    received: ReceivedAlerts,
    /// Ends the tasks that send.
    stop: CancellationToken,
    /// Ends the tasks that send to on-call services. Cancelled when the node begins to stop.
    pub(crate) stop_on_call: CancellationToken,
    /// Ends all other tasks, after the last change is on disk.
    end: CancellationToken,
}

impl Endpoints {
    /// Starts to send to the endpoints of a node. Call it on the runtime of the node, right after its start.
    pub fn start(node: &Node, settings: Settings) -> Self {
        Self::start_on(node, settings, Arc::new(HostNetwork))
    }

    /// Starts like [`start`](Self::start), with names and connections of another network.
    pub fn start_on(node: &Node, settings: Settings, network: Arc<dyn Network>) -> Self {
        let stop = CancellationToken::new();
        let inner = Arc::new(Inner {
            node: node.clone(),
            shared: Arc::new(Shared::open(node)),
            transport: Arc::new(Transport {
                node: node.clone(),
                network,
                tls: TlsClient::default(),
            }),
            tasks: TaskTracker::new(),
            on_call_tasks: TaskTracker::new(),
            memory: Arc::default(),
            services: TaskTracker::new(),
            settings: Mutex::default(),
            received: ReceivedAlerts::default(),
            stop_on_call: stop.child_token(),
            stop,
            end: CancellationToken::new(),
        });
        let (shared, end) = (inner.shared.clone(), inner.end.clone());
        inner.services.spawn(async move { shared.store(&end).await });
        let (shared, end) = (inner.shared.clone(), inner.end.clone());
        inner.services.spawn(async move {
            end.run_until_cancelled(shared.agree()).await;
        });
        let (watching, end) = (inner.clone(), inner.end.clone());
        inner.services.spawn(async move {
            end.run_until_cancelled(watching.received.watch(&watching.node, &watching.shared))
                .await;
        });
        let this = Self { inner };
        this.configure(settings);
        let inner = &this.inner;
        inner.tasks.spawn(sender::run(inner.clone(), inner.stop.clone()));
        this
    }

    /// Replaces the endpoints of the configuration. The messages for a removed one are kept until it is
    /// [removed](Self::remove). Returns whether anything has changed, secrets included.
    pub fn configure(&self, mut settings: Settings) -> bool {
        let inner = &self.inner;
        let changed_at = *settings
            .changed_at
            .get_or_insert_with(|| inner.node.internals().timestamp());
        for (name, endpoint) in &settings.endpoints {
            // From now on, messages wait for it, whichever node will send them.
            if !endpoint.kind.is_on_call()
                && let Err(err) = webhook::set_groups(&inner.node, name, endpoint, Some(changed_at))
            {
                tracing::warn!(endpoint = %name, %err, "the work group of a webhook cannot be set; will retry");
            }
        }
        let has_changed = {
            let mut current = inner.settings.lock();
            let has_changed = current.endpoints != settings.endpoints;
            *current = settings;
            has_changed
        };
        inner.shared.notify();
        has_changed
    }

    /// Sends a test from this node, and returns how the endpoint has answered. An on-call service gets an alert, and
    /// its end at once.
    ///
    /// # Errors
    /// [`ChangeError::Unknown`], also if this node cannot send to the endpoint.
    pub async fn test(&self, name: &EndpointName) -> Result<Tested, ChangeError> {
        let inner = &self.inner;
        let assignment = inner.assignments().remove(name);
        let assignment = assignment.ok_or_else(|| ChangeError::Unknown(name.clone()))?;
        Ok(trial::run(inner, name, assignment).await)
    }

    /// What the on-call services were told about an alert, and which notices have failed or were silenced, oldest first.
    pub fn notifications(&self, alert_id: &str) -> Vec<Notification> {
        let shared = &self.inner.shared;
        let of = |name: &str| shared.get::<Vec<Notification>>(&keys::told(&name.parse().ok()?, alert_id));
        let mut names = BTreeSet::from_iter(shared.configured().iter().map(EndpointName::to_string));
        for prefix in [keys::DEFINITIONS, keys::HEALTH] {
            names.extend(shared.all::<IgnoredAny>(prefix).into_iter().map(|(name, _)| name));
        }
        let mut all = Vec::from_iter(names.iter().filter_map(|name| of(name)).flatten());
        all.sort_by_key(|notification| notification.timestamp);
        all
    }

    /// Publishes alerts that Prometheus has sent, as far as the mesh does not know them. Returns how many.
    ///
    /// # Errors
    /// [`PublishTypedError`]: the first error. All other alerts are published, and Prometheus sends every alert again.
    pub fn receive_alerts(&self, alerts: &[ReceivedAlert]) -> Result<usize, PublishTypedError> {
        self.inner
            .received
            .receive(&self.inner.node, &self.inner.shared, alerts)
    }
}

impl Inner {
    fn settings(&self) -> Settings {
        self.settings.lock().clone()
    }

    /// The endpoints of this node's configuration.
    fn configured(&self) -> BTreeMap<EndpointName, Endpoint> {
        self.settings.lock().endpoints.clone()
    }

    /// Whether the endpoint is neither paused nor disabled.
    pub(crate) fn is_on(&self, name: &EndpointName) -> bool {
        let switch: Option<Switch> = self.shared.get(&keys::switch(name));
        switch.is_none_or(|switch| switch.is_on(self.node.internals().timestamp()))
    }

    /// Whether this node is not ephemeral.
    pub(crate) fn is_lasting(&self) -> bool {
        self.node
            .internals()
            .mesh()
            .is_none_or(|mesh| !mesh.is_ephemeral(self.node.id()))
    }

    /// The endpoints that clients have defined.
    fn defined(&self) -> BTreeMap<EndpointName, Endpoint> {
        let all = self.shared.all::<Endpoint>(keys::DEFINITIONS).into_iter();
        let valid = all.filter(|(_, endpoint)| endpoint.check().is_ok());
        valid
            .filter_map(|(name, endpoint)| Some((name.parse().ok()?, endpoint)))
            .collect()
    }

    /// Whether a node of the mesh has the endpoint in its configuration.
    fn is_configured(&self, name: &EndpointName) -> bool {
        self.settings().endpoints.contains_key(name) || self.shared.configured().contains(name)
    }

    /// When this node's configuration was last changed, if that has the endpoint.
    pub(crate) fn configured_at(&self, name: &EndpointName) -> Option<Timestamp> {
        let settings = self.settings();
        settings.changed_at.filter(|_| settings.endpoints.contains_key(name))
    }

    /// The endpoints to which this node can send, for other nodes.
    pub(crate) fn served(&self) -> Served {
        let Settings {
            endpoints, networks, ..
        } = self.settings();
        let unreached = self
            .node
            .other_zones()
            .into_iter()
            .filter(|other| other.is_unreachable());
        let filters = endpoints
            .iter()
            .filter_map(|(name, endpoint)| Some((name.clone(), alert_filter(endpoint)?)));
        Served {
            configured: endpoints.keys().cloned().collect(),
            filters: Some(filters.collect()),
            defined: match networks.is_empty() {
                true => BTreeSet::new(),
                false => self.defined().into_keys().collect(),
            },
            judges_pages: true,
            unreached_zones: unreached.map(|other| other.zone).collect(),
            ..Served::default()
        }
    }

    /// The endpoints to which this node can send. Endpoints of its configuration come before others with the same name.
    pub(crate) fn assignments(&self) -> BTreeMap<EndpointName, Assignment> {
        let (networks, mut all) = (self.settings.lock().networks.clone(), BTreeMap::new());
        if !networks.is_empty() {
            for (name, endpoint) in self.defined() {
                let reach = Reach::Only(networks.clone());
                all.insert(name, Assignment { endpoint, reach });
            }
        }
        for (name, endpoint) in self.configured() {
            let reach = Reach::Anywhere;
            all.insert(name, Assignment { endpoint, reach });
        }
        all
    }

    /// Whether there is an alert about the endpoint, or it is an on-call service that is still expected, or was sent an
    /// alert that is not over. These stay until the endpoint is removed by a command.
    fn has_remains(&self, name: &EndpointName) -> bool {
        let health: Health = self.shared.get(&keys::health(name)).unwrap_or_default();
        let switch: Option<Switch> = self.shared.get(&keys::switch(name));
        health.is_reported
            || self.shared.get::<IgnoredAny>(&keys::on_call(name)).is_some()
            || matches!(switch, Some(Switch::Disabled { .. }))
            || !self.shared.all::<Value>(&keys::incidents(name)).is_empty()
            || !self.shared.all::<Value>(&keys::all_remembered(name)).is_empty()
    }

    /// Fails if neither the configurations, nor clients, nor the remains of an earlier endpoint have this name.
    fn check_known(&self, name: &EndpointName) -> Result<(), ChangeError> {
        let is_known = self.is_configured(name)
            || self.defined().contains_key(name)
            || !webhook::groups_of(&self.node, name).is_empty()
            || self.has_remains(name);
        match is_known {
            true => Ok(()),
            false => Err(ChangeError::Unknown(name.clone())),
        }
    }
}
