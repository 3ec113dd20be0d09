//! The alerts that a node raises and ends itself.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_catalogue::alert::{ALERT_KEY, NODE_FAILURE, OBSERVED, PAGED_AS, key, mark_as_end};
use bellwether_message::{NodeId, Severity};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::RESOURCES;
use super::collection::apply_own;
use crate::integration::{Integration, Sent};
use crate::node::ReportingNode;
use crate::reporters::peers::{LINK_MISSING, UNAVAILABLE};
use crate::rules::budget::Budget;

/// New alerts of one type that a node [follows](OwnAlert::follow): 32 at once, then one a second. Further alerts are
/// raised at later checks.
const RAISING: Budget = Budget::new(Duration::from_secs(1), 32);
/// Time in which the consequences of a loss end after it. An alert that is still open then has another cause, and pages.
const CONSEQUENCES_END_WITHIN: Duration = Duration::from_secs(30);
/// Types of alerts that say that other nodes do not answer. The cause may be the node that raises them.
const ABOUT_OTHERS: [&str; 6] = [
    LINK_MISSING,
    UNAVAILABLE,
    "stream_away",
    "stream_no_majority",
    "workers_absent",
    "zone_unreachable",
];
/// After this time, an alert is raised again if its problem lasts and it is no longer listed: one that needs no
/// acknowledgement is listed for an hour.
const REMIND_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// The alerts that a reporter of this node [follows](OwnAlert::follow), by key: how severe they are, and when they were
/// raised, or last had a cause that pages in their place.
#[doc(hidden)]
pub type Followed = BTreeMap<String, (Severity, Instant)>;

/// An alert raised by the node itself.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct OwnAlert {
    /// Type of the alert, and topic on which it is published.
    pub alert_type: String,
    /// The subject of the alert. With the type it forms the key by which repetitions are recognized.
    pub subject: String,
    pub severity: Severity,
    pub message: String,
    pub context: Value,
}

impl OwnAlert {
    /// An alert of which only the key is known, to [clear](Self::clear) it.
    pub(crate) fn with_key(key: &str) -> Self {
        let (alert_type, subject) = key.split_once(':').unwrap_or((key, ""));
        Self {
            alert_type: alert_type.to_owned(),
            subject: subject.to_owned(),
            severity: Severity::Info,
            message: String::new(),
            context: json!({}),
        }
    }

    pub(crate) fn key(&self) -> String {
        key(&self.alert_type, &self.subject)
    }

    /// The first other node that has raised an alert about the same [observation](OBSERVED), at least as severe.
    pub(crate) fn observed_by(&self, node: &ReportingNode) -> Option<NodeId> {
        let observed = self.context.get(OBSERVED)?.as_str()?;
        let book = node.state.alerts.book.lock();
        let others = book.ongoing_from(RESOURCES).filter(|alert| {
            alert.observed == Some(observed) && alert.severity >= self.severity && alert.reporter != node.id()
        });
        others.map(|alert| alert.reporter.clone()).min()
    }

    /// Publishes the alert, unless this node published it within [`Alerting::dedupe_for`] with at least the same
    /// severity.
    pub(crate) fn raise(mut self, node: &ReportingNode) {
        let key = self.key();
        if !node.integration().enabled() || !node.state.alerts.should_publish(&key, self.severity) {
            return;
        }
        self.context[ALERT_KEY] = key.into();
        self.name_node(node.id());
        self.publish(node);
    }

    /// The node that has the problem, if the context names one.
    fn about(&self) -> Option<&Value> {
        ["failed_node", "node"].iter().find_map(|name| self.context.get(name))
    }

    /// A pager shows only the title. So the title of an alert that pages by default must name the node that has the problem,
    /// or else the `reporter`.
    fn name_node(&mut self, reporter: &NodeId) {
        let name = self.about().and_then(Value::as_str).unwrap_or(reporter.as_str());
        let mut words = self.message.split([' ', ',', ':', ';', '`', '(', ')']);
        // A name may have dots, and so may the end of a sentence.
        let is_named = words.any(|word| word == name || word.strip_suffix('.') == Some(name));
        if self.severity >= Severity::Error && !is_named {
            self.message = format!("{} (at {name})", self.message);
        }
    }

    /// Raises the alert if its problem `lasts`, when it becomes more severe, and [once a day](REMIND_AFTER); otherwise
    /// ends it with the message `over`, also if an earlier epoch has raised it. `raised` has the alerts of this epoch.
    /// An alert of another node stays: that node may see what this node does not.
    pub fn follow(mut self, node: &ReportingNode, lasts: bool, raised: &mut Followed, over: &str) {
        let are_collected = node.state.integration.settings.borrow().alerting.enabled;
        if !node.integration().enabled() || (are_collected && !node.state.alerts.is_up_to_date()) {
            return;
        }
        let key = self.key();
        let is_known = node.state.alerts.is_raised(&key);
        if !lasts {
            let was_raised = raised.remove(&key).is_some();
            let must_end = match is_known {
                true => node.state.alerts.may_end(&key, node),
                false => was_raised,
            };
            if must_end {
                self.clear(node, over);
            }
            return;
        }
        let (before, cause) = (raised.get(&key).copied(), self.cause(node));
        if is_known && cause.is_none() && before.is_some_and(|(_, at)| self.has_outlasted_its_cause(node, at)) {
            raised.remove(&key);
            return self.clear(node, &format!("{key} has outlasted its cause, and is raised again"));
        }
        let is_worse = before.is_some_and(|(severity, _)| severity < self.severity);
        let is_missing = !is_known && before.is_none_or(|(_, at)| at.elapsed() >= REMIND_AFTER);
        let is_due = is_worse || is_missing;
        if is_due && !self.may_raise(node) {
            return;
        }
        let is_renewed = is_due || (is_known && cause.is_some());
        let raised_at = before.map(|(_, at)| at).filter(|_| !is_renewed);
        raised.insert(key, (self.severity, raised_at.unwrap_or_else(Instant::now)));
        if is_due {
            if let Some(cause) = cause {
                self.context[PAGED_AS] = cause.into();
            }
            self.raise(node);
        }
    }

    fn is_about_others(&self) -> bool {
        ABOUT_OTHERS.contains(&self.alert_type.as_str())
    }

    /// The key of the alert that pages in place of this one: this node is on the smaller side, or the node that has the
    /// problem has failed, alone or together with many others.
    fn cause(&self, node: &ReportingNode) -> Option<String> {
        let of_member = || {
            let failure = key(NODE_FAILURE, self.context.get("node")?.as_str()?);
            let book = node.state.alerts.book.lock();
            let of_many = book.ongoing_of(&failure).next()?.context.get(PAGED_AS);
            Some(of_many.and_then(Value::as_str).unwrap_or(&failure).to_owned())
        };
        let of_side = node.state.standing.side.lock().key.clone();
        of_side.or_else(of_member).filter(|_| self.is_about_others())
    }

    /// Whether this node has raised the alert with a [cause](Self::cause), which was last seen at `caused_at`, long enough ago.
    fn has_outlasted_its_cause(&self, node: &ReportingNode, caused_at: Instant) -> bool {
        let troubled_at = node.state.standing.side.lock().troubled_at;
        let (book, key) = (node.state.alerts.book.lock(), self.key());
        let mut own = book.ongoing_of(&key).filter(|alert| alert.reporter == node.id());
        own.any(|alert| alert.context.contains_key(PAGED_AS))
            && caused_at.elapsed() >= CONSEQUENCES_END_WITHIN
            && node.uptime() >= troubled_at + CONSEQUENCES_END_WITHIN
    }

    /// False if the alert has to wait for a later check.
    fn may_raise(&self, node: &ReportingNode) -> bool {
        if self.is_about_others() && !node.may_blame_others() {
            return false;
        }
        let mut budgets = node.state.alerts.raising.lock();
        let budget = budgets.entry(self.alert_type.clone()).or_insert(RAISING);
        budget.take(1, node.uptime())
    }

    /// Publishes that the alert is over, with this message.
    pub(crate) fn clear(mut self, node: &ReportingNode, message: &str) {
        let key = self.key();
        self.context = mark_as_end(self.context, &key);
        self.severity = Severity::Info;
        message.clone_into(&mut self.message);
        self.publish(node);
    }

    /// Publishes that the alert with this key is over, whoever has raised it about the node `member`.
    pub(crate) fn clear_key(node: &ReportingNode, key: &str, member: &str, message: &str) {
        let end = Self {
            alert_type: "node_forgotten".to_owned(),
            subject: member.to_owned(),
            severity: Severity::Info,
            message: message.to_owned(),
            context: mark_as_end(json!({"node": member}), key),
        };
        end.publish(node);
    }

    /// Ignores errors: a failed broadcast has already been logged.
    fn publish(self, node: &ReportingNode) {
        self.publish_with_id(node, None);
    }

    /// Publishes the alert with an id that is made from a number; with a random id for `None`. It gets the tags of this
    /// node, unless it is about another node.
    pub(crate) fn publish_with_id(mut self, node: &ReportingNode, id_from: Option<u64>) {
        let mut integration = node.integration();
        integration.id_from = id_from;
        let tags = node.tags();
        if !tags.is_empty() && self.about().is_none_or(|about| about == node.id().as_str()) {
            self.context["tags"] = json!(tags);
        }
        self.publish_by(node, integration);
    }

    /// Publishes the alert as it is, in the name of another node.
    pub(crate) fn publish_about(self, node: &ReportingNode, other: &str) {
        self.publish_by(node, node.integration().about_node(other));
    }

    fn publish_by(self, node: &ReportingNode, mut integration: Integration) {
        integration.is_for_own_alerts = true;
        let sent = integration.broadcast_alert(&self.alert_type, self.severity.name(), &self.message, self.context);
        if let Ok(Sent::Published(id)) = sent {
            apply_own(node, id.seq);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_that_can_page_names_its_node_once() {
        for (severity, about, title, added) in [
            (Severity::Error, None, "mail has no worker", " (at web1)"),
            (Severity::Error, None, "web10 is slow", " (at web1)"),
            (Severity::Error, None, "it fails at web1: no space", ""),
            (Severity::Critical, Some("db.eu"), "orders is lost", " (at db.eu)"),
            (
                Severity::Critical,
                Some("db.eu"),
                "orders is lost with db.eu. To do: restore",
                "",
            ),
            (Severity::Warning, None, "mail has no worker", ""),
        ] {
            let mut alert = OwnAlert {
                severity,
                message: title.to_owned(),
                context: about.map_or_else(|| json!({}), |node: &str| json!({"node": node})),
                ..OwnAlert::with_key("type:subject")
            };
            alert.name_node(&NodeId::new("web1").unwrap());
            assert_eq!(alert.message, format!("{title}{added}"));
        }
    }
}
