//! Wakes many clients of another thread with one system call.
//!
//! tokio signals a runtime for each task that another thread wakes, also while that runtime is running. One packet from a
//! peer may have replies for dozens of clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::thread::{self, ThreadId};

use bellwether_lock::Mutex;
use tokio::runtime::Handle;

/// The clients of one runtime that other threads have woken.
pub(super) struct WakeQueue {
    pub(super) runtime: Handle,
    /// Each client at most once. While there are any, a task that wakes them is scheduled.
    woken: Mutex<Vec<Arc<ClientWaker>>>,
}

impl WakeQueue {
    pub(super) fn new(runtime: Handle) -> Arc<Self> {
        let woken = Mutex::default();
        Arc::new(Self { runtime, woken })
    }

    /// A waker to use in place of `task`, which belongs to the runtime of this queue and runs on the calling thread.
    pub(super) fn waker(self: &Arc<Self>, task: Waker) -> Waker {
        Waker::from(Arc::new(ClientWaker {
            task,
            thread: thread::current().id(),
            is_queued: AtomicBool::new(false),
            queue: self.clone(),
        }))
    }
}

struct ClientWaker {
    task: Waker,
    thread: ThreadId,
    is_queued: AtomicBool,
    queue: Arc<WakeQueue>,
}

impl Wake for ClientWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if thread::current().id() == self.thread {
            return self.task.wake_by_ref();
        }
        if self.is_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        let is_first = {
            let mut woken = self.queue.woken.lock();
            woken.push(self.clone());
            woken.len() == 1
        };
        if is_first {
            let wake_all = WakeAll(self.queue.clone());
            self.queue.runtime.spawn(async move { drop(wake_all) });
        }
    }
}

/// Empties the queue when it is dropped, so also if the runtime has ended: the queue and its wakers own each other.
struct WakeAll(Arc<WakeQueue>);

impl Drop for WakeAll {
    fn drop(&mut self) {
        let woken = std::mem::take(&mut *self.0.woken.lock());
        for client in woken {
            // A swap, so that the client also sees the writes of threads that found it queued already.
            client.is_queued.swap(false, Ordering::AcqRel);
            client.task.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use tokio::runtime::Builder;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn wake_from_another_thread(wakers: &[Waker]) {
        thread::scope(|scope| drop(scope.spawn(|| wakers.iter().for_each(Waker::wake_by_ref))));
    }

    #[test]
    fn one_task_wakes_all_clients_that_other_threads_have_woken() {
        let runtime = Builder::new_current_thread().build().unwrap();
        let (queue, count) = (WakeQueue::new(runtime.handle().clone()), Arc::new(Count::default()));
        let wakers = Vec::from_iter((0..64).map(|_| queue.waker(count.clone().into())));
        for _ in 0..2 {
            wake_from_another_thread(&wakers);
            wake_from_another_thread(&wakers);
            assert_eq!(runtime.metrics().num_alive_tasks(), 1);
            runtime.block_on(tokio::task::yield_now());
            assert_eq!(count.0.swap(0, Ordering::Relaxed), 64);
        }
        wakers[0].wake_by_ref();
        assert_eq!(count.0.load(Ordering::Relaxed), 1, "its own thread needs no task");
    }

    #[test]
    fn no_waker_stays_in_the_queue_of_a_runtime_that_has_ended() {
        let runtime = Builder::new_current_thread().build().unwrap();
        let queue = WakeQueue::new(runtime.handle().clone());
        wake_from_another_thread(&[queue.waker(Waker::noop().clone())]);
        drop(runtime);
        wake_from_another_thread(&[queue.waker(Waker::noop().clone())]);
        assert_eq!(Arc::strong_count(&queue), 1);
    }
}
