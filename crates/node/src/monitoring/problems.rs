//! What a node reports of problems: its own by their kinds, and those of each member in a few words.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bellwether_mesh::{Member, MemberState};
use bellwether_message::views::report::OwnProblem;
use bellwether_message::{Instance, NodeId, Severity};
use bellwether_problems::own::{self, Drops};
use bellwether_problems::{Kind, Problem};
use bellwether_reporting::alerts::{AlertState, AlertView};
use serde_json::json;

use crate::monitoring::snapshot::Snapshot;
use crate::node::Node;
use crate::subscription_health::BreakerState;

/// Problems that are named for each member. Further problems are left out.
const MAX_PROBLEMS: usize = 4;
/// Longest title of an alert, in characters. One that names a client has about 130.
const MAX_CHARS: usize = 200;

/// # Problems
impl Node {
    /// What is wrong with each member, as far as this node knows: the titles of the open and acknowledged alerts about it,
    /// the most severe first, problems with the disk of this node, and missing links between this node and others. Up to
    /// four texts each; members without problems are left out.
    pub fn problems(&self) -> BTreeMap<NodeId, Vec<String>> {
        self.problems_of(&self.members(), self.alerts().all())
    }

    /// The problems of this node that the fields of its snapshot do not show.
    pub(crate) fn own_problems(&self, snapshot: &Snapshot, drops: &Drops) -> Vec<OwnProblem> {
        let (id, trouble) = (self.id(), self.internals().disk_trouble());
        let mut found = own::files(id, &self.instances());
        let is_only_slow = trouble
            .as_ref()
            .is_some_and(|trouble| !trouble.stops_writes() && self.streams().failed_here().is_empty());
        found.extend(
            self.disk_words(trouble)
                .map(|words| own::disk(id, &words, is_only_slow)),
        );
        if !self.messaging().was_writable && self.broker().spools().has_consumers() {
            let words =
                format!("{id} cannot write its data directory: a crash loses its messages for streams and work groups");
            found.push(Problem::new(Kind::DataDirUnwritable, id, words).severity(Severity::Warning));
        }
        found.extend(self.history_problem());
        let cut = self.history().and_then(|history| history.cut());
        found.extend(cut.map(|cut| own::history_cut_short(id, &cut.writer, cut.service.as_deref())));
        found.extend(drops.problems(id));
        if !self.integration().enabled() {
            found.extend(own::deleted_jobs(&snapshot.groups));
        }
        let open = self
            .circuit_breakers()
            .into_iter()
            .filter(|breaker| breaker.state != BreakerState::Closed);
        found.extend(open.map(|breaker| own::open_breaker(id, &breaker.service)));
        own::reported(found)
    }

    /// Returns the [problems](Self::problems) of these members, given all alerts.
    pub(crate) fn problems_of(&self, members: &[Member], mut alerts: Vec<AlertView>) -> BTreeMap<NodeId, Vec<String>> {
        let of_writes = self.disk_problem();
        let disk_keys = [Kind::DiskFailing, Kind::DiskSlow].map(|kind| kind.key(self.id().as_str()));
        alerts.retain(|alert| {
            alert.state != AlertState::Cleared && !(of_writes.is_some() && disk_keys.contains(&alert.key))
        });
        alerts.sort_by_key(|alert| Reverse((alert.severity, alert.last_seen)));
        let of_instances = Instance::ALL.into_iter().filter_map(|of| self.storage_problem(of));
        let of_disk: BTreeSet<String> = of_instances.map(|problem| problem.to_string()).collect();
        let mut expected = members.to_vec();
        expected.retain(|member| !self.mesh().is_some_and(|mesh| mesh.is_excused(member)));
        let mut found = problems(&expected, &of_disk, &alerts);
        if let Some(of_writes) = of_writes {
            // It comes first, so that it is never left out.
            let own = found.entry(self.id().clone()).or_default();
            own.insert(0, of_writes.chars().take(MAX_CHARS).collect());
            own.truncate(MAX_PROBLEMS);
        }
        found
    }
}

/// `of_disk` are the problems with the disk of this node.
fn problems(members: &[Member], of_disk: &BTreeSet<String>, ongoing: &[AlertView]) -> BTreeMap<NodeId, Vec<String>> {
    let mut titles: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for alert in ongoing.iter().filter(|alert| alert.severity > Severity::Info) {
        for node in alert.unrecovered_nodes() {
            titles.entry(node).or_default().push(&alert.title);
        }
    }
    let own = members.iter().find(|member| member.state == MemberState::Own);
    let of_member = |member: &Member| {
        let alerts = titles.get(member.node.as_str()).into_iter().flatten();
        let mut found: Vec<String> = alerts.map(|title| title.chars().take(MAX_CHARS).collect()).collect();
        match member.state {
            MemberState::Own => {
                found.extend(of_disk.iter().cloned());
                found.extend(members.iter().filter_map(|other| link_problem(other, &other.node)));
            }
            MemberState::Alive => found.extend(own.and_then(|own| link_problem(member, &own.node))),
            MemberState::Suspect if found.is_empty() => found.push("does not answer".to_owned()),
            MemberState::Down if found.is_empty() => found.push("is down".to_owned()),
            MemberState::Suspect | MemberState::Down => {}
        }
        found.truncate(MAX_PROBLEMS);
        (member.node.clone(), found)
    };
    let all = members.iter().map(of_member);
    all.filter(|(_, found)| !found.is_empty()).collect()
}

/// What is wrong with the link between this node and another member that is alive. The text names the node `with`.
fn link_problem(other: &Member, with: &NodeId) -> Option<String> {
    match (other.state, other.inbound, other.outbound) {
        (MemberState::Alive, false, false) => Some(format!("no link with {with}")),
        (MemberState::Alive, inbound, outbound) if inbound != outbound => {
            Some(format!("a link with {with} in one direction only"))
        }
        _ => None,
    }
}

/// Raises an alert if something is stored for former names, or ends the alert of an earlier start.
pub(crate) fn report_former_names(node: &Node) {
    let (own, names) = (
        node.id(),
        Vec::from_iter(node.former_names().iter().map(NodeId::as_str)),
    );
    for former in &names {
        // The alert that this node has raised under that name: no other node would end it.
        let over = Problem::new(Kind::FormerName, former, format!("{former} is now called {own}"));
        node.reporting().keeper().end(over);
    }
    let problem = |words| Problem::new(Kind::FormerName, own, words).context(json!({"former_names": names}));
    if names.is_empty() {
        return node
            .reporting()
            .keeper()
            .end(problem(format!("{own} has no data of a former name")));
    }
    let words = format!(
        "{own} does not serve what its data directory has for {}",
        names.join(", ")
    );
    // The node looks only at its start, so it would not know if a person has deleted that data.
    node.reporting()
        .keeper()
        .hold(problem(words).observed_at(node.broker().timestamp()));
}

#[cfg(test)]
mod tests {
    use bellwether_message::Epoch;

    use super::*;

    fn member(node: &str, state: MemberState, inbound: bool, outbound: bool) -> Member {
        Member {
            node: NodeId::new(node).unwrap(),
            epoch: Epoch(1),
            address: "10.0.0.1:7400".parse().unwrap(),
            state,
            inbound,
            outbound,
            version: String::new(),
        }
    }

    #[test]
    fn a_missing_link_is_a_problem_of_both_ends() {
        let members = [
            member("a", MemberState::Own, true, true),
            member("b", MemberState::Alive, true, true),
            member("c", MemberState::Alive, false, false),
            member("d", MemberState::Alive, true, false),
            member("e", MemberState::Down, false, false),
        ];
        let of_disk = BTreeSet::from(["the disk is full".to_owned()]);
        let found = problems(&members, &of_disk, &[]).into_iter();
        let found: Vec<String> = found
            .map(|(node, found)| format!("{node}: {}", found.join(", ")))
            .collect();
        let expected = [
            "a: the disk is full, no link with c, a link with d in one direction only",
            "c: no link with a",
            "d: a link with a in one direction only",
            "e: is down",
        ];
        assert_eq!(found, expected);
    }
}
