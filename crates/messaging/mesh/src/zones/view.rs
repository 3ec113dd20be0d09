//! The view of all zones: joins the members of this zone with those of the others, and completes the first join.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_broker::Scope;
use bellwether_message::{Epoch, NodeId, Source, ZoneName};
use bellwether_protocol::feature::Features;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::upstream::LinkRefused;
use bellwether_protocol::zones::{Departure, ZONE_REQUEST, ZoneRequest};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::remote::{RelayChoice, Remote};
use super::{RemoteNode, Zones, next_result};
use crate::hooks;
use crate::linking::addresses::is_own_address;
use crate::linking::requests::finish;
use crate::linking::too_old::on_too_old;
use crate::linking::update::update;
use crate::network::control_stream;
use crate::shared::Shared;

/// Interval at which the rules are applied; and before the first join.
const TICK: Duration = Duration::from_secs(1);
const JOIN_TICK: Duration = Duration::from_millis(20);
/// A node whose seeds are in other zones waits for this long for nodes of its own zone that those know.
const ALONE_AFTER: Duration = Duration::from_secs(2);
/// Longest time for which the first join waits for the members of other zones.
pub(crate) const ZONES_WITHIN: Duration = Duration::from_secs(4);
/// Time for which a node is told of its newer epoch, before that is tried again.
const TELL_WITHIN: Duration = Duration::from_secs(2);

/// Whether a member that is linked with this node has this node's zone.
pub(super) fn is_in_zone(shared: &Shared, node: &NodeId) -> bool {
    *node == shared.own.node
        || shared
            .sources
            .of(node)
            .is_some_and(|upstream| upstream.scope == Scope::Zone)
}

/// Keeps the view. Never returns.
pub(super) async fn run(shared: Arc<Shared>, zones: Arc<Zones>) {
    let mut view = View {
        shared: &shared,
        zones: &zones,
        choices: BTreeMap::new(),
        living: Vec::new(),
        stale: Vec::new(),
        alone_since: None,
        own_zone_at: None,
    };
    let mut members = shared.members.watch_zone();
    let mut ticks = shared.wakeups.interval(TICK);
    let mut telling = JoinSet::new();
    let mut own_has_changed = true;
    loop {
        view.update(std::mem::take(&mut own_has_changed));
        tokio::select! {
            Ok(()) = members.changed() => own_has_changed = true,
            () = zones.wake.notified() => {}
            () = sleep(JOIN_TICK), if !shared.members.has_joined() => {}
            () = next_result(&mut telling) => {}
            _ = ticks.tick() => {
                zones.directory.lock().expire(shared.started.elapsed());
                view.report_too_old();
                for (remote, stale, newer) in view.stale.iter().filter(|_| telling.is_empty()).cloned().collect::<Vec<_>>() {
                    telling.spawn(tell_newer_epoch(shared.clone(), remote, stale, newer));
                }
            }
        }
    }
}

struct View<'a> {
    shared: &'a Arc<Shared>,
    zones: &'a Arc<Zones>,
    choices: BTreeMap<ZoneName, RelayChoice>,
    /// The members of this zone that can be relays.
    living: Vec<Source>,
    /// Running nodes of other zones that are ignored because a newer epoch is known, with that epoch.
    stale: Vec<(Arc<Remote>, Source, Epoch)>,
    /// When this node first knew another zone, and no node of its own.
    alone_since: Option<Duration>,
    /// When this node had found its own zone.
    own_zone_at: Option<Duration>,
}

impl View<'_> {
    fn update(&mut self, own_has_changed: bool) {
        let (shared, zones, now) = (self.shared, self.zones, self.shared.started.elapsed());
        if self.own_zone_at.is_none() && self.has_found_own_zone(now) {
            self.own_zone_at = Some(now);
            zones.has_own_zone.send_replace(true);
        }
        let mut has_changed = own_has_changed;
        if own_has_changed {
            let members = shared.members.in_zone().clone();
            let living = members.into_iter().filter(|member| member.state != MemberState::Down);
            let living = living.filter(|member| is_in_zone(shared, &member.node));
            self.living = living
                .map(|Member { node, epoch, .. }| Source { node, epoch })
                .collect();
        }
        // Before, this node would take itself for the relay to every zone.
        if self.own_zone_at.is_some() {
            has_changed |= self.follow_directory();
        }
        let must_rank = has_changed;
        for choice in self.choices.values_mut() {
            if must_rank {
                choice.rank(shared, zones, &self.living);
            }
            choice.update(shared, zones, now);
            has_changed |= choice.remote.members.lock().take_changed();
        }
        if has_changed {
            self.publish();
        }
        if !shared.members.has_joined() && self.has_found_other_zones(now) {
            shared.members.mark_joined();
        }
    }

    /// This node has no handshake with most nodes of other zones, so only their listed features show their release.
    fn report_too_old(&self) {
        let others = self.zones.others.lock();
        let too_old = others.iter().filter(|(_, other)| other.is_too_old);
        let too_old = Vec::from_iter(too_old.map(|(node, _)| node.clone()));
        drop(others);
        too_old.iter().for_each(|node| on_too_old(self.shared, node));
    }

    fn has_found_own_zone(&mut self, now: Duration) -> bool {
        let (shared, zones) = (self.shared, self.zones);
        if shared.members.has_joined() || shared.members.roster().is_joined(now) {
            return true;
        }
        if self.other_zones().is_empty() || !shared.members.is_alone() {
            return false;
        }
        let waited = now.saturating_sub(*self.alone_since.get_or_insert(now));
        let mut expected = zones.own_addresses(now);
        expected.extend(shared.members.seed_addresses());
        let remembered = shared.members.remembered();
        let in_zone = remembered.expected().filter(|member| member.zone.is_none());
        expected.extend(in_zone.map(|member| member.address));
        drop(remembered);
        expected.retain(|address| !is_own_address(shared, *address) && !zones.is_elsewhere(*address, now));
        expected.is_empty() || waited >= ALONE_AFTER
    }

    fn has_found_other_zones(&self, now: Duration) -> bool {
        let Some(since) = self.own_zone_at else { return false };
        let is_informed = self.zones.is_informed.load(Ordering::Acquire) || self.living.len() <= 1;
        // The directory may have grown since the choices were made.
        let known: Vec<ZoneName> = self.other_zones();
        let is_decided = |zone: &ZoneName| self.choices.get(zone).is_some_and(|choice| choice.remote.is_decided());
        (is_informed && known.iter().all(is_decided)) || now.saturating_sub(since) >= ZONES_WITHIN
    }

    fn other_zones(&self) -> Vec<ZoneName> {
        let mut names = self.zones.names();
        names.retain(|zone| *zone != self.zones.own);
        names
    }

    /// Begins to read new zones, and ends those that are forgotten. Returns whether there were any.
    fn follow_directory(&mut self) -> bool {
        let mut known = BTreeSet::from_iter(self.other_zones());
        known.extend(
            self.choices
                .keys()
                .filter(|zone| hooks::expects_zone(self.shared, zone))
                .cloned(),
        );
        if known.iter().eq(self.choices.keys()) {
            return false;
        }
        self.choices.retain(|zone, _| known.contains(zone));
        for zone in known {
            let new = || RelayChoice::new(self.shared, self.zones, &zone);
            self.choices.entry(zone.clone()).or_insert_with(new);
        }
        let remotes = self
            .choices
            .iter()
            .map(|(zone, choice)| (zone.clone(), choice.remote.clone()));
        *self.zones.remotes.lock() = remotes.collect();
        true
    }

    /// Joins the members of all zones, and attaches new sources to the broker.
    ///
    /// Of two nodes with the same name, one that runs in this zone counts, and otherwise the later epoch.
    fn publish(&mut self) {
        let (shared, zones) = (self.shared, self.zones);
        let own = shared.members.in_zone().clone();
        let mut all: BTreeMap<NodeId, (Member, Option<RemoteNode>)> = own
            .into_iter()
            .map(|member| (member.node.clone(), (member, None)))
            .collect();
        let before = zones.others.lock().clone();
        let mut duplicates: Vec<(ZoneName, NodeId)> = Vec::new();
        self.stale.clear();
        for RelayChoice { remote, .. } in self.choices.values() {
            let (rows, departures) = {
                let mut members = remote.members.lock();
                let stale = members.stale().iter().cloned();
                self.stale
                    .extend(stale.map(|(source, newer)| (remote.clone(), source, newer)));
                let rows = members.members().map(|(member, listed)| (member, listed.clone()));
                (rows.collect::<Vec<_>>(), members.take_departures())
            };
            for departure in departures {
                match departure {
                    Departure::Left(source) => {
                        shared.members.remember_left(&source);
                        shared.sources.end(&source);
                    }
                    Departure::Forgotten(source) => shared.sources.expire(&source),
                }
            }
            for (member, listed) in rows {
                let is_living = member.state != MemberState::Down;
                if let Some((rival, of_rival)) = all.get(&member.node) {
                    let is_rival_living = rival.state != MemberState::Down;
                    let yields = rival.epoch >= member.epoch || (of_rival.is_none() && is_rival_living);
                    // A node that has moved is still listed in its old zone for a moment, but is not linked there.
                    if member.inbound && rival.inbound {
                        let loser = of_rival
                            .as_ref()
                            .filter(|_| !yields)
                            .map_or(remote, |other| &other.remote);
                        duplicates.push((loser.zone.clone(), member.node.clone()));
                    }
                    if yields {
                        continue;
                    }
                }
                let known = before.get(&member.node).map(|known| known.replay_turns.clone());
                let features = listed.features.filter(|_| is_living);
                let is_too_old = features.is_some_and(Features::is_too_old);
                let other = RemoteNode {
                    epoch: member.epoch,
                    features: features.filter(|_| !is_too_old),
                    is_too_old,
                    keys: listed.keys.filter(|_| is_living),
                    replay_turns: known.unwrap_or_default(),
                    remote: remote.clone(),
                };
                all.insert(member.node.clone(), (member, Some(other)));
            }
        }
        all.retain(|_, (member, other)| other.as_ref().is_none_or(|other| self.attach(member, other)));
        let others = all
            .iter()
            .filter_map(|(node, (_, other))| Some((node.clone(), other.clone()?)));
        *zones.others.lock() = others.collect();
        for (zone, choice) in &self.choices {
            let of_zone = duplicates.iter().filter(|(of, _)| of == zone);
            *choice.remote.duplicates.lock() = of_zone.map(|(_, node)| node.clone()).collect();
        }
        let members: Vec<Member> = all.into_values().map(|(member, _)| member).collect();
        let has_changed = shared.members.publish_all_zones(members);
        if has_changed {
            zones.attached.send_replace(());
            shared.confirmations.send_replace(());
        }
    }

    /// Attaches a member of another zone to the broker, unless it is down. Returns false if its epoch is over.
    fn attach(&mut self, member: &Member, other: &RemoteNode) -> bool {
        if member.state == MemberState::Down {
            return true;
        }
        let (shared, node, epoch) = (self.shared, member.node.clone(), member.epoch);
        let source = Source { node, epoch };
        match shared.sources.accept_relayed(&source, shared.members.has_joined()) {
            Ok(_) => {
                if shared.members.roster().is_member(&source.node) {
                    update(shared, |roster, _| roster.on_other_zone(&source));
                }
                true
            }
            Err(LinkRefused::Stale) => {
                let newest = shared.sources.newest_epoch(&source.node);
                self.stale
                    .extend(newest.map(|newer| (other.remote.clone(), source, newer)));
                false
            }
            Err(LinkRefused::Replaced) => false,
        }
    }
}

/// Tells a node of another zone that a newer epoch of it is known, as a node of its own zone would by refusing its link.
/// If the node has started again meanwhile, the request does not reach it.
async fn tell_newer_epoch(shared: Arc<Shared>, remote: Arc<Remote>, stale: Source, newer: Epoch) {
    let way = remote.way.borrow().clone();
    let telling = async {
        let (_, mut send, _recv) = way?
            .connect(&shared, Lane::Urgent, (&remote.zone, &stale), &shared.own)
            .await?;
        let request = (ZONE_REQUEST, ZoneRequest::NewerEpoch(newer.0));
        control_stream::write(&mut send, &request).await.ok()?;
        finish(&mut send).await;
        Some(())
    };
    let _ = timeout(TELL_WITHIN, telling).await;
}
