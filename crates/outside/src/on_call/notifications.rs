//! Publishes what becomes of notices, and shares it for as long as their alerts are listed.

use std::collections::{BTreeMap, BTreeSet};

use bellwether::catalogue::Message;
use bellwether::catalogue::families::alerts::{DeliveryMethod, DeliveryStatus, NotificationStatus};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::keys;
use crate::rules::Kind;
use crate::rules::incident::Notice;
use crate::rules::told::{self, Notification, SILENCED};
use crate::sending::Sending;

/// Records the same status for these notices. The hosts of one alert are one notification.
pub(super) fn report(sending: &Sending, notices: &[Notice], status: &DeliveryStatus, reason: Option<&str>) {
    let mut by_alert: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for notice @ Notice { incident, .. } in notices {
        let nodes = Some(incident.failing_nodes()).filter(|nodes| !nodes.is_empty());
        let nodes = nodes
            .unwrap_or_else(|| vec![&incident.node])
            .into_iter()
            .map(str::to_owned);
        by_alert
            .entry((incident.alert_id(), incident.key.as_str(), notice.name()))
            .or_default()
            .extend(nodes);
    }
    let mut records: BTreeMap<String, Vec<Notification>> = BTreeMap::new();
    for ((alert_id, key, notice), nodes) in by_alert {
        let kept = records.entry(keys::told(&sending.name, alert_id));
        let kept = kept.or_insert_with_key(|key| sending.shared.get(key).unwrap_or_default());
        let new = Notification {
            recipient: sending.name.to_string(),
            notice: notice.to_owned(),
            status: status.clone(),
            nodes,
            attempts: u64::from(*status != SILENCED.into()),
            error_reason: reason.map(str::to_owned),
            timestamp: sending.node.internals().timestamp(),
        };
        if let Some(new) = told::add(kept, new) {
            publish(sending, alert_id, key, &new);
        }
    }
    sending
        .shared
        .change(records.into_iter().map(|(key, kept)| (key, Some(json!(kept)))));
}

/// Removes the notifications of the alerts that are no longer listed.
pub(super) fn forget_unlisted(sending: &Sending) {
    let (alerts, all) = (
        sending.node.alerts(),
        sending.shared.all::<IgnoredAny>(&keys::told(&sending.name, "")),
    );
    let unlisted = all.iter().filter(|(alert_id, _)| alerts.one(alert_id).is_none());
    sending
        .shared
        .change(unlisted.map(|(alert_id, _)| (keys::told(&sending.name, alert_id), None)));
}

fn publish(sending: &Sending, alert_id: &str, key: &str, notification: &Notification) {
    let mut payload = json!(notification);
    (payload["alert_id"], payload["alert_key"]) = (alert_id.into(), key.into());
    payload["delivery_method"] = json!(match sending.endpoint.kind {
        Kind::Email => DeliveryMethod::Email,
        Kind::Ntfy => DeliveryMethod::Push,
        _ => DeliveryMethod::Webhook,
    });
    payload["message"] = notification.words(key).into();
    if let Err(err) = sending.node.publish_payload(NotificationStatus::TYPE, payload, None) {
        tracing::debug!(%err, endpoint = %sending.name, "cannot publish the status of a notification");
    }
}
