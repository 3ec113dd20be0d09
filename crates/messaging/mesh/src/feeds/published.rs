//! Until when a node that stops has messages, its own and those that it keeps for others.

use bellwether_broker::PublishedUntil;
use bellwether_message::{Instance, NodeId};
use futures_core::future::BoxFuture;

use crate::shared::Mesh;

impl Mesh {
    /// Adds to the announced stop until when this node has published, so that replays know whether they lack anything of it.
    /// Call it once all publishes are refused.
    pub fn announce_published(&self) -> BoxFuture<'static, ()> {
        let lives = self.lives();
        let behind = self.clock_behind();
        let is_lasting = |node: &NodeId| {
            lives
                .iter()
                .any(|of| of.node == *node && of.life.stays() && !of.is_ephemeral)
        };
        let mut kept = Vec::from_iter(self.shared.copies.iter().flat_map(|copies| copies.kept_for_others()));
        kept.retain(|(_, writer, bytes)| *bytes > 0 && !is_lasting(writer));
        let with_copies = |(instance, own): (Instance, Option<PublishedUntil>)| {
            // A replay misses a lasting member by itself. Only this node's name stands for the copies of other writers.
            let held = self
                .shared
                .history
                .as_ref()
                .and_then(|history| history.latest_except(instance, is_lasting));
            let is_kept = kept.iter().any(|(of, ..)| *of == instance);
            let held = held.max(is_kept.then(|| self.shared.broker.timestamp()));
            let held = held.map(|latest| PublishedUntil::end_of(self.shared.own.epoch, latest));
            Some(
                own.into_iter()
                    .chain(held)
                    .reduce(PublishedUntil::merged)?
                    .by_clock(behind),
            )
        };
        let own = Instance::ALL.into_iter().zip(self.shared.broker.published_until());
        self.tell_published(own.map(with_copies).collect())
    }
}
