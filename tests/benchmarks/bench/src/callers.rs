//! Load from clients that each wait for an answer before they send the next request.

use anyhow::Context;
use bellwether_tests::benchmark::percentile;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, timeout};

/// Time limit for the last answers, on a disk that is as good as stuck.
const WITHIN: Duration = Duration::from_secs(30);

/// A client.
pub(crate) trait Caller: Send + 'static {
    /// Sends a request, and waits for its answer. Fails unless the answer is the right one.
    fn call(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// The calls of all clients in one measurement.
pub(crate) struct Calls {
    pub(crate) per_s: f64,
    pub(crate) p99_ns: f64,
}

/// Lets all clients call for a while. Unless that fails, they can be used again.
pub(crate) async fn run<C: Caller>(callers: &mut Vec<C>, duration: Duration) -> anyhow::Result<Calls> {
    let began = Instant::now();
    let mut running = JoinSet::new();
    for mut caller in callers.drain(..) {
        running.spawn(async move {
            let mut waits = Vec::new();
            while began.elapsed() < duration {
                let start = Instant::now();
                caller.call().await?;
                waits.push(start.elapsed().as_nanos() as u64);
            }
            anyhow::Ok((caller, waits))
        });
    }
    let ended = timeout(duration + WITHIN, running.join_all()).await;
    let (seconds, mut all) = (began.elapsed().as_secs_f64(), Vec::new());
    for ended in ended.with_context(|| format!("no answer within {WITHIN:?}"))? {
        let (caller, waits) = ended?;
        callers.push(caller);
        all.extend(waits);
    }
    all.sort_unstable();
    Ok(Calls {
        per_s: all.len() as f64 / seconds,
        p99_ns: percentile(&all, 990) as f64,
    })
}
