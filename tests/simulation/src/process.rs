//! A process: one epoch of one node, with the real broker, roster and upstreams.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bellwether_broker::Broker;
use bellwether_history::NodeEpoch;
use bellwether_message::{Epoch, KeyRing, NodeId, Source};
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::roster::Roster;
use bellwether_protocol::upstream::{Carrier, Upstream, Upstreams};

use crate::admission::Admission;
use crate::catch_up::CatchingUp;
use crate::copies::Copies;
use crate::gossip::Gossip;
use crate::network::ConnId;
use crate::outbound::Link;
use crate::plan::Plan;
use crate::storage::Store;
use crate::time::{duration, wall_clock};

/// Name of the simulated cluster.
pub(crate) const CLUSTER: &str = "simulated";
/// Gossip intervals without a new node after which all nodes are taken to be known.
const SETTLE_INTERVALS: u64 = 3;

/// Identifies a process. Ended processes keep their ids.
pub(crate) type ProcessId = usize;

/// Whether the carrier of a source was notified that the source's epoch is over.
#[derive(Debug, Default)]
pub(crate) struct Carrying {
    is_over: AtomicBool,
}

impl Carrier for Carrying {
    fn on_epoch_over(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

impl Carrying {
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }
}

/// A source from which a process receives.
pub(crate) type Carried = Arc<Upstream<Carrying>>;

/// State of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Running,
    /// Stopping cleanly, until the deadline at the latest.
    Draining {
        deadline: u64,
    },
    Dead,
}

/// One epoch of one node.
pub(crate) struct Process {
    pub(crate) host: usize,
    /// Number of the node's id.
    pub(crate) name: usize,
    pub(crate) source: Source,
    pub(crate) node_epoch: NodeEpoch,
    pub(crate) catch_ups: Vec<CatchingUp>,
    pub(crate) phase: Phase,
    pub(crate) started: u64,
    pub(crate) paused_until: u64,
    pub(crate) broker: Broker,
    pub(crate) upstreams: Upstreams<Carrying>,
    pub(crate) roster: Roster,
    pub(crate) members: Vec<Member>,
    pub(crate) has_joined: bool,
    pub(crate) links: Vec<Link>,
    /// Number of link attempts so far.
    pub(crate) attempts: u64,
    pub(crate) admissions: Vec<Admission>,
    /// The accepted connections, by the source they carry.
    pub(crate) sessions: Vec<(Source, ConnId)>,
    pub(crate) gossip: Gossip,
    /// Stores one instance on disk, in some runs.
    pub(crate) store: Option<Store>,
    /// Copies of feeds on disk, in some runs.
    pub(crate) copies: Option<Copies>,
    /// Indices of its subscriptions.
    pub(crate) subs: Vec<usize>,
    pub(crate) next_ping: u64,
    pub(crate) calls: u64,
    /// The highest epoch of this node that a peer has reported.
    pub(crate) newer_epoch: u64,
    /// Sources that left the view after being down for too long.
    pub(crate) expired: Vec<Source>,
    /// Links on which this node has announced that it leaves.
    pub(crate) announced_leaving: Vec<(usize, u64)>,
}

impl Process {
    pub(crate) fn new(name: usize, host: usize, epoch: u64, now: u64, plan: &Plan, ring: &KeyRing) -> Self {
        let node = node_id(name);
        let source = Source {
            node: node.clone(),
            epoch: Epoch(epoch),
        };
        let broker = Broker::with_clock(CLUSTER, source.clone(), Some(ring), &plan.settings, wall_clock);
        let own = Member {
            node,
            epoch: source.epoch,
            address: address(host),
            state: MemberState::Own,
            inbound: true,
            outbound: true,
            version: String::new(),
        };
        let members = vec![own.clone()];
        Self {
            host,
            name,
            node_epoch: NodeEpoch::new(source.node.as_str(), epoch),
            source,
            catch_ups: Vec::new(),
            phase: Phase::Running,
            started: now,
            paused_until: 0,
            upstreams: Upstreams::new(broker.clone()),
            broker,
            roster: Roster::new(own, duration(plan.gossip_every * SETTLE_INTERVALS)),
            members,
            // A node that is its own only seed does not wait for others.
            has_joined: plan.seeds.iter().all(|seed| *seed == host),
            links: Vec::new(),
            attempts: 0,
            admissions: Vec::new(),
            sessions: Vec::new(),
            gossip: Gossip::default(),
            store: None,
            copies: None,
            subs: Vec::new(),
            next_ping: 0,
            calls: 0,
            newer_epoch: 0,
            expired: Vec::new(),
            announced_leaving: Vec::new(),
        }
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.phase != Phase::Dead
    }

    /// Whether the node has joined or been linked, and so is not a newcomer.
    pub(crate) fn is_settled(&self) -> bool {
        self.has_joined || self.roster.has_been_linked()
    }

    /// The other members, except those that are down.
    pub(crate) fn living_others(&self) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(|member| !matches!(member.state, MemberState::Own | MemberState::Down))
    }

    /// The highest known epoch of a node.
    pub(crate) fn known_epoch(&self, node: &NodeId) -> Option<Epoch> {
        self.roster.known_epoch(node).max(self.upstreams.known_epoch(node))
    }
}

/// Returns the node id with this number.
pub(crate) fn node_id(name: usize) -> NodeId {
    NodeId::new(&format!("n{name}")).expect("a letter and a digit are a name")
}

/// Returns the address of a host.
pub(crate) fn address(host: usize) -> SocketAddr {
    ([10, 0, 0, host as u8 + 1], 7400).into()
}

/// Returns the host with this address.
pub(crate) fn host_at(address: SocketAddr) -> usize {
    match address {
        SocketAddr::V4(address) => usize::from(address.ip().octets()[3]) - 1,
        SocketAddr::V6(_) => 0,
    }
}
