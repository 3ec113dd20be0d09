//! Nodes that cannot even be asked for a replay, and have no copies. A member is named and awaited; of a former member, the
//! owed epochs are reported.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether_broker::GapCause;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, NodeId, Source};

use super::history::HistoryPlan;
use super::lost_epochs::Owed;
use super::positions::Start;
use super::{ReplayTask, Unsubscribed};
use crate::lives::{Absentee, Fate};
use crate::mesh::Mesh;
use crate::subscription::FeedPosition;
use crate::subscription::delivered::last_seq;

impl<'a> ReplayTask<'a> {
    /// The mesh, if a program has subscribed. The node's own subscriptions have other ways to get what absent nodes have.
    pub(super) fn mesh_for_programs(&self) -> Option<&'a Mesh> {
        self.mesh.filter(|_| self.broker.catches_up())
    }

    /// Counts the members that cannot be asked as silent.
    pub(super) fn await_absent_members(&mut self) {
        let Some(mesh) = self.mesh_for_programs() else { return };
        let sources = self.current_sources();
        let mut absent: Vec<_> = mesh.absentees([]).into_iter().map(|of| (of.source, of.fate)).collect();
        // A member whose link has not arrived here is no source.
        let unlinked = mesh.members().into_iter().filter(|member| !member.inbound);
        let unlinked = unlinked.map(|member| (member.node, member.epoch));
        absent.extend(unlinked.map(|(node, epoch)| (Source { node, epoch }, Fate::Unreached)));
        for (Source { node, epoch }, fate) in absent {
            if !fate.is_member() || !self.reads(&node) || is_planted(Planted::AbsentMemberSkipped) {
                continue;
            }
            let can_follow = self.positions.of_node(&node).or(self.positions.default).is_some();
            match sources.iter().find(|source| source.node == node) {
                None if can_follow => self.on_silent(&node),
                None => drop(self.incomplete.insert(node)),
                Some(source) => {
                    let lacks_epoch = self.newest_copied(source).is_some_and(|newest| newest < epoch);
                    self.uncopied
                        .extend((lacks_epoch && fate == Fate::Unreached).then_some(node));
                }
            }
        }
    }

    /// Reports what is lost already of the nodes that are no sources, and are meant.
    pub(super) async fn report_absent(
        &mut self,
        is_meant: impl Fn(&HistoryPlan, &NodeId) -> bool,
    ) -> Result<(), Unsubscribed> {
        let sources = self.current_sources();
        for absent in self.mesh.map(Mesh::all_absentees).unwrap_or_default() {
            let node = &absent.source.node;
            let Some(owed) = self.account.of(node) else { continue };
            if sources.iter().any(|source| source.node == *node) || !is_meant(&self.history, node) {
                continue;
            }
            let is_awaited = absent.fate.is_member() && self.broker.catches_up();
            let past = self.past_of(node).filter(|past| *past.source == absent.source);
            let is_lost = match absent.fate {
                Fate::Forgotten(_) => true,
                // It has been down for five minutes, and no node expects it back.
                Fate::Left(_) if past.is_none() => self.broker.catches_up(),
                // What a node has on disk follows once it is back.
                _ if self.is_on_disk() && (is_awaited || self.silent.contains(node)) => false,
                // Only the node itself can name the epochs before its last, and these come first.
                _ if is_awaited => {
                    let is_first = owed == Owed::Retained || owed.epoch() >= absent.source.epoch;
                    is_first && past.as_ref().is_some_and(|past| self.extent_of(past) != (0, false))
                }
                _ => past.is_some(),
            };
            if is_lost {
                let cause = match absent.fate {
                    Fate::Forgotten(_) => GapCause::Unreachable,
                    _ if past.is_none() => GapCause::Unreachable,
                    _ => GapCause::Restarted,
                };
                self.report_last_epochs(&absent, owed, cause).await?;
                self.silent.remove(node);
                self.incomplete.remove(node);
            }
        }
        Ok(())
    }

    /// Reports the owed epochs of a node that cannot name them. If it is started again, its next epoch follows.
    pub(super) async fn report_last_epochs(
        &mut self,
        absent: &Absentee,
        owed: Owed,
        cause: GapCause,
    ) -> Result<(), Unsubscribed> {
        let Source { node, epoch } = &absent.source;
        let mut epochs = self.owed_as_known_here(node, owed);
        epochs.extend(self.owed_of_absentee(absent, owed));
        let next = epochs.last().map_or(*epoch, |last| *last.max(epoch)).next();
        self.report_epochs(node, epochs, cause).await?;
        self.unplaced.remove(node);
        self.account.settle(node, next);
        // A node whose end was not seen may return in the same epoch, and then goes on where it was.
        if let Some(past) = self.past_of(node).filter(|past| *past.source == absent.source) {
            self.positions.set(&past.source, Start::of_epoch(next));
        }
        Ok(())
    }

    /// The owed epochs of a node that cannot name them, whether they had messages or not.
    pub(super) fn owed_of_absentee(&self, absent: &Absentee, owed: Owed) -> BTreeSet<Epoch> {
        let Source { node, epoch } = &absent.source;
        let is_owed = owed != Owed::Retained && !self.lacks_nothing_of(absent) && !self.has_published_nothing(absent);
        let Some(mesh) = self.mesh_for_programs().filter(|_| is_owed) else {
            return BTreeSet::new();
        };
        let mut epochs = owed.among(mesh.epochs_before(node, *epoch).iter(), *epoch);
        epochs.insert(*epoch);
        epochs
    }

    /// Notes the owed epochs of a forgotten node that are later than all its copies.
    pub(super) fn note_uncopied(&mut self, source: &Source, owed: Owed) {
        let Some((mesh, newest)) = self.mesh.zip(self.newest_copied(source)) else {
            return;
        };
        for absent in mesh.absentees([source.node.clone()]) {
            if absent.source.node == source.node && matches!(absent.fate, Fate::Forgotten(_)) {
                let later = self.owed_of_absentee(&absent, owed).split_off(&newest.next());
                self.account.after_copies.push((absent.source.node, later));
            }
        }
    }

    /// Reports the [noted](Self::note_uncopied) epochs. Call it once the copies are read.
    pub(super) async fn report_uncopied(&mut self) -> Result<(), Unsubscribed> {
        for (node, epochs) in std::mem::take(&mut self.account.after_copies) {
            self.report_epochs(&node, epochs, GapCause::Unreachable).await?;
        }
        Ok(())
    }

    /// Whether a node had ended before the messages that are wanted, or all that it has published is accounted for.
    fn lacks_nothing_of(&self, Absentee { source, fate }: &Absentee) -> bool {
        let is_reported = || last_seq(&self.reported_ends, &Arc::new(source.clone())).is_some();
        match self.account.of(&source.node) {
            _ if *fate == Fate::Unreached => false,
            Some(Owed::Since(time) | Owed::Unnamed(time)) => fate.has_ended_before(time),
            Some(Owed::From(first)) => first > source.epoch || is_reported(),
            _ => false,
        }
    }

    /// Whether a node has said at its clean stop that none of its messages is owed.
    fn has_published_nothing(&self, Absentee { source, fate }: &Absentee) -> bool {
        let Some(mesh) = self.mesh.filter(|_| *fate != Fate::Unreached) else {
            return false;
        };
        let published = mesh.published_by(&source.node, source.epoch);
        match (published.get(self.instance.index()), self.account.of(&source.node)) {
            (Some(None), _) => true,
            (Some(Some(until)), Some(Owed::Since(time))) => until.is_before(time),
            (Some(Some(until)), Some(Owed::From(first))) => until.epoch() < first,
            _ => false,
        }
    }

    /// The nodes that may have messages which the replay lacks. A member that has none is still awaited: it may have been
    /// started again behind a cut.
    pub(super) fn lacking(&self) -> Vec<NodeId> {
        let mut lacking = &self.incomplete | &self.uncopied;
        if let Some(mesh) = self.mesh.filter(|_| !lacking.is_empty()) {
            let (absentees, mut quiet) = (mesh.absentees(lacking.clone()).into_iter(), BTreeSet::new());
            for absent in absentees.filter(|absent| !self.given_up.contains(&absent.source.node)) {
                if self.lacks_nothing_of(&absent) {
                    lacking.remove(&absent.source.node);
                } else if self.undated.is_none() && self.has_published_nothing(&absent) {
                    // An undated replay lacks the time of its first message, which may be of another instance.
                    quiet.insert(absent.source.node);
                }
            }
            // A node without messages of its own may hold the history of another node that is lacking.
            if !self.history.is_read || lacking.is_subset(&quiet) {
                lacking = &lacking - &quiet;
            }
        }
        lacking.extend(self.history.unlisted.iter().cloned());
        lacking.into_iter().collect()
    }

    /// The position by which a resume token asks for the messages of a silent node, if it does not name that node yet.
    pub(super) fn resume_position(&self, node: &NodeId) -> Option<(Arc<Source>, u64)> {
        let mesh = self.mesh_for_programs()?;
        let member = mesh.members().into_iter().find(|member| member.node == *node);
        let absent = || (mesh.absentees([node.clone()]).into_iter()).find(|absent| absent.source.node == *node);
        let last = member
            .map(|member| member.epoch)
            .or_else(|| Some(absent()?.source.epoch))?;
        let (epoch, seq) = match self.account.of(node)? {
            Owed::Retained if !self.is_on_disk() => (last, 0),
            owed @ (Owed::Retained | Owed::From(_)) => (owed.epoch(), 0),
            owed if owed.time().is_some() && last <= owed.epoch() => (last, 0),
            owed => (owed.epoch(), FeedPosition::LIVE),
        };
        let node = node.clone();
        Some((Arc::new(Source { node, epoch }), seq))
    }
}
