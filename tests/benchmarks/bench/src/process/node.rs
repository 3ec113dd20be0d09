//! The nodes embedded in the measured processes.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::ensure;
use bellwether::{Instance, Member, MemberState, Node, NodeBuilder, NodeId, Pattern, Subscription};
use tokio::time::{Duration, sleep};

use super::sockets_1452::Sockets1452;
use crate::arguments::{Carrier, Process};

/// The secret of the benchmark's own mesh. It protects nothing else.
pub(crate) const SECRET: &str = "the cluster secret of the benchmark's own mesh";
/// Instance and topic of the messages. Subscribers report their progress on [`PROGRESS`].
pub(crate) const MESSAGES: (Instance, &str) = (Instance::Events, "bench:messages");
pub(crate) const PROGRESS: (Instance, &str) = (Instance::Diagnostics, "bench:progress");

/// Starts the node of a measured process.
pub(crate) async fn start(process: &Process) -> anyhow::Result<Node> {
    let mut builder = builder(&process.name, &process.folder, process.seed.as_deref())?;
    if process.carrier == Carrier::NarrowMesh {
        builder = builder.host(Sockets1452::host());
    }
    Ok(builder.start().await?)
}

/// Configures a node on any free port of the loopback interface. Its data is stored in `folder`.
pub(crate) fn builder(name: &str, folder: &Path, seed: Option<&str>) -> anyhow::Result<NodeBuilder> {
    let builder = Node::builder(NodeId::new(name)?)
        .secrets([SECRET])?
        .listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
        .data_dir(folder.join(name));
    Ok(match seed {
        Some(seed) => builder.seed(seed),
        None => builder,
    })
}

/// Subscribes once `nodes` nodes are linked, and waits until all have confirmed.
pub(crate) async fn subscribe(
    node: &Node,
    (instance, topic): (Instance, &str),
    nodes: usize,
) -> anyhow::Result<Subscription> {
    wait_until_linked(node, nodes).await;
    let (subscription, _) = node.subscribe(instance, [Pattern::new(topic)?]).await?;
    let report = node.became_live(&subscription).await;
    ensure!(report.live == nodes, "live on {} of {nodes} nodes", report.live);
    Ok(subscription)
}

/// Waits until the node is linked in both directions with all others of a mesh of `nodes` nodes.
pub(crate) async fn wait_until_linked(node: &Node, nodes: usize) {
    let is_linked = |member: &Member| {
        member.inbound && member.outbound && matches!(member.state, MemberState::Own | MemberState::Alive)
    };
    loop {
        let members = node.members();
        if members.len() == nodes && members.iter().all(is_linked) {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
}
