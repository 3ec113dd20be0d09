//! Instances whose feed is on disk: how far it is stored, and the reason if messages cannot be stored.

use std::sync::Arc;

use bellwether_message::{Instance, MessageId};
use serde::{Deserialize, Serialize};

use super::Broker;
use crate::feed_store::FeedStore;

/// Why messages cannot be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StorageProblem {
    /// The disk is full. Publishing works again as soon as it has space.
    #[error("the disk with the data directory is full")]
    Full,
    /// Files cannot be written. It is tried again every second.
    #[error("the files in the data directory cannot be written")]
    Unwritable,
    /// A sync has failed, after which it is unknown what the disk has, or files were deleted while they were written.
    /// The instance refuses messages until the node is restarted.
    #[error("the disk has lost data: check it, and restart the node")]
    Failed,
    /// Messages are published faster than the disk or their stream takes them, and too many wait.
    #[error("messages are published faster than the disk or their stream takes them")]
    Behind,
}

impl StorageProblem {
    /// Name in metrics: `full`, `unwritable`, `failed`, `behind`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Unwritable => "unwritable",
            Self::Failed => "failed",
            Self::Behind => "behind",
        }
    }
}

/// A message that was published, but is not on disk. Subscriptions may have received it, and it may still be stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{id} is published, but not on disk: {problem}")]
pub struct NotStored {
    /// Id of the message.
    pub id: MessageId,
    /// Why it is not on disk.
    pub problem: StorageProblem,
}

/// How far a feed is stored.
#[derive(Debug, Default)]
pub(super) struct StoredProgress {
    /// Last seq that is on disk.
    stored: u64,
    problem: Option<StorageProblem>,
}

impl Broker {
    /// Puts this node's feed of an instance on disk: messages stay in memory at least until they are
    /// [stored](Self::set_stored), and earlier ones are read from `store`.
    pub fn attach_store(&self, instance: Instance, store: Arc<dyn FeedStore>) {
        let exchange = self.exchange(instance);
        if exchange.store.set(store).is_ok() {
            let oldest = {
                let mut state = exchange.lock();
                state.backlog.await_disk();
                state.backlog.oldest()
            };
            // Messages that memory no longer has are never stored, so nobody may wait for them.
            exchange.progress.send_modify(|progress| progress.stored = oldest - 1);
        }
    }

    /// The feeds of an instance on disk; `None` if it is in memory only.
    pub fn store(&self, instance: Instance) -> Option<&Arc<dyn FeedStore>> {
        self.exchange(instance).store.get()
    }

    /// Lets replays read messages that have left the backlog from `history`. The instance stays in memory.
    pub fn attach_history(&self, instance: Instance, history: Arc<dyn FeedStore>) {
        // Set once, when the node starts.
        let _ = self.exchange(instance).history.set(history);
    }

    /// Returns this broker for replays that read history, or do not. By default they do not.
    #[must_use]
    pub fn reading_history(&self, reads_history: bool) -> Self {
        Self {
            reads_history,
            ..self.clone()
        }
    }

    /// Returns this broker for replays that have a gap in place of some messages.
    #[must_use]
    pub fn withholding(self, withheld: Arc<dyn super::Withheld>) -> Self {
        let withheld = Some(withheld);
        Self { withheld, ..self }
    }

    /// Whether the replays made through this handle leave out a message.
    pub fn withholds(&self, message: &bellwether_message::Envelope) -> bool {
        self.withheld.as_ref().is_some_and(|withheld| withheld.has(message))
    }

    /// Whether the replays made through this handle read history.
    pub fn reads_history(&self) -> bool {
        self.reads_history
    }

    /// Whether a replay through this handle may have to wait for the disk with the history, which also has the copies.
    pub fn history_may_block(&self) -> bool {
        let mut disks = self
            .inner
            .exchanges
            .iter()
            .filter_map(|of| of.history.get().or(of.store.get()));
        self.reads_history && disks.any(|files| files.may_block())
    }

    /// The [history](Self::attach_history) of an instance in memory, if this handle reads history and the disk answers.
    pub fn history(&self, instance: Instance) -> Option<&Arc<dyn FeedStore>> {
        let history = self.exchange(instance).history.get();
        history
            .filter(|history| self.reads_history && self.store(instance).is_none() && !history.metrics().is_unreadable)
    }

    /// Records that the messages of this node's feed up to `seq` are on disk, and that the disk takes more.
    pub fn set_stored(&self, instance: Instance, seq: u64) {
        let exchange = self.exchange(instance);
        exchange.lock().backlog.set_stored(seq);
        exchange.progress.send_replace(StoredProgress {
            stored: seq,
            problem: None,
        });
        // Last, so that no message that is accepted again is answered with the problem before.
        exchange.lock().storage_problem = None;
    }

    /// Records that messages cannot be stored. Publishes are refused until some are [stored](Self::set_stored) again.
    pub fn set_storage_problem(&self, instance: Instance, problem: StorageProblem) {
        let exchange = self.exchange(instance);
        exchange.lock().storage_problem = Some(problem);
        exchange
            .progress
            .send_modify(|progress| progress.problem = Some(problem));
    }

    /// Why publishes are refused at present, if it is because of the disk.
    pub fn storage_problem(&self, instance: Instance) -> Option<StorageProblem> {
        self.exchange(instance).lock().storage_problem()
    }

    /// Waits until a message that this node has published is on disk. In an instance in memory, that is when the
    /// [spools](crate::Spools) that need it have written it, or their disk is broken. Returns at once for messages of earlier
    /// epochs, which are known because they are on disk. Cancel safe.
    ///
    /// # Errors
    /// [`NotStored`]: the message is published, but may be lost with the node.
    pub async fn stored(&self, id: &MessageId) -> Result<(), NotStored> {
        let is_present = id.epoch == self.source().epoch || self.has_continued(id.epoch);
        if !is_present {
            return Ok(());
        }
        self.spools().written(id.instance, id.seq..=id.seq).await;
        if self.store(id.instance).is_none() {
            return Ok(());
        }
        let mut progress = self.exchange(id.instance).progress.subscribe();
        let is_decided = |progress: &StoredProgress| progress.stored >= id.seq || progress.problem.is_some();
        let problem = match progress.wait_for(is_decided).await {
            Ok(progress) if progress.stored >= id.seq => return Ok(()),
            Ok(progress) => progress.problem,
            // The sender lives as long as the broker.
            Err(_) => None,
        };
        Err(NotStored {
            id: id.clone(),
            problem: problem.unwrap_or(StorageProblem::Failed),
        })
    }

    /// Waits until all messages are on disk that this node has published in an instance so far. Cancel safe.
    ///
    /// # Errors
    /// [`NotStored`], with the last of them.
    pub async fn all_stored(&self, instance: Instance) -> Result<(), NotStored> {
        let last = (self.source().epoch, self.head(instance));
        self.spools().written(instance, 0..=last.1).await;
        self.stored(&self.exchange(instance).id_of(last)).await
    }
}
