//! Nodes started as the program, as benchmarks need them: no deadline depends on how busy the machine is.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, bail};
use bellwether_tests::Client;
use bellwether_tests::program::{self, address};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr};
use tokio::time::{Duration, Instant, timeout};

pub(crate) const SECRET: &str = "the cluster secret of the benchmark's own mesh";
/// Longer than a start takes with a large folder.
const WITHIN: Duration = Duration::from_secs(60);

/// A running node. Killed when dropped.
pub(crate) struct Program {
    /// Time from its start until it reported its addresses.
    pub(crate) listening: Duration,
    pub(crate) mesh: SocketAddr,
    pub(crate) http: SocketAddr,
    /// Address for NATS clients, if it has one.
    pub(crate) nats: Option<SocketAddr>,
    /// Kept open while the node runs, since it may write more.
    _log: Lines<BufReader<ChildStderr>>,
    child: Child,
}

impl Program {
    /// Starts a node with these settings in its environment.
    pub(crate) async fn start(
        name: &str,
        folder: &Path,
        seed: Option<SocketAddr>,
        variables: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let mut command = program::bellwether();
        command.envs(variables.iter().copied());
        command
            .args(["start", "--name", name, "--data-dir"])
            .arg(folder.join(name))
            .args(["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"])
            .env("SECRET_KEY_BASE", SECRET)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        if let Some(seed) = seed {
            command.args(["--seed", &seed.to_string()]);
        }
        let began = Instant::now();
        let mut child = command.spawn()?;
        let mut log = BufReader::new(child.stderr.take().context("stderr is piped")?).lines();
        let line = timeout(WITHIN, started(&mut log)).await;
        let line = line.with_context(|| format!("{name} did not start"))??;
        Ok(Self {
            listening: began.elapsed(),
            mesh: address(&line, "mesh=\"").context("no address for nodes")?,
            http: address(&line, "http=\"http://").context("no address for clients")?,
            nats: address(&line, "nats=\"nats://"),
            _log: log,
            child,
        })
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.http).await
    }

    pub(crate) async fn kill(mut self) {
        // It may have ended by itself.
        let _ = self.child.kill().await;
    }

    /// Process id of the node.
    pub(crate) fn pid(&self) -> anyhow::Result<u32> {
        self.child.id().context("the node has exited")
    }
}

/// Returns the log line by which a node reports its addresses.
async fn started(log: &mut Lines<BufReader<ChildStderr>>) -> anyhow::Result<String> {
    let mut earlier = String::new();
    while let Some(line) = log.next_line().await? {
        if line.contains(" started ") {
            return Ok(line);
        }
        earlier += &line;
    }
    bail!("the process exited: {earlier}")
}
