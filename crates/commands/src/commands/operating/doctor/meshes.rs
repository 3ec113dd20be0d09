//! Finds a mesh that has joined this one by mistake, and removes what is left of it.

use std::collections::BTreeSet;

use bellwether_client::{CallError, Client, Member, Path, Snapshot};
use bellwether_message::NodeId;
use bellwether_outside::rules::endpoint_of;
use bellwether_problems::words::shortened;
use serde::Deserialize;
use serde_json::{Value, json};

use super::finding::{Finding, Verdict};

const CHECK: &str = "meshes";

/// Something that a node of another mesh has defined or reported.
#[derive(Debug, PartialEq, Eq)]
struct Brought {
    kind: Kind,
    name: String,
    /// Whether it came from there for certain. Both meshes may have had a group or an endpoint of this name, of which one
    /// definition is left.
    is_theirs: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Group,
    Endpoint,
    Alert,
}

/// The nodes of the other mesh, and what came from them.
#[derive(Debug, Default)]
pub(super) struct OtherMesh {
    founder: Option<NodeId>,
    nodes: BTreeSet<NodeId>,
    /// Nodes of the other mesh that have failed and may return.
    missing: Vec<NodeId>,
    brought: Vec<Brought>,
    /// What was removed by this command.
    removed: usize,
    /// Why the rest was not.
    problem: Option<String>,
}

impl Kind {
    const ALL: [Self; 3] = [Self::Group, Self::Endpoint, Self::Alert];

    fn name(self) -> &'static str {
        match self {
            Self::Group => "work group",
            Self::Endpoint => "endpoint",
            Self::Alert => "alert",
        }
    }

    fn path(self) -> &'static str {
        match self {
            Self::Group => "/v1/groups",
            Self::Endpoint => "/v1/endpoints",
            Self::Alert => "/v1/alerts",
        }
    }
}

impl OtherMesh {
    /// Asks the node what came from the nodes that it knows to be of another mesh.
    pub(super) async fn find(client: &Client, queried: Option<&Snapshot>) -> Result<Self, CallError> {
        let foreign = queried.map_or(&[][..], |queried| &queried.foreign_nodes);
        let nodes: BTreeSet<NodeId> = foreign.iter().map(|node| node.node.clone()).collect();
        let missing = queried.into_iter().flat_map(|queried| &queried.missing_nodes);
        let mut found = Self {
            founder: foreign.first().map(|node| node.founder.clone()),
            missing: missing.filter(|node| nodes.contains(*node)).cloned().collect(),
            nodes,
            ..Self::default()
        };
        if !foreign.is_empty() {
            for kind in Kind::ALL {
                let listed: Vec<Listed> = client.get(kind.path()).await?;
                let brought = listed.into_iter().filter_map(|listed| found.brought_by(kind, listed));
                let brought: Vec<Brought> = brought.collect();
                found.brought.extend(brought);
            }
        }
        Ok(found)
    }

    fn brought_by(&self, kind: Kind, listed: Listed) -> Option<Brought> {
        let is_foreign = |node: &Option<NodeId>| node.as_ref().is_some_and(|node| self.nodes.contains(node));
        // The group of an endpoint goes with it.
        let is_own = kind == Kind::Group && endpoint_of(&listed.name).is_some();
        (is_foreign(&listed.changed_by) && !is_own).then(|| Brought {
            kind,
            is_theirs: match kind {
                Kind::Group => is_foreign(&listed.created_by) && listed.workers == 0,
                Kind::Endpoint => false,
                Kind::Alert => true,
            },
            name: listed.name,
        })
    }

    /// Removes what came from the other mesh for certain, unless its nodes are here or may return: then it would be
    /// removed there, too.
    pub(super) async fn remove(&mut self, client: &Client, members: &[Member]) {
        if !self.present(members).is_empty() {
            return;
        }
        let (theirs, others) = std::mem::take(&mut self.brought)
            .into_iter()
            .partition(|brought| brought.is_theirs);
        self.brought = others;
        let theirs: Vec<Brought> = theirs;
        for brought in theirs {
            match remove(client, &brought).await {
                Ok(()) => self.removed += 1,
                Err(err) => {
                    self.problem = Some(err.to_string());
                    self.brought.push(brought);
                }
            }
        }
    }

    fn present<'a>(&'a self, members: &'a [Member]) -> BTreeSet<&'a str> {
        let present = members.iter().map(|member| &member.node).chain(&self.missing);
        present
            .filter(|node| self.nodes.contains(*node))
            .map(NodeId::as_str)
            .collect()
    }

    pub(super) fn check(&self, members: &[Member]) -> Finding {
        let Some(founder) = &self.founder else {
            return Finding::ok(CHECK, "no other mesh has joined within a week");
        };
        let (present, brought) = (self.present(members), self.names());
        if !present.is_empty() {
            let mut found = format!(
                "{} came from another mesh, founded by {founder}",
                shortened(present, ", ")
            );
            if !brought.is_empty() {
                found += &format!("; changed there: {brought}");
            }
            return Finding::new(CHECK, Verdict::Critical, found)
                .why("messages, alerts and settings of each mesh reach the other one")
                .advice(
                    "give the nodes of one of them another `cluster`, and restart these together; then `bellwether doctor \
                     --remove-foreign` on each side removes what is left of the other",
                );
        }
        if !brought.is_empty() {
            let mut found = format!("the mesh that {founder} has founded is gone, but it has changed {brought}");
            if let Some(problem) = &self.problem {
                found += &format!("; removing it has failed: {problem}");
            }
            return Finding::new(CHECK, Verdict::Warning, found)
                .why("this may concern hosts and programs of another mesh")
                .advice(
                    "`bellwether doctor --remove-foreign` removes what only the other mesh had; look at the rest, and set it \
                     again or delete it: `bellwether groups`, `bellwether endpoints`",
                );
        }
        let removed = match self.removed {
            0 => String::new(),
            removed => format!("; removed: {removed}"),
        };
        Finding::ok(
            CHECK,
            format!("nothing is left of the mesh that {founder} has founded{removed}"),
        )
    }

    /// What came from the other mesh: `work group x, endpoint y`.
    fn names(&self) -> String {
        let names = self.brought.iter();
        shortened(
            names.map(|Brought { kind, name, .. }| format!("{} {name}", kind.name())),
            ", ",
        )
    }
}

/// A group, an endpoint or an alert in a list.
#[derive(Debug, Deserialize)]
struct Listed {
    #[serde(alias = "group", alias = "alert_id")]
    name: String,
    created_by: Option<NodeId>,
    #[serde(alias = "node")]
    changed_by: Option<NodeId>,
    #[serde(default)]
    workers: u32,
}

async fn remove(client: &Client, Brought { kind, name, .. }: &Brought) -> Result<(), CallError> {
    let path = Path::new(kind.path()).segment(name);
    if *kind == Kind::Alert {
        let body = json!({"by": "doctor", "resolution": "its node belongs to another mesh"});
        let _: Value = client.post(&path.segment("acknowledge"), body.to_string()).await?;
    } else {
        let _: Value = client.delete(&path).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(foreign: &[&str]) -> Vec<Member> {
        let member = |node: &str| -> Member {
            let json = json!({"node": node, "epoch": 1, "address": "", "state": "alive", "in": true, "out": true, "version": ""});
            serde_json::from_value(json).unwrap()
        };
        ["a"].iter().chain(foreign).map(|node| member(node)).collect()
    }

    #[test]
    fn a_mesh_is_told_to_leave_before_what_it_brought_is_removed() {
        let node = |name: &str| NodeId::new(name).unwrap();
        let mut other = OtherMesh {
            founder: Some(node("test-2")),
            nodes: [node("test-1"), node("test-2")].into(),
            ..OtherMesh::default()
        };
        let listed = |created_by: &str, workers: u32| Listed {
            name: "mail".to_owned(),
            created_by: Some(node(created_by)),
            changed_by: Some(node("test-1")),
            workers,
        };
        let brought = |kind: Kind, listed: Listed| other.brought_by(kind, listed).map(|brought| brought.is_theirs);
        assert_eq!(brought(Kind::Group, listed("test-2", 0)), Some(true));
        // Programs of this mesh use it, or it was here before.
        assert_eq!(brought(Kind::Group, listed("test-2", 1)), Some(false));
        assert_eq!(brought(Kind::Group, listed("a", 0)), Some(false));
        assert_eq!(brought(Kind::Endpoint, listed("test-2", 0)), Some(false));
        let own = Listed {
            changed_by: Some(node("a")),
            ..listed("test-2", 0)
        };
        assert_eq!(brought(Kind::Group, own), None);

        other.brought.extend(other.brought_by(Kind::Group, listed("test-2", 0)));
        let joined = other.check(&members(&["test-1"]));
        let found = "test-1 came from another mesh, founded by test-2; changed there: work group mail";
        assert_eq!(joined.result(), (Verdict::Critical, found));
        // It cannot be reached, and may return.
        other.missing.push(node("test-2"));
        assert_eq!(other.check(&members(&[])).verdict, Verdict::Critical);
        other.missing.clear();
        let left = other.check(&members(&[]));
        let found = "the mesh that test-2 has founded is gone, but it has changed work group mail";
        assert_eq!(left.result(), (Verdict::Warning, found));
        other.brought.clear();
        assert_eq!(other.check(&members(&[])).verdict, Verdict::Ok);
        assert_eq!(OtherMesh::default().check(&members(&["test-1"])).verdict, Verdict::Ok);
    }
}
