//! The tasks that keep streams on disk and copy them, and [`Streams`], by which programs use them.

mod adopting;
mod alerts;
mod backup;
mod bridge;
mod buckets;
mod changing;
mod context;
mod copies;
mod damage;
mod directory;
mod error;
mod examining;
mod expiry;
mod feed;
mod home;
mod homed;
mod moment;
mod of_processes;
mod opening;
mod pass;
mod questions;
mod queue;
mod reader;
mod reading;
mod refused;
mod removing;
mod rewriting;
mod router;
mod space;
mod stored;
mod stream;
mod stub;
mod watches;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_catalogue::spelling::{canonical_topic, patterns_of_names};
use bellwether_mesh::{BoxFuture, Feature, living};
use bellwether_message::{
    Draft, Envelope, HeadersView, Instance, MessageId, NATS_MESSAGE_ID, NodeId, Pattern, Place, Timestamp, Topic,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::adopting::Views;
pub use self::alerts::{KnownAlerts, ProblemAlert, ProblemWatch};
pub use self::backup::{BackupCursor, BackupPart, RestoreError};
pub use self::bridge::origin_of;
pub use self::buckets::{BucketValues, KeyCondition, KeyError, KeyOutcome};
pub use self::context::{Host, NodeParts};
pub use self::copies::Holdings;
pub use self::copies::WorkGroups;
pub use self::directory::Directory;
use self::directory::info;
pub use self::error::{AdoptError, AppendError, MoveError, PurgeError, SetStreamError, StreamError, TooFewCopies};
pub use self::examining::Examination;
pub use self::feed::{GroupStates, JobRemoval, Removals, StreamFeed, StreamPart};
pub use self::home::Home;
pub use self::homed::Homed;
use self::questions::{Captured, Create, Figures, FiguresOf, Topics, Wanted};
pub use self::reader::{StreamItem, StreamReader};
use self::refused::Refused;
use self::router::Former;
pub use self::stored::{StoredFindings, StoredStream};
pub use self::stub::is_stub;
pub use self::watches::StreamWatch;
use crate::rules::{
    Appended, Expect, Keeps, Lineage, Purge, Removal, StreamId, StreamName, StreamSettings, VoterState,
};

/// Maximum number of messages in one append.
pub const MAX_APPENDED: usize = 1_000;
/// Default of [`ReadStream::max`].
const DEFAULT_PAGE: usize = 1_000;
/// Header of each stored message: its place among the messages of its topic. Clients cannot set it.
pub const STREAM_VERSION: &str = "stream-version";
/// Header of a stored message that was published on its topic: the id of the published one. An append with this header is
/// refused.
pub const ORIGIN: &str = "origin-id";
/// Header with which an appended message is published on its topic: `STREAM/NUMBER`. An append with this header is
/// refused.
pub const APPENDED_AS: &str = "appended-as";
/// Header of a published message with a condition that nobody has checked, because its node knew no stream for it. No
/// stream captures such a message.
pub const UNCHECKED: &str = "unchecked-condition";
/// Headers that a stream sets itself.
const RESERVED_HEADERS: [&str; 3] = [STREAM_VERSION, ORIGIN, APPENDED_AS];

/// Whether a message was read from a stream. Its number there is [`Envelope::seq`].
pub fn is_of_stream(message: &Envelope) -> bool {
    StreamId::of_writer(&message.source().node).is_some()
}

impl Home {
    /// The streams of the mesh, for programs.
    pub fn streams(self: &Arc<Self>) -> Streams {
        Streams(self.clone())
    }
}

/// The streams of the mesh, as a node uses them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Streams(Arc<Home>);

/// A stream and its settings.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamInfo {
    /// Name of the stream.
    pub name: StreamName,
    /// Node that keeps it.
    pub home: NodeId,
    /// Other nodes that keep a [copy](StreamSettings::copies). One that is still being filled is not among them.
    pub holders: Vec<NodeId>,
    /// The nodes that elect its next home, the home among them. Empty if only an operator can give it another one.
    pub voters: Vec<NodeId>,
    /// Rises with each election and move. It begins with 1, and again when the stream gets voters.
    pub term: u64,
    /// When it was created.
    pub created_at: Timestamp,
    /// Its topics and limits.
    pub settings: StreamSettings,
}

/// How a stream is [set](Streams::set_with).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct SetOptions {
    /// The node that is to keep a new stream. Default: this node, once it has joined its mesh.
    pub home: Option<NodeId>,
    /// The settings that a stream keeps if it exists. Default: none.
    pub keeps: Keeps,
    /// Whether a new stream gets the [default copies](Streams::default_copies) of its home, in place of those in its
    /// settings. Default: no.
    pub has_default_copies: bool,
}

impl SetOptions {
    /// Keeps the copies that an operator has given the stream: for a program that sets its streams at each start.
    pub fn keeping_copies() -> Self {
        let mut options = Self::default();
        options.keeps.copies = true;
        options
    }
}

/// What [setting](Streams::set_with) a stream has done.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SetOutcome {
    /// Whether the stream was created.
    pub is_new: bool,
    /// Its settings before. `None` for a new stream, and if only a home of an earlier release knew them.
    pub before: Option<StreamSettings>,
    /// Its settings now.
    pub settings: StreamSettings,
}

/// What a stream has at present.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StreamFigures {
    /// Number of messages.
    pub messages: u64,
    /// Size of the messages in bytes, with headers and signatures.
    pub bytes: u64,
    /// All messages before this number are removed.
    pub first: u64,
    /// Number of the last message; 0 before the first one.
    pub last: u64,
    /// Size in bytes of the files on disk.
    pub file_bytes: u64,
    /// Number of its [copies](StreamSettings::copies) that are missing, away, or still being filled.
    #[serde(default)]
    pub missing_copies: usize,
    /// Number of its messages that are damaged in the files of its home, and that no copy has given.
    #[serde(default)]
    pub damaged_messages: u64,
    /// Bytes by which all streams of its home can still grow: up to their limit, or to the part of the disk that stays
    /// free. `None` if the home runs an earlier release.
    #[serde(default)]
    pub free_bytes: Option<u64>,
    /// Size in bytes of the files of all streams of its home; of a stream with voters, each has an equal share. `None` if the
    /// home runs an earlier release.
    #[serde(default)]
    pub home_file_bytes: Option<u64>,
    /// A bit for each of the voters, in their order: whether it has caught up.
    #[serde(default)]
    current_voters: u8,
}

/// Messages to append, all or none.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Append {
    /// The messages in their order, from 1 to [`MAX_APPENDED`], each with its condition.
    pub messages: Vec<(Draft, Expect)>,
    /// Idempotency key of the request. A request with a key that the stream knows appends nothing, and has the answer of
    /// the first one. Keys are known for two minutes, also after a restart; with [`Expect::Version`] as long as the
    /// messages are there. Default: the header `idempotency-key` of the first message.
    pub key: Option<String>,
    /// How long ago the request was first sent, if it is repeated. If keys were forgotten since then, it is refused.
    pub first_sent: Option<Duration>,
    /// Number of the last message in the whole stream; 0: there has been none. Otherwise nothing is appended. Default: any.
    pub expect_last: Option<u64>,
    /// Idempotency key of the last message in the whole stream. Otherwise nothing is appended. Default: any.
    pub expect_last_key: Option<String>,
    /// Number of the newest message on the topics that match these patterns; 0: there is none. Otherwise nothing is
    /// appended. Patterns with wildcards go through all topics that begin like them. Default: any.
    pub expect_newest: Option<(Vec<Pattern>, u64)>,
    /// Only in a [bucket](crate::Bucket): the values end after this time, by the clock of the home. From 1 s up to the `max_age` of
    /// the bucket. Default: they have no age of their own.
    pub max_age: Option<Duration>,
    /// When a captured message was published.
    published_at: Option<Timestamp>,
    /// Whether a process appends to its own log.
    is_of_process: bool,
}

impl Append {
    /// Appends one message.
    pub fn new(draft: Draft, expect: Expect) -> Self {
        Self {
            messages: vec![(draft, expect)],
            key: None,
            first_sent: None,
            expect_last: None,
            expect_last_key: None,
            expect_newest: None,
            max_age: None,
            published_at: None,
            is_of_process: false,
        }
    }

    /// Adds the next message. Its condition also counts the messages before it.
    #[must_use]
    pub fn and(mut self, draft: Draft, expect: Expect) -> Self {
        self.messages.push((draft, expect));
        self
    }

    /// Sets the idempotency key.
    #[must_use]
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Its key, if that is the `Nats-Msg-Id` of its first message.
    fn message_id(&self) -> Option<&str> {
        let ((first, _), key) = self.messages.first().zip(self.key.as_deref())?;
        message_id(first.headers.view()).filter(|id| *id == key)
    }

    fn request_key(&self) -> Option<String> {
        let (first, _) = self.messages.first()?;
        Some(request_key(first.topic.as_str(), self.key.as_ref()?))
    }
}

/// The `Nats-Msg-Id` of a message, unless it has another idempotency key.
fn message_id(headers: HeadersView<'_>) -> Option<&str> {
    let key = headers.idempotency_key()?;
    headers.values(NATS_MESSAGE_ID).find(|id| *id == key)
}

/// What identifies a request: its key counts for the topic of its first message, as for a publish.
fn request_key(topic: &str, key: &str) -> String {
    format!("{topic} {key}")
}

/// Selects messages of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReadStream {
    /// Patterns of the topics. Without any, all messages are read.
    pub patterns: Vec<Pattern>,
    /// Only messages after this number. Default 0: from the first one.
    pub after: u64,
    /// Only the newest message of each topic.
    pub last_per_topic: bool,
    /// Maximum number of messages in a [`Page`]. Default 1,000.
    pub max: usize,
    /// Whether the messages after each page are counted. Default: no.
    pub counts: bool,
    /// The [lineage](Page::lineage) that the reader has got with the number `after`. With it, the read fails if that number
    /// has been given again since. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// Whether the home answers with what it has, although another node may have been elected. Otherwise a majority of the
    /// [voters](StreamInfo::voters) confirms the page. Default: no.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
    /// Only messages up to this number.
    until: u64,
    /// Whether messages after `until` replace nothing, so that several pages show one state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_as_of_until: bool,
    /// Whether the reader has had all earlier changes. It gets a marker even if the key was set again since: otherwise a
    /// lock that has ended would look like one that was renewed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_watching: bool,
}

impl ReadStream {
    /// Selects all messages with these patterns.
    pub fn new(patterns: impl IntoIterator<Item = Pattern>) -> Self {
        Self {
            patterns: patterns.into_iter().collect(),
            after: 0,
            last_per_topic: false,
            max: DEFAULT_PAGE,
            counts: false,
            lineage: None,
            is_stale: false,
            until: u64::MAX,
            is_as_of_until: false,
            is_watching: false,
        }
    }

    /// Selects only messages after this number.
    #[must_use]
    pub fn after(mut self, number: u64) -> Self {
        self.after = number;
        self
    }

    /// Selects only the newest message of each topic.
    #[must_use]
    pub fn last_per_topic(mut self) -> Self {
        self.last_per_topic = true;
        self
    }

    /// Accepts a page that may be [stale](Self::is_stale).
    #[must_use]
    pub fn stale(mut self) -> Self {
        self.is_stale = true;
        self
    }

    /// Also counts the messages after each page.
    #[must_use]
    pub fn counting(mut self) -> Self {
        self.counts = true;
        self
    }

    /// Limits the number of messages in a page.
    #[must_use]
    pub fn max(mut self, messages: usize) -> Self {
        self.max = messages;
        self
    }
}

/// A message of a stream.
#[derive(Debug, Clone)]
pub struct StreamMessage {
    /// Number in the stream.
    pub number: u64,
    /// Place among the messages of its topic: 1, 2, 3, …
    pub version: u64,
    /// The message.
    pub envelope: Envelope,
}

/// Messages that were read together.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Page {
    /// The messages, in the order of their numbers.
    pub messages: Vec<StreamMessage>,
    /// Everything selected up to this number was read. The next page begins after it.
    pub through: u64,
    /// Whether the stream has no further message at present. A page can be shorter than asked for without that.
    pub is_end: bool,
    /// Number of selected messages after the page, if they are [counted](ReadStream::counts).
    pub pending: u64,
    /// Selected messages up to `through` that are missing, because they were removed.
    pub removed: Option<Removal>,
    /// To be kept with the position, and [sent](ReadStream::lineage) with the next read. `None` if the home runs an earlier
    /// release.
    pub lineage: Option<Lineage>,
    /// Number of the last message in the state that the page shows. `None` if the home runs an earlier release.
    last: Option<u64>,
}

impl Page {
    /// The number of the last message, if the read has begun after a higher one. That may be of another stream.
    pub fn beyond_end(&self) -> Option<u64> {
        self.last.filter(|last| *last < self.through)
    }
}

impl Streams {
    /// Creates a stream on this node, or replaces all its settings, except its instance. Returns whether it is new.
    ///
    /// All nodes can use it then. Messages that are published on its topics from then on are added to it.
    ///
    /// # Errors
    /// [`SetStreamError`]; nothing has changed.
    pub async fn set(&self, name: &StreamName, settings: StreamSettings) -> Result<bool, SetStreamError> {
        Ok(self.set_with(name, settings, SetOptions::default()).await?.is_new)
    }

    /// Like [`set`](Self::set), but a new stream is created on the node `home`, even if that has not joined its mesh. One
    /// that exists stays where it is.
    ///
    /// # Errors
    /// [`SetStreamError`]; nothing has changed.
    pub async fn set_on(
        &self,
        home: &NodeId,
        name: &StreamName,
        settings: StreamSettings,
    ) -> Result<bool, SetStreamError> {
        let options = SetOptions {
            home: Some(home.clone()),
            ..SetOptions::default()
        };
        Ok(self.set_with(name, settings, options).await?.is_new)
    }

    /// Creates a stream, or changes those of its settings that are not [kept](SetOptions::keeps).
    ///
    /// # Errors
    /// [`SetStreamError`]; nothing has changed.
    pub async fn set_with(
        &self,
        name: &StreamName,
        settings: StreamSettings,
        SetOptions {
            home,
            keeps,
            has_default_copies,
        }: SetOptions,
    ) -> Result<SetOutcome, SetStreamError> {
        let (settings, keeps) = (with_names(settings), Some(keeps));
        let wanted = Wanted {
            settings,
            keeps,
            has_default_copies,
        };
        match home {
            Some(home) if home != *self.0.node.own() && self.get(name).is_none() => {
                if !self.0.node.can_be_home(&home) {
                    return Err(SetStreamError::NoSuchNode { node: home });
                }
                let question = |wanted| Create(name.clone(), wanted);
                self.0.router.set_at(&home, name, wanted, question).await
            }
            home => {
                self.0
                    .router
                    .set(name, wanted, home.as_ref() == Some(self.0.node.own()))
                    .await
            }
        }
    }

    /// Makes another node the home of a stream, with its messages, numbers and work groups. The stream is served while it is
    /// copied there; then requests wait until the new home has read it once. Returns when that is done.
    ///
    /// If the future is dropped, the stream may still move.
    ///
    /// # Errors
    /// [`MoveError`]
    pub async fn move_to(&self, name: &StreamName, home: &NodeId) -> Result<(), MoveError> {
        self.0.router.move_to(name, home, Former::Runs).await
    }

    /// Has another [voter](StreamInfo::voters) of a stream elected as its home, and returns that one.
    ///
    /// # Errors
    /// [`MoveError`], also if no other voter has caught up.
    pub async fn step_down(&self, name: &StreamName) -> Result<NodeId, MoveError> {
        let figures = self.figures(name).await?;
        let failover = self.failover(&self.find(name).await?, Some(&figures));
        let next = failover.voters.iter().find(|voter| voter.state == VoterState::Current);
        let next = next.ok_or_else(|| {
            MoveError::Failed(format!("no other voter has caught up; failover is {}", failover.words))
        })?;
        self.move_to(name, &next.node).await.map(|()| next.node.clone())
    }

    /// Makes another node the home of a stream whose home is lost for good. It continues from the
    /// [copies](StreamSettings::copies), with every append and purge that was answered; more than half of the
    /// [holders](StreamInfo::holders) must be running. Make sure that the old home is off: until it hears of the new one,
    /// its clients read what it has. For a stream with [voters](StreamInfo::voters), this is an ordinary move.
    ///
    /// # Errors
    /// [`MoveError`]
    pub async fn move_lost_to(&self, name: &StreamName, home: &NodeId) -> Result<(), MoveError> {
        self.0.router.move_to(name, home, Former::IsLost).await
    }

    /// Makes a node with a copy the home of a stream, although too few other copies are left. **Appends and purges that were
    /// answered may be missing.** If a lost node returns with such messages, they are saved in a stream of their own. If
    /// enough copies are left, this is [`move_lost_to`](Self::move_lost_to).
    ///
    /// # Errors
    /// [`MoveError`], also if another running node has a better copy.
    pub async fn move_accepting_loss(&self, name: &StreamName, home: &NodeId) -> Result<(), MoveError> {
        self.0.router.move_to(name, home, Former::IsLostWithCopies).await
    }

    /// The number of copies with which a new stream of this node elects its homes: 2 if this node and two more of its zone
    /// may vote, and otherwise 0.
    pub fn default_copies(&self) -> usize {
        self.0.node.default_copies()
    }

    /// Number of elections that this node has won since its start.
    pub fn elections_won(&self) -> u64 {
        self.0.homed.elections.won()
    }

    /// Fails if an empty [list](Self::list) says nothing about the mesh, because this node has not joined it. Waits for a
    /// join that is under way, up to ten seconds.
    ///
    /// # Errors
    /// [`StreamError::NotJoined`]
    pub async fn check_list(&self) -> Result<(), StreamError> {
        match self.is_empty() {
            true => self.0.node.await_join().await,
            false => Ok(()),
        }
    }

    /// All streams of the mesh that this node knows, by name.
    pub fn list(&self) -> Vec<StreamInfo> {
        self.0.directory.list()
    }

    /// Whether the [list](Self::list) is empty.
    pub fn is_empty(&self) -> bool {
        let directory = &self.0.directory;
        directory.with_table(|table| table.definitions.present().next().is_none())
    }

    /// Names a message by its number in a stream, to answer a job.
    pub fn message_id(&self, name: &StreamName, number: u64) -> Option<MessageId> {
        let (id, settings) = self.0.directory.find_by_name(name)?;
        Some(MessageId {
            instance: settings.instance,
            node: id.writer(),
            epoch: Place::FIRST.epoch,
            seq: number,
        })
    }

    /// A receiver that is notified when a stream was created, changed or deleted.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.directory.changes()
    }

    /// A member of the mesh whose version knows no streams, if there is one.
    pub fn earlier_member(&self) -> Option<NodeId> {
        let node = &self.0.node;
        let mesh = node.mesh.as_ref()?;
        let others = living(node.members()).into_iter().map(|(node, _)| node);
        let mut others = others.filter(|node| node != self.0.node.own());
        // One without a link may be of any version.
        others.find(|node| {
            mesh.features(node)
                .is_some_and(|features| !features.has(Feature::Questions))
        })
    }

    /// Finds a stream. Asks other nodes if this node does not know the stream, which may be new.
    ///
    /// # Errors
    /// [`StreamError`]. A node that has just started waits for its first join, up to ten seconds.
    pub async fn find(&self, name: &StreamName) -> Result<StreamInfo, StreamError> {
        let found = self.0.directory.find(name).await?;
        info(&found).ok_or_else(|| StreamError::Unknown { name: name.clone() })
    }

    /// A stream with its settings, if this node knows one with this name.
    pub fn get(&self, name: &StreamName) -> Option<StreamInfo> {
        self.0.directory.get(name)
    }

    /// Name of the stream that has a topic, if there is one.
    pub fn stream_of(&self, instance: Instance, topic: &Topic) -> Option<StreamName> {
        self.0.directory.stream_of(instance, &canonical_topic(instance, topic))
    }

    /// What a stream has at present.
    ///
    /// # Errors
    /// [`StreamError`]
    pub async fn figures(&self, name: &StreamName) -> Result<StreamFigures, StreamError> {
        let stream = self.0.directory.find(name).await?;
        if let Some(open) = self.0.homed.here(&stream).await? {
            match open.confirmed_figures().await {
                Err(StreamError::HomeAway { .. }) => {}
                figures => return figures,
            }
        }
        let figures = self.0.router.ask_home(&stream.home, FiguresOf(stream.id)).await?;
        figures.map_err(|refused| refused.of_stream(name, &stream.home))
    }

    /// What the streams have that this node keeps, as far as they are open.
    pub fn kept_here(&self) -> Vec<(StreamName, StreamFigures)> {
        let open = self.0.homed.all_open().into_iter();
        open.map(|stream| (stream.name(), stream.figures())).collect()
    }

    /// What all streams have at present. Each home is asked once.
    pub async fn all_figures(&self) -> BTreeMap<StreamName, Result<StreamFigures, StreamError>> {
        let mut homes: BTreeMap<NodeId, Vec<StreamName>> = BTreeMap::new();
        for stream in self.list() {
            homes.entry(stream.home).or_default().push(stream.name);
        }
        let mut asked = JoinSet::new();
        for (home, names) in homes {
            let this = self.clone();
            asked.spawn(async move { this.figures_of(&home, &names.iter().collect::<Vec<_>>()).await });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }

    async fn figures_of(
        &self,
        home: &NodeId,
        names: &[&StreamName],
    ) -> BTreeMap<StreamName, Result<StreamFigures, StreamError>> {
        let all = self.0.router.ask_home(home, Figures).await;
        let name_of = |id: StreamId| self.0.directory.by_id(id).map(|stream| stream.name);
        let of_all = |all: Vec<(StreamId, Result<StreamFigures, Refused>)>| {
            let all = all
                .into_iter()
                .filter_map(|(id, figures)| Some((name_of(id)?, figures)));
            all.map(|(name, figures)| {
                let figures = figures.map_err(|refused| refused.of_stream(&name, home));
                (name, figures)
            })
            .collect()
        };
        match all {
            Ok(all) => of_all(all),
            Err(err) => {
                let refused = Refused::from(err);
                let failed = names.iter().map(|name| {
                    let err = match (
                        refused.clone().of_stream(name, home),
                        self.0.directory.find_by_name(name),
                    ) {
                        (StreamError::HomeAway { home }, Some((id, _))) => self.0.directory.away(id, home),
                        (err, _) => err,
                    };
                    ((*name).clone(), Err(err))
                });
                failed.collect()
            }
        }
    }

    /// The topics of a stream that match a pattern, or all, each with its number of messages.
    ///
    /// # Errors
    /// [`StreamError`]
    pub async fn topics(&self, name: &StreamName, pattern: Option<Pattern>) -> Result<Vec<(Topic, u64)>, StreamError> {
        let stream = self.0.directory.find(name).await?;
        if let Some(open) = self.0.homed.here(&stream).await? {
            match open.topics_of(pattern.clone()).await {
                Err(StreamError::HomeAway { .. }) => {}
                topics => return topics,
            }
        }
        let topics = self.0.router.ask_home(&stream.home, Topics(stream.id, pattern)).await?;
        topics.map_err(|refused| refused.of_stream(name, &stream.home))
    }

    /// Deletes a stream with all its messages. Its readers end. Returns whether there was one. If its home is no longer a
    /// member of the mesh, it deletes the messages when it returns.
    ///
    /// # Errors
    /// [`StreamError`]; the stream is still there.
    pub async fn delete(&self, name: &StreamName) -> Result<bool, StreamError> {
        if self.0.directory.logs_of_processes().iter().any(|log| log.name == *name) {
            return Err(self.0.directory.belongs_to_process(name));
        }
        self.0.router.delete(name).await
    }

    /// Appends messages, all or none, and returns their numbers once they survive a crash and a power failure of the home,
    /// and its loss if the stream has copies. They are published on their topics then. If 64 MiB wait, it waits for space.
    ///
    /// If the future is dropped, the messages may still be appended.
    ///
    /// # Errors
    /// [`AppendError`]; unless stated otherwise there, nothing was appended.
    pub async fn append(&self, name: &StreamName, append: Append) -> Result<Appended, AppendError> {
        self.0.router.append(name, append).await
    }

    /// Waits until a published message is in a stream, if the stream has its topic. Returns false if that takes more than
    /// some seconds, because the home of the stream is away or the message was lost with its node.
    ///
    /// # Errors
    /// [`StreamError`]
    pub async fn captured(&self, name: &StreamName, message: &MessageId) -> Result<bool, StreamError> {
        let stream = self.0.directory.find(name).await?;
        match self.0.homed.here(&stream).await? {
            Some(open) => Ok(open.bridge.captured(message).await),
            None => {
                self.0
                    .router
                    .ask_home(&stream.home, Captured(stream.id, message.clone()))
                    .await
            }
        }
    }

    /// Reads the next messages of a stream, as it is at one moment. Does not wait for new ones.
    ///
    /// While most [voters](StreamInfo::voters) are away, the home still gives pages with messages, but none
    /// [is the end](Page::is_end). The newest of each topic are refused then, unless they may be [stale](ReadStream::is_stale).
    ///
    /// # Errors
    /// [`StreamError`]
    pub async fn read(&self, name: &StreamName, read: &ReadStream) -> Result<Page, StreamError> {
        let (place, instance) = self.0.router.place(name).await?;
        let read = read.with_names(instance);
        match (place.page(&read).await, &place) {
            // It has moved away meanwhile.
            (Err(StreamError::HomeAway { home }), reader::Place::Here(stream)) => {
                Box::pin(self.0.router.page_of((stream.id, name), &home, &read)).await
            }
            (page, _) => page,
        }
    }

    /// Reads a stream, and then waits for new messages. With [`last_per_topic`](ReadStream::last_per_topic), further
    /// messages on a topic follow once the newest of each topic were read. The home keeps nothing for a reader, so it
    /// can be continued at any node after the last number.
    ///
    /// # Errors
    /// [`StreamError`]
    pub async fn follow(&self, name: &StreamName, read: ReadStream) -> Result<StreamReader, StreamError> {
        let (place, instance) = self.0.router.place(name).await?;
        Ok(StreamReader::new(
            Arc::downgrade(&self.0.router),
            place,
            read.with_names(instance),
        ))
    }

    /// Removes messages for good: those that match `pattern`, or all, up to the number `through`, or all at present.
    /// Returns how many there were. They are no longer read, also after a restart. Their payloads begin to leave the files
    /// of the stream and its copies at once.
    ///
    /// # Errors
    /// [`PurgeError`]; unless stated otherwise there, nothing was removed.
    pub async fn purge(
        &self,
        name: &StreamName,
        pattern: Option<Pattern>,
        through: Option<u64>,
    ) -> Result<u64, PurgeError> {
        if pattern.as_ref().is_some_and(|pattern| pattern.queue().is_some()) {
            return Err(PurgeError::QueueGroup);
        }
        let purge = Purge {
            pattern,
            from: None,
            through: through.unwrap_or(u64::MAX),
        };
        self.remove(name, purge).await
    }

    /// Removes a single message for good. Returns whether it was there.
    ///
    /// # Errors
    /// [`PurgeError`]; unless stated otherwise there, nothing was removed.
    pub async fn remove_message(&self, name: &StreamName, number: u64) -> Result<bool, PurgeError> {
        let purge = Purge {
            pattern: None,
            from: Some(number),
            through: number,
        };
        Ok(self.remove(name, purge).await? > 0)
    }

    /// Accepts the loss of the messages that the disk has [damaged](StreamFigures::damaged_messages), and removes them.
    /// Returns how many there were. Reads and conditions that were refused for them work again.
    ///
    /// # Errors
    /// [`PurgeError`], also while a copy may still give them.
    pub async fn purge_damaged(&self, name: &StreamName) -> Result<u64, PurgeError> {
        let stream = self.0.directory.find(name).await?;
        if self.0.node.lacks(&stream.home, Feature::StreamRewrites) {
            return Err(questions::outdated(&stream.home).into());
        }
        let purged = self.0.router.ask_home(&stream.home, questions::PurgeDamaged(stream.id));
        purged.await?.map_err(|refused| refused.of_purge(name, &stream.home))
    }

    fn remove<'a>(&'a self, name: &'a StreamName, purge: Purge) -> BoxFuture<'a, Result<u64, PurgeError>> {
        Box::pin(async move {
            let stream = self.0.directory.find(name).await?;
            let purged = self
                .0
                .router
                .ask_home(&stream.home, questions::Purge(stream.id, purge))
                .await?;
            purged.map_err(|refused| refused.of_purge(name, &stream.home))
        })
    }
}

/// The settings with the names that topics have inside the mesh.
fn with_names(mut settings: StreamSettings) -> StreamSettings {
    let named = settings.patterns.iter();
    let named = named.flat_map(|pattern| patterns_of_names(settings.instance, pattern));
    settings.patterns = named.collect();
    settings
}
