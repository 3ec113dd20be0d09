//! The three servers of a system whose processes connect to servers.

use std::env;
use std::fs::{File, read_to_string};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::{Context, bail};
use bellwether_tests::{cpu, port};
use tokio::net::TcpStream;
use tokio::process::{Child as Process, Command};
use tokio::time::{Duration, Instant, sleep};

const START_WITHIN: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Servers on the loopback interface. Killed when dropped.
#[derive(Debug, Default)]
pub(crate) struct Servers {
    /// The addresses for clients.
    pub(crate) addresses: Vec<SocketAddr>,
    processes: Vec<Process>,
}

impl Servers {
    /// Starts another server, and returns when it listens. The servers may not have connected to each other yet: that
    /// is known when messages arrive. Its log is written to `folder`.
    pub(crate) async fn add(
        &mut self,
        program: &Path,
        words: &[String],
        address: SocketAddr,
        folder: &Path,
        variables: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        let log = folder.join(format!("server-{}.log", self.addresses.len()));
        // This program first makes sure that it is killed with the benchmark, and then replaces itself by the server.
        let mut command = Command::new(env::current_exe()?);
        command.arg("server").arg(program).args(words).kill_on_drop(true);
        command.envs(variables.iter().copied());
        let output = File::create(&log)?;
        let mut process = command.stdout(output.try_clone()?).stderr(output).spawn()?;
        if let Err(err) = wait_until_listening(&mut process, address).await {
            let text = read_to_string(&log).unwrap_or_default();
            return Err(err.context(format!("output of {}:\n{text}", program.display())));
        }
        self.addresses.push(address);
        self.processes.push(process);
        Ok(())
    }

    /// CPU time used by the servers so far, in nanoseconds.
    pub(crate) fn cpu_ns(&self) -> anyhow::Result<u64> {
        let of_one = |process: &Process| cpu::of(process.id().context("a server has ended")?);
        self.processes.iter().map(of_one).sum()
    }
}

/// Returns a free address on the loopback interface.
pub(crate) fn free_address() -> SocketAddr {
    let ip = Ipv4Addr::LOCALHOST.into();
    SocketAddr::new(ip, port::free_on(&[ip]))
}

async fn wait_until_listening(process: &mut Process, address: SocketAddr) -> anyhow::Result<()> {
    let began = Instant::now();
    while TcpStream::connect(address).await.is_err() {
        if let Some(status) = process.try_wait()? {
            bail!("the server has exited: {status}");
        }
        if began.elapsed() > START_WITHIN {
            bail!("the server does not listen on {address}");
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
