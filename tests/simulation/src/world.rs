//! The world of one seed: simulated time, the scheduled steps, and the state of everything simulated.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};

use bellwether_history::{Event, Kind};
use bellwether_message::{Epoch, Instance, NodeId, Place};
use bellwether_protocol::lane::Lane;
use bellwether_store::recorded_disk::RecordedDisk;

use crate::gossip::Digest;
use crate::marker::{Marker, Markers};
use crate::names::Names;
use crate::network::{Conn, ConnId, Lost, Paths, Side};
use crate::plan::Plan;
use crate::process::{Process, ProcessId};
use crate::random::Random;
use crate::run::ClusterKeys;
use crate::tally::Tally;
use crate::time::{MS, WALL_START, set_wall_clock};
use crate::workload::Sub;

/// The state of one run.
pub(crate) struct World {
    pub(crate) now: u64,
    queue: BinaryHeap<Due>,
    order: u64,
    pub(crate) random: Random,
    pub(crate) plan: Plan,
    pub(crate) keys: ClusterKeys,
    pub(crate) paths: Paths,
    pub(crate) conns: Vec<Conn>,
    /// The connections that are open at one end at least.
    pub(crate) open: Vec<ConnId>,
    pub(crate) processes: Vec<Process>,
    /// The running process on each host.
    pub(crate) hosts: Vec<Option<ProcessId>>,
    /// The content of each node's epoch file: the last epoch.
    pub(crate) epochs: Vec<u64>,
    /// The list of epochs on each host's disk.
    pub(crate) listed: Vec<Vec<Epoch>>,
    /// The disk of each host.
    pub(crate) disks: Vec<RecordedDisk>,
    /// The folders with copies on each host's disk, by the writers of the feeds.
    pub(crate) copies_on: Vec<BTreeMap<NodeId, RecordedDisk>>,
    /// Difference between the wall clock and the correct time, in milliseconds.
    pub(crate) wall_offset: i64,
    pub(crate) digests: Vec<Option<(Digest, u32)>>,
    pub(crate) subs: Vec<Sub>,
    pub(crate) names: Names,
    pub(crate) is_busy: bool,
    pub(crate) is_over: bool,
    pub(crate) events: Vec<Event>,
    pub(crate) markers: Markers,
    pub(crate) tally: Tally,
    /// Protocol errors between correct nodes, and other results that are always bugs.
    pub(crate) errors: Vec<String>,
}

/// A scheduled step. Steps with equal times are taken in the order in which they were scheduled.
struct Due {
    time: u64,
    order: u64,
    step: Step,
}

impl Ord for Due {
    /// Reversed, since the heap returns the greatest element and the earliest step is due first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.time, other.order).cmp(&(self.time, self.order))
    }
}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Due {}

/// A step of the simulation.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    /// A dial reaches the other host.
    Handshake(ConnId),
    /// The answer to a dial arrives.
    Connected(ConnId),
    /// The time for the answer to a dial is over.
    DialTimeout(ConnId),
    /// The time for the answer to a hello is over.
    WelcomeTimeout(ConnId),
    /// Data arrives on a stream.
    Arrive(ConnId, usize),
    /// A close arrives.
    CloseArrives(ConnId, Side, Lost),
    /// Connections are checked for time-outs and resets.
    Sweep,
    /// A link dials, after its wait.
    Dial(ProcessId, usize, u64),
    /// A lane is dialed again.
    DialLane(ProcessId, usize, u64, Lane),
    /// A writer sends messages of its feed.
    Write(ProcessId, usize, u64, Instance),
    /// Skipped messages of an idle feed are reported.
    Skip(ProcessId, usize, u64, Instance, u64),
    /// An acceptor sends its interest.
    SendInterest(ConnId),
    /// An acceptor sends acknowledgements.
    Ack(ConnId),
    /// An admission checks whether an older epoch has answered.
    Admit(ProcessId, ConnId),
    Gossip(ProcessId),
    GossipArrives(ProcessId, usize),
    Tick(ProcessId),
    Publish(ProcessId),
    /// The disk has taken the next group.
    Store(ProcessId),
    /// A node continues its copies.
    Copy(ProcessId),
    /// The second process reports up to where it has a copy of the first one's feeds on disk.
    Copied(ProcessId, ProcessId, Place),
    /// The catch-ups of a process go on.
    CatchUp(ProcessId),
    Churn(ProcessId),
    /// A subscriber reads.
    Read(usize),
    /// The time of a subscribe call is over.
    SubscribeTimeout(usize),
    Drain(ProcessId),
    FaultBegins(usize),
    FaultEnds(usize),
    Flap(usize, bool),
    /// A node switches its signing key.
    Rotate(usize),
    Start(usize),
    /// The load ends.
    Idle,
    /// All faults have ended.
    Calm,
    Quiet,
    Probe(ProcessId, usize),
    Over,
}

impl World {
    /// Creates the world of a seed, before its first step.
    pub(crate) fn new(seed: u64, keys: ClusterKeys) -> Self {
        let mut random = Random::new(seed);
        let plan = Plan::draw(&mut random);
        let hosts = plan.nodes + 1;
        set_wall_clock(WALL_START);
        Self {
            now: 0,
            queue: BinaryHeap::with_capacity(256),
            order: 0,
            random,
            keys,
            paths: Paths::new(hosts),
            conns: Vec::new(),
            open: Vec::new(),
            processes: Vec::new(),
            hosts: vec![None; hosts],
            epochs: vec![0; plan.nodes],
            listed: vec![Vec::new(); hosts],
            disks: (0..hosts).map(|_| RecordedDisk::default()).collect(),
            copies_on: vec![BTreeMap::new(); hosts],
            wall_offset: 0,
            digests: Vec::new(),
            subs: Vec::new(),
            names: Names::default(),
            is_busy: true,
            is_over: false,
            events: Vec::with_capacity(8192),
            markers: Markers::default(),
            tally: Tally::default(),
            errors: Vec::new(),
            plan,
        }
    }

    /// Schedules a step after `wait` microseconds.
    pub(crate) fn after(&mut self, wait: u64, step: Step) {
        self.at(self.now + wait, step);
    }

    /// Schedules a step at `time`, or now if that is past.
    pub(crate) fn at(&mut self, time: u64, step: Step) {
        self.order += 1;
        let time = time.max(self.now);
        self.queue.push(Due {
            time,
            order: self.order,
            step,
        });
    }

    /// Takes the next step. Returns false if the run is over.
    pub(crate) fn step(&mut self) -> bool {
        let Some(Due { time, step, .. }) = self.queue.pop() else {
            return false;
        };
        if self.is_over {
            return false;
        }
        // The steps of a suspended process are postponed.
        if let Some(process) = self.process_of(step).and_then(|process| self.processes.get(process))
            && process.is_alive()
            && process.paused_until > time
        {
            let until = process.paused_until;
            self.at(until, step);
            return true;
        }
        self.now = time;
        set_wall_clock(WALL_START + self.wall_offset + (time / MS) as i64);
        self.tally.steps += 1;
        self.take(step);
        true
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Handshake(conn) => self.on_handshake(conn),
            Step::Connected(conn) => self.on_connected(conn),
            Step::DialTimeout(conn) => self.on_dial_timeout(conn),
            Step::WelcomeTimeout(conn) => self.on_welcome_timeout(conn),
            Step::Arrive(conn, pipe) => self.on_arrive(conn, pipe),
            Step::CloseArrives(conn, side, lost) => self.on_close_arrives(conn, side, lost),
            Step::Sweep => self.on_sweep(),
            Step::Dial(process, link, turn) => self.on_dial(process, link, turn),
            Step::DialLane(process, link, number, lane) => self.on_dial_lane(process, link, number, lane),
            Step::Write(process, link, number, instance) => self.on_write(process, link, number, instance),
            Step::Skip(process, link, number, instance, turn) => self.on_skip(process, link, number, instance, turn),
            Step::SendInterest(conn) => self.on_send_interest(conn),
            Step::Ack(conn) => self.on_ack(conn),
            Step::Admit(process, conn) => self.on_admit(process, conn),
            Step::Gossip(process) => self.on_gossip(process),
            Step::GossipArrives(process, digest) => self.on_gossip_arrives(process, digest),
            Step::Tick(process) => self.on_tick(process),
            Step::Publish(process) => self.on_publish(process),
            Step::Store(process) => self.on_store(process),
            Step::Copy(process) => self.on_copy(process),
            Step::Copied(process, holder, place) => self.on_copied(process, holder, place),
            Step::CatchUp(process) => self.on_catch_up(process),
            Step::Churn(process) => self.on_churn(process),
            Step::Read(sub) => self.on_read(sub),
            Step::SubscribeTimeout(sub) => self.on_subscribe_timeout(sub),
            Step::Drain(process) => self.on_drain(process),
            Step::FaultBegins(fault) => self.on_fault_begins(fault),
            Step::FaultEnds(fault) => self.on_fault_ends(fault),
            Step::Flap(fault, cut) => self.on_flap(fault, cut),
            Step::Rotate(host) => self.on_rotate(host),
            Step::Start(host) => self.on_start(host),
            Step::Idle => self.is_busy = false,
            Step::Calm => self.on_calm(),
            Step::Quiet => self.on_quiet(),
            Step::Probe(process, instance) => self.on_probe(process, instance),
            Step::Over => self.is_over = true,
        }
    }

    /// Returns the process that takes a step, if any.
    fn process_of(&self, step: Step) -> Option<ProcessId> {
        match step {
            Step::Dial(process, ..)
            | Step::DialLane(process, ..)
            | Step::Write(process, ..)
            | Step::Skip(process, ..)
            | Step::Admit(process, _)
            | Step::Gossip(process)
            | Step::GossipArrives(process, _)
            | Step::Tick(process)
            | Step::Publish(process)
            | Step::Store(process)
            | Step::Copy(process)
            | Step::Copied(process, ..)
            | Step::CatchUp(process)
            | Step::Churn(process)
            | Step::Drain(process)
            | Step::Probe(process, _) => Some(process),
            Step::Arrive(conn, pipe) => {
                let conn = &self.conns[conn.0];
                Some(conn.end(conn.pipes[pipe].to).process)
            }
            Step::CloseArrives(conn, side, _) => Some(self.conns[conn.0].end(side).process),
            Step::SendInterest(conn) | Step::Ack(conn) => Some(self.conns[conn.0].end(Side::Acceptor).process),
            Step::Connected(conn) | Step::DialTimeout(conn) | Step::WelcomeTimeout(conn) => {
                Some(self.conns[conn.0].end(Side::Dialer).process)
            }
            Step::Handshake(conn) => self.hosts[self.conns[conn.0].end(Side::Acceptor).host],
            Step::Read(sub) | Step::SubscribeTimeout(sub) => Some(self.subs[sub].process),
            _ => None,
        }
    }

    /// Records an event of a process.
    pub(crate) fn record(&mut self, process: ProcessId, kind: Kind) {
        let event = self.processes[process].node_epoch.at(self.now, kind);
        self.events.push(event);
    }

    /// Records an event of the driver.
    pub(crate) fn record_driver(&mut self, kind: Kind) {
        self.events
            .push(Event::new(self.now, self.names.driver.clone(), 0, kind));
    }

    pub(crate) fn reach(&mut self, marker: Marker) {
        self.markers.reach(marker);
    }
}
