//! Many zones without faults: whether all nodes choose the same relays, and what these send.
//!
//! Each node has a real broker, and reads real zone streams. Within the zone of an origin, messages are handed over
//! directly. One zone reads at a time, so the memory is that of one zone.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bellwether_broker::{Broker, Delivery, InstanceSettings, Scope, Subscription, Tap};
use bellwether_message::{Batch, Draft, Epoch, Instance, KeyRing, NodeId, Pattern, Source, Topic, ZoneName};
use bellwether_protocol::control;
use bellwether_protocol::feature::Features;
use bellwether_protocol::frame::FrameParser;
use bellwether_protocol::upstream::Upstreams;
use bellwether_protocol::zone_stream::{PatternReceiver, ReadContext, ZoneReader, ZoneSender};
use bellwether_protocol::zones::{Listed, ListedState, Listing, RELAYS, relays};
use bytes::BytesMut;

use crate::process::CLUSTER;
use crate::random::Random;

const EVENTS: Instance = Instance::Events;
const TOPIC: &str = "orders:new";
const PAYLOAD_BYTES: usize = 128;
/// An epoch with as many digits as one that is taken from a clock.
const EPOCH: u64 = 1_767_225_600_000;

/// What zones have sent each other while every node subscribed, was idle, and published one message.
#[derive(Debug, Default)]
pub struct ZoneCounts {
    nodes: usize,
    /// QUIC connections between zones.
    connections: usize,
    /// The most zones for which one node is the first relay.
    busiest_relay: usize,
    /// For each [`Phase`]: between zones, and from relays to their members.
    traffic: [[Traffic; 2]; 3],
}

#[derive(Clone, Copy)]
enum Phase {
    Joining,
    Idle,
    Publishing,
}

/// Frames of both directions, without the headers of QUIC.
#[derive(Debug, Default, Clone, Copy)]
struct Traffic {
    frames: usize,
    bytes: usize,
}

/// The part of a node, or of a relay, that reads other zones.
struct Reader {
    broker: Broker,
    sources: Upstreams<()>,
}

/// A zone stream, with both of its ends.
struct Stream {
    tap: Tap,
    sender: ZoneSender,
    patterns: PatternReceiver,
    reader: ZoneReader<()>,
}

struct Zone {
    name: ZoneName,
    nodes: Vec<NodeId>,
}

impl ZoneCounts {
    /// Runs this many zones of this many nodes.
    ///
    /// # Errors
    /// Nodes have chosen different relays, or a message has not crossed and arrived exactly once.
    pub fn run(zones: usize, size: usize, keyring: &KeyRing) -> anyhow::Result<Self> {
        let zone = |number| {
            let nodes = (1..=size).map(|node| NodeId::new(&format!("site{number}-host{node}")));
            anyhow::Ok(Zone {
                name: ZoneName::new(&format!("site{number}"))?,
                nodes: nodes.collect::<Result<_, _>>()?,
            })
        };
        let zones = (1..=zones).map(zone).collect::<anyhow::Result<Vec<_>>>()?;
        let mut counts = Self {
            nodes: zones.len() * size,
            ..Self::default()
        };
        for own in &zones {
            let others: Vec<&Zone> = zones.iter().filter(|other| other.name != own.name).collect();
            counts.read_zones(own, &others, keyring)?;
        }
        let [_, idle, publishing] = counts.traffic.map(|[between, _]| between.frames);
        ensure!(idle == 0, "idle zones have sent {idle} frames");
        let crossings = counts.nodes * (zones.len() - 1);
        ensure!(publishing == crossings, "{publishing} frames for {crossings} messages");
        Ok(counts)
    }

    fn read_zones(&mut self, own: &Zone, others: &[&Zone], keyring: &KeyRing) -> anyhow::Result<()> {
        let members: Vec<Reader> = own.nodes.iter().map(|node| Reader::new(node, keyring)).collect();
        let subscribe = |member: &Reader| anyhow::Ok(member.broker.subscribe(EVENTS, [Pattern::new(TOPIC)?])?);
        let mut subscriptions = members.iter().map(subscribe).collect::<anyhow::Result<Vec<_>>>()?;
        let mut read_by: BTreeMap<NodeId, usize> = BTreeMap::new();
        for other in others {
            let chosen = choose_relays(own, &other.name)?;
            // Each relay has the urgent lane, and the first also that of the events.
            self.connections += chosen.len() + 1;
            let listing = listing_of(other);
            self.traffic[Phase::Joining as usize][0].add(listing, chosen.len());
            self.traffic[Phase::Joining as usize][1].add(listing, chosen.len() * members.len());
            *read_by.entry(chosen[0].clone()).or_default() += 1;
            self.read_zone((own, &members), &Reader::new(&chosen[0], keyring), other, keyring)?;
            for subscription in &mut subscriptions {
                check_messages(subscription, other)?;
            }
        }
        self.busiest_relay = read_by.into_values().fold(self.busiest_relay, usize::max);
        Ok(())
    }

    fn read_zone(
        &mut self,
        (own, members): (&Zone, &[Reader]),
        relay: &Reader,
        other: &Zone,
        keyring: &KeyRing,
    ) -> anyhow::Result<()> {
        for reader in members.iter().chain([relay]) {
            for node in &other.nodes {
                reader.sources.accept_relayed(&source(node), false)?;
            }
        }
        let first = &choose_relays(other, &own.name)?[0];
        let sender = broker(first, keyring);
        sender.enter_zone();
        let origins = other.nodes.iter().filter(|node| *node != first);
        let attach = |origin: Broker| {
            (
                sender.attach_in(Scope::Zone, origin.source().clone(), false, None),
                origin,
            )
        };
        let origins: Vec<_> = origins.map(|node| attach(broker(node, keyring))).collect();
        let mut line = Stream::new(sender.tap(EVENTS, Scope::Zone));
        let to_member = |_| Stream::new(relay.broker.tap(EVENTS, Scope::Mesh));
        let mut streams: Vec<Stream> = members.iter().map(to_member).collect();
        let draft = Draft::new(Topic::new(TOPIC)?, "made").text("x".repeat(PAYLOAD_BYTES));
        for phase in [Phase::Joining, Phase::Idle, Phase::Publishing] {
            let [between, within] = &mut self.traffic[phase as usize];
            for (stream, member) in streams.iter_mut().zip(members) {
                stream.ask(member, within)?;
            }
            line.ask(relay, between)?;
            match phase {
                Phase::Joining => {
                    let wanted: Vec<_> = sender.interest_in(Scope::Zone).entries().collect();
                    for entry in wanted {
                        for (slot, _) in &origins {
                            sender.confirm(*slot, EVENTS, &entry.pattern, entry.added, 1);
                        }
                    }
                }
                Phase::Idle => line.tap.report_skips(true),
                Phase::Publishing => {
                    sender.publish(EVENTS, &draft)?;
                    for (slot, origin) in &origins {
                        let mut published = Vec::new();
                        origin.read_feed(EVENTS, origin.publish(EVENTS, &draft)?.seq, 1, &mut published);
                        sender.deliver(*slot, EVENTS, &Batch::copied(&published).context("no message")?);
                    }
                }
            }
            line.answer(&sender, (relay, keyring), between)?;
            for (stream, member) in streams.iter_mut().zip(members) {
                stream.answer(&relay.broker, (member, keyring), within)?;
            }
        }
        Ok(())
    }
}

/// Lets every node of a zone choose its relays to another, each with the members in another order.
fn choose_relays(own: &Zone, other: &ZoneName) -> anyhow::Result<Vec<NodeId>> {
    let (mut members, mut random) = (own.nodes.clone(), Random::new(1));
    let mut choices = BTreeSet::new();
    for _ in &own.nodes {
        (1..members.len()).for_each(|at| members.swap(at, random.index(at + 1)));
        choices.insert(relays(other, &members, RELAYS));
    }
    ensure!(
        choices.len() == 1,
        "the relays of {} to {other} are {choices:?}",
        own.name
    );
    Ok(choices.pop_first().unwrap_or_default())
}

fn listing_of(zone: &Zone) -> Traffic {
    let listed = Listed {
        epoch: EPOCH,
        state: ListedState::Alive,
        address: "10.100.100.100:7400".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        features: Some(Features::announced(|_| false)),
        keys: Some(vec![[0; 8]]),
    };
    let listing = Listing {
        nodes: zone.nodes.iter().map(|node| (node.clone(), listed.clone())).collect(),
        ..Listing::default()
    };
    let frames = listing.changes(&Listing::default());
    Traffic {
        frames: frames.len(),
        bytes: frames.iter().filter_map(control::encode).map(|frame| frame.len()).sum(),
    }
}

/// Checks that a subscription has one message of each node of a zone, and nothing else.
fn check_messages(subscription: &mut Subscription, zone: &Zone) -> anyhow::Result<()> {
    let mut missing: BTreeSet<&NodeId> = zone.nodes.iter().collect();
    while let Some(delivery) = subscription.try_next() {
        let is_new = matches!(&delivery, Delivery::Message(message) if missing.remove(&message.source().node));
        ensure!(is_new, "not expected of {}: {delivery:?}", zone.name);
    }
    ensure!(missing.is_empty(), "the messages of {missing:?} have not arrived");
    Ok(())
}

fn source(node: &NodeId) -> Source {
    Source {
        node: node.clone(),
        epoch: Epoch(EPOCH),
    }
}

fn broker(node: &NodeId, keyring: &KeyRing) -> Broker {
    let settings = Instance::ALL.map(InstanceSettings::default_for);
    Broker::new(CLUSTER, source(node), Some(keyring), &settings)
}

impl Reader {
    fn new(node: &NodeId, keyring: &KeyRing) -> Self {
        let broker = broker(node, keyring);
        Self {
            sources: Upstreams::of_zones(broker.clone()),
            broker,
        }
    }
}

impl Stream {
    fn new(tap: Tap) -> Self {
        Self {
            tap,
            sender: ZoneSender::default(),
            patterns: PatternReceiver::default(),
            reader: ZoneReader::new(EVENTS),
        }
    }

    /// Carries the frames of the reader.
    fn ask(&mut self, reader: &Reader, traffic: &mut Traffic) -> anyhow::Result<()> {
        let mut out = BytesMut::new();
        self.reader.announce_credit(&reader.broker, 1, Duration::ZERO, &mut out);
        self.reader.announce(&reader.broker, &mut out);
        traffic.count(&out)?;
        self.patterns.take(out.freeze(), &self.tap)?;
        Ok(())
    }

    /// Carries the frames of the sender.
    fn answer(
        &mut self,
        from: &Broker,
        (to, keyring): (&Reader, &KeyRing),
        traffic: &mut Traffic,
    ) -> anyhow::Result<()> {
        let (mut items, mut out) = (Vec::new(), BytesMut::new());
        while let Poll::Ready(taken) = self.tap.poll_take(&mut Context::from_waker(Waker::noop()), &mut items) {
            taken?;
        }
        self.sender.put(items, from, EVENTS, &mut out);
        traffic.count(&out)?;
        let context = ReadContext {
            broker: &to.broker,
            sources: &to.sources,
            cluster: CLUSTER,
            keyring,
        };
        Ok(self.reader.take(out.freeze(), &context)?)
    }
}

impl Traffic {
    fn add(&mut self, each: Self, times: usize) {
        self.frames += each.frames * times;
        self.bytes += each.bytes * times;
    }

    fn count(&mut self, frames: &BytesMut) -> anyhow::Result<()> {
        let mut parser = FrameParser::default();
        parser.push(frames.clone().freeze());
        while parser.next_frame()?.is_some() {
            self.frames += 1;
        }
        self.bytes += frames.len();
        Ok(())
    }
}

impl fmt::Display for ZoneCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            nodes,
            connections,
            busiest_relay,
            traffic,
        } = self;
        writeln!(
            f,
            "{nodes} nodes choose the same relays; none reads more than {busiest_relay} zones"
        )?;
        writeln!(f, "{connections} connections between zones\n")?;
        writeln!(
            f,
            "| | frames between zones | bytes | frames to and from members | bytes |"
        )?;
        writeln!(f, "| --- | --- | --- | --- | --- |")?;
        let phases = [
            "members, and a subscription at each node",
            "idle",
            "a message of each node",
        ];
        phases.iter().zip(traffic).try_for_each(|(phase, [between, within])| {
            let numbers = [between.frames, between.bytes, within.frames, within.bytes];
            writeln!(
                f,
                "| {phase} | {} |",
                numbers.map(|number| number.to_string()).join(" | ")
            )
        })
    }
}
