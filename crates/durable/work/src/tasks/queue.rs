//! Removes the messages of a queue that its groups are done with, at its home. One task does so for all groups of the
//! queue, by the [rule](crate::rules::queue).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::READ_AGAIN_AFTER;
use bellwether_streams::{StreamFeed, StreamId};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::LOG_TARGET;
use super::group::Group;
use super::groups::Groups;
use super::retention::AGAIN_AFTER;
use crate::rules::queue::{Candidates, Decision};

/// Pause after a round that has removed nothing. Each round asks all groups, so there must not be one for each answer.
const COLLECT_FOR: Duration = Duration::from_millis(5);
/// Interval at which a queue looks whether its groups are ready, after a start or a change.
const READY_POLL: Duration = Duration::from_millis(50);

/// The candidates that the groups of a queue have named since its last round. They are ranges of the stream's numbers, so
/// the stream bounds their size.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// The term of the stream. In another term, the same numbers may be other messages.
    pub(super) term: u64,
    candidates: Mutex<Candidates>,
    wake: Notify,
}

impl Inbox {
    pub(super) fn add(&self, candidates: &Candidates) {
        self.candidates.lock().add(candidates);
        self.wake.notify_one();
    }
}

/// A queue whose home is this node, in one term.
#[derive(Debug)]
pub(super) struct Queue {
    stream: StreamId,
    all_groups: Groups,
    /// The groups of this queue. `None`: they have to be listed again.
    groups: Option<Vec<Arc<Group>>>,
    group_changes: watch::Receiver<()>,
    inbox: Arc<Inbox>,
}

/// Why a round has ended before it has decided on all candidates.
#[derive(Debug)]
enum Interruption {
    /// It is not known yet what each group needs.
    NotReady,
    /// The stream cannot be opened. It reports the cause itself.
    Closed,
    Failed(io::Error),
}

impl Interruption {
    fn failed(err: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Failed(io::Error::other(err))
    }
}

impl Queue {
    pub(super) fn new(all_groups: Groups, stream: StreamId, term: u64) -> Self {
        let inbox = Arc::new(Inbox {
            term,
            ..Inbox::default()
        });
        all_groups.set_inbox(stream, &inbox);
        Self {
            stream,
            group_changes: all_groups.changes(),
            all_groups,
            groups: None,
            inbox,
        }
    }

    /// Removes messages until the future is dropped.
    pub(super) async fn run(mut self) {
        loop {
            match self.round().await {
                Ok(true) => {}
                Ok(false) => sleep(COLLECT_FOR).await,
                Err(Interruption::NotReady) => {
                    sleep(READY_POLL).await;
                    continue;
                }
                Err(Interruption::Closed) => {
                    sleep(READ_AGAIN_AFTER).await;
                    continue;
                }
                Err(Interruption::Failed(err)) => {
                    tracing::warn!(target: LOG_TARGET, stream = %self.stream, %err, "messages that are done cannot be removed from their stream: this is tried again");
                    sleep(AGAIN_AFTER).await;
                    continue;
                }
            }
            tokio::select! {
                () = self.inbox.wake.notified() => {}
                Ok(()) = self.group_changes.changed() => self.groups = None,
            }
        }
    }

    /// Decides on the candidates in the inbox. Returns whether it has removed any.
    async fn round(&mut self) -> Result<bool, Interruption> {
        self.list_groups()?;
        // Without candidates, the stream need not be opened.
        if self.inbox.candidates.lock().is_empty() {
            return Ok(false);
        }
        let feed = self.open().await?;
        let named = std::mem::take(&mut *self.inbox.candidates.lock());
        let mut candidates = Candidates {
            done: feed.kept_among(&named.done),
            released: feed.kept_among(&named.released),
        };
        let mut after = 0;
        let mut has_removed = false;
        while let Some((window, numbers)) = candidates.window_after(after) {
            match self.remove_among(&feed, &window, numbers).await {
                Ok(has_removed_more) => has_removed |= has_removed_more,
                Err(interruption) => {
                    candidates.done.remove_through(after);
                    candidates.released.remove_through(after);
                    self.inbox.add(&candidates);
                    return Err(interruption);
                }
            }
            (_, after) = numbers;
            // A window that neither reads nor removes has not waited for anything.
            tokio::task::yield_now().await;
        }
        Ok(has_removed)
    }

    /// The present groups of the queue. Each of them reports to the inbox.
    fn list_groups(&mut self) -> Result<&[Arc<Group>], Interruption> {
        if self.groups.is_none() || self.group_changes.has_changed().unwrap_or_default() {
            self.group_changes.mark_unchanged();
            let mut groups = self.all_groups.all();
            groups.retain(|group| group.stream().is_some_and(|(_, id)| id == self.stream));
            let reporting = groups.iter().filter(|group| group.report_to(&self.inbox));
            self.groups = (reporting.count() == groups.len()).then_some(groups);
        }
        self.groups.as_deref().ok_or(Interruption::NotReady)
    }

    async fn open(&self) -> Result<StreamFeed, Interruption> {
        let feed = self
            .all_groups
            .streams()
            .served()
            .feed(self.stream, self.inbox.term)
            .await;
        let feed = feed.ok().flatten().ok_or(Interruption::Closed)?;
        // A group that was created while this node was away would never get the messages that are removed before the node
        // learns of the group.
        let knows_groups = !feed.may_have_unknown_groups() || self.all_groups.has_learned_groups();
        knows_groups.then_some(feed).ok_or(Interruption::NotReady)
    }

    /// Removes what it can of the candidates in one window. Returns whether there was anything.
    async fn remove_among(
        &mut self,
        feed: &StreamFeed,
        candidates: &Candidates,
        numbers: (u64, u64),
    ) -> Result<bool, Interruption> {
        // The stream follows new settings a moment before or after this task is started or ended for them.
        if !feed.removes_done() {
            return Err(Interruption::NotReady);
        }
        // A stream with copies keeps the messages of dead letters, because the dead letters themselves are not copied with
        // the stream.
        let keeps_dead = feed.has_copies();
        let term = self.inbox.term;
        let groups = self.list_groups()?.iter();
        let claims: Option<Vec<_>> = groups.map(|group| group.claim(term, numbers, keeps_dead)).collect();
        let mut decision = Decision::new(candidates, claims.ok_or(Interruption::NotReady)?);
        let mut after = 0;
        while let Some((first, last)) = decision.to_read(after) {
            let (messages, through) = feed.read_again(first, last).await.map_err(Interruption::failed)?;
            if through < first {
                return Err(Interruption::Failed(io::ErrorKind::UnexpectedEof.into()));
            }
            for message in &messages {
                decision.on_topic(message.seq(), message.topic());
            }
            after = through;
        }
        let removable = decision.into_removable();
        feed.remove(&removable).await.map_err(Interruption::failed)?;
        Ok(!removable.is_empty())
    }
}
