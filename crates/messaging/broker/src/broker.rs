//! The ten instances of one node.

mod budget;
mod capacity;
mod catch_up;
mod continuation;
mod deliver;
mod earlier_epochs;
mod exchange;
mod feed;
mod publish;
mod publish_locally;
mod publish_many;
mod publish_once;
mod queue_seat;
mod reload;
mod report;
mod sources;
mod spooling;
mod state;
mod stop;
mod storage;
mod subscribe;
mod tap;
mod told_times;
mod topic_watch;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::views::ClientInfo;
use bellwether_message::{Envelope, Epoch, Instance, KeyRing, Sealer, Source, SubscriptionScope, Timestamp, WallClock};
use tokio::sync::{Notify, Semaphore};

pub use self::capacity::FreeCapacity;
pub use self::catch_up::Waiting;
pub use self::earlier_epochs::{EarlierEpoch, FeedEnd, PublishedUntil};
pub(crate) use self::exchange::Exchange;
use self::exchange::Pushed;
pub use self::feed::{BacklogExtent, FeedWatch};
pub use self::publish::PublishError;
pub use self::publish_many::Wakeups;
pub use self::publish_once::{Attempt, NotPublished, NumberedKeys};
pub use self::queue_seat::QueueSeat;
pub use self::report::{Queues, SubscriptionInfo};
pub(crate) use self::sources::LastSeq;
pub use self::spooling::NeededFrom;
pub use self::storage::{NotStored, StorageProblem};
pub use self::subscribe::SubscribeError;
pub use self::tap::{MAX_TAPPED_PATTERNS, Tap, TapOverflow};
pub use self::told_times::ToldTime;
use self::told_times::ToldTimes;
pub use self::topic_watch::TopicWatch;
use crate::client_memory::ClientMemory;
use crate::counters::Counters;
use crate::interest::SharedInterest;
use crate::memory_pool::{MemoryPool, Pace};
use crate::settings::InstanceSettings;
use crate::spool::Spools;

/// The interval at which empty rings give their memory back. Doing that after each read would slow a message for a crowd by a tenth.
const FREE_RINGS_SECONDS: u64 = 60;

/// Ten isolated instances: each has its own lock, numbering, backlog, patterns and buffers. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Broker {
    inner: Arc<Inner>,
    /// Whether the subscriptions made through this handle are the node's own.
    is_nodes_own: bool,
    /// The client that has the subscriptions made through this handle, if it is known.
    client: Option<Arc<ClientInfo>>,
    /// Set if that client is an application's user.
    user: Option<Arc<UserShare>>,
    /// What that client had shown when it subscribed.
    pace: Pace,
    /// The scope of the subscriptions made through this handle.
    scope: SubscriptionScope,
    /// When the subscriptions made through this handle begin, if they [catch up](Self::catching_up).
    catches_up_since: Option<Duration>,
    /// Whether the replays made through this handle [read history](Self::reading_history).
    reads_history: bool,
    /// Whether these subscriptions are answered before other nodes have confirmed them.
    answers_at_once: bool,
    /// What the replays made through this handle [leave out](Self::withholding).
    withheld: Option<Arc<dyn Withheld>>,
}

/// Messages that a replay or a subscription must leave out.
pub trait Withheld: std::fmt::Debug + Send + Sync {
    /// Whether a message is one of them.
    fn has(&self, message: &Envelope) -> bool;
}

/// What a subscription of an application's user may take of the limits that all clients share.
#[derive(Debug, Clone)]
pub struct UserShare {
    /// It gets new patterns only if the node then has at most this many.
    pub max_patterns: usize,
    /// The user's own turn to read for a replay. Further replays need a [spare turn](crate::ClientMemory::spare_replays).
    pub replay_turn: Arc<Semaphore>,
    /// What the user's replays [hold](crate::ClientMemory::of_user).
    pub replay_memory: Arc<MemoryPool>,
}

#[derive(Debug)]
struct Inner {
    source: Arc<Source>,
    exchanges: [Arc<Exchange>; Instance::COUNT],
    interest: Arc<SharedInterest>,
    spools: Arc<Spools>,
    /// Whether each slot is in use.
    slots: Mutex<Vec<bool>>,
    has_waiting: Notify,
    now_ms: AtomicU64,
    clock: WallClock,
    /// Earlier epochs of this node whose feeds the present one continues.
    continued: OnceLock<Vec<Epoch>>,
    earlier: OnceLock<Vec<EarlierEpoch>>,
    is_spoilt: AtomicBool,
    /// No other lock is taken while it is held.
    told_times: Arc<Mutex<ToldTimes>>,
}

impl Broker {
    /// Creates the broker of one epoch of a node. Without a keyring its messages are unsigned and must stay on this
    /// node.
    pub fn new(
        cluster: &str,
        source: Source,
        keyring: Option<&KeyRing>,
        settings: &[InstanceSettings; Instance::COUNT],
    ) -> Self {
        Self::with_clock(cluster, source, keyring, settings, Timestamp::now)
    }

    /// Like [`new`](Self::new), with another wall clock, for simulations.
    pub fn with_clock(
        cluster: &str,
        source: Source,
        keyring: Option<&KeyRing>,
        settings: &[InstanceSettings; Instance::COUNT],
        clock: WallClock,
    ) -> Self {
        let source = Arc::new(source);
        let (interest, memory) = (Arc::<SharedInterest>::default(), Arc::<ClientMemory>::default());
        let spools = Arc::new(Spools::new(source.clone()));
        let exchanges = Instance::ALL.map(|instance| {
            let sealer = Sealer::new(cluster, keyring, source.clone(), instance);
            let settings = settings[instance.index()];
            spools.change(|table| table.set_settings(instance, &settings));
            Arc::new(Exchange::new(
                instance,
                settings,
                sealer,
                interest.clone(),
                memory.clone(),
                spools.clone(),
                clock,
            ))
        });
        Self {
            inner: Arc::new(Inner {
                source,
                exchanges,
                interest,
                spools,
                slots: Mutex::default(),
                has_waiting: Notify::new(),
                now_ms: AtomicU64::new(0),
                clock,
                continued: OnceLock::new(),
                earlier: OnceLock::new(),
                is_spoilt: AtomicBool::new(false),
                told_times: Arc::default(),
            }),
            is_nodes_own: false,
            client: None,
            user: None,
            pace: Pace::default(),
            scope: SubscriptionScope::Mesh,
            catches_up_since: None,
            reads_history: false,
            answers_at_once: false,
            withheld: None,
        }
    }

    /// Returns this broker for the node's own subscriptions, which operators can distinguish from subscriptions of
    /// programs.
    #[must_use]
    pub fn for_node_itself(&self) -> Self {
        Self {
            is_nodes_own: true,
            ..self.for_client(None)
        }
    }

    /// Returns this broker for the subscriptions of a client, so that operators recognise them.
    #[must_use]
    pub fn for_client(&self, client: Option<Arc<ClientInfo>>) -> Self {
        Self {
            inner: self.inner.clone(),
            is_nodes_own: false,
            client,
            user: None,
            pace: Pace::default(),
            scope: SubscriptionScope::Mesh,
            catches_up_since: None,
            reads_history: false,
            answers_at_once: false,
            withheld: None,
        }
    }

    /// Returns this broker for the subscriptions of an application's user, if `user` is set.
    #[must_use]
    pub fn for_user(self, user: Option<UserShare>) -> Self {
        let user = user.map(Arc::new);
        Self { user, ..self }
    }

    /// Returns this broker for a client whose connection has shown this pace. Its replays begin with that.
    #[doc(hidden)]
    #[must_use]
    pub fn at_pace(self, pace: Pace) -> Self {
        Self { pace, ..self }
    }

    /// See [`at_pace`](Self::at_pace).
    #[doc(hidden)]
    pub fn pace(&self) -> Pace {
        self.pace
    }

    /// Set if this handle is [for a user](Self::for_user).
    pub fn user(&self) -> Option<&UserShare> {
        self.user.as_deref()
    }

    /// Returns this broker for subscriptions that do not wait for other nodes. They [catch up](Self::catching_up) instead.
    #[must_use]
    pub fn answering_at_once(self, answers_at_once: bool) -> Self {
        Self {
            answers_at_once,
            ..self
        }
    }

    /// See [`answering_at_once`](Self::answering_at_once).
    pub fn answers_at_once(&self) -> bool {
        self.answers_at_once
    }

    /// Returns this broker for subscriptions with a scope.
    #[must_use]
    pub fn in_scope(self, scope: SubscriptionScope) -> Self {
        Self { scope, ..self }
    }

    /// This node and its epoch.
    pub fn source(&self) -> &Arc<Source> {
        &self.inner.source
    }

    /// Counters of an instance.
    pub fn counters(&self, instance: Instance) -> &Counters {
        &self.exchange(instance).counters
    }

    /// Advances the broker's time to `now`, the time since it started, and does what is due: evicts messages that are too
    /// old, wakes the [watches](TopicWatch) of instances on disk, gives up catch-ups, reports what queue groups have
    /// dropped, and notices their stalled members in this program. Call it about once a second.
    pub fn tick(&self, now: Duration) {
        self.inner.now_ms.store(now.as_millis() as u64, Ordering::Relaxed);
        self.spools().change(|table| table.tick(now));
        for exchange in &self.inner.exchanges {
            let mut pushed = Pushed::default();
            let raised = {
                let mut locked = exchange.lock();
                let state = &mut *locked;
                if now.as_secs() / FREE_RINGS_SECONDS != state.now.as_secs() / FREE_RINGS_SECONDS {
                    state.all_groups().for_each(|group| group.lock().ring.free_if_empty());
                }
                state.now = now;
                state.timeline.record(now, self.timestamp(), state.backlog.head());
                state.give_up_catch_ups(&mut pushed, |running| running.is_overdue(now));
                let is_catching_up = !state.catching_up.is_empty();
                exchange.may_catch_up.store(is_catching_up, Ordering::Relaxed);
                exchange.tick_budget(state);
                state.backlog.expire(now, &state.settings);
                if exchange.store.get().is_some() {
                    state.watches.tick(state.backlog.head(), now);
                }
                match state.report_dropped(&mut pushed) {
                    true => state.raise_signals(),
                    false => state.watches.take_raised(),
                }
            };
            exchange.finish(pushed);
            raised.iter().for_each(|signal| signal.notify());
            exchange.embedded_members.tick(now);
        }
    }

    /// This node's wall-clock time: for information, never to decide what is delivered.
    pub fn timestamp(&self) -> Timestamp {
        (self.inner.clock)()
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.inner.now_ms.load(Ordering::Relaxed))
    }

    fn exchange(&self, instance: Instance) -> &Arc<Exchange> {
        &self.inner.exchanges[instance.index()]
    }
}

#[cfg(test)]
mod tests;
