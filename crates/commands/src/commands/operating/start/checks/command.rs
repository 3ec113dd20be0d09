//! The check that runs a command.

use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use bellwether::services::ServiceStatus;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

use super::Finding;
use super::processes::{Processes, end};

/// A command that writes more than this to standard output or error is killed, and has failed.
const MAX_WRITTEN_BYTES: u64 = 64 * 1024;
/// Longest wait for output after the end of a command: a process that it has left behind may hold its pipes.
const OUTPUT_WITHIN: Duration = Duration::from_millis(100);

pub(super) async fn execute(processes: &Processes, program: &str, arguments: &[String]) -> anyhow::Result<Finding> {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    // The secret, and what lets a process speak to the service manager in the name of the node.
    for name in [
        "SECRET_KEY_BASE",
        "SECRET_KEY_BASE_FILE",
        "NOTIFY_SOCKET",
        "WATCHDOG_USEC",
        "WATCHDOG_PID",
    ] {
        command.env_remove(name);
    }
    let mut running = processes.run(&mut command).with_context(|| format!("`{program}`"))?;
    let pipes = (running.child.stdout.take(), running.child.stderr.take());
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let exit = {
        let mut reading = std::pin::pin!(async { tokio::try_join!(read(pipes.0, &mut out), read(pipes.1, &mut err)) });
        tokio::select! {
            read = &mut reading => {
                read?;
                running.wait().await?
            }
            exit = running.wait() => {
                timeout(OUTPUT_WITHIN, reading).await.ok().transpose()?;
                exit?
            }
        }
    };
    end(running, exit);
    let (status, ending) = match (exit.code(), exit.signal()) {
        (Some(0), _) => (ServiceStatus::Healthy, "exit code 0".to_owned()),
        (Some(1), _) => (ServiceStatus::Degraded, "exit code 1".to_owned()),
        (Some(code), _) => (ServiceStatus::Unhealthy, format!("exit code {code}")),
        (None, Some(9)) => bail!("ended by signal 9, which the kernel also sends if memory runs out"),
        (None, signal) => (
            ServiceStatus::Unhealthy,
            format!("ended by signal {}", signal.unwrap_or_default()),
        ),
    };
    let written = String::from_utf8_lossy(if out.trim_ascii().is_empty() { &err } else { &out });
    Ok((status, written.trim().lines().next().map_or(ending, str::to_owned)))
}

async fn read(pipe: Option<impl AsyncRead + Unpin>, into: &mut Vec<u8>) -> anyhow::Result<()> {
    if let Some(pipe) = pipe
        && pipe.take(MAX_WRITTEN_BYTES + 1).read_to_end(into).await? as u64 > MAX_WRITTEN_BYTES
    {
        bail!("the command has written more than {MAX_WRITTEN_BYTES} bytes");
    }
    Ok(())
}
