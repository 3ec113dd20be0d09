//! When the position of a client follows the feeds, and when the client needs a heartbeat to learn of that.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use bellwether::subscriptions::{ResumeToken, StreamPosition};
use bellwether::{Delivery, Node, Subscription};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::place::Place;

/// Interval at which the position of an idle subscription follows the feeds.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// Interval at which the position follows the feeds while messages are delivered.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The position of one subscription of a client.
pub(super) struct Cursor {
    pub(super) position: StreamPosition,
    /// Ends [`HEARTBEAT`] after the last look at the feeds.
    timer: Pin<Box<Sleep>>,
    /// Whether the position has moved since the listener last took the token. A listener takes no token for a delivery that
    /// its client may not receive.
    is_unsent: bool,
}

impl Cursor {
    pub(super) fn new(position: StreamPosition) -> Self {
        Self {
            position,
            timer: Box::pin(sleep_until(next_heartbeat())),
            is_unsent: false,
        }
    }

    /// Records a delivery of one of `all` subscriptions. Only the first of a turn reads the clock, which is too slow for each
    /// message of a flood.
    pub(super) fn record(&mut self, delivery: &Delivery, begins_turn: bool, all: &[Subscription], node: &Node) {
        self.position.record(delivery);
        // Following restarts the timer, which would put off the heartbeat that an unsent position waits for.
        let may_follow = !std::mem::replace(&mut self.is_unsent, true) && begins_turn;
        if let Delivery::Live(live) = delivery {
            for replayed in all.iter().filter(|each| each.instance() == live.instance) {
                self.position.on_replayed(replayed);
                self.position.follow(replayed, node.internals().mesh());
            }
        } else if may_follow && Instant::now() + HEARTBEAT >= self.timer.deadline() + LOOK_EVERY {
            self.follow(all, node);
        }
    }

    /// Gives a position to the feeds of nodes that have confirmed `all` subscriptions late.
    pub(super) fn place(&mut self, all: &[Subscription]) {
        all.iter().for_each(|each| self.position.place(each));
    }

    /// The resume token, which counts as sent.
    pub(super) fn token(&mut self) -> Option<&mut ResumeToken> {
        self.is_unsent = false;
        self.position.token()
    }

    /// Whether the client lacks the present position. The caller has to send a heartbeat then.
    pub(super) fn take_unsent(&mut self) -> bool {
        std::mem::take(&mut self.is_unsent)
    }

    /// Records that a subscription has ended, because its node stops.
    pub(super) fn on_stop(&mut self, ended: &Subscription, node: &Node) {
        // Without a mesh, the client resumes at this node, which knows the ends of its feeds.
        if node.internals().mesh().is_some() {
            self.is_unsent |= self.position.follow(ended, node.internals().mesh()) | self.position.on_stop(ended);
        }
    }

    /// Whether a heartbeat is due. Call it when no delivery is ready.
    pub(super) fn has_moved(&mut self, all: &[Subscription], node: &Node, context: &mut Context<'_>) -> bool {
        let mut has_moved = false;
        while self.timer.as_mut().poll(context).is_ready() {
            self.follow(all, node);
            has_moved |= self.take_unsent();
        }
        has_moved
    }

    /// Moves the position as far as the client has read.
    pub(super) fn follow(&mut self, all: &[Subscription], node: &Node) {
        self.timer.as_mut().reset(next_heartbeat());
        for each in all {
            self.is_unsent |= self.position.follow(each, node.internals().mesh());
        }
    }
}

fn next_heartbeat() -> Instant {
    Place::current().tick_at(Instant::now() + HEARTBEAT)
}
