//! chitchat's messages as they arrive, with digests from which entries can be taken before chitchat reads them.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;

use bellwether_message::Epoch;
use chitchat::{ChitchatId, ChitchatMessage, Deserializable};

/// Length of the magic number, the version and the kind of a message.
const HEAD_BYTES: usize = 4;
const KIND_AT: usize = HEAD_BYTES - 1;
/// Kinds of messages that begin with a digest.
const SYN: u8 = 0;
const SYN_ACK: u8 = 1;
/// What follows the digest of a `SynAck`, since nodes share no data by gossip.
const EMPTY_DELTA: &[u8] = &[0];
/// Length of the number of entries in a digest.
const COUNT_BYTES: usize = 2;
/// Length of the heartbeat and the two versions of an entry.
const COUNTERS_BYTES: usize = 3 * 8;

/// A gossip message that chitchat has not read yet.
#[derive(Debug)]
pub(crate) struct GossipMessage {
    bytes: Vec<u8>,
    /// The byte range of the digest's entries.
    entries: Range<usize>,
}

/// An epoch in a digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) node: &'a str,
    pub(super) epoch: Epoch,
    pub(super) address: SocketAddr,
    /// `None` if the node also shares data, which Bellwether does not.
    pub(super) heartbeat: Option<u64>,
    at: Range<usize>,
}

impl GossipMessage {
    /// Finds the digest of the message. `None` if it is malformed.
    pub(crate) fn parse(bytes: Vec<u8>) -> Option<Self> {
        let kind = bytes.get(KIND_AT)?;
        let mut entries = HEAD_BYTES..HEAD_BYTES;
        if [SYN, SYN_ACK].contains(kind) {
            let mut rest = bytes.get(HEAD_BYTES..)?;
            let count = u16::from_le_bytes(take(&mut rest)?);
            for _ in 0..count {
                read_entry(&mut rest)?;
            }
            entries = HEAD_BYTES + COUNT_BYTES..bytes.len() - rest.len();
        }
        Some(Self { bytes, entries })
    }

    /// The entries of the digest; none if the message has no digest.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let end = self.entries.end;
        let mut rest = self.bytes.get(self.entries.clone()).unwrap_or_default();
        std::iter::from_fn(move || {
            let begin = end - rest.len();
            let (node, epoch, address, heartbeat) = read_entry(&mut rest)?;
            Some(Entry {
                node,
                epoch,
                address,
                heartbeat,
                at: begin..end - rest.len(),
            })
        })
    }

    /// The newest epoch of each node in the digest.
    pub(super) fn newest(&self) -> BTreeMap<&str, Epoch> {
        let mut newest = BTreeMap::new();
        for entry in self.entries() {
            let epoch = newest.entry(entry.node).or_insert(entry.epoch);
            *epoch = entry.epoch.max(*epoch);
        }
        newest
    }

    /// Decodes the message. `None` if it is malformed.
    pub(super) fn decode(&self) -> Option<ChitchatMessage> {
        ChitchatMessage::deserialize(&mut &self.bytes[..]).ok()
    }

    /// Positions of the entries for which `keep` returns true.
    pub(super) fn entries_where(&self, mut keep: impl FnMut(&Entry<'_>) -> bool) -> Vec<Range<usize>> {
        let kept = self.entries().filter(|entry| keep(entry));
        kept.map(|entry| entry.at).collect()
    }

    /// Decodes the message without the entries for which `keep` returns false. `None` if it is malformed.
    pub(super) fn decode_where(&self, keep: impl FnMut(&Entry<'_>) -> bool) -> Option<ChitchatMessage> {
        self.decode_with(&self.entries_where(keep))
    }

    /// Decodes the message with only the entries at these positions. `None` if it is malformed.
    pub(super) fn decode_with(&self, entries: &[Range<usize>]) -> Option<ChitchatMessage> {
        if self.entries.is_empty() {
            return self.decode();
        }
        let mut bytes = self.bytes_with(entries)?;
        // chitchat clears 64 KiB to read a delta, even an empty one. So the digest is read as a `Syn` without a cluster's name.
        let is_only_digest =
            bytes.get(KIND_AT) == Some(&SYN_ACK) && self.bytes.get(self.entries.end..) == Some(EMPTY_DELTA);
        if is_only_digest {
            *bytes.get_mut(KIND_AT)? = SYN;
            bytes.push(0);
        }
        Some(match ChitchatMessage::deserialize(&mut &bytes[..]).ok()? {
            ChitchatMessage::Syn { digest, .. } if is_only_digest => ChitchatMessage::SynAck {
                digest,
                delta: Default::default(),
            },
            message => message,
        })
    }

    /// The message with only the entries at these positions. `None` if it has no entries.
    pub(super) fn bytes_with(&self, entries: &[Range<usize>]) -> Option<Vec<u8>> {
        if self.entries.is_empty() {
            return None;
        }
        let kept: usize = entries.iter().map(Range::len).sum();
        let mut bytes = Vec::with_capacity(self.bytes.len() - self.entries.len() + kept);
        bytes.extend(self.bytes.get(..HEAD_BYTES)?);
        bytes.extend(u16::try_from(entries.len()).ok()?.to_le_bytes());
        for entry in entries {
            bytes.extend(self.bytes.get(entry.clone())?);
        }
        bytes.extend(self.bytes.get(self.entries.end..)?);
        Some(bytes)
    }
}

impl Entry<'_> {
    /// Whether chitchat knows the epoch by this id.
    pub(super) fn is(&self, id: &ChitchatId) -> bool {
        id.generation_id == self.epoch.0 && id.gossip_advertise_addr == self.address && *id.node_id == *self.node
    }
}

fn read_entry<'a>(rest: &mut &'a [u8]) -> Option<(&'a str, Epoch, SocketAddr, Option<u64>)> {
    let len = u16::from_le_bytes(take(rest)?);
    let (node, after) = rest.split_at_checked(len.into())?;
    *rest = after;
    let node = std::str::from_utf8(node).ok()?;
    let epoch = Epoch(u64::from_le_bytes(take(rest)?));
    let ip = match take(rest)? {
        [4] => Ipv4Addr::from(take::<4>(rest)?).into(),
        [6] => Ipv6Addr::from(take::<16>(rest)?).into(),
        _ => return None,
    };
    let port = u16::from_le_bytes(take(rest)?);
    let counters = take::<COUNTERS_BYTES>(rest)?;
    let (heartbeat, versions) = counters.split_first_chunk()?;
    let heartbeat = versions
        .iter()
        .all(|byte| *byte == 0)
        .then(|| u64::from_le_bytes(*heartbeat));
    Some((node, epoch, SocketAddr::new(ip, port), heartbeat))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*taken)
}

#[cfg(test)]
pub(super) mod tests {
    use chitchat::Serializable;

    use super::*;

    /// A `Syn` of chitchat 0.11 with these nodes, epochs and addresses, as a peer of `cluster` sends it.
    pub(in crate::gossip) fn syn(cluster: &str, entries: &[(String, u64, SocketAddr)]) -> Vec<u8> {
        let text = |text: &str| [&(text.len() as u16).to_le_bytes(), text.as_bytes()].concat();
        let mut bytes = vec![0x53, 0xb0, 0, 0];
        bytes.extend((entries.len() as u16).to_le_bytes());
        for (node, epoch, address) in entries {
            bytes.extend(text(node));
            bytes.extend(epoch.to_le_bytes());
            match address.ip() {
                std::net::IpAddr::V4(ip) => bytes.extend([&[4][..], &ip.octets()].concat()),
                std::net::IpAddr::V6(ip) => bytes.extend([&[6][..], &ip.octets()].concat()),
            }
            bytes.extend(address.port().to_le_bytes());
            bytes.extend([1u64, 0, 0].map(u64::to_le_bytes).concat());
        }
        bytes.extend(text(cluster));
        bytes
    }

    #[test]
    fn entries_can_be_taken_out_of_a_digest() {
        let entries: Vec<_> = [
            ("a", 1, "192.0.2.1:7400"),
            ("a", 2, "[2001:db8::1]:7400"),
            ("b", 1, "192.0.2.2:1"),
        ]
        .map(|(node, epoch, address)| (node.to_owned(), epoch, address.parse().unwrap()))
        .into();
        let parse = || GossipMessage::parse(syn("c", &entries)).unwrap();
        let message = parse();
        assert!(message.newest().into_iter().eq([("a", Epoch(2)), ("b", Epoch(1))]));
        assert_eq!(parse().decode().unwrap().serialize_to_vec(), syn("c", &entries));
        let whole = parse().decode_where(|_| true).unwrap();
        assert_eq!(whole.serialize_to_vec(), syn("c", &entries));
        let rest = parse().decode_where(|entry| entry.epoch == Epoch(1)).unwrap();
        let expected = [entries[0].clone(), entries[2].clone()];
        assert_eq!(rest.serialize_to_vec(), syn("c", &expected));
    }

    #[test]
    fn an_answer_is_decoded_as_chitchat_would_whatever_follows_its_digest() {
        let syn = syn("", &[("a".to_owned(), 1, "192.0.2.1:7400".parse().unwrap())]);
        for (delta, is_valid) in [(EMPTY_DELTA, true), (&[2, 0, 0, 0], true), (&[], false), (&[9], false)] {
            let answer = [&syn[..KIND_AT], &[SYN_ACK], &syn[HEAD_BYTES..syn.len() - 2], delta].concat();
            let answer = GossipMessage::parse(answer).unwrap();
            assert_eq!(answer.decode().is_some(), is_valid, "{delta:?}");
            assert_eq!(answer.decode_where(|_| true), answer.decode(), "{delta:?}");
        }
    }

    #[test]
    fn a_message_without_a_digest_passes_and_a_truncated_one_does_not() {
        let wrong_cluster = vec![0x53, 0xb0, 0, 3];
        let message = GossipMessage::parse(wrong_cluster).unwrap().decode_where(|_| false);
        assert_eq!(message, Some(ChitchatMessage::BadCluster));
        let whole = syn("", &[("a".to_owned(), 1, "192.0.2.1:7400".parse().unwrap())]);
        for len in 0..whole.len() {
            let message = GossipMessage::parse(whole[..len].to_vec());
            assert!(message.and_then(|message| message.decode()).is_none(), "{len}");
        }
    }
}
