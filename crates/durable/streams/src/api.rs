//! [`Streams`], by which programs use streams, and what the other parts of a node call.

mod adopting;
mod alerts;
mod backup;
mod buckets;
mod examining;
mod feed;
mod node_streams;
mod parting;
mod reader;
mod served;
mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_catalogue::spelling::{canonical_topic, patterns_of_names};
use bellwether_mesh::BoxFuture;
use bellwether_message::{Envelope, Instance, MessageId, NodeId, Pattern, Topic};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::adopting::Views;
pub use self::alerts::{ProblemWatch, Sight};
pub use self::buckets::{BucketValues, KeyCondition, KeyError, KeyOutcome};
pub use self::examining::Examination;
pub use self::feed::{JobRemoval, Removals, StreamFeed, StreamPart};
pub use self::node_streams::NodeStreams;
pub use self::parting::{KeptStream, StrandedStream};
pub use self::reader::{StreamItem, StreamReader};
pub use self::served::ServedStreams;
pub use self::stored::{StoredFindings, StoredStream};
use crate::directory::info;
use crate::questions::{self, Captured, Create, Figures, FiguresOf, Refused, Topics, Wanted};
use crate::requests::{
    Append, AppendError, MoveError, Page, PurgeError, ReadStream, SetOptions, SetOutcome, SetStreamError, StreamError,
    StreamFigures, StreamInfo,
};
use crate::router::{Former, NewHome, Place, QueuedAppend};
use crate::rules::{Appended, Hiding, Keeps, Purge, StreamId, StreamName, StreamSettings, VoterState};

/// Whether a message was read from a stream. Its number there is [`Envelope::seq`].
pub fn is_of_stream(message: &Envelope) -> bool {
    StreamId::of_writer(&message.source().node).is_some()
}

/// The streams of the mesh, as a node uses them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Streams(Arc<NodeStreams>);

impl Streams {
    /// Creates a stream on this node, or replaces all its settings, except its instance. Returns whether it is new. A node
    /// that is ephemeral, retires or cannot write creates it on another one.
    ///
    /// It never lowers the number of copies, which an operator may have raised: [`set_with`](Self::set_with) does.
    ///
    /// All nodes can use it then. Messages that are published on its topics from then on are added to it.
    ///
    /// # Errors
    /// [`SetStreamError`]; nothing has changed.
    pub async fn set(&self, name: &StreamName, settings: StreamSettings) -> Result<bool, SetStreamError> {
        let wanted = Wanted {
            keeps: Keeps::never_fewer_copies(&settings),
            settings: with_names(settings),
            has_default_copies: false,
        };
        Ok(self.0.router.set(name, wanted, NewHome::Here).await?.is_new)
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
            keeps: Keeps::never_fewer_copies(&settings),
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
        let wanted = Wanted {
            settings: with_names(settings),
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
            Some(home) if home == *self.0.node.own() => self.0.router.set(name, wanted, NewHome::Named).await,
            _ => self.0.router.set(name, wanted, NewHome::Voter).await,
        }
    }

    /// Makes another node the home of a stream, with its messages, numbers and work groups. The stream is served while it is
    /// copied there; then requests wait until the new home has opened it. Returns when that is done.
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
    /// may vote, of which one may be absent. Otherwise 0.
    pub fn default_copies(&self) -> usize {
        self.0.node.placement(StreamId(0)).default_copies()
    }

    /// Number of elections that this node has won since its start.
    pub fn elections_won(&self) -> u64 {
        self.0.serving.elections.won()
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
            epoch: bellwether_message::Place::FIRST.epoch,
            seq: number,
        })
    }

    /// A receiver that is notified when a stream was created, changed or deleted.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.directory.changes()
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
        if let Some(open) = self.0.serving.here(&stream).await? {
            match open.figures().present(&open).await {
                Err(StreamError::HomeAway { .. }) => {}
                figures => return figures,
            }
        }
        let figures = self.0.router.ask_home(&stream.home, FiguresOf(stream.id)).await?;
        figures.map_err(|refused| refused.of_stream(name, &stream.home))
    }

    /// What the streams have that this node keeps, as far as they are open.
    pub fn kept_here(&self) -> Vec<(StreamName, StreamFigures)> {
        let open = self.0.serving.all_open().into_iter();
        open.map(|stream| (stream.name(), stream.figures().stale())).collect()
    }

    /// The streams of this node that refuse appends because it is unknown what their files have. Those without other
    /// voters stay so until the node is restarted.
    #[doc(hidden)]
    pub fn failed_here(&self) -> Vec<StreamName> {
        let open = self.0.serving.all_open().into_iter();
        open.filter(|stream| stream.has_failed())
            .map(|stream| stream.name())
            .collect()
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
        if let Some(open) = self.0.serving.here(&stream).await? {
            match open.topics_of(pattern.clone()).await {
                Err(StreamError::HomeAway { .. }) => {}
                topics => return topics,
            }
        }
        let topics = self.0.router.ask_home(&stream.home, Topics(stream.id, pattern)).await?;
        topics.map_err(|refused| refused.of_stream(name, &stream.home))
    }

    /// Deletes a stream with all its messages. Its readers end. Returns whether there was one. If its home is no longer a
    /// member of the mesh, or is down with most voters, the stream is deleted all the same. Voters that return then save their
    /// messages as a branch. So do the nodes of a stream without failover, unless its home had stopped cleanly.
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

    /// Like [`append`](Self::append), for a listener with many unanswered appends: the append is queued when this returns.
    ///
    /// # Errors
    /// [`AppendError`], also for a stream that this node does not know yet, and for an append with `max_age`.
    #[doc(hidden)]
    pub fn queue_append(&self, name: &StreamName, append: Append) -> Result<QueuedAppend, AppendError> {
        self.0.router.queue_append(name, append)
    }

    /// Waits until a published message is in a stream, if the stream has its topic. Returns false if that takes more than
    /// some seconds, because the home of the stream is away or the message was lost with its node.
    ///
    /// # Errors
    /// [`StreamError`]
    pub async fn captured(&self, name: &StreamName, message: &MessageId) -> Result<bool, StreamError> {
        let stream = self.0.directory.find(name).await?;
        match self.0.serving.here(&stream).await? {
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
            (Err(StreamError::HomeAway { home }), Place::Here(stream)) => {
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
    /// of the stream and its copies at once, and a replay of their topics has a gap in their place.
    ///
    /// # Errors
    /// [`PurgeError`]; unless stated otherwise there, nothing was removed.
    pub async fn purge(
        &self,
        name: &StreamName,
        pattern: Option<Pattern>,
        through: Option<u64>,
    ) -> Result<u64, PurgeError> {
        self.purge_hiding(name, pattern, through, Hiding::All).await
    }

    /// Like [`purge`](Self::purge), for a client whose purge may not hide all messages from replays.
    ///
    /// # Errors
    /// As for [`purge`](Self::purge).
    #[doc(hidden)]
    pub async fn purge_hiding(
        &self,
        name: &StreamName,
        pattern: Option<Pattern>,
        through: Option<u64>,
        hiding: Hiding,
    ) -> Result<u64, PurgeError> {
        if pattern.as_ref().is_some_and(|pattern| pattern.queue().is_some()) {
            return Err(PurgeError::QueueGroup);
        }
        let purge = Purge {
            pattern,
            from: None,
            through: through.unwrap_or(u64::MAX),
        };
        self.remove(name, purge, hiding).await
    }

    /// Removes a single message for good. Returns whether it was there.
    ///
    /// # Errors
    /// [`PurgeError`]; unless stated otherwise there, nothing was removed.
    pub async fn remove_message(&self, name: &StreamName, number: u64) -> Result<bool, PurgeError> {
        self.remove_message_hiding(name, number, Hiding::All).await
    }

    /// Like [`remove_message`](Self::remove_message), for a client that may not hide all messages from replays.
    ///
    /// # Errors
    /// As for [`remove_message`](Self::remove_message).
    #[doc(hidden)]
    pub async fn remove_message_hiding(
        &self,
        name: &StreamName,
        number: u64,
        hiding: Hiding,
    ) -> Result<bool, PurgeError> {
        let purge = Purge {
            pattern: None,
            from: Some(number),
            through: number,
        };
        Ok(self.remove(name, purge, hiding).await? > 0)
    }

    /// Accepts the loss of the messages that the disk has [damaged](StreamFigures::damaged_messages), and removes them.
    /// Returns how many there were. Reads and conditions that were refused for them work again.
    ///
    /// # Errors
    /// [`PurgeError`], also while a copy may still give them.
    pub async fn purge_damaged(&self, name: &StreamName) -> Result<u64, PurgeError> {
        let stream = self.0.directory.find(name).await?;
        let purged = self.0.router.ask_home(&stream.home, questions::PurgeDamaged(stream.id));
        purged.await?.map_err(|refused| refused.of_purge(name, &stream.home))
    }

    fn remove<'a>(
        &'a self,
        name: &'a StreamName,
        purge: Purge,
        hiding: Hiding,
    ) -> BoxFuture<'a, Result<u64, PurgeError>> {
        Box::pin(async move {
            let stream = self.0.directory.find(name).await?;
            let purged = self
                .0
                .router
                .ask_home(
                    &stream.home,
                    questions::Purge(stream.id, questions::AskedPurge { purge, hiding }),
                )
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
