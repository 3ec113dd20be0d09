use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use tokio::task::unconstrained;
use tokio::time::advance;

use super::*;

const MIB: usize = 1 << 20;

fn pool() -> Arc<MemoryPool> {
    pool_of(100)
}

fn pool_of(bytes: usize) -> Arc<MemoryPool> {
    let pool = Arc::<MemoryPool>::default();
    pool.set_size(bytes);
    pool
}

fn poll<T>(future: &mut Pin<Box<impl Future<Output = T>>>) -> Poll<T> {
    pin!(unconstrained(future.as_mut())).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn waiters_are_served_in_order_whether_or_not_they_are_polled() {
    let pool = pool();
    let mut first = pool.count(500);
    let _second = pool.count(50);
    assert_eq!(pool.used(), 100, "one holder counts for half");
    let [mut gone, mut idle, mut next, mut last] = [10, 20, 30, 1].map(|bytes| Box::pin(pool.reserve(bytes)));
    for waiter in [&mut gone, &mut idle, &mut next, &mut last] {
        assert!(poll(waiter).is_pending());
    }
    assert!(pool.has_waiters());
    drop(gone);
    first.set(10);
    let granted = poll(&mut next);
    assert!(granted.is_ready() && poll(&mut last).is_pending());
    assert_eq!(pool.used(), 110);
    drop(idle);
    assert!(poll(&mut last).is_ready() && !pool.has_waiters());
}

#[test]
fn users_leave_an_eighth_and_wait_behind_others() {
    let pool = pool_of(100 * MIB);
    let mut first = pool.count(50 * MIB);
    let _second = pool.count(38 * MIB);
    let mut user = Box::pin(pool.reserve_for(MIB, Need::of(MIB, true, Pace::default())));
    assert!(poll(&mut user).is_pending());
    let passing = poll(&mut Box::pin(pool.reserve(12 * MIB)));
    let mut later = Box::pin(pool.reserve(20 * MIB));
    assert!(passing.is_ready() && poll(&mut later).is_pending());
    first.set(30 * MIB);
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
fn holders_that_each_take_what_is_spare_leave_the_pool_ample() {
    let pool = Arc::<MemoryPool>::default();
    pool.set_size(1 << 20);
    let holders = Vec::from_iter((0..10_000).map(|_| pool.count(pool.spare())));
    assert!(pool.is_ample() && holders[0].bytes == 48 * 1024);
}

#[tokio::test(start_paused = true)]
async fn the_reserve_goes_to_the_smallest_message_and_among_equals_to_the_newest() {
    let pool = pool_of(8 * MIB);
    let ask = |bytes| Box::pin(pool.reserve_for(bytes, Need::of(bytes, false, Pace::default())));
    let mut held = Vec::new();
    while pool.admits(Need::READ) {
        held.push(pool.count(10_000));
    }
    assert!(pool.used() < 16 * MIB + 10_000);
    let mut waiting = [200_000, 200_000, 20_000, 200_000].map(|bytes| Some(ask(bytes)));
    assert!(waiting.iter_mut().flatten().all(|waiter| poll(waiter).is_pending()));
    let mut served = Vec::new();
    while held.pop().is_some() {
        for (nth, waiter) in waiting.iter_mut().enumerate() {
            if let Some(Poll::Ready(reserved)) = waiter.as_mut().map(poll) {
                *waiter = None;
                served.push((nth, reserved));
            }
        }
    }
    assert_eq!(Vec::from_iter(served.iter().map(|(nth, _)| *nth)), [2, 3, 1, 0]);
}

/// Lets 2,000 new readers ask for 200 kB each. Returns what the first of them hold, and the others, which wait.
fn crowd(
    pool: &Arc<MemoryPool>,
    kind: ReaderKind,
) -> (Vec<Reservation>, Vec<Pin<Box<impl Future<Output = Reservation>>>>) {
    let mut held = Vec::new();
    let mut waiting = Vec::new();
    for _ in 0..2_000 {
        let mut asking = ask(pool, 200_000, kind);
        match poll(&mut asking) {
            Poll::Ready(reserved) => held.push(reserved),
            Poll::Pending => waiting.push(asking),
        }
    }
    (held, waiting)
}

fn ask(pool: &Arc<MemoryPool>, bytes: usize, kind: ReaderKind) -> Pin<Box<impl Future<Output = Reservation>>> {
    let need = Need::of(bytes, false, Pace::default()).by(kind);
    Box::pin(pool.reserve_for(bytes, need))
}

#[tokio::test(start_paused = true)]
async fn a_crowd_holds_up_no_reader_of_another_kind() {
    let pool = pool_of(25 * MIB);
    let _followers = crowd(&pool, ReaderKind::Follower);
    assert!(poll(&mut ask(&pool, 200_000, ReaderKind::Follower)).is_pending());
    for bytes in [200_000, LARGE_BYTES] {
        assert!(poll(&mut ask(&pool, bytes, ReaderKind::Subscriber)).is_ready());
    }
}

/// Asks for the memory with which a replay looks for its next messages.
fn scan(pool: &Arc<MemoryPool>) -> Pin<Box<impl Future<Output = Reservation>>> {
    let need = Need::of(0, false, Pace::default()).by(ReaderKind::Scan);
    Box::pin(pool.reserve_for(384 * 1024, need))
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_scans_holds_up_no_message_and_is_served_in_order() {
    let pool = pool_of(25 * MIB);
    let mut held = Vec::new();
    let mut waiting = Vec::new();
    for _ in 0..2_000 {
        let mut scanning = scan(&pool);
        match poll(&mut scanning) {
            Poll::Ready(reserved) => held.push(reserved),
            Poll::Pending => waiting.push(scanning),
        }
    }
    for kind in [ReaderKind::Subscriber, ReaderKind::Request, ReaderKind::Replay] {
        for bytes in [20_000, 200_000, LARGE_BYTES] {
            assert!(poll(&mut ask(&pool, bytes, kind)).is_ready(), "{bytes} for {kind:?}");
        }
    }
    held.pop();
    assert!(poll(&mut waiting[1]).is_pending());
    assert!(poll(&mut waiting[0]).is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_scan_passes_sleepers_with_messages_of_any_size() {
    for bytes in [20_000, 50_000, 200_000] {
        for kind in [ReaderKind::Request, ReaderKind::Replay] {
            let pool = pool_of(25 * MIB);
            let mut sleepers = Vec::from_iter((0..4_000).map(|_| ask(&pool, bytes, kind)));
            let polled = Vec::from_iter(sleepers.iter_mut().map(poll));
            assert!(polled[3_000].is_pending());
            assert!(poll(&mut scan(&pool)).is_ready(), "{bytes} for {kind:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn readers_that_come_apart_pass_a_crowd_of_their_own_kind_and_further_bursts_do_not() {
    let pool = pool_of(25 * MIB);
    let (_held, mut sleepers) = crowd(&pool, ReaderKind::Request);
    for _ in 0..10 {
        advance(2 * APART_BY).await;
        assert!(sleepers.iter_mut().all(|sleeper| poll(sleeper).is_pending()));
        let mut readers = [(); 3].map(|()| ask(&pool, 200_000, ReaderKind::Request));
        assert!(readers.iter_mut().all(|reader| poll(reader).is_pending()));
        advance(APART_BY).await;
        assert!(readers.iter_mut().all(|reader| poll(reader).is_ready()));
        advance(2 * APART_BY).await;
        let (passed, further) = crowd(&pool, ReaderKind::Request);
        assert!(passed.is_empty());
        sleepers.extend(further);
    }
}

#[tokio::test(start_paused = true)]
async fn sleepers_that_come_apart_leave_room_for_readers_of_another_kind() {
    let pool = pool_of(25 * MIB);
    let _crowd = crowd(&pool, ReaderKind::Request);
    let mut late_sleepers = Vec::new();
    for _ in 0..10 {
        advance(2 * APART_BY).await;
        let mut sleeper = ask(&pool, 200_000, ReaderKind::Request);
        assert!(poll(&mut sleeper).is_pending());
        advance(APART_BY).await;
        late_sleepers.push((poll(&mut sleeper), sleeper));
    }
    assert!(late_sleepers[0].0.is_ready() && late_sleepers[9].0.is_pending());
    assert!(poll(&mut ask(&pool, 200_000, ReaderKind::Subscriber)).is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_has_come_within_a_crowd_of_another_kind_is_not_left_behind() {
    let pool = pool_of(25 * MIB);
    let mut held = Vec::new();
    while pool.admits(Need::READ) {
        held.push(pool.count(200_000));
    }
    let _earlier = crowd(&pool, ReaderKind::Follower);
    let mut subscriber = ask(&pool, 200_000, ReaderKind::Subscriber);
    assert!(poll(&mut subscriber).is_pending());
    let (_, mut later) = crowd(&pool, ReaderKind::Follower);
    while poll(&mut subscriber).is_pending() {
        held.pop().expect("the subscriber is served while sleepers go");
    }
    assert!(later.iter_mut().all(|follower| poll(follower).is_pending()));
}

#[tokio::test(start_paused = true)]
async fn two_crowds_leave_room_for_smaller_messages_and_their_newest_waiter_goes_first() {
    let pool = pool_of(25 * MIB);
    let (mut held, _followers) = crowd(&pool, ReaderKind::Follower);
    let (passed, _requests) = crowd(&pool, ReaderKind::Request);
    assert!(passed.len() <= 9, "two parts of the pool");
    assert!(poll(&mut ask(&pool, 160_000, ReaderKind::Follower)).is_ready());
    drop(passed);
    for kind in [ReaderKind::Follower, ReaderKind::Request] {
        let mut newest = ask(&pool, 200_000, kind);
        assert!(poll(&mut newest).is_pending());
        held.pop();
        let Poll::Ready(reserved) = poll(&mut newest) else {
            panic!("{kind:?} waits")
        };
        held.push(reserved);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_message_that_waits_holds_up_no_smaller_one_of_a_lower_rank() {
    let pool = pool_of(8 * MIB);
    let mut prompt = Pace::default();
    prompt.on_taken(100 * MIB);
    let _large = [4 * MIB, 4 * MIB, 2 * MIB].map(|bytes| pool.count(bytes));
    let mut others = Vec::from_iter((0..30).map(|_| pool.count(200_000)));
    let mut large = Box::pin(pool.reserve_for(MIB, Need::of(MIB, false, prompt)));
    let mut smaller = Box::pin(pool.reserve_for(200_000, Need::of(200_000, false, Pace::default())));
    assert!(poll(&mut large).is_pending() && poll(&mut smaller).is_pending());
    others.clear();
    assert!(poll(&mut large).is_pending() && poll(&mut smaller).is_ready());
}

#[test]
fn waiters_that_give_up_behind_one_that_stays_take_no_memory() {
    let pool = pool();
    let _held = [50; 2].map(|bytes| pool.count(bytes));
    let mut first = Box::pin(pool.reserve(1));
    assert!(poll(&mut first).is_pending());
    let mut last = None;
    for _ in 0..1_000 {
        let mut next = Box::pin(pool.reserve(1));
        assert!(poll(&mut next).is_pending());
        last.replace(next);
    }
    assert!(pool.queues.lock()[0].waiters.len() < 16);
}

#[test]
fn at_a_full_pool_a_read_keeps_no_large_result_until_it_has_waited() {
    let pool = pool_of(8 * MIB);
    let held = [4 * MIB; 2].map(|bytes| pool.count(bytes));
    let reserving = ReadRoom::reserve(&pool, MIB, Pace::default(), ReaderKind::Request);
    let Poll::Ready(mut room) = poll(&mut Box::pin(reserving)) else {
        panic!("a read waits")
    };
    assert_eq!(room.max_kept(), Some(LARGE_BYTES));
    assert!(room.keeps(LARGE_BYTES) && !room.keeps(LARGE_BYTES + 1));
    let mut waiting = Box::pin(room.end_trial());
    assert!(poll(&mut waiting).is_pending() && pool.used() == 8 * MIB);
    drop(held);
    assert!(poll(&mut waiting).is_ready());
    drop(waiting);
    let _others = [4 * MIB; 2].map(|bytes| pool.count(bytes));
    assert!(room.keeps(LARGE_BYTES + 1));
}
