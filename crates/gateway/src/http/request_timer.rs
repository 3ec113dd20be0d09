//! Limits the time without a request on a connection, and the time for the header of a request that has begun.
//!
//! hyper has one limit for both. It starts a timer whenever it waits for a request, and polls it after each read.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use tokio::time::{Instant, sleep_until};

/// A connection may be without a request for this long. Load balancers usually keep theirs for 60 s. If the node closed
/// them earlier, it could do so just when a balancer sends a request.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// A connection may be without a request for this long while more than half of the places for such connections are
/// taken. Then it is closed.
const CROWDED_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a client to send the header of a request that has begun.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts the connections of all listeners that wait for a request.
#[derive(Debug)]
pub(crate) struct IdleConnections {
    waiting: AtomicUsize,
    /// The maximum.
    pub(crate) places: usize,
}

impl IdleConnections {
    pub(crate) fn new(places: usize) -> Self {
        Self {
            waiting: AtomicUsize::new(0),
            places,
        }
    }

    fn are_crowded(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > self.places / 2
    }
}

/// The timer of one connection.
pub(crate) struct RequestTimer {
    pub(crate) idle: Arc<IdleConnections>,
    /// Set whenever something is received from the client.
    pub(crate) has_received: Arc<AtomicBool>,
    /// Time for the header of a request that has begun.
    pub(crate) header_timeout: Duration,
}

impl Timer for RequestTimer {
    fn sleep(&self, longest: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + longest)
    }

    /// Ready when the connection has been without a request until `deadline`, or takes too long for one that has begun.
    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        let deadline = Instant::from(deadline);
        self.has_received.store(false, Ordering::Relaxed);
        self.idle.waiting.fetch_add(1, Ordering::Relaxed);
        Box::pin(RequestTimeout {
            idle: self.idle.clone(),
            has_received: self.has_received.clone(),
            has_begun: false,
            header_timeout: self.header_timeout,
            deadline,
            timer: Box::pin(sleep_until(deadline.min(Instant::now() + CROWDED_IDLE_TIMEOUT))),
        })
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into()
    }
}

struct RequestTimeout {
    idle: Arc<IdleConnections>,
    has_received: Arc<AtomicBool>,
    /// Whether the client has begun to send a request.
    has_begun: bool,
    header_timeout: Duration,
    deadline: Instant,
    timer: Pin<Box<tokio::time::Sleep>>,
}

impl Sleep for RequestTimeout {}

impl Future for RequestTimeout {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if !self.has_begun && self.has_received.load(Ordering::Relaxed) {
            self.has_begun = true;
            let limit = Instant::now() + self.header_timeout;
            self.timer.as_mut().reset(limit);
        }
        loop {
            ready!(self.timer.as_mut().poll(context));
            let now = Instant::now();
            if self.has_begun || now >= self.deadline || self.idle.are_crowded() {
                return Poll::Ready(());
            }
            let next_check = self.deadline.min(now + CROWDED_IDLE_TIMEOUT);
            self.timer.as_mut().reset(next_check);
        }
    }
}

impl Drop for RequestTimeout {
    fn drop(&mut self) {
        self.idle.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
