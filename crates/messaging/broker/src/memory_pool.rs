//! Counts memory that many clients draw on, and decides who may take more.
//!
//! | in use | what happens |
//! | --- | --- |
//! | less than three quarters | the pool is *ample*: holders may take more than they need, for speed |
//! | all of it | it is *full*: large messages wait |
//! | up to twice its size | an overdraft, for each [`Need`] that is soon over |

mod need;
mod read_room;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use bellwether_lock::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use self::need::LARGE_BYTES;
pub use self::need::{Need, Pace, ReaderKind, SMALL_BYTES};
pub use self::read_room::ReadRoom;

/// The size of a pool without a limit. Multiples of it do not overflow.
pub(crate) const UNLIMITED: usize = usize::MAX / 8;
/// One holder may read ahead this part of what is left of an ample pool. So the pool stays ample, however many do.
const SPARE_PARTS: usize = 16;
/// This many waiters with one need are a *crowd*. Fewer waiters are all served once a few sleepers have had to go.
const CROWD_WAITERS: usize = 16;
/// A waiter has come *apart* from a crowd if no crowd has come within this time before and after it.
const APART_BY: Duration = Duration::from_millis(100);

const GRANTED: &str = "a waiter leaves the queues only with its reservation";

/// A number of bytes, and what is reserved of them.
#[doc(hidden)]
#[derive(Debug)]
pub struct MemoryPool {
    size: AtomicUsize,
    used: AtomicUsize,
    /// The part of that in reservations above [`LARGE_BYTES`].
    used_by_large: AtomicUsize,
    /// One for each need that waits.
    queues: Mutex<Vec<Queue>>,
    has_waiters: AtomicBool,
    /// Counts the waiters that have come.
    arrivals: AtomicU64,
}

/// The waiters with one need, in the order of arrival. Each belongs to a request, so the limits of clients bound them.
#[derive(Debug)]
struct Queue {
    need: Need,
    waiters: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    bytes: usize,
    /// Higher for a later waiter, in any queue.
    arrival: u64,
    since: Instant,
    /// The reservation is made for the waiter, so one that is not polled holds up nobody.
    granted: oneshot::Sender<Reservation>,
}

impl Default for MemoryPool {
    fn default() -> Self {
        Self {
            size: AtomicUsize::new(UNLIMITED),
            used: AtomicUsize::new(0),
            used_by_large: AtomicUsize::new(0),
            queues: Mutex::default(),
            has_waiters: AtomicBool::new(false),
            arrivals: AtomicU64::new(0),
        }
    }
}

impl MemoryPool {
    pub(crate) fn set_size(self: &Arc<Self>, bytes: usize) {
        self.size.store(bytes, Relaxed);
        self.grant();
    }

    /// In bytes.
    pub fn size(&self) -> usize {
        self.size.load(Relaxed)
    }

    /// Bytes of all reservations.
    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    /// Whether holders may take more than they need.
    pub fn is_ample(&self) -> bool {
        self.used() < self.size() / 4 * 3
    }

    /// Bytes that one holder may read ahead of its client.
    pub fn spare(&self) -> usize {
        (self.size() / 4 * 3).saturating_sub(self.used()) / SPARE_PARTS
    }

    /// Whether a reservation would be made without a wait.
    pub fn admits(&self, need: Need) -> bool {
        need.fits(self.size(), self.used(), self.used_by_large.load(SeqCst))
    }

    /// Whether a reservation waits.
    pub fn has_waiters(&self) -> bool {
        self.has_waiters.load(SeqCst) && {
            let mut queues = self.queues.lock();
            remove_given_up(&mut queues);
            !queues.is_empty()
        }
    }

    /// Whether others need the memory that is held: it is full, or users wait.
    pub fn is_short(&self) -> bool {
        self.is_full() || self.has_waiters()
    }

    /// Whether [`reserve`](Self::reserve) would wait.
    pub fn is_full(&self) -> bool {
        self.used() >= self.size()
    }

    /// Counts memory that exists already. Never waits.
    pub fn count(self: &Arc<Self>, bytes: usize) -> Reservation {
        let pool = self.clone();
        let mut reservation = Reservation { pool, bytes: 0 };
        reservation.set(bytes);
        reservation
    }

    /// Reserves memory before it is taken. Waits, in order, while the pool is full. So call it without another reservation.
    /// Cancel safe.
    pub async fn reserve(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.reserve_for(bytes, Need::STRICT).await
    }

    /// Like [`reserve`](Self::reserve), up to the overdraft that this need may cause.
    pub async fn reserve_for(self: &Arc<Self>, bytes: usize, need: Need) -> Reservation {
        if self.admits(need) {
            return self.count(bytes);
        }
        let (granted, mut reservation) = oneshot::channel();
        let arrival = self.add_waiter(need, bytes, granted);
        if need.serves_newest_first() {
            if let Ok(reserved) = timeout(APART_BY, &mut reservation).await {
                return reserved.expect(GRANTED);
            }
            if let Some(waiter) = self.take_if_apart(need, arrival) {
                self.add_waiter(need.apart(), bytes, waiter.granted);
            }
        }
        reservation.await.expect(GRANTED)
    }

    /// Returns its number of arrival.
    fn add_waiter(self: &Arc<Self>, need: Need, bytes: usize, granted: oneshot::Sender<Reservation>) -> u64 {
        let mut queues = self.queues.lock();
        let arrival = self.arrivals.fetch_add(1, Relaxed);
        let waiter = Waiter {
            bytes,
            arrival,
            since: Instant::now(),
            granted,
        };
        add_to_queue(&mut queues, need, waiter);
        self.has_waiters.store(true, SeqCst);
        drop(queues);
        // Memory may have been freed before the flag was set.
        self.grant();
        arrival
    }

    /// Takes a waiter from its queue if it has come apart from any crowd there.
    fn take_if_apart(&self, need: Need, arrival: u64) -> Option<Waiter> {
        let mut queues = self.queues.lock();
        let waiters = &mut queues.iter_mut().find(|queue| queue.need == need)?.waiters;
        let index = waiters.binary_search_by_key(&arrival, |waiter| waiter.arrival).ok()?;
        let since = waiters[index].since;
        let first_near = waiters.partition_point(|other| other.since + APART_BY < since);
        let end_of_near = waiters.partition_point(|other| other.since <= since + APART_BY);
        let is_apart = end_of_near - first_near < CROWD_WAITERS;
        is_apart.then(|| waiters.remove(index))?
    }

    fn grant(self: &Arc<Self>) {
        while self.has_waiters.load(SeqCst) {
            let mut queues = self.queues.lock();
            remove_given_up(&mut queues);
            self.has_waiters.store(!queues.is_empty(), SeqCst);
            let Some(waiter) = self.next_served(&queues).and_then(|index| queues[index].pop()) else {
                return;
            };
            let reservation = self.count(waiter.bytes);
            // A reservation that is dropped takes the lock.
            drop(queues);
            drop(waiter.granted.send(reservation));
        }
    }

    /// The index of the queue whose turn it is, if there is room for any.
    fn next_served(&self, queues: &[Queue]) -> Option<usize> {
        let needs = queues.iter().map(|queue| queue.need_among(queues)).enumerate();
        let fitting = needs.filter(|(_, need)| self.admits(*need));
        let first = fitting.max_by_key(|(index, need)| (need.rank(), queues[*index].newest_arrival()));
        first.map(|(index, _)| index)
    }

    /// Notes that a reservation has changed its size.
    fn count_large(&self, before: usize, bytes: usize) {
        // The new size first, so that no other thread sees room that is not there.
        if bytes > LARGE_BYTES {
            self.used_by_large.fetch_add(bytes, SeqCst);
        }
        if before > LARGE_BYTES {
            self.used_by_large.fetch_sub(before, SeqCst);
        }
    }
}

impl Queue {
    fn pop(&mut self) -> Option<Waiter> {
        match self.need.serves_newest_first() {
            true => self.waiters.pop_back(),
            false => self.waiters.pop_front(),
        }
    }

    /// Its need, with which a few waiters pass the crowds among these queues. A crowd passes no other crowd.
    fn need_among(&self, queues: &[Self]) -> Need {
        if self.is_crowd() {
            return self.need;
        }
        let crowds = queues.iter().filter(|queue| queue.is_crowd());
        crowds.fold(self.need, |need, crowd| need.beside(crowd.need))
    }

    fn is_crowd(&self) -> bool {
        self.waiters.len() >= CROWD_WAITERS
    }

    /// `None` if its waiters are served in order.
    fn newest_arrival(&self) -> Option<u64> {
        let newest = self.waiters.back().filter(|_| self.need.serves_newest_first());
        newest.map(|waiter| waiter.arrival)
    }
}

fn add_to_queue(queues: &mut Vec<Queue>, need: Need, waiter: Waiter) {
    let Some(Queue { waiters, .. }) = queues.iter_mut().find(|queue| queue.need == need) else {
        let waiters = VecDeque::from([waiter]);
        return queues.push(Queue { need, waiters });
    };
    // Waiters that have given up in the middle would otherwise stay for as long as their neighbours wait.
    if waiters.len() == waiters.capacity() {
        waiters.retain(|waiter| !waiter.granted.is_closed());
        waiters.reserve(waiters.len());
    }
    waiters.push_back(waiter);
}

/// Removes the waiters that have given up at both ends of each queue, and the queues that are then empty.
fn remove_given_up(queues: &mut Vec<Queue>) {
    queues.retain_mut(|Queue { waiters, .. }| {
        while waiters.pop_front_if(|first| first.granted.is_closed()).is_some() {}
        while waiters.pop_back_if(|last| last.granted.is_closed()).is_some() {}
        !waiters.is_empty()
    });
}

/// Bytes of a pool. They are free again when this is dropped.
#[doc(hidden)]
#[derive(Debug)]
pub struct Reservation {
    pool: Arc<MemoryPool>,
    bytes: usize,
}

impl Reservation {
    /// The pool that it belongs to.
    pub fn pool(&self) -> &Arc<MemoryPool> {
        &self.pool
    }

    /// Bytes that it counts.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Says how many bytes are held now. They count for at most half of the pool, so that one large message holds up nobody.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.change(bytes);
        }
    }

    fn change(&mut self, bytes: usize) {
        let (pool, size) = (&self.pool, self.pool.size());
        let bytes = bytes.min(self.bytes.max(size / 2));
        let before = std::mem::replace(&mut self.bytes, bytes);
        pool.count_large(before, bytes);
        if bytes < before {
            pool.used.fetch_sub(before - bytes, SeqCst);
            pool.grant();
        } else {
            pool.used.fetch_add(bytes - before, SeqCst);
        }
    }

    /// Whether the pool would admit it if it were not made yet.
    fn is_admitted(&self, need: Need) -> bool {
        let pool = &self.pool;
        let own_large = if self.bytes > LARGE_BYTES { self.bytes } else { 0 };
        let used_by_large = pool.used_by_large.load(SeqCst) - own_large;
        need.fits(pool.size(), pool.used() - self.bytes, used_by_large)
    }

    /// Grows to this size if the pool stays ample. Returns whether it has at least this size.
    pub fn try_grow_to(&mut self, bytes: usize) -> bool {
        let (more, most) = (bytes.saturating_sub(self.bytes), self.pool.size() / 4 * 3);
        let grown = |used: usize| Some(used + more).filter(|used| *used < most);
        let has_grown = more == 0 || self.pool.used.fetch_update(SeqCst, SeqCst, grown).is_ok();
        if has_grown {
            self.pool.count_large(self.bytes, self.bytes + more);
            self.bytes += more;
        }
        has_grown
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests;
