//! What the replay of a client takes of the budget for clients: room to read while it reads, and otherwise only what it holds.

use std::time::Duration;

use bellwether_broker::{Broker, MemoryPool, Need, Pace, ReaderKind, Reservation, SMALL_BYTES};
use tokio::sync::OwnedSemaphorePermit;

/// What a replay reserves while it reads this node's feed, and while it waits for peers, whose answers count as they arrive.
const READ_BYTES: usize = 384 * 1024;
const WAITING_BYTES: usize = 2 * SMALL_BYTES;
/// Bytes that wait for the subscriber at most, beside one message. Less if the pool has little to spare.
const WIDE_BYTES: usize = 256 * 1024;

/// The replay of a program that embeds the node counts nowhere, and never waits.
pub(super) struct ReplayMemory<'a> {
    broker: &'a Broker,
    /// In the pool of the user, if it is for one, and in that of the node.
    reserved: Vec<Reservation>,
    /// Of a user: its own turn, or a spare turn. So the many replays of one user hold up others no more than a few do.
    turn: Option<OwnedSemaphorePermit>,
    /// What it counts at least. 0 while it rests.
    for_reading: usize,
    /// Size of the large message for which it has taken memory, until it passes that on.
    granted: usize,
    /// The part of the bytes that wait for the subscriber which [counts by itself](Self::hand_over).
    handed_over: usize,
    /// That of the connection at first. A replay also waits for credit, which the connection does not see.
    pace: Pace,
    /// Bytes that its connection has taken last. The client may not have them yet.
    in_output: usize,
    /// False while the replay holds much that it cannot drop.
    pub(super) may_wait: bool,
}

impl<'a> ReplayMemory<'a> {
    pub(super) fn new(broker: &'a Broker) -> Self {
        let of_user = broker.user().map(|user| &user.replay_memory);
        let pools = of_user.into_iter().chain([&broker.client_memory().output]);
        Self {
            broker,
            reserved: Vec::from_iter(pools.filter(|_| broker.is_for_client()).map(|pool| pool.count(0))),
            turn: None,
            for_reading: 0,
            granted: 0,
            handed_over: 0,
            pace: broker.pace(),
            in_output: 0,
            may_wait: true,
        }
    }

    fn pools(&self) -> impl Iterator<Item = &MemoryPool> {
        self.reserved.iter().map(|reserved| &**reserved.pool())
    }

    /// The need for a message in each pool. That of a user cannot be overdrawn.
    fn needs(&self, bytes: usize) -> impl Iterator<Item = Need> + use<> {
        let is_user = self.broker.user().is_some();
        let kind = match bytes > SMALL_BYTES {
            true => ReaderKind::Replay,
            false => ReaderKind::Scan,
        };
        let in_node = Need::of(bytes, is_user, self.pace).by(kind);
        (is_user.then_some(Need::STRICT).into_iter()).chain([in_node])
    }

    /// Another reservation in the pool of the node.
    pub(super) fn of_node(&self) -> Option<Reservation> {
        self.reserved.last().map(|reserved| reserved.pool().count(0))
    }

    /// Bytes that may wait for a subscriber who has taken everything before.
    pub(super) fn max_ahead(&self) -> usize {
        let spare = self.pools().last().map_or(WIDE_BYTES, MemoryPool::spare);
        spare.clamp(SMALL_BYTES, WIDE_BYTES)
    }

    /// Whether what was read ahead may wait for a slow subscriber.
    pub(super) fn is_ample(&self) -> bool {
        self.pools().all(MemoryPool::is_ample)
    }

    /// Returns what counts a large message on its way to the subscriber. `held` includes that message.
    ///
    /// The replay learns only later that the connection has taken it. If it counted the message itself, both would until then.
    pub(super) fn hand_over(&mut self, bytes: usize, held: usize) -> Box<[Reservation]> {
        if bytes <= SMALL_BYTES {
            return Box::default();
        }
        let pools = self.reserved.iter().map(Reservation::pool);
        let counted = pools.map(|pool| pool.count(bytes)).collect();
        self.handed_over += bytes;
        self.hold(held);
        counted
    }

    /// Notes that the connection has taken these bytes after this wait: all that waited for it, or else 0.
    pub(super) fn on_taken(&mut self, bytes: usize, waited: Duration) {
        self.pace.on_waited(waited);
        if bytes > 0 {
            self.handed_over = 0;
            self.pace.on_taken(std::mem::replace(&mut self.in_output, bytes));
        }
    }

    pub(super) fn is_reading(&self) -> bool {
        self.for_reading > 0
    }

    /// Whether there is memory to read, and for a message of this size.
    pub(super) fn admits(&self, bytes: usize) -> bool {
        (self.pools().zip(self.needs(bytes))).all(|(pool, need)| pool.admits(need))
    }

    /// Whether a message that was read may wait for the subscriber.
    pub(super) fn may_pass(&mut self, bytes: usize) -> bool {
        bytes <= SMALL_BYTES || std::mem::take(&mut self.granted) > 0 || self.admits(bytes)
    }

    /// Whether a message that was read may wait until the other feeds have their next messages.
    pub(super) fn may_keep(&self, bytes: usize) -> bool {
        bytes <= SMALL_BYTES || self.granted > 0 || self.admits(0)
    }

    /// Takes the memory to read, and to pass on a message of this size. A replay that holds messages must not wait for that, since
    /// replays would wait for each other.
    pub(super) async fn reserve(&mut self, bytes: usize, held: usize, may_wait: bool) {
        let needs = self.needs(bytes);
        for (reserved, need) in self.reserved.iter_mut().zip(needs).filter(|_| may_wait) {
            let pool = reserved.pool().clone();
            *reserved = pool.reserve_for(READ_BYTES.max(bytes), need).await;
        }
        self.for_reading = READ_BYTES;
        self.granted = if bytes > SMALL_BYTES { bytes } else { 0 };
        self.hold(held);
        if let Some(user) = self.broker.user() {
            self.turn = tokio::select! {
                biased;
                own = user.replay_turn.clone().acquire_owned() => own.ok(),
                spare = self.broker.client_memory().spare_replays.0.clone().acquire_owned() => spare.ok(),
            };
        }
    }

    /// Counts what the replay holds.
    pub(super) fn hold(&mut self, bytes: usize) {
        let own = bytes.saturating_sub(self.handed_over);
        let bytes = own.max(self.for_reading).max(self.granted);
        self.reserved.iter_mut().for_each(|reserved| reserved.set(bytes));
    }

    /// Like [`hold`](Self::hold), before the replay waits for peers.
    pub(super) fn hold_for_peers(&mut self, bytes: usize) {
        self.for_reading = self.for_reading.min(WAITING_BYTES);
        self.hold(bytes);
    }

    /// Returns its turn, and all memory beyond what it holds.
    pub(super) fn rest(&mut self, bytes: usize) {
        (self.for_reading, self.granted, self.turn) = (0, 0, None);
        self.hold(bytes);
    }
}
