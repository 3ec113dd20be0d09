//! Reports nodes of another mesh that have joined this one by mistake: see [`mesh_identity`].
//!
//! [`mesh_identity`]: crate::rules::mesh_identity

use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

use bellwether_mesh::{Lane, MemberState, Mesh, NoAnswer, Raw, Subject};
use bellwether_message::views::ForeignNode;
use bellwether_message::{Epoch, NodeId};
use bellwether_problems::{Kind, Problem};
use bellwether_store::StateFile;
use bellwether_store::states::MESH;
use serde_json::json;

use super::peers::MAX_LISTED;
use crate::alerts::named;
use crate::context::LivingMembers;
use crate::reporters::ReportersPart;
use crate::rules::mesh_identity::MeshIdentity;

/// Asks what another node knows about its mesh.
const IDENTITY: Subject<Raw, MeshIdentity> = Subject::new("mesh", Lane::Urgent).within(Duration::from_secs(5));
/// Interval between two comparisons.
const PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of nodes that are asked at once. The others follow one period later.
const MAX_ASKED: usize = 32;

impl ReportersPart {
    pub(crate) fn foreign_nodes(&self) -> Vec<ForeignNode> {
        let identity = self.state.mesh_identity.lock();
        let foreign = identity.foreign_nodes().map(|(node, other)| ForeignNode {
            node: node.clone(),
            founder: other.mesh.by.clone(),
            since: other.since,
        });
        foreign.collect()
    }

    pub(crate) fn foreign_members(&self) -> usize {
        let living = LivingMembers::of(self);
        let identity = self.state.mesh_identity.lock();
        identity
            .foreign_nodes()
            .filter(|(node, _)| living.has_node(node))
            .count()
    }
}

/// Answers other nodes, and asks them in turn. Starts when the integration is first enabled.
pub(super) async fn run(node: ReportersPart) {
    let Some(mesh) = node.mesh() else {
        return std::future::pending().await;
    };
    node.integration.until_enabled().await;
    let file = node.file(MESH);
    let read = file.clone();
    let stored = node
        .file_work
        .spawn(move || read_identity(&read))
        .await
        .unwrap_or_default();
    let mut written = stored.clone();
    *node.state.mesh_identity.lock() = stored;
    let asked = node.clone();
    mesh.answer(&IDENTITY, move |_| {
        ready(Some(asked.state.mesh_identity.lock().clone()))
    });
    mesh.joined().await;
    let mut ticks = node.interval(PERIOD);
    let (mut epochs, mut members) = (BTreeMap::new(), BTreeMap::new());
    loop {
        ticks.tick().await;
        // Questions would add to the overload, and their answers would come too late.
        if node.doubts_itself() {
            continue;
        }
        ask_members(&node, mesh, &mut epochs, &mut members).await;
        let identity = {
            let mut identity = node.state.mesh_identity.lock();
            identity.update(node.id(), &members, node.uptime(), node.now());
            identity.clone()
        };
        report(&node, &identity, &members);
        if identity.id != written.id {
            // Members may have changed their ids at the same time, so all are asked again.
            members.clear();
        }
        if identity.differs_on_disk(&written) {
            written = identity.clone();
            let file = file.clone();
            // The health of the disk reports a failure.
            let _ = node
                .file_work
                .spawn(move || file.write(&serde_json::to_vec(&identity)?))
                .await;
        }
    }
}

/// Asks the living members that are new, or were of no mesh or of another one when they were last asked. Sets `epochs`
/// to the epochs of the living members.
async fn ask_members(
    node: &ReportersPart,
    mesh: &Mesh,
    epochs: &mut BTreeMap<NodeId, Epoch>,
    known: &mut BTreeMap<NodeId, MeshIdentity>,
) {
    let members = node.zone_members().into_iter();
    let living = members.filter(|member| member.state == MemberState::Alive);
    let before = std::mem::replace(epochs, living.map(|member| (member.node, member.epoch)).collect());
    known.retain(|node, _| epochs.contains_key(node) && epochs.get(node) == before.get(node));
    let own = node.state.mesh_identity.lock().id.clone();
    let is_settled = |identity: &MeshIdentity| own.is_some() && identity.id == own;
    let is_due = |node: &&NodeId| !known.get(*node).is_some_and(is_settled);
    let mut due: Vec<NodeId> = epochs.keys().filter(is_due).cloned().collect();
    // Nodes that were never asked come first: those of other meshes are asked again each time.
    due.sort_by_key(|node| known.contains_key(node));
    due.truncate(MAX_ASKED);
    let (answers, missing) = mesh.ask_all(&IDENTITY, due, &Raw::default()).all().await;
    known.extend(answers);
    // A node refuses the question until it has read its identity.
    let starting = missing.into_iter().filter(|(_, reason)| *reason == NoAnswer::Refused);
    known.extend(starting.map(|(member, _)| (member, MeshIdentity::default())));
}

/// Raises an alert while nodes of another mesh are members of this one. The first node of the mesh does it.
fn report(node: &ReportersPart, identity: &MeshIdentity, members: &BTreeMap<NodeId, MeshIdentity>) {
    let Some(id) = &identity.id else { return };
    let mut companions = members.iter().filter(|(_, member)| member.id.as_ref() == Some(id));
    let is_first = companions.all(|(other, _)| node.id() < other);
    let foreign = identity.foreign_nodes().map(|(node, _)| node);
    let present = foreign.filter(|node| members.contains_key(*node));
    let present: Vec<&str> = present.map(NodeId::as_str).collect();
    let words = format!("two meshes have joined: {} came from another one", named(&present));
    let listed = present.get(..MAX_LISTED).unwrap_or(&present);
    let problem = Problem::new(Kind::MeshesJoined, &id.by, words).context(json!({"nodes": listed}));
    let (problem, is_over) = (
        (is_first && !present.is_empty()).then_some(problem),
        node.foreign_members() == 0,
    );
    node.keeper().report(Kind::MeshesJoined, problem, |_| is_over);
}

fn read_identity(file: &StateFile) -> MeshIdentity {
    file.read(
        "cannot read which mesh this node belongs to: others tell it",
        |content| {
            serde_json::from_slice(content)
                .map(|identity| (identity, true))
                .unwrap_or_default()
        },
    )
}
