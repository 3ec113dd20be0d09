//! Lets publishes pass until the bus is closed, which waits for those under way.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use tokio::sync::watch;

/// The lowest bit of the state. The others count the publishes.
const CLOSED: usize = 1;
const PUBLISH: usize = 2;

#[derive(Default)]
pub(crate) struct Gate {
    state: AtomicUsize,
    /// Says when it closes, and after that when a publish ends.
    is_closed: watch::Sender<bool>,
}

/// A publish that is under way.
pub(crate) struct UnderWay<'a>(&'a Gate);

impl Gate {
    /// `None` if it is closed.
    pub(crate) fn enter(&self) -> Option<UnderWay<'_>> {
        let before = self.state.fetch_add(PUBLISH, SeqCst);
        Some(UnderWay(self)).filter(|_| before & CLOSED == 0)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.load(SeqCst) & CLOSED != 0
    }

    /// Closes it, and waits for the publishes that have entered.
    pub(crate) async fn close(&self) {
        self.state.fetch_or(CLOSED, SeqCst);
        self.is_closed.send_replace(true);
        let mut changes = self.is_closed.subscribe();
        // The sender lives in `self`.
        let _ = changes.wait_for(|_| self.state.load(SeqCst) == CLOSED).await;
    }

    /// Waits until it is closed or dropped.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_closed = self.is_closed.subscribe();
        async move { drop(is_closed.wait_for(|is_closed| *is_closed).await) }
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        if self.0.state.fetch_sub(PUBLISH, SeqCst) == CLOSED + PUBLISH {
            self.0.is_closed.send_replace(true);
        }
    }
}
