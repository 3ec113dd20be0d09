//! The life of a member: alive, stopping, stopped, down, retiring or forgotten.
//!
//! The [roll](crate::zones::Rolls) says who belongs to the mesh, and the [roster](crate::roster) who runs. A [`Notice`] says why a
//! member is about to go, or has gone. All nodes share and store the rolls and the notices. [`Standing::of`] combines the three, and
//! everything that depends on the state of a member asks it: placement, alerts, replays, dialing and the lists for operators.

mod ended_epochs;
mod registrar;

use std::net::SocketAddr;
use std::time::Duration;

use bellwether_broker::PublishedUntil;
use bellwether_message::{Epoch, NodeId, Timestamp, ZoneName, named};
use serde::{Deserialize, Serialize};

pub use self::ended_epochs::EndedEpochs;
pub use self::registrar::{Notices, Registrar, Traits};
use crate::known_members::KnownMember;
use crate::member::{Member, MemberState};

/// A stopped node is overdue after this time, unless it has named another. A reboot takes less.
pub const BACK_WITHIN: Duration = Duration::from_secs(600);

named! {
    /// The state of a member.
    #[non_exhaustive]
    pub enum Life {
        /// It runs, and may get new copies and votes.
        Alive = "alive",
        /// It is about to stop, and gets no new copies.
        Stopping = "stopping",
        /// It has stopped cleanly, and is expected back.
        Stopped = "stopped",
        /// It has fallen silent.
        Down = "down",
        /// It passes on all that it keeps, to leave for good.
        Retiring = "retiring",
        /// It is gone for good. If it returns, it is a new member.
        Forgotten = "forgotten",
    }
}

named! {
    /// What a [`Notice`] says of one epoch of a member.
    pub enum Parting {
        /// It stops, and may return.
        Stops = "stops",
        /// It stops together with the whole mesh, so nothing is to move.
        StopsWithAll = "stops_with_all",
        /// It has begun to retire, and may still change its mind.
        Retires = "retires",
        /// It stops for good.
        Retired = "retired",
        /// Another node has found it down.
        Lost = "lost",
        /// An operator has given it up.
        Forgotten = "forgotten",
    }
}

/// Why a member goes or has gone. Nodes share and store it as this JSON: a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The epoch that it is about. A later epoch makes it void.
    pub epoch: Epoch,
    /// The member's earlier epochs, by the latest clock that the writer knows.
    #[serde(flatten)]
    pub earlier: EndedEpochs,
    /// Until when the member has published, by the index of the instance; `None` where it never has. Empty unless the member has
    /// said so at a clean stop.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub published: Vec<Option<PublishedUntil>>,
    /// What happens.
    pub parting: Parting,
    /// When it was written, by the clock of its writer.
    pub since: Timestamp,
    /// Milliseconds by which that clock was behind the clocks of other nodes, if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind_ms: Option<u64>,
    /// When the member has promised to be back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_by: Option<Timestamp>,
    /// The last address of the member.
    pub address: SocketAddr,
    /// Whether the member may be a voter of streams.
    #[serde(default)]
    pub may_vote: bool,
    /// The zone of the member, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<ZoneName>,
    /// The version of the member's program in that epoch. Nodes of 0.9.0 take a member without one for older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl Notice {
    /// Whether this notice stays in force beside another one that was written without knowing of it, even with a later time.
    /// `is_own`: the member has written this notice, and another node has written the other.
    pub fn outranks(&self, other: &Self, is_own: bool) -> bool {
        let has_stopped = matches!(self.parting, Parting::Stops | Parting::StopsWithAll | Parting::Retired);
        let is_better_informed = other.parting == Parting::Lost || (is_own && other.parting != Parting::Forgotten);
        self.epoch > other.epoch || (self.epoch == other.epoch && has_stopped && is_better_informed)
    }
}

/// What follows from all that a node knows of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing<'a> {
    /// Its state.
    pub life: Life,
    /// The epoch that runs, or else the last that is known.
    pub epoch: Epoch,
    /// Its notice, unless a later epoch has made that void.
    pub notice: Option<&'a Notice>,
    /// Whether some node has seen it in this state. Otherwise it counts as down because this node has not found it since its
    /// start, which is true of all members for a moment.
    pub is_witnessed: bool,
}

impl<'a> Standing<'a> {
    /// `last_run` is the latest epoch that is known apart from row and notice, usually from the roll. `None` without any of them.
    pub fn of(row: Option<&Member>, notice: Option<&'a Notice>, last_run: Option<Epoch>) -> Option<Self> {
        let running = row.filter(|row| row.state != MemberState::Down).map(|row| row.epoch);
        let known = running.or(last_run.max(row.map(|row| row.epoch)));
        let notice = notice.filter(|notice| Some(notice.epoch) >= known);
        let life = match (running, notice.map(|notice| notice.parting)) {
            (Some(_), Some(Parting::Stops | Parting::StopsWithAll)) => Life::Stopping,
            (Some(_), Some(Parting::Retires | Parting::Retired)) => Life::Retiring,
            // A member that was lost or forgotten behind a cut is back.
            (Some(_), _) => Life::Alive,
            (None, Some(Parting::Retired | Parting::Forgotten)) => Life::Forgotten,
            // Also if this node has found it down: it may have been cut off during the stop.
            (None, Some(Parting::Stops | Parting::StopsWithAll)) => Life::Stopped,
            (None, Some(Parting::Retires | Parting::Lost) | None) => Life::Down,
        };
        Some(Self {
            life,
            epoch: running.or(notice.map(|notice| notice.epoch)).or(known)?,
            notice,
            is_witnessed: row.is_some() || notice.is_some(),
        })
    }

    /// The notice about an epoch, or about a later one.
    pub fn notice_since(epoch: Epoch, notice: Option<&'a Notice>) -> Option<&'a Notice> {
        Self::of(None, notice, Some(epoch))?.notice
    }
}

impl Life {
    /// The state of a node from its row in the roster and its notice; `None` if there is neither.
    pub fn of(member: Option<&Member>, notice: Option<&Notice>) -> Option<Self> {
        Standing::of(member, notice, None).map(|standing| standing.life)
    }

    /// Whether the member answers, so that others wait for it.
    pub fn runs(self) -> bool {
        matches!(self, Self::Alive | Self::Stopping | Self::Retiring)
    }

    /// Whether the member is expected to be there in the long run.
    pub fn stays(self) -> bool {
        !matches!(self, Self::Retiring | Self::Forgotten)
    }
}

/// A member with its state, also if it has stopped or has been down for long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MemberLife {
    /// Its name.
    pub node: NodeId,
    /// Its present or last epoch.
    pub epoch: Epoch,
    /// Its present or last address.
    pub address: SocketAddr,
    /// Its state; `state` in JSON.
    #[serde(rename = "state")]
    pub life: Life,
    /// When it began to stop or retire, or was found down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// When a member that stops or has stopped is expected back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub back_by: Option<Timestamp>,
    /// Its zone, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<ZoneName>,
    /// Its setting `domain`, if it has one and was linked with this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<ZoneName>,
    /// Whether it has the setting `ephemeral`; `ephemeral` in JSON.
    #[serde(rename = "ephemeral")]
    pub is_ephemeral: bool,
    /// Whether it has the setting `carry`. Known only within its zone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub carries: bool,
    /// The carriers of its links with this node; empty if both links are direct. An end of the links may be among them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub carried_by: Vec<NodeId>,
    /// Whether it may be a voter of streams.
    #[serde(skip)]
    pub may_vote: bool,
}

impl MemberLife {
    /// Describes a node that has a row in the roster, a notice, or both. `traits` are known for a member of the own zone.
    pub fn of(
        node: &NodeId,
        member: Option<&Member>,
        notice: Option<&Notice>,
        traits: Option<&Traits>,
    ) -> Option<Self> {
        Self::describe(node, Standing::of(member, notice, None)?, member, None, traits)
    }

    /// Describes a member in its `standing`. `host` is its entry on the roll, or among the remembered members.
    #[doc(hidden)]
    pub fn describe(
        node: &NodeId,
        Standing {
            life, epoch, notice, ..
        }: Standing<'_>,
        row: Option<&Member>,
        host: Option<&KnownMember>,
        traits: Option<&Traits>,
    ) -> Option<Self> {
        let of_row = row.filter(|row| row.epoch == epoch).map(|row| row.address);
        let address = (of_row.or(notice.map(|notice| notice.address))).or(host.map(|host| host.address))?;
        let notice = notice.filter(|_| life != Life::Alive);
        let expected = notice.filter(|_| matches!(life, Life::Stopping | Life::Stopped));
        let may_vote = traits.map(|traits| traits.may_vote);
        Some(Self {
            node: node.clone(),
            epoch,
            address,
            life,
            since: notice.map(|notice| notice.since),
            back_by: expected.map(|notice| notice.back_by.unwrap_or(notice.since.after(BACK_WITHIN))),
            zone: notice.map_or_else(|| host?.zone.clone(), |notice| notice.zone.clone()),
            domain: traits.and_then(|traits| traits.domain.clone()),
            is_ephemeral: traits.is_some_and(|traits| traits.is_ephemeral),
            carries: false,
            carried_by: Vec::new(),
            may_vote: may_vote.or(notice.map(|notice| notice.may_vote)).unwrap_or(false),
        })
    }

    /// Describes a member that is only remembered: it is down since an unknown time.
    #[doc(hidden)]
    pub fn remembered(known: KnownMember) -> Self {
        Self {
            node: known.node,
            epoch: known.epoch,
            address: known.address,
            life: Life::Down,
            since: None,
            back_by: None,
            zone: known.zone,
            domain: None,
            is_ephemeral: false,
            carries: false,
            carried_by: Vec::new(),
            may_vote: false,
        }
    }

    /// Whether it has stopped, and should be back by now.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        self.life == Life::Stopped && self.back_by.is_some_and(|time| time <= now)
    }
}

#[cfg(test)]
mod tests;
