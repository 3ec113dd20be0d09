//! Moves a stream without copies back and forth between two nodes, while a client at a third appends to it.

use anyhow::{Context, bail, ensure};
use bellwether_tests::program;
use tokio::time::{Duration, Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::read::EVENTS;
use super::results::Metric;
use super::system::{Kept, Running, Servers, System, start_all, stop_all};
use super::{PAYLOAD, Run};

const SYSTEM: System = System::Elsewhere;
const MOVED_WITHIN: Duration = Duration::from_secs(600);
/// Pause of the client after each answer, so that it adds little to the stream.
const PAUSE: Duration = Duration::from_millis(5);

/// Measures with a tenth of the messages, and with all.
pub(super) async fn measure(run: &mut Run<'_>, messages: u64) -> anyhow::Result<()> {
    for size in [messages / 10, messages] {
        let all = start_all(run, &[SYSTEM], Kept::Stream, (size, size.div_ceil(EVENTS))).await?;
        for to in ["b", "a"].into_iter().cycle().take(run.passes) {
            run.begin_turn(SYSTEM, "moving").await?;
            let is_moved = CancellationToken::new();
            let both = async { tokio::try_join!(move_to(&all[0], to, &is_moved), longest_wait(&all[0], &is_moved)) };
            let (took, waited) = timeout(MOVED_WITHIN, both).await.context("the move takes too long")??;
            for (metric, time) in [(Metric::Move(size), took), (Metric::WaitInMove(size), waited)] {
                run.results.add(metric, SYSTEM, time.as_secs_f64() * 1e3);
            }
        }
        stop_all(all).await?;
    }
    Ok(())
}

/// Returns how long the command takes.
async fn move_to(running: &Running, to: &str, is_moved: &CancellationToken) -> anyhow::Result<Duration> {
    let Servers::Nodes(nodes) = &running.servers else {
        bail!("only nodes move streams");
    };
    let (mut command, began) = (program::bellwether(), Instant::now());
    command.args([
        "--node",
        &format!("http://{}", nodes[2].http),
        "streams",
        "move",
        "bench",
        to,
    ]);
    let output = command.kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    is_moved.cancel();
    Ok(began.elapsed())
}

/// Appends until one append has succeeded after the move. Returns the longest time that one took, with its repetitions.
async fn longest_wait(running: &Running, is_moved: &CancellationToken) -> anyhow::Result<Duration> {
    let mut client = running.client().await?;
    let request = client.message(&Kept::Stream.subject(0), true, PAYLOAD);
    let mut longest = Duration::ZERO;
    loop {
        let (is_last, began) = (is_moved.is_cancelled(), Instant::now());
        // A node refuses a request for which it has had no home for three seconds.
        while client.exchange(&request, 1).await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
        longest = longest.max(began.elapsed());
        if is_last {
            return Ok(longest);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
