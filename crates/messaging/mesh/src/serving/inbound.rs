//! Inbound connections: dialed by a peer, to publish to this node.

mod hello;
mod streams;

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Scope;
use bellwether_message::{KeyId, Source};
use bellwether_protocol::acks::{AWAITED_FOR, Acks};
use bellwether_protocol::address::canonical;
use bellwether_protocol::carrying::is_stand_in;
use bellwether_protocol::control::{FromAcceptor, FromDialer, MAX_FRAME};
use bellwether_protocol::copies::COPY_REQUEST;
use bellwether_protocol::feed_reader::ReceiveError;
use bellwether_protocol::history::HISTORY_REQUEST;
use bellwether_protocol::interest::InterestAnnouncer;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::roster::Direction;
use bellwether_protocol::upstream::LinkRefused;
use bellwether_protocol::zones::ZONE_REQUEST;
use quinn::{Connection, Endpoint, Incoming, RecvStream, SendStream, VarInt};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::hello::{ValidHello, read_hello};
use self::streams::receive;
use super::on_left;
use crate::feeds::copies::{self, MAX_COPY_STREAMS};
use crate::feeds::{history, replay};
use crate::linking::patience::patiently;
use crate::linking::peer_zone::{other_zone_of, shares_zone};
use crate::linking::reader::StreamError;
use crate::linking::requests::{AnswerError, Asker, MAX_QUESTIONS, MAX_REPLAYS, NOT_PASSED_ON};
use crate::linking::set_back::on_closed;
use crate::linking::sources::{Upstream, accept_lane};
use crate::linking::update::update;
use crate::linking::welcome::welcome;
use crate::network::close::{Close, is_given_up};
use crate::network::control_stream::{self, ControlError};
use crate::network::identity::certified_features;
use crate::network::pending::{PendingHellos, PendingPermit};
use crate::questions::work_stream::{WORK_REQUEST, WorkStream};
use crate::questions::{self, QUESTION};
use crate::serving::admission::{admit, newest_epoch};
use crate::shared::Shared;
use crate::zones::{self, in_other_zone};

/// Time limit of a handshake: one round trip, and the work of a busy peer. A peer that exceeds it counts as
/// unauthenticated.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
/// Time limit of the hello that follows the handshake, beside a round trip. A peer that exceeds it counts as
/// unauthenticated.
const HELLO_WITHIN: Duration = Duration::from_secs(2);
/// Maximum number of unidirectional streams of a dialer: one per instance, gossip, and some that are being replaced.
const MAX_UNI_STREAMS: u32 = 16;
/// Maximum number of bidirectional streams of a dialer. The control stream is one of them, and so is a work stream.
const MAX_BI_STREAMS: u32 = 2 + (MAX_REPLAYS + MAX_COPY_STREAMS + MAX_QUESTIONS) as u32;
/// That number until half as many streams are in use. quinn takes memory for each stream that it allows, and most links never
/// have more.
const FEW_BI_STREAMS: u32 = 32;
/// Time limit for the request to arrive.
const REQUEST_WITHIN: Duration = Duration::from_secs(2);
/// The same limit for a request from another zone, which may wait behind messages on a narrow line.
const PASSED_ON_WITHIN: Duration = Duration::from_secs(30);

/// Accepts connections of one endpoint until the node stops.
pub(crate) async fn accept(shared: Arc<Shared>, endpoint: Endpoint, pending: Arc<PendingHellos>) {
    while let Some(incoming) = endpoint.accept().await {
        let address = canonical(incoming.remote_address());
        if pending.is_under_pressure() && !incoming.remote_address_validated() {
            // Under pressure, peers first have to prove that their address is their own.
            let _ = incoming.retry();
            continue;
        }
        let is_of_member = is_stand_in(address) || shared.members.any(|member| member.address.ip() == address.ip());
        let Some(permit) = pending.try_acquire(address.ip(), is_of_member) else {
            shared.unauthenticated.record(address, "too_many");
            incoming.refuse();
            continue;
        };
        shared
            .supervisor
            .spawn("inbound", serve(shared.clone(), incoming, permit));
    }
    // Keeping the endpoint would keep the port in use.
    drop(endpoint);
    if !shared.endpoints.servers().is_empty() {
        // This node has not closed the endpoint. Without it, the node would receive nothing from the mesh any more, and
        // not notice.
        let reason = "the mesh's socket is lost: the operating system no longer lets this process read from it";
        shared.supervisor.fail(reason.to_owned());
    }
    std::future::pending::<()>().await;
}

async fn serve(shared: Arc<Shared>, incoming: Incoming, permit: PendingPermit) {
    let address = canonical(incoming.remote_address());
    let handshake = async {
        shared
            .endpoints
            .accept(incoming, shared.dial_limits.busy_round_trip())?
            .await
    };
    let connection = match patiently(&shared, HANDSHAKE_WITHIN, handshake).await {
        Some(Ok(connection)) => connection,
        Some(Err(err)) => {
            tracing::debug!(%address, err = &err as &dyn std::error::Error, "handshake failed");
            if !is_given_up(&err) {
                shared.unauthenticated.record(address, "handshake");
            }
            return;
        }
        None => return shared.unauthenticated.record(address, "handshake_timeout"),
    };
    let within = HELLO_WITHIN + connection.rtt();
    let greeted = patiently(&shared, within, read_hello(&shared, &connection)).await;
    let (hello, send, recv) = match greeted {
        Some(Ok(accepted)) => accepted,
        Some(Err(close)) => return close.close(&connection),
        // The client's certificate is checked only after the client considers itself connected, so most unauthenticated
        // peers end here.
        None => {
            shared.unauthenticated.record(address, "no_hello");
            return Close::BadHello.close(&connection);
        }
    };
    drop(permit);
    let asker = Asker {
        source: hello.source.clone(),
        other_zone: other_zone_of(&shared, &connection),
        lane: hello.lane,
        connection: connection.clone(),
        allowed_streams: Arc::default(),
    };
    if let Some(own) = shared.zones.as_ref().filter(|_| asker.other_zone.is_some()) {
        let close = zones::serve_line((&shared, own), asker, (hello.advertise, hello.link), send).await;
        return close.close(&connection);
    }
    let scope = match shares_zone(&shared, &connection) {
        true => Scope::Zone,
        false => Scope::Mesh,
    };
    let features = certified_features(&connection);
    let origin = shared.carrying.switch.origin_of(address).unwrap_or(hello.advertise);
    if let Err(close) = admit(&shared, &hello.source, origin, hello.joined, features).await {
        match close {
            Close::OwnDial => shared.endpoints.on_own_arrival(&connection),
            _ => tracing::debug!(peer = %hello.source, %address, reason = close.name(), "refused a link"),
        }
        return match close {
            Close::StaleEpoch => refuse_epoch(&shared, &connection, &hello.source),
            _ => close.close(&connection),
        };
    }
    let (upstream, session) = match accept_lane(&shared, &hello.source, hello.link, hello.lane, scope) {
        Ok(accepted) => accepted,
        Err(LinkRefused::Stale) => return refuse_epoch(&shared, &connection, &hello.source),
        Err(LinkRefused::Replaced) => return Close::Replaced.close(&connection),
    };
    let inbound = Inbound {
        shared: &shared,
        connection: &connection,
        upstream: &upstream,
        hello: &hello,
        session: &session,
        asker: &asker,
    };
    let close = inbound.run(send, recv).await;
    // First, because closing replaces the reason why the connection has ended.
    on_closed(&shared, &connection);
    close.close(&connection);
}

/// Refuses an epoch because a newer one is known. The reason names the newer epoch, so that the node can choose a
/// higher epoch.
fn refuse_epoch(shared: &Shared, connection: &Connection, source: &Source) {
    let newest = newest_epoch(shared, &source.node).map(|newest| newest.to_string());
    let reason = newest.as_deref().unwrap_or(Close::StaleEpoch.name());
    connection.close(Close::StaleEpoch.code(), reason.as_bytes());
}

/// An accepted connection of a link.
struct Inbound<'a> {
    shared: &'a Arc<Shared>,
    connection: &'a Connection,
    upstream: &'a Arc<Upstream>,
    hello: &'a ValidHello,
    session: &'a CancellationToken,
    asker: &'a Asker,
}

impl Inbound<'_> {
    async fn run(&self, mut send: SendStream, recv: RecvStream) -> Close {
        let next = if self.hello.lane == Lane::Urgent {
            self.upstream.next_seqs()
        } else {
            Vec::new()
        };
        if !welcome(self.shared, &mut send, next).await {
            return Close::Gone;
        }
        self.connection
            .set_max_concurrent_uni_streams(VarInt::from_u32(MAX_UNI_STREAMS));
        self.connection
            .set_max_concurrent_bi_streams(VarInt::from_u32(FEW_BI_STREAMS));
        match self.hello.lane {
            Lane::Urgent => self.run_urgent(send, recv).await,
            Lane::Events | Lane::Bulk => {
                // The control streams of these lanes stay open, but carry nothing more.
                let _keep = (send, recv);
                self.run_streams(std::future::pending()).await
            }
        }
    }

    async fn run_urgent(&self, send: SendStream, recv: RecvStream) -> Close {
        let (source, shared) = (&self.hello.source, self.shared);
        let address = self.hello.advertise;
        let has_moved = shared.members.roster().has_moved(source, address);
        if has_moved {
            tracing::info!(member = %source.node, %address, "member has another address");
            shared.links.on_peer_moved(&source.node, address);
        }
        shared.endpoints.on_peer_running(address);
        let now = shared.started.elapsed();
        shared.lives.on_linked(source, address, self.connection, now);
        update(shared, |roster, now| {
            roster.on_linked(Direction::In, source, address, &self.hello.program_version, now)
        });
        shared
            .carrying
            .on_linked(Direction::In, source, address, self.connection);
        shared.links.on_peer_running(source, address);
        tracing::debug!(peer = %source, %address, "inbound link is up");
        let guard = DownGuard(self);
        let close = self.run_streams(self.run_control(send, recv)).await;
        drop(guard);
        tracing::debug!(peer = %source, reason = close.name(), "inbound link is down");
        // The session ends with its urgent connection, and so do its other lanes.
        self.session.cancel();
        let reason = self.connection.close_reason();
        if reason.as_ref().and_then(Close::of) == Some(Close::Leaving) {
            on_left(shared, source, reason.as_ref());
        }
        close
    }

    /// Receives streams while `control` runs, until either ends.
    async fn run_streams(&self, control: impl Future<Output = Result<(), ControlError>>) -> Close {
        let mut control = std::pin::pin!(control);
        let mut keyring = self.shared.keyring.subscribe();
        // Keys may have been removed since the handshake.
        if !self.shared.endpoints.trusts(self.connection) {
            return Close::KeyRemoved;
        }
        let mut streams: JoinSet<Result<(), StreamError>> = JoinSet::new();
        loop {
            tokio::select! {
                () = self.session.cancelled() => return Close::Replaced,
                Ok(()) = keyring.changed() => {
                    if !self.shared.endpoints.trusts(self.connection) {
                        return Close::KeyRemoved;
                    }
                }
                _ended = &mut control => return Close::Gone,
                accepted = self.connection.accept_uni() => match accepted {
                    Ok(stream) => {
                        let (shared, upstream) = (self.shared.clone(), self.upstream.clone());
                        let (link, lane, from) = (self.hello.link, self.hello.lane, self.hello.advertise);
                        streams.spawn(async move { receive(&shared, &upstream, link, lane, from, stream).await });
                    }
                    Err(_lost) => return Close::Gone,
                },
                opened = self.connection.accept_bi() => match opened {
                    Ok((send, recv)) => {
                        if streams.len() >= FEW_BI_STREAMS as usize / 2 {
                            self.asker.allow_streams(MAX_BI_STREAMS);
                        }
                        let answering = answer(self.shared.clone(), self.asker.clone(), send, recv);
                        streams.spawn(async move {
                            answering.await;
                            Ok(())
                        });
                    }
                    Err(_lost) => return Close::Gone,
                },
                Some(ended) = streams.join_next() => match ended {
                    Ok(Ok(())) => {}
                    Ok(Err(err)) => return self.close_after(&err),
                    Err(err) if err.is_panic() => std::panic::resume_unwind(err.into_panic()),
                    Err(_) => {}
                },
            }
        }
    }

    /// Why the connection is closed after a stream has ended with this error.
    fn close_after(&self, err: &StreamError) -> Close {
        let peer = &self.hello.source;
        match err {
            StreamError::Replaced => Close::Replaced,
            StreamError::Receive(ReceiveError::KeyRemoved) => Close::KeyRemoved,
            StreamError::Read(_) | StreamError::ReadExact(_) => Close::Gone,
            StreamError::Receive(ReceiveError::UnknownKey(key)) => {
                tracing::warn!(
                    %peer,
                    %key,
                    "closed a link that signs with an unknown key: add it with `bellwether keys add`"
                );
                Close::Protocol
            }
            StreamError::Receive(_) => {
                tracing::warn!(%peer, err = err as &dyn std::error::Error, "closed a link that broke the protocol");
                Close::Protocol
            }
        }
    }

    /// Sends interest and acknowledgements, and handles the dialer's control frames.
    async fn run_control(&self, mut send: SendStream, recv: RecvStream) -> Result<(), ControlError> {
        let mut versions = self.shared.broker.interest_version();
        let mut announcer = InterestAnnouncer::in_scope(self.upstream.scope, self.upstream.slot);
        let mut acks = Acks::new(self.shared.sources.flood_counts());
        self.send_interest(&mut send, &mut announcer, &mut acks).await?;
        let (sender, mut inbox) = control_stream::inbox();
        let mut pump = std::pin::pin!(control_stream::pump::<FromDialer>(recv, sender));
        let mut acked_at = Instant::now();
        let mut ack_at = acks.recheck_after().map(|later| acked_at + later);
        loop {
            tokio::select! {
                ended = &mut pump => return ended,
                Some(frame) = inbox.recv() => match frame {
                    FromDialer::Ping(nonce) => {
                        control_stream::write(&mut send, &FromAcceptor::Pong(nonce)).await?;
                        update(self.shared, |roster, now| roster.on_pinged(&self.hello.source, now));
                    }
                    FromDialer::Leaving => {
                        update(self.shared, |roster, _| roster.on_leaving(&self.hello.source));
                        if self.upstream.scope == Scope::Zone {
                            ack_at = self.on_awaited(&mut send, &mut acks, Duration::MAX).await?;
                        }
                    }
                    FromDialer::AwaitsAcks => ack_at = self.on_awaited(&mut send, &mut acks, AWAITED_FOR).await?,
                    FromDialer::Keys(keys) if self.upstream.is_current(self.hello.link) => {
                        *self.upstream.carrier.keys.lock() = Some(keys.into_iter().map(KeyId).collect());
                    }
                    FromDialer::LacksLane(lacks) if self.upstream.is_current(self.hello.link) => {
                        *self.upstream.carrier.link_without_lane.lock() = lacks.then_some(self.hello.link);
                    }
                    FromDialer::Keys(_) | FromDialer::LacksLane(_) => {}
                },
                changed = versions.changed() => match changed {
                    Ok(()) => {
                        self.send_interest(&mut send, &mut announcer, &mut acks).await?;
                        ack_at = ack_at.into_iter().chain(acks.recheck_after().map(|later| acked_at + later)).min();
                    }
                    // The broker is gone, because the node is stopping.
                    Err(_) => return Ok(()),
                },
                () = self.upstream.carrier.ack_due.notified(), if ack_at.is_none_or(|at| at > acked_at + acks.delay()) => {
                    ack_at = Some(acked_at + acks.delay());
                }
                () = tokio::time::sleep_until(ack_at.unwrap_or_else(Instant::now)), if ack_at.is_some() => {
                    acked_at = Instant::now();
                    self.send_acks(&mut send, &mut acks).await?;
                    ack_at = acks.recheck_after().map(|later| acked_at + later);
                }
            }
        }
    }

    /// Acknowledges now, and without the long delay for this time. Returns when to look again.
    async fn on_awaited(
        &self,
        send: &mut SendStream,
        acks: &mut Acks,
        time: Duration,
    ) -> Result<Option<Instant>, ControlError> {
        acks.await_until(self.shared.started.elapsed().saturating_add(time));
        self.send_acks(send, acks).await?;
        Ok(acks.recheck_after().map(|later| Instant::now() + later))
    }

    async fn send_acks(&self, send: &mut SendStream, acks: &mut Acks) -> Result<(), ControlError> {
        let (sources, now) = (self.shared.sources.count(), self.shared.started.elapsed());
        let due = acks.due(&self.shared.broker, self.upstream, sources, now);
        if !due.is_empty() {
            control_stream::write(send, &FromAcceptor::Ack(due)).await?;
        }
        Ok(())
    }

    /// Sends the changes of the interest since the last call; at first, the whole interest.
    async fn send_interest(
        &self,
        send: &mut SendStream,
        announcer: &mut InterestAnnouncer,
        acks: &mut Acks,
    ) -> Result<(), ControlError> {
        let frames = announcer.frames(&self.shared.broker);
        // The source must know the capacity of a reader in another zone before its patterns are live.
        if self.upstream.scope == Scope::Zone {
            self.send_acks(send, acks).await?;
        }
        for frame in frames {
            control_stream::write(send, &FromAcceptor::Interest(frame)).await?;
        }
        for size in announcer.queue_members(&self.shared.broker) {
            control_stream::write(send, &FromAcceptor::QueueMembers(size)).await?;
        }
        Ok(())
    }
}

/// On drop, reports to the roster that the inbound link is down, unless a newer link has taken over. So it is reported
/// however the link ends, even if its task is dropped.
struct DownGuard<'a>(&'a Inbound<'a>);

impl Drop for DownGuard<'_> {
    fn drop(&mut self) {
        let Inbound {
            shared,
            upstream,
            hello,
            ..
        } = self.0;
        if upstream.is_current(hello.link) {
            *upstream.carrier.keys.lock() = None;
            update(shared, |roster, now| {
                roster.on_unlinked(Direction::In, &hello.source, now)
            });
        }
    }
}

/// Reads the request on a stream, and answers it.
pub(crate) async fn answer(shared: Arc<Shared>, mut asker: Asker, send: SendStream, recv: RecvStream) {
    if let Err(err) = try_answer(&shared, &mut asker, send, recv).await {
        tracing::debug!(peer = %asker.source, err = &err as &dyn std::error::Error, "an answer ended early");
    }
}

async fn read_request(recv: &mut RecvStream, within: Duration) -> Result<Vec<u8>, AnswerError> {
    let request = timeout(within, control_stream::read_bytes(recv, MAX_FRAME));
    Ok(request.await.map_err(|_| AnswerError::NoRequest)??)
}

/// The first byte of the request shows its kind.
async fn try_answer(
    shared: &Arc<Shared>,
    asker: &mut Asker,
    mut send: SendStream,
    mut recv: RecvStream,
) -> Result<(), AnswerError> {
    let within = match asker.other_zone {
        Some(_) => PASSED_ON_WITHIN,
        None => REQUEST_WITHIN,
    };
    let mut request = read_request(&mut recv, within).await?;
    let sender = zones::sender_if_addressed_here(shared, &request);
    let is_from_other_zone = sender.is_some();
    if let Some(sender) = sender {
        if in_other_zone(shared, &sender.node).is_some_and(|other| other.is_too_old) {
            let _ = send.reset(NOT_PASSED_ON);
            return Ok(());
        }
        asker.source = sender;
        asker.allow_passing_on();
        let passed_on = read_request(&mut recv, PASSED_ON_WITHIN).await;
        // A stream that is only dropped would look like an empty answer.
        request = passed_on.inspect_err(|_| drop(send.reset(NOT_PASSED_ON)))?;
    }
    let peer = &asker.source;
    match request[..] {
        [COPY_REQUEST, ..] => copies::answer(shared, &peer.node, &request, send, recv).await,
        [HISTORY_REQUEST, ..] => history::answer(shared, &request, send).await,
        [ZONE_REQUEST, ..] => zones::answer(shared, asker, &request, send, recv).await,
        [QUESTION, ..] => questions::answer(shared, &request, send, recv).await,
        [WORK_REQUEST] => {
            if let Some(work_streams) = &shared.work_streams {
                let stream = WorkStream::new(peer.clone(), is_from_other_zone, (send, recv));
                // If the node stops, there is no receiver any more, and dropping the stream closes it.
                let _ = work_streams.send(stream).await;
            }
            Ok(())
        }
        _ => replay::answer(shared, &request, send).await,
    }
}
