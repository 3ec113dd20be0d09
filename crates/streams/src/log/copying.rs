//! Runs the [rule of replication](Replication) for an open stream: any thread reports events, and one task takes the steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{Feature, Mesh};
use bellwether_message::NodeId;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::DropGuard;

use super::stream::Stream;
use crate::copies::{at, changed};
use crate::directory::info;
use crate::rules::changed_groups::ChangedGroups;
use crate::rules::replication::{Event, Replication, Step};
use crate::rules::{Definition, StreamProblem, Written};
use crate::serving::Homed;

/// Type of the alert about missing copies.
const MISSING: &str = "stream_copies_missing";

/// A write that takes this long counts as a failure of the disk.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// What the tasks that copy a stream share with the stream.
#[derive(Debug)]
pub(crate) struct Copying {
    /// The definition of the stream in the term in which it was opened.
    pub(crate) definition: watch::Sender<Definition>,
    /// What the home has [written](Event::Written), committed or not.
    pub(crate) written: watch::Sender<Written>,
    /// The last round that was asked for.
    pub(crate) round: watch::Sender<u64>,
    pub(crate) confirmed: watch::Sender<Confirmed>,
    /// Whether the task that takes the steps is started.
    pub(crate) is_started: AtomicBool,
    disk: Mutex<DiskWatch>,
    /// Notified when the bridge or a work group has made progress.
    pub(crate) progressed: watch::Sender<()>,
    pub(crate) changed_groups: watch::Sender<ChangedGroups>,
    /// Wakes the task that takes the steps.
    pub(crate) wake: Notify,
    /// Notified after each event.
    pub(crate) events: watch::Sender<()>,
    /// The rule counts time from here.
    opened_at: Instant,
    state: Mutex<State>,
}

/// Finds out when the stream has to go to another voter, because its disk fails or hangs.
#[derive(Debug, Default)]
struct DiskWatch {
    /// When the present write has begun.
    writes_since: Option<Instant>,
    /// When to look at that. `None` once no write is found, so that an idle stream has no timer.
    look_at: Option<Instant>,
    has_failed: bool,
}

impl DiskWatch {
    /// Whether the stream is to be given away now.
    fn is_broken(&mut self, now: Instant) -> bool {
        if self.look_at.is_none_or(|at| now < at) {
            return false;
        }
        let hangs_at = self.writes_since.map(|since| since + HANGS_AFTER);
        let is_broken = self.has_failed || hangs_at.is_some_and(|at| at <= now);
        self.look_at = if is_broken { Some(now + HANGS_AFTER) } else { hangs_at };
        is_broken
    }
}

/// What the voters of a stream have confirmed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Confirmed {
    /// The last round that a majority has answered.
    pub(crate) round: u64,
    /// Whether most voters are missing, so that nobody should wait for them.
    pub(crate) lacks_majority: bool,
}

#[derive(Debug)]
struct State {
    rule: Replication,
    /// Steps that are not taken yet. Only a store takes time, and the rule asks for few steps during a store.
    steps: Vec<Step>,
    /// When the rule gets its next tick. That may be earlier than it wants, so that no append has to move the timer.
    due: Option<Duration>,
}

impl Copying {
    pub(crate) fn new(definition: Definition) -> Self {
        let rule = Replication::new(definition.clone(), Duration::ZERO);
        Self {
            definition: watch::Sender::new(definition),
            written: watch::Sender::new(rule.written()),
            round: watch::Sender::new(0),
            confirmed: watch::Sender::default(),
            is_started: AtomicBool::new(false),
            disk: Mutex::default(),
            progressed: watch::Sender::new(()),
            changed_groups: watch::Sender::default(),
            wake: Notify::new(),
            events: watch::Sender::new(()),
            opened_at: Instant::now(),
            state: Mutex::new(State {
                rule,
                steps: Vec::new(),
                due: None,
            }),
        }
    }

    /// Reports an event to the rule.
    pub(crate) fn on(&self, event: Event) {
        self.apply(event, |_| ());
    }

    /// Reports that the writer waits for a commit. Returns true if enough copies were faster than the disk of the home:
    /// then no step follows.
    pub(crate) fn commit_at_once(&self) -> bool {
        self.apply(Event::Awaited, |steps| {
            let is_committed = matches!(steps[..], [Step::Commit(_)]);
            steps.pop_if(|_| is_committed).is_some()
        })
    }

    /// `take` gets the steps that are not taken yet.
    fn apply<T>(&self, event: Event, take: impl FnOnce(&mut Vec<Step>) -> T) -> T {
        let mut state = self.state.lock();
        let now = self.opened_at.elapsed();
        state.due.take_if(|_| event == Event::Tick);
        let steps = state.rule.on(event, now);
        state.steps.extend(steps);
        let taken = take(&mut state.steps);
        let (written, due) = (state.rule.written(), state.rule.next_due(now));
        // The senders learn what is written only after the rule has, so that they never report an acknowledgement of
        // messages that the rule does not know.
        self.written
            .send_if_modified(|known| std::mem::replace(known, written) != written);
        let confirmed = Confirmed {
            round: state.rule.confirmed_round(),
            lacks_majority: state.rule.missing_voters(now).is_some(),
        };
        let round = state.rule.round();
        self.round
            .send_if_modified(|known| std::mem::replace(known, round) != round);
        let had_majority = !self.confirmed.borrow().lacks_majority;
        self.confirmed
            .send_if_modified(|known| std::mem::replace(known, confirmed) != confirmed);
        let due = due.into_iter().chain(state.due).min();
        let has_work = !state.steps.is_empty() || due != state.due || had_majority == confirmed.lacks_majority;
        state.due = due;
        drop(state);
        self.events.send_replace(());
        if has_work {
            self.wake.notify_one();
        }
        taken
    }

    /// Takes a definition that this node has stored, if it follows the present one in the same term. The directory is
    /// locked, so calls do not overlap.
    pub(crate) fn on_definition(&self, next: &Definition) {
        if next.is_next_in_term_of(&self.definition.borrow()) && next.settings.is_some() {
            // The definition is replaced before the event is reported, so that a sender which the event wakes finds it.
            self.definition.send_replace(next.clone());
            self.on(Event::Defined(Box::new(next.clone())));
        }
    }

    /// Asks the rule, with the present time.
    pub(crate) fn with_rule<T>(&self, ask: impl FnOnce(&Replication, Duration) -> T) -> T {
        ask(&self.state.lock().rule, self.opened_at.elapsed())
    }

    /// Waits until the rule says yes.
    pub(crate) async fn wait_until(&self, is_met: impl Fn(&Replication, Duration) -> bool) {
        let mut events = self.events.subscribe();
        // `changed` cannot fail, because `self` owns the sending half of the channel.
        while !self.with_rule(&is_met) && events.changed().await.is_ok() {}
    }

    pub(crate) fn has_elections(&self) -> bool {
        self.definition.borrow().has_elections()
    }

    /// Nothing more can be written here, so the stream is to go to another voter.
    pub(crate) fn on_disk_failure(&self) {
        let mut disk = self.disk.lock();
        if !std::mem::replace(&mut disk.has_failed, true) {
            disk.look_at = Some(Instant::now());
            self.wake.notify_one();
        }
    }

    /// Writes to the disk. If that hangs, the stream goes to another voter.
    pub(crate) fn watch_write<T>(&self, write: impl FnOnce() -> T) -> T {
        if !self.has_elections() {
            return write();
        }
        let (mut disk, now) = (self.disk.lock(), Instant::now());
        disk.writes_since = Some(now);
        if disk.look_at.is_none() {
            disk.look_at = Some(now + HANGS_AFTER);
            self.wake.notify_one();
        }
        drop(disk);
        let written = write();
        self.disk.lock().writes_since = None;
        written
    }

    /// Whether answers wait for copies.
    pub(crate) fn is_awaited(&self) -> bool {
        let definition = self.definition.borrow();
        definition.copies() > 0 || !definition.holders.is_empty()
    }
}

impl Homed {
    /// Takes the steps of the rule until the stream ends.
    pub(crate) async fn replicate(self: Arc<Self>, stream: Arc<Stream>) {
        let (copying, host) = (&stream.copying, self.node.host());
        let mut members = self.node.mesh.as_ref().map(Mesh::watch_members);
        let mut definition = copying.definition.subscribe();
        let mut senders: BTreeMap<NodeId, DropGuard> = BTreeMap::new();
        let (mut has_alert, mut lacked_majority) = (false, false);
        self.rank_candidates(&stream);
        while !stream.stored.borrow().has_ended {
            let lacks_majority = copying.confirmed.borrow().lacks_majority;
            if std::mem::replace(&mut lacked_majority, lacks_majority) != lacks_majority {
                // The work groups of the stream watch the directory, and hand out no jobs while the majority is
                // missing.
                self.directory.changed.send_replace(());
            }
            let steps = std::mem::take(&mut copying.state.lock().steps);
            for step in steps {
                match step {
                    Step::Commit(_) => stream.on_commit(),
                    Step::Overdue => stream.on_overdue(),
                    Step::Store(next) => {
                        self.list_holders(*next).await;
                        copying.on(Event::StoreEnded);
                    }
                    Step::Start(sender) => drop(senders.insert(sender.to.clone(), self.spawn_sender(&stream, sender))),
                    Step::Stop(node) => drop(senders.remove(&node)),
                    Step::BeginElections => {
                        let beginning = self.clone().begin_elections(stream.clone());
                        self.node.supervisor.spawn("first voters of a stream", beginning);
                    }
                    Step::RaiseAlert(missing) => {
                        let Some(info) = info(&copying.definition.borrow()) else {
                            continue;
                        };
                        let StreamProblem { words, remedy, .. } = info.examined().copies_missing(missing);
                        host.raise_alert(MISSING, &info.name, &format!("{words}. To do: {remedy}"));
                        has_alert = true;
                    }
                    Step::EndAlert => {
                        let name = stream.name();
                        host.end_alert(MISSING, &name, &format!("the stream {name} has all its copies"));
                        has_alert = false;
                    }
                }
            }
            if copying.disk.lock().is_broken(Instant::now()) && copying.has_elections() {
                let leaving = self.clone().leave_broken_disk(stream.clone());
                self.node.supervisor.spawn("hand-over of a stream", leaving);
            }
            let look_at = copying.disk.lock().look_at;
            let due = copying.state.lock().due;
            let has_copies = definition.borrow().copies() > 0;
            tokio::select! {
                () = copying.wake.notified() => {}
                () = at(look_at) => {}
                _ = definition.changed() => self.rank_candidates(&stream),
                () = changed(&mut members), if has_copies => self.rank_candidates(&stream),
                () = sleep_until(copying.opened_at + due.unwrap_or_default()), if due.is_some() => copying.on(Event::Tick),
            }
        }
        if has_alert && self.directory.home_of(stream.id).is_none() {
            host.end_alert(MISSING, &stream.name(), "the stream is deleted");
        }
    }

    /// Has a holder elected. This needs no disk here: the other voters are a majority, and have all that was answered.
    async fn leave_broken_disk(self: Arc<Self>, stream: Arc<Stream>) {
        let Ok(known) = self.directory.own_definition(stream.id) else {
            return;
        };
        tracing::error!(stream = %known.name, "the disk fails or hangs: another voter is asked to take the stream");
        let current = |rule: &Replication, _| Vec::from_iter(rule.current_holders().cloned());
        self.ask_to_stand(&known, &stream.copying.with_rule(current)).await;
    }

    /// A stream without copies has no candidates, since it does not follow the members.
    fn rank_candidates(&self, stream: &Stream) {
        let known = stream.copying.definition.borrow().clone();
        let mut candidates = match known.copies() {
            0 => Vec::new(),
            _ => self.node.candidates(stream.id),
        };
        if !known.voters.is_empty() {
            candidates.retain(|node| !self.node.lacks(node, Feature::StreamElections));
        }
        let has_votes = known.has_elections() || (known.wanted_voters() > 1 && self.node.may_vote());
        let may_vote = |node: &NodeId| has_votes && self.node.has(node, Feature::StreamVotes);
        candidates.sort_by_key(|node| !may_vote(node));
        let voting = candidates.iter().filter(|node| may_vote(node)).cloned().collect();
        stream.copying.on(Event::MayVote(voting));
        stream.copying.on(Event::Candidates(candidates));
    }

    async fn list_holders(&self, next: Definition) {
        let (name, holders) = (next.name.clone(), next.holders.clone());
        match self.directory.store(next).await {
            Ok(true) => tracing::info!(stream = %name, ?holders, "other nodes keep the copies of a stream"),
            Ok(false) => {}
            Err(err) => tracing::warn!(stream = %name, %err, "cannot store which nodes keep the copies of a stream"),
        }
    }
}
