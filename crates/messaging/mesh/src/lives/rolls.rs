//! Keeps the [rolls](Rolls) of the zones among the notices, and forgets zones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bellwether_message::{Epoch, NodeId, Timestamp, ZoneName};
use bellwether_protocol::feature::Feature;
use bellwether_protocol::known_members::KnownMember;
use bellwether_protocol::life::{Life, MemberLife, Parting};
use bellwether_protocol::member::{Member, MemberState, row_of};
use bellwether_protocol::zones::{Enrolled, Roll, RollChange, Rolls, RunningHost};
use serde_json::Value;

use super::notices::{drop_parted, write_timed};
use super::parting::notice_about;
use super::{ForgetError, Lives, State, notice_entry};
use crate::records::register::Register;
use crate::shared::Mesh;
use crate::zones::in_other_zone;

/// Beginnings of the keys `host/NODE`, `reached/READER/ZONE` and `forgotten/ZONE`.
const HOST: &str = "host/";
const REACHED: &str = "reached/";
const FORGOTTEN: &str = "forgotten/";

pub(super) fn read(register: &Register) -> Rolls {
    let names = |prefix| register.all::<bool>(prefix).into_iter().map(|(name, _)| name);
    let pair = |name: String| {
        let (reader, zone) = name.split_once('/')?;
        ZoneName::new(reader).ok().zip(ZoneName::new(zone).ok())
    };
    let hosts = register.all::<Enrolled>(HOST).into_iter();
    Rolls {
        hosts: hosts.map(|(_, entry)| (entry.host.node.clone(), entry)).collect(),
        reached: names(REACHED).filter_map(pair).collect(),
        forgotten: names(FORGOTTEN).filter_map(|zone| ZoneName::new(&zone).ok()).collect(),
    }
}

/// The keys of the entries that only their own zone knows of, or that are of the zone `own`.
pub(super) fn keys_of_own_roll(state: &State) -> BTreeSet<String> {
    let is_far = |zone: &ZoneName| Some(zone) != state.zone.as_ref() && state.by_zone.contains_key(zone);
    let own =
        (state.rolls.hosts.iter()).filter(|(_, of)| of.mark.is_some() && !of.host.zone.as_ref().is_some_and(is_far));
    own.map(|(node, _)| format!("{HOST}{node}")).collect()
}

/// The time by which a change competes with others. An epoch is about the time of its start.
fn time_of(change: &RollChange) -> Timestamp {
    Timestamp::from_millis(match change {
        RollChange::Host(_, Epoch(epoch), _) => i64::try_from(*epoch).unwrap_or(0),
        _ => 0,
    })
}

fn entry(change: RollChange) -> (String, Option<Value>) {
    let flag = |is_set: bool| is_set.then_some(Value::Bool(true));
    match change {
        RollChange::Host(node, _, host) => (
            format!("{HOST}{node}"),
            host.and_then(|host| serde_json::to_value(host).ok()),
        ),
        RollChange::Reached((reader, zone), is_set) => (format!("{REACHED}{reader}/{zone}"), flag(is_set)),
        RollChange::Forgotten(zone, is_set) => (format!("{FORGOTTEN}{zone}"), flag(is_set)),
    }
}

impl Lives {
    /// Whether a zone has hosts on its roll, and was not shut down.
    pub(crate) fn expects_zone(&self, zone: &ZoneName) -> bool {
        let state = self.register.read();
        state.by_zone.get(zone).is_some_and(|roll| !roll.has_stopped())
    }

    pub(crate) fn is_zone_forgotten(&self, zone: &ZoneName) -> bool {
        let state = self.register.read();
        state.rolls.forgotten.contains(zone) && !state.by_zone.contains_key(zone)
    }

    /// The zone on whose roll a host is.
    pub(crate) fn enrolled_zone(&self, node: &NodeId) -> Option<ZoneName> {
        self.register.read().rolls.hosts.get(node)?.host.zone.clone()
    }
}

impl Mesh {
    /// The lasting hosts of each zone that another zone has reached. Empty if this node has no zone.
    pub fn rolls(&self) -> Arc<BTreeMap<ZoneName, Roll>> {
        let rolls = self.zone().map(|_| self.shared.lives.register.read().by_zone.clone());
        rolls.unwrap_or_default()
    }

    /// Whether a zone, or the last of its hosts, was forgotten, and has not returned.
    pub fn is_zone_forgotten(&self, zone: &str) -> bool {
        ZoneName::new(zone).is_ok_and(|zone| self.shared.lives.is_zone_forgotten(&zone))
    }

    /// The members that this node has not found running, each in its last epoch: the hosts on the rolls, and the `remembered`
    /// ones. A node remembers members that no roll has if they were lost before the mesh had a roll, as in the data of 0.8.0.
    pub(super) fn unfound_hosts(&self, remembered: impl Fn(&KnownMember) -> bool) -> BTreeMap<NodeId, KnownMember> {
        let shared = &self.shared;
        let mut hosts = Vec::from_iter(
            shared
                .members
                .remembered()
                .missing()
                .filter(|of| remembered(of))
                .cloned(),
        );
        let members = shared.members.all();
        let is_unfound =
            |host: &KnownMember| row_of(&members, &host.node).is_none_or(|row| row.state == MemberState::Down);
        hosts.retain(is_unfound);
        hosts.extend(
            shared
                .lives
                .register
                .read()
                .expected
                .values()
                .filter(|host| is_unfound(host))
                .cloned(),
        );
        drop(members);
        // Its notice may still be due.
        hosts.retain(|host| !self.has_left(&host.node, host.epoch));
        hosts.sort_by_key(|host| host.epoch);
        let mut latest = BTreeMap::new();
        latest.extend(hosts.into_iter().map(|host| (host.node.clone(), host)));
        latest
    }

    /// Brings the rolls up to date, with the `running` hosts of the own zone. Only their keeper calls it.
    pub(super) fn write_rolls(&self, mut running: Vec<RunningHost>) {
        let far = |member: Member| {
            let other = in_other_zone(&self.shared, &member.node)?;
            let is_lasting = other.features.map(|of| !of.has(Feature::Ephemeral))?;
            let host = KnownMember {
                node: member.node,
                epoch: member.epoch,
                address: member.address,
                zone: Some(other.zone().clone()),
                has_left: false,
                version: Some(member.version),
            };
            (member.state != MemberState::Down && member.inbound).then_some(RunningHost { host, is_lasting })
        };
        running.extend(self.zone().iter().flat_map(|_| self.members()).filter_map(far));
        let due = {
            let state = self.shared.lives.register.read();
            state.rolls.due(self.zone(), &running, &state.notices)
        };
        let entries = due.into_iter().map(|change| (time_of(&change), entry(change)));
        write_timed(&self.shared, entries);
    }

    /// Gives up a zone that has stopped or is unreachable, with all its hosts. Returns their names. Succeeds if that was done
    /// before.
    ///
    /// # Errors
    /// [`ForgetError`]
    pub async fn forget_zone(&self, zone: &ZoneName) -> Result<Vec<NodeId>, ForgetError> {
        let (shared, zones) = (&self.shared, self.other_zones());
        let status = zones.iter().find(|other| other.zone == *zone);
        if self.zone() == Some(zone) || status.is_some_and(|other| matches!(&*other.state, "up" | "connecting")) {
            return Err(ForgetError::ZoneRuns { zone: zone.clone() });
        }
        if status.is_some_and(|other| other.never_reached)
            && let Some(roll) = self.rolls().get(zone)
            && let Some(hub) = zones
                .iter()
                .find(|hub| hub.state == "up" && roll.reached_by.contains(&hub.zone))
        {
            return Err(ForgetError::ZoneApart {
                zone: zone.clone(),
                reached_by: hub.zone.clone(),
            });
        }
        let mut remembered = shared.members.remembered().members();
        remembered.extend(
            shared
                .lives
                .register
                .read()
                .rolls
                .hosts
                .values()
                .map(|of| of.host.clone()),
        );
        let all = remembered.into_iter().map(MemberLife::remembered).chain(self.lives());
        let mut hosts = BTreeMap::from_iter(all.map(|host| (host.node.clone(), host)));
        hosts.retain(|_, host| host.zone.as_ref() == Some(zone) && matches!(host.life, Life::Down | Life::Stopped));
        if status.is_none() && hosts.is_empty() && !shared.lives.is_zone_forgotten(zone) {
            return Err(ForgetError::UnknownZone { zone: zone.clone() });
        }
        let forgetting = shared.lives.register.read().rolls.forgetting(zone);
        let notice = |host: &MemberLife| {
            (
                host.node.clone(),
                Some(notice_about(host, Parting::Forgotten, self, None)),
            )
        };
        let mut entries = Vec::from_iter(hosts.values().map(notice).map(notice_entry));
        entries.extend(forgetting.into_iter().map(entry));
        self.tell_entries(entries, |_| true).await;
        drop_parted(shared);
        Ok(hosts.into_keys().collect())
    }
}
