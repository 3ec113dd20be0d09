//! The messages by which nodes share records: lists of records, in parts that fit into messages.

use bellwether_message::{Draft, NodeId, Topic};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Statement, Summary};

/// A part ends with the record that exceeds this size, or half of the largest payload.
const MAX_PART_BYTES: usize = 256 * 1024;

/// The content of one message, which may be a part of a larger whole.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Part {
    /// Missing in all parts but the last, and in changes that are published at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<Statement>,
    /// Digest of everything that the node knows. Valid only with a statement.
    #[serde(default)]
    pub digest: u64,
    /// Number of records that the node knows. Missing without a statement, and from nodes of 0.9.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<usize>,
    /// Lists of records, by name, and whatever else a node publishes with them.
    #[serde(flatten)]
    pub content: Map<String, Value>,
}

/// Distributes records among parts.
#[derive(Debug)]
pub struct Parts {
    max_bytes: usize,
    full: Vec<Part>,
    last: Part,
    /// Size of the records in the last part.
    bytes: usize,
}

impl Part {
    /// Takes the records of a list. Each record is read by itself, so that a record of a later version does not hide
    /// the others.
    pub fn take<T: DeserializeOwned>(&mut self, list: &str) -> Vec<T> {
        let Some(Value::Array(records)) = self.content.remove(list) else {
            return Vec::new();
        };
        let records = records.into_iter();
        records
            .filter_map(|record| serde_json::from_value(record).ok())
            .collect()
    }

    /// The summary that comes with the statement. `None` from a node of 0.9.0, which cannot compare records.
    pub fn summary(&self) -> Option<Summary> {
        let digest = self.digest;
        self.count.map(|count| Summary { digest, count })
    }

    /// The message by which a node publishes the part, on `TOPIC:NODE`.
    pub fn draft(&self, topic: &str, event: &'static str, node: &NodeId) -> Option<Draft> {
        let topic = Topic::new(&format!("{topic}:{node}")).ok()?;
        Some(Draft::new(topic, event).json(serde_json::to_string(self).ok()?))
    }
}

impl Parts {
    /// For messages with up to `max_payload_bytes`.
    pub fn new(max_payload_bytes: usize) -> Self {
        Self {
            max_bytes: MAX_PART_BYTES.min(max_payload_bytes / 2),
            full: Vec::new(),
            last: Part::default(),
            bytes: 0,
        }
    }

    /// Whether nothing was added.
    pub fn is_empty(&self) -> bool {
        self.full.is_empty() && self.last.content.is_empty()
    }

    /// Whether the first part is full.
    pub(crate) fn has_full(&self) -> bool {
        !self.full.is_empty()
    }

    /// Adds a value that is not a list of records.
    pub fn set(&mut self, name: &str, value: Value) {
        self.last.content.insert(name.to_owned(), value);
    }

    /// Adds records to a list.
    pub fn add(&mut self, list: &str, records: impl IntoIterator<Item = impl Serialize>) {
        for record in records {
            let Ok(record) = serde_json::to_value(record) else {
                continue;
            };
            self.bytes += record.to_string().len();
            let records = self
                .last
                .content
                .entry(list)
                .or_insert_with(|| Value::Array(Vec::new()));
            if let Value::Array(records) = records {
                records.push(record);
            }
            if self.bytes > self.max_bytes {
                self.full.push(std::mem::take(&mut self.last));
                self.bytes = 0;
            }
        }
    }

    /// The parts, at least one.
    pub fn finish(mut self) -> Vec<Part> {
        self.full.push(self.last);
        self.full
    }

    /// The parts, at least one. The last has the statement and the summary.
    pub fn finish_with(mut self, statement: Statement, summary: Summary) -> Vec<Part> {
        self.last.statement = Some(statement);
        self.last.digest = summary.digest;
        self.last.count = Some(summary.count);
        self.finish()
    }
}

/// For questions and answers, which no payload limits.
impl Default for Parts {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn records_are_distributed_among_parts_and_read_one_by_one() {
        let mut parts = Parts::new(20);
        parts.add("names", ["ann", "bob", "zoe"]);
        parts.add("numbers", [7]);
        let mut parts = parts.finish_with(Statement::Everything, Summary { digest: 5, count: 4 });
        let expected = json!([
            {"digest": 0, "names": ["ann", "bob", "zoe"]},
            {"statement": "everything", "digest": 5, "count": 4, "numbers": [7]},
        ]);
        assert_eq!(serde_json::to_value(&parts).unwrap(), expected);
        let mut names: Part = serde_json::from_value(json!({"names": ["ann", 1, "bob"], "later": true})).unwrap();
        assert_eq!(names.take::<String>("names"), ["ann", "bob"]);
        assert!(parts[1].take::<String>("names").is_empty());
    }
}
