//! Gets feeds back from copies that this node has lost with its disk. Until all are back, their readers are sent to the
//! copies. Then compares the remaining feeds with the copies.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Epoch, Instance, NodeId, Place};
use bellwether_protocol::copies::Holding;
use bellwether_store::FeedLog;
use tokio::time::{sleep, timeout};

use super::Copies;
use super::compare::compare;
use super::find::{Answers, Found, Questions, ask_all};
use super::follow::{FollowError, receive_from_all};
use super::kept::{KeepError, Kept};
use crate::blocking::blocking;
use crate::shared::Shared;

/// Time after which a restoration that was interrupted is continued.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Time for the first join, after which the copies are compared that were found.
const JOINED_WITHIN: Duration = Duration::from_secs(3);
/// Time for which a node is awaited that had copies and has stopped answering. Nodes that are down are remembered for
/// as long.
const AWAITED_FOR: Duration = Duration::from_secs(5 * 60);
/// Time for which a node is awaited that others no longer take for down: it may be back, and not be linked with this one yet.
const RETURNS_WITHIN: Duration = Duration::from_secs(5);

/// Restores the lost feeds of an instance as soon as nodes are found that have them, and the messages that the disk
/// lacks in others. Goes on for ever, since a node that was away for long may have more, unless the disk fails.
pub(super) async fn run(shared: &Arc<Shared>, instance: Instance, log: &FeedLog) {
    let Some(copies) = &shared.copies else { return };
    let mut has_more = copies.has_more.subscribe();
    let mut members = shared.members.watch_zone();
    let joined = members.wait_for(|_| shared.members.has_joined());
    // Readers wait for the first answers.
    let _ = timeout(JOINED_WITHIN, joined).await;
    let mut holders = KnownHolders::default();
    loop {
        let restored = restore_all(shared, copies, (instance, log), &mut holders).await;
        copies.compared.send_if_modified(|compared| compared.insert(instance));
        if let Err(err) = restored {
            let err = &err as &dyn std::error::Error;
            tracing::error!(%instance, err, "this node's earlier messages are not restored until it is restarted");
            return;
        }
        // An error would mean that this node is gone.
        let _ = has_more.changed().await;
    }
}

/// Restores everything that is missing, until nothing can be missing any more.
///
/// # Errors
/// A [final](FollowError::is_final) one. All others are tried again.
async fn restore_all(
    shared: &Arc<Shared>,
    copies: &Copies,
    (instance, log): (Instance, &FeedLog),
    holders: &mut KnownHolders,
) -> Result<(), FollowError> {
    let mut questions = Questions::new(shared);
    let (mut has_failed, mut were_down) = (false, KnownHolders::default());
    while log.lost_before().is_some() || log.awaits_comparison() {
        // Until this node was linked with all others, the one with the newest messages may not be known yet.
        let is_newcomer = shared.members.is_newcomer();
        let mut answers = ask_all(shared, instance, Some(&shared.own.node)).await;
        let found = std::mem::take(&mut answers.found);
        let mut awaited = holders.update(&found, shared.started.elapsed());
        awaited.extend(were_down.keep(answers.down.iter(), RETURNS_WITHIN, shared.started.elapsed()));
        awaited.extend(shared.members.names_where(|_| true));
        let are_all_known = !is_newcomer && have_all_answered(&answers, &awaited);
        let are_all_readable = found.iter().all(|found| found.holding.end != Holding::UNKNOWN_END);
        let are_all = are_all_known && are_all_readable;
        let restoring = async {
            let lost = log
                .lost_before()
                .map(|before| (to_restore(found.clone(), before), before));
            if let Some((found, before)) = &lost
                && (answers.silent.is_empty() || !found.is_empty())
            {
                copies.set_lacking(instance, *before, (!found.is_empty()).then_some(Epoch(0)));
            }
            let compared = compare(shared, copies, (instance, log), (&found, are_all)).await;
            copies.compared.send_if_modified(|compared| compared.insert(instance));
            if let Some((found, before)) = lost.filter(|(found, _)| !found.is_empty()) {
                restore(shared, copies, instance, (log, before), (found, are_all)).await?;
            }
            compared?.complete(shared, copies, log).await
        };
        match restoring.await {
            Ok(()) => has_failed = false,
            Err(err) if err.is_final() => return Err(err),
            Err(err) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%instance, err = &err as &dyn std::error::Error, "cannot restore this node's earlier messages yet; it is tried again");
                }
                sleep(RETRY_AFTER).await;
                continue;
            }
        }
        match log.lost_before() {
            // No node has copies.
            None if are_all && found.is_empty() => questions.await_change().await,
            None if !log.awaits_comparison() => {}
            _ => questions.pause().await,
        }
    }
    Ok(())
}

/// The nodes that have copies, and when each has stopped answering. One that stops cleanly is no longer a member, but
/// it may be back soon, with messages that no other node has.
#[derive(Debug, Default)]
struct KnownHolders(BTreeMap<NodeId, Option<Duration>>);

impl KnownHolders {
    /// Records the copies that were found at `now`, by any monotonic clock. Returns the nodes to await.
    fn update(&mut self, found: &[Found], now: Duration) -> BTreeSet<NodeId> {
        self.keep(found.iter().map(|found| &found.holder), AWAITED_FOR, now)
    }

    /// Records nodes. Returns them, and the nodes that were last among them less than this `time` ago.
    fn keep<'a>(&mut self, nodes: impl Iterator<Item = &'a NodeId>, time: Duration, now: Duration) -> BTreeSet<NodeId> {
        for gone_at in self.0.values_mut() {
            gone_at.get_or_insert(now);
        }
        self.0.extend(nodes.map(|node| (node.clone(), None)));
        self.0
            .retain(|_, gone_at| gone_at.is_none_or(|gone_at| now.saturating_sub(gone_at) < time));
        self.0.keys().cloned().collect()
    }
}

/// Whether all nodes have answered that may have copies: the `awaited` nodes, and the nodes that others consider down.
fn have_all_answered(answers: &Answers, awaited: &BTreeSet<NodeId>) -> bool {
    let mut asked = awaited.iter().chain(&answers.down).chain(&answers.silent);
    asked.all(|node| answers.answered.contains(node))
}

/// The copies with feeds of epochs earlier than `before`, in the order in which they are read. The copy that begins
/// first comes first: the others can only continue it.
fn to_restore(mut found: Vec<Found>, before: Epoch) -> Vec<Found> {
    found.retain(|found| found.holding.first_epoch < before.0);
    found.sort_by_key(|found| (found.holding.first_epoch, Reverse(found.holding.end)));
    found
}

/// Copies the lost feeds from the nodes that have some. Takes them over if these are all that can have any.
async fn restore(
    shared: &Shared,
    copies: &Copies,
    instance: Instance,
    (log, before): (&FeedLog, Epoch),
    (found, are_all): (Vec<Found>, bool),
) -> Result<(), FollowError> {
    let own = log.clone();
    let lost = blocking(log.disk(), move || own.open_lost(before)).await;
    let lost = Kept::new(instance, lost.map_err(KeepError::from)?);
    let holders: Vec<NodeId> = found.into_iter().map(|found| found.holder).collect();
    receive_from_all(shared, &holders, &lost).await?;
    // A node that is away may have more.
    if are_all {
        let (own, restored) = (log.clone(), lost.log.clone());
        let taken_over = blocking(log.disk(), move || own.restore(&restored)).await;
        taken_over.map_err(KeepError::from)?;
        copies.set_lacking(instance, before, None);
        tracing::info!(%instance, bytes = lost.log.bytes(), "restored this node's earlier messages from copies");
        copies.on_returned(instance, Place::FIRST);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(names: &[&str]) -> BTreeSet<NodeId> {
        names.iter().map(|name| NodeId::new(name).unwrap()).collect()
    }

    #[test]
    fn a_node_that_is_down_for_another_one_is_awaited() {
        let is_complete = |answered: &[&str], silent: &[&str], down: &[&str]| {
            let answers = Answers {
                found: Vec::new(),
                answered: nodes(answered),
                silent: nodes(silent),
                down: nodes(down),
            };
            have_all_answered(&answers, &nodes(&["own", "b", "c"]))
        };
        assert!(is_complete(&["own", "b", "c"], &[], &[]));
        assert!(!is_complete(&["own", "b"], &[], &[]), "c is down, or not linked yet");
        assert!(!is_complete(&["own", "b", "c"], &["d"], &[]));
        assert!(!is_complete(&["own", "b", "c"], &[], &["d"]));
        // Other nodes do not know yet that these two are back.
        assert!(is_complete(&["own", "b", "c"], &[], &["own", "c"]));
    }

    fn found(holder: &str, first_epoch: u64, seq: u64) -> Found {
        Found {
            holder: NodeId::new(holder).unwrap(),
            holding: Holding {
                node: "writer".to_owned(),
                first_epoch,
                last_epoch: 6,
                end: Place { epoch: Epoch(6), seq },
            },
        }
    }

    /// The messages of a node may have been read only in part when it stops.
    #[test]
    fn a_node_that_stops_while_its_copy_is_read_is_awaited() {
        let (mut holders, minute) = (KnownHolders::default(), Duration::from_secs(60));
        let both = [found("b", 3, 90), found("c", 3, 80)];
        assert_eq!(holders.update(&both, minute), nodes(&["b", "c"]));
        // The copies were read for an hour in between.
        assert_eq!(holders.update(&both[1..], 60 * minute), nodes(&["b", "c"]));
        assert_eq!(holders.update(&both[1..], 64 * minute), nodes(&["b", "c"]));
        assert_eq!(holders.update(&both[1..], 65 * minute), nodes(&["c"]));
    }

    #[test]
    fn a_copy_with_earlier_messages_is_read_before_one_with_newer_ones() {
        let all = vec![
            found("newest", 5, 100),
            found("behind", 3, 80),
            found("whole", 3, 90),
            found("later", 6, 100),
        ];
        let name = |found: Found| found.holder.to_string();
        let order: Vec<String> = to_restore(all, Epoch(6)).into_iter().map(name).collect();
        assert_eq!(order, ["whole", "behind", "newest"]);
    }
}
