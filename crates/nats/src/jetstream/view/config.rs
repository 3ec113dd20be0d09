//! The configuration of a view.

use std::collections::BTreeMap;

use bellwether::Instance;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::jetstream::config::{common_instance, read, remove_prefix};
use crate::jetstream::error::ApiError;
use crate::jetstream::subjects::is_name;
use crate::subject::Naming;

/// How long a repeated publish with the same `Nats-Msg-Id` may be recognised: the default of clients.
const DUPLICATE_WINDOW_NS: u64 = 120_000_000_000;

/// Where the messages of a stream are to be kept. Each variant is stricter than the previous.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StreamStorage {
    /// Where their instance is kept.
    Memory,
    /// On disk if the node can. Clients that name no storage mean the default of a NATS server: a file.
    #[default]
    FileIfPossible,
    /// On disk. A message that is not there is not acknowledged.
    File,
}

/// The configuration of a view, as clients send it and as nodes store it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ViewConfig {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    pub(crate) subjects: Vec<String>,
    retention: String,
    max_consumers: i64,
    max_msgs: i64,
    max_bytes: i64,
    max_age: i64,
    max_msgs_per_subject: i64,
    max_msg_size: i64,
    discard: String,
    pub(crate) storage: StreamStorage,
    num_replicas: i64,
    duplicate_window: u64,
    /// Publishers get no answer.
    pub(crate) no_ack: bool,
    allow_direct: bool,
    /// `Nats-TTL` is always understood.
    allow_msg_ttl: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
    /// Fields that this version does not know.
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Default for ViewConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            description: None,
            subjects: Vec::new(),
            retention: "limits".to_owned(),
            max_consumers: -1,
            max_msgs: -1,
            max_bytes: -1,
            max_age: 0,
            max_msgs_per_subject: -1,
            max_msg_size: -1,
            discard: "old".to_owned(),
            storage: StreamStorage::default(),
            num_replicas: 1,
            duplicate_window: DUPLICATE_WINDOW_NS,
            no_ack: false,
            allow_direct: true,
            allow_msg_ttl: true,
            metadata: BTreeMap::new(),
            other: Map::new(),
        }
    }
}

impl ViewConfig {
    /// The configuration of the stream that an instance is by itself.
    pub(crate) fn of_instance(instance: Instance) -> Self {
        Self {
            name: stream_name(instance),
            subjects: vec![format!("{instance}.>")],
            ..Self::default()
        }
    }

    /// Reads the configuration of a request, and the instance in which all its subjects lie.
    pub(crate) fn read(request: Map<String, Value>) -> Result<(Self, Instance), ApiError> {
        // Fields that may have any value, because it makes no difference here.
        const HARMLESS: [&str; 5] = [
            "compression",
            "deny_delete",
            "deny_purge",
            "persist_mode",
            "consumer_limits",
        ];
        let mut config: Self = read(request, &HARMLESS, ApiError::stream_config, |config: &Self| {
            &config.other
        })?;
        let refused = |why: String| Err(ApiError::stream_config(why));
        if !is_name(&config.name) {
            return refused(format!(
                "`{}` cannot be the name of a stream",
                config.name.escape_debug()
            ));
        }
        if config.retention != "limits" {
            return refused(format!(
                "retention `{}` is not supported: messages are kept as long as their instance keeps them",
                config.retention.escape_debug()
            ));
        }
        for (name, limit) in [
            ("max_msgs", config.max_msgs),
            ("max_bytes", config.max_bytes),
            ("max_age", config.max_age),
            ("max_msgs_per_subject", config.max_msgs_per_subject),
            ("max_msg_size", config.max_msg_size),
            ("max_consumers", config.max_consumers),
        ] {
            if limit > 0 {
                return refused(format!(
                    "{name} is not supported: the nodes are configured how long and how much an instance keeps"
                ));
            }
        }
        if config.num_replicas > 1 {
            return Err(ApiError::stream_config(
                "replicas > 1 not supported: messages are kept where they were published",
            ));
        }
        if config.discard != "old" || config.duplicate_window > DUPLICATE_WINDOW_NS {
            return refused("discard must be `old`, and duplicate_window at most 2 minutes".to_owned());
        }
        if config.subjects.is_empty() {
            config.subjects = vec![config.name.clone()];
        }
        config
            .subjects
            .iter_mut()
            .for_each(|subject| remove_prefix(subject, Naming::Instances));
        let instance = common_instance(&config.subjects, Naming::Instances)?;
        // For the rest, the stream has the actual settings.
        let config = Self {
            name: config.name,
            description: config.description,
            subjects: config.subjects,
            storage: config.storage,
            no_ack: config.no_ack,
            metadata: config.metadata,
            ..Self::default()
        };
        Ok((config, instance))
    }

    /// Whether the existing stream satisfies a client with the configuration `wanted`.
    pub(crate) fn suits(&self, wanted: &Self) -> bool {
        self.subjects == wanted.subjects && self.no_ack == wanted.no_ack
    }
}

/// Name of the stream that an instance is.
pub(crate) fn stream_name(instance: Instance) -> String {
    instance.name().to_uppercase()
}

#[cfg(test)]
mod tests {
    use bellwether_tests::json::with;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_stream_describes_its_true_settings_and_refuses_others() {
        let read = |request: &Value| ViewConfig::read(request.as_object().unwrap().clone());
        // The defaults of nats.py, nats.js and async-nats.
        for extra in [
            json!({"storage": "file", "num_replicas": 1, "max_msgs": -1}),
            json!({"max_consumers": 0, "discard": "old", "allow_rollup_hdrs": false, "mirror": null, "compression": "none"}),
        ] {
            let request = with(json!({"name": "ORDERS", "subjects": ["orders.>"]}), &extra);
            let (config, instance) = read(&request).unwrap();
            assert_eq!(instance, Instance::Events);
            let storage = match extra["storage"].is_string() {
                true => StreamStorage::File,
                false => StreamStorage::FileIfPossible,
            };
            assert_eq!((config.storage, config.max_msgs), (storage, -1));
        }
        let (config, _) = read(&json!({"name": "foo", "storage": "memory"})).unwrap();
        assert_eq!(
            (&*config.subjects, config.storage),
            (&["foo".to_owned()][..], StreamStorage::Memory)
        );
        for (request, reason) in [
            (json!({"name": "a.b"}), "cannot be the name"),
            (json!({"name": "a", "retention": "workqueue"}), "as their instance"),
            (json!({"name": "a", "max_age": 1}), "max_age is not supported"),
            (json!({"name": "a", "num_replicas": 3}), "replicas > 1"),
            (json!({"name": "a", "sources": [{"name": "b"}]}), "`sources` is not"),
            (json!({"name": "a", "subjects": [">"]}), "do not begin with a wildcard"),
            (json!({"name": "a", "subjects": ["alerts.a", "b"]}), "the same instance"),
            (json!({"name": "a", "subjects": 1}), "invalid type"),
            (json!({"name": "a", "storage": "tape"}), "unknown variant"),
            (json!({"name": "a", "description": "x".repeat(5000)}), "4096 bytes"),
        ] {
            let error = read(&request).unwrap_err();
            let description = error.description();
            assert!(description.contains(reason), "{request}: {description}");
        }
    }
}
