//! Failures of the on-call service, and of the ways to it. They accompany the steps of a story, and must not change its pages.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_full_stack::rng::Rng;
use tokio::time::Instant;

use crate::hours::story::{Step, Trouble};
use crate::hours::truth::Truth;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Packets are dropped, also those of open connections.
    NoWayOut,
    Status(u16),
    /// The service acts on a request, and closes the connection.
    AnswerLost,
}

#[derive(Debug)]
pub(crate) struct Outage {
    fault: Fault,
    spared: BTreeSet<usize>,
    until: Instant,
}

impl Outage {
    /// An outage from now on, for all hosts but `spared`.
    pub(crate) fn new(fault: Fault, spared: impl IntoIterator<Item = usize>, seconds: u64) -> Self {
        Self {
            fault,
            spared: spared.into_iter().collect(),
            until: Instant::now() + Duration::from_secs(seconds),
        }
    }

    /// The outage during a step, if any: a short outage for all hosts, or a lasting outage that spares a host. `truth` includes the step.
    pub(crate) fn draw(rng: &mut Rng, truth: &Truth, step: Step) -> Option<Self> {
        let fault = *rng.pick(&[
            Fault::NoWayOut,
            Fault::Status(500),
            Fault::Status(403),
            Fault::AnswerLost,
        ]);
        // The way out must be known to every host that may send.
        let is_short = truth.troubles().contains(&Trouble::Unlinked) || step.minutes() != 3;
        let outage = match rng.within(0, 2) {
            0 => return None,
            1 if !is_short => Self::new(fault, [*rng.pick(&truth.connected())], 240),
            _ => Self::new(fault, [], 25 * step.minutes().min(3)),
        };
        println!("{:>11}{fault:?}, except at {:?}", "", outage.spared);
        Some(outage)
    }

    pub(crate) fn at(&self, host: usize) -> Option<Fault> {
        (Instant::now() < self.until && !self.spared.contains(&host)).then_some(self.fault)
    }
}
