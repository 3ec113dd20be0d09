//! Simulations: the run of one seed, from its plan to the check of its history.

use std::io;
use std::path::Path;
use std::thread;
use std::time::Duration;

use bellwether_history::{Checker, Event, Report, Rules};
use tokio::runtime::Builder;

use crate::marker::Markers;
use crate::net::{Hosts, Packets, SimNet};
use crate::plan::Plan;
use crate::rng::Rng;
use crate::world::World;
use crate::{clock, driver, randomness};

/// Time after which the end of a node that is down must be reported. Members leave the view after five minutes down.
const GONE_AFTER: Duration = Duration::from_secs(310);

/// The result of one seed.
#[derive(Debug)]
pub struct Simulated {
    /// The history.
    pub events: Vec<Event>,
    /// The packets sent.
    pub packets: Packets,
    /// All violations found, by the checker and by the simulation itself.
    pub violations: Vec<String>,
    /// Report of the run; empty if there are violations.
    pub report: Report,
    /// The rare situations that were reached.
    pub markers: Markers,
    /// Duration of the run in simulated time.
    pub simulated: Duration,
}

/// Runs a plan on its own thread, whose randomness is derived from the seed.
///
/// Only the first simulation of a process repeats exactly: tokio counts the runtimes of a process, and the order in
/// which `select!` polls depends on that count.
///
/// # Errors
/// No thread or runtime can be created.
///
/// # Panics
/// If the simulation panics.
pub fn simulate(plan: Plan, directory: &Path, keep_packets: bool) -> io::Result<Simulated> {
    let directory = directory.to_owned();
    let name = format!("seed {}", plan.seed);
    let run = move || {
        randomness::seed_this_thread(Rng::of(plan.seed, "randomness").next());
        let runtime = Builder::new_current_thread().enable_all().start_paused(true).build()?;
        Ok(runtime.block_on(run(plan, &directory, keep_packets)))
    };
    let thread = thread::Builder::new().name(name).spawn(run)?;
    match thread.join() {
        Ok(simulated) => simulated,
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

async fn run(plan: Plan, directory: &Path, keep_packets: bool) -> Simulated {
    clock::begin();
    let net = SimNet::new(plan.seed, plan.path, keep_packets);
    net.put_behind_nat(Hosts::of(plan.behind_nat.iter().copied()));
    net.impose(plan.blocked.clone());
    tokio::spawn(net.clone().run());
    let world = World::new(plan, net, directory);
    let view_within = driver::run(&world).await;
    let (events, mut violations, mut markers) = world.record.take();
    let packets = world.net.packets();
    let simulated = Duration::from_micros(clock::elapsed_micros());
    markers.find(&events);
    if packets.totals().lost > 0 {
        markers.reached("packet lost");
    }
    if packets.totals().doubled > 0 {
        markers.reached("packet duplicated");
    }
    let is_calm = world.plan.faults.is_empty() && !world.plan.has_votes();
    if is_calm && markers.has("link lost to a member that is not down") {
        violations.push("a link was lost in a run without faults".to_owned());
    }
    let rules = Rules {
        gone_after: Some(GONE_AFTER),
        view_within,
        ..Rules::default()
    };
    let report = match Checker::new(rules).check(&events) {
        Ok(report) => report,
        Err(errors) => {
            violations.extend(errors.iter().map(ToString::to_string));
            Report::default()
        }
    };
    if is_calm && violations.is_empty() {
        markers.reached("perfect without faults");
    }
    Simulated {
        events,
        packets,
        violations,
        report,
        markers,
        simulated,
    }
}
