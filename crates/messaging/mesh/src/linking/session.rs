//! A session: the time for which a link is up.

mod control_loop;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, Pattern, Source};
use bellwether_protocol::acks::AWAITED_FOR;
use bellwether_protocol::carrying::is_stand_in;
use bellwether_protocol::feature::Features;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::link_problem::DialFailure;
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::source_ports::SourcePort;
use quinn::Connection;
use tokio::sync::{OnceCell, Semaphore, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use self::control_loop::ControlLoop;
use crate::linking::dial::{Dialed, LinkError, dial};
use crate::linking::dial_limits::Dial;
use crate::linking::links::{Command, Link};
use crate::linking::metrics::{LaneFigures, LinkFigures};
use crate::linking::peer_zone::shares_zone;
use crate::linking::requests::MAX_QUESTIONS;
use crate::linking::turns::Turns;
use crate::linking::writer::FeedWriter;
use crate::members::away::state_in;
use crate::network::close::Close;
use crate::network::identity::certified_features;
use crate::shared::Shared;

/// Shortest and longest delay between attempts to open a lane of a link that is up.
const LANE_RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));

/// The time for which a link is up: from the welcome to the loss of its urgent connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) link: Arc<Link>,
    pub(crate) peer: Source,
    /// Cancelled when the link has to be dropped and dialed again, because the peer has a newer epoch.
    pub(crate) redial: CancellationToken,
    /// Number of the attempt to link that has led to it.
    pub(crate) number: u64,
    /// The peer's features.
    pub(crate) features: Features,
    /// Whether this node has a zone, and the peer has the same.
    pub(crate) shares_zone: bool,
    /// The connection of the urgent lane. The session ends with it.
    connection: Connection,
    /// The connections of the lanes, in the order of [`Lane::ALL`]. The urgent lane is open from the beginning.
    lanes: [LaneConnection; Lane::ALL.len()],
    /// The dials of the lanes, in the same order.
    dials: watch::Sender<[LaneDial; Lane::ALL.len()]>,
    /// Per instance, the seq that the welcome asked for.
    next: Vec<u64>,
    feeds: Mutex<[Option<Arc<FeedWriter>>; Instance::COUNT]>,
    /// The turns of the replays that are requested from the peer, for each lane.
    replay_turns: [Turns; Lane::ALL.len()],
    /// The turns of the questions to the peer, for each lane.
    question_turns: [Semaphore; Lane::ALL.len()],
    leaving: AtomicBool,
    /// Whether the peer's whole interest has arrived.
    interest_known: AtomicBool,
    /// When the peer was last told that its acknowledgements are awaited.
    awaited_at: Mutex<Option<Duration>>,
}

impl Session {
    /// Creates the session that begins with the welcome of `dialed`.
    pub(crate) fn new(shared: &Shared, link: Arc<Link>, peer: Source, number: u64, dialed: &Dialed) -> Self {
        Self {
            link,
            peer,
            redial: CancellationToken::new(),
            number,
            features: certified_features(&dialed.connection),
            shares_zone: shares_zone(shared, &dialed.connection),
            lanes: Lane::ALL.map(|lane| {
                let open = (lane == Lane::Urgent).then(|| dialed.connection.clone());
                LaneConnection(Mutex::new(Arc::new(OnceCell::new_with(open))))
            }),
            dials: watch::Sender::default(),
            connection: dialed.connection.clone(),
            next: dialed.welcome.next.clone(),
            feeds: Mutex::default(),
            replay_turns: Default::default(),
            question_turns: std::array::from_fn(|_| Semaphore::new(MAX_QUESTIONS)),
            leaving: AtomicBool::new(false),
            interest_known: AtomicBool::new(false),
            awaited_at: Mutex::default(),
        }
    }

    /// To be called whenever a publisher waits for the peer. One in this zone otherwise acknowledges rarely.
    pub(crate) fn await_acks(&self, now: Duration) {
        if !self.shares_zone {
            return;
        }
        let mut awaited_at = self.awaited_at.lock();
        let is_due = awaited_at.is_none_or(|at| now.saturating_sub(at) >= AWAITED_FOR / 2);
        // If the queue is full, the next call tries again.
        if is_due && self.link.commands.try_send(Command::AwaitAcks).is_ok() {
            *awaited_at = Some(now);
        }
    }

    /// Feeds that the peer has ever wanted.
    pub(crate) fn feeds(&self) -> Vec<Arc<FeedWriter>> {
        self.feeds.lock().iter().flatten().cloned().collect()
    }

    /// Patterns of an instance that the peer wants.
    pub(crate) fn interest(&self, instance: Instance) -> Vec<Pattern> {
        self.feed(instance)
            .map(|feed| feed.lock().patterns().cloned().collect())
            .unwrap_or_default()
    }

    /// The feed of an instance, if the peer ever wanted it.
    pub(crate) fn feed(&self, instance: Instance) -> Option<Arc<FeedWriter>> {
        self.feeds.lock().get(instance.index()).cloned().flatten()
    }

    /// Whether the peer wants every message on a topic. Queue groups do not count.
    pub(crate) fn wants_topic(&self, instance: Instance, topic: &str) -> bool {
        let feed = self.feed(instance);
        feed.is_some_and(|feed| feed.lock().wants_topic(topic))
    }

    /// Whether the peer's whole interest has arrived.
    pub(crate) fn is_interest_known(&self) -> bool {
        self.interest_known.load(Ordering::Acquire)
    }

    /// The turns of the replays on a lane.
    #[expect(clippy::indexing_slicing, reason = "one for each lane, indexed by the lane")]
    pub(crate) fn replay_turns(&self, lane: Lane) -> &Turns {
        &self.replay_turns[lane as usize]
    }

    /// The turns of the questions on a lane.
    #[expect(clippy::indexing_slicing, reason = "one for each lane, indexed by the lane")]
    pub(crate) fn question_turns(&self, lane: Lane) -> &Semaphore {
        &self.question_turns[lane as usize]
    }

    /// The connection of the urgent lane.
    pub(crate) fn urgent(&self) -> &Connection {
        &self.connection
    }

    /// Whether its connections go through tunnels.
    pub(crate) fn is_carried(&self) -> bool {
        is_stand_in(self.connection.remote_address())
    }

    pub(crate) async fn closed(&self) {
        self.connection.closed().await;
    }

    pub(crate) fn pattern_count(&self) -> usize {
        self.feeds().iter().map(|feed| feed.lock().pattern_count()).sum()
    }

    /// Ends every feed as soon as everything in it has been sent.
    pub(crate) fn end_feeds(&self, shared: &Shared) {
        self.leaving.store(true, Ordering::Release);
        for feed in self.feeds() {
            feed.change(&shared.broker, |feed, _| feed.end());
        }
    }

    /// Whether the peer has acknowledged everything that it was sent, including the ends of the feeds.
    pub(crate) fn is_drained(&self) -> bool {
        self.is_interest_known() && self.feeds().iter().all(|feed| feed.is_drained())
    }

    /// Whether the certificates that the peer has shown on its lanes are still trusted.
    fn is_trusted(&self, shared: &Shared) -> bool {
        self.connections()
            .all(|(_, connection)| shared.endpoints.trusts(&connection))
    }

    /// The lanes that are open, with their connections.
    fn connections(&self) -> impl Iterator<Item = (Lane, Connection)> {
        let lanes = Lane::ALL.into_iter().zip(&self.lanes);
        lanes.filter_map(|(lane, connection)| Some((lane, connection.cell().get()?.clone())))
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.connection.rtt()
    }

    pub(crate) fn metrics(&self) -> LinkFigures {
        let open = self.connections();
        LinkFigures {
            peer: self.peer.node.clone(),
            lanes: open
                .map(|(lane, connection)| LaneFigures::of(lane, &connection))
                .collect(),
        }
    }

    pub(crate) fn close(&self, close: Close) {
        self.connections().for_each(|(_, connection)| close.close(&connection));
    }

    /// Whether the last dial of a lane has failed.
    pub(crate) fn lacks_lane(&self) -> bool {
        self.dials.borrow().contains(&LaneDial::Failed)
    }

    /// Dials each lane that was needed until it is open, also if its user has given up. So a lane counts as failed for as long as
    /// it cannot be dialed, and no longer.
    async fn open_needed_lanes(&self, shared: &Shared) -> Result<(), LinkError> {
        let mut dials = self.dials.subscribe();
        loop {
            let mut lanes = Lane::ALL.into_iter().zip(*dials.borrow_and_update());
            match lanes.find(|(_, dial)| *dial != LaneDial::NotNeeded) {
                // Boxed, because a dial is large, and every link has this task.
                Some((lane, _)) => drop(Box::pin(self.open_lane(shared, lane)).await?),
                // Cannot fail, because `self` owns the sender.
                None => drop(dials.changed().await),
            }
        }
    }

    /// Records how the dial of a lane stands. A lane that has failed stays so during the next dial.
    fn on_dial(&self, lane: Lane, next: LaneDial) {
        self.dials.send_if_modified(|dials| match dials.get_mut(lane as usize) {
            Some(dial) if (*dial, next) != (LaneDial::Failed, LaneDial::Needed) => {
                std::mem::replace(dial, next) != next
            }
            _ => false,
        });
    }

    /// Returns the connection of a lane. A dial that fails is repeated, and does not affect the lanes that are up.
    async fn open_lane(&self, shared: &Shared, lane: Lane) -> Result<Connection, LinkError> {
        let (mut wait, longest) = LANE_RETRY;
        loop {
            match self.lane(shared, lane).await {
                Ok(connection) => return Ok(connection),
                Err(err) if err.close().is_some() => return Err(err),
                Err(err) => {
                    tracing::debug!(peer = %self.peer, ?lane, err = &err as &dyn std::error::Error, "cannot open a lane");
                }
            }
            tokio::time::sleep(wait).await;
            wait = (wait * 2).min(longest);
        }
    }

    /// Waits until a further lane may be dialed. The link to a dead node outlives it by some seconds, and its lanes must not
    /// take the turns of the living.
    async fn turn_of_lane<'a>(&self, shared: &'a Shared) -> Dial<'a> {
        let is_silent = |members: &[Member]| {
            let state = state_in(members, &self.peer.node);
            matches!(state, Some(MemberState::Suspect | MemberState::Down))
        };
        let limits = &shared.dial_limits;
        let mut members = shared.members.watch_all();
        loop {
            let was_silent = is_silent(&members.borrow());
            // Cannot fail, because `shared` owns the sender.
            let changed = async { drop(members.wait_for(|members| is_silent(members) != was_silent).await) };
            tokio::select! {
                biased;
                dial = limits.begin_absent(), if was_silent => return dial,
                dial = limits.begin_lane(), if !was_silent => return dial,
                () = changed => {}
            }
        }
    }

    /// Returns the connection of a lane, which is dialed when it is first needed, and again after it was lost.
    pub(crate) async fn lane(&self, shared: &Shared, lane: Lane) -> Result<Connection, LinkError> {
        let Some(connection) = self.lanes.get(lane as usize) else {
            return Err(LinkError::Unexpected);
        };
        if lane != Lane::Urgent {
            connection.forget_if_lost();
        }
        let cell = connection.cell();
        let dialing = cell.get_or_try_init(|| async {
            self.on_dial(lane, LaneDial::Needed);
            let dial = |to| async move {
                let turn = self.turn_of_lane(shared).await;
                dial(shared, (&self.link, to), Some(&self.peer.node), lane, self.number, turn).await
            };
            let address = match self.is_carried() {
                true => self.connection.remote_address(),
                false => self.link.address,
            };
            let mut dialed = dial(address).await;
            // The peer runs, so silence may mean that its answers do not reach this port. Further dials take others.
            for _ in 1..SourcePort::KINDS {
                if !matches!(dialed, Err(LinkError::NoAnswer)) {
                    break;
                }
                dialed = dial(address).await;
            }
            // A balancer leads each lane to any node, whose certificate then has the wrong name.
            if matches!(dialed, Err(LinkError::Connection(_)))
                && let Some(advertised) = shared.members.address_of(&self.peer.node)
                && advertised != self.link.address
            {
                dialed = dial(advertised).await;
            }
            let dialed = dialed?;
            match dialed.peer(Some(&self.peer.node)) {
                Some((peer, _)) if peer == self.peer => Ok(dialed.connection),
                _ => Err(LinkError::Unexpected),
            }
        });
        let dialed = tokio::select! {
            dialed = dialing => dialed.cloned(),
            lost = self.connection.closed() => Err(lost.into()),
        };
        match &dialed {
            Ok(_) => self.on_dial(lane, LaneDial::NotNeeded),
            // The peer knows a newer link, or this link is over: the whole link has to be dialed again.
            Err(err) if err.close().is_some() => self.redial.cancel(),
            // The path is open.
            Err(err) if err.failure(&shared.cluster) == DialFailure::Busy => {}
            Err(_) => self.on_dial(lane, LaneDial::Failed),
        }
        dialed
    }
}

/// How the dial of a lane stands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum LaneDial {
    /// The lane is open, or nothing has asked for it.
    #[default]
    NotNeeded,
    Needed,
    Failed,
}

/// The connection of one lane, once it was dialed.
#[derive(Debug, Default)]
pub(crate) struct LaneConnection(Mutex<Arc<OnceCell<Connection>>>);

impl From<Connection> for LaneConnection {
    fn from(connection: Connection) -> Self {
        Self(Mutex::new(Arc::new(OnceCell::from(connection))))
    }
}

impl LaneConnection {
    pub(crate) fn cell(&self) -> Arc<OnceCell<Connection>> {
        self.0.lock().clone()
    }

    /// Makes the next user dial again if the connection was lost. A lost lane on which a feed is written ends the whole
    /// link; requests alone leave the other lanes as they are.
    pub(crate) fn forget_if_lost(&self) {
        let mut cell = self.0.lock();
        let is_lost = cell.get().is_some_and(|connection| connection.close_reason().is_some());
        if is_lost && !is_planted(Planted::LostLaneKept) {
            *cell = Arc::default();
        }
    }
}
