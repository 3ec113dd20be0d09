//! Messages of instances in memory that a stream has yet to capture when their node stops.
//!
//! The node asks the home of each stream whether it has the last message on its topics. Unless all say so, it
//! [keeps](kept) the backlog of the instance. After the start, the homes resume there as in an instance on disk. The files
//! are deleted once all homes have read them, or the age limit of the backlog has passed since the start.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use bellwether_broker::matcher::Matcher;
use bellwether_broker::{BatchTail, FeedStore, Stored};
use bellwether_mesh::{MemberState, on_disk};
use bellwether_message::{Envelope, Epoch, Instance, MessageId, Topic};
use bellwether_store::{FeedLog, Retention, kept};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::durable::streams::{APPENDED_AS, StreamInfo};
use crate::messaging::storage::salt;
use crate::node::Node;

/// Longest wait for the homes after the start. One that has the message answers at once.
const ASK_WITHIN: Duration = Duration::from_secs(2);
/// Interval at which the homes are asked after the start.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// The files of an instance take up to this many times the size of its backlog. Each restart can add a backlog; beyond the
/// limit, the oldest is deleted.
const BACKLOGS: u64 = 4;
/// A home may have been away for this number of counts, about a second each, before that is noticed.
const NOTICED_WITHIN: usize = 10;

/// The backlog of an instance, of which streams may lack messages.
#[derive(Debug)]
pub(crate) struct Uncaptured {
    pub(crate) instance: Instance,
    backlog: Vec<BatchTail>,
    /// Number of the messages on the topics of these streams.
    pub(crate) messages: u64,
}

/// The messages that the streams of an instance capture, among some messages of this node.
struct Captures {
    topics: Matcher<usize>,
    /// Each stream with its last message, and the number of its messages.
    streams: Vec<(StreamInfo, Option<Envelope>, u64)>,
}

impl Captures {
    fn of(mut streams: Vec<StreamInfo>, instance: Instance) -> Self {
        streams.retain(|stream| stream.settings.instance == instance && stream.settings.process.is_none());
        let mut topics = Matcher::default();
        for (index, stream) in streams.iter().enumerate() {
            let patterns = stream.settings.patterns.iter();
            patterns.for_each(|pattern| topics.insert(pattern, index));
        }
        let streams = streams.into_iter().map(|stream| (stream, None, 0)).collect();
        Self { topics, streams }
    }

    fn add(&mut self, message: &Envelope) {
        let topic = message.topic();
        self.topics.for_each_match(topic, |index| {
            let Some((stream, last, count)) = self.streams.get_mut(*index) else {
                return;
            };
            // The stream has appended it, and published it here.
            let is_its_own = message.has_headers() && message.head().headers().get(APPENDED_AS).is_some();
            let receives = !Topic::is_of_mesh(topic) || stream.settings.patterns.iter().any(|one| one.receives(topic));
            let is_counted = last.as_ref().is_some_and(|last| last.id() == message.id());
            if receives && !is_its_own && !is_counted {
                (*last, *count) = (Some(message.clone()), *count + 1);
            }
        });
    }

    /// The last message of each stream that has any, and the number of its messages.
    fn into_last(self) -> Vec<(StreamInfo, MessageId, u64)> {
        let streams = self.streams.into_iter();
        streams
            .filter_map(|(stream, last, count)| Some((stream, last?.id(), count)))
            .collect()
    }
}

/// Counts the messages in memory that this node publishes for streams while it does not reach their homes.
#[derive(Debug, Default)]
pub(crate) struct UncapturedCount {
    /// The heads of this node's feeds at the last counts, the oldest first.
    heads: VecDeque<[u64; Instance::ALL.len()]>,
    /// For each instance with such a stream: the next seq to look at, and the number so far.
    counts: BTreeMap<Instance, (u64, u64)>,
}

impl UncapturedCount {
    /// Returns the numbers by instance. Call it at intervals.
    pub(crate) fn update(&mut self, node: &Node) -> Vec<(Instance, u64)> {
        self.heads
            .push_back(Instance::ALL.map(|instance| node.broker().head(instance)));
        self.heads.drain(..self.heads.len().saturating_sub(NOTICED_WITHIN));
        let before = std::mem::take(&mut self.counts);
        let mesh = node.mesh().filter(|_| !node.streams().is_empty());
        let absent = mesh.map(|mesh| mesh.absent_members()).unwrap_or_default();
        let mut away = if absent.is_empty() {
            Vec::new()
        } else {
            node.streams().list()
        };
        away.retain(|stream| absent.contains(&stream.home) && !node.is_on_disk(stream.settings.instance));
        for (instance, head) in Instance::ALL.into_iter().zip(self.heads.front().into_iter().flatten()) {
            let (mut captures, mut backlog) = (Captures::of(away.clone(), instance), Vec::new());
            if captures.streams.is_empty() {
                continue;
            }
            let (mut next, count) = before.get(&instance).copied().unwrap_or((head + 1, 0));
            node.broker().read_batches(instance, next, usize::MAX, &mut backlog);
            for BatchTail { batch, from } in &backlog {
                for message in batch.clone().range(*from..batch.len()) {
                    captures.add(&message);
                    next = message.seq() + 1;
                }
            }
            let new: u64 = captures.streams.iter().map(|(.., count)| count).sum();
            self.counts.insert(instance, (next, count + new));
        }
        self.counts
            .iter()
            .map(|(instance, (_, count))| (*instance, *count))
            .collect()
    }
}

/// Asks the homes, and returns the streams that may lack their last message.
async fn lacking(
    node: &Node,
    streams: Vec<(StreamInfo, MessageId, u64)>,
    until: Instant,
) -> Vec<(StreamInfo, MessageId, u64)> {
    let members: BTreeMap<_, _> = node.members().into_iter().map(|one| (one.node, one.state)).collect();
    let mut asking = JoinSet::new();
    for (stream, last, count) in streams {
        // It may have moved, or be deleted.
        let Some(stream) = node.streams().get(&stream.name) else {
            continue;
        };
        let is_there = stream.home == *node.id() || members.get(&stream.home) == Some(&MemberState::Alive);
        let node = node.clone();
        asking.spawn(async move {
            let streams = node.streams();
            let has_it = is_there
                && matches!(
                    timeout_at(until, streams.captured(&stream.name, &last)).await,
                    Ok(Ok(true))
                );
            (!has_it).then_some((stream, last, count))
        });
    }
    asking.join_all().await.into_iter().flatten().collect()
}

impl Node {
    /// Finds the backlogs that have to be kept for streams. The broker must refuse publishes.
    pub(crate) async fn uncaptured(&self, within: Duration) -> Vec<Uncaptured> {
        let (until, mut found) = (Instant::now() + within, Vec::new());
        for instance in Instance::ALL.into_iter().filter(|instance| !self.is_on_disk(*instance)) {
            let (mut captures, mut backlog) = (Captures::of(self.streams().list(), instance), Vec::new());
            if captures.streams.is_empty() {
                continue;
            }
            self.broker().read_batches(instance, 1, usize::MAX, &mut backlog);
            for BatchTail { batch, from } in &backlog {
                let messages = batch.clone().range(*from..batch.len());
                messages.for_each(|message| captures.add(&message));
            }
            let lacking = lacking(self, captures.into_last(), until).await;
            let messages = lacking.iter().map(|(.., count)| count).sum();
            if messages > 0 {
                found.push(Uncaptured {
                    instance,
                    backlog,
                    messages,
                });
            }
        }
        found
    }

    /// Writes backlogs to the data directory. Returns the number of messages for streams that could not be written.
    pub(crate) async fn keep_uncaptured(&self, all: Vec<Uncaptured>) -> u64 {
        let mut lost = 0;
        for Uncaptured {
            instance,
            backlog,
            messages,
        } in all
        {
            let node = self.clone();
            match on_disk(self.feeds().disk(), move || node.write_backlog(instance, &backlog)).await {
                Ok(()) => {
                    tracing::info!(%instance, messages, "messages that streams may lack are kept for the next start")
                }
                Err(err) => {
                    let err = &err as &dyn std::error::Error;
                    tracing::error!(%instance, messages, err, "cannot keep messages that streams may lack: they are lost with this node");
                    lost += messages;
                }
            }
        }
        lost
    }

    fn write_backlog(&self, instance: Instance, backlog: &[BatchTail]) -> io::Result<()> {
        let (feeds, broker) = (self.feeds(), self.broker());
        let folder = kept::folder(&feeds.data_dir, instance, self.id());
        let log = FeedLog::open(self.internals().disk().clone(), folder, broker.source().clone())?;
        kept::write(&log, (&feeds.cluster, instance), backlog, salt(instance)).map_err(io::Error::other)?;
        let retention = Retention {
            bytes: BACKLOGS.saturating_mul(broker.settings(instance).backlog_bytes as u64),
            age: Duration::ZERO,
            messages: 0,
        };
        if log.prune(&retention, broker.timestamp()).is_ok_and(|files| files > 0) {
            tracing::warn!(%instance, "messages from before earlier stops are deleted, although streams may lack them: there are too many");
        }
        Ok(())
    }
}

/// Deletes the kept backlogs once they are not needed any more.
pub(crate) fn delete_when_captured(node: &Node) {
    let deleting = node.feeds().kept.iter();
    let deleting = deleting.map(|(instance, log)| delete_kept(node.clone(), *instance, log.clone()));
    deleting.for_each(|task| node.supervisor().spawn("delete kept messages", task));
}

async fn delete_kept(node: Node, instance: Instance, log: FeedLog) {
    let (mut ticks, started) = (node.reporting().interval(ASK_INTERVAL), Instant::now());
    // `None` until the files are read.
    let mut left = None;
    loop {
        ticks.tick().await;
        // Then the files were moved.
        if node.is_on_disk(instance) {
            return;
        }
        if left.is_none() {
            let (captures, files) = (Captures::of(node.streams().list(), instance), log.clone());
            left = on_disk(log.disk(), move || read(captures, &files)).await.ok();
        }
        if let Some(streams) = left.take() {
            left = Some(lacking(&node, streams, Instant::now() + ASK_WITHIN).await);
        }
        if left.as_ref().is_some_and(Vec::is_empty) || started.elapsed() > node.broker().settings(instance).backlog_age
        {
            break;
        }
    }
    for (stream, _, messages) in left.into_iter().flatten() {
        tracing::warn!(stream = %stream.name, home = %stream.home, messages, "messages from before the last stop are deleted by their age, although their stream may lack them");
    }
    let files = log.clone();
    if let Err(err) = on_disk(log.disk(), move || files.delete_all()).await {
        tracing::warn!(%instance, %err, "cannot delete the messages that were kept for streams");
    }
}

/// Finds the last kept message of each stream. Blocks.
fn read(mut captures: Captures, log: &FeedLog) -> io::Result<Vec<(StreamInfo, MessageId, u64)>> {
    let mut from = Epoch(0);
    while let Some(mut feed) = FeedStore::open(log, from, 1) {
        while let Some(stored) = feed.read()? {
            if let Stored::Messages(batch) = stored {
                batch.envelopes().for_each(|message| captures.add(&message));
            }
        }
        from = feed.source().epoch.next();
    }
    Ok(captures.into_last())
}
