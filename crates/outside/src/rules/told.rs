//! Who was told about an alert, and when.

use std::collections::BTreeSet;

use bellwether::alerts::named;
use bellwether::catalogue::families::alerts::DeliveryStatus;
use bellwether_message::Timestamp;
use serde::{Deserialize, Serialize};

/// Maximum number of notifications kept for one alert and endpoint. When full, the oldest goes, except for the silenced hosts and
/// the first notification that was sent.
const MAX_KEPT: usize = 8;
/// The status of a notice that a silence holds back.
pub(crate) const SILENCED: &str = "silenced";

/// What has become of a notice to an on-call service. Nodes share and store it as this JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Notification {
    /// Name of the endpoint.
    pub recipient: String,
    /// `trigger`, `update`, `acknowledge` or `resolve`.
    pub notice: String,
    /// `sent` if the service has accepted the notice, `failed` or `silenced`.
    pub status: DeliveryStatus,
    /// The hosts that the notice is about.
    pub nodes: BTreeSet<String>,
    /// Number of requests so far, by all nodes.
    pub attempts: u64,
    /// Why the last request has failed, or which recipients of a mail were refused.
    pub error_reason: Option<String>,
    /// When the notice got this status.
    pub timestamp: Timestamp,
}

impl Notification {
    /// One line for people.
    pub(crate) fn words(&self, alert_key: &str) -> String {
        let Self {
            recipient,
            notice,
            status,
            ..
        } = self;
        let nodes = named(&Vec::from_iter(&self.nodes));
        let reason = self
            .error_reason
            .as_ref()
            .map(|reason| format!(": {reason}"))
            .unwrap_or_default();
        format!("{recipient}: {notice} {status} for {alert_key} on {nodes}{reason}")
    }
}

/// Adds to the notifications of one alert and endpoint. Returns what to publish: nothing for a further failure of a notice,
/// or for hosts that are known to be silenced.
pub(crate) fn add(kept: &mut Vec<Notification>, mut new: Notification) -> Option<Notification> {
    let is_silenced = |one: &Notification| one.status == SILENCED.into();
    if is_silenced(&new) {
        // One entry has all silenced hosts.
        if let Some(known) = kept.iter_mut().find(|one| is_silenced(one)) {
            new.nodes.retain(|node| known.nodes.insert(node.clone()));
            return (!new.nodes.is_empty()).then_some(new);
        }
    } else {
        let since_success = kept
            .iter_mut()
            .rev()
            .filter(|one| one.notice == new.notice && !is_silenced(one));
        let failed = since_success
            .take_while(|one| one.status == DeliveryStatus::Failed || one.nodes.is_disjoint(&new.nodes))
            .find(|one| one.status == DeliveryStatus::Failed);
        match failed {
            Some(failed) if new.status == DeliveryStatus::Failed => {
                (failed.attempts, failed.error_reason) = (failed.attempts.saturating_add(1), new.error_reason);
                new.nodes.retain(|node| failed.nodes.insert(node.clone()));
                new.error_reason = failed.error_reason.clone();
                return (!new.nodes.is_empty()).then_some(new);
            }
            Some(failed) if !failed.nodes.is_disjoint(&new.nodes) => new.attempts = failed.attempts.saturating_add(1),
            _ => {}
        }
    }
    if kept.len() >= MAX_KEPT {
        let first_sent = kept.iter().position(|one| one.status == DeliveryStatus::Sent);
        let oldest = kept
            .iter()
            .enumerate()
            .position(|(index, one)| Some(index) != first_sent && !is_silenced(one));
        kept.remove(oldest.unwrap_or_default());
    }
    kept.push(new.clone());
    Some(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_published_once_and_the_first_page_is_kept() {
        let mut kept = Vec::new();
        let mut published = |notice: &str, status: &str, node: &str| {
            let new = Notification {
                recipient: "duty".to_owned(),
                notice: notice.to_owned(),
                status: status.into(),
                nodes: [node.to_owned()].into(),
                attempts: 1,
                error_reason: None,
                timestamp: Timestamp::from_millis(0),
            };
            add(&mut kept, new).map(|new| new.attempts)
        };
        for (status, node, attempts) in [
            ("silenced", "a", Some(1)),
            ("silenced", "b", Some(1)),
            ("failed", "c", Some(1)),
            ("silenced", "a", None),
            ("failed", "c", None),
            ("sent", "c", Some(3)),
            ("sent", "d", Some(1)),
            ("failed", "c", Some(1)),
        ] {
            assert_eq!(published("trigger", status, node), attempts, "{status} {node}");
        }
        for _ in 0..20 {
            assert_eq!(published("update", "sent", "c"), Some(1));
        }
        assert_eq!((kept.len(), kept[0].nodes.len(), kept[1].attempts), (MAX_KEPT, 2, 3));
    }
}
