//! A work group whose workers finish every job.
//!
//! In the end each message is done. Only a power cut may lose an answered message: one of an instance in memory that was not
//! synced yet. The jobs of such an instance wait until the load has ended, so every restart finds some. The other work groups
//! are rewound, and then all their messages are done again.

use std::collections::BTreeSet;

use anyhow::Result;
use bellwether::streams::{StreamName, StreamSettings};
use bellwether::work::{GroupBegin, GroupName, GroupSettings, Job};
use bellwether::{Instance, Node};
use bellwether_lock::Mutex;

use super::reading::text_of;
use super::sent::Sent;
use super::{ACK_WAIT, Arrival, Boxed, Client, Copies, Kill, ON_DISK, Workload};
use crate::record::Record;
use crate::streams::pattern;

const STREAM_TOPIC: &str = "ledger:new";
const TOPIC: &str = "letters:new";
/// Requests that are rewinds, in thousandths.
const REWINDS: u64 = 5;

#[derive(Debug)]
pub(super) struct Jobs {
    group: GroupName,
    settings: GroupSettings,
    /// Number of copies of the stream, if the group works on one.
    copies: Copies,
    sent: Sent,
    /// The messages that workers have done.
    done: Mutex<BTreeSet<String>>,
}

impl Jobs {
    pub(super) fn of_stream(copies: Copies) -> Self {
        let stream = StreamName::new("ledger").expect("a valid name");
        Self::new("totals", GroupSettings::of_stream(stream), copies)
    }

    pub(super) fn of_instance(instance: Instance) -> Self {
        let settings = GroupSettings::new(instance, [pattern(TOPIC)]);
        Self::new(&format!("mail_{instance}"), settings, Copies::Chosen(0))
    }

    fn new(group: &str, mut settings: GroupSettings, copies: Copies) -> Self {
        (settings.ack_wait, settings.max_deliveries) = (ACK_WAIT, 0);
        Self {
            group: GroupName::new(group).expect("a valid name"),
            settings,
            copies,
            sent: Sent::default(),
            done: Mutex::default(),
        }
    }

    fn is_in_memory(&self) -> bool {
        self.settings.stream.is_none() && self.settings.instance != ON_DISK
    }
}

impl Workload for Jobs {
    fn set_up<'a>(&'a self, home: &'a Node) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            if let Some(stream) = &self.settings.stream {
                let settings = StreamSettings::new(Instance::Events, [pattern(STREAM_TOPIC)]);
                self.copies.create(home, stream, settings).await?;
            }
            home.set_group(&self.group, self.settings.clone())?;
            Ok(())
        })
    }

    fn act<'a>(&'a self, client: &'a mut Client) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            // A new node cannot keep messages for a group that it does not know yet.
            if client.node.group(&self.group).is_none() {
                return Ok(());
            }
            if !self.is_in_memory()
                && client.rng.in_thousand(REWINDS)
                && client.node.rewind_group(&self.group, GroupBegin::Earliest).is_ok()
            {
                client.record.reached("work group rewound under load");
            }
            match &self.settings.stream {
                Some(stream) => self.sent.append(client, stream, STREAM_TOPIC).await,
                None => self.sent.publish(client, self.settings.instance, TOPIC).await,
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, _node: &'a Node, record: &'a Record) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            let done = self.done.lock();
            self.sent.check(&done)?;
            self.sent.record_markers(&done, record);
            Ok(())
        })
    }

    fn groups(&self) -> Vec<GroupName> {
        vec![self.group.clone()]
    }

    fn lets_jobs_wait(&self) -> bool {
        self.is_in_memory()
    }

    fn on_job(&self, job: Job, _arrival: &Arrival) -> Result<()> {
        self.done.lock().insert(text_of(job.envelope()));
        job.done();
        Ok(())
    }

    fn on_kill(&self, node: &Node, kill: Kill) {
        self.sent.on_kill(node.id(), node.epoch(), kill);
    }

    fn rewind(&self, node: &Node) -> Result<()> {
        if !self.is_in_memory() {
            self.done.lock().clear();
            node.rewind_group(&self.group, GroupBegin::Earliest)?;
        }
        Ok(())
    }
}
