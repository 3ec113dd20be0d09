//! What the watchers of a room are told. Its JSON is written once for all of them.

use std::sync::{Arc, OnceLock};

use bellwether_message::NodeId;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::entry::{Entry, REFERENCE, Room};

/// The whole list of a room, or one batch of changes.
#[derive(Debug)]
pub struct Update {
    room: Room,
    is_list: bool,
    /// Sorted by name.
    people: Vec<Person>,
    missing: Arc<[NodeId]>,
    has_other_missing: bool,
    by_person: OnceLock<Box<RawValue>>,
    by_connection: OnceLock<String>,
}

/// A person in an update.
#[derive(Debug, Default)]
pub(super) struct Person {
    pub(super) name: String,
    /// All entries after the update.
    pub(super) entries: Vec<Arc<Entry>>,
    pub(super) joined: Vec<Arc<Entry>>,
    left: Vec<Arc<Entry>>,
}

impl Update {
    pub(super) fn list(room: Room, people: Vec<Person>, missing: Arc<[NodeId]>) -> Self {
        Self {
            is_list: true,
            ..Self::change(room, people, missing, true)
        }
    }

    pub(super) fn change(room: Room, people: Vec<Person>, missing: Arc<[NodeId]>, has_other_missing: bool) -> Self {
        Self {
            room,
            is_list: false,
            people,
            missing,
            has_other_missing,
            by_person: OnceLock::new(),
            by_connection: OnceLock::new(),
        }
    }

    /// Whether it replaces all that the watcher knows.
    pub fn is_list(&self) -> bool {
        self.is_list
    }

    /// The name under which clients get [`by_person`](Self::by_person).
    pub fn kind(&self) -> &'static str {
        match self.is_list {
            true => "presence",
            false => "presence_change",
        }
    }

    /// The nodes whose clients are unknown. `None` if they are the same as in the previous update.
    pub fn other_missing(&self) -> Option<&[NodeId]> {
        self.has_other_missing.then_some(&*self.missing)
    }

    /// `{"topic","present","missing"}` for a list, and `{"topic","joined","changed","left","missing"}` for changes.
    pub fn by_person(&self) -> &RawValue {
        self.by_person.get_or_init(|| {
            let all = |is_meant: fn(&&Person) -> bool| joined(self.people.iter().filter(is_meant), Person::json);
            let people = match self.is_list {
                true => format!(r#""present":[{}]"#, all(|_| true)),
                false => format!(
                    r#""joined":[{}],"changed":[{}],"left":[{}]"#,
                    all(|person| person.is_new()),
                    all(|person| !person.is_new() && !person.entries.is_empty()),
                    all(|person| person.entries.is_empty()),
                ),
            };
            let (topic, missing) = (Value::from(self.room.as_str()), json!(*self.missing));
            RawValue::from_string(format!(r#"{{"topic":{topic},{people},"missing":{missing}}}"#)).unwrap_or_default()
        })
    }

    /// The JSON of Phoenix: `{NAME:{"metas"}}` for a list, and two of these as `{"joins","leaves"}` for changes. `None` if only
    /// the missing nodes have changed.
    pub fn by_connection(&self) -> Option<&str> {
        let all = |entries: fn(&Person) -> &[Arc<Entry>]| {
            let people = self.people.iter().filter(|person| !entries(person).is_empty());
            joined(people, |person| {
                let metas = joined(entries(person).iter(), |entry| meta(entry));
                format!(r#"{}:{{"metas":[{metas}]}}"#, Value::from(&*person.name))
            })
        };
        let write = || match self.is_list {
            true => format!("{{{}}}", all(|person| &person.entries)),
            false => format!(
                r#"{{"joins":{{{}}},"leaves":{{{}}}}}"#,
                all(|person| &person.joined),
                all(|person| &person.left)
            ),
        };
        (self.is_list || !self.people.is_empty()).then(|| self.by_connection.get_or_init(write).as_str())
    }
}

impl Person {
    /// The people of sorted entries, each of which has come (`true`) or gone.
    pub(super) fn group(changes: impl IntoIterator<Item = (Arc<Entry>, bool)>) -> Vec<Self> {
        let mut people: Vec<Self> = Vec::new();
        for (entry, has_come) in changes {
            let mut person = people.pop_if(|last| last.name == entry.name).unwrap_or_else(|| Self {
                name: entry.name.clone(),
                ..Self::default()
            });
            match has_come {
                true => person.joined.push(entry),
                false => person.left.push(entry),
            }
            people.push(person);
        }
        people
    }

    fn is_new(&self) -> bool {
        self.left.is_empty() && self.joined.len() == self.entries.len()
    }

    /// `{"name","data"}`, or only the name of a person who has left.
    fn json(&self) -> String {
        let name = Value::from(&*self.name);
        let data = joined(self.entries.iter(), |entry| entry.data.clone());
        match self.entries.is_empty() {
            true => name.to_string(),
            false => format!(r#"{{"name":{name},"data":[{data}]}}"#),
        }
    }
}

/// The data of an entry, with its reference as one more field.
fn meta(entry: &Entry) -> String {
    let reference = Value::from(format!("{}/{}", entry.origin, entry.number));
    match entry.data.strip_suffix('}').filter(|fields| *fields != "{") {
        Some(fields) => format!(r#"{fields},"{REFERENCE}":{reference}}}"#),
        None => format!(r#"{{"{REFERENCE}":{reference}}}"#),
    }
}

fn joined<T>(items: impl Iterator<Item = T>, json: impl Fn(T) -> String) -> String {
    Vec::from_iter(items.map(json)).join(",")
}
