//! The source of jobs for the workers of this program.

use std::time::Duration;

use bellwether::work::MAX_ACK_WAIT;
use bellwether_client::{Job, WorkItem, Worker};
use bellwether_lock::Mutex;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::retries::Retries;
use crate::failure::{Failure, print_stderr};

/// Ends all workers together: after a number of jobs, when there was none for some time, or when it is stopped.
#[derive(Debug)]
pub(super) struct JobSource {
    pub(super) retries: Retries,
    idle: Option<Duration>,
    stop: CancellationToken,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Jobs that may still be taken.
    remaining: u64,
    /// Jobs without an answer.
    busy: usize,
    /// When the last job came or was answered, or when the last retry is due if that is later.
    last: Instant,
    /// Why the connection to the node is lost, until it is back.
    lost: Option<String>,
}

impl JobSource {
    pub(super) fn new(count: Option<u64>, idle: Option<Duration>, retries: Retries) -> Self {
        Self {
            retries,
            idle,
            stop: CancellationToken::new(),
            state: Mutex::new(State {
                remaining: count.unwrap_or(u64::MAX),
                busy: 0,
                last: Instant::now(),
                lost: None,
            }),
        }
    }

    /// Gives out no more jobs. Jobs that workers have can still be answered.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// The next job; `None` if there will be no more. Each has to be [answered](Self::answer).
    pub(super) async fn next(&self, worker: &mut Worker) -> Result<Option<Job>, Failure> {
        {
            let mut state = self.state.lock();
            match state.remaining.checked_sub(1) {
                Some(remaining) => state.remaining = remaining,
                None => return Ok(None),
            }
        }
        let job = tokio::select! {
            biased;
            () = self.stop.cancelled() => None,
            job = self.wait(worker) => job?,
        };
        if job.is_some() {
            let mut state = self.state.lock();
            state.busy += 1;
            state.last = state.last.max(Instant::now());
        }
        Ok(job)
    }

    /// Answers the job of a worker. If the job `returns_after` a pause, the idle time begins only then.
    pub(super) fn answer(&self, worker: &Worker, returns_after: Option<Duration>, give: impl FnOnce()) {
        let mut state = self.state.lock();
        if self.is_stopped() || state.remaining == 0 {
            worker.finish();
        }
        give();
        state.busy = state.busy.saturating_sub(1);
        // The node shortens a longer pause.
        let pause = returns_after.unwrap_or_default().min(MAX_ACK_WAIT);
        state.last = state.last.max(Instant::now() + pause);
    }

    async fn wait(&self, worker: &mut Worker) -> Result<Option<Job>, Failure> {
        let Some(idle) = self.idle else {
            return self.receive(worker).await;
        };
        loop {
            let until = self.idle_until(idle);
            match timeout_at(until, self.receive(worker)).await {
                Ok(job) => return job,
                // Another worker has had a job meanwhile.
                Err(_) if self.idle_until(idle) > Instant::now() => {}
                Err(_) => break,
            }
        }
        // While the node is lost, there may be more.
        match self.state.lock().lost.take() {
            Some(lost) => Err(Failure::new(format!("{lost}; it did not come back"))),
            None => Ok(None),
        }
    }

    /// When there was no job for this long. While one is worked on, that is never: it may come again.
    fn idle_until(&self, idle: Duration) -> Instant {
        let state = self.state.lock();
        match state.busy {
            0 => state.last + idle,
            _ => Instant::now() + idle,
        }
    }

    async fn receive(&self, worker: &mut Worker) -> Result<Option<Job>, Failure> {
        while let Some(item) = worker.next_item().await {
            match item? {
                WorkItem::Job(job) => return Ok(Some(job)),
                WorkItem::Lost(loss) => self.on_lost(loss.to_string()),
                WorkItem::Reconnected => self.on_back(),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Reports once, and not for each worker, that the node is lost.
    fn on_lost(&self, loss: String) {
        let mut state = self.state.lock();
        if state.lost.is_none() {
            print_stderr(format_args!("{loss}; trying until it is back"));
            state.lost = Some(loss);
        }
    }

    fn on_back(&self) {
        if self.state.lock().lost.take().is_some() {
            print_stderr("the node is back");
        }
    }
}
