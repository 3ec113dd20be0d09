//! The *roll* of a zone: its lasting hosts, which stay members until they are forgotten. A mesh without zones has one roll.
//!
//! All nodes share and store the rolls, with the [notices](crate::life). One node of each zone enters the hosts of its zone, and
//! those that it sees in other zones. So a roll is known outside its zone before that is lost.
//!
//! Old notices and removed entries are dropped, so a node that has been away for long may bring back entries of hosts that
//! have gone since. Therefore an entry has a *mark*, the time of a recent notice. It counts in its zone only as long as all notices
//! from that time on are kept, and is marked again before that ends.

use std::collections::{BTreeMap, BTreeSet};

use bellwether_message::{Epoch, NodeId, Timestamp, ZoneName};
use serde::{Deserialize, Serialize};

use super::MAX_ZONES;
use crate::known_members::KnownMember;
use crate::life::{Life, Notices, Standing};
use crate::roster::MAX_MEMBERS;

/// Maximum number of hosts on all rolls. Further hosts are not entered.
const MAX_HOSTS: usize = MAX_ZONES * MAX_MEMBERS;
/// An entry is marked with the time of the notice that has this many newer ones, whose writers' clocks may be ahead.
const MARKED_AT: usize = 16;
/// It is marked again once this many notices are newer.
const RENEWED_AT: usize = 96;
/// It is void once this many are newer. All releases keep the newest 256, but a member that returns removes its notice.
const VOID_AT: usize = 192;

/// The rolls of all zones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rolls {
    /// The entries by name.
    pub hosts: BTreeMap<NodeId, Enrolled>,
    /// Pairs of a zone, and another zone that it has reached.
    pub reached: BTreeSet<(ZoneName, ZoneName)>,
    /// Zones that are gone for good, although nodes still tell each other their addresses for a day.
    pub forgotten: BTreeSet<ZoneName>,
}

/// An entry on a roll. Nodes share and store it as this JSON: a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolled {
    /// The host with its zone, in the last epoch in which it was seen.
    #[serde(flatten)]
    pub host: KnownMember,
    /// None if another zone has written the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mark: Option<Timestamp>,
}

/// What has become of the hosts of a zone, if that zone does not answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roll {
    /// The hosts that were running.
    pub running: Vec<NodeId>,
    /// The hosts that their own zone had found down, and so has reported.
    pub down: Vec<NodeId>,
    /// The hosts that have stopped cleanly.
    pub stopped: Vec<NodeId>,
    /// The zones that have reached it.
    pub reached_by: BTreeSet<ZoneName>,
}

/// A running member of any zone, as the registrar sees it.
#[derive(Debug, Clone)]
pub struct RunningHost {
    /// The member, with its zone even if that is the registrar's.
    pub host: KnownMember,
    /// Whether it is not ephemeral.
    pub is_lasting: bool,
}

/// A record to write. `None` and `false` remove it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RollChange {
    /// An entry of [`Rolls::hosts`]. Of two changes that do not know of each other, the one about the later epoch has to win.
    Host(NodeId, Epoch, Option<Enrolled>),
    /// An entry of [`Rolls::reached`].
    Reached((ZoneName, ZoneName), bool),
    /// An entry of [`Rolls::forgotten`].
    Forgotten(ZoneName, bool),
}

impl Roll {
    /// Whether the zone was shut down, and not lost.
    pub fn has_stopped(&self) -> bool {
        self.running.is_empty() && !self.stopped.is_empty()
    }

    /// The hosts for which the loss of the zone pages.
    pub fn lost(&self) -> &[NodeId] {
        if self.running.is_empty() {
            &self.down
        } else {
            &self.running
        }
    }

    /// All its hosts.
    pub fn hosts(&self) -> impl Iterator<Item = &NodeId> {
        self.running.iter().chain(&self.down).chain(&self.stopped)
    }
}

impl Rolls {
    /// The zones that another zone has reached, and that have a host which is not forgotten.
    pub fn by_zone(&self, notices: &Notices) -> BTreeMap<ZoneName, Roll> {
        let mut rolls: BTreeMap<ZoneName, Roll> = BTreeMap::new();
        for Enrolled { host, .. } in self.hosts.values() {
            let life = noted_life(host, notices);
            let Some(zone) = host.zone.clone().filter(|_| life != Some(Life::Forgotten)) else {
                continue;
            };
            let roll = rolls.entry(zone).or_default();
            match life {
                Some(Life::Stopped) => roll.stopped.push(host.node.clone()),
                Some(_) => roll.down.push(host.node.clone()),
                None => roll.running.push(host.node.clone()),
            }
        }
        for (reader, zone) in &self.reached {
            if let Some(roll) = rolls.get_mut(zone) {
                roll.reached_by.insert(reader.clone());
            }
        }
        rolls.retain(|_, roll| !roll.reached_by.is_empty());
        rolls
    }

    /// The members of a node in the zone `own`: the hosts of that zone, and of the zones that it has reached. The hosts of further
    /// zones have never been its members.
    pub fn expected_in(&self, own: Option<&ZoneName>, notices: &Notices) -> BTreeMap<NodeId, KnownMember> {
        let marks = Marks::of(notices);
        let is_expected = |entry: &&Enrolled| match (own, entry.host.zone.as_ref()) {
            (own, zone) if own == zone => entry.mark >= Some(marks.valid),
            (Some(own), Some(zone)) => self.reached.contains(&(own.clone(), zone.clone())),
            _ => false,
        };
        let expected = self.hosts.values().filter(is_expected);
        expected
            .map(|entry| (entry.host.node.clone(), entry.host.clone()))
            .collect()
    }

    /// What the keeper of the rolls in the zone `own` has to write. Nothing while the same epochs run.
    pub fn due(&self, own: Option<&ZoneName>, running: &[RunningHost], notices: &Notices) -> Vec<RollChange> {
        let marks = Marks::of(notices);
        let upkeep = |entry| Some((entry, marks.upkeep(entry, own, notices)?));
        let kept_up = self.hosts.values().filter_map(upkeep);
        let mut changed = BTreeMap::from_iter(kept_up.map(|(old, new)| (&old.host.node, (old.host.epoch, new))));
        let (mut up, mut reached) = (BTreeSet::<&ZoneName>::new(), BTreeSet::<&ZoneName>::new());
        // A node that is alone needs no list, and so writes nothing.
        let is_near = |of: &&RunningHost| of.is_lasting && of.host.zone.as_ref() == own;
        let has_company = running.iter().filter(is_near).nth(1).is_some();
        for of @ RunningHost { host, is_lasting } in running {
            if noted_life(host, notices) == Some(Life::Forgotten) {
                continue;
            }
            let (known, is_far) = (
                self.hosts.get(&host.node),
                host.zone.is_some() && host.zone.as_ref() != own,
            );
            up.extend(host.zone.as_ref());
            reached.extend(host.zone.as_ref().filter(|_| is_far && *is_lasting));
            let is_new = known.map_or(self.hosts.len() < MAX_HOSTS, |known| known.host.epoch < host.epoch);
            let needs_mark =
                known.is_some_and(|known| known.host.epoch == host.epoch && known.mark < Some(marks.fresh));
            let entry = |mark| {
                Some(Enrolled {
                    host: host.clone(),
                    mark,
                })
            };
            if is_near(&of) && has_company && (is_new || needs_mark) {
                changed.insert(&host.node, (host.epoch, entry(Some(marks.new))));
            } else if is_new && is_far && *is_lasting {
                changed.insert(&host.node, (host.epoch, entry(None)));
            } else if is_new && known.is_some_and(|known| known.host.zone != host.zone || !is_lasting) {
                changed.insert(&host.node, (host.epoch, None));
            }
        }
        let zone_after = |entry: &Enrolled| match changed.get(&entry.host.node) {
            Some((_, new)) => new.as_ref()?.host.zone.clone(),
            None => entry.host.zone.clone(),
        };
        let mut emptied = BTreeSet::from_iter(
            changed
                .keys()
                .filter_map(|node| self.hosts.get(*node)?.host.zone.as_ref()),
        );
        emptied.retain(|zone| {
            !up.contains(zone)
                && self
                    .hosts
                    .values()
                    .all(|entry| zone_after(entry).as_ref() != Some(*zone))
        });
        let mut due = Vec::from_iter(emptied.into_iter().flat_map(|zone| self.forgetting(zone)));
        due.extend(
            changed
                .into_iter()
                .map(|(node, (epoch, entry))| RollChange::Host(node.clone(), epoch, entry)),
        );
        let pairs = reached
            .into_iter()
            .filter_map(|zone| Some((own?.clone(), zone.clone())));
        due.extend(
            pairs
                .filter(|pair| !self.reached.contains(pair))
                .map(|pair| RollChange::Reached(pair, true)),
        );
        let back = self.forgotten.iter().filter(|zone| up.contains(zone));
        due.extend(back.map(|zone| RollChange::Forgotten(zone.clone(), false)));
        due
    }

    /// What has to be written to forget a zone.
    pub fn forgetting(&self, zone: &ZoneName) -> Vec<RollChange> {
        let hosts = self.hosts.values().map(|entry| &entry.host);
        let hosts = hosts.filter(|host| host.zone.as_ref() == Some(zone));
        let pairs = self
            .reached
            .iter()
            .filter(|(reader, read)| reader == zone || read == zone);
        let mut changes = vec![RollChange::Forgotten(zone.clone(), true)];
        changes.extend(hosts.map(|host| RollChange::Host(host.node.clone(), host.epoch, None)));
        changes.extend(pairs.map(|pair| RollChange::Reached(pair.clone(), false)));
        changes
    }
}

/// The mark for a new entry, and the earliest marks of entries that need no new mark, and that count.
struct Marks {
    new: Timestamp,
    fresh: Timestamp,
    valid: Timestamp,
}

impl Marks {
    fn of(notices: &Notices) -> Self {
        let mut times = Vec::from_iter(notices.values().map(|notice| notice.since));
        times.sort_unstable_by(|one, other| other.cmp(one));
        let [new, fresh, valid] = [MARKED_AT, RENEWED_AT, VOID_AT]
            .map(|newer| times.get(newer).copied().unwrap_or(Timestamp::from_millis(0)));
        Self { new, fresh, valid }
    }

    /// What has to replace an entry if its host does not run, or `Some(None)` if it has to be removed.
    fn upkeep(&self, entry: &Enrolled, own: Option<&ZoneName>, notices: &Notices) -> Option<Option<Enrolled>> {
        let mark = entry.mark.filter(|_| entry.host.zone.as_ref() == own);
        match (noted_life(&entry.host, notices), mark) {
            (Some(Life::Forgotten), _) => Some(None),
            (None, Some(mark)) if mark < self.fresh => Some((mark >= self.valid).then(|| Enrolled {
                mark: Some(self.new),
                ..entry.clone()
            })),
            // An entry with a notice keeps its mark, and so goes when the notice is dropped.
            _ => None,
        }
    }
}

/// What the notices say about the epoch of a host, or about a later epoch.
fn noted_life(host: &KnownMember, notices: &Notices) -> Option<Life> {
    let standing = Standing::of(None, notices.get(&host.node), Some(host.epoch))?;
    standing.is_witnessed.then_some(standing.life)
}

#[cfg(test)]
mod tests;
