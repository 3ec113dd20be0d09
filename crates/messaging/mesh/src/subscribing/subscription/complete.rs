//! A subscription for a reader that must get every message that the nodes still have.
//!
//! A link carries only the present epoch of a node. Messages that the node has stored while it was cut off, and before
//! a restart, never arrive by themselves; nor do the messages that a replay has given up. This subscription asks for
//! them whenever their node can be asked, however late, and before it passes on a later message of that node.

mod missed;
mod places;

use std::future::pending;
use std::time::Duration;

use bellwether_broker::{Delivery, GapCause, Position};
use bellwether_message::{NodeId, Place, Source, Timestamp};
use bellwether_protocol::member::{Member, MemberState};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use self::missed::{Missed, Unanswered};
use self::places::{Places, Verdict};
use super::delivered::last_of;
use super::{FeedPosition, ReplayFrom, State, Subscription};
use crate::shared::Mesh;

/// Deliveries that are returned together, at most: their number and the bytes of their payloads.
const TOGETHER: (usize, usize) = (1_000, 4 * 1024 * 1024);
/// Interval at which members are looked at while messages of one of them may be missing.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Delivers the matching messages of each node in the order of its epochs and seqs, and leaves out no epoch.
#[derive(Debug)]
pub struct CompleteSubscription {
    subscription: Subscription,
    /// The mesh, with a receiver of its members.
    mesh: Option<(Mesh, watch::Receiver<Vec<Member>>)>,
    places: Places,
    /// The next delivery of the subscription, and whether it was replayed. It waits while earlier messages are read.
    held: Option<(Delivery, bool)>,
    /// The earlier messages that are being read.
    missed: Option<Missed>,
    /// When to look for nodes whose messages may be missing; `None`: when the members change.
    look_at: Option<Instant>,
    /// Whether nodes are no longer asked, because this node stops.
    is_finishing: bool,
}

/// The result of reading a [`CompleteSubscription`].
#[derive(Debug)]
pub enum Received {
    /// The next deliveries. Without any, only the positions may have changed.
    Deliveries(Vec<Delivery>),
    /// The reader was too slow. The nodes still have the messages: subscribe again from the positions.
    Behind,
    /// Nothing follows, because this node stops.
    Ended,
}

impl CompleteSubscription {
    /// Continues a new subscription of the node `own` that begins at `from`. Of nodes for which `from` has no position,
    /// the messages from the time `since` on are wanted. `is_on_disk`: the nodes keep the whole instance on disk, and not
    /// only in spools.
    pub fn new(
        subscription: Subscription,
        (own, mesh): (&Source, Option<&Mesh>),
        (from, since): (&ReplayFrom, Timestamp),
        is_on_disk: bool,
    ) -> Self {
        let mut places = Places::new(own.node.clone(), since, is_on_disk);
        match from {
            ReplayFrom::Live => places.begin_live(&subscription.positions()),
            ReplayFrom::Resume(positions) => places.begin_after(positions),
            ReplayFrom::Time(_) => {
                let members = mesh.map(Mesh::members).unwrap_or_default().into_iter();
                let others = members.filter(|member| member.state != MemberState::Own);
                places.begin_unplaced(others.map(|member| (member.node, member.epoch)));
            }
            // Named, so that a resume reads their earlier epochs, too.
            _ => {
                let members = mesh.map(Mesh::members).unwrap_or_default().into_iter();
                let absent = subscription.absent_writers().iter().chain([own]);
                let nodes = absent.map(|source| source.node.clone());
                places.begin_earliest(nodes.chain(members.map(|member| member.node)));
            }
        }
        Self {
            subscription,
            mesh: mesh.map(|mesh| (mesh.clone(), mesh.watch_members())),
            places,
            held: None,
            missed: None,
            look_at: Some(Instant::now()),
            is_finishing: false,
        }
    }

    /// Leaves out the messages up to these positions, which the reader has already.
    #[must_use]
    pub fn skipping(mut self, positions: &[FeedPosition]) -> Self {
        self.places.skip_through(positions);
        self
    }

    /// The position after all deliveries that were returned, one for each node. [`ReplayFrom::Resume`] continues there.
    pub fn positions(&self) -> Vec<FeedPosition> {
        self.places.positions(self.subscription.instance())
    }

    /// Asks no node any more, so that the deliveries of the other nodes do not wait. The positions stay before whatever
    /// is missing.
    pub fn finish(&mut self) {
        (self.is_finishing, self.missed) = (true, None);
    }

    /// Waits for the next deliveries. Cancel safe.
    pub async fn receive(&mut self) -> Received {
        loop {
            if self.missed.is_some() {
                return Received::Deliveries(self.receive_missed().await);
            }
            if let Some(received) = self.take_ready() {
                return received;
            }
            let members = async {
                match &mut self.mesh {
                    Some((_, members)) => drop(members.changed().await),
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                (delivery, is_replayed) = std::future::poll_fn(|context| self.subscription.poll_delivery(context)) => {
                    let Some(delivery) = delivery else { return Received::Ended };
                    self.held = Some((delivery, is_replayed));
                }
                () = members => self.look_at = Some(Instant::now()),
                () = sleep_until(self.look_at.unwrap_or_else(Instant::now)), if self.look_at.is_some() => {}
            }
        }
    }

    /// Takes the deliveries that are ready. `None` if there are none, and nothing else was due.
    fn take_ready(&mut self) -> Option<Received> {
        let now = Instant::now();
        if (self.mesh.as_mut()).is_some_and(|(_, members)| members.borrow_and_update().has_changed()) {
            self.look_at = Some(now);
        }
        // Before the buffer is emptied: then it has nothing left of the epochs before these.
        let live = self
            .look_at
            .filter(|at| *at <= now)
            .map(|_| self.subscription.positions());
        let (mut deliveries, mut bytes, mut has_taken) = (Vec::new(), 0, false);
        while deliveries.len() < TOGETHER.0 && bytes < TOGETHER.1 {
            let Some((delivery, is_replayed)) = self.held.take().or_else(|| self.try_next()) else {
                match &live {
                    Some(live) => self.look(live, now),
                    None if !has_taken => return None,
                    None => {}
                }
                break;
            };
            has_taken = true;
            if let Delivery::Gap(gap) = &delivery
                && matches!(gap.cause, GapCause::SlowSubscriber | GapCause::Disconnected)
            {
                if deliveries.is_empty() {
                    return Some(Received::Behind);
                }
                self.held = Some((delivery, is_replayed));
                break;
            }
            match self.places.on_delivery(&delivery, is_replayed) {
                Verdict::Pass => {
                    match &delivery {
                        Delivery::Message(message) => bytes += message.payload().len(),
                        Delivery::Live(_) => self.look_at = Some(now),
                        _ => {}
                    }
                    deliveries.push(delivery);
                }
                Verdict::Known => {}
                Verdict::Owed => self.look_at = Some(now),
                Verdict::AfterMissed(node, through) if self.ask(&node, through, true) => {
                    self.held = Some((delivery, is_replayed));
                    break;
                }
                Verdict::AfterMissed(..) => self.put_off(&delivery),
            }
        }
        Some(Received::Deliveries(deliveries))
    }

    fn try_next(&mut self) -> Option<(Delivery, bool)> {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        match self.subscription.poll_delivery(&mut context) {
            std::task::Poll::Ready((Some(delivery), is_replayed)) => Some((delivery, is_replayed)),
            _ => None,
        }
    }

    /// Begins to read the missing messages of a node that has not sent a later one. `live` are the positions of the
    /// subscription, whose buffer was emptied since.
    fn look(&mut self, live: &[Position], now: Instant) {
        self.look_at = Some(now + LOOK_EVERY);
        if matches!(self.subscription.state, State::Replaying(_)) {
            return;
        }
        for position in live {
            if let Some(through) = self.places.on_live_from(position)
                && self.ask(&position.source.node, through, false)
            {
                // Further nodes follow at once.
                self.look_at = Some(now);
                return;
            }
        }
        let members = self.mesh.iter().flat_map(|(mesh, _)| mesh.members());
        let mut others = members.filter(|member| !matches!(member.state, MemberState::Own | MemberState::Down));
        if others.all(|member| self.places.is_complete(&member.node, member.epoch)) {
            self.look_at = None;
        }
    }

    /// Begins to read the missing messages of a node, unless that has to wait. `is_urgent`: a later one has arrived.
    fn ask(&mut self, node: &NodeId, through: Place, is_urgent: bool) -> bool {
        let Some((mesh, _)) = self.mesh.as_ref().filter(|_| !self.is_finishing) else {
            return false;
        };
        let subscribed = (self.subscription.instance(), self.subscription.patterns().into());
        let missed = Missed::new(mesh, subscribed, node, self.places.start_of(node), through);
        let is_due = self.places.may_ask(node, mesh.uptime()) && missed.can_ask();
        self.missed = (is_due || is_urgent && !self.places.is_awaited(node)).then_some(missed);
        self.missed.is_some()
    }

    /// Drops a delivery. It is read from its node later, after the missing messages before it.
    fn put_off(&mut self, delivery: &Delivery) {
        if let Some((source, last)) = last_of(delivery) {
            self.places.on_put_off(&source.node, last);
            self.look_at.get_or_insert_with(Instant::now);
        }
    }

    /// Reads the next of the missing messages. Cancel safe.
    async fn receive_missed(&mut self) -> Vec<Delivery> {
        let (Some(missed), Some((mesh, _))) = (&mut self.missed, &self.mesh) else {
            return Vec::new();
        };
        let read = missed.read().await;
        let (node, through) = (missed.node.clone(), missed.through);
        match read {
            Ok(Some(mut deliveries)) => {
                deliveries.retain(|delivery| self.places.on_missed(delivery));
                return deliveries;
            }
            Ok(None) => self.places.on_missed_read(&node, through),
            Err(Unanswered { is_member }) => {
                let was_awaited = self.places.is_awaited(&node);
                let is_awaited = self.places.on_unanswered(&node, is_member, mesh.uptime());
                match self.held.take() {
                    Some((delivery, is_replayed)) if is_awaited && !self.places.has_all_epochs(is_replayed) => {
                        if !was_awaited {
                            tracing::warn!(%node, "a node cannot be asked for messages from before its restart: its later ones wait for them");
                        }
                        self.put_off(&delivery);
                    }
                    // A replay has asked the node itself, or reads its copies.
                    Some((delivery, is_replayed)) => {
                        if !is_replayed && self.places.is_cut(&node) {
                            tracing::warn!(%node, "a node cannot be asked for messages from before its restart: they are left out");
                        }
                        self.places.on_missed_read(&node, through);
                        self.held = Some((delivery, is_replayed));
                    }
                    None => {}
                }
            }
        }
        self.missed = None;
        Vec::new()
    }
}
