//! The subscriptions of one client, by their `sid`.
//!
//! A subscription that the client has ended still delivers its pending messages, as with a NATS server, and counts
//! towards the client's limit until then.

mod part;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;

use bellwether::Subscription;
use bellwether_access::Permit;
use bellwether_delivery::ReadySet;
use smallvec::SmallVec;

use self::part::Part;
use crate::subject_pattern::SubjectPattern;

/// The key of all subjects with wildcards.
const WITH_WILDCARDS: u64 = 0;

/// Clients count their subscriptions, so most ids are short.
type Sid = SmallVec<[u8; 8]>;
/// Numbers of subscriptions.
type NumbersBySid = HashMap<Sid, u64, foldhash::fast::RandomState>;

#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// Subscriptions that the client has not ended.
    by_sid: NumbersBySid,
    /// The subscriptions by number; a later one has a higher number. Boxed, since half of the places of a map are empty.
    pub(crate) entries: BTreeMap<u64, Box<Entry>>,
    /// The numbers of the entries, by the [key](key_of) of their subject.
    by_subject: BTreeSet<(u64, u64)>,
    next: u64,
    /// Subscriptions before this number were returned by [`next_to_end`](Self::next_to_end).
    ended_before: u64,
    /// Subscriptions that have left their queue groups, and still wait for messages on their way.
    leaving: Vec<u64>,
    pub(crate) parts: ReadySet<Part>,
    /// Parts that had [marked](Part::mark) deliveries.
    marked: Vec<u64>,
}

/// One subscription of the client.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) sid: Sid,
    pub(crate) pattern: SubjectPattern,
    /// The queue group as the client has named it.
    pub(crate) queue: Option<Box<str>>,
    pub(crate) count: DeliveryCount,
    /// Whether the client has been sent an error because a consumer does not push to it.
    pub(crate) has_push_error: bool,
    /// One per instance that the subject covers, or per pattern of a queue group.
    parts: SmallVec<[u64; 1]>,
    _permit: Permit,
}

/// The number of messages a subscription has had, and the most that it may have.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct DeliveryCount {
    delivered: u64,
    max: Option<u64>,
}

impl Subscriptions {
    pub(crate) fn contains(&self, sid: &[u8]) -> bool {
        self.by_sid.contains_key(sid)
    }

    /// Adds a subscription, and returns its number; each of its parts is polled soon.
    pub(crate) fn add(
        &mut self,
        sid: &[u8],
        (pattern, queue): (SubjectPattern, Option<&str>),
        parts: Vec<Subscription>,
        permit: Permit,
    ) -> u64 {
        let number = self.next;
        self.next += 1;
        let keys = parts.into_iter().map(|part| self.parts.insert(Part::new(number, part)));
        let added = Entry {
            sid: sid.into(),
            pattern,
            queue: queue.map(Into::into),
            count: DeliveryCount::default(),
            has_push_error: false,
            parts: keys.collect(),
            _permit: permit,
        };
        self.by_sid.insert(sid.into(), number);
        self.by_subject.insert((key_of(&added.pattern), number));
        self.entries.insert(number, Box::new(added));
        number
    }

    /// Removes the subscriptions that have no part left which may go on, and returns them.
    pub(crate) fn take_denied(&mut self, may_stay: impl Fn(&Subscription) -> bool) -> Vec<Entry> {
        let mut denied: BTreeSet<u64> = self.by_sid.values().copied().collect();
        self.parts.retain(|part| {
            if part.live.as_ref().is_some_and(&may_stay) {
                denied.remove(&part.entry);
            }
            true
        });
        denied.into_iter().filter_map(|number| self.remove(number)).collect()
    }

    pub(crate) fn entry(&mut self, number: u64) -> Option<&mut Entry> {
        self.entries.get_mut(&number).map(|entry| &mut **entry)
    }

    /// The number of a subscription that the client has not ended.
    pub(crate) fn number(&self, sid: &[u8]) -> Option<u64> {
        self.by_sid.get(sid).copied()
    }

    /// Takes a subscription out of its queue group, if it is in one: calls `leave` for each part. Returns the results.
    /// Until it is [finished](Self::finish), it receives messages that were on their way.
    pub(crate) fn leave_queue_group<T>(&mut self, number: u64, leave: impl Fn(&Subscription) -> T) -> Vec<T> {
        let Some(entry) = self.entries.get(&number) else {
            return Vec::new();
        };
        let mut left = Vec::new();
        for key in &entry.parts {
            if let Some(part) = self.parts.get_mut(*key)
                && let Some(subscription) = &part.live
                && subscription.patterns().iter().any(|pattern| pattern.queue().is_some())
            {
                left.push(leave(subscription));
            }
        }
        if !left.is_empty() {
            free_sid(&mut self.by_sid, &entry.sid, number);
            self.leaving.push(number);
        }
        left
    }

    /// Takes a member of a queue group out of it once it was chosen for the last message that it may have, so that the
    /// others get the rest. One whose subject lies in several instances stays until it has had that message.
    pub(crate) fn leave_queue_group_at_limit(&mut self, number: u64) {
        if let Some(entry) = self.entries.get(&number)
            && let Some(left) = entry.count.left()
            && let [part] = entry.parts.as_slice()
            && let Some(part) = self.parts.get_mut(*part)
            && let Some(subscription) = &part.live
        {
            subscription.leave_queue_group_after(left.saturating_sub(part.active.taken.len() as u64));
        }
    }

    /// Whether subscriptions have left their queue groups, and are not finished.
    pub(crate) fn are_leaving(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// [Finishes](Self::finish) the subscriptions that have left their queue groups, unless they still wait for
    /// messages on their way. Returns whether there were any.
    pub(crate) fn finish_left(&mut self, is_waiting: impl Fn(u64) -> bool) -> bool {
        let left: Vec<u64> = self.leaving.extract_if(.., |number| !is_waiting(*number)).collect();
        left.iter().for_each(|number| self.finish(*number));
        !left.is_empty()
    }

    /// Ends a subscription, which still delivers its pending messages.
    pub(crate) fn finish(&mut self, number: u64) {
        let Some(entry) = self.entries.get_mut(&number) else {
            return;
        };
        free_sid(&mut self.by_sid, &entry.sid, number);
        let parts = &mut self.parts;
        entry.parts.retain(|key| {
            let has_rest = parts.get_mut(*key).is_some_and(Part::finish);
            match has_rest {
                true => parts.wake_item(*key),
                false => drop(parts.remove(*key)),
            }
            has_rest
        });
        if entry.parts.is_empty() {
            self.by_subject.remove(&(key_of(&entry.pattern), number));
            self.entries.remove(&number);
        }
    }

    /// The next subscription to end when the connection does, each once.
    pub(crate) fn next_to_end(&mut self) -> Option<u64> {
        let (number, _) = self.entries.range(self.ended_before..).next()?;
        self.ended_before = number + 1;
        Some(*number)
    }

    /// Removes a subscription with all that has arrived for it. Returns false without a subscription.
    pub(crate) fn remove_one(&mut self) -> bool {
        let first = self.entries.first_key_value().map(|(number, _)| *number);
        first.and_then(|number| self.remove(number)).is_some()
    }

    pub(crate) fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.entries.remove(&number)?;
        self.by_subject.remove(&(key_of(&entry.pattern), number));
        free_sid(&mut self.by_sid, &entry.sid, number);
        for part in &entry.parts {
            self.parts.remove(*part);
        }
        Some(*entry)
    }

    /// Removes a part that has no more deliveries. Returns whether the client had not ended its subscription.
    pub(crate) fn remove_part(&mut self, key: u64) -> bool {
        let Some(part) = self.parts.remove(key) else {
            return false;
        };
        if let Some(entry) = self.entries.get_mut(&part.entry) {
            entry.parts.retain(|known| *known != key);
            if entry.parts.is_empty() {
                self.remove(part.entry);
            }
        }
        part.live.is_some()
    }

    /// Whether subscriptions that the client has ended still have deliveries.
    pub(crate) fn is_finishing(&self) -> bool {
        self.entries.len() > self.by_sid.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Marks all deliveries that are ready.
    pub(crate) fn mark(&mut self) {
        // A part that was not woken has none.
        for key in self.parts.woken() {
            if let Some(part) = self.parts.get_mut(key) {
                part.mark(part.unread());
                self.marked.push(key);
            }
        }
    }

    /// Whether no delivery is [marked](Self::mark) any more.
    pub(crate) fn has_delivered_marked(&mut self) -> bool {
        while let Some(key) = self.marked.last() {
            if self.parts.get_mut(*key).is_some_and(|part| part.active.marked > 0) {
                return false;
            }
            self.marked.pop();
        }
        true
    }

    /// The subscription that matches a subject; of several, the most specific one, because a client that receives
    /// everything also has one for its responses.
    pub(crate) fn matching(&self, subject: &[u8]) -> Option<u64> {
        let open = self.all_matching(subject).filter(|(number, _)| self.is_open(*number));
        let closest = open.max_by_key(|(_, entry)| entry.pattern.as_str().len());
        closest.map(|(number, _)| number)
    }

    /// The subscriptions that match a subject. Of those without wildcards, only the matching ones are looked at.
    pub(crate) fn all_matching(&self, subject: &[u8]) -> impl Iterator<Item = (u64, &Entry)> {
        let with_key = |key| self.by_subject.range((key, 0)..=(key, u64::MAX));
        let candidates = with_key(hash(subject)).chain(with_key(WITH_WILDCARDS));
        let entries = candidates.filter_map(|(_, number)| Some((*number, &**self.entries.get(number)?)));
        entries.filter(|(_, entry)| entry.pattern.matches(subject))
    }

    /// Whether there is a subscription with this number that the client has not ended.
    pub(crate) fn is_open(&self, number: u64) -> bool {
        let entry = self.entries.get(&number);
        entry.is_some_and(|entry| self.by_sid.get(&entry.sid[..]) == Some(&number))
    }

    /// The subject of the subscription with the most deliveries.
    pub(crate) fn busiest(&self) -> Option<&str> {
        let busiest = self.entries.values().max_by_key(|entry| entry.count.delivered);
        busiest.map(|entry| entry.pattern.as_str())
    }
}

/// The hash of a subject, or [`WITH_WILDCARDS`].
fn key_of(pattern: &SubjectPattern) -> u64 {
    pattern.only_subject().map_or(WITH_WILDCARDS, hash)
}

fn hash(subject: &[u8]) -> u64 {
    foldhash::fast::FixedState::default()
        .hash_one(subject)
        .max(WITH_WILDCARDS + 1)
}

/// Frees the sid of an ended subscription, unless the client already uses it for another one.
fn free_sid(by_sid: &mut NumbersBySid, sid: &[u8], number: u64) {
    if by_sid.get(sid) == Some(&number) {
        by_sid.remove(sid);
    }
}

impl DeliveryCount {
    /// Counts a delivery. False: it was the last one.
    pub(crate) fn deliver(&mut self) -> bool {
        self.delivered += 1;
        self.may_continue()
    }

    /// Sets the most messages that it may have. False: it has had them already.
    pub(crate) fn limit(&mut self, max: u64) -> bool {
        self.max = Some(max);
        self.may_continue()
    }

    /// How many more messages it may have; `None`: any number.
    fn left(self) -> Option<u64> {
        self.max.map(|max| max.saturating_sub(self.delivered))
    }

    fn may_continue(self) -> bool {
        self.max.is_none_or(|max| self.delivered < max)
    }
}
