//! Messages that are published later.
//!
//! In the end each is published, and not before it was due. One that was cancelled never is. On an instance on disk, each is
//! published once, whatever has crashed. On an instance in memory, a work group takes them. There a kill may repeat a message,
//! and a power cut may lose one that was accepted just before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use bellwether::later::Due;
use bellwether::messages::Epoch;
use bellwether::work::{GroupName, GroupSettings, Job};
use bellwether::{Envelope, Instance, Node, Timestamp};
use bellwether_lock::Mutex;

use super::reading::{replay, text_of};
use super::sent::{Fate, Sent};
use super::{ACK_WAIT, Arrival, Boxed, Client, Kill, ON_DISK, Workload};
use crate::record::Record;
use crate::streams::pattern;

const TOPIC: &str = "reminders:due";
/// Longest delay in milliseconds.
const DELAY_MS: u64 = 5_000;

#[derive(Debug)]
pub(super) struct Delayed {
    instance: Instance,
    /// The work group that takes the messages of an instance in memory.
    group: Option<GroupName>,
    sent: Sent,
    /// When each accepted message is due.
    due: Mutex<BTreeMap<String, Timestamp>>,
    /// The messages that workers have done, by their text.
    done: Mutex<BTreeMap<String, Publications>>,
}

/// The messages with one text, by their epoch and seq.
type Publications = BTreeMap<(Epoch, u64), Envelope>;

impl Delayed {
    pub(super) fn new(instance: Instance) -> Self {
        Self {
            instance,
            group: (instance != ON_DISK).then(|| GroupName::new("reminders").expect("a valid name")),
            sent: Sent::default(),
            due: Mutex::default(),
            done: Mutex::default(),
        }
    }

    fn check_time(&self, message: &Envelope, record: &Record) -> Result<()> {
        let text = text_of(message);
        let at = message.timestamp();
        if let Some(due) = self.due.lock().get(&text) {
            ensure!(at >= *due, "`{text}` was due at {due}, and published at {at}");
        }
        let source = message.source();
        if !text.starts_with(&format!("{}/{}/", source.node, source.epoch)) {
            record.reached(match self.instance {
                ON_DISK => "delayed message published after a restart",
                _ => "delayed message in memory published after a restart",
            });
        }
        Ok(())
    }

    fn check_jobs(&self, record: &Record) -> Result<()> {
        let done = self.done.lock();
        for (text, messages) in &*done {
            for message in messages.values() {
                self.check_time(message, record)?;
            }
            for (earlier, later) in messages.values().zip(messages.values().skip(1)) {
                let source = earlier.source();
                let is_excused =
                    source.epoch < later.source().epoch && self.sent.was_killed(&source.node, source.epoch);
                ensure!(is_excused, "`{text}` was published again, without a kill in between");
            }
        }
        self.sent.check(&BTreeSet::from_iter(done.keys().cloned()))
    }
}

impl Workload for Delayed {
    fn set_up<'a>(&'a self, home: &'a Node) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            if let Some(group) = &self.group {
                let mut settings = GroupSettings::new(self.instance, [pattern(TOPIC)]);
                settings.ack_wait = ACK_WAIT;
                settings.max_deliveries = 0;
                home.set_group(group, settings)?;
            }
            Ok(())
        })
    }

    fn act<'a>(&'a self, client: &'a mut Client) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            // A new node cannot keep messages for a group that it does not know yet.
            if self.group.iter().any(|group| client.node.group(group).is_none()) {
                return Ok(());
            }
            let (text, draft) = self.sent.begin(client, TOPIC);
            let delay = Due::After(Duration::from_millis(client.rng.within(1, DELAY_MS)));
            let Ok(accepted) = client.node.publish_later(self.instance, &draft, delay).await else {
                self.sent.set(&text, Fate::Refused);
                return Ok(());
            };
            self.due.lock().insert(text.clone(), accepted.due);
            let fate = Fate::of_answered(&client.node, self.instance);
            if client.rng.in_thousand(200) && client.node.cancel_later(accepted.id).await.is_ok() {
                self.sent.set(&text, Fate::Refused);
            } else {
                self.sent.set(&text, fate);
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, node: &'a Node, record: &'a Record) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            if self.group.is_some() {
                return self.check_jobs(record);
            }
            let messages = replay(node, self.instance, TOPIC).await?;
            for message in &messages {
                self.check_time(message, record)?;
            }
            self.sent.check_stored(messages.iter().map(text_of))
        })
    }

    fn groups(&self) -> Vec<GroupName> {
        Vec::from_iter(self.group.clone())
    }

    fn on_job(&self, job: Job, _arrival: &Arrival) -> Result<()> {
        let message = job.envelope();
        let place = (message.source().epoch, message.seq());
        let mut done = self.done.lock();
        done.entry(text_of(message)).or_default().insert(place, message.clone());
        job.done();
        Ok(())
    }

    fn on_kill(&self, node: &Node, kill: Kill) {
        self.sent.on_kill(node.id(), node.epoch(), kill);
    }
}
