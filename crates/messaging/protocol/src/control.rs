//! Control frames: a length (u32, little endian) and a bincode value.
//!
//! Later versions can add fields to the end of a frame, but not of a part of it, and variants to [`FromDialer`] and
//! [`FromAcceptor`], but not to their contents. They are sent only to nodes with a [`feature`](crate::feature) for
//! that. Existing encodings do not change.

use bellwether_message::codec::{self, Decode, Encode};

/// Wire version of this program, the first field of every hello. Version N has to work with N − 1.
pub const WIRE_VERSION: u16 = 1;
/// Maximum length of a frame in bytes until the hello is accepted.
pub const MAX_HELLO: usize = 1024;
/// Maximum length of a frame in bytes once the hello is accepted.
pub const MAX_FRAME: usize = 64 * 1024;
/// Maximum number of patterns per interest frame: 128 of 240 bytes stay well below [`MAX_FRAME`].
pub const WANTS_PER_FRAME: usize = 128;

/// First frame of every connection, sent by the dialer.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Hello {
    /// Wire version of the dialer.
    pub wire_version: u16,
    /// Name of its cluster.
    pub cluster: String,
    /// Node id of the dialer, which must be the one in its certificate.
    pub node: String,
    /// Epoch of the dialer.
    pub epoch: u64,
    /// Address at which the dialer itself accepts links.
    pub advertise: String,
    /// Number of the link. Of two links from the same epoch, the one with the higher number replaces the other.
    pub link: u64,
    /// Lane that this connection is for.
    pub lane: u8,
    /// Whether the dialer was linked with others before. Distinguishes a mesh that heals from a newcomer whose name is
    /// taken.
    pub joined: bool,
    /// Version of the dialer's program.
    pub program_version: String,
}

/// Control frames that the dialer sends after its hello.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum FromDialer {
    /// Asks for a pong with the same number.
    Ping(u64),
    /// The dialer is stopping; its silence will be no alarm.
    Leaving,
    /// Ids of the keys in the dialer's keyring, the signing key first. Sent on every link, and again when the keyring
    /// is replaced.
    Keys(Vec<[u8; 8]>),
    /// A publisher waits for acknowledgements. Sent only within a zone, where they are otherwise rare.
    AwaitsAcks,
    /// Whether the dialer has failed to dial a further lane of this link, which the acceptor cannot tell from a busy dialer.
    /// Sent at each change, to nodes that skip unknown frames.
    LacksLane(bool),
}

/// Control frames that the acceptor sends.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum FromAcceptor {
    /// The hello is accepted.
    Welcome(Welcome),
    /// Patterns that the acceptor wants.
    Interest(InterestFrame),
    /// Answer to a ping, with its number.
    Pong(u64),
    /// Progress of feeds.
    Ack(Vec<Ack>),
    /// Follows the interest that has the queue group. A dialer that skips it counts one member.
    QueueMembers(QueueMembers),
}

/// How many members a queue group has at the acceptor.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct QueueMembers {
    /// Instance of the queue group.
    pub instance: u8,
    /// Its pattern.
    pub pattern: String,
    /// The number of its subscriptions that are not stalled. With 0, the peer is chosen only if no member reads.
    pub members: u32,
}

/// Progress of one feed at the acceptor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Ack {
    /// Instance of the feed.
    pub instance: u8,
    /// Last seq that the acceptor's broker has received or accounted for. One more once it has received the end of the
    /// feed.
    pub seq: u64,
    /// Seq up to which the acceptor's subscribers that still read have capacity.
    pub capacity_until: u64,
}

/// Answer to a hello.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Welcome {
    /// Wire version of the acceptor.
    pub wire_version: u16,
    /// Node id of the acceptor, which must be the one in its certificate.
    pub node: String,
    /// Epoch of the acceptor.
    pub epoch: u64,
    /// Version of its program.
    pub program_version: String,
    /// Whether the acceptor has been part of a mesh.
    pub joined: bool,
    /// Per instance, the next seq wanted; 0 = only new messages.
    pub next: Vec<u64>,
}

/// Changes of the acceptor's interest, or a part of the whole.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct InterestFrame {
    /// Version of the interest once all parts have arrived.
    pub version: u64,
    /// Whether this replaces everything sent before.
    pub whole: bool,
    /// Whether further parts follow.
    pub more: bool,
    /// The changes, oldest first.
    pub changes: Vec<InterestChange>,
}

/// A pattern added or removed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum InterestChange {
    /// Adds a pattern.
    Add(Want),
    /// Removes a pattern.
    Remove {
        /// Instance of the pattern.
        instance: u8,
        /// The pattern.
        pattern: String,
        /// Version that had added it.
        added: u64,
    },
}

/// One pattern that the acceptor wants.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Want {
    /// Instance of the pattern.
    pub instance: u8,
    /// The pattern.
    pub pattern: String,
    /// Version that added it, returned in the mark that confirms it.
    pub added: u64,
    /// Seq from which it was live on an earlier link; 0 = from the moment the dialer learns of it.
    pub live_from: u64,
}

/// Encodes a frame with its length. Returns `None` beyond [`MAX_FRAME`], which would be a bug of this program.
pub fn encode<T: Encode>(frame: &T) -> Option<Vec<u8>> {
    let mut bytes = vec![0; 4];
    codec::encode_into(frame, &mut bytes).ok()?;
    let len = u32::try_from(bytes.len() - 4)
        .ok()
        .filter(|len| *len as usize <= MAX_FRAME)?;
    *bytes.first_chunk_mut()? = len.to_le_bytes();
    Some(bytes)
}

/// Decodes the value of a frame, without its length. Fields of a later version are ignored.
pub fn decode<T: for<'a> codec::BorrowDecode<'a, ()>>(bytes: &[u8]) -> Option<T> {
    codec::decode(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Wire version 1. If this fails, older peers cannot read our frames: raise the version instead.
    #[test]
    fn the_encodings_are_fixed() {
        let hello = Hello {
            wire_version: WIRE_VERSION,
            cluster: "c".into(),
            node: "a".into(),
            epoch: 9,
            advertise: "127.0.0.1:1".into(),
            link: 3,
            lane: 0,
            joined: true,
            program_version: "0.1.0".into(),
        };
        let bytes = encode(&hello).unwrap();
        assert_eq!(bytes, b"\x1b\0\0\0\x01\x01c\x01a\x09\x0b127.0.0.1:1\x03\0\x01\x050.1.0");
        assert_eq!(decode::<Hello>(&bytes[4..]), Some(hello));
        assert_eq!(encode(&FromDialer::Ping(7)).unwrap(), b"\x02\0\0\0\0\x07");
        assert_eq!(encode(&FromDialer::Leaving).unwrap(), b"\x01\0\0\0\x01");
        assert_eq!(encode(&FromDialer::LacksLane(true)).unwrap(), b"\x02\0\0\0\x04\x01");
        assert_eq!(
            encode(&FromDialer::Keys(vec![*b"12345678"])).unwrap(),
            b"\x0a\0\0\0\x02\x0112345678"
        );
        let welcome = Welcome {
            wire_version: 1,
            node: "b".into(),
            epoch: 2,
            program_version: "p".into(),
            joined: true,
            next: vec![0, 5],
        };
        assert_eq!(
            encode(&FromAcceptor::Welcome(welcome)).unwrap(),
            b"\x0b\0\0\0\0\x01\x01b\x02\x01p\x01\x02\0\x05"
        );
        let frame = InterestFrame {
            version: 4,
            whole: true,
            more: false,
            changes: vec![
                InterestChange::Add(Want {
                    instance: 5,
                    pattern: "a:*".into(),
                    added: 4,
                    live_from: 1,
                }),
                InterestChange::Remove {
                    instance: 5,
                    pattern: "b".into(),
                    added: 2,
                },
            ],
        };
        assert_eq!(
            encode(&FromAcceptor::Interest(frame)).unwrap(),
            b"\x12\0\0\0\x01\x04\x01\0\x02\0\x05\x03a:*\x04\x01\x01\x05\x01b\x02"
        );
        let members = QueueMembers {
            instance: 1,
            pattern: "q".into(),
            members: 5,
        };
        assert_eq!(
            encode(&FromAcceptor::QueueMembers(members)).unwrap(),
            b"\x05\0\0\0\x04\x01\x01q\x05"
        );
        assert_eq!(encode(&FromAcceptor::Pong(7)).unwrap(), b"\x02\0\0\0\x02\x07");
        assert_eq!(
            encode(&FromAcceptor::Ack(vec![Ack {
                instance: 1,
                seq: 9,
                capacity_until: 20
            }]))
            .unwrap(),
            b"\x05\0\0\0\x03\x01\x01\x09\x14"
        );
    }

    #[test]
    fn a_full_interest_frame_fits() {
        let want = Want {
            instance: 9,
            pattern: "x".repeat(240),
            added: u64::MAX,
            live_from: u64::MAX,
        };
        let changes = vec![InterestChange::Add(want); WANTS_PER_FRAME];
        let frame = InterestFrame {
            version: u64::MAX,
            whole: true,
            more: true,
            changes,
        };
        assert!(encode(&FromAcceptor::Interest(frame)).is_some());
    }
}
