//! The views that clients have created, the configurations of consumers and the owners of streams: the same on all nodes.
//!
//! Each is a record of a [`Register`]. [`exchange`](super::exchange) shares the records with other nodes, and keeps
//! them on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bellwether::{NodeId, Timestamp};
use bellwether_mesh::RegisterState;
use bellwether_mesh::records::register::{Record, Register};
use serde::{Deserialize, Serialize};

use crate::jetstream::config::ConsumerConfig;
use crate::jetstream::error::ApiError;
use crate::jetstream::view::View;

/// Streams and consumers together. Beyond that, none can be created.
pub(crate) const MAX_DEFINITIONS: usize = 2_000;
/// Keys of the records begin with these. A name has no `/`.
const STREAM: &str = "stream/";
const CONSUMER: &str = "consumer/";
const OWNER: &str = "owner/";

/// A consumer that is a work group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Consumer {
    pub(crate) stream: String,
    pub(crate) name: String,
    pub(crate) config: ConsumerConfig,
    pub(crate) created: Timestamp,
    /// The principal that has created it. Earlier versions name none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<String>,
}

/// The principal whose share a stream counts for, with or without a home. Streams of administrators have none.
#[derive(Debug, Serialize, Deserialize)]
struct Owner {
    name: String,
    since: Timestamp,
}

#[derive(Debug)]
pub(crate) struct Definitions {
    node: NodeId,
    /// The definitions as shared records. They are changed only here, since `views` and `consumers` follow them.
    pub(crate) register: Register,
    /// The values of the register, by their keys.
    pub(super) views: BTreeMap<String, Arc<View>>,
    consumers: BTreeMap<String, Consumer>,
    owners: BTreeMap<String, Owner>,
    /// Keys of records that were changed on this node, and have not been sent to others.
    unsent: BTreeSet<String>,
}

impl Definitions {
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node,
            register: Register::default(),
            views: BTreeMap::new(),
            consumers: BTreeMap::new(),
            owners: BTreeMap::new(),
            unsent: BTreeSet::new(),
        }
    }

    /// The names of the streams that count for a principal, and since when.
    pub(crate) fn streams_of(&self, owner: &str) -> Vec<(String, Timestamp)> {
        let own = self.owners.iter().filter(|(_, known)| known.name == owner);
        own.filter_map(|(key, known)| Some((key.strip_prefix(OWNER)?.to_owned(), known.since)))
            .collect()
    }

    pub(crate) fn set_owner(&mut self, stream: &str, owner: Option<&str>, now: Timestamp) {
        let key = format!("{OWNER}{stream}");
        let owner = owner.map(|name| {
            serde_json::json!(Owner {
                name: name.to_owned(),
                since: now
            })
        });
        if owner.is_some() || self.owners.contains_key(&key) {
            self.write(&key, owner, now);
        }
    }

    pub(crate) fn consumer(&self, stream: &str, name: &str) -> Option<&Consumer> {
        self.consumers.get(&consumer_key(stream, name))
    }

    pub(crate) fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.consumers.values()
    }

    /// The consumers that are deleted when they are unused, and that were created or last changed on one of the chosen
    /// nodes.
    pub(crate) fn temporary(&self, is_of: impl Fn(&NodeId) -> bool) -> Vec<Consumer> {
        let temporary = self
            .consumers
            .iter()
            .filter(|(_, consumer)| consumer.config.inactive_after().is_some());
        let chosen = temporary.filter(|(key, _)| self.register.record(key).is_some_and(|record| is_of(&record.node)));
        chosen.map(|(_, consumer)| consumer.clone()).collect()
    }

    pub(crate) fn set_consumer(&mut self, consumer: &Consumer, now: Timestamp) -> Result<(), ApiError> {
        self.create(&consumer_key(&consumer.stream, &consumer.name), consumer, now)
    }

    pub(crate) fn delete_consumer(&mut self, stream: &str, name: &str, now: Timestamp) {
        self.write(&consumer_key(stream, name), None, now);
    }

    pub(super) fn create(&mut self, key: &str, value: &impl Serialize, now: Timestamp) -> Result<(), ApiError> {
        let is_known = self.views.contains_key(key) || self.consumers.contains_key(key);
        if !is_known && self.views.len() + self.consumers.len() >= MAX_DEFINITIONS {
            return Err(ApiError::unavailable(format!(
                "there are {MAX_DEFINITIONS} streams and consumers, which is the maximum: delete some"
            )));
        }
        let value = serde_json::to_value(value).map_err(|err| ApiError::unavailable(err.to_string()))?;
        self.write(key, Some(value), now);
        Ok(())
    }

    pub(super) fn write(&mut self, key: &str, value: Option<serde_json::Value>, now: Timestamp) {
        if self.register.set(key, value, &self.node, now).is_some() {
            self.unsent.insert(key.to_owned());
            self.on_changed(key);
        }
    }

    /// Takes the records that were changed on this node since the last call.
    pub(crate) fn take_unsent(&mut self) -> Vec<Record> {
        let keys = std::mem::take(&mut self.unsent).into_iter();
        keys.filter_map(|key| self.register.record(&key).cloned()).collect()
    }
}

impl RegisterState for Definitions {
    const JOURNAL: &'static str = "definitions";
    const LIST: &'static str = "records";

    fn register(&self) -> &Register {
        &self.register
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.register
    }

    fn on_changed(&mut self, key: &str) {
        // A record of a later version that cannot be read is passed on, but not used.
        if key.starts_with(STREAM) {
            replace(&mut self.views, key, self.register.get(key).map(Arc::new));
        } else if key.starts_with(CONSUMER) {
            replace(&mut self.consumers, key, self.register.get(key));
        } else if key.starts_with(OWNER) {
            replace(&mut self.owners, key, self.register.get(key));
        }
    }
}

pub(super) fn view_key(name: &str) -> String {
    format!("{STREAM}{name}")
}

fn consumer_key(stream: &str, name: &str) -> String {
    format!("{CONSUMER}{stream}/{name}")
}

fn replace<T>(all: &mut BTreeMap<String, T>, key: &str, value: Option<T>) {
    match value {
        Some(value) => drop(all.insert(key.to_owned(), value)),
        None => drop(all.remove(key)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::jetstream::view::definitions::tests::{NOW, create, definitions};
    use crate::subject::Naming;

    fn consumer(name: &str, config: Value) -> Consumer {
        Consumer {
            owner: None,
            stream: "EVENTS".to_owned(),
            name: name.to_owned(),
            config: ConsumerConfig::read(
                serde_json::from_value(config).unwrap(),
                &["events.>".to_owned()],
                false,
                Naming::Instances,
            )
            .unwrap(),
            created: NOW,
        }
    }

    #[test]
    fn nodes_that_exchange_their_records_agree() {
        let (mut a, mut b) = (definitions("a"), definitions("b"));
        create(&mut a, "ONE", &["one.>"]).unwrap();
        create(&mut b, "TWO", &["two.>"]).unwrap();
        assert_ne!(a.register.digest(), b.register.digest());
        let from_a = a.take_unsent();
        b.learn(from_a.clone());
        a.learn(b.register.records().cloned().collect());
        assert_eq!(a.register.digest(), b.register.digest());
        assert_eq!(a.views(), b.views());
        assert!(a.take_unsent().is_empty());
        b.delete_view("ONE", NOW).unwrap();
        a.learn(b.take_unsent());
        b.learn(from_a);
        assert!(a.view("ONE").is_err() && b.view("ONE").is_err());
    }

    /// Libraries create a temporary consumer for each subscription, so thousands may be deleted within a day.
    #[test]
    fn deleted_consumers_take_no_place() {
        let mut definitions = definitions("a");
        for number in 0..=MAX_DEFINITIONS {
            let consumer = consumer(&number.to_string(), json!({"ack_policy": "explicit"}));
            definitions.set_consumer(&consumer, NOW).unwrap();
            definitions.delete_consumer("EVENTS", &consumer.name, NOW);
        }
        assert!(definitions.register.records().count() < MAX_DEFINITIONS);
        for number in 0..MAX_DEFINITIONS {
            let consumer = consumer(&number.to_string(), json!({"durable_name": "x"}));
            definitions.set_consumer(&consumer, NOW).unwrap();
        }
        assert!(create(&mut definitions, "ONE", &["one.>"]).is_err());
    }

    #[test]
    fn a_temporary_consumer_belongs_to_the_node_on_which_it_was_created() {
        let mut a = definitions("a");
        let temporary = consumer("t", json!({"ack_policy": "explicit"}));
        a.set_consumer(&temporary, NOW).unwrap();
        let durable = consumer("d", json!({"durable_name": "d", "ack_policy": "explicit"}));
        a.set_consumer(&durable, NOW).unwrap();
        let mut b = definitions("b");
        b.learn(a.take_unsent());
        assert_eq!(b.temporary(|node| node.as_str() == "a"), [temporary]);
        assert!(b.temporary(|node| node.as_str() == "b").is_empty());
    }
}
