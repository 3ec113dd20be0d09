//! A stream of events that survives the loss of its connections.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::time::Sleep;

use crate::backoff::Backoff;
use crate::error::CallError;
use crate::event_stream::{EventStream, Loss};
use crate::events::Event;

/// An attempt to open a stream again.
pub(crate) type Dialing<S = EventStream> = Pin<Box<dyn Future<Output = Result<S, CallError>> + Send>>;

/// A stream on one connection.
pub(crate) trait Receive {
    /// Waits until more is received.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Loss>>;
}

/// Reconnects with growing pauses and no limit on attempts, unless the node refuses.
pub(crate) struct LastingStream<S = EventStream> {
    state: State<S>,
    backoff: Backoff,
}

enum State<S> {
    Open(Box<S>),
    /// Waits before the next attempt.
    Waiting(Pin<Box<Sleep>>),
    Dialing(Dialing<S>),
    Ended,
}

/// A change of a stream.
pub(crate) enum Change {
    /// There may be further [events](LastingStream::received).
    Received,
    /// The connection is lost, and is tried again until the node is back.
    Lost(Loss),
    /// The node is back, after this number of attempts.
    Reconnected { tries: u64 },
    /// The stream has ended: the other end is not a node.
    Failed(CallError),
    /// The connection was lost, and the stream has ended: the node refuses to open it again.
    NotResumed(CallError),
}

impl LastingStream {
    /// An event that was received already.
    pub(crate) fn received(&mut self) -> Option<Event> {
        self.open()?.received()
    }

    /// Takes the id of a heartbeat that has followed the last event.
    pub(crate) fn take_lone_id(&mut self) -> Option<bytes::Bytes> {
        self.open()?.take_lone_id()
    }
}

impl<S: Receive> LastingStream<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            state: State::Open(Box::new(stream)),
            backoff: Backoff::default(),
        }
    }

    /// The stream on the present connection, if there is one.
    pub(crate) fn open(&mut self) -> Option<&mut S> {
        match &mut self.state {
            State::Open(stream) => Some(stream),
            _ => None,
        }
    }

    /// The node does its work: if it is lost again, the pauses begin with the shortest.
    pub(crate) fn on_progress(&mut self) {
        self.backoff = Backoff::default();
    }

    /// Ends the stream. Returns its connection if it has one.
    pub(crate) fn end(&mut self) -> Option<Box<S>> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Open(stream) => Some(stream),
            _ => None,
        }
    }

    /// The next change; `None` after the end. `dial` opens the stream again.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>, dial: impl Fn() -> Dialing<S>) -> Poll<Option<Change>> {
        loop {
            let change = match &mut self.state {
                State::Open(stream) => match ready!(stream.poll_receive(context)) {
                    Ok(()) => Change::Received,
                    Err(Loss::Call { source }) if !source.may_heal() => {
                        self.state = State::Ended;
                        Change::Failed(source)
                    }
                    Err(loss) => {
                        self.pause();
                        Change::Lost(loss)
                    }
                },
                State::Waiting(pause) => {
                    ready!(pause.as_mut().poll(context));
                    self.state = State::Dialing(dial());
                    continue;
                }
                State::Dialing(dialing) => match ready!(dialing.as_mut().poll(context)) {
                    Ok(stream) => {
                        self.state = State::Open(Box::new(stream));
                        let tries = self.backoff.attempts();
                        Change::Reconnected { tries }
                    }
                    Err(err) if err.may_heal() => {
                        self.pause();
                        continue;
                    }
                    Err(err) => {
                        self.state = State::Ended;
                        Change::NotResumed(err)
                    }
                },
                State::Ended => return Poll::Ready(None),
            };
            return Poll::Ready(Some(change));
        }
    }

    fn pause(&mut self) {
        let pause = self.backoff.next_delay();
        self.state = State::Waiting(Box::pin(tokio::time::sleep(pause)));
    }
}
