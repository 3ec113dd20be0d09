//! When a connection may begin a large message, and how it waits for the memory.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};

use bellwether::{Envelope, MemoryPool, Need, ReaderKind, Reservation, Subscription};

use super::Place;
use crate::output::takes_memory;

/// The wait of a connection for the memory of its next large message.
pub(super) struct Wait {
    /// Of the message that waits with the highest rank.
    bytes: usize,
    need: Need,
    reserving: Pin<Box<dyn Future<Output = Reservation> + Send>>,
    /// Lasts for one poll of the connection, so a client that takes no output by then holds nothing.
    granted: Option<Reservation>,
    is_used: bool,
    /// One for each subscription or worker whose message waits, in order, and their addresses.
    wakers: Vec<Waker>,
    known: HashSet<usize>,
}

impl Wait {
    /// Whether memory has come for a message of this size. It serves only one.
    fn take_grant(&mut self, bytes: usize) -> bool {
        self.granted.is_some() && bytes <= self.bytes && !std::mem::replace(&mut self.is_used, true)
    }
}

impl std::fmt::Debug for Wait {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Wait").finish_non_exhaustive()
    }
}

impl Place {
    /// Returns whether the memory has come that a message waits for.
    pub(super) fn poll_wait(&self, context: &mut Context<'_>) -> bool {
        let mut wait = self.is_waiting.load(Relaxed).then(|| self.wait.lock());
        let Some(wait) = wait.as_mut().and_then(|wait| wait.as_mut()) else {
            return false;
        };
        if wait.granted.is_none()
            && let Poll::Ready(granted) = wait.reserving.as_mut().poll(context)
        {
            wait.granted = Some(granted);
            wait.known.clear();
            wait.wakers.drain(..).for_each(Waker::wake);
        }
        wait.granted.is_some()
    }

    /// Returns memory that the last poll `had` and has not used. A wait that has begun in that poll takes its place in the queue.
    pub(super) fn end_wait(&self, had_memory: bool, context: &mut Context<'_>) {
        if had_memory {
            let mut wait = self.wait.lock();
            // Further messages may have found it used. They ask again.
            wait.take()
                .into_iter()
                .flat_map(|wait| wait.wakers)
                .for_each(Waker::wake);
            self.is_waiting.store(false, Relaxed);
        }
        if self.poll_wait(context) {
            context.waker().wake_by_ref();
        }
    }

    /// Ready if the connection of the present task may begin the next message of a subscription. Otherwise that message stays in
    /// the subscription's buffer.
    #[inline]
    pub fn poll_next_of(
        pool: &MemoryPool,
        subscription: &Subscription,
        is_user: bool,
        context: &Context<'_>,
    ) -> Poll<()> {
        match pool.is_ample() {
            true => Poll::Ready(()),
            false => (subscription.peek()).map_or(Poll::Ready(()), |next| {
                Self::poll_room(&next, is_user, ReaderKind::Subscriber, context)
            }),
        }
    }

    /// Ready if the connection of the present task may begin this message. It then holds it until the client has taken it.
    pub fn poll_room(message: &Envelope, is_user: bool, kind: ReaderKind, context: &Context<'_>) -> Poll<()> {
        if !takes_memory(message) {
            return Poll::Ready(());
        }
        let this = Self::current();
        let bytes = message.payload().len();
        let need = Need::of(bytes, is_user, this.pace()).by(kind);
        let mut wait = this.wait.lock();
        if this.pool().admits(need) || wait.as_mut().is_some_and(|wait| wait.take_grant(bytes)) {
            return Poll::Ready(());
        }
        let reserve = || {
            let pool = this.pool().clone();
            Box::pin(async move { pool.reserve_for(bytes, need).await })
        };
        let wait = wait.get_or_insert_with(|| {
            Box::new(Wait {
                bytes,
                need,
                reserving: reserve(),
                granted: None,
                is_used: false,
                wakers: Vec::new(),
                known: HashSet::new(),
            })
        });
        // A message of one subscription does not wait behind a larger one of another.
        if wait.granted.is_none() && bytes < wait.bytes && need.rank() > wait.need.rank() {
            wait.bytes = bytes;
            wait.need = need;
            wait.reserving = reserve();
        }
        if wait.known.insert(context.waker().data().addr()) {
            wait.wakers.push(context.waker().clone());
        }
        this.is_waiting.store(true, Relaxed);
        Poll::Pending
    }
}
