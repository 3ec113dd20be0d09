//! The threads that serve clients.
//!
//! Every client begins on the thread of the listeners, so a node with little to do wakes no other. A client that floods,
//! or a share of the clients of a busy node, [moves](placement) to a further thread. One with many small requests may move
//! to the thread of the node, which sends and receives for it: that saves a wake-up each way. Its future moves
//! as a whole between two polls, so its operations keep their order.

pub(crate) mod conversation;
mod moving_stream;
mod placement;
mod spinning;
mod wake_queue;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::thread::{self, JoinHandle};

use bellwether_lock::Mutex;
use tokio::runtime::{Handle, Runtime};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::conversation::Conversation;
pub(crate) use self::moving_stream::MovingStream;
use self::placement::{Load, Place, Usage};
pub use self::spinning::runtime;
use self::wake_queue::WakeQueue;
use crate::turn::IS_USED_UP;

thread_local! {
    /// Set on the thread of the listeners.
    static THREADS: RefCell<Option<Arc<Threads>>> = const { RefCell::new(None) };
    /// Set by [`may_join_node`] for the client that is being polled on this thread.
    static MAY_JOIN_NODE: Cell<bool> = const { Cell::new(false) };
}

/// Like [`Connections::may_join_node`](crate::Connections::may_join_node), for the client that is being polled.
pub fn may_join_node() {
    MAY_JOIN_NODE.set(true);
}

/// Runs listeners on `runtime`, and lets them serve their clients on up to `threads` threads, including the calling
/// thread. Further threads start when they are first needed, and have ended when this returns. Some
/// clients also run on `node`, the runtime of the node, which has to outlive this call.
pub fn serve_on_threads<T>(runtime: &Runtime, node: Handle, threads: usize, listeners: impl Future<Output = T>) -> T {
    let shared = Arc::new(Threads {
        count: threads.max(1),
        first: WakeQueue::new(runtime.handle().clone()),
        node: WakeQueue::new(node),
        further: Mutex::default(),
        load: Mutex::new(Load::new(Instant::now())),
        clients: AtomicUsize::new(0),
        stop: CancellationToken::new(),
    });
    THREADS.set(Some(shared.clone()));
    let outcome = runtime.block_on(listeners);
    THREADS.set(None);
    shared.stop.cancel();
    let further = std::mem::take(&mut *shared.further.lock());
    // A client may hold timers of any runtime that it was on, so none is dropped while another one still runs.
    let runtimes: Vec<_> = further.into_iter().map(|further| further.thread.join()).collect();
    drop(runtimes);
    outcome
}

/// Serves a client on the thread that suits it from time to time. Outside of [`serve_on_threads`], it stays in this task.
pub(crate) async fn serve_client(serving: Pin<Box<dyn Future<Output = ()> + Send>>, may_join_node: bool) {
    let Some(threads) = THREADS.with_borrow(Clone::clone) else {
        return serving.await;
    };
    let is_spread = !threads
        .clients
        .fetch_add(1, Ordering::Relaxed)
        .is_multiple_of(threads.count);
    // In a box, since the task has room for each place to which it is moved.
    let mut next = Some(Box::new(Client {
        serving,
        usage: Usage::new(Instant::now(), is_spread, may_join_node),
        conversation: Conversation::default(),
        place: Place::First,
        threads: threads.clone(),
    }));
    while let Some(client) = next.take() {
        let (queue, _counted) = match client.place {
            Place::First => {
                next = client.serve(threads.first.clone()).await;
                continue;
            }
            Place::Node => (threads.node.clone(), Arc::default()),
            Place::Further => match threads.least_used() {
                Ok(further) => further,
                Err(err) => {
                    tracing::warn!(%err, "cannot start another thread for clients; a busy client stays with the others");
                    return client.serving.await;
                }
            },
        };
        next = match AbortOnDropHandle::new(queue.runtime.spawn(client.serve(queue.clone()))).await {
            Ok(client) => client,
            Err(err) if err.is_panic() => resume_unwind(err.into_panic()),
            Err(_) => None,
        };
    }
}

struct Threads {
    /// The greatest number of threads, including the first.
    count: usize,
    first: Arc<WakeQueue>,
    node: Arc<WakeQueue>,
    further: Mutex<Vec<FurtherThread>>,
    load: Mutex<Load>,
    /// Number of clients that were accepted.
    clients: AtomicUsize,
    stop: CancellationToken,
}

struct FurtherThread {
    queue: Arc<WakeQueue>,
    /// Counts its clients: each holds a reference, in addition to the reference here.
    clients: Arc<()>,
    thread: JoinHandle<Option<Runtime>>,
}

impl Threads {
    /// The further thread with the fewest clients. Starts another one if all have clients and the limit allows it.
    fn least_used(&self) -> io::Result<(Arc<WakeQueue>, Arc<()>)> {
        let mut further = self.further.lock();
        let least = further.iter().min_by_key(|thread| Arc::strong_count(&thread.clients));
        let may_start = further.len() + 1 < self.count;
        if let Some(least) = least.filter(|least| !may_start || Arc::strong_count(&least.clients) == 1) {
            return Ok((least.queue.clone(), least.clients.clone()));
        }
        let (stop, (started, runtime)) = (self.stop.clone(), std::sync::mpsc::sync_channel::<Runtime>(1));
        let serve = move || {
            let runtime = runtime.recv().ok()?;
            runtime.block_on(stop.cancelled());
            Some(runtime)
        };
        let thread = thread::Builder::new().name("clients".to_owned()).spawn(serve)?;
        // Created after the thread: if that cannot start, a runtime would be dropped inside a task, which panics.
        let runtime = self::runtime()?;
        let (queue, clients) = (WakeQueue::new(runtime.handle().clone()), Arc::new(()));
        // The thread waits for it.
        let _ = started.send(runtime);
        further.push(FurtherThread {
            queue: queue.clone(),
            clients: clients.clone(),
            thread,
        });
        Ok((queue, clients))
    }
}

struct Client {
    serving: Pin<Box<dyn Future<Output = ()> + Send>>,
    usage: Usage,
    conversation: Conversation,
    /// Where its next poll belongs.
    place: Place,
    threads: Arc<Threads>,
}

impl Client {
    /// Serves the client on this thread. Returns it once it belongs elsewhere; `None` when its connection has ended.
    async fn serve(mut self: Box<Self>, queue: Arc<WakeQueue>) -> Option<Box<Self>> {
        // This future stays in one task, so its waker does not change.
        let waker = poll_fn(|context| Poll::Ready(queue.waker(context.waker().clone()))).await;
        let moves = poll_fn(|_| {
            let began = Instant::now();
            IS_USED_UP.set(false);
            MAY_JOIN_NODE.set(false);
            if self.serving.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                return Poll::Ready(false);
            }
            self.usage.may_join_node |= MAY_JOIN_NODE.get();
            let poll = began..Instant::now();
            let converses = self.conversation.on_poll() && self.place != Place::Further && !IS_USED_UP.get();
            spinning::on_poll(poll.clone(), converses);
            let place = match self
                .usage
                .on_poll(poll, IS_USED_UP.get(), &mut self.threads.load.lock())
            {
                Place::Further if self.threads.count == 1 => Place::First,
                place => place,
            };
            match std::mem::replace(&mut self.place, place) == place {
                true => Poll::Pending,
                // The first poll at the new place replaces the wakers.
                false => Poll::Ready(true),
            }
        });
        moves.await.then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::mpsc;

    use super::*;
    use crate::turn::Turn;

    fn runtime() -> Runtime {
        super::runtime().unwrap()
    }

    /// Runs listeners whose clients stay away from the thread of the node.
    fn serve(threads: usize, listeners: impl Future<Output = ()>) {
        serve_on_threads(&runtime(), runtime().handle().clone(), threads, listeners);
    }

    async fn client(serving: impl Future<Output = ()> + Send + 'static) {
        serve_client(Box::pin(serving), false).await;
    }

    fn is_on_further_thread() -> bool {
        thread::current().name() == Some("clients")
    }

    /// Uses up its turns until it has moved, or has had a hundred.
    #[expect(clippy::disallowed_methods, reason = "stands for work that keeps its thread")]
    async fn flood() {
        let mut turn = Turn::new(1);
        for _ in (0..100).take_while(|_| !is_on_further_thread()) {
            thread::sleep(Duration::from_millis(1));
            turn.count(0);
            poll_fn(|context| turn.poll_next(context)).await;
        }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "stands for a host that interrupts the thread")]
    fn a_client_whose_polls_are_interrupted_stays() {
        let serving = async {
            let mut turn = Turn::new(10);
            for _ in 0..100 {
                thread::sleep(Duration::from_millis(1));
                turn.count(0);
                poll_fn(|context| turn.poll_next(context)).await;
                tokio::task::yield_now().await;
                assert!(!is_on_further_thread());
            }
        };
        serve(2, client(serving));
    }

    #[test]
    fn a_client_moves_while_it_floods_and_its_timers_go_on() {
        let serving = async {
            let mut ticks = tokio::time::interval(Duration::from_millis(20));
            flood().await;
            assert!(is_on_further_thread());
            while is_on_further_thread() {
                ticks.tick().await;
            }
        };
        serve(2, client(serving));
    }

    #[test]
    fn with_one_thread_no_further_thread_starts() {
        let serving = async {
            flood().await;
            assert!(!is_on_further_thread());
        };
        serve(1, client(serving));
    }

    #[test]
    fn a_client_joins_the_node_while_it_talks_and_leaves_it_when_it_floods() {
        talk_and_flood(1);
        talk_and_flood(2);
    }

    fn talk_and_flood(threads: usize) {
        let node = runtime();
        let (handle, id, stop) = (node.handle().clone(), node.handle().id(), CancellationToken::new());
        let (stopped, running) = (stop.clone().cancelled_owned(), stop.drop_guard());
        let thread = thread::spawn(move || node.block_on(stopped));
        let serving = async move {
            // A slow machine may take it for a busy client at first.
            while Handle::current().id() != id {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            while Handle::current().id() == id || (threads > 1 && !is_on_further_thread()) {
                flood().await;
            }
        };
        serve_on_threads(&runtime(), handle, threads, serve_client(Box::pin(serving), true));
        drop(running);
        thread.join().unwrap();
    }

    #[test]
    fn a_client_that_has_moved_is_closed_with_its_task_and_passes_on_its_panic() {
        serve(2, async {
            let (open, mut events) = mpsc::channel(1);
            let task = tokio::spawn(client(async move {
                flood().await;
                open.send(is_on_further_thread()).await.unwrap();
                std::future::pending().await
            }));
            assert_eq!(events.recv().await, Some(true));
            task.abort();
            assert_eq!(events.recv().await, None);

            let task = tokio::spawn(client(async {
                flood().await;
                assert!(!is_on_further_thread(), "panics on purpose");
            }));
            assert!(task.await.unwrap_err().is_panic());
        });
    }
}
