//! Runs seeds of the full-stack simulation, or replays one.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;
use std::{fmt, fs};

use anyhow::{Context, Result};
use bellwether_full_stack::fault::{Damage, Fault};
use bellwether_full_stack::outcome::Outcome;
use bellwether_full_stack::plan::{
    FIRST_WITH_ELECTIONS, FIRST_WITH_SCENES, FIRST_WITH_WORKLOADS, FIRST_WITH_ZONES, Plan, WorkloadKind, WorkloadPlan,
};
use bellwether_full_stack::scenes::Scene;
use bellwether_full_stack::simulation::simulate;
use bellwether_full_stack::{clock, marker, noted, seeds};
use bellwether_message::planted::{Planted, plant};
use clap::Parser;
use tracing_subscriber::fmt::format::Writer;

/// Number of seeds that can show a planted bug, within which each planted bug must be found.
const FIND_WITHIN: usize = 20;
/// Lengths of an outage, in milliseconds, that can end the connection of an idle lane while its link stays up.
const LOSES_IDLE_LANES_MS: Range<u128> = 5_300..6_100;
/// Number of seeds from which every marker must have been reached.
const REACHES_ALL: u64 = 100;
/// Number of seeds with workloads from which every marker of workloads must have been reached.
const REACHES_ALL_OF_WORKLOADS: u64 = 40;
/// The same for elections.
const REACHES_ALL_OF_ELECTIONS: u64 = 6;

/// Simulate whole meshes: real nodes, a simulated network and a simulated clock
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of seeds to run
    #[arg(long, default_value_t = REACHES_ALL, conflicts_with = "seed")]
    seeds: u64,
    /// First seed; from 1000000 on, the nodes are in zones; from 2000000 on, they run buckets, queues and processes; from
    /// 3000000 on, they elect the homes of streams; from 4000000 on, voters fail in an exact order; from 5000000 on,
    /// UDP is blocked on some paths, and two nodes carry
    #[arg(long, default_value_t = 1, conflicts_with = "seed")]
    from: u64,
    /// Number of seeds to run at the same time
    #[arg(long, default_value_t = 2, conflicts_with = "seed")]
    threads: usize,
    /// Plant one bug after the other, and fail if one is not found
    #[arg(long, conflicts_with = "seed")]
    planted: bool,
    /// Run the seeds in seeds.txt and each scene, and then other seeds until each rare situation has been reached
    #[arg(long, conflicts_with_all = ["seed", "seeds", "from", "planted"])]
    noted: bool,
    /// Replay only this seed
    #[arg(long)]
    seed: Option<u64>,
    /// Write the seed's history to this file, one event per line
    #[arg(long, requires = "seed")]
    events: Option<PathBuf>,
    /// Write the seed's packets to this file: microseconds, from, to, length, copies
    #[arg(long, requires = "seed")]
    packets: Option<PathBuf>,
    /// Plant this bug
    #[arg(long, requires = "seed", value_parser = planted_bug)]
    bug: Option<Planted>,
    /// Print the seed's plan
    #[arg(long, requires = "seed")]
    plan: bool,
    /// Print the seed's outcome as JSON
    #[arg(long, requires = "seed")]
    json: bool,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    match arguments.seed {
        Some(seed) => replay(seed, &arguments),
        None if arguments.planted => find_planted(arguments.from),
        None if arguments.noted => run_noted(arguments.threads),
        None => run_many(&arguments),
    }
}

fn planted_bug(name: &str) -> Result<Planted, String> {
    let mut all = Planted::ALL.iter().copied();
    let found = all.find(|bug| format!("{bug:?}") == name);
    found.ok_or_else(|| format!("no planted bug is called `{name}`"))
}

fn replay(seed: u64, arguments: &Arguments) -> Result<ExitCode> {
    if std::env::var_os("RUST_LOG").is_some() {
        tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .with_timer(simulated_time as fn(&mut Writer<'_>) -> fmt::Result)
            .with_writer(std::io::stderr)
            .init();
    }
    let plan = Plan::of(seed);
    if arguments.plan {
        println!("{plan:#?}");
    }
    plant(arguments.bug);
    let directory = tempfile::tempdir().context("cannot create a directory for the data of the nodes")?;
    let simulated = simulate(plan, directory.path(), arguments.packets.is_some())?;
    let failed = |path: &Path| format!("cannot write {}", path.display());
    if let Some(path) = &arguments.events {
        bellwether_history::write(path, &simulated.events).with_context(|| failed(path))?;
    }
    if let Some(path) = &arguments.packets {
        fs::write(path, simulated.packets.lines()).with_context(|| failed(path))?;
    }
    let outcome = Outcome::of(&simulated);
    if arguments.json {
        println!("{}", serde_json::to_string(&outcome)?);
    } else {
        println!("{outcome}");
        println!("fingerprint of the packets {:016x}", simulated.packets.fingerprint());
        print_violations(seed, &outcome.violations);
    }
    Ok(exit_code(outcome.violations.is_empty()))
}

/// Writes the time of a log line as violations have it.
fn simulated_time(line: &mut Writer<'_>) -> fmt::Result {
    write!(line, "{} us", clock::elapsed_micros())
}

fn run_many(arguments: &Arguments) -> Result<ExitCode> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let range = arguments.from..arguments.from.saturating_add(arguments.seeds);
    let began = Instant::now();
    let outcome = seeds::run(&program, range, arguments.threads, print_violations);
    let took = began.elapsed();
    println!("{outcome}");
    let mut is_good = outcome.violations.is_empty();
    let (markers, reaches_all) = markers_from(arguments.from);
    for marker in markers {
        let count = outcome.markers.count(marker);
        println!("  sometimes {count:>7}  {marker}");
        if count == 0 && outcome.seeds >= reaches_all {
            println!("never reached in {} seeds: {marker}", outcome.seeds);
            is_good = false;
        }
    }
    let per_second = outcome.seeds as f64 / took.as_secs_f64();
    println!("{:.1} s, {per_second:.2} seeds a second", took.as_secs_f64());
    Ok(exit_code(is_good))
}

fn run_noted(threads: usize) -> Result<ExitCode> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let scenes = (FIRST_WITH_SCENES..).take(Scene::ALL.len());
    let chosen: BTreeSet<u64> = noted::seeds().chain(scenes).collect();
    let mut is_good = true;
    for range in [
        1..FIRST_WITH_ZONES,
        FIRST_WITH_ZONES..FIRST_WITH_WORKLOADS,
        FIRST_WITH_WORKLOADS..FIRST_WITH_ELECTIONS,
        FIRST_WITH_ELECTIONS..FIRST_WITH_SCENES,
        FIRST_WITH_SCENES..u64::MAX,
    ] {
        let first = range.start;
        let mut outcome = seeds::run(&program, chosen.range(range).copied(), threads, print_violations);
        if first != FIRST_WITH_ZONES {
            let (markers, reaches_all) = markers_from(first);
            let others = (first..first + reaches_all).filter(|seed| !chosen.contains(seed));
            is_good &= reach(&program, markers, others, &mut outcome);
        }
        println!("from {first}: {outcome}");
        is_good &= outcome.violations.is_empty();
    }
    Ok(exit_code(is_good))
}

/// Adds other seeds to `outcome` until it has all markers. Returns false if the seeds run out before.
fn reach(program: &Path, markers: &[&str], mut others: impl Iterator<Item = u64>, outcome: &mut Outcome) -> bool {
    let mut missing = markers.to_vec();
    missing.retain(|marker| outcome.markers.count(marker) == 0);
    while !missing.is_empty() {
        let Some(seed) = others.next() else {
            println!("never reached in {} seeds: {}", outcome.seeds, missing.join("; "));
            return false;
        };
        outcome.add(seeds::run(program, seed..=seed, 1, print_violations));
        for marker in missing.extract_if(.., |marker| outcome.markers.count(marker) > 0) {
            println!("to save this search, add {seed} to seeds.txt: it reaches `{marker}`");
        }
    }
    true
}

/// The markers of the seeds from `first` on, and the number of seeds that must reach all of them.
fn markers_from(first: u64) -> (&'static [&'static str], u64) {
    match first {
        ..FIRST_WITH_ZONES => (&marker::OF_ONE_MESH, REACHES_ALL),
        // Runs with zones do not have all kinds of faults.
        FIRST_WITH_ZONES..FIRST_WITH_WORKLOADS => (&marker::OF_ONE_MESH, u64::MAX),
        FIRST_WITH_WORKLOADS..FIRST_WITH_ELECTIONS => (&marker::OF_WORKLOADS, REACHES_ALL_OF_WORKLOADS),
        FIRST_WITH_ELECTIONS..FIRST_WITH_SCENES => (&marker::OF_ELECTIONS, REACHES_ALL_OF_ELECTIONS),
        // A scene fails by itself if it does not reach its situation.
        FIRST_WITH_SCENES.. => (&[], 0),
    }
}

/// Whether a plan has what can show a bug.
fn can_show(bug: Planted, plan: &Plan) -> bool {
    let has_fault = |shows: fn(&Fault) -> bool| plan.faults.iter().any(|planned| shows(&planned.fault));
    let has_workload = |kind| plan.workloads.iter().any(|workloads| workloads.kinds.contains(&kind));
    match bug {
        Planted::LongestLogWins | Planted::CountsBeforeTerm => plan.scene == Some(Scene::LongerOldLog),
        Planted::ReadNotConfirmed => plan.scene == Some(Scene::ReadAtOldHome),
        Planted::TermBeforeMessages => plan.scene == Some(Scene::HalfFilledHolder),
        Planted::VoteNotSynced => plan.scene == Some(Scene::PowerFailsAfterVote),
        Planted::EarlierDefinitionGetsVote => plan.scene == Some(Scene::FormerVotersMeet),
        Planted::VotersChangedAlone => plan.scene == Some(Scene::HomeAmongSpares),
        Planted::TwoVotersAtOnce => plan.scene == Some(Scene::CutDuringChange),
        Planted::EmptiedCopyKeepsId => plan.scene == Some(Scene::EmptiedVoter),
        Planted::FailedDiskKeepsStreams => plan.scene == Some(Scene::DiskFails),
        Planted::FullDiskKeepsStreams => plan.scene == Some(Scene::DiskFills),
        Planted::HangingDiskKeepsStreams => plan.scene == Some(Scene::DiskHangs),
        Planted::ReadAcrossWrite => has_workload(WorkloadKind::Registers),
        Planted::WaitingWorkDropped => {
            let has_only_crashes = plan.workloads.iter().any(|workloads| workloads.power_cuts == 0);
            let has_stop =
                has_fault(|fault| matches!(fault, Fault::Stop { .. } | Fault::StartInCut { is_clean: true, .. }));
            // A clean stop would show it, too, and so hide whether a crash is checked.
            has_workload(WorkloadKind::JobsInMemory) && has_only_crashes && !has_stop
        }
        Planted::RewindRepeated => has_workload(WorkloadKind::JobsOfStream),
        Planted::FarHomeForgotten => {
            let is_far =
                |workloads: &WorkloadPlan| plan.zones.last().is_some_and(|far| far.starts_with(&workloads.workers));
            has_workload(WorkloadKind::JobsOfStream) && plan.workloads.as_ref().is_some_and(is_far)
        }
        Planted::CreatedBeforeJoin => has_workload(WorkloadKind::Lock),
        Planted::CopyReportedBeforeSync | Planted::CopiesNotRead => {
            has_fault(|fault| matches!(fault, Fault::LostDisk { .. }))
        }
        Planted::DamageNotMended => has_fault(|fault| {
            matches!(
                fault,
                Fault::DamagedDisk {
                    damage: Damage::FlippedByte,
                    ..
                }
            )
        }),
        Planted::CopiesNotCompared | Planted::CutFeedNotContinued => {
            has_fault(|fault| matches!(fault, Fault::DamagedDisk { damage, .. } if *damage != Damage::FlippedByte))
        }
        Planted::OwnMessageCaptured | Planted::CapturedAgain => plan.stream.is_some() && !plan.faults.is_empty(),
        Planted::LostLaneKept => plan.outage.as_ref().is_some_and(|outage| {
            let is_of_all_lanes = !matches!(outage.fault.fault, Fault::Lane { .. });
            is_of_all_lanes && LOSES_IDLE_LANES_MS.contains(&outage.fault.duration.as_millis())
        }),
        // Otherwise the feeds would show it.
        Planted::StoredBeforeSync => plan.stream.is_some() && plan.on_disk.is_none() && !plan.faults.is_empty(),
        _ if bug == Planted::DeadRelayKeepsTurns || Planted::CUTS.contains(&bug) => plan.has_busy_cut(),
        _ if Planted::STREAMS.contains(&bug) => has_fault(|fault| matches!(fault, Fault::LostHome { .. })),
        _ if Planted::ZONES.contains(&bug) => !plan.faults.is_empty(),
        _ => plan.outage.is_some(),
    }
}

/// Plants one bug after the other, and runs seeds that can show it until one of them fails, the noted seed first.
/// Leaves out the bugs whose seeds are all before `from`.
fn find_planted(from: u64) -> Result<ExitCode> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let mut is_good = true;
    let of_one_mesh = [
        &Planted::COPIES[..],
        &Planted::OUTAGES,
        &Planted::STREAMS,
        &Planted::CUTS,
    ]
    .concat();
    let ranges = [
        (&of_one_mesh[..], from..FIRST_WITH_ZONES),
        (&Planted::ZONES, from.max(FIRST_WITH_ZONES)..FIRST_WITH_WORKLOADS),
        (&Planted::SILENT, from.max(FIRST_WITH_WORKLOADS)..FIRST_WITH_ELECTIONS),
        (&Planted::ELECTIONS, from.max(FIRST_WITH_SCENES)..u64::MAX),
        (&Planted::BROKEN_DISKS, from.max(FIRST_WITH_SCENES)..u64::MAX),
    ];
    let ranges = ranges.iter().filter(|(_, seeds)| !seeds.is_empty());
    for (bug, seeds) in ranges.flat_map(|(bugs, seeds)| bugs.iter().map(|bug| (*bug, seeds.clone()))) {
        let noted = noted::seed_for(bug).filter(|seed| seeds.contains(seed));
        let seeds = seeds.filter(|seed| can_show(bug, &Plan::of(*seed)));
        let others = seeds.take(FIND_WITHIN).filter(|seed| Some(*seed) != noted);
        match seeds::first_failure(&program, noted.into_iter().chain(others), bug) {
            Some((seed, violation)) => {
                println!("{bug:?} is found by seed {seed}: {violation}");
                if Some(seed) != noted {
                    println!("to save this search, move {bug:?} to a line for {seed} in seeds.txt");
                    // A seed that also fails without the bug shows nothing. `--noted` checks that for the noted seeds.
                    let without_bug = seeds::run(&program, seed..=seed, 1, print_violations);
                    is_good &= without_bug.violations.is_empty();
                }
            }
            None => {
                println!("{bug:?} is not found by {FIND_WITHIN} seeds");
                is_good = false;
            }
        }
    }
    Ok(exit_code(is_good))
}

/// Prints the violations of a seed, and the command that replays it.
fn print_violations(seed: u64, violations: &[String]) {
    const SHOWN: usize = 5;
    if violations.is_empty() {
        return;
    }
    let mut text = format!("seed {seed} failed:\n");
    for violation in violations.iter().take(SHOWN) {
        text += &format!("  {violation}\n");
    }
    if violations.len() > SHOWN {
        text += &format!("  and {} more\n", violations.len() - SHOWN);
    }
    println!("{text}  replay: full-stack --seed {seed} --events seed-{seed}.jsonl");
}

fn exit_code(is_good: bool) -> ExitCode {
    match is_good {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}
