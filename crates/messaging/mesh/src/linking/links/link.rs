//! One link, as other tasks see it.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{MutexGuard, Weak};

use bellwether_lock::Mutex;
use bellwether_message::{NodeId, Source};
use bellwether_protocol::link_problem::DialFailure;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::linking::dial_limits::Distance;
use crate::linking::session::Session;

/// Maximum number of gossip messages queued for one peer. When full, the oldest is dropped, because newer gossip
/// contains more.
const GOSSIP_QUEUE: usize = 8;
/// Maximum number of gossip messages queued while the link is down. The peer will answer each of them, and the newest
/// contains all that is in the others. The second newest brings a further heartbeat: gossip takes a node for live once
/// it has seen its heartbeat rise twice.
const GOSSIP_QUEUE_WHILE_DOWN: usize = 2;
/// Maximum number of commands queued for one link. When full, a further ping counts as unanswered.
const COMMANDS: usize = 16;

/// One link: a task that dials, serves and dials again until it is stopped.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) address: SocketAddr,
    state: Mutex<State>,
    /// Notified when gossip has been queued.
    pub(crate) gossip_ready: Notify,
    /// Notified to dial at once, because the peer has shown that it is running.
    pub(crate) dial_now: Notify,
    /// Notified to dial once more, after the present dial.
    pub(crate) dial_again: Notify,
    pub(crate) commands: mpsc::Sender<Command>,
    pub(crate) stop: CancellationToken,
}

#[derive(Debug)]
pub(super) struct State {
    /// Node expected at the address; `None` for a seed.
    pub(super) expected: Option<NodeId>,
    /// The nodes that have advertised the address, as far as gossip knows.
    pub(super) gossiped: Vec<NodeId>,
    /// Whether the expected node was taken to be running when the roster last changed.
    pub(super) is_running: bool,
    /// Whether a failed dial is repeated only on request: nothing but a remembered member leads to the address.
    pub(super) dials_once: bool,
    gossip: VecDeque<Vec<u8>>,
    pub(super) gossip_at: Instant,
    /// The session while the link is up. Weak, because the session refers to the link.
    pub(super) session: Weak<Session>,
    /// Why the last dial has failed.
    pub(super) failure: Option<DialFailure>,
    /// Measurements of the path to the peer.
    pub(super) distance: Distance,
}

/// A command to a link that is up.
#[derive(Debug)]
pub(crate) enum Command {
    /// Pings the peer in this epoch, not in a later one. The sender is dropped if there is no answer.
    Ping(Source, oneshot::Sender<()>),
    /// Announces to the peer that this node is about to stop.
    Leave,
    /// Tells the peer that a publisher waits for its acknowledgements.
    AwaitAcks,
}

impl Link {
    /// Creates a link that its task has yet to dial. Also returns the commands for the task.
    pub(super) fn new(address: SocketAddr, expected: Option<NodeId>) -> (Self, mpsc::Receiver<Command>) {
        let (commands, inbox) = mpsc::channel(COMMANDS);
        let state = State {
            expected,
            gossiped: Vec::new(),
            is_running: true,
            dials_once: false,
            gossip: VecDeque::new(),
            gossip_at: Instant::now(),
            session: Weak::new(),
            failure: None,
            distance: Distance::default(),
        };
        let link = Self {
            address,
            state: Mutex::new(state),
            gossip_ready: Notify::new(),
            dial_now: Notify::new(),
            dial_again: Notify::new(),
            commands,
            stop: CancellationToken::new(),
        };
        (link, inbox)
    }

    /// Node expected at the address; `None` for a seed.
    pub(crate) fn expected(&self) -> Option<NodeId> {
        self.lock().expected.clone()
    }

    /// Whether the link was dialed for this node, as a member or by gossip.
    pub(crate) fn is_for(&self, node: &NodeId) -> bool {
        let state = self.lock();
        state.expected.as_ref() == Some(node) || state.gossiped.contains(node)
    }

    /// Expects a node at the address. A waiting link dials at once if none was expected before, since an address that has never
    /// answered is dialed only every 15 s, and if the node was away and `is_running` again.
    pub(super) fn expect(&self, node: &NodeId, is_running: bool) {
        let mut state = self.lock();
        state.dials_once = false;
        let is_first = state.expected.is_none();
        if state.expected.as_ref() != Some(node) {
            state.expected = Some(node.clone());
        }
        let is_back = !std::mem::replace(&mut state.is_running, is_running) && is_running;
        if (is_first || is_back) && state.session.strong_count() == 0 {
            self.dial_now.notify_one();
        }
    }

    /// Whether the next dial is likely to stay unanswered, and so has to [wait](crate::linking::dial_limits::DialLimits::begin_absent).
    /// Remembered members have a limit of their own. A node that `is_alone` has nothing better to dial than its seeds.
    pub(crate) fn is_absent(&self, is_alone: bool) -> bool {
        let state = self.lock();
        match state.expected {
            Some(_) => !state.is_running,
            None => state.distance.unanswered > 0 && !state.dials_once && !is_alone,
        }
    }

    pub(crate) fn dials_once(&self) -> bool {
        self.lock().dials_once
    }

    pub(crate) fn next_gossip(&self) -> Option<Vec<u8>> {
        self.lock().gossip.pop_front()
    }

    pub(crate) fn on_down(&self) {
        let mut state = self.lock();
        if let Some(session) = std::mem::take(&mut state.session).upgrade() {
            state.distance.round_trip = session.round_trip();
        }
    }

    pub(crate) fn on_failure(&self, failure: DialFailure) {
        let mut state = self.lock();
        state.distance.unanswered = match failure {
            DialFailure::NoAnswer => state.distance.unanswered.saturating_add(1),
            _ => 0,
        };
        state.failure = Some(failure);
    }

    /// Whether the last dial has failed for a reason that may pass within moments.
    pub(crate) fn may_answer_soon(&self) -> bool {
        matches!(self.lock().failure, Some(DialFailure::NoAnswer | DialFailure::Busy))
    }

    /// Measurements of the path to the peer. While the link is up, the round trip is the present one: a line may have become slower.
    pub(crate) fn distance(&self) -> Distance {
        let (session, distance) = {
            let state = self.lock();
            (state.session.upgrade(), state.distance)
        };
        let round_trip = session.map_or(distance.round_trip, |session| session.round_trip());
        Distance { round_trip, ..distance }
    }

    pub(super) fn reaches(&self, node: &NodeId) -> bool {
        self.lock()
            .session
            .upgrade()
            .is_some_and(|session| session.peer.node == *node)
    }

    pub(super) fn is_up(&self) -> bool {
        self.lock().session.strong_count() > 0
    }

    pub(super) fn queue_gossip(&self, message: Vec<u8>) {
        let mut state = self.lock();
        let limit = match state.session.strong_count() {
            0 => GOSSIP_QUEUE_WHILE_DOWN,
            _ => GOSSIP_QUEUE,
        };
        while state.gossip.len() >= limit {
            state.gossip.pop_front();
        }
        state.gossip.push_back(message);
        state.gossip_at = Instant::now();
        if std::mem::take(&mut state.dials_once) {
            self.dial_again.notify_one();
        }
        drop(state);
        self.gossip_ready.notify_one();
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_seed_is_dialed_at_once_when_a_node_becomes_known_there() {
        let (link, _inbox) = Link::new(([192, 0, 2, 1], 7400).into(), None);
        let dials_now = async || timeout(Duration::from_secs(1), link.dial_now.notified()).await.is_ok();
        let [a, b] = ["a", "b"].map(|name| NodeId::new(name).unwrap());
        assert!(!dials_now().await);
        link.expect(&a, true);
        assert!(dials_now().await);
        // Nodes that claim the same address must not make it dial again and again.
        for node in [&a, &b, &a] {
            link.expect(node, true);
            assert_eq!(link.expected().as_ref(), Some(node));
        }
        assert!(!dials_now().await);
        link.expect(&a, false);
        assert!(link.is_absent(true) && !dials_now().await);
        link.expect(&a, true);
        assert!(!link.is_absent(false) && dials_now().await, "gossip names it again");
    }
}
