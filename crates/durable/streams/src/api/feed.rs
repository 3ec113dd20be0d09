//! A stream as a work group reads it, at the home of the stream.

use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use bellwether_mesh::{BoxFuture, on_disk};
use bellwether_message::{Envelope, Pattern, Timestamp};

use super::reader::StreamReader;
use crate::log::{Erase, Needs, State, Stream, StreamWatch};
use crate::requests::{PurgeError, ReadStream, StreamError, version_of};
use crate::router::Place;
use crate::rules::{Purge, Ranges, StreamId, WhenDone};

/// Time in which a new home learns of the work groups that were created while it was away.
const GROUPS_KNOWN_AFTER: Duration = Duration::from_secs(10);
/// A stream that was this young when it was opened has had no other home.
const JUST_CREATED: Duration = Duration::from_secs(2);

/// The next part of a stream.
#[derive(Debug)]
pub enum StreamPart {
    /// All messages up to this number are removed.
    Removed(u64),
    /// The selected messages up to this number.
    Messages(Vec<Envelope>, u64),
}

/// Why a job needs no more work, although no worker has done it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobRemoval {
    /// Its message was purged or replaced, or the group no longer selects it.
    Intended,
    /// A limit of its stream may have removed its message. It counts as deleted.
    ByLimit,
}

/// Finds out whether a message was removed from its stream.
pub trait Removals: fmt::Debug + Send + Sync {
    /// `None` if the stream has the message, or the message is not of the stream. Does not block.
    fn removal_of(&self, message: &Envelope) -> Option<JobRemoval>;
}

/// Reads a stream for a work group.
///
/// Of the messages up to `newest_through`, only the newest on each topic are selected. Without patterns, all topics are.
#[derive(Debug)]
pub struct StreamFeed {
    stream: Arc<Stream>,
    /// `None` before the first read.
    reader: Option<StreamReader>,
    /// The patterns that the group has selected.
    selected: Vec<Pattern>,
    /// Watches the selected topics. `None` before the first read.
    watch: Option<Arc<StreamWatch>>,
    /// What was removed at the last check.
    removed: RemovedMark,
}

/// Changes whenever messages of a stream may have been removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RemovedMark {
    purges: u64,
    through: u64,
    /// The limit for each topic and the last number, if messages replace others.
    replacing: Option<(u64, u64)>,
}

/// The removals from a stream, for as long as it is open.
#[derive(Debug)]
struct StreamRemovals(Weak<Stream>);

impl StreamFeed {
    pub(super) fn new(stream: Arc<Stream>) -> Self {
        let removed = removed_mark(&stream);
        Self {
            reader: None,
            stream,
            selected: Vec::new(),
            watch: None,
            removed,
        }
    }

    /// Reads on from the number `next`, up to `max` messages. `None` if there is nothing more at present.
    ///
    /// Of the messages up to `newest_through`, only the newest on each topic are read. Without patterns, all messages
    /// are selected.
    pub async fn read(
        &mut self,
        next: u64,
        max: usize,
        patterns: &[Pattern],
        newest_through: u64,
    ) -> Result<Option<StreamPart>, StreamError> {
        if self.watch.is_none() || self.selected != patterns {
            let watch = self.stream.watches.watch(&self.selection(patterns).patterns);
            (self.selected, self.watch, self.reader) = (patterns.to_vec(), Some(Arc::new(watch)), None);
        }
        let removed = self.stream.with_state(|state| state.removed.through());
        if next <= removed {
            // Removed messages that the group does not select are no loss to it. As far as the watch knows that none
            // was selected, they are skipped instead of being reported as removed.
            let passed = self.watch.as_ref().map(|watch| watch.pass(next - 1));
            return Ok(Some(match passed.filter(|passed| *passed >= next) {
                Some(passed) => StreamPart::Messages(Vec::new(), passed),
                None => StreamPart::Removed(removed),
            }));
        }
        let continues = |reader: &StreamReader| reader.after() + 1 == next;
        let mut reader = match self.reader.take().filter(continues) {
            Some(reader) => reader,
            None => {
                let mut read = self.selection(patterns).after(next - 1).stale();
                if next <= newest_through {
                    (read.last_per_topic, read.until) = (true, newest_through);
                }
                StreamReader::for_pages(Place::Here(self.stream.clone()), read)
            }
        };
        let page = reader.page(max).await;
        self.reader = Some(reader);
        let page = page?;
        Ok(page.map(|page| {
            let messages = page.messages.into_iter().map(|message| message.envelope);
            StreamPart::Messages(messages.collect(), page.through)
        }))
    }

    /// Reads the messages from `first` to `last` again, as far as the stream still has them. Also returns the number up to
    /// which it has read. The position of [`read`](Self::read) stays.
    pub async fn read_again(&self, first: u64, last: u64) -> Result<(Vec<Envelope>, u64), StreamError> {
        let mut read = ReadStream::new([]).after(first - 1).stale();
        read.until = last;
        let page = self.stream.page(&read).await?;
        let messages = page.messages.into_iter().map(|message| message.envelope);
        Ok((messages.collect(), page.through))
    }

    /// Knows which new messages the last read would not select. `None` before the first read.
    pub fn watch(&self) -> Option<Arc<StreamWatch>> {
        self.watch.clone()
    }

    /// Counts the selected messages from the number `next` on. Also returns the number of the last one of the stream.
    pub fn count<'a>(
        &'a self,
        next: u64,
        patterns: &'a [Pattern],
        newest_through: u64,
    ) -> BoxFuture<'a, Result<(u64, u64), StreamError>> {
        Box::pin(async move {
            let (stream, last) = (self.stream.clone(), self.stream.stored.borrow().last);
            let later = self.selection(patterns).after((next - 1).max(newest_through));
            let newest = (next <= newest_through).then(|| ReadStream {
                until: newest_through,
                ..self.selection(patterns).after(next - 1).last_per_topic()
            });
            let counting = move || {
                stream.look(|moment| {
                    let newest = newest.map_or(Ok(0), |newest| moment.count(&newest))?;
                    Ok::<_, io::Error>(newest + moment.count(&later)?)
                })
            };
            let counted = on_disk(&*self.stream.node.disk, counting).await.stale();
            let counted = counted.map_err(|err| self.stream.storage_error(err))?;
            Ok((counted, last))
        })
    }

    fn selection(&self, patterns: &[Pattern]) -> ReadStream {
        let settings = self.stream.settings();
        ReadStream::new(patterns.iter().cloned()).with_names(settings.instance)
    }

    /// Returns a number before which no message was stored at this time or later.
    pub async fn number_at(&self, time: Timestamp) -> u64 {
        let log = self.stream.log.clone();
        on_disk(&*self.stream.node.disk, move || log.number_at(time)).await
    }

    /// Whether the stream has ended here. It may be opened again.
    pub fn has_ended(&self) -> bool {
        self.stream.is_ending()
    }

    /// Whether messages are removed once they are done.
    pub fn removes_done(&self) -> bool {
        let removes = |state: &mut State| state.settings.when_done == WhenDone::Remove && !state.protections.is_sealed;
        self.stream.with_state(removes)
    }

    /// The numbers among these whose messages the stream may still have.
    pub fn kept_among(&self, numbers: &Ranges) -> Ranges {
        let last = self.stream.stored.borrow().last;
        self.stream
            .with_state(|state| state.removed.others_among(numbers.within(1, last)))
    }

    /// Whether this node has started so recently that it may not know the work groups that were created while it was away.
    pub fn may_have_unknown_groups(&self) -> bool {
        let node = &self.stream.node;
        let created_at = self.stream.copying.definition.borrow().created_at;
        let age = node.broker.timestamp().since(created_at);
        node.uptime() < GROUPS_KNOWN_AFTER.min(age)
    }

    /// The numbers that are to be removed unless a group needs them. None unless the stream has the retention `interest`.
    pub fn kept_for_interest(&self) -> Vec<(u64, u64)> {
        let (stream, node) = (&self.stream, &self.stream.node);
        let open_for = node.uptime().saturating_sub(stream.opened_at);
        let age = node
            .broker
            .timestamp()
            .since(stream.copying.definition.borrow().created_at);
        if open_for < GROUPS_KNOWN_AFTER && age > open_for + JUST_CREATED {
            return Vec::new();
        }
        let last = stream.stored.borrow().last;
        stream.with_state(|state| {
            let (rules, first) = (state.protections, state.removed.through() + 1);
            match rules.follows_interest && !rules.is_sealed && state.usage.messages > 0 && first <= last {
                true => state.removed.single().missing(first, last),
                false => Vec::new(),
            }
        })
    }

    /// Whether other nodes are to keep copies of the stream.
    pub fn has_copies(&self) -> bool {
        self.stream.copying.definition.borrow().copies() > 0
    }

    /// Removes messages that are done.
    pub async fn remove(&self, done: &Ranges) -> Result<(), PurgeError> {
        for range in done.iter() {
            self.stream.purge(Purge::between(range), Erase::Later).await?;
        }
        Ok(())
    }

    /// Whether messages may have been removed since the last call.
    pub fn has_removed(&mut self) -> bool {
        let removed = removed_mark(&self.stream);
        std::mem::replace(&mut self.removed, removed) != removed
    }

    /// Finds out whether messages were removed. It does not keep the stream open.
    pub fn removals(&self) -> Box<dyn Removals> {
        Box::new(StreamRemovals(Arc::downgrade(&self.stream)))
    }

    /// Waits until a selected message was appended since the last read, or a removal concerns a group that has jobs from
    /// the number `oldest_job` on and reads on at `next`. Cancel safe.
    pub async fn changed(&self, oldest_job: Option<u64>, next: u64) {
        let Some(watch) = &self.watch else {
            return std::future::pending().await;
        };
        // A limit wakes no group when it removes messages. A moment later that removal is stored as a purge, which
        // wakes the groups that it concerns.
        watch.set_needs(Needs { oldest_job, next });
        if self.stream.with_state(|state| state.purges) == self.removed.purges {
            watch.changed().await;
        }
    }
}

impl Removals for StreamRemovals {
    fn removal_of(&self, message: &Envelope) -> Option<JobRemoval> {
        let stream = self.0.upgrade()?;
        let (topic, number) = (message.topic(), message.seq());
        let (removal, limit) = stream.with_state(|state| {
            let settings = &state.settings;
            let has_limit = settings.max_messages.or(settings.max_bytes).is_some() || settings.max_age.is_some();
            let removal =
                state
                    .removed
                    .has(topic, number)
                    .then(|| match has_limit && number <= state.removed.through() {
                        true => JobRemoval::ByLimit,
                        false => JobRemoval::Intended,
                    });
            (removal, settings.max_messages_per_topic)
        });
        // The group has read the message, so its successors were appended since, and their rows are in memory.
        let is_replaced = |limit: &u64| {
            let newer = stream.topics.newest_in_memory(topic).filter(|row| row.number > number);
            newer.is_some_and(|row| row.version >= version_of(message).saturating_add(*limit))
        };
        let removal = removal.or_else(|| limit.filter(is_replaced).map(|_| JobRemoval::Intended));
        // A dead letter that was sent again is not a message of the stream. Its seq is from the feed of a node, and
        // only looks like a number of the stream.
        removal.filter(|_| StreamId::of_writer(&message.source().node) == Some(stream.id))
    }
}

fn removed_mark(stream: &Stream) -> RemovedMark {
    stream.with_state(|state| RemovedMark {
        purges: state.purges,
        through: state.removed.through(),
        replacing: state.settings.max_messages_per_topic.map(|limit| (limit, state.last)),
    })
}
