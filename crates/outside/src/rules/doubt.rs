//! Triggers that wait. A node that was away, or lacks a link, may learn what another node has sent about an alert before it
//! learns why: that the alert is over, or acknowledged.

use std::time::Duration;

use crate::rules::incident::Incident;

/// Time until a node that has started, or was cut off, knows all alerts of its mesh.
pub(crate) const COMPLETE_AFTER: Duration = Duration::from_secs(30);
/// Wait for an acknowledgement. It is shorter, since a failure that has really spread must be told within 15 s.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(12);

/// How long the trigger of a new incident waits, if at all. `is_of_other_node`: whether another node has last written or
/// removed the record of the incident with an id.
pub(crate) fn doubt(new: &Incident, known: &[Incident], is_of_other_node: impl Fn(&str) -> bool) -> Option<Duration> {
    let mut of_alert = known.iter().filter(|one| one.alert_id() == new.alert_id()).peekable();
    match of_alert.peek() {
        None => is_of_other_node(&new.id).then_some(COMPLETE_AFTER),
        Some(_) => of_alert
            .any(|one| one.acknowledged_by.is_some() && is_of_other_node(&one.id))
            .then_some(ACKNOWLEDGED_WITHIN),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_trigger_waits_if_another_node_has_sent_an_end_or_an_acknowledgement() {
        let incident = |id: &str, by: Option<&str>| -> Incident {
            let fields = json!({
                "id": id, "of_alert": "1", "key": "k", "severity": "error", "title": "", "source": "", "node": id,
                "raised_at": "2026-01-01T00:00:00Z", "acknowledged_by": by,
            });
            serde_json::from_value(fields).unwrap()
        };
        for (known, of_other_node, expected) in [
            (None, "", None),
            (None, "b", Some(COMPLETE_AFTER)),
            (Some(incident("a", None)), "ab", None),
            (Some(incident("a", Some("ann"))), "", None),
            (Some(incident("a", Some("ann"))), "a", Some(ACKNOWLEDGED_WITHIN)),
        ] {
            assert_eq!(
                doubt(&incident("b", None), known.as_slice(), |id| of_other_node.contains(id)),
                expected
            );
        }
    }
}
