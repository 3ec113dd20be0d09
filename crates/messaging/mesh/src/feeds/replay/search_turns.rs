//! Lets only a few searches of this node's replays run at once. Each keeps a thread busy, and hundreds of them would leave the node
//! almost no processor time for messages.
//!
//! The searches for peers take no turn: each peer bounds its own, and gives up a search that makes no progress.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Turns of each kind for each processor. More than one, since some searches wait for the disk.
const TURNS_PER_PROCESSOR: usize = 4;
/// Length of a short turn.
const SHORT: Duration = Duration::from_millis(100);

/// All nodes of a process share its processors.
static TURNS: LazyLock<SearchTurns> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    SearchTurns::new(TURNS_PER_PROCESSOR * processors)
});

/// The thread of a search keeps this until it ends. That may be well after the search was dropped.
pub(super) type SearchTurn = Arc<OwnedSemaphorePermit>;

/// Runs the search that `begin` returns. It may be dropped, and begun a second time.
pub(super) async fn in_turn<F: Future>(begin: impl Fn(SearchTurn) -> F) -> F::Output {
    TURNS.run(begin).await
}

struct SearchTurns {
    long: Arc<Semaphore>,
    /// While the long turns are taken, each search gets one of these. So a short search does not wait for the end of long ones.
    short: Arc<Semaphore>,
}

impl SearchTurns {
    fn new(count: usize) -> Self {
        Self {
            long: Arc::new(Semaphore::new(count)),
            short: Arc::new(Semaphore::new(count)),
        }
    }

    async fn run<F: Future>(&self, begin: impl Fn(SearchTurn) -> F) -> F::Output {
        tokio::select! {
            biased;
            turn = take(&self.long) => return begin(turn).await,
            turn = take(&self.short) => {
                if let Ok(found) = timeout(SHORT, begin(turn)).await {
                    return found;
                }
            }
        }
        let turn = take(&self.long).await;
        begin(turn).await
    }
}

async fn take(turns: &Arc<Semaphore>) -> SearchTurn {
    let turn = turns.clone().acquire_owned().await;
    Arc::new(turn.expect("the turns are never closed"))
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    const LONG: Duration = Duration::from_secs(10);

    /// Returns when a search of this length has ended. Like a thread, it goes on for a second after it is dropped.
    async fn search(turns: &SearchTurns, time: Duration) -> Instant {
        let begin = |turn: SearchTurn| async move {
            let thread = turn.clone();
            tokio::spawn(async move {
                sleep(time.min(Duration::from_secs(1))).await;
                drop(thread);
            });
            sleep(time).await;
            drop(turn);
        };
        turns.run(begin).await;
        Instant::now()
    }

    #[tokio::test(start_paused = true)]
    async fn long_searches_wait_for_each_other_and_a_short_one_only_for_the_threads_of_short_turns() {
        let turns = SearchTurns::new(1);
        let began = Instant::now();
        let ended = tokio::join!(
            biased;
            search(&turns, LONG),
            search(&turns, LONG),
            search(&turns, SHORT / 2),
        );
        let ended = <[Instant; 3]>::from(ended).map(|at| at - began);
        assert_eq!(ended, [LONG, 2 * LONG, Duration::from_secs(1) + SHORT / 2]);
    }
}
