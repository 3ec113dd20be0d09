//! The spools of streams: the messages of this node that a stream has yet to capture.
//!
//! A home fetches them by itself. This node asks it how far it has come, and drops what it has.

mod saved;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Consumer, NeededFrom, Progressing, Spool};
use bellwether_lock::Mutex;
use bellwether_message::{Instance, MessageId, Pattern, Place};
use bellwether_streams::{CLOCKS_DIFFER, Definition, NodeStreams, StreamId, StreamName};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::messaging::Messaging;
use crate::node::Node;

/// Interval at which a home is asked while few messages wait, or it does not have the next ones.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for an answer. A home that lacks the message says so after three seconds.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// While many messages wait, a question covers between these numbers of bytes. It doubles while answers come quickly, so that
/// publishers go on in small steps on any line.
const MIN_STEP_BYTES: u64 = 16 * 1024;
const MAX_STEP_BYTES: u64 = 16 * 1024 * 1024;
const QUICK_ANSWER: Duration = Duration::from_millis(200);
/// Floods no longer wait for a home that has taken nothing for this long, until the spool is at its limit.
const HALTS_AFTER: Duration = Duration::from_secs(10);
/// After this time without progress, a spool at its limit refuses publishers.
const STOPS_AFTER: Duration = Duration::from_secs(60);
/// Shortest pause between two looks for spools that have got messages.
const LOOK_PAUSE: Duration = Duration::from_millis(20);

/// The spools of all streams that this node knows.
#[derive(Debug, Default)]
pub(crate) struct StreamSpools(Mutex<BTreeMap<StreamId, StreamSpool>>);

#[derive(Debug, Clone)]
struct StreamSpool {
    name: StreamName,
    patterns: Vec<Pattern>,
    spool: Spool,
}

impl StreamSpools {
    /// Gives the stored streams their spools, with what an earlier release has saved for them. Blocks.
    pub(crate) fn open(bus: &Messaging, streams: &NodeStreams) -> Self {
        let this = Self::default();
        this.follow_definitions(bus, streams);
        saved::move_to_spools(bus, &this.all());
        this
    }

    fn all(&self) -> Vec<StreamSpool> {
        self.0.lock().values().cloned().collect()
    }

    fn get(&self, id: StreamId) -> Option<StreamSpool> {
        self.0.lock().get(&id).cloned()
    }

    /// Adds, changes and deletes spools, as their streams are defined.
    fn follow_definitions(&self, bus: &Messaging, streams: &NodeStreams) {
        let mut known = self.0.lock();
        let mut changed = Vec::new();
        streams.directory().for_each(|stream| {
            let has = known.get(&stream.id).map(|known| (&known.name, &known.patterns[..]));
            // A stream may have been deleted while this node was away, and left files.
            let may_have_files = known.is_empty() && stream.settings.is_none();
            if has != captured_patterns(stream).map(|patterns| (&stream.name, patterns)) || may_have_files {
                changed.push(stream.clone());
            }
        });
        for stream in changed {
            let consumer = Consumer::stream(stream.name.as_str(), stream.id);
            let Some((settings, patterns)) = stream.settings.as_ref().zip(captured_patterns(&stream)) else {
                known.remove(&stream.id);
                bus.broker.delete_spools(&consumer, None);
                continue;
            };
            let spool = bus.broker.spool_for(settings.instance, consumer, patterns);
            if !known.contains_key(&stream.id) {
                let from = match settings.additions.captures_from {
                    Some(_) => NeededFrom::Oldest,
                    None => NeededFrom::Time(stream.created_at.before(CLOCKS_DIFFER)),
                };
                bus.broker.fill_spool(&spool, from);
            }
            let name = stream.name.clone();
            let patterns = patterns.to_vec();
            known.insert(stream.id, StreamSpool { name, patterns, spool });
        }
    }
}

/// The patterns whose messages a stream captures; `None` if it captures none.
fn captured_patterns(stream: &Definition) -> Option<&[Pattern]> {
    let settings = stream.settings.as_ref()?;
    (!stream.is_branch && settings.process.is_none()).then_some(&settings.patterns)
}

impl StreamSpool {
    fn holds_messages(&self) -> bool {
        self.spool.place_after(0).is_some()
    }

    /// Whether so many messages wait that a flood may soon have to wait, too.
    fn holds_many(&self, node: &Node) -> bool {
        let many = node.broker().settings(self.spool.instance()).backlog_bytes as u64 / 8;
        self.spool.figures().is_some_and(|figures| figures.bytes >= many)
    }

    fn is_home_away(&self, node: &Node) -> bool {
        let stream = node.streams().get(&self.name);
        stream
            .zip(node.mesh())
            .is_some_and(|(stream, mesh)| mesh.is_away(&stream.home))
    }

    /// Asks the home whether it has the messages up to a place, and then drops them. Returns whether it has.
    async fn confirm(&self, node: &Node, place: Place) -> bool {
        let message = MessageId {
            instance: self.spool.instance(),
            node: node.id().clone(),
            epoch: place.epoch,
            seq: place.seq,
        };
        let is_captured =
            !self.is_home_away(node) && matches!(node.streams().captured(&self.name, &message).await, Ok(true));
        if is_captured {
            self.spool
                .release(|first| first.max(Place::after(place.epoch, place.seq)));
        }
        is_captured
    }
}

/// Keeps the spools of streams in step with their definitions and their homes, for as long as the node runs.
pub(crate) async fn follow_streams(node: Node) {
    let mut changes = node.streams_state().directory().changes();
    let follow_definitions = || {
        node.stream_spools()
            .follow_definitions(node.messaging(), node.streams_state())
    };
    let defining = async {
        loop {
            follow_definitions();
            // The directory has the sender.
            let _ = changes.changed().await;
        }
    };
    tokio::join!(defining, follow_homes(&node));
}

/// Runs a task for each spool that holds messages.
async fn follow_homes(node: &Node) {
    let grown = Arc::new(watch::Sender::new(()));
    let mut tasks = JoinSet::new();
    let mut running = BTreeSet::new();
    loop {
        let candidates: Vec<StreamId> = tokio::select! {
            biased;
            Some(ended) = tasks.join_next() => {
                let id = ended.unwrap_or_else(|err| std::panic::resume_unwind(err.into_panic()));
                running.remove(&id);
                vec![id]
            }
            () = node.broker().spools().grown() => {
                sleep(LOOK_PAUSE).await;
                grown.send_replace(());
                node.stream_spools().0.lock().keys().copied().collect()
            }
        };
        for id in candidates {
            let holds_messages = || {
                node.stream_spools()
                    .0
                    .lock()
                    .get(&id)
                    .is_some_and(StreamSpool::holds_messages)
            };
            if !running.contains(&id) && holds_messages() {
                running.insert(id);
                tasks.spawn(follow_home(node.clone(), id, grown.subscribe()));
            }
        }
    }
}

/// Drops the messages that the home has captured, until the spool is empty.
async fn follow_home(node: Node, id: StreamId, mut grown: watch::Receiver<()>) -> StreamId {
    let mut step = MIN_STEP_BYTES;
    let mut progress_at = Instant::now();
    while let Some(stream) = node.stream_spools().get(id) {
        // A trickle costs one question a second.
        let ask_at = Instant::now() + ASK_INTERVAL;
        let mut is_trickle = !stream.holds_many(&node);
        while is_trickle && stream.holds_messages() && matches!(timeout_at(ask_at, grown.changed()).await, Ok(Ok(()))) {
            is_trickle = !stream.holds_many(&node);
        }
        let is_prompt = progress_at.elapsed() < 2 * ASK_INTERVAL;
        let Some((place, is_last)) = stream
            .spool
            .place_after(if is_trickle && is_prompt { u64::MAX } else { step })
        else {
            stream.spool.set_progressing(Progressing::Steadily);
            break;
        };
        let asked_at = Instant::now();
        if timeout(ANSWER_WITHIN, stream.confirm(&node, place)).await == Ok(true) {
            progress_at = Instant::now();
            step = match asked_at.elapsed() < QUICK_ANSWER {
                true if is_last => step,
                true => MAX_STEP_BYTES.min(step * 2),
                false => MIN_STEP_BYTES.max(step / 2),
            };
            stream.spool.set_progressing(Progressing::Steadily);
            continue;
        }
        step = MIN_STEP_BYTES;
        stream.spool.set_progressing(match progress_at.elapsed() {
            waited if waited >= STOPS_AFTER || stream.is_home_away(&node) => Progressing::Not,
            waited if waited >= HALTS_AFTER => Progressing::Haltingly,
            _ => Progressing::Steadily,
        });
        if !is_trickle {
            tokio::time::sleep_until(asked_at + ASK_INTERVAL).await;
        }
    }
    id
}

/// The messages of one instance that streams have yet to capture.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Uncaptured {
    pub(crate) messages: u64,
    /// Those among them that a crash would cost, because the disk is broken.
    pub(crate) in_memory: u64,
}

/// Which messages of streams count as [`Uncaptured`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counted {
    All,
    /// Not the few that are on their way to a home that takes them. Every node stores each change of an inventory.
    Waiting,
}

impl Node {
    /// The messages in the spools of streams, by instance.
    pub(crate) fn uncaptured(&self, counted: Counted) -> BTreeMap<Instance, Uncaptured> {
        let mut all = BTreeMap::<Instance, Uncaptured>::new();
        let is_disk_broken = self.broker().spools().is_disk_broken();
        let holding = self
            .stream_spools()
            .0
            .lock()
            .values()
            .filter(|it| it.holds_messages())
            .cloned()
            .collect::<Vec<_>>();
        for stream in holding {
            let Some(figures) = stream.spool.figures() else {
                continue;
            };
            let waits =
                figures.progressing != Progressing::Steadily || stream.is_home_away(self) || stream.holds_many(self);
            if counted == Counted::All || waits {
                let of_instance = all.entry(figures.instance).or_default();
                of_instance.messages += figures.messages;
                of_instance.in_memory += if is_disk_broken { figures.unwritten } else { 0 };
            }
        }
        all
    }

    /// Waits until the homes have captured the last messages. The broker must refuse publishes.
    pub(crate) async fn await_capture(&self, within: Duration) {
        let until = Instant::now() + within;
        let mut asking = JoinSet::new();
        for stream in self.stream_spools().all() {
            let Some((last, _)) = stream.spool.place_after(u64::MAX) else {
                continue;
            };
            let node = self.clone();
            asking.spawn(async move { timeout_at(until, stream.confirm(&node, last)).await });
        }
        asking.join_all().await;
    }
}
