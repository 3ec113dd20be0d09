//! The host that a notice leads to: it has the details, the quotation, the advice and the link of that host.
//!
//! | notice | leads to |
//! | --- | --- |
//! | an update or a repeated page that names further hosts | the last of these |
//! | another repeated page about a service or a threshold | the host that has failed last |
//! | a new page about a service | the host for which the incident is opened |
//! | any other | its first host |

use std::collections::BTreeSet;

use bellwether::alerts::{AffectedNode, AlertState, AlertView};
use bellwether::catalogue::alert::is_one_for_all_nodes;
use bellwether_message::Timestamp;
use bellwether_problems::Kind;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::spread::{LEAD, without_reserved};
use super::{Event, Incident, Notice};
use crate::rules::sequel::kind_in;

/// The failure of one host of an incident.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Lead {
    pub(crate) host: String,
    pub(crate) alert_id: String,
    /// When the host has failed, or an earlier time if that is not known.
    pub(crate) failed_at: Timestamp,
    pub(crate) details: Map<String, Value>,
}

impl Incident {
    pub(crate) fn lead(&self) -> Lead {
        let chosen = self.context.get(LEAD).and_then(|lead| Lead::deserialize(lead).ok());
        chosen.unwrap_or_else(|| Lead {
            host: self.failing_nodes().first().copied().unwrap_or(&self.node).to_owned(),
            alert_id: self.alert_id().to_owned(),
            failed_at: self.raised_at,
            details: self.details(),
        })
    }
}

impl Notice {
    /// Whether it is a page, or an update that names a further failing host. Only a [copy](Self::with_lead) knows the latter.
    pub(crate) fn tells_of_failure(&self) -> bool {
        self.is_page() || self.incident.context.contains_key(LEAD)
    }

    /// The copy to send. `known` are the incidents at the service; `with_keys` lists alerts, oldest first.
    pub(crate) fn with_lead(
        &self,
        known: &[Incident],
        with_keys: impl Fn(&BTreeSet<String>) -> Vec<AlertView>,
    ) -> Self {
        let (mut copy, hosts) = (self.clone(), self.candidates(known));
        copy.incident.context.remove(LEAD);
        if hosts.is_empty() {
            return copy;
        }
        let alerts = with_keys(&self.incident.parts().into_keys().map(str::to_owned).collect());
        let mut ongoing = alerts.iter().rev().filter(|alert| alert.state != AlertState::Cleared);
        let lead = ongoing.find_map(|alert| {
            let node = alert.nodes.iter().rfind(|node| hosts.contains(node.node.as_str()))?;
            Some(lead_to(node, alert, &self.incident))
        });
        let field = lead.map(|lead| (LEAD.to_owned(), json!(lead)));
        copy.incident.context.extend(field);
        copy
    }

    /// The hosts of which the last one leads. Empty if the incident itself has all that the notice needs.
    fn candidates(&self, known: &[Incident]) -> BTreeSet<&str> {
        let incident = &self.incident;
        let (failing, own) = (BTreeSet::from_iter(incident.failing_nodes()), incident.node.as_str());
        // The advice for other kinds, such as a full disk, refers to the host in the title.
        let is_alike = is_one_for_all_nodes(&incident.key)
            || matches!(kind_in(&incident.key), Some(Kind::MetricWarning | Kind::MetricCritical));
        let has_choice = is_alike && failing.iter().any(|host| *host != own);
        if self.event != Event::Trigger || (self.is_page() && !has_choice) {
            return BTreeSet::new();
        }
        let Some(before) = known.iter().find(|before| before.id == incident.id) else {
            return [own].into();
        };
        let (told, mut further) = (BTreeSet::from_iter(before.failing_nodes()), failing.clone());
        further.retain(|host| !told.contains(*host));
        if further.is_empty() && self.is_page() {
            failing
        } else {
            further
        }
    }
}

fn lead_to(node: &AffectedNode, alert: &AlertView, incident: &Incident) -> Lead {
    // An alert has no time for each host. It lists them in the order of their failure, and each raises it once more.
    let is_last = alert.nodes.len() > 1 && alert.nodes.last() == Some(node);
    // The book has the details of only 16 hosts.
    let details = if node.context.is_empty() {
        &incident.context
    } else {
        &node.context
    };
    Lead {
        host: node.node.clone(),
        alert_id: alert.alert_id.clone(),
        failed_at: if is_last { alert.last_seen } else { alert.raised_at },
        details: without_reserved(details),
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::Severity;

    use super::*;
    use crate::rules::incident::tests::{RULE, affected, alert};
    use crate::rules::incident::{due, spread};

    #[test]
    fn a_notice_leads_to_a_further_host_and_a_repeated_page_to_the_last() {
        let mut shop = alert("1", Severity::Error, AlertState::Open);
        (shop.key, shop.last_seen) = ("service_health_failure:shop".to_owned(), Timestamp::from_millis(9));
        shop.nodes = ["b", "c", "a"].map(|host| affected(host, false)).into();
        let opened = due(std::slice::from_ref(&shop), &[], RULE).remove(0).incident;
        let naming = |hosts: &str| {
            let failing = Vec::from_iter(shop.nodes.iter().filter(|node| hosts.contains(&node.node)));
            let mut incident = opened.clone();
            spread::name_hosts(&mut incident, &shop, &failing);
            incident
        };
        for (told, hosts, is_update, expected) in [
            (None, "bca", false, Some(("b", 0))),
            (Some("b"), "bca", true, Some(("a", 9))),
            (Some("ca"), "bca", true, Some(("b", 0))),
            (Some("bca"), "ca", true, None),
            (Some("bca"), "bca", false, Some(("a", 9))),
            (Some("bc"), "bc", false, Some(("c", 0))),
        ] {
            let mut notice = Notice::new(Event::Trigger, naming(hosts));
            if is_update {
                notice.incident.set_updated();
            }
            let sent = notice.with_lead(told.map(naming).as_slice(), |_| vec![shop.clone()]);
            let lead = sent.incident.lead();
            let found = (lead.host.as_str(), lead.failed_at.as_millis());
            assert_eq!(sent.tells_of_failure().then_some(found), expected, "{told:?}, {hosts}");
        }
    }
}
