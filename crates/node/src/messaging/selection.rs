//! The messages that a subscription or a work group gets: the patterns that they match, and a selection from these.

use std::sync::Arc;

use bellwether_access::Caller;
use bellwether_catalogue::alert::SeveritySelection;
use bellwether_catalogue::severity::{patterns_from, severity_of};
use bellwether_catalogue::spelling::all_canonical_patterns;
use bellwether_catalogue::store_health::{DuplicateFilter, StoreHealthSelection, store_of};
use bellwether_lock::Mutex;
use bellwether_mesh::{MessageSelection, ReplayFrom, Search};
use bellwether_message::views::ClientInfo;
use bellwether_message::{Envelope, Instance, Pattern, Severity, SubscriptionScope};

/// Event tag of the events of store subscriptions, which some programs publish on two topics.
const SUBSCRIPTION_EVENT: &str = "subscription_health";

/// Options of a subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscribeOptions {
    /// Where it starts. Default: new messages only.
    pub from: ReplayFrom,
    /// Only messages of at least this severity are delivered, and none without a severity. Default: all.
    ///
    /// Log records on `logs:{service}:{level}` are selected where they are published, all other messages where they are
    /// received. The members of a queue group with another severity are a group of their own.
    pub severity: Option<Severity>,
    /// The nodes whose messages it receives, retained ones included. Default: those of all zones.
    pub scope: SubscriptionScope,
    /// The client of a listener for which it subscribes, so that reports about slow subscribers can name it. Default:
    /// the program itself subscribes.
    pub client: Option<Arc<ClientInfo>>,
    /// Whether a replay by time, or a resume, also reads history. Default: no.
    #[doc(hidden)]
    pub reads_history: bool,
    /// Whether it begins before other nodes have confirmed it. Their messages follow all the same. Default: no.
    #[doc(hidden)]
    pub answers_at_once: bool,
}

/// The patterns of the canonical topics, and the selection of their messages.
pub(crate) fn select(
    instance: Instance,
    patterns: impl IntoIterator<Item = Pattern>,
    severity: Option<Severity>,
) -> (Vec<Pattern>, Option<Arc<dyn MessageSelection>>) {
    let patterns: Vec<Pattern> = patterns.into_iter().collect();
    let selection = Selection {
        alerts: SeveritySelection::of(instance, &patterns),
        health: StoreHealthSelection::of(instance, &patterns).map(|health| (health, Mutex::default())),
        severity,
    };
    let patterns = match &selection {
        Selection {
            alerts: Some(alerts), ..
        } => alerts.received().to_vec(),
        Selection {
            health: Some((health, _)),
            ..
        } => health.received().to_vec(),
        _ => all_canonical_patterns(instance, &patterns),
    };
    let Some(severity) = severity else {
        let is_selective = selection.alerts.is_some() || selection.health.is_some();
        return (patterns, is_selective.then(|| Arc::new(selection) as _));
    };
    let in_own_queue = |pattern: &Pattern| {
        let queue = pattern.queue()?;
        pattern.in_queue(&format!("{queue} {severity}")).ok()
    };
    let patterns = patterns_from(instance, &patterns, severity).into_iter();
    let patterns = patterns.map(|pattern| in_own_queue(&pattern).unwrap_or(pattern));
    (patterns.collect(), Some(Arc::new(selection)))
}

#[derive(Debug)]
struct Selection {
    alerts: Option<SeveritySelection>,
    health: Option<(StoreHealthSelection, Mutex<DuplicateFilter>)>,
    severity: Option<Severity>,
}

impl MessageSelection for Selection {
    fn selects(&self, envelope: &Envelope) -> bool {
        let (topic, event, payload) = (envelope.topic(), envelope.head().event, envelope.payload());
        if let Some(minimum) = self.severity
            && severity_of(envelope.instance(), topic, event, payload) < Some(minimum)
        {
            return false;
        }
        if let Some(alerts) = &self.alerts {
            return alerts.accepts(topic, event, payload);
        }
        let Some((health, duplicates)) = &self.health else {
            return true;
        };
        let is_duplicate = || {
            let mut duplicates = duplicates.lock();
            duplicates.is_duplicate(store_of(topic).is_some(), envelope.reporting_node(), payload)
        };
        health.accepts(topic, payload) && (event != SUBSCRIPTION_EVENT || !is_duplicate())
    }

    fn has_memory(&self) -> bool {
        self.health.is_some()
    }
}

/// The selection of a client that searches. It includes the client's permissions: otherwise messages that the client may not
/// receive would count as matches, and their number would tell what they contain.
#[derive(Debug)]
pub(crate) struct SearchSelection {
    pub(crate) search: Search,
    pub(crate) caller: Caller,
    pub(crate) further: Option<Arc<dyn MessageSelection>>,
}

impl MessageSelection for SearchSelection {
    fn selects(&self, envelope: &Envelope) -> bool {
        self.caller.may_receive_message(envelope)
            && self.further.as_ref().is_none_or(|further| further.selects(envelope))
    }

    fn has_memory(&self) -> bool {
        self.further.as_ref().is_some_and(|further| further.has_memory())
    }

    fn search(&self) -> Option<&Search> {
        Some(&self.search)
    }
}
