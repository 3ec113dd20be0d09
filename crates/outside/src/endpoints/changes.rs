//! Changes to endpoints by clients, on all nodes.

use bellwether::Timestamp;
use bellwether::audit::Change;
use bellwether::work::{GroupBegin, GroupError};
use bellwether_problems::Kind;
use serde_json::{Map, Value, json};

use super::{Endpoints, Inner};
use crate::reports::{ENDPOINT, change_of_definition, change_of_switch};
use crate::rules::address::{self, AddressError, Reach};
use crate::rules::endpoint::{EndpointError, MAX_ENDPOINTS};
use crate::rules::health::{Health, Switch};
use crate::rules::{Endpoint, EndpointName};
use crate::{keys, problems, webhook};

impl Endpoints {
    /// The endpoint that a client has defined with this name.
    pub fn defined(&self, name: &EndpointName) -> Option<Endpoint> {
        self.inner.defined().remove(name)
    }

    /// The endpoint that [`set`](Self::set) would define with these fields.
    ///
    /// # Errors
    /// [`ChangeError::Endpoint`].
    pub fn preview(&self, name: &EndpointName, fields: Map<String, Value>) -> Result<Endpoint, ChangeError> {
        Ok(Endpoint::from_fields(self.inner.defined().get(name), fields)?)
    }

    /// Defines an endpoint on all nodes, or changes these fields of it. Returns whether it is new. `by` is the name of
    /// the client, for the audit.
    ///
    /// # Errors
    /// [`ChangeError`]; nothing has changed, except for [`ChangeError::NotStored`].
    pub async fn set(&self, name: &EndpointName, fields: Map<String, Value>, by: &str) -> Result<bool, ChangeError> {
        let inner = &self.inner;
        let networks = inner.settings().networks;
        if inner.is_configured(name) {
            return Err(ChangeError::OfConfiguration(name.clone()));
        }
        if networks.is_empty() {
            return Err(ChangeError::NoNetworks);
        }
        let defined = inner.defined();
        let existing = defined.get(name);
        if existing.is_none() && defined.len() >= MAX_ENDPOINTS {
            return Err(ChangeError::TooMany);
        }
        let endpoint = Endpoint::from_fields(existing, fields)?;
        // A name is checked when it is resolved.
        let target = endpoint.target();
        if let Some((url, address)) = target.as_ref().and_then(|url| Some((url, url.host().parse().ok()?))) {
            address::check(address, url.is_tls(), &Reach::Only(networks))?;
        }
        if !endpoint.kind.is_on_call() {
            webhook::set_groups(&inner.node, name, &endpoint, None)?;
        }
        let is_new = existing.is_none();
        if is_new {
            // A request that was under way when an endpoint with this name was removed may have left something.
            inner.forget(name);
        }
        inner.shared.set(&keys::definition(name), &endpoint);
        webhook::delete_groups(&inner.node, name, Some(&endpoint));
        inner
            .node
            .internals()
            .audit(by, change_of_definition(name, existing, Some(&endpoint)));
        inner.store().await.map(|()| is_new)
    }

    /// Removes an endpoint that a client has defined, or the remains of one that no configuration has any more. What
    /// waits for it is forgotten.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn remove(&self, name: &EndpointName, by: &str) -> Result<(), ChangeError> {
        let inner = &self.inner;
        inner.check_known(name)?;
        let is_configured = inner.is_configured(name);
        if is_configured && !inner.defined().contains_key(name) {
            return Err(ChangeError::OfConfiguration(name.clone()));
        }
        let change = change_of_definition(name, inner.defined().get(name), None);
        inner.shared.remove(&keys::definition(name));
        // A configuration may have got an endpoint with the same name since.
        if !is_configured {
            inner.end_alerts(name, "is removed");
            inner.forget(name);
            webhook::delete_groups(&inner.node, name, None);
        }
        inner.node.internals().audit(by, change);
        inner.store().await
    }

    /// Pauses, disables or enables an endpoint on all nodes. Meanwhile its messages wait.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn switch(&self, name: &EndpointName, switch: Switch, by: &str) -> Result<(), ChangeError> {
        let inner = &self.inner;
        inner.check_known(name)?;
        let change = change_of_switch(name, inner.shared.get(&keys::switch(name)), &switch);
        inner.shared.set(&keys::switch(name), &switch);
        if switch == Switch::Active {
            inner.end_alerts(name, "is enabled again");
        }
        inner.node.internals().audit(by, change);
        inner.store().await
    }

    /// Sends all messages again that were published since `from`, even if the endpoint has them.
    ///
    /// # Errors
    /// [`ChangeError`]; on-call services have no messages.
    pub async fn send_again(&self, name: &EndpointName, from: Timestamp, by: &str) -> Result<(), ChangeError> {
        let inner = &self.inner;
        inner.check_known(name)?;
        let groups = webhook::groups_of(&inner.node, name);
        if groups.is_empty() {
            return Err(ChangeError::NoMessages(name.clone()));
        }
        for group in &groups {
            inner.node.rewind_group(group, GroupBegin::Time(from))?;
        }
        inner.node.internals().audit(
            by,
            Change::new(ENDPOINT, name.as_str(), "send_again").details(json!({"from": from})),
        );
        Ok(())
    }
}

impl Inner {
    async fn store(&self) -> Result<(), ChangeError> {
        self.shared.stored().await.map_err(ChangeError::NotStored)
    }

    /// Ends the alerts about an endpoint, which then begins without failures.
    fn end_alerts(&self, name: &EndpointName, why: &str) {
        let mut health: Health = self.shared.get(&keys::health(name)).unwrap_or_default();
        health.end_failure();
        self.shared.set(&keys::health(name), &health);
        self.shared.remove(&keys::waiting(name));
        for kind in [Kind::EndpointFailing, Kind::EndpointDisabled] {
            problems::end(&self.node, kind, name, why);
        }
    }

    /// Removes the shared state of an endpoint, except for its definition.
    fn forget(&self, name: &EndpointName) {
        self.shared.remove(&keys::switch(name));
        self.shared.remove(&keys::health(name));
        self.shared.remove(&keys::sender(name));
        self.shared
            .change([(keys::on_call(name), None), (keys::waiting(name), None)]);
        for prefix in [keys::incidents(name), keys::all_remembered(name), keys::told(name, "")] {
            let incidents = self.shared.all::<Value>(&prefix).into_iter();
            self.shared
                .change(incidents.map(|(id, _)| (format!("{prefix}{id}"), None)));
        }
    }
}

/// Why an endpoint was not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The endpoint does not exist.
    #[error("this node has no endpoint `{0}`")]
    Unknown(EndpointName),
    /// The endpoint is defined in a configuration.
    #[error("the endpoint `{0}` is defined in the configuration of a node: change it there, and reload")]
    OfConfiguration(EndpointName),
    /// The node allows no endpoints of clients.
    #[error(
        "this node sends nothing for endpoints that clients define: its configuration has no `endpoint_networks`, such as \
         [\"10.0.0.0/8\"] or [\"public\"]"
    )]
    NoNetworks,
    /// The maximum number of endpoints is reached.
    #[error("there are {MAX_ENDPOINTS} endpoints already, which is the limit; remove one first")]
    TooMany,
    /// An on-call service gets alerts, and no messages.
    #[error("the endpoint `{0}` gets alerts, and no messages that could be sent again")]
    NoMessages(EndpointName),
    /// The endpoint is invalid.
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    /// The address of the endpoint is not allowed.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The work group of the endpoint cannot be changed.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The change is in force, but not on disk.
    #[error("the change is in force, but not on disk, and may be lost with the node: {0}")]
    NotStored(String),
}
