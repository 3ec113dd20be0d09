//! Finds the processes of a program: its process group, those with its mark in their environment, and the descendants of all these.
//! Without `/proc`, only the group is found.

use std::collections::BTreeSet;
use std::time::Duration;
use std::{fmt, fs};

use rustix::process::{Pid, Signal, getpgrp, kill_process, kill_process_group, test_kill_process_group};
use tokio::process::Command;

/// The most descendants that are found of one process.
const MAX_DESCENDANTS: usize = 1_024;
/// A process may fork while it is killed, so the search is repeated this often, with these pauses.
const KILL_ROUNDS: usize = 20;
const KILL_PAUSE: Duration = Duration::from_millis(10);

/// All processes of one run of a program.
#[derive(Debug, Clone)]
pub(crate) struct Family {
    /// `NAME=VALUE` of a variable that they inherit.
    pub(super) mark: String,
    /// The first process, while it runs.
    pub(super) leader: Option<Pid>,
    /// Their process group, unless they share that of this process.
    pub(super) group: Option<Pid>,
}

/// A process that has not ended.
#[derive(Debug)]
pub(crate) struct Process {
    id: Pid,
    group: i32,
    name: String,
}

impl Family {
    /// The family of a command that is about to be run.
    pub(super) fn marking(command: &mut Command) -> Self {
        // The name differs, so that nested runs keep all their marks. Variables that begin with `BELLWETHER_` are settings.
        let variable = format!("RUN_OF_BELLWETHER_{}", rand::random::<u64>());
        command.env(&variable, "1");
        Self {
            mark: format!("{variable}=1"),
            leader: None,
            group: None,
        }
    }

    /// Whether any process is left in the program's group.
    pub(crate) fn has_group_members(&self) -> bool {
        match self.group {
            Some(group) if test_kill_process_group(group) == Err(rustix::io::Errno::SRCH) => false,
            // Zombies count for the test above, and not every container has a process that reaps them.
            _ => !can_be_searched() || !self.group_members().is_empty(),
        }
    }

    /// The processes that are left in the program's group.
    pub(crate) fn group_members(&self) -> Vec<Process> {
        let (mut members, group) = match self.group {
            Some(group) => (Vec::from_iter(all_processes()), group),
            None => (self.members(), getpgrp()),
        };
        members.retain(|process| process.group == group.as_raw_pid());
        members
    }

    /// All its processes. Reads a file of each process of the host.
    pub(crate) fn members(&self) -> Vec<Process> {
        let mut all = Vec::from_iter(all_processes());
        let mut found = BTreeSet::new();
        for process in &all {
            let is_in_group = self.group.is_some_and(|group| group.as_raw_pid() == process.group);
            let is_ours = || is_in_group || self.leader == Some(process.id) || self.has_marked(process.id);
            if !found.contains(&process.id.as_raw_pid()) && is_ours() {
                visit_descendants(process.id, |id| found.extend([id.as_raw_pid()]));
            }
        }
        all.retain(|process| found.contains(&process.id.as_raw_pid()));
        all
    }

    fn has_marked(&self, id: Pid) -> bool {
        let variables = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        let mut variables = variables.split(|byte| *byte == 0);
        variables.any(|variable| variable == self.mark.as_bytes())
    }

    /// Sends a signal to the first process, if that runs. Here and below, errors are ignored: a process may have ended.
    pub(crate) fn signal_leader(&self, signal: Signal) {
        if let Some(leader) = self.leader {
            let _ = kill_process(leader, signal);
        }
    }

    /// Sends a signal to the program's group, as a terminal does.
    pub(crate) fn signal_group(&self, signal: Signal) {
        match self.group {
            Some(group) => drop(kill_process_group(group, signal)),
            None => self.group_members().iter().for_each(|process| process.signal(signal)),
        }
    }

    /// Kills the program's own group, and the descendants of its first process. Quick, since it searches for nothing.
    pub(crate) fn kill_nearest(&self) {
        // All are listed first, since the children of a dead process get another parent.
        let mut descendants = Vec::new();
        if let Some(leader) = self.leader {
            visit_descendants(leader, |id| descendants.push(id));
        }
        if let Some(group) = self.group {
            let _ = kill_process_group(group, Signal::KILL);
        }
        for id in descendants {
            let _ = kill_process(id, Signal::KILL);
        }
    }

    /// Kills all its processes. May block for a moment.
    #[expect(
        clippy::disallowed_methods,
        reason = "only a guard and `lock` call it, and neither has a node"
    )]
    pub(crate) fn kill(&self) {
        let mut members = self.members();
        self.kill_nearest();
        for _ in 0..KILL_ROUNDS {
            if members.is_empty() {
                return;
            }
            members.iter().for_each(|process| process.signal(Signal::KILL));
            std::thread::sleep(KILL_PAUSE);
            members = self.members();
        }
    }
}

impl Process {
    /// `None` for a zombie.
    fn read(id: Pid) -> Option<Self> {
        // `ID (NAME) STATE PARENT GROUP …`, where the name may have any bytes.
        let status = fs::read(format!("/proc/{id}/stat")).ok()?;
        let status = String::from_utf8_lossy(&status);
        let (name, fields) = status.split_once('(')?.1.rsplit_once(") ")?;
        let mut fields = fields.split(' ');
        fields.next().filter(|state| *state != "Z")?;
        Some(Self {
            id,
            group: fields.nth(1)?.parse().ok()?,
            name: name.to_owned(),
        })
    }

    pub(crate) fn runs(&self) -> bool {
        Self::read(self.id).is_some()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let _ = kill_process(self.id, signal);
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (process {})", self.name, self.id)
    }
}

/// Visits a process and its descendants, each before its children are listed.
pub(crate) fn visit_descendants(first: Pid, mut visit: impl FnMut(Pid)) {
    let mut waiting = Vec::from_iter(can_be_searched().then_some(first));
    for _ in 0..MAX_DESCENDANTS {
        let Some(id) = waiting.pop() else { return };
        visit(id);
        let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
        waiting.extend(children.split_whitespace().filter_map(|child| pid(child.parse().ok()?)));
    }
}

/// Whether `/proc` is that of this process's namespace. Otherwise its numbers mean other processes here.
pub(super) fn can_be_searched() -> bool {
    fs::read_link("/proc/self").is_ok_and(|own| own.to_str() == Some(std::process::id().to_string().as_str()))
}

fn all_processes() -> impl Iterator<Item = Process> {
    let folder = fs::read_dir("/proc").ok().filter(|_| can_be_searched());
    let entries = folder.into_iter().flatten().flatten();
    entries.filter_map(|entry| Process::read(pid(entry.file_name().to_str()?.parse().ok()?)?))
}

pub(super) fn pid(id: u32) -> Option<Pid> {
    Pid::from_raw(id.try_into().ok()?)
}
