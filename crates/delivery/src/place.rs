//! The place of a connection at its node: what it may take of the [budget for clients](ClientMemory), and when it must make room.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::{ClientMemory, ClientTask, MemoryPool, Reservation};
use tokio::time::{Instant, sleep};

/// With 10,000 idle clients, a tick has some 170 heartbeats, which take about 2 ms.
const TICK: Duration = Duration::from_millis(250);
/// While the pool is not ample, a connection writes as soon as it has rendered this much. It is admitted with that cost.
pub(crate) const NARROW_BYTES: usize = 4 * 1024;
/// Half of the time for which a client may stall while others wait for memory.
const STALL_STEP: Duration = Duration::from_secs(1);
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
    is_given_up: AtomicBool,
    /// When its node has started.
    ticks_from: Option<Instant>,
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
        let (mut serving, mut stall) = (pin!(PLACE.scope(this.clone(), serving)), Stall::default());
        let serving = poll_fn(|context| {
            if serving.as_mut().poll(context).is_ready() {
                return Poll::Ready(());
            }
            let is_blocked = this.is_blocked.load(Relaxed);
            if this.has_read.swap(false, Relaxed) || !is_blocked {
                stall.end();
            }
            if !is_blocked {
                return Poll::Pending;
            }
            ready!(stall.poll(&this.memory, this.pool(), context));
            this.give_up();
            Poll::Ready(())
        });
        ClientTask::run(memory, serving).await;
    }

    /// The pool for all that is on its way to clients.
    pub fn pool(&self) -> &Arc<MemoryPool> {
        &self.memory.output
    }

    /// The size at which output is written before more is rendered: `wide`, as long as the pool is ample.
    pub fn batch_bytes(&self, wide: usize) -> usize {
        match self.pool().is_ample() {
            true => wide,
            false => wide.min(NARROW_BYTES),
        }
    }

    /// Notes whether the client has taken what it was offered.
    pub fn on_offered(&self, is_taken: bool) {
        self.is_blocked.store(!is_taken, Relaxed);
        if is_taken {
            self.has_read.store(true, Relaxed);
        }
    }

    /// The client does not read. If it still does not when its connection ends, the kernel drops the rest of its output.
    pub fn give_up(&self) {
        self.is_given_up.store(true, Relaxed);
    }

    pub(crate) fn must_reset(&self) -> bool {
        self.is_given_up.load(Relaxed) && self.is_blocked.load(Relaxed)
    }
}

/// The time during which a client keeps the node waiting: its socket is full, it gives no credit, or it does not finish a message.
#[derive(Default)]
pub(crate) struct Stall(Option<Pin<Box<dyn Future<Output = ()> + Send>>>);

impl Stall {
    /// Begins the stall, or goes on with it. Ready when the client must make room in `pool`: at once if that is overdrawn, and
    /// otherwise after two seconds, if a reservation has waited for one.
    pub(crate) fn poll(
        &mut self,
        memory: &ClientMemory,
        pool: &Arc<MemoryPool>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        let stall = self.0.get_or_insert_with(|| {
            let pool = pool.clone();
            Box::pin(async move {
                tokio::select! {
                    biased;
                    () = pool.overdrawn() => {}
                    () = others_wait(&pool) => {}
                }
            })
        });
        ready!(stall.as_mut().poll(context));
        self.end();
        memory.closed.add(1);
        tracing::debug!("a client that stalls makes room for others");
        Poll::Ready(())
    }

    pub(crate) fn end(&mut self) {
        self.0 = None;
    }
}

async fn others_wait(pool: &MemoryPool) {
    sleep(STALL_STEP).await;
    loop {
        let ticket = pool.next_ticket();
        sleep(STALL_STEP).await;
        if pool.has_waited_since(ticket) {
            return;
        }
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
                    return Poll::Ready(stall.poll(memory, &memory.input, context).is_pending());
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
    use tokio::task::JoinSet;

    use super::*;

    /// A node whose pool has 800 bytes, and eight connections that hold 100 each, and stall one after the other.
    async fn with_stalled() -> (Arc<ClientMemory>, JoinSet<usize>) {
        let (memory, mut connections) = (Arc::new(ClientMemory::default()), JoinSet::new());
        memory.set_limit(1_600);
        for nth in 0..8 {
            let stall = async {
                let place = Place::current();
                let _unread = place.pool().count(100);
                place.on_offered(false);
                std::future::pending().await
            };
            let serving = Place::serve(memory.clone(), Duration::ZERO, Box::pin(stall));
            connections.spawn(async move {
                serving.await;
                nth
            });
            sleep(STALL_STEP / 10).await;
        }
        (memory, connections)
    }

    #[tokio::test(start_paused = true)]
    async fn connections_that_do_not_read_make_room_for_those_that_wait_and_only_as_many_as_needed() {
        let (memory, _connections) = with_stalled().await;
        sleep(10 * STALL_STEP).await;
        assert_eq!(memory.closed.value(), 0, "nobody waits");
        let read = async {
            let place = Place::current();
            let _read = place.pool().reserve(100).await;
            let _waiting = tokio::time::timeout(STALL_STEP / 2, place.pool().reserve(100)).await;
            sleep(10 * STALL_STEP).await;
        };
        Place::serve(memory.clone(), Duration::ZERO, Box::pin(read)).await;
        assert_eq!(memory.closed.value(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn at_an_overdraft_the_longest_stalls_end_at_once_and_a_reader_goes_on() {
        let (memory, mut connections) = with_stalled().await;
        let read = async {
            let place = Place::current();
            let _large = [300, 150].map(|bytes| place.pool().count(bytes));
            place.on_offered(false);
            sleep(STALL_STEP / 10).await;
        };
        Place::serve(memory.clone(), Duration::ZERO, Box::pin(read)).await;
        let ended = std::iter::from_fn(|| connections.try_join_next()?.ok());
        assert_eq!((Vec::from_iter(ended), memory.closed.value()), (vec![0, 1, 2, 3, 4], 5));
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
