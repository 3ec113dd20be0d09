//! Turns of the clients that share a thread.

use std::cell::Cell;
use std::pin::pin;
use std::task::{Context, Poll};

/// A message counts as one more for each of these bytes.
const BYTES_PER_COUNT: usize = 8 * 1024;

thread_local! {
    /// Whether the client that is being polled on this thread has used up a turn.
    pub(crate) static IS_USED_UP: Cell<bool> = const { Cell::new(false) };
}

/// How much a client may still do before the others have their turn. Each task that serves a client has one.
#[derive(Debug)]
pub struct Turn {
    limit: usize,
    used: usize,
}

impl Turn {
    /// A turn of up to `limit` messages, sent and received. Choose as many as take about a millisecond.
    pub fn new(limit: usize) -> Self {
        Self { limit, used: 0 }
    }

    /// Counts a message of this size.
    pub fn count(&mut self, bytes: usize) {
        self.used += 1 + bytes / BYTES_PER_COUNT;
    }

    /// Counts work that takes about as long as this many messages.
    pub fn count_work(&mut self, messages: usize) {
        self.used += messages;
    }

    /// Number of messages that the client may still send or receive in this turn.
    pub fn left(&self) -> usize {
        self.limit.saturating_sub(self.used)
    }

    /// Whether the client has to wait for its next turn.
    pub fn is_over(&self) -> bool {
        self.left() == 0
    }

    /// Begins the next turn if the present turn is over: then it is pending once, and the task is woken after other
    /// tasks.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.is_over() {
            return Poll::Ready(());
        }
        self.used = 0;
        IS_USED_UP.set(true);
        bellwether_heap::keep_freed_memory();
        // Unlike a plain wake-up, this lets the runtime notice input of other clients first.
        let _ = pin!(tokio::task::yield_now()).poll(context);
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// On one thread, a task without anything to wait for would run to its end before any other.
    #[tokio::test]
    async fn a_busy_client_lets_others_go_on() {
        let handled = std::sync::Arc::new(AtomicUsize::new(0));
        let busy = tokio::spawn({
            let handled = handled.clone();
            async move {
                let mut turn = Turn::new(10);
                for _ in 0..1000 {
                    poll_fn(|context| turn.poll_next(context)).await;
                    turn.count(0);
                    handled.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        for turns in 1..=5 {
            tokio::task::yield_now().await;
            let handled = handled.load(Ordering::Relaxed);
            assert!(handled <= turns * 10, "{handled} messages in {turns} turns");
        }
        busy.await.unwrap();
    }

    #[test]
    fn large_messages_count_more() {
        let mut turn = Turn::new(10);
        turn.count(8 * BYTES_PER_COUNT);
        assert!(!turn.is_over());
        turn.count(0);
        assert!(turn.is_over());
    }
}
