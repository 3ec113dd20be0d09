//! A room, and one connection in it.

use std::sync::Arc;

use bellwether_catalogue::spelling::canonical_topic;
use bellwether_catalogue::tree;
use bellwether_message::{Instance, Topic};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum size of the data of one connection, as JSON. More is refused.
pub const MAX_DATA_BYTES: usize = 1024;
/// Maximum depth of that data, so that every client can parse the lists that contain it.
const MAX_DATA_DEPTH: usize = 16;
/// Memory of an entry beside its texts, with its places in the maps and its topic.
const ENTRY_BYTES: usize = 256;
/// Number of [buckets](Room::bucket).
pub(super) const BUCKETS: u32 = 1024;

/// The key by which Phoenix clients tell the connections of one person apart.
pub(super) const REFERENCE: &str = "phx_ref";

/// A topic in which clients can be present. Written as `instance/topic`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Room(Arc<str>);

impl Room {
    /// The room of a topic, which is the same for all its spellings.
    pub fn new(instance: Instance, topic: &Topic) -> Self {
        format!("{instance}/{}", canonical_topic(instance, topic).as_str()).into()
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// A short hash (FNV-1a), by which a question names any number of rooms in little space. Other nodes rely on it, so it
    /// never changes.
    pub(super) fn bucket(&self) -> u32 {
        let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        self.0.bytes().fold(0x811c_9dc5, step) % BUCKETS
    }
}

impl From<String> for Room {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl From<Room> for String {
    fn from(room: Room) -> Self {
        room.as_str().to_owned()
    }
}

/// What a client tells the others in its room: a JSON object on one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Data(pub(super) String);

/// Why a text cannot be the data of a client in a room.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// It is no JSON, or another value than an object.
    #[error(r#"it must be a JSON object, such as {{"color":"red"}}"#)]
    NoObject,
    /// Its size in bytes.
    #[error("it has {0} bytes; at most {MAX_DATA_BYTES} are allowed")]
    TooLarge(usize),
    /// It is nested too deeply.
    #[error("it has more than {MAX_DATA_DEPTH} levels of objects and lists")]
    TooDeep,
    /// It has a key that the node sets.
    #[error("the key `{REFERENCE}` is set by the node; choose another key")]
    ReservedKey,
}

impl Default for Data {
    fn default() -> Self {
        Self("{}".to_owned())
    }
}

impl Data {
    /// Reads the data of a client.
    ///
    /// # Errors
    /// [`DataError`]
    pub fn parse(json: &str) -> Result<Self, DataError> {
        let check_size = |json: &str| match json.len() {
            ..=MAX_DATA_BYTES => Ok(()),
            bytes => Err(DataError::TooLarge(bytes)),
        };
        check_size(json)?;
        let value = tree::parse(json.as_bytes()).ok().filter(Value::is_object);
        let value = value.ok_or(DataError::NoObject)?;
        if depth(&value) > MAX_DATA_DEPTH {
            return Err(DataError::TooDeep);
        }
        if value.get(REFERENCE).is_some() {
            return Err(DataError::ReservedKey);
        }
        // Numbers may become longer.
        let json = value.to_string();
        check_size(&json).map(|()| Self(json))
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// One connection in a room. It never changes. Sorted by name, so that the entries of a person are neighbours.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) name: String,
    /// The node and its epoch.
    pub(super) origin: String,
    /// Unique within the origin.
    pub(super) number: u64,
    /// The text of its [`Data`].
    pub(super) data: String,
}

impl Entry {
    /// What it counts towards the limits.
    pub(super) fn bytes(&self) -> usize {
        ENTRY_BYTES + self.name.len() + self.origin.len() + self.data.len()
    }
}
