//! The nodes of the demo: processes of this program, on ports of the loopback interface.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use bellwether::config::DEFAULT_HTTP;
use bellwether_client::Client;
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::process::Command;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::NAMES;
use super::story::KILLED;
use crate::commands::operating::secret;
use crate::failure::Failure;
use crate::program::{Guard, Running};

/// Time limit for a node to start, and for all to find each other.
const START_WITHIN: Duration = Duration::from_secs(20);
/// Interval between checks whether they have.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// Another program, such as a second demo, may take a port before the node does. Each attempt chooses ports again.
const ATTEMPTS: usize = 4;
const NATS_PORT: u16 = 4222;
const NO_CLIENT: &str = "cannot create a client";

/// Stands for the database that node `c` checks: a port that accepts connections.
pub(super) struct Database {
    address: SocketAddr,
    accepting: AbortOnDropHandle<()>,
}

impl Database {
    pub(super) fn start() -> anyhow::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket
            .bind((Ipv4Addr::LOCALHOST, 0).into())
            .context("cannot find a free TCP port on 127.0.0.1")?;
        let listener = socket.listen(8)?;
        Ok(Self {
            address: listener.local_addr()?,
            accepting: AbortOnDropHandle::new(tokio::spawn(async move { while listener.accept().await.is_ok() {} })),
        })
    }

    pub(super) fn stop(&self) {
        self.accepting.abort();
    }
}

/// The three nodes. Dropping them kills them.
pub(super) struct Nodes {
    processes: [Option<Running>; 3],
    pub(super) clients: [Client; 3],
    mesh: [SocketAddr; 3],
    /// Only the first node has the default port, if that is free.
    pub(super) http: [SocketAddr; 3],
    /// The NATS listener of the first node.
    pub(super) nats: SocketAddr,
    pub(super) database: Database,
    secret: String,
    guard: Guard,
    data: TempDir,
}

impl Nodes {
    /// Chooses ports and a secret. Starts no node yet.
    pub(super) fn new() -> Result<Self, Failure> {
        let local = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        // All sockets are held until the end, so that no port is chosen twice.
        let (mut listeners, mut sockets) = (Vec::new(), Vec::new());
        let mut tcp = |port| {
            let listener = TcpListener::bind(local(port)).or_else(|_| TcpListener::bind(local(0)));
            let address = listener.and_then(|listener| listeners.push_mut(listener).local_addr());
            address.context("cannot find a free TCP port on 127.0.0.1")
        };
        let mut udp = || {
            let address = UdpSocket::bind(local(0)).and_then(|socket| sockets.push_mut(socket).local_addr());
            address.context("cannot find a free UDP port on 127.0.0.1")
        };
        let http = [tcp(DEFAULT_HTTP.port())?, tcp(0)?, tcp(0)?];
        let [a, b, c] = http.map(|address| {
            Client::options()
                .user_agent("demo")
                .client(format!("http://{address}").as_str())
        });
        Ok(Self {
            processes: [None, None, None],
            clients: [a.context(NO_CLIENT)?, b.context(NO_CLIENT)?, c.context(NO_CLIENT)?],
            mesh: [udp()?, udp()?, udp()?],
            http,
            nats: tcp(NATS_PORT)?,
            database: Database::start()?,
            secret: secret::random()?.as_str().to_owned(),
            guard: Guard::start()?,
            data: TempDir::with_prefix("bellwether-demo-").context("cannot create a temporary directory")?,
        })
    }

    /// Starts all nodes, and waits until each is linked with the others in both directions.
    pub(super) async fn start_all(&mut self) -> Result<(), Failure> {
        for _ in 1..ATTEMPTS {
            match self.start_once().await {
                Err(_) if self.ended().is_some() => std::mem::replace(self, Self::new()?).stop().await,
                started => return started,
            }
        }
        self.start_once().await
    }

    async fn start_once(&mut self) -> Result<(), Failure> {
        // The seed has to listen first: a packet that is sent before is repeated only after a second.
        self.start(0)?;
        self.wait_for(0, 1).await?;
        self.start(1)?;
        self.start(2)?;
        for node in 0..NAMES.len() {
            self.wait_for(node, NAMES.len()).await?;
        }
        Ok(())
    }

    /// Starts a node, with the data that it had before.
    pub(super) fn start(&mut self, node: usize) -> anyhow::Result<()> {
        let log = std::fs::File::create(self.log(node)).context("cannot create the log of a node")?;
        let mut command = this_program()?;
        command.env("SECRET_KEY_BASE", &self.secret);
        // The troubles of the user's own machine are no part of the story.
        command.envs(["BELLWETHER_REPORTERS_MOUNTS", "BELLWETHER_REPORTERS_UNITS"].map(|name| (name, "false")));
        command.args(["start", "--name", NAMES[node]]);
        command.arg("--data-dir").arg(self.data.path().join(NAMES[node]));
        command.args([
            "--listen",
            &self.mesh[node].to_string(),
            "--http",
            &self.http[node].to_string(),
        ]);
        match node {
            0 => command.args(["--nats", &self.nats.to_string()]),
            _ => command.args(["--seed", &self.mesh[0].to_string()]),
        };
        if node == KILLED {
            let (file, address) = (self.data.path().join("checks.toml"), self.database.address);
            let check = format!("[checks.db]\ntcp = '{address}'\ninterval_ms = 1000\ngrace_ms = 1000\n");
            std::fs::write(&file, check).context("cannot write the configuration of a node")?;
            command.arg("--config").arg(file);
        }
        command.stdout(Stdio::null()).stderr(log);
        self.processes[node] = Some(self.guard.run(&mut command)?);
        Ok(())
    }

    /// Runs a command against the first node, and returns its standard output.
    pub(super) async fn run(&self, arguments: &str) -> anyhow::Result<String> {
        let mut command = this_program()?;
        command.env("BELLWETHER_NODE", format!("http://{}", self.http[0]));
        let output = command.args(arguments.split(' ')).kill_on_drop(true).output().await?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Ends a node by SIGKILL.
    pub(super) async fn kill(&mut self, node: usize) {
        if let Some(mut running) = self.processes[node].take() {
            // It may have ended already.
            let _ = running.child.kill().await;
        }
    }

    /// Ends all nodes, and only then removes their data.
    pub(super) async fn stop(mut self) {
        for node in 0..NAMES.len() {
            self.kill(node).await;
        }
    }

    /// Waits until a node has this many members that it is linked with, including itself.
    async fn wait_for(&mut self, node: usize, count: usize) -> Result<(), Failure> {
        let (name, deadline) = (NAMES[node], Instant::now() + START_WITHIN);
        loop {
            let members = self.clients[node].members().await.unwrap_or_default();
            let linked = members.iter().filter(|member| match member.state.as_str() {
                "self" => true,
                "alive" => member.inbound && member.outbound,
                _ => false,
            });
            let linked = linked.count();
            if linked >= count {
                return Ok(());
            }
            if let Some(ended) = self.ended() {
                let log = std::fs::read_to_string(self.log(ended)).unwrap_or_default();
                return Err(Failure::new(format!(
                    "node {} has ended:\n{}",
                    NAMES[ended],
                    log.trim_end()
                )));
            }
            if Instant::now() >= deadline {
                let seconds = START_WITHIN.as_secs();
                let words =
                    format!("the nodes did not find each other within {seconds} s: {name} sees {linked} of {count}");
                return Err(Failure::new(words).hint("Does a firewall block UDP on 127.0.0.1?"));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// A node that has ended by itself.
    fn ended(&mut self) -> Option<usize> {
        let has_ended = |running: &mut Running| !matches!(running.child.try_wait(), Ok(None));
        self.processes
            .iter_mut()
            .position(|running| running.as_mut().is_some_and(has_ended))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.data.path().join(format!("{}.log", NAMES[node]))
    }
}

fn this_program() -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe().context("cannot find this program's own file")?);
    // The user's settings are meant for other nodes.
    command.env_clear().stdin(Stdio::null());
    Ok(command)
}
