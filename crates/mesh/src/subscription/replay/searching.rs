//! The replay of a search: its matches, the last of them, and what is missing in its period.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether_broker::{Delivery, Live};
use bellwether_message::{NodeId, Source, Timestamp};
use bellwether_protocol::catch_up::begun_at;
use bellwether_protocol::replay::Query;

use super::feed::Feed;
use super::last_matches::{LastMatches, source_of_notice};
use super::lost_epochs::Owed;
use super::positions::Start;
use super::{ReplayTask, Unsubscribed};
use crate::subscription::ReplayFrom;
use crate::subscription::search::Wanted;

/// The state of a search during its replay.
pub(super) struct Searching {
    pub(super) wanted: Arc<Wanted>,
    /// What the sources are asked. It has `last` only while they may count the matches themselves.
    asked: Query,
    /// Holds back all deliveries until the last matches are known.
    last: Option<LastMatches>,
    /// Whether a match was not selected, such as for lack of permission.
    has_withheld: bool,
    /// The nodes whose last message was published after the period.
    passed: BTreeSet<NodeId>,
}

impl Searching {
    pub(super) fn new(wanted: Arc<Wanted>) -> Self {
        // A repeated search begins anew.
        wanted.times.take();
        Self {
            asked: Query {
                last: None,
                ..wanted.query.clone()
            },
            wanted,
            last: None,
            has_withheld: false,
            passed: BTreeSet::new(),
        }
    }

    /// Returns a delivery if it is to be sent now.
    pub(super) fn pass_on(&mut self, delivery: Delivery) -> Option<Delivery> {
        if source_of_notice(&delivery).is_some_and(|source| self.passed.contains(&source.node)) {
            return None;
        }
        self.wanted.times.on_notice(&delivery);
        let Some(last) = &mut self.last else {
            return Some(delivery);
        };
        last.push(delivery);
        None
    }
}

impl ReplayTask<'_> {
    /// Delivers all retained matches, or the last of them, in one round. Returns the task that has done so.
    pub(super) async fn search(new_task: impl Fn() -> Self, from: ReplayFrom) -> Result<Self, Unsubscribed> {
        let mut task = new_task();
        let may_repeat = task.selection.as_ref().is_none_or(|selection| !selection.has_memory());
        task.read_matches(from.clone(), may_repeat).await?;
        let search = task.search.as_ref();
        if search.is_some_and(|search| search.has_withheld && search.asked.last.is_some()) {
            // A source has counted messages that the subscriber does not get. Nothing was delivered yet.
            task = new_task();
            task.read_matches(from, false).await?;
        }
        task.deliver_last_matches().await?;
        Ok(task)
    }

    async fn read_matches(&mut self, from: ReplayFrom, sources_count: bool) -> Result<(), Unsubscribed> {
        if let Some(search) = &mut self.search {
            let count = search.wanted.query.last;
            search.last =
                count.map(|count| LastMatches::new(count as usize, &search.wanted.filter, self.broker.timestamp()));
            search.asked.last = count.filter(|_| sources_count);
        }
        let mut sink = self.prepare(from).await?;
        // A member may have more than its copies. Other replays find that out in their next round.
        let members = self.current_sources().into_iter().map(|source| source.node.clone());
        self.incomplete
            .extend(members.filter(|node| self.history.reads_copies_of(node)));
        self.round(|_| Some(u64::MAX), &mut sink).await?;
        self.report_uncopied().await
    }

    async fn deliver_last_matches(&mut self) -> Result<(), Unsubscribed> {
        let Some(search) = &mut self.search else { return Ok(()) };
        let Some(last) = search.last.take() else { return Ok(()) };
        search.asked.last = None;
        if let Some(time) = last.beginning() {
            // Nodes that answer later are read from here on.
            self.positions.postpone_to(time);
            self.account.default = Some(Owed::Since(time));
        }
        let (running, absent) = (self.current_sources(), self.mesh.map(|mesh| mesh.all_absentees()));
        let was_over = |source: &Source, time: Timestamp| {
            let mut running = running.iter().filter(|later| later.node == source.node);
            let mut absent = absent
                .iter()
                .flatten()
                .filter(|absent| absent.source.node == source.node);
            running.any(|later| source.epoch < later.epoch && later.epoch < begun_at(time))
                || absent.any(|absent| absent.fate.has_ended_before(time))
        };
        for delivery in last.finish(was_over) {
            self.send_now(delivery).await?;
        }
        Ok(())
    }

    /// Where a running source goes on after the pieces of its present feed, if no later round may read that. With a full or
    /// hanging disk, its newest messages are only in its backlog.
    pub(super) fn start_after_pieces(&self, feed: &Feed) -> Option<Start> {
        let is_due = self.search.as_ref()?.wanted.query.takes_one_round()
            && feed.is_from_pieces()
            && feed.past().is_none()
            && self.current_sources().contains(&feed.source);
        is_due.then(|| feed.position().or(self.positions.of(&feed.source)))?
    }

    /// What the sources are asked, beside the patterns.
    pub(super) fn query(&self) -> Option<Query> {
        self.search.as_ref().map(|search| search.asked.clone())
    }

    /// Ends a search that no new messages follow.
    pub(super) async fn end_search(&mut self) -> Result<(), Unsubscribed> {
        let mut incomplete = self.lacking();
        incomplete.retain(|node| self.search.as_ref().is_none_or(|search| !search.passed.contains(node)));
        let end = Live {
            instance: self.instance,
            replayed: self.replayed,
            incomplete,
        };
        self.send_now(Delivery::Live(end)).await
    }

    /// Whether a delivery matches, since a source may send more than was asked for, and is selected.
    pub(super) fn matches(&mut self, delivery: &Delivery) -> bool {
        let Delivery::Message(message) = delivery else {
            return true;
        };
        let is_on_topic = self.patterns.iter().any(|pattern| pattern.receives(message.topic()));
        let is_selected = || {
            self.selection
                .as_ref()
                .is_none_or(|selection| selection.selects(message))
        };
        let Some(search) = &mut self.search else {
            return is_on_topic && is_selected();
        };
        let node = &message.source().node;
        match search.wanted.filter.is_after_period(message) {
            true => search.passed.insert(node.clone()),
            false => search.passed.remove(node),
        };
        search.wanted.times.on_message(message);
        if let Some(last) = &mut search.last {
            last.on_seen(message);
        }
        if !is_on_topic || !search.wanted.matches(message) {
            return false;
        }
        let is_selected = is_selected();
        search.has_withheld |= !is_selected;
        is_selected
    }
}
