//! The command by which a node is started.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::Process;
use crate::deadline::eventually;
use crate::log::Log;
use crate::net::Net;
use crate::program::{self, Finished, address};

/// The HTTP port of nodes that have a host of their own.
const HTTP_PORT: u16 = 7480;

/// The command line and environment of a node that is not started yet.
#[derive(Debug)]
#[must_use = "the node is only started by `start`"]
pub struct NodeCommand {
    name: String,
    command: Command,
    /// The address of the node's lab, with port 0.
    any_port: SocketAddr,
    listen: Option<String>,
    http: String,
    log: Log,
}

impl NodeCommand {
    pub(crate) fn new(name: &str, any_port: SocketAddr, data: &Path, log: Log) -> Self {
        let mut command = program::bellwether();
        command.args(["start", "--name", name, "--data-dir"]).arg(data);
        // Tests must receive only messages that they published themselves.
        command.env("BELLWETHER_INTEGRATION_ENABLED", "false");
        command.envs(program::WITHOUT_HOST);
        Self {
            name: name.to_owned(),
            command,
            any_port,
            listen: Some(any_port.to_string()),
            http: any_port.to_string(),
            log,
        }
    }

    /// Sets the address on which to listen for nodes.
    pub fn listen(mut self, address: impl ToString) -> Self {
        self.listen = Some(address.to_string());
        self
    }

    /// Leaves it to the node where it listens for nodes.
    pub fn without_listen(mut self) -> Self {
        self.listen = None;
        self
    }

    /// Sets the address on which to listen for HTTP clients.
    pub fn http(mut self, address: impl ToString) -> Self {
        self.http = address.to_string();
        self
    }

    /// Adds a listener for NATS clients.
    pub fn nats(self, address: impl ToString) -> Self {
        self.option("--nats", address.to_string())
    }

    /// Adds a listener for NATS clients on a free port of the lab's address.
    pub fn with_nats(self) -> Self {
        let address = self.any_port;
        self.nats(address)
    }

    /// Adds a seed, as given on the command line.
    pub fn seed(self, address: impl ToString) -> Self {
        self.option("--seed", address.to_string())
    }

    /// Sets the configuration file.
    pub fn config(self, file: &Path) -> Self {
        self.option("--config", file)
    }

    /// Sets the working directory, from which the relative paths in a configuration file count.
    pub fn in_folder(mut self, folder: &Path) -> Self {
        self.command.current_dir(folder);
        self
    }

    /// Replaces the lab's cluster secret.
    pub fn secret(mut self, secret: &str) -> Self {
        self.command.env("SECRET_KEY_BASE", secret);
        self
    }

    /// Removes the cluster secret.
    pub fn without_secret(mut self) -> Self {
        self.command.env_remove("SECRET_KEY_BASE");
        self
    }

    /// Lets the node publish messages about itself and others, which nodes of tests do not do by default.
    pub fn with_integration(self) -> Self {
        self.variable("BELLWETHER_INTEGRATION_ENABLED", "true")
    }

    /// Runs another program, such as that of the last release.
    pub fn program(self, program: &Path) -> Self {
        self.run_by(Command::new(program))
    }

    /// Runs the node on a host of a test network, and listens there, also for clients of other hosts.
    pub fn on_host(mut self, net: &Net, host: &str) -> Self {
        self.command.env("BELLWETHER_INSECURE_DOORS", "true");
        self.listen = Some(net.address(host).to_string());
        self.http = SocketAddr::new(net.ip(host), HTTP_PORT).to_string();
        let program = self.command.as_std().get_program().to_owned();
        self.run_by(net.program(host, program))
    }

    /// Runs the node in the cgroup with this folder.
    pub fn in_cgroup(self, folder: &Path) -> Self {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"echo $$ >"$0/cgroup.procs" && exec "$@""#]);
        shell.arg(folder).arg(self.command.as_std().get_program());
        self.run_by(shell)
    }

    /// Replaces the beginning of the command line.
    fn run_by(mut self, mut command: Command) -> Self {
        let planned = self.command.as_std();
        command.args(planned.get_args());
        if let Some(folder) = planned.get_current_dir() {
            command.current_dir(folder);
        }
        for (name, value) in planned.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        self.command = command;
        self
    }

    /// Sets an environment variable.
    pub fn variable(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Adds a command line argument.
    pub fn argument(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.command.arg(argument);
        self
    }

    /// Adds a command line option with its value.
    pub fn option(self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.argument(name).argument(value)
    }

    /// Starts the node and waits until it reports that it has started. Tries again if another process uses its port at
    /// the moment.
    pub async fn start(mut self) -> Process {
        self.complete().stdin(Stdio::null()).stdout(Stdio::null());
        self.command.stderr(self.log.stdio());
        let mut earlier = self.log.text().len();
        let mut child = program::start(&mut self.command);
        let what = format!("{} starts", self.name);
        let started = eventually(&what, async || {
            let ended = child.try_wait().expect("the state of a child is known");
            let text = self.log.text();
            let written = text.get(earlier..).unwrap_or_default();
            if ended.is_some() && written.contains("already in use") {
                earlier = text.len();
                child = program::start(&mut self.command);
                return None;
            }
            // A node that the mesh refuses may start and end between two looks.
            let started = written.lines().find(|line| line.contains(" started "));
            assert!(started.is_some() || ended.is_none(), "{what}: {ended:?}: {written}");
            started.map(str::to_owned)
        })
        .await;
        Process {
            name: self.name,
            child,
            log: self.log,
            mesh: address(&started, "mesh=\""),
            http: address(&started, "http=\"http://"),
            nats: address(&started, "nats=\"nats://"),
        }
    }

    /// Runs a node that is expected to fail to start, until it exits.
    pub async fn fail(mut self) -> Finished {
        self.complete();
        Finished::of(&mut self.command).await
    }

    fn complete(&mut self) -> &mut Command {
        let Self {
            command, listen, http, ..
        } = self;
        command
            .args(listen.iter().flat_map(|listen| ["--listen", listen]))
            .args(["--http", http])
    }
}
