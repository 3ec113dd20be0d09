//! One instance of one node: the parts that are read without its lock, and the state behind it.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, MutexGuard, OnceLock};
use std::task::Waker;

use arc_swap::ArcSwap;
use bellwether_lock::Mutex;
use bellwether_message::views::ClientInfo;
use bellwether_message::{Envelope, Epoch, Instance, MessageId, Sealer, Source, WallClock};
use tokio::sync::watch;

use super::state::State;
use super::storage::StoredProgress;
use crate::client_memory::ClientMemory;
use crate::counters::{Counters, DropReason};
use crate::embedded_members::EmbeddedMembers;
use crate::feed_store::FeedStore;
use crate::interest::SharedInterest;
use crate::published_keys::PublishedKeys;
use crate::settings::InstanceSettings;
use crate::spool::Spools;

/// One instance. Lock order: a part of the keys, state, then a group or the spools, then the interest.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) instance: Instance,
    /// Copy of the setting, so that publishers can check it before they take the lock.
    pub(super) max_payload_bytes: AtomicUsize,
    pub(super) source: Arc<Source>,
    /// Read outside the lock, by links and publishers of large messages. Replaced together with the keyring, like the
    /// sealer of the state.
    pub(super) sealer: ArcSwap<Sealer>,
    pub(crate) counters: Counters,
    pub(super) interest: Arc<SharedInterest>,
    /// The same for all instances.
    pub(super) memory: Arc<ClientMemory>,
    pub(super) clock: WallClock,
    /// The feeds on disk; unset if the instance is in memory only.
    pub(super) store: OnceLock<Arc<dyn FeedStore>>,
    /// The same for all instances.
    pub(super) spools: Arc<Spools>,
    /// What was written to disk behind the publishers of an instance in memory.
    pub(super) history: OnceLock<Arc<dyn FeedStore>>,
    pub(super) progress: watch::Sender<StoredProgress>,
    /// First seq that replays take from this feed; see [`Broker::own_from`](super::Broker::own_from).
    pub(super) own_from: AtomicU64,
    pub(super) keys: PublishedKeys,
    /// See [`Broker::last_slow_client`](super::Broker::last_slow_client).
    pub(crate) last_slow_client: Mutex<Option<Arc<ClientInfo>>>,
    pub(crate) embedded_members: EmbeddedMembers,
    /// False only if no group catches up. Read for each chunk of a stream, so without the lock.
    pub(super) may_catch_up: AtomicBool,
    /// The result of the last round of the [budget](super::budget). Also read for each chunk.
    pub(super) is_swamped: AtomicBool,
    state: Mutex<State>,
}

impl Exchange {
    pub(super) fn new(
        instance: Instance,
        settings: InstanceSettings,
        sealer: Sealer,
        interest: Arc<SharedInterest>,
        memory: Arc<ClientMemory>,
        spools: Arc<Spools>,
        clock: WallClock,
    ) -> Self {
        let (source, sealer) = (sealer.source().clone(), Arc::new(sealer));
        let state = Mutex::new(State::new(instance, interest.clone(), settings, sealer.clone()));
        Self {
            instance,
            max_payload_bytes: AtomicUsize::new(settings.max_payload_bytes),
            source,
            sealer: ArcSwap::new(sealer),
            counters: Counters::default(),
            interest,
            memory,
            clock,
            store: OnceLock::new(),
            spools,
            history: OnceLock::new(),
            progress: watch::Sender::default(),
            own_from: AtomicU64::new(1),
            keys: PublishedKeys::default(),
            last_slow_client: Mutex::default(),
            embedded_members: EmbeddedMembers::default(),
            may_catch_up: AtomicBool::new(false),
            is_swamped: AtomicBool::new(false),
            state,
        }
    }

    /// Counts `messages` messages that were handed out together, with the age of `first`, the first of them.
    pub(crate) fn count_delivered(&self, first: Option<&Envelope>, messages: u64) {
        self.counters.delivered.add(messages);
        if let Some(envelope) = first {
            let age = (self.clock)()
                .as_millis()
                .saturating_sub(envelope.timestamp().as_millis());
            self.counters.latency.observe(u64::try_from(age).unwrap_or(0), messages);
        }
    }

    /// Counts deliveries that were lost by overflow.
    pub(super) fn count_lost(&self, lost: u64) {
        if lost > 0 {
            self.counters.dropped(DropReason::SlowSubscriber).add(lost);
        }
    }

    /// Counts what buffers have lost, and wakes their readers. Call it without the lock.
    pub(super) fn finish(&self, pushed: Pushed) {
        self.count_lost(pushed.lost);
        pushed.wake.into_iter().for_each(Waker::wake);
    }

    /// Id of a message that this node has published.
    pub(super) fn id_of(&self, (epoch, seq): (Epoch, u64)) -> MessageId {
        MessageId {
            instance: self.instance,
            node: self.source.node.clone(),
            epoch,
            seq,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Deliveries that were lost by overflow, and the readers to wake once the lock is released.
#[derive(Debug, Default)]
pub(super) struct Pushed {
    pub(super) lost: u64,
    pub(super) wake: Vec<Waker>,
}
