//! Deadlines: how long a test waits for a condition before it fails.

use std::sync::mpsc::sync_channel;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

/// Deadline for anything that should take well under a second. It is long because tests may share two cores.
pub const SOON: Duration = Duration::from_secs(20);
/// Deadline for the completion of loads with many messages.
const PATIENCE: Duration = Duration::from_secs(90);
/// Time between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The result of a poll: whether a condition holds, or a value once it is there.
pub trait Outcome {
    /// The value.
    type Value;

    /// Returns the value, or `None` if the test has to wait.
    fn value(self) -> Option<Self::Value>;
}

impl Outcome for bool {
    type Value = ();

    fn value(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn value(self) -> Self {
        self
    }
}

/// Waits for `work` and returns its result. Panics if it takes longer than [`SOON`]; `what` describes it in the
/// message.
pub async fn soon<T>(what: &str, work: impl Future<Output = T>) -> T {
    within(SOON, what, work).await
}

/// Waits for `work` as [`soon`] does, but panics much later, after 90 s: for a load of many messages.
pub async fn under_load<T>(what: &str, work: impl Future<Output = T>) -> T {
    within(PATIENCE, what, work).await
}

/// Calls `poll` until its condition holds or it returns a value. Panics after [`SOON`].
pub async fn eventually<O: Outcome>(what: &str, poll: impl AsyncFnMut() -> O) -> O::Value {
    within(SOON, what, repeat(POLL_INTERVAL, poll)).await
}

/// Waits until a condition holds. Panics after [`SOON`].
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let polling = async {
        while !condition() {
            sleep(POLL_INTERVAL).await;
        }
    };
    soon(what, polling).await;
}

/// Calls `poll` as [`eventually`] does, but panics much later, after 90 s: for loads to end and to be delivered.
pub async fn patiently<O: Outcome>(what: &str, poll: impl AsyncFnMut() -> O) -> O::Value {
    within(PATIENCE, what, repeat(POLL_INTERVAL * 5, poll)).await
}

/// Waits for `work` while the test's clock, which must be paused, stands still. Panics if `work` waits for a timer.
/// This shows that something happens at once, however slow the machine is.
pub async fn without_timers<T>(what: &str, work: impl Future<Output = T>) -> T {
    let (_working, ended) = sync_channel::<()>(0);
    // A paused clock does not advance while a blocking task runs.
    let holding = spawn_blocking(move || ended.recv_timeout(SOON));
    let began = Instant::now();
    let done = tokio::select! {
        done = work => done,
        _ = holding => panic!("not without a timer: {what}"),
    };
    assert_eq!(began.elapsed(), Duration::ZERO, "the clock is not paused: {what}");
    done
}

async fn repeat<O: Outcome>(interval: Duration, mut poll: impl AsyncFnMut() -> O) -> O::Value {
    loop {
        if let Some(value) = poll().await.value() {
            return value;
        }
        sleep(interval).await;
    }
}

async fn within<T>(deadline: Duration, what: &str, work: impl Future<Output = T>) -> T {
    match timeout(deadline, work).await {
        Ok(done) => done,
        Err(_) => panic!("not within {deadline:?}: {what}"),
    }
}
