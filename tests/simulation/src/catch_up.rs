//! Catch-ups: a process asks a node that is back for its history, and fetches what its subscriptions have missed. Each
//! request takes one step, and succeeds if the node is linked and its path is open.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bellwether_broker::{Moment, Waiting};
use bellwether_message::{Instance, Source};
use bellwether_protocol::catch_up::{CatchUp, Fetched, History, Question};
use bellwether_protocol::replay::ReplayCursor;

use crate::marker::Marker;
use crate::outbound::LinkState;
use crate::process::{Process, ProcessId};
use crate::storage::READABLE;
use crate::time::{MS, duration};
use crate::world::{Step, World};

/// Longest time between two steps of a catch-up.
const STEP_WITHIN: u64 = 100 * MS;

/// How far the catch-up with one feed has come.
pub(crate) struct CatchingUp {
    source: Arc<Source>,
    instance: Instance,
    stage: Stage,
}

enum Stage {
    Asking(Vec<Waiting>),
    /// The history is on its way.
    Answered(Vec<Waiting>, History),
    Fetching(CatchUp),
}

impl World {
    /// Begins the catch-ups of the groups that have begun to wait.
    pub(crate) fn begin_catch_ups(&mut self, process: ProcessId) {
        let own = &mut self.processes[process];
        let mut by_feed: BTreeMap<_, Vec<Waiting>> = BTreeMap::new();
        for waiting in own.broker.take_waiting() {
            let feed = (waiting.missed.source.clone(), waiting.missed.instance);
            by_feed.entry(feed).or_default().push(waiting);
        }
        let is_first = own.catch_ups.is_empty() && !by_feed.is_empty();
        for ((source, instance), waiting) in by_feed {
            let stage = Stage::Asking(waiting);
            own.catch_ups.push(CatchingUp {
                source,
                instance,
                stage,
            });
        }
        if is_first {
            self.catch_up_soon(process);
        }
    }

    fn catch_up_soon(&mut self, process: ProcessId) {
        let wait = self.random.between(MS, STEP_WITHIN);
        self.after(wait, Step::CatchUp(process));
    }

    pub(crate) fn on_catch_up(&mut self, process: ProcessId) {
        if !self.processes[process].is_alive() {
            return;
        }
        for CatchingUp {
            source,
            instance,
            stage,
        } in std::mem::take(&mut self.processes[process].catch_ups)
        {
            for stage in self.advance(process, (&source, instance), stage) {
                let source = source.clone();
                self.processes[process].catch_ups.push(CatchingUp {
                    source,
                    instance,
                    stage,
                });
            }
        }
        self.wake_all_readers(process);
        if !self.processes[process].catch_ups.is_empty() {
            self.catch_up_soon(process);
        }
    }

    /// Takes one step, and returns what is left to do.
    fn advance(&mut self, process: ProcessId, (source, instance): (&Source, Instance), stage: Stage) -> Vec<Stage> {
        let own = &self.processes[process];
        let (broker, peer) = (own.broker.clone(), self.linked_process(own, source));
        let peer = peer.map(|peer| &self.processes[peer]);
        match (stage, peer) {
            (Stage::Asking(waiting), _) if !waiting.iter().any(Waiting::is_subscribed) => Vec::new(),
            (Stage::Asking(waiting), Some(peer)) => {
                let history = History::of(
                    &peer.broker,
                    &Question::new(instance, &waiting),
                    duration(self.now - peer.started),
                );
                vec![Stage::Answered(waiting, history)]
            }
            (Stage::Answered(waiting, history), _) => {
                let (uptime, time) = (duration(self.now - own.started), broker.timestamp());
                let planned = CatchUp::plan(waiting, Some(&history), Moment { uptime, time });
                planned.into_iter().map(Stage::Fetching).collect()
            }
            (Stage::Fetching(catch_up), _) if catch_up.request(&broker).is_none() && catch_up.can_end(&broker) => {
                catch_up.end(&broker);
                Vec::new()
            }
            (Stage::Fetching(mut catch_up), Some(peer)) if peer.source == *source => {
                if let Some(marker) = fetch(&mut catch_up, own, peer, instance) {
                    self.reach(marker);
                }
                vec![Stage::Fetching(catch_up)]
            }
            (stage, _) => vec![stage],
        }
    }

    /// The process of the source's node that a request would reach now.
    fn linked_process(&self, own: &Process, source: &Source) -> Option<ProcessId> {
        own.links.iter().find_map(|link| {
            let LinkState::Up(session) = &link.state else {
                return None;
            };
            let peer = self.hosts[link.host].filter(|_| session.peer.node == source.node)?;
            let is_open = self.paths.is_open(own.host, link.host) && self.paths.is_open(link.host, own.host);
            let process = &self.processes[peer];
            (is_open && process.source == session.peer && process.paused_until <= self.now).then_some(peer)
        })
    }
}

/// Answers the next request of a catch-up. Returns a marker if the answer had messages or gaps.
fn fetch(catch_up: &mut CatchUp, own: &Process, peer: &Process, instance: Instance) -> Option<Marker> {
    let (patterns, start, through) = catch_up.request(&own.broker)?;
    let mut cursor = ReplayCursor::new(&peer.broker, instance, patterns, start, through, &|| true).expect(READABLE)?;
    let (epoch, mut marker) = (cursor.source().epoch, None);
    let is_earlier = epoch < peer.source.epoch;
    loop {
        let mut deliveries = VecDeque::new();
        let is_last = !cursor.read_deliveries(&peer.broker, &mut deliveries).expect(READABLE);
        if !deliveries.is_empty() {
            marker = Some(if is_earlier {
                Marker::MissedEpochFetched
            } else {
                Marker::MissedFetched
            });
        }
        let fetched = Fetched {
            epoch,
            deliveries,
            seen: Some(cursor.next() - 1),
            is_last,
            is_cut: is_earlier && !cursor.is_end_known(),
        };
        if !catch_up.on_fetched(fetched, &own.broker) {
            return marker;
        }
    }
}
