//! The members of a mesh, present and absent, as one node lists them.

use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::views::{Member, Tags};
use crate::{Epoch, NodeId, Timestamp, named};

named! {
    /// Whether a member answers.
    pub enum Liveness {
        Own = "self",
        Alive = "alive",
        /// A state of a later release.
        Unknown = "unknown",
        Suspect = "suspect",
        Down = "down",
    }
}

named! {
    /// Where a member is in its life.
    pub enum LifeState {
        Alive = "alive",
        Stopping = "stopping",
        Stopped = "stopped",
        Down = "down",
        Retiring = "retiring",
        /// A state of a later release.
        #[serde(other)]
        Unknown = "unknown",
    }
}

impl Member {
    #[doc(hidden)]
    pub fn liveness(&self) -> Liveness {
        Liveness::from_name(&self.state).unwrap_or(Liveness::Unknown)
    }

    /// Whether the member is the node itself, or answers it.
    #[doc(hidden)]
    pub fn is_up(&self) -> bool {
        matches!(self.liveness(), Liveness::Own | Liveness::Alive)
    }
}

/// A row of `GET /v1/members`.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListedMember<Node = Member> {
    #[serde(flatten)]
    pub member: Node,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The tags of its host.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
    /// Address of a second node with this name, which was refused lately.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicate: Option<SocketAddr>,
    /// What is wrong with the member, in up to four texts.
    #[serde(default)]
    pub problems: Vec<String>,
}

impl ListedMember {
    /// Describes the second node with this name, if there is one.
    pub fn name_clash(&self) -> Option<String> {
        Some(format!(
            "`{}` is also the name of a node at {}",
            self.member.node, self.duplicate?
        ))
    }
}

/// The row of the node that was asked.
pub fn own_row(members: &[ListedMember]) -> Option<&ListedMember> {
    members.iter().find(|row| row.member.liveness() == Liveness::Own)
}

/// The members that send snapshots to the node that was asked: all but the members of other zones.
pub fn near_members(members: &[ListedMember]) -> impl Iterator<Item = &Member> {
    let zone = own_row(members).and_then(|own| own.zone.as_ref());
    let near = members
        .iter()
        .filter(move |row| row.zone.is_none() || row.zone.as_ref() == zone);
    near.map(|row| &row.member)
}

/// A row of `GET /v1/lives`.
#[derive(Debug, Clone, Deserialize)]
pub struct ListedLife {
    pub node: NodeId,
    pub epoch: Epoch,
    pub address: String,
    pub state: LifeState,
    pub since: Option<Timestamp>,
    pub back_by: Option<Timestamp>,
    pub zone: Option<String>,
    pub domain: Option<String>,
    #[serde(default, rename = "ephemeral")]
    pub is_ephemeral: bool,
    #[serde(default)]
    pub carries: bool,
    #[serde(default)]
    pub carried_by: Vec<NodeId>,
}

impl ListedLife {
    /// Whether the member has stopped or is down.
    pub fn is_absent(&self) -> bool {
        matches!(self.state, LifeState::Stopped | LifeState::Down)
    }

    /// Whether the member still runs, and is stopping or retiring.
    pub fn is_parting(&self) -> bool {
        matches!(self.state, LifeState::Stopping | LifeState::Retiring)
    }

    /// Whether the member has stopped, and should be back by now.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        self.state == LifeState::Stopped && self.back_by.is_some_and(|time| time <= now)
    }

    /// Whether somebody has to start or forget the member. Nobody expects an ephemeral member back.
    pub fn is_missed(&self, now: Timestamp) -> bool {
        !self.is_ephemeral && (self.state == LifeState::Down || self.is_overdue(now))
    }

    /// When the member got its state, such as `3m ago`.
    pub fn ago(&self, now: Timestamp) -> Option<String> {
        self.since.map(|since| format!("{} ago", span(now.since(since))))
    }

    /// Whether and when an absent member is expected back, such as `due back in 7m` or `overdue by 2h`.
    pub fn expectation(&self, now: Timestamp) -> Option<String> {
        match self.back_by {
            _ if !self.is_absent() => None,
            _ if self.is_ephemeral => Some("ephemeral, not expected back".to_owned()),
            Some(time) if time <= now => Some(format!("overdue by {}", span(now.since(time)))),
            Some(time) => Some(format!("due back in {}", span(time.since(now)))),
            None => None,
        }
    }
}

/// A duration in whole units: `45s`, `90m`, `3h`, `9d`.
pub fn span(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds @ 7_200..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// All members with their states, also those that `/v1/members` lacks.
#[derive(Debug, Clone)]
pub struct Lives {
    pub all: Vec<ListedLife>,
    /// The zone of the node that was asked.
    pub zone: Option<String>,
    /// When the node was asked.
    pub at: Timestamp,
}

impl Default for Lives {
    fn default() -> Self {
        Self {
            all: Vec::new(),
            zone: None,
            at: Timestamp::from_millis(0),
        }
    }
}

impl Lives {
    pub fn of(&self, node: &str) -> Option<&ListedLife> {
        self.all.iter().find(|life| life.node.as_str() == node)
    }

    /// The members of a zone, with those that have no zone. `None` selects all members.
    pub fn in_zone<'a>(&'a self, zone: Option<&'a String>) -> impl Iterator<Item = &'a ListedLife> {
        let is_near = move |life: &&ListedLife| zone.zip(life.zone.as_ref()).is_none_or(|(own, theirs)| own == theirs);
        self.all.iter().filter(is_near)
    }

    /// The members of the zone of the node that was asked.
    pub fn near(&self) -> impl Iterator<Item = &ListedLife> {
        self.in_zone(self.zone.as_ref())
    }
}

/// What keeps a node from its mesh, beside its seeds.
#[derive(Debug, Default, Deserialize)]
pub struct Joining {
    /// Why other hosts cannot reach the node.
    pub address_problem: Option<String>,
    pub missing_members: Vec<MissingMember>,
}

/// A remembered member that is absent, and has not left.
#[derive(Debug, Deserialize)]
pub struct MissingMember {
    pub node: NodeId,
    pub address: SocketAddr,
    pub zone: Option<String>,
    problem: Option<String>,
}

impl Joining {
    /// Describes the missing members.
    pub fn missing(&self) -> impl Iterator<Item = String> {
        self.missing_members.iter().map(|member| match &member.problem {
            Some(problem) => format!("{}: {problem}", member.node),
            None => format!("{} at {}", member.node, member.address),
        })
    }
}

/// A seed of the node.
#[derive(Debug, Deserialize)]
pub struct Seed {
    seed: String,
    problem: String,
    #[serde(default)]
    pub addresses: Vec<SocketAddr>,
    pub reason: Option<String>,
}

impl Seed {
    /// Describes the seed, if the node has no link to it.
    pub fn problem(&self) -> Option<String> {
        (!self.problem.is_empty()).then(|| format!("{}: {}", self.seed, self.problem))
    }
}
