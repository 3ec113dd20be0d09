use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_broker::{Broker, Delivery, InstanceSettings};
use bellwether_message::{Draft, Epoch, Instance, KeyRing, Timestamp, Topic};
use bytes::{Bytes, BytesMut};

use super::cursor::FILL_MESSAGES;
use super::{AppendedQuery, BlockSummary, Query, ReplayCursor, ReplayReader, ReplayRequest, ReplayStart, ReplayWriter};
use crate::testing::{SECRET, keyring, source};

const INSTANCE: Instance = Instance::Events;

fn at(second: i64) -> Timestamp {
    Timestamp::from_millis(1_000_000 + second * 1000)
}

thread_local! {
    static SECOND: std::cell::Cell<i64> = const { std::cell::Cell::new(0) };
}

/// A broker with ten messages, one a second, alternating between the topics `a` and `b`. Its backlog holds `kept`.
fn broker(kept: usize) -> (Broker, Arc<KeyRing>) {
    let keyring = keyring(&[SECRET]);
    let mut settings = Instance::ALL.map(InstanceSettings::default_for);
    settings[INSTANCE.index()].backlog_messages = kept;
    let broker = Broker::with_clock("c", source("a", 7), Some(&*keyring), &settings, || at(SECOND.get()));
    for n in 1..=10 {
        SECOND.set(n);
        let topic = if n % 2 == 0 { "b" } else { "a" };
        let draft = Draft::new(Topic::new(topic).unwrap(), "e").text("x");
        broker.publish(INSTANCE, &draft).unwrap();
    }
    (broker, keyring)
}

#[test]
fn a_replay_reads_only_the_batches_with_its_topics_and_finds_what_a_full_search_finds() {
    let (broker, keyring) = broker(1_000_000);
    let topic = |seq: u64| match seq % 9_001 {
        17 => format!("user:{}:mail", seq % 2),
        _ => format!("user:cache{seq}"),
    };
    for seq in 11..=5 * FILL_MESSAGES {
        let draft = Draft::new(Topic::new(&topic(seq)).unwrap(), "e").text("x");
        broker.publish(INSTANCE, &draft).unwrap();
    }
    // `+:1:mail` rules no batch out. A long search sends other messages to show that it goes on, which the requester leaves out.
    let answers = |start, through| {
        ["+:1:mail", "user:1:mail", "user:1:*", "user:1:+"].map(|pattern| {
            let (seqs, seen) = received(&broker, &keyring, answer(&broker, &request(pattern, start, through)));
            let seqs = seqs.split_whitespace().map(|seq| seq.parse().unwrap());
            (Vec::from_iter(seqs.filter(|seq| topic(*seq) == "user:1:mail")), seen)
        })
    };
    for through in [u64::MAX, 18_019, 18_018] {
        for start in [0, 1, 2, 9]
            .map(ReplayStart::Last)
            .into_iter()
            .chain([1, 18].map(ReplayStart::Seq))
        {
            let all = answers(start, through);
            assert!(all.iter().all(|each| *each == all[0]), "{start:?} {through}: {all:?}");
        }
    }
    for (start, expected) in [(ReplayStart::Last(2), 2), (ReplayStart::Seq(1), 3)] {
        let patterns = ["user:1:*".parse().unwrap()];
        let cursor = ReplayCursor::new(&broker, INSTANCE, &patterns, (Epoch(7), start), u64::MAX, &|| true);
        let mut out = VecDeque::new();
        let needs_another_turn = cursor.unwrap().unwrap().read_deliveries(&broker, &mut out).unwrap();
        assert_eq!((out.len(), needs_another_turn), (expected, false), "{start:?}");
    }
}

fn request(pattern: &str, start: ReplayStart, through: u64) -> ReplayRequest {
    ReplayRequest {
        instance: INSTANCE.index() as u8,
        epoch: 7,
        patterns: vec![pattern.to_owned()],
        start,
        through,
        query: AppendedQuery(None),
    }
}

fn answer(broker: &Broker, request: &ReplayRequest) -> ReplayWriter {
    ReplayWriter::new(broker, request, &|| true).unwrap().unwrap()
}

/// Returns the messages at the other end when an answer is cut into pieces, and the last seq accounted for.
fn received(broker: &Broker, keyring: &KeyRing, mut answer: ReplayWriter) -> (String, u64) {
    let header = answer.header().unwrap().clone();
    let (keys, source) = (("c", keyring), (broker.source(), Epoch(7)));
    let mut reader = ReplayReader::begin(&header, answer.start(), keys, source, INSTANCE).unwrap();
    let (mut out, mut stream) = (VecDeque::new(), BytesMut::new());
    while answer.fill(broker, &mut stream).unwrap() {}
    for piece in stream.chunks(7) {
        assert!(!reader.is_complete());
        reader.take(Bytes::copy_from_slice(piece), broker, &mut out).unwrap();
    }
    assert!(reader.is_complete());
    (texts(&out), reader.seen())
}

/// Replays a part of the ten messages, of which the backlog has kept some.
fn replay(kept: usize, pattern: &str, start: ReplayStart, through: u64) -> (String, u64) {
    let (broker, keyring) = broker(kept);
    let request = request(pattern, start, through);
    let received = received(&broker, &keyring, answer(&broker, &request));
    let (patterns, mut own) = (request.patterns().unwrap(), VecDeque::new());
    let cursor = ReplayCursor::new(&broker, INSTANCE, &patterns, (Epoch(7), start), through, &|| true);
    let mut cursor = cursor.unwrap().unwrap();
    while cursor.read_deliveries(&broker, &mut own).unwrap() {}
    assert_eq!(texts(&own), received.0, "the own feed gives the same");
    received
}

/// The seqs of the messages, and the gaps.
fn texts(deliveries: &VecDeque<Delivery>) -> String {
    let text = |delivery: &Delivery| match delivery {
        Delivery::Message(envelope) => envelope.seq().to_string(),
        Delivery::Gap(gap) => format!("gap {}-{} {}", gap.first, gap.last, gap.cause),
        other => panic!("{other:?}"),
    };
    deliveries.iter().map(text).collect::<Vec<_>>().join(" ")
}

/// The first message of an answer, and the first after the period, are sent although they do not match.
#[test]
fn a_source_sends_the_matches_of_a_query() {
    let (broker, keyring) = broker(99);
    for (until, last, expected) in [
        (None, None, "1 2 4 6 8 10"),
        (None, Some(2), "8 10"),
        (None, Some(6), "1 2 4 6 8 10"),
        (Some(at(7).as_millis()), Some(2), "4 6 7"),
    ] {
        let (mut request, text) = (request("*", ReplayStart::Time(0), u64::MAX), "b".to_owned());
        request.query.0 = Some(Box::new(Query {
            text,
            until,
            last,
            ..Query::default()
        }));
        let request = crate::control::decode(&crate::control::encode(&request).unwrap()[4..]).unwrap();
        assert_eq!(
            received(&broker, &keyring, answer(&broker, &request)),
            (expected.into(), 10)
        );
    }
}

#[test]
fn a_part_of_a_feed_is_replayed_in_order_and_missing_messages_are_reported() {
    let all = u64::MAX;
    assert_eq!(replay(99, "a", ReplayStart::Seq(4), 7), ("5 7".into(), 7));
    assert_eq!(replay(99, "b", ReplayStart::Seq(9), all), ("10".into(), 10));
    assert_eq!(replay(99, "b", ReplayStart::Seq(11), all), ("".into(), 10));
    assert_eq!(
        replay(3, "*", ReplayStart::Seq(4), 9),
        ("gap 4-7 backlog_overrun 8 9".into(), 9)
    );
    assert_eq!(
        replay(3, "*", ReplayStart::Seq(2), 5),
        ("gap 2-5 backlog_overrun".into(), 5),
        "everything requested is gone"
    );
}

#[test]
fn the_last_few_are_the_last_that_match() {
    let all = u64::MAX;
    assert_eq!(replay(99, "a", ReplayStart::Last(2), all), ("7 9".into(), 10));
    assert_eq!(replay(99, "a", ReplayStart::Last(0), all), ("".into(), 10));
    assert_eq!(replay(3, "a", ReplayStart::Last(9), all), ("9".into(), 10));
    assert_eq!(replay(99, "none", ReplayStart::Last(9), all), ("".into(), 10));
}

/// Unwanted messages before the place is found must neither be sent nor move the replay ahead.
#[test]
fn the_beginning_is_found_in_a_long_backlog() {
    let (broker, keyring) = broker(usize::MAX);
    let draft = Draft::new(Topic::new("a").unwrap(), "e");
    let before = 2 * FILL_MESSAGES;
    for seq in 11..=before + 100 {
        SECOND.set(if seq > before { 20 } else { 10 });
        broker.publish(INSTANCE, &draft).unwrap();
    }
    for (start, first) in [
        (ReplayStart::Last(10_000), before + 101 - 10_000),
        (ReplayStart::Time(at(20).as_millis()), before + 1),
    ] {
        let answer = answer(&broker, &request("*", start, u64::MAX));
        let (received, _) = received(&broker, &keyring, answer);
        let seqs: Vec<u64> = received.split(' ').map(|seq| seq.parse().unwrap()).collect();
        assert_eq!(seqs, (first..=before + 100).collect::<Vec<_>>(), "{start:?}");
    }
}

#[test]
fn a_time_is_the_first_message_that_is_not_older() {
    let from = |second| ReplayStart::Time(at(second).as_millis());
    let all = u64::MAX;
    assert_eq!(replay(99, "a", from(8), all), ("9".into(), 10));
    assert_eq!(replay(99, "*", from(99), all), ("".into(), 10));
    assert_eq!(
        replay(3, "a", from(9), all),
        ("9".into(), 10),
        "older messages are not missed"
    );
    assert_eq!(
        replay(2, "*", from(3), all),
        ("gap 1-8 backlog_overrun 9 10".into(), 10)
    );
}

#[test]
fn messages_that_have_aged_out_are_missed_only_if_they_are_not_older_than_the_time() {
    let (broker, keyring) = broker(99);
    broker.tick(2 * broker.settings(INSTANCE).backlog_age);
    let since = |second| {
        let request = request("*", ReplayStart::Time(at(second).as_millis()), u64::MAX);
        received(&broker, &keyring, answer(&broker, &request))
    };
    assert_eq!(since(11), ("".into(), 10));
    SECOND.set(20);
    broker
        .publish(INSTANCE, &Draft::new(Topic::new("a").unwrap(), "e"))
        .unwrap();
    assert_eq!(since(11), ("11".into(), 11));
    assert_eq!(since(10), ("gap 1-10 backlog_overrun 11".into(), 11));
}

#[test]
fn messages_signed_with_a_removed_key_are_replayed_under_the_current_key() {
    let (broker, old) = broker(99);
    let new = keyring(&["fedcba9876543210fedcba9876543210"]);
    broker.replace_keyring(&new);
    let draft = Draft::new(Topic::new("a").unwrap(), "e").text("x");
    broker.publish(INSTANCE, &draft).unwrap();
    let answer = answer(&broker, &request("*", ReplayStart::Seq(9), u64::MAX));
    // Replaced during the answer, which continues as it was announced.
    broker.replace_keyring(&old);
    let (received, _) = received(&broker, &new, answer);
    assert_eq!(received, "9 10 11");
}

#[test]
fn an_earlier_epoch_is_answered_with_the_present_feed_and_a_later_one_not_at_all() {
    let (broker, _) = broker(9);
    let start = |epoch| {
        let request = ReplayRequest {
            epoch,
            ..request("*", ReplayStart::Seq(5), 9)
        };
        let writer = ReplayWriter::new(&broker, &request, &|| true).unwrap();
        writer.map(|writer| writer.start())
    };
    assert_eq!([start(6), start(7), start(8)], [Some(1), Some(5), None]);
}

#[test]
fn the_last_lines_by_their_own_time_are_found_behind_late_lines() {
    for (times, by_own_time, first) in [
        ([10, 11, 12, 13, 1, 2, 3], false, 6),
        ([10, 11, 12, 13, 1, 2, 3], true, 3),
        // All lines are older than the first arrival, as on a host whose shipper is new.
        ([1, 2, 3, 4, 5, 6, 7], true, 6),
        ([1, 2, 3, 9, 5, 6, 7], true, 4),
    ] {
        let (broker, _) = broker(99);
        let (begin, mut block) = (1_800_000_000, BlockSummary::default());
        for (arrival, logged) in (10..).zip(times) {
            SECOND.set(begin + arrival);
            let line = format!("{} line", at(begin + logged));
            broker
                .publish(Instance::Logging, &Draft::new(Topic::new("a").unwrap(), "e").text(line))
                .unwrap();
        }
        let mut request = request("*", ReplayStart::Time(0), u64::MAX);
        request.instance = Instance::Logging.index() as u8;
        request.query.0 = Some(Box::new(Query {
            last: Some(2),
            by_own_time,
            ..Query::default()
        }));
        assert_eq!(answer(&broker, &request).start(), first, "{times:?}");

        let mut lines = Vec::new();
        broker.read_feed(Instance::Logging, 1, times.len(), &mut lines);
        lines.iter().for_each(|line| _ = block.add(line));
        let is_skipped = [6, 9, 10].map(|second| block.was_under_way_at(at(begin + second).as_millis()));
        assert_eq!(is_skipped, [false, times[0] == 1, false], "{times:?}");
    }
}

#[test]
fn an_answer_that_dates_notices_ends_with_its_last_message() {
    let (broker, keyring) = broker(4);
    let mut request = request("a", ReplayStart::Time(0), u64::MAX);
    request.query.0 = Some(Box::new(Query {
        dates_notices: true,
        ..Query::default()
    }));
    assert_eq!(
        received(&broker, &keyring, answer(&broker, &request)).0,
        "gap 1-6 backlog_overrun 7 9 10"
    );
}
