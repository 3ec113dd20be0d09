//! One subscription: its state, and the events that led to it.

use std::num::NonZeroU32;
use std::time::Duration;

use bellwether_message::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use super::{HealthEvent, HealthState, Observation};
use crate::rules::emission::Emission;
use crate::rules::truncated::truncated;

/// Maximum number of bytes kept of an error text: its first lines.
const MAX_ERROR_BYTES: usize = 512;

/// A snapshot of one subscription, for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionRecord {
    /// Name of the subscription in its store.
    pub subscription_name: String,
    /// The present state.
    pub current_status: HealthState,
    /// When the last event was reported, by the reporter's clock.
    pub last_seen: Timestamp,
    /// Number of events reported.
    pub event_count: u64,
    /// The last event reported.
    pub last_event: HealthEvent,
    /// Number of events that were errors.
    pub error_count: u64,
    /// Text of the last error, or the name of its event if it had no text; none if there was no error.
    pub last_error: Option<String>,
}

/// The health of a subscription. Nodes share it as this JSON: a new field needs a default, and none may be renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Health {
    /// Rises with each event. Of two nodes, the one with the higher version knows the newer state.
    version: i64,
    pub(super) status: HealthState,
    /// The last event, and when it was reported.
    pub(super) event: HealthEvent,
    at: Timestamp,
    event_count: u64,
    error_count: u64,
    last_error: Option<String>,
    /// Failed deliveries since the last success.
    failed_deliveries: u32,
    is_breaker_open: bool,
    sends_heartbeats: bool,
}

/// The health of a subscription to which deliveries are or were held back, for other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedHealth {
    pub(super) store: String,
    pub(super) subscription: String,
    /// How long ago the last event arrived.
    pub(super) ms_ago: u64,
    #[serde(flatten)]
    health: Health,
}

impl SharedHealth {
    /// A digest of all but the age, by which two nodes find the records in which they differ.
    pub fn version(&self) -> Digest {
        let mut version = Digest::default();
        version.text(&self.store);
        version.text(&self.subscription);
        version.text(&serde_json::to_string(&self.health).unwrap_or_default());
        version
    }
}

/// One subscription.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) health: Health,
    /// When the last event arrived here.
    pub(super) received_at: Duration,
    /// For an event that another node has passed on: the time from its arrival there to its arrival here.
    earlier: Duration,
    /// Whether deliveries were ever held back. If so, the state is shared, also when that is over.
    pub(super) was_impaired: bool,
}

impl Default for Entry {
    /// A subscription whose first event is still to be applied or learned.
    fn default() -> Self {
        Self {
            health: Health {
                version: 0,
                status: HealthState::Unknown,
                event: HealthEvent::Other(String::new()),
                at: Timestamp::from_millis(0),
                event_count: 0,
                error_count: 0,
                last_error: None,
                failed_deliveries: 0,
                is_breaker_open: false,
                sends_heartbeats: false,
            },
            received_at: Duration::ZERO,
            earlier: Duration::ZERO,
            was_impaired: false,
        }
    }
}

impl Entry {
    pub(super) fn apply(&mut self, observation: &Observation<'_>, threshold: NonZeroU32, now: Duration) {
        let event = observation.event.truncated();
        let health = &mut self.health;
        health.status = health.next_state(&event, threshold);
        health.event_count = health.event_count.saturating_add(1);
        if event.is_error() {
            health.error_count = health.error_count.saturating_add(1);
            health.last_error = Some(truncated_error(observation.error.unwrap_or(event.name())));
        }
        health.version = observation.at.as_millis().max(health.version.saturating_add(1));
        health.event = event;
        health.at = observation.at;
        self.received_at = now;
        self.earlier = Duration::ZERO;
        self.was_impaired |= self.is_impaired();
    }

    /// Whether deliveries are held back.
    pub(super) fn is_impaired(&self) -> bool {
        self.emission() != Emission::On
    }

    /// The state for other nodes, if deliveries are held back or released again.
    pub(super) fn shared(&self, store: &str, subscription: &str, now: Duration) -> Option<SharedHealth> {
        self.was_impaired.then(|| SharedHealth {
            store: store.to_owned(),
            subscription: subscription.to_owned(),
            ms_ago: self.silent_for(now).as_millis() as u64,
            health: self.health.clone(),
        })
    }

    /// Whether another node knows something newer. Of two states of one version, the worse is taken.
    pub(super) fn is_older_than(&self, shared: &SharedHealth) -> bool {
        let age = |health: &Health| (health.version, health.status);
        age(&self.health) < age(&shared.health)
    }

    pub(super) fn learn(&mut self, shared: SharedHealth, now: Duration) {
        self.health = Health {
            event: shared.health.event.truncated(),
            last_error: shared.health.last_error.as_deref().map(truncated_error),
            ..shared.health
        };
        self.received_at = now;
        self.earlier = Duration::from_millis(shared.ms_ago);
        self.was_impaired = true;
    }

    /// Sets the state to unknown if a subscription that sends heartbeats has had no events for `limit`. Returns the
    /// previous state if it did. A failed subscription stays failed: it is expected to be silent.
    pub(super) fn mark_silent(&mut self, limit: Duration, now: Duration) -> Option<HealthState> {
        let is_settled = matches!(self.health.status, HealthState::Failed | HealthState::Unknown);
        if is_settled || !self.health.sends_heartbeats || self.silent_for(now) < limit {
            return None;
        }
        Some(std::mem::replace(&mut self.health.status, HealthState::Unknown))
    }

    pub(super) fn silent_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.received_at).saturating_add(self.earlier)
    }

    pub(super) fn emission(&self) -> Emission {
        self.health.status.emission(self.health.is_breaker_open)
    }

    /// A snapshot for display.
    pub(super) fn record(&self, name: &str) -> SubscriptionRecord {
        let health = &self.health;
        SubscriptionRecord {
            subscription_name: name.to_owned(),
            current_status: health.status,
            last_seen: health.at,
            event_count: health.event_count,
            last_event: health.event.clone(),
            error_count: health.error_count,
            last_error: health.last_error.clone(),
        }
    }
}

impl Health {
    /// Applies the table in the documentation of the parent module.
    fn next_state(&mut self, event: &HealthEvent, threshold: NonZeroU32) -> HealthState {
        match event {
            HealthEvent::RegistrationStarted => HealthState::Registering,
            HealthEvent::ProxyStarted => {
                self.sends_heartbeats = false;
                self.reset_to_healthy()
            }
            HealthEvent::RegistrationSuccess | HealthEvent::CircuitBreakerClosed => self.reset_to_healthy(),
            HealthEvent::RegistrationFailed | HealthEvent::ProxyStopped | HealthEvent::ProxyCrashed => {
                HealthState::Failed
            }
            HealthEvent::CircuitBreakerOpened | HealthEvent::CircuitBreakerHalfOpen => {
                self.is_breaker_open = true;
                HealthState::Degraded
            }
            HealthEvent::EventDeliverySuccess => {
                self.failed_deliveries = 0;
                self.state_after_success(threshold)
            }
            HealthEvent::EventDeliveryFailed => {
                self.failed_deliveries = self.failed_deliveries.saturating_add(1);
                let has_failed = self.status == HealthState::Failed || self.failed_deliveries >= threshold.get();
                if has_failed {
                    HealthState::Failed
                } else {
                    HealthState::Degraded
                }
            }
            HealthEvent::PeriodicHeartbeat => {
                self.sends_heartbeats = true;
                self.state_after_success(threshold)
            }
            HealthEvent::Other(_) => HealthState::Unknown,
        }
    }

    fn reset_to_healthy(&mut self) -> HealthState {
        self.failed_deliveries = 0;
        self.is_breaker_open = false;
        HealthState::Healthy
    }

    /// The state after a success or heartbeat.
    fn state_after_success(&self, threshold: NonZeroU32) -> HealthState {
        if self.is_breaker_open || self.failed_deliveries >= threshold.get() {
            HealthState::Degraded
        } else {
            HealthState::Healthy
        }
    }
}

/// The part of an error text that is kept.
pub(super) fn truncated_error(text: &str) -> String {
    truncated(text, MAX_ERROR_BYTES)
}
