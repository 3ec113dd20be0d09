//! When the updates of incidents are sent: soon, but hosts that fail one after the other cause no flood.

use std::collections::BTreeMap;
use std::time::Duration;

/// An update waits this long for further changes, or for the end of the alert.
const GATHER_FOR: Duration = Duration::from_secs(3);
/// Shortest time between two updates of an incident.
const UPDATE_EVERY: Duration = Duration::from_secs(10);

/// The waiting and the recent updates at one service, by the id of the incident.
#[derive(Debug, Default)]
pub(crate) struct Updates {
    due_since: BTreeMap<String, Duration>,
    sent_at: BTreeMap<String, Duration>,
}

impl Updates {
    /// Of all updates that are due, returns those to send now.
    pub(crate) fn ready<T>(&mut self, mut due: BTreeMap<String, T>, now: Duration) -> Vec<T> {
        self.due_since.retain(|id, _| due.contains_key(id));
        self.sent_at.retain(|_, at| now < *at + UPDATE_EVERY);
        due.retain(|id, _| {
            let since = *self.due_since.entry(id.clone()).or_insert(now);
            now >= since + GATHER_FOR && !self.sent_at.contains_key(id)
        });
        due.into_values().collect()
    }

    pub(crate) fn on_sent(&mut self, id: &str, now: Duration) {
        if self.due_since.remove(id).is_some() {
            self.sent_at.insert(id.to_owned(), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incident_that_changes_all_the_time_is_updated_every_ten_seconds() {
        let (mut updates, mut sent) = (Updates::default(), Vec::new());
        for now in (0..30).map(Duration::from_secs) {
            for second in updates.ready([("1".to_owned(), now.as_secs())].into(), now) {
                updates.on_sent("1", now);
                sent.push(second);
            }
        }
        assert_eq!(sent, [3, 13, 23]);
    }
}
