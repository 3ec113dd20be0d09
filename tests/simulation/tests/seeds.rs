//! Tests of the simulation itself, and seeds that once found a bug.

use std::path::{Path, PathBuf};
use std::process::Command;

use bellwether_simulation::{ReplicationRun, Run, WorkRun, cluster_keys};

/// Seeds that failed before a fix, one per line with the failure.
const REGRESSIONS: &str = include_str!("../regressions");

/// I16. It runs two processes, since hash seeds and addresses differ between processes.
#[test]
fn the_same_seed_gives_the_same_history_in_two_processes() {
    let directory = std::env::temp_dir().join(format!("bellwether-simulation-{}", std::process::id()));
    std::fs::create_dir_all(&directory).expect("the scratch directory can be created");
    for seed in [3, 33, 64] {
        let [one, other] = ["one", "other"].map(|name| history(seed, &directory.join(name)));
        assert!(one.len() > 20_000, "seed {seed} wrote only {} bytes", one.len());
        assert!(one == other, "I16: seed {seed} gave two different histories");
    }
    std::fs::remove_dir_all(&directory).expect("the scratch directory can be removed");
}

fn history(seed: u64, path: &Path) -> Vec<u8> {
    let status = Command::new(PathBuf::from(env!("CARGO_BIN_EXE_simulate")))
        .args(["--seed", &seed.to_string(), "--events"])
        .arg(path)
        .output()
        .expect("the simulation starts");
    assert!(status.status.success(), "{}", String::from_utf8_lossy(&status.stdout));
    std::fs::read(path).expect("the history can be read")
}

#[test]
fn seeds_that_once_failed_pass() {
    let keys = cluster_keys();
    let lines = REGRESSIONS
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    for line in lines {
        let seed: u64 = line
            .split_whitespace()
            .next()
            .and_then(|word| word.parse().ok())
            .expect("the line begins with a seed");
        if let Err(failure) = Run::new(seed, &keys).check() {
            panic!("{line}\n{failure}");
        }
    }
}

#[test]
fn the_first_seeds_pass() {
    let keys = cluster_keys();
    for seed in 0..20 {
        let run = Run::new(seed, &keys);
        if let Err(failure) = run.check() {
            panic!("seed {seed}: {failure}");
        }
        assert!(
            run.tally.steps >= 2_000,
            "seed {seed} took only {} steps",
            run.tally.steps
        );
    }
}

#[test]
fn work_groups_lose_nothing_and_keep_the_order_of_each_key() {
    // The last ones have once found that a node which crashed soon after it had its messages back from copies forgot
    // them.
    for seed in (0..200).chain([10_021, 17_987, 18_051]) {
        match WorkRun::new(seed).check() {
            Ok(report) => assert!(
                report.jobs >= report.jobs_due && report.jobs_due > 20,
                "seed {seed}: {report}"
            ),
            Err(failure) => panic!("seed {seed}: {failure}"),
        }
    }
}

#[test]
fn a_stream_keeps_what_was_committed_at_every_later_home() {
    let mut committed = 0;
    for seed in 0..200 {
        let run = ReplicationRun::new(seed);
        if let Err(failure) = run.check() {
            panic!("seed {seed}: {failure}");
        }
        committed += run.committed;
    }
    assert!(committed > 1_000, "only {committed} messages were committed");
}
