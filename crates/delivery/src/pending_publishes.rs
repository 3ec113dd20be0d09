//! The pending publishes of one client: started in order, and finished once the requested confirmations have arrived.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bellwether::event_types::Checked;
use bellwether::publishing::Wakeups;
use bellwether::{Delivery, MessageId, Node};
use bellwether_access::Session;
use bellwether_lock::Mutex;

use crate::own_messages::OwnMessages;
use crate::publication::Publication;
use crate::publish_receipt::PublishReceipt;
use crate::refusal::Refusal;
use crate::together::Alike;

/// Maximum number of messages waiting for confirmations. At the limit, no further message is read.
const MAX_PENDING: usize = 256;
/// Maximum size of their payloads. One message may exceed it.
const MAX_PENDING_BYTES: usize = 4 << 20;
/// Runs of its own messages that a subscription without echo can be behind.
const OWN_RANGES: usize = 1_024;

/// The result of publishing one message.
pub type Outcome = Result<PublishReceipt, Refusal>;

/// Pending publishes in order, each with the label by which the client knows it.
pub struct PendingPublishes<L> {
    pending: VecDeque<PendingPublish<L>>,
    bytes: usize,
    /// Set once the client has asked for a subscription without echo.
    own: Option<Arc<Mutex<OwnMessages<OWN_RANGES>>>>,
}

struct PendingPublish<L> {
    label: L,
    bytes: usize,
    progress: Arc<Progress>,
    state: State,
}

/// How far a message is.
#[derive(Debug, Default)]
struct Progress {
    /// Set when its turn has come. Until then, other nodes are asked for it, and further messages may start.
    is_admitting: AtomicBool,
    /// Set once the message is published or refused. Later ones must not be published before, to keep the order, but need
    /// not wait for its disk and its confirmations.
    is_published: AtomicBool,
}

impl Progress {
    fn is_published(&self) -> bool {
        self.is_published.load(Ordering::Relaxed)
    }
}

enum State {
    Running(Pin<Box<dyn Future<Output = Outcome> + Send>>),
    Done(Outcome),
}

impl<L> PendingPublish<L> {
    /// Ready when the result is known.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let State::Running(publishing) = &mut self.state {
            self.state = State::Done(std::task::ready!(publishing.as_mut().poll(context)));
        }
        Poll::Ready(())
    }
}

impl<L> Default for PendingPublishes<L> {
    fn default() -> Self {
        Self {
            pending: VecDeque::new(),
            bytes: 0,
            own: None,
        }
    }
}

impl<L> PendingPublishes<L> {
    /// Whether another message may start: the limits are not reached, and the latest message is published, or waits for
    /// its turn.
    pub fn has_capacity(&self) -> bool {
        !self.is_full()
            && self
                .pending
                .back()
                .is_none_or(|last| last.progress.is_published() || !last.progress.is_admitting.load(Ordering::Relaxed))
    }

    /// Whether all messages are published or refused. They may still wait for their disk, or for confirmations.
    pub fn are_published(&self) -> bool {
        self.pending.back().is_none_or(|last| last.progress.is_published())
    }

    /// Drops the messages that are not published yet, so that they never are.
    pub fn drop_unpublished(&mut self) {
        while let Some(dropped) = self.pending.pop_back_if(|last| !last.progress.is_published()) {
            self.bytes -= dropped.bytes;
        }
    }

    /// Whether the maximum number or size of pending messages is reached.
    pub fn is_full(&self) -> bool {
        self.pending.len() >= MAX_PENDING || self.bytes >= MAX_PENDING_BYTES
    }

    /// Size of the pending payloads.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether no publish is pending.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// From now on, remembers which messages are the client's [own](Self::is_own).
    pub fn remember_own(&mut self) {
        self.own.get_or_insert_default();
    }

    /// Whether a delivery is a message that was published here.
    pub fn is_own(&self, delivery: &Delivery, node: &Node) -> bool {
        let (Some(own), Delivery::Message(message)) = (&self.own, delivery) else {
            return false;
        };
        let source = message.source();
        (&source.node, source.epoch) == (node.id(), node.epoch())
            && own.lock().contains(message.instance(), message.seq())
    }

    /// Starts to publish a message. If it is invalid already, its error takes its place in the order.
    pub fn start(
        &mut self,
        context: &mut Context<'_>,
        label: L,
        publication: Result<Publication, Refusal>,
        node: &Node,
        session: &Arc<Session>,
    ) {
        let mut bytes = 0;
        let previous = self.pending.back().map(|previous| previous.progress.clone());
        let mut progress = Arc::new(Progress::default());
        let state = match publication {
            Err(err) => {
                // The next message waits for the messages before the invalid one.
                match previous {
                    Some(previous) => progress = previous,
                    None => progress.is_published.store(true, Ordering::Relaxed),
                }
                State::Done(Err(err))
            }
            Ok(mut publication) => {
                bytes = publication.draft.payload.len();
                let (node, session, progress) = (node.clone(), session.clone(), progress.clone());
                let own = self.own.clone();
                let remember = move |id: &MessageId| own.iter().for_each(|own| own.lock().record(id.instance, id.seq));
                let mut publishing = Box::pin(async move {
                    let searched = publication.search(&node, &session).await;
                    // `publish_next` polls it once the previous message is published.
                    poll_fn(
                        |_| match previous.as_ref().is_none_or(|previous| previous.is_published()) {
                            true => Poll::Ready(()),
                            false => Poll::Pending,
                        },
                    )
                    .await;
                    progress.is_admitting.store(true, Ordering::Relaxed);
                    let admitted = match &searched {
                        Ok(searched) => publication.admit(searched, &node, &session).await,
                        Err(_) => Ok(Checked::default()),
                    };
                    progress.is_published.store(true, Ordering::Relaxed);
                    let _checked = admitted?;
                    // On its first poll, which follows at once.
                    publication
                        .publish_admitted(searched?, &node, &session, &remember)
                        .await
                });
                match publishing.as_mut().poll(context) {
                    Poll::Ready(outcome) => State::Done(outcome),
                    Poll::Pending => State::Running(publishing),
                }
            }
        };
        self.bytes += bytes;
        self.pending.push_back(PendingPublish {
            label,
            bytes,
            progress,
            state,
        });
    }

    /// [Publishes messages together](Publication::publish_together), if it is their turn, and returns how many. They have one result,
    /// with the id of the first; `label` gets their number.
    pub fn start_together<'a>(
        &mut self,
        label: impl FnOnce(usize) -> L,
        model: &mut Publication,
        alike: Alike<'_, impl Iterator<Item = &'a [u8]>>,
        (node, session): (&Node, &Session),
        wakeups: &mut Wakeups,
    ) -> usize {
        if !self.are_published() {
            return 0;
        }
        let seqs = model.publish_together(alike, node, session, wakeups);
        if seqs.is_empty() {
            return 0;
        }
        let instance = model.instance;
        if let Some(own) = &self.own {
            seqs.clone().for_each(|seq| own.lock().record(instance, seq));
        }
        let last = node.internals().id_of(instance, seqs.end - 1);
        let is_unwritten = node.internals().is_unwritten(&last);
        let written = seqs.start..=last.seq;
        let receipt = PublishReceipt::of(MessageId {
            seq: seqs.start,
            ..last
        });
        let state = match is_unwritten.then(|| node.clone()) {
            None => State::Done(Ok(receipt)),
            Some(node) => State::Running(Box::pin(async move {
                node.internals().spooled(instance, written).await;
                Ok(receipt)
            })),
        };
        // That of the previous message says the same.
        let progress = self
            .pending
            .back()
            .map(|previous| previous.progress.clone())
            .unwrap_or_default();
        progress.is_published.store(true, Ordering::Relaxed);
        let count = seqs.count();
        self.pending.push_back(PendingPublish {
            label: label(count),
            bytes: 0,
            progress,
            state,
        });
        count
    }

    /// The result of the oldest message.
    pub fn poll_first(&mut self, context: &mut Context<'_>) -> Poll<(L, Outcome)> {
        self.poll_at(0, context)
    }

    /// Ready when another message may start.
    pub fn poll_capacity(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.publish_next(context);
        match self.has_capacity() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }

    /// Polls the messages whose turn it is to be published, even if earlier ones are still pending.
    fn publish_next(&mut self, context: &mut Context<'_>) {
        if self.are_published() {
            return;
        }
        for next in &mut self.pending {
            if !next.progress.is_published() {
                let _ = next.poll(context);
            }
            if !next.progress.is_published() {
                return;
            }
        }
    }

    /// The result of any message that is finished.
    pub fn poll_any(&mut self, context: &mut Context<'_>) -> Poll<(L, Outcome)> {
        for at in 0..self.pending.len() {
            if let Poll::Ready(done) = self.poll_at(at, context) {
                return Poll::Ready(done);
            }
        }
        Poll::Pending
    }

    /// Pending if there is no message at this index.
    fn poll_at(&mut self, at: usize, context: &mut Context<'_>) -> Poll<(L, Outcome)> {
        let Some(pending) = self.pending.get_mut(at) else {
            return Poll::Pending;
        };
        std::task::ready!(pending.poll(context));
        match self.pending.remove(at) {
            Some(PendingPublish {
                label,
                bytes,
                state: State::Done(outcome),
                ..
            }) => {
                self.bytes -= bytes;
                Poll::Ready((label, outcome))
            }
            _ => Poll::Pending,
        }
    }
}
