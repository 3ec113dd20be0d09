//! The first process of a container. The kernel gives it only the signals for which it has a handler, and makes it the parent of all
//! orphans. So it runs the command in a second process, passes signals on, and reaps.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use rustix::process::{Signal, WaitOptions, kill_process, wait};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

use super::family::pid;
use super::{SentSignals, is_key, this_program};
use crate::failure::code_of_exit;

/// Returns the exit code of the command; `None` if there can be no second process, so that this one has to run it.
pub(super) fn serve(arguments: &[OsString]) -> Option<ExitCode> {
    let mut signals = SentSignals::new([SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2]).ok()?;
    let command = pid(this_program().args(arguments.iter().skip(1)).spawn().ok()?.id())?;
    for sent in signals.forever() {
        while let Ok(Some((ended, status))) = wait(WaitOptions::NOHANG) {
            if ended == command {
                return Some(code_of_exit(ExitStatus::from_raw(status.as_raw())).into());
            }
        }
        // A terminal sends its keys to both processes, and a second Ctrl-C ends a node at once.
        let is_passed_on = sent.si_signo != SIGCHLD && !is_key(sent.si_signo, sent.si_code);
        if let Some(signal) = Signal::from_named_raw(sent.si_signo).filter(|_| is_passed_on) {
            let _ = kill_process(command, signal);
        }
    }
    Some(ExitCode::FAILURE)
}
