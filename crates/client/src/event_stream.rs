//! A stream of server-sent events, over one connection.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::header::ACCEPT;
use hyper::http::request::Builder;
use tokio::time::{Instant, Sleep};

use crate::NodeAddress;
use crate::client::Client;
use crate::connection::Connection;
use crate::error::CallError;
use crate::events::{Event, EventParser};
use crate::lasting_stream::Receive;

/// Longest event in bytes: the largest payload, 16 MiB, with each byte escaped as `\u00xx`, and some space for the
/// rest.
const EVENT_BYTES: usize = 128 * 1024 * 1024;
/// How much longer to wait after the silence timeout, because this program may have been suspended meanwhile.
const GRACE: Duration = Duration::from_secs(1);

/// A stream of JSON items, each with the resume token after it if there is one. Dropping it closes the connection, and
/// so unsubscribes.
pub(crate) struct EventStream {
    body: Incoming,
    events: EventParser,
    silence: SilenceTimer,
    connection: Connection,
}

impl EventStream {
    /// Sends a request whose answer is a stream of events.
    pub(crate) async fn open(client: &Client, request: Builder) -> Result<Self, CallError> {
        let request = request.header(ACCEPT, "text/event-stream");
        let (connection, body) = client.open_stream(request).await?;
        Ok(Self {
            body,
            events: EventParser::default(),
            silence: SilenceTimer::new(client.settings().options.silence_timeout),
            connection,
        })
    }

    /// An event that was received already.
    pub(crate) fn received(&mut self) -> Option<Event> {
        self.events.next()
    }

    /// Takes the id of a heartbeat that has followed the last event.
    pub(crate) fn take_lone_id(&mut self) -> Option<bytes::Bytes> {
        self.events.take_lone_id()
    }
}

impl Receive for EventStream {
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Loss>> {
        loop {
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
                let waited = ready!(self.silence.poll(context));
                return Poll::Ready(Err(self.connection.silent(waited).into()));
            };
            self.silence.restart();
            let frame = match frame {
                Some(Ok(frame)) => frame,
                Some(Err(err)) => return Poll::Ready(Err(self.connection.lost(&err).into())),
                None => {
                    let node = self.connection.node.clone();
                    return Poll::Ready(Err(Loss::Ended { node }));
                }
            };
            let Ok(data) = frame.into_data() else { continue };
            if self.events.buffered_bytes() + data.len() > EVENT_BYTES {
                return Poll::Ready(Err(self.connection.not_a_node("an event without end").into()));
            }
            self.events.push(data);
            return Poll::Ready(Ok(()));
        }
    }
}

/// How the connection of a stream was lost.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Loss {
    /// The connection broke, or the node sent nothing for too long.
    #[error(transparent)]
    Call {
        /// The cause.
        #[from]
        source: CallError,
    },
    /// The node has ended the stream: it is stopping, or no longer serves this client.
    #[error("the node at {node} has ended the subscription")]
    Ended {
        /// Address of the node.
        node: NodeAddress,
    },
    /// The node has ended the stream, because too much was waiting to be read.
    #[error("the node at {node} has ended the subscription, since it was read too slowly")]
    TooSlow {
        /// Address of the node.
        node: NodeAddress,
    },
}

impl Loss {
    /// Whether the subscription can go on once the node is back.
    pub fn may_heal(&self) -> bool {
        match self {
            Self::Call { source } => source.may_heal(),
            Self::Ended { .. } | Self::TooSlow { .. } => true,
        }
    }
}

/// Distinguishes a dead connection from an idle one: a node sends something on each stream every 15 s.
struct SilenceTimer {
    longest: Duration,
    timer: Pin<Box<Sleep>>,
    state: TimerState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TimerState {
    /// Something was received since the last check.
    Restarted,
    Running,
    /// The timeout has passed, but this program may have been suspended: data that arrived meanwhile is read first.
    Grace,
}

impl SilenceTimer {
    fn new(longest: Duration) -> Self {
        Self {
            longest,
            timer: Box::pin(tokio::time::sleep(longest)),
            state: TimerState::Restarted,
        }
    }

    fn restart(&mut self) {
        self.state = TimerState::Restarted;
    }

    /// Ready once the silence has lasted too long.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Duration> {
        if self.state == TimerState::Restarted {
            self.timer.as_mut().reset(Instant::now() + self.longest);
            self.state = TimerState::Running;
        }
        ready!(self.timer.as_mut().poll(context));
        if self.state == TimerState::Running {
            self.timer.as_mut().reset(Instant::now() + GRACE);
            self.state = TimerState::Grace;
            ready!(self.timer.as_mut().poll(context));
        }
        Poll::Ready(self.longest)
    }
}
