//! A relay: reads another zone for the members of this zone that ask for it.
//!
//! It has a broker of its own, without subscriptions. Each reader is a tap on it, so the broker's interest is what all
//! of them want, and each message crosses the line once.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bellwether_broker::Broker;
use bellwether_message::{Instance, ZoneName};
use bellwether_protocol::upstream::Upstreams;
use bellwether_protocol::zones::{ListedState, Listing};
use tokio::sync::watch;
use tokio_util::sync::DropGuard;

use super::line::ZoneLine;
use super::offers::{self, Offers};
use super::readers::Readers;
use super::reading::{self, Inbox};
use super::way::{Halves, Way};
use super::{Zones, keeper, spawn_while_held};
use crate::linking::sources::SourceConnections;
use crate::shared::Shared;

/// A line, and the members that its peer has last listed.
pub(super) type ListedLine = (Arc<ZoneLine>, Listing);

/// A relay to one zone. It ends when it is dropped.
pub(super) struct Relay {
    pub(super) state: Arc<RelayState>,
    _task: DropGuard,
}

/// What the task of a relay shares with its readers.
pub(super) struct RelayState {
    pub(super) zone: ZoneName,
    pub(super) broker: Broker,
    pub(super) sources: Upstreams<SourceConnections>,
    /// Notified when sources were attached to the broker.
    pub(super) attached: watch::Sender<()>,
    pub(super) listing: watch::Sender<Listing>,
    pub(super) offers: Offers,
    readers: [Readers; Instance::COUNT],
    pub(super) way: watch::Sender<Option<Way>>,
    /// Whether the members were known before. Feeds of later members are read from their first message.
    has_listed: AtomicBool,
}

impl RelayState {
    #[expect(clippy::indexing_slicing, reason = "one for each instance, indexed by the instance")]
    pub(super) fn readers(&self, instance: Instance) -> &Readers {
        &self.readers[instance.index()]
    }

    /// Applies the listing of the line, and that of a second line if the zone is cut in two. Returns whether the second
    /// line reaches any further node.
    pub(super) fn on_listings(&self, (line, listing): &ListedLine, second: Option<&ListedLine>) -> bool {
        let mut listing = listing.clone();
        let of_second = second.map_or_else(BTreeSet::new, |(_, half)| listing.add_half(half));
        let from_start = self.has_listed.swap(true, Ordering::Relaxed);
        for (node, listed) in &listing.nodes {
            match listed.state {
                ListedState::Left => self.sources.end(&listed.source(node)),
                ListedState::Down => {}
                // The readers refuse the same epochs, and deal with them.
                _ => drop(self.sources.accept_relayed(&listed.source(node), from_start)),
            }
        }
        for upstream in self.sources.all() {
            if !listing.nodes.contains_key(&upstream.source.node) {
                // It may be forgotten from now on.
                self.sources.expire(&upstream.source);
            }
        }
        self.attached.send_replace(());
        listing.line.peer = line.peer.node.to_string();
        listing.line.round_trip_us = line.connection.rtt().as_micros() as u64;
        self.listing.send_replace(listing);
        let is_cut = !of_second.is_empty();
        let way = match second.filter(|_| is_cut) {
            Some((second, _)) => Way::Halves(Arc::new(Halves {
                first: line.clone(),
                second: second.clone(),
                of_second,
            })),
            None => Way::Line(line.clone()),
        };
        // The way is `None` between two lines, so only the halves can differ.
        self.way.send_if_modified(|known| {
            let is_same = match (&*known, &way) {
                (Some(Way::Line(_)), Way::Line(_)) => true,
                (Some(Way::Halves(known)), Way::Halves(halves)) => known.of_second == halves.of_second,
                _ => false,
            };
            *known = Some(way);
            !is_same
        });
        is_cut
    }
}

impl Relay {
    /// Returns this node's relay to a zone. It is started if there is none.
    pub(super) fn to(shared: &Arc<Shared>, zones: &Arc<Zones>, zone: &ZoneName) -> Arc<Self> {
        let mut relays = zones.relays.lock();
        if let Some(running) = relays.get(zone).and_then(Weak::upgrade) {
            return running;
        }
        let settings = Instance::ALL.map(|instance| shared.broker.settings(instance));
        let broker =
            Broker::new(&shared.cluster, shared.own.clone(), None, &settings).sharing_times_with(&shared.broker);
        let state = Arc::new(RelayState {
            zone: zone.clone(),
            sources: Upstreams::of_zones(broker.clone()),
            broker,
            attached: watch::Sender::default(),
            listing: watch::Sender::default(),
            offers: Offers::default(),
            readers: Default::default(),
            way: watch::Sender::default(),
            has_listed: AtomicBool::new(false),
        });
        let task = run(shared.clone(), zones.clone(), state.clone());
        let relay = Arc::new(Self {
            state,
            _task: spawn_while_held(shared, "relay", task),
        });
        relays.retain(|_, relay| relay.strong_count() > 0);
        relays.insert(zone.clone(), Arc::downgrade(&relay));
        relay
    }

    /// The way into the zone, while a line is up.
    pub(super) fn way(&self) -> Option<Way> {
        self.state.way.borrow().clone()
    }
}

async fn run(shared: Arc<Shared>, zones: Arc<Zones>, state: Arc<RelayState>) {
    let inbox = Inbox::Relay(state.clone());
    tokio::select! {
        () = reading::read_all(&shared, &zones, &state.zone, inbox, state.way.subscribe()) => {}
        () = keeper::run(&shared, &zones, &state) => {}
        () = offers::follow_calls((&shared, &zones), &state.zone, state.listing.subscribe()) => {}
    }
}
