//! The part of a subscription that lies in one instance.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::LazyLock;
use std::task::{Context, Poll};

use bellwether::{Delivery, MemoryPool, Subscription};
use bellwether_delivery::Place;
use bellwether_message::{OnDemand, SharedDefault};

use crate::destination::Destination;

#[derive(Debug)]
pub(crate) struct Part {
    /// The subscription it belongs to.
    pub(crate) entry: u64,
    /// `None` once the client has ended the subscription.
    pub(super) live: Option<Subscription>,
    /// Only for a subscription that has had deliveries.
    pub(super) active: OnDemand<Active>,
}

#[derive(Debug, Default)]
pub(super) struct Active {
    /// Deliveries that were taken from the subscription; when it was ended, all that had arrived.
    pub(super) taken: VecDeque<Delivery>,
    destination: Destination,
    /// Number of deliveries that come before the next `PONG`.
    pub(super) marked: usize,
}

impl SharedDefault for Active {
    fn shared() -> &'static Self {
        static EMPTY: LazyLock<Active> = LazyLock::new(Active::default);
        &EMPTY
    }
}

impl Part {
    pub(super) fn new(entry: u64, subscription: Subscription) -> Self {
        Self {
            entry,
            live: Some(subscription),
            active: OnDemand::default(),
        }
    }

    /// The next delivery, which stays until it is [removed](Self::remove_next), and the destination of messages. `None`
    /// after the last one. It takes about `max_bytes` from the subscription at a time.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        pool: &MemoryPool,
        max_bytes: usize,
    ) -> Poll<Option<(&Delivery, &mut Destination)>> {
        if self.active.taken.is_empty() {
            // While nothing arrives, a subscription takes no memory for deliveries.
            let mut taken = self
                .active
                .if_present()
                .map(|active| take(&mut active.taken))
                .unwrap_or_default();
            let polled = match &mut self.live {
                Some(subscription) => match Place::poll_next_of(pool, subscription, false, context) {
                    Poll::Pending => Poll::Pending,
                    // A later message may have to wait for memory.
                    _ => subscription.poll_many(context, if pool.is_full() { 1 } else { max_bytes }, &mut taken),
                },
                None => Poll::Ready(false),
            };
            if taken.is_empty() {
                // A `PONG` does not wait for memory either.
                self.mark(0);
                return polled.map(|_| None);
            }
            self.active.taken = taken;
        }
        let active = &mut *self.active;
        Poll::Ready(active.taken.front().zip(Some(&mut active.destination)))
    }

    /// Sets the number of deliveries that come before the next `PONG`.
    pub(super) fn mark(&mut self, deliveries: usize) {
        if self.active.marked != deliveries {
            self.active.marked = deliveries;
        }
    }

    /// Whether deliveries have left the buffer of the subscription. They count nowhere until they are in the output.
    pub(crate) fn has_taken(&self) -> bool {
        self.live.is_some() && !self.active.taken.is_empty()
    }

    /// Removes the delivery that [`poll_next`](Self::poll_next) has returned.
    pub(crate) fn remove_next(&mut self) {
        self.active.taken.pop_front();
        self.active.marked = self.active.marked.saturating_sub(1);
    }

    pub(super) fn unread(&self) -> usize {
        self.active.taken.len() + self.live.as_ref().map_or(0, Subscription::unread)
    }

    /// Ends the subscription, but keeps its pending messages. Returns whether there are any.
    pub(super) fn finish(&mut self) -> bool {
        if let Some(mut subscription) = self.live.take() {
            // Others may publish meanwhile, so not until it is empty. A gap may come in addition to the messages.
            let mut unread = subscription.unread();
            while unread > 0
                && let Some(delivery) = subscription.try_next()
            {
                unread -= usize::from(matches!(delivery, Delivery::Message(_)));
                self.active.taken.push_back(delivery);
            }
        }
        !self.active.taken.is_empty()
    }
}
