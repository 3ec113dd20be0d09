//! One run: a seed, its result, and the check of its history.

use std::sync::Arc;
use std::time::Duration;

use bellwether_history::{Checker, Event, Invariant, Report, Rules, Violations};
use bellwether_message::KeyRing;

use crate::marker::Markers;
use crate::process::CLUSTER;
use crate::tally::Tally;
use crate::time::SECOND;
use crate::world::World;

/// Limit on the steps of a run. One that takes more does not come to rest.
const MAX_STEPS: u64 = 2_000_000;

/// The result of one seed.
#[derive(Debug)]
pub struct Run {
    /// The seed.
    pub seed: u64,
    /// The history.
    pub events: Vec<Event>,
    /// The markers that were reached.
    pub markers: Markers,
    /// Counters of events.
    pub tally: Tally,
    is_calm: bool,
    is_long: bool,
    errors: Vec<String>,
    plan: String,
}

/// Why a run failed.
#[derive(Debug)]
pub enum Failure {
    /// The history violates an invariant.
    Violations(Violations),
    /// Correct nodes violated the protocol between them, or a calm run had gaps, downs or reconnects.
    Errors(Vec<String>),
}

impl Failure {
    /// The first violated invariant; `None` for a protocol error.
    pub fn invariant(&self) -> Option<Invariant> {
        match self {
            Self::Violations(violations) => Some(violations.first().invariant),
            Self::Errors(_) => None,
        }
    }

    /// The name of the first violated invariant, or `protocol`.
    pub fn name(&self) -> &'static str {
        self.invariant().map_or("protocol", Invariant::name)
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Violations(violations) => violations.fmt(f),
            Self::Errors(list) => f.write_str(&list.join("\n")),
        }
    }
}

/// The keyrings of the simulated cluster: both contain the same two keys, but a different one signs.
pub type ClusterKeys = [Arc<KeyRing>; 2];

/// Derives the keyrings. They are shared by all seeds, since this takes longer than many steps of a run.
pub fn cluster_keys() -> ClusterKeys {
    let (one, other) = ("0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210");
    let ring = |secrets: [&str; 2]| KeyRing::new(CLUSTER, secrets).expect("the secrets are long enough");
    [[one, other], [other, one]].map(|secrets| Arc::new(ring(secrets)))
}

impl Run {
    /// Runs a seed to its end.
    pub fn new(seed: u64, keys: &ClusterKeys) -> Self {
        let mut world = World::new(seed, keys.clone());
        let plan = format!("{:?}", world.plan);
        world.schedule();
        while world.step() {
            if world.tally.steps >= MAX_STEPS {
                world
                    .errors
                    .push(format!("the run did not end within {MAX_STEPS} steps"));
                break;
            }
        }
        world.tally.seeds = 1;
        world.tally.calm_seeds = u64::from(world.plan.is_calm);
        world.tally.seconds = world.now / SECOND;
        Self {
            seed,
            is_calm: world.plan.is_calm,
            is_long: world.plan.is_long,
            events: std::mem::take(&mut world.events),
            markers: world.markers.clone(),
            tally: world.tally.clone(),
            errors: std::mem::take(&mut world.errors),
            plan,
        }
    }

    /// Checks the run.
    ///
    /// # Errors
    /// The violations found.
    pub fn check(&self) -> Result<Report, Failure> {
        if !self.errors.is_empty() {
            return Err(Failure::Errors(self.errors.clone()));
        }
        // A node that stays down leaves the view after five minutes, which only the longest runs reach.
        let rules = Rules {
            gone_after: Some(Duration::from_secs(310)),
            // Addresses that never answered are dialed every 15 s.
            view_within: Duration::from_secs(if self.is_long { 20 } else { 10 }),
            ..Rules::default()
        };
        let report = Checker::new(rules).check(&self.events).map_err(Failure::Violations)?;
        // The checker allows no gap in a calm run, but for queue groups that begin before the mesh has formed.
        let tally = &self.tally;
        if self.is_calm && (tally.downs, tally.reconnects) != (0, 0) {
            let words = format!(
                "a calm run has {} downs and {} reconnects",
                tally.downs, tally.reconnects
            );
            return Err(Failure::Errors(vec![words]));
        }
        Ok(report)
    }

    /// The plan of the seed, for debugging.
    pub fn plan(&self) -> &str {
        &self.plan
    }
}
