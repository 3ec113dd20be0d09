//! Decides which feeds this node copies, and deletes copies that others have taken over.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Instance, NodeId, Place};
use bellwether_protocol::copies::{Duty, GoneNodes};
use bellwether_protocol::member::MemberState;
use bellwether_store::{AgeClock, CopyMetrics, FeedLog, Retention};
use tokio::time::{Instant, timeout};

use super::find::{Found, ask_all};
use super::follow::follow;
use super::kept::Kept;
use super::{Copies, candidates, holders_of, holders_of_own};
use crate::blocking::blocking;
use crate::shared::Shared;

/// A change of the members takes effect once there was no other for this long, or after [`SETTLE_WITHIN`].
const SETTLE: Duration = Duration::from_secs(1);
const SETTLE_WITHIN: Duration = Duration::from_secs(30);
/// Interval at which the state of copies is counted.
const COUNT_EVERY: Duration = Duration::from_secs(1);
/// Interval at which the choice of copies is checked although the members have not changed.
const CHECK_EVERY: Duration = Duration::from_secs(60);
/// First interval of the check while a copy waits for other nodes to take it over. It doubles each time, up to
/// [`CHECK_EVERY`].
const CHECK_TAKEOVER_AFTER: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(super) async fn run(shared: Arc<Shared>) {
    let Some(copies) = &shared.copies else { return };
    let mut members = shared.members.watch_zone();
    // Before the first join, most members would be missing in the choice.
    let _ = members.wait_for(|_| shared.members.has_joined()).await;
    let mut manager = Manager {
        shared: &shared,
        copies,
        gone: GoneNodes::default(),
        expired: BTreeSet::new(),
        ends: Vec::new(),
        clocks: BTreeMap::new(),
    };
    let mut check_after = CHECK_TAKEOVER_AFTER;
    loop {
        let settled = async { while let Ok(Ok(())) = timeout(SETTLE, members.changed()).await {} };
        let _ = timeout(SETTLE_WITHIN, settled).await;
        manager.gone.update(&shared.members.in_zone());
        let mut is_waiting = false;
        for instance in copies.settings.logs.iter().map(|(instance, _)| *instance) {
            is_waiting |= manager.choose(instance).await;
            manager.prune(instance).await;
        }
        let check_at = Instant::now() + if is_waiting { check_after } else { CHECK_EVERY };
        let mut has_changed = false;
        while !has_changed && Instant::now() < check_at {
            manager.count().await;
            has_changed = matches!(timeout(COUNT_EVERY, members.changed()).await, Ok(Ok(())));
        }
        check_after = match is_waiting && !has_changed {
            true => (2 * check_after).min(CHECK_EVERY),
            false => CHECK_TAKEOVER_AFTER,
        };
    }
}

struct Manager<'a> {
    shared: &'a Arc<Shared>,
    copies: &'a Copies,
    gone: GoneNodes,
    /// Nodes that are gone, and whose feeds this node has deleted for lack of space. It does not copy them again.
    expired: BTreeSet<(Instance, NodeId)>,
    /// The ends of this node's own feeds at the last count, in the order of the settings.
    ends: Vec<io::Result<Option<Place>>>,
    /// Measure the age of messages, for each instance.
    clocks: BTreeMap<Instance, AgeClock>,
}

impl Manager<'_> {
    /// Begins and ends copies of an instance. Returns whether one waits to be taken over by other nodes.
    async fn choose(&mut self, instance: Instance) -> bool {
        let (shared, own) = (self.shared, &self.shared.own.node);
        let found = ask_all(shared, instance, None).await.found;
        let (candidates, count) = (candidates(shared), shared.broker.settings(instance).copies);
        let present = self.shared.members.names_where(|_| true);
        let copied = found.iter().filter_map(|found| NodeId::new(&found.holding.node).ok());
        let copied: BTreeSet<NodeId> = copied.collect();
        self.expired
            .retain(|(of, writer)| *of != instance || copied.contains(writer) && !present.contains(writer));
        let kept = self.copies.all_kept(instance);
        let kept = kept.iter().map(|kept| kept.origin().clone());
        let running = shared.members.names_where(|member| member.state != MemberState::Down);
        let writers: BTreeSet<NodeId> = running.into_iter().chain(copied).chain(kept).collect();
        let mut is_waiting = false;
        for writer in writers.into_iter().filter(|writer| writer != own) {
            let chosen = holders_of(shared, &writer, &candidates, count);
            let of_writer = found.iter().filter(|found| found.holding.node == writer.as_str());
            let held: Vec<_> = of_writer.map(|Found { holder, holding }| (holder, holding)).collect();
            let may_grow = present.contains(&writer);
            match Duty::of(own, &chosen, &held, may_grow) {
                Duty::Delete => {
                    self.delete(instance, &writer).await;
                    continue;
                }
                Duty::Copy => self.follow(instance, writer).await,
                Duty::Keep => {}
            }
            is_waiting |= !chosen.contains(own);
        }
        is_waiting
    }

    /// Makes sure that a copy is continued.
    async fn follow(&self, instance: Instance, writer: NodeId) {
        if self.expired.contains(&(instance, writer.clone())) {
            return;
        }
        let (here, of) = (self.shared.clone(), writer.clone());
        let disk = &*self.copies.settings.disk;
        let kept = blocking(disk, move || here.copies.as_ref()?.keep(instance, &of)).await;
        if let Some(kept) = kept.filter(|kept| !kept.is_followed()) {
            let kept = kept.begin_following();
            self.copies.kept.lock().insert((instance, writer), kept.clone());
            let following = follow(self.shared.clone(), kept);
            self.shared.supervisor.spawn("copy of feeds", following);
        }
    }

    /// Deletes a copy, if there is one.
    async fn delete(&self, instance: Instance, writer: &NodeId) {
        let Some(kept) = self.copies.kept.lock().remove(&(instance, writer.clone())) else {
            return;
        };
        let had_any = kept.log.file_count() > 0;
        match kept.delete().await {
            Ok(()) if had_any => tracing::info!(%instance, %writer, "deleted a copy: other nodes have it"),
            Ok(()) => {}
            Err(err) => tracing::warn!(%instance, %writer, %err, "cannot delete a copy that other nodes have"),
        }
    }

    /// Applies the limits of an instance to the copies. Copies of nodes that have stopped share the size of one copy.
    async fn prune(&mut self, instance: Instance) {
        let Some(log) = self.copies.log(instance) else { return };
        let present = self.shared.members.names_where(|_| true);
        let now = self.shared.broker.timestamp();
        let clock = self.clocks.entry(instance).or_insert_with(|| AgeClock::new(log));
        let retention = clock.limits(self.shared.broker.settings(instance).into(), now);
        let kept = self.copies.all_kept(instance).into_iter();
        let (expected, stopped): (Vec<_>, Vec<_>) =
            kept.partition(|kept| present.contains(kept.origin()) || self.gone.is_lost(kept.origin()));
        let bytes = stopped.iter().map(|kept| kept.log.bytes()).sum();
        let shared = Retention {
            bytes: self.gone.shared_limit(instance, bytes, retention.bytes),
            ..retention
        };
        // A log that is still written prunes itself.
        let is_complete = |kept: &Kept| !kept.is_followed() && kept.log.file_count() > 0;
        let stopped: Vec<_> = stopped.into_iter().filter(is_complete).collect();
        let logs = |kept: &[Kept]| kept.iter().map(|kept| kept.log.clone()).collect::<Vec<_>>();
        let (logs_of_expected, logs_of_stopped) = (logs(&expected), logs(&stopped));
        let pruned = blocking(&*self.copies.settings.disk, move || {
            let mut all = logs_of_expected.iter().chain(&logs_of_stopped);
            all.try_for_each(|log| log.prune(&retention, now).map(drop))?;
            FeedLog::prune_together(&logs_of_stopped, &shared, now)
        });
        if let Err(err) = pruned.await {
            tracing::warn!(%instance, %err, "cannot delete the oldest messages of a copy");
        }
        for kept in stopped.iter().filter(|kept| kept.log.file_count() == 0) {
            self.delete(instance, kept.origin()).await;
            self.expired.insert((instance, kept.origin().clone()));
        }
    }

    /// Counts the copies of this node's feeds that are complete: they have everything that there was at the last count.
    async fn count(&mut self) {
        let logs = &self.copies.settings.logs;
        self.ends.resize_with(logs.len(), || Ok(None));
        for ((instance, log), end) in logs.iter().zip(&self.ends) {
            let is_complete = |holder: &NodeId| {
                let place = self.copies.holders.place_once_caught_up(*instance, holder);
                place.is_some() && end.as_ref().is_ok_and(|end| place >= *end)
            };
            let chosen = holders_of_own(self.shared, *instance).unwrap_or_default();
            let (complete, behind): (Vec<NodeId>, Vec<NodeId>) = chosen.into_iter().partition(is_complete);
            log.set_copies(CopyMetrics {
                wanted: self.shared.broker.settings(*instance).copies,
                complete: complete.len(),
                behind,
                kept_bytes: self.copies.kept_bytes(*instance),
            });
        }
        let logs: Vec<FeedLog> = logs.iter().map(|(_, log)| log.clone()).collect();
        let disk = &*self.copies.settings.disk;
        self.ends = blocking(disk, move || logs.iter().map(FeedLog::end).collect()).await;
    }
}
