//! The one meaning of *stalled*: a client has taken nothing for some seconds. Its queue groups then pass it over,
//! and it has to go if others need its memory.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// A client is stalled after this time and one [`STEP`]. A program may read 64 KiB at a time, which at 20 kB a second is every 3 s.
const PATIENCE: Duration = Duration::from_secs(3);
/// Memory has to be short at the beginning and at the end of this time, so that a burst of reads ends no connection.
const STEP: Duration = Duration::from_secs(1);
/// After a large write, the kernel of a client on another host may report nothing until its program has read all. The client has one
/// more second for each of these bytes.
const BYTES_PER_SECOND: usize = 32 * 1024;

/// The time during which a client takes nothing: its socket is full, it gives no credit, or it does not finish a message.
#[derive(Default)]
pub(crate) struct Stall(Option<Box<Begun>>);

struct Begun {
    at: Instant,
    /// The sum of the steps since the client was last seen to take something. A wait for a thread is no part of it.
    idle: Duration,
    stalled_after: Duration,
    /// Ends the present step, and has its length.
    timer: Option<(Pin<Box<Sleep>>, Duration)>,
    was_short: bool,
    /// What the kernel has said last of the bytes that the client has yet to take.
    untaken: Option<usize>,
}

impl Stall {
    /// Begins the stall, or goes on with it. Ready when the client must make room.
    pub(crate) fn poll(&mut self, is_short: impl Fn() -> bool, context: &mut Context<'_>) -> Poll<()> {
        self.poll_socket(0, || None, is_short, context)
    }

    /// Like [`poll`](Self::poll), for a socket that became full with `unsent` bytes. It may stay full for long although its client
    /// reads, so the stall begins anew if fewer bytes are `untaken` than before.
    pub(crate) fn poll_socket(
        &mut self,
        unsent: usize,
        untaken: impl Fn() -> Option<usize>,
        is_short: impl Fn() -> bool,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        let begun = self.0.get_or_insert_with(|| Begun::new(unsent));
        loop {
            let was_stalled = begun.is_stalled();
            ready!(begun.poll_step(STEP, context));
            let was_short = std::mem::replace(&mut begun.was_short, is_short());
            let stays_short = was_short && begun.was_short;
            // A question takes system calls. Most waits end before the first step, and a sleeper is asked about only for a verdict.
            let is_first_step = begun.idle == STEP && begun.untaken.is_none();
            let needs_verdict = begun.is_stalled() && (!was_stalled || stays_short);
            if is_first_step || needs_verdict {
                begun.on_untaken(untaken());
            }
            if begun.is_stalled() && stays_short {
                break;
            }
        }
        self.0 = None;
        tracing::debug!("a client that stalls makes room for others");
        Poll::Ready(())
    }

    /// Begins the stall of a client that holds no memory, or goes on with it. Its timer ends once the client is stalled.
    pub(crate) fn watch(&mut self, context: &mut Context<'_>) {
        let begun = self.0.get_or_insert_with(|| Begun::new(0));
        while !begun.is_stalled() {
            let step = if begun.idle.is_zero() { PATIENCE } else { STEP };
            if begun.poll_step(step, context).is_pending() {
                break;
            }
        }
    }

    /// Whether the client has taken nothing for long enough to count as stalled.
    #[inline]
    pub(crate) fn is_stalled(&self) -> bool {
        self.0.as_deref().is_some_and(Begun::is_stalled)
    }

    /// Returns how long it has lasted, if it had begun.
    #[inline]
    pub(crate) fn end(&mut self) -> Option<Duration> {
        self.0.take().map(|begun| begun.at.elapsed())
    }
}

impl Begun {
    /// In a box, since most connections never stall.
    fn new(unsent: usize) -> Box<Self> {
        Box::new(Self {
            at: Instant::now(),
            idle: Duration::ZERO,
            stalled_after: PATIENCE + STEP + Duration::from_secs((unsent / BYTES_PER_SECOND) as u64),
            timer: None,
            was_short: false,
            untaken: None,
        })
    }

    /// Ready at the end of the present step. If there is none, begins one of this length.
    fn poll_step(&mut self, length: Duration, context: &mut Context<'_>) -> Poll<()> {
        let (timer, length) = self.timer.get_or_insert_with(|| (Box::pin(sleep(length)), length));
        ready!(timer.as_mut().poll(context));
        self.idle += *length;
        self.timer = None;
        Poll::Ready(())
    }

    fn on_untaken(&mut self, untaken: Option<usize>) {
        let before = std::mem::replace(&mut self.untaken, untaken);
        if untaken.zip(before).is_some_and(|(untaken, before)| untaken < before) {
            self.idle = Duration::ZERO;
        }
    }

    fn is_stalled(&self) -> bool {
        self.idle >= self.stalled_after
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

    /// When a client with a full socket has to go, in seconds. It reads a byte a second at first, and memory is short from some time on.
    async fn goes_after(reads_for: u64, short_from: u64) -> u64 {
        let mut stall = Stall::default();
        let began = Instant::now();
        let untaken = || Some(100_000 - began.elapsed().as_secs().min(reads_for) as usize);
        let is_short = || began.elapsed().as_secs() >= short_from;
        poll_fn(|context| stall.poll_socket(0, untaken, is_short, context)).await;
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_whose_socket_stays_full_goes_only_once_it_reads_nothing() {
        assert_eq!(goes_after(0, 0).await, 4);
        assert_eq!(goes_after(0, 30).await, 31);
        assert_eq!(goes_after(60, 0).await, 64);
        assert_eq!(goes_after(60, 30).await, 64);
    }
}
