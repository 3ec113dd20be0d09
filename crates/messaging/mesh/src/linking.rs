//! The links of a node: their table, their dials and sessions, and the feeds on them. `serving` has the tasks at their ends.

pub(crate) mod addresses;
pub(crate) mod dial;
pub(crate) mod dial_limits;
pub(crate) mod duplicate;
pub(crate) mod links;
pub(crate) mod metrics;
pub(crate) mod patience;
pub(crate) mod peer_zone;
pub(crate) mod reader;
pub(crate) mod requests;
pub(crate) mod session;
pub(crate) mod set_back;
pub(crate) mod sources;
pub(crate) mod too_old;
pub(crate) mod turns;
pub(crate) mod update;
pub(crate) mod welcome;
pub(crate) mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bellwether_message::{Epoch, Instance};

use crate::linking::session::Session;
use crate::shared::Mesh;

impl Mesh {
    /// Whether this node is closing its links.
    #[doc(hidden)]
    pub fn is_leaving(&self) -> bool {
        self.shared.is_leaving.load(Ordering::Relaxed)
    }

    /// A newer epoch of this node, which a peer has reported when it refused the present epoch. The next epoch must be
    /// higher.
    pub fn newer_epoch(&self) -> Option<Epoch> {
        let newer = self.shared.newer_epoch.load(Ordering::Acquire);
        (newer > 0).then_some(Epoch(newer))
    }

    /// Whether the slowest live link has capacity for one more message of the instance: less than half of the backlog
    /// is in flight, and the peer's subscribers that read have capacity too. A link that has made no progress for a
    /// second does not count.
    pub fn has_capacity(&self, instance: Instance) -> bool {
        let broker = &self.shared.broker;
        let now = self.uptime();
        let sessions = self.shared.links.sessions();
        let is_full = |session: &&Arc<Session>| {
            session
                .feed(instance)
                .is_some_and(|feed| !feed.has_capacity(broker, now))
        };
        let full = sessions.iter().filter(is_full);
        let full = full.filter(|session| !self.is_away(&session.peer.node));
        full.inspect(|session| session.await_acks(now)).count() == 0
    }
}
