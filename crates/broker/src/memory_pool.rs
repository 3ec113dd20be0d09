//! Counts memory that many clients draw on, and decides who may take more.
//!
//! | in use | what happens |
//! | --- | --- |
//! | less than three quarters | the pool is *ample*: holders may take more than they need, for speed |
//! | seven eighths | [users](MemoryPool::reserve_for) wait |
//! | all of it | it is *full*: [`reserve`](MemoryPool::reserve) waits |
//! | over one and a half times its size | it is *overdrawn*, by memory that existed already: stalled holders must go |

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use bellwether_lock::Mutex;
use bellwether_message::user_share::for_users;
use tokio::sync::{Notify, oneshot};

/// The size of a pool without a limit. Multiples of it do not overflow.
pub(crate) const UNLIMITED: usize = usize::MAX / 8;

/// A number of bytes, and what is reserved of them.
#[doc(hidden)]
#[derive(Debug)]
pub struct MemoryPool {
    size: AtomicUsize,
    used: AtomicUsize,
    /// In the order of their tickets, but users last. Each belongs to a request, so the limits of clients bound them.
    waiters: Mutex<VecDeque<Waiter>>,
    has_waiters: AtomicBool,
    tickets: AtomicU64,
    overdrawn: Notify,
}

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    bytes: usize,
    is_user: bool,
    /// The reservation is made for the waiter, so one that is not polled holds up nobody.
    granted: oneshot::Sender<Reservation>,
}

impl Default for MemoryPool {
    fn default() -> Self {
        Self {
            size: AtomicUsize::new(UNLIMITED),
            used: AtomicUsize::new(0),
            waiters: Mutex::default(),
            has_waiters: AtomicBool::new(false),
            tickets: AtomicU64::new(0),
            overdrawn: Notify::new(),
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
        self.reserve_for(bytes, false).await
    }

    /// Like [`reserve`](Self::reserve). An application's user waits behind all other clients, and leaves them a part of the pool.
    pub async fn reserve_for(self: &Arc<Self>, bytes: usize, is_user: bool) -> Reservation {
        let reservation = {
            let mut waiters = self.waiters.lock();
            let place = waiters.partition_point(|waiter| is_user || !waiter.is_user);
            if place == 0 && self.has_room(is_user) {
                return self.count(bytes);
            }
            let (ticket, (granted, reservation)) = (self.tickets.fetch_add(1, Relaxed), oneshot::channel());
            let waiter = Waiter {
                ticket,
                bytes,
                is_user,
                granted,
            };
            waiters.insert(place, waiter);
            self.has_waiters.store(true, SeqCst);
            reservation
        };
        // Memory may have been freed before the flag was set.
        self.grant();
        reservation
            .await
            .expect("a waiter leaves the queue with its reservation")
    }

    /// Marks the present moment, for [`has_waited_since`](Self::has_waited_since).
    pub fn next_ticket(&self) -> u64 {
        self.tickets.load(Relaxed)
    }

    /// Whether a reservation that was asked for before this ticket still waits.
    pub fn has_waited_since(&self, ticket: u64) -> bool {
        first_waiter(&mut self.waiters.lock()).is_some_and(|first| first.ticket < ticket)
    }

    /// Waits until a holder that stalls must go at once. Those that began to wait first are woken first, and the others stay once
    /// the pool is no longer full. At twice its size, it cannot wait for them. Cancel safe.
    pub async fn overdrawn(&self) {
        while self.used() <= 2 * self.size() {
            self.overdrawn.notified().await;
            if self.is_full() {
                return;
            }
        }
    }

    fn has_room(&self, is_user: bool) -> bool {
        self.used() < if is_user { for_users(self.size()) } else { self.size() }
    }

    fn grant(self: &Arc<Self>) {
        while self.has_waiters.load(SeqCst) && !self.is_full() {
            let mut waiters = self.waiters.lock();
            first_waiter(&mut waiters);
            let granted = waiters
                .pop_front_if(|first| self.has_room(first.is_user))
                .map(|first| (first.granted, self.count(first.bytes)));
            self.has_waiters.store(!waiters.is_empty(), SeqCst);
            // A reservation that is dropped takes the lock.
            drop(waiters);
            let Some((granted, reservation)) = granted else { return };
            drop(granted.send(reservation));
        }
    }
}

/// Removes the waiters in front that have given up.
fn first_waiter(waiters: &mut VecDeque<Waiter>) -> Option<&Waiter> {
    while waiters.pop_front_if(|first| first.granted.is_closed()).is_some() {}
    waiters.front()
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
        if bytes < before {
            pool.used.fetch_sub(before - bytes, SeqCst);
            pool.grant();
        } else if bytes > before && pool.used.fetch_add(bytes - before, SeqCst) + bytes - before > size + size / 2 {
            pool.overdrawn.notify_waiters();
        }
    }

    /// Grows to this size if the pool stays ample. Returns whether it has at least this size.
    pub fn try_grow_to(&mut self, bytes: usize) -> bool {
        let (more, most) = (bytes.saturating_sub(self.bytes), self.pool.size() / 4 * 3);
        let grown = |used: usize| Some(used + more).filter(|used| *used < most);
        let has_grown = more == 0 || self.pool.used.fetch_update(SeqCst, SeqCst, grown).is_ok();
        self.bytes += if has_grown { more } else { 0 };
        has_grown
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn pool() -> Arc<MemoryPool> {
        let pool = Arc::<MemoryPool>::default();
        pool.set_size(100);
        pool
    }

    fn poll<T>(future: &mut Pin<Box<impl Future<Output = T>>>) -> Poll<T> {
        future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn waiters_are_served_in_order_whether_or_not_they_are_polled() {
        let pool = pool();
        let (mut first, _second, before) = (pool.count(500), pool.count(50), pool.next_ticket());
        assert_eq!(pool.used(), 100, "one holder counts for half");
        let [mut gone, mut idle, mut next, mut last] = [10, 20, 30, 1].map(|bytes| Box::pin(pool.reserve(bytes)));
        for waiter in [&mut gone, &mut idle, &mut next, &mut last] {
            assert!(poll(waiter).is_pending());
        }
        assert!(!pool.has_waited_since(before) && pool.has_waited_since(pool.next_ticket()));
        drop(gone);
        first.set(10);
        let granted = poll(&mut next);
        assert!(granted.is_ready() && poll(&mut last).is_pending());
        assert_eq!(pool.used(), 110);
        drop(idle);
        assert!(poll(&mut last).is_ready() && !pool.has_waited_since(pool.next_ticket()));
    }

    #[test]
    fn users_leave_an_eighth_and_wait_behind_others() {
        let pool = pool();
        let (mut first, _second) = (pool.count(50), pool.count(38));
        let mut user = Box::pin(pool.reserve_for(1, true));
        assert!(poll(&mut user).is_pending());
        let passing = poll(&mut Box::pin(pool.reserve(12)));
        let mut later = Box::pin(pool.reserve(20));
        assert!(passing.is_ready() && poll(&mut later).is_pending());
        first.set(30);
        let granted = poll(&mut later);
        assert!(granted.is_ready() && poll(&mut user).is_pending());
        drop(granted);
        assert!(poll(&mut user).is_ready());
    }

    #[test]
    fn memory_for_speed_leaves_a_quarter_to_those_that_need_it() {
        let pool = pool();
        let mut greedy = pool.count(0);
        assert!(greedy.try_grow_to(74) && !greedy.try_grow_to(75) && greedy.try_grow_to(10));
        assert!(poll(&mut Box::pin(pool.reserve(50))).is_ready());
        greedy.set(70);
        assert_eq!(pool.used(), 70);
    }

    #[test]
    fn an_overdraft_ends_as_many_stalls_as_it_takes() {
        let pool = pool();
        let mut stalled = Vec::from_iter((0..15).map(|_| (Box::pin(pool.overdrawn()), pool.count(10))));
        stalled.retain_mut(|(stall, _)| poll(stall).is_pending());
        assert_eq!(stalled.len(), 15);
        let _reader = pool.count(10);
        stalled.retain_mut(|(stall, _)| poll(stall).is_pending());
        assert_eq!(stalled.len(), 8);
        let _sudden = [50; 3].map(|bytes| pool.count(bytes));
        assert!(poll(&mut Box::pin(pool.overdrawn())).is_ready());
    }
}
