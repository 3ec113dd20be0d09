//! Readiness of a node.

use std::net::SocketAddr;

use bellwether_mesh::{Mesh, SeedStatus, UPGRADE_STEP};
use bellwether_message::{NodeId, ZoneName};
use serde::Serialize;

use crate::hooks;
use crate::internals::Internals;
use crate::node::Node;

/// Maximum number of remembered members that the reason for waiting names.
const MAX_NAMED: usize = 4;

/// A member that a node remembers, that is absent, and that has not left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MissingMember {
    /// Its name.
    pub node: NodeId,
    /// Its last address.
    pub address: SocketAddr,
    /// Its zone, if that is another one than this node's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<ZoneName>,
    /// Why the last dial has failed, if there was more to it than silence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Whether a node is ready to serve, as health checks report it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Readiness {
    /// True once the first join is done: links with all members are up and interest is exchanged. True at once without
    /// seeds and remembered members, and after three seconds for a node without seeds that had stopped in order. False while the host lacks the node's address, and while a node that has started gets
    /// its copies of streams and makes progress.
    pub ready: bool,
    /// The reason why the node waits; empty when ready.
    pub waiting_for: String,
}

/// # Readiness
impl Node {
    /// Whether the node is ready to serve, and if not, the reason.
    pub fn readiness(&self) -> Readiness {
        let waiting_for = match self.internals().address_problem() {
            Some(problem) => format!("an address: {problem}"),
            None if self
                .mesh()
                .is_some_and(|mesh| mesh.has_joined() && mesh.is_unreachable_ephemeral() && !mesh.is_dialed()) =>
            {
                "a link from any member: this node receives nothing; allow UDP to it, or start the seeds with --carry"
                    .to_owned()
            }
            None if self
                .mesh()
                .is_none_or(|mesh| mesh.has_joined() || mesh.is_first_to_start()) =>
            {
                match hooks::awaited_copy(self) {
                    Some(stream) => format!("its copy of the stream `{stream}`, which is being filled"),
                    None => String::new(),
                }
            }
            None if self.mesh().is_some_and(Mesh::waits_to_be_found) => {
                "the first join: this node is its own seed, and gives running members five seconds to find it"
                    .to_owned()
            }
            None if self.mesh().is_some_and(Mesh::is_alone_among_too_old) => {
                format!("the first join: the other nodes run a release before 0.9.0; {UPGRADE_STEP}")
            }
            None => first_join(&self.seeds(), &self.missing_members()),
        };
        let ready = waiting_for.is_empty();
        Readiness { ready, waiting_for }
    }

    /// The members that this node remembers and looks for. It dials them beside its seeds, ever more rarely.
    pub fn missing_members(&self) -> Vec<MissingMember> {
        let missing = self.mesh().map(Mesh::missing_members).unwrap_or_default().into_iter();
        let described = missing.map(|(member, problem)| MissingMember {
            node: member.node,
            address: member.address,
            zone: member.zone,
            problem: problem
                .filter(|problem| problem.name != "no_answer")
                .map(|problem| problem.text),
        });
        described.collect()
    }
}

impl Internals<'_> {
    /// Why other hosts cannot reach this node, if its own host shows that: such as an address that is gone.
    pub fn address_problem(self) -> Option<String> {
        Some(self.node.mesh()?.address_problem()?.to_string())
    }
}

/// Describes why the first join waits.
fn first_join(seeds: &[SeedStatus], missing: &[MissingMember]) -> String {
    match (seeds, missing) {
        (_, []) => format!("the first join: {}", of_seeds(seeds)),
        ([], _) => format!("the first join: {}", of_members(missing)),
        _ => format!("the first join: {}; {}", of_seeds(seeds), of_members(missing)),
    }
}

fn of_members(missing: &[MissingMember]) -> String {
    let describe = |member: &MissingMember| match &member.problem {
        Some(problem) => format!("{}: {problem}", member.node),
        None => format!("{} at {}", member.node, member.address),
    };
    let mut named: Vec<String> = missing.iter().take(MAX_NAMED).map(describe).collect();
    if missing.len() > MAX_NAMED {
        named.push(format!("and {} more", missing.len() - MAX_NAMED));
    }
    format!(
        "this node remembers members that have not left ({}); to go on without them, run `bellwether leave --forget --force`, and \
         start it again without seeds",
        named.join(", ")
    )
}

fn of_seeds(seeds: &[SeedStatus]) -> String {
    let problems = seeds.iter().filter(|seed| seed.reason.is_some());
    let problems: Vec<String> = problems
        .map(|seed| format!("{}: {}", seed.seed, seed.problem))
        .collect();
    let is_silent = |seed: &SeedStatus| matches!(seed.reason, Some("unresolved" | "no_answer" | "no_socket"));
    let state = match seeds.iter().all(is_silent) {
        true => "no seed has answered yet",
        false => "links are not up in both directions",
    };
    match problems.is_empty() {
        true => "no seed has answered yet, or links are not up in both directions".to_owned(),
        false => format!("{state}; {}", problems.join("; ")),
    }
}
