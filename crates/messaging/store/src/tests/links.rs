//! Tests of links that are sent messages from disk.

use bellwether_message::{Draft, Epoch, Instance, Opener, Pattern, Topic};
use bellwether_protocol::frame::{Frame, FrameParser};
use bellwether_protocol::frame_buffer::FrameBuffer;
use bellwether_protocol::mark::Mark;
use bellwether_protocol::outgoing_feed::{Filled, OutgoingFeed};

use super::{keyring, node, source};
use crate::Next;
use crate::recorded_disk::RecordedDisk;

/// A link that is behind is sent messages from disk. Only damaged ones are missing.
#[test]
fn a_link_that_is_behind_is_sent_messages_from_disk() {
    const INSTANCE: Instance = Instance::Audit;
    let disk = RecordedDisk::default();
    let (broker, mut committer) = node(&disk, 1, |audit| audit.backlog_messages = 2);
    for nth in 1..=9 {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text(format!("message {nth}"));
        broker.publish(INSTANCE, &draft).unwrap();
        assert_eq!(committer.advance(false), Next::Store);
    }
    let (file, bytes) = disk.files().pop_first().unwrap();
    let at = bytes.windows(9).position(|bytes| bytes == b"message 4").unwrap();
    disk.flip(&file, at);

    let mut feed = OutgoingFeed::new(INSTANCE, 1, broker.head(INSTANCE));
    feed.replace_patterns(vec![(Pattern::new("t").unwrap(), 1, 1)], broker.head(INSTANCE));
    let mut out = FrameBuffer::default();
    while feed.fill(&broker, &mut out).unwrap().0 == Filled::OnDisk {
        let mut stored = broker.store(INSTANCE).unwrap().open(Epoch(1), feed.next()).unwrap();
        let parts = stored.read_parts(2).unwrap();
        feed.fill_stored(&broker, &parts, &mut out).unwrap();
    }
    let opener = Opener::new(Some(&keyring()), "c", broker.sealer(INSTANCE).header().unwrap()).unwrap();
    let mut parser = FrameParser::default();
    parser.push(out.take_whole());
    let (mut seq, mut received) = (0, Vec::new());
    while let Some(frame) = parser.next_frame().unwrap() {
        match frame {
            Frame::Message { delta, .. } => {
                seq += delta;
                received.push(seq.to_string());
            }
            Frame::Mark { body } => match opener.open_mark(body).unwrap().unwrap() {
                Mark::Live { .. } => {}
                Mark::Damaged { first, last } => {
                    seq = last;
                    received.push(format!("damaged {first}-{last}"));
                }
                other => panic!("{other:?}"),
            },
        }
    }
    assert_eq!(received, ["1", "2", "3", "damaged 4-4", "5", "6", "7", "8", "9"]);
}

/// A link that is behind is also sent the messages for which a queue group has chosen the peer.
#[test]
fn a_link_that_is_behind_is_sent_the_messages_of_queue_groups_from_disk() {
    const INSTANCE: Instance = Instance::Audit;
    let (broker, mut committer) = node(&RecordedDisk::default(), 1, |audit| audit.backlog_messages = 2);
    let mut feed = OutgoingFeed::new(INSTANCE, 1, 0);
    let peer = source(2);
    feed.set_queue_membership(broker.queue_seat(INSTANCE, peer));
    feed.replace_patterns(vec![(Pattern::new("$queue:w:t").unwrap(), 1, 0)], 0);
    for _ in 0..9 {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text("x");
        broker.publish(INSTANCE, &draft).unwrap();
        assert_eq!(committer.advance(false), Next::Store);
    }
    let (mut out, mut messages) = (FrameBuffer::default(), 0);
    loop {
        let (filled, sent) = feed.fill(&broker, &mut out).unwrap();
        messages += sent;
        if filled != Filled::OnDisk {
            break;
        }
        let mut stored = broker.store(INSTANCE).unwrap().open(Epoch(1), feed.next()).unwrap();
        let parts = stored.read_parts(2).unwrap();
        messages += feed.fill_stored(&broker, &parts, &mut out).unwrap();
    }
    assert_eq!(messages, 9);
}
