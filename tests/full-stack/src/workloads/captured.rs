//! A stream that takes the messages that all nodes publish on its topics.
//!
//! In the end it has each message once, also if its node has restarted while the home was away. Only a power cut may
//! lose an answered message: one of an instance in memory that was not synced yet.

use anyhow::Result;
use bellwether::streams::{StreamName, StreamSettings};
use bellwether::{Instance, Node};

use super::reading::{read_stream, text_of};
use super::sent::Sent;
use super::{Boxed, Client, Copies, Kill, Workload};
use crate::record::Record;
use crate::streams::pattern;

const TOPIC: &str = "sales:new";

#[derive(Debug)]
pub(super) struct Captured {
    stream: StreamName,
    settings: StreamSettings,
    copies: Copies,
    sent: Sent,
}

impl Captured {
    pub(super) fn new(instance: Instance, copies: Copies) -> Self {
        Self {
            stream: StreamName::new(&format!("sales_{instance}")).expect("a valid name"),
            settings: StreamSettings::new(instance, [pattern(TOPIC)]),
            copies,
            sent: Sent::default(),
        }
    }
}

impl Workload for Captured {
    fn set_up<'a>(&'a self, home: &'a Node) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            self.copies
                .create(home, &self.stream, self.settings.clone())
                .await
                .map(drop)
        })
    }

    fn act<'a>(&'a self, client: &'a mut Client) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            // A new node cannot keep messages for a stream that it does not know yet.
            if client.node.streams().get(&self.stream).is_some() {
                self.sent.publish(client, self.settings.instance, TOPIC).await;
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, node: &'a Node, _record: &'a Record) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            let messages = read_stream(node, &self.stream).await?;
            let texts = messages.iter().map(|message| text_of(&message.envelope));
            self.sent.check_stored(texts)
        })
    }

    fn on_kill(&self, node: &Node, kill: Kill) {
        self.sent.on_kill(node.id(), node.epoch(), kill);
    }
}
