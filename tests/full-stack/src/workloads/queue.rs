//! A queue: a stream that removes each message once its work group is done with it. Some jobs always fail.
//!
//! In the end each message was done and is removed, or it is a dead letter. The instance is in memory, but the jobs were
//! on disk, so no restart and no crash may lose a dead letter.
//!
//! Where hosts are replaced, no job fails for good: a dead letter stays on the disk of its node, which then does not retire.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bellwether::streams::{StreamName, StreamSettings, WhenDone};
use bellwether::work::{DEAD_LETTERS, GroupBegin, GroupName, GroupSettings, Job};
use bellwether::{Instance, Node};
use bellwether_lock::Mutex;

use super::reading::{read_stream, replay, text_of};
use super::sent::Sent;
use super::{ACK_WAIT, Arrival, Boxed, Client, Copies, Workload};
use crate::record::Record;
use crate::rng::Rng;
use crate::streams::pattern;

const INSTANCE: Instance = Instance::Events;
const TOPIC: &str = "parcels:new";
const MAX_DELIVERIES: u32 = 3;
/// More dead letters than any run has.
const LISTED: usize = 1_000;
const RETRY_AFTER: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(super) struct Queue {
    stream: StreamName,
    group: GroupName,
    copies: Copies,
    are_hosts_replaced: bool,
    sent: Sent,
    /// The messages that workers have done.
    done: Mutex<BTreeSet<String>>,
}

impl Queue {
    pub(super) fn new(copies: Copies, are_hosts_replaced: bool) -> Self {
        Self {
            stream: StreamName::new("parcels").expect("a valid name"),
            group: GroupName::new("couriers").expect("a valid name"),
            copies,
            are_hosts_replaced,
            sent: Sent::default(),
            done: Mutex::default(),
        }
    }
}

impl Workload for Queue {
    fn set_up<'a>(&'a self, home: &'a Node) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            let mut settings = StreamSettings::new(INSTANCE, [pattern(TOPIC)]);
            settings.when_done = WhenDone::Remove;
            self.copies.create(home, &self.stream, settings).await?;
            let mut settings = GroupSettings::of_stream(self.stream.clone());
            settings.begin = GroupBegin::Earliest;
            (settings.ack_wait, settings.max_deliveries) = (ACK_WAIT, MAX_DELIVERIES);
            if self.are_hosts_replaced {
                settings.max_deliveries = 0;
            }
            home.set_group(&self.group, settings)?;
            Ok(())
        })
    }

    fn act<'a>(&'a self, client: &'a mut Client) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            self.sent.append(client, &self.stream, TOPIC).await;
            Ok(())
        })
    }

    fn check<'a>(&'a self, node: &'a Node, record: &'a Record) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            if self.are_hosts_replaced {
                let left = read_stream(node, &self.stream).await?.len();
                ensure!(left == 0, "{left} messages are still in the queue");
                return self.sent.check(&self.done.lock());
            }
            let dead = replay(node, INSTANCE, &format!("{DEAD_LETTERS}:{}", self.group)).await?;
            let (kept, is_complete) = node.kept_dead_letters(&self.group, LISTED).await;
            ensure!(is_complete, "a node does not answer with its dead letters");
            let dead: BTreeSet<String> = dead.iter().chain(&kept).map(text_of).collect();
            let left = read_stream(node, &self.stream).await?;
            let mut left = left.iter().map(|message| text_of(&message.envelope));
            if let Some(text) = left.find(|text| !dead.contains(text)) {
                bail!("`{text}` is no dead letter, and is still in the queue");
            }
            if !dead.is_empty() {
                record.reached("dead letter of a queue");
            }
            self.sent.check(&self.done.lock().union(&dead).cloned().collect())
        })
    }

    fn groups(&self) -> Vec<GroupName> {
        vec![self.group.clone()]
    }

    fn on_job(&self, job: Job, _arrival: &Arrival) -> Result<()> {
        let text = text_of(job.envelope());
        // The same for each delivery.
        match Rng::of(0, &text).within(1, 10) {
            1 if !self.are_hosts_replaced => job.give_up("there is no such address"),
            2 if !self.are_hosts_replaced => job.retry(RETRY_AFTER),
            1..=3 if job.delivery() == 1 => job.retry(RETRY_AFTER),
            _ => {
                self.done.lock().insert(text);
                job.done();
            }
        }
        Ok(())
    }
}
