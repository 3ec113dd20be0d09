//! Lets watchers go on when their node has stopped: at the same node after its start, or at any other.
//!
//! Client libraries only subscribe to their inbox again. They notice a lost [reader](super::readers) by its missing
//! heartbeats, which takes some of them a minute. So a node writes its push readers to disk, and sends them to one other
//! node, its *deputy*. When it stops, it announces them to all nodes; when it fails, the deputy does. Each node then
//! [awaits](super::awaited) their clients.
//!
//! A position that is out of date does no harm: libraries check the number of each delivery, and start over if it is wrong.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use bellwether::{Delivery, Draft, Envelope, Instance, NodeId, Pattern, Topic};
use bellwether_mesh::Mesh;
use bellwether_message::Epoch;
use bellwether_store::Journal;
use bellwether_store::states::StateFolder;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::jetstream::api::SavedReader;
use crate::server_context::ServerContext;

const JOURNAL: &str = "readers";
const INSTANCE: Instance = Instance::System;
/// The topic of announcements. That of a deputy has its name as a further level.
const TOPIC: &str = "$bw:nats_readers";
const EVENT: &str = "nats_readers";
const TICK: Duration = Duration::from_secs(1);
/// Younger readers are left out: libraries create one for each list of keys.
const SAVED_FROM: Duration = Duration::from_secs(1);
/// Interval at which readers are saved if only their positions have changed.
const POSITIONS_EVERY: Duration = Duration::from_secs(10);
/// Many readers are saved less often, so that this takes no more bytes in a second.
const SAVED_BYTES_PER_SECOND: usize = 256 * 1024;
/// Interval at which a stopping node announces the readers whose clients have left.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(100);
/// Size of the readers in one message.
const PART_BYTES: usize = 64 * 1024;
/// Size of the readers that a node saves: some 20,000. The clients of further ones wait for their heartbeats.
const MAX_BYTES: usize = 10 * 1024 * 1024;
/// Size of an announcement times the number of its receivers. With 256 nodes, that is enough for 500 readers.
const MAX_ANNOUNCED_BYTES: usize = 64 * 1024 * 1024;
/// Nodes that one node is the deputy of. It has one, unless nodes disagree about the members.
const MAX_DEPUTED: usize = 4;

/// Readers as JSON.
type Records = Vec<Box<RawValue>>;
/// The readers that a deputy has, by their node and its epoch.
type Deputed = BTreeMap<(NodeId, Epoch), Records>;

/// The payload of a message.
#[derive(Serialize, Deserialize)]
struct Part<R> {
    /// Whether these readers replace those that a deputy has of the sender.
    is_first: bool,
    readers: R,
}

/// Reads the readers of the previous epoch. Returns their journal, unless that cannot be opened.
pub(crate) fn load(server: &ServerContext) -> Option<Journal> {
    let folder = StateFolder::nats(server.node.data_dir(), server.node.id());
    let parse = |record: &[u8]| serde_json::from_slice(record).ok();
    let opened = Journal::open_if_there(server.node.internals().disk().clone(), folder, JOURNAL, parse);
    let (journal, saved) = opened
        .inspect_err(|err| tracing::warn!(%err, "the watchers of NATS clients cannot be kept on disk"))
        .ok()?;
    server.awaited.add(saved, server.now());
    Some(journal)
}

/// Saves this node's readers, and receives those of others. Once the listener `stops`, announces the readers, until all
/// connections are `closed`.
pub(crate) async fn run(
    server: &ServerContext,
    journal: Option<Journal>,
    (stops, closed): (&CancellationToken, &CancellationToken),
) {
    let saving = async {
        let mut saver = Saver {
            server,
            journal,
            has_stored: !server.awaited.is_empty(),
            saved: Vec::new(),
            deputy: None,
        };
        saver.keep_saved(stops).await;
        announce_leaving(server, closed).await;
        saver.tell_deputy(None, &[]);
        saver.store(records(&server.readers.saved(Duration::MAX))).await;
    };
    tokio::join!(saving, stops.run_until_cancelled(receive(server)));
}

struct Saver<'a> {
    server: &'a ServerContext,
    journal: Option<Journal>,
    /// Whether the journal has readers.
    has_stored: bool,
    saved: Vec<SavedReader>,
    /// With its epoch, since it forgets the readers when it restarts.
    deputy: Option<(NodeId, u64)>,
}

impl Saver<'_> {
    async fn keep_saved(&mut self, stops: &CancellationToken) {
        let server = self.server;
        let (mut ticks, mut saved_at, mut pause) =
            (server.node.internals().interval(TICK), Instant::now(), Duration::ZERO);
        while stops.run_until_cancelled(ticks.tick()).await.is_some() {
            server.awaited.delete_late(server.now());
            if saved_at.elapsed() < pause {
                continue;
            }
            let present = server.readers.saved(server.now().saturating_sub(SAVED_FROM));
            let deputy = server
                .node
                .internals()
                .mesh()
                .filter(|_| !present.is_empty())
                .and_then(|mesh| deputy(server, mesh));
            let are_same =
                present.len() == self.saved.len() && present.iter().zip(&self.saved).all(|(a, b)| a.is_same(b));
            let has_changed = !are_same || (saved_at.elapsed() >= POSITIONS_EVERY && present != self.saved);
            // The readers of the previous epoch stay on disk while they are awaited, in case the node fails again.
            let is_outdated = self.has_stored && present.is_empty() && server.awaited.is_empty();
            if has_changed || is_outdated || deputy != self.deputy {
                let records = records(&present);
                (saved_at, pause) = (Instant::now(), TICK * (bytes(&records) / SAVED_BYTES_PER_SECOND) as u32);
                self.tell_deputy(deputy, &records);
                self.store(records).await;
                self.saved = present;
            }
        }
    }

    fn tell_deputy(&mut self, deputy: Option<(NodeId, u64)>, records: &[Box<RawValue>]) {
        if let Some((former, _)) = self.deputy.take().filter(|former| Some(former) != deputy.as_ref()) {
            publish(self.server, Some(&former), &[]);
        }
        if let Some((node, _)) = &deputy {
            publish(self.server, Some(node), records);
        }
        self.deputy = deputy;
    }

    async fn store(&mut self, records: Records) {
        let Some(mut journal) = self.journal.take_if(|_| self.has_stored || !records.is_empty()) else {
            return;
        };
        self.has_stored = !records.is_empty();
        journal.want_rewrite();
        let texts = records.into_iter().map(|record| record.get().to_owned());
        // The disk reports its own failures, and the next change writes all readers again.
        self.journal = journal.write(texts).await.ok().map(|(journal, _)| journal);
    }
}

/// The member that follows this node by name, of those that receive readers.
fn deputy(server: &ServerContext, mesh: &Mesh) -> Option<(NodeId, u64)> {
    let (own, mut living) = (server.node.id(), Vec::from_iter(server.node.internals().living()));
    living.sort_by(|(a, _), (b, _)| (a < own, a).cmp(&(b < own, b)));
    let receives = |node: &NodeId| {
        let topic = topic(Some(node));
        node != own && mesh.has_pattern_for(INSTANCE, &topic, &|pattern| pattern.as_str() == topic)
    };
    let found = living.into_iter().find(|(node, _)| receives(node));
    found.map(|(node, epoch)| (node, epoch.0))
}

/// Announces each reader once its client has left, so that its position is exact.
async fn announce_leaving(server: &ServerContext, closed: &CancellationToken) {
    let (mut announced, mut budget) = (HashSet::new(), announced_bytes(server));
    loop {
        let is_last = timeout(ANNOUNCE_EVERY, closed.cancelled()).await.is_ok();
        let mut left = server.readers.saved(Duration::MAX);
        left.retain(|reader| (is_last || !reader.is_delivering) && announced.insert(reader.key()));
        announce(server, &records(&left), &mut budget);
        if is_last {
            return;
        }
    }
}

fn announced_bytes(server: &ServerContext) -> usize {
    MAX_ANNOUNCED_BYTES / server.node.internals().living().len().max(1)
}

/// Announces as many readers as the `budget` in bytes allows.
fn announce(server: &ServerContext, records: &[Box<RawValue>], budget: &mut usize) {
    let fitting = first_within(records, *budget);
    *budget -= bytes(fitting);
    if !fitting.is_empty() && server.node.internals().mesh().is_some() {
        publish(server, None, fitting);
    }
}

/// Sends readers to a deputy, or to all nodes.
fn publish(server: &ServerContext, deputy: Option<&NodeId>, mut records: &[Box<RawValue>]) {
    let Ok(topic) = Topic::new(&topic(deputy)) else { return };
    let part_bytes = PART_BYTES.min(server.node.max_payload_bytes(INSTANCE) / 2);
    for is_first in std::iter::once(true).chain(std::iter::repeat(false)) {
        let count = first_within(records, part_bytes).len().max(1);
        let readers;
        (readers, records) = records.split_at(count.min(records.len()));
        let text = serde_json::to_string(&Part { is_first, readers }).unwrap_or_default();
        if let Err(err) = server
            .node
            .publish(INSTANCE, &Draft::new(topic.clone(), EVENT).json(text))
        {
            return tracing::debug!(%err, "cannot pass on the watchers of NATS clients");
        }
        if records.is_empty() {
            return;
        }
    }
}

/// Awaits the readers that other nodes announce, and is the deputy of those that choose this node.
async fn receive(server: &ServerContext) {
    let (node, own_topic) = (&server.node, topic(Some(server.node.id())));
    let patterns = [TOPIC, &own_topic].map(Pattern::new).into_iter().flatten();
    let subscribed = node
        .internals()
        .mesh()
        .map(|_| node.internals().subscribe_at_once(INSTANCE, patterns, None));
    let Some(Ok(mut messages)) = subscribed else { return };
    let (mut ticks, mut deputed) = (node.internals().interval(TICK / 5), Deputed::new());
    loop {
        tokio::select! {
            delivery = messages.next() => match delivery {
                Some(Delivery::Message(message)) if message.topic() == TOPIC => on_announced(server, &message),
                Some(Delivery::Message(message)) => on_deputed(&mut deputed, &message),
                Some(_) => {}
                None => return,
            },
            _ = ticks.tick(), if !deputed.is_empty() => {
                let living = node.internals().living();
                for (_, records) in deputed.extract_if(.., |sender, _| has_ended(sender, &living)) {
                    announce(server, &records, &mut announced_bytes(server));
                }
            }
        }
    }
}

/// Whether an epoch of a node is over. A node that is started again at once never counts as down, but has a later epoch.
fn has_ended((node, epoch): &(NodeId, Epoch), living: &BTreeSet<(NodeId, Epoch)>) -> bool {
    living.iter().all(|(member, present)| member != node || present > epoch)
}

fn on_announced(server: &ServerContext, message: &Envelope) {
    let part = serde_json::from_slice::<Part<Vec<&RawValue>>>(message.payload());
    let readers = part.into_iter().flat_map(|part| part.readers);
    // A reader of a later version that cannot be read hides no other.
    let readers = readers.filter_map(|reader| serde_json::from_str(reader.get()).ok());
    server.awaited.add(readers.collect(), server.now());
}

fn on_deputed(deputed: &mut Deputed, message: &Envelope) {
    let (Ok(part), from) = (
        serde_json::from_slice::<Part<Records>>(message.payload()),
        (message.id().node, message.id().epoch),
    ) else {
        return;
    };
    let mut records = deputed.remove(&from).filter(|_| !part.is_first).unwrap_or_default();
    if bytes(&records) < MAX_BYTES {
        records.extend(part.readers);
    }
    if !records.is_empty() && deputed.len() < MAX_DEPUTED {
        deputed.insert(from, records);
    }
}

fn topic(deputy: Option<&NodeId>) -> String {
    deputy.map_or_else(|| TOPIC.to_owned(), |deputy| format!("{TOPIC}:{deputy}"))
}

fn records(readers: &[SavedReader]) -> Records {
    let mut records: Records = readers.iter().flat_map(serde_json::value::to_raw_value).collect();
    records.truncate(first_within(&records, MAX_BYTES).len());
    records
}

fn bytes(records: &[Box<RawValue>]) -> usize {
    records.iter().map(|record| record.get().len()).sum()
}

fn first_within(records: &[Box<RawValue>], bytes: usize) -> &[Box<RawValue>] {
    let totals = records.iter().scan(0, |total, record| {
        *total += record.get().len();
        Some(*total)
    });
    records.split_at(totals.take_while(|total| *total <= bytes).count()).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_has_ended_when_its_node_is_gone_or_has_a_later_one() {
        let source = |node, epoch| (NodeId::new(node).unwrap(), Epoch(epoch));
        for (member, epoch, expected) in [("b", 7, false), ("b", 6, false), ("b", 8, true), ("c", 7, true)] {
            assert_eq!(
                has_ended(&source("b", 7), &[source(member, epoch)].into()),
                expected,
                "{member} {epoch}"
            );
        }
    }
}
