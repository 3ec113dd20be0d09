//! The members that read one instance from a relay. The relay reads it only while there are any, from where they are.

use std::time::Duration;

use bellwether_protocol::zone_stream::Positions;
use tokio::sync::watch;
use tokio::time::timeout;

/// A relay waits for further positions until none has come for the first of these times, and at most for the second.
/// Members notice the end of the previous relay within about a second of each other.
const COLLECT_FOR: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(1));
/// Time for which a relay goes on without readers. One whose stream has overflowed is back sooner.
const GONE_AFTER: Duration = Duration::from_secs(5);

/// The readers of one instance.
#[derive(Default)]
pub(super) struct Readers(watch::Sender<Known>);

#[derive(Default)]
struct Known {
    count: usize,
    positions: Positions,
}

/// A reader. It counts from its first frames on, until this is dropped.
pub(super) struct Reader<'a> {
    readers: &'a Readers,
    is_counted: bool,
}

impl Readers {
    pub(super) fn add(&self) -> Reader<'_> {
        Reader {
            readers: self,
            is_counted: false,
        }
    }

    /// Waits until there are readers.
    pub(super) async fn arrived(&self) {
        // The sender is `self`.
        let _ = self.0.subscribe().wait_for(|known| known.count > 0).await;
    }

    /// Waits until there have been no readers for a while.
    pub(super) async fn gone(&self) {
        loop {
            let _ = self.0.subscribe().wait_for(|known| known.count == 0).await;
            if timeout(GONE_AFTER, self.arrived()).await.is_err() {
                return;
            }
        }
    }

    /// Takes the positions. If there are any, those of other members are about to follow, and are waited for.
    pub(super) async fn take_positions(&self) -> Positions {
        let mut known = self.0.subscribe();
        if !known.borrow_and_update().positions.is_empty() {
            let quiet = async { while timeout(COLLECT_FOR.0, known.changed()).await.is_ok() {} };
            let _ = timeout(COLLECT_FOR.1, quiet).await;
        }
        let mut positions = Positions::default();
        self.0
            .send_modify(|known| positions = std::mem::take(&mut known.positions));
        positions
    }
}

impl Reader<'_> {
    /// To be called with the positions in each part of its stream.
    pub(super) fn on_read(&mut self, positions: Positions) {
        let is_new = !std::mem::replace(&mut self.is_counted, true);
        if is_new || !positions.is_empty() {
            self.readers.0.send_modify(|known| {
                known.count += usize::from(is_new);
                known.positions.merge(positions);
            });
        }
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.readers.0.send_modify(|known| {
            known.count -= usize::from(self.is_counted);
            if known.count == 0 {
                known.positions = Positions::default();
            }
        });
    }
}
