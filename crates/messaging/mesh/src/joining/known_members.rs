//! Notes the members that are to be remembered, and dials them when they are absent. The rules are in
//! [`bellwether_protocol::known_members`]; the node stores them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_protocol::known_members::KnownMember;
use bellwether_protocol::link_problem::LinkProblem;
use bellwether_protocol::member::MemberState;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::gossip::Gossip;
use crate::linking::addresses::is_own_address;
use crate::network::host::SocketFactory;
use crate::shared::{Mesh, Shared};
use crate::zones::{in_other_zone, is_elsewhere};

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
    let mut ticks = shared.wakeups.interval(CHECK_INTERVAL);
    let mut members = shared.members.watch_all();
    let mut own_zone = shared.members.watch_zone();
    let mut was_alone = true;
    let mut has_logged = false;
    loop {
        let is_tick = tokio::select! {
            _ = ticks.tick() => true,
            // The first join should not wait for the next check.
            Ok(()) = own_zone.changed(), if was_alone => false,
        };
        // A link that was dialed for a remembered member has had no gossip yet.
        let silent: Vec<_> = shared.members.roster().without_gossip().take(GOSSIP_AT_ONCE).collect();
        was_alone = shared.members.is_alone() || (!is_tick && silent.is_empty());
        silent.into_iter().for_each(|address| gossip.gossip_with(address));
        if !is_tick {
            continue;
        }
        if members.has_changed().unwrap_or(false) {
            members.mark_unchanged();
            note_members(&shared);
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
    while shared.lives.had_stopped_cleanly && !shared.members.has_joined() {
        let is_first = || shared.members.is_alone() && shared.members.has_no_seed();
        sleep(OTHERS_ANSWER_WITHIN).await;
        if !is_first() {
            continue;
        }
        shared.members.mark_first_to_start();
        // Behind a cut, the members may have created streams, so silence does not complete the join. Closed ports do.
        let expected: Vec<SocketAddr> = (shared.members.remembered().expected().map(|member| member.address)).collect();
        let probes: JoinSet<bool> = expected.into_iter().map(|address| sockets.is_closed(address)).collect();
        if probes.join_all().await.into_iter().all(|is_closed| is_closed) && is_first() {
            shared.members.mark_joined();
        }
    }
}

fn log_if_waiting(shared: &Shared) {
    let describe = |member: &KnownMember| format!("{} at {}", member.node, member.address);
    let missing: Vec<String> = shared.members.remembered().missing().map(describe).collect();
    if !missing.is_empty() && !shared.members.has_joined() && shared.members.is_alone() {
        tracing::warn!(
            members = missing.join(", "),
            "not ready: no remembered member answers; will keep trying, and `bellwether doctor` says what to do"
        );
    }
}

fn dial_absent(shared: &Arc<Shared>) {
    // Links dial the members that are down, and relays the zones that are known.
    let listed = shared.members.names_where(|_| true);
    let known_zones = shared.zones.as_ref().map(|zones| zones.names()).unwrap_or_default();
    let has_joined = shared.members.has_joined();
    let is_sought = |member: &KnownMember| match &member.zone {
        Some(zone) => !has_joined || !known_zones.contains(zone),
        None => listed.binary_search(&member.node).is_err(),
    };
    let is_alone = shared.members.is_alone();
    let now = shared.started.elapsed();
    let due = shared.members.due_for_dial(is_sought, is_alone, now);
    for address in due {
        if !is_own_address(shared, address) && !is_elsewhere(shared, address) && !shared.supervisor.is_stopping() {
            shared.links.dial_once(shared, address);
        }
    }
}

impl Mesh {
    /// Brings the [known members](Self::known_members) up to date. Otherwise they lag by up to a second.
    pub fn note_members(&self) {
        note_members(&self.shared);
    }

    /// The remembered members that are absent and have not left, each with the reason if a dial has failed lately.
    pub fn missing_members(&self) -> Vec<(KnownMember, Option<LinkProblem>)> {
        let shared = &self.shared;
        let missing: Vec<KnownMember> = shared.members.remembered().missing().cloned().collect();
        let with_problem = |member: KnownMember| {
            let describe = |failure| LinkProblem::of_member(member.address, &failure, self.address(), &shared.cluster);
            let problem = shared.links.failure(member.address).map(describe);
            (member, problem)
        };
        missing.into_iter().map(with_problem).collect()
    }
}

/// Passes the present members to the remembered ones.
fn note_members(shared: &Shared) {
    let members = shared.members.all().clone();
    let living = members
        .into_iter()
        .filter(|member| !matches!(member.state, MemberState::Own | MemberState::Down))
        .filter(|member| !shared.lives.is_ephemeral(&member.node));
    let living: Vec<_> = living
        .filter_map(|member| {
            Some(KnownMember {
                zone: in_other_zone(shared, &member.node).map(|other| other.zone().clone()),
                node: member.node,
                epoch: member.epoch,
                address: shared.carrying.host_address(member.address)?,
                has_left: false,
                version: Some(member.version),
            })
        })
        .collect();
    shared.members.remember(&living);
}
