//! The progress of groups, as the copies of their streams get it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bellwether_streams::{GroupStates, StreamId, WorkGroups};

use super::{Groups, Inner};
use crate::rules::GroupName;
use crate::rules::joining::join;
use crate::rules::record::Record;
use crate::tasks::group::Group;

/// Does not keep the groups alive.
#[derive(Debug)]
struct OfStreams(Weak<Inner>);

impl Groups {
    /// What the streams of this node need of its groups.
    pub fn states(&self) -> impl WorkGroups + use<> {
        OfStreams(Arc::downgrade(&self.0))
    }
}

impl WorkGroups for OfStreams {
    fn states(&self, stream: StreamId, term: u64, only: Option<&[String]>) -> Option<GroupStates> {
        let this = Groups(self.0.upgrade()?);
        let named = |name: &String| this.get(&GroupName::new(name).ok()?).ok();
        let mut groups = only.map_or_else(|| this.all(), |names| names.iter().filter_map(named).collect());
        groups.retain(|group: &Arc<Group>| group.stream().is_some_and(|(_, id)| id == stream));
        let mut states: GroupStates = only
            .into_iter()
            .flatten()
            .map(|name| (name.clone(), Vec::new()))
            .collect();
        for group in groups {
            let records = group.records_to_copy(term)?;
            if !records.is_empty() {
                states.insert(group.name.to_string(), records.iter().map(Record::encode).collect());
            }
        }
        Some(states)
    }

    fn join(&self, all: Vec<GroupStates>) -> GroupStates {
        let mut by_group = BTreeMap::<String, Vec<Vec<Record>>>::new();
        for (name, records) in all.into_iter().flatten() {
            let records = records.iter().filter_map(|record| Record::decode(record));
            by_group.entry(name).or_default().push(records.collect());
        }
        let joined = |states| join(states).iter().map(Record::encode).collect();
        by_group
            .into_iter()
            .map(|(name, states)| (name, joined(states)))
            .collect()
    }

    fn knows(&self, group: &str) -> bool {
        let this = self.0.upgrade().map(Groups).zip(GroupName::new(group).ok());
        this.is_some_and(|(this, name)| this.lock().definitions.get(&name).is_some())
    }
}
