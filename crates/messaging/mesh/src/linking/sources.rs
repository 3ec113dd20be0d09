//! The sources whose feeds arrive here, with the connections that carry them.

use std::sync::Arc;

use bellwether_broker::Scope;
use bellwether_lock::Mutex;
use bellwether_message::{KeyId, Source};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::upstream::{self, Carrier, LinkRefused, PastEpoch};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::shared::{Mesh, Shared};

/// One source, with the connections that carry its feeds.
pub(crate) type Upstream = upstream::Upstream<SourceConnections>;

/// The connections that carry a source's feeds.
#[derive(Debug, Default)]
pub(crate) struct SourceConnections {
    /// Ends the connection that carries each lane. All lanes end with the urgent lane.
    lanes: Mutex<[CancellationToken; Lane::ALL.len()]>,
    /// Ids of the keys that its node has reported, the signing key first; `None` while its link is not up.
    pub(crate) keys: Mutex<Option<Vec<KeyId>>>,
    /// Number of the link of which its node cannot dial a lane, as that node has reported.
    pub(crate) link_without_lane: Mutex<Option<u64>>,
    /// Notified when something was received that is not acknowledged yet.
    pub(crate) ack_due: Notify,
}

impl Carrier for SourceConnections {
    fn on_epoch_over(&self) {
        let lanes = self.lanes.lock();
        let [urgent, ..] = &*lanes;
        urgent.cancel();
    }
}

impl SourceConnections {
    /// Records that a new connection carries a lane. Returns the token that ends it; the previous connection of the
    /// lane ends now.
    fn replace(&self, lane: Lane) -> CancellationToken {
        let mut lanes = self.lanes.lock();
        let [urgent, events, bulk] = &mut *lanes;
        let (slot, token) = match lane {
            Lane::Urgent => (urgent, CancellationToken::new()),
            Lane::Events => (events, urgent.child_token()),
            Lane::Bulk => (bulk, urgent.child_token()),
        };
        std::mem::replace(slot, token.clone()).cancel();
        token
    }
}

/// Accepts a connection of a source, which has to end with the returned token. On the urgent lane, this is a new
/// link; on other lanes, a further lane of the present link.
pub(crate) fn accept_lane(
    shared: &Shared,
    source: &Source,
    link: u64,
    lane: Lane,
    scope: Scope,
) -> Result<(Arc<Upstream>, CancellationToken), LinkRefused> {
    let upstream = match lane {
        Lane::Urgent => {
            let before = shared.sources.known_epoch(&source.node);
            let has_joined = shared.members.has_joined();
            let upstream = shared.sources.accept_link_in(scope, source, link, has_joined)?;
            if before.is_some_and(|before| before < source.epoch) {
                shared.confirmations.send_replace(());
            }
            upstream
        }
        Lane::Events | Lane::Bulk => shared.sources.of_link(source, link)?,
    };
    let token = upstream.carrier.replace(lane);
    Ok((upstream, token))
}

impl Mesh {
    /// Current epochs of other nodes whose feeds arrive here, sorted by node id. Some of them may be down.
    pub(crate) fn sources(&self) -> Vec<Arc<Source>> {
        let all = self.shared.sources.all();
        all.iter().map(|upstream| upstream.source.clone()).collect()
    }

    /// Epochs of other nodes that are over, the last one of each node, with how far their feeds came. Sorted by node
    /// id.
    pub(crate) fn past_epochs(&self) -> Vec<PastEpoch> {
        let mut past = self.shared.sources.past_epochs();
        past.retain(|past| !self.is_limited_to_zone || past.scope == Scope::Zone);
        past
    }
}
