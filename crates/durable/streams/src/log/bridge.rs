//! How far a stream and its topics are exchanged. Purges and passes wait for that; `serving` has the tasks that do it.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{FeedPosition, ResumeToken};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Envelope, Epoch, Instance, MessageId, NodeId, Place, Source, Timestamp};
use bellwether_store::states::StateFolder;
use bellwether_store::{Journal, StreamLog, StreamScan};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::context::NodeContext;
use crate::requests::ORIGIN;
use crate::rules::{Definition, StreamId};

/// Longest wait for a published message.
const CAPTURED_WITHIN: Duration = Duration::from_secs(3);
/// Longest wait of a new stream for its subscription, and of a stopping node for its last messages.
const WITHIN: Duration = Duration::from_secs(10);

/// How far a stream and its topics are exchanged, as it is on disk, in `streams/NODE/exchanges/ID-N.journal`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Appended messages up to this number were published.
    pub(crate) published: u64,
    /// Number of the last message when the positions were noted. Messages captured since then have their ids.
    pub(crate) last: u64,
    /// The position in each feed. `None` until a subscription has found where `since` is in the feed of the home.
    pub(crate) feeds: Option<Vec<StoredPosition>>,
    /// Of a node without a position, the messages from this time on are captured. Earlier versions have not stored it.
    #[serde(default)]
    pub(crate) since: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredPosition {
    pub(crate) node: NodeId,
    pub(crate) epoch: Epoch,
    pub(crate) seq: u64,
}

/// The bridge of a stream.
#[derive(Debug)]
pub(crate) struct Bridge {
    pub(crate) progress: Mutex<Progress>,
    /// This node has published no appended message before this place. That is only known for a stream that is new.
    pub(crate) publishes_from: Place,
    /// `None` once the bridge has begun.
    pub(crate) journal: Mutex<Option<Journal>>,
    /// Numbers of the messages that the bridge has published in the feed of this node, and not received yet, in
    /// order. `None` while it captures none.
    pub(crate) published: Mutex<Option<VecDeque<u64>>>,
    /// Published messages that a rule of the stream has kept out, since it was opened.
    refused: AtomicUsize,
    pub(crate) has_progress: Notify,
    /// Notified when the positions have changed.
    pub(crate) has_captured: watch::Sender<()>,
    /// Notified when the progress has to survive a power failure now.
    pub(crate) is_needed: Notify,
    /// Notified when the progress was stored because of that, with what the disk has then. `None` after an error.
    pub(crate) written: watch::Sender<Option<Progress>>,
    /// Whether there has been a subscription.
    pub(crate) has_subscribed: AtomicBool,
    /// Whether it has read what all nodes retain, since the stream was opened.
    pub(crate) has_caught_up: watch::Sender<bool>,
    /// When the settings of the stream have changed.
    pub(crate) settings: watch::Sender<Timestamp>,
    pub(crate) state: watch::Sender<Phase>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Opening,
    /// All messages that are published from now on are captured.
    Live,
    /// The node stops, and nothing more is published: what is left is captured.
    Finishing,
    /// Everything is captured.
    Finished,
    /// The stream has ended, and nothing more is written.
    Ended,
}

impl Bridge {
    /// Reads how far the bridge was when the node ended. `last` is the last message of the stream.
    pub(super) fn open(node: &NodeContext, definition: &Definition, last: u64) -> io::Result<Self> {
        let (mut journal, newest) = Progress::read(node, definition.id)?;
        let is_new = newest.is_none();
        // If a stream has messages but no record of its progress, they all count as exchanged: that is better than
        // publishing and capturing the whole stream again.
        let of_empty = (definition.settings.as_ref()).filter(|settings| last <= settings.additions.begins_after);
        let since = of_empty.map(|settings| settings.additions.captures_from.unwrap_or(definition.created_at));
        let progress = newest.unwrap_or(Progress::first(last, since));
        if is_new {
            progress.write(&mut journal)?;
        }
        let never_published = of_empty.filter(|_| is_new && definition.earlier_homes.is_empty());
        let publishes_from = never_published.map(|settings| Place {
            epoch: node.broker.source().epoch,
            seq: node.broker.head(settings.instance) + 1,
        });
        Ok(Self {
            publishes_from: publishes_from.unwrap_or_default(),
            progress: Mutex::new(progress),
            journal: Mutex::new(Some(journal)),
            published: Mutex::new(Some(VecDeque::new())),
            refused: AtomicUsize::new(0),
            has_progress: Notify::new(),
            has_captured: watch::Sender::new(()),
            is_needed: Notify::new(),
            written: watch::Sender::new(None),
            has_subscribed: AtomicBool::new(false),
            has_caught_up: watch::Sender::new(false),
            settings: watch::Sender::new(Timestamp::from_millis(0)),
            state: watch::Sender::new(Phase::Opening),
        })
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Waits until all messages are captured that are published from now on.
    pub(crate) async fn live(&self) {
        self.reached(Phase::Live).await;
    }

    /// Waits until a published message is in the stream. Returns false if that takes too long, or the bridge has finished.
    pub(crate) async fn captured(&self, message: &MessageId) -> bool {
        let mut changes = self.has_captured.subscribe();
        let is_captured = || {
            let progress = self.progress.lock();
            let feed = progress.feeds.iter().flatten().find(|feed| feed.node == message.node);
            feed.is_some_and(|feed| (feed.epoch, feed.seq) >= (message.epoch, message.seq))
        };
        let waiting = async { while !is_captured() && changes.changed().await.is_ok() {} };
        let mut state = self.state.subscribe();
        tokio::select! {
            biased;
            _ = timeout(CAPTURED_WITHIN, waiting) => {}
            _ = state.wait_for(|state| *state >= Phase::Finished) => {}
        }
        is_captured()
    }

    /// Stores the progress. Returns up to which numbers it covers what was published and what was captured; `None` if it
    /// cannot be stored.
    pub(crate) async fn store(&self) -> Option<(u64, u64)> {
        let mut written = self.written.subscribe();
        self.is_needed.notify_one();
        timeout(WITHIN, written.changed()).await.ok()?.ok()?;
        written.borrow().as_ref().map(|stored| (stored.published, stored.last))
    }

    /// Appended messages up to this number were published.
    pub(super) fn published(&self) -> u64 {
        self.progress.lock().published
    }

    /// Captures what is left, once nothing more is published.
    pub(crate) async fn finish(&self) {
        self.raise(Phase::Finishing);
        self.reached(Phase::Finished).await;
    }

    /// Ends the bridge of a stream that was never served.
    pub(crate) fn skip(&self) {
        self.raise(Phase::Ended);
    }

    /// Waits until the bridge has ended, after its stream.
    pub(super) async fn ended(&self) {
        self.reached(Phase::Ended).await;
    }

    /// Like [`ended`](Self::ended), however long it takes.
    pub(super) async fn has_ended(&self) {
        // The wait cannot fail, because `self` owns the sender of the channel.
        let _ = self.state.subscribe().wait_for(|state| *state == Phase::Ended).await;
    }

    async fn reached(&self, wanted: Phase) {
        let mut state = self.state.subscribe();
        // A node that cannot be reached, or a full disk, must not hold up the caller for long.
        let _ = timeout(WITHIN, state.wait_for(|state| *state >= wanted)).await;
    }

    pub(crate) fn set_published(&self, through: u64) {
        self.progress.lock().published = through;
        self.has_progress.notify_one();
    }

    /// Whether the bridge has itself published a message of this node's present epoch.
    pub(crate) fn has_published(&self, message: &Envelope) -> bool {
        if is_planted(Planted::OwnMessageCaptured) {
            return false;
        }
        let mut published = self.published.lock();
        published.as_mut().is_some_and(|published| {
            let reached = std::iter::from_fn(|| published.pop_front_if(|seq| *seq <= message.seq()));
            reached.last() == Some(message.seq())
        })
    }

    /// Counts refused messages. Returns the sum when it is to be logged: after 1, 10, 100, … of them.
    pub(crate) fn count_refused(&self, more: usize) -> Option<usize> {
        let before = self.refused.fetch_add(more, Ordering::Relaxed);
        (before.checked_ilog10() != (before + more).checked_ilog10()).then_some(before + more)
    }

    pub(crate) fn raise(&self, to: Phase) {
        self.state
            .send_if_modified(|state| to > std::mem::replace(state, to.max(*state)));
    }
}

impl Progress {
    /// The first record of a stream whose messages up to `last` are not to be published.
    pub(crate) fn first(last: u64, since: Option<Timestamp>) -> Self {
        Self {
            published: last,
            last,
            feeds: None,
            since,
        }
    }

    /// Reads the newest record of a stream, if there is one.
    pub(crate) fn read(node: &NodeContext, id: StreamId) -> io::Result<(Journal, Option<Self>)> {
        let understand = |record: &[u8]| serde_json::from_slice::<Self>(record).ok();
        let folder = StateFolder::exchanges(&node.folder);
        let (journal, records) = Journal::open_if_there(node.disk.clone(), folder, &id.to_string(), understand)?;
        Ok((journal, records.into_iter().max_by_key(Self::order)))
    }

    /// Adds a record. It may not be synced: after a power failure, an earlier position is as good, and more is read again.
    pub(crate) fn write(&self, journal: &mut Journal) -> io::Result<()> {
        let record = [serde_json::to_vec(self)?];
        match journal.wants_rewrite() {
            true => journal.rewrite(record),
            false => journal.append(record),
        }
    }

    /// Of two records, the higher one is the later one.
    pub(crate) fn order(&self) -> (u64, u64, bool) {
        (self.last, self.published, self.has_position())
    }

    /// Whether a subscription has noted its positions.
    pub(crate) fn has_position(&self) -> bool {
        self.feeds.is_some()
    }

    pub(crate) fn has_position_of(&self, other: &Self) -> bool {
        self.feeds == other.feeds
    }

    pub(crate) fn positions(&self, instance: Instance) -> Vec<FeedPosition> {
        let feeds = self.feeds.iter().flatten();
        let feeds = feeds.map(|StoredPosition { node, epoch, seq }| FeedPosition {
            instance,
            source: Arc::new(Source {
                node: node.clone(),
                epoch: *epoch,
            }),
            seq: *seq,
        });
        feeds.collect()
    }

    /// The positions behind everything that the log has.
    pub(crate) fn behind(&self, log: &StreamLog, instance: Instance) -> io::Result<Vec<FeedPosition>> {
        let mut token = ResumeToken::default();
        for position in self.positions(instance) {
            token.set(instance, &position.source, position.seq);
        }
        if is_planted(Planted::CapturedAgain) {
            return Ok(token.feeds().collect());
        }
        let mut scan = StreamScan::new(log.clone(), self.last + 1);
        while let Some(part) = scan.next_part()? {
            for (message, _) in part.messages {
                if let Some(MessageId { node, epoch, seq, .. }) = origin_of(&message) {
                    token.advance(instance, &Arc::new(Source { node, epoch }), seq);
                }
            }
        }
        Ok(token.feeds().collect())
    }
}

/// The id of the published message, if a stored one was captured.
pub fn origin_of(message: &Envelope) -> Option<MessageId> {
    if !message.has_headers() {
        return None;
    }
    let head = message.head();
    let headers = head.headers();
    headers.values(ORIGIN).next()?.parse().ok()
}
