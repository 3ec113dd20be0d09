//! I16: the same seed gives the same run, in every process.

use std::fs;
use std::path::Path;
use std::process::Command;

use bellwether_full_stack::plan::{FIRST_WITH_WORKLOADS, Plan};

/// Seeds that cover crashes, stops, a replaced host, a partition, a narrow path, and lost and duplicated packets. The
/// first one with copies is run, too.
const SEEDS: [u64; 3] = [4, 9, 12];

fn run(seed: u64, directory: &Path, name: &str) -> [Vec<u8>; 2] {
    let files = ["events", "packets"].map(|kind| directory.join(format!("{name}.{kind}")));
    let ended = Command::new(env!("CARGO_BIN_EXE_full-stack"))
        .args(["--seed", &seed.to_string()])
        .arg("--events")
        .arg(&files[0])
        .arg("--packets")
        .arg(&files[1])
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "seed {seed}: {output}");
    files.map(|file| fs::read(file).unwrap())
}

#[test]
fn two_processes_with_one_seed_write_the_same_events_and_send_the_same_packets() {
    let directory = tempfile::tempdir().unwrap();
    let with_copies = (1..).find(|seed| Plan::of(*seed).copies > 0);
    let mut histories = Vec::new();
    for seed in SEEDS.into_iter().chain(with_copies) {
        let [one, other] = ["one", "other"].map(|name| run(seed, directory.path(), name));
        assert!(one[0].len() > 100_000, "seed {seed}: the history is unexpectedly short");
        assert!(one[0] == other[0], "seed {seed}: the histories differ");
        assert!(one[1] == other[1], "seed {seed}: the packets differ");
        let [history, _] = one;
        histories.push(history);
    }
    assert!(histories[0] != histories[1], "another seed must give another run");
}

#[test]
fn workloads_repeat_although_their_disks_have_delays() {
    let directory = tempfile::tempdir().unwrap();
    let has_most = |seed: &u64| Plan::of(*seed).workloads.is_some_and(|plan| plan.kinds.len() >= 9);
    let seed = (FIRST_WITH_WORKLOADS..).find(has_most).unwrap();
    let [one, other] = ["one", "other"].map(|name| run(seed, directory.path(), name));
    assert!(
        one[1].len() > 100_000,
        "seed {seed}: there are unexpectedly few packets"
    );
    assert!(one == other, "seed {seed}: the runs differ");
}
