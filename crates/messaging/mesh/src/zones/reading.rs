//! Reads the feeds of another zone: one zone stream for each instance that is wanted, and replays for its holes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, Delivery, Gap, GapCause, Scope};
use bellwether_message::{Instance, KeyRing, ZoneName};
use bellwether_protocol::backoff::Backoff;
use bellwether_protocol::feed_reader::ReceiveError;
use bellwether_protocol::frame::STREAM_DATA;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::replay::{ReplayReader, ReplayStart};
use bellwether_protocol::zone_stream::{Hole, Origins, Positions, ReadContext, ZoneReader};
use bellwether_protocol::zones::ZoneRequest;
use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::relay::RelayState;
use super::way::Way;
use super::{Zones, next_result};
use crate::linking::reader::{MAX_HOLD, read_preface, wait_for_broker, wait_for_capacity};
use crate::linking::sources::SourceConnections;
use crate::network::control_stream;
use crate::shared::Shared;

/// Number of bytes that are taken from a stream at once.
const CHUNK_BYTES: usize = 32 * 1024;
/// Maximum number of holes of one stream that are requested at once. Further holes wait.
const MAX_REQUESTS: usize = 16;
/// Parts of their answers, of one packet each, that are read ahead.
const PARTS: usize = 16;
/// Time limit for each part of an answer. The hole is then requested again.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Interval at which capacity is checked while buffers are filling up, and holes while there are any.
const CHECK_CAPACITY_EVERY: Duration = Duration::from_millis(20);
const CHECK_HOLES_EVERY: Duration = Duration::from_millis(250);
/// After a stream that was up for this long, the next one is opened with the shortest delay.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// The broker that gets the messages.
#[derive(Clone)]
pub(super) enum Inbox {
    /// That of the node, with its subscriptions.
    Node,
    /// That of a relay.
    Relay(Arc<RelayState>),
}

/// Reads all instances of a zone on whichever way there is. Never returns.
pub(super) async fn read_all(
    shared: &Arc<Shared>,
    zones: &Arc<Zones>,
    zone: &ZoneName,
    inbox: Inbox,
    ways: watch::Receiver<Option<Way>>,
) {
    let reading = |instance| Reading {
        shared: shared.clone(),
        zones: zones.clone(),
        zone: zone.clone(),
        inbox: inbox.clone(),
        instance,
    };
    let mut unread = Instance::ALL.map(reading).into_iter().collect::<Vec<_>>();
    let Some(broker) = unread.first().map(|reading| reading.broker().clone()) else {
        return;
    };
    let (mut interest, mut tasks) = (broker.interest_version(), JoinSet::new());
    loop {
        for reading in unread.extract_if(.., |reading| broker.interest().has_instance(reading.instance)) {
            tasks.spawn(reading.run(ways.clone()));
        }
        tokio::select! {
            Ok(()) = interest.changed(), if !unread.is_empty() => {}
            () = next_result(&mut tasks) => {}
        }
    }
}

/// The reading of one instance of one zone.
#[derive(Clone)]
struct Reading {
    shared: Arc<Shared>,
    zones: Arc<Zones>,
    zone: ZoneName,
    inbox: Inbox,
    instance: Instance,
}

/// A part of the answer for a hole, with the last seq that it accounts for; `None` once no more follow.
type Part = (Arc<Hole>, Option<(VecDeque<Delivery>, u64)>);

impl Reading {
    fn broker(&self) -> &Broker {
        match &self.inbox {
            Inbox::Node => &self.shared.broker,
            Inbox::Relay(relay) => &relay.broker,
        }
    }

    fn context<'a>(&'a self, keyring: &'a KeyRing) -> ReadContext<'a, SourceConnections> {
        ReadContext {
            broker: self.broker(),
            sources: match &self.inbox {
                Inbox::Node => &self.shared.sources,
                Inbox::Relay(relay) => &relay.sources,
            },
            cluster: &self.shared.cluster,
            keyring,
        }
    }

    /// Reads the instance, as a relay only while members read it.
    async fn run(self, mut ways: watch::Receiver<Option<Way>>) {
        let Inbox::Relay(relay) = &self.inbox else {
            return self.follow(&mut ways).await;
        };
        let readers = relay.readers(self.instance);
        loop {
            readers.arrived().await;
            tokio::select! {
                () = self.follow(&mut ways) => return,
                () = readers.gone() => {}
            }
        }
    }

    /// Reads on whichever way there is.
    async fn follow(&self, ways: &mut watch::Receiver<Option<Way>>) {
        loop {
            let way = ways.borrow_and_update().clone();
            let reading = async {
                let Some(way) = way else {
                    return std::future::pending().await;
                };
                if let Inbox::Relay(relay) = &self.inbox {
                    let positions = relay.readers(self.instance).take_positions().await;
                    positions.begin_there(&relay.broker, &relay.sources, self.instance);
                }
                let Way::Halves(halves) = &way else {
                    return self.read_streams(&way, Origins::ALL).await;
                };
                // In one task, so that both have ended before the nodes are divided in another way.
                let [first, second] = [&halves.first, &halves.second].map(|line| Way::Line(line.clone()));
                let nodes = &halves.of_second;
                tokio::join!(
                    self.read_streams(&first, Origins::Except(nodes.clone())),
                    self.read_streams(&second, Origins::Only(nodes.clone()))
                );
            };
            tokio::select! {
                () = reading => {}
                changed = ways.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }

    /// Reads one stream after the other. Each continues the feeds where they are. Never returns.
    async fn read_streams(&self, way: &Way, origins: Origins) {
        let mut backoff = Backoff::default();
        // Only the first stream has positions. A later one follows an overflow, which the same messages would repeat.
        let mut has_positions = matches!(self.inbox, Inbox::Node);
        loop {
            let began = Instant::now();
            let reader = ZoneReader::new(self.instance).limited(origins.clone());
            if let Err(err) = self.read(way, reader, &mut has_positions).await {
                let (zone, instance, err) = (&self.zone, self.instance, &err as &dyn std::error::Error);
                match backoff.is_first() {
                    true => tracing::warn!(%zone, %instance, err, "gave up a stream of another zone; trying again"),
                    false => tracing::debug!(%zone, %instance, err, "gave up a stream of another zone"),
                }
            }
            if began.elapsed() >= STABLE_AFTER {
                backoff.reset();
            }
            sleep(backoff.next(true, rand::random())).await;
        }
    }

    /// Reads a stream until it ends, or cannot be opened.
    async fn read(
        &self,
        way: &Way,
        mut reader: ZoneReader<SourceConnections>,
        has_positions: &mut bool,
    ) -> Result<(), ReceiveError> {
        let (shared, broker, instance) = (&self.shared, self.broker(), self.instance);
        let request = ZoneRequest::Feeds {
            zone: self.zone.to_string(),
            instance: instance as u8,
        };
        let Some(mut pipe) = way.pipe(shared, Lane::of(instance), request).await else {
            return Ok(());
        };
        let (mut attached, received) = match &self.inbox {
            Inbox::Node => (self.zones.attached.subscribe(), None),
            Inbox::Relay(relay) => (relay.attached.subscribe(), Some(self.zones.received_from(&self.zone))),
        };
        let (mut interest, mut keyrings) = (broker.interest_version(), shared.keyring.subscribe());
        interest.mark_changed();
        let mut keyring = keyrings.borrow_and_update().clone();
        let (mut chunk, mut patterns, mut out) = (BytesMut::new(), BytesMut::new(), BytesMut::new());
        if std::mem::take(has_positions) {
            Positions::of(broker, &shared.sources, instance, &self.zones.nodes_of(&self.zone)).announce(&mut out);
        }
        let ((answers, mut parts), mut requests) = (mpsc::channel::<Part>(PARTS), JoinSet::new());
        let (mut hold_budget, mut check_at) = (MAX_HOLD, None);
        loop {
            chunk.reserve(CHUNK_BYTES / 2);
            let mut limited = (&mut pipe.reader).take(CHUNK_BYTES as u64);
            tokio::select! {
                read = limited.read_buf(&mut chunk), if reader.has_room() => {
                    let Ok(bytes @ 1..) = read else { return Ok(()) };
                    received.iter().for_each(|received| received.add(instance, bytes));
                    wait_for_broker(shared, instance, None).await;
                    wait_for_capacity(broker, instance, Scope::Mesh, &mut hold_budget).await;
                    reader.take(chunk.split().freeze(), &self.context(&keyring))?;
                }
                Some((hole, part)) = parts.recv() => match part {
                    Some(part) => {
                        wait_for_broker(shared, instance, None).await;
                        wait_for_capacity(broker, instance, Scope::Mesh, &mut hold_budget).await;
                        reader.on_replayed(&hole, part, &self.context(&keyring))?;
                    }
                    None => reader.on_request_over(&hole, &self.context(&keyring), shared.started.elapsed())?,
                },
                Ok(()) = interest.changed() => {
                    reader.announce(broker, &mut patterns);
                    if !patterns.is_empty() {
                        reader.look_again(&self.context(&keyring))?;
                    }
                }
                Ok(()) = attached.changed() => reader.look_again(&self.context(&keyring))?,
                Ok(()) = keyrings.changed() => {
                    keyring = keyrings.borrow_and_update().clone();
                    reader.on_new_keyring();
                }
                () = next_result(&mut requests) => {}
                () = sleep_until(check_at.unwrap_or_else(Instant::now)), if check_at.is_some() => {}
            }
            let now = shared.started.elapsed();
            if reader.take_confirmed() && matches!(self.inbox, Inbox::Node) {
                shared.confirmations.send_replace(());
            }
            reader.report_doubts(&self.context(&keyring), now);
            while requests.len() < MAX_REQUESTS
                && let Some(hole) = reader.next_hole(&self.context(&keyring), now)
            {
                requests.spawn(self.clone().request(way.clone(), Arc::new(hole), answers.clone()));
            }
            // The other zones and the own one may all fill the buffers of a node at once.
            let shares = match self.inbox {
                Inbox::Node => self.zones.count() + 1,
                Inbox::Relay(_) => 1,
            };
            check_at = match reader.announce_credit(broker, shares, now, &mut out) {
                true => Some(Instant::now() + CHECK_CAPACITY_EVERY),
                false => reader.needs_checks().then(|| Instant::now() + CHECK_HOLES_EVERY),
            };
            // After the credit, so that it has reached the origins when the patterns are live.
            out.unsplit(patterns.split());
            if !out.is_empty() && pipe.writer.write_all(&out.split()).await.is_err() {
                return Ok(());
            }
        }
    }

    /// Requests a hole from its origin, and sends the parts of the answer.
    async fn request(self, way: Way, hole: Arc<Hole>, parts: mpsc::Sender<Part>) {
        if self.read_answer(&way, &hole, &parts).await.is_none() {
            tracing::debug!(source = %hole.source, instance = %self.instance, "missing messages cannot be requested");
        }
        // An error means that the stream has ended.
        let _ = parts.send((hole, None)).await;
    }

    async fn read_answer(&self, way: &Way, hole: &Arc<Hole>, parts: &mpsc::Sender<Part>) -> Option<()> {
        let (shared, instance, source) = (&self.shared, self.instance, &hole.source);
        let opening = async {
            let (_, mut send, mut recv) = way
                .connect(shared, Lane::of(instance), (&self.zone, source), &shared.own)
                .await?;
            control_stream::write(&mut send, &hole.request).await.ok()?;
            let _ = send.finish();
            recv.read_u8().await.ok().filter(|kind| *kind == STREAM_DATA)?;
            let (header, start) = read_preface(&mut recv).await.ok()?;
            let keyring = shared.keyring.borrow().clone();
            let keys = (shared.cluster.as_str(), &*keyring);
            let reader = ReplayReader::begin(&header, start, keys, (source, source.epoch), instance).ok()?;
            Some((recv, reader, start))
        };
        let (mut recv, mut reader, start) = timeout(ANSWER_WITHIN, opening).await.ok()??;
        let mut deliveries = VecDeque::new();
        if let ReplayStart::Seq(first) = hole.request.start
            && first < start
        {
            let gap = Gap::up_to(source.clone(), instance, first, start - 1, GapCause::BacklogOverrun);
            deliveries.push_back(Delivery::Gap(gap));
        }
        let received = matches!(self.inbox, Inbox::Relay(_)).then(|| self.zones.received_from(&self.zone));
        while !reader.is_complete() {
            let chunk = timeout(ANSWER_WITHIN, recv.read_chunk(usize::MAX, true))
                .await
                .ok()?
                .ok()??;
            received
                .iter()
                .for_each(|received| received.add(instance, chunk.bytes.len()));
            reader.take(chunk.bytes, &shared.broker, &mut deliveries).ok()?;
            let part = (std::mem::take(&mut deliveries), reader.seen());
            parts.send((hole.clone(), Some(part))).await.ok()?;
        }
        Some(())
    }
}
