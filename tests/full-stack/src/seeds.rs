//! Runs many seeds, each in its own process, several at a time.
//!
//! A separate process makes the run reproducible (see [`simulate`](crate::simulation::simulate)), does not affect other
//! seeds when it panics, and can be killed when it hangs.

use std::io::{self, Read};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use bellwether_lock::Mutex;
use bellwether_message::planted::Planted;
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};

use crate::outcome::Outcome;

/// Processor time after which a seed counts as hanging. It does not depend on what else the machine does.
const PROCESSOR_SECONDS: u64 = 120;
/// Real time after which a seed counts as hanging that uses no processor time. Seeds may run beside other tests, at the
/// lowest priority.
const SEED_WITHIN: Duration = Duration::from_mins(30);
/// How often a running process is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Runs all seeds, `at_once` at a time, with the executable `program`. Calls `failed` for each failed seed as soon as
/// it ends.
pub fn run(
    program: &Path,
    seeds: impl Iterator<Item = u64> + Send,
    at_once: usize,
    failed: impl Fn(u64, &[String]) + Sync,
) -> Outcome {
    let (seeds, sum) = (Mutex::new(seeds), Mutex::new(Outcome::default()));
    let work = || {
        loop {
            let Some(seed) = seeds.lock().next() else { return };
            let outcome = run_seed(program, seed, None).unwrap_or_else(|text| Outcome {
                seeds: 1,
                violations: vec![text],
                ..Outcome::default()
            });
            if !outcome.violations.is_empty() {
                failed(seed, &outcome.violations);
            }
            sum.lock().add(outcome);
        }
    };
    thread::scope(|scope| {
        for _ in 0..at_once.max(1) {
            scope.spawn(work);
        }
    });
    std::mem::take(&mut *sum.lock())
}

/// Returns the first of the seeds that fails with a planted bug, and a violation found in it.
pub fn first_failure(program: &Path, mut seeds: impl Iterator<Item = u64>, bug: Planted) -> Option<(u64, String)> {
    let failure = |seed| match run_seed(program, seed, Some(bug)) {
        Ok(outcome) => outcome.violations.into_iter().next(),
        Err(text) => Some(text),
    };
    seeds.find_map(|seed| Some((seed, failure(seed)?)))
}

fn run_seed(program: &Path, seed: u64, bug: Option<Planted>) -> Result<Outcome, String> {
    let bug = bug.map(|bug| format!("--bug={bug:?}"));
    let mut child = Command::new(program)
        .args(["--seed", &seed.to_string(), "--json"])
        .args(bug)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|err| format!("cannot start the process: {err}"))?;
    limit_processor_time(&child).map_err(|err| format!("cannot limit the time of the process: {err}"))?;
    let (out, errors) = (drain(child.stdout.take()), drain(child.stderr.take()));
    let ended = wait(&mut child).map_err(|err| format!("cannot wait for the process: {err}"));
    let text = |reader: thread::JoinHandle<Vec<u8>>| {
        let bytes = reader.join().unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    };
    let (out, errors) = (text(out), text(errors));
    let Some(status) = ended? else {
        return Err(format!("the process did not end within {SEED_WITHIN:?} of real time"));
    };
    if status.signal() == Some(Signal::XCPU.as_raw()) {
        return Err(format!(
            "the process did not end within {PROCESSOR_SECONDS} s of processor time"
        ));
    }
    serde_json::from_str(&out).map_err(|err| format!("the process ended without an outcome ({err}): {}", errors.trim()))
}

fn limit_processor_time(child: &Child) -> io::Result<()> {
    let limit = Rlimit {
        current: Some(PROCESSOR_SECONDS),
        maximum: getrlimit(Resource::Cpu).maximum,
    };
    prlimit(Some(Pid::from_child(child)), Resource::Cpu, limit)?;
    Ok(())
}

/// Reads an output to its end on a thread, so that its writer never blocks.
fn drain(output: Option<impl Read + Send + 'static>) -> thread::JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut output) = output {
            // If reading fails, the output so far is used.
            let _ = output.read_to_end(&mut bytes);
        }
        bytes
    })
}

/// Waits for the process to end. Returns `None` if it hung and was killed.
#[expect(
    clippy::disallowed_methods,
    reason = "there is no async runtime here that could be blocked"
)]
fn wait(child: &mut Child) -> io::Result<Option<ExitStatus>> {
    let deadline = Instant::now() + SEED_WITHIN;
    while child.try_wait()?.is_none() {
        if Instant::now() >= deadline {
            child.kill()?;
            child.wait()?;
            return Ok(None);
        }
        thread::sleep(POLL_INTERVAL);
    }
    child.try_wait()
}
