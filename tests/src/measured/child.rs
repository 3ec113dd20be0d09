//! A measured process, as the benchmark controls it.

use std::process::Stdio;

use anyhow::{Context, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child as Process, ChildStdin, ChildStdout};
use tokio::time::{Duration, timeout};

use super::command::Command;

/// Longer than any pass, which takes up to a minute.
const ANSWER_WITHIN: Duration = Duration::from_secs(90);

/// A measured process. Killed when dropped.
#[derive(Debug)]
pub struct Child {
    name: String,
    stdin: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
    _process: Process,
}

impl Child {
    /// Starts this program again with a hidden command, `role`. Its argument is `spec`, for [`read_spec`]. `name` is
    /// used in errors.
    pub fn start(name: &str, role: &str, spec: &impl Serialize) -> anyhow::Result<Self> {
        let mut program = tokio::process::Command::new(std::env::current_exe()?);
        program.arg(role).arg(serde_json::to_string(spec)?);
        program.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = program.spawn()?;
        let stdin = process.stdin.take().context("stdin is piped")?;
        let stdout = process.stdout.take().context("stdout is piped")?;
        Ok(Self {
            name: name.to_owned(),
            stdin,
            lines: BufReader::new(stdout).lines(),
            _process: process,
        })
    }

    /// CPU time used by the process so far, in nanoseconds.
    pub async fn cpu_ns(&mut self) -> anyhow::Result<u64> {
        self.command(Command::Cpu).await?;
        Ok(self.answer("cpu").await?.parse()?)
    }

    /// Sends a command.
    pub async fn command(&mut self, command: Command) -> anyhow::Result<()> {
        let line = serde_json::to_string(&command)? + "\n";
        let written = self.stdin.write_all(line.as_bytes()).await;
        written.with_context(|| format!("{} does not accept commands any more", self.name))
    }

    /// Reads the next line, which must begin with `word`, and returns the rest of it.
    pub async fn answer(&mut self, word: &str) -> anyhow::Result<String> {
        let line = timeout(ANSWER_WITHIN, self.lines.next_line()).await;
        let line = line.with_context(|| format!("{} did not answer with `{word}`", self.name))??;
        match line.as_deref().and_then(|line| line.strip_prefix(word)) {
            Some(rest) => Ok(rest.trim().to_owned()),
            None => bail!("{} answered {line:?}, not `{word}`", self.name),
        }
    }

    /// Reads the next line, which must begin with `word`, and returns its `N` numbers.
    pub async fn numbers<const N: usize>(&mut self, word: &str) -> anyhow::Result<[u64; N]> {
        let line = self.answer(word).await?;
        let numbers = line.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let numbers = numbers.try_into().ok();
        numbers.with_context(|| format!("{} answered {line:?}", self.name))
    }
}

/// Parses the argument with which [`Child::start`] has started this process.
pub fn read_spec<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    serde_json::from_str(json)
}
