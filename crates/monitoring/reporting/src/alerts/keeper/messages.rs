//! The messages by which the keeper raises and ends alerts. Subscribers and other nodes rely on their forms.

use bellwether_catalogue::alert::{ALERT_KEY, CLEARS_KEY, PAGED_AS, mark_as_end};
use bellwether_message::{Epoch, NodeId, Severity};
use bellwether_problems::{About, Kind, Problem};
use serde_json::{Value, json};

use super::Keeper;
use crate::alerts::SHARED_AS;
use crate::alerts::collection::apply_own;
use crate::integration::{Integration, Sent};

/// Type and topic of the alert that a node is back.
pub(crate) const NODE_RECOVERED: &str = "node_recovered";

/// Who gets a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    Mesh,
    /// Only the subscribers of this node. No book lists the alert.
    Local,
}

impl Keeper {
    /// Publishes at once that a member has failed. The [watch](crate::rules::cluster_watch) has chosen this node for that.
    pub(crate) fn announce_failure(&self, failure: &Problem, audience: Audience) {
        self.publish_alert(failure, audience);
    }

    /// Publishes at once that a member is back, although the book may know that already.
    pub(crate) fn announce_return(&self, over: Problem, audience: Audience) {
        let (integration, key) = (self.integration_for(audience).about_node(&*over.subject), over.key());
        let over = over.context(json!({CLEARS_KEY: key}));
        self.send(
            integration,
            (NODE_RECOVERED, Severity::Info),
            &over.words,
            over.context.into(),
        );
    }

    /// Publishes the recovery of one host from a problem that several hosts can have. The context names the subject.
    /// Returns whether it was published.
    pub(crate) fn publish_recovery(&self, alert_type: &str, host: &str, words: &str, context: Value) -> bool {
        let integration = self.node.integration().about_node(host);
        self.send(integration, (alert_type, Severity::Info), words, context)
    }

    /// Takes a host that has gone out of the alert about the failure of a service.
    pub(crate) fn end_failure_on(&self, service: &str, host: &str, words: &str) {
        let recovery = recovery_type(Kind::ServiceHealthFailure);
        self.publish_recovery(recovery, host, words, json!({"service": service}));
    }

    /// Returns whether the alert was published.
    pub(super) fn publish_alert(&self, problem: &Problem, audience: Audience) -> bool {
        let (mut integration, mut context) = (self.integration_for(audience), self.with_host(problem));
        let alert_type = self.type_of(problem);
        if problem.kind == Kind::NodeFailure && audience == Audience::Mesh {
            let member = NodeId::new(&problem.subject).ok().zip(context["epoch"].as_u64());
            integration.id_from = member.and_then(|(node, epoch)| self.node.state.id_of_failure(&node, Epoch(epoch)));
        }
        // Both ends of a link may raise its alert, and send it to an on-call service, before they hear of each other. So may
        // all guests of a stopped carrier.
        let is_of_carrier = problem.kind == Kind::NodeStopped && problem.severity == Severity::Critical;
        if (problem.kind == Kind::LinkMissing || is_of_carrier) && !problem.context.contains_key(PAGED_AS) {
            let key = problem.key();
            integration.id_from = self.node.state.book.lock().shared_id(&key, &key);
        }
        match alert_type {
            // Their keys come from the context. Only then does the book tell the hosts of a service apart.
            Kind::NodeFailure => integration = integration.about_node(&*problem.subject),
            kind if kind.has_parts() => {}
            _ => context[ALERT_KEY] = problem.key().into(),
        }
        let title = title(problem, self.node.id());
        self.send(integration, (alert_type.name(), problem.severity), &title, context)
    }

    /// Shows the present figures in the lists of all nodes. No message on `alerts` does that: subscribers would take
    /// it for a further alert.
    pub(super) fn revise(&self, key: &str, problem: &Problem, repeats: bool) {
        let (state, own) = (&self.node.state, self.node.id());
        let present = (&*title(problem, own), &problem.context);
        let revised = state
            .book
            .lock()
            .revise((key, own.as_str()), present, repeats, state.now());
        self.node.share_now(SHARED_AS, Vec::from_iter(revised));
    }

    /// Returns whether the end was published.
    pub(super) fn publish_end(&self, over: &Problem) -> bool {
        let (own, context) = (self.node.id(), self.with_host(over));
        if over.kind.has_parts() {
            let words = match over.kind {
                Kind::ServiceDegraded => format!("{} is no longer degraded on {own}", over.subject),
                _ => format!("{} no longer fails on {own}", over.subject),
            };
            return self.publish_recovery(recovery_type(over.kind), own.as_str(), &words, context);
        }
        let (alert_type, context) = (self.type_of(over).name(), mark_as_end(context, &over.key()));
        self.send(
            self.node.integration(),
            (alert_type, Severity::Info),
            &over.words,
            context,
        )
    }

    /// A single node that is cut off uses the key that the other side gives to its failure.
    fn type_of(&self, problem: &Problem) -> Kind {
        match problem.kind {
            Kind::NodeFailure if problem.subject == self.node.id().as_str() => Kind::NodeCutOff,
            kind => kind,
        }
    }

    /// The context, with the tags of the host that it names, or else of this host. A problem of the host itself also gets the
    /// names of its services.
    fn with_host(&self, problem: &Problem) -> Value {
        let own = self.node.id().as_str();
        let (mut context, host) = (Value::from(problem.context.clone()), named_node(problem).unwrap_or(own));
        let profile = self.node.uses.read().profiles.get(host).cloned().unwrap_or_default();
        let tags = if host == own { self.node.tags() } else { profile.tags };
        if !tags.is_empty() {
            context["tags"] = json!(tags);
        }
        let about = self.type_of(problem).row().about;
        let is_about_host = about == About::OwnNode || (about == About::Member && named_node(problem).is_some());
        if is_about_host && !profile.services.is_empty() {
            context["services"] = json!(profile.services);
        }
        context
    }

    fn integration_for(&self, audience: Audience) -> Integration {
        let mut integration = self.node.integration();
        integration.is_local = audience == Audience::Local;
        integration
    }

    /// Returns whether the message was published. A failure has already been logged.
    pub(super) fn send(
        &self,
        mut integration: Integration,
        (alert_type, severity): (&str, Severity),
        words: &str,
        context: Value,
    ) -> bool {
        integration.is_for_own_alerts = true;
        let Ok(Sent::Published(id)) = integration.broadcast_alert(alert_type, severity.name(), words, context) else {
            return false;
        };
        if !integration.is_local {
            apply_own(&self.node, id.seq);
        }
        true
    }
}

/// Type and topic of the alert that ends one [part](Kind::has_parts) of an alert.
pub(super) fn recovery_type(kind: Kind) -> &'static str {
    match kind {
        Kind::ServiceDegraded => "service_degradation_recovered",
        _ => "service_health_recovered",
    }
}

fn named_node(problem: &Problem) -> Option<&str> {
    problem.context.get("node")?.as_str()
}

/// A pager shows only the title. So the title of an alert that pages by default must name the node that has the problem, or
/// else the `reporter`.
fn title(problem: &Problem, reporter: &NodeId) -> String {
    let name = named_node(problem).unwrap_or(reporter.as_str());
    let mut words = problem.words.split([' ', ',', ':', ';', '`', '(', ')']);
    // A name may have dots, and so may the end of a sentence.
    let is_named = words.any(|word| word == name || word.strip_suffix('.') == Some(name));
    let lists_hosts = matches!(
        problem.kind,
        Kind::NodeCutOff | Kind::NodesLost | Kind::ServiceHealthFailure
    );
    match problem.severity < Severity::Error || is_named || lists_hosts {
        true => problem.words.clone(),
        false => format!("{} (at {name})", problem.words),
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::Severity::{Critical, Error, Warning};

    use super::*;

    #[test]
    fn a_title_that_can_page_names_its_node_once() {
        for (severity, about, words, added) in [
            (Error, None, "mail has no worker", " (at web1)"),
            (Error, None, "web10 is slow", " (at web1)"),
            (Error, None, "it fails at web1: no space", ""),
            (Critical, Some("db.eu"), "orders is lost", " (at db.eu)"),
            (Critical, Some("db.eu"), "orders is lost with db.eu. To do: restore", ""),
            (Warning, None, "mail has no worker", ""),
        ] {
            let problem = Problem::new(Kind::StreamLost, "orders", words).severity(severity);
            let title = title(&problem.context(json!({"node": about})), &NodeId::new("web1").unwrap());
            assert_eq!(title, format!("{words}{added}"));
        }
    }
}
