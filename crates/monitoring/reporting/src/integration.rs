//! The integration: broadcasts of typed messages, with one switch for all of them.

mod broadcasts;
mod compatibility;
mod typed_messages;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bellwether_broker::PublishError;
use bellwether_catalogue::spelling::canonical_draft;
use bellwether_catalogue::{Broadcast, LongNumbers, Message, NodeName, Options};
use bellwether_message::{Draft, Headers, Instance, MessageId, NodeId, Topic};
use serde::Serialize;

pub use self::broadcasts::{BatchCounts, Details};
pub use self::compatibility::Compatibility;
pub use self::typed_messages::PublishTypedError;
use crate::context::{Context, IntegrationState};

/// Broadcasts the typed messages of a node: `node.integration().broadcast_…`. Cheap to clone.
///
/// While the integration is disabled, a broadcast does nothing and costs next to nothing. Pass details that are
/// expensive to build as a closure: it is then not called. A failed broadcast is logged and counted, so its result may
/// be ignored.
///
/// ```
/// # async fn run(node: bellwether_reporting::ReportingNode) {
/// let integration = node.integration();
/// let _ = integration.broadcast_system_lifecycle("started", "ex_esdb", "0.8.0");
/// let _ = integration.broadcast_health_update("store_worker", "healthy", || serde_json::json!({"store_id": "main"}));
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Integration {
    node: Arc<Context>,
    options: Options,
    numbers: LongNumbers,
    headers: Headers,
    /// Whether it publishes the alerts of the node itself, which a disk that fails must not hold back.
    pub(crate) is_for_own_alerts: bool,
    /// Whether it reports the health of the node's own parts, which are not listed as services.
    is_for_own_parts: bool,
    /// Whether only the subscribers of this node get the messages.
    pub(crate) is_local: bool,
    /// The number from which the id of an alert is made, in place of a random one.
    pub(crate) id_from: Option<u64>,
}

/// Status of the integration. Serialized, it is the response to `GET /v1/integration`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct IntegrationStatus {
    /// Whether broadcasts and reporters publish.
    pub enabled: bool,
    /// Interval of the health reports, in milliseconds.
    pub health_broadcast_interval: u64,
    /// Interval of the metrics reports, in milliseconds.
    pub metrics_broadcast_interval: u64,
    /// Messages published by broadcasts since the node started.
    pub published: u64,
    /// Broadcasts that failed since the node started.
    pub failed: u64,
}

/// The result of a successful broadcast.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sent {
    /// The message was published with this id.
    Published(MessageId),
    /// The integration is disabled, and nothing was done.
    Disabled,
}

impl Context {
    pub(crate) fn integration(self: &Arc<Self>) -> Integration {
        Integration {
            node: self.clone(),
            options: Options::default(),
            numbers: LongNumbers::default(),
            headers: Headers::default(),
            is_for_own_alerts: false,
            is_for_own_parts: false,
            is_local: false,
            id_from: None,
        }
    }
}

impl Integration {
    /// Publishes on this topic instead of the default one. Store health and cluster health keep their own topics.
    #[must_use]
    pub fn on_topic(mut self, topic: Topic) -> Self {
        self.options.topic = Some(topic);
        self
    }

    /// Names `node` in the messages instead of the node that publishes them.
    #[must_use]
    pub fn about_node(mut self, node: impl Into<NodeName>) -> Self {
        self.options.node = Some(node.into());
        self
    }

    /// Gives the broadcasts these headers, such as the trace context of their caller.
    #[must_use]
    pub fn with_headers(mut self, headers: Headers) -> Self {
        self.headers = headers;
        self
    }

    /// Puts numbers that were [set aside](LongNumbers) when broadcasts were parsed back into their messages.
    #[must_use]
    pub fn with_long_numbers(mut self, numbers: LongNumbers) -> Self {
        self.numbers = numbers;
        self
    }

    /// For the health of the node's own parts, which have alerts of their own and are not listed as services.
    pub(crate) fn for_own_parts(&self) -> Self {
        Self {
            is_for_own_parts: true,
            ..self.clone()
        }
    }

    /// Whether broadcasts and reporters publish.
    pub fn enabled(&self) -> bool {
        self.state().enabled.load(Ordering::Relaxed)
    }

    /// Enables broadcasts and reporters. Not stored: at the next start the configuration decides.
    pub fn enable(&self) {
        self.state().set_enabled(true);
    }

    /// Disables broadcasts and reporters. A broadcast already in progress is still published. Not stored: at the next
    /// start the configuration decides.
    pub fn disable(&self) {
        self.state().set_enabled(false);
    }

    /// Interval of the health reports, in milliseconds.
    pub fn health_broadcast_interval(&self) -> u64 {
        self.state().settings.borrow().health_interval.as_millis() as u64
    }

    /// Interval of the metrics reports, in milliseconds.
    pub fn metrics_broadcast_interval(&self) -> u64 {
        self.state().settings.borrow().metrics_interval.as_millis() as u64
    }

    /// The proxy for endpoints in the present configuration.
    #[doc(hidden)]
    pub fn proxy(&self) -> bellwether_config::endpoint::ProxySettings {
        self.state().settings.borrow().proxy.clone()
    }

    /// The heartbeat URL in the present configuration.
    #[doc(hidden)]
    pub fn heartbeat_url(&self) -> Option<bellwether_config::endpoint::Url> {
        self.state().settings.borrow().heartbeat_url.expose().parse().ok()
    }

    /// How long the page about a lost member waits in the present configuration.
    #[doc(hidden)]
    pub fn page_lost_after(&self) -> std::time::Duration {
        self.state().settings.borrow().alerting.page_lost_after
    }

    /// Status, intervals and totals of the integration.
    pub fn status(&self) -> IntegrationStatus {
        IntegrationStatus {
            enabled: self.enabled(),
            health_broadcast_interval: self.health_broadcast_interval(),
            metrics_broadcast_interval: self.metrics_broadcast_interval(),
            published: self.state().published.load(Ordering::Relaxed),
            failed: self.state().failed.load(Ordering::Relaxed),
        }
    }

    /// Publishes a typed message if the integration is enabled. Otherwise the closure is not called.
    pub fn publish<M: Message>(&self, message: impl FnOnce() -> M) -> Outcome {
        self.publish_about(None, message)
    }

    /// Like [`publish`](Self::publish), with an originating node that takes precedence over the one in the payload.
    pub(crate) fn publish_about<M: Message>(&self, node: Option<NodeId>, message: impl FnOnce() -> M) -> Outcome {
        if !self.enabled() {
            return Ok(Sent::Disabled);
        }
        let payload = serde_json::to_value(message()).unwrap_or_default();
        let draft = M::TYPE
            .addressed(payload, self.options.topic.clone(), &self.node.stamp())
            .map_err(PublishTypedError::from)
            .and_then(|addressed| {
                let mut draft = self.node.draft(&addressed)?;
                draft.originating_node = node.or(draft.originating_node);
                Ok((addressed.instance(), draft))
            });
        self.deliver(draft)
    }

    fn send(&self, broadcast: impl FnOnce() -> Broadcast) -> Outcome {
        if !self.enabled() {
            return Ok(Sent::Disabled);
        }
        self.deliver(self.draft(broadcast()))
    }

    /// The message of a broadcast, for a caller that publishes and counts it itself.
    #[doc(hidden)]
    pub fn draft(&self, broadcast: Broadcast) -> Result<(Instance, Draft), PublishTypedError> {
        let mut stamp = self.node.stamp();
        stamp.random = self.id_from.unwrap_or(stamp.random);
        let addressed = broadcast.addressed(&self.options, &stamp)?;
        let mut draft = self.node.draft(&addressed)?;
        self.numbers.restore_payload(&mut draft);
        if draft.headers.is_empty() {
            draft.headers.clone_from(&self.headers);
        }
        Ok((addressed.instance(), draft))
    }

    fn deliver(&self, draft: Result<(Instance, Draft), PublishTypedError>) -> Outcome {
        let published = draft.and_then(|(instance, draft)| {
            if self.is_local {
                let draft = canonical_draft(instance, &draft);
                return Ok(self.node.broker().publish_locally(instance, &draft)?);
            }
            if self.is_for_own_parts {
                return Ok(self.node.publish_traced(instance, &canonical_draft(instance, &draft))?);
            }
            if self.is_for_own_alerts {
                let (parts, draft) = (self.node.parts()?, canonical_draft(instance, &draft));
                let published = self.node.broker().publish_despite_disk(instance, &draft);
                return Ok(published.inspect_err(|err| parts.on_refused(instance, &draft, err))?);
            }
            Ok(self.node.publish(instance, &draft)?)
        });
        match published {
            Ok(id) => {
                self.count_published();
                Ok(Sent::Published(id))
            }
            // Expected while the node stops, and of log entries that a filter excludes: neither logged nor counted.
            Err(err @ PublishTypedError::Publish(PublishError::Closed | PublishError::Excluded { .. })) => Err(err),
            Err(err) => {
                self.count_failed(&err);
                Err(err)
            }
        }
    }

    /// Counts a broadcast as published.
    #[doc(hidden)]
    pub fn count_published(&self) {
        self.state().published.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a broadcast as failed, and logs it.
    #[doc(hidden)]
    pub fn count_failed(&self, err: &dyn std::fmt::Display) {
        let failed = self.state().failed.fetch_add(1, Ordering::Relaxed) + 1;
        if self.state().logging.lock().take(1, self.node.uptime()) {
            tracing::warn!(err = %err, failed, "a broadcast failed");
        }
    }

    fn state(&self) -> &IntegrationState {
        &self.node.integration
    }
}

/// The result of a broadcast.
pub type Outcome = Result<Sent, PublishTypedError>;
