//! Elections of the home of a stream: this node as a candidate, and as a [voter](voting).
//!
//! A node stands when it starts as the home of a stream, when the home asks it to, and when the home is lost.
//! The [rules](crate::election) make any election safe. What is here only keeps needless ones from happening.
//!
//! A candidate first polls the voters, which store nothing for that. Then it collects votes, [fetches](best_log) what it lacks, and
//! stores the definition of its term.

mod best_log;
mod voting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{MemberState, Mesh};
use bellwether_message::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::context::{NodeContext, random};
use crate::copies::{
    Copies, CopyError, Elect, GroupProgress, Keep, OwnStreams, Poll, Polled, Stand, ask_about_copy, changed,
};
use crate::directory::Directory;
use crate::questions::ELECTED_WITHIN;
use crate::requests::{StreamError, TooFewCopies};
use crate::rules::election::{is_majority, next_term};
use crate::rules::{Definition, StreamId};

/// Longest wait for the other voters once a majority has answered. One of them may have what a damaged disk has lost.
const ALL_WITHIN: Duration = Duration::from_secs(1);
/// Longest wait for a majority. A voter may have to end the stream and open its files.
const MAJORITY_WITHIN: Duration = Duration::from_secs(5);
/// A node that has voted for another one does not stand for this long, unless the home asks it to.
const GIVES_WAY_FOR: Duration = Duration::from_millis(1_500);
/// Mean pause before the second attempt. It grows with each one, up to [`MAX_PAUSES`] times this.
const PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSES: u32 = 10;
/// In this many attempts, only the voter with the best log stands: it has nothing to fetch, and nobody competes with it.
const ATTEMPTS_OF_BEST: u32 = 3;
/// Number of elections for lost homes that run at once.
const AT_ONCE: usize = 32;

/// A node as a candidate and a voter, with what it remembers of elections until it stops.
#[derive(Debug)]
pub(crate) struct Elections {
    node: Arc<NodeContext>,
    directory: Arc<Directory>,
    copies: Arc<Copies>,
    groups: Arc<GroupProgress>,
    own_streams: Weak<dyn OwnStreams>,
    state: Mutex<State>,
    won: AtomicU64,
    is_leaving: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The streams for which this node stands at present.
    standing: BTreeSet<StreamId>,
    /// The terms that it has won, until it opens their streams.
    to_serve: BTreeMap<StreamId, u64>,
    /// The candidates that it has voted for, each until it stands itself again.
    awaited: BTreeMap<StreamId, (NodeId, Duration)>,
}

impl Elections {
    pub(crate) fn new(
        directory: &Arc<Directory>,
        copies: &Arc<Copies>,
        groups: &Arc<GroupProgress>,
        own_streams: Weak<dyn OwnStreams>,
    ) -> Self {
        Self {
            node: directory.node.clone(),
            directory: directory.clone(),
            copies: copies.clone(),
            groups: groups.clone(),
            own_streams,
            state: Mutex::default(),
            won: AtomicU64::new(0),
            is_leaving: AtomicBool::new(false),
        }
    }

    pub(crate) fn won(&self) -> u64 {
        self.won.load(Ordering::Relaxed)
    }

    /// From now on, this node takes no stream of another one. It still votes.
    pub(crate) fn leave(&self) {
        self.is_leaving.store(true, Ordering::Relaxed);
    }

    fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Relaxed)
    }

    /// Gives another candidate some time to win.
    pub(crate) fn give_way(&self, id: StreamId, to: &NodeId, now: Duration) {
        self.state.lock().awaited.insert(id, (to.clone(), now + GIVES_WAY_FOR));
    }

    pub(crate) fn stop_giving_way(&self, id: StreamId, to: &NodeId) {
        let awaited = &mut self.state.lock().awaited;
        if awaited.get(&id).is_some_and(|(node, _)| node == to) {
            awaited.remove(&id);
        }
    }

    /// The candidate that this node gives way to.
    fn awaited(&self, id: StreamId, now: Duration) -> Option<NodeId> {
        let awaited = &mut self.state.lock().awaited;
        let (node, until) = awaited.get(&id)?.clone();
        if now >= until {
            awaited.remove(&id);
        }
        (now < until).then_some(node)
    }

    /// Waits until this node does not stand for a stream, and keeps it from doing so.
    async fn hold(&self, id: StreamId) -> Candidacy<'_> {
        loop {
            match Candidacy::begin(self, id) {
                Ok(candidacy) => return candidacy,
                Err(_) => sleep(PAUSE).await,
            }
        }
    }
}

/// Until it is dropped, this node begins no other election for the stream.
struct Candidacy<'a>(&'a Elections, StreamId);

impl<'a> Candidacy<'a> {
    fn begin(elections: &'a Elections, id: StreamId) -> Result<Self, Defeat> {
        match elections.state.lock().standing.insert(id) {
            true => Ok(Self(elections, id)),
            false => Err(CopyError::failed("it stands for election already").into()),
        }
    }
}

impl Drop for Candidacy<'_> {
    fn drop(&mut self) {
        self.0.state.lock().standing.remove(&self.1);
    }
}

/// Why a node stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// It is the home, and does not serve the stream.
    IsHome,
    /// The home has asked it to.
    Asked,
    /// The home does not answer. This many attempts have failed.
    HomeIsLost(u32),
}

/// Why a node has not won.
#[derive(Debug)]
enum Defeat {
    /// These voters are away, or have lost their copies. The others are no majority.
    NoMajority(Vec<NodeId>),
    /// Its own copy is no voter, or cannot be used. These voters could win, the best one first.
    Unfit(Vec<NodeId>),
    /// The next attempt may succeed.
    Failed(CopyError),
}

impl From<CopyError> for Defeat {
    fn from(err: CopyError) -> Self {
        Self::Failed(err)
    }
}

/// A random pause, so that two candidates do not meet again.
fn pause_after(attempts: u32) -> Duration {
    let mean = PAUSE * attempts.clamp(1, MAX_PAUSES);
    mean / 2 + mean * (random(attempts) % 100) as u32 / 100
}

impl Elections {
    /// Has this node, which a stream names as its home, win a term. Returns the definition of that term.
    pub(crate) async fn be_elected(self: &Arc<Self>, id: StreamId) -> Result<Definition, StreamError> {
        let began = Instant::now();
        for attempt in 1.. {
            let stream = self.directory.own_definition(id)?;
            if self.state.lock().to_serve.remove(&id) == Some(stream.term) {
                return Ok(stream);
            }
            if !stream.has_elections() || began.elapsed() > ELECTED_WITHIN {
                break;
            }
            match self.stand(&stream, Occasion::IsHome).await {
                Ok(_) => continue,
                // A node that has just started waits for its links.
                Err(Defeat::NoMajority(missing)) if self.node.uptime() >= ELECTED_WITHIN => {
                    self.directory.own_definition(id)?;
                    return Err(TooFewCopies::of_voters(&stream, missing).into());
                }
                Err(Defeat::Unfit(voters)) => self.ask_to_stand(&stream, &voters).await,
                Err(defeat) => tracing::debug!(stream = %stream.name, ?defeat, "this node was not elected"),
            }
            let is_elected = self.directory.until_definition(id, |known| !known.has_term_of(&stream));
            let _ = timeout(pause_after(attempt.min(3)), is_elected).await;
        }
        Err(self.directory.away(id, self.node.own().clone()))
    }

    /// Asks one voter after the other to stand, until one has won.
    pub(crate) async fn ask_to_stand(self: &Arc<Self>, stream: &Definition, voters: &[NodeId]) {
        for voter in voters {
            let asked = ask_about_copy(&self.directory, voter, Stand(Box::new(stream.clone())), &[]);
            if let Ok((elected, _)) = asked.await {
                return self.directory.learn([*elected]);
            }
        }
    }

    /// Stands because the home has asked for it.
    pub(crate) async fn on_stand(self: &Arc<Self>, stream: Definition) -> Result<Box<Definition>, CopyError> {
        self.check_definition(&stream)?;
        if self.is_leaving() {
            return Err(CopyError::failed("it is stopping"));
        }
        let this = self.clone();
        // The election runs to its end even if the home goes away, because the voters stop serving and copying for it.
        let standing = async move { Ok::<_, StreamError>(this.stand(&stream, Occasion::Asked).await) };
        match self.node.complete(standing).await.map_err(CopyError::failed)? {
            Ok(elected) => Ok(Box::new(elected)),
            Err(Defeat::NoMajority(_)) => Err(CopyError::failed("most voters do not answer")),
            Err(Defeat::Unfit(_)) => Err(CopyError::failed("its copy cannot be used")),
            Err(Defeat::Failed(err)) => Err(err),
        }
    }

    /// Stands for the streams whose home is lost, forever. It sleeps while no member and no definition changes.
    pub(crate) async fn succeed_lost_homes(self: Arc<Self>) {
        let (mut changes, mut attempts) = (self.directory.changes(), BTreeMap::new());
        let mut members = self.node.mesh.as_ref().map(Mesh::watch_members);
        loop {
            changes.mark_unchanged();
            let orphans = self.without_home();
            let tried = |stream: &Definition| {
                attempts
                    .get(&stream.id)
                    .map_or(0, |tried: &u32| tried.saturating_add(1))
            };
            attempts = orphans.iter().map(|stream| (stream.id, tried(stream))).collect();
            let (mut left, mut running) = (orphans.into_iter(), JoinSet::new());
            loop {
                for stream in left.by_ref().take(AT_ONCE - running.len()) {
                    let (this, occasion) = (
                        self.clone(),
                        Occasion::HomeIsLost(attempts.get(&stream.id).copied().unwrap_or(0)),
                    );
                    running.spawn(async move {
                        if let Err(defeat) = this.stand(&stream, occasion).await {
                            tracing::debug!(stream = %stream.name, ?defeat, "this node was not elected");
                        }
                    });
                }
                if running.join_next().await.is_none() {
                    break;
                }
            }
            match attempts.values().min() {
                Some(attempts) => sleep(pause_after(*attempts)).await,
                None => tokio::select! {
                    _ = changes.changed() => {}
                    () = changed(&mut members) => {}
                },
            }
        }
    }

    /// The streams of which this node is a voter, whose home it does not reach, and whose other voters are enough.
    fn without_home(&self) -> Vec<Definition> {
        let own = self.node.own();
        let is_voter = |known: &&Definition| known.has_elections() && known.voter(own).is_some();
        if self.is_leaving()
            || !self
                .directory
                .with_table(|table| table.definitions.present().any(|known| is_voter(&known)))
        {
            return Vec::new();
        }
        let reached = self.reached(&[MemberState::Own, MemberState::Alive, MemberState::Suspect]);
        let is_lost = |known: &&Definition| {
            !reached.contains(&known.home) && is_majority(known, |voter| reached.contains(&voter.node))
        };
        self.directory.with_table(|table| {
            table
                .definitions
                .present()
                .filter(is_voter)
                .filter(is_lost)
                .cloned()
                .collect()
        })
    }

    /// Makes one attempt to win the next term.
    async fn stand(self: &Arc<Self>, stream: &Definition, occasion: Occasion) -> Result<Definition, Defeat> {
        let (id, own) = (stream.id, self.node.own());
        if occasion == Occasion::Asked {
            self.state.lock().awaited.remove(&id);
        } else if self.awaited(id, self.node.uptime()).is_some() {
            return Err(CopyError::failed("it has voted for another node").into());
        }
        let _candidacy = Candidacy::begin(self, id)?;
        let polled = self.ask_voters(
            stream,
            |this, node, stream| async move { this.poll(&node, &stream).await },
        );
        let polled = polled.await;
        self.check_definition(stream)?;
        self.check_poll(stream, &polled, occasion)?;
        let term = next_term(stream, polled.values().map(|polled| polled.standing));

        // This node votes for itself first. If that fails, the other voters have not stopped copying for nothing.
        let own_vote = self.vote(stream.clone(), own, term).await.map_err(|err| match err {
            CopyError::Failed(_) => Defeat::Unfit(ranked(stream, &polled, own)),
            err => err.into(),
        })?;
        let voted = self.ask_voters(stream, |this, node, stream| async move {
            if node == *this.node.own() {
                return Ok(None);
            }
            let question = Elect(Box::new(stream), this.node.own().clone(), term);
            Ok(Some(ask_about_copy(&this.directory, &node, question, &[]).await?.0))
        });
        let voted = voted.await.into_iter().filter_map(|(node, vote)| Some((node, vote?)));
        let voted = voted.chain([(own.clone(), own_vote)]).collect();
        let taken = self.take_best_log(stream, term, voted).await?;
        let (last, source) = taken.ok_or_else(|| Defeat::Unfit(ranked(stream, &polled, own)))?;
        let elected = stream.elected(own.clone(), term, last);
        self.state.lock().to_serve.insert(id, term);
        if !self.directory.store(elected.clone()).await.map_err(CopyError::failed)? {
            self.state.lock().to_serve.remove(&id);
            return Err(CopyError::failed("the stream was changed at the same time").into());
        }
        self.won.fetch_add(1, Ordering::Relaxed);
        let (term, before) = (elected.shown_term(), &stream.home);
        tracing::info!(stream = %stream.name, term, %before, %source, last, "this node was elected as the home of a stream");
        Ok(elected)
    }

    /// Asks a node, which may be this one, what it has of a stream.
    pub(crate) async fn poll(self: &Arc<Self>, node: &NodeId, stream: &Definition) -> Result<Polled, CopyError> {
        let own = self.node.own();
        if node == own {
            return self.on_poll(stream.clone(), own).await;
        }
        let question = Poll(Box::new(stream.clone()), own.clone());
        Ok(ask_about_copy(&self.directory, node, question, &[]).await?.0)
    }

    /// Asks the voters that are not down. Returns the answers that have come in time.
    async fn ask_voters<T: Send + 'static, F: Future<Output = Result<T, CopyError>> + Send + 'static>(
        self: &Arc<Self>,
        stream: &Definition,
        ask: impl Fn(Arc<Self>, NodeId, Definition) -> F,
    ) -> BTreeMap<NodeId, T> {
        let (running, mut asked) = (self.node.running(), JoinSet::new());
        for voter in stream.voters.iter().filter(|voter| running.contains(&voter.node)) {
            let (node, asking) = (
                voter.node.clone(),
                ask(self.clone(), voter.node.clone(), stream.clone()),
            );
            asked.spawn(async move { (node, asking.await) });
        }
        let (mut until, mut answers) = (Instant::now() + MAJORITY_WITHIN, BTreeMap::new());
        while let Ok(Some(answer)) = timeout_at(until, asked.join_next()).await {
            if let Ok((node, Ok(answer))) = answer {
                answers.insert(node, answer);
            }
            if is_majority(stream, |voter| answers.contains_key(&voter.node)) {
                until = until.min(Instant::now() + ALL_WITHIN);
            }
        }
        answers
    }

    /// Decides by a poll whether this node goes on to ask for votes.
    fn check_poll(
        &self,
        stream: &Definition,
        polled: &BTreeMap<NodeId, Polled>,
        occasion: Occasion,
    ) -> Result<(), Defeat> {
        let own = self.node.own();
        let counts = |node: &NodeId| {
            polled
                .get(node)
                .is_some_and(|of| of.serves || of.standing.counts(node, stream))
        };
        if !is_majority(stream, |voter| counts(&voter.node)) {
            let voters = stream.voters.iter().map(|voter| voter.node.clone());
            return Err(Defeat::NoMajority(voters.filter(|node| !counts(node)).collect()));
        }
        if !counts(own) {
            return Err(Defeat::Unfit(ranked(stream, polled, own)));
        }
        let agrees = |node: &NodeId| counts(node) && polled.get(node).is_some_and(|of| of.agrees);
        let is_needed = is_majority(stream, |voter| agrees(&voter.node)) && !polled.values().any(|of| of.serves);
        if !is_needed && occasion != Occasion::Asked {
            return Err(CopyError::failed("the other voters have a home").into());
        }
        if matches!(occasion, Occasion::HomeIsLost(attempts) if attempts < ATTEMPTS_OF_BEST) {
            // The ranking decides between equal logs. It differs from stream to stream, so the streams of a lost home
            // go to several nodes.
            let ranking = self
                .node
                .mesh
                .as_ref()
                .map(|mesh| mesh.ranked_for(&stream.id.to_string()));
            let able = ranking.iter().flatten().rev().filter(|node| counts(node));
            let able = able.filter_map(|node| Some((node, polled.get(node).filter(|of| !of.is_leaving)?)));
            if able
                .max_by_key(|(_, of)| of.rank())
                .is_some_and(|(best, _)| best != own)
            {
                return Err(CopyError::failed("another voter has the best log").into());
            }
        }
        Ok(())
    }

    /// Has the running voters store that a stream is deleted, so that no election brings it back if this node is lost.
    pub(crate) async fn tell_voters(self: &Arc<Self>, id: StreamId) {
        let Some(deleted) = self.directory.by_id(id).filter(Definition::has_elections) else {
            return;
        };
        let telling = self.ask_voters(&deleted, |this, node, deleted| async move {
            if node != *this.node.own() {
                ask_about_copy(&this.directory, &node, Keep(Box::new(deleted)), &[]).await?;
            }
            Ok(())
        });
        telling.await;
    }
}

/// The voters beside `own` that could win, the one with the best log first.
fn ranked(stream: &Definition, polled: &BTreeMap<NodeId, Polled>, own: &NodeId) -> Vec<NodeId> {
    let able = polled
        .iter()
        .filter(|(node, of)| *node != own && of.standing.counts(node, stream));
    let mut able: Vec<_> = able.collect();
    able.sort_by_key(|(_, of)| std::cmp::Reverse(of.rank()));
    able.into_iter().map(|(node, _)| node.clone()).collect()
}
