//! Passes on the earlier epochs of a node, and how they have ended, so that readers are told of them even after the node is gone for good.
//!
//! A node that was restarted tells them to each member of its zone. Every notice about the node then carries them, also to
//! other zones and to nodes that start later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Epoch, NodeId, Timestamp};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::life::EndedEpochs;
use bellwether_protocol::member::MemberState;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::questions::Subject;
use crate::shared::{Mesh, Shared};

/// Tells a node the earlier epochs of the sender. Answered with whether they were taken, which needs the sender's link.
const RESTARTS: Subject<Restarts, bool> = Subject::new("restarts", Lane::Urgent).within(Duration::from_secs(2));
/// Delay after a member has not taken them.
const TELL_AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
struct Restarts {
    node: NodeId,
    #[serde(flatten)]
    earlier: EndedEpochs,
    /// The clock of the node.
    now: Timestamp,
}

impl Mesh {
    pub(super) fn share_restarts(&self) {
        let weak = Arc::downgrade(&self.shared);
        self.answer(&RESTARTS, move |restarts| {
            std::future::ready(weak.upgrade().map(|shared| on_restarts(&shared, &restarts)))
        });
        if self.shared.broker.earlier_epochs().next().is_some() {
            self.shared
                .supervisor
                .spawn_forever("tell restarts", self.clone().tell_restarts());
        }
    }

    /// Tells each epoch of each member once.
    async fn tell_restarts(self) {
        let (broker, mut changes) = (&self.shared.broker, self.watch_zone_members());
        let mut told: BTreeMap<NodeId, Epoch> = BTreeMap::new();
        loop {
            let linked: BTreeMap<NodeId, Epoch> = (changes.borrow_and_update().iter())
                .filter(|member| member.state == MemberState::Alive && member.outbound)
                .map(|member| (member.node.clone(), member.epoch))
                .collect();
            let untold = linked.keys().filter(|node| told.get(*node) != linked.get(*node));
            let untold: Vec<NodeId> = untold.cloned().collect();
            let restarts = Restarts {
                node: broker.source().node.clone(),
                earlier: EndedEpochs::with_clean_stops(broker),
                now: broker.timestamp(),
            };
            let (taken, missing) = self.ask_all(&RESTARTS, untold, &restarts).all().await;
            let count = linked.len();
            told = linked;
            told.retain(|node, _| taken.get(node) != Some(&false) && !missing.contains_key(node));
            match told.len() == count {
                // Cannot fail, because `self` owns the sender.
                true => drop(changes.changed().await),
                false => sleep(TELL_AGAIN_AFTER).await,
            }
        }
    }

    /// The known epochs of a node before `epoch`, by the latest clock.
    pub(crate) fn epochs_before(&self, node: &NodeId, epoch: Epoch) -> EndedEpochs {
        let shared = &self.shared;
        let known = match *node == shared.own.node {
            true => EndedEpochs::with_clean_stops(&shared.broker),
            false => shared.sources.ended_epochs(node),
        };
        let noted = shared
            .lives
            .notice_of(node)
            .map(|notice| notice.earlier)
            .unwrap_or_default();
        let mut all = EndedEpochs::default();
        all.merge(&known, self.clock_behind(), epoch);
        all.merge(&noted, Duration::ZERO, epoch);
        all
    }
}

fn on_restarts(shared: &Shared, restarts: &Restarts) -> bool {
    let Some(upstream) = shared.sources.of(&restarts.node) else {
        return false;
    };
    // Never moved back: a clock that is ahead now may have been right then.
    let ahead = shared.broker.timestamp().since(restarts.now);
    upstream.earlier.lock().merge(&restarts.earlier, ahead, Epoch(u64::MAX));
    true
}
