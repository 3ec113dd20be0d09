//! Reads all that a stream or an instance keeps.

use anyhow::{Context, Result, ensure};
use bellwether::streams::{ReadStream, StreamMessage, StreamName};
use bellwether::{Delivery, Envelope, Instance, Node, ReplayFrom};

use crate::streams::pattern;

/// All messages of a stream.
pub(super) async fn read_stream(node: &Node, stream: &StreamName) -> Result<Vec<StreamMessage>> {
    let (mut read, mut messages) = (ReadStream::new([]), Vec::new());
    loop {
        let page = node.streams().read(stream, &read).await?;
        messages.extend(page.messages);
        read.after = page.through;
        if page.is_end {
            return Ok(messages);
        }
    }
}

/// All messages on a topic that the nodes retain.
pub(super) async fn replay(node: &Node, instance: Instance, topic: &str) -> Result<Vec<Envelope>> {
    let subscribing = node.subscribe_from(instance, [pattern(topic)], ReplayFrom::Earliest);
    let ((mut subscription, _), mut messages) = (subscribing.await?, Vec::new());
    loop {
        match subscription.next().await.context("the replay has ended")? {
            Delivery::Message(message) => messages.push(message),
            Delivery::Live(live) => {
                ensure!(live.incomplete.is_empty(), "the replay lacks {:?}", live.incomplete);
                return Ok(messages);
            }
            _ => {}
        }
    }
}

/// The payload of a message.
pub(super) fn text_of(message: &Envelope) -> String {
    String::from_utf8_lossy(message.payload()).into_owned()
}
