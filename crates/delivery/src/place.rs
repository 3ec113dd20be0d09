//! The place of a connection at its node: what it may take of the [budget for clients](ClientMemory), and when it must make room.

mod waiting;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, LazyLock, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::{ClientMemory, ClientTask, MemoryPool, Need, Pace, Reservation, SMALL_BYTES};
use bellwether_lock::Mutex;
use tokio::time::Instant;

use self::waiting::Wait;
use crate::queue_members::QueueMembers;
use crate::socket_ends::SocketEnds;
use crate::stall::Stall;

/// With 10,000 idle clients, a tick has some 170 heartbeats, which take about 2 ms.
const TICK: Duration = Duration::from_millis(250);
/// While the pool is not ample, a connection writes as soon as it has rendered this much. It is admitted with that cost.
pub(crate) const NARROW_BYTES: usize = 4 * 1024;
/// Unfinished input up to this size does not count. A connection has room for one read anyway.
const FREE_INPUT_BYTES: usize = 16 * 1024;
/// A page of a stream ends with the message that reaches this size.
pub const PAGE_BYTES: usize = 4 * 1024 * 1024;

tokio::task_local! {
    static PLACE: Arc<Place>;
}

/// What the parts that serve one connection share.
#[derive(Debug, Default)]
pub struct Place {
    memory: Arc<ClientMemory>,
    /// Whether the client takes no more output, and whether it has taken some since the last poll.
    is_blocked: AtomicBool,
    has_read: AtomicBool,
    /// Whether the client has output that it reads from buffers that the node cannot see.
    is_out_of_sight: AtomicBool,
    is_given_up: AtomicBool,
    /// Bytes that the kernel has to send before the socket has room again.
    unsent: AtomicUsize,
    /// Set when the socket is full for the first time.
    ends: OnceLock<Option<Box<SocketEnds>>>,
    pace: Mutex<Pace>,
    /// Set while a message waits for memory. Only one does, since the connection can begin only one.
    wait: Mutex<Option<Box<Wait>>>,
    is_waiting: AtomicBool,
    /// When its node has started.
    ticks_from: Option<Instant>,
    /// Its subscriptions in queue groups. They are stalled while the connection is.
    pub queue_members: QueueMembers,
}

impl Place {
    /// The place of the connection that the present task serves. Other tasks get one without limits.
    pub fn current() -> Arc<Self> {
        static ELSEWHERE: LazyLock<Arc<Place>> = LazyLock::new(Arc::default);
        PLACE.try_with(Arc::clone).unwrap_or_else(|_| ELSEWHERE.clone())
    }

    /// The first tick from `time` on. The timers of idle clients end at ticks, so that the thread wakes once for many of them.
    pub fn tick_at(&self, time: Instant) -> Instant {
        let past = (time - self.ticks_from.unwrap_or(time)).as_nanos() % TICK.as_nanos();
        time + Duration::from_nanos_u128((TICK.as_nanos() - past) % TICK.as_nanos())
    }

    /// Serves a connection until it ends, or has to make room.
    pub(crate) async fn serve(
        memory: Arc<ClientMemory>,
        uptime: Duration,
        serving: Pin<Box<impl Future<Output = ()>>>,
    ) {
        let this = Arc::new(Self {
            memory: memory.clone(),
            ticks_from: Instant::now().checked_sub(uptime),
            ..Self::default()
        });
        let mut serving = pin!(PLACE.scope(this.clone(), serving));
        let mut stall = Stall::default();
        let mut out_of_sight = Stall::default();
        let serving = poll_fn(|context| {
            let has_memory = this.poll_wait(context);
            if serving.as_mut().poll(context).is_ready() {
                return Poll::Ready(());
            }
            this.end_wait(has_memory, context);
            let is_blocked = this.is_blocked.load(Relaxed);
            let is_out_of_sight = this.is_out_of_sight.load(Relaxed);
            let has_read = this.has_read.swap(false, Relaxed);
            let has_moved = has_read || !is_blocked;
            if has_moved && let Some(time) = stall.end() {
                this.pace.lock().on_waited(time);
            }
            if has_read || !is_out_of_sight {
                out_of_sight.end();
            }
            if !is_blocked {
                if is_out_of_sight {
                    out_of_sight.watch(context);
                }
                this.queue_members.set_stalled(out_of_sight.is_stalled());
                return Poll::Pending;
            }
            let untaken = || this.ends.get()?.as_ref()?.untaken();
            let must_go = stall.poll_socket(this.unsent.load(Relaxed), untaken, || this.pool().is_short(), context);
            this.queue_members.set_stalled(stall.is_stalled());
            ready!(must_go);
            this.memory.closed.add(1);
            this.give_up();
            Poll::Ready(())
        });
        ClientTask::run(memory, serving).await;
    }

    /// The pool for all that is on its way to clients.
    pub fn pool(&self) -> &Arc<MemoryPool> {
        &self.memory.output
    }

    /// What its client has shown of its speed.
    pub fn pace(&self) -> Pace {
        *self.pace.lock()
    }

    /// Notes that the client has taken these bytes within this time, other than from the socket of this task.
    pub fn on_taken(&self, bytes: usize, time: Duration) {
        let mut pace = self.pace.lock();
        pace.on_taken(bytes);
        pace.on_waited(time);
    }

    /// The size at which output is written before more is rendered: `wide`, as long as the pool is ample.
    pub fn batch_bytes(&self, wide: usize) -> usize {
        match self.pool().is_ample() {
            true => wide,
            false => wide.min(NARROW_BYTES),
        }
    }

    /// Whether a request is read while this much output is unread. Many clients send all their requests before they read.
    pub fn may_answer(&self, unread: usize, max_unread: usize) -> bool {
        unread < max_unread && (unread < SMALL_BYTES || self.pool().admits(Need::READ))
    }

    /// Notes that the socket has taken these bytes, and that `unsent` bytes wait there.
    pub(crate) fn on_written(&self, bytes: usize, unsent: usize) {
        self.pace.lock().on_taken(bytes);
        self.unsent.store(unsent, Relaxed);
    }

    /// Notes which socket is full, so that the kernel can be asked whether its client reads.
    pub(crate) fn on_full(&self, ends: impl FnOnce() -> Option<SocketEnds>) {
        self.ends.get_or_init(|| ends().map(Box::new));
    }

    /// Notes whether the client has taken what it was offered.
    pub fn on_offered(&self, is_taken: bool) {
        self.is_blocked.store(!is_taken, Relaxed);
        self.is_out_of_sight.store(false, Relaxed);
        if is_taken {
            self.has_read.store(true, Relaxed);
        }
    }

    /// Notes that the client has taken its output into buffers that the node cannot see, and asks for no more yet. It holds no memory,
    /// so it never has to make room. But if this lasts, it is stalled for its queue groups.
    pub fn on_out_of_sight(&self) {
        self.is_blocked.store(false, Relaxed);
        self.is_out_of_sight.store(true, Relaxed);
    }

    /// The client does not read. If it still does not when its connection ends, the kernel drops the rest of its output.
    pub fn give_up(&self) {
        self.is_given_up.store(true, Relaxed);
    }

    pub(crate) fn must_reset(&self) -> bool {
        self.is_given_up.load(Relaxed) && self.is_blocked.load(Relaxed)
    }
}

/// The beginning of a message that a client is sending.
pub struct UnfinishedInput {
    place: Arc<Place>,
    state: Input,
}

enum Input {
    Small,
    Waiting(Pin<Box<dyn Future<Output = Reservation> + Send>>),
    Reserved { _memory: Reservation, stall: Stall },
}

impl UnfinishedInput {
    /// For the connection of the present task.
    pub fn current() -> Self {
        let (place, state) = (Place::current(), Input::Small);
        Self { place, state }
    }

    /// Call it before each read, with the bytes that have arrived of a message of at most `total` bytes. Ready with true if there is
    /// memory for all of it, and with false if the client must make room.
    pub fn poll_room(&mut self, arrived: usize, total: usize, context: &mut Context<'_>) -> Poll<bool> {
        let memory = &self.place.memory;
        loop {
            self.state = match &mut self.state {
                Input::Small if arrived <= FREE_INPUT_BYTES => return Poll::Ready(true),
                Input::Small => {
                    let pool = memory.input.clone();
                    Input::Waiting(Box::pin(async move { pool.reserve(total).await }))
                }
                Input::Waiting(waiting) => Input::Reserved {
                    _memory: ready!(waiting.as_mut().poll(context)),
                    stall: Stall::default(),
                },
                Input::Reserved { stall, .. } => {
                    let must_go = stall.poll(|| memory.input.has_waiters(), context).is_ready();
                    memory.closed.add(must_go.into());
                    return Poll::Ready(!must_go);
                }
            };
        }
    }

    /// The message has arrived, or the node does not read on.
    pub fn end(&mut self) {
        self.state = Input::Small;
    }
}

#[cfg(test)]
mod tests {
    use bellwether::{Draft, Instance, ReaderKind, Topic};
    use bellwether_message::{Sealer, Source, Timestamp};
    use tokio::task::JoinSet;
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const MESSAGE_BYTES: usize = 300_000;

    /// A node whose pool has room for eight messages, and connections that each hold one. They take something in this interval.
    fn with_readers(readers: usize, interval: Duration) -> (Arc<ClientMemory>, JoinSet<()>) {
        let (memory, mut connections) = (Arc::new(ClientMemory::default()), JoinSet::new());
        memory.set_limit(16 * MESSAGE_BYTES);
        for _ in 0..readers {
            let unread = memory.output.count(MESSAGE_BYTES);
            let read = async move {
                let (place, _unread) = (Place::current(), unread);
                loop {
                    [true, false]
                        .into_iter()
                        .for_each(|is_taken| place.on_offered(is_taken));
                    sleep(interval).await;
                }
            };
            connections.spawn(Place::serve(memory.clone(), Duration::ZERO, Box::pin(read)));
        }
        (memory, connections)
    }

    /// Whether a client that has taken this much may begin a message of this size within a minute.
    async fn may_begin(memory: &Arc<ClientMemory>, taken: usize, bytes: usize) -> bool {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text("x".repeat(bytes));
        let sealer = Sealer::new("test", None, Arc::new(Source::new("a", 1).unwrap()), Instance::Events);
        let message = sealer.seal_one(&draft, 1, Timestamp::from_millis(0)).unwrap();
        let begin = async {
            Place::current().on_written(taken, 0);
            poll_fn(|context| Place::poll_room(&message, false, ReaderKind::Subscriber, context)).await;
        };
        let serving = Place::serve(memory.clone(), Duration::ZERO, Box::pin(begin));
        timeout(60 * SECOND, serving).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_pause_stay_until_their_memory_is_needed_and_only_as_many_go_as_it_takes() {
        let (memory, _connections) = with_readers(7, 600 * SECOND);
        sleep(100 * SECOND).await;
        assert_eq!(memory.closed.value(), 0);
        let _more = memory.output.count(5 * MESSAGE_BYTES / 2);
        assert!(may_begin(&memory, 0, MESSAGE_BYTES).await);
        sleep(100 * SECOND).await;
        assert_eq!(
            (memory.closed.value(), memory.output.used()),
            (3, 13 * MESSAGE_BYTES / 2)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn steady_readers_keep_their_messages_and_only_smaller_messages_and_prompt_clients_pass_them() {
        let (memory, mut connections) = with_readers(8, 3 * SECOND);
        assert!(!may_begin(&memory, 0, MESSAGE_BYTES).await);
        assert!(may_begin(&memory, 0, 256 * 1024).await);
        assert!(may_begin(&memory, 3 * MESSAGE_BYTES, MESSAGE_BYTES).await);
        assert_eq!(memory.closed.value(), 0);
        let finishing = async {
            sleep(SECOND).await;
            connections.abort_all();
        };
        assert!(tokio::join!(may_begin(&memory, 0, MESSAGE_BYTES), finishing).0);
    }

    #[tokio::test(start_paused = true)]
    async fn timers_end_at_the_ticks_of_their_node() {
        let check = async {
            let (place, now, ms) = (Place::current(), Instant::now(), Duration::from_millis);
            assert_eq!(
                [0, 150, 151].map(|later| place.tick_at(now + ms(later)) - now),
                [150, 150, 400].map(ms)
            );
        };
        Place::serve(Arc::default(), Duration::from_millis(100), Box::pin(check)).await;
    }
}
