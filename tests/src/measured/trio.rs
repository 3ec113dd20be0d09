//! The three measured processes of `scripts/bench peers`.

use anyhow::ensure;
use tempfile::TempDir;

use super::child::Child;
use super::command::Command;

/// Number of subscribers; each receives every message.
pub const SUBSCRIBERS: usize = 2;

/// A publisher and two subscribers, connected. Killed when dropped.
#[derive(Debug)]
pub struct Trio {
    publisher: Child,
    subscribers: Vec<Child>,
    _folder: TempDir,
}

impl Trio {
    /// `folder` is shared by the processes, and deleted with this value.
    pub fn new(publisher: Child, subscribers: Vec<Child>, folder: TempDir) -> Self {
        Self {
            publisher,
            subscribers,
            _folder: folder,
        }
    }

    /// Runs a command on the publisher and returns the results of all three. It is an error if a message is lost.
    pub async fn pass(&mut self, command: Command) -> anyhow::Result<Pass> {
        let before = self.cpu_ns().await?;
        self.publisher.command(command).await?;
        let [published, elapsed_ns] = self.publisher.numbers("published").await?;
        let cpu_ns = self.cpu_ns().await? - before;
        let mut latencies_ns = [0; 3];
        for subscriber in &mut self.subscribers {
            subscriber.command(Command::Report).await?;
            let [received, lost, latencies @ ..]: [u64; 5] = subscriber.numbers("report").await?;
            ensure!(
                lost == 0 && received == published,
                "{received} received and {lost} lost of {published}"
            );
            for (slowest, latency) in latencies_ns.iter_mut().zip(latencies) {
                *slowest = latency.max(*slowest);
            }
        }
        Ok(Pass {
            published,
            elapsed_ns,
            cpu_ns,
            latencies_ns,
        })
    }

    async fn cpu_ns(&mut self) -> anyhow::Result<u64> {
        let mut all = 0;
        for child in self.subscribers.iter_mut().chain([&mut self.publisher]) {
            all += child.cpu_ns().await?;
        }
        Ok(all)
    }
}

/// Results of one pass.
#[derive(Debug, Clone, Copy)]
pub struct Pass {
    /// Number of messages.
    pub published: u64,
    /// Time until the last message had arrived everywhere.
    pub elapsed_ns: u64,
    /// CPU time of all processes.
    pub cpu_ns: u64,
    /// The p50, p99 and p99.9 of the slower subscriber.
    pub latencies_ns: [u64; 3],
}

impl Pass {
    /// Messages per second received by each subscriber.
    pub fn rate(&self) -> f64 {
        self.published as f64 / seconds(self.elapsed_ns)
    }

    /// CPU time in seconds per million deliveries.
    pub fn cpu_s_per_million(&self) -> f64 {
        seconds(self.cpu_ns) / (self.published as f64 * SUBSCRIBERS as f64 / 1e6)
    }

    /// CPU time in per cent of one core, per 1,000 messages published per second.
    pub fn cpu_percent_per_thousand(&self) -> f64 {
        100.0 * seconds(self.cpu_ns) / seconds(self.elapsed_ns) / (self.rate() / 1e3)
    }
}

fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_per_second_and_per_delivery() {
        let pass = Pass {
            published: 2_000_000,
            elapsed_ns: 4_000_000_000,
            cpu_ns: 6_000_000_000,
            latencies_ns: [0; 3],
        };
        assert_eq!(pass.rate(), 500_000.0);
        assert_eq!(pass.cpu_s_per_million(), 1.5);
        assert_eq!(pass.cpu_percent_per_thousand(), 0.3);
    }
}
