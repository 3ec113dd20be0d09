//! The task of a socket. It writes without a timer, and never stops reading.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether_bus::Cursor;
use bellwether_message::socket::NodeFrame;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::time::{Interval, MissedTickBehavior, interval_at, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{self, Message};

use super::notice::Addressed;
use super::{Event, Notice, Socket};
use crate::client::Client;
use crate::error::{CallError, describe_io_error};
use crate::options::Settings;
use crate::outbox::Outbox;

/// Longest interval at which time limits are checked. They count ticks, so the time of a suspended program does not count.
const MAX_TICK: Duration = Duration::from_secs(1);
/// A node that has sent nothing for this long is pinged, if there are subscriptions.
const MAX_PING_AFTER: Duration = Duration::from_secs(15);
/// Time for the closing handshake of a socket that is not needed any more.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct SocketTask {
    socket: Arc<Socket>,
    outbox: Arc<Outbox>,
    settings: Arc<Settings>,
    frames: WebSocketStream<TokioIo<Upgraded>>,
    ticks: Interval,
    /// For how long nothing was received.
    silence: Duration,
    is_pinged: bool,
    /// Whether the other tasks of the program had their turn since there is something to write.
    has_yielded: bool,
    is_flushed: bool,
    /// After a failed write, the node's last frames may still be there to read.
    is_write_failed: bool,
    /// Whether the node has said that what is not answered was not published.
    has_said_bye: bool,
    /// Why it has ended, unless it is dropped with its runtime.
    loss: Option<CallError>,
}

impl SocketTask {
    pub(super) fn new(client: &Client, socket: Arc<Socket>, frames: WebSocketStream<TokioIo<Upgraded>>) -> Self {
        let settings = client.shared_settings();
        let shortest = settings.options.answer_timeout.min(settings.options.silence_timeout);
        let tick = (shortest / 4).clamp(Duration::from_millis(1), MAX_TICK);
        let mut ticks = interval_at(tokio::time::Instant::now() + tick, tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            socket,
            outbox: client.outbox().clone(),
            settings,
            frames,
            ticks,
            silence: Duration::ZERO,
            is_pinged: false,
            has_yielded: false,
            is_flushed: true,
            is_write_failed: false,
            has_said_bye: false,
            loss: None,
        }
    }

    pub(super) async fn run(mut self) {
        match poll_fn(|context| self.poll(context)).await {
            Ok(()) => drop(timeout(CLOSE_WITHIN, self.frames.close(None)).await),
            Err(loss) => self.loss = Some(loss),
        }
    }

    /// Ready when the socket is lost, or not needed any more.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        while let Poll::Ready(frame) = self.frames.poll_next_unpin(context) {
            self.silence = Duration::ZERO;
            self.is_pinged = false;
            match frame {
                Some(Ok(Message::Binary(frame))) => self.on_binary(&frame)?,
                Some(Ok(Message::Text(frame))) => self.on_text(&frame)?,
                Some(Ok(Message::Close(_))) | None => return Poll::Ready(Err(CallError::closed(&self.settings.node))),
                Some(Ok(_)) => {}
                Some(Err(err)) => return Poll::Ready(Err(self.lost(&err))),
            }
        }
        while self.ticks.poll_tick(context).is_ready() {
            self.on_tick()?;
        }
        let (has_requests, is_unused) = {
            let mut state = self.socket.state.lock();
            state.task = Some(context.waker().clone());
            (
                !state.requests.is_empty(),
                state.is_retired && state.channels.is_empty(),
            )
        };
        if is_unused && self.outbox.release(&self.socket, context) {
            return Poll::Ready(Ok(()));
        }
        let has_output = has_requests || self.outbox.poll_unsent(&self.socket, context).is_ready();
        // Tasks that were woken together share one write.
        if has_output && !std::mem::replace(&mut self.has_yielded, true) {
            let _ = pin!(tokio::task::yield_now()).poll(context);
            return Poll::Pending;
        }
        if !self.is_write_failed {
            self.is_write_failed = ready!(self.poll_write(context)).is_err();
            self.has_yielded = false;
        }
        Poll::Pending
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<Result<(), tungstenite::Error>> {
        loop {
            ready!(self.frames.poll_ready_unpin(context))?;
            let request = self.socket.state.lock().requests.pop_front().map(Message::text);
            let runs = || self.outbox.take_frame(&self.socket, context).map(Message::binary);
            let Some(frame) = request.or_else(runs) else { break };
            self.is_flushed = false;
            self.frames.start_send_unpin(frame)?;
        }
        if !self.is_flushed {
            ready!(self.frames.poll_flush_unpin(context))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn on_binary(&self, frame: &[u8]) -> Result<(), CallError> {
        match NodeFrame::decode(frame).map_err(|_| self.not_a_node())? {
            NodeFrame::Answers(answers) => self.outbox.on_answers(&self.socket, answers),
            // Copied, so that a slow subscription does not keep the buffer that it has shared with others.
            NodeFrame::Messages { subscription, records } => {
                self.pass_on(subscription, Event::Messages(records.to_vec()), frame.len());
            }
        }
        Ok(())
    }

    fn on_text(&mut self, frame: &str) -> Result<(), CallError> {
        let parsed = serde_json::from_str(frame).and_then(|address| Ok((address, serde_json::from_str(frame)?)));
        let (address, notice): (Addressed<'_>, Notice) = parsed.map_err(|_| self.not_a_node())?;
        match (notice, address.id) {
            (Notice::Receipt { number, published }, _) => self.outbox.on_receipt(&self.socket, number, Ok(published)),
            (Notice::Refused { number, refusal }, _) => {
                self.outbox.on_receipt(&self.socket, number, Err(refusal.into()))
            }
            (Notice::Bye, _) => {
                self.has_said_bye = true;
                return Err(CallError::closed(&self.settings.node));
            }
            (notice, Some(id)) => {
                let is_delivery = matches!(address.op, "gap" | "epoch_ended" | "live");
                let cursor = address
                    .cursor
                    .and_then(|token| Cursor::new(Bytes::copy_from_slice(token.as_bytes())));
                self.pass_on(
                    id,
                    Event::Notice(notice.into(), cursor),
                    if is_delivery { frame.len() } else { 0 },
                );
            }
            (_, None) => {}
        }
        Ok(())
    }

    /// The channel may have been dropped meanwhile.
    fn pass_on(&self, id: &str, event: Event, cost: usize) {
        let mut state = self.socket.state.lock();
        if let Some(queue) = id.parse().ok().and_then(|id: u64| state.channels.get_mut(&id)) {
            queue.push(event, cost);
        }
    }

    fn on_tick(&mut self) -> Result<(), CallError> {
        let tick = self.ticks.period();
        self.outbox.on_tick(&self.socket, tick);
        let mut state = self.socket.state.lock();
        // The node closes a socket that is not in use.
        if state.channels.is_empty() {
            self.silence = Duration::ZERO;
            return Ok(());
        }
        self.silence += tick;
        let waited = self.settings.options.silence_timeout;
        if self.silence > waited {
            let node = self.settings.node.clone();
            return Err(CallError::Silent { node, waited });
        }
        if self.silence >= MAX_PING_AFTER.min(waited / 2) && !std::mem::replace(&mut self.is_pinged, true) {
            state.requests.push_back(r#"{"op":"ping"}"#.to_owned());
        }
        Ok(())
    }

    fn lost(&self, err: &tungstenite::Error) -> CallError {
        match err {
            tungstenite::Error::Io(err) => CallError::Lost {
                node: self.settings.node.clone(),
                words: describe_io_error(err),
            },
            _ => CallError::closed(&self.settings.node),
        }
    }

    fn not_a_node(&self) -> CallError {
        CallError::invalid_frame(&self.settings.node)
    }
}

impl Drop for SocketTask {
    fn drop(&mut self) {
        let loss = self
            .loss
            .take()
            .unwrap_or_else(|| CallError::closed(&self.settings.node));
        {
            let mut state = self.socket.state.lock();
            state.loss = Some(loss.copy());
            state.channels.values_mut().for_each(|queue| queue.wake());
        }
        self.outbox.on_lost(&self.socket, loss, self.has_said_bye);
    }
}
