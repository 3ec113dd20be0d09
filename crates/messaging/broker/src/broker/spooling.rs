//! Gives consumers their [spools](crate::Spools), and fills these from the backlog.

use std::sync::Arc;

use bellwether_message::{Envelope, Instance, Pattern, Timestamp};

use super::Broker;
use crate::matcher::Matcher;
use crate::spool::{Consumer, Publisher, Spool, SpoolId, Spools, Table};

/// Maximum number of messages that a spool looks at under one lock of the backlog.
const FILL_MESSAGES: usize = 4_096;

/// The first message of the present epoch that a consumer needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NeededFrom {
    /// The oldest message of the backlog.
    Oldest,
    /// The message with this seq.
    Seq(u64),
    /// The first message of this time or later.
    Time(Timestamp),
}

impl Broker {
    /// The spools of this node.
    pub fn spools(&self) -> &Arc<Spools> {
        &self.inner.spools
    }

    /// Returns the spool of a consumer, which has the messages of earlier epochs that are not done. From the next message on,
    /// it takes those that match these patterns, in place of any earlier ones.
    pub fn spool_for(&self, instance: Instance, consumer: Consumer, patterns: &[Pattern]) -> Spool {
        let mut state = self.exchange(instance).lock();
        let (id, before) = self
            .spools()
            .change(|table| table.claim(instance, consumer, patterns, state.backlog.head()));
        if before != patterns && self.spools().lock().is_spooled(instance) {
            state.routes.remove_spool(&before, id);
            state.routes.add_spool(patterns, id);
        }
        Spool::new(self.spools().clone(), id, instance)
    }

    /// Has a spool fetch from the backlog what it lacks of the messages that its consumer needs.
    pub fn fill_spool(&self, spool: &Spool, from: NeededFrom) {
        if !spool.takes_messages() {
            return;
        }
        let state = self.exchange(spool.instance()).lock();
        let first = match from {
            NeededFrom::Oldest => state.backlog.oldest(),
            NeededFrom::Seq(seq) => seq.max(1),
            NeededFrom::Time(time) => state.backlog.first_since(time),
        };
        let last = state.backlog.head();
        self.spools().change(|table| table.fill_later(spool.id(), first, last));
    }

    /// Deletes the spools of a consumer that is deleted, except in the instance in which it `stays`.
    pub fn delete_spools(&self, consumer: &Consumer, stays: Option<Instance>) {
        for instance in Instance::ALL.into_iter().filter(|instance| Some(*instance) != stays) {
            let Some(id) = self.spools().lock().find(instance, &consumer.folder) else {
                continue;
            };
            let mut state = self.exchange(instance).lock();
            let patterns = self.spools().change(|table| table.delete(id));
            state.routes.remove_spool(&patterns, id);
        }
    }

    /// The spool that a replay [requests](Consumer::request) by one of its patterns.
    pub fn requested_spool(&self, instance: Instance, patterns: &[Pattern]) -> Option<Spool> {
        let folder = patterns.iter().find_map(Consumer::requested_by)?;
        let id = self.spools().lock().find(instance, folder)?;
        Some(Spool::new(self.spools().clone(), id, instance))
    }

    /// The spool of a stream that has topics of these patterns, if it holds anything.
    pub fn spool_of_stream(&self, instance: Instance, patterns: &[Pattern]) -> Option<Spool> {
        let id = self.spools().lock().find_stream(instance, patterns)?;
        Some(Spool::new(self.spools().clone(), id, instance))
    }

    /// Whether a replay of an instance may have to wait for the disk with a stream's spool.
    pub fn spools_may_block(&self, instance: Instance) -> bool {
        self.spools().may_block() && self.spools().lock().has_files_of_streams(instance)
    }

    /// Whether a publisher on this topic should [wait](Self::spool_room).
    pub fn is_held_by_spools(&self, instance: Instance, topic: &str) -> bool {
        self.spools().may_hold_back()
            && (self.spools_of(instance, topic))
                .is_some_and(|ids| self.spools().lock().holds_back(&ids, Publisher::Answered))
    }

    /// Waits while the disk or a stream is behind with the messages on a topic. A full spool holds nobody. Cancel safe.
    pub async fn spool_room(&self, instance: Instance, topic: &str) {
        if !self.spools().may_hold_back() {
            return;
        }
        if let Some(ids) = self.spools_of(instance, topic) {
            let has_room = |table: &Table| !table.holds_back(&ids, Publisher::Answered);
            self.spools().until(has_room).await;
        }
    }

    fn spools_of(&self, instance: Instance, topic: &str) -> Option<Arc<[SpoolId]>> {
        let mut state = self.exchange(instance).lock();
        state.routes.lookup(topic.as_bytes(), 0).spools.clone()
    }

    /// Lets each spool fetch some of the messages that it [lacks](Self::fill_spool). Returns whether any has.
    pub fn fill_spools(&self) -> bool {
        let to_fill = self.spools().lock().to_fill();
        for (id, instance) in &to_fill {
            self.fill_part(*id, *instance);
        }
        !to_fill.is_empty()
    }

    fn fill_part(&self, id: SpoolId, instance: Instance) {
        let Some(unfilled) = self.spools().lock().unfilled(id) else {
            return;
        };
        let mut read = Vec::new();
        let extent = self.read_feed(instance, unfilled.next, FILL_MESSAGES, &mut read);
        let mut matcher = Matcher::default();
        unfilled.patterns.iter().for_each(|pattern| matcher.insert(pattern, ()));
        let mut messages: Vec<Envelope> = Vec::new();
        let mut bytes = 0;
        let mut through = unfilled.last.min(extent.oldest - 1);
        for message in read.into_iter().take_while(|message| message.seq() <= unfilled.last) {
            through = message.seq();
            if matcher.matches(message.topic()) {
                bytes += message.body().len() as u64;
                messages.push(message);
            }
            if bytes >= unfilled.bytes {
                break;
            }
        }
        self.spools()
            .change(|table| table.on_filled(id, &unfilled, extent.oldest, through, &messages));
    }
}
