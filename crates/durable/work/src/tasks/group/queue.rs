//! What passes between a group and the [task](crate::tasks::queue) that removes messages from its queue.

use std::sync::Arc;

use super::Group;
use crate::rules::queue::Claim;
use crate::tasks::queue::Inbox;

impl Group {
    /// Lets the group name its candidates for removal to `inbox`. Returns false if it has not reached the term of the inbox yet.
    pub(crate) fn report_to(&self, inbox: &Arc<Inbox>) -> bool {
        let state = &mut *self.lock();
        if state.term != Some(inbox.term) {
            return false;
        }
        if state.queue.as_ptr() != Arc::as_ptr(inbox) {
            state.queue = Arc::downgrade(inbox);
            state.dispatcher.collect_candidates();
            inbox.add(&state.dispatcher.take_candidates());
        }
        true
    }

    /// Tells its queue which messages the group has finished with.
    pub(crate) fn pass_on_candidates(&self) {
        let mut state = self.lock();
        if !state.dispatcher.has_finished() {
            return;
        }
        match state.queue.upgrade() {
            Some(inbox) => inbox.add(&state.dispatcher.take_candidates()),
            // The stream is no queue any more, or has another home.
            None => state.dispatcher.stop_collecting(),
        }
    }

    /// Has its queue decide on all messages again, because any of them may have stayed for this group alone.
    pub(crate) fn release_all(&self) {
        self.lock().dispatcher.release(1, u64::MAX);
        self.pass_on_candidates();
    }

    /// What the group knows about some numbers of its queue. `None` until it has found its beginning in `term`.
    pub(crate) fn claim(&self, term: u64, numbers: (u64, u64), keeps_dead: bool) -> Option<Claim> {
        let mut state = self.lock();
        let is_reading = state.term == Some(term) && state.has_begun && state.start.is_none();
        if !is_reading {
            return None;
        }
        self.pass_in_stream(&mut state);
        Some(state.dispatcher.claim(numbers, keeps_dead))
    }
}
