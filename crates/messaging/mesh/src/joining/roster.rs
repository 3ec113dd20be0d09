//! Applies the roster's rules at each tick, and stops the links that are no longer needed.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::NodeId;
use bellwether_protocol::link_problem::{DialFailure, LinkProblem};
use bellwether_protocol::member::Member;

use crate::carrying;
use crate::linking::update::update;
use crate::members::TICK;
use crate::shared::Shared;

/// Number of ticks after which the members are compared with the members last published, and links with the nodes to
/// dial, even if the roster has not changed. In a mesh of a hundred, that is most of the work of a tick.
const TICKS_PER_CHECK: u32 = 5;

/// Never returns.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut interval = shared.wakeups.interval(TICK);
    for count in (0..TICKS_PER_CHECK).cycle() {
        let delay = interval.tick().await.elapsed();
        tick(&shared, delay, count == 0);
        carrying::tick(&shared);
    }
}

/// Applies the roster's rules. If `checks_links` is true, also stops links that are no longer needed.
/// `delay`: how late this call is.
fn tick(shared: &Arc<Shared>, delay: Duration, checks_links: bool) {
    let mut removed = Vec::new();
    let mut one_way = Vec::new();
    let mut targets = None;
    update(shared, |roster, now| {
        roster.on_delay(delay, now);
        removed = roster.tick(now);
        one_way = roster.one_way_members(now);
        if checks_links {
            roster.mark_changed();
            targets = Some(roster.dial_targets());
        }
    });
    removed.iter().for_each(|source| shared.sources.expire(source));
    shared.members.tick_log();
    for (member, from_here) in one_way.into_iter().filter(|_| shared.members.may_log_trouble()) {
        let reason = one_way_problem(shared, &member, from_here);
        tracing::warn!(%member, reason, "a member is linked in one direction only");
    }
    let Some(targets) = targets else { return };
    let wanted: HashSet<SocketAddr> = targets.into_values().collect();
    let members = HashSet::from_iter(shared.members.names_where(|_| true));
    shared.links.prune(&wanted, &members);
}

/// Why the link to a member is missing or, if `from_here` is false, the one from it.
fn one_way_problem(shared: &Shared, member: &NodeId, from_here: bool) -> Option<String> {
    let is_meant = |known: &&Member| known.node == *member;
    // The members must not stay borrowed while a link is asked.
    let address = shared.members.in_zone().iter().find(is_meant)?.address;
    let failure = match from_here {
        true => shared.links.failure(address).unwrap_or(DialFailure::NoAnswer),
        false => DialFailure::NotDialedBack,
    };
    Some(LinkProblem::of_member(address, &failure, shared.advertised.address(), &shared.cluster).text)
}
