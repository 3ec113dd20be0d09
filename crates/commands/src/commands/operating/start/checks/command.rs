//! The check that runs a command.

use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use bellwether::config::CheckOptions;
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

pub(super) async fn execute(
    processes: &Processes,
    program: &str,
    arguments: &[String],
    options: &CheckOptions,
) -> anyhow::Result<Finding> {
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
    // `pgrep`, `redis-cli` and a crashed script exit with 1, too, when their service is down.
    let is_warning = options.degraded_is_unhealthy == Some(false) || is_warning_of_plugin(&out);
    let (status, ending) = match (exit.code(), exit.signal()) {
        (Some(0), _) => (ServiceStatus::Healthy, "exit code 0".to_owned()),
        (Some(1), _) if is_warning => (ServiceStatus::Degraded, "exit code 1".to_owned()),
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

/// Whether the first line of a standard output has `WARN`, or the performance data of a Nagios plugin: `TEXT | LABEL=VALUE`.
fn is_warning_of_plugin(output: &[u8]) -> bool {
    let output = String::from_utf8_lossy(output);
    let line = output.trim().lines().next().unwrap_or_default();
    let first_datum = line.split_once('|').and_then(|(_, data)| data.split_once('='));
    line.contains("WARN") || first_datum.is_some_and(|(label, value)| is_label(label.trim()) && is_measured(value))
}

/// A label with spaces is in quotes. That tells it from a sentence in a log line.
fn is_label(text: &str) -> bool {
    let is_quoted = text.starts_with('\'') && text.ends_with('\'');
    is_quoted || !(text.is_empty() || text.contains([' ', '|']))
}

/// Whether a text begins with a number, or with the `U` by which a plugin says that it has no value.
fn is_measured(text: &str) -> bool {
    let value = text.split([';', ' ']).next().unwrap_or_default();
    let digits = value.trim_start_matches(['-', '.']);
    value == "U" || digits.starts_with(|first: char| first.is_ascii_digit())
}

async fn read(pipe: Option<impl AsyncRead + Unpin>, into: &mut Vec<u8>) -> anyhow::Result<()> {
    if let Some(pipe) = pipe
        && pipe.take(MAX_WRITTEN_BYTES + 1).read_to_end(into).await? as u64 > MAX_WRITTEN_BYTES
    {
        bail!("the command has written more than {MAX_WRITTEN_BYTES} bytes");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_is_known_by_the_first_line_of_its_output() {
        for (output, is_warning) in [
            ("DISK WARNING - free space: / 3326 MB", true),
            ("\r\nWARN: 120 jobs wait\r\n", true),
            ("120 jobs wait | jobs=120;100;500", true),
            ("cold|'outer wall'=-.5C time=U", true),
            ("no sensor | heat=U;30", true),
            ("", false),
            ("Warning: using a password on the command line", false),
            ("no connection\nWARNING | jobs=1", false),
            ("12:00 | ERROR | tries=3", false),
            ("failed | gave up with code=7", false),
            ("failed | state=Unknown", false),
        ] {
            assert_eq!(is_warning_of_plugin(output.as_bytes()), is_warning, "{output}");
        }
    }
}
