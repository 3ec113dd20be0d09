//! This node's view of the members: who they are, in which state, and whom it remembers.
//!
//! The view is passive. It dials nobody, and has no task.

pub(crate) mod away;
mod clocks;
mod first_join;
mod listed;
mod member_log;
mod remembered;
mod roster;
mod seeds;

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;

use bellwether_lock::Mutex;
use bellwether_message::{Epoch, NodeId, Source};
use bellwether_protocol::known_members::KnownMembers;
use bellwether_protocol::member::{Member, MemberState, row_of};
use bellwether_protocol::roster::Roster;
use bellwether_protocol::seed::SeedStatus;
use tokio::sync::watch;
use tokio::time::Instant;

use self::away::Absences;
use self::clocks::Clocks;
pub(crate) use self::listed::Listed;
use self::member_log::MemberLog;
pub(crate) use self::roster::TICK;
use crate::member_set::CachedMembers;
use crate::shared::Mesh;

/// The view of the members. Unlike a [`Mesh`], it is never limited to a scope.
///
/// Lock order: the published members, then the roster.
pub(crate) struct Members {
    /// Hold the lock briefly, and never while accessing a link.
    roster: Mutex<Roster>,
    /// The roster's members, as last published. Members of other zones are not among them.
    of_zone: watch::Sender<Vec<Member>>,
    /// The members of all zones, as last published. `None` if this node has no zone.
    of_all_zones: Option<watch::Sender<Vec<Member>>>,
    living: CachedMembers,
    linked: CachedMembers,
    linked_one_way: CachedMembers,
    log: MemberLog,
    /// The state of the seeds when they were last checked, in the order of the configuration.
    seeds: Mutex<Vec<SeedStatus>>,
    /// Whether this node has no seed but itself.
    has_no_seed: AtomicBool,
    /// No other lock is taken while it is held.
    remembered: Mutex<KnownMembers>,
    /// Notified when the remembered members may have changed.
    remembered_changed: watch::Sender<()>,
    /// Whether the coming stop is for good, so that this node and its members forget each other.
    leaves_for_good: AtomicBool,
    absences: Absences,
    clocks: Mutex<Clocks>,
    has_joined: AtomicBool,
    /// See [`Mesh::is_first_to_start`].
    is_first_to_start: AtomicBool,
    /// The start of the mesh, from which the rules count their time.
    started: Instant,
}

/// What a node knows of the members before it has any link.
pub(crate) struct FirstView {
    /// Has only this node.
    pub(crate) roster: Roster,
    pub(crate) remembered: KnownMembers,
    pub(crate) has_seeds: bool,
    pub(crate) has_zone: bool,
}

impl Members {
    pub(crate) fn new(own: Member, first: FirstView, started: Instant) -> Self {
        let has_nobody_to_await = !first.has_seeds && first.remembered.expected().next().is_none();
        Self {
            roster: Mutex::new(first.roster),
            of_all_zones: first.has_zone.then(|| watch::Sender::new(vec![own.clone()])),
            of_zone: watch::Sender::new(vec![own]),
            living: CachedMembers::living(),
            linked: CachedMembers::linked(),
            linked_one_way: CachedMembers::linked_one_way(),
            log: MemberLog::default(),
            seeds: Mutex::default(),
            has_no_seed: AtomicBool::new(false),
            remembered: Mutex::new(first.remembered),
            remembered_changed: watch::Sender::default(),
            leaves_for_good: AtomicBool::new(false),
            absences: Absences::default(),
            clocks: Mutex::default(),
            has_joined: AtomicBool::new(has_nobody_to_await),
            is_first_to_start: AtomicBool::new(false),
            started,
        }
    }

    /// The members of this zone, sorted by node id. They must not stay borrowed while a link is asked.
    pub(crate) fn in_zone(&self) -> watch::Ref<'_, Vec<Member>> {
        self.of_zone.borrow()
    }

    /// Like [`in_zone`](Self::in_zone), with the members of all zones.
    pub(crate) fn all(&self) -> watch::Ref<'_, Vec<Member>> {
        self.widest().borrow()
    }

    pub(crate) fn watch_zone(&self) -> watch::Receiver<Vec<Member>> {
        self.of_zone.subscribe()
    }

    pub(crate) fn watch_all(&self) -> watch::Receiver<Vec<Member>> {
        self.widest().subscribe()
    }

    /// Whether any member of this zone fulfils a condition. This node is one, too.
    pub(crate) fn any(&self, is_meant: impl Fn(&Member) -> bool) -> bool {
        self.in_zone().iter().any(is_meant)
    }

    /// The members of this zone that fulfil a condition, sorted by node id. This node is one, too.
    pub(crate) fn names_where(&self, is_meant: impl Fn(&Member) -> bool) -> Vec<NodeId> {
        let members = self.in_zone();
        let meant = members.iter().filter(|member| is_meant(member));
        meant.map(|member| member.node.clone()).collect()
    }

    /// The member of this zone that advertises an address.
    pub(crate) fn node_at(&self, address: SocketAddr) -> Option<NodeId> {
        let members = self.in_zone();
        let member = members.iter().find(|member| member.address == address)?;
        Some(member.node.clone())
    }

    /// The address that a member of this zone advertises.
    pub(crate) fn address_of(&self, node: &NodeId) -> Option<SocketAddr> {
        row_of(&self.in_zone(), node).map(|member| member.address)
    }

    /// Whether a node is a member, in this zone or in another.
    pub(crate) fn is_in_any_zone(&self, node: &NodeId) -> bool {
        self.all().iter().any(|member| member.node == *node)
    }

    /// Whether this node knows no other of its zone that is up.
    pub(crate) fn is_alone(&self) -> bool {
        !self.any(|member| !matches!(member.state, MemberState::Own | MemberState::Down))
    }

    /// See [`Mesh::is_dialed`].
    pub(crate) fn is_dialed(&self) -> bool {
        self.any(|member| member.state != MemberState::Own && member.inbound)
    }

    /// Whether a line about a trouble with a member may be written to the log.
    pub(crate) fn may_log_trouble(&self) -> bool {
        self.log.allows()
    }

    /// Logs how many such lines were left out, if that is due.
    pub(crate) fn tick_log(&self) {
        self.log.tick();
    }

    /// Publishes the members of all zones. Returns whether they have changed.
    pub(crate) fn publish_all_zones(&self, members: Vec<Member>) -> bool {
        let Some(all) = &self.of_all_zones else { return false };
        all.send_if_modified(|known| {
            let has_changed = *known != members;
            *known = members;
            has_changed
        })
    }

    /// Wakes all that watch the members, although the lists are the same.
    pub(crate) fn notify_watchers(&self) {
        if let Some(all) = &self.of_all_zones {
            all.send_modify(|_| {});
        }
        self.of_zone.send_modify(|_| {});
    }

    /// For a node without a zone, the roster has all members.
    fn widest(&self) -> &watch::Sender<Vec<Member>> {
        self.of_all_zones.as_ref().unwrap_or(&self.of_zone)
    }
}

impl Mesh {
    /// The membership view, as a receiver that is notified of changes.
    pub fn watch_members(&self) -> watch::Receiver<Vec<Member>> {
        self.shared.members.watch_all()
    }

    /// The members with which this node is linked itself, this node included: all but those of other zones.
    pub fn zone_members(&self) -> Vec<Member> {
        self.shared.members.in_zone().clone()
    }

    /// The [members of this zone](Self::zone_members), as a receiver that is notified of changes.
    pub fn watch_zone_members(&self) -> watch::Receiver<Vec<Member>> {
        self.shared.members.watch_zone()
    }

    /// Whether a link from any member of this zone is up.
    pub fn is_dialed(&self) -> bool {
        self.shared.members.is_dialed()
    }

    /// The configured seeds, and why there is no link to them.
    pub fn seeds(&self) -> Vec<SeedStatus> {
        self.shared.members.seeds()
    }

    /// Whether this epoch of a node, or a later one, has left cleanly in the last minutes, and has not come back.
    pub fn has_left(&self, node: &NodeId, epoch: Epoch) -> bool {
        let node = node.clone();
        self.shared.members.roster().has_left(&Source { node, epoch })
    }

    /// Whether gossip names nodes that were never linked with this node. It does so after the first join, too, while a
    /// large mesh starts all at once.
    pub fn has_unlinked_nodes(&self) -> bool {
        self.shared.members.roster().has_unlinked_nodes()
    }
}
