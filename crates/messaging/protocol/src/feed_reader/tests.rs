use bellwether_broker::{Delivery, Subscription};
use bellwether_message::{Draft, Piece, Sealer, Topic};
use bellwether_sha256::Kernel;

use super::*;
use crate::frame_buffer::FrameBuffer;
use crate::outgoing_feed::OutgoingFeed;
use crate::testing::{SECRET, broker, keyring};

const INSTANCE: Instance = Instance::Alerts;
const NEW: &str = "fedcba9876543210fedcba9876543210";

/// Publishes messages on the topic `t`.
fn publish(broker: &Broker, texts: &[&str]) {
    for text in texts {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text(*text);
        broker.publish(INSTANCE, &draft).unwrap();
    }
}

/// Returns the next bytes from a node to a peer.
fn sent(outgoing: &mut OutgoingFeed, broker: &Broker) -> Bytes {
    let mut frames = FrameBuffer::default();
    outgoing.fill(broker, &mut frames).unwrap();
    frames.take_whole()
}

/// Begins to read a stream that is signed by `sealer`, from the first seq that `feed` still needs.
fn begin(
    sealer: &Sealer,
    keyring: &Arc<KeyRing>,
    slot: SourceSlot,
    feed: &mut IncomingFeed,
) -> Result<FeedReader, ReceiveError> {
    let (start, source) = (feed.next(), (sealer.source(), slot));
    FeedReader::begin(sealer.header().unwrap(), start, ("c", keyring), source, feed)
}

/// Sends a stream of three messages from a to b in one chunk, changed on the way by `corrupt`. Returns what b's
/// subscription received.
fn received(corrupt: impl FnOnce(&mut [u8])) -> (Vec<String>, Result<bool, ReceiveError>) {
    let (taken, _, deliveries) = taken_at_once(|chunks| {
        let mut stream = chunks.concat();
        corrupt(&mut stream);
        *chunks = vec![stream.into()];
    });
    (deliveries, taken)
}

fn flip_bit(stream: &mut [u8], what: &[u8]) {
    let at = stream.windows(what.len()).position(|window| window == what).unwrap();
    stream[at] ^= 1;
}

#[test]
fn a_message_that_fails_verification_is_a_gap_and_the_rest_is_delivered() {
    let (deliveries, taken) = received(|stream| flip_bit(stream, b"two"));
    assert_eq!(deliveries, ["one", "gap 2-2 unverified", "three"]);
    taken.unwrap();
}

#[test]
fn a_mark_that_fails_verification_ends_the_stream() {
    // The first frame is the mark that confirms the pattern.
    let (deliveries, taken) = received(|stream| stream[3] ^= 1);
    assert_eq!(deliveries, [] as [&str; 0]);
    assert!(matches!(taken, Err(ReceiveError::Unverified(_))), "{taken:?}");
}

/// Passes the confirmation of b's pattern and three messages to b all at once, each in a chunk of its own, changed by
/// `corrupt`. Returns the result, the next seq that b asks for, and the deliveries to its subscription.
fn taken_at_once(corrupt: impl FnOnce(&mut Vec<Bytes>)) -> (Result<bool, ReceiveError>, u64, Vec<String>) {
    let keyring = keyring(&[SECRET]);
    let (a, b) = (broker("a", &keyring), broker("b", &keyring));
    let pattern = Pattern::new("t").unwrap();
    let mut subscription = b.subscribe(INSTANCE, [pattern.clone()]).unwrap();
    let slot = b.attach(a.source().clone(), true);
    let mut outgoing = OutgoingFeed::new(INSTANCE, 1, 0);
    outgoing.replace_patterns(vec![(pattern, 1, 1)], 0);
    let mut chunks = vec![sent(&mut outgoing, &a)];
    for text in ["one", "two", "three"] {
        publish(&a, &[text]);
        chunks.push(sent(&mut outgoing, &a));
    }
    corrupt(&mut chunks);
    let mut feed = IncomingFeed::from_start();
    let mut reader = begin(&a.sealer(INSTANCE), &keyring, slot, &mut feed).unwrap();
    let taken = reader.take(chunks, &mut feed, &b);
    let deliveries = texts(&mut subscription);
    assert_eq!(
        b.counters(INSTANCE).dropped(DropReason::Unverified).value() > 0,
        taken.is_ok() && format!("{deliveries:?}").contains("unverified"),
    );
    (taken, feed.next(), deliveries)
}

#[test]
fn chunks_taken_at_once_are_one_stream() {
    let (taken, next, deliveries) = taken_at_once(|chunks| {
        let stream = chunks.concat();
        *chunks = stream.chunks(7).map(Bytes::copy_from_slice).collect();
    });
    assert!(taken.unwrap(), "the pattern was confirmed");
    assert_eq!((next, deliveries.join(" ")), (4, "one two three".to_owned()));
}

#[test]
fn an_error_ends_the_stream_after_the_messages_before_it_are_delivered() {
    // An empty frame, a frame that is too long, and a message that was already received.
    let malformed = Bytes::from_static(&[0]);
    let too_long = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x7f]);
    type Bad = fn(&[Bytes], Bytes) -> Bytes;
    let places: [Bad; 2] = [|_, bad| bad, |rest, bad| [&bad[..], &rest[0]].concat().into()];
    for place in places {
        for what in ["malformed", "too long", "again"] {
            let (taken, next, deliveries) = taken_at_once(|chunks| {
                let bad = match what {
                    "malformed" => malformed.clone(),
                    "too long" => too_long.clone(),
                    _ => chunks[1].clone(),
                };
                let bad = place(&chunks[2..], bad);
                chunks.insert(2, bad);
            });
            let is_the_first_error = match what {
                "malformed" => matches!(taken, Err(ReceiveError::Frame(FrameError::Malformed))),
                "too long" => matches!(taken, Err(ReceiveError::Frame(FrameError::TooLong))),
                _ => matches!(taken, Err(ReceiveError::Order(_))),
            };
            assert!(is_the_first_error, "{what}: {taken:?}");
            assert_eq!((next, deliveries), (2, vec!["one".to_owned()]), "{what}");
        }
    }
}

#[test]
fn messages_of_a_queue_group_arrive_once_even_if_the_link_is_cut() {
    let keyring = keyring(&[SECRET]);
    let (a, b) = (broker("a", &keyring), broker("b", &keyring));
    let (queue, plain) = (Pattern::new("$queue:w:t").unwrap(), Pattern::new("t").unwrap());
    let mut worker = b.subscribe(INSTANCE, [queue.clone()]).unwrap();
    let mut all = b.subscribe(INSTANCE, [plain.clone()]).unwrap();
    let slot = b.attach(a.source().clone(), true);
    let mut feed = IncomingFeed::from_start();
    // The queue group has no members yet, so no member is chosen for the message. The worker gets a gap.
    publish(&a, &["0"]);
    let mut link = |want_plain: bool, texts: [&str; 2], cut: bool| {
        let mut outgoing = OutgoingFeed::new(INSTANCE, feed.next(), a.head(INSTANCE));
        outgoing.set_queue_membership(a.queue_seat(INSTANCE, b.source().clone()));
        let mut wants = vec![(queue.clone(), 1, 1)];
        wants.extend(want_plain.then(|| (plain.clone(), 2, 1)));
        outgoing.replace_patterns(wants, a.head(INSTANCE));
        publish(&a, &texts);
        let mut stream = sent(&mut outgoing, &a);
        if cut {
            // The last message does not arrive.
            stream.truncate(stream.len() - 5);
        }
        let mut reader = begin(&a.sealer(INSTANCE), &keyring, slot, &mut feed).unwrap();
        reader.take([stream], &mut feed, &b).unwrap();
    };
    link(true, ["1", "2"], true);
    // While there is no link, the only member keeps its seat.
    publish(&a, &["3"]);
    link(true, ["4", "5"], false);
    assert_eq!(texts(&mut all), ["0", "1", "2", "3", "4", "5"]);
    drop(all);
    link(false, ["6", "7"], false);
    assert_eq!(
        texts(&mut worker),
        ["gap 1-1 unreachable", "1", "2", "3", "4", "5", "6", "7"]
    );
}

/// The payloads of the messages that a subscription has received, and the gaps.
fn texts(subscription: &mut Subscription) -> Vec<String> {
    let all = std::iter::from_fn(|| subscription.try_next()).map(|delivery| match delivery {
        Delivery::Message(envelope) => String::from_utf8(envelope.payload().to_vec()).unwrap(),
        Delivery::Gap(gap) => format!("gap {}-{} {}", gap.first, gap.last, gap.cause),
        other => panic!("{other:?}"),
    });
    all.collect()
}

/// The stream from a to b is signed with an old key, then with a new one, while messages are waiting and marks are
/// sent.
#[test]
fn a_stream_continues_under_another_key_without_loss() {
    let [old, both, promoted, new] = [&[SECRET][..], &[SECRET, NEW], &[NEW, SECRET], &[NEW]].map(keyring);
    let (a, b) = (broker("a", &old), broker("b", &old));
    let plain = Pattern::new("t").unwrap();
    let mut all = b.subscribe(INSTANCE, [plain.clone()]).unwrap();
    let slot = b.attach(a.source().clone(), true);
    let mut outgoing = OutgoingFeed::new(INSTANCE, 1, 0);
    outgoing.replace_patterns(vec![(plain.clone(), 1, 1)], 0);
    let mut feed = IncomingFeed::from_start();
    let mut reader = begin(outgoing.sealer(&a), &old, slot, &mut feed).unwrap();
    let mut send = |reader: &mut FeedReader, feed: &mut IncomingFeed| {
        let stream = sent(&mut outgoing, &a);
        reader.take(stream.chunks(9).map(Bytes::copy_from_slice), feed, &b)
    };
    publish(&a, &["before"]);
    send(&mut reader, &mut feed).unwrap();
    // Published under the old key, sent when the new one signs.
    publish(&a, &["between"]);
    a.replace_keyring(&both);
    a.replace_keyring(&promoted);
    publish(&a, &["after"]);
    reader.replace_keyring(both.clone()).unwrap();
    send(&mut reader, &mut feed).unwrap();
    // From now on the old key is no longer needed.
    reader.replace_keyring(new.clone()).unwrap();
    publish(&a, &["removed"]);
    send(&mut reader, &mut feed).unwrap();
    assert_eq!(texts(&mut all), ["before", "between", "after", "removed"]);
    // A peer that was away receives everything with the new key alone, and never sees the old one.
    let c = broker("c", &new);
    let mut away = c.subscribe(INSTANCE, [plain.clone()]).unwrap();
    let slot = c.attach(a.source().clone(), true);
    let mut outgoing = OutgoingFeed::new(INSTANCE, 1, a.head(INSTANCE));
    outgoing.replace_patterns(vec![(plain, 1, 1)], a.head(INSTANCE));
    let mut feed = IncomingFeed::from_start();
    let mut reader = begin(outgoing.sealer(&a), &new, slot, &mut feed).unwrap();
    reader.take([sent(&mut outgoing, &a)], &mut feed, &c).unwrap();
    assert_eq!(texts(&mut away), ["before", "between", "after", "removed"]);
}

#[test]
fn a_key_that_is_not_in_the_keyring_ends_the_stream() {
    let (old, promoted) = (keyring(&[SECRET]), keyring(&[NEW, SECRET]));
    let (a, b) = (broker("a", &old), broker("b", &old));
    let slot = b.attach(a.source().clone(), true);
    let mut feed = IncomingFeed::from_start();
    let mut outgoing = OutgoingFeed::new(INSTANCE, 1, 0);
    outgoing.replace_patterns(Vec::new(), 0);
    let mut reader = begin(outgoing.sealer(&a), &old, slot, &mut feed).unwrap();
    // b has removed the key that a signs with.
    let removed = reader.replace_keyring(keyring(&[NEW]));
    assert!(matches!(removed, Err(ReceiveError::KeyRemoved)), "{removed:?}");
    // a signs with a key that b does not have.
    reader.replace_keyring(old.clone()).unwrap();
    a.replace_keyring(&promoted);
    let taken = reader.take([sent(&mut outgoing, &a)], &mut feed, &b);
    let unknown = promoted.ids().next().unwrap();
    assert!(
        matches!(taken, Err(ReceiveError::UnknownKey(key)) if key == unknown),
        "{taken:?}"
    );
    // A stream that begins with this key is refused too.
    let begun = begin(outgoing.sealer(&a), &old, slot, &mut IncomingFeed::from_start());
    assert!(matches!(begun, Err(ReceiveError::UnknownKey(key)) if key == unknown));
}

#[test]
fn a_queue_group_mark_must_name_a_queue_group() {
    let keyring = keyring(&[SECRET]);
    let (a, b) = (broker("a", &keyring), broker("b", &keyring));
    let slot = b.attach(a.source().clone(), true);
    for pattern in ["t", "", "$queue:w", "$queue::t"] {
        let mut feed = IncomingFeed::from_start();
        let sealer = a.sealer(INSTANCE);
        let mut reader = begin(&sealer, &keyring, slot, &mut feed).unwrap();
        let mut frames = FrameBuffer::default();
        frames.put_mark(&sealer.seal_mark(&Mark::QueueGroup { pattern }).unwrap());
        let taken = reader.take([frames.take_whole()], &mut feed, &b);
        assert!(matches!(taken, Err(ReceiveError::Order(_))), "{pattern:?}: {taken:?}");
    }
}

#[test]
fn messages_of_any_size_that_are_signed_and_verified_together_keep_their_order() {
    let keyring = keyring(&[SECRET]);
    let (a, b) = (broker("a", &keyring), broker("b", &keyring));
    let pattern = Pattern::new("t").unwrap();
    let mut subscriptions = [&a, &b].map(|node| node.subscribe(INSTANCE, [pattern.clone()]).unwrap());
    let slot = b.attach(a.source().clone(), true);
    let mut outgoing = OutgoingFeed::new(INSTANCE, 1, 0);
    outgoing.replace_patterns(vec![(pattern, 1, 1)], 0);
    let sizes = [9_000, 9_000, 9_000, 9_000, 9_000, 10, 5_000, 30_000, 40_000, 5_000, 10];
    let mut published: Vec<String> = (1..)
        .zip(sizes)
        .map(|(seq, size)| format!("<{seq}>{}", "x".repeat(size)))
        .collect();
    let draft = Draft::new(Topic::new("t").unwrap(), "e");
    a.publish_many(
        bellwether_broker::Publisher::Answered,
        INSTANCE,
        &draft,
        published.iter().map(String::as_bytes),
        &mut Default::default(),
    )
    .1
    .unwrap();
    assert!(texts(&mut subscriptions[0]) == published);

    let chunks = std::iter::repeat_with(|| sent(&mut outgoing, &a)).take_while(|chunk| !chunk.is_empty());
    let mut stream = chunks.collect::<Vec<_>>().concat();
    flip_bit(&mut stream, b"<2>");
    published[1] = "gap 2-2 unverified".to_owned();
    let mut feed = IncomingFeed::from_start();
    let mut reader = begin(&a.sealer(INSTANCE), &keyring, slot, &mut feed).unwrap();
    reader
        .take(stream.chunks(8_900).map(Bytes::copy_from_slice), &mut feed, &b)
        .unwrap();
    assert!(texts(&mut subscriptions[1]) == published);
}

/// The messages that share memory were hashed together.
#[test]
fn messages_that_have_arrived_fill_all_lanes() {
    const MESSAGES: usize = 96;
    for bytes in [700, 3_000, 16_384] {
        let keyring = keyring(&[SECRET]);
        let (a, b) = (broker("a", &keyring), broker("b", &keyring));
        let pattern = Pattern::new("t").unwrap();
        let mut subscription = b.subscribe(INSTANCE, [pattern.clone()]).unwrap();
        let slot = b.attach(a.source().clone(), true);
        let mut outgoing = OutgoingFeed::new(INSTANCE, 1, 0);
        outgoing.replace_patterns(vec![(pattern, 1, 1)], 0);
        let mut stream = sent(&mut outgoing, &a).to_vec();
        for _ in 0..MESSAGES {
            publish(&a, &[&"x".repeat(bytes)]);
            stream.extend(sent(&mut outgoing, &a));
        }
        let mut feed = IncomingFeed::from_start();
        let mut reader = begin(&a.sealer(INSTANCE), &keyring, slot, &mut feed).unwrap();
        for packet in stream.chunks(1_400).map(Bytes::copy_from_slice) {
            reader.take_some([packet], &mut feed, &b).unwrap();
        }
        reader.flush(&mut feed, &b).unwrap();
        let pieces = std::iter::from_fn(|| subscription.try_next()).filter_map(|delivery| match delivery {
            Delivery::Message(message) => Some(message.piece()),
            _ => None,
        });
        let pieces = Vec::from_iter(pieces);
        let lanes = BatchBuilder::lanes();
        let passes: usize = pieces
            .chunk_by(Piece::eq)
            .map(|batch| batch.len().div_ceil(lanes))
            .sum();
        assert_eq!((pieces.len(), passes * lanes), (MESSAGES, MESSAGES), "{bytes} bytes");
    }
    Kernel::repeat_test_with_each("feed_reader::tests::messages_that_have_arrived_fill_all_lanes");
}
