//! Planted bugs: the simulation must find each of them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use bellwether_message::planted::{Planted, plant};
use bellwether_simulation::{Failure, ReplicationRun, Run, WorkRun, cluster_keys};

/// Runs seeds with each bug in force until one of them fails.
pub(crate) fn find_all(seeds: u64) -> anyhow::Result<ExitCode> {
    let (mut is_good, keys) = (true, cluster_keys());
    println!("{:<24}  {:>5}  found as", "bug", "seed");
    // The simulation has no damaged or unknown files, no subscriptions that search for copies, and no requests on lanes
    // without messages. These bugs are found by the tests of `bellwether_store`, and by the simulation of whole nodes.
    // Those of elections are found by their model check.
    let is_elsewhere = |bug: &&Planted| {
        let others = [
            Planted::RecordTrusted,
            Planted::UnknownFileDeleted,
            Planted::DamageTakesFile,
            Planted::CopiesNotRead,
            Planted::CopiesNotCompared,
            Planted::CutFeedNotContinued,
            Planted::DamageNotMended,
        ];
        let of_whole_nodes = [
            &Planted::OUTAGES[..],
            &Planted::STREAMS,
            &Planted::ZONES,
            &Planted::SILENT,
            &Planted::READERS,
            &Planted::PROBLEMS,
            &Planted::ELECTIONS,
            &Planted::DAMAGED_VOTERS,
            &Planted::BROKEN_DISKS,
        ];
        others.contains(bug) || of_whole_nodes.concat().contains(bug)
    };
    for bug in Planted::ALL
        .iter()
        .filter(|bug| Planted::REPLICATION.contains(bug) || !is_elsewhere(bug))
    {
        plant(Some(*bug));
        let found = match Planted::WORK.contains(bug) {
            true => first_failure(seeds, |seed| WorkRun::new(seed).check()),
            false if Planted::REPLICATION.contains(bug) => {
                first_failure(seeds, |seed| ReplicationRun::new(seed).check())
            }
            false => first_failure(seeds, |seed| Run::new(seed, &keys).check()),
        };
        plant(None);
        match found {
            Some((seed, words)) => println!("{:<24}  {seed:>5}  {words}", format!("{bug:?}")),
            None => {
                println!("{:<24}  {:>5}  NOT FOUND in {seeds} seeds", format!("{bug:?}"), "-");
                is_good = false;
            }
        }
    }
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The first seed that fails, and how. A bug can also end the simulation with a panic.
fn first_failure<T>(seeds: u64, check: impl Fn(u64) -> Result<T, Failure>) -> Option<(u64, String)> {
    (0..seeds).find_map(|seed| {
        let text = match catch_unwind(AssertUnwindSafe(|| check(seed))) {
            Ok(checked) => checked.err()?.to_string(),
            Err(_) => "a panic, see above".to_owned(),
        };
        let first = text.lines().next().unwrap_or_default().to_owned();
        Some((seed, first))
    })
}
