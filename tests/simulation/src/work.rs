//! Simulation of a work group: three nodes publish messages and work on them, without sockets, tasks or clocks.
//!
//! Workers fail, go, hang, and answer late or twice; in a fifth of the runs, they also forget answers. In half of the
//! runs, links are cut, and nodes crash, start again with what their disk has, or lose their disk and get their
//! messages back from a copy. The dispatchers, pools and the frames between them are the real implementations.

mod faults;
mod node;
mod stream;
mod workers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_history::{Checker, Event, Kind, Report, Rules};
use bellwether_message::{Instance, NodeId, Pattern, Place, Source, Timestamp};
use bellwether_work::rules::{GroupSettings, Now, OrderKey};

use self::faults::Fault;
use self::node::Node;
use self::stream::Stream;
use crate::random::Random;
use crate::run::Failure;

const NODES: usize = 3;
const MESSAGES: u64 = 60;
/// Limit on the steps until everything is done.
const MAX_STEPS: u64 = 100_000;
/// Steps after which everything that is on its way has arrived.
const SETTLING_STEPS: u64 = 1_000;
const INSTANCE: Instance = Instance::Events;
const GROUP: &str = "jobs";
/// First level of the topics of jobs. The second one is the key.
const TOPICS: &str = "jobs";

/// The run of one seed.
#[derive(Debug)]
pub struct WorkRun {
    /// The history.
    pub events: Vec<Event>,
    errors: Vec<String>,
}

impl WorkRun {
    /// Runs a seed to its end.
    pub fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        world.run();
        Self {
            events: world.events,
            errors: world.errors,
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
        Checker::new(Rules::default())
            .check(&self.events)
            .map_err(Failure::Violations)
    }
}

struct World {
    random: Random,
    now: Duration,
    nodes: Vec<Node>,
    /// Streams by node with workers and origin.
    streams: BTreeMap<(usize, usize), Stream>,
    /// Whether links are cut and nodes crash.
    is_stormy: bool,
    /// Whether workers forget to answer.
    is_forgetful: bool,
    /// Whether workers do everything at once, and nothing fails any more.
    is_over: bool,
    faults: Vec<Fault>,
    /// Epochs that have ended, which the others have not noticed.
    gone: Vec<Arc<Source>>,
    published: u64,
    events: Vec<Event>,
    errors: Vec<String>,
}

fn settings() -> GroupSettings {
    let pattern = Pattern::new(&format!("{TOPICS}:*")).expect("a pattern");
    let mut settings = GroupSettings::new(INSTANCE, [pattern]);
    settings.order_by = Some(OrderKey::TopicLevel(2));
    settings.max_deliveries = 4;
    settings.max_unacknowledged = 5;
    settings.retry_delays = vec![Duration::from_secs(1)];
    settings
}

impl World {
    fn new(seed: u64) -> Self {
        let ends = (0..NODES).flat_map(|taker| (0..NODES).map(move |origin| (taker, origin)));
        let ends = ends.filter(|(taker, origin)| taker != origin);
        let mut this = Self {
            random: Random::new(seed),
            now: Duration::ZERO,
            nodes: (0..NODES).map(Node::new).collect(),
            streams: ends.map(|ends| (ends, Stream::default())).collect(),
            is_stormy: seed % 2 == 1,
            is_forgetful: seed.is_multiple_of(5),
            is_over: false,
            faults: Vec::new(),
            gone: Vec::new(),
            published: 0,
            events: Vec::new(),
            errors: Vec::new(),
        };
        (0..NODES).for_each(|index| this.record(index, Kind::Start {}));
        let settings = settings();
        let patterns = settings.patterns.iter().map(|pattern| pattern.to_string().into());
        let group = Kind::WorkGroup {
            group: GROUP.into(),
            instance: INSTANCE,
            patterns: patterns.collect(),
            ack_wait_ms: settings.ack_wait.as_millis() as u64,
            on_disk: true,
        };
        this.record(0, group);
        this
    }

    fn now(&self) -> Now {
        Now {
            elapsed: self.now,
            time: Timestamp::from_millis(0),
        }
    }

    fn record(&mut self, index: usize, kind: Kind) {
        let source = &self.nodes[index].source;
        let t = self.now.as_micros() as u64;
        self.events
            .push(Event::new(t, source.node.as_str(), source.epoch.0, kind));
    }

    fn run(&mut self) {
        while self.published < MESSAGES {
            if self.random.percent(15) {
                let index = self.random.index(NODES);
                self.publish(index);
            }
            self.step();
        }
        self.calm_down();
        let mut steps = 0;
        while !self.nodes.iter().all(Node::is_done) && steps < MAX_STEPS {
            self.step();
            steps += 1;
        }
        (0..SETTLING_STEPS).for_each(|_| self.step());
        self.record(0, Kind::Quiet {});
        // Workers no longer wait for the answers that they have forgotten.
        self.now += Duration::from_hours(1);
        let now = self.now();
        for index in 0..NODES {
            let node = &mut self.nodes[index];
            node.pool.tick(now);
            if !node.would_take_jobs() {
                let text = format!("{} has workers that get no more jobs", node.source.node);
                self.errors.push(text);
            }
        }
    }

    fn publish(&mut self, index: usize) {
        self.published += 1;
        let call = self.published;
        // Some messages do not match.
        let topic = match self.random.below(4) {
            0 => "other".to_owned(),
            key => format!("{TOPICS}:{key}"),
        };
        self.record(index, Kind::publish_call(call, INSTANCE, &*topic, call));
        let seq = self.nodes[index].publish(&topic);
        self.record(index, Kind::PublishAck { call, seq });
    }

    fn step(&mut self) {
        self.now += Duration::from_millis(self.random.below(200));
        let index = self.random.index(NODES);
        let now = self.now();
        let buried = self.nodes[index].serve(now);
        for Place { epoch, seq } in buried {
            let (group, origin_epoch) = (GROUP.into(), epoch.0);
            self.record(
                index,
                Kind::DeadLetter {
                    group,
                    origin_epoch,
                    seq,
                },
            );
        }
        if self.is_over || self.random.percent(30) {
            self.nodes[index].store();
        }
        (0..self.nodes[index].workers.len()).for_each(|worker| self.work(index, worker));
        if !self.is_over && self.random.percent(1) {
            self.change_workers(index);
        }
        self.ask(index);
        let other = self.random.index(NODES);
        self.exchange((index, other));
        if self.is_stormy && !self.is_over {
            self.disturb((index, other));
        }
    }

    fn node_with(&self, id: &NodeId) -> usize {
        let found = self.nodes.iter().position(|node| node.source.node == *id);
        found.expect("all nodes are there")
    }

    /// Asks the origins for as many jobs as the workers can hold.
    fn ask(&mut self, index: usize) {
        self.return_excess(index);
        let now = self.now();
        let node = &mut self.nodes[index];
        if node.dispatcher.has_jobs() {
            node.pool.on_ready(&node.source.node);
        }
        while let Some((origin, count)) = self.nodes[index].pool.next_request() {
            let origin = self.node_with(&origin);
            match self.streams.get_mut(&(index, origin)) {
                Some(stream) => stream.ask(count),
                None => self.nodes[index].take_own(count, now),
            }
        }
    }

    /// Delivers some of the frames between two nodes.
    fn exchange(&mut self, (taker, origin): (usize, usize)) {
        let now = self.now();
        if let Some(stream) = self.streams.get_mut(&(taker, origin))
            && let Ok([taker, origin]) = self.nodes.get_disjoint_mut([taker, origin])
        {
            stream.exchange(taker, origin, now, &mut self.random);
        }
    }
}
