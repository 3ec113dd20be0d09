//! Passes events to the [`Roster`], and publishes its members. All other code only reads the roster.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_message::{NodeId, Source};
use bellwether_protocol::member::presence;
use bellwether_protocol::roster::Roster;

use super::Members;

/// Interval at which the roster's rules are applied.
pub(crate) const TICK: Duration = Duration::from_millis(200);

/// What has to be done after an event.
#[must_use = "the roster has handed over its pings and its change"]
pub(crate) struct Applied {
    pub(crate) to_ping: Vec<NodeId>,
    /// Each node with its address, and whether it runs. `None` if nothing has changed, so that nothing is to be published either.
    pub(crate) to_dial: Option<Vec<(NodeId, SocketAddr, bool)>>,
    pub(crate) completes_join: bool,
}

impl Members {
    /// Locks the roster for reading. Hold it briefly, and never while accessing a link.
    pub(crate) fn roster(&self) -> impl Deref<Target = Roster> {
        self.roster.lock()
    }

    /// Passes an event to the roster. Only `linking::update` calls this, because it carries out the result.
    pub(crate) fn apply(&self, event: impl FnOnce(&mut Roster, Duration)) -> Applied {
        let mut roster = self.roster.lock();
        let now = self.started.elapsed();
        event(&mut roster, now);
        // A node in a zone also waits for the other zones.
        let completes_join = !self.has_joined() && self.of_all_zones.is_none() && roster.is_joined(now);
        let has_changed = roster.take_changed() || completes_join;
        let to_dial = has_changed.then(|| roster.to_dial());
        let to_ping = roster.take_pings();
        drop(roster);
        if completes_join {
            self.has_joined.store(true, Ordering::Release);
        }
        Applied {
            to_ping,
            to_dial,
            completes_join,
        }
    }

    /// Publishes the roster's members, and tells the broker which of them are present. Watchers are woken by a change, and by an
    /// event that `completes_join`.
    pub(crate) fn publish(&self, completes_join: bool, broker: &Broker) {
        self.of_zone.send_if_modified(|known| {
            // Only read now: of two updates at the same time, the last one has to publish the newest view.
            let members = self.roster.lock().members();
            let has_changed = *known != members || completes_join;
            if has_changed {
                self.log.on_changes(known, &members);
                *known = members;
            }
            // Also without a change: a link to a node that is gone may have ended only now.
            broker.update_seats(|peer| presence(known, peer));
            has_changed
        });
    }

    /// Tells the roster the round trip to a member. That changes no member, so nothing follows from it.
    pub(crate) fn on_round_trip(&self, source: &Source, round_trip: Duration) {
        self.roster.lock().on_round_trip(source, round_trip);
    }

    /// See [`Roster::doubts_itself`].
    pub(crate) fn doubts_itself(&self) -> bool {
        self.roster.lock().doubts_itself(self.started.elapsed())
    }
}
