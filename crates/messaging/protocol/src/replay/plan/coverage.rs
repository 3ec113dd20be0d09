//! Who has what: what this node knows of each writer, and what the nodes have answered.

use std::collections::BTreeMap;

use bellwether_broker::{FeedEnd, PublishedUntil};
use bellwether_message::{Epoch, NodeId, Timestamp};

use crate::catch_up::{History, begun_at};
use crate::history::Survey;
use crate::life::EndedEpochs;

/// All that a [`Plan`](super::Plan) knows of the nodes, for one instance.
#[derive(Debug, Clone)]
pub struct Coverage {
    /// The node that reads.
    pub own: NodeId,
    /// Whether that node has the instance on disk. It is the guess for writers that have not said what they keep.
    pub is_stored_here: bool,
    /// When the `nodes` were looked at.
    pub now: Timestamp,
    /// The members and the former members.
    pub nodes: BTreeMap<NodeId, Standing>,
    /// The writers that are gone and have configured copies: the newest copied epoch, and the holder of the longest copy.
    pub copies: BTreeMap<NodeId, (Epoch, NodeId)>,
    /// The pieces of history.
    pub survey: Survey,
    /// The members that may have pieces, are not down, and have not listed them.
    pub unlisted: BTreeMap<NodeId, Unlisted>,
    /// The newest epoch of each writer that an earlier subscription has seen, perhaps at another node.
    pub witnessed: BTreeMap<NodeId, Epoch>,
}

impl Coverage {
    /// Whether a name is that of a node, or was.
    pub fn knows(&self, node: &NodeId) -> bool {
        self.nodes.contains_key(node) || self.copies.contains_key(node) || self.survey.newest(node).is_some()
    }
}

/// Why a member has not listed its pieces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unlisted {
    /// There was no link to it.
    Unlinked,
    /// It has not answered, or its disk hangs.
    Unable,
}

/// What this node knows of a node without asking.
#[derive(Debug, Clone, Default)]
pub struct Standing {
    /// Its epoch in the view of the members.
    pub member: Option<Epoch>,
    /// Whether it is in that view, and its link has not arrived here.
    pub is_unlinked: bool,
    /// Whether it belongs to the mesh, and does not answer.
    pub is_missed: bool,
    /// Whether it keeps nothing for others.
    pub is_ephemeral: bool,
    /// The feed that arrives from it, or did until it went down. The time is that of its first link.
    pub arriving: Option<Sighting>,
    /// The last feed whose end this node has seen, with the time of that.
    pub past: Option<Sighting>,
    /// Set if it does not run, or cannot be reached.
    pub absence: Option<Absence>,
    /// Its known epochs before the last, if it is absent or has not listed its pieces.
    pub earlier: EndedEpochs,
}

impl Standing {
    pub(super) fn fate(&self) -> Option<Fate> {
        Some(self.absence.as_ref()?.fate)
    }

    /// Takes an epoch in which a subscriber has seen it. If this node knows only an earlier one, it may still run.
    pub fn on_witnessed(&mut self, epoch: Epoch) {
        let is_outdated = |known: &&mut Absence| known.epoch < epoch && !matches!(known.fate, Fate::Forgotten(_));
        if let Some(known) = self.absence.as_mut().filter(is_outdated) {
            (known.epoch, known.fate, known.published) = (epoch, Fate::Unreached, None);
            self.is_missed = true;
        }
    }

    /// The feed that arrives from it, while it is a member.
    pub fn running(&self) -> Option<Sighting> {
        self.member.and(self.arriving)
    }

    /// Its absence, unless it may still run.
    pub(super) fn ended(&self) -> Option<&Absence> {
        self.absence.as_ref().filter(|absence| absence.fate != Fate::Unreached)
    }

    /// Whether one of its epochs had surely ended before a time.
    pub fn was_over(&self, epoch: Epoch, time: Timestamp) -> bool {
        self.running()
            .is_some_and(|later| epoch < later.epoch && later.epoch < begun_at(time))
            || self.fate().is_some_and(|fate| fate.has_ended_before(time))
    }
}

/// A feed as this node has seen it. Without interest, it has seen neither its messages nor their end.
#[derive(Debug, Clone, Copy)]
pub struct Sighting {
    /// The epoch of the feed.
    pub epoch: Epoch,
    /// Its last known seq.
    pub last: u64,
    /// Whether the writer has confirmed that seq as the last.
    pub is_whole: bool,
    /// By this node's clock.
    pub at: Timestamp,
}

/// What is known of a node that cannot be asked.
#[derive(Debug, Clone)]
pub struct Absence {
    /// Its last known epoch.
    pub epoch: Epoch,
    /// What has become of it.
    pub fate: Fate,
    /// What it has said at its clean stop: until when it has published, if at all.
    pub published: Option<Option<PublishedUntil>>,
}

/// What a running writer says of its earlier epochs.
#[derive(Debug)]
pub enum Told {
    /// Its answer, and its earlier epochs as this node knows them.
    History(Box<History>, EndedEpochs),
    /// It is this node, which has no mesh: its earlier epochs, and the known ends of their feeds.
    Alone(Vec<(Epoch, Timestamp)>, Vec<(Epoch, FeedEnd)>),
    /// It does not answer at present.
    Silent,
}

/// What has become of an absent node. It has published nothing after the time, if one is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is down or has no link. It may still run and publish, behind a cut.
    Unreached,
    /// It has stopped cleanly, and is expected back.
    Stopped(Timestamp),
    /// It has retired, or an operator has given it up.
    Forgotten(Timestamp),
    /// It has gone without a notice, as ephemeral nodes do.
    Left(Timestamp),
}

impl Fate {
    /// Whether the node still belongs to the mesh.
    pub fn is_member(self) -> bool {
        matches!(self, Self::Unreached | Self::Stopped(_))
    }

    /// Whether the node has published nothing from this time on.
    pub fn has_ended_before(self, time: Timestamp) -> bool {
        matches!(self, Self::Stopped(end) | Self::Forgotten(end) | Self::Left(end) if end < time)
    }
}
