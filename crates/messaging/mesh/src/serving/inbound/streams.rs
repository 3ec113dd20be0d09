//! Receives the streams that a dialer opens: feeds and gossip.

use std::net::SocketAddr;

use bellwether_protocol::feed_reader::ReceiveError;
use bellwether_protocol::frame::{STREAM_DATA, STREAM_GOSSIP};
use bellwether_protocol::gossip_changes::LastMessage;
use bellwether_protocol::lane::Lane;
use quinn::RecvStream;

use crate::gossip::{self, GossipMessage, Received};
use crate::linking::reader::{self, StreamError};
use crate::linking::sources::Upstream;
use crate::shared::Shared;

/// Receives one stream of the link with this number, whatever it carries, until it ends.
pub(super) async fn receive(
    shared: &Shared,
    upstream: &Upstream,
    link: u64,
    lane: Lane,
    from: SocketAddr,
    mut stream: RecvStream,
) -> Result<(), StreamError> {
    let mut kind = [0];
    stream.read_exact(&mut kind).await?;
    match kind {
        [STREAM_DATA] => reader::receive(shared, upstream, link, lane, stream).await,
        [STREAM_GOSSIP] if lane == Lane::Urgent => receive_gossip(shared, from, stream).await,
        [STREAM_GOSSIP] => Err(ReceiveError::Header.into()),
        // A stream of a later version. Dropping it shows its sender that it is not read.
        _ => Ok(()),
    }
}

/// Receives gossip. Messages arrive without the parts that they repeat from the previous message.
async fn receive_gossip(shared: &Shared, from: SocketAddr, mut stream: RecvStream) -> Result<(), StreamError> {
    let mut last = LastMessage::default();
    loop {
        let mut len = [0; 4];
        stream.read_exact(&mut len).await?;
        let len = u32::from_le_bytes(len) as usize;
        if len > gossip::MAX_MESSAGE {
            return Err(ReceiveError::Header.into());
        }
        let mut bytes = vec![0; len];
        stream.read_exact(&mut bytes).await?;
        let message = last.decode(&bytes, gossip::MAX_MESSAGE);
        let bytes = message.ok_or(ReceiveError::Header)?.to_vec();
        let received: Received = (from, GossipMessage::parse(bytes).ok_or(ReceiveError::Header)?);
        shared.gossip.lock().received += 1;
        // When the inbox is full, the message is dropped like a datagram. Gossip repeats it.
        if shared.gossip_inbox.try_send(received).is_err() {
            shared.gossip.lock().dropped += 1;
        }
    }
}
