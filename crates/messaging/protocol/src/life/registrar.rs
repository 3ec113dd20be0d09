//! Keeps the [notices](Notice) true for members that cannot do that themselves: those that crash, and those whose own
//! notice has not arrived.
//!
//! Every node observes its zone, but only one writes, the *registrar*: the first by name that is alive and not ephemeral.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bellwether_message::{Epoch, NodeId, Source, Timestamp, ZoneName};

use super::{EndedEpochs, Life, Notice, Parting, Standing};
use crate::known_members::KnownMember;
use crate::member::{Member, MemberState, row_of};
use crate::roster::MAX_MEMBERS;
use crate::zones::RunningHost;

/// Maximum number of notices about absent members, and about forgotten members. When full, the oldest notice goes.
const MAX_NOTICES: usize = MAX_MEMBERS;
/// A member gets its notice after it has been down for this long, so that a short cut writes nothing.
const LOST_AFTER: Duration = Duration::from_secs(10);
/// A member that has left the roster is remembered for this long, in case the registrar is lost before it has written.
const KEEP_ABSENT: Duration = Duration::from_secs(60);
/// A member crashes again and again if it has come back from this number of crashes within this time.
const CRASH_LOOP: (usize, Duration) = (3, Duration::from_secs(600));

/// The notices of all zones, by member.
pub type Notices = BTreeMap<NodeId, Notice>;

/// What the certificate of a member says about it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Traits {
    /// Whether it has the setting `ephemeral`.
    pub is_ephemeral: bool,
    /// Whether it may be a voter of streams.
    pub may_vote: bool,
    /// Its setting `zone`.
    pub zone: Option<ZoneName>,
    /// Its setting `domain`.
    pub domain: Option<ZoneName>,
}

/// What a node has observed of the members of its zone, itself included. Bounded by the roster and `KEEP_ABSENT`.
#[derive(Debug)]
pub struct Registrar {
    zone: Option<ZoneName>,
    seen: BTreeMap<NodeId, Seen>,
}

#[derive(Debug)]
struct Seen {
    epoch: Epoch,
    address: SocketAddr,
    traits: Traits,
    /// How its epoch has ended, if it has said so.
    end: Option<Parting>,
    down_since: Option<Duration>,
    /// When it was last in the roster.
    listed_at: Duration,
    /// When it came back from its last crashes, the oldest first.
    crashes: VecDeque<Duration>,
}

impl Registrar {
    /// Begins with the node itself.
    pub fn new(own: &Member, traits: Traits) -> Self {
        let (seen, (node, epoch)) = (BTreeMap::new(), (own.node.clone(), own.epoch));
        let zone = traits.zone.clone();
        let mut this = Self { zone, seen };
        this.on_linked(&Source { node, epoch }, own.address, traits, Duration::ZERO);
        this
    }

    /// Records that a link with a member is up.
    pub fn on_linked(&mut self, source: &Source, address: SocketAddr, traits: Traits, now: Duration) {
        if self
            .seen
            .get(&source.node)
            .is_some_and(|seen| seen.epoch >= source.epoch)
        {
            return;
        }
        let before = self.seen.remove(&source.node);
        let has_crashed = before.as_ref().is_some_and(|before| before.end.is_none());
        let mut crashes = before.map(|before| before.crashes).unwrap_or_default();
        crashes.extend(has_crashed.then_some(now));
        crashes.drain(..crashes.len().saturating_sub(CRASH_LOOP.0));
        let seen = Seen {
            epoch: source.epoch,
            address,
            traits,
            end: None,
            down_since: None,
            listed_at: now,
            crashes,
        };
        self.seen.insert(source.node.clone(), seen);
    }

    /// Records that a member has closed its links to stop, perhaps for good.
    pub fn on_left(&mut self, source: &Source, is_for_good: bool) {
        if let Some(seen) = self
            .seen
            .get_mut(&source.node)
            .filter(|seen| seen.epoch == source.epoch)
        {
            seen.end = Some(if is_for_good { Parting::Retired } else { Parting::Stops });
        }
    }

    /// What the last link with a member has said about it.
    pub fn traits(&self, node: &NodeId) -> Option<&Traits> {
        self.seen.get(node).map(|seen| &seen.traits)
    }

    /// The nodes that may write notices and raise alerts about members, in the order of their turns.
    pub fn turns<'a>(&'a self, members: &'a [Member], notices: &'a Notices) -> impl Iterator<Item = &'a NodeId> {
        let may_write = |member: &&Member| {
            let traits = self.traits(&member.node);
            traits.is_some_and(|traits| !traits.is_ephemeral)
                && Life::of(Some(member), notices.get(&member.node)) == Some(Life::Alive)
        };
        members.iter().filter(may_write).map(|member| &member.node)
    }

    /// The node that writes the rolls: the first in [turn](Self::turns) that has this zone.
    pub fn keeper_of_rolls<'a>(&'a self, members: &'a [Member], notices: &'a Notices) -> Option<&'a NodeId> {
        let is_near = |traits: &Traits| traits.zone == self.zone;
        (self.turns(members, notices)).find(|node| self.traits(node).is_some_and(is_near))
    }

    /// The hosts for the rolls among the `members` of the own zone. One that does not last is listed for a while after it has
    /// gone, so that even a short run takes it off its roll.
    pub fn hosts(&self, members: &[Member]) -> Vec<RunningHost> {
        let host = |(node, seen): (&NodeId, &Seen)| {
            let runs = |row: &&Member| row.epoch == seen.epoch && row.state != MemberState::Down && row.inbound;
            let row = row_of(members, node).filter(runs);
            let is_lasting = !seen.traits.is_ephemeral;
            // A node without a zone is linked with the members of all zones.
            let is_near = self.zone.is_some() || seen.traits.zone.is_none();
            let host = KnownMember {
                node: node.clone(),
                epoch: seen.epoch,
                address: seen.address,
                zone: seen.traits.zone.clone(),
                has_left: false,
                version: row.map(|row| row.version.clone()),
            };
            (is_near && (row.is_some() || !is_lasting)).then_some(RunningHost { host, is_lasting })
        };
        self.seen.iter().filter_map(host).collect()
    }

    /// The members that crash again and again. One is listed until it has not crashed for ten minutes.
    pub fn crashing(&self, now: Duration) -> Vec<NodeId> {
        let (count, within) = CRASH_LOOP;
        let is_looping = |seen: &Seen| {
            let ends = seen.crashes.front().zip(seen.crashes.back());
            seen.crashes.len() >= count
                && ends.is_some_and(|(first, last)| *last <= *first + within && now < *last + within)
        };
        let looping = self.seen.iter().filter(|(_, seen)| is_looping(seen));
        looping.map(|(node, _)| node.clone()).collect()
    }

    /// Takes the `members` of the own zone. Call it about once a second.
    pub fn on_members(&mut self, members: &[Member], notices: &Notices, now: Duration) {
        for member in members {
            let Some(seen) = self
                .seen
                .get_mut(&member.node)
                .filter(|seen| seen.epoch == member.epoch)
            else {
                continue;
            };
            (seen.address, seen.listed_at) = (member.address, now);
            seen.down_since = (member.state == MemberState::Down).then(|| seen.down_since.unwrap_or(now));
            // The close of its links may be lost, or come after the links of its next epoch.
            if Life::of(Some(member), notices.get(&member.node)) == Some(Life::Stopping) {
                seen.end.get_or_insert(Parting::Stops);
            }
        }
        self.seen.retain(|_, seen| now < seen.listed_at + KEEP_ABSENT);
    }

    /// The notices that the registrar has to write, or to remove if `None`. `clock` is the present time.
    pub fn due(
        &self,
        members: &[Member],
        notices: &Notices,
        now: Duration,
        clock: Timestamp,
    ) -> Vec<(NodeId, Option<Notice>)> {
        let row = |node: &NodeId| row_of(members, node);
        let lasting = self.seen.iter().filter(|(_, seen)| !seen.traits.is_ephemeral);
        let new = lasting.filter_map(|(node, seen)| {
            let noted = Standing::notice_since(seen.epoch, notices.get(node));
            let parting = match (row(node), seen.down_since, noted.map(|notice| notice.parting)) {
                (Some(_), Some(since), None | Some(Parting::Retires)) if now >= since + LOST_AFTER => Parting::Lost,
                // It has announced its stop on its links, or it would have been down first.
                (None, None, None) => seen.end.unwrap_or(Parting::Stops),
                _ => return None,
            };
            let notice = Notice {
                epoch: seen.epoch,
                earlier: EndedEpochs::default(),
                parting,
                since: clock.before(
                    seen.down_since
                        .map_or(Duration::ZERO, |since| now.saturating_sub(since)),
                ),
                behind_ms: None,
                published: Vec::new(),
                back_by: None,
                address: seen.address,
                may_vote: seen.traits.may_vote,
                zone: self.zone.clone(),
                version: None,
            };
            Some((node.clone(), Some(notice)))
        });
        let void = surplus(notices).into_iter().map(|node| (node.clone(), None));
        new.chain(void).collect()
    }
}

/// The members with the oldest notices beyond the limits.
fn surplus(notices: &Notices) -> Vec<&NodeId> {
    if notices.len() <= MAX_NOTICES {
        return Vec::new();
    }
    let is_forgotten = |(_, notice): &(&NodeId, &Notice)| Life::of(None, Some(notice)) == Some(Life::Forgotten);
    let (forgotten, absent): (Vec<_>, Vec<_>) = notices.iter().partition(is_forgotten);
    let oldest = [forgotten, absent].into_iter().flat_map(|mut kind| {
        kind.sort_by_key(|(_, notice)| notice.since);
        kind.truncate(kind.len().saturating_sub(MAX_NOTICES));
        kind
    });
    oldest.map(|(node, _)| node).collect()
}
