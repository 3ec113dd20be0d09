//! A subscription to all nodes: an optional replay, then the live messages.

mod complete;
mod delivered;
mod live_on_some;
mod notice_times;
mod position;
mod replay;
mod replay_from;
mod search;

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bellwether_broker::{Answering, Broker, Delivery, Gap, Live, Position, Progress, SubscribeError, Withheld};
use bellwether_message::{Envelope, Instance, OnDemand, Pattern, SharedDefault, Source, SubscriptionScope};
use futures_core::Stream;
use futures_core::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

pub use self::complete::{CompleteSubscription, Received};
use self::delivered::Delivered;
use self::live_on_some::{LeftOut, LiveOnSome, Next};
pub use self::notice_times::{MissingSpan, NodeTimes, NoticeTimes};
pub use self::position::StreamPosition;
use self::replay::{Handover, Item, Locator, Paused, Subscriber};
pub use self::replay_from::{FeedPosition, ReplayFrom};
pub use self::search::Search;
use self::search::Wanted;
use crate::shared::Mesh;
use crate::supervisor::Supervisor;

/// Longest wait of a new subscription for the known nodes to confirm it.
const LIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Subscribes on this node and, with a mesh, on all others, and waits up to 2 s for the known ones to confirm, after up
/// to 5 s for this node's first join (9 s with zones). Cancel safe: dropping the future unsubscribes.
///
/// # Errors
/// [`SubscribeError`]; a queue group cannot be replayed.
pub fn subscribe<'a>(
    broker: &'a Broker,
    mesh: Option<&'a Mesh>,
    supervisor: &'a Supervisor,
    instance: Instance,
    patterns: Vec<Pattern>,
    selection: Option<Arc<dyn MessageSelection>>,
    mut from: ReplayFrom,
) -> BoxFuture<'a, Result<Subscription, SubscribeError>> {
    Box::pin(async move {
        let subscription = broker.subscribe(instance, patterns)?;
        if from != ReplayFrom::Live && subscription.patterns().iter().any(|pattern| pattern.queue().is_some()) {
            return Err(SubscribeError::QueueReplay);
        }
        let (scope, answering) = (subscription.scope(), subscription.answering());
        let patterns = subscription.patterns().to_vec();
        let search = selection.as_ref().and_then(|selection| selection.search());
        // Peers need not send their new messages for a search that ends with its replay.
        let mut live = Some(subscription).filter(|_| search.is_none_or(|search| search.query.until.is_none()));
        let mesh = mesh.map(|mesh| Mesh {
            memory_of_user: broker.user().map(|user| user.replay_memory.clone()),
            ..mesh.in_scope(scope)
        });
        if let Some(mesh) = &mesh {
            let _ = timeout(mesh.join_timeout(), mesh.joined()).await;
            if live.is_some() && !broker.answers_at_once() {
                let _ = timeout(LIVE_TIMEOUT, mesh.confirmed(instance, &patterns)).await;
            }
        }
        drop(answering);
        let times = from.take_times();
        let reported_ends = from.take_reported_ends(instance);
        let from = from.in_present_epoch(broker);
        let (locate, mut located) = (|| Locator::new(broker, mesh.clone(), instance), None);
        let wanted = match search {
            Some(search) => Some(Arc::new(Wanted::look_up(search, located.insert(locate())).await)),
            None => None,
        };
        if let Some(live) = live.take_if(|_| from == ReplayFrom::Live) {
            let mut live = Subscription::from(live).selected_by(selection);
            if wanted.is_some() {
                live.extras.wanted = wanted;
            }
            return Ok(live);
        }
        let (mut locator, mut coverage) = located.unwrap_or_else(locate);
        locator.find_copies(&mut coverage).await;
        let copied = coverage.copies.clone().into_iter();
        let absent = copied.map(|(node, (epoch, _))| Source { node, epoch }).collect();
        if let Some(live) = &mut live {
            live.stop_reading();
        }
        let (items, inbox) = mpsc::channel(replay::READ_AHEAD);
        let mut delivered = Delivered::from(from.delivered(instance));
        // Otherwise their ends would be reported before the first messages of the next epochs.
        reported_ends.iter().for_each(|(source, _)| delivered.forget(source));
        let is_resumed = matches!(
            from,
            ReplayFrom::Resume(_) | ReplayFrom::Token(..) | ReplayFrom::After(_)
        );
        let subscriber = Subscriber {
            patterns: patterns.clone(),
            selection: selection.clone(),
            wanted: wanted.clone(),
            items,
        };
        let task = replay::run((locator, coverage), subscriber, (from, times), reported_ends, live);
        supervisor.spawn("replay", task);
        let mut replaying = Subscription::replaying((instance, scope), patterns, inbox).selected_by(selection);
        let extras = &mut *replaying.extras;
        (extras.delivered, extras.absent, extras.wanted) = (delivered, absent, wanted);
        extras.is_resumed = is_resumed;
        Ok(replaying)
    })
}

/// Delivers the messages that match its patterns, each feed in its own order, until it is dropped or the node stops.
/// Dropping it unsubscribes.
///
/// Unread deliveries wait in a buffer whose limits are settings of the instance. On overflow, by the instance's
/// [policy](bellwether_broker::Overflow), either the oldest messages are dropped and one
/// [gap](bellwether_broker::Gap) per feed reports their exact number, or the subscription ends.
///
/// A subscription with a replay first delivers messages that the nodes still keep, merged by time, then
/// [`Delivery::Live`], then new messages. The replay runs at the speed of the reader; messages that leave a node's
/// backlog in the meantime are reported as a gap. Messages of nodes that do not answer follow as soon as these are back,
/// and then another [`Delivery::Live`].
#[derive(Debug)]
pub struct Subscription {
    instance: Instance,
    scope: SubscriptionScope,
    state: State,
    extras: OnDemand<Extras>,
    /// Set for the subscriptions of programs.
    guard: Option<Arc<dyn Withheld>>,
}

/// What only a subscription with a replay, a selection or an observer has.
#[derive(Debug, Default)]
struct Extras {
    /// For the time of a replay, in which the broker's subscription is elsewhere.
    patterns: Vec<Pattern>,
    delivered: Delivered,
    /// Nodes that are gone, and whose feeds are replayed from copies, each in the newest epoch of which there is one.
    absent: Vec<Source>,
    /// Returned by the next poll.
    next: Option<Delivery>,
    selection: Option<Arc<dyn MessageSelection>>,
    /// The [search](MessageSelection::search) of the selection.
    wanted: Option<Arc<Wanted>>,
    observer: Option<Arc<dyn DeliveryObserver>>,
    /// Whether its replay continues an earlier subscription. Any other replay is asked for to look at the past, and is not guarded.
    is_resumed: bool,
}

impl SharedDefault for Extras {
    fn shared() -> &'static Self {
        static EMPTY: LazyLock<Extras> = LazyLock::new(Extras::default);
        &EMPTY
    }
}

/// Selects from the messages that match the patterns of a subscription.
pub trait MessageSelection: fmt::Debug + Send + Sync {
    /// Whether the subscription delivers the message. Asked in the order of delivery.
    fn selects(&self, envelope: &Envelope) -> bool;

    /// Whether an answer depends on earlier messages. Then it is asked only once for each message.
    fn has_memory(&self) -> bool {
        true
    }

    /// Further conditions, which other nodes can check. It is asked only about the messages that meet them.
    fn search(&self) -> Option<&Search> {
        None
    }
}

/// Notified of the messages that a subscription delivers, to record them in traces.
pub trait DeliveryObserver: fmt::Debug + Send + Sync {
    /// Called for each message that has headers, with the patterns of the subscription.
    fn on_delivery(&self, envelope: &Envelope, patterns: &[Pattern]);
}

#[derive(Debug)]
enum State {
    Replaying(mpsc::Receiver<Item>),
    Live(bellwether_broker::Subscription),
    LiveOnSome(Box<LiveOnSome>),
    Ended,
}

impl From<bellwether_broker::Subscription> for Subscription {
    /// Continues a subscription that is live on this node, without a replay.
    fn from(subscription: bellwether_broker::Subscription) -> Self {
        Self {
            instance: subscription.instance(),
            scope: subscription.scope(),
            state: State::Live(subscription),
            extras: OnDemand::default(),
            guard: None,
        }
    }
}

impl Subscription {
    fn replaying(
        (instance, scope): (Instance, SubscriptionScope),
        patterns: Vec<Pattern>,
        inbox: mpsc::Receiver<Item>,
    ) -> Self {
        let mut extras = OnDemand::<Extras>::default();
        extras.patterns = patterns;
        Self {
            instance,
            scope,
            state: State::Replaying(inbox),
            extras,
            guard: None,
        }
    }

    /// Delivers only the messages that are selected.
    #[doc(hidden)]
    #[must_use]
    pub fn selected_by(mut self, selection: Option<Arc<dyn MessageSelection>>) -> Self {
        if selection.is_some() || self.extras.selection.is_some() {
            self.extras.selection = selection;
        }
        self
    }

    /// Leaves out the live and resumed messages that a guard withholds. It is asked once for each.
    #[doc(hidden)]
    #[must_use]
    pub fn guarded_by(self, guard: Option<Arc<dyn Withheld>>) -> Self {
        Self { guard, ..self }
    }

    /// Sets the observer that is notified of deliveries.
    #[doc(hidden)]
    #[must_use]
    pub fn observed_by(mut self, observer: Option<Arc<dyn DeliveryObserver>>) -> Self {
        if observer.is_some() || self.extras.observer.is_some() {
            self.extras.observer = observer;
        }
        self
    }

    /// Waits for the next delivery. Returns `None` after the last one, when the node has stopped or the subscription
    /// was disconnected by its [overflow policy](bellwether_broker::Overflow). Cancel safe.
    pub async fn next(&mut self) -> Option<Delivery> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Returns the next delivery if one is ready, without waiting.
    pub fn try_next(&mut self) -> Option<Delivery> {
        match self.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(delivery) => delivery,
            Poll::Pending => None,
        }
    }

    /// Appends the next deliveries to `out`, at most up to the one that reaches `max_bytes`: a call for each would cost far
    /// more. False after the last one.
    #[doc(hidden)]
    pub fn poll_many(
        &mut self,
        context: &mut Context<'_>,
        max_bytes: usize,
        out: &mut VecDeque<Delivery>,
    ) -> Poll<bool> {
        let (before, is_plain) = (out.len(), self.is_plain());
        let polled = match &mut self.state {
            State::Live(subscription) if is_plain => loop {
                let polled = subscription.poll_many(context, max_bytes, out);
                remove_withheld(self.guard.as_deref(), out, before);
                if polled != Poll::Ready(true) || out.len() > before {
                    break polled;
                }
            },
            _ => self
                .poll_selected(context)
                .map(|next| next.map(|next| out.push_back(next)).is_some()),
        };
        out.range(before..).for_each(|delivery| self.observe(delivery));
        polled
    }

    /// Whether a replay may hold memory until its deliveries are taken, and whether it does at present.
    #[doc(hidden)]
    pub fn replay_holds_memory(&self) -> Option<bool> {
        match &self.state {
            State::Replaying(items) => Some(!items.is_empty()),
            State::LiveOnSome(some) => (!some.replay.is_empty()).then_some(true),
            State::Live(_) | State::Ended => None,
        }
    }

    /// The live message that leaves the buffer next.
    #[doc(hidden)]
    pub fn peek(&self) -> Option<Envelope> {
        self.live()?.peek()
    }

    /// Number of deliveries that are ready; some of them may be left out by a [selection](MessageSelection). 0 during a
    /// replay.
    pub fn unread(&self) -> usize {
        usize::from(self.extras.next.is_some()) + self.live().map_or(0, bellwether_broker::Subscription::unread)
    }

    /// Takes the subscription out of its queue group; does nothing if it has none. It still receives messages for which
    /// other nodes chose this node before they learned of that.
    #[doc(hidden)]
    pub fn leave_queue_group(&self) {
        if let State::Live(subscription) = &self.state {
            subscription.leave_queue_group();
        }
    }

    /// Takes the subscription out of its queue group as soon as it was chosen for this many messages, including those
    /// that it has not read yet. Does nothing if it has none.
    #[doc(hidden)]
    pub fn leave_queue_group_after(&self, messages: u64) {
        if let State::Live(subscription) = &self.state {
            subscription.leave_queue_group_after(messages.saturating_sub(u64::from(self.extras.next.is_some())));
        }
    }

    /// Returns a handle that can say that it is stalled, if it is a member of a queue group.
    #[doc(hidden)]
    pub fn queue_member(&self) -> Option<bellwether_broker::QueueMember> {
        self.live()?.queue_member()
    }

    /// Returns a value to keep while a subscription that was made at once waits for other nodes.
    #[doc(hidden)]
    pub fn answering(&self) -> Option<Answering> {
        match &self.state {
            State::Live(subscription) => Some(subscription.answering()),
            _ => None,
        }
    }

    /// The instance subscribed to.
    pub fn instance(&self) -> Instance {
        self.instance
    }

    /// The nodes whose messages it receives. [`SubscriptionScope::Zone`] only if this node is in a zone.
    pub fn scope(&self) -> SubscriptionScope {
        self.scope
    }

    /// The subscribed patterns, sorted and without duplicates.
    pub fn patterns(&self) -> &[Pattern] {
        self.live().map_or(&self.extras.patterns, |live| live.patterns())
    }

    /// Nodes that are gone, and whose feeds are replayed from copies: each in its newest epoch.
    #[doc(hidden)]
    pub fn absent_writers(&self) -> &[Source] {
        &self.extras.absent
    }

    /// For each known feed, the seq from which it is received. Empty during a replay. Feeds that are still to be replayed
    /// are left out.
    pub fn positions(&self) -> Vec<Position> {
        match &self.state {
            State::Live(subscription) => subscription.positions(),
            State::LiveOnSome(some) => some.positions(),
            State::Replaying(_) | State::Ended => Vec::new(),
        }
    }

    /// How far the feeds have come now; `None` during a replay.
    fn progress(&self) -> Option<Progress> {
        Some(self.live()?.progress())
    }

    /// Whether all live deliveries from before a moment were returned.
    fn has_returned(&self, progress: &Progress) -> bool {
        self.extras.next.is_none() && self.live().is_some_and(|live| live.has_returned(progress))
    }

    fn live(&self) -> Option<&bellwether_broker::Subscription> {
        match &self.state {
            State::Live(subscription) => Some(subscription),
            State::LiveOnSome(some) => Some(&some.live),
            State::Replaying(_) | State::Ended => None,
        }
    }

    /// The nodes that are replayed once they are back.
    fn left_out(&self) -> &[LeftOut] {
        match &self.state {
            State::LiveOnSome(some) => &some.left_out,
            _ => &[],
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        // Deliveries of the broker are returned as they are: taking each apart takes longer than the rest of this
        // function.
        let is_plain = self.is_plain();
        let polled = match &mut self.state {
            State::Live(subscription) if is_plain => loop {
                let polled = Pin::new(&mut *subscription).poll_next(context);
                if !matches!(&polled, Poll::Ready(Some(delivery)) if is_withheld(self.guard.as_deref(), delivery)) {
                    break polled;
                }
            },
            _ => self.poll_selected(context),
        };
        if let Poll::Ready(Some(delivery)) = &polled {
            self.observe(delivery);
        }
        polled
    }

    /// Whether a live subscription now delivers exactly the items of the broker, as most do.
    fn is_plain(&self) -> bool {
        self.extras.selection.is_none() && self.extras.next.is_none() && self.extras.delivered.is_empty()
    }

    /// The next delivery, without the messages that are not selected.
    fn poll_selected(&mut self, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        loop {
            let (delivery, is_replayed) = std::task::ready!(self.poll_delivery(context));
            if let (Some(wanted), Some(delivery)) = (&self.extras.wanted, &delivery)
                && !wanted.keeps(delivery, is_replayed)
            {
                continue;
            }
            let guard = self.guard.as_deref().filter(|_| !is_replayed || self.extras.is_resumed);
            if delivery.as_ref().is_some_and(|delivery| is_withheld(guard, delivery)) {
                continue;
            }
            match (delivery, &self.extras.selection) {
                // A replay has selected its messages itself.
                (Some(Delivery::Message(envelope)), Some(selection))
                    if !is_replayed && !selection.selects(&envelope) => {}
                // Some of the missing messages may not have been selected.
                (Some(Delivery::Gap(gap)), Some(_)) => {
                    return Poll::Ready(Some(Delivery::Gap(Gap { exact: false, ..gap })));
                }
                (delivery, _) => return Poll::Ready(delivery),
            }
        }
    }

    fn observe(&self, delivery: &Delivery) {
        if let Some(observer) = &self.extras.observer
            && let Delivery::Message(envelope) = delivery
            && envelope.has_headers()
        {
            observer.on_delivery(envelope, self.patterns());
        }
    }

    /// The next delivery, and whether it was replayed.
    fn poll_delivery(&mut self, context: &mut Context<'_>) -> Poll<(Option<Delivery>, bool)> {
        if let Some(delivery) = self.extras.if_present().and_then(|extras| extras.next.take()) {
            return Poll::Ready((Some(delivery), false));
        }
        loop {
            let live = match &mut self.state {
                State::Live(subscription) => std::task::ready!(Pin::new(subscription).poll_next(context)),
                State::LiveOnSome(some) => match std::task::ready!(some.poll(context)) {
                    Next::Live(delivery) => Some(delivery),
                    Next::Replayed(delivery) => return Poll::Ready((Some(delivery), true)),
                    Next::Pause(reply) => {
                        self.pause(reply);
                        continue;
                    }
                    Next::Ended => None,
                },
                State::Replaying(items) => match std::task::ready!(items.poll_recv(context)) {
                    Some(Item::Delivery(delivery, counted)) => {
                        drop(counted);
                        // An end that was reported here must not be reported again before the next epoch.
                        if let Delivery::EpochEnded(ended) = &delivery {
                            self.extras.delivered.forget(&ended.source);
                        }
                        return Poll::Ready((Some(delivery), true));
                    }
                    Some(Item::Live(handover)) => match self.go_live(*handover) {
                        Some(live) => return Poll::Ready((Some(Delivery::Live(live)), true)),
                        None => continue,
                    },
                    // The node is stopping, or a search has ended.
                    Some(Item::Pause(_)) | None => {
                        self.state = State::Ended;
                        None
                    }
                },
                State::Ended => None,
            };
            match live {
                Some(delivery) if !self.extras.delivered.is_empty() => {
                    let extras = &mut *self.extras;
                    if let Some(delivery) = extras.delivered.new_part(delivery, &mut extras.next) {
                        return Poll::Ready((Some(delivery), false));
                    }
                }
                delivery => return Poll::Ready((delivery, false)),
            }
        }
    }

    /// Continues with the live messages. Returns the end of the replay if it is to be reported.
    fn go_live(&mut self, handover: Handover) -> Option<Live> {
        self.extras.delivered.go_live(&handover);
        let Handover {
            live,
            subscription,
            left_out,
            ..
        } = handover;
        self.state = match std::mem::replace(&mut self.state, State::Ended) {
            State::Replaying(replay) if !left_out.is_empty() => State::LiveOnSome(Box::new(LiveOnSome {
                live: subscription,
                left_out,
                replay,
                is_turn_of_live: false,
            })),
            _ => State::Live(subscription),
        };
        live
    }

    /// Hands the live subscription back to the replay, which goes on alone.
    fn pause(&mut self, reply: oneshot::Sender<Paused>) {
        if let State::LiveOnSome(some) = std::mem::replace(&mut self.state, State::Ended) {
            let LiveOnSome {
                live, left_out, replay, ..
            } = *some;
            // Without a receiver, the node is stopping, and the replay ends.
            let _ = reply.send(Paused { live, left_out });
            self.state = State::Replaying(replay);
        }
    }
}

/// Only a message with headers can be withheld, which saves most messages a dynamic call.
#[inline]
fn is_withheld(guard: Option<&dyn Withheld>, delivery: &Delivery) -> bool {
    let Delivery::Message(message) = delivery else {
        return false;
    };
    message.has_headers() && guard.is_some_and(|guard| guard.has(message))
}

/// Removes the withheld deliveries from the index `from` on.
fn remove_withheld(guard: Option<&dyn Withheld>, deliveries: &mut VecDeque<Delivery>, from: usize) {
    let mut kept = from;
    for index in from..deliveries.len() {
        if !deliveries
            .get(index)
            .is_some_and(|delivery| is_withheld(guard, delivery))
        {
            if kept != index {
                deliveries.swap(kept, index);
            }
            kept += 1;
        }
    }
    deliveries.truncate(kept);
}

impl Stream for Subscription {
    type Item = Delivery;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        self.poll(context)
    }
}

#[cfg(test)]
mod tests;
