//! What one node answers about its mesh.

use std::collections::BTreeMap;

use bellwether_message::views::report::{AlertFilter, ListedAlert, ListedEndpoint, ListedProcess, ListedSubscription};
use bellwether_message::views::roster::{Joining, ListedMember, Liveness, Lives, Seed, own_row};
use bellwether_message::views::stream::ListedStream;
use bellwether_message::views::{InstanceInfo, Member, ServiceList, Snapshot};
use bellwether_message::{NodeId, Severity};

use crate::Check;

/// All that the judge looks at.
#[derive(Debug, Default)]
pub struct Facts {
    /// The members.
    pub roster: Roster,
    /// The snapshots of the last seconds.
    pub reports: BTreeMap<NodeId, Snapshot>,
    /// What snapshots lack.
    pub lists: Lists,
}

/// The members, as the node that was asked sees them.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "each field is named after its route")]
pub struct Roster {
    pub members: Vec<ListedMember>,
    pub lives: Lives,
    pub joining: Joining,
    pub seeds: Vec<Seed>,
}

/// The lists of the node that was asked.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "each field is named after its route")]
pub struct Lists {
    pub alerts: Vec<ListedAlert>,
    /// Not judged: `doctor` shows from them what is stored.
    pub instances: Vec<InstanceInfo>,
    /// `None` if the node has not joined its mesh.
    pub streams: Option<Vec<ListedStream>>,
    pub services: ServiceList,
    pub processes: Vec<ListedProcess>,
    pub endpoints: Vec<ListedEndpoint>,
    /// By store.
    pub subscriptions: BTreeMap<String, Vec<ListedSubscription>>,
    /// Why the facts of a check are missing or incomplete.
    pub unread: BTreeMap<Check, String>,
}

impl Lists {
    /// Whether the mesh has on-call services, and none that takes every failure. The judge then needs the healthy hosts of
    /// the services, too, for their tags and severities.
    pub fn may_have_unrouted(&self) -> bool {
        let takes_all = |filter: &AlertFilter| filter.route.is_empty() && filter.severity <= Severity::Warning;
        self.alert_filters().next().is_some() && !self.alert_filters().any(takes_all)
    }

    pub(crate) fn alert_filters(&self) -> impl Iterator<Item = &AlertFilter> {
        self.endpoints.iter().filter_map(|endpoint| endpoint.takes.as_ref())
    }

    /// Returns a list. If it could not be read, notes that and returns an empty list.
    pub fn or_unread<T: Default>(&mut self, check: Check, answer: Result<T, impl ToString>) -> T {
        answer.unwrap_or_else(|err| {
            self.unread.insert(check, err.to_string());
            T::default()
        })
    }

    /// Notes that a list lacks what its reader is denied.
    pub fn note_withheld(&mut self, check: Check) {
        self.unread
            .insert(check, "this client is denied some of them".to_owned());
    }
}

impl Facts {
    /// The name of the node that was asked.
    pub fn asked(&self) -> Option<&NodeId> {
        own_row(&self.roster.members).map(|row| &row.member.node)
    }

    /// The snapshot of the node that was asked.
    pub fn own_snapshot(&self) -> Option<&Snapshot> {
        self.reports.get(self.asked()?)
    }

    /// The snapshots, by name, without the last snapshots of nodes that have gone.
    pub fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        let runs = |member: &Member| member.liveness() != Liveness::Down;
        self.reports
            .values()
            .filter(move |report| self.member(&report.node).is_some_and(runs))
    }

    pub(crate) fn member(&self, node: &NodeId) -> Option<&Member> {
        self.roster
            .members
            .iter()
            .map(|row| &row.member)
            .find(|member| member.node == *node)
    }

    pub(crate) fn is_up(&self, node: &NodeId) -> bool {
        self.member(node).is_some_and(Member::is_up)
    }

    /// Whether a member may be silent: it has announced that it goes and is not overdue, or it is ephemeral and away.
    pub(crate) fn is_excused(&self, node: &NodeId) -> bool {
        let lives = &self.roster.lives;
        lives.of(node.as_str()).is_some_and(|life| {
            let is_expected_back = life.is_absent() && !life.is_missed(lives.at);
            life.is_parting() || is_expected_back || (life.is_ephemeral && !self.is_up(node))
        })
    }
}
