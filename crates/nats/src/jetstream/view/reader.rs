//! Reads a view for a consumer that acknowledges nothing: a subscription that begins with retained messages.
//!
//! Client libraries create such a consumer again and again, each time after the last message that they have. The number
//! of that message does not determine the position in the feeds of all nodes, so the node remembers these positions for
//! a while.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bellwether::subscriptions::GapCause;
use bellwether::work::GroupBegin;
use bellwether::{Delivery, Envelope, Instance, Pattern, Timestamp};
use bellwether_access::Session;
use bellwether_delivery::{Beginning, ClientSubscription, Refusal, SubscriptionEvent, SubscriptionFilter};
use bellwether_lock::Mutex;

use super::View;
use super::sequence::{is_before, time_of};
use crate::jetstream::api::StreamConsumer;
use crate::jetstream::config::DeliverPolicy;
use crate::jetstream::stream::sequence_of;
use crate::server_context::ServerContext;

/// Maximum number of remembered positions. When full, the oldest is forgotten. A consumer that continues there then begins
/// by time, like a consumer from another node: it may repeat or miss messages of other nodes from that moment.
const MAX_POSITIONS: usize = 256;

/// The beginning of a reader.
#[derive(Debug, Clone)]
enum Start {
    At(Beginning),
    /// The last message, unless it is from before this time.
    Last(Option<Timestamp>),
    /// The message with this number, which is not before this beginning.
    Sequence(u64, Beginning),
}

/// Reads a view. After it has ended, a new reader can continue after the last message that was delivered.
pub(crate) struct ViewReader {
    server: Arc<ServerContext>,
    session: Arc<Session>,
    selected: BTreeMap<Instance, Vec<Pattern>>,
    subscription: ClientSubscription,
    /// Messages that were read, and are delivered next: up to two, so that it is known whether one is the last.
    ahead: VecDeque<Envelope>,
    /// Messages before this number are left out.
    first: u64,
    /// Until the reader is live, messages from before this time are left out, too.
    since: Option<Timestamp>,
    is_live: bool,
    /// Number of the last delivered message.
    last: Option<u64>,
    /// Number of the message delivered before it.
    before_last: Option<u64>,
}

/// The places at which readers have ended.
#[derive(Debug, Default)]
pub(crate) struct Positions(Mutex<VecDeque<Position>>);

#[derive(Debug, Clone)]
struct Position {
    selected: BTreeMap<Instance, Vec<Pattern>>,
    last: u64,
    /// A resume token.
    token: String,
    ahead: VecDeque<Envelope>,
}

impl ViewReader {
    pub(crate) fn new(
        server: Arc<ServerContext>,
        session: Arc<Session>,
        view: &View,
        consumer: &StreamConsumer,
    ) -> Self {
        let selected = BTreeMap::from([(view.instance, consumer.patterns.clone())]);
        let (mut first, mut since, mut ahead, mut last) = (0, None, VecDeque::new(), None);
        let beginning = match start(consumer, view) {
            Start::At(beginning) => beginning,
            Start::Last(begin) => {
                since = begin;
                "last:1".parse().unwrap_or_default()
            }
            Start::Sequence(sequence, begin) => match server.positions.find(&selected, sequence.saturating_sub(1)) {
                Some(position) => {
                    (ahead, last) = (position.ahead, Some(position.last));
                    // Another client may have read them.
                    ahead.retain(|envelope| session.caller().may_receive_message(envelope));
                    Beginning::after(&position.token).unwrap_or_default()
                }
                None => {
                    first = sequence;
                    begin
                }
            },
        };
        Self {
            subscription: ClientSubscription::opening(
                &server.node,
                &session,
                selected.clone(),
                beginning,
                without_history(),
            ),
            server,
            session,
            selected,
            ahead,
            first,
            since,
            is_live: false,
            last,
            before_last: None,
        }
    }

    /// The next message, and whether there are more at the moment.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<(Envelope, bool), Refusal>> {
        while self.ahead.len() < 2
            && let Poll::Ready(event) = self.subscription.poll_event(context, true)
        {
            match event {
                SubscriptionEvent::Delivery(delivery) => self.on_delivery(delivery),
                SubscriptionEvent::Live(_) | SubscriptionEvent::Heartbeat | SubscriptionEvent::Presence(_) => {}
                SubscriptionEvent::Refused(refusal) | SubscriptionEvent::Ended(refusal) => {
                    return Poll::Ready(Err(refusal));
                }
            }
        }
        if !self.is_live && self.ahead.len() < 2 {
            return Poll::Pending;
        }
        let Some(envelope) = self.ahead.pop_front() else {
            return Poll::Pending;
        };
        self.before_last = self.last.replace(sequence_of(&envelope));
        Poll::Ready(Ok((envelope, !self.ahead.is_empty())))
    }

    /// Takes back the last message: it could not be delivered.
    pub(crate) fn put_back(&mut self, envelope: Envelope) {
        self.ahead.push_front(envelope);
        self.last = self.before_last;
    }

    /// Whether everything was read that there is at the moment.
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_live && self.ahead.is_empty()
    }

    fn on_delivery(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Message(envelope) => {
                let is_early = self.since.is_some_and(|since| envelope.timestamp() < since)
                    || (self.first > 0 && is_before(&envelope, self.first));
                if !is_early && self.session.caller().may_receive_message(&envelope) {
                    self.ahead.push_back(envelope);
                }
            }
            Delivery::Live(_) => (self.is_live, self.since) = (true, None),
            Delivery::Gap(gap) if gap.cause == GapCause::SlowSubscriber => {
                // The client reads more slowly than others publish. The nodes still have what did not fit into the
                // buffer.
                if let Some(token) = self.subscription.token() {
                    token.set(gap.instance, &gap.source, gap.first.saturating_sub(1));
                }
                if let Some(beginning) = self.next_beginning() {
                    self.is_live = false;
                    self.subscription = ClientSubscription::opening(
                        &self.server.node,
                        &self.session,
                        self.selected.clone(),
                        beginning,
                        without_history(),
                    );
                }
            }
            // Messages that are gone when the reader begins are not missing.
            Delivery::Gap(gap) if self.is_live => {
                if let Some(lost) = self.server.lost_messages.count(gap.count) {
                    tracing::warn!(
                        cause = %gap.cause, messages = gap.count, lost,
                        "messages did not reach a consumer of a NATS client"
                    );
                }
            }
            _ => {}
        }
    }

    /// Where a new subscription continues after the last delivery of the present subscription.
    fn next_beginning(&mut self) -> Option<Beginning> {
        Beginning::after(&self.subscription.cursor()?).ok()
    }
}

impl Drop for ViewReader {
    fn drop(&mut self) {
        if let Some(last) = self.last
            && let Some(token) = self.subscription.cursor()
        {
            self.server.positions.add(Position {
                selected: std::mem::take(&mut self.selected),
                last,
                token,
                ahead: std::mem::take(&mut self.ahead),
            });
        }
    }
}

/// Where a consumer that only reads begins, or goes on for another connection.
fn start(consumer: &StreamConsumer, view: &View) -> Start {
    let (config, delivered) = (&consumer.config, consumer.delivered.load(Ordering::Relaxed));
    let begin = match config.begin(view.begin(), None) {
        _ if delivered > 0 => GroupBegin::Time(time_of(delivered)),
        // Not `live`: it may begin to read only when the client asks for something.
        GroupBegin::Now => GroupBegin::Time(consumer.created),
        begin => begin,
    };
    let beginning = begin.to_string().parse::<Beginning>().unwrap_or_default();
    match (config.deliver_policy, config.opt_start_seq) {
        _ if delivered > 0 => Start::Sequence(delivered + 1, beginning),
        (DeliverPolicy::ByStartSequence, Some(sequence)) => Start::Sequence(sequence, beginning),
        (DeliverPolicy::Last, _) => Start::Last(view.begin()),
        _ => Start::At(beginning),
    }
}

impl Positions {
    fn add(&self, position: Position) {
        let mut all = self.0.lock();
        if all.len() >= MAX_POSITIONS {
            all.pop_front();
        }
        all.push_back(position);
    }

    fn find(&self, selected: &BTreeMap<Instance, Vec<Pattern>>, last: u64) -> Option<Position> {
        let all = self.0.lock();
        let mut newest_first = all.iter().rev();
        newest_first
            .find(|position| position.last == last && position.selected == *selected)
            .cloned()
    }
}

/// A view has the same messages wherever a reader begins, and `earliest` reads no history.
fn without_history() -> SubscriptionFilter {
    SubscriptionFilter {
        skips_history: true,
        ..SubscriptionFilter::default()
    }
}
