//! What lets nodes be restarted in turn: one that stops first hands its streams over, and one that starts is not ready while
//! it gets its copies.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Serving;
use crate::log::Stream;
use crate::rules::{Definition, StreamName};

/// The voters to which a stream may be handed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Successors {
    ThatCanWrite,
    /// Those that can write are preferred. The others still give reads.
    Any,
}

impl Serving {
    /// A stream whose files this node is still getting since its start, as long as that makes progress.
    pub(crate) fn filling(&self) -> Option<StreamName> {
        let (own, now) = (self.node.own(), self.node.uptime());
        let whole = self.copies.fills.lock().whole()?;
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
        let goes_on = self.copies.fills.lock().goes_on(behind.is_some(), now);
        Some(behind.filter(|_| goes_on)?.name)
    }

    /// Waits for the copies that are being filled, and hands the streams with elections to other voters. Returns the streams
    /// that stay here with incomplete copies.
    pub(crate) async fn hand_over_all(self: &Arc<Self>, within: Duration) -> Vec<StreamName> {
        self.elections.leave();
        let with_copies = || {
            self.all_open()
                .into_iter()
                .filter(|stream| stream.copying.quorum().has_copies())
        };
        let leaving = with_copies().map(|stream| {
            let this = self.clone();
            async move {
                // The rest of the time is for the election.
                let _ = timeout(
                    within * 3 / 4,
                    stream.copying.wait_until(|rule, now| !rule.is_filling(now)),
                )
                .await;
                if stream.copying.definition.borrow().has_elections() {
                    this.hand_to_any_voter(&stream, Successors::Any).await;
                }
            }
        });
        let _ = timeout(within, leaving.collect::<JoinSet<()>>().join_all()).await;
        let at_risk = with_copies().filter(|stream| stream.copying.with_rule(|rule, _| rule.missing()) > 0);
        at_risk.map(|stream| stream.name()).collect()
    }

    /// Hands a stream with elections to a voter that has caught up, and is not about to stop.
    pub(super) async fn hand_to_any_voter(self: &Arc<Self>, stream: &Arc<Stream>, successors: Successors) {
        let (current, mut unwritable) = (stream.copying.current_holders(), Vec::new());
        // The order of the prospects differs from stream to stream, so the streams of this node go to several nodes.
        let prospects = self.node.placement(stream.id).prospects.into_iter();
        for node in prospects
            .map(|prospect| prospect.node)
            .filter(|node| current.contains(node))
        {
            let known = stream.copying.definition.borrow().clone();
            match self.elections.poll(&node, &known).await {
                Ok(polled) if polled.is_leaving => {}
                Ok(polled) if polled.cannot_write => unwritable.push(node),
                Ok(_) if self.hand_over(stream.id, node).await.is_ok() => return,
                _ => {}
            }
        }
        for node in unwritable.into_iter().filter(|_| successors == Successors::Any) {
            if self.hand_over(stream.id, node).await.is_ok() {
                return;
            }
        }
    }
}
