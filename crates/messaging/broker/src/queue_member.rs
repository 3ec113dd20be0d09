//! The handle by which a listener says that a member of a queue group is stalled. The broker judges only
//! [embedded members](crate::embedded_members) itself: it cannot see what waits in a connection.

use std::sync::{Arc, Weak};

use crate::broker::Exchange;
use crate::pattern_group::PatternGroup;

/// A subscription in a queue group. While any of its handles says that it is stalled, it gets a message only if no member of
/// the group reads. It keeps the messages that it has. A handle does not keep the subscription alive.
#[derive(Debug)]
pub struct QueueMember {
    exchange: Weak<Exchange>,
    worker: Weak<PatternGroup>,
    is_stalled: bool,
}

impl QueueMember {
    pub(crate) fn new(exchange: &Arc<Exchange>, worker: &Arc<PatternGroup>) -> Self {
        Self {
            exchange: Arc::downgrade(exchange),
            worker: Arc::downgrade(worker),
            is_stalled: false,
        }
    }

    /// Says whether the member is stalled, until the next call.
    pub fn set_stalled(&mut self, is_stalled: bool) {
        let has_changed = std::mem::replace(&mut self.is_stalled, is_stalled) != is_stalled;
        if has_changed
            && let Some(exchange) = self.exchange.upgrade()
            && let Some(worker) = self.worker.upgrade()
        {
            exchange.count_stall(&worker, is_stalled);
        }
    }

    /// Whether the subscription was dropped.
    pub fn has_ended(&self) -> bool {
        self.worker.strong_count() == 0
    }

    /// Whether deliveries wait in its buffer.
    pub(crate) fn has_unread(&self) -> bool {
        self.worker.upgrade().is_some_and(|worker| worker.lock().ring.len() > 0)
    }
}
