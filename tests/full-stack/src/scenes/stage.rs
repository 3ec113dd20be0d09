//! The steps of scenes, and the record of what their stream has answered.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether::streams::{Append, Expect, ReadStream, StreamInfo, StreamName, StreamSettings, Streams};
use bellwether::{Draft, Instance, Pattern, Topic};
use bellwether_store::recorded_disk::RecordedDisk;
use tokio::time::{sleep, timeout};

use crate::net::{Condition, Hosts, Impairment};
use crate::plan::name;
use crate::world::World;

/// Longest wait for anything that has to happen. A voter is replaced after a minute.
const HAPPENS_WITHIN: Duration = Duration::from_secs(120);
/// Longest wait for the answer to one append.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
/// Pause between two requests, and between two looks for a moment that must not be missed.
const PAUSE: Duration = Duration::from_millis(200);
const INSTANT: Duration = Duration::from_micros(500);

/// A world with one stream.
pub(super) struct Stage {
    world: Arc<World>,
    stream: StreamName,
    /// The condition of the network.
    imposed: Option<u64>,
    /// Number of appends that were sent. Each has a topic of its own.
    sent: u64,
    /// The topics of those that were answered, by the number of their last message.
    answered: BTreeMap<u64, Topic>,
}

/// Repeats `look` until it finds something.
async fn until<T>(what: &str, pause: Duration, mut look: impl AsyncFnMut() -> Option<T>) -> Result<T, String> {
    let looking = async {
        loop {
            match look().await {
                Some(found) => return found,
                None => sleep(pause).await,
            }
        }
    };
    let found = timeout(HAPPENS_WITHIN, looking).await;
    found.map_err(|_| format!("not within {HAPPENS_WITHIN:?}: {what}"))
}

fn settings() -> StreamSettings {
    let mut settings = StreamSettings::new(Instance::Metrics, Pattern::new("scene:*"));
    settings.copies = 2;
    settings
}

impl Stage {
    pub(super) fn new(world: Arc<World>) -> Self {
        Self {
            world,
            stream: StreamName::new("scene").expect("a valid name"),
            imposed: None,
            sent: 0,
            answered: BTreeMap::new(),
        }
    }

    async fn streams(&self, node: usize) -> Option<Streams> {
        Some(self.world.node(node).await?.0.streams())
    }

    async fn info(&self, node: usize) -> Option<StreamInfo> {
        self.streams(node).await?.get(&self.stream)
    }

    fn number_of(&self, node: &str) -> Option<usize> {
        self.world.numbers().into_iter().find(|number| name(*number) == node)
    }

    /// Creates the stream with a first message, and returns the voters beside its home.
    pub(super) async fn create(&mut self, home: usize) -> Result<[usize; 2], String> {
        let create = async || self.streams(home).await?.set(&self.stream, settings()).await.ok();
        until("the stream is created", PAUSE, create).await?;
        self.settled(home).await?;
        self.append(home).await?;
        // Until the third voter has the message, and all nodes know the voters.
        sleep(ANSWERED_WITHIN).await;
        let voters = self.settled(home).await?.voters;
        let others = voters.iter().filter_map(|voter| self.number_of(voter.as_str()));
        let others: Vec<usize> = others.filter(|voter| *voter != home).collect();
        others
            .try_into()
            .map_err(|others| format!("the other voters are {others:?}"))
    }

    /// Waits until the stream has three voters that have caught up.
    pub(super) async fn settled(&self, node: usize) -> Result<StreamInfo, String> {
        let settled = async || {
            let figures = self.streams(node).await?.figures(&self.stream).await.ok()?;
            let info = self.info(node).await;
            info.filter(|info| info.voters.len() == 3 && figures.missing_copies == 0)
        };
        until("the stream has all its voters", PAUSE, settled).await
    }

    /// The home, as a node knows it.
    pub(super) async fn home_at(&self, node: usize) -> Result<usize, String> {
        let home = async || self.number_of(self.info(node).await?.home.as_str());
        until("the home is known", PAUSE, home).await
    }

    /// Returns at the moment at which one of these has won an election.
    pub(super) async fn winner_of(&self, candidates: [usize; 2]) -> Result<usize, String> {
        let winner = async || {
            for node in candidates {
                if self.info(node).await?.home.as_str() == name(node) {
                    return Some(node);
                }
            }
            None
        };
        until("a voter is elected", INSTANT, winner).await
    }

    /// Returns at the moment at which the home has stored voters without this one.
    pub(super) async fn until_removed(&self, home: usize, voter: usize) -> Result<(), String> {
        let (streams, voter) = (self.streams(home).await.ok_or("the home is not running")?, name(voter));
        let mut changes = streams.changes();
        let removed = async || {
            let voters = streams.get(&self.stream)?.voters;
            if voters.iter().all(|known| known.as_str() != voter) {
                return Some(());
            }
            changes.changed().await.ok().and(None)
        };
        until("a voter that is away is removed", INSTANT, removed).await
    }

    pub(super) async fn until_disk_grows(&self, node: usize, bytes: usize) -> Result<(), String> {
        let disk = self.disk(node).await;
        let wanted = disk.used() + bytes;
        until("a holder gets messages", INSTANT, async || {
            (disk.used() >= wanted).then_some(())
        })
        .await
    }

    pub(super) async fn disk(&self, node: usize) -> RecordedDisk {
        self.world.slot(node).await.disk().clone()
    }

    pub(super) async fn until_disk_works(&self, node: usize) -> Result<(), String> {
        let works = async || {
            let trouble = self.world.node(node).await?.0.internals().disk_trouble();
            trouble.is_none_or(|trouble| !trouble.stops_writes()).then_some(())
        };
        until("the node finds that its disk works again", PAUSE, works).await
    }

    /// Sends one request of each kind that writes, until a disk is broken. Returns whether it is. The requests may fail.
    pub(super) async fn write_until_broken(&mut self, node: usize, disk: &RecordedDisk) -> bool {
        let Some(streams) = self.streams(node).await else {
            return false;
        };
        self.try_append(node, (1, 1)).await;
        if !disk.is_broken()
            && let Some((number, _)) = self.answered.pop_first()
        {
            drop(timeout(ANSWERED_WITHIN, streams.remove_message(&self.stream, number)).await);
        }
        if !disk.is_broken() {
            let mut changed = settings();
            changed.max_messages = Some(1_000_000 + self.sent);
            drop(timeout(ANSWERED_WITHIN, streams.set(&self.stream, changed)).await);
        }
        disk.is_broken()
    }

    /// Ends the condition of the network.
    pub(super) fn join(&mut self) {
        if let Some(imposed) = self.imposed.take() {
            self.world.net.lift(imposed);
        }
    }

    /// Cuts these nodes off from all others, in place of any earlier condition.
    pub(super) fn divide(&mut self, side: &[usize]) {
        self.join();
        let side = Hosts::of(side.iter().copied());
        let cut = Condition::both_ways(side, side.others(), Impairment::Cut);
        self.imposed = Some(self.world.net.impose(cut));
    }

    pub(super) async fn kill(&self, nodes: &[usize]) {
        for node in nodes {
            self.world.kill_in(&mut *self.world.slot(*node).await);
        }
    }

    pub(super) async fn start(&self, nodes: &[usize]) {
        for node in nodes {
            self.world.start(*node).await;
        }
    }

    pub(super) async fn lose_files(&self, node: usize) {
        let mut slot = self.world.slot(node).await;
        let folder = self.world.data_dir(slot.host()).join("streams");
        slot.lose_files(&folder);
    }

    pub(super) async fn end_faults(&mut self) {
        self.join();
        for node in self.world.numbers() {
            self.disk(node).await.mend();
        }
        self.start(&self.world.numbers()).await;
    }

    /// Sends one append of so many messages with so many bytes each. `None` if it is not answered.
    pub(super) async fn try_append(&mut self, node: usize, (messages, bytes): (usize, usize)) -> Option<()> {
        self.sent += 1;
        let topic = Topic::new(&format!("scene:{}", self.sent)).expect("a valid topic");
        let draft = Draft::new(topic.clone(), "kept").text("x".repeat(bytes));
        let first = Append::new(draft.clone(), Expect::Any);
        let append = (1..messages).fold(first, |append, _| append.and(draft.clone(), Expect::Any));
        let streams = self.streams(node).await?;
        let answer = timeout(ANSWERED_WITHIN, streams.append(&self.stream, append)).await;
        let number = answer.ok()?.ok()?.last;
        if let Some(earlier) = self.answered.insert(number, topic) {
            let text = format!(
                "{} has answered with {number}, which is the number of {earlier}",
                name(node)
            );
            self.world.record.violation(text);
        }
        Some(())
    }

    /// Appends at a node until that is answered.
    pub(super) async fn append(&mut self, node: usize) -> Result<(), String> {
        let what = format!("{} takes a message", name(node));
        until(&what, PAUSE, async || self.try_append(node, (1, 1)).await).await
    }

    /// Reads the present state at a node. That may fail, but must not lack anything.
    pub(super) async fn read_newest(&self, node: usize) -> Result<(), String> {
        let streams = self.streams(node).await.ok_or("the reader's node is not running")?;
        let read = streams.read(&self.stream, &ReadStream::new([]).last_per_topic()).await;
        let (newest, read) = (self.answered.keys().max(), read.map(|page| page.through));
        match read {
            Ok(through) if newest > Some(&through) => Err(format!("a read ends at {through}, before {newest:?}")),
            _ => Ok(()),
        }
    }

    /// In a sound mesh, each node must take a message, and read all that were answered.
    pub(super) async fn check(&mut self) -> Result<(), String> {
        for node in self.world.numbers() {
            self.settled(node).await?;
            self.append(node).await?;
            let mut found = BTreeMap::new();
            let read_all = async || {
                let after = found.keys().max().copied().unwrap_or(0);
                let (streams, read) = (self.streams(node).await?, ReadStream::new([]).after(after));
                let page = streams.read(&self.stream, &read).await.ok()?;
                let messages = page.messages.iter();
                found.extend(messages.map(|message| (message.number, message.envelope.topic().to_owned())));
                page.is_end.then_some(())
            };
            until("the stream is read", PAUSE, read_all).await?;
            let mut answered = self.answered.iter();
            let is_lost =
                |(number, topic): &(&u64, &Topic)| found.get(number).map(String::as_str) != Some(topic.as_str());
            if let Some((number, topic)) = answered.find(is_lost) {
                return Err(format!(
                    "{topic} was answered with {number}, and is lost at {}",
                    name(node)
                ));
            }
        }
        Ok(())
    }
}
