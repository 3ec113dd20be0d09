//! The program under test: where it is, and how to run it.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{ExitStatus, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use crate::deadline::{soon, under_load};
use crate::net::Net;

/// From this size on, the input of a command is a load: an unoptimised node takes seconds for it.
const LOAD_BYTES: usize = 1024 * 1024;
/// Variables with which a node leaves alone the mounts and units of the machine that runs the tests.
pub const WITHOUT_HOST: [(&str, &str); 2] = [
    ("BELLWETHER_REPORTERS_MOUNTS", "false"),
    ("BELLWETHER_REPORTERS_UNITS", "false"),
];

/// Returns a command for the program `bellwether`, without the settings in this test's environment.
pub fn bellwether() -> Command {
    let mut command = Command::new(find_built("bellwether"));
    remove_settings(&mut command);
    command
}

/// Returns a command for the program `bellwether` on a host of a test network.
pub fn bellwether_at(net: &Net, host: &str) -> Command {
    let mut command = net.program(host, find_built("bellwether"));
    remove_settings(&mut command);
    command
}

/// Returns a command that runs a shell line as a user would type it, with `bellwether` in the path.
pub fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.arg("-c").arg(line);
    remove_settings(&mut command);
    let folder = find_built("bellwether").parent().map(PathBuf::from).unwrap_or_default();
    let paths = std::env::var_os("PATH").unwrap_or_default();
    let paths = std::iter::once(folder).chain(std::env::split_paths(&paths));
    command.env(
        "PATH",
        std::env::join_paths(paths).expect("the paths come from a valid PATH"),
    );
    command
}

/// Returns a [`shell`] whose script may start nodes. The script has to end with its input. The nodes then end with it, also
/// after a panic of the test.
pub fn terminal(script: &str) -> Command {
    let mut command = shell(&format!("trap 'kill -KILL 0' EXIT\n{script}"));
    command.process_group(0).stdin(Stdio::piped());
    command
}

/// The exit code and output of a command.
#[derive(Debug)]
pub struct Finished {
    /// The exit code; `None` if a signal ended the command.
    pub code: Option<i32>,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl Finished {
    /// Runs a command until it exits.
    pub async fn of(command: &mut Command) -> Self {
        Self::reading(command, b"").await
    }

    /// Runs a command until it exits, with `input` on its standard input.
    pub async fn reading(command: &mut Command, input: &[u8]) -> Self {
        let mut child = spawn(command.stdin(Stdio::piped()));
        let mut stdin = child.stdin.take().expect("stdin is piped");
        // A command that exits before it has read all its input is not an error.
        let feed = async move { stdin.write_all(input).await.ok() };
        let exit = async {
            if input.len() < LOAD_BYTES {
                return Self::from_child(child).await;
            }
            let output = under_load("the command exits", child.wait_with_output()).await;
            output.expect("the command's output can be read").into()
        };
        tokio::join!(exit, feed).0
    }

    /// Waits for a command started by [`spawn`] to exit.
    pub async fn from_child(child: Child) -> Self {
        let output = soon("the command exits", child.wait_with_output()).await;
        output.expect("the command's output can be read").into()
    }

    /// Panics unless the exit code is `code` and standard error contains all of `words`.
    pub fn expect(&self, code: i32, words: &[&str]) {
        assert_eq!(self.code, Some(code), "{self:#?}");
        for words in words {
            assert!(
                self.stderr.contains(words),
                "`{words}` is missing on standard error: {self:#?}"
            );
        }
    }

    /// The standard output as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|err| panic!("{err}: {self:#?}"))
    }

    /// The last line of the standard output.
    pub fn last_line(&self) -> &str {
        self.stdout.lines().last().unwrap_or_default()
    }
}

impl From<Output> for Finished {
    fn from(output: Output) -> Self {
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("the program writes UTF-8");
        Self {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }
}

/// Starts a command with its output piped, for [`Finished::from_child`]. It is killed when dropped.
pub fn spawn(command: &mut Command) -> Child {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    start(command)
}

/// Starts a command. It is killed when dropped.
pub(crate) fn start(command: &mut Command) -> Child {
    command.kill_on_drop(true);
    match command.spawn() {
        Ok(child) => child,
        Err(err) => panic!("cannot start {command:?}: {err}"),
    }
}

/// Returns the address that follows `label` in the log line of a node that has started; `None` if it is `off`.
pub fn address(line: &str, label: &str) -> Option<SocketAddr> {
    let (_, rest) = line.split_once(label)?;
    rest.split('"').next()?.parse().ok()
}

/// Sends a signal to a running command.
pub fn signal(child: &Child, signal: Signal) {
    let id = child.id().expect("a command that has not been waited for");
    let pid = i32::try_from(id)
        .ok()
        .and_then(Pid::from_raw)
        .expect("the system gives valid ids");
    kill_process(pid, signal).unwrap_or_else(|err| panic!("cannot send {signal:?} to {pid:?}: {err}"));
}

/// Returns the exit code of a process that was not ended by a signal.
pub(crate) fn code(status: ExitStatus) -> i32 {
    status.code().unwrap_or_else(|| panic!("ended by a signal: {status}"))
}

/// Finds an installed program, also where Debian installs servers, which is not in every user's path.
pub fn find_installed(program: &str) -> Option<PathBuf> {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&paths).chain(["/usr/sbin".into()]);
    let mut files = folders.map(|folder| folder.join(program));
    files.find(|file| file.is_file())
}

/// Returns the output of an installed program for `--version`.
pub async fn version(program: &str) -> Option<String> {
    let mut command = Command::new(find_installed(program)?);
    let output = command.arg("--version").output().await.ok()?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Finds a program in the build folder of the running test: `target/debug/bellwether` for `target/debug/deps/<test>`.
pub fn find_built(program: &str) -> PathBuf {
    let test = std::env::current_exe().expect("the path of a running test is known");
    let name = format!("{program}{}", std::env::consts::EXE_SUFFIX);
    let found = test.ancestors().skip(1).map(|folder| folder.join(&name));
    found.into_iter().find(|file| file.is_file()).unwrap_or_else(|| {
        panic!(
            "{program} is not built for {}: run `cargo build` with the same profile first",
            test.display()
        )
    })
}

fn remove_settings(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if is_setting(&name) {
            command.env_remove(name);
        }
    }
}

fn is_setting(variable: &OsStr) -> bool {
    let name = variable.to_string_lossy();
    // A user's `no_proxy` does not name the addresses of labs.
    let is_proxy = name.to_lowercase().ends_with("_proxy");
    name.starts_with("BELLWETHER_") || name.starts_with("SECRET_KEY_BASE") || is_proxy
}
