//! Commands that the benchmark sends to the measured processes, as lines of JSON on standard input.

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader, Lines, Stdin};

use crate::clock::cpu_ns;

/// A command.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Command {
    /// Wait until all subscribers receive messages.
    Greet,
    /// Publish as fast as the subscribers keep up.
    Flood(Load),
    /// Publish this many messages per second at equal intervals, from a separate thread.
    Even(Load, u64),
    /// Publish this many messages per second, those of each millisecond in a row, on the runtime of the transport.
    Ticks(Load, u64),
    /// Report the messages received since the last report.
    Report,
    /// Report the CPU time that the process has used. [`Commands`] answers it.
    Cpu,
}

/// The messages to publish.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Load {
    /// Size of each payload.
    pub bytes: usize,
    /// How long to publish, in milliseconds.
    pub ms: u64,
}

/// Reads commands from standard input.
#[derive(Debug)]
pub struct Commands {
    lines: Lines<BufReader<Stdin>>,
}

impl Commands {
    /// Takes over the standard input.
    pub fn on_stdin() -> Self {
        Self {
            lines: BufReader::new(tokio::io::stdin()).lines(),
        }
    }

    /// Returns the next command; `None` at the end of the input. Cancel safe.
    pub async fn next(&mut self) -> anyhow::Result<Option<Command>> {
        while let Some(line) = self.lines.next_line().await? {
            match serde_json::from_str::<Command>(&line)? {
                Command::Cpu => println!("cpu {}", cpu_ns()),
                command => return Ok(Some(command)),
            }
        }
        Ok(None)
    }
}
