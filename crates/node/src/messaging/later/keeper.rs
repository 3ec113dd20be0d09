//! The task that keeps the messages to publish later, and publishes them when they are due.

use std::borrow::Cow;
use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{LaterMessage, PublishError, Schedule, StorageProblem};
use bellwether_lock::Mutex;
use bellwether_message::{IDEMPOTENCY_KEY, LaterId, MessageId, NodeId};
use bellwether_store::{DiskTrouble, Journal};
use tokio::sync::mpsc;

use super::journal::HostTime;
use super::writing::JournalWriter;
use super::{AcceptedLater, CancelError, LaterError, REQUESTS, Request, ResultSender, Share, journal};
use crate::hooks;
use crate::messaging::publishing::Attempt;
use crate::node::Node;

/// Messages that are published before requests have their turn.
const PUBLISHED_AT_ONCE: usize = 256;
/// Pause before a message is tried again that could not be published when it was due, because of the disk or a full spool.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Pause before a message is tried again while the disk or its stream is behind.
const RETRY_BEHIND_AFTER: Duration = Duration::from_millis(100);
/// Pause before a message is tried again that breaks a limit, which may have been lowered since.
const RETRY_INVALID_AFTER: Duration = Duration::from_secs(10 * 60);
/// Longest wait for the last messages that are published to be known as stored. They are, unless the disk has a
/// problem.
const SETTLE_WITHIN: Duration = Duration::from_secs(1);

/// Keeps the messages, and publishes them when they are due.
pub(crate) struct Keeper {
    schedule: Arc<Mutex<Schedule>>,
    requests: mpsc::Receiver<Request>,
    journal: JournalWriter<Waiter>,
    /// Whether a write to the disk hangs.
    disk_hangs: bool,
    /// Whether messages were accepted that the journal may lack.
    has_unwritten: bool,
    /// Number of the last message accepted in this epoch.
    accepted: u64,
    /// Messages that are published, but perhaps not stored yet.
    published: Vec<Published>,
    storing: Option<Storing>,
}

/// A client that waits until its change is written.
enum Waiter {
    Added {
        accepted: AcceptedLater,
        /// Whether the instance is on disk. Otherwise the message is accepted although the disk is broken.
        needs_disk: bool,
        answer: ResultSender<AcceptedLater, LaterError>,
    },
    Cancelled(LaterMessage, ResultSender<LaterMessage, CancelError>),
}

/// Waits until published messages are stored.
type Storing = Pin<Box<dyn Future<Output = Stored> + Send>>;

/// The messages that are stored, and the messages that are not.
type Stored = (Vec<LaterId>, Vec<Published>);

/// A message that was due, and its id once it was published. Without one, nothing is published.
type Published = (LaterId, Option<MessageId>);

impl Keeper {
    pub(super) fn new(
        schedule: Arc<Mutex<Schedule>>,
        requests: mpsc::Receiver<Request>,
        journal: Result<Journal, String>,
    ) -> Self {
        Self {
            schedule,
            requests,
            journal: JournalWriter::new(journal),
            disk_hangs: false,
            has_unwritten: false,
            accepted: 0,
            published: Vec::new(),
            storing: None,
        }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(mut self, node: Node) {
        self.accepted = first_number(node.id());
        if node.messaging().spools.unsynced.was_left_unsynced() && self.schedule.lock().all().next().is_some() {
            // A rewrite is synced.
            self.journal.rewrite();
        }
        let mut requests = Vec::new();
        let mut troubles = node.messaging().disk_health.changes();
        loop {
            self.follow_clock(&node);
            let takes_requests = self.journal.queued() < REQUESTS;
            let pause = self.schedule.lock().pause(node.broker().timestamp(), node.uptime());
            let due = async {
                match pause {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => pending().await,
                }
            };
            let stored = async {
                match &mut self.storing {
                    Some(storing) => storing.await,
                    None => pending().await,
                }
            };
            tokio::select! {
                // The node has the other end, so there is always a request to wait for.
                _ = self.requests.recv_many(&mut requests, REQUESTS), if takes_requests => {
                    self.carry_out(&node, &mut requests).await;
                }
                (written, waiters) = self.journal.next(&node, &self.schedule) => self.on_written(&node, &written, waiters),
                stored = stored => self.on_stored(stored),
                _ = troubles.changed() => {
                    let hangs = *troubles.borrow_and_update() == Some(DiskTrouble::Hangs);
                    self.on_disk_trouble(&node, hangs);
                }
                () = due => {}
            }
            self.publish_due(&node);
        }
    }

    /// Writes all messages again if the clock was set: messages with a delay are due at another time by the new clock.
    /// After a restart of the host, nothing else would show when.
    fn follow_clock(&mut self, node: &Node) {
        if self
            .schedule
            .lock()
            .follow_clock(node.broker().timestamp(), node.uptime())
        {
            self.journal.rewrite();
        }
    }

    fn is_disk_broken(&self) -> bool {
        self.disk_hangs || self.journal.has_failed()
    }

    /// Carries out requests together, so that they wait for one write.
    async fn carry_out(&mut self, node: &Node, requests: &mut Vec<Request>) {
        self.follow_clock(node);
        let now = HostTime::at(node.broker().timestamp());
        let mut stop = None;
        for request in requests.drain(..) {
            // If an answer cannot be sent, its client is gone.
            match request {
                Request::Add(message, first_sent, share, answer) => {
                    let needs_disk = node.is_on_disk(message.instance);
                    match self.add(node, &now, message, first_sent, share) {
                        Ok((accepted, record)) => {
                            let waiter = Waiter::Added {
                                accepted,
                                needs_disk,
                                answer,
                            };
                            self.write(node, record, waiter, needs_disk);
                        }
                        Err(err) => drop(answer.send(Err(err))),
                    }
                }
                Request::Cancel(id, answer) => {
                    let mut schedule = self.schedule.lock();
                    let message = schedule.waiting(id).is_some().then(|| schedule.remove(id)).flatten();
                    drop(schedule);
                    match message {
                        Some(message) => {
                            // A cancelled message must not come back, so only one that is in memory does without a sync.
                            let needs_disk = message.is_on_disk;
                            self.write(
                                node,
                                Some(journal::removed(id)),
                                Waiter::Cancelled(message, answer),
                                needs_disk,
                            );
                        }
                        None => drop(answer.send(Err(CancelError::Unknown { id }))),
                    }
                }
                Request::Stop(answer) => stop = Some(answer),
            }
        }
        if let Some(answer) = stop {
            self.finish(node).await;
            let _ = answer.send(());
            // Refuses further requests, until the node drops this task.
            while let Some(request) = self.requests.recv().await {
                drop(request);
            }
        }
    }

    /// Has a change written. Only a change that `needs_disk` waits for a disk that has failed, and none for one that hangs.
    fn write(&mut self, node: &Node, record: Option<Vec<u8>>, waiter: Waiter, needs_disk: bool) {
        if self.disk_hangs || (self.journal.has_failed() && !needs_disk) {
            self.journal.rewrite();
            self.answer(node, waiter, &Err(io::Error::other("the disk hangs")));
        } else {
            self.journal.add(record, waiter, needs_disk);
        }
    }

    fn on_disk_trouble(&mut self, node: &Node, hangs: bool) {
        self.disk_hangs = hangs;
        if hangs {
            let goes_on = |waiter: &Waiter| matches!(waiter, Waiter::Added { needs_disk: false, .. });
            for waiter in self.journal.take_waiters(goes_on) {
                self.answer(node, waiter, &Err(io::ErrorKind::TimedOut.into()));
            }
        }
    }

    fn on_written(&mut self, node: &Node, written: &io::Result<()>, waiters: Vec<Waiter>) {
        if let Err(err) = written {
            tracing::debug!(%err, "cannot write the messages to publish later; it is tried again");
        }
        waiters
            .into_iter()
            .for_each(|waiter| self.answer(node, waiter, written));
        if self.has_unwritten && self.journal.is_current() {
            self.has_unwritten = false;
            self.schedule.lock().set_all_on_disk();
        }
    }

    /// Answers a client, and takes its change back if that needs the disk and is not written.
    fn answer(&mut self, node: &Node, waiter: Waiter, written: &io::Result<()>) {
        let mut schedule = self.schedule.lock();
        match (waiter, written) {
            (Waiter::Added { accepted, answer, .. }, Ok(())) => drop(answer.send(Ok(accepted))),
            (
                Waiter::Added {
                    accepted,
                    needs_disk,
                    answer,
                },
                Err(err),
            ) => {
                // A message that was due at once is published by now.
                if needs_disk && schedule.waiting(accepted.id).is_some() {
                    if !accepted.is_duplicate {
                        schedule.remove(accepted.id);
                    }
                    return drop(answer.send(Err(LaterError::Storage { source: copy_of(err) })));
                }
                if !accepted.is_duplicate {
                    schedule.set_in_memory(accepted.id);
                    self.has_unwritten = true;
                    hooks::on_delayed(node);
                }
                drop(answer.send(Ok(accepted)));
            }
            (Waiter::Cancelled(message, answer), Err(err)) if message.is_on_disk => {
                schedule.add(message, node.broker().timestamp(), node.uptime());
                drop(answer.send(Err(CancelError::Storage { source: copy_of(err) })));
            }
            (Waiter::Cancelled(message, answer), _) => drop(answer.send(Ok(message))),
        }
    }

    /// Writes and syncs the last changes, because the node stops.
    async fn finish(&mut self, node: &Node) {
        // The first round may find a wait that began before the last messages were published.
        for _ in 0..2 {
            self.begin_storing(node);
            if let Some(storing) = self.storing.take()
                && let Ok(stored) = tokio::time::timeout(SETTLE_WITHIN, storing).await
            {
                self.on_stored(stored);
            }
        }
        // The first write may be one that is running.
        for _ in 0..2 {
            if self.journal.has_more() {
                self.journal.hurry();
                let (written, waiters) = self.journal.next(node, &self.schedule).await;
                self.on_written(node, &written, waiters);
            }
        }
    }

    /// Adds a message to the schedule. Also returns the record that has to be written before it counts as accepted.
    fn add(
        &mut self,
        node: &Node,
        now: &HostTime,
        mut message: LaterMessage,
        first_sent: Option<Duration>,
        share: Share,
    ) -> Result<(AcceptedLater, Option<Vec<u8>>), LaterError> {
        let mut schedule = self.schedule.lock();
        if let Some(key) = message.draft.headers.view().idempotency_key()
            && let Some(known) = schedule.with_key(message.instance, message.draft.topic.as_str(), key)
        {
            let accepted = AcceptedLater {
                id: known.id,
                due: known.due,
                is_duplicate: true,
            };
            return Ok((accepted, None));
        }
        let attempt = Attempt { key: None, first_sent };
        if let Some(id) = node
            .internals()
            .published_before(message.instance, &message.draft, attempt)?
        {
            return Err(LaterError::Published { id });
        }
        if node.broker().refuses_publishes_in(message.instance) {
            return Err(PublishError::Closed.into());
        }
        let mut draft = Cow::Borrowed(&*message.draft);
        node.event_types().admit(message.instance, &mut draft)?;
        if let Cow::Owned(numbered) = draft {
            message.draft = Arc::new(numbered);
        }
        if !schedule.has_capacity_for(&message) {
            return Err(LaterError::Full);
        }
        if !schedule.is_within(share, &message) {
            return Err(LaterError::ShareUsed);
        }
        self.accepted += 1;
        message.id.number = self.accepted;
        if message.draft.headers.view().idempotency_key().is_none() {
            // If the headers have no space for it, the message may come twice after a crash.
            let _ = Arc::make_mut(&mut message.draft)
                .headers
                .push(IDEMPOTENCY_KEY, &message.id.to_string());
        }
        let accepted = AcceptedLater {
            id: message.id,
            due: message.due,
            is_duplicate: false,
        };
        let record = Some(journal::added(&message, now));
        schedule.add(message, node.broker().timestamp(), node.uptime());
        Ok((accepted, record))
    }

    fn publish_due(&mut self, node: &Node) {
        for _ in 0..PUBLISHED_AT_ONCE {
            let next = self.schedule.lock().next_due(node.broker().timestamp(), node.uptime());
            let Some(message) = next else { break };
            let id = message.id;
            let published = match node.publish_accepted(message.instance, &message.draft) {
                Ok(published) => Some(published.id),
                // A log entry that a published log filter excludes.
                Err(PublishError::Excluded { .. }) => None,
                Err(err) => {
                    let pause = match err {
                        PublishError::Storage(StorageProblem::Behind) => RETRY_BEHIND_AFTER,
                        PublishError::Closed | PublishError::Storage(_) | PublishError::SpoolFull { .. } => RETRY_AFTER,
                        _ => {
                            tracing::warn!(%id, instance = %message.instance, %err, "a message that is due cannot be published now");
                            RETRY_INVALID_AFTER
                        }
                    };
                    self.schedule.lock().postpone(id, node.uptime() + pause);
                    continue;
                }
            };
            self.published.push((id, published));
        }
        self.begin_storing(node);
    }

    fn begin_storing(&mut self, node: &Node) {
        if self.storing.is_none() && !self.published.is_empty() {
            let published = std::mem::take(&mut self.published);
            self.storing = Some(Box::pin(wait_for_disk(node.clone(), published)));
        }
    }

    /// Forgets messages that are published for certain.
    fn on_stored(&mut self, (stored, missing): Stored) {
        self.storing = None;
        self.published.extend(missing);
        for id in &stored {
            self.schedule.lock().remove(*id);
        }
        let is_disk_broken = self.is_disk_broken();
        self.journal
            .add_unawaited(stored.into_iter().map(journal::removed), is_disk_broken);
    }
}

/// The number before a node's first message. Nodes that have started in the same millisecond have the same epoch, and
/// their messages need different ids all the same.
fn first_number(node: &NodeId) -> u64 {
    let name = node.as_str().bytes();
    let mixed = name.fold(0, |mixed, byte| (mixed * 31 + u64::from(byte)) % 9_973);
    mixed * 1_000_000
}

/// Waits for the disk. One that has not taken a message may do so later, or only once the node is restarted.
async fn wait_for_disk(node: Node, published: Vec<Published>) -> Stored {
    let (mut stored, mut missing) = (Vec::new(), Vec::new());
    let mut may_be_unsynced = false;
    for (later, id) in published {
        may_be_unsynced |= id.as_ref().is_some_and(|id| !node.is_on_disk(id.instance));
        let is_stored = match &id {
            Some(id) => node.stored(id).await.is_ok(),
            None => true,
        };
        match is_stored {
            true => stored.push(later),
            false => missing.push((later, id)),
        }
    }
    // Otherwise a power failure could take a message from its spools when the journal has dropped it already.
    if may_be_unsynced {
        node.messaging().spools.sync().await;
    }
    if stored.is_empty() {
        tokio::time::sleep(RETRY_AFTER).await;
    }
    (stored, missing)
}

/// Copies an error, for each of the publishers that wait for one write.
fn copy_of(err: &io::Error) -> io::Error {
    io::Error::new(err.kind(), err.to_string())
}
