//! A list that one task keeps for all its watchers.

use std::sync::{Arc, Weak};

use bellwether_lock::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

type Lists<L> = watch::Receiver<Option<Arc<L>>>;

/// Starts the task for the first watcher. The task ends when its sender is closed, which is after the last.
pub(crate) struct OnDemand<L> {
    running: Mutex<Weak<Lists<L>>>,
    stop: CancellationToken,
}

impl<L> OnDemand<L> {
    pub(crate) fn new(stop: CancellationToken) -> Self {
        let running = Mutex::default();
        Self { running, stop }
    }

    pub(crate) fn subscribe<F>(&self, task: impl FnOnce(watch::Sender<Option<Arc<L>>>) -> F) -> Newest<L>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut running = self.running.lock();
        let shared = running.upgrade().unwrap_or_else(|| {
            let (sender, receiver) = watch::channel(None);
            tokio::spawn(self.stop.clone().run_until_cancelled_owned(task(sender)));
            Arc::new(receiver)
        });
        *running = Arc::downgrade(&shared);
        let mut lists = Lists::clone(&shared);
        lists.mark_changed();
        Newest { lists, _shared: shared }
    }
}

/// One watcher's handle of the newest list.
pub struct Newest<L> {
    lists: Lists<L>,
    _shared: Arc<Lists<L>>,
}

impl<L> Newest<L> {
    /// `None` before the first list.
    pub fn list(&mut self) -> Option<Arc<L>> {
        self.lists.borrow_and_update().clone()
    }

    /// Waits for another list. `None` once the node stops.
    pub async fn changed(mut self) -> Option<Self> {
        self.has_next().await.then_some(self)
    }

    /// Waits for another list. False once the node stops. Cancel safe.
    pub(crate) async fn has_next(&mut self) -> bool {
        self.lists.changed().await.is_ok()
    }
}
