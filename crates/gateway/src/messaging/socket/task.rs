//! The task that serves a socket: connects [`ProtocolState`] to the WebSocket and the node.

mod requests;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::Delivery;
use bellwether_access::Session;
use bellwether_delivery::{
    ClientSocket, Message, PendingPublishes, Place, ReadError, ReadySet, Refusal, SessionWatch, SubscriptionEvent,
    WebSocket, close_code, may_join_node,
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::client_frame::RequestId;
use super::lanes::Lanes;
use super::lists::ListSocket;
use super::message_frame::{FRAME_BYTES, MessageFrame};
use super::protocol::{MAX_SUBSCRIPTIONS, ProtocolState};
use super::read_ahead::ReadAhead;
use super::server_frame::{ServerFrame, job_text, message_text, notice_text, presence_text};
use super::sources::{Source, SourceEvent, Sources};
use crate::api::Api;
use crate::durable::job_answer::Answering;

/// A socket of `bellwether.v2` that has no subscription is closed after this time without a frame, like an idle connection of HTTP.
const UNUSED_AFTER: Duration = Duration::from_secs(10);
/// A client that has sent nothing for this long is pinged.
const PING_AFTER: Duration = Duration::from_secs(20);
/// A client that has sent nothing for this long is disconnected.
const DISCONNECT_AFTER: Duration = Duration::from_secs(50);
/// Maximum number of answers to jobs under way. At the limit, no further frame is read.
const MAX_ANSWERING: usize = 1_024;
/// This many messages in a binary frame take about as long as one in JSON.
const BINARY_PER_COUNT: usize = 8;

/// Serves one socket until it is closed.
pub(super) struct SocketTask {
    api: Api,
    socket: ClientSocket<ListSocket>,
    watch: SessionWatch,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    protocol: ProtocolState,
    sources: Sources,
    /// Set if the client speaks `bellwether.v2`.
    lanes: Option<Box<Lanes>>,
    /// The code and the words with which the socket closes, once all published messages are answered.
    ending: Option<Box<(u16, String)>>,
    pending: PendingPublishes<Option<String>>,
    /// The answers to jobs that are under way.
    answers: ReadySet<(RequestId, Answering)>,
    /// In a box while there are such frames, since few sockets ever have any.
    read_ahead: Option<Box<ReadAhead>>,
    /// Maximum size of unread output. At the limit, no further frame is read.
    max_unread: usize,
    is_clients_turn: bool,
    is_pinged: bool,
}

impl SocketTask {
    pub(super) fn new(
        api: Api,
        session: Arc<Session>,
        socket: WebSocket,
        stop: CancellationToken,
        is_binary: bool,
    ) -> Self {
        let max_subscriptions = match is_binary && session.user().is_none() {
            true => MAX_SUBSCRIPTIONS.max(session.limits().subscriptions as usize),
            false => MAX_SUBSCRIPTIONS,
        };
        let hello = ServerFrame::Hello {
            node: api.node.id(),
            epoch: api.node.epoch(),
            max_frame_bytes: api.max_line_bytes(),
            max_subscriptions,
            takes_first: true,
            takes_lists: true,
        };
        let hello = hello.text();
        let max_unread = session.limits().queued_bytes;
        let socket = ListSocket::new(socket, api.node.internals().client_memory().input.clone());
        let mut this = Self {
            lanes: is_binary.then(|| Box::new(Lanes::new(&api.node, &session))),
            ending: None,
            api,
            socket: ClientSocket::new(socket),
            watch: SessionWatch::new(session),
            stop: Box::pin(stop.cancelled_owned()),
            protocol: ProtocolState::new(max_subscriptions),
            sources: Sources::default(),
            pending: PendingPublishes::default(),
            answers: ReadySet::default(),
            read_ahead: None,
            max_unread,
            is_clients_turn: false,
            is_pinged: false,
        };
        this.push(hello);
        this
    }

    /// An `async fn` would hold the task twice, for each socket.
    pub(super) fn run(mut self) -> impl Future<Output = ()> {
        poll_fn(move |context| {
            may_join_node();
            loop {
                self.poll_events(context);
                if self.socket.is_closing() || self.ending.is_some() {
                    // Its jobs and the messages for its queue groups go to other clients now, not after the closing
                    // handshake.
                    self.sources.retain(|_, _| false);
                }
                if ready!(self.socket.poll_written(context)).is_break() {
                    return Poll::Ready(());
                }
            }
        })
    }

    /// Handles all events that are ready, as far as the socket has capacity.
    fn poll_events(&mut self, context: &mut Context<'_>) {
        if self.socket.is_closing() {
            return;
        }
        if self.ending.is_some() {
            return self.poll_ending(context);
        }
        if let Poll::Ready(err) = self.watch.poll_unauthenticated(context) {
            self.push_error(&RequestId::default(), &err);
            return self.end(close_code::POLICY, err.words(), context);
        }
        if self.watch.must_recheck() {
            self.end_denied_sources();
        }
        if !self.socket.may_answer(self.max_unread) {
            // Nothing can be handled now, so `is_clients_turn` stays as it is.
            return self.check_silence(context);
        }
        // Client and sources alternate in being served first, since either can use up a turn.
        self.is_clients_turn = !self.is_clients_turn;
        if !self.is_clients_turn {
            self.poll_sources(context);
        }
        loop {
            self.poll_received(context);
            let could_read = self.may_read();
            self.poll_published(context);
            self.poll_lanes(context);
            self.poll_answered(context);
            // Finished operations may leave capacity to read on. Until it is read, the socket does not wake this task.
            if could_read || !self.may_read() {
                break;
            }
        }
        self.poll_sources(context);
        self.poll_credit(context);
        // The rest of the subscriptions' buffers is delivered before the socket closes.
        if self.socket.has_capacity() && self.stop.as_mut().poll(context).is_ready() {
            return self.end(close_code::AWAY, "the node is shutting down", context);
        }
        self.check_silence(context);
    }

    /// Closes the socket in such a way that the client knows: what is not answered was not published.
    fn end(&mut self, code: u16, words: &str, context: &mut Context<'_>) {
        self.ending = Some(Box::new((code, words.to_owned())));
        self.pending.drop_unpublished();
        if let Some(lanes) = &mut self.lanes {
            lanes.drop_unpublished();
        }
        self.poll_ending(context);
    }

    fn poll_ending(&mut self, context: &mut Context<'_>) {
        self.poll_published(context);
        self.poll_lanes(context);
        // A client that does not take its answers cannot keep the socket open.
        let is_stuck = !self.socket.may_answer(self.max_unread) && !self.socket.turn.is_over();
        let is_answered = self.is_answered();
        if let Some(ending) = self.ending.take_if(|_| is_answered || is_stuck) {
            if is_answered && self.lanes.is_some() {
                self.push(ServerFrame::Bye.text());
            }
            let (code, words) = *ending;
            self.socket.close(code, &words);
        }
    }

    /// Whether every message of the client is answered.
    fn is_answered(&self) -> bool {
        self.pending.is_empty() && self.lanes.as_ref().is_none_or(|lanes| lanes.is_empty())
    }

    /// Ends the subscriptions to which the client has lost all access, and the work that it may no longer do.
    fn end_denied_sources(&mut self) {
        let caller = self.watch.session().caller();
        let mut ended = Vec::new();
        self.sources.retain(|id, source| {
            let access = source.check_access(caller);
            access.map_err(|err| ended.push((id.to_owned(), err))).is_ok()
        });
        for (id, error) in &ended {
            self.push(ServerFrame::Ended { id, error }.text());
            self.protocol.remove(id);
        }
    }

    /// Handles received frames, while their answers and publishes have capacity.
    fn poll_received(&mut self, context: &mut Context<'_>) {
        while self.socket.may_answer(self.max_unread)
            && self.may_read()
            && let Some(frame) = (self.take_read_ahead().map(Message::Text)).or_else(|| self.poll_frame(context))
        {
            match (frame, &mut self.lanes) {
                (Message::Text(text), _) => self.on_frame(context, &text),
                (Message::Binary(runs), Some(lanes)) => {
                    lanes.push(runs);
                    self.poll_lanes(context);
                }
                _ => {
                    let words = "binary frames are not supported; send binary payloads as payload_base64";
                    self.socket.close(close_code::UNSUPPORTED, words);
                }
            }
        }
    }

    fn poll_lanes(&mut self, context: &mut Context<'_>) {
        if let Some(lanes) = &mut self.lanes
            && !self.socket.is_closing()
            && let Err(err) = lanes.poll(&mut self.socket, context)
        {
            self.socket.close(close_code::INVALID, &err.to_string());
        }
    }

    fn take_read_ahead(&mut self) -> Option<String> {
        let frame = self.read_ahead.as_mut()?.pop();
        match &frame {
            Some(text) => self.socket.turn.count(text.len()),
            None => self.read_ahead = None,
        }
        frame
    }

    /// While frames are held up and a subscription lacks credit, reads on until some has come.
    fn poll_credit(&mut self, context: &mut Context<'_>) {
        while !self.may_read() && self.protocol.lacks_credit() {
            let pool = &self.api.node.internals().client_memory().input;
            let read_ahead = (self.read_ahead).get_or_insert_with(|| Box::new(ReadAhead::new(pool, self.max_unread)));
            if !read_ahead.has_room() || !self.socket.may_answer(self.max_unread) {
                return;
            }
            let Poll::Ready(text) = self.socket.poll_text_ahead(context) else {
                return;
            };
            if self.protocol.is_credit(&text) {
                self.on_frame(context, &text);
                self.poll_sources(context);
            } else if let Some(read_ahead) = &mut self.read_ahead {
                read_ahead.push(text);
            }
        }
    }

    /// The next frame of the client, if one has arrived. An error closes the socket.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Option<Message> {
        let Poll::Ready(received) = self.socket.poll_received(context) else {
            return None;
        };
        match received {
            Ok(frame) => return Some(frame),
            Err(err @ ReadError::TooLarge(_)) => self.socket.close(close_code::SIZE, &err.to_string()),
            Err(err @ ReadError::NotUtf8) => self.socket.close(close_code::INVALID, &err.to_string()),
            Err(err) => self.socket.close(close_code::PROTOCOL, &err.to_string()),
        }
        None
    }

    /// Whether the pending requests of the client leave capacity for more.
    fn may_read(&self) -> bool {
        self.pending.has_capacity()
            && self.answers.len() < MAX_ANSWERING
            && self.lanes.as_ref().is_none_or(|lanes| lanes.has_capacity())
    }

    fn poll_published(&mut self, context: &mut Context<'_>) {
        while self.socket.may_answer(self.max_unread)
            && let Poll::Ready((reference, outcome)) = self.pending.poll_any(context)
        {
            match outcome {
                Ok(receipt) => {
                    let (reference, receipt) = (reference.as_deref(), &receipt);
                    self.push(ServerFrame::Published { reference, receipt }.text());
                }
                Err(err) => self.push_error(&RequestId::reference(reference), &err),
            }
        }
    }

    /// Replies to answers: with an error, or if the client has asked for it by `ref`.
    fn poll_answered(&mut self, context: &mut Context<'_>) {
        while self.socket.may_answer(self.max_unread)
            && let Poll::Ready((key, outcome)) = self
                .answers
                .poll_next(context, |(_, answering), context| answering.as_mut().poll(context))
            && let Some((request, _)) = self.answers.remove(key)
        {
            match outcome {
                Ok(()) if request.reference.is_none() => {}
                Ok(()) => self.push(ServerFrame::Answered { request: &request }.text()),
                Err(err) => self.push_error(&request, &err),
            }
        }
    }

    /// Takes events from the subscriptions and workers that have some.
    fn poll_sources(&mut self, context: &mut Context<'_>) {
        while self.socket.has_capacity() {
            let next = self.sources.ready.poll_next(context, |(id, source), context| {
                let credit = self.protocol.credit(id);
                Poll::Ready(match (ready!(source.poll_event(context, credit > 0)), source) {
                    (
                        SourceEvent::Subscription(SubscriptionEvent::Delivery(Delivery::Message(first))),
                        Source::Subscription(subscription),
                    ) if self.lanes.is_some() => {
                        let skips_own = subscription.skips_own();
                        let is_wanted = |delivery: &Delivery| {
                            self.watch.may_receive(delivery)
                                && !(skips_own && self.pending.is_own(delivery, &self.api.node))
                        };
                        let max_bytes = Place::current().batch_bytes(FRAME_BYTES).min(credit);
                        SourceEvent::Messages(MessageFrame::collect(
                            (id, subscription),
                            first,
                            max_bytes,
                            is_wanted,
                            context,
                        ))
                    }
                    (event, _) => event,
                })
            });
            let Poll::Ready((key, event)) = next else { return };
            self.on_event(key, event);
        }
    }

    fn on_event(&mut self, key: u64, event: SourceEvent) {
        let Some((id, source)) = self.sources.ready.get_mut(key) else {
            return;
        };
        self.socket.turn.count(match &event {
            SourceEvent::Job(Ok(job)) => job.envelope().payload().len(),
            _ => 0,
        });
        let (text, has_ended) = match event {
            SourceEvent::Messages(frame) => {
                self.protocol.use_credit(id, frame.size());
                self.socket.turn.count(frame.size());
                self.socket.turn.count_work(frame.messages / BINARY_PER_COUNT);
                if !frame.bytes.is_empty() {
                    self.socket.push_with(Message::Binary(frame.bytes), frame.inserted);
                }
                if let Some(next) = frame.next {
                    self.on_event(key, SourceEvent::Subscription(next));
                }
                return;
            }
            SourceEvent::Drained => {
                let id = id.clone();
                return self.unsubscribe(&id);
            }
            SourceEvent::Subscription(SubscriptionEvent::Heartbeat) => {
                if let Source::Subscription(subscription) = source
                    && let Some(report) = subscription.next_report()
                {
                    self.on_event(key, SourceEvent::Subscription(SubscriptionEvent::Live(report)));
                }
                return;
            }
            SourceEvent::Subscription(SubscriptionEvent::Live(report)) => {
                self.watch.force_recheck();
                let (report, cursor) = (&report, source.cursor());
                (ServerFrame::Subscribed { id, report, cursor }.text(), false)
            }
            SourceEvent::Subscription(SubscriptionEvent::Delivery(delivery)) => {
                let skips_own = matches!(source, Source::Subscription(subscription) if subscription.skips_own());
                if !self.watch.may_receive(&delivery) || skips_own && self.pending.is_own(&delivery, &self.api.node) {
                    return;
                }
                if let Delivery::Message(envelope) = &delivery {
                    self.protocol.use_credit(id, 1);
                    let (text, inserted) = message_text(id, source.token(), envelope);
                    return self.socket.push_with(Message::Text(text), inserted);
                }
                let text = notice_text(id, source.cursor().as_deref(), &delivery).unwrap_or_default();
                if self.lanes.is_some() {
                    self.protocol.use_credit(id, text.len());
                }
                (text, false)
            }
            SourceEvent::Subscription(SubscriptionEvent::Presence(update)) => (presence_text(id, &update), false),
            SourceEvent::Job(Ok(job)) => {
                let (text, inserted) = job_text(id, job);
                return self.socket.push_with(Message::Text(text), inserted);
            }
            SourceEvent::Members(Ok(list)) => (ServerFrame::Members { id, list: &list }.text(), false),
            SourceEvent::Backends(Ok(list)) => (ServerFrame::Backends { id, list: &list }.text(), false),
            SourceEvent::Subscription(SubscriptionEvent::Refused(error)) => {
                let request = &RequestId::subscription(id.as_str());
                (error_text(request, &error, self.lanes.is_some()), true)
            }
            SourceEvent::Subscription(SubscriptionEvent::Ended(error))
            | SourceEvent::Job(Err(error))
            | SourceEvent::Backends(Err(error))
            | SourceEvent::Members(Err(error)) => (ServerFrame::Ended { id, error: &error }.text(), true),
        };
        if has_ended {
            let id = id.clone();
            self.protocol.remove(&id);
            self.sources.remove(&id);
        }
        self.push(text);
    }

    /// Pings a silent client, and disconnects one that stays silent.
    fn check_silence(&mut self, context: &mut Context<'_>) {
        if !self.may_read() {
            self.socket.forgive_silence();
        }
        let limits = match self.lanes {
            Some(_) => &[UNUSED_AFTER, PING_AFTER, DISCONNECT_AFTER][..],
            None => &[PING_AFTER, DISCONNECT_AFTER],
        };
        let silence = self.socket.silence(limits, context);
        let is_unused = self.lanes.is_some() && self.sources.is_empty() && self.is_answered();
        if is_unused && silence >= UNUSED_AFTER {
            return self.end(close_code::AWAY, "the socket is not in use", context);
        }
        let was_pinged = std::mem::replace(&mut self.is_pinged, silence >= PING_AFTER);
        if silence >= DISCONNECT_AFTER {
            let words = "the client has sent nothing, not even an answer to a ping";
            self.socket.close(close_code::AGAIN, words);
        } else if self.is_pinged && !was_pinged {
            self.socket.push(Message::Ping(Vec::new()));
        }
    }

    /// Writes a frame, unless it is empty: then it could not be serialized.
    fn push(&mut self, text: String) {
        self.socket.push((!text.is_empty()).then_some(Message::Text(text)));
    }

    fn push_error(&mut self, request: &RequestId, error: &Refusal) {
        self.push(error_text(request, error, self.lanes.is_some()));
    }
}

fn error_text(request: &RequestId, error: &Refusal, is_binary: bool) -> String {
    let status = is_binary.then(|| error.reason().status());
    ServerFrame::Error { request, status, error }.text()
}
