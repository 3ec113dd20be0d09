//! What a node keeps that the mesh would miss, and what becomes of it when the node goes.

use std::time::Duration;

use bellwether_message::{Instance, NodeId, named};
use bellwether_streams::{KeptStream, StrandedStream};
use serde::Serialize;

use crate::durable::inventory::Item;
use crate::durable::uncaptured::Counted;
use crate::durable::work::GroupName;
use crate::node::Node;

/// A retiring node waits for delayed messages that are due within this time.
const DUE_WITHIN: Duration = Duration::from_secs(10);

named! {
    /// What a node keeps.
    #[non_exhaustive]
    pub enum KeptKind {
        /// A stream, bucket or process whose home it is.
        Stream = "stream",
        /// A copy of a stream, with its vote.
        Copy = "copy",
        /// A copy of the stored messages of another node.
        FeedCopy = "feed_copy",
        /// Messages that wait for a work group or a webhook.
        Jobs = "jobs",
        /// Dead letters of a work group or a webhook.
        DeadLetters = "dead_letters",
        /// Messages that it is to publish later.
        Delayed = "delayed",
        /// Its own stored messages of an instance.
        Messages = "messages",
    }
}

named! {
    /// What becomes of something that a node keeps when it retires.
    #[non_exhaustive]
    pub enum Fate {
        /// It is passed to another node.
        Moves = "moves",
        /// The node waits until it is done.
        Waits = "waits",
        /// It can be neither passed on nor done, so the node does not retire without force.
        Blocks = "blocks",
        /// It stays in the data directory.
        Stays = "stays",
    }
}

/// Something that a node keeps, and that the mesh would miss.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Kept {
    /// What it is.
    pub kind: KeptKind,
    /// The name of its stream, work group or instance. Empty for delayed messages.
    pub name: String,
    /// The number of jobs, dead letters or delayed messages; otherwise 1.
    pub count: u64,
    /// What becomes of it.
    pub fate: Fate,
    /// All that in a sentence, with the remedy if there is one.
    pub words: String,
}

impl Kept {
    fn new(kind: KeptKind, name: impl ToString, fate: Fate, words: String) -> Self {
        let (name, count) = (name.to_string(), 1);
        Self {
            kind,
            name,
            count,
            fate,
            words,
        }
    }

    fn of_work(item: &Item, fate: Fate, words: String) -> Self {
        Self {
            count: item.count,
            ..Self::new(item.kind, &item.name, fate, words)
        }
    }

    /// Work with which a node has gone for good.
    pub(crate) fn left_with(item: &Item, is_exact: bool) -> Self {
        Self::of_work(item, Fate::Stays, item.words(is_exact))
    }

    /// Work with which a node has stopped that is expected back.
    pub(crate) fn awaiting_start(item: &Item) -> Self {
        let words = format!(
            "{}; they wait in the data directory for the next start",
            item.words(true)
        );
        Self::of_work(item, Fate::Stays, words)
    }

    /// Its fate at a node that reaches no other, from which nothing moves.
    fn without_peers(self) -> Self {
        if self.fate != Fate::Moves {
            return self;
        }
        Self {
            words: format!("{}, but this node reaches no other", self.words),
            fate: Fate::Blocks,
            ..self
        }
    }

    /// A stream or a feed, after the node has gone with it.
    fn left(self) -> Self {
        let Self { kind, name, .. } = &self;
        let words = match kind {
            KeptKind::Stream => format!("the stream {name} was not passed on"),
            KeptKind::Copy => format!("the copy of the stream {name} was not passed on"),
            KeptKind::FeedCopy => format!("a copy of another node's messages on `{name}` was not passed on"),
            _ => self.words.clone(),
        };
        Self {
            words,
            fate: Fate::Stays,
            ..self
        }
    }
}

impl From<KeptStream> for Kept {
    fn from(stream: KeptStream) -> Self {
        let KeptStream { name, is_home, .. } = &stream;
        let (kind, what) = match is_home {
            true => (KeptKind::Stream, format!("the stream {name}")),
            false => (KeptKind::Copy, format!("the copy of the stream {name}")),
        };
        let (fate, words) = match (&stream.obstacle, stream.loses_copies) {
            (Some(obstacle), _) => (Fate::Blocks, format!("{what} cannot be passed on: {obstacle}")),
            (None, true) => (
                Fate::Moves,
                format!("the stream {name} goes on at another node, without copies until there are three nodes again"),
            ),
            (None, false) => (Fate::Moves, format!("{what} moves to another node")),
        };
        Self::new(kind, name, fate, words)
    }
}

impl From<StrandedStream> for Kept {
    fn from(
        StrandedStream {
            stream, copies, needs, ..
        }: StrandedStream,
    ) -> Self {
        let needs = Vec::from_iter(needs.iter().map(NodeId::as_str)).join(", ");
        let (kind, words) = match copies {
            0 => (
                KeptKind::Stream,
                format!("the stream {stream} has no copies, and is away until {needs} is back"),
            ),
            _ => (
                KeptKind::Copy,
                format!("the stream {stream} cannot go on without the data directories of {needs}: keep them"),
            ),
        };
        Self::new(kind, stream, Fate::Stays, words)
    }
}

/// # Before retiring
impl Node {
    /// What would become of all that this node keeps, if it [retired](Self::retire) now. It may go unless something
    /// [blocks](Fate::Blocks).
    pub fn check_retiring(&self) -> Vec<Kept> {
        let work = self
            .own_work(Counted::Waiting)
            .into_iter()
            .filter_map(|item| self.fate_of(&item));
        let all = self.kept_data().chain(work);
        match self.is_alone() {
            true => all.map(Kept::without_peers).collect(),
            false => all.collect(),
        }
    }

    /// The streams and feeds that a node takes along that stops for good, or is ephemeral.
    pub(crate) fn data_taken_along(&self) -> Vec<Kept> {
        self.kept_data().map(Kept::left).collect()
    }

    fn kept_data(&self) -> impl Iterator<Item = Kept> {
        let streams = self.streams_state().to_pass_on().into_iter().map(Kept::from);
        streams.chain(self.kept_feeds())
    }

    /// The copies of other nodes' feeds, and the node's own feeds.
    fn kept_feeds(&self) -> Vec<Kept> {
        let copies = self.mesh().map(|mesh| mesh.copies_to_pass_on()).unwrap_or_default();
        let copies = copies.into_iter().map(|(instance, writer, bytes)| {
            let words =
                format!("the copy of the messages of {writer} on `{instance}`, {bytes} bytes, moves to another node");
            Kept::new(KeptKind::FeedCopy, instance, Fate::Moves, words)
        });
        let own = Instance::ALL.into_iter().filter_map(|instance| {
            let stored = self
                .store_figures(instance)
                .filter(|stored| stored.oldest.is_some() && stored.copies == 0)?;
            let holders = self.mesh().and_then(|mesh| mesh.copy_holders(instance));
            let what = format!("this node's messages on `{instance}`, {} bytes,", stored.bytes);
            let (fate, words) = match holders.is_some_and(|holders| !holders.is_empty()) {
                true => (Fate::Moves, format!("{what} have no complete copy yet")),
                false => (
                    Fate::Stays,
                    format!("{what} stay on its disk only: `bellwether store export {instance}` prints them"),
                ),
            };
            Some(Kept::new(KeptKind::Messages, instance, fate, words))
        });
        copies.chain(own).collect()
    }

    /// What becomes of work when this node retires. `None` if the work has ended since it was counted.
    fn fate_of(&self, item: &Item) -> Option<Kept> {
        let Item { name, count, .. } = item;
        let (fate, words) = match item.kind {
            KeptKind::Jobs => {
                let (fate, remedy) = match self.internals().has_had_worker(&GroupName::new(name).ok()?) {
                    true => (Fate::Waits, "its workers have to do them"),
                    false => (Fate::Blocks, "start a worker, or delete the group"),
                };
                (
                    fate,
                    format!("jobs of the work group {name} wait here ({count}): {remedy}"),
                )
            }
            KeptKind::DeadLetters if !item.is_in_feed => {
                let stream = self.group(&GroupName::new(name).ok()?)?.stream;
                // A former home keeps a letter also after it was sent again and done.
                let remedy = match stream.and_then(|stream| self.streams().get(&stream)) {
                    Some(stream) if stream.home != *self.id() => "send them again, and then use `--force`",
                    _ => "send them again",
                };
                let words = format!("dead letters of the work group {name} are kept here ({count}): {remedy}");
                (Fate::Blocks, words)
            }
            KeptKind::Messages => {
                let words = format!(
                    "messages on `{name}` wait here for their streams ({count}): their homes have to fetch them"
                );
                (Fate::Waits, words)
            }
            KeptKind::Delayed => {
                let last = self.later().last()?.due;
                let is_soon = last <= self.broker().timestamp().after(DUE_WITHIN);
                let words = format!(
                    "delayed messages wait here ({count}), the last until {last}: `bellwether later` lists them"
                );
                (if is_soon { Fate::Waits } else { Fate::Blocks }, words)
            }
            _ => (Fate::Stays, item.words(true)),
        };
        Some(Kept::of_work(item, fate, words))
    }

    /// Whether this node reaches no other.
    pub(crate) fn is_alone(&self) -> bool {
        self.member_lives().iter().filter(|member| member.life.runs()).count() <= 1
    }
}
