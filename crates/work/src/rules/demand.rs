//! The jobs that a node with workers has asked an origin for.

use std::sync::Arc;

use bellwether_message::Source;

use crate::rules::dispatcher::{Dispatcher, HandedOut};
use crate::rules::now::Now;

/// The jobs that a node has asked for, and whether it knows that there are some.
///
/// It is notified once that there are jobs. Then it asks for as many as its workers can hold, until it is notified that
/// there are no more.
#[derive(Debug, Default)]
pub struct Demand {
    credit: usize,
    is_notified: bool,
}

/// A notice to a node with workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// Jobs are ready.
    Ready,
    /// No more jobs at present. This many more were requested, and do not come.
    Empty(usize),
}

impl Demand {
    /// Records that the node asks for more jobs.
    pub fn ask(&mut self, jobs: usize) {
        self.credit = self.credit.saturating_add(jobs);
    }

    /// Notifies the node once more if there are jobs. Call it when the node may have forgotten that.
    pub fn notify_again(&mut self) {
        self.is_notified = false;
    }

    /// Hands out up to `max` of the jobs that the node has asked for, and returns the notice to send after them.
    pub fn serve(
        &mut self,
        dispatcher: &mut Dispatcher,
        to: &Arc<Source>,
        max: usize,
        now: Now,
        jobs: &mut Vec<HandedOut>,
    ) -> Option<Notice> {
        let before = jobs.len();
        dispatcher.hand_out(to, self.credit.min(max), now, jobs);
        self.credit -= jobs.len() - before;
        if !dispatcher.has_jobs() {
            let credit = std::mem::take(&mut self.credit);
            // It may have asked again before the notice arrived.
            let awaits_notice = std::mem::take(&mut self.is_notified) || credit > 0;
            return awaits_notice.then_some(Notice::Empty(credit));
        }
        let is_new = self.credit == 0 && !std::mem::replace(&mut self.is_notified, true);
        is_new.then_some(Notice::Ready)
    }

    /// Whether the node waits: for jobs that it has asked for, or for the notice that there are some.
    pub fn is_waiting(&self) -> bool {
        self.credit > 0 || !self.is_notified
    }
}
