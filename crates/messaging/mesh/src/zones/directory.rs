//! Finds the zones: at seeds that turn out to be in another one, and from other nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_message::{Source, ZoneName};
use bellwether_protocol::control::MAX_FRAME;
use bellwether_protocol::zones::{KnownZone, ZoneRequest};
use quinn::{Connection, SendStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::way::request_on;
use super::{Zones, next_result};
use crate::gossip::Gossip;
use crate::linking::addresses::{is_linked_to, is_own_address};
use crate::linking::requests::{AnswerError, Asker, finish};
use crate::linking::update::update;
use crate::network::close::Close;
use crate::network::control_stream;
use crate::shared::Shared;

/// Interval at which nodes of this zone are looked for that only other zones know.
const TICK: Duration = Duration::from_secs(1);
/// Number of ticks after which the zones are exchanged with one member, in case a message about a new one was lost.
const TICKS_PER_EXCHANGE: u32 = 10;
/// Time limit of an exchange.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// An address of this zone is dialed if a node has had contact with it within this time.
pub(super) const RECENTLY: Duration = Duration::from_secs(90);
/// Time after which an address of another zone is dialed for a link again: while that zone is not up, and while it is.
const ELSEWHERE_FOR: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(600));
/// Maximum number of such addresses. When full, all are dropped and found again.
const MAX_ELSEWHERE: usize = 1024;

impl Zones {
    /// Records that a node of another zone runs at this address.
    pub(super) fn on_contact(&self, zone: &ZoneName, address: SocketAddr, now: Duration) {
        let is_new = self.directory.lock().on_contact(zone, address, now);
        self.on_learned(is_new, true);
    }

    /// Exchanges the known zones on all lines at once, and with them the address of this node.
    pub(crate) fn exchange_now(&self) {
        self.new_zones.send_replace(());
    }

    /// The known zones. This node's zone is among them once this node has sent its directory to a peer.
    pub(crate) fn names(&self) -> Vec<ZoneName> {
        self.directory.lock().zones().cloned().collect()
    }

    fn on_learned(&self, has_new_zone: bool, is_from_outside: bool) {
        if has_new_zone {
            self.new_zones.send_replace(());
            self.wake.notify_one();
        }
        if has_new_zone && is_from_outside {
            self.tell_members.notify_one();
        }
    }

    fn merge(&self, known: &[KnownZone], is_from_outside: bool, now: Duration) {
        let has_new_zone = self.directory.lock().merge(known, now);
        self.on_learned(has_new_zone, is_from_outside);
    }

    fn known(&self, shared: &Shared) -> Vec<KnownZone> {
        let (mut directory, now) = (self.directory.lock(), shared.started.elapsed());
        directory.on_contact(&self.own, shared.carrying.direct_address(), now);
        directory.known(now)
    }

    /// Whether an address is known to be in another zone, so that it is not dialed for a link.
    pub(crate) fn is_elsewhere(&self, address: SocketAddr, now: Duration) -> bool {
        let Some((zone, at)) = self.elsewhere.lock().get(&address).cloned() else {
            return false;
        };
        let remote = self.remotes.lock().get(&zone).cloned();
        match remote.is_some_and(|remote| remote.is_up()) {
            true => now.saturating_sub(at) < ELSEWHERE_FOR.1,
            false => now.saturating_sub(at) < ELSEWHERE_FOR.0,
        }
    }
}

/// Handles a connection that was dialed for a link, and has reached a node of another zone.
pub(crate) async fn on_dialed(
    shared: &Arc<Shared>,
    (zone, peer): (&ZoneName, &Source),
    address: SocketAddr,
    connection: &Connection,
) {
    let Some(zones) = &shared.zones else { return };
    zones.on_contact(zone, address, shared.started.elapsed());
    exchange(shared, zones, connection, true).await;
    Close::Gone.close(connection);
    {
        let mut elsewhere = zones.elsewhere.lock();
        if elsewhere.len() >= MAX_ELSEWHERE {
            elsewhere.clear();
        }
        elsewhere.insert(address, (zone.clone(), shared.started.elapsed()));
    }
    update(shared, |roster, _| roster.on_other_zone(peer));
    zones.wake.notify_one();
}

/// Tells the node at the other end the known zones, and adds those that it knows.
pub(super) async fn exchange(shared: &Shared, zones: &Zones, connection: &Connection, is_outside: bool) {
    let asking = async {
        let (_send, mut recv) = request_on(connection, &ZoneRequest::Directory(zones.known(shared))).await?;
        control_stream::read::<Vec<KnownZone>>(&mut recv, MAX_FRAME).await.ok()
    };
    if let Ok(Some(known)) = timeout(ANSWER_WITHIN, asking).await {
        zones.merge(&known, is_outside, shared.started.elapsed());
        zones.is_informed.store(true, Ordering::Release);
    }
}

/// Answers an exchange.
pub(super) async fn answer(
    shared: &Shared,
    zones: &Zones,
    asker: &Asker,
    known: &[KnownZone],
    mut send: SendStream,
) -> Result<(), AnswerError> {
    zones.merge(known, asker.other_zone.is_some(), shared.started.elapsed());
    control_stream::write(&mut send, &zones.known(shared)).await?;
    finish(&mut send).await;
    Ok(())
}

/// Keeps the known zones the same on the members of this zone, and finds members whose seeds are all in other zones.
pub(super) async fn run(shared: Arc<Shared>, zones: Arc<Zones>, gossip: Arc<Gossip>) {
    let mut ticks = shared.wakeups.interval(TICK);
    let mut members = shared.members.watch_zone();
    let mut new_zones = zones.new_zones.subscribe();
    let (mut exchanges, mut tick) = (JoinSet::new(), 0);
    // The members with which the zones were exchanged since they were linked.
    let mut greeted: Vec<Source> = Vec::new();
    loop {
        let mut wanted = 0;
        tokio::select! {
            _ = ticks.tick() => {
                tick = (tick + 1) % TICKS_PER_EXCHANGE;
                wanted = usize::from(tick == 0 || !zones.is_informed.load(Ordering::Acquire));
            }
            () = zones.tell_members.notified() => wanted = usize::MAX,
            Ok(()) = members.changed() => {}
            Ok(()) = new_zones.changed() => {}
            () = next_result(&mut exchanges) => continue,
        }
        let mut peers = shared.links.sessions();
        peers.retain(|session| session.shares_zone);
        peers.sort_by(|one, other| one.peer.node.cmp(&other.peer.node));
        // Either end of a new link may be the only one that knows a zone.
        let (mut asked, mut others): (Vec<_>, Vec<_>) =
            peers.iter().partition(|session| !greeted.contains(&session.peer));
        if !others.is_empty() {
            let first = rand::random_range(0..others.len());
            others.rotate_left(first);
        }
        asked.extend(others.into_iter().take(wanted));
        greeted = peers.iter().map(|session| session.peer.clone()).collect();
        for session in asked {
            let (shared, zones, connection) = (shared.clone(), zones.clone(), session.urgent().clone());
            exchanges.spawn(async move { exchange(&shared, &zones, &connection, false).await });
        }
        for address in zones.own_addresses(shared.started.elapsed()) {
            let is_known = is_own_address(&shared, address) || shared.members.node_at(address).is_some();
            if !is_known && !is_linked_to(&shared, address) {
                gossip.gossip_with(address);
            }
        }
    }
}

impl Zones {
    /// The addresses at which nodes of this node's zone have run recently, as far as any zone knows.
    pub(crate) fn own_addresses(&self, now: Duration) -> Vec<SocketAddr> {
        self.directory.lock().addresses(&self.own, RECENTLY, now)
    }
}
