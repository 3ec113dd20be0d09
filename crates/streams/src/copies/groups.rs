//! The progress of work groups at the voters of a stream. A session sends all groups once, and then those that change.
//!
//! An acknowledgement is confirmed by a [round](super::confirming) whose updates have its group. So one vote of any
//! majority has it, and the winner of an election joins the progress of all votes.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{CopyError, CopyUpdate};
use crate::api::GroupStates;
use crate::log::Stream;
use crate::requests::StreamError;
use crate::rules::StreamId;
use crate::serving::Homed;

/// Longest wait until the work groups have begun the term of a stream, and the pause between two looks.
const BEGUN_WITHIN: Duration = Duration::from_secs(1);
const LOOK_AFTER: Duration = Duration::from_millis(5);

/// What the streams of a node ask of its work groups.
pub trait WorkGroups: Debug + Send + Sync {
    /// The progress of the groups of a stream, or of `only` these; `None` while they have not begun the term here. A named
    /// group without progress, such as a deleted group, has no records.
    fn states(&self, stream: StreamId, term: u64, only: Option<&[String]>) -> Option<GroupStates>;

    /// Joins the progress that several nodes have, the most recent last.
    fn join(&self, all: Vec<GroupStates>) -> GroupStates;

    /// Whether this node has heard of a group, or of its deletion.
    fn knows(&self, group: &str) -> bool;
}

/// The progress of groups that this node did not know when it won a stream. Holders must keep it.
#[derive(Debug, Default)]
pub(crate) struct UnknownGroups(Mutex<BTreeMap<StreamId, GroupStates>>);

impl Homed {
    /// The progress of a work group has changed, or the group is deleted.
    pub fn on_group_change(&self, id: StreamId, group: &str) {
        if let Some(stream) = self.holdings.served(id).and_then(|stream| stream.upgrade()) {
            let changed = &stream.copying.changed_groups;
            changed.send_modify(|changed| changed.on_change(group, false));
        }
    }

    /// Waits until enough holders for a majority have synced the present progress of a group in `term`. The caller syncs
    /// it on this node.
    pub fn confirm_group<'a>(
        self: &'a Arc<Self>,
        id: StreamId,
        term: u64,
        group: &'a str,
    ) -> BoxFuture<'a, Result<(), StreamError>> {
        Box::pin(async move {
            let stream = self.open_own(id).await?;
            if stream.copying.definition.borrow().term != term {
                let home = self.node.own().clone();
                return Err(StreamError::HomeAway { home });
            }
            let changed = &stream.copying.changed_groups;
            changed.send_modify(|changed| changed.on_change(group, true));
            stream.confirm().await
        })
    }

    /// Whether the voters of a stream elect its home.
    pub fn has_elections(&self, id: StreamId) -> bool {
        self.directory
            .with_table(|table| table.definitions.by_id(id).is_some_and(|known| known.has_elections()))
    }

    /// Whether most voters of a stream are missing; `None` unless it is open in `term`. The directory reports a change.
    pub fn lacks_majority(&self, id: StreamId, term: u64) -> Option<bool> {
        let stream = self.holdings.served(id)?.upgrade()?;
        let is_of_term = stream.copying.definition.borrow().term == term;
        is_of_term.then(|| stream.copying.confirmed.borrow().lacks_majority)
    }

    pub(crate) fn join_groups(&self, all: Vec<GroupStates>) -> GroupStates {
        match self.groups.get() {
            Some(groups) => groups.join(all),
            None => all.into_iter().flatten().collect(),
        }
    }

    /// The progress with which the winner of an election goes on. `voted` has the most recent last.
    pub(crate) fn inherit_groups(&self, id: StreamId, voted: Vec<GroupStates>) -> GroupStates {
        let joined = self.join_groups(voted);
        let unknown = joined.iter().filter(|(name, _)| !self.knows_group(name));
        let unknown: GroupStates = unknown.map(|(name, state)| (name.clone(), state.clone())).collect();
        let mut all = self.unknown_groups.0.lock();
        match unknown.is_empty() {
            true => all.remove(&id),
            false => all.insert(id, unknown),
        };
        joined
    }

    fn knows_group(&self, name: &str) -> bool {
        self.groups.get().is_some_and(|groups| groups.knows(name))
    }

    /// Adds the groups that a holder lacks to an update, if they are due or awaited. The holder has the changes up to
    /// `sent`; returns the same for the time after the update.
    pub(crate) async fn add_groups(
        &self,
        stream: &Stream,
        (sent, is_due): (Option<u64>, bool),
        update: &mut CopyUpdate,
    ) -> Result<u64, CopyError> {
        let (last, only) = {
            let changed = stream.copying.changed_groups.borrow();
            match sent {
                Some(sent) if sent == changed.last() || !(is_due || changed.is_awaited_after(sent)) => return Ok(sent),
                _ => (changed.last(), sent.and_then(|sent| changed.after(sent))),
            }
        };
        // The unknown groups are collected before the states of the known groups. A group that becomes known in between
        // is then among the states, and is not missed by both.
        let unknown = only
            .is_none()
            .then(|| self.unknown_groups.0.lock().get(&stream.id).cloned());
        let mut states = unknown.flatten().unwrap_or_default();
        states.retain(|name, _| !self.knows_group(name));
        let (began, term) = (Instant::now(), stream.copying.definition.borrow().term);
        // The update waits for the states of the groups. Without them, the holder would count towards a majority
        // although it may lack confirmed acknowledgements.
        loop {
            let groups = self.groups.get();
            match groups.and_then(|groups| groups.states(stream.id, term, only.as_deref())) {
                Some(present) => break states.extend(present),
                None if began.elapsed() < BEGUN_WITHIN => sleep(LOOK_AFTER).await,
                None => return Err(CopyError::failed("the work groups of the home are in another term")),
            }
        }
        match only {
            Some(_) => update.changed_groups = states,
            None => update.groups = Some(states),
        }
        update.groups_change = last;
        Ok(last)
    }
}
