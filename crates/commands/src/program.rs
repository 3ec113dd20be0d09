//! Runs and ends the programs of users, for `lock`, `reply`, `work`, watchers and checks.

pub(crate) mod errors;
mod family;
mod guard;
mod init;

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus};

use anyhow::{Context, bail};
use rustix::process::{Signal, WaitId, WaitIdOptions, getpgrp, waitid};
use signal_hook::consts::{SIGINT, SIGQUIT};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

pub(crate) use self::family::{Family, visit_descendants};
pub(crate) use self::guard::Guard;
use self::guard::Order;

pub(crate) const NO_TERMINAL: &str = "the command was ended, since it asks at the terminal, which it cannot have here";

/// Runs this process as a guard, or as the first process of a container. `None` if it is neither.
pub(crate) fn serve_if_meant_to(arguments: &[OsString]) -> Option<ExitCode> {
    if arguments.get(1).is_some_and(|first| first == guard::ARGUMENT) {
        guard::serve();
        return Some(ExitCode::SUCCESS);
    }
    rustix::process::getpid().is_init().then(|| init::serve(arguments))?
}

/// A command that starts this program again, even if an upgrade has replaced its file.
fn this_program() -> std::process::Command {
    const RUNNING_FILE: &str = "/proc/self/exe";
    let name = std::env::args_os().next().unwrap_or_default();
    let file = match Path::new(RUNNING_FILE).exists() {
        true => PathBuf::from(RUNNING_FILE),
        false => std::env::current_exe().unwrap_or_else(|_| name.clone().into()),
    };
    let mut command = std::process::Command::new(file);
    command.arg0(name);
    command
}

/// Whether a program can [share the terminal](Guard::run_at_terminal) of this process.
pub(crate) fn can_share_terminal() -> bool {
    let foreground = File::open("/dev/tty").map(rustix::termios::tcgetpgrp);
    foreground.is_ok_and(|group| group == Ok(getpgrp())) && family::can_be_searched()
}

/// Receives signals together with their origin.
pub(crate) type SentSignals = SignalsInfo<WithRawSiginfo>;

/// Whether a signal with this `si_code` comes from a key of the terminal, and so has reached the whole process group. On Linux, the
/// codes of the kernel are positive.
pub(crate) fn is_key(signal: i32, code: i32) -> bool {
    matches!(signal, SIGINT | SIGQUIT) && code > 0
}

impl Guard {
    /// Runs a program in a process group of its own, so that a Ctrl-C in the terminal does not reach it.
    pub(crate) fn run(&self, command: &mut Command) -> anyhow::Result<Running> {
        self.spawn(command.process_group(0), true)
    }

    /// Runs a program in this process's group, so that it can use the terminal, and gets its keys.
    pub(crate) fn run_at_terminal(&self, command: &mut Command) -> anyhow::Result<Running> {
        self.spawn(command, false)
    }

    fn spawn(&self, command: &mut Command, has_own_group: bool) -> anyhow::Result<Running> {
        let mut family = Family::marking(command);
        // The program runs before its id is known, and this process may be killed in between.
        self.tell(Order::Keep, &family);
        let child = command.spawn().inspect_err(|_| self.tell(Order::Forget, &family));
        let child = child.context("cannot run the command")?;
        family.leader = child.id().and_then(family::pid);
        family.group = family.leader.filter(|_| has_own_group);
        self.tell(Order::Keep, &family);
        Ok(Running {
            child,
            family,
            guard: self.clone(),
        })
    }
}

/// A program that runs. Dropping it before its end kills all that it has started. What it has left behind at its end stays.
pub(crate) struct Running {
    pub(crate) child: Child,
    pub(crate) family: Family,
    guard: Guard,
}

impl Running {
    /// Waits for the end of the program's first process. Cancel safe.
    ///
    /// Fails if the program uses the terminal from outside its foreground. It is stopped then, and would stand still unseen.
    pub(crate) async fn wait(&mut self) -> anyhow::Result<ExitStatus> {
        let mut changes = signal(SignalKind::child()).context("cannot listen for the end of the command")?;
        loop {
            if self.is_stopped_by_terminal() {
                bail!(NO_TERMINAL);
            }
            tokio::select! {
                exit = self.child.wait() => {
                    // Another process may get its id.
                    self.family.leader = None;
                    self.guard.tell(Order::Keep, &self.family);
                    return exit.context("cannot wait for the command");
                }
                _ = changes.recv() => {}
            }
        }
    }

    /// Writes its standard input, and [waits](Self::wait) for its end. The program need not read the input.
    pub(crate) async fn wait_with_input(&mut self, input: &[u8]) -> anyhow::Result<ExitStatus> {
        let stdin = self.child.stdin.take();
        let writing = async {
            if let Some(mut stdin) = stdin {
                let _ = stdin.write_all(input).await;
            }
        };
        tokio::select! {
            exit = self.wait() => exit,
            () = writing => self.wait().await,
        }
    }

    fn is_stopped_by_terminal(&self) -> bool {
        let Some(id) = self.child.id().and_then(family::pid) else {
            return false;
        };
        let stop = waitid(WaitId::Pid(id), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG);
        let cause = stop.ok().flatten().and_then(|stop| stop.stopping_signal());
        cause.is_some_and(|cause| [Signal::TTIN, Signal::TTOU].iter().any(|of| of.as_raw() == cause))
    }

    /// Kills all that the program has started. The guard searches for those that have left its group and lost their parent, since
    /// that takes a while.
    pub(crate) fn kill_all(&mut self) {
        self.family.leader = self.child.id().and_then(family::pid);
        self.family.kill_nearest();
        self.family.leader = None;
        self.guard.tell(Order::Kill, &self.family);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        match self.child.id() {
            Some(_) => self.kill_all(),
            None => self.guard.tell(Order::Forget, &self.family),
        }
    }
}
