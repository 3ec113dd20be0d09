//! Ends the records of purges whose messages no feed has any more.
//!
//! A message may be in a backlog, on a disk, in a copy or in history. So one node looks for the messages by a replay, as a client would.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_broker::{Delivery, GapCause};
use bellwether_mesh::{ReplayFrom, subscribe};
use bellwether_message::{Instance, NodeId, Pattern, Timestamp};
use tokio::time::{Instant, sleep};

use super::{MAX_RECORDS, PurgedMessages};
use crate::context::NodeContext;
use crate::rules::purged::Purges;

/// Interval of the replays. Each reads what the nodes retain on the purged topics, until it has met every purge.
const LOOK_EVERY: Duration = Duration::from_secs(3_600);
/// The same while records are about to be displaced.
const CROWDED_LOOK_EVERY: Duration = Duration::from_secs(60);
/// Patterns of one replay.
const PATTERNS_AT_ONCE: usize = 64;

impl PurgedMessages {
    /// Never returns.
    pub(super) async fn end_unneeded(&self, node: &NodeContext) {
        let mut changes = self.register.changes();
        let mut looked_at = Instant::now();
        loop {
            while self.register.read().purges.is_empty() {
                // `self` has the sender.
                let _ = changes.changed().await;
                looked_at = Instant::now();
            }
            // Only records from before the pause count: the home may have yet to publish the messages of a new one.
            let known = self.copy_of_purges();
            sleep(CROWDED_LOOK_EVERY).await;
            if let purges @ 1.. = self.displaced.swap(0, Ordering::Relaxed) {
                tracing::warn!(
                    purges,
                    "the mesh hides the messages of {MAX_RECORDS} purges from replays: those of older purges may be replayed again"
                );
            }
            let is_due = looked_at.elapsed() >= LOOK_EVERY || known.len() > MAX_RECORDS / 2;
            if is_due && is_first_member(node) {
                let unneeded = unneeded(node, known).await;
                let mut state = self.register.write();
                let ended = Vec::from_iter(unneeded.iter().filter_map(|key| state.set(node, key, None)));
                drop(state);
                self.publish(node, ended);
                looked_at = Instant::now();
            }
        }
    }

    fn copy_of_purges(&self) -> Purges {
        let mut copy = Purges::default();
        for (key, purged) in self.register.read().purges.iter() {
            copy.set(key, Some(purged.clone()));
        }
        copy
    }
}

fn is_first_member(node: &NodeContext) -> bool {
    node.running().iter().all(|member| member >= node.own())
}

/// The keys of the purges whose writers have all answered, without any of their messages.
async fn unneeded(node: &NodeContext, mut unmet: Purges) -> Vec<String> {
    let mut silent = BTreeSet::new();
    for instance in Instance::ALL {
        for patterns in unmet.patterns(instance, PATTERNS_AT_ONCE).chunks(PATTERNS_AT_ONCE) {
            if replay(node, (instance, patterns), &mut unmet, &mut silent)
                .await
                .is_none()
            {
                return Vec::new();
            }
        }
    }
    if let Some(mesh) = &node.mesh {
        // The disk of an absent member may have older messages than its copies.
        let running = node.running();
        silent.extend(mesh.others().into_iter().filter(|member| !running.contains(member)));
    }
    let certain = unmet
        .iter()
        .filter(|(_, purged)| purged.writers().all(|writer| !silent.contains(writer)));
    certain.map(|(key, _)| key.clone()).collect()
}

/// Takes the purges that have retained messages out of `unmet`, and notes the nodes that have not answered. `None` if the node stops.
async fn replay(
    node: &NodeContext,
    (instance, patterns): (Instance, &[Pattern]),
    unmet: &mut Purges,
    silent: &mut BTreeSet<NodeId>,
) -> Option<()> {
    let mut broker = node
        .broker
        .for_node_itself()
        .reading_history(node.host().reads_history(instance));
    if let Some(mesh) = &node.mesh {
        broker = broker.catching_up(mesh.uptime());
    }
    // Only a replay by time reads history.
    let from = ReplayFrom::Time(Timestamp::from_millis(0));
    let mesh = node.mesh.as_ref();
    let subscribing = subscribe(&broker, mesh, &node.supervisor, instance, patterns.to_vec(), None, from);
    let mut subscription = subscribing.await.ok()?;
    loop {
        match subscription.next().await? {
            Delivery::Message(message) => {
                let met = Vec::from_iter(unmet.of(&message).map(|purged| purged.key()));
                met.iter().for_each(|key| unmet.set(key, None));
                if !met.is_empty() && unmet.iter().all(|(_, purged)| purged.instance != instance) {
                    return Some(());
                }
            }
            Delivery::Gap(gap) if matches!(gap.cause, GapCause::Unreachable | GapCause::SlowSubscriber) => {
                silent.insert(gap.source.node.clone());
            }
            Delivery::Live(live) => {
                silent.extend(live.incomplete);
                return Some(());
            }
            _ => {}
        }
    }
}
