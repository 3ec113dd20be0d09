//! The members of queue groups that [stall](crate::stall) together: those of one connection, or those with the same credit.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use bellwether::{QueueMember, Subscription};
use bellwether_lock::Mutex;

/// Tells queue groups when a client stalls, and when it reads again. Only the task of the connection uses it.
#[derive(Debug, Default)]
pub struct QueueMembers {
    /// Members that have ended are removed when it is full, so it is bounded by the client's limit of subscriptions.
    members: Mutex<Vec<QueueMember>>,
    is_stalled: AtomicBool,
}

impl QueueMembers {
    /// Adds the subscriptions that are members of a queue group.
    pub fn add(&self, subscriptions: &[Subscription]) {
        for mut member in subscriptions.iter().filter_map(Subscription::queue_member) {
            member.set_stalled(self.is_stalled.load(Relaxed));
            let mut members = self.members.lock();
            if members.len() == members.capacity() {
                members.retain(|member| !member.has_ended());
                // So that the next search is as many additions away as it has members to look at.
                let remaining = members.len();
                members.reserve(remaining);
            }
            members.push(member);
        }
    }

    /// Costs one comparison unless the state changes.
    #[inline]
    pub(crate) fn set_stalled(&self, is_stalled: bool) {
        if self.is_stalled.load(Relaxed) != is_stalled {
            self.is_stalled.store(is_stalled, Relaxed);
            for member in self.members.lock().iter_mut() {
                member.set_stalled(is_stalled);
            }
        }
    }
}
