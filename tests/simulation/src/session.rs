//! A session: the time during which a link is up, with its lanes and the feeds it sends.

mod writer;

use std::sync::Arc;

use bellwether_message::{Instance, Source};
use bellwether_protocol::control::{FromAcceptor, InterestFrame};
use bellwether_protocol::interest::{InterestCollector, PeerInterestChange};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::outgoing_feed::OutgoingFeed;

use crate::marker::Marker;
use crate::network::{ConnId, Lost, Side};
use crate::outbound::instances_of;
use crate::ping::Ping;
use crate::process::ProcessId;
use crate::time::{MS, SECOND};
use crate::world::{Step, World};

/// First and longest wait before trying again to open a lane.
const LANE_RETRY: (u64, u64) = (100 * MS, SECOND);

/// The state of a link while it is up.
pub(crate) struct Session {
    pub(crate) peer: Source,
    pub(crate) conn: ConnId,
    pub(crate) number: u64,
    pub(crate) up_at: u64,
    pub(crate) pings: Vec<Ping>,
    lanes: [LaneState; Lane::ALL.len()],
    /// The seq from which the peer wants the feed of each instance.
    next: Vec<u64>,
    feeds: [Option<Box<FeedOut>>; Instance::COUNT],
    is_leaving: bool,
    has_interest: bool,
    interest: InterestCollector,
}

#[derive(Debug, Clone, Copy)]
enum LaneState {
    Closed,
    Dialing(ConnId),
    Waiting,
    Up(ConnId),
}

/// A feed that is sent to a peer.
struct FeedOut {
    feed: OutgoingFeed,
    pipe: Option<usize>,
    acked: u64,
    has_ended: bool,
    is_scheduled: bool,
    retry: u64,
    /// Number of writes, by which a skip scheduled before the last one is ignored.
    turn: u64,
}

impl Session {
    pub(crate) fn new(peer: Source, conn: ConnId, number: u64, next: Vec<u64>, now: u64) -> Self {
        let mut lanes = [LaneState::Closed; Lane::ALL.len()];
        lanes[Lane::Urgent as usize] = LaneState::Up(conn);
        Self {
            peer,
            conn,
            number,
            up_at: now,
            pings: Vec::new(),
            lanes,
            next,
            feeds: Default::default(),
            is_leaving: false,
            has_interest: false,
            interest: InterestCollector::default(),
        }
    }

    /// All connections of the session.
    pub(crate) fn conns(&self) -> impl Iterator<Item = ConnId> {
        self.lanes.into_iter().filter_map(|lane| match lane {
            LaneState::Dialing(conn) | LaneState::Up(conn) => Some(conn),
            LaneState::Closed | LaneState::Waiting => None,
        })
    }

    pub(crate) fn is_dialing(&self, id: ConnId) -> bool {
        self.lanes
            .iter()
            .any(|lane| matches!(lane, LaneState::Dialing(conn) if *conn == id))
    }

    /// Whether a feed is being written on this connection, so that its loss ends the session.
    pub(crate) fn has_writer_on(&self, id: ConnId) -> bool {
        let lane = Lane::ALL
            .into_iter()
            .find(|lane| matches!(self.lanes[*lane as usize], LaneState::Up(conn) if conn == id));
        let is_writing = |instance: Instance| {
            self.feeds[instance.index()]
                .as_ref()
                .is_some_and(|feed| feed.pipe.is_some() && !feed.has_ended)
        };
        lane.is_some_and(|lane| instances_of(lane).any(is_writing))
    }

    /// Whether the peer has acknowledged everything sent, including the ends of feeds.
    pub(crate) fn is_drained(&self) -> bool {
        self.has_interest
            && self
                .feeds
                .iter()
                .flatten()
                .all(|feed| feed.has_ended && feed.acked > feed.feed.accounted_through())
    }

    fn lane(&mut self, lane: Lane) -> &mut LaneState {
        &mut self.lanes[lane as usize]
    }

    fn feed(&mut self, instance: Instance) -> Option<&mut FeedOut> {
        self.feeds[instance.index()].as_deref_mut()
    }
}

impl World {
    /// Handles a frame of the acceptor after its welcome.
    pub(crate) fn on_frame(&mut self, process: ProcessId, index: usize, id: ConnId, frame: FromAcceptor) {
        match frame {
            FromAcceptor::Interest(frame) => self.on_interest(process, index, id, frame),
            FromAcceptor::Pong(nonce) => self.on_pong(process, index, nonce),
            FromAcceptor::Ack(acks) => {
                let Some(session) = self.processes[process].links[index].session() else {
                    return;
                };
                for ack in acks {
                    if let Some(feed) = Instance::from_index(ack.instance).and_then(|instance| session.feed(instance)) {
                        feed.acked = feed.acked.max(ack.seq);
                        feed.feed.on_ack(ack.seq);
                    }
                }
            }
            // Simulated acceptors send none: the shares of members are no invariant.
            FromAcceptor::QueueMembers(_) => {}
            FromAcceptor::Welcome(_) => self.on_protocol_error(id, Side::Dialer, "a second welcome"),
        }
    }

    fn on_interest(&mut self, process: ProcessId, index: usize, id: ConnId, frame: InterestFrame) {
        let is_whole = frame.whole && !frame.more;
        let Some(session) = self.processes[process].links[index].session() else {
            return;
        };
        let changes = match session.interest.on_frame(frame) {
            Ok(changes) => changes,
            Err(err) => return self.on_protocol_error(id, Side::Dialer, &err.to_string()),
        };
        for (instance, delta) in changes {
            let Some(session) = self.processes[process].links[index].session() else {
                return;
            };
            let wants_nothing = matches!(&delta, PeerInterestChange::Replace(wants) if wants.is_empty());
            if !wants_nothing || session.feed(instance).is_some() {
                self.change(process, index, instance, |feed, head| feed.change_interest(delta, head));
            }
        }
        let own = &mut self.processes[process];
        if let Some(session) = own.links[index].session().filter(|_| is_whole) {
            session.has_interest = true;
            own.broker.remove_lost_seats(&session.peer);
        }
    }

    /// Changes the peer's interest in a feed, or ends the feed, and wakes its writer.
    fn change(
        &mut self,
        process: ProcessId,
        index: usize,
        instance: Instance,
        change: impl FnOnce(&mut OutgoingFeed, u64),
    ) {
        let own = &mut self.processes[process];
        let (head, broker) = (own.broker.head(instance), own.broker.clone());
        let Some(session) = own.links[index].session() else {
            return;
        };
        let (next, is_leaving) = (
            session.next.get(instance.index()).copied().unwrap_or(0),
            session.is_leaving,
        );
        let is_new = session.feed(instance).is_none();
        let peer = Arc::new(session.peer.clone());
        let out = session.feeds[instance.index()].get_or_insert_with(|| {
            let mut feed = OutgoingFeed::new(instance, next, head);
            feed.set_queue_membership(broker.queue_seat(instance, peer));
            feed.replace_patterns(Vec::new(), head);
            if is_leaving {
                feed.end();
            }
            Box::new(FeedOut {
                feed,
                pipe: None,
                acked: 0,
                has_ended: false,
                is_scheduled: false,
                retry: LANE_RETRY.0,
                turn: 0,
            })
        });
        change(&mut out.feed, head);
        if is_new {
            self.start_writer(process, index, instance);
        } else {
            self.wake_feed(process, index, instance);
        }
    }

    /// Opens the stream of a feed, and first its lane if that is not open.
    fn start_writer(&mut self, process: ProcessId, index: usize, instance: Instance) {
        let lane = Lane::of(instance);
        let link = &mut self.processes[process].links[index];
        let host = link.host;
        let Some(session) = link.session() else { return };
        let number = session.number;
        match *session.lane(lane) {
            LaneState::Up(conn) => {
                let pipe = self.open_stream(conn, instance);
                let own = &mut self.processes[process];
                if let Some(feed) = own.links[index].session().and_then(|session| session.feed(instance)) {
                    feed.pipe = Some(pipe);
                }
                self.wake_feed(process, index, instance);
            }
            LaneState::Closed | LaneState::Waiting => {
                let conn = self.connect(process, index, host, lane, number);
                if let Some(session) = self.processes[process].links[index].session() {
                    *session.lane(lane) = LaneState::Dialing(conn);
                }
            }
            LaneState::Dialing(_) => {}
        }
    }

    /// Called when the peer has welcomed a lane.
    pub(crate) fn on_lane_welcome(&mut self, process: ProcessId, index: usize, id: ConnId, peer: &Source) {
        let lane = self.conns[id.0].lane;
        let number = self.conns[id.0].number;
        let session = self.processes[process].links[index]
            .session()
            .filter(|session| session.number == number);
        let Some(session) = session.filter(|session| session.is_dialing(id)) else {
            return;
        };
        if session.peer != *peer {
            return self.on_lane_failed(process, index, id, None);
        }
        *session.lane(lane) = LaneState::Up(id);
        self.reach(Marker::LateLane);
        for instance in instances_of(lane) {
            let session = self.processes[process].links[index].session();
            if session.is_some_and(|session| session.feed(instance).is_some()) {
                self.start_writer(process, index, instance);
            }
        }
    }

    /// Called when a lane could not be opened. It is tried again, unless the peer closed the connection.
    pub(crate) fn on_lane_failed(&mut self, process: ProcessId, index: usize, id: ConnId, lost: Option<Lost>) {
        let (lane, number) = (self.conns[id.0].lane, self.conns[id.0].number);
        self.close(id, Side::Dialer, Lost::Idle);
        let Some(session) = self.processes[process].links[index].session() else {
            return;
        };
        if session.number != number || !session.is_dialing(id) {
            return;
        }
        if matches!(lost, Some(Lost::Closed(_))) {
            return self.end_session(process, index, None);
        }
        *session.lane(lane) = LaneState::Waiting;
        let first = instances_of(lane).find_map(|instance| {
            session.feed(instance).map(|feed| &mut feed.retry).map(|retry| {
                let wait = *retry;
                *retry = (wait * 2).min(LANE_RETRY.1);
                wait
            })
        });
        self.after(
            first.unwrap_or(LANE_RETRY.0),
            Step::DialLane(process, index, number, lane),
        );
    }

    pub(crate) fn on_dial_lane(&mut self, process: ProcessId, index: usize, number: u64, lane: Lane) {
        let Some(session) = self.processes[process].links[index].session() else {
            return;
        };
        if session.number != number || !matches!(session.lane(lane), LaneState::Waiting) {
            return;
        }
        if let Some(instance) = instances_of(lane).find(|instance| session.feed(*instance).is_some()) {
            self.start_writer(process, index, instance);
        }
    }

    /// Ends every feed of a session after everything in it has been sent.
    pub(crate) fn end_feeds(&mut self, process: ProcessId, index: usize) {
        let Some(session) = self.processes[process].links[index].session() else {
            return;
        };
        session.is_leaving = true;
        let feeds = session.feeds.iter_mut().zip(Instance::ALL);
        let ending: Vec<Instance> = feeds
            .filter_map(|(out, instance)| {
                out.as_mut()?.feed.end();
                Some(instance)
            })
            .collect();
        ending
            .into_iter()
            .for_each(|instance| self.wake_feed(process, index, instance));
    }
}
