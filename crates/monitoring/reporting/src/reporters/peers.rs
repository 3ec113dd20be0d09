//! Reports trouble with peers that run: a missing link, or a peer that does not send everything that is wanted here. One
//! alert stands for all observers, links and instances: see [`peer_troubles`].

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_config::IntegrationSettings;
use bellwether_mesh::{Mesh, Unlinked};
use bellwether_message::{Instance, NodeId};
use bellwether_problems::{Kind, Problem};
use serde_json::{Value, json};

use crate::alerts::{OpenAlert, named};
use crate::context::LivingMembers;
use crate::reporters::ReportersPart;
use crate::rules::peer_troubles::{self, PeerTroubles, turn};

/// Interval at which the links are looked at.
const LINK_PERIOD: Duration = Duration::from_secs(2);
/// Further time for which a node leaves the alert about one link to the other end, if that has the lower name.
const LEFT_TO_FIRST: Duration = Duration::from_secs(8);
/// Further wait if only ephemeral peers lack links. When hundreds go at once, gossip takes some for alive after their links have
/// timed out. An ephemeral node that runs reports its own missing links with lasting nodes in the usual time.
const GOSSIP_SETTLES_WITHIN: Duration = Duration::from_secs(120);
/// Time in which a node that has started finds the trouble that its previous epoch has reported.
const FOUND_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of nodes in the context of an alert, so that the list is not left out for its size.
pub(super) const MAX_LISTED: usize = 12;
/// The end of the advice about links that lack only a lane. No carrier takes over a link that is up.
const ONLY_OLD_FLOWS: &str = "; only new connections fail, as behind a new firewall or with a full conntrack table";

/// Reports running nodes without a link, or without one of its lanes. Gossip reaches them by way of others, but messages do not.
pub(super) async fn watch_links(node: ReportersPart, mesh: Mesh) {
    mesh.joined().await;
    let (mut ticks, mut reporter) = (node.interval(LINK_PERIOD), Reporter::new(&node, Kind::LinkMissing));
    loop {
        ticks.tick().await;
        let (unlinked, members) = (mesh.with_failing_links(), mesh.zone_members());
        let linked = members.iter().filter(|member| member.inbound && member.outbound);
        let (without_lane, linked): (BTreeSet<NodeId>, _) = linked
            .map(|member| member.node.clone())
            .partition(|node| unlinked.iter().any(|other| other.node == *node));
        let own_turn = |peers: &[NodeId]| match peers {
            // The peer may lack further links, and then says more. So it goes first, whatever its rank. It may notice them one
            // period later than this node, and its alert needs time to arrive.
            [peer] => {
                let after_all = turn(members.len(), LINK_PERIOD) + 2 * LINK_PERIOD;
                after_all + LEFT_TO_FIRST * u32::from(peer < node.id())
            }
            _ => turn(LivingMembers::of(&node).rank(), LINK_PERIOD),
        };
        let wait = |peers: &[NodeId]| {
            let may_be_gone = peers.iter().all(|peer| mesh.is_ephemeral(peer));
            own_turn(peers) + GOSSIP_SETTLES_WITHIN * u32::from(may_be_gone)
        };
        // An ephemeral node that can only dial out may be a laptop that was taken home.
        let is_excused = |other: &Unlinked| other.inbound && mesh.is_ephemeral(&other.node);
        // The alert about the refusal stands for these.
        let too_old = mesh.too_old();
        let reported = unlinked
            .iter()
            .filter(|other| !is_excused(other) && !too_old.contains(&other.node));
        let troubled = reported.map(|other| other.node.clone());
        reporter.check((troubled, &linked), wait, |peers| {
            let advice = match peers.iter().all(|peer| without_lane.contains(peer)) {
                true => ONLY_OLD_FLOWS.to_owned(),
                false => or_carry(&mesh.carriers()),
            };
            link_alert(node.id(), peers, &unlinked, &advice)
        });
    }
}

/// Reports peers that have not confirmed to send everything that is wanted here.
pub(super) async fn watch_interest(node: ReportersPart, settings: IntegrationSettings) {
    let Some(mesh) = node.mesh() else { return };
    let period = settings.instances_interval;
    let (mut ticks, mut reporter) = (
        node.interval(period),
        Reporter::new(&node, Kind::BusInstanceUnavailable),
    );
    loop {
        ticks.tick().await;
        let (peers, unlinked) = (mesh.unconfirmed_instances(), mesh.with_failing_links());
        let well = peers.iter().filter(|(_, unconfirmed)| *unconfirmed == 0);
        let well: BTreeSet<NodeId> = well.map(|(peer, _)| peer.clone()).collect();
        // A missing link has its own alert. A node that no peer can dial gets no gossip, so only its peers raise that alert.
        let is_dialed = mesh.is_dialed();
        let is_troubled =
            |peer: &NodeId| is_dialed && !well.contains(peer) && unlinked.iter().all(|other| other.node != *peer);
        let troubled = peers.into_iter().map(|(peer, _)| peer).filter(is_troubled);
        let wait = |_: &[NodeId]| turn(LivingMembers::of(&node).rank(), period);
        // A dial takes seconds to fail, so its peer may have counted as troubled until then.
        let is_explained = |peer: &NodeId| unlinked.iter().any(|other| other.node == *peer);
        reporter.check((troubled, &well), wait, |peers| {
            interest_alert(node.id(), peers, mesh).filter(|_| !peers.iter().all(is_explained))
        });
    }
}

/// Finds the problems of one kind. A node has at most one of them.
struct Reporter {
    node: ReportersPart,
    kind: Kind,
    troubles: PeerTroubles,
    /// The problem that this node reports, with the peers that it is about.
    own: Option<(Problem, Vec<NodeId>)>,
    began_at: Duration,
}

impl Reporter {
    fn new(node: &ReportersPart, kind: Kind) -> Self {
        Self {
            node: node.clone(),
            kind,
            troubles: PeerTroubles::default(),
            own: None,
            began_at: node.uptime(),
        }
    }

    /// `wait` returns the turn of this node for trouble with some peers, and `alert` describes that trouble.
    fn check(
        &mut self,
        (troubled, well): (impl Iterator<Item = NodeId>, &BTreeSet<NodeId>),
        wait: impl FnOnce(&[NodeId]) -> Duration,
        alert: impl FnOnce(&[NodeId]) -> Option<Problem>,
    ) {
        let (node, now) = (&self.node, self.node.uptime());
        self.troubles.update(troubled, well, now);
        if node.doubts_itself() || node.mesh().is_some_and(Mesh::is_unreachable_ephemeral) {
            return self.troubles.start_over(now);
        }
        let peers = self.troubles.peers();
        self.own
            .take_if(|(_, about)| !about.iter().any(|peer| peers.contains(peer)));
        if self.own.is_none() && !peers.is_empty() && self.troubles.is_due(wait(&peers), now) {
            let named = Vec::from_iter(node.keeper().open(self.kind).iter().map(named_nodes));
            let involved = [&peers[..], std::slice::from_ref(node.id())].concat();
            match peer_troubles::covers(&named, &involved) {
                // So that the nodes take their turns again when the other alert has ended.
                true => self.troubles.start_over(now),
                false => self.own = alert(&peers).map(|alert| (alert, peers.clone())),
            }
        }
        let own = self.own.as_ref().map(|(problem, _)| problem.clone());
        node.keeper().report(self.kind, own, |alert| {
            let has_looked = alert.is_of_this_epoch || now >= self.began_at + FOUND_WITHIN;
            has_looked
                && !named_nodes(alert)
                    .iter()
                    .any(|peer| peers.contains(peer) || is_restarting(node, peer))
        });
    }
}

fn named_nodes(alert: &OpenAlert) -> Vec<NodeId> {
    let named = alert.context.get("nodes").and_then(Value::as_array).into_iter();
    named
        .flatten()
        .filter_map(|name| NodeId::new(name.as_str()?).ok())
        .collect()
}

/// Whether a peer is away, so that nobody can tell whether its trouble is over. The alert about a peer that has failed or is
/// overdue takes the place of that about its trouble.
fn is_restarting(node: &ReportersPart, peer: &NodeId) -> bool {
    let has_alert = |kind: &Kind| node.known_alerts().is_raised(&kind.key(peer.as_str()));
    let is_absent = |mesh: &Mesh| !mesh.is_ephemeral(peer) && mesh.absent_members().contains(peer);
    node.mesh().is_some_and(is_absent) && ![Kind::NodeFailure, Kind::NodeStopped].iter().any(has_alert)
}

/// Both ends of a single link use the same key. `None` if gossip names none of the peers at the moment.
fn link_alert(own: &NodeId, peers: &[NodeId], unlinked: &[Unlinked], advice: &str) -> Option<Problem> {
    let other = unlinked.iter().find(|other| peers.contains(&other.node))?;
    let (subject, message) = match peers {
        [peer] => (format!("{}:{}", own.min(peer), own.max(peer)), link_problem(own, other)),
        _ => {
            let peers = named(peers);
            let message = format!("{own} lacks links with {peers}, although all run: allow UDP between them");
            (own.to_string(), message)
        }
    };
    Some(Problem::new(Kind::LinkMissing, subject, message + advice).context(json!({"nodes": listed(own, peers)})))
}

fn or_carry(carriers: &[NodeId]) -> String {
    match carriers {
        [] => ", or start the seeds with --carry".to_owned(),
        _ => format!(", or TCP to {}", named(carriers)),
    }
}

fn link_problem(own: &NodeId, other: &Unlinked) -> String {
    let Unlinked { node, address, .. } = other;
    match (other.inbound, other.outbound) {
        (true, _) => {
            format!("no link from {own} to {node}: messages of {own} do not arrive there; allow UDP to {address}")
        }
        (_, true) => {
            format!("no link from {node} to {own}: messages of {node} do not arrive there; allow UDP to {own}")
        }
        _ => format!(
            "no link between {own} and {node}: both run, but get no messages of each other; allow UDP between {own} and {address}"
        ),
    }
}

/// The alert is about a single peer. If several fail this node, the cause is more likely here.
fn interest_alert(own: &NodeId, peers: &[NodeId], mesh: &Mesh) -> Option<Problem> {
    let instances = Instance::ALL.into_iter();
    let instances: Vec<Instance> = instances.filter(|of| !mesh.is_interest_confirmed(*of)).collect();
    let about = match peers {
        [peer] => peer,
        _ => own,
    };
    let words = format!(
        "{own} does not get all that it wants of {} from {}",
        named(&instances),
        named(peers)
    );
    let problem = Problem::new(Kind::BusInstanceUnavailable, about, words).nodes(peers.to_vec());
    Some(problem.context(json!({
        "node": about, "nodes": listed(own, peers), "instance": instances.first()?, "instances": instances,
        "rule": "instance_unavailable", "value": 1.0, "limit": 0.0,
    })))
}

fn listed<'a>(own: &'a NodeId, peers: &'a [NodeId]) -> BTreeSet<&'a NodeId> {
    [own].into_iter().chain(peers).take(MAX_LISTED).collect()
}
