//! The task that serves a socket: connects [`ProtocolState`] to the WebSocket and the node.

mod requests;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::Delivery;
use bellwether::work::Job;
use bellwether_access::{Caller, Session};
use bellwether_delivery::{
    ClientSocket, ClientSubscription, ClientWorker, Message, PendingPublishes, ReadError, ReadySet, Refusal,
    ResumeToken, SessionWatch, SubscriptionEvent, WebSocket, close_code,
};
use bellwether_message::views::member_list::MemberList;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::client_frame::RequestId;
use super::protocol::{MAX_SUBSCRIPTIONS, ProtocolState};
use super::read_ahead::ReadAhead;
use super::server_frame::{ServerFrame, job_text, message_text, notice_text, presence_text};
use crate::api::Api;
use crate::durable::job_answer::Answering;
use crate::operating::member_watch::MemberWatch;

/// A client that has sent nothing for this long is pinged.
const PING_AFTER: Duration = Duration::from_secs(20);
/// A client that has sent nothing for this long is disconnected.
const DISCONNECT_AFTER: Duration = Duration::from_secs(50);
/// Maximum number of answers to jobs under way. At the limit, no further frame is read.
const MAX_ANSWERING: usize = 1_024;

/// Serves one socket until it is closed.
pub(super) struct SocketTask {
    api: Api,
    socket: ClientSocket<WebSocket>,
    watch: SessionWatch,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    protocol: ProtocolState,
    /// The subscriptions and workers, with the ids that the client has given them.
    sources: ReadySet<(String, Source)>,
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
    pub(super) fn new(api: Api, session: Arc<Session>, socket: WebSocket, stop: CancellationToken) -> Self {
        let hello = ServerFrame::Hello {
            node: api.node.id(),
            epoch: api.node.epoch(),
            max_frame_bytes: api.max_line_bytes(),
            max_subscriptions: MAX_SUBSCRIPTIONS,
            takes_first: true,
        };
        let hello = hello.text();
        let max_unread = session.limits().queued_bytes;
        let mut this = Self {
            api,
            socket: ClientSocket::new(socket),
            watch: SessionWatch::new(session),
            stop: Box::pin(stop.cancelled_owned()),
            protocol: ProtocolState::default(),
            sources: ReadySet::default(),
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

    pub(super) async fn run(mut self) {
        poll_fn(|context| {
            loop {
                self.poll_events(context);
                if self.socket.is_closing() {
                    // Its jobs and the messages for its queue groups go to other clients now, not after the closing
                    // handshake.
                    self.sources.retain(|_| false);
                }
                if ready!(self.socket.poll_written(context)).is_break() {
                    return Poll::Ready(());
                }
            }
        })
        .await;
    }

    /// Handles all events that are ready, as far as the socket has capacity.
    fn poll_events(&mut self, context: &mut Context<'_>) {
        if self.socket.is_closing() {
            return;
        }
        if let Poll::Ready(err) = self.watch.poll_unauthenticated(context) {
            self.push_error(&RequestId::default(), &err);
            return self.socket.close(close_code::POLICY, err.words());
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
            self.socket.close(close_code::AWAY, "the node is shutting down");
        }
        self.check_silence(context);
    }

    /// Ends the subscriptions to which the client has lost all access, and the work that it may no longer do.
    fn end_denied_sources(&mut self) {
        let caller = self.watch.session().caller();
        let mut ended = Vec::new();
        self.sources.retain(|(id, source)| {
            let access = source.check_access(caller);
            access.map_err(|err| ended.push((id.clone(), err))).is_ok()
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
            && let Some(text) = self.take_read_ahead().or_else(|| self.poll_frame(context))
        {
            self.on_frame(context, &text);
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

    /// The next frame of the client, if one has arrived. Anything but text closes the socket.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Option<String> {
        let Poll::Ready(received) = self.socket.poll_received(context) else {
            return None;
        };
        match received {
            Ok(Message::Text(text)) => return Some(text),
            Ok(_) => {
                let words = "binary frames are not supported; send binary payloads as payload_base64";
                self.socket.close(close_code::UNSUPPORTED, words);
            }
            Err(err @ ReadError::TooLarge(_)) => self.socket.close(close_code::SIZE, &err.to_string()),
            Err(err @ ReadError::NotUtf8) => self.socket.close(close_code::INVALID, &err.to_string()),
            Err(err) => self.socket.close(close_code::PROTOCOL, &err.to_string()),
        }
        None
    }

    /// Whether the pending requests of the client leave capacity for more.
    fn may_read(&self) -> bool {
        self.pending.has_capacity() && self.answers.len() < MAX_ANSWERING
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
            let protocol = &self.protocol;
            let next = self.sources.poll_next(context, |(id, source), context| {
                source.poll_event(context, protocol.may_deliver(id))
            });
            let Poll::Ready((key, event)) = next else { return };
            self.on_event(key, event);
        }
    }

    fn on_event(&mut self, key: u64, event: SourceEvent) {
        let Some((id, source)) = self.sources.get_mut(key) else {
            return;
        };
        self.socket.turn.count(match &event {
            SourceEvent::Job(Ok(job)) => job.envelope().payload().len(),
            _ => 0,
        });
        let (text, has_ended) = match event {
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
                    self.protocol.use_credit(id);
                    let (text, inserted) = message_text(id, source.token(), envelope);
                    return self.socket.push_with(Message::Text(text), inserted);
                }
                let text = notice_text(id, source.cursor().as_deref(), &delivery);
                (text.unwrap_or_default(), false)
            }
            SourceEvent::Subscription(SubscriptionEvent::Presence(update)) => (presence_text(id, &update), false),
            SourceEvent::Job(Ok(job)) => {
                let (text, inserted) = job_text(id, job);
                return self.socket.push_with(Message::Text(text), inserted);
            }
            SourceEvent::Members(Ok(list)) => (ServerFrame::Members { id, list: &list }.text(), false),
            SourceEvent::Subscription(SubscriptionEvent::Refused(error)) => {
                let request = &RequestId::subscription(id.as_str());
                (ServerFrame::Error { request, error: &error }.text(), true)
            }
            SourceEvent::Subscription(SubscriptionEvent::Ended(error))
            | SourceEvent::Job(Err(error))
            | SourceEvent::Members(Err(error)) => (ServerFrame::Ended { id, error: &error }.text(), true),
        };
        if has_ended {
            self.protocol.remove(id);
            self.sources.remove(key);
        }
        self.push(text);
    }

    /// Pings a silent client, and disconnects one that stays silent.
    fn check_silence(&mut self, context: &mut Context<'_>) {
        if !self.may_read() {
            self.socket.forgive_silence();
        }
        let silence = self.socket.silence(&[PING_AFTER, DISCONNECT_AFTER], context);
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
        self.push(ServerFrame::Error { request, error }.text());
    }
}

/// A subscription, a worker of a work group, or a watch of the members. They share the ids that the client has given them.
pub(super) enum Source {
    Subscription(ClientSubscription),
    Worker(Box<ClientWorker>),
    Members(Box<MemberWatch>),
}

/// An event of a [`Source`] for the client.
pub(super) enum SourceEvent {
    Subscription(SubscriptionEvent),
    /// A job; after an error, there are no more.
    Job(Result<Job, Refusal>),
    /// A list of members; after an error, there are no more.
    Members(Result<MemberList, Refusal>),
}

impl Source {
    /// The next event. Jobs need no credit: the capacity of the worker limits them.
    pub(super) fn poll_event(&mut self, context: &mut Context<'_>, has_credit: bool) -> Poll<SourceEvent> {
        match self {
            Self::Subscription(subscription) => subscription
                .poll_event(context, has_credit)
                .map(SourceEvent::Subscription),
            Self::Worker(worker) => worker.poll_job(context).map(SourceEvent::Job),
            Self::Members(watch) => watch.poll_list(context).map(SourceEvent::Members),
        }
    }

    /// Fails if the client may no longer receive anything from it.
    pub(super) fn check_access(&self, caller: &Caller) -> Result<(), Refusal> {
        match self {
            Self::Subscription(subscription) => Ok(subscription.check_access(caller)?),
            Self::Worker(worker) => worker.check_access(caller),
            Self::Members(_) => Ok(caller.may_look()?),
        }
    }

    /// The position after the last delivery of a subscription.
    fn token(&mut self) -> Option<&mut ResumeToken> {
        match self {
            Self::Subscription(subscription) => subscription.token(),
            Self::Worker(_) | Self::Members(_) => None,
        }
    }

    /// The text of the [token](Self::token).
    pub(super) fn cursor(&mut self) -> Option<String> {
        match self {
            Self::Subscription(subscription) => subscription.cursor(),
            Self::Worker(_) | Self::Members(_) => None,
        }
    }
}
