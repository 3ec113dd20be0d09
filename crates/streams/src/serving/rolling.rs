//! What lets nodes be restarted in turn: one that stops first hands its streams over, and one that starts is not ready while
//! it gets its copies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Homed;
use crate::log::Stream;
use crate::rules::{Definition, StreamId, StreamName};

/// A node is ready all the same when none of its copies has grown for this long.
const PROGRESS_WITHIN: Duration = Duration::from_secs(10);

/// How far a node has got its copies since it has started.
#[derive(Debug, Default)]
pub(crate) struct Fills {
    /// The copies that have caught up, each with its id.
    whole: BTreeMap<StreamId, u64>,
    /// When a copy that is behind has grown last, or one was first found to be.
    progress_at: Option<Duration>,
    /// Once set, it stays: a running node that is given one more copy must not leave its load balancer.
    is_done: bool,
}

impl Fills {
    /// A copy has got an update. If it has caught up with that, `whole` is its id.
    pub(crate) fn on_update(&mut self, id: StreamId, whole: Option<u64>, has_grown: bool, now: Duration) {
        if self.is_done {
            return;
        }
        let is_progress = match whole {
            Some(copy) => self.whole.insert(id, copy) != Some(copy),
            None => has_grown,
        };
        if is_progress {
            self.progress_at = Some(now);
        }
    }
}

impl Homed {
    /// A stream whose files this node is still getting since its start, as long as that makes progress.
    pub(crate) fn filling(&self) -> Option<StreamName> {
        let (own, now) = (self.node.own(), self.node.uptime());
        let whole = {
            let fills = self.holdings.fills.lock();
            (!fills.is_done).then(|| fills.whole.clone())?
        };
        let (running, listed) = (
            self.node.running(),
            self.directory.with_table(|table| {
                let is_listed = |known: &&Definition| {
                    !known.holders.is_empty() && (known.home == *own || known.holders.contains(own))
                };
                table
                    .definitions
                    .present()
                    .filter(is_listed)
                    .cloned()
                    .collect::<Vec<_>>()
            }),
        );
        let is_behind = |known: &Definition| match known.home == *own {
            true => self.opened(known.id).is_none() && !self.outages.has(known.id),
            false if known.has_elections() => {
                let counts = known
                    .voter(own)
                    .is_some_and(|voter| whole.get(&known.id) == Some(&voter.copy));
                !counts && running.contains(&known.home)
            }
            false => !whole.contains_key(&known.id) && running.contains(&known.home),
        };
        let behind = listed.into_iter().find(is_behind);
        let mut fills = self.holdings.fills.lock();
        let has_progress = now < *fills.progress_at.get_or_insert(now) + PROGRESS_WITHIN;
        let behind = behind.filter(|_| has_progress);
        if behind.is_none() {
            (fills.is_done, fills.whole) = (true, BTreeMap::new());
        }
        Some(behind?.name)
    }

    /// Waits for the copies that are being filled, and hands the streams with elections to other voters. Returns the streams
    /// that stay here with incomplete copies.
    pub(crate) async fn hand_over_all(self: &Arc<Self>, within: Duration) -> Vec<StreamName> {
        self.elections.leave();
        let with_copies = || self.all_open().into_iter().filter(|stream| stream.copying.is_awaited());
        let leaving = with_copies().map(|stream| {
            let this = self.clone();
            async move {
                // The rest of the time is for the election.
                let _ = timeout(
                    within * 3 / 4,
                    stream.copying.wait_until(|rule, now| !rule.is_filling(now)),
                )
                .await;
                if stream.copying.has_elections() {
                    this.hand_to_any_voter(&stream).await;
                }
            }
        });
        let _ = timeout(within, leaving.collect::<JoinSet<()>>().join_all()).await;
        let at_risk = with_copies().filter(|stream| stream.copying.with_rule(|rule, _| rule.missing()) > 0);
        at_risk.map(|stream| stream.name()).collect()
    }

    /// Hands a stream with elections to a voter that has caught up, and is not about to stop. Returns whether one has won.
    pub(crate) async fn hand_to_any_voter(self: &Arc<Self>, stream: &Arc<Stream>) -> bool {
        let current: Vec<_> = stream
            .copying
            .with_rule(|rule, _| rule.current_holders().cloned().collect());
        // The ranking of the candidates differs from stream to stream, so the streams of this node go to several nodes.
        for node in self
            .node
            .candidates(stream.id)
            .into_iter()
            .filter(|node| current.contains(node))
        {
            let known = stream.copying.definition.borrow().clone();
            let stays = self.poll(&node, &known).await.is_ok_and(|polled| !polled.is_leaving);
            if stays && self.hand_over(stream.id, node).await.is_ok() {
                return true;
            }
        }
        false
    }
}
