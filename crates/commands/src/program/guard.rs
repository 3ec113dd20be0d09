//! The guard: a second process of this program, which kills the programs that still run when the first one ends, or is killed.
//!
//! It reads a line for each change, `ORDER MARK LEADER GROUP`, with 0 for an id that is not known. Its input ends with the first process.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{ChildStdin, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bellwether_lock::Mutex;
use rustix::process::Pid;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGUSR1, SIGUSR2};

use super::family::{Family, pid};
use super::this_program;

/// The first argument of a guard.
pub(super) const ARGUMENT: &str = "--guard-of-commands";
/// The time in which a program starts. Until then, its process does not show the mark.
const STARTS_WITHIN: Duration = Duration::from_secs(1);

/// The handle of a guard. Cheap to clone. The default has no process, and so guards nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Guard(Arc<Mutex<Option<ChildStdin>>>);

/// What the guard does with a family.
#[derive(Debug, Clone, Copy)]
pub(super) enum Order {
    /// Kills it at the end.
    Keep,
    Forget,
    Kill,
}

impl Guard {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let mut guard = this_program();
        // In a group of its own, no signal for the group of this process reaches it.
        guard.arg(ARGUMENT).process_group(0);
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let guard = guard.spawn().context("cannot start the process that guards commands")?;
        Ok(Self(Arc::new(Mutex::new(guard.stdin))))
    }

    pub(super) fn tell(&self, order: Order, family: &Family) {
        let [leader, group] = [family.leader, family.group].map(Pid::as_raw);
        let line = format!("{order:?} {} {leader} {group}\n", family.mark);
        if let Some(guard) = &mut *self.0.lock() {
            // Without a guard, a program still ends with its `Running`.
            let _ = guard.write_all(line.as_bytes());
        }
    }
}

/// The life of a guard.
#[expect(clippy::disallowed_methods, reason = "a guard has no runtime")]
pub(super) fn serve() {
    // These are meant for the first process, as by `kill -HUP $(pidof bellwether)`.
    for signal in [SIGHUP, SIGINT, SIGTERM, SIGUSR1, SIGUSR2] {
        let _ = signal_hook::flag::register(signal, Arc::default());
    }
    let mut kept = BTreeMap::new();
    for line in io::stdin().lines().map_while(Result::ok) {
        let Some((order, family)) = parse(&line) else { continue };
        kept.remove(&family.mark);
        match order {
            "Keep" => drop(kept.insert(family.mark.clone(), family)),
            "Kill" => family.kill(),
            _ => {}
        }
    }
    kept.values().for_each(Family::kill);
    kept.retain(|_, family| family.leader.or(family.group).is_none());
    if !kept.is_empty() {
        std::thread::sleep(STARTS_WITHIN);
        kept.values().for_each(Family::kill);
    }
}

fn parse(line: &str) -> Option<(&str, Family)> {
    let mut words = line.split(' ');
    let order = words.next()?;
    let family = Family {
        mark: words.next()?.to_owned(),
        leader: pid(words.next()?.parse().ok()?),
        group: pid(words.next()?.parse().ok()?),
    };
    Some((order, family))
}
