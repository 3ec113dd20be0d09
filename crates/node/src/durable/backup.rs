//! Backups: each stream as a chain of [parts](BackupPart) with its work groups, and the [other definitions](Definitions).
//!
//! `bellwether backup` and `bellwether restore` use this through the gateway, which checks the rights.

mod contents;

use std::collections::BTreeMap;

use bellwether_config::endpoint::endpoint_of;
use bellwether_message::{Instance, Pattern};
#[doc(inline)]
pub use bellwether_streams::{BackupCursor, BackupPart, RestoreError, StoredFindings, StoredStream};
use bellwether_work::rules::definitions::Definition as GroupDefinition;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

pub use self::contents::ContentsUnknown;
use crate::durable::streams::{StreamError, StreamName, StreamSettings, overlap};
use crate::durable::work::{GroupError, GroupName, GroupSettings};
use crate::internals::Internals;
use crate::messaging::event_types::{EventType, INSTANCE, TypeError};
use crate::node::Node;

/// What a backup has beside its streams. Stored in archives: a new field needs a default.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Definitions {
    /// The work groups that have no stream, except those of webhooks.
    pub groups: BTreeMap<GroupName, GroupSettings>,
    /// The event types.
    pub event_types: Vec<SavedType>,
    /// The configurations of the `groups` that NATS clients have created as consumers of an instance, such as `EVENTS`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub consumers: BTreeMap<GroupName, Value>,
}

/// An event type with all its versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedType {
    name: String,
    topics: Vec<Pattern>,
    /// The schemas by their numbers. As texts, so that their depth does not add to that of a request.
    versions: BTreeMap<u16, String>,
    present: u16,
}

/// What the first and the last part of a stream have beside it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Attached {
    groups: Vec<GroupDefinition>,
    /// The configurations that NATS clients have given these groups.
    consumers: Vec<Value>,
}

/// Why something is not restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotRestored {
    /// The mesh has a work group with this name on other messages.
    #[error(
        "there is a work group `{group}` already, and a restore of the stream `{stream}` would overwrite it: delete it first"
    )]
    GroupExists {
        /// Name of the group.
        group: GroupName,
        /// Name of the stream.
        stream: StreamName,
    },
    /// The versions of an event type would get other numbers than their messages name.
    #[error("version {version} of the event type `{name}` cannot get its number: define the type by hand")]
    OtherVersion {
        /// Name of the type.
        name: String,
        /// Number of the version.
        version: u16,
    },
    /// A stream is refused.
    #[error(transparent)]
    Stream(#[from] RestoreError),
    /// A work group is refused.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// An event type is refused.
    #[error(transparent)]
    Type(#[from] TypeError),
}

impl Definitions {
    /// Keeps only the event types that apply on topics of these streams.
    pub fn narrow_to(&mut self, streams: &[&StreamSettings]) {
        let of_instance = streams.iter().filter(|stream| stream.instance == INSTANCE);
        let patterns: Vec<&Pattern> = of_instance.flat_map(|stream| &stream.patterns).collect();
        let applies = |topics: &Pattern| patterns.iter().any(|pattern| overlap(pattern, topics));
        self.event_types.retain(|saved| saved.topics.iter().any(applies));
        self.groups.clear();
        self.consumers.clear();
    }
}

impl SavedType {
    /// Name of the type.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn of(event_type: &EventType) -> Self {
        let versions = event_type.versions();
        Self {
            name: event_type.name().to_owned(),
            topics: event_type.topics().to_vec(),
            versions: versions
                .map(|version| (version.number, version.schema.json().to_string()))
                .collect(),
            present: event_type.present().number,
        }
    }

    /// Whether a type has all of these versions. It may have later ones.
    fn is_in(&self, known: &Self) -> bool {
        let mut versions = self.versions.iter();
        versions.all(|(number, schema)| known.versions.get(number) == Some(schema))
    }
}

impl Node {
    /// The configurations of the NATS consumers of a stream. Empty in a program that embeds a node, and does not keep them.
    fn consumers_of(&self, stream: &StreamName) -> Vec<Value> {
        let views = self.streams().views();
        views.map(|views| views.consumers_of(stream)).unwrap_or_default()
    }

    /// Restores NATS consumers whose work groups are there. Returns, for people, the consumers that are left out.
    fn restore_consumers(&self, stream: &StreamName, saved: &[Value]) -> Vec<String> {
        let why = match self.streams().views() {
            Some(views) => {
                views.restore_consumers(stream, saved.to_vec());
                "see the log of the node"
            }
            None => "the node serves no NATS clients",
        };
        let known = self.consumers_of(stream);
        let names = saved.iter().map(name_of);
        let missing = names.filter(|name| known.iter().all(|known| name_of(known) != *name));
        missing
            .map(|name| format!("the NATS consumer `{name}` of `{stream}`, except its work group: {why}"))
            .collect()
    }

    async fn restore_to_end(&self, part: &BackupPart, on_restored: impl FnOnce()) -> Result<Vec<String>, NotRestored> {
        let attached = Option::<Attached>::deserialize(part.attached()).map_err(|_| RestoreError::Malformed)?;
        let Attached { groups, consumers } = attached.unwrap_or_default();
        for group in &groups {
            self.check_group(group, part)?;
        }
        let streams = self.streams();
        streams.restore_part(part).await?;
        let Some(states) = part.group_states() else {
            return Ok(Vec::new());
        };
        on_restored();
        let restore = |group| self.groups_state().restore(group, states);
        groups.into_iter().try_for_each(restore)?;
        let left_out = self.restore_consumers(part.name(), &consumers);
        streams.open_restored(part.name()).await.map_err(RestoreError::from)?;
        Ok(left_out)
    }

    /// Fails unless a group can be restored with the stream of a part.
    fn check_group(&self, group: &GroupDefinition, part: &BackupPart) -> Result<(), NotRestored> {
        let id = Some(part.definition().id);
        let is_of_stream = |settings: &&GroupSettings| {
            (settings.stream_id, settings.instance) == (id, part.settings().instance)
                && settings.stream.is_some()
                && endpoint_of(group.name.as_str()).is_none()
        };
        let settings = group.settings.as_ref().filter(is_of_stream);
        settings
            .ok_or(RestoreError::Malformed)?
            .check()
            .map_err(GroupError::from)?;
        // A group of a stream that was deleted a moment ago is about to go.
        let directory = self.streams_state().directory();
        let stays = |known: &GroupSettings| {
            known.stream_id != id && known.stream_id.is_none_or(|other| directory.home_of(other).is_some())
        };
        match self.group(&group.name).is_some_and(|known| stays(&known)) {
            true => Err(NotRestored::GroupExists {
                group: group.name.clone(),
                stream: part.name().clone(),
            }),
            false => Ok(()),
        }
    }
}

impl Internals<'_> {
    /// What a backup of the mesh has beside the streams.
    pub fn saved_definitions(self) -> Definitions {
        let mut groups = self.node.groups();
        groups.retain(|name, settings| is_saved_alone(name, settings));
        let types = self.node.event_types().list();
        let event_types = types.iter().map(|known| SavedType::of(known)).collect();
        let mut consumers = BTreeMap::new();
        for instance in Instance::ALL {
            let of_instance = nats_name(instance).map(|stream| self.node.consumers_of(&stream));
            for consumer in of_instance.unwrap_or_default() {
                // The group of such a consumer has the consumer's name.
                let group = GroupName::new(name_of(&consumer)).ok();
                let group = group.filter(|group| groups.get(group).is_some_and(|known| known.instance == instance));
                consumers.extend(group.map(|group| (group, consumer)));
            }
        }
        Definitions {
            groups,
            event_types,
            consumers,
        }
    }

    /// Reads the first part of the backup of a stream, or the one `after` a cursor.
    pub async fn save_part(self, name: &StreamName, after: Option<BackupCursor>) -> Result<BackupPart, StreamError> {
        let mut part = self.node.streams().save_part(name, after).await?;
        if part.is_first() || part.is_last() {
            let mut groups = self.node.groups_state().definitions_on(part.definition().id);
            groups.retain(|group| endpoint_of(group.name.as_str()).is_none());
            let consumers = self.node.consumers_of(name);
            part.attach(json!(Attached { groups, consumers }));
        }
        Ok(part)
    }

    /// Takes out of `saved` what the mesh has already. Returns, for people, those that it has in another form.
    pub fn leave_out_existing(self, saved: &mut Definitions) -> Vec<String> {
        let mut different = Vec::new();
        saved.event_types.retain(|saved| {
            let known = self.node.event_types().get(&saved.name);
            let differs = known.as_ref().is_some_and(|known| !saved.is_in(&SavedType::of(known)));
            different.extend(differs.then(|| format!("the event type `{}`", saved.name)));
            known.is_none()
        });
        saved.groups.retain(|name, settings| {
            let known = self.node.group(name);
            let differs = known.as_ref().is_some_and(|known| known != settings);
            different.extend(differs.then(|| format!("the work group `{name}`")));
            known.is_none()
        });
        different
    }

    /// Defines an event type that the mesh does not have.
    pub async fn restore_type(self, saved: &SavedType) -> Result<(), NotRestored> {
        let present = saved.versions.get_key_value(&saved.present);
        let rolled_back = present.filter(|_| saved.versions.last_key_value() != present);
        for (number, schema) in saved.versions.iter().chain(rolled_back) {
            let schema = serde_json::from_str(schema).map_err(|_| RestoreError::Malformed)?;
            let set = self.node.event_types().set(&saved.name, schema, &saved.topics).await?;
            if set.version.number != *number {
                let (name, version) = (saved.name.clone(), *number);
                return Err(NotRestored::OtherVersion { name, version });
            }
        }
        Ok(())
    }

    /// Creates a work group without a stream, and the NATS `consumer` that it was. Returns, for people, what is left out.
    pub fn restore_group(
        self,
        name: &GroupName,
        settings: GroupSettings,
        consumer: Option<Value>,
    ) -> Result<Vec<String>, NotRestored> {
        if !is_saved_alone(name, &settings) {
            return Err(RestoreError::Malformed.into());
        }
        let stream = nats_name(settings.instance).filter(|_| consumer.is_some());
        self.node.set_group(name, settings)?;
        let left_out = stream.map(|stream| self.node.restore_consumers(&stream, consumer.as_slice()));
        Ok(left_out.unwrap_or_default())
    }

    /// Takes the next part of the backup of a stream. With the last part, this node is the home of the stream, and it has its
    /// work groups. Calls `on_restored` then, also if the future is dropped. Returns, for people, what is left out.
    pub async fn restore_part(
        self,
        part: BackupPart,
        on_restored: impl FnOnce() + Send + 'static,
    ) -> Result<Vec<String>, NotRestored> {
        let (this, (answer, answered)) = (self.node.clone(), oneshot::channel());
        self.node.supervisor().spawn("restore of a stream", async move {
            drop(answer.send(this.restore_to_end(&part, on_restored).await));
        });
        let stopping = || Err(RestoreError::from(StreamError::Stopping).into());
        answered.await.unwrap_or_else(|_| stopping())
    }
}

/// The name under which NATS clients see an instance as a stream.
fn nats_name(instance: Instance) -> Option<StreamName> {
    StreamName::new(&instance.name().to_uppercase()).ok()
}

fn name_of(consumer: &Value) -> &str {
    consumer.get("name").and_then(Value::as_str).unwrap_or_default()
}

/// A webhook makes its own groups, and those of a stream are saved with it.
fn is_saved_alone(name: &GroupName, settings: &GroupSettings) -> bool {
    settings.stream.is_none() && endpoint_of(name.as_str()).is_none()
}
