//! What is really wrong with a fleet. It follows from the steps alone, without a look at any node.

use std::collections::{BTreeMap, BTreeSet};

use crate::hours::layout::Layout;
use crate::hours::story::{Step, Trouble};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Connected,
    CutOff,
    Dead,
    Stopped,
}

#[derive(Debug, Default)]
pub(crate) struct Truth {
    pub(crate) layout: Layout,
    pub(crate) minute: u64,
    hosts: BTreeMap<usize, State>,
    /// Whether two hosts are dead since the same moment, which may have been most voters of the stream.
    may_lack_majority: bool,
    /// From when half of the hosts of a zone are away until [`Step::AllReturn`]. Which alerts stand for the lost hosts then depends on
    /// seconds, so it is only known that some incident must.
    pub(crate) has_lost_majority: bool,
    /// How often each host or link has been lost, and the minute of the last step during which it was.
    losses: BTreeMap<Trouble, (u32, u64)>,
    pub(crate) failing: BTreeSet<(&'static str, usize)>,
    /// The problems that are not of one host.
    others: BTreeSet<Trouble>,
    /// The minute in which each problem was acknowledged.
    pub(crate) acknowledged: BTreeMap<Trouble, u64>,
    /// How often each problem has had to call a person.
    pub(crate) pages: BTreeMap<Trouble, usize>,
}

impl Truth {
    pub(crate) fn new(layout: Layout, hosts: usize) -> Self {
        Self {
            layout,
            hosts: (1..=hosts).map(|host| (host, State::Connected)).collect(),
            ..Self::default()
        }
    }

    /// Whether a step is possible, and its problems are those that this type knows.
    pub(crate) fn allows(&self, step: Step) -> bool {
        let is = |host, state| self.hosts.get(&host) == Some(&state);
        let (runs, has) = (
            |host| is(host, State::Connected),
            |trouble| self.troubles().contains(&trouble),
        );
        let is_cut = has(Trouble::Unlinked) || self.hosts.values().any(|state| *state == State::CutOff);
        let can_spare = |count| self.connected().len() > count && !has(Trouble::Unlinked);
        let keeps_majority = can_spare(1) && 2 * (self.connected().len() - 1) > self.hosts.len();
        match step {
            _ if !self.fits_layout(step) => false,
            // These need the stream, or the key of an alert. And the smaller side waits for Prometheus to report an end.
            Step::Replace(_)
            | Step::CutPair(..)
            | Step::Acknowledge(Trouble::Lost(_) | Trouble::Stopped(_))
            | Step::Resolve(Trouble::Stopped(_))
            | Step::RaidWorks
                if self.has_lost_majority =>
            {
                false
            }
            Step::OnlyOneReturns(host) => runs(host) && !is_cut,
            Step::AllReturn => self.has_lost_majority,
            Step::Wait(_) | Step::RestartAll | Step::Blackout => true,
            Step::Kill(host) | Step::Stop(host) => runs(host) && can_spare(1),
            Step::KillBoth(one, other) => one != other && runs(one) && runs(other) && can_spare(2),
            Step::Start(host) => is(host, State::Dead) || is(host, State::Stopped),
            Step::Restart(host) => runs(host),
            Step::Replace(host) => !is_cut && !self.may_lack_majority && (!runs(host) || keeps_majority),
            Step::CutOff(host) => !is_cut && runs(host) && can_spare(1),
            Step::CutPair(one, other) => !is_cut && one != other && runs(one) && runs(other) && keeps_majority,
            Step::Heal => is_cut,
            Step::Fail(service, host) => runs(host) && !self.failing.contains(&(service, host)),
            Step::Repair(service, host) => runs(host) && self.failing.contains(&(service, host)),
            Step::PayoutFails => !has(Trouble::Payout),
            Step::PayoutWorks => has(Trouble::Payout),
            Step::RaidFails => !has(Trouble::Raid),
            Step::RaidWorks => has(Trouble::Raid),
            Step::Acknowledge(trouble) => has(trouble) && !self.acknowledged.contains_key(&trouble),
            // That is another way to forget the host.
            Step::Resolve(Trouble::Lost(_)) => false,
            // Only the node of a service can observe it afresh.
            Step::Resolve(trouble @ Trouble::Service(_)) => {
                has(trouble) && self.failing.iter().all(|(_, host)| runs(*host))
            }
            Step::Resolve(trouble) => has(trouble),
        }
    }

    /// Whether a step has the same problems as on one network. Steps with other problems have stories of their own.
    fn fits_layout(&self, step: Step) -> bool {
        let (layout, carriers) = (self.layout, self.layout.carriers());
        let leaves_carrier = |gone: &[usize]| {
            self.connected()
                .iter()
                .any(|host| *host <= carriers && !gone.contains(host))
        };
        let spares = |host| {
            let (connected, all) = self.count_zone_of(host);
            2 * (connected - usize::from(self.connected().contains(&host))) > all
        };
        match (layout, step) {
            (Layout::TwoZones, Step::CutPair(one, other)) => {
                layout.zone_of(one) == layout.zone_of(other) && spares(one)
            }
            (Layout::TwoZones, Step::Replace(host)) => {
                layout.zone_of(host) == layout.zone_of(self.newest() + 1) && spares(host)
            }
            // Such a link is carried.
            (Layout::Guests { .. }, Step::CutPair(..)) => false,
            (Layout::Guests { .. }, Step::Kill(host) | Step::Stop(host) | Step::Restart(host)) => {
                leaves_carrier(&[host])
            }
            (Layout::Guests { .. }, Step::KillBoth(one, other)) => leaves_carrier(&[one, other]),
            // A guest that is cut off reports its carriers.
            (Layout::Guests { .. }, Step::CutOff(host)) => host <= carriers && leaves_carrier(&[host]),
            (Layout::Guests { .. }, Step::OnlyOneReturns(host)) => host <= carriers,
            (Layout::Guests { .. }, Step::Replace(host)) => host > carriers,
            _ => true,
        }
    }

    /// The number of connected hosts in the zone of a host, and of all its hosts.
    pub(crate) fn count_zone_of(&self, host: usize) -> (usize, usize) {
        let is_near = |other: &usize| self.layout.zone_of(*other) == self.layout.zone_of(host);
        let count = |hosts: Vec<usize>| hosts.into_iter().filter(is_near).count();
        (count(self.connected()), count(self.hosts()))
    }

    /// Whether the links of guests depend on one carrier.
    pub(crate) fn has_single_carrier(&self) -> bool {
        self.connected()
            .iter()
            .filter(|host| **host <= self.layout.carriers())
            .count()
            == 1
    }

    pub(crate) fn take(&mut self, step: Step) {
        let mut known = self.troubles();
        for (_, (_, minute)) in self.losses.iter_mut().filter(|(loss, _)| known.contains(loss)) {
            *minute = self.minute;
        }
        match step {
            Step::OnlyOneReturns(host) => {
                let others = self.connected().into_iter().filter(|other| *other != host);
                self.hosts.extend(others.map(|other| (other, State::Dead)));
            }
            Step::AllReturn => {
                (self.has_lost_majority, self.may_lack_majority) = (false, false);
                for (host, state) in &mut self.hosts {
                    *state = State::Connected;
                    // It may have reported itself as cut off.
                    self.losses.entry(Trouble::Lost(*host)).or_default().0 += 1;
                }
            }
            Step::Wait(_) | Step::Restart(_) | Step::RestartAll | Step::Blackout => {}
            Step::Kill(host) => _ = self.hosts.insert(host, State::Dead),
            Step::KillBoth(one, other) => {
                self.hosts.extend([(one, State::Dead), (other, State::Dead)]);
                self.may_lack_majority = true;
            }
            Step::Stop(host) => _ = self.hosts.insert(host, State::Stopped),
            Step::Start(host) => {
                self.hosts.insert(host, State::Connected);
                self.may_lack_majority = false;
            }
            Step::Replace(host) => {
                self.hosts.insert(self.newest() + 1, State::Connected);
                self.hosts.remove(&host);
                self.failing.retain(|(_, at)| *at != host);
            }
            Step::CutOff(host) => _ = self.hosts.insert(host, State::CutOff),
            Step::CutPair(..) => _ = self.others.insert(Trouble::Unlinked),
            Step::Heal => {
                self.others.remove(&Trouble::Unlinked);
                let cut_off = self.hosts.values_mut().filter(|state| **state == State::CutOff);
                cut_off.for_each(|state| *state = State::Connected);
            }
            Step::Fail(service, host) => {
                self.failing.insert((service, host));
                // An acknowledgement does not cover a further host.
                if self.acknowledged.contains_key(&Trouble::Service(service)) {
                    known.remove(&Trouble::Service(service));
                }
            }
            Step::Repair(service, host) => _ = self.failing.remove(&(service, host)),
            Step::PayoutFails => _ = self.others.insert(Trouble::Payout),
            Step::PayoutWorks | Step::Resolve(Trouble::Payout) => _ = self.others.remove(&Trouble::Payout),
            Step::RaidFails => _ = self.others.insert(Trouble::Raid),
            Step::RaidWorks => _ = self.others.remove(&Trouble::Raid),
            Step::Acknowledge(trouble) => _ = self.acknowledged.insert(trouble, self.minute),
            Step::Resolve(trouble) => _ = known.remove(&trouble),
        }
        let mut zones = self.hosts().into_iter().map(|host| self.count_zone_of(host));
        self.has_lost_majority |= zones.any(|(connected, all)| 2 * connected <= all);
        let troubles = self.troubles();
        self.acknowledged
            .retain(|trouble, _| known.contains(trouble) && troubles.contains(trouble));
        for new in troubles.difference(&known) {
            *self.pages.entry(*new).or_default() += 1;
            if matches!(new, Trouble::Lost(_) | Trouble::Stopped(_) | Trouble::Unlinked) {
                self.losses.entry(*new).or_default().0 += 1;
            }
        }
    }

    /// The problems that are over, but have come back so often that their incidents may still be open.
    pub(crate) fn ending_late(&self) -> Vec<Trouble> {
        let is_late = |&(count, minute): &(u32, u64)| {
            count > 1 && self.minute <= minute + 1 + 2_u64.saturating_pow(count - 2).min(15)
        };
        let late = self
            .losses
            .iter()
            .filter(|(loss, past)| is_late(past) && !self.troubles().contains(loss));
        late.map(|(loss, _)| *loss).collect()
    }

    pub(crate) fn troubles(&self) -> BTreeSet<Trouble> {
        let of_hosts = self.hosts.iter().filter_map(|(host, state)| match state {
            State::Connected => None,
            State::CutOff | State::Dead => Some(Trouble::Lost(*host)),
            State::Stopped => Some(Trouble::Stopped(*host)),
        });
        let of_services = self.failing.iter().map(|(service, _)| Trouble::Service(service));
        of_hosts.chain(of_services).chain(self.others.iter().copied()).collect()
    }

    /// The lasting hosts that belong to the fleet.
    pub(crate) fn hosts(&self) -> Vec<usize> {
        self.hosts.keys().copied().collect()
    }

    pub(crate) fn newest(&self) -> usize {
        self.hosts().pop().unwrap()
    }

    /// The hosts that run, and are not cut off.
    pub(crate) fn connected(&self) -> Vec<usize> {
        Vec::from_iter(
            self.hosts()
                .into_iter()
                .filter(|host| self.hosts[host] == State::Connected),
        )
    }
}
