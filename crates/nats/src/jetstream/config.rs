//! The configuration of streams and consumers, as clients send and receive it.
//!
//! Unsupported features are refused, by the name of the field. Fields that clients send without a value are ignored.

mod consumer;

use bellwether::{Instance, Pattern};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub(crate) use self::consumer::{AckPolicy, ConsumerConfig, DeliverPolicy, SHORTEST_HEARTBEAT};
use crate::jetstream::error::ApiError;
use crate::subject::{Naming, SubjectError};
use crate::subject_pattern::SubjectPattern;

/// Longest configuration in bytes: all nodes keep it.
const MAX_CONFIG_BYTES: usize = 4096;
/// Subjects of a stream, or filters of a consumer.
const MAX_SUBJECTS: usize = 64;

/// The patterns of the topics that a filter selects. One without wildcards may be [too long](crate::long_subject) for a topic.
pub(crate) fn patterns_of_filter(filter: &str, naming: Naming) -> Result<Vec<Pattern>, SubjectError> {
    match SubjectPattern::parse(filter.as_bytes(), naming) {
        Ok(subject) => Ok(subject
            .instance_patterns()
            .into_iter()
            .flat_map(|part| part.patterns)
            .collect()),
        Err(err @ SubjectError::TooLong) => Ok(vec![naming.long_topic(filter.as_bytes()).ok_or(err)?.into()]),
        Err(err) => Err(err),
    }
}

/// The patterns of the topics on which the messages on these subjects are published.
pub(crate) fn patterns_of(subjects: &[String], naming: Naming) -> Vec<Pattern> {
    let parts = subjects
        .iter()
        .filter_map(|subject| patterns_of_filter(subject, naming).ok());
    let mut patterns: Vec<Pattern> = parts.flatten().collect();
    patterns.sort();
    patterns.dedup();
    patterns
}

/// The instance in which all these subjects lie.
pub(super) fn common_instance(subjects: &[String], naming: Naming) -> Result<Instance, ApiError> {
    let refused = |subject: &str, why: &str| {
        let subject = subject.escape_debug();
        Err(ApiError::stream_config(format!("subject `{subject}`: {why}")))
    };
    if subjects.len() > MAX_SUBJECTS {
        return Err(ApiError::stream_config(format!(
            "a stream has at most {MAX_SUBJECTS} subjects"
        )));
    }
    let mut common = None;
    for subject in subjects {
        let patterns = match SubjectPattern::parse(subject.as_bytes(), naming) {
            Ok(pattern) => pattern.instance_patterns(),
            Err(err) => return refused(subject, &err.to_string()),
        };
        let [part] = patterns.as_slice() else {
            return refused(
                subject,
                "a stream lies in one instance, so its subjects do not begin with a wildcard",
            );
        };
        if *common.get_or_insert(part.instance) != part.instance {
            return refused(subject, "all subjects of a stream must lie in the same instance");
        }
    }
    common.ok_or_else(|| ApiError::stream_config("the stream has no subjects"))
}

/// Reads a configuration. Any of the `other` fields that has a value is refused, unless it is `harmless`.
pub(super) fn read<T: DeserializeOwned>(
    mut request: Map<String, Value>,
    harmless: &[&str],
    refused: fn(String) -> ApiError,
    other: fn(&T) -> &Map<String, Value>,
) -> Result<T, ApiError> {
    request.retain(|name, value| !is_empty(value) && !harmless.contains(&name.as_str()));
    let bytes: usize = request
        .iter()
        .map(|(name, value)| name.len() + value.to_string().len())
        .sum();
    if bytes > MAX_CONFIG_BYTES {
        return Err(refused(format!(
            "the configuration has more than {MAX_CONFIG_BYTES} bytes"
        )));
    }
    let config: T = serde_json::from_value(Value::Object(request)).map_err(|err| refused(err.to_string()))?;
    let unknown = other(&config).keys().next().map(|name| name.escape_debug().to_string());
    match unknown {
        Some(name) => Err(refused(format!("`{name}` is not supported"))),
        None => Ok(config),
    }
}

/// Whether a field has no value: clients send many of them.
pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Bool(true) => false,
    }
}

/// Removes the prefix `ex_esdb_`, which the subjects of messages do not have.
pub(super) fn remove_prefix(subject: &mut String, naming: Naming) {
    subject.drain(..naming.prefix_len(subject));
}
