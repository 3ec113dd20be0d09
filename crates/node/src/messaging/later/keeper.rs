//! The task that keeps the messages to publish later, and publishes them when they are due.

use std::borrow::Cow;
use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{LaterMessage, PublishError, Schedule};
use bellwether_lock::Mutex;
use bellwether_message::{IDEMPOTENCY_KEY, LaterId, MessageId, NodeId};
use bellwether_store::Journal;
use tokio::sync::mpsc;

use super::journal::HostTime;
use super::{AcceptedLater, CancelError, LaterError, REQUESTS, Request, Share, journal};
use crate::hooks;
use crate::messaging::publishing::Attempt;
use crate::node::Node;

/// Messages that are published before requests have their turn.
const PUBLISHED_AT_ONCE: usize = 256;
/// Pause before a message is tried again that could not be published when it was due, because of the disk.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Pause before a message is tried again that breaks a limit, which may have been lowered since.
const RETRY_INVALID_AFTER: Duration = Duration::from_secs(10 * 60);
/// Longest wait for the last messages that are published to be known as stored. They are, unless the disk has a
/// problem.
const SETTLE_WITHIN: Duration = Duration::from_secs(1);

/// Keeps the messages, and publishes them when they are due.
pub(crate) struct Keeper {
    schedule: Arc<Mutex<Schedule>>,
    requests: mpsc::Receiver<Request>,
    /// The journal, or why it cannot be written. One that cannot be read must not be replaced.
    journal: Result<Journal, String>,
    /// Number of the last message accepted in this epoch.
    accepted: u64,
    /// Messages of instances on disk that are published, but perhaps not stored yet.
    published: Vec<Published>,
    storing: Option<Storing>,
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
            journal,
            accepted: 0,
            published: Vec::new(),
            storing: None,
        }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(mut self, node: Node) {
        self.accepted = first_number(node.id());
        let mut requests = Vec::new();
        loop {
            self.follow_clock(&node).await;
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
                _ = self.requests.recv_many(&mut requests, REQUESTS) => self.carry_out(&node, &mut requests).await,
                stored = stored => self.on_stored(&node, stored).await,
                () = due => {}
            }
            self.publish_due(&node);
        }
    }

    /// Writes all messages again if the clock was set: messages with a delay are due at another time by the new clock.
    /// After a restart of the host, nothing else would show when.
    async fn follow_clock(&mut self, node: &Node) {
        let is_outdated = self
            .schedule
            .lock()
            .follow_clock(node.broker().timestamp(), node.uptime());
        if !is_outdated {
            return;
        }
        if let Ok(journal) = &mut self.journal {
            journal.want_rewrite();
        }
        if let Err(err) = self.store(node, Vec::new()).await {
            tracing::warn!(%err, "the clock was set, and cannot write when delayed messages are due by it");
        }
    }

    /// Carries out requests together, so that they wait for one sync.
    async fn carry_out(&mut self, node: &Node, requests: &mut Vec<Request>) {
        self.follow_clock(node).await;
        let now = HostTime::at(node.broker().timestamp());
        let (mut records, mut added, mut cancelled) = (Vec::new(), Vec::new(), Vec::new());
        let mut stop = None;
        for request in requests.drain(..) {
            match request {
                Request::Add(message, first_sent, share, answer) => {
                    let is_on_disk = message.is_on_disk;
                    match self.add(node, &now, message, first_sent, share) {
                        Ok((accepted, record)) if is_on_disk => {
                            records.extend(record);
                            added.push((accepted, answer));
                        }
                        // If an answer cannot be sent, its publisher is gone.
                        Ok((accepted, _)) => {
                            hooks::on_delayed(node);
                            drop(answer.send(Ok(accepted)));
                        }
                        Err(err) => drop(answer.send(Err(err))),
                    }
                }
                Request::Stop(keeps_waiting, answer) => stop = Some((keeps_waiting, answer)),
                Request::Cancel(id, answer) => {
                    let mut schedule = self.schedule.lock();
                    let message = schedule.waiting(id).is_some().then(|| schedule.remove(id)).flatten();
                    drop(schedule);
                    match message {
                        Some(message) if message.is_on_disk => {
                            records.push(journal::removed(id));
                            cancelled.push((message, answer));
                        }
                        Some(message) => drop(answer.send(Ok(message))),
                        None => drop(answer.send(Err(CancelError::Unknown { id }))),
                    }
                }
            }
        }
        let written = self.write(node, records).await;
        for (accepted, answer) in added {
            let outcome = match &written {
                Ok(()) => Ok(accepted),
                Err(err) => {
                    if !accepted.is_duplicate {
                        self.schedule.lock().remove(accepted.id);
                    }
                    Err(LaterError::Storage { source: copy_of(err) })
                }
            };
            let _ = answer.send(outcome);
        }
        for (message, answer) in cancelled {
            let outcome = match &written {
                Ok(()) => Ok(message),
                Err(err) => {
                    self.schedule
                        .lock()
                        .add(message, node.broker().timestamp(), node.uptime());
                    Err(CancelError::Storage { source: copy_of(err) })
                }
            };
            let _ = answer.send(outcome);
        }
        if let Some((keeps_waiting, answer)) = stop {
            if let Some(storing) = self.storing.take()
                && let Ok(stored) = tokio::time::timeout(SETTLE_WITHIN, storing).await
            {
                self.on_stored(node, stored).await;
            }
            let _ = answer.send(if keeps_waiting {
                self.keep_waiting(node).await
            } else {
                0
            });
            // Refuses further requests, until the node drops this task.
            while let Some(request) = self.requests.recv().await {
                drop(request);
            }
        }
    }

    /// Writes the messages of instances in memory, because the node stops. Returns their number if that fails.
    async fn keep_waiting(&mut self, node: &Node) -> u64 {
        let now = HostTime::at(node.broker().timestamp());
        let records: Vec<Vec<u8>> = {
            let mut schedule = self.schedule.lock();
            let in_memory: Vec<_> = schedule.all().filter(|message| !message.is_on_disk).cloned().collect();
            let records = in_memory.iter().map(|message| journal::added(message, &now)).collect();
            for mut message in in_memory {
                message.is_on_disk = true;
                schedule.remove(message.id);
                schedule.add(message, node.broker().timestamp(), node.uptime());
            }
            records
        };
        let messages = records.len() as u64;
        let Err(err) = self.write(node, records).await else {
            return 0;
        };
        tracing::error!(messages, %err, "cannot keep the messages to publish later: they are lost with this node");
        messages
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
        let record = message.is_on_disk.then(|| journal::added(&message, now));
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
                        PublishError::Closed | PublishError::Storage(_) => RETRY_AFTER,
                        _ => {
                            tracing::warn!(%id, instance = %message.instance, %err, "a message that is due cannot be published now");
                            RETRY_INVALID_AFTER
                        }
                    };
                    self.schedule.lock().postpone(id, node.uptime() + pause);
                    continue;
                }
            };
            match message.is_on_disk {
                true => self.published.push((id, published)),
                false => drop(self.schedule.lock().remove(id)),
            }
        }
        if self.storing.is_none() && !self.published.is_empty() {
            let published = std::mem::take(&mut self.published);
            self.storing = Some(Box::pin(wait_for_disk(node.clone(), published)));
        }
    }

    /// Forgets messages that are published for certain.
    async fn on_stored(&mut self, node: &Node, (stored, missing): Stored) {
        self.storing = None;
        self.published.extend(missing);
        for id in &stored {
            self.schedule.lock().remove(*id);
        }
        let removed = stored.iter().copied().map(journal::removed).collect();
        if let Err(err) = self.write(node, removed).await {
            tracing::warn!(%err, "cannot write which messages are published; it is tried again");
            // After a restart, they would be published a second time.
            self.storing = Some(Box::pin(async move {
                tokio::time::sleep(RETRY_AFTER).await;
                (stored, Vec::new())
            }));
        }
    }

    /// Writes changes that the schedule has already, and syncs them.
    async fn write(&mut self, node: &Node, records: Vec<Vec<u8>>) -> io::Result<()> {
        match records.is_empty() {
            true => Ok(()),
            false => self.store(node, records).await,
        }
    }

    /// Writes records, or in place of them all messages on disk if the journal wants that.
    async fn store(&mut self, node: &Node, records: Vec<Vec<u8>>) -> io::Result<()> {
        let while_writing = Err("an earlier write has failed: restart the node".to_owned());
        let journal = match std::mem::replace(&mut self.journal, while_writing) {
            Ok(journal) => journal,
            Err(reason) => {
                self.journal = Err(reason.clone());
                return Err(io::Error::other(reason));
            }
        };
        let records: Box<dyn Iterator<Item = Vec<u8>> + Send> = match journal.wants_rewrite() {
            true => {
                let schedule = self.schedule.lock();
                let on_disk: Vec<_> = schedule.all().filter(|message| message.is_on_disk).cloned().collect();
                let now = HostTime::at(node.broker().timestamp());
                Box::new(on_disk.into_iter().map(move |message| journal::added(&message, &now)))
            }
            false => Box::new(records.into_iter()),
        };
        let (journal, written) = journal.write(records).await?;
        self.journal = Ok(journal);
        written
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
    for (later, id) in published {
        let is_stored = match &id {
            Some(id) => node.stored(id).await.is_ok(),
            None => true,
        };
        match is_stored {
            true => stored.push(later),
            false => missing.push((later, id)),
        }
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
