//! Health of a named client session: reported to the mesh, and applied to its deliveries.
//!
//! A named session counts as a subscription of a store, as an emitter does. While it is failed, its deliveries wait in
//! the bounded buffers of its subscriptions; while it is degraded, a few per second are sent. They always continue in
//! order where they stopped. Any client can pause and resume a session by reporting its health.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether::subscription_health::{CLIENT_SESSION, Emission, EmissionWatch, HealthEvent, SESSION_ENDED};
use bellwether::subscriptions::GapCause;
use bellwether::{Delivery, Node, Topic};
use bellwether_delivery::{Reason, Refusal};
use serde_json::json;
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at};

/// The store of sessions whose clients name none.
pub(crate) const DEFAULT_STORE: &str = "gateway";

/// Maximum length of a session's or store's name: one topic contains both.
const MAX_NAME_BYTES: usize = 96;

/// Checks the name of a session, store or service, which must be one level of a topic. The message of the error begins
/// with `what`.
pub(crate) fn check_name(what: fmt::Arguments<'_>, name: &str, reason: Reason) -> Result<(), Refusal> {
    let is_level = Topic::check(name).is_ok() && !name.contains(':') && !name.starts_with('$');
    if is_level && name.len() <= MAX_NAME_BYTES {
        return Ok(());
    }
    let words = format!("{what} must be one level of a topic of at most {MAX_NAME_BYTES} bytes, such as `billing`");
    Err(Refusal::new(reason, words))
}

/// Resolves when the emission has changed; returns the watch for the next change.
type EmissionChange = Pin<Box<dyn Future<Output = (EmissionWatch, Emission)> + Send>>;

/// The health of one session. Dropping it reports the end of the session.
pub(crate) struct NamedSession {
    node: Node,
    store: String,
    name: String,
    emission: Emission,
    emission_change: EmissionChange,
    /// Delay between two deliveries while throttled.
    delivery_interval: Duration,
    /// While throttled: pending until the next delivery may be sent.
    wait: Option<Pin<Box<Sleep>>>,
    checks: Interval,
    /// Events since the last health report.
    delivered: bool,
    has_failed: bool,
    /// Messages that were delivered, and gaps, since the metrics were last published at this time.
    counts: (u64, u64),
    counted_since: Instant,
}

impl NamedSession {
    /// Starts the session and reports it as registered.
    pub(crate) fn start(node: &Node, store: String, name: String) -> Self {
        let monitoring = node.internals().health_monitoring_of(&store);
        let watch = node.subscription_health().watch(&store, &name);
        let this = Self {
            emission: watch.last(),
            emission_change: next_emission(watch),
            node: node.clone(),
            store,
            name,
            delivery_interval: Duration::from_secs(1) / monitoring.throttle_per_second.get(),
            wait: None,
            checks: every(monitoring.check_interval),
            delivered: false,
            has_failed: false,
            counts: (0, 0),
            counted_since: Instant::now(),
        };
        this.report(HealthEvent::RegistrationSuccess);
        this
    }

    /// Ready when the next delivery may be sent.
    pub(crate) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.poll_health_report(context);
        while let Poll::Ready((watch, emission)) = self.emission_change.as_mut().poll(context) {
            self.emission = emission;
            self.emission_change = next_emission(watch);
            self.wait = None;
        }
        match (self.emission, &mut self.wait) {
            (Emission::On, _) => Poll::Ready(()),
            (Emission::Paused, _) => Poll::Pending,
            (Emission::Throttled, Some(wait)) => wait.as_mut().poll(context),
            (Emission::Throttled, None) => Poll::Ready(()),
        }
    }

    /// Records that a delivery is sent.
    pub(crate) fn on_delivery(&mut self, delivery: &Delivery) {
        let is_slow = |cause| matches!(cause, GapCause::SlowSubscriber | GapCause::Disconnected);
        self.counts.0 += u64::from(matches!(delivery, Delivery::Message(_)));
        self.counts.1 += u64::from(matches!(delivery, Delivery::Gap(_)));
        match delivery {
            Delivery::Message(_) => self.delivered = true,
            // Messages lost while the session was held back are not the client's fault.
            Delivery::Gap(gap) if is_slow(gap.cause) && self.emission == Emission::On => {
                self.has_failed = true;
                self.report(HealthEvent::EventDeliveryFailed);
            }
            _ => {}
        }
        if self.emission == Emission::Throttled {
            self.wait = Some(Box::pin(tokio::time::sleep(self.delivery_interval)));
        }
    }

    /// Reports the session's health once per interval: a heartbeat, or a success if the session has recovered.
    fn poll_health_report(&mut self, context: &mut Context<'_>) {
        while self.checks.poll_tick(context).is_ready() {
            // The settings of the store may have changed, and with them the time for which it may be silent.
            let monitoring = self.node.internals().health_monitoring_of(&self.store);
            self.delivery_interval = Duration::from_secs(1) / monitoring.throttle_per_second.get();
            if monitoring.check_interval != self.checks.period() {
                self.checks = every(monitoring.check_interval);
            }
            self.report_metrics();
            // A heartbeat would end a pause that was requested elsewhere.
            if self.emission == Emission::Paused {
                continue;
            }
            let has_recovered = self.delivered && !self.has_failed && self.emission != Emission::On;
            self.report(match has_recovered {
                true => HealthEvent::EventDeliverySuccess,
                false => HealthEvent::PeriodicHeartbeat,
            });
            (self.delivered, self.has_failed) = (false, false);
        }
    }

    /// Publishes what was delivered, once in each interval of the node's metrics.
    fn report_metrics(&mut self) {
        let period = self.counted_since.elapsed();
        if self
            .node
            .internals()
            .metrics_interval()
            .is_some_and(|interval| period >= interval)
        {
            let (delivered, gaps) = std::mem::take(&mut self.counts);
            self.counted_since = Instant::now();
            let metrics = json!({"delivered": delivered, "gaps": gaps, "period_ms": period.as_millis()});
            self.node
                .internals()
                .report_subscription_metrics(&self.store, &self.name, metrics);
        }
    }

    /// Reports an event. A failure to publish it is ignored, since the health tracker has logged it.
    fn report(&self, event: HealthEvent) {
        let health = self.node.subscription_health();
        let _ = health.report(&self.store, &self.name, event, || json!({"target": CLIENT_SESSION}));
    }
}

impl Drop for NamedSession {
    fn drop(&mut self) {
        self.report(HealthEvent::from_name(SESSION_ENDED));
    }
}

fn every(period: Duration) -> Interval {
    let mut checks = interval_at(Instant::now() + period, period);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    checks
}

fn next_emission(mut watch: EmissionWatch) -> EmissionChange {
    Box::pin(async move {
        let emission = watch.changed().await;
        (watch, emission)
    })
}
