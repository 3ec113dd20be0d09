//! A subscription: a stream of deliveries.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

use bellwether_message::{Envelope, Instance, Pattern, Source, SubscriptionScope};
use futures_core::Stream;

use crate::broker::{Exchange, LastSeq};
use crate::delivery::{Delivery, GapCause};
use crate::gates::SourceSlot;
use crate::pattern_group::PatternGroup;
use crate::queue_member::QueueMember;
use crate::ring::{CursorId, Read};

/// Delivers the messages that match its patterns, in feed order, until it is dropped or the node stops.
///
/// Unread messages wait in a buffer bounded by the instance's settings. When it overflows, the oldest are dropped, and
/// one [gap](crate::Gap) per feed states exactly how many. With [`Overflow::Disconnect`](crate::Overflow) the stream
/// then ends. Dropping the subscription unsubscribes.
#[derive(Debug)]
pub struct Subscription {
    exchange: Arc<Exchange>,
    group: Arc<PatternGroup>,
    cursor: CursorId,
    since: Since,
    /// Deliveries taken from the ring and not yet returned.
    ready: VecDeque<Delivery>,
    /// Only for an [embedded member](crate::embedded_members) of a queue group.
    has_read: Option<Arc<AtomicBool>>,
}

/// The feeds as they were when a subscription began.
#[derive(Debug)]
pub(crate) struct Since {
    /// The last seq of each feed. The subscription receives later messages.
    pub(crate) last_seqs: Box<[LastSeq]>,
    /// The sources with which its group was catching up.
    pub(crate) catching_up: Box<[Arc<Source>]>,
}

/// A subscribe that waits for other nodes. Dropping this says that it is answered: a subscription that catches up then
/// fetches what nodes publish before they confirm it.
#[derive(Debug)]
pub struct Answering(Weak<PatternGroup>);

impl Drop for Answering {
    fn drop(&mut self) {
        if let Some(group) = self.0.upgrade()
            && let Some(catch_ups) = &mut group.lock().catch_ups
        {
            catch_ups.is_answered = true;
        }
    }
}

/// The seq from which a subscription receives a feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// Node and epoch that write the feed.
    pub source: Arc<Source>,
    /// Every match is delivered from this seq on; `None` while the source has not confirmed.
    pub live_from: Option<u64>,
}

/// How far the feeds had come at one moment, also by messages that do not match a subscription.
#[derive(Debug, Clone)]
pub struct Progress {
    /// The feeds that have not ended, this node's first. Each has the seq up to which all deliveries were in the buffer of
    /// the subscription, or `None` while its source has not confirmed, or earlier messages may follow.
    pub feeds: Vec<(Arc<Source>, Option<u64>)>,
    /// The end of the ring at that moment.
    pub(crate) end: u64,
}

impl Subscription {
    pub(crate) fn new(exchange: Arc<Exchange>, group: Arc<PatternGroup>, cursor: CursorId, since: Since) -> Self {
        Self {
            exchange,
            group,
            cursor,
            since,
            ready: VecDeque::new(),
            has_read: None,
        }
    }

    /// Lets the broker notice when it is stalled, if it is a member of a queue group.
    pub(crate) fn watch_as_embedded_member(&mut self) {
        self.has_read = self
            .queue_member()
            .map(|member| self.exchange.embedded_members.add(member));
    }

    /// Returns the next delivery, or `None` once the node has stopped and everything was delivered, or the subscription
    /// was disconnected. Cancel safe.
    pub async fn next(&mut self) -> Option<Delivery> {
        poll_fn(|context| self.poll(Some(context.waker()))).await
    }

    /// Returns the next delivery if there is one now, without waiting.
    pub fn try_next(&mut self) -> Option<Delivery> {
        match self.poll(None) {
            Poll::Ready(delivery) => delivery,
            Poll::Pending => None,
        }
    }

    /// Appends the next deliveries to `out`, up to the one that reaches `max_bytes`. False after the last one.
    #[doc(hidden)]
    pub fn poll_many(&mut self, context: &Context<'_>, max_bytes: usize, out: &mut VecDeque<Delivery>) -> Poll<bool> {
        self.note_read();
        if self.ready.is_empty() {
            let waker = Some(context.waker());
            let read = (self.group.lock().ring).read_bytes(self.cursor, max_bytes, &mut self.ready, waker);
            ready!(self.on_read(read));
        }
        let has_some = !self.ready.is_empty();
        // Its memory goes with the deliveries, so that an idle subscription keeps none.
        match out.is_empty() {
            true => *out = std::mem::take(&mut self.ready),
            false => out.append(&mut self.ready),
        }
        Poll::Ready(has_some)
    }

    /// Appends `first`, which was returned last, and the deliveries that were read from the buffer together with it.
    pub fn append_ready(&mut self, first: Delivery, out: &mut VecDeque<Delivery>) {
        self.ready.push_front(first);
        out.append(&mut self.ready);
    }

    /// The message that the next read takes out of the buffer, where it may still become a gap.
    #[doc(hidden)]
    pub fn peek(&self) -> Option<Envelope> {
        let peek = || self.group.lock().ring.peek(self.cursor).cloned();
        self.ready.is_empty().then(peek)?
    }

    /// Number of deliveries that are ready.
    pub fn unread(&self) -> usize {
        self.ready.len() + self.group.lock().ring.unread_count(self.cursor)
    }

    /// Takes the subscription out of its queue group; does nothing if it has none. From now on it receives only
    /// messages for which other nodes chose this node before they learned of that, and only if no other subscription of
    /// this node can take them.
    pub fn leave_queue_group(&self) {
        self.exchange.remove_worker(&self.group);
    }

    /// Takes the subscription out of its queue group, as [`leave_queue_group`](Self::leave_queue_group) does, as soon
    /// as it was chosen for this many messages, including those that it has not read yet. The other members get the
    /// rest.
    pub fn leave_queue_group_after(&self, messages: u64) {
        if self.patterns().iter().any(|pattern| pattern.queue().is_some()) {
            let messages = messages.saturating_sub(self.ready.len() as u64);
            self.exchange.limit_worker(&self.group, self.cursor, messages);
        }
    }

    /// Returns a new handle, if the subscription is a member of a queue group.
    pub fn queue_member(&self) -> Option<QueueMember> {
        let is_member = self.patterns().iter().any(|pattern| pattern.queue().is_some());
        is_member.then(|| QueueMember::new(&self.exchange, &self.group))
    }

    /// Stops delivery and frees the buffer. The patterns remain part of the node's interest until the subscription is
    /// dropped.
    pub fn stop_reading(&mut self) {
        self.ready.clear();
        self.group.lock().ring.stop(self.cursor);
    }

    /// Instance subscribed to.
    pub fn instance(&self) -> Instance {
        self.exchange.instance
    }

    /// Patterns subscribed to, sorted, without duplicates.
    pub fn patterns(&self) -> &[Pattern] {
        &self.group.patterns
    }

    /// The nodes whose messages it receives. [`SubscriptionScope::Zone`] only if this node is in a zone.
    pub fn scope(&self) -> SubscriptionScope {
        self.group.scope
    }

    /// Returns the seq from which it receives each feed known at present. Earlier messages are available only by a
    /// replay.
    pub fn positions(&self) -> Vec<Position> {
        self.exchange.positions(&self.group, &self.since.last_seqs)
    }

    /// How far the feeds have come now.
    pub fn progress(&self) -> Progress {
        self.exchange.progress(&self.group)
    }

    /// Whether it has returned all deliveries from before a moment, or gaps in their place.
    pub fn has_returned(&self, progress: &Progress) -> bool {
        // The reports of an overflow come first, and have no place in the ring.
        let may_be_report = !matches!(self.ready.front(), None | Some(Delivery::Message(_)));
        let read = self.group.lock().ring.read_up_to(self.cursor);
        !may_be_report && read.is_some_and(|read| read >= progress.end + self.ready.len() as u64)
    }

    /// The sources of which it may also receive messages before their [positions](Self::positions), and of earlier epochs,
    /// because it has joined subscriptions that were catching up with them.
    pub fn joined_catch_ups(&self) -> &[Arc<Source>] {
        &self.since.catching_up
    }

    /// Returns a value to keep while the subscribe waits for other nodes.
    pub fn answering(&self) -> Answering {
        Answering(Arc::downgrade(&self.group))
    }

    /// Whether the source has confirmed to send every message that matches.
    pub fn is_confirmed_by(&self, slot: SourceSlot) -> bool {
        self.exchange.is_confirmed(slot, &self.group.patterns)
    }

    #[inline]
    fn poll(&mut self, waker: Option<&Waker>) -> Poll<Option<Delivery>> {
        self.note_read();
        match self.ready.pop_front() {
            Some(delivery) => Poll::Ready(Some(delivery)),
            None => self.read(waker),
        }
    }

    /// The ring does not see each read, because it gives many deliveries at once.
    #[inline]
    fn note_read(&self) {
        if let Some(has_read) = &self.has_read {
            has_read.store(true, Ordering::Relaxed);
        }
    }

    /// Takes the next deliveries from the ring, and returns the first. Not inlined, because most calls of
    /// [`poll`](Self::poll) do without it.
    #[inline(never)]
    fn read(&mut self, waker: Option<&Waker>) -> Poll<Option<Delivery>> {
        let read = self.group.lock().ring.read(self.cursor, &mut self.ready, waker);
        self.on_read(read).map(|()| self.ready.pop_front())
    }

    /// Counts what was read into `ready`. Ready without any deliveries after the last one.
    fn on_read(&self, read: Read) -> Poll<()> {
        match read {
            Read::Some { messages } => {
                let first = self.ready.iter().find_map(|delivery| match delivery {
                    Delivery::Message(envelope) => Some(envelope),
                    _ => None,
                });
                self.exchange.count_delivered(first, messages);
                if let Some(Delivery::Gap(gap)) = self.ready.front() {
                    self.on_gap(gap.cause, messages);
                }
                Poll::Ready(())
            }
            Read::Pending => Poll::Pending,
            Read::Closed => Poll::Ready(()),
        }
    }

    /// Records that the subscription was too slow, if that is the cause of the gap that it has read, together with this
    /// number of messages.
    fn on_gap(&self, cause: GapCause, messages: u64) {
        match cause {
            GapCause::Disconnected if messages == 0 => self.exchange.counters.disconnected.add(1),
            GapCause::SlowSubscriber => {}
            _ => return,
        }
        let client = self.group.lock().ring.client(self.cursor);
        *self.exchange.last_slow_client.lock() = client;
    }
}

impl Stream for Subscription {
    type Item = Delivery;

    #[inline]
    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        self.poll(Some(context.waker()))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.exchange.unsubscribe(&self.group, self.cursor);
    }
}
