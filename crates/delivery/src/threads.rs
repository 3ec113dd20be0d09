//! The threads that serve clients.
//!
//! Every client begins on the thread of the listeners, so a node with little to do wakes no other. A client that floods,
//! or a share of the clients of a busy node, [moves](placement) to a further thread. Its future moves as a whole between
//! two polls, so its operations keep their order. Its socket stays registered with the first thread.

mod placement;

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::thread::{self, JoinHandle};

use bellwether_lock::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::placement::{Load, Place, Usage};

thread_local! {
    /// Set on the thread of the listeners.
    static THREADS: RefCell<Option<Arc<Threads>>> = const { RefCell::new(None) };
}

/// Runs listeners on `runtime`, and lets them serve their clients on up to `threads` threads, including the calling
/// thread. Further threads start when they are first needed, and have ended when this returns.
pub fn serve_on_threads<T>(runtime: &Runtime, threads: usize, listeners: impl Future<Output = T>) -> T {
    let shared = Arc::new(Threads {
        count: threads,
        further: Mutex::default(),
        load: Mutex::new(Load::new(Instant::now())),
        clients: AtomicUsize::new(0),
        stop: CancellationToken::new(),
    });
    THREADS.set((threads > 1).then(|| shared.clone()));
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
pub(crate) async fn serve_client(serving: Pin<Box<dyn Future<Output = ()> + Send>>) {
    let Some(threads) = THREADS.with_borrow(Clone::clone) else {
        return serving.await;
    };
    let is_spread = !threads
        .clients
        .fetch_add(1, Ordering::Relaxed)
        .is_multiple_of(threads.count);
    let mut staying = Some(Client {
        serving,
        usage: Usage::new(Instant::now(), is_spread),
        threads: threads.clone(),
    });
    while let Some(client) = staying.take() {
        let Some(client) = client.serve_at(Place::First).await else {
            return;
        };
        let (runtime, _counted) = match threads.least_used() {
            Ok(further) => further,
            Err(err) => {
                tracing::warn!(%err, "cannot start another thread for clients; a busy client stays with the others");
                return client.serving.await;
            }
        };
        staying = match AbortOnDropHandle::new(runtime.spawn(client.serve_at(Place::Further))).await {
            Ok(client) => client,
            Err(err) if err.is_panic() => resume_unwind(err.into_panic()),
            Err(_) => None,
        };
    }
}

struct Threads {
    /// The greatest number of threads, including the first.
    count: usize,
    further: Mutex<Vec<FurtherThread>>,
    load: Mutex<Load>,
    /// Number of clients that were accepted.
    clients: AtomicUsize,
    stop: CancellationToken,
}

struct FurtherThread {
    runtime: Handle,
    /// Counts its clients: each holds a reference, in addition to the reference here.
    clients: Arc<()>,
    thread: JoinHandle<Option<Runtime>>,
}

impl Threads {
    /// The further thread with the fewest clients. Starts another one if all have clients and the limit allows it.
    fn least_used(&self) -> io::Result<(Handle, Arc<()>)> {
        let mut further = self.further.lock();
        let least = further.iter().min_by_key(|thread| Arc::strong_count(&thread.clients));
        let may_start = further.len() + 1 < self.count;
        if let Some(least) = least.filter(|least| !may_start || Arc::strong_count(&least.clients) == 1) {
            return Ok((least.runtime.clone(), least.clients.clone()));
        }
        let (stop, (started, runtime)) = (self.stop.clone(), std::sync::mpsc::sync_channel::<Runtime>(1));
        let serve = move || {
            let runtime = runtime.recv().ok()?;
            runtime.block_on(stop.cancelled());
            Some(runtime)
        };
        let thread = thread::Builder::new().name("clients".to_owned()).spawn(serve)?;
        // Created after the thread: if that cannot start, a runtime would be dropped inside a task, which panics.
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (handle, clients) = (runtime.handle().clone(), Arc::new(()));
        // The thread waits for it.
        let _ = started.send(runtime);
        further.push(FurtherThread {
            runtime: handle.clone(),
            clients: clients.clone(),
            thread,
        });
        Ok((handle, clients))
    }
}

struct Client {
    serving: Pin<Box<dyn Future<Output = ()> + Send>>,
    usage: Usage,
    threads: Arc<Threads>,
}

impl Client {
    /// Serves the client on this thread. Returns it once it belongs elsewhere; `None` when its connection has ended.
    async fn serve_at(mut self, place: Place) -> Option<Self> {
        let moves = poll_fn(|context| {
            let began = Instant::now();
            if self.serving.as_mut().poll(context).is_ready() {
                return Poll::Ready(false);
            }
            match self.usage.on_poll(began..Instant::now(), &mut self.threads.load.lock()) == place {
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

    fn runtime() -> Runtime {
        Builder::new_current_thread().enable_all().build().unwrap()
    }

    fn is_on_further_thread() -> bool {
        thread::current().name() == Some("clients")
    }

    /// Takes long turns until it has moved, or has had a hundred.
    #[expect(clippy::disallowed_methods, reason = "stands for work that keeps its thread")]
    async fn flood() {
        for _ in (0..100).take_while(|_| !is_on_further_thread()) {
            thread::sleep(Duration::from_millis(1));
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn a_client_moves_while_it_floods_and_its_timers_go_on() {
        serve_on_threads(
            &runtime(),
            2,
            serve_client(Box::pin(async {
                let mut ticks = tokio::time::interval(Duration::from_millis(20));
                flood().await;
                assert!(is_on_further_thread());
                while is_on_further_thread() {
                    ticks.tick().await;
                }
            })),
        );
    }

    #[test]
    fn with_one_thread_no_client_moves() {
        serve_on_threads(
            &runtime(),
            1,
            serve_client(Box::pin(async {
                flood().await;
                assert!(!is_on_further_thread());
            })),
        );
    }

    #[test]
    fn a_client_that_has_moved_is_closed_with_its_task_and_passes_on_its_panic() {
        serve_on_threads(&runtime(), 2, async {
            let (open, mut events) = mpsc::channel(1);
            let task = tokio::spawn(serve_client(Box::pin(async move {
                flood().await;
                open.send(is_on_further_thread()).await.unwrap();
                std::future::pending().await
            })));
            assert_eq!(events.recv().await, Some(true));
            task.abort();
            assert_eq!(events.recv().await, None);

            let task = tokio::spawn(serve_client(Box::pin(async {
                flood().await;
                assert!(!is_on_further_thread(), "panics on purpose");
            })));
            assert!(task.await.unwrap_err().is_panic());
        });
    }
}
