//! When the position of a client follows the feeds, and when the client needs a heartbeat to learn of that.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use bellwether::subscriptions::StreamPosition;
use bellwether::{Delivery, Node, Subscription};
use tokio::time::{Instant, Sleep, sleep};

/// Interval at which the position of an idle subscription follows the feeds.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// Interval at which the position follows the feeds while messages are delivered.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The position of one subscription of a client.
pub(super) struct Cursor {
    pub(super) position: StreamPosition,
    /// Ends [`HEARTBEAT`] after the last look at the feeds.
    timer: Pin<Box<Sleep>>,
    /// Whether the client has yet to get the position at which its subscription has ended.
    pub(super) is_last_due: bool,
}

impl Cursor {
    pub(super) fn new(position: StreamPosition) -> Self {
        Self {
            position,
            timer: Box::pin(sleep(HEARTBEAT)),
            is_last_due: false,
        }
    }

    /// Records a delivery of one of `all` subscriptions. Only the first of a turn reads the clock, which is too slow for each
    /// message of a flood.
    pub(super) fn record(&mut self, delivery: &Delivery, begins_turn: bool, all: &[Subscription], node: &Node) {
        self.position.record(delivery);
        self.is_last_due = false;
        if let Delivery::Live(live) = delivery {
            let replayed = all.iter().filter(|each| each.instance() == live.instance);
            replayed.for_each(|subscription| self.position.on_replayed(subscription));
            self.follow(all, node);
        } else if begins_turn && Instant::now() + HEARTBEAT >= self.timer.deadline() + LOOK_EVERY {
            self.follow(all, node);
        }
    }

    /// Records that a subscription has ended, because its node stops.
    pub(super) fn on_stop(&mut self, ended: &Subscription, node: &Node) {
        // Without a mesh, the client resumes at this node, which knows the ends of its feeds.
        if node.mesh().is_some() {
            self.is_last_due |= self.position.follow(ended, node.mesh()) | self.position.on_stop(ended);
        }
    }

    /// Whether a heartbeat is due. Call it when no delivery is ready.
    pub(super) fn has_moved(&mut self, all: &[Subscription], node: &Node, context: &mut Context<'_>) -> bool {
        let mut has_moved = false;
        while self.timer.as_mut().poll(context).is_ready() {
            has_moved |= self.follow(all, node);
        }
        has_moved
    }

    /// Moves the position as far as the client has read. Returns whether it has changed.
    pub(super) fn follow(&mut self, all: &[Subscription], node: &Node) -> bool {
        self.timer.as_mut().reset(Instant::now() + HEARTBEAT);
        let moved = all.iter().filter(|each| self.position.follow(each, node.mesh()));
        moved.count() > 0
    }
}
