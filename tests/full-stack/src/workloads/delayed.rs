//! Messages of an instance on disk that are published later.
//!
//! In the end each is published once, and not before it was due, whatever has crashed. One that was cancelled never is.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use bellwether::later::Due;
use bellwether::{Node, Timestamp};
use bellwether_lock::Mutex;

use super::reading::{replay, text_of};
use super::sent::{Fate, Sent};
use super::{Boxed, Client, ON_DISK, Workload};
use crate::record::Record;

const TOPIC: &str = "reminders:due";
/// Longest delay in milliseconds.
const DELAY_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Delayed {
    sent: Sent,
    /// When each accepted message is due.
    due: Mutex<BTreeMap<String, Timestamp>>,
}

impl Workload for Delayed {
    fn set_up<'a>(&'a self, _home: &'a Node) -> Boxed<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn act<'a>(&'a self, client: &'a mut Client) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            let (text, draft) = self.sent.begin(client, TOPIC);
            let delay = Due::After(Duration::from_millis(client.rng.within(1, DELAY_MS)));
            let Ok(accepted) = client.node.publish_later(ON_DISK, &draft, delay).await else {
                self.sent.set(&text, Fate::Refused);
                return Ok(());
            };
            self.due.lock().insert(text.clone(), accepted.due);
            if client.rng.in_thousand(200) && client.node.cancel_later(accepted.id).await.is_ok() {
                self.sent.set(&text, Fate::Refused);
            } else {
                self.sent.set(&text, Fate::Kept);
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, node: &'a Node, record: &'a Record) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            let messages = replay(node, ON_DISK, TOPIC).await?;
            for message in &messages {
                let (text, at, source) = (text_of(message), message.timestamp(), message.source());
                if let Some(due) = self.due.lock().get(&text) {
                    ensure!(at >= *due, "`{text}` was due at {due}, and published at {at}");
                }
                if !text.starts_with(&format!("{}/{}/", source.node, source.epoch)) {
                    record.reached("delayed message published after a restart");
                }
            }
            self.sent.check_stored(messages.iter().map(text_of))
        })
    }
}
