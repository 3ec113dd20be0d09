//! Why nodes cannot join their mesh, as one node sees it.

use std::net::SocketAddr;

use bellwether_client::Client;
use serde::Deserialize;

use crate::member_list::ListedMember;

/// What keeps a node from its mesh, beside its seeds.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Joining {
    /// Why other hosts cannot reach the node.
    pub(crate) address_problem: Option<String>,
    pub(crate) missing_members: Vec<MissingMember>,
}

/// A remembered member that is absent, and has not left.
#[derive(Debug, Deserialize)]
pub(crate) struct MissingMember {
    pub(crate) node: String,
    pub(crate) address: SocketAddr,
    pub(crate) zone: Option<String>,
    problem: Option<String>,
}

impl Joining {
    /// Asks the node. Empty for nodes of earlier versions.
    pub(crate) async fn of(client: &Client) -> Self {
        client.get("/v1/joining").await.unwrap_or_default()
    }

    /// Describes the missing members.
    pub(crate) fn missing(&self) -> impl Iterator<Item = String> {
        self.missing_members.iter().map(|member| match &member.problem {
            Some(problem) => format!("{}: {problem}", member.node),
            None => format!("{} at {}", member.node, member.address),
        })
    }
}

/// Describes the nodes that were refused lately because another one has their name.
pub(crate) async fn names(client: &Client) -> Vec<String> {
    let members: Vec<ListedMember> = client.get("/v1/members").await.unwrap_or_default();
    let second =
        |ListedMember { node, duplicate, .. }| Some(format!("`{node}` is also the name of a node at {}", duplicate?));
    members.into_iter().filter_map(second).collect()
}

/// A seed of the node.
#[derive(Debug, Deserialize)]
pub(crate) struct Seed {
    seed: String,
    problem: String,
    #[serde(default)]
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) reason: Option<String>,
}

/// Asks the node for its seeds. Empty for nodes of the first release, which do not report them.
pub(crate) async fn seeds(client: &Client) -> Vec<Seed> {
    client.get("/v1/seeds").await.unwrap_or_default()
}

/// Describes the seeds to which the node has no link.
pub(crate) fn of_seeds(seeds: &[Seed]) -> Vec<String> {
    let unlinked = seeds.iter().filter(|seed| !seed.problem.is_empty());
    unlinked
        .map(|seed| format!("{}: {}", seed.seed, seed.problem))
        .collect()
}
