//! Ends a subscription without losing the messages that are meant for it.

use std::task::Context;

use bellwether_mesh::Subscription;
use futures_util::future::{BoxFuture, FutureExt, join_all};

use crate::node::Node;

/// Says when subscriptions that take no new messages have delivered all earlier ones.
pub struct Drain {
    /// Ready when no other node chooses them for their queue group any more.
    leaving: Option<BoxFuture<'static, ()>>,
    /// The deliveries that have yet to be taken of those that were there then. An ordinary subscription goes on receiving.
    left: usize,
}

impl Drain {
    /// Takes the subscriptions out of their queue groups.
    pub fn begin(node: &Node, subscriptions: &[Subscription]) -> Self {
        let members = subscriptions.iter().filter(|each| each.queue_member().is_some());
        let leaving = join_all(members.map(|member| node.internals().leave_queue_group(member)));
        Self {
            leaving: Some(leaving.map(drop).boxed()),
            left: 0,
        }
    }

    /// Whether the subscriptions can be dropped. Ask before each delivery.
    pub fn is_over(&mut self, subscriptions: &[Subscription], context: &mut Context<'_>) -> bool {
        let unread: usize = subscriptions.iter().map(Subscription::unread).sum();
        let Some(leaving) = &mut self.leaving else {
            return self.left == 0 || unread == 0;
        };
        if leaving.poll_unpin(context).is_pending() {
            return false;
        }
        self.leaving = None;
        // Counted again: the last messages may have arrived meanwhile.
        self.left = subscriptions.iter().map(Subscription::unread).sum();
        self.left == 0
    }

    /// Counts a delivery that was taken.
    pub fn on_delivered(&mut self) {
        self.left = self.left.saturating_sub(1);
    }
}

impl std::fmt::Debug for Drain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Drain").finish_non_exhaustive()
    }
}
