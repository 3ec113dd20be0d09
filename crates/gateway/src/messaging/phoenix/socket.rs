//! The task that serves one client's socket: waits for the next event, passes it to the rules, and carries out the
//! effects.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::Node;
use bellwether::catalogue::{tree, type_of};
use bellwether_access::Session;
use bellwether_delivery::{
    Carrier, ClientSocket, ClientSubscription, Message, PendingPublishes, Publication, ReadError, ReadySet, Reason,
    Refusal, SessionWatch, Subscribed, SubscriptionEvent, close_code,
};
use bellwether_mesh::BoxFuture;
use bytes::Bytes;
use serde::Serialize;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::http::body::with_tree;
use crate::messaging::phoenix::channels::{ChannelId, Channels, Effect, ReplyAddress};
use crate::messaging::phoenix::frame::{ClientFrame, Payload};
use crate::messaging::phoenix::payload::{ChannelKind, channel_event, notice, presence_events};
use crate::messaging::phoenix::publication;
use crate::messaging::phoenix::topic::ChannelTopic;

/// A client that has sent nothing for this long is disconnected. Clients send a heartbeat every 30 s.
const IDLE: Duration = Duration::from_secs(60);

/// No further frame is read while the client leaves this much unread. A polling client reads only after it has sent its frames.
const MAX_UNREAD_BYTES: usize = 64 * 1024;

/// The settings of a new socket.
pub(crate) struct SocketSetup {
    pub(crate) node: Node,
    pub(crate) session: Arc<Session>,
    /// Largest frame accepted from the client.
    pub(crate) max_frame_bytes: usize,
    /// Whether binary frames can be sent to the client.
    pub(crate) has_binary_frames: bool,
    /// Cancelled when the socket must close.
    pub(crate) stop: CancellationToken,
}

/// Serves one client until it disconnects or the node shuts down.
pub(crate) async fn serve(socket: impl Carrier, setup: SocketSetup) {
    let mut task = SocketTask {
        socket: ClientSocket::new(socket),
        watch: SessionWatch::new(setup.session.clone()),
        stop: Box::pin(setup.stop.clone().cancelled_owned()),
        channels: Channels::default(),
        subscriptions: ReadySet::default(),
        is_clients_turn: false,
        pending: PendingPublishes::default(),
        building: None,
        setup,
    };
    poll_fn(|context| {
        loop {
            task.poll_events(context);
            if task.socket.is_closing() {
                // The messages for its queue groups go to other clients now, not after the closing handshake.
                task.subscriptions.retain(|_| false);
            }
            if ready!(task.socket.poll_written(context)).is_break() {
                return Poll::Ready(());
            }
        }
    })
    .await;
}

struct SocketTask<C> {
    setup: SocketSetup,
    socket: ClientSocket<C>,
    watch: SessionWatch,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    channels: Channels,
    subscriptions: ReadySet<(ChannelId, ClientSubscription)>,
    is_clients_turn: bool,
    /// The pushes to publish, and whether they hold a place of [`Channels::reserve_push`]. An accepted push outlives
    /// its channel.
    pending: PendingPublishes<(ReplyAddress, bool)>,
    /// A large typed message that another thread builds. No further frame is read meanwhile.
    building: Option<(ReplyAddress, BoxFuture<'static, Result<Publication, Refusal>>)>,
}

impl<C: Carrier> SocketTask<C> {
    /// Handles all events that are ready, as far as the socket has capacity.
    fn poll_events(&mut self, context: &mut Context<'_>) {
        if self.socket.is_closing() {
            return;
        }
        if let Poll::Ready(err) = self.watch.poll_unauthenticated(context) {
            for frame in self.channels.all_failed() {
                self.socket.push(frame);
            }
            // After `phx_error` the client reconnects. Its new connection is refused during the upgrade, so it retries
            // with growing delays.
            return self.socket.close(close_code::POLICY, err.words());
        }
        if self.watch.must_recheck() {
            self.end_denied_channels();
        }
        while self.poll_event(context).is_ready() {}
        if self.socket.silence(&[IDLE], context) >= IDLE {
            let words = "nothing received for too long; send a heartbeat every 30 s";
            self.socket.close(close_code::AWAY, words);
        }
    }

    /// Waits for the next event and handles it.
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Poll::Ready(((answer, has_waited), outcome)) = self.pending.poll_any(context) {
            if has_waited {
                self.channels.release_push();
            }
            self.socket.push(match outcome {
                Ok(receipt) => answer.reply(Ok(&serde_json::to_string(&receipt).unwrap_or_default())),
                Err(refusal) => answer.reply(Err(&refusal)),
            });
            return Poll::Ready(());
        }
        if let Some((_, building)) = &mut self.building
            && let Poll::Ready(publication) = building.as_mut().poll(context)
            && let Some((answer, _)) = self.building.take()
        {
            self.start_publishing(answer, publication, context);
            return Poll::Ready(());
        }
        // Pushes that have begun go on although the client reads nothing; all else waits.
        if !self.socket.may_answer(MAX_UNREAD_BYTES) || self.pending.is_full() {
            return Poll::Pending;
        }
        // Client and channels alternate in being polled first.
        self.is_clients_turn = !self.is_clients_turn;
        let may_read = self.building.is_none();
        if self.is_clients_turn
            && may_read
            && let Poll::Ready(received) = self.socket.poll_received(context)
        {
            self.on_received(received, context);
            return Poll::Ready(());
        }
        let may_deliver = self.socket.has_capacity();
        if may_deliver
            && let Poll::Ready((key, event)) = self.subscriptions.poll_next(context, |(_, subscription), context| {
                subscription.poll_event(context, true)
            })
        {
            self.socket.turn.count(0);
            self.on_subscription_event(key, event);
            return Poll::Ready(());
        }
        if may_read && let Poll::Ready(received) = self.socket.poll_received(context) {
            self.on_received(received, context);
            return Poll::Ready(());
        }
        // Last, so that the rest of the subscriptions' buffers is delivered before.
        if !may_deliver || self.stop.as_mut().poll(context).is_pending() {
            return Poll::Pending;
        }
        self.socket.close(close_code::RESTART, "the node is shutting down");
        Poll::Ready(())
    }

    /// Fails the channels that the client may no longer receive. It then joins them again, and the refusal gives the
    /// reason.
    fn end_denied_channels(&mut self) {
        let caller = self.setup.session.caller();
        let mut denied = Vec::new();
        self.subscriptions.retain(|(channel, subscription)| {
            let has_access = subscription.check_access(caller).is_ok();
            if !has_access {
                denied.push(*channel);
            }
            has_access
        });
        for channel in denied {
            self.socket.push(self.channels.failed(channel));
        }
    }

    fn on_received(&mut self, received: Result<Message, ReadError>, context: &mut Context<'_>) {
        let (bytes, frame) = match &received {
            Ok(Message::Text(text)) => (text.len(), ClientFrame::from_text(text)),
            Ok(Message::Binary(data)) => (data.len(), ClientFrame::from_binary(data)),
            Ok(_) => return,
            Err(err) => {
                tracing::debug!(%err, "invalid WebSocket data from a Phoenix client");
                let words = "invalid WebSocket frame, or frame too large";
                return self.socket.close(close_code::PROTOCOL, words);
            }
        };
        let limit = self.setup.max_frame_bytes;
        match frame {
            _ if bytes > limit => {
                let words = format!("the frame has {bytes} bytes; {limit} is the maximum");
                self.socket.close(close_code::SIZE, &words);
            }
            Ok(frame) => self.on_frame(frame, context),
            Err(err) => {
                tracing::debug!(%err, "invalid frame from a Phoenix client");
                self.socket.close(close_code::PROTOCOL, &err.to_string());
            }
        }
    }

    fn on_frame(&mut self, frame: ClientFrame<'_>, context: &mut Context<'_>) {
        for effect in self.channels.on_frame(frame) {
            match effect {
                Effect::Write(frame) => self.socket.push(frame),
                Effect::Subscribe {
                    channel,
                    topic,
                    from,
                    filter,
                } => {
                    if filter.skips_own {
                        self.pending.remember_own();
                    }
                    let patterns = BTreeMap::from([(topic.instance, vec![topic.pattern.clone()])]);
                    let (node, session) = (&self.setup.node, &self.setup.session);
                    let subscription = ClientSubscription::opening(node, session, patterns, from, filter);
                    self.subscriptions.insert((channel, subscription));
                }
                Effect::Unsubscribe(channel) => self.subscriptions.retain(|(known, _)| *known != channel),
                Effect::Publish {
                    answer,
                    topic,
                    event,
                    payload,
                } => self.publish(answer, &topic, event, payload, context),
            }
        }
    }

    fn publish(
        &mut self,
        answer: ReplyAddress,
        topic: &ChannelTopic,
        event: String,
        payload: Payload<'_>,
        context: &mut Context<'_>,
    ) {
        let (node, session) = (&self.setup.node, &self.setup.session);
        let is_typed = type_of(topic.instance, &event).is_some();
        let publication = match payload {
            Payload::Json(json) if is_typed && !tree::is_quick(json.as_bytes()) => {
                let (node, session, topic) = (node.clone(), session.clone(), topic.clone());
                let building = with_tree(Bytes::copy_from_slice(json.as_bytes()), move |json| {
                    let json = String::from_utf8_lossy(json);
                    parse_push((&node, &session), &topic, event, Payload::Json(&json))
                });
                self.building = Some((answer, Box::pin(building)));
                return;
            }
            payload => parse_push((node, session), topic, event, payload),
        };
        self.start_publishing(answer, publication, context);
    }

    fn start_publishing(
        &mut self,
        answer: ReplyAddress,
        mut publication: Result<Publication, Refusal>,
        context: &mut Context<'_>,
    ) {
        let (node, session) = (&self.setup.node, &self.setup.session);
        let mut must_wait = matches!(&publication, Ok(publication) if !publication.assurance.is_immediate());
        if must_wait && let Err(busy) = self.channels.reserve_push() {
            (publication, must_wait) = (Err(busy), false);
        }
        self.pending
            .start(context, (answer, must_wait), publication, node, session);
    }

    fn on_subscription_event(&mut self, key: u64, event: SubscriptionEvent) {
        let Some((channel, subscription)) = self.subscriptions.get_mut(key) else {
            return;
        };
        let channel = *channel;
        match event {
            SubscriptionEvent::Delivery(delivery) => {
                let is_echo = subscription.skips_own() && self.pending.is_own(&delivery, &self.setup.node);
                if is_echo || !self.watch.may_receive(&delivery) {
                    return;
                }
                let cursor = subscription.cursor();
                let kind = ChannelKind {
                    has_binary_frames: self.setup.has_binary_frames,
                    has_room: subscription.has_room(),
                };
                if let Some((event, large)) = channel_event(&delivery, cursor.as_deref(), kind)
                    && let Some(frame) = self.channels.push(channel, &event)
                {
                    let inserted = large.map(|(at, large)| (event.position_in(&frame) + at, large));
                    self.socket.push_with(frame, inserted);
                }
            }
            SubscriptionEvent::Presence(update) => {
                for event in presence_events(&update) {
                    self.socket.push(self.channels.push(channel, &event));
                }
            }
            SubscriptionEvent::Heartbeat => {
                if let Some(report) = subscription.next_report() {
                    self.on_subscription_event(key, SubscriptionEvent::Live(report));
                }
            }
            SubscriptionEvent::Live(report) => {
                let cursor = subscription.cursor();
                let response = join_response(&report, cursor.as_deref());
                match self.channels.joined(channel, &response) {
                    Some(frame) => {
                        self.socket.push(frame);
                        self.watch.force_recheck();
                    }
                    // The channel has been joined before, and now reaches other nodes, or has another position.
                    None => {
                        let event = notice("subscribed", &report, cursor.as_deref());
                        self.socket.push(self.channels.push(channel, &event));
                    }
                }
            }
            SubscriptionEvent::Refused(refusal) => {
                self.subscriptions.remove(key);
                self.socket.push(self.channels.refused(channel, &refusal));
            }
            SubscriptionEvent::Ended(refusal) => {
                self.subscriptions.remove(key);
                if refusal.reason() == Reason::SlowSubscriber {
                    self.socket.push(self.channels.failed(channel));
                } else if self.subscriptions.is_empty() {
                    // Until then, the other channels still deliver the rest of their buffers.
                    self.socket.close(close_code::RESTART, refusal.words());
                }
            }
        }
    }
}

fn parse_push(
    (node, session): (&Node, &Session),
    channel: &ChannelTopic,
    event: String,
    payload: Payload<'_>,
) -> Result<Publication, Refusal> {
    let is_typed = matches!(payload, Payload::Json(_)) && type_of(channel.instance, &event).is_some();
    if let Some(topic) = channel.topic.as_ref().filter(|topic| is_typed && !topic.is_reserved()) {
        session.caller().may_publish(channel.instance, topic.as_str())?;
    }
    let typed =
        |message_type, payload, topic| Ok(node.internals().draft_payload(message_type, payload, Some(topic))?);
    publication::parse(channel, event, payload, typed)
}

/// The JSON response to a join.
fn join_response(report: &Subscribed, cursor: Option<&str>) -> String {
    #[derive(Serialize)]
    struct Joined<'a> {
        live: &'a Subscribed,
        cursor: Option<&'a str>,
    }

    serde_json::to_string(&Joined { live: report, cursor }).unwrap_or_else(|_| "{}".to_owned())
}
