//! The part of a replay that reads history from other nodes than its writer.
//!
//! The copies of a writer that does not answer are read in the first round. Afterwards the writer is treated as if the subscriber
//! had resumed at the end of its copies: it is awaited, or its later epochs are reported. A writer that answers reads its own
//! history, except for feeds of which copies have more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Delivery, Gap, GapCause};
use bellwether_message::{Epoch, MessageId, NodeId, Pattern, Source, Timestamp};
use bellwether_protocol::history::Survey;
use bellwether_protocol::replay::ReplayStart;

use super::feed::{Feed, Parts};
use super::lost_epochs::Owed;
use super::positions::Start;
use super::{ReplayTask, Unsubscribed};
use crate::history::PieceReader;
use crate::lives::{Absentee, Fate};
use crate::subscription::ReplayFrom;

/// A node that has stopped this recently may be restarting. What it has stored is more than its copy.
const RESTARTS_WITHIN: Duration = Duration::from_secs(10);

/// What a replay knows of history. Empty if it reads none.
#[derive(Default)]
pub(super) struct HistoryPlan {
    pub(super) is_read: bool,
    is_resume: bool,
    pub(super) survey: Survey,
    /// Nodes that may have pieces, and could not list them.
    pub(super) unlisted: BTreeSet<NodeId>,
    /// The writers whose copies the first round reads.
    copied: BTreeMap<NodeId, Copied>,
    /// Owed epochs that history may or may not have. Each is reported once a later feed of its node begins.
    pub(super) unread: BTreeMap<NodeId, BTreeSet<Epoch>>,
}

struct Copied {
    /// The writer, in the first epoch whose end is not reported after its copy.
    source: Arc<Source>,
    start: Start,
    stops_at_gap: bool,
    is_member: bool,
}

impl HistoryPlan {
    pub(super) fn reads_copies_of(&self, node: &NodeId) -> bool {
        self.copied.contains_key(node)
    }
}

impl ReplayTask<'_> {
    /// Finds out where history lies, if this replay reads it.
    pub(super) async fn find_history(&mut self, from: &ReplayFrom) {
        let is_resume = matches!(
            from,
            ReplayFrom::After(_) | ReplayFrom::Resume(_) | ReplayFrom::Token(..)
        );
        let is_read = self.broker.reads_history() && (is_resume || matches!(from, ReplayFrom::Time(_)));
        (self.history.is_read, self.history.is_resume) = (is_read, is_resume);
        let surveyed = (self.search.as_ref()).and_then(|search| search.wanted.survey.lock().take());
        if let Some(mesh) = self.mesh.filter(|_| is_read) {
            (self.history.survey, self.history.unlisted) = match surveyed {
                Some(surveyed) => surveyed,
                None => mesh.survey(self.instance).await,
            };
        }
    }

    /// Decides of which writers the first round reads the copies. Call it once the positions are set.
    pub(super) fn choose_copies(&mut self) {
        let Some(mesh) = self.mesh.filter(|_| self.history.is_read) else {
            return;
        };
        let mut writers = self.history.survey.silent_writers();
        writers.retain(|node| self.reads(node) && *node != self.broker.source().node);
        let absentees = mesh.absentees(writers.clone()).into_iter();
        let mut absentees: BTreeMap<_, _> = absentees.map(|absent| (absent.source.node.clone(), absent)).collect();
        let members = mesh.members();
        for node in writers {
            let member = members.iter().find(|member| member.node == node);
            // A member whose disk hangs, or that has just died or lost its link. What it has stored is not read from a copy yet.
            let unlisted = member.filter(|_| self.history.unlisted.contains(&node) && !self.is_on_disk());
            let absent = absentees.remove(&node).or_else(|| {
                let source = Source {
                    node: node.clone(),
                    epoch: unlisted?.epoch,
                };
                Some(Absentee {
                    source,
                    fate: Fate::Unreached,
                })
            });
            let Some(owed) = self.account.of(&node).filter(|_| absent.is_some() || member.is_none()) else {
                continue;
            };
            let mut epochs = self.owed_as_known_here(&node, owed);
            epochs.extend(absent.iter().flat_map(|absent| self.owed_of_absentee(absent, owed)));
            if let Some(copied) = self.plan_copies(&node, absent.as_ref(), owed, epochs.first().copied()) {
                self.opened.retain(|feed| feed.source.node != node);
                self.history.unread.entry(node.clone()).or_default().extend(epochs);
                self.history.copied.insert(node, copied);
            }
        }
    }

    fn plan_copies(
        &self,
        node: &NodeId,
        absent: Option<&Absentee>,
        owed: Owed,
        first_owed: Option<Epoch>,
    ) -> Option<Copied> {
        let survey = &self.history.survey;
        let since = |time: Timestamp| (Epoch(0), ReplayStart::Time(time.as_millis()));
        let start = match owed {
            Owed::Since(time) => Start::in_any_epoch(since(time).1),
            // The token would name a feed of which anything was delivered.
            Owed::Unnamed(time) => Start::of_epoch(survey.route(node, since(time))?.epoch),
            Owed::From(_) => self.positions.of_node(node)?,
            Owed::Retained | Owed::Unplaced(_) => return None,
        };
        let (first, newest) = (survey.route(node, (start.epoch, start.at))?.epoch, survey.newest(node)?);
        let member = absent.filter(|absent| absent.fate.is_member());
        let is_unreached = member.is_some_and(|member| member.fate == Fate::Unreached);
        let restarts = |member: &Absentee| matches!(member.fate, Fate::Stopped(at) if self.broker.timestamp().since(at) < RESTARTS_WITHIN);
        // A resume waits for a member, so a hole in the copy must not cost it any message.
        let stops_at_gap = self.history.is_resume && (is_unreached || member.is_some() && self.is_on_disk());
        let skips_epoch = first > start.epoch || first_owed.is_some_and(|owed| owed < first);
        if stops_at_gap && skips_epoch || self.is_on_disk() && !newest.is_final && member.is_some_and(restarts) {
            return None;
        }
        let may_go_on =
            member.is_some_and(|member| newest.epoch >= member.source.epoch && (is_unreached || !newest.is_final));
        let epoch = match may_go_on {
            _ if stops_at_gap => first,
            true => newest.epoch,
            false => Epoch(u64::MAX),
        };
        let node = node.clone();
        Some(Copied {
            source: Arc::new(Source { node, epoch }),
            start,
            stops_at_gap,
            is_member: member.is_some(),
        })
    }

    /// Opens the copies for the first round.
    pub(super) fn open_copies(&self) -> Vec<Feed> {
        let copied = self.history.copied.values();
        copied
            .filter_map(|copied| self.open_pieces(&copied.source, copied.start, u64::MAX))
            .collect()
    }

    /// Opens the first feed of a source from `start` on, if that feed is to be read from pieces.
    pub(super) fn open_pieces(&self, source: &Arc<Source>, start: Start, through: u64) -> Option<Feed> {
        let HistoryPlan {
            survey,
            copied,
            is_resume,
            ..
        } = &self.history;
        let (copied, start) = (copied.get(&source.node), (start.epoch, start.at));
        let route = match copied {
            Some(_) => survey.route(&source.node, start)?,
            None if *is_resume && self.is_on_disk() => return None,
            // The last round has to reach the live messages, which only the source can do.
            None => survey
                .detour(&source.node, start, false)
                .filter(|route| route.epoch < source.epoch || route.epoch == source.epoch && through == u64::MAX)?,
        };
        let mut reader = PieceReader::new(
            self.mesh?,
            source.node.clone(),
            (self.instance, self.patterns.clone(), self.query()),
            route,
        );
        reader.stops_at_gap = copied.is_some_and(|copied| copied.stops_at_gap);
        Some(Feed::new(source, Parts::Pieces(Box::new(reader))))
    }

    /// Takes the copies out of the `feeds` that a round has read. Their writers go on where the copies end.
    pub(super) async fn leave_copies(&mut self, feeds: &mut Vec<Feed>) -> Result<(), Unsubscribed> {
        let copied = std::mem::take(&mut self.history.copied);
        if copied.is_empty() {
            return Ok(());
        }
        for feed in feeds.extract_if(.., |feed| copied.contains_key(&feed.source.node)) {
            let (node, Some(read)) = (&feed.source.node, &feed.reading) else {
                continue;
            };
            let start = match feed.seen {
                _ if feed.is_over => Start::of_epoch(read.epoch.next()),
                Some(seen @ 1..) => {
                    self.account.seen.push((read.clone(), seen));
                    Start::after(read, seen)
                }
                _ => continue,
            };
            self.positions.replace(read, start);
            self.account.settle(node, start.epoch);
            if copied.get(node).is_some_and(|copied| !copied.is_member) {
                self.on_read(node);
            }
        }
        self.report_absent(|_, node| copied.contains_key(node)).await
    }

    /// If the history of a `past` feed breaks off, adds a gap for the later messages that this node knows of.
    pub(super) fn add_unwritten(&self, feed: &mut Feed, past: &Arc<Source>) {
        let is_history = self.history.is_read && !self.is_on_disk() || self.history.reads_copies_of(&past.node);
        if !is_history || !feed.is_cut {
            return;
        }
        let (seen, (last, is_whole)) = (feed.seen.unwrap_or(0), self.known_end(past));
        if seen < last {
            let gap = Gap::up_to(past.clone(), self.instance, seen + 1, last, GapCause::Restarted);
            feed.ready.push_back(Delivery::Gap(gap));
        }
        (feed.seen, feed.is_cut) = (Some(seen.max(last)), !is_whole);
    }

    /// Reports the owed epochs of a node before the feed that is read, of which history has had nothing.
    pub(super) async fn report_skipped(&mut self, read: Arc<Source>) -> Result<(), Unsubscribed> {
        let Some(unread) = self
            .history
            .unread
            .get_mut(&read.node)
            .filter(|unread| unread.first().is_some_and(|first| *first < read.epoch))
        else {
            return Ok(());
        };
        let later = unread.split_off(&read.epoch);
        let skipped = std::mem::replace(unread, later);
        self.report_epochs(&read.node, skipped, GapCause::Restarted).await
    }

    /// When a message was published, if a piece of history has it.
    pub(super) async fn time_in_history(&mut self, id: &MessageId) -> Option<Timestamp> {
        let route = self
            .history
            .survey
            .route(&id.node, (id.epoch, ReplayStart::Seq(id.seq)));
        let route = route.filter(|_| id.instance == self.instance)?;
        let mut reader = PieceReader::new(
            self.mesh?,
            id.node.clone(),
            (id.instance, vec![Pattern::new("*").ok()?], None),
            route,
        );
        loop {
            let part = reader.read().await;
            match part.deliveries.front() {
                Some(Delivery::Message(message)) if message.id() == *id => return Some(message.timestamp()),
                None if !part.is_last => {}
                _ => return None,
            }
        }
    }
}
