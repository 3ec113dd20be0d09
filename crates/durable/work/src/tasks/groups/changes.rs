//! Changes to the definitions of groups, by this node and by others.

use std::collections::BTreeSet;

use bellwether_mesh::Mesh;
use bellwether_mesh::records::agreement::{Part, Parts, SharedRecords, Statement, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_message::{NodeId, Source, Timestamp};

use super::running::ChangeFrom;
use super::{Groups, Table};
use crate::rules::definitions::{Definition, Definitions};
use crate::rules::{GroupBegin, GroupError, GroupName, GroupSettings};
use crate::tasks::LOG_TARGET;

/// Name of the list of definitions.
const GROUPS: &str = "groups";

impl Groups {
    /// Sets a group. `configured_at` is when the configuration was changed that defines it, if one does.
    ///
    /// # Errors
    /// [`GroupError`]; nothing has changed.
    pub fn set(
        &self,
        name: &GroupName,
        settings: GroupSettings,
        configured_at: Option<Timestamp>,
    ) -> Result<bool, GroupError> {
        let settings = self.with_stream(settings)?;
        let is_new = self.change(name, |definitions, source, time| {
            define(definitions, name, settings, configured_at, (&source.node, time))
        })?;
        if is_new {
            self.lock().created.insert(name.clone(), configured_at);
        }
        Ok(is_new)
    }

    /// Completes the settings of a group that works on a stream.
    fn with_stream(&self, mut settings: GroupSettings) -> Result<GroupSettings, GroupError> {
        settings.stream_id = None;
        let Some(name) = &settings.stream else {
            return Ok(settings);
        };
        let unknown = || GroupError::UnknownStream { stream: name.clone() };
        let (id, stream) = self.streams().directory().find_by_name(name).ok_or_else(unknown)?;
        (settings.stream_id, settings.instance) = (Some(id), stream.instance);
        // A group that names exactly the patterns of its stream is stored without patterns. So it goes on working on
        // all messages when the stream gets other patterns.
        let has_all = stream
            .patterns
            .iter()
            .all(|pattern| settings.patterns.contains(pattern));
        if has_all && settings.patterns.len() == stream.patterns.len() {
            settings.patterns.clear();
        }
        Ok(settings)
    }

    /// Deletes a group with its state. Returns whether there was one.
    pub fn delete(&self, name: &GroupName) -> bool {
        let deleted = self.change(name, |definitions, source, time| {
            Ok(definitions.delete(name, &source.node, time))
        });
        deleted.unwrap_or(false)
    }

    /// Hands out all messages from `begin` on again.
    ///
    /// # Errors
    /// [`GroupError`]; nothing has changed.
    pub fn rewind(&self, name: &GroupName, begin: GroupBegin) -> Result<(), GroupError> {
        let rewound = self.change(name, |definitions, source, time| {
            let settings = definitions.get(name).and_then(|known| known.settings.as_ref());
            if settings.is_some_and(|settings| settings.is_step) {
                return Err(GroupError::OfProcess { name: name.clone() });
            }
            Ok(definitions.rewind(name, begin, &source.node, time))
        });
        match rewound? {
            true => Ok(()),
            false => Err(GroupError::Unknown { name: name.clone() }),
        }
    }

    /// Changes the definition of a group on this node, and publishes it.
    fn change(
        &self,
        name: &GroupName,
        change: impl FnOnce(&mut Definitions, &Source, Timestamp) -> Result<bool, GroupError>,
    ) -> Result<bool, GroupError> {
        let mut table = self.lock();
        if table.is_stopping {
            return Err(GroupError::Stopping);
        }
        let digest = table.definitions.digest();
        let broker = self.broker();
        let changed = change(&mut table.definitions, broker.source(), broker.timestamp())?;
        if table.definitions.digest() != digest {
            self.apply(&mut table, name, ChangeFrom::Here);
            table.to_publish.insert(name.clone());
            drop(table);
            self.0.changed_here.notify_one();
        }
        Ok(changed)
    }

    /// Applies the definitions of another node. Returns the digest after that.
    pub(in crate::tasks) fn learn(&self, definitions: Vec<Definition>) -> u64 {
        let mut table = self.lock();
        let own = self.broker().source().node.clone();
        for definition in definitions {
            let name = definition.name.clone();
            // A program may have created the group here before this node learned that the mesh had it already. Its
            // settings are then applied again below, on top of the mesh's definition.
            let asked = table.definitions.created_later(&definition).cloned();
            let asked = asked.and_then(|asked| Some((asked.settings?, asked.started.at, *table.created.get(&name)?)));
            let is_deleted = definition.settings.is_none();
            if table.is_stopping || !table.definitions.learn(definition) {
                continue;
            }
            if let Some((settings, time, configured_at)) = asked {
                if is_deleted {
                    // Delete the group before defining it again, so that it gets a new beginning and not the beginning
                    // of the deleted group.
                    table.definitions.delete(&name, &own, time);
                }
                match define(&mut table.definitions, &name, settings, configured_at, (&own, time)) {
                    Ok(_) => drop(table.to_publish.insert(name.clone())),
                    Err(err) => {
                        tracing::warn!(target: LOG_TARGET, group = %name, %err, "a work group that this node has created is replaced by that of other nodes")
                    }
                }
            }
            self.apply(&mut table, &name, ChangeFrom::Mesh);
        }
        let has_changed = !table.to_publish.is_empty();
        let digest = table.definitions.digest();
        drop(table);
        if has_changed {
            self.0.changed_here.notify_one();
        }
        digest
    }

    /// Called when another node has the same groups as this node.
    pub(in crate::tasks) fn on_agreement(&self) {
        let mut table = self.lock();
        table.created.clear();
        table.has_agreed = true;
    }

    /// Whether this node has caught up with the groups that were created while it was not running.
    pub(in crate::tasks) fn has_learned_groups(&self) -> bool {
        let has_agreed = self.lock().has_agreed;
        // Before its join, a node may not know of the other members.
        let is_only_member = |mesh: &Mesh| mesh.has_joined() && mesh.others().is_empty();
        has_agreed || self.origins().is_none_or(|origins| is_only_member(&origins.mesh))
    }

    /// Waits until this node has changed definitions, and returns them. Cancel safe.
    pub(in crate::tasks) async fn changed_here(&self) -> Vec<Definition> {
        loop {
            let changed = self.take_unpublished();
            if !changed.is_empty() {
                return changed;
            }
            self.0.changed_here.notified().await;
        }
    }

    fn take_unpublished(&self) -> Vec<Definition> {
        let mut table = self.lock();
        let names = std::mem::take(&mut table.to_publish);
        table.definitions_of(&names)
    }

    /// The nodes that have created or rewound a group, and that have made the last change to its definition.
    pub fn authors(&self, name: &GroupName) -> Option<(NodeId, NodeId)> {
        let table = self.lock();
        let known = table.definitions.get(name)?;
        Some((known.started.by.clone(), known.version.node.clone()))
    }

    pub(in crate::tasks) fn definition(&self, name: &GroupName) -> Option<Definition> {
        self.lock().definitions.get(name).cloned()
    }

    /// All definitions, deleted groups included.
    pub(in crate::tasks) fn definitions(&self) -> Definitions {
        self.lock().definitions.clone()
    }

    /// Takes the definitions that are not on disk yet.
    pub(in crate::tasks) fn take_unstored(&self) -> Vec<Definition> {
        let mut table = self.lock();
        let names = std::mem::take(&mut table.to_store);
        table.definitions_of(&names)
    }
}

impl Table {
    fn definitions_of(&self, names: &BTreeSet<GroupName>) -> Vec<Definition> {
        let all = self.definitions.all().filter(|known| names.contains(&known.name));
        all.cloned().collect()
    }
}

/// Sets a group, as a program or a configuration defines it.
fn define(
    definitions: &mut Definitions,
    name: &GroupName,
    settings: GroupSettings,
    configured_at: Option<Timestamp>,
    (by, time): (&NodeId, Timestamp),
) -> Result<bool, GroupError> {
    match configured_at {
        None => definitions.set(name, settings, by, time),
        Some(changed_at) => definitions.configure(name, settings, changed_at, by, time),
    }
}

/// Each change is published at once. While there are no groups, nothing is published.
impl SharedRecords for Groups {
    const TOPIC: &'static str = "$bw:groups";
    const EVENT: &'static str = "groups_known";
    const WAITS: bool = true;

    fn summary(&self) -> Summary {
        let definitions = &self.lock().definitions;
        Summary {
            digest: definitions.digest(),
            count: definitions.all().count(),
        }
    }

    fn list(&self, listing: &mut Listing<'_>) {
        listing.add_by_json(GROUPS, self.definitions().all());
    }

    fn learn_part(&self, part: &mut Part) {
        self.learn(part.take(GROUPS));
    }

    fn on_message(&self, part: &mut Part, _from: &Source) {
        let own = self.learn(part.take(GROUPS));
        let is_everything = part.statement == Some(Statement::Everything);
        if is_everything || (part.statement.is_some() && part.digest == own) {
            self.on_agreement();
        }
    }

    fn on_taken(&self) {
        self.on_agreement();
    }

    async fn changed(&self, mut parts: Parts) -> Vec<Part> {
        let changed = self.changed_here().await;
        parts.add(GROUPS, changed);
        parts.finish()
    }
}
