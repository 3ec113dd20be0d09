//! Bounds the memory of all request bodies together.
//!
//! A body counts as it is read and unpacked, until its request is answered. While the budget is used up, large bodies are not
//! read any further. One request at a time may overdraw it, since requests that each hold a part would otherwise wait for each
//! other for ever.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bellwether_delivery::{Reason, Refusal};
use bellwether_lock::Mutex;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::{BODY_READ_TIMEOUT, Unreadable, refusal_of_body};
use crate::http::client::Client;

/// Bytes that all requests hold together, beside the request that overdraws.
const BUDGET_BYTES: usize = 64 * 1024 * 1024;
/// Bytes that the users of an application and polling pages hold together, beside that. They have an overdraft of their own.
const USERS_BYTES: usize = BUDGET_BYTES / 8;
/// This much of each request does not count, so small requests never wait. The buffer of a connection is larger.
const FREE_BYTES: usize = 64 * 1024;
/// Longest wait for the budget. Exporters of OpenTelemetry give up after 10 s, and should have time to repeat the request.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// The memory for the bodies of a gateway. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Budget {
    bytes: Arc<Semaphore>,
    overdraft: Arc<Semaphore>,
    of_users: Option<Arc<Self>>,
}

enum Grant {
    Bytes(OwnedSemaphorePermit),
    Overdraft(OwnedSemaphorePermit),
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            of_users: Some(Arc::new(Self::new(USERS_BYTES))),
            ..Self::new(BUDGET_BYTES)
        }
    }
}

impl Budget {
    fn new(bytes: usize) -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(bytes)),
            overdraft: Arc::new(Semaphore::new(1)),
            of_users: None,
        }
    }

    /// Counts the body of a request, after it is unpacked. Its decoder keeps up to `window` bytes.
    pub(crate) fn count(&self, client: Option<&Client>, body: &mut Body, window: usize) -> Share {
        if body.size_hint().upper().is_some_and(|bytes| bytes <= FREE_BYTES as u64) {
            return Share::default();
        }
        // A request of a polling page has no client here.
        let is_of_user = client.is_none_or(|client| client.user_name().is_some());
        let budget = self.of_users.as_deref().filter(|_| is_of_user).unwrap_or(self);
        let share;
        (*body, share) = budget.clone().counted(std::mem::take(body), window);
        share
    }

    fn counted(self, body: Body, max_window: usize) -> (Body, Share) {
        let held = Arc::<Mutex<Held>>::default();
        let counted = Counted {
            body,
            budget: self,
            held: held.clone(),
            max_window,
            waiting: None,
            pause: None,
        };
        (Body::new(counted), Share(Some(held)))
    }

    async fn grant(self, bytes: usize, deadline: Instant) -> Option<Grant> {
        tokio::select! {
            biased;
            permit = self.bytes.acquire_many_owned(bytes.try_into().unwrap_or(u32::MAX)) => permit.ok().map(Grant::Bytes),
            permit = self.overdraft.acquire_owned() => permit.ok().map(Grant::Overdraft),
            () = sleep_until(deadline) => None,
        }
    }
}

/// A request's part of the budget, which is free again when the body and all clones are dropped. Small bodies have none.
#[derive(Clone, Default)]
pub(crate) struct Share(Option<Arc<Mutex<Held>>>);

impl Share {
    /// Says how much memory a handler still holds that works through its body piece by piece. Call it before each read.
    pub(crate) fn set(&self, bytes: usize) {
        if let Some(held) = &self.0 {
            let mut held = held.lock();
            (held.bytes, held.deadline) = (bytes, None);
            held.release_surplus();
        }
    }
}

#[derive(Default)]
struct Held {
    /// What the handler holds.
    bytes: usize,
    /// What the decoder of a compressed body holds.
    window: usize,
    permit: Option<OwnedSemaphorePermit>,
    overdraft: Option<OwnedSemaphorePermit>,
    /// End of all waits for a body that is read as a whole.
    deadline: Option<Instant>,
}

impl Held {
    fn needed(&self) -> usize {
        (self.bytes + self.window).saturating_sub(FREE_BYTES)
    }

    fn granted(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    fn release_surplus(&mut self) {
        if let Some(surplus) = self.granted().checked_sub(self.needed()) {
            self.overdraft = None;
            drop(self.permit.as_mut().and_then(|permit| permit.split(surplus)));
        }
    }

    fn add(&mut self, grant: Grant) {
        match (grant, &mut self.permit) {
            (Grant::Bytes(more), Some(permit)) => permit.merge(more),
            (Grant::Bytes(first), none) => *none = Some(first),
            (Grant::Overdraft(permit), _) => self.overdraft = Some(permit),
        }
    }
}

/// A body whose next piece is read only once the budget covers the earlier pieces.
struct Counted {
    body: Body,
    budget: Budget,
    held: Arc<Mutex<Held>>,
    max_window: usize,
    waiting: Option<Pin<Box<dyn Future<Output = Option<Grant>> + Send>>>,
    /// Runs while the client holds a part of the budget and sends nothing.
    pause: Option<Pin<Box<Sleep>>>,
}

impl Counted {
    fn poll_covered(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Refusal>> {
        let mut held = self.held.lock();
        while held.overdraft.is_none() && held.needed() > held.granted() {
            let waiting = self.waiting.get_or_insert_with(|| {
                let deadline = *held.deadline.get_or_insert_with(|| Instant::now() + MAX_WAIT);
                Box::pin(self.budget.clone().grant(held.needed() - held.granted(), deadline))
            });
            let grant = ready!(waiting.as_mut().poll(context));
            self.waiting = None;
            let words = "other large requests take all the memory that this node has for them; send this request again";
            held.add(grant.ok_or_else(|| Refusal::new(Reason::NoRoom, words))?);
        }
        self.waiting = None;
        Poll::Ready(Ok(()))
    }

    /// Ready if the client pauses for long with memory that others need.
    fn poll_pause(&mut self, context: &mut Context<'_>) -> Poll<Refusal> {
        while self.held.lock().needed() > 0 {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(BODY_READ_TIMEOUT)));
            ready!(pause.as_mut().poll(context));
            self.pause = None;
            if self.budget.overdraft.available_permits() == 0 {
                let seconds = BODY_READ_TIMEOUT.as_secs();
                let words =
                    format!("nothing of the body has arrived for {seconds} s, and other requests need its memory");
                return Poll::Ready(Refusal::new(Reason::SlowBody, words));
            }
        }
        Poll::Pending
    }
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = Unreadable;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Unreadable>>> {
        ready!(self.poll_covered(context)).map_err(Unreadable)?;
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
            return self.poll_pause(context).map(|refusal| Some(Err(Unreadable(refusal))));
        };
        self.pause = None;
        let frame = frame.transpose().map_err(|err| Unreadable(refusal_of_body(&err)))?;
        let bytes = frame.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len);
        let mut held = self.held.lock();
        held.bytes += bytes;
        held.window = self.max_window.min(held.window + bytes);
        Poll::Ready(frame.map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_core::Stream;
    use tokio::time::timeout;

    use super::*;
    use crate::http::body::{next_piece, read_within};

    const LARGE: usize = FREE_BYTES + 1000;

    async fn read(budget: &Budget, bytes: usize, window: usize) -> Result<Share, Reason> {
        let (body, share) = budget.clone().counted(vec![0; bytes].into(), window);
        read_within(body, bytes)
            .await
            .map(|_| share)
            .map_err(|err| err.reason())
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_wait_for_memory_or_are_refused_and_small_bodies_pass() {
        let budget = Budget::new(1000);
        let within = read(&budget, LARGE, 0).await.unwrap();
        let overdrawing = read(&budget, 9 * LARGE, 0).await.unwrap();
        assert_eq!(read(&budget, LARGE, 0).await.err(), Some(Reason::NoRoom));
        assert!(read(&budget, FREE_BYTES, 0).await.is_ok());
        assert_eq!(read(&budget, FREE_BYTES, 1).await.err(), Some(Reason::NoRoom));
        let releasing = async {
            sleep(MAX_WAIT / 2).await;
            within.set(0);
        };
        assert!(tokio::join!(read(&budget, LARGE, 0), releasing).0.is_ok());
        drop(overdrawing);
        assert!(read(&budget, 9 * LARGE, 0).await.is_ok());
    }

    struct Silent;

    impl Stream for Silent {
        type Item = Result<Bytes, Infallible>;

        fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
            Poll::Pending
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_may_pause_unless_it_holds_memory_that_others_need() {
        let budget = Budget::new(1000);
        let pause = async |held| {
            let (mut body, share) = budget.clone().counted(Body::from_stream(Silent), 0);
            share.set(held);
            let ended = timeout(10 * BODY_READ_TIMEOUT, next_piece(&mut body)).await;
            ended.ok().map(|piece| piece.unwrap().unwrap_err().reason())
        };
        assert_eq!(pause(LARGE).await, None);
        let _overdrawing = read(&budget, 9 * LARGE, 0).await.unwrap();
        assert_eq!(pause(FREE_BYTES).await, None);
        assert_eq!(pause(LARGE).await, Some(Reason::SlowBody));
    }
}
