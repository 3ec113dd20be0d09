//! Tells a client that does not read from one that the node has not served yet. Both are behind.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::task::{Context, Wake, Waker};

use bellwether_lock::Mutex;

tokio::task_local! {
    static CURRENT: Arc<ClientTask>;
}

const POLLED: u8 = 0;
const WOKEN: u8 = 1;
const BLOCKED: u8 = 2;

/// The task that serves one connection. It is *blocked* while it sleeps with output that its socket does not take.
#[doc(hidden)]
#[derive(Debug)]
pub struct ClientTask {
    state: AtomicU8,
    waker: Mutex<Waker>,
}

impl ClientTask {
    /// Runs `serving`. The subscriptions that it reads belong to this connection.
    pub async fn run(serving: impl Future<Output = ()>, has_output: impl Fn() -> bool) {
        let this = Arc::new(Self {
            state: AtomicU8::new(POLLED),
            waker: Mutex::new(Waker::noop().clone()),
        });
        let (waker, mut serving) = (Waker::from(this.clone()), pin!(CURRENT.scope(this.clone(), serving)));
        poll_fn(|context| {
            this.waker.lock().clone_from(context.waker());
            this.state.store(POLLED, SeqCst);
            let served = serving.as_mut().poll(&mut Context::from_waker(&waker));
            if has_output() {
                let _ = this.state.compare_exchange(POLLED, BLOCKED, SeqCst, SeqCst);
            }
            served
        })
        .await;
    }

    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.state.load(Relaxed) == BLOCKED
    }
}

impl Wake for ClientTask {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, SeqCst) != WOKEN {
            self.waker.lock().wake_by_ref();
        }
    }
}
