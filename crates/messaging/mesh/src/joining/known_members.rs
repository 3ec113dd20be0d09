//! Remembers members, and dials them when they are absent. The rules are in [`bellwether_protocol::known_members`]; the
//! node stores them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_message::Source;
use bellwether_protocol::known_members::KnownMember;
use bellwether_protocol::link_problem::LinkProblem;
use bellwether_protocol::member::MemberState;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::gossip::Gossip;
use crate::mesh::Mesh;
use crate::network::host::SocketFactory;
use crate::shared::Shared;

/// Interval at which the members are noted, and absent ones are dialed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time after the start at which a node that is still alone logs the members that it waits for.
const LOG_AFTER: Duration = Duration::from_secs(5);
/// Time in which a node that starts has a link with a remembered member that runs: it dials four of them each second.
const OTHERS_ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Maximum number of members with which gossip is begun in one check. They name the others.
const GOSSIP_AT_ONCE: usize = 4;

/// Never returns.
pub(crate) async fn run(shared: Arc<Shared>, gossip: Arc<Gossip>) {
    let (mut ticks, mut members) = (
        shared.wakeups.interval(CHECK_INTERVAL),
        shared.all_members().subscribe(),
    );
    let mut own_zone = shared.members.subscribe();
    let (mut was_alone, mut has_logged) = (true, false);
    loop {
        let is_tick = tokio::select! {
            _ = ticks.tick() => true,
            // The first join should not wait for the next check.
            Ok(()) = own_zone.changed(), if was_alone => false,
        };
        // A link that was dialed for a remembered member has had no gossip yet.
        let silent: Vec<_> = shared.roster.lock().without_gossip().take(GOSSIP_AT_ONCE).collect();
        was_alone = shared.is_alone() || (!is_tick && silent.is_empty());
        silent.into_iter().for_each(|address| gossip.gossip_with(address));
        if !is_tick {
            continue;
        }
        if members.has_changed().unwrap_or(false) {
            members.mark_unchanged();
            shared.note_members();
        }
        dial_absent(&shared);
        if shared.started.elapsed() >= LOG_AFTER && !std::mem::replace(&mut has_logged, true) {
            log_if_waiting(&shared);
        }
    }
}

/// Lets the first node of a mesh start before the others, although they still ran when it stopped in order. They may be
/// waiting for it. Ends with the first join.
pub(crate) async fn start_first(shared: Arc<Shared>, sockets: Arc<dyn SocketFactory>) {
    while shared.lives.had_stopped_cleanly && !shared.has_joined() {
        let is_first = || shared.is_alone() && shared.has_no_seed.load(Ordering::Acquire);
        sleep(OTHERS_ANSWER_WITHIN).await;
        if !is_first() {
            continue;
        }
        shared.is_first_to_start.store(true, Ordering::Release);
        // Behind a cut, the members may have created streams, so silence does not complete the join. Closed ports do.
        let expected: Vec<SocketAddr> = (shared.known_members.lock().expected().map(|member| member.address)).collect();
        let probes: JoinSet<bool> = expected.into_iter().map(|address| sockets.is_closed(address)).collect();
        if probes.join_all().await.into_iter().all(|is_closed| is_closed) && is_first() {
            shared.mark_joined();
        }
    }
}

fn log_if_waiting(shared: &Shared) {
    let describe = |member: &KnownMember| format!("{} at {}", member.node, member.address);
    let missing: Vec<String> = shared.known_members.lock().missing().map(describe).collect();
    if !missing.is_empty() && !shared.has_joined() && shared.is_alone() {
        tracing::warn!(
            members = missing.join(", "),
            "not ready: no remembered member answers; will keep trying, and `bellwether doctor` says what to do"
        );
    }
}

fn dial_absent(shared: &Arc<Shared>) {
    // Links dial the members that are down, and relays the zones that are known.
    let listed = shared.members_where(|_| true);
    let known_zones = shared.zones.as_ref().map(|zones| zones.names()).unwrap_or_default();
    let has_joined = shared.has_joined();
    let is_sought = |member: &KnownMember| match &member.zone {
        Some(zone) => !has_joined || !known_zones.contains(zone),
        None => listed.binary_search(&member.node).is_err(),
    };
    let (is_alone, now) = (shared.is_alone(), shared.started.elapsed());
    let due = shared.known_members.lock().due(is_sought, is_alone, now, rand::random);
    for address in due {
        if !shared.is_own_address(address) && !shared.is_in_other_zone(address) && !shared.supervisor.is_stopping() {
            shared.links.dial_once(shared, address);
        }
    }
}

impl Shared {
    /// Passes the present members to the remembered ones.
    fn note_members(&self) {
        let members = self.all_members().borrow().clone();
        let living = members
            .into_iter()
            .filter(|member| !matches!(member.state, MemberState::Own | MemberState::Down))
            .filter(|member| !self.lives.is_ephemeral(&member.node));
        let living: Vec<_> = living
            .filter_map(|member| {
                Some(KnownMember {
                    zone: self.in_other_zone(&member.node).map(|other| other.zone().clone()),
                    node: member.node,
                    epoch: member.epoch,
                    address: self.carrying.host_address(member.address)?,
                    has_left: false,
                    version: Some(member.version),
                })
            })
            .collect();
        let left: Vec<_> = self.roster.lock().left().collect();
        let mut known = self.known_members.lock();
        left.iter().for_each(|source| known.on_left(source));
        known.on_members(&living, self.started.elapsed());
        drop(known);
        self.known_changed.send_replace(());
    }

    /// Whether this node remembers a member that has not left.
    pub(crate) fn expects_members(&self) -> bool {
        self.known_members.lock().expected().next().is_some()
    }
}

impl Mesh {
    /// The members to remember for the next start; none after [`forget_members`](Self::forget_members).
    pub fn known_members(&self) -> Vec<KnownMember> {
        match self.leaves_for_good() {
            true => Vec::new(),
            false => self.shared.known_members.lock().members(),
        }
    }

    /// Whether this node has no seed, had stopped in order, and has found none of its members running. It then serves
    /// although its first join may not be complete.
    pub fn is_first_to_start(&self) -> bool {
        self.shared.is_first_to_start.load(Ordering::Acquire)
    }

    /// Brings the [known members](Self::known_members) up to date. Otherwise they lag by up to a second.
    pub fn note_members(&self) {
        self.shared.note_members();
    }

    /// A receiver that is notified when the [known members](Self::known_members) may have changed.
    pub fn watch_known_members(&self) -> watch::Receiver<()> {
        self.shared.known_changed.subscribe()
    }

    /// The remembered members that are absent and have not left, each with the reason if a dial has failed lately.
    pub fn missing_members(&self) -> Vec<(KnownMember, Option<LinkProblem>)> {
        let shared = &self.shared;
        let missing: Vec<KnownMember> = shared.known_members.lock().missing().cloned().collect();
        let with_problem = |member: KnownMember| {
            let describe = |failure| LinkProblem::of_member(member.address, &failure, self.address(), &shared.cluster);
            let problem = shared.links.failure(member.address).map(describe);
            (member, problem)
        };
        missing.into_iter().map(with_problem).collect()
    }

    /// Records that an epoch which has failed is not expected to return, so that the first join no longer waits for it.
    pub fn on_retired(&self, source: &Source) {
        self.shared.known_members.lock().on_left(source);
        self.shared.known_changed.send_replace(());
    }

    /// Whether the coming stop is [for good](Self::forget_members).
    pub fn leaves_for_good(&self) -> bool {
        self.shared.leaves_for_good.load(Ordering::Acquire)
    }

    /// Sets whether the coming stop is for good: this node remembers no member, and the members forget this node.
    pub fn forget_members(&self, forgets: bool) {
        self.shared.leaves_for_good.store(forgets, Ordering::Release);
    }
}
