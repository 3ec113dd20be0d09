//! Lines into a zone that can only dial out, such as one behind NAT.
//!
//! A relay that has no line is named in the listings that its zone sends to the other zone. A relay there then dials all
//! three lanes to it, and *offers* them: from then on the acceptor asks, and the dialer answers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::{NodeId, Source, ZoneName};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::zones::Listing;
use quinn::Connection;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};

use super::Zones;
use super::line::{ZoneLine, answer_requests, dial};
use crate::linking::requests::Asker;
use crate::network::close::Close;
use crate::shared::Shared;

/// The hellos of an offer have a number from this one on. Lower numbers are those of links, whose dialer may not know
/// yet that its seed is in another zone.
pub(super) const FIRST_OFFER: u64 = 1 << 63;
/// Least time between two offers to the same node.
const OFFER_EVERY: Duration = Duration::from_secs(2);

/// The offers that a relay has got, by their dialer and the number that their lanes share.
#[derive(Default)]
pub(super) struct Offers {
    /// Bounded by the open connections: a node makes one offer at a time, and closed ones are removed.
    by_dialer: Mutex<BTreeMap<(Source, u64), Offer>>,
    changed: Notify,
}

/// The lanes that have arrived. They are closed when this is dropped, so that their dialer can make another offer.
struct Offer {
    address: SocketAddr,
    lanes: [Option<Connection>; 3],
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.lanes.iter().flatten().for_each(|lane| Close::Gone.close(lane));
    }
}

impl Offers {
    /// Adds a lane of an offer. Its dialer has advertised `address`.
    pub(super) fn add(&self, dialer: &Asker, number: u64, address: SocketAddr) {
        let mut offers = self.by_dialer.lock();
        offers.retain(|_, offer| offer.lanes.iter().flatten().all(|lane| lane.close_reason().is_none()));
        let lanes = Default::default();
        let offer = offers.entry((dialer.source.clone(), number));
        if let Some(lane) = offer
            .or_insert(Offer { address, lanes })
            .lanes
            .get_mut(dialer.lane as usize)
        {
            *lane = Some(dialer.connection.clone());
        }
        self.changed.notify_one();
    }

    /// Waits for an offer that is complete. Cancel safe.
    pub(super) async fn next(&self, zone: &ZoneName) -> ZoneLine {
        loop {
            let is_complete = |_: &_, offer: &mut Offer| offer.lanes.iter().all(Option::is_some);
            let complete = self.by_dialer.lock().extract_if(.., is_complete).next();
            if let Some(((peer, _), mut offer)) = complete
                && let [Some(urgent), Some(events), Some(bulk)] = std::mem::take(&mut offer.lanes)
            {
                return ZoneLine::offered(zone, peer, offer.address, [urgent, events, bulk]);
            }
            self.changed.notified().await;
        }
    }

    pub(super) fn decline_all(&self) {
        self.by_dialer.lock().clear();
    }
}

/// Offers lines to the relays of a zone that its listings name. Never returns.
pub(super) async fn follow_calls(
    (shared, zones): (&Arc<Shared>, &Arc<Zones>),
    zone: &ZoneName,
    mut listings: watch::Receiver<Listing>,
) {
    loop {
        let calls: Vec<(NodeId, SocketAddr)> = {
            let listing = listings.borrow_and_update();
            let with_address = |node: &NodeId| Some((node.clone(), listing.address(node)?));
            listing.calls.iter().filter_map(with_address).collect()
        };
        for (node, address) in calls.iter().cloned() {
            if zones.offered_to.lock().insert(node.clone()) {
                let supervisor = &shared.supervisor;
                let (shared, zones, zone) = (shared.clone(), zones.clone(), zone.clone());
                // Not a part of this relay: the line must stay when another node takes its place.
                supervisor.spawn("offered line", async move {
                    let again_at = Instant::now() + OFFER_EVERY;
                    offer(&shared, &zone, address).await;
                    sleep_until(again_at).await;
                    zones.offered_to.lock().remove(&node);
                });
            }
        }
        // The sender belongs to the caller.
        match calls.is_empty() {
            true => drop(listings.changed().await),
            false => drop(timeout(OFFER_EVERY / 4, listings.changed()).await),
        }
    }
}

/// Dials all lanes to a relay of a zone, and answers its requests until one of them is lost.
async fn offer(shared: &Arc<Shared>, zone: &ZoneName, address: SocketAddr) {
    let number = rand::random_range(FIRST_OFFER..=u64::MAX);
    let serve = async |lane: Lane| {
        let Ok((connection, source)) = dial(shared, zone, address, lane, number).await else {
            return;
        };
        let asker = Asker {
            source,
            other_zone: Some(zone.clone()),
            lane,
            connection: connection.clone(),
            allowed_streams: Arc::default(),
        };
        answer_requests(shared, asker).await.close(&connection);
    };
    // The other connections are closed by being dropped.
    tokio::select! {
        () = serve(Lane::Urgent) => {}
        () = serve(Lane::Events) => {}
        () = serve(Lane::Bulk) => {}
    }
}
