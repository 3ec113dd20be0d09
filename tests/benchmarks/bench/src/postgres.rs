//! PostgreSQL: its server, and a client that does no more than the protocol needs, so that the server is measured.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, bail, ensure};
use bellwether_tests::{port, program};
use rustix::process::{Signal, geteuid};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{Duration, Instant, sleep};

const START_WITHIN: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// User and group of the server if the benchmark runs as root, which PostgreSQL refuses.
const NOBODY: u32 = 65534;
/// Version 3.0 of the protocol.
const PROTOCOL: [u8; 4] = [0, 3, 0, 0];
/// The defaults are for a small machine. Each commit is synced, as by default.
const SETTINGS: [&str; 3] = ["shared_buffers=2GB", "max_wal_size=8GB", "unix_socket_directories="];

/// A running server. Killed when dropped.
pub(crate) struct PostgresServer {
    address: SocketAddr,
    process: Child,
}

impl PostgresServer {
    /// Starts a server in an empty folder.
    pub(crate) async fn start(folder: &Path) -> anyhow::Result<Self> {
        let programs = programs().context("it is not installed")?;
        let is_root = geteuid().is_root();
        if is_root {
            std::os::unix::fs::chown(folder, Some(NOBODY), Some(NOBODY))?;
        }
        let command = |name: &str| {
            let mut command = Command::new(programs.join(name));
            command.arg("-D").arg(folder).stdin(Stdio::null()).kill_on_drop(true);
            if is_root {
                command.uid(NOBODY).gid(NOBODY);
            }
            command
        };
        let options = ["--username=bench", "--auth=trust", "--no-locale", "--no-sync"];
        let made = command("initdb").args(options).output().await?;
        ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));

        let address = port::free_on_loopback();
        let mut server = command("postgres");
        server.args(["-h", &address.ip().to_string(), "-p", &address.port().to_string()]);
        server.args(SETTINGS.iter().flat_map(|setting| ["-c", setting]));
        let process = server.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let (server, began) = (Self { address, process }, Instant::now());
        while let Err(err) = server.client().await {
            if began.elapsed() > START_WITHIN {
                return Err(err.context("the server does not listen"));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(server)
    }

    pub(crate) async fn client(&self) -> anyhow::Result<PostgresClient> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let mut client = PostgresClient {
            stream: BufReader::new(stream),
            buffer: Vec::new(),
        };
        client.write(b"", &[&PROTOCOL, b"user\0bench\0database\0postgres\0\0"]);
        client.exchange().await?;
        Ok(client)
    }

    /// Ends the server with all its processes, without a checkpoint.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        program::signal(&self.process, Signal::QUIT);
        self.process.wait().await?;
        Ok(())
    }
}

/// The folder with `initdb` and `postgres`. Debian has one for each version, outside the path.
fn programs() -> Option<PathBuf> {
    if let Some(initdb) = program::find_installed("initdb") {
        return Some(initdb.canonicalize().ok()?.parent()?.to_owned());
    }
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let folders = versions.map(|version| version.path().join("bin"));
    folders.filter(|folder| folder.join("initdb").is_file()).max()
}

/// A connection to the server, with at most one prepared statement.
pub(crate) struct PostgresClient {
    stream: BufReader<TcpStream>,
    buffer: Vec<u8>,
}

impl PostgresClient {
    /// Runs a statement without parameters.
    pub(crate) async fn run(&mut self, statement: &str) -> anyhow::Result<()> {
        self.write(b"Q", &[statement.as_bytes(), b"\0"]);
        self.exchange().await.map(drop)
    }

    /// Prepares the statement for [`execute`](Self::execute). It has a name, so that the server keeps its plan.
    pub(crate) async fn prepare(&mut self, statement: &str) -> anyhow::Result<()> {
        self.write(b"P", &[b"s\0", statement.as_bytes(), b"\0\0\0"]);
        self.write(b"S", &[]);
        self.exchange().await.map(drop)
    }

    /// Runs the prepared statement in a transaction of its own. Returns the number of rows, which are sent in binary.
    pub(crate) async fn execute(&mut self, parameters: &[&[u8]]) -> anyhow::Result<u64> {
        let mut values = (parameters.len() as u16).to_be_bytes().to_vec();
        for parameter in parameters {
            values.extend((parameter.len() as u32).to_be_bytes());
            values.extend(*parameter);
        }
        self.write(b"B", &[b"\0s\0\0\0", &values, &[0, 1, 0, 1]]);
        self.write(b"E", &[&[0; 5]]);
        self.write(b"S", &[]);
        self.exchange().await
    }

    fn write(&mut self, kind: &[u8], parts: &[&[u8]]) {
        // The length counts itself.
        let length = 4 + parts.iter().map(|part| part.len() as u32).sum::<u32>();
        self.buffer.extend(kind);
        self.buffer.extend(length.to_be_bytes());
        parts.iter().for_each(|part| self.buffer.extend(*part));
    }

    /// Sends what was written, and reads until the server is ready again. Returns the number of rows.
    async fn exchange(&mut self) -> anyhow::Result<u64> {
        self.stream.write_all(&self.buffer).await?;
        let mut rows = 0;
        loop {
            let (kind, length) = (self.stream.read_u8().await?, self.stream.read_u32().await?);
            self.buffer.resize(length.saturating_sub(4) as usize, 0);
            self.stream.read_exact(&mut self.buffer).await?;
            match kind {
                b'D' => rows += 1,
                b'E' => bail!("{}", String::from_utf8_lossy(&self.buffer).replace('\0', " ")),
                b'Z' => break,
                _ => {}
            }
        }
        self.buffer.clear();
        Ok(rows)
    }
}
