use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bellwether_broker::{Broker, Delivery, Scope, Subscription, Tap};
use bellwether_message::{Draft, Instance, KeyRing, Pattern, Topic};
use bytes::BytesMut;

use super::*;
use crate::replay::ReplayStart;
use crate::testing::{SECRET, broker, keyring};
use crate::upstream::Upstreams;

const EVENTS: Instance = Instance::Events;

/// An origin, and a node of another zone with a subscription to `t`.
struct Ends {
    keyring: Arc<KeyRing>,
    origin: Broker,
    broker: Broker,
    sources: Upstreams<()>,
    subscription: Subscription,
}

struct Stream {
    tap: Tap,
    sender: ZoneSender,
    patterns: PatternReceiver,
    reader: ZoneReader<()>,
}

impl Stream {
    fn on(tap: Tap) -> Self {
        Self {
            tap,
            sender: ZoneSender::default(),
            patterns: PatternReceiver::default(),
            reader: ZoneReader::new(EVENTS),
        }
    }

    /// Carries the frames of both directions. Returns the number of bytes from the sender.
    fn carry(&mut self, from: &Broker, to: &ReadContext<'_, ()>) -> usize {
        let (mut out, mut items) = (BytesMut::new(), Vec::new());
        self.reader.announce(to.broker, &mut out);
        self.patterns.take(out.split().freeze(), &self.tap).unwrap();
        let _ = self.tap.poll_take(&mut Context::from_waker(Waker::noop()), &mut items);
        self.sender.put(items, from, EVENTS, &mut out);
        let bytes = out.len();
        self.reader.take(out.freeze(), to).unwrap();
        bytes
    }
}

impl Ends {
    fn new() -> Self {
        let keyring = keyring(&[SECRET]);
        let (origin, broker) = (broker("a", &keyring), broker("b", &keyring));
        origin.enter_zone();
        broker.enter_zone();
        let sources = Upstreams::of_zones(broker.clone());
        sources.accept_relayed(origin.source(), false).unwrap();
        Self {
            subscription: broker.subscribe(EVENTS, [Pattern::new("t").unwrap()]).unwrap(),
            keyring,
            origin,
            broker,
            sources,
        }
    }

    fn context(&self) -> ReadContext<'_, ()> {
        ReadContext {
            broker: &self.broker,
            sources: &self.sources,
            cluster: "c",
            keyring: &self.keyring,
        }
    }

    fn open(&self) -> Stream {
        let mut stream = Stream::on(self.origin.tap(EVENTS, Scope::Zone));
        self.carry(&mut stream);
        stream
    }

    fn carry(&self, stream: &mut Stream) -> usize {
        stream.carry(&self.origin, &self.context())
    }

    fn publish(&self, topic: &str) {
        let draft = Draft::new(Topic::new(topic).unwrap(), "e").text("x");
        self.origin.publish(EVENTS, &draft).unwrap();
    }

    fn delivered(&mut self) -> Vec<String> {
        let all = std::iter::from_fn(|| self.subscription.try_next());
        all.map(|delivery| match delivery {
            Delivery::Message(message) => message.seq().to_string(),
            Delivery::Gap(gap) => format!("{}-{} {}", gap.first, gap.last, gap.cause),
            other => panic!("{other:?}"),
        })
        .collect()
    }

    /// Delivers message 1, loses message 2 with the stream, and has message 3 on a new stream.
    fn with_a_hole() -> (Self, Stream) {
        let mut ends = Self::new();
        let mut first = ends.open();
        ends.publish("t");
        ends.carry(&mut first);
        ends.publish("t");
        let mut second = ends.open();
        ends.publish("t");
        ends.carry(&mut second);
        assert_eq!(ends.delivered(), ["1"]);
        (ends, second)
    }
}

#[test]
fn unwanted_messages_cost_no_bytes_and_are_no_gap() {
    let mut ends = Ends::new();
    let mut stream = ends.open();
    ends.publish("other");
    assert_eq!(ends.carry(&mut stream), 0);
    ends.publish("t");
    ends.carry(&mut stream);
    assert_eq!(ends.delivered(), ["2"]);
}

#[test]
fn a_message_that_comes_through_two_relays_is_delivered_once() {
    let mut ends = Ends::new();
    let (mut first, mut second) = (ends.open(), ends.open());
    ends.publish("t");
    ends.carry(&mut first);
    ends.publish("t");
    ends.carry(&mut second);
    ends.carry(&mut first);
    assert_eq!(ends.delivered(), ["1", "2"]);
}

#[test]
fn later_messages_wait_for_the_replay_of_a_hole() {
    let (mut ends, mut stream) = Ends::with_a_hole();
    let hole = stream.reader.next_hole(&ends.context(), Duration::ZERO).unwrap();
    assert_eq!((hole.request.start, hole.request.through), (ReplayStart::Seq(2), 2));
    let mut kept = Vec::new();
    ends.origin.read_feed(EVENTS, 2, 1, &mut kept);
    let replayed: VecDeque<_> = kept.into_iter().map(Delivery::Message).collect();
    stream
        .reader
        .on_replayed(&hole, (replayed, 2), &ends.context())
        .unwrap();
    assert_eq!(ends.delivered(), ["2", "3"]);
    assert!(!stream.reader.needs_checks());
}

#[test]
fn a_hole_whose_origin_stays_away_becomes_an_exact_gap() {
    let (mut ends, mut stream) = Ends::with_a_hole();
    for now in [0, 5, 15].map(Duration::from_secs) {
        assert!(ends.delivered().is_empty());
        let hole = stream.reader.next_hole(&ends.context(), now).unwrap();
        stream.reader.on_request_over(&hole, &ends.context(), now).unwrap();
    }
    assert_eq!(ends.delivered(), ["2-2 unreachable", "3"]);
}

#[test]
fn a_new_relay_begins_where_its_member_is_so_that_the_member_has_no_hole() {
    let (mut ends, _) = Ends::with_a_hole();
    let relay = broker("r", &ends.keyring);
    let sources = Upstreams::<()>::of_zones(relay.clone());
    sources.accept_relayed(ends.origin.source(), false).unwrap();
    let mut stream = Stream::on(relay.tap(EVENTS, Scope::Mesh));
    let (mut out, nodes) = (BytesMut::new(), [ends.origin.source().node.clone()]);
    Positions::of(&ends.broker, &ends.sources, EVENTS, &nodes).announce(&mut out);
    stream.reader.announce(&ends.broker, &mut out);
    let positions = stream.patterns.take(out.freeze(), &stream.tap).unwrap();
    positions.begin_there(&relay, &sources, EVENTS);

    let keyring = ends.keyring.clone();
    let at_relay = ReadContext {
        broker: &relay,
        sources: &sources,
        cluster: "c",
        keyring: &keyring,
    };
    let mut line = Stream::on(ends.origin.tap(EVENTS, Scope::Zone));
    line.carry(&ends.origin, &at_relay);
    let hole = line.reader.next_hole(&at_relay, Duration::ZERO).unwrap();
    assert_eq!((hole.request.start, hole.request.through), (ReplayStart::Seq(2), 3));
    let mut kept = Vec::new();
    ends.origin.read_feed(EVENTS, 2, 2, &mut kept);
    let replayed = kept.into_iter().map(Delivery::Message).collect();
    line.reader.on_replayed(&hole, (replayed, 3), &at_relay).unwrap();
    stream.carry(&relay, &ends.context());
    assert!(!stream.reader.needs_checks());
    assert_eq!(ends.delivered(), ["2", "3"]);
}

#[test]
fn a_stream_to_one_half_of_a_zone_leaves_the_feeds_of_the_other_half_alone() {
    for (origins, expected) in [(Origins::Only as fn(_) -> _, &["1"][..]), (Origins::Except, &[])] {
        let mut ends = Ends::new();
        let mut stream = Stream::on(ends.origin.tap(EVENTS, Scope::Zone));
        stream.reader = stream
            .reader
            .limited(origins([ends.origin.source().node.clone()].into()));
        ends.carry(&mut stream);
        ends.publish("t");
        ends.carry(&mut stream);
        assert_eq!(ends.delivered(), expected);
    }
}

#[test]
fn the_credit_for_another_zone_does_not_depend_on_the_credit_from_it() {
    let ends = Ends::new();
    let credit = || {
        let mut out = BytesMut::new();
        ZoneReader::<()>::new(EVENTS).announce_credit(&ends.broker, 2, Duration::ZERO, &mut out);
        out
    };
    let before = credit();
    let outwards = ends.broker.tap(EVENTS, Scope::Zone);
    outwards.set_credit(10, false);
    assert_eq!(credit(), before);
}

/// The origin chooses its two streams in turn, and only the second is read.
#[test]
fn a_queue_group_is_told_of_the_earlier_way_even_if_the_stream_or_the_epoch_ends_before_the_report() {
    for ends_epoch in [false, true] {
        let ends = Ends::new();
        let queue = Pattern::new("$queue:g:t").unwrap();
        let mut member = ends.broker.subscribe(EVENTS, [queue]).unwrap();
        let (_unread, mut second) = (ends.open(), ends.open());
        (0..20).for_each(|_| ends.publish("t"));
        ends.carry(&mut second);
        drop(second);
        match ends_epoch {
            true => ends.sources.end(ends.origin.source()),
            false => drop(ends.open()),
        }
        let (mut delivered, mut counted) = (0, 0);
        while let Some(delivery) = member.try_next() {
            match delivery {
                Delivery::Message(_) => delivered += 1,
                Delivery::Gap(gap) => counted += gap.count,
                _ => break,
            }
        }
        assert!(delivered < 20);
        assert_eq!(delivered + counted, 20, "{ends_epoch}");
    }
}
