//! The nodes that do not answer, and what has become of each. Whatever claims to cover all nodes asks here.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_broker::{PublishedUntil, Scope};
use bellwether_message::{Epoch, NodeId, Source, Timestamp};
use bellwether_protocol::life::{Life, Notice, Parting, Standing};
use bellwether_protocol::member::{MemberState, row_of};
use bellwether_protocol::replay::plan::Fate;
use bellwether_protocol::roster::KEEP_DOWN;

use crate::shared::Mesh;

/// A node whose end this node has not seen may have published for this long after it announced its stop.
const STOP_TAKES: Duration = Duration::from_secs(30);
/// Interval at which the nodes that do not run are noted.
const NOTE_EVERY: Duration = Duration::from_secs(1);

/// A node that does not run, or cannot be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Absentee {
    /// The node, in its last known epoch.
    pub(crate) source: Source,
    pub(crate) fate: Fate,
}

impl Mesh {
    /// The nodes that belong to the mesh and do not answer, sorted: they have stopped, are down, or were never linked with
    /// this node. Each is listed until it is back or forgotten, however long that takes.
    pub fn absent_members(&self) -> Vec<NodeId> {
        let absent = self.absentees([]).into_iter().filter(|absent| absent.fate.is_member());
        absent.map(|absent| absent.source.node).collect()
    }

    /// Whether a node that is not among the [recent ones](Self::recent_others) may have run within this time: it has left since,
    /// or this node has started too late to see it go.
    pub fn may_have_run_within(&self, time: Duration) -> bool {
        let (now, uptime) = (self.shared.broker.timestamp(), self.uptime());
        let is_unseen = |Absentee { source, fate }| match fate {
            Fate::Unreached => Standing::notice_since(source.epoch, self.shared.lives.notice_of(&source.node).as_ref())
                .is_none_or(|lost| now.since(lost.since) < KEEP_DOWN),
            _ => time > uptime && !fate.has_ended_before(now.before(time)),
        };
        let has_left = self.shared.members.roster().has_left_since(uptime.saturating_sub(time));
        has_left || uptime < KEEP_DOWN && self.absentees([]).into_iter().any(is_unseen)
    }

    /// The [absent members](Self::absent_members), and the `further` nodes as far as they have gone. Sorted by name.
    pub(crate) fn absentees(&self, further: impl IntoIterator<Item = NodeId>) -> Vec<Absentee> {
        let mut hosts = self.unfound_hosts(|_| true);
        hosts.retain(|_, host| self.is_near(host) || !self.is_limited_to_zone);
        let mut unreached = Vec::from_iter(hosts.into_values().map(|host| (host.node, host.epoch)));
        unreached.extend(self.unlinked().into_iter().map(|other| (other.node, other.epoch)));
        let lacks_zone =
            !self.is_limited_to_zone && self.shared.members.remembered().missing().any(|of| of.zone.is_some());
        if lacks_zone {
            // Only two members of a zone are remembered, and its roll may not be written yet.
            let far = self.shared.sources.all().into_iter().filter(|far| far.is_relayed);
            unreached.extend(far.map(|far| (far.source.node.clone(), far.source.epoch)));
        }
        let mut nodes = BTreeSet::from_iter(further);
        nodes.extend(unreached.iter().map(|(node, _)| node.clone()));
        nodes.extend(self.with_notice(|life| life != Life::Forgotten));
        for member in self.shared.members.all().iter() {
            match member.state {
                MemberState::Down => nodes.insert(member.node.clone()),
                _ => nodes.remove(&member.node),
            };
        }
        let describe = |node: NodeId| {
            let epochs = unreached.iter().filter(|(known, _)| *known == node);
            let (epoch, fate) = self.fate_of(&node, epochs.map(|(_, epoch)| *epoch).max())?;
            let source = Source { node, epoch };
            Some(Absentee { source, fate })
        };
        nodes.into_iter().filter_map(describe).collect()
    }

    /// The [absentees](Self::absentees), with all former members that this node remembers.
    pub(crate) fn all_absentees(&self) -> Vec<Absentee> {
        let past = self.past_epochs().into_iter().map(|past| past.source);
        let linked = past.chain(self.sources()).map(|source| source.node.clone());
        self.absentees(linked.chain(self.with_notice(|life| life == Life::Forgotten)))
    }

    /// Until when a node has published, by the index of the instance. Empty unless it has said so at the end of this epoch.
    pub(crate) fn published_by(&self, node: &NodeId, epoch: Epoch) -> Vec<Option<PublishedUntil>> {
        let Some(notice) = self.shared.lives.notice_of(node).filter(|notice| notice.epoch == epoch) else {
            return Vec::new();
        };
        // A node that has lost its data directory does not know all its epochs.
        let unlisted = (self.epochs_before(node, epoch).iter())
            .filter(|(known, _)| notice.earlier.iter().all(|(listed, _)| listed != *known))
            .map(|(epoch, end)| PublishedUntil::end_of(epoch, end))
            .reduce(PublishedUntil::merged);
        let told = notice.published.into_iter();
        told.map(|told| told.into_iter().chain(unlisted).reduce(PublishedUntil::merged))
            .collect()
    }

    /// The nodes to which their notices alone give one of the wanted states.
    fn with_notice(&self, is_wanted: impl Fn(Life) -> bool) -> Vec<NodeId> {
        let state = self.shared.lives.register.read();
        let all = state.notices.iter();
        let wanted = all.filter(|(_, notice)| Life::of(None, Some(notice)).is_some_and(&is_wanted));
        wanted.map(|(node, _)| node.clone()).collect()
    }

    /// The last epoch and the fate of a node that is no living member; `None` if it is unknown, or not in the scope of this
    /// handle. `unreached` is the epoch in which gossip names it, or in which it is missed.
    fn fate_of(&self, node: &NodeId, unreached: Option<Epoch>) -> Option<(Epoch, Fate)> {
        let (shared, notice) = (&self.shared, self.shared.lives.notice_of(node));
        let (upstream, past) = (shared.sources.of(node), shared.sources.past_epoch(node));
        let is_far = notice.as_ref().is_some_and(|of| of.zone.as_ref() != self.zone())
            || past.as_ref().is_some_and(|past| past.scope != Scope::Zone);
        if !self.sees(node) || self.is_limited_to_zone && is_far {
            return None;
        }
        let row = row_of(&shared.members.all(), node).cloned();
        let seen_end = match &upstream {
            Some(upstream) => upstream.gone_at().map(|at| (upstream.source.epoch, at)),
            None => past.map(|past| (past.source.epoch, past.ended_at)),
        };
        let last_run = (unreached.max(shared.sources.newest_epoch(node))).max(row.as_ref().map(|row| row.epoch));
        let standing = Standing::of(None, notice.as_ref(), last_run);
        let Some(Standing {
            life,
            epoch,
            notice: Some(notice),
            ..
        }) = standing
        else {
            return match seen_end {
                Some((epoch, at)) if unreached.is_none() && row.is_none() => Some((epoch, Fate::Left(at))),
                _ => Some((standing?.epoch, Fate::Unreached)),
            };
        };
        let end = self.end_of(notice, seen_end.filter(|(ended, _)| *ended == epoch).map(|(_, at)| at));
        let fate = match life {
            Life::Forgotten => Fate::Forgotten(end),
            Life::Stopped => Fate::Stopped(end),
            _ => Fate::Unreached,
        };
        Some((epoch, fate))
    }

    /// The latest time that any clock has shown at the end of an epoch. `seen_at` is when this node has seen that end.
    fn end_of(&self, notice: &Notice, seen_at: Option<Timestamp>) -> Timestamp {
        let announced = notice.since.after(Duration::from_millis(notice.behind_ms.unwrap_or(0)));
        let own_start = self.shared.broker.timestamp().before(self.uptime());
        match seen_at {
            Some(seen_at) => seen_at.max(announced),
            // It was gone before this notice was written.
            None if notice.parting == Parting::Forgotten => announced,
            None if own_start > announced => own_start.min(announced.after(STOP_TAKES)),
            None => announced.after(STOP_TAKES),
        }
    }

    /// The other nodes that belong to the mesh, in all zones, sorted. The [absent](Self::absent_members) ones are among them,
    /// so that answers can name them as missing.
    pub fn others(&self) -> Vec<NodeId> {
        let all: BTreeSet<NodeId> = self.recent_others().into_iter().chain(self.absent_members()).collect();
        all.into_iter().collect()
    }

    /// Notes since when nodes are gone. Never returns.
    pub(crate) async fn note_absences(self) {
        let mut ticks = self.interval(NOTE_EVERY);
        loop {
            ticks.tick().await;
            let absent = self.absent_lives().into_iter().map(|gone| (gone.node, gone.epoch));
            self.shared.members.note_absent(absent);
            self.tick_clocks();
        }
    }
}
