//! Membership as each process sees it: passes events to the roster, and carries out its results.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_history::Kind;
use bellwether_message::{NodeId, Source};
use bellwether_protocol::member::{Member, MemberState, presence};
use bellwether_protocol::roster::Roster;

use crate::marker::Marker;
use crate::network::Side;
use crate::outbound::LinkState;
use crate::ping::PingPurpose;
use crate::process::{ProcessId, host_at};
use crate::time::{MS, SECOND, duration};
use crate::world::{Step, World};

/// Interval of roster ticks. The real node's is 100 ms; it only affects the precision of time-outs.
const TICK: u64 = 250 * MS;
/// Writers look for reports of queue groups at one tick in this many. More often, their feeds would never count as idle.
const WRITE_EVERY_TICKS: u64 = 8;

/// One gossip message in this many is followed by a pause long enough to make the node suspect, although its links
/// answer.
const STALLS_IN: u64 = 250;
/// Time from which members that leave the view must have been down for as long as a member is kept.
const EXPIRED_AFTER: u64 = 300 * SECOND;

impl World {
    /// Passes an event to the roster. Then records changed members, dials the nodes it wants linked, and pings its
    /// suspects.
    pub(crate) fn update(&mut self, process: ProcessId, event: impl FnOnce(&mut Roster, Duration)) {
        let own = &mut self.processes[process];
        let now = duration(self.now - own.started);
        event(&mut own.roster, now);
        let (members, dials, asks) = (own.roster.members(), own.roster.dial_targets(), own.roster.take_pings());
        own.has_joined |= own.roster.is_joined(now);
        if members != own.members {
            let before = std::mem::replace(&mut own.members, members.clone());
            self.record_member_changes(process, &before, &members);
            self.update_seats(process);
            self.check_confirmations(process);
        }
        // A draining node continues to dial: a peer whose link is lost does not have everything yet.
        if !self.processes[process].is_alive() {
            return;
        }
        for (node, address) in &dials {
            self.ensure_link(process, Some(node), host_at(*address));
        }
        for node in asks {
            self.ping_suspect(process, node);
        }
    }

    fn update_seats(&self, process: ProcessId) {
        let own = &self.processes[process];
        own.broker.update_seats(|peer| presence(&own.members, peer));
    }

    fn record_member_changes(&mut self, process: ProcessId, before: &[Member], after: &[Member]) {
        let is_up = |member: &Member| matches!(member.state, MemberState::Alive | MemberState::Suspect);
        let named = |member: &Member| (member.node.as_str().into(), member.epoch.0);
        for now in after.iter().filter(|now| now.state != MemberState::Own) {
            let known = before
                .iter()
                .find(|known| known.node == now.node && known.epoch == now.epoch);
            let (member, member_epoch) = named(now);
            if is_up(now) && !known.is_some_and(is_up) {
                self.record(process, Kind::MemberUp { member, member_epoch });
            } else if now.state == MemberState::Down && known.is_some_and(is_up) {
                self.tally.downs += 1;
                self.reach(Marker::MemberDown);
                self.record(process, Kind::MemberDown { member, member_epoch });
            }
        }
        let has_left = |gone: &&Member| !after.iter().any(|other| other.node == gone.node);
        for gone in before.iter().filter(has_left) {
            let (member, member_epoch) = named(gone);
            self.record(process, Kind::MemberLeft { member, member_epoch });
        }
    }

    fn ping_suspect(&mut self, process: ProcessId, node: NodeId) {
        if let Some(epoch) = self.processes[process].roster.known_epoch(&node) {
            self.ping(process, &Source { node, epoch }, PingPurpose::Roster);
        }
    }

    pub(crate) fn on_tick(&mut self, process: ProcessId) {
        if !self.processes[process].is_alive() {
            return;
        }
        self.after(TICK, Step::Tick(process));
        let own = &mut self.processes[process];
        own.broker.tick(duration(self.now - own.started));
        let mut gone = Vec::new();
        self.update(process, |roster, now| gone = roster.tick(now));
        for source in &gone {
            if self.now >= EXPIRED_AFTER {
                self.reach(Marker::MemberExpired);
                self.processes[process].expired.push(source.clone());
            }
            self.processes[process].upstreams.expire(source);
        }
        // A tick can end catch-ups, and report what queue groups have dropped.
        self.update_seats(process);
        self.begin_catch_ups(process);
        self.wake_all_readers(process);
        if (self.now / TICK).is_multiple_of(WRITE_EVERY_TICKS) {
            self.plan
                .instances
                .clone()
                .into_iter()
                .for_each(|instance| self.wake_writers(process, instance));
        }
        self.dial_seeds(process);
        self.prune_links(process);
        self.measure(process);
    }

    /// Dials the seeds without a link.
    fn dial_seeds(&mut self, process: ProcessId) {
        let own = &self.processes[process];
        if !own.is_alive() {
            return;
        }
        let is_missing = |seed: &&usize| !own.links.iter().any(|link| !link.is_stopped && link.host == **seed);
        let missing: Vec<usize> = self.plan.seeds.iter().filter(is_missing).copied().collect();
        missing
            .into_iter()
            .for_each(|host| self.ensure_link(process, None, host));
    }

    /// Stops links that are not needed: not to a member, nor to a node known by gossip, nor to a seed.
    fn prune_links(&mut self, process: ProcessId) {
        let own = &self.processes[process];
        if own.links.iter().filter(|link| !link.is_stopped).count() < self.plan.nodes {
            return;
        }
        let wanted: BTreeSet<usize> = own.roster.dial_targets().into_values().map(host_at).collect();
        let is_kept = |state: &LinkState| match state {
            LinkState::Up(session) => own.members.iter().any(|member| member.node == session.peer.node),
            _ => false,
        };
        let links = own.links.iter().enumerate();
        let unneeded: Vec<usize> = links
            .filter(|(_, link)| {
                !link.is_stopped
                    && !wanted.contains(&link.host)
                    && !self.plan.seeds.contains(&link.host)
                    && !is_kept(&link.state)
            })
            .map(|(at, _)| at)
            .collect();
        unneeded.into_iter().for_each(|index| self.stop_link(process, index));
    }

    pub(crate) fn on_gossip(&mut self, process: ProcessId) {
        let every = self.plan.gossip_every;
        let own = &mut self.processes[process];
        if !own.is_alive() {
            return;
        }
        if own.gossip.is_stalled() {
            self.after(every, Step::Gossip(process));
            return self.gossip_changed(process);
        }
        if self.random.below(STALLS_IN) == 0 {
            own.gossip.stall(self.random.between(7, 12));
        }
        let digest = own.gossip.beat(&own.source, own.host, self.now, every);
        let up = own.links.iter().filter_map(|link| match &link.state {
            LinkState::Up(session) => Some(session.conn),
            _ => None,
        });
        let mut up: Vec<_> = up.collect();
        self.after(every, Step::Gossip(process));
        let index = self.digests.len();
        let mut sent = 0;
        while sent < 2 && !up.is_empty() {
            let conn = up.swap_remove(self.random.index(up.len()));
            let conn = &self.conns[conn.0];
            let (from, to) = (*conn.end(Side::Dialer), *conn.end(Side::Acceptor));
            if to.is_open && !conn.is_dead && self.paths.is_open(from.host, to.host) {
                let wait = self.delay(from.host, to.host);
                self.after(wait, Step::GossipArrives(to.process, index));
                sent += 1;
            }
        }
        if sent > 0 {
            self.digests.push(Some((digest, sent)));
        }
        self.gossip_changed(process);
    }

    pub(crate) fn on_gossip_arrives(&mut self, process: ProcessId, index: usize) {
        let Some((digest, remaining)) = &mut self.digests[index] else {
            return;
        };
        let own = &mut self.processes[process];
        if own.is_alive() {
            own.gossip.merge(&own.source, digest, self.now);
        }
        *remaining -= 1;
        if *remaining == 0 {
            self.digests[index] = None;
        }
        if self.processes[process].is_alive() {
            self.gossip_changed(process);
        }
    }

    fn gossip_changed(&mut self, process: ProcessId) {
        if let Some(live) = self.processes[process].gossip.changed(self.now, self.plan.gossip_every) {
            self.update(process, |roster, now| roster.on_gossip(live, now));
        }
    }

    /// Called when a peer has stopped cleanly.
    pub(crate) fn on_peer_left(&mut self, process: ProcessId, source: &Source) {
        self.update(process, |roster, _| roster.on_left(source));
        let own = &self.processes[process];
        let upstream = own
            .upstreams
            .of(&source.node)
            .filter(|upstream| *upstream.source == *source);
        own.upstreams.end(source);
        if upstream.is_some_and(|upstream| upstream.carrier.is_over()) {
            self.end_lanes_in(process, source, None);
        }
        self.check_confirmations(process);
        self.wake_all_readers(process);
    }
}
