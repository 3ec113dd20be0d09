//! The streams that clients have created, and how they have configured their consumers: the same on all nodes.
//!
//! Each is a record of a [`Register`]. [`exchange`](super::exchange) shares the records with other nodes, and keeps
//! them on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bellwether::{Instance, NodeId, Timestamp};
use bellwether_mesh::records::register::{Record, Register};
use bellwether_mesh::records::stored_register::RegisterState;
use serde::{Deserialize, Serialize};

use crate::jetstream::config::ConsumerConfig;
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::Stream;
use crate::jetstream::view::config::{StreamConfig, StreamStorage, stream_name};
use crate::subject_pattern::overlap;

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
    /// The definitions as shared records. They are changed only here, since `streams` and `consumers` follow them.
    pub(crate) register: Register,
    /// The streams and consumers of the register, by their keys.
    streams: BTreeMap<String, Arc<Stream>>,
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
            streams: BTreeMap::new(),
            consumers: BTreeMap::new(),
            owners: BTreeMap::new(),
            unsent: BTreeSet::new(),
        }
    }

    /// The stream with a name: one that was created, or an instance.
    pub(crate) fn stream(&self, name: &str) -> Result<Stream, ApiError> {
        if let Some(created) = self.streams.get(&stream_key(name)) {
            return Ok(created.as_ref().clone());
        }
        let mut all = Instance::ALL.into_iter();
        let instance = all.find(|instance| stream_name(*instance) == name);
        instance.map(Stream::of_instance).ok_or(ApiError::STREAM_NOT_FOUND)
    }

    /// All streams by name.
    pub(crate) fn streams(&self) -> Vec<Stream> {
        let instances = Instance::ALL.into_iter().map(Stream::of_instance);
        // One that was created replaces the instance with its name.
        let all = instances.chain(self.streams.values().map(|stream| stream.as_ref().clone()));
        let by_name: BTreeMap<String, Stream> = all.map(|stream| (stream.name().to_owned(), stream)).collect();
        by_name.into_values().collect()
    }

    /// The stream that answers publishers on a subject: one that a client has created. An instance does not, because
    /// programs send requests there.
    pub(crate) fn answers(&self, subject: &[u8]) -> Option<&Arc<Stream>> {
        let mut answering = self.streams.values().filter(|stream| !stream.config.no_ack);
        answering.find(|stream| stream.matches(subject))
    }

    /// Creates a stream, or changes the one with this name. Creating the same one again changes nothing. Returns
    /// whether it is new.
    pub(crate) fn set_stream(
        &mut self,
        config: StreamConfig,
        instance: Instance,
        is_update: bool,
        now: Timestamp,
    ) -> Result<bool, ApiError> {
        let known = self.check_stream(&config, instance, is_update)?;
        let created = known.as_ref().and_then(|known| known.created);
        if let Some(known) = &known
            && created.is_some()
            && !is_update
            && known.config.storage >= config.storage
        {
            return Ok(false);
        }
        let key = stream_key(&config.name);
        let stream = Stream {
            config,
            instance,
            created: created.or(Some(now)),
            home: None,
        };
        self.create(&key, &stream, now)?;
        Ok(created.is_none())
    }

    /// Checks that a stream can be created or changed like that, and returns the present stream of that name.
    pub(crate) fn check_stream(
        &self,
        config: &StreamConfig,
        instance: Instance,
        is_update: bool,
    ) -> Result<Option<Stream>, ApiError> {
        let known = self.stream(&config.name).ok();
        match &known {
            None if is_update => return Err(ApiError::STREAM_NOT_FOUND),
            Some(created) if created.config.suits(config) && created.created.is_some() && !is_update => {
                return Ok(known);
            }
            Some(known) if known.config.suits(config) => {}
            Some(known) if !is_update || known.is_instance() || known.instance != instance => {
                return Err(ApiError::NAME_IN_USE);
            }
            _ => {}
        }
        let overlaps = |other: &Stream| {
            let pairs = |own: &String| other.config.subjects.iter().any(|their| overlap(own, their));
            other.name() != config.name && config.subjects.iter().any(pairs)
        };
        match self.streams.values().any(|other| overlaps(other)) {
            true => Err(ApiError::SUBJECTS_OVERLAP),
            false => Ok(known),
        }
    }

    /// The instances that are to be on disk, because a stream in them is.
    pub(crate) fn on_disk(&self) -> BTreeSet<Instance> {
        let streams = self.streams.values();
        let on_disk = streams.filter(|stream| stream.config.storage != StreamStorage::Memory);
        on_disk.map(|stream| stream.instance).collect()
    }

    /// Deletes a stream that was created. Its consumers have to be deleted, too.
    pub(crate) fn delete_stream(&mut self, name: &str, now: Timestamp) -> Result<(), ApiError> {
        if self.stream(name)?.created.is_none() {
            return Err(ApiError::bad_request(
                "this stream is an instance, which cannot be deleted",
            ));
        }
        self.write(&stream_key(name), None, now);
        Ok(())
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

    fn create(&mut self, key: &str, value: &impl Serialize, now: Timestamp) -> Result<(), ApiError> {
        let is_known = self.streams.contains_key(key) || self.consumers.contains_key(key);
        if !is_known && self.streams.len() + self.consumers.len() >= MAX_DEFINITIONS {
            return Err(ApiError::unavailable(format!(
                "there are {MAX_DEFINITIONS} streams and consumers, which is the maximum: delete some"
            )));
        }
        let value = serde_json::to_value(value).map_err(|err| ApiError::unavailable(err.to_string()))?;
        self.write(key, Some(value), now);
        Ok(())
    }

    fn write(&mut self, key: &str, value: Option<serde_json::Value>, now: Timestamp) {
        if self.register.set(key, value, &self.node, now).is_some() {
            self.unsent.insert(key.to_owned());
            self.on_changed(key);
        }
    }

    fn on_changed(&mut self, key: &str) {
        // A record of a later version that cannot be read is passed on, but not used.
        if key.starts_with(STREAM) {
            replace(&mut self.streams, key, self.register.get(key).map(Arc::new));
        } else if key.starts_with(CONSUMER) {
            replace(&mut self.consumers, key, self.register.get(key));
        } else if key.starts_with(OWNER) {
            replace(&mut self.owners, key, self.register.get(key));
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

    fn learn(&mut self, records: Vec<Record>) -> bool {
        let before = self.register.changes();
        for record in records {
            let key = record.key.clone();
            if self.register.learn(record) {
                self.on_changed(&key);
            }
        }
        self.register.changes() != before
    }
}

fn stream_key(name: &str) -> String {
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
    use bellwether_tests::json::AssertHas;
    use serde_json::{Value, json};

    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);

    fn definitions(node: &str) -> Definitions {
        Definitions::new(NodeId::new(node).unwrap())
    }

    fn set(definitions: &mut Definitions, request: Value, is_update: bool) -> Result<bool, ApiError> {
        let (config, instance) = StreamConfig::read(serde_json::from_value(request).unwrap())?;
        definitions.set_stream(config, instance, is_update, NOW)
    }

    fn create(definitions: &mut Definitions, name: &str, subjects: &[&str]) -> Result<bool, ApiError> {
        set(definitions, json!({"name": name, "subjects": subjects}), false)
    }

    fn consumer(name: &str, config: Value) -> Consumer {
        Consumer {
            owner: None,
            stream: "EVENTS".to_owned(),
            name: name.to_owned(),
            config: ConsumerConfig::read(serde_json::from_value(config).unwrap(), &["events.>".to_owned()], false)
                .unwrap(),
            created: NOW,
        }
    }

    #[test]
    fn instances_are_streams_that_answer_publishers_once_they_were_created() {
        let mut definitions = definitions("a");
        assert_eq!(definitions.streams().len(), Instance::COUNT);
        assert!(definitions.stream("ALERTS").unwrap().matches(b"alerts.a"));
        assert_eq!(definitions.answers(b"events.a"), None);
        assert_eq!(create(&mut definitions, "EVENTS", &["events.>"]), Ok(true));
        assert_eq!(create(&mut definitions, "EVENTS", &["events.>"]), Ok(false));
        assert_eq!(definitions.answers(b"events.a").unwrap().name(), "EVENTS");
        let in_use = create(&mut definitions, "ALERTS", &["orders.>"]);
        assert_eq!(in_use, Err(ApiError::NAME_IN_USE));
        assert_eq!(create(&mut definitions, "ORDERS", &["orders.>"]), Ok(true));
        let overlapping = create(&mut definitions, "OTHERS", &["orders.new"]);
        assert_eq!(overlapping, Err(ApiError::SUBJECTS_OVERLAP));
        for (stream, group) in [("EVENTS", "billing"), ("ORDERS", "ORDERS-billing")] {
            let stream = definitions.stream(stream).unwrap();
            assert_eq!(stream.group("billing").unwrap().as_str(), group);
        }
        assert!(definitions.delete_stream("ALERTS", NOW).is_err());
        definitions.delete_stream("ORDERS", NOW).unwrap();
        assert_eq!(definitions.stream("ORDERS"), Err(ApiError::STREAM_NOT_FOUND));
    }

    #[test]
    fn a_stream_stays_on_disk_once_a_client_wants_that() {
        let mut definitions = definitions("a");
        let streams: [(&str, &[Instance]); 3] = [
            ("memory", &[]),
            ("file", &[Instance::Events]),
            ("memory", &[Instance::Events]),
        ];
        for (index, (storage, on_disk)) in streams.into_iter().enumerate() {
            let request = json!({"name": "ORDERS", "subjects": ["orders.>"], "storage": storage});
            assert_eq!(set(&mut definitions, request, false), Ok(index == 0));
            assert!(definitions.on_disk().iter().eq(on_disk), "{storage}");
        }
    }

    #[test]
    fn an_update_changes_every_field_but_not_the_instance() {
        let mut definitions = definitions("a");
        create(&mut definitions, "ORDERS", &["orders.>"]).unwrap();
        let update = |definitions: &mut Definitions, request| set(definitions, request, true);
        for request in [
            json!({"name": "ORDERS", "subjects": ["orders.>"], "description": "all"}),
            json!({"name": "ORDERS", "subjects": ["orders.>", "returns"], "description": "all"}),
        ] {
            assert_eq!(update(&mut definitions, request.clone()), Ok(false));
            json!(definitions.stream("ORDERS").unwrap().config).assert_has(request);
        }
        let elsewhere = json!({"name": "ORDERS", "subjects": ["alerts.a"]});
        assert_eq!(update(&mut definitions, elsewhere), Err(ApiError::NAME_IN_USE));
        let unknown = json!({"name": "OTHERS"});
        assert_eq!(update(&mut definitions, unknown), Err(ApiError::STREAM_NOT_FOUND));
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
        assert_eq!(a.streams(), b.streams());
        assert!(a.take_unsent().is_empty());
        b.delete_stream("ONE", NOW).unwrap();
        a.learn(b.take_unsent());
        b.learn(from_a);
        assert!(a.stream("ONE").is_err() && b.stream("ONE").is_err());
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
