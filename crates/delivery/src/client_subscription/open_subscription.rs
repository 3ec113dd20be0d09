//! The subscriptions behind one subscription of a client: one per instance, read in turns.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bellwether::subscriptions::{Drain, GapCause, ResumeToken, StreamPosition, SubscribeOptions, SubscriptionScope};
use bellwether::{Delivery, Instance, MemoryPool, Node, Pattern, ReplayFrom, SubscribeError, Subscription};
use bellwether_access::{Caller, Denied, Held, Permit, Session};
use bellwether_message::Source;
use futures_core::Stream;
use tokio::task::JoinSet;

use super::cursor::Cursor;
use super::{Subscribed, SubscriptionEvent, SubscriptionFilter};
use crate::beginning::Beginning;
use crate::changes::Changes;
use crate::client_presence::ClientPresence;
use crate::place::Place;
use crate::queue_members::QueueMembers;
use crate::refusal::{Reason, Refusal};
use crate::stall::Stall;
use crate::user_share::{hold_patterns, share_of, too_many_patterns, wait_to_subscribe};
use crate::users::refuse_user;

/// Deliveries taken from one instance before the next one gets its turn.
const TURN_DELIVERIES: usize = 64;

/// The subscriptions of one client subscription, one per instance.
pub(super) struct OpenSubscription {
    node: Node,
    scope: SubscriptionScope,
    pub(super) skips_own: bool,
    pub(super) presence: Option<Box<ClientPresence>>,
    subscriptions: Vec<Subscription>,
    /// Index of the subscription whose turn it is. A turn continues across calls: otherwise a reader whose chunks
    /// always fill up at the same subscription would give that subscription less than its share.
    turn: usize,
    taken_in_turn: usize,
    /// Resolves when the subscriptions are live on every node. `None` once that has been reported.
    live: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    reach: Changes,
    /// Deliveries since a busy subscription has looked at its reach.
    since_reach: usize,
    /// `None` if no resume tokens are needed.
    cursor: Option<Cursor>,
    /// The report that the client has got last.
    last_report: Subscribed,
    /// A subscription was disconnected for reading too slowly. To continue without it would hide a loss.
    is_disconnected: bool,
    /// Runs while a replay or a member of a queue group waits for credit.
    stall: Stall,
    /// Set if it is in a queue group. Stalled while the client withholds credit; a full socket is noticed by the [`Place`].
    queue_members: Option<Box<QueueMembers>>,
    /// Set for a user: what all its replays hold.
    memory_of_user: Option<Arc<MemoryPool>>,
    /// Set once it takes no new messages.
    drain: Option<Box<Drain>>,
    _permits: Vec<Permit>,
    _patterns_of_user: Option<[Held; 2]>,
}

impl OpenSubscription {
    /// Creates the subscriptions in parallel, since each may wait seconds for its peers. Cancel safe.
    pub(super) async fn open(
        node: &Node,
        session: &Session,
        mut patterns: BTreeMap<Instance, Vec<Pattern>>,
        from: &Beginning,
        filter: SubscriptionFilter,
    ) -> Result<(Self, Subscribed), Refusal> {
        let has_queue = patterns.values().flatten().any(|pattern| pattern.queue().is_some());
        if has_queue || filter.search.is_some() {
            refuse_user(session.caller(), "search, or join a queue group")?;
        }
        if filter.skips_own && has_queue {
            let words =
                "`echo` cannot be false in a queue group: no other member would get the messages that are left out";
            return Err(Refusal::bad_field(words));
        }
        let mut permits = Vec::new();
        for (instance, patterns) in &mut patterns {
            *patterns = session.caller().narrow(*instance, std::mem::take(patterns))?;
            permits.push(session.permit_subscription()?);
        }
        let mut patterns_of_user = None;
        if let Some(user) = session.user() {
            patterns_of_user = Some(hold_patterns(user, patterns.values().map(Vec::len).sum())?);
            let enters = filter.presence.as_ref().is_some_and(|room| room.enters.is_some());
            wait_to_subscribe(node, session, enters).await;
        }
        // Before the wait for other nodes, during which the client's previous connection would leave the room.
        let open_room = |request: Box<_>| ClientPresence::open(node, session, *request).map(Box::new);
        let presence = filter.presence.map(open_room).transpose()?;
        let user = session.user().map(|user| share_of(node, session.caller().name(), user));
        let pace = Place::current().pace();
        let mut waiting = JoinSet::new();
        for (instance, patterns) in patterns {
            let from = match from.for_instance(instance) {
                // Other members of a queue group have received the messages that this member missed, so it starts live.
                ReplayFrom::Resume(_) | ReplayFrom::Token(..) | ReplayFrom::After(_)
                    if patterns.iter().any(|pattern| pattern.queue().is_some()) =>
                {
                    ReplayFrom::Live
                }
                from => from,
            };
            let mut options = SubscribeOptions::default();
            (options.from, options.client) = (from, session.client().cloned());
            (options.severity, options.scope) = (filter.severity, filter.scope);
            (options.reads_history, options.answers_at_once) = (!filter.skips_history, filter.answers_at_once);
            let (node, user) = (node.clone(), user.clone());
            let search = filter.search.clone().map(|search| (*search, session.caller().clone()));
            waiting.spawn(async move {
                node.internals()
                    .subscribe_without_report(instance, patterns, options, search, user, pace)
                    .await
            });
        }
        let mut subscriptions = Vec::with_capacity(waiting.len());
        while let Some(subscribed) = waiting.join_next().await {
            match subscribed.map_err(|err| Refusal::new(Reason::Internal, err.to_string()))? {
                Err(SubscribeError::TooManyPatterns) if session.user().is_some() => return Err(too_many_patterns()),
                subscribed => subscriptions.push(subscribed?),
            }
        }
        let queue_members = has_queue.then(Box::<QueueMembers>::default);
        if let Some(with_this_credit) = &queue_members {
            with_this_credit.add(&subscriptions);
            Place::current().queue_members.add(&subscriptions);
        }
        // Before the report, so that no change in between is missed.
        let reach = Changes::new(node.internals().watch_reach());
        let subscribed = Subscribed::now(node, filter.scope, &subscriptions, false);
        let this = Self {
            node: node.clone(),
            scope: filter.scope,
            skips_own: filter.skips_own,
            presence,
            live: (!subscribed.report.is_complete()).then(|| live_on_all(node, &subscriptions)),
            reach,
            since_reach: 0,
            subscriptions,
            turn: 0,
            taken_in_turn: 0,
            cursor: None,
            last_report: subscribed.clone(),
            is_disconnected: false,
            stall: Stall::default(),
            queue_members,
            memory_of_user: user.map(|user| user.replay_memory),
            drain: None,
            _permits: permits,
            _patterns_of_user: patterns_of_user,
        };
        Ok((this, subscribed))
    }

    /// See [`ClientSubscription::next_report`](super::ClientSubscription::next_report).
    pub(super) fn next_report(&mut self) -> Subscribed {
        self.update_report();
        self.last_report.clone()
    }

    /// Returns whether the reach has changed.
    fn update_report(&mut self) -> bool {
        // The last report stays when the node stops, and so reaches no other.
        if self.subscriptions.is_empty() || self.node.internals().mesh().is_some_and(|mesh| mesh.is_leaving()) {
            return false;
        }
        let next = Subscribed::now(&self.node, self.scope, &self.subscriptions, self.last_report.cut_off);
        let has_changed = !next.has_same_reach(&self.last_report);
        if has_changed && self.live.is_none() && !next.report.is_complete() {
            self.live = Some(live_on_all(&self.node, &self.subscriptions));
        }
        self.last_report = next;
        has_changed
    }

    /// Tracks the position of the stream from now on, for [resume tokens](Self::token).
    pub(super) fn track_position(&mut self, node: &Node, from: &Beginning) {
        let position = &mut self.cursor.insert(Cursor::new(StreamPosition::default())).position;
        let own = Source {
            node: node.id().clone(),
            epoch: node.epoch(),
        };
        for subscription in &self.subscriptions {
            let instance = subscription.instance();
            let from = from.for_instance(instance);
            position.add_subscription(
                subscription,
                &from,
                (&own, node.internals().mesh()),
                node.is_on_disk(instance),
            );
        }
    }

    /// Fails if the client has lost access to everything in one of the instances, or to its room.
    pub(super) fn check_access(&self, caller: &Caller) -> Result<(), Denied> {
        self.presence.iter().try_for_each(|room| room.check_access(caller))?;
        self.subscriptions
            .iter()
            .try_for_each(|each| caller.may_stay_subscribed(each.instance(), each.patterns()))
    }

    /// The resume token after the last delivery, if the position is tracked and has one.
    pub(super) fn token(&mut self) -> Option<&mut ResumeToken> {
        self.cursor.as_mut()?.token()
    }

    /// See [`ClientSubscription::drain`](super::ClientSubscription::drain).
    pub(super) fn drain(&mut self) {
        let begin = || Box::new(Drain::begin(&self.node, &self.subscriptions));
        self.drain.get_or_insert_with(begin);
    }

    pub(super) fn is_drained(&mut self, context: &mut Context<'_>) -> bool {
        (self.drain.as_mut()).is_some_and(|drain| drain.is_over(&self.subscriptions, context))
    }

    /// The next event. Deliveries are only taken if `may_deliver`.
    pub(super) fn poll_event(&mut self, context: &mut Context<'_>, may_deliver: bool) -> Poll<SubscriptionEvent> {
        if let Some(live) = &mut self.live
            && live.as_mut().poll(context).is_ready()
        {
            self.live = None;
            if let Some(cursor) = &mut self.cursor {
                cursor.place(&self.subscriptions);
                cursor.follow(&self.subscriptions, &self.node);
            }
            return Poll::Ready(SubscriptionEvent::Live(self.next_report()));
        }
        // Not for each delivery: it takes a lock.
        if self.since_reach >= TURN_DELIVERIES && self.has_new_reach(context) {
            return Poll::Ready(SubscriptionEvent::Live(self.last_report.clone()));
        }
        if let Some(presence) = &mut self.presence
            && let Poll::Ready(update) = presence.poll_update(context)
        {
            return Poll::Ready(SubscriptionEvent::Presence(update));
        }
        let polled = if may_deliver {
            self.stall.end();
            self.poll_delivery(context)
        } else {
            self.poll_stalled(context).map(|()| None)
        };
        if let Some(members) = &self.queue_members {
            members.set_stalled(self.stall.is_stalled());
        }
        let Poll::Ready(delivery) = polled else {
            if self.has_new_reach(context) {
                return Poll::Ready(SubscriptionEvent::Live(self.last_report.clone()));
            }
            let cursor = self.cursor.as_mut();
            return match cursor.is_some_and(|cursor| cursor.has_moved(&self.subscriptions, &self.node, context)) {
                true => Poll::Ready(SubscriptionEvent::Heartbeat),
                false => Poll::Pending,
            };
        };
        if delivery.is_none() && self.cursor.as_mut().is_some_and(Cursor::take_unsent) {
            return Poll::Ready(SubscriptionEvent::Heartbeat);
        }
        Poll::Ready(match delivery {
            Some(delivery) => SubscriptionEvent::Delivery(delivery),
            None if self.is_disconnected => {
                let words = "the subscription was read too slowly and has ended; resume from its last cursor";
                SubscriptionEvent::Ended(Refusal::new(Reason::SlowSubscriber, words))
            }
            None => SubscriptionEvent::Ended(Refusal::new(Reason::Stopping, "the node is shutting down")),
        })
    }

    /// Call it while the client gives no credit. Ready if others need the memory that its replay holds.
    fn poll_stalled(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut replays = self.subscriptions.iter().filter_map(Subscription::replay_holds_memory);
        if replays.clone().next().is_none() {
            if self.queue_members.is_some() {
                self.stall.watch(context);
            } else {
                self.stall.end();
            }
            return Poll::Pending;
        }
        let (memory, holds_memory) = (self.node.internals().client_memory(), replays.any(|holds| holds));
        let is_needed =
            || memory.output.is_short() || self.memory_of_user.as_ref().is_some_and(|own| own.has_waiters());
        if !self.is_disconnected {
            ready!(self.stall.poll(|| holds_memory && is_needed(), context));
            memory.closed.add(1);
            self.is_disconnected = true;
        }
        Poll::Ready(())
    }

    /// Whether a report is due: a node or zone is lost or back. Also gives the resume token the positions in the
    /// feeds of nodes that are back.
    fn has_new_reach(&mut self, context: &mut Context<'_>) -> bool {
        self.since_reach = 0;
        if !self.reach.has_changed(context) {
            return false;
        }
        if let Some(cursor) = self.cursor.as_mut().filter(|cursor| cursor.position.has_unplaced()) {
            cursor.place(&self.subscriptions);
        }
        self.update_report()
    }

    /// The next delivery of any instance. `None` once the node has stopped and everything is delivered, or one
    /// subscription was disconnected.
    fn poll_delivery(&mut self, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        let mut pending_in_a_row = 0;
        while pending_in_a_row < self.subscriptions.len() {
            self.turn %= self.subscriptions.len();
            let Some(subscription) = self.subscriptions.get_mut(self.turn) else {
                break;
            };
            let (pool, is_user) = (
                &self.node.internals().client_memory().output,
                self.memory_of_user.is_some(),
            );
            let polled = match Place::poll_next_of(pool, subscription, is_user, context) {
                Poll::Ready(()) => Pin::new(&mut *subscription).poll_next(context),
                Poll::Pending => Poll::Pending,
            };
            match polled {
                Poll::Ready(Some(delivery)) => {
                    if let Some(cursor) = &mut self.cursor {
                        cursor.record(&delivery, self.taken_in_turn == 0, &self.subscriptions, &self.node);
                    }
                    if let Some(drain) = &mut self.drain {
                        drain.on_delivered();
                    }
                    self.is_disconnected |=
                        matches!(&delivery, Delivery::Gap(gap) if gap.cause == GapCause::Disconnected);
                    (self.taken_in_turn, self.since_reach) = (self.taken_in_turn + 1, self.since_reach + 1);
                    if self.taken_in_turn == TURN_DELIVERIES {
                        self.next_turn();
                    }
                    return Poll::Ready(Some(delivery));
                }
                Poll::Ready(None) if self.is_disconnected => return Poll::Ready(None),
                Poll::Ready(None) => {
                    let ended = self.subscriptions.remove(self.turn);
                    if let Some(cursor) = &mut self.cursor {
                        cursor.on_stop(&ended, &self.node);
                    }
                    pending_in_a_row = 0;
                    self.taken_in_turn = 0;
                }
                Poll::Pending => {
                    pending_in_a_row += 1;
                    self.next_turn();
                }
            }
        }
        match self.subscriptions.is_empty() {
            true => Poll::Ready(None),
            false => Poll::Pending,
        }
    }

    fn next_turn(&mut self) {
        self.turn += 1;
        self.taken_in_turn = 0;
    }
}

/// Returns a future that does not borrow the subscriptions, since they are read while it is pending.
fn live_on_all(node: &Node, subscriptions: &[Subscription]) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    let each: Vec<_> = subscriptions
        .iter()
        .map(|subscription| node.internals().became_live(subscription))
        .collect();
    Box::pin(async move {
        for live in each {
            live.await;
        }
    })
}
