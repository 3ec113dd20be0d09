//! Shares and stores the rolls and the notices about members, and acts on them. The rules are in [`bellwether_protocol::life`].

mod absent;
mod apart;
mod lost_carriers;
mod notices;
mod parting;
mod reach;
mod restarts;
mod rolls;
mod undialable;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::{NodeId, Source, Timestamp, ZoneName};
use bellwether_protocol::feature::{Feature, Features};
use bellwether_protocol::known_members::KnownMember;
use bellwether_protocol::life::{Life, MemberLife, Notice, Notices, Parting, Registrar, Standing, Traits};
use bellwether_protocol::member::{Member, MemberState, row_of};
use bellwether_protocol::zones::{Roll, Rolls};
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use quinn::Connection;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use self::absent::Absentee;
use self::notices::{correct_own_notice, drop_parted, learn_notices, stops_with_all, write_entries};
pub use self::parting::ForgetError;
use self::undialable::Undialable;
use crate::network::identity::{certified_domain, certified_features, certified_zone};
use crate::records::agreement::{Part, Parts, SharedRecords, Summary};
use crate::records::listing::Listing;
use crate::records::register::{Record, Register};
use crate::shared::Mesh;
use crate::stored_register::{RegisterState, StoredRegister};
use crate::zones::in_other_zone;

/// Interval at which the notices are compared with the members.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A node that is to stop with all others, and still runs after this number of checks, takes copies again. Its program has
/// not stopped it.
const CHECKS_FOR_STOP: u32 = 60;
/// Interval at which the registrar removes records about former members.
const PRUNE_EVERY: Duration = Duration::from_secs(600);
/// Beginning of the key of a notice. The name of the member follows.
const KEY: &str = "member/";

/// A key of the register with its new value; none removes it.
type Entry = (String, Option<Value>);

/// Where a node keeps the notices.
#[derive(Debug, Clone)]
pub struct NoticeFiles {
    /// The disk with the folder.
    pub disk: Arc<dyn Disk>,
    /// The folder with their journal.
    pub folder: StateFolder,
    /// Whether they are kept at all. Otherwise the disk is not touched.
    pub are_stored: bool,
    /// Whether they are known to be of this cluster and this machine. Otherwise the disk may be a copy, which must not bring the
    /// roll of the original's zone.
    pub are_own: bool,
}

/// What a node knows of the lives of members. No other lock is taken while one of its locks is held.
#[derive(Debug)]
pub(crate) struct Lives {
    own: Traits,
    register: Arc<StoredRegister<State>>,
    /// Locked before the register.
    registrar: Mutex<Registrar>,
    /// The notice that this node wants others to have about it. Locked before the register.
    intent: Mutex<Option<Notice>>,
    /// Notified when there are records to publish.
    has_written: Notify,
    /// Whether another node has asked this one to stop. A program that can do that has a receiver.
    stop_requested: watch::Sender<bool>,
    /// Whether the files are closed, or there are none. They may belong to the next epoch then.
    is_closed: AtomicBool,
    /// Whether the previous epoch of this node has stopped in order.
    pub(crate) had_stopped_cleanly: bool,
}

#[derive(Debug, Default)]
struct State {
    /// The zone of this node.
    zone: Option<ZoneName>,
    register: Register,
    /// The values of the register.
    notices: Notices,
    rolls: Rolls,
    undialable: BTreeMap<NodeId, Undialable>,
    /// These two follow from `rolls` and `notices`.
    by_zone: Arc<BTreeMap<ZoneName, Roll>>,
    expected: BTreeMap<NodeId, KnownMember>,
    /// Changes by this node that are not published yet.
    written: Vec<Record>,
}

impl RegisterState for State {
    const JOURNAL: &'static str = "notices";
    const LIST: &'static str = "notices";

    fn register(&self) -> &Register {
        &self.register
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.register
    }

    fn learn(&mut self, records: Vec<Record>) -> bool {
        let is_new = self.register.learn_all(records);
        if is_new {
            self.read_values();
        }
        is_new
    }
}

impl State {
    fn has_partings(&self) -> bool {
        !self.notices.is_empty() || !self.rolls.forgotten.is_empty()
    }

    fn read_values(&mut self) {
        let all = self.register.all(KEY).into_iter();
        self.notices = all
            .filter_map(|(node, notice)| Some((NodeId::new(&node).ok()?, notice)))
            .collect();
        (self.rolls, self.undialable) = (rolls::read(&self.register), undialable::read(&self.register));
        self.by_zone = Arc::new(self.rolls.by_zone(&self.notices));
        self.expected = self.rolls.expected_in(self.zone.as_ref(), &self.notices);
    }

    /// Changes keys as the node `own`. Returns the new records.
    fn set(&mut self, own: &NodeId, entries: impl Iterator<Item = (Timestamp, Entry)>) -> Vec<Record> {
        let records = Vec::from_iter(entries.filter_map(|(at, (key, value))| self.register.set(&key, value, own, at)));
        if !records.is_empty() {
            self.read_values();
            self.written.extend(records.iter().cloned());
        }
        records
    }

    /// The notice that a record of another node would replace, if that notice [outranks](Notice::outranks) it. Records are ordered
    /// by time, so it has to be written again.
    fn outranking(&self, record: &Record) -> Option<Entry> {
        let (name, known) = (record.key.strip_prefix(KEY)?, self.register.record(&record.key)?);
        let [kept, new] = [known, record].map(|of| Notice::deserialize(of.value.as_ref()?).ok());
        let (kept, new) = kept.zip(new)?;
        let is_own = known.node.as_str() == name && record.node.as_str() != name;
        kept.outranks(&new, is_own)
            .then(|| (record.key.clone(), known.value.clone()))
    }
}

fn notice_entry((node, notice): (NodeId, Option<Notice>)) -> Entry {
    let value = notice.and_then(|notice| serde_json::to_value(notice).ok());
    (format!("{KEY}{node}"), value)
}

fn traits_of(features: Features, (zone, domain): (Option<ZoneName>, Option<ZoneName>)) -> Traits {
    Traits {
        is_ephemeral: features.has(Feature::Ephemeral),
        may_vote: features.has(Feature::StreamVotes),
        zone,
        domain,
    }
}

impl Lives {
    /// Reads the stored notices and rolls. `place` is the zone and the domain. May block.
    pub(crate) fn open(
        own: &Member,
        features: Features,
        place: (Option<ZoneName>, Option<ZoneName>),
        files: NoticeFiles,
    ) -> Self {
        let traits = traits_of(features, place);
        let state = State {
            zone: traits.zone.clone(),
            ..State::default()
        };
        let register = StoredRegister::new(state, files.disk, files.folder);
        if files.are_stored
            && let Err(err) = register.load_if_there()
        {
            tracing::warn!(%err, "cannot read which members have stopped or are down: other nodes tell this one");
        }
        if !files.are_own {
            let keys = rolls::keys_of_own_roll(&register.read());
            if let Err(err) = register.discard(|key| keys.contains(key)) {
                tracing::warn!(%err, "cannot drop the stored members of another cluster or machine");
            }
            register.write().read_values();
        }
        let last = register.read().notices.get(&own.node).map(|notice| notice.parting);
        Self {
            registrar: Mutex::new(Registrar::new(own, traits.clone())),
            own: traits,
            register,
            intent: Mutex::default(),
            has_written: Notify::new(),
            stop_requested: watch::Sender::new(false),
            is_closed: AtomicBool::new(!files.are_stored),
            had_stopped_cleanly: matches!(last, Some(Parting::Stops | Parting::StopsWithAll)),
        }
    }

    pub(crate) fn own_domain(&self) -> Option<&ZoneName> {
        self.own.domain.as_ref()
    }

    /// Records that a link with a member is up.
    pub(crate) fn on_linked(&self, source: &Source, address: SocketAddr, connection: &Connection, now: Duration) {
        let place = (certified_zone(connection), certified_domain(connection));
        let traits = traits_of(certified_features(connection), place);
        self.registrar.lock().on_linked(source, address, traits, now);
    }

    pub(crate) fn on_left(&self, source: &Source, is_for_good: bool) {
        self.registrar.lock().on_left(source, is_for_good);
    }

    pub(crate) fn is_ephemeral(&self, node: &NodeId) -> bool {
        self.has_traits(node, |traits| traits.is_ephemeral)
    }

    /// Whether the traits of the node are known, and pass a test.
    fn has_traits(&self, node: &NodeId, test: impl FnOnce(&Traits) -> bool) -> bool {
        self.registrar.lock().traits(node).is_some_and(test)
    }

    /// Whether a member fails together with this node.
    pub(crate) fn shares_domain(&self, node: &NodeId) -> bool {
        self.own.domain.is_some() && self.has_traits(node, |traits| traits.domain == self.own.domain)
    }

    /// The state of a member of the roster.
    pub(crate) fn of(&self, member: &Member) -> Option<Life> {
        Life::of(Some(member), self.register.read().notices.get(&member.node))
    }

    pub(crate) fn notice_of(&self, node: &NodeId) -> Option<Notice> {
        self.register.read().notices.get(node).cloned()
    }
}

/// Exchanges the rolls and the notices with other nodes. While no node has any, nothing is published.
pub(crate) struct SharedNotices(pub(crate) Mesh);

impl SharedRecords for SharedNotices {
    const TOPIC: &'static str = "$bw:members";
    const EVENT: &'static str = "members_known";

    fn summary(&self) -> Summary {
        self.0.shared.lives.register.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.0.shared.lives.register.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        learn_notices(&self.0.shared, part.take(State::LIST));
    }

    async fn changed(&self, _parts: Parts) -> Vec<Part> {
        loop {
            match self.0.take_written_notices() {
                Some(parts) => return parts,
                None => self.0.shared.lives.has_written.notified().await,
            }
        }
    }
}

impl Mesh {
    /// Answers other nodes about lives, and stores the notices.
    pub(crate) fn start_lives(&self) {
        self.answer_partings();
        self.share_restarts();
        let (supervisor, register) = (&self.shared.supervisor, self.shared.lives.register.clone());
        supervisor.spawn("store notices", async move {
            register.keep_stored(&CancellationToken::new()).await;
        });
    }

    /// The notices that this node has written and not published yet, as messages.
    fn take_written_notices(&self) -> Option<Vec<Part>> {
        let register = &self.shared.lives.register;
        let written = Some(std::mem::take(&mut register.write().written)).filter(|written| !written.is_empty())?;
        let mut parts = self.parts();
        parts.add(State::LIST, written);
        Some(parts.finish())
    }

    /// Publishes the written notices now, because the node may refuse all publishes in a moment.
    fn publish_notices(&self) {
        let written = self.take_written_notices().unwrap_or_default();
        self.publish_parts(&SharedNotices(self.clone()), &written);
    }

    /// Keeps the notices and the rolls true, and acts on them. Never returns.
    pub(crate) async fn follow_lives(self) {
        let (shared, mut ticks, mut waited) = (&self.shared, self.interval(CHECK_INTERVAL), 0);
        let mut prune_at = PRUNE_EVERY;
        loop {
            ticks.tick().await;
            waited = if stops_with_all(shared) { waited + 1 } else { 0 };
            if !(1..CHECKS_FOR_STOP).contains(&waited) {
                correct_own_notice(shared);
            }
            self.correct_own_dialability();
            if self.act_as_registrar() && self.uptime() >= prune_at {
                prune_at = self.uptime() + PRUNE_EVERY;
                self.prune_undialable();
            }
            if shared.lives.register.read().has_partings() {
                drop_parted(shared);
            }
        }
    }

    /// Writes the rolls and the notices that are due, each if this node has the turn. Returns whether it has for the notices.
    fn act_as_registrar(&self) -> bool {
        let (shared, own) = (&self.shared, Some(&self.shared.own.node));
        let members = shared.members.in_zone().clone();
        let now = shared.started.elapsed();
        let (due, hosts) = {
            let (mut registrar, state) = (shared.lives.registrar.lock(), shared.lives.register.read());
            registrar.on_members(&members, &state.notices, now);
            let has_turn = registrar.turns(&members, &state.notices).next() == own;
            // While a mesh starts, many nodes take themselves for the first.
            let keeps_rolls = self.has_joined() && registrar.keeper_of_rolls(&members, &state.notices) == own;
            (
                has_turn.then(|| registrar.due(&members, &state.notices, now, shared.broker.timestamp())),
                keeps_rolls.then(|| registrar.hosts(&members)),
            )
        };
        if let Some(hosts) = hosts {
            self.write_rolls(hosts);
        }
        let Some(mut due) = due else { return false };
        for (node, notice) in &mut due {
            if let Some(notice) = notice {
                notice.earlier = self.epochs_before(node, notice.epoch);
                notice.version = self.version_of(node, notice.epoch);
            }
        }
        // This node may be the one that is cut off. With the earliest time, it overrules nothing that it has missed.
        write_entries(shared, due.into_iter().map(notice_entry), Timestamp::from_millis(0));
        true
    }

    /// The members of all zones with their states, sorted by name: those that run, and those that have stopped, are down or
    /// were forgotten. A member without a notice is down until it is found: all nodes may have restarted before its notice was
    /// written. Whoever [watches the members](Self::watch_members) is notified of changes.
    pub fn lives(&self) -> Vec<MemberLife> {
        self.lives_where(self.unfound_silent_hosts(), |_, _| true)
    }

    /// The [lives](Self::lives), and as down the members that gossip names, but that this node has never reached. For lists, which must
    /// not omit anybody; nothing may be decided about a member that others reach.
    pub fn listed_lives(&self) -> Vec<MemberLife> {
        self.lives_where(self.unfound_known_hosts(), |_, _| true)
    }

    /// Rows for the members that only the [listed lives](Self::listed_lives) have. None before the first join, when most are not found yet.
    pub fn unreached_members(&self) -> Vec<Member> {
        let mut hosts = self.unfound_known_hosts();
        hosts.retain(|node, _| self.has_joined() && self.shared.members.roster().is_running(node));
        let members = self.shared.members.all().clone();
        let without_row = hosts
            .into_values()
            .filter(|host| row_of(&members, &host.node).is_none());
        let row = |host: KnownMember| Member {
            node: host.node,
            epoch: host.epoch,
            address: host.address,
            state: MemberState::Down,
            inbound: false,
            outbound: false,
            version: String::new(),
        };
        without_row.map(row).collect()
    }

    /// The [lives](Self::lives) that are [witnessed](Standing::is_witnessed). For decisions that act on an absence.
    pub fn witnessed_lives(&self) -> Vec<MemberLife> {
        self.lives_where(self.unfound_silent_hosts(), |standing, _| standing.is_witnessed)
    }

    /// The [lives](Self::lives) of the members that do not run: the witnessed ones, and after the first join all of this zone. Quick
    /// while there is no notice, and no member is missed.
    pub fn absent_lives(&self) -> Vec<MemberLife> {
        let has_notices = !self.shared.lives.register.read().notices.is_empty();
        let is_missed = |host: &KnownMember| self.has_joined() && self.is_near(host);
        if !has_notices && !self.unfound_silent_hosts().values().any(is_missed) {
            return Vec::new();
        }
        self.lives_where(self.unfound_silent_hosts(), |standing, host| {
            !standing.life.runs() && (standing.is_witnessed || host.is_some_and(is_missed))
        })
    }

    fn is_near(&self, host: &KnownMember) -> bool {
        host.zone.is_none() || host.zone.as_ref() == self.zone()
    }

    /// The [unfound hosts](Self::unfound_hosts) that are surely members.
    fn unfound_known_hosts(&self) -> BTreeMap<NodeId, KnownMember> {
        // What an ephemeral node remembers may be long out of date.
        self.unfound_hosts(|known| known.zone.is_none() && !self.shared.lives.own.is_ephemeral)
    }

    /// The [unfound hosts](Self::unfound_known_hosts) that gossip does not name either.
    fn unfound_silent_hosts(&self) -> BTreeMap<NodeId, KnownMember> {
        let mut hosts = self.unfound_known_hosts();
        hosts.retain(|node, _| !self.shared.members.roster().is_running(node));
        hosts
    }

    fn lives_where(
        &self,
        mut hosts: BTreeMap<NodeId, KnownMember>,
        is_wanted: impl Fn(&Standing<'_>, Option<&KnownMember>) -> bool,
    ) -> Vec<MemberLife> {
        for host in hosts.values_mut().filter(|host| host.zone.is_none()) {
            host.zone = self.zone().cloned();
        }
        let members = self.shared.members.all().clone();
        let lives = &self.shared.lives;
        let mut all: Vec<MemberLife> = {
            let (registrar, state) = (lives.registrar.lock(), lives.register.read());
            let rows = members.iter().map(|row| &row.node);
            let names = BTreeSet::from_iter(rows.chain(state.notices.keys()).chain(hosts.keys()));
            let life = |node| {
                let (row, host) = (row_of(&members, node), hosts.get(node));
                let standing = Standing::of(row, state.notices.get(node), host.map(|host| host.epoch));
                let standing = standing.filter(|standing| is_wanted(standing, host))?;
                MemberLife::describe(node, standing, row, host, registrar.traits(node))
            };
            names.into_iter().filter_map(life).collect()
        };
        let (carriers, mut carried) = (self.carriers(), self.carried());
        for member in &mut all {
            member.carries = carriers.contains(&member.node);
            member.carried_by = carried
                .remove(&member.node)
                .filter(|_| member.life.runs())
                .unwrap_or_default();
        }
        for member in all.iter_mut().filter(|_| self.shared.zone.is_some()) {
            member.zone = self.zone_of(&member.node).or(member.zone.take());
            let features = in_other_zone(&self.shared, &member.node).and_then(|other| other.features);
            member.is_ephemeral |= features.is_some_and(|features| features.has(Feature::Ephemeral));
        }
        all
    }

    /// Whether this node, or a member of its zone, has the setting `ephemeral`.
    pub fn is_ephemeral(&self, node: &NodeId) -> bool {
        self.shared.lives.is_ephemeral(node)
    }

    /// Whether a member is down without a fault: it is ephemeral, or has stopped while this node did not reach it.
    pub fn is_excused(&self, member: &Member) -> bool {
        member.state == MemberState::Down
            && (self.is_ephemeral(&member.node) || self.shared.lives.of(member) == Some(Life::Stopped))
    }

    /// Whether this node is the one of its zone that raises and ends alerts about the life of a member.
    pub fn reports_on(&self, member: &NodeId) -> bool {
        let members = self.shared.members.in_zone().clone();
        let lives = &self.shared.lives;
        let (registrar, state) = (lives.registrar.lock(), lives.register.read());
        let mut turns = registrar.turns(&members, &state.notices);
        turns.find(|node| *node != member) == Some(&self.shared.own.node)
    }

    /// The members of this zone that crash again and again.
    pub fn crashing(&self) -> Vec<NodeId> {
        self.shared.lives.registrar.lock().crashing(self.uptime())
    }

    /// Stores the notices for the last time. A node that leaves for good deletes them: they are of no mesh that it joins later.
    pub async fn close_notices(&self) {
        let lives = &self.shared.lives;
        if !lives.is_closed.swap(true, Ordering::AcqRel)
            && let Err(err) = lives.register.finish(self.leaves_for_good()).await
        {
            tracing::warn!(%err, "cannot store which members have stopped or are down");
        }
    }
}
