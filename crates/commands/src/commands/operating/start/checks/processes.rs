//! The processes of checks: the kernel kills them first if memory runs out, and none stays behind after a run that was cut short.

use std::fs;
use std::process::ExitStatus;
use std::sync::OnceLock;

use rustix::process::{Pid, Signal};
use tokio::process::Command;

use crate::program::{Guard, Running, visit_descendants};

/// Runs the commands of all checks.
#[derive(Default)]
pub(super) struct Processes {
    /// Started with the first command.
    guard: OnceLock<Guard>,
}

impl Processes {
    pub(super) fn run(&self, command: &mut Command) -> anyhow::Result<Running> {
        // A host that cannot spare a process for the guard needs its checks all the more.
        let guard = self.guard.get_or_init(|| Guard::start().unwrap_or_default());
        let running = guard.run(command)?;
        if let Some(id) = running.child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            // Later children inherit the score.
            visit_descendants(id, |id| drop(fs::write(format!("/proc/{id}/oom_score_adj"), "1000")));
        }
        Ok(running)
    }
}

/// Kills what a check has left behind. One that has ended by itself may leave a daemon, such as a shared connection of `ssh`.
pub(super) fn end(mut running: Running, exit: ExitStatus) {
    // A shell adds 128 to the signal that has killed its child.
    match exit.code().is_some_and(|code| code < 128) {
        true => running.family.signal_group(Signal::KILL),
        false => running.kill_all(),
    }
}
