//! The command that runs under a lock: its signals, its exit code and its end.

use std::ffi::OsString;
use std::future::poll_fn;
use std::io::{self, IsTerminal};
use std::process::Stdio;
use std::task::Poll;
use std::time::Duration;

use anyhow::Context;
use rustix::process::Signal;
use tokio::process::Command;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep};

use crate::failure::{Failure, code_of_start, end_after_interrupt, print_stderr};
use crate::lock_notes;
use crate::output::printable;
use crate::program::{Guard, NO_TERMINAL, Running, SentSignals, can_share_terminal, is_key};

/// Longest time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(2);
/// The lock is held this long for processes that the command has left in its group. The shorter wait is reported.
const REST_WITHIN: Duration = Duration::from_mins(10);
const REPORT_REST_AFTER: Duration = Duration::from_secs(10);
/// The shortest and the longest pause between two looks at them.
const LOOK_AFTER: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));
/// The signals that this process takes while the command runs. Those that stop a process would stop the renewals, but not the command.
const TAKEN: [Signal; 8] = [
    Signal::TERM,
    Signal::INT,
    Signal::QUIT,
    Signal::USR1,
    Signal::USR2,
    Signal::TSTP,
    Signal::TTIN,
    Signal::TTOU,
];

pub(super) struct LockedCommand {
    running: Running,
    signals: Signals,
    /// Whether it is in this process's group, where it gets the keys of the terminal itself.
    has_terminal: bool,
    /// Tells these keys from the same signals of a program.
    keys: SentSignals,
    is_interrupted: bool,
}

struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    fn take(&mut self, signal: Signal) -> anyhow::Result<()> {
        let listener = unix::signal(SignalKind::from_raw(signal.as_raw()));
        self.0.push((signal, listener.context("cannot listen for signals")?));
        Ok(())
    }

    /// Cancel safe.
    async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut all = self.0.iter_mut();
            let received = all.find_map(|(signal, listener)| listener.poll_recv(context).is_ready().then_some(*signal));
            received.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl LockedCommand {
    pub(super) fn start(guard: &Guard, words: &[OsString], revision: u64) -> Result<Self, Failure> {
        // Handlers run in this order, so the origin of a signal is known when it is taken.
        let keys =
            SentSignals::new([Signal::INT.as_raw(), Signal::QUIT.as_raw()]).context("cannot listen for signals")?;
        let mut signals = Signals(Vec::new());
        TAKEN.into_iter().try_for_each(|signal| signals.take(signal))?;
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        command.env("BELLWETHER_LOCK_REVISION", revision.to_string());
        // A lock within the command says nothing about whether the job has run.
        command.env_remove(lock_notes::VARIABLE);
        let has_terminal = can_share_terminal();
        // In the background, a program such as `ssh` would be stopped at its first read.
        if !has_terminal && io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        let running = match has_terminal {
            true => guard.run_at_terminal(&mut command),
            false => guard.run(&mut command),
        };
        let running = running.map_err(|err| match err.downcast::<io::Error>() {
            Ok(err) => {
                print_stderr(printable(&format!("error: cannot run `{}`: {err}", words[0].display())));
                let code = code_of_start(&err);
                Failure::Reported { code }
            }
            Err(err) => err.into(),
        })?;
        // Only now, so that under `nohup` the command inherits that SIGHUP is ignored.
        signals.take(Signal::HUP)?;
        Ok(Self {
            running,
            signals,
            has_terminal,
            keys,
            is_interrupted: false,
        })
    }

    /// Passes signals on until the command has ended and its process group is empty. Returns its outcome as this program's. After an
    /// error, it has to be [ended](Self::end).
    pub(super) async fn wait(&mut self) -> anyhow::Result<Result<(), Failure>> {
        let exit = loop {
            tokio::select! {
                signal = self.signals.next() => self.pass_on(signal)?,
                exit = self.running.wait() => break exit?,
            }
        };
        self.wait_for_rest().await?;
        // A Ctrl-C may have arrived that was not taken yet.
        self.is_interrupted |= self.keys.pending().any(|sent| sent.si_signo == Signal::INT.as_raw());
        Ok(end_after_interrupt(exit, self.is_interrupted))
    }

    /// A script may end before its last processes, such as the `gzip` of `> >(gzip)`, or a daemon that is stopping.
    async fn wait_for_rest(&mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut is_reported = false;
        while self.running.family.has_group_members() {
            if began.elapsed() >= REST_WITHIN {
                anyhow::bail!(
                    "ten minutes after the end of the command, its last processes were ended: {}",
                    self.rest()
                );
            }
            if began.elapsed() >= REPORT_REST_AFTER && !std::mem::replace(&mut is_reported, true) {
                let words = format!("the command has ended; holding the lock for {}", self.rest());
                // A full pipe must not block the renewals.
                tokio::task::spawn_blocking(move || print_stderr(words));
            }
            tokio::select! {
                signal = self.signals.next() => self.pass_on(signal)?,
                () = sleep((began.elapsed() / 4).clamp(LOOK_AFTER.0, LOOK_AFTER.1)) => {}
            }
        }
        Ok(())
    }

    fn rest(&self) -> String {
        let names = Vec::from_iter(self.running.family.group_members().iter().map(ToString::to_string));
        match names.is_empty() {
            true => "its process group".to_owned(),
            false => printable(&names.join(", ")).into_owned(),
        }
    }

    /// Ends all that the command has started, also in other process groups, by `deadline` at the latest.
    pub(super) async fn end(mut self, deadline: Instant) {
        let deadline = deadline.min(Instant::now() + GRACE);
        // Listed first, since a process without the mark is found only while its parent runs.
        let members = self.running.family.members();
        // A stopped process would not act on the first signal.
        for signal in [Signal::TERM, Signal::CONT] {
            match members.is_empty() {
                true => self.running.family.signal_group(signal),
                false => members.iter().for_each(|process| process.signal(signal)),
            }
        }
        while Instant::now() < deadline {
            // The command counts as a member of its group until its exit code is fetched.
            let has_ended = matches!(self.running.child.try_wait(), Ok(Some(_)));
            if has_ended && !self.running.family.has_group_members() && !members.iter().any(|process| process.runs()) {
                break;
            }
            sleep(LOOK_AFTER.0).await;
        }
        let left = members.iter().filter(|process| process.runs());
        left.for_each(|process| process.signal(Signal::KILL));
        self.running.family.kill();
    }

    /// Fails if the command wants the terminal, which this process has lost meanwhile.
    fn pass_on(&mut self, signal: Signal) -> anyhow::Result<()> {
        let family = &self.running.family;
        self.is_interrupted |= signal == Signal::INT;
        let mut was_sent_to_us = || {
            self.keys
                .pending()
                .fold(false, |was, sent| was | !is_key(sent.si_signo, sent.si_code))
        };
        match signal {
            Signal::TTIN | Signal::TTOU => anyhow::ensure!(!self.has_terminal, NO_TERMINAL),
            // After Ctrl-Z, it would stand still with the lock held.
            Signal::TSTP if self.has_terminal => family.signal_group(Signal::CONT),
            Signal::TSTP => {}
            Signal::INT | Signal::QUIT if self.has_terminal && !was_sent_to_us() => {}
            Signal::TERM | Signal::INT | Signal::QUIT => {
                family.signal_group(signal);
                // A stopped process would not act on it.
                family.signal_group(Signal::CONT);
            }
            // They ask a daemon for something, and would end its children.
            _ => family.signal_leader(signal),
        }
        Ok(())
    }
}
