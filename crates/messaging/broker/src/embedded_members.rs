//! Notices when a member of a queue group in the node's own program is stalled. It has no listener that would say so.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bellwether_lock::Mutex;

use crate::queue_member::QueueMember;

/// A member is stalled once it has left deliveries in its buffer for this long without a read, as a client is.
const STALLED_AFTER: Duration = Duration::from_secs(4);

/// The members of one instance. Those that have ended are removed at the next tick.
#[derive(Debug, Default)]
pub(crate) struct EmbeddedMembers(Mutex<Vec<Watched>>);

#[derive(Debug)]
struct Watched {
    member: QueueMember,
    has_read: Arc<AtomicBool>,
    /// The first tick since its last read at which deliveries waited.
    unread_since: Option<Duration>,
}

impl EmbeddedMembers {
    /// Returns the flag that the subscription sets at each read.
    pub(crate) fn add(&self, member: QueueMember) -> Arc<AtomicBool> {
        let has_read = Arc::<AtomicBool>::default();
        self.0.lock().push(Watched {
            member,
            has_read: has_read.clone(),
            unread_since: None,
        });
        has_read
    }

    /// Call it without the lock of the instance.
    pub(crate) fn tick(&self, now: Duration) {
        let mut all = self.0.lock();
        all.retain(|watched| !watched.member.has_ended());
        all.iter_mut().for_each(|watched| watched.tick(now));
    }
}

impl Watched {
    fn tick(&mut self, now: Duration) {
        if self.has_read.swap(false, Relaxed) {
            self.unread_since = None;
        }
        if self.member.has_unread() {
            self.unread_since.get_or_insert(now);
        }
        let is_stalled = self.unread_since.is_some_and(|since| now >= since + STALLED_AFTER);
        self.member.set_stalled(is_stalled);
    }
}
