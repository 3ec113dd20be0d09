//! The processes of checks: the kernel kills them first if memory runs out, and none stays behind after a run that was cut
//! short. Without `/proc`, only the process group of a command is killed.

use std::collections::BTreeSet;
use std::fs;
use std::process::ExitStatus;
use std::sync::{Arc, OnceLock};

use bellwether_lock::Mutex;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, waitpid};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::task::AbortOnDropHandle;

use crate::commands::messaging::message_command::{Guard, Running};

/// Runs that wait for the search for their processes: two for each check. Further runs are not searched for.
const MAX_WAITING: usize = 512;
/// Processes of a run that are found by their parents.
const MAX_FAMILY: usize = 1_024;

/// The ids of the commands whose exit status a check waits for.
type Awaited = Arc<Mutex<BTreeSet<u32>>>;

/// Runs the commands of all checks.
pub(super) struct Processes {
    /// Started with the first command.
    guard: OnceLock<Guard>,
    awaited: Awaited,
    /// Takes the marks of the runs that were cut short.
    cut_short: mpsc::Sender<String>,
    _reaping: AbortOnDropHandle<()>,
}

/// One run of a command. Dropping it before its end kills all its processes.
pub(super) struct Run<'a> {
    pub(super) running: Running,
    processes: &'a Processes,
    id: Option<u32>,
    /// Whether the command has ended by itself. It may then leave a daemon, such as a shared connection of `ssh`.
    has_ended: bool,
}

impl Processes {
    pub(super) fn start() -> Self {
        let ((cut_short, marks), awaited) = (mpsc::channel(MAX_WAITING), Awaited::default());
        // Ends with the last sender.
        tokio::spawn(kill_marked(marks));
        Self {
            guard: OnceLock::new(),
            _reaping: AbortOnDropHandle::new(tokio::spawn(reap_orphans(awaited.clone()))),
            awaited,
            cut_short,
        }
    }

    pub(super) fn run(&self, command: &mut Command) -> anyhow::Result<Run<'_>> {
        // An image without a shell runs commands, too.
        let guard = self.guard.get_or_init(|| Guard::start().unwrap_or_default());
        let mut awaited = self.awaited.lock();
        let running = guard.run(command)?;
        let id = running.child.id();
        awaited.extend(id);
        // Later children inherit the score.
        visit_family(id, |id| drop(fs::write(format!("/proc/{id}/oom_score_adj"), "1000")));
        Ok(Run {
            has_ended: false,
            running,
            processes: self,
            id,
        })
    }
}

impl Run<'_> {
    pub(super) fn end(mut self, exit: ExitStatus) {
        self.running.kill_rest();
        // A shell adds 128 to the signal that has killed its child.
        self.has_ended = exit.code().is_some_and(|code| code < 128);
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        // All are listed first, since the children of a dead process get another parent.
        let mut family = Vec::new();
        visit_family(self.running.child.id(), |id| family.push(id));
        family.into_iter().for_each(kill);
        self.processes.awaited.lock().retain(|id| Some(*id) != self.id);
        if !self.has_ended {
            let _ = self.processes.cut_short.try_send(self.running.mark.clone());
        }
    }
}

/// Visits a process and its descendants, each before its children are listed.
fn visit_family(first: Option<u32>, mut visit: impl FnMut(u32)) {
    let mut waiting = Vec::from_iter(first.filter(|_| is_proc_ours()));
    for _ in 0..MAX_FAMILY {
        let Some(id) = waiting.pop() else { return };
        visit(id);
        let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
        waiting.extend(
            children
                .split_whitespace()
                .filter_map(|child| child.parse::<u32>().ok()),
        );
    }
}

async fn kill_marked(mut waiting: mpsc::Receiver<String>) {
    let mut received = Vec::new();
    while waiting.recv_many(&mut received, MAX_WAITING).await > 0 {
        let marks = BTreeSet::from_iter(received.drain(..).map(String::into_bytes));
        let is_marked = move |id: &u32| {
            let variables = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
            variables
                .split(|byte| *byte == 0)
                .any(|variable| marks.contains(variable))
        };
        // Fails only while the runtime ends.
        let _ = spawn_blocking(move || all_processes().filter(is_marked).for_each(kill)).await;
    }
}

/// The first process of a container inherits all orphans, which stay as zombies until it waits for them.
async fn reap_orphans(awaited: Awaited) {
    let Some(Ok(mut ends)) = getpid().is_init().then(|| signal(SignalKind::child())) else {
        return;
    };
    while ends.recv().await.is_some() {
        let awaited = awaited.lock();
        for other in all_processes().filter(|id| !awaited.contains(id)).filter_map(pid) {
            let _ = waitpid(Some(other), WaitOptions::NOHANG);
        }
    }
}

/// Whether `/proc` is that of this process's namespace. Otherwise its numbers mean other processes here.
fn is_proc_ours() -> bool {
    fs::read_link("/proc/self").is_ok_and(|own| own.to_str() == Some(std::process::id().to_string().as_str()))
}

fn all_processes() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc")
        .into_iter()
        .filter(|_| is_proc_ours())
        .flatten()
        .flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

fn kill(id: u32) {
    if let Some(pid) = pid(id) {
        // It may have ended.
        let _ = kill_process(pid, Signal::KILL);
    }
}

fn pid(id: u32) -> Option<Pid> {
    Pid::from_raw(id.try_into().ok()?)
}
