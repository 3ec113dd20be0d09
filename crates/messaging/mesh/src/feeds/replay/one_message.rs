//! Fetches one message by its id.

use bellwether_broker::{Broker, Delivery};
use bellwether_message::{Envelope, MessageId, Pattern};
use bellwether_protocol::replay::{ReplayCursor, ReplayStart};

use super::{LocalFeed, Part, Replays};
use crate::shared::Mesh;

/// The message with this id, if it matches the pattern, and its origin still retains it. Cancel safe.
pub async fn find_message(broker: &Broker, mesh: Option<&Mesh>, id: &MessageId, pattern: Pattern) -> Option<Envelope> {
    let (instance, seq, patterns) = (id.instance, id.seq, [pattern]);
    let start = (id.epoch, ReplayStart::Seq(seq));
    let find = |part: Part| {
        part.deliveries.into_iter().find_map(|delivery| match delivery {
            Delivery::Message(message) if message.id() == *id => Some(message),
            _ => None,
        })
    };
    if id.node == broker.source().node {
        let opening = LocalFeed::open(broker, instance, move |broker, is_awaited| {
            ReplayCursor::new(broker, instance, &patterns, start, seq, is_awaited)
        });
        return find(opening.await?.read().await);
    }
    let mesh = mesh?;
    let source = mesh.shared.sources.of(&id.node)?.source.clone();
    let mut parts = mesh.replay(&source, instance, (&patterns, None), start, seq, Replays::Retained);
    loop {
        let part = parts.recv().await?.ok()?;
        if !part.deliveries.is_empty() {
            return find(part);
        }
    }
}
