//! What all watchers share: a watch that outlives its node, and the command of `--command`, which is kept in step with what they watch.

use std::cell::RefCell;
use std::convert::Infallible;
use std::process::Stdio;
use std::time::Duration;

use bellwether_client::{ListWatch, Loss};
use futures_util::FutureExt;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::process::Command;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::failure::{Failure, print_stderr};
use crate::program::Guard;

/// Changes within this time after the first give one run. A node looks for changes of the members every 400 ms.
const GATHER_FOR: Duration = Duration::from_millis(500);
/// The first and the longest pause before a failed run is repeated. Each pause is twice the previous pause.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// The next list, also after a restart of the node. Fails if the node refuses the watch.
pub(crate) async fn next_list<L: DeserializeOwned>(lists: &mut ListWatch<L>) -> Result<L, Failure> {
    loop {
        match lists.next().await {
            Ok(list) => return Ok(list),
            Err(Loss::Call { source }) if !source.may_heal() => return Err(source.into()),
            Err(loss) => print_stderr(format_args!("{loss}; trying until it is back")),
        }
    }
}

/// The newest list that the node has vouched for. It is the input of the command.
pub(crate) struct TrustedList<'a, T> {
    list: &'a RefCell<Option<Vec<T>>>,
    changes: &'a Notify,
}

impl<T: PartialEq> TrustedList<'_, T> {
    /// Returns whether it is the first list, or differs from the previous one. Only then does the command run.
    pub(crate) fn replace(&self, list: Vec<T>) -> bool {
        let is_new = self.list.borrow().as_ref() != Some(&list);
        if is_new {
            self.list.replace(Some(list));
            self.changes.notify_one();
        }
        is_new
    }
}

/// Like [`with_command`], for a watch whose items have the whole list.
pub(crate) async fn with_list_command<T: Serialize>(
    command: Option<&str>,
    follow: impl AsyncFnOnce(TrustedList<'_, T>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let list = &RefCell::new(None);
    let input = async || Ok(serde_json::to_string(&*list.borrow())?);
    with_command(command, input, async |changes| {
        follow(TrustedList { list, changes }).await
    })
    .await
}

/// Runs `follow`, and beside it the `command`, if there is one. `follow` notifies when it has a first or another state that the node vouches
/// for. `input` gives the newest such state, as JSON.
pub(crate) async fn with_command(
    command: Option<&str>,
    input: impl AsyncFn() -> anyhow::Result<String>,
    follow: impl AsyncFnOnce(&Notify) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let changes = Notify::new();
    let Some(command) = command else {
        return follow(&changes).await;
    };
    let guard = Guard::start()?;
    let run = async || run_once(&guard, command, input().await?).await;
    tokio::select! {
        ended = follow(&changes) => ended,
        never = keep_running(run, &changes) => match never {},
    }
}

/// Runs the command for the newest state, one run at a time.
async fn keep_running(run: impl AsyncFn() -> anyhow::Result<()>, changes: &Notify) -> Infallible {
    changes.notified().await;
    let mut pause = PAUSES.0;
    loop {
        // This run sees the changes that have gathered.
        changes.notified().now_or_never();
        match run().await {
            Ok(()) => {
                pause = PAUSES.0;
                changes.notified().await;
            }
            Err(err) => {
                print_stderr(format_args!("{err:#}; running it again in {} s", pause.as_secs()));
                let has_changed = timeout(pause, changes.notified()).await.is_ok();
                pause = (pause * 2).min(PAUSES.1);
                if !has_changed {
                    continue;
                }
            }
        }
        sleep(GATHER_FOR).await;
    }
}

async fn run_once(guard: &Guard, command: &str, input: String) -> anyhow::Result<()> {
    let mut running = guard.run(Command::new("/bin/sh").args(["-c", command]).stdin(Stdio::piped()))?;
    let status = running.wait_with_input((input + "\n").as_bytes()).await?;
    anyhow::ensure!(status.success(), "the command failed: {status}");
    Ok(())
}
