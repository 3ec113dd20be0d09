//! The one meaning of *stalled*: a client has taken nothing for some seconds. Its queue groups then pass it over,
//! and it has to go if others need its memory.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// A client is stalled after this time and one [`STEP`]. The kernel of a client that reads 20 kB a second may report nothing for 3 s.
const PATIENCE: Duration = Duration::from_secs(3);
/// Memory has to be short at the beginning and at the end of this time, so that a burst of reads ends no connection.
const STEP: Duration = Duration::from_secs(1);
/// A socket has room again only when the kernel has sent nearly all. The client has one more second for each of these bytes.
const BYTES_PER_SECOND: usize = 32 * 1024;

/// The time during which a client takes nothing: its socket is full, it gives no credit, or it does not finish a message.
#[derive(Default)]
pub(crate) struct Stall(Option<Begun>);

struct Begun {
    at: Instant,
    timer: Pin<Box<Sleep>>,
    /// How often the timer has ended: first after [`PATIENCE`], then after each [`STEP`].
    steps: u8,
    was_short: bool,
}

impl Stall {
    /// Begins the stall, with `unsent` bytes in the kernel, or goes on with it. Ready when the client must make room.
    pub(crate) fn poll(&mut self, unsent: usize, is_short: impl Fn() -> bool, context: &mut Context<'_>) -> Poll<()> {
        let begun = self.0.get_or_insert_with(|| Begun::new(unsent));
        loop {
            ready!(begun.poll_step(context));
            if std::mem::replace(&mut begun.was_short, is_short()) && begun.was_short {
                break;
            }
            begun.timer.as_mut().reset(Instant::now() + STEP);
        }
        self.0 = None;
        tracing::debug!("a client that stalls makes room for others");
        Poll::Ready(())
    }

    /// Begins the stall of a client that holds no memory, or goes on with it. Its timer ends once the client is stalled.
    pub(crate) fn watch(&mut self, context: &mut Context<'_>) {
        let begun = self.0.get_or_insert_with(|| Begun::new(0));
        while !begun.is_stalled() && begun.poll_step(context).is_ready() {
            if !begun.is_stalled() {
                begun.timer.as_mut().reset(Instant::now() + STEP);
            }
        }
    }

    /// Whether the client has taken nothing for long enough to count as stalled.
    #[inline]
    pub(crate) fn is_stalled(&self) -> bool {
        self.0.as_ref().is_some_and(Begun::is_stalled)
    }

    /// Returns how long it has lasted, if it had begun.
    #[inline]
    pub(crate) fn end(&mut self) -> Option<Duration> {
        self.0.take().map(|begun| begun.at.elapsed())
    }
}

impl Begun {
    fn new(unsent: usize) -> Self {
        let patience = PATIENCE + Duration::from_secs((unsent / BYTES_PER_SECOND) as u64);
        Self {
            at: Instant::now(),
            timer: Box::pin(sleep(patience)),
            steps: 0,
            was_short: false,
        }
    }

    fn poll_step(&mut self, context: &mut Context<'_>) -> Poll<()> {
        ready!(self.timer.as_mut().poll(context));
        self.steps = self.steps.saturating_add(1);
        Poll::Ready(())
    }

    fn is_stalled(&self) -> bool {
        self.steps > 1
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_watched_client_is_stalled_after_four_seconds_and_its_task_is_then_left_alone() {
        let mut stall = Stall::default();
        let began = Instant::now();
        let mut polls = Vec::new();
        let watching = poll_fn(|context| {
            stall.watch(context);
            polls.push((began.elapsed().as_secs(), stall.is_stalled()));
            Poll::<()>::Pending
        });
        timeout(Duration::from_secs(60), watching).await.unwrap_err();
        assert_eq!(polls, [(0, false), (3, false), (4, true), (60, true)]);
        stall.end();
        assert!(!stall.is_stalled());
    }
}
