//! What happens to a fleet, step by step.

use bellwether_full_stack::rng::Rng;

use crate::hours::layout::Layout;
use crate::hours::truth::Truth;

/// Every lasting host runs these services.
pub(crate) const SERVICES: [&str; 2] = ["db", "shop"];

/// A problem that can really exist. Numbers are hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    /// The host is dead, or cut off from all others.
    Lost(usize),
    Stopped(usize),
    /// Two running hosts do not reach each other.
    Unlinked,
    Service(&'static str),
    /// What a program has reported.
    Payout,
    /// What Prometheus reports.
    Raid,
}

/// Numbers are hosts, except in `Wait`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Minutes.
    Wait(u64),
    Kill(usize),
    KillBoth(usize, usize),
    Stop(usize),
    Start(usize),
    Restart(usize),
    /// All running nodes stop together, and start again.
    RestartAll,
    /// All running hosts lose their power, and start again.
    Blackout,
    /// All running hosts lose their power, and only this host starts again.
    OnlyOneReturns(usize),
    /// After the loss of the majority, the cut ends and all hosts start.
    AllReturn,
    /// A running host retires, or an absent host is forgotten. A new host takes its place.
    Replace(usize),
    CutOff(usize),
    CutPair(usize, usize),
    Heal,
    Fail(&'static str, usize),
    Repair(&'static str, usize),
    /// An ephemeral host starts, a program raises its alert there, and the host is scaled in.
    PayoutFails,
    /// The program ends its alert.
    PayoutWorks,
    /// Prometheus reports each minute, to changing nodes.
    RaidFails,
    /// Prometheus no longer reports.
    RaidWorks,
    Acknowledge(Trouble),
    Resolve(Trouble),
}

impl Step {
    /// The minutes after which the mesh must have noticed the step.
    pub(crate) fn minutes(self) -> u64 {
        match self {
            Self::Wait(minutes) => minutes,
            // A resolved alert opens again after the delay of its kind.
            Self::Stop(_) | Self::Resolve(Trouble::Stopped(_)) => 12,
            Self::OnlyOneReturns(_) => 13,
            // Incidents may end 15 minutes late.
            Self::AllReturn => 17,
            Self::RaidWorks | Self::Resolve(Trouble::Raid) => 6,
            Self::Acknowledge(_) => 1,
            _ => 3,
        }
    }
}

/// A story of at least these minutes. Once in three hours, all problems are left alone for more than an hour, most of them
/// acknowledged.
pub(crate) fn random(seed: u64, layout: Layout, hosts: usize, minutes: u64) -> Vec<Step> {
    let (mut rng, mut truth, mut story) = (Rng::of(seed, "hours"), Truth::new(layout, hosts), Vec::new());
    let mut pause_at = rng.within(30, 80);
    while truth.minute < minutes {
        let mut steps = vec![draw(&mut rng, &truth)];
        if truth.minute >= pause_at && truth.troubles().len() >= 2 && !truth.has_lost_majority {
            pause_at += 180;
            let acknowledged = truth.troubles().into_iter().filter(|_| rng.in_thousand(800));
            steps = acknowledged.map(Step::Acknowledge).collect();
            steps.push(Step::Wait(rng.within(65, 65 + minutes / 20).min(150)));
        }
        for step in steps {
            if truth.allows(step) {
                truth.take(step);
                truth.minute += step.minutes();
                story.push(step);
            }
        }
    }
    story
}

fn draw(rng: &mut Rng, truth: &Truth) -> Step {
    let hosts = truth.hosts();
    let (host, other, service) = (*rng.pick(&hosts), *rng.pick(&hosts), *rng.pick(&SERVICES));
    let mut troubles = Vec::from_iter(truth.troubles());
    troubles.push(Trouble::Payout);
    let trouble = *rng.pick(&troubles);
    match rng.within(0, 51) {
        0 => Step::Wait(rng.within(1, 10)),
        1..4 => Step::Kill(host),
        4 => Step::KillBoth(host, other),
        5 => Step::Stop(host),
        6..16 => Step::Start(host),
        16 => Step::Restart(host),
        17 => Step::RestartAll,
        18 => Step::Blackout,
        19..21 => Step::Replace(host),
        21..23 => Step::CutOff(host),
        23..26 => Step::CutPair(host, other),
        26..29 => Step::Heal,
        29..31 => Step::Fail(service, host),
        31..39 => Step::Repair(service, host),
        39 => Step::PayoutFails,
        40 => Step::PayoutWorks,
        41 => Step::RaidFails,
        42 => Step::RaidWorks,
        43..46 => Step::Acknowledge(trouble),
        46..48 => Step::Resolve(trouble),
        48 => Step::OnlyOneReturns(host),
        _ => Step::AllReturn,
    }
}
