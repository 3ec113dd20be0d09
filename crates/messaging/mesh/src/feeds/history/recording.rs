//! Adds new messages to the history on this node's disk, and to the copy at a holder.
//!
//! Each of the two is a cursor on the backlog that holds nothing back. What leaves the backlog before it is added becomes a hole.
//! The copy gets the newest messages first. Its holes are filled afterwards, from the backlog or from this node's disk.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{BatchTail, FeedStore, InstanceSettings, Stored, StoredFeed};
use bellwether_message::{Instance, KeyId, NodeId, Source, StreamHeader, Timestamp};
use bellwether_protocol::feature::Feature;
use bellwether_protocol::frame::put_message;
use bellwether_protocol::history::{Addition, Allowance, Candidate, HolderChoice, Holes, Limits};
use bellwether_protocol::life::Life;
use bellwether_protocol::member::MemberState;
use bytes::{Bytes, BytesMut};
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, timeout};

use super::NodeHistory;
use super::serving::{LIMITS, additions, fillings};
use super::trends::TRENDS;
use crate::questions::{NoAnswer, Raw};
use crate::shared::Mesh;

/// An addition ends once it has this many bytes.
const ADDITION_BYTES: u64 = 256 * 1024;

/// If a holder needs longer for the waiting messages, it gets the newest instead.
const BEHIND_AFTER: Duration = Duration::from_secs(1);

/// Interval at which an idle writer checks that its holder is still there.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// Pauses in the filling of holes: after a failure, and after a refusal, which the holder is likely to repeat.
const FILL_AFTER_FAILURE: Duration = Duration::from_secs(3);
const FILL_AFTER_REFUSAL: Duration = Duration::from_secs(15);

/// Maximum number of batches that are taken from the backlog for one addition to a hole.
const FILLED_BATCHES: usize = 1_024;

/// Runs until the node stops, and the ends of the feeds are added.
pub(super) async fn run(history: &Arc<NodeHistory>, mesh: Option<&Mesh>, mut ticks: Interval) {
    let own = history
        .written
        .iter()
        .chain(history.keeps_trends().then_some(&TRENDS))
        .map(|instance| Recorder::new(history, *instance, None));
    let copied = history
        .copied
        .iter()
        .chain(history.holds_trends().then_some(&TRENDS))
        .filter(|_| mesh.is_some());
    let mut idle: Vec<Recorder> = own
        .chain(copied.map(|instance| Recorder::new(history, *instance, mesh)))
        .collect();
    // Each works by itself: a disk that hangs must not hold up the copy, nor a flood of logs the alerts.
    let mut busy = JoinSet::new();
    let returned = |joined: Result<Recorder, tokio::task::JoinError>| match joined {
        Err(err) if err.is_panic() => std::panic::resume_unwind(err.into_panic()),
        joined => joined.ok(),
    };
    while history.stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        idle.extend(std::iter::from_fn(|| busy.try_join_next()).filter_map(returned));
        for mut recorder in idle.extract_if(.., |recorder| recorder.is_due()) {
            busy.spawn(async move {
                recorder.record().await;
                recorder.fill().await;
                recorder
            });
        }
        if history.hangs() {
            history.files.set_hanging(true);
        }
    }
    let mut finishing: JoinSet<()> = idle.into_iter().map(Recorder::finish).collect();
    while let Some(joined) = busy.join_next().await {
        if let Some(recorder) = returned(joined) {
            finishing.spawn(recorder.finish());
        }
    }
    while finishing.join_next().await.is_some() {}
}

/// Follows this node's feed of one instance, for its own disk or for the copy.
struct Recorder {
    history: Arc<NodeHistory>,
    instance: Instance,
    /// `None` for the node's own disk.
    copy: Option<Sending>,
    /// Seq of the next message to add.
    next: u64,
    allowance: Allowance,
    started: Instant,
}

struct Sending {
    mesh: Mesh,
    choice: HolderChoice,
    holder: Option<NodeId>,
    chosen_at: Instant,
    holes: Holes,
    /// No hole is filled before this time.
    fills_at: Instant,
}

impl Recorder {
    fn new(history: &Arc<NodeHistory>, instance: Instance, mesh: Option<&Mesh>) -> Self {
        let started = Instant::now();
        let sending = |mesh: &Mesh| Sending {
            mesh: mesh.clone(),
            choice: HolderChoice::default(),
            holder: None,
            chosen_at: started,
            holes: Holes::default(),
            fills_at: started,
        };
        Self {
            history: history.clone(),
            instance,
            copy: mesh.map(sending),
            next: 1,
            allowance: mesh.map_or(Allowance::OWN, |_| Allowance::COPY),
            started,
        }
    }

    /// Whether there are messages to add, and somewhere to add them. Chooses the holder.
    fn is_due(&mut self) -> bool {
        let broker = self.history.broker_of(self.instance);
        let backlog = broker.backlog_extent(self.instance);
        let has_news = |next: u64| next.max(backlog.oldest) <= backlog.head;
        let Some(copy) = &mut self.copy else {
            // A client may have put the instance on disk.
            return has_news(self.next) && broker.store(self.instance).is_none();
        };
        copy.holes.skip_to(backlog.oldest);
        let may_fill = copy.holes.first().is_some() && Instant::now() >= copy.fills_at;
        if !has_news(self.next) && !may_fill && (backlog.head == 0 || copy.chosen_at.elapsed() < CHECK_EVERY) {
            return false;
        }
        let holder = copy.choice.choose(
            &broker.source().node,
            &candidates(&copy.mesh, self.instance),
            self.started.elapsed(),
        );
        if holder != copy.holder {
            // The previous holder may never return, so the next gets all that is still in memory.
            (self.next, copy.fills_at) = (1, Instant::now());
        }
        if holder.is_none() || !has_news(self.next) {
            self.history.is_copied.lock().insert(self.instance, holder.is_some());
        }
        (copy.holder, copy.chosen_at) = (holder, Instant::now());
        copy.holder.is_some() && (may_fill || has_news(self.next))
    }

    /// Adds the messages that wait now, as far as the allowance goes.
    async fn record(&mut self) {
        let (began, mut waiting) = (Instant::now(), Vec::new());
        self.history
            .broker_of(self.instance)
            .read_batches(self.instance, self.next, usize::MAX, &mut waiting);
        let sizes: Vec<u64> = waiting.iter().map(|tail| frames_of(tail).len() as u64).collect();
        let allowed = self
            .allowance
            .newest(&sizes, self.history.stopping.is_cancelled(), self.started.elapsed());
        waiting.drain(..waiting.len() - allowed);
        while let Some(addition) = self.take_addition(&mut waiting, frames_of) {
            let (last, bytes) = (addition.last, addition.bytes());
            let Some(next) = self.add(addition).await else { return };
            self.next = next;
            self.allowance.spend(bytes, self.started.elapsed());
            // The holder had some of the messages.
            if next != last + 1 {
                return;
            }
            if self.copy.is_some() && !waiting.is_empty() && began.elapsed() >= BEHIND_AFTER {
                return self.allowance.give_up_burst(self.started.elapsed());
            }
        }
    }

    /// Sends one addition from the oldest hole of the copy, if new messages have left enough of the allowance.
    async fn fill(&mut self) {
        let began = Instant::now();
        let Some(copy) = &self.copy else { return };
        let Some((hole, holder)) = copy.holes.first().zip(copy.holder.as_ref()) else {
            return;
        };
        if began < copy.fills_at || !self.allowance.has_spare(self.started.elapsed()) {
            return;
        }
        let filled = match self.read_from(hole.start).await {
            None => Err(FILL_AFTER_FAILURE),
            Some((first, mut batches)) => match self.take_addition(&mut batches, framed).filter(|_| first < hole.end) {
                None => Ok(first),
                Some(mut addition) => {
                    addition.end_before(hole.end);
                    self.allowance.spend(addition.bytes(), self.started.elapsed());
                    match copy
                        .mesh
                        .ask(&fillings(self.instance), holder, &Raw(addition.encode()))
                        .await
                    {
                        Ok(next) => {
                            // If the hole was at the end, the end of the feed has to follow it.
                            self.next = self.next.max(next);
                            Ok(next)
                        }
                        Err(NoAnswer::Refused) => Err(FILL_AFTER_REFUSAL),
                        Err(_) => Err(FILL_AFTER_FAILURE),
                    }
                }
            },
        };
        let Some(copy) = &mut self.copy else { return };
        if let Ok(next) = filled {
            copy.holes.close_before(next);
        }
        // On a slow line, old messages take at most half of the time.
        copy.fills_at = Instant::now() + filled.err().unwrap_or(began.elapsed());
    }

    /// The first seq from `seq` on that this node may still have, and consecutive messages from there. `None` if the disk cannot
    /// be read at present.
    async fn read_from(&self, seq: u64) -> Option<(u64, Vec<BatchTail>)> {
        let (broker, mut batches) = (self.history.broker_of(self.instance), Vec::new());
        let oldest = broker
            .read_batches(self.instance, seq, FILLED_BATCHES, &mut batches)
            .oldest;
        if seq >= oldest {
            return Some((seq, batches));
        }
        let own = broker.source();
        let feed = match broker.store(self.instance) {
            Some(store) => store.open(own.epoch, seq),
            None => self
                .history
                .files
                .log(self.instance, &own.node)
                .and_then(|log| FeedStore::open(&log, own.epoch, seq)),
        };
        if let Some(feed) = feed {
            if self.history.hangs() {
                return None;
            }
            let reading = self.history.change(move |_, _| read_consecutive(feed));
            let stored = timeout(BEHIND_AFTER, reading).await.ok()?.ok()?;
            if let Some(first) = stored
                .first()
                .map(|tail| tail.batch.seq_at(0))
                .filter(|first| *first < oldest)
            {
                return Some((first, stored));
            }
        }
        Some((oldest, batches))
    }

    /// Adds the last messages, and the end of the feed.
    async fn finish(mut self) {
        // The first holder may stop, too, and the second may have some of the messages.
        for _ in 0..3 {
            if self.is_due() {
                self.record().await;
            }
        }
        let broker = self.history.broker_of(self.instance);
        if self.next > 1 && self.next > broker.head(self.instance) {
            let end = self.empty_addition(self.next, broker.sealer(self.instance).key());
            self.add(end).await;
        }
    }

    /// Takes the first messages that are signed with one key.
    fn take_addition(&self, waiting: &mut Vec<BatchTail>, frames_of: fn(&BatchTail) -> Bytes) -> Option<Addition> {
        let first = waiting.first()?;
        let (key, mut bytes) = (first.batch.key(), 0);
        let mut addition = self.empty_addition(first.batch.seq_at(first.from), key);
        for tail in waiting.iter().take_while(|tail| tail.batch.key() == key) {
            let (frames, messages) = (frames_of(tail), tail.batch.clone().range(tail.from..tail.batch.len()));
            addition.latest = messages
                .map(|message| message.timestamp())
                .fold(addition.latest, Timestamp::max);
            addition.last = tail.batch.last_seq();
            bytes += frames.len() as u64;
            addition.frames.push(frames);
            if bytes >= ADDITION_BYTES {
                break;
            }
        }
        waiting.drain(..addition.frames.len());
        Some(addition)
    }

    fn empty_addition(&self, first: u64, key: Option<KeyId>) -> Addition {
        Addition {
            stream: StreamHeader {
                cluster: self.history.cluster.clone(),
                key: key.unwrap_or(KeyId::NONE),
                source: Source::clone(self.history.broker.source()),
                instance: self.instance,
            },
            first,
            last: first - 1,
            latest: Timestamp::from_millis(i64::MIN),
            limits: self.history.limits(self.instance),
            frames: Vec::new(),
        }
    }

    /// Returns the seq with which to go on; `None` if nothing was added.
    async fn add(&mut self, addition: Addition) -> Option<u64> {
        let Some(copy) = &mut self.copy else {
            let added = self.history.add(addition).await;
            *self.history.problem.lock() = added.as_ref().err().map(|err| match err.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "the disk has too little free space".to_owned(),
                _ => err.to_string(),
            });
            return added.ok();
        };
        let holder = copy.holder.clone()?;
        let next = copy
            .mesh
            .ask(&additions(self.instance), &holder, &Raw(addition.encode()))
            .await
            .ok();
        self.history.is_copied.lock().insert(self.instance, next.is_some());
        match next {
            Some(next) if next == addition.last + 1 => copy.holes.on_appended(addition.first, addition.last),
            Some(next) => copy.holes.skip_to(next),
            None => {
                copy.choice.on_failed(holder, self.started.elapsed());
                copy.fills_at = Instant::now() + FILL_AFTER_FAILURE;
            }
        }
        next
    }
}

/// Reads the next messages that a feed has, up to a hole or the size of an addition.
fn read_consecutive(mut feed: Box<dyn StoredFeed>) -> io::Result<Vec<BatchTail>> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    while bytes < ADDITION_BYTES {
        match feed.read()? {
            Some(Stored::Messages(batch)) => {
                bytes += batch
                    .envelopes()
                    .map(|message| message.body().len() as u64)
                    .sum::<u64>();
                batches.push(BatchTail { batch, from: 0 });
            }
            Some(Stored::Missing { .. }) if batches.is_empty() => {}
            _ => break,
        }
    }
    Ok(batches)
}

fn frames_of(tail: &BatchTail) -> Bytes {
    tail.batch.frames(tail.from..tail.batch.len())
}

/// Copies messages into frames. A batch that was read from disk has only their bodies.
fn framed(tail: &BatchTail) -> Bytes {
    let mut frames = BytesMut::new();
    for message in tail.batch.envelopes().skip(tail.from) {
        put_message(1, message.body(), &mut frames);
    }
    frames.freeze()
}

/// The nodes that can hold a copy of an instance for this node.
fn candidates(mesh: &Mesh, instance: Instance) -> Vec<Candidate> {
    let needed = if instance == TRENDS {
        Feature::Trends
    } else {
        Feature::History
    };
    let shared = &mesh.shared;
    let mut able: Vec<_> = shared
        .links
        .sessions()
        .iter()
        .filter(|session| session.features.has(needed) && !session.features.has(Feature::Ephemeral))
        .filter(|session| shared.zones.is_none() || session.shares_zone)
        .map(|session| session.peer.node.clone())
        .collect();
    able.sort_unstable();
    let mut members = shared.members.in_zone().clone();
    members.retain(|member| {
        able.binary_search(&member.node).is_ok()
            && member.state != MemberState::Down
            && shared.lives.of(member) == Some(Life::Alive)
    });
    let undialable = mesh.undialable();
    let candidate = |node| Candidate {
        is_undialable: undialable.contains(&node),
        shares_domain: shared.lives.shares_domain(&node),
        node,
    };
    members.into_iter().map(|member| candidate(member.node)).collect()
}

impl NodeHistory {
    /// The retention that is configured for an instance.
    fn limits(&self, instance: Instance) -> Limits {
        let settings = self.broker.settings(instance);
        // The default size is meant for stored instances. It must not cut down a larger `history_bytes`.
        let is_default = settings.retain_bytes == InstanceSettings::default_for(instance).retain_bytes;
        Limits {
            age_s: settings.retain_age.as_secs(),
            bytes: if is_default { 0 } else { settings.retain_bytes },
            messages: settings.retain_messages,
        }
    }

    /// Tells this node's files and all possible holders of a changed retention. Additions carry it too, but an idle instance
    /// makes none, and former holders get none. Never returns.
    pub(super) async fn announce_limits(self: &Arc<Self>, mesh: Option<&Mesh>, mut ticks: Interval) {
        if let Some(mesh) = mesh {
            let _ = timeout(CHECK_EVERY, mesh.joined()).await;
        }
        let is_kept = |instance| self.covers(instance) || instance == TRENDS && self.keeps_trends();
        let mut announced = Instance::ALL.map(|instance| (instance, Limits::default()));
        loop {
            ticks.tick().await;
            for (instance, announced) in announced.iter_mut().filter(|(instance, _)| is_kept(*instance)) {
                let (instance, own, limits) = (*instance, self.broker.source().node.clone(), self.limits(*instance));
                if std::mem::replace(announced, limits) == limits {
                    continue;
                }
                if let Some(mesh) = mesh {
                    let holders = candidates(mesh, instance).into_iter().map(|candidate| candidate.node);
                    mesh.ask_all(&LIMITS, holders, &(instance, own.clone(), limits))
                        .all()
                        .await;
                }
                // After an error, the next addition tries again.
                let _ = self
                    .change(move |files, _| files.set_limits(instance, own, limits))
                    .await;
            }
        }
    }
}
