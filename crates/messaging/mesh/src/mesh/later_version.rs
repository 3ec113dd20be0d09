//! Tests of a node with a peer of a later version, which sends more than this version knows.

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, Delivery};
use bellwether_message::codec::Encode;
use bellwether_message::{Draft, Instance, KeyRing, Pattern, Topic};
use bellwether_protocol::control::{
    self, FromAcceptor, FromDialer, Hello, InterestChange, InterestFrame, MAX_FRAME, WIRE_VERSION, Want, Welcome,
};
use bellwether_protocol::feature::Features;
use bellwether_protocol::frame::{STREAM_DATA, put_mark};
use bellwether_protocol::frame_buffer::FrameBuffer;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::outgoing_feed::OutgoingFeed;
use bytes::{BufMut, BytesMut};
use quinn::{Connection, ReadError, RecvStream, VarInt};

use crate::mesh::MeshSettings;
use crate::network::control_stream;
use crate::network::endpoint::QuicEndpoints;
use crate::network::host::UdpSockets;
use crate::network::identity::{COMMON_NAME, Identity, certified_features};
use crate::shared::Mesh;
use crate::supervisor::Supervisor;
use crate::testing::{broker, source};
use crate::wakeup_schedule::WakeupSchedule;

/// An instance on the urgent lane, so that one connection in each direction is enough.
const INSTANCE: Instance = Instance::Alerts;
/// A control frame of an unknown kind.
const UNKNOWN_FRAME: &[u8] = &[3, 0, 0, 0, 99, 1, 2];

fn publish(broker: &Broker, text: &str) {
    let draft = Draft::new(Topic::new("t").unwrap(), "e").text(text);
    broker.publish(INSTANCE, &draft).unwrap();
}

/// Encodes a frame with further fields.
fn longer<T: Encode>(frame: &T) -> Vec<u8> {
    let mut bytes = control::encode(frame).unwrap();
    bytes.extend([1, 2, 3]);
    let len = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&len.to_le_bytes());
    bytes
}

/// Reads control frames until `find` returns a value.
async fn read_until<T>(recv: &mut RecvStream, find: impl Fn(FromAcceptor) -> Option<T>) -> T {
    loop {
        let frame = control_stream::read(recv, MAX_FRAME).await.unwrap();
        if let Some(found) = find(frame) {
            return found;
        }
    }
}

/// A data stream with a message of `later`, between a header and frames with additions.
fn data_stream(later: &Broker, wanted: Want) -> BytesMut {
    let sealer = later.sealer(INSTANCE);
    let mut stream = BytesMut::new();
    let header = [sealer.header().unwrap().encode(), vec![1, 2, 3]].concat();
    stream.put_u8(STREAM_DATA);
    stream.put_u16_le(header.len() as u16);
    stream.put_slice(&header);
    stream.put_u64_le(1);
    // A frame of an unknown kind, an unknown mark, and a mark (`Skipped`) with another field.
    stream.put_slice(&[3, 7, 1, 2]);
    put_mark(&sealer.seal_mark(&(99u8, 1u8)).unwrap(), &mut stream);
    put_mark(&sealer.seal_mark(&(2u8, 0u8, 1u8)).unwrap(), &mut stream);
    let mut outgoing = OutgoingFeed::new(INSTANCE, 1, 0);
    let pattern = Pattern::new(&wanted.pattern).unwrap();
    outgoing.replace_patterns(vec![(pattern, wanted.added, 1)], 0);
    publish(later, "from later");
    let mut frames = FrameBuffer::default();
    outgoing.fill(later, &mut frames).unwrap();
    stream.put_slice(&frames.take_whole());
    stream
}

/// Accepts the link that the node dials back, with additions to all frames, and waits for its message. The link lasts
/// as long as the streams that are returned with it.
async fn receive(endpoints: &QuicEndpoints, today: &Broker) -> (Connection, impl Sized) {
    let incoming = endpoints.servers()[0].accept().await.unwrap();
    let connection = incoming.await.unwrap();
    let (mut send, mut recv) = connection.accept_bi().await.unwrap();
    let hello: Hello = control_stream::read(&mut recv, MAX_FRAME).await.unwrap();
    assert_eq!(hello.node, "today");
    connection.set_max_concurrent_uni_streams(VarInt::from_u32(16));
    let welcome = Welcome {
        wire_version: WIRE_VERSION,
        node: "later".to_owned(),
        epoch: 1,
        program_version: "9.0.0".to_owned(),
        joined: false,
        next: vec![1; Instance::COUNT + 1],
    };
    let wanted = Want {
        instance: INSTANCE as u8,
        pattern: "t".to_owned(),
        added: 1,
        live_from: 1,
    };
    let interest = InterestFrame {
        version: 1,
        whole: true,
        more: false,
        changes: vec![InterestChange::Add(wanted)],
    };
    let frames = [
        longer(&FromAcceptor::Welcome(welcome)),
        UNKNOWN_FRAME.to_vec(),
        longer(&FromAcceptor::Interest(interest)),
    ];
    send.write_all(&frames.concat()).await.unwrap();
    publish(today, "from today");
    let mut others = Vec::new();
    loop {
        let mut stream = connection.accept_uni().await.unwrap();
        let mut kind = [0];
        stream.read_exact(&mut kind).await.unwrap();
        if kind == [STREAM_DATA] {
            let mut received = Vec::new();
            while !received.ends_with(b"from today") {
                let mut byte = [0];
                stream.read_exact(&mut byte).await.unwrap();
                received.extend(byte);
            }
            return (connection, (send, recv, stream, others));
        }
        others.push(stream);
    }
}

#[tokio::test]
async fn what_a_later_version_has_added_is_skipped() {
    let test = async {
        let keyring = Arc::new(KeyRing::new("c", ["0123456789abcdef0123456789abcdef"]).unwrap());
        let [today, later] = ["today", "later"].map(|node| broker(&source(node, 1), Some(&keyring)));
        let mut subscription = today.subscribe(INSTANCE, [Pattern::new("t").unwrap()]).unwrap();
        let any = "127.0.0.1:0".parse().unwrap();
        let supervisor = Supervisor::default();
        let settings = MeshSettings::new("c", keyring.clone(), any);
        let mesh = Mesh::start(settings, today.clone(), supervisor.clone(), Arc::new(UdpSockets));
        let mesh = mesh.await.unwrap();
        let identity = Identity::new(
            &keyring,
            &later.source().node,
            "c",
            (None, None),
            Features::announced(|_| false),
        )
        .unwrap();
        let (unauthenticated, wakeups) = (Arc::default(), WakeupSchedule::default());
        let endpoints =
            QuicEndpoints::bind(Arc::new(UdpSockets), identity, any, None, &unauthenticated, &wakeups).unwrap();

        let dialed = endpoints.connect(Lane::Urgent, mesh.address(), COMMON_NAME).unwrap();
        let connection = dialed.finish().await.unwrap();
        assert_eq!(certified_features(&connection), mesh.own_features());
        let (mut send, mut recv) = connection.open_bi().await.unwrap();
        let hello = Hello {
            wire_version: WIRE_VERSION,
            cluster: "c".to_owned(),
            node: "later".to_owned(),
            epoch: 1,
            advertise: endpoints.listen()[0].to_string(),
            link: 1,
            lane: Lane::Urgent as u8,
            joined: false,
            program_version: "9.0.0".to_owned(),
        };
        send.write_all(&longer(&hello)).await.unwrap();
        let wanted = read_until(&mut recv, |frame| match frame {
            FromAcceptor::Interest(frame) => frame.changes.into_iter().find_map(|change| match change {
                InterestChange::Add(want) if want.pattern == "t" => Some(want),
                _ => None,
            }),
            _ => None,
        });
        let wanted = wanted.await;
        let (dialed_back, _streams) = receive(&endpoints, &today).await;
        let features = mesh.features(&later.source().node);
        assert_eq!(features, Some(Features::announced(|_| false)));

        send.write_all(UNKNOWN_FRAME).await.unwrap();
        let mut unknown = connection.open_uni().await.unwrap();
        unknown.write_all(&[77, 1, 2]).await.unwrap();
        assert!(unknown.stopped().await.unwrap().is_some(), "the stream has no reader");
        let (mut request, mut answer) = connection.open_bi().await.unwrap();
        request.write_all(&[3, 0, 0, 0, 77, 1, 2]).await.unwrap();
        let refused = answer.read_chunk(1, true).await;
        assert!(matches!(refused, Err(ReadError::Reset(_))), "{refused:?}");

        let mut data = connection.open_uni().await.unwrap();
        data.write_all(&data_stream(&later, wanted)).await.unwrap();
        for text in ["from today", "from later"] {
            match subscription.next().await {
                Some(Delivery::Message(envelope)) => assert_eq!(envelope.payload(), text.as_bytes()),
                other => panic!("{other:?}"),
            }
        }

        // Both links are still up.
        send.write_all(&longer(&FromDialer::Ping(7))).await.unwrap();
        read_until(&mut recv, |frame| (frame == FromAcceptor::Pong(7)).then_some(())).await;
        assert_eq!(dialed_back.close_reason(), None);
        supervisor.stop().await;
    };
    tokio::time::timeout(Duration::from_secs(60), test)
        .await
        .expect("no answer within a minute");
}
