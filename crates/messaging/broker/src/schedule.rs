//! The messages that a node publishes later: which are due, and how many there may be.
//!
//! Pure: the time of the host's clock and the time since the node started are passed in. The first may jump. It counts
//! for messages with a fixed time, and for a delay only while nothing else shows how much time has passed.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Draft, Instance, LaterId, Timestamp};

/// Maximum number of messages that a node keeps for later.
pub const MAX_LATER_MESSAGES: usize = 65_536;
/// Maximum total size of the messages kept for later: payloads and headers, and 1 KiB for each message.
pub const MAX_LATER_BYTES: usize = 64 * 1024 * 1024;
/// Maximum time until a message is due.
pub const MAX_LATER_TIME: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Maximum size of a message besides its payload and headers: a topic and other short texts.
const FIXED_BYTES: usize = 1024;
/// Interval at which the host's clock is read again, because it may have been set.
const CLOCK_CHECK: Duration = Duration::from_secs(1);
/// Smallest change of the clock that counts, in milliseconds.
const CLOCK_STEP_MS: u64 = 1000;

/// A message that is published later.
#[derive(Debug, Clone)]
pub struct LaterMessage {
    /// Id by which it is listed and cancelled.
    pub id: LaterId,
    /// The instance to publish in.
    pub instance: Instance,
    /// The message.
    pub draft: Arc<Draft>,
    /// Name of the principal that has published it.
    pub publisher: String,
    /// When it is due, by the host's clock.
    pub due: Timestamp,
    /// The time until then, if the publisher gave a delay instead of a fixed time.
    pub delay: Option<Duration>,
    /// Whether it is stored on disk and survives a restart of the node. False only while the disk is broken.
    pub is_on_disk: bool,
}

/// How much of [`MAX_LATER_MESSAGES`] and [`MAX_LATER_BYTES`] one publisher may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Share {
    /// All that is free.
    All,
    /// Half, so that some is left for others.
    Half,
}

/// The messages of a node that are published later.
#[derive(Debug, Default)]
pub struct Schedule {
    messages: HashMap<LaterId, Entry>,
    /// Messages with a fixed time.
    by_clock: BTreeSet<(Timestamp, LaterId)>,
    /// Messages with a delay, and those that could not be published when they were due, by the time since the node
    /// started.
    by_uptime: BTreeSet<(Duration, LaterId)>,
    /// Ids by instance, topic and idempotency key.
    keys: HashMap<(Instance, String, String), LaterId>,
    bytes: usize,
    /// Number and cost of the messages of each publisher that has some.
    used: HashMap<String, (usize, usize)>,
    /// When the node started, by the clock as it is set now.
    started_at: Option<Timestamp>,
}

#[derive(Debug)]
struct Entry {
    message: LaterMessage,
    /// `None` while it is being published or stored.
    wakes: Option<Wake>,
}

#[derive(Debug, Clone, Copy)]
enum Wake {
    Clock(Timestamp),
    Uptime(Duration),
}

impl LaterMessage {
    fn cost(&self) -> usize {
        self.draft.payload.len() + self.draft.headers.view().as_str().len() + FIXED_BYTES
    }

    fn key(&self) -> Option<(Instance, String, String)> {
        let key = self.draft.headers.view().idempotency_key()?;
        Some((self.instance, self.draft.topic.to_string(), key.to_owned()))
    }
}

impl Schedule {
    /// Whether one more message may be added.
    pub fn has_capacity_for(&self, message: &LaterMessage) -> bool {
        self.messages.len() < MAX_LATER_MESSAGES && self.bytes + message.cost() <= MAX_LATER_BYTES
    }

    /// Whether the publisher of one more message stays within its share.
    pub fn is_within(&self, share: Share, message: &LaterMessage) -> bool {
        let (messages, bytes) = self.used.get(&message.publisher).copied().unwrap_or_default();
        share == Share::All || (messages < MAX_LATER_MESSAGES / 2 && bytes + message.cost() <= MAX_LATER_BYTES / 2)
    }

    /// Adds a message. One with a delay waits for the rest of it by the clock, but never longer than the whole delay.
    pub fn add(&mut self, message: LaterMessage, clock: Timestamp, uptime: Duration) {
        let wake = match message.delay {
            None => Wake::Clock(message.due),
            Some(delay) => Wake::Uptime(uptime + message.due.since(clock).min(delay)),
        };
        self.bytes += message.cost();
        let (messages, bytes) = self.used.entry(message.publisher.clone()).or_default();
        (*messages, *bytes) = (*messages + 1, *bytes + message.cost());
        if let Some(key) = message.key() {
            self.keys.insert(key, message.id);
        }
        let id = message.id;
        let entry = Entry { message, wakes: None };
        self.messages.insert(id, entry);
        self.set_wake(id, wake);
    }

    /// If the clock was set since the last call, corrects when messages with a delay are due by it. Returns whether that
    /// has changed any. Call it at each [pause](Self::pause).
    pub fn follow_clock(&mut self, clock: Timestamp, uptime: Duration) -> bool {
        let started_at = clock.before(uptime);
        let known = *self.started_at.get_or_insert(started_at);
        let step = started_at.as_millis().saturating_sub(known.as_millis());
        if step.unsigned_abs() < CLOCK_STEP_MS {
            return false;
        }
        self.started_at = Some(started_at);
        let messages = self.messages.values_mut().map(|entry| &mut entry.message);
        let mut has_changed = false;
        for message in messages.filter(|message| message.delay.is_some()) {
            message.due = Timestamp::from_millis(message.due.as_millis().saturating_add(step));
            has_changed = true;
        }
        has_changed
    }

    /// Records that a message could not be written.
    pub fn set_in_memory(&mut self, id: LaterId) {
        if let Some(entry) = self.messages.get_mut(&id) {
            entry.message.is_on_disk = false;
        }
    }

    /// Records that all messages are written.
    pub fn set_all_on_disk(&mut self) {
        self.messages
            .values_mut()
            .for_each(|entry| entry.message.is_on_disk = true);
    }

    /// The waiting message with this idempotency key on a topic.
    pub fn with_key(&self, instance: Instance, topic: &str, key: &str) -> Option<&LaterMessage> {
        let id = self.keys.get(&(instance, topic.to_owned(), key.to_owned()))?;
        self.messages.get(id).map(|entry| &entry.message)
    }

    /// Takes the message that has been due for longest, to publish it. It remains in the schedule until it is
    /// [removed](Self::remove) or [postponed](Self::postpone).
    pub fn next_due(&mut self, clock: Timestamp, uptime: Duration) -> Option<LaterMessage> {
        let by_clock = self.by_clock.first().filter(|(due, _)| *due <= clock);
        let by_uptime = self.by_uptime.first().filter(|(due, _)| *due <= uptime);
        let id = match (by_clock, by_uptime) {
            (Some(one), Some(other)) if uptime - other.0 > clock.since(one.0) => other.1,
            (Some(one), _) => one.1,
            (None, other) => other?.1,
        };
        self.clear_wake(id);
        self.messages.get(&id).map(|entry| entry.message.clone())
    }

    /// Publishes a message later than when it was due, because it could not be published.
    pub fn postpone(&mut self, id: LaterId, until: Duration) {
        self.set_wake(id, Wake::Uptime(until));
    }

    /// Removes a message that was published.
    pub fn remove(&mut self, id: LaterId) -> Option<LaterMessage> {
        self.clear_wake(id);
        let message = self.messages.remove(&id)?.message;
        self.bytes -= message.cost();
        if let Some((publisher, (messages @ 2.., bytes))) = self.used.remove_entry(&message.publisher) {
            self.used.insert(publisher, (messages - 1, bytes - message.cost()));
        }
        if let Some(key) = message.key() {
            self.keys.remove(&key);
        }
        Some(message)
    }

    /// The message with this id, unless it is being published already.
    pub fn waiting(&self, id: LaterId) -> Option<&LaterMessage> {
        let entry = self.messages.get(&id).filter(|entry| entry.wakes.is_some())?;
        Some(&entry.message)
    }

    /// All messages that wait to be published.
    pub fn all_waiting(&self) -> impl Iterator<Item = &LaterMessage> {
        let waiting = self.messages.values().filter(|entry| entry.wakes.is_some());
        waiting.map(|entry| &entry.message)
    }

    /// All messages that are not known to be published and stored.
    pub fn all(&self) -> impl Iterator<Item = &LaterMessage> {
        self.messages.values().map(|entry| &entry.message)
    }

    /// Time until the next message is due, or the clock has to be checked; `None` if no message waits.
    pub fn pause(&self, clock: Timestamp, uptime: Duration) -> Option<Duration> {
        let by_clock = self.by_clock.first().map(|(due, _)| due.since(clock));
        let by_uptime = self.by_uptime.first().map(|(due, _)| due.saturating_sub(uptime));
        let due = by_clock.into_iter().chain(by_uptime).min();
        due.map(|due| due.min(CLOCK_CHECK))
    }

    fn set_wake(&mut self, id: LaterId, wake: Wake) {
        self.clear_wake(id);
        let Some(entry) = self.messages.get_mut(&id) else {
            return;
        };
        entry.wakes = Some(wake);
        match wake {
            Wake::Clock(due) => self.by_clock.insert((due, id)),
            Wake::Uptime(due) => self.by_uptime.insert((due, id)),
        };
    }

    fn clear_wake(&mut self, id: LaterId) {
        let entry = self.messages.get_mut(&id);
        match entry.and_then(|entry| entry.wakes.take()) {
            Some(Wake::Clock(due)) => self.by_clock.remove(&(due, id)),
            Some(Wake::Uptime(due)) => self.by_uptime.remove(&(due, id)),
            None => false,
        };
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::{Epoch, Topic};

    use super::*;

    const HOUR: i64 = 3_600_000;

    fn id(number: u64) -> LaterId {
        let epoch = Epoch(1);
        LaterId { epoch, number }
    }

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_millis(ms)
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn message(number: u64, due: i64, delay: Option<Duration>) -> LaterMessage {
        let mut draft = Draft::new(Topic::new("t").unwrap(), "e");
        draft.headers.push("idempotency-key", &number.to_string()).unwrap();
        LaterMessage {
            id: id(number),
            instance: Instance::Events,
            draft: Arc::new(draft),
            publisher: String::new(),
            due: at(due),
            delay,
            is_on_disk: false,
        }
    }

    fn due(schedule: &mut Schedule, clock: i64, uptime: u64) -> Vec<u64> {
        std::iter::from_fn(|| schedule.next_due(at(clock), seconds(uptime)))
            .map(|message| message.id.number)
            .collect()
    }

    #[test]
    fn a_fixed_time_follows_the_clock_and_a_delay_does_not() {
        let mut schedule = Schedule::default();
        schedule.add(message(1, HOUR, None), at(0), seconds(0));
        schedule.add(message(2, 10_000, Some(seconds(10))), at(0), seconds(0));
        assert_eq!(schedule.pause(at(0), seconds(0)), Some(CLOCK_CHECK));
        // The clock is set to two hours later, and then back to the day before.
        assert_eq!(due(&mut schedule, 2 * HOUR, 1), [1]);
        assert_eq!(schedule.pause(at(2 * HOUR), seconds(9)), Some(seconds(1)));
        assert_eq!(due(&mut schedule, -24 * HOUR, 10), [2]);
        assert_eq!(schedule.pause(at(0), seconds(10)), None);
        assert!(schedule.all_waiting().next().is_none() && schedule.all().count() == 2);
    }

    #[test]
    fn after_a_restart_the_clock_determines_the_rest_of_a_delay() {
        let minute = Some(seconds(60));
        for (clock, left) in [(20_000, 40), (HOUR, 0), (-HOUR, 60)] {
            let mut schedule = Schedule::default();
            schedule.add(message(1, 60_000, minute), at(clock), seconds(0));
            let is_due = |schedule: &mut Schedule, uptime| !due(schedule, clock, uptime).is_empty();
            assert!(left == 0 || !is_due(&mut schedule, left - 1), "{clock}");
            assert!(is_due(&mut schedule, left), "{clock}");
        }
    }

    #[test]
    fn the_time_at_which_a_delay_ends_follows_the_clock() {
        let mut schedule = Schedule::default();
        for (number, delay) in [(1, Some(seconds(60))), (2, None)] {
            let mut message = message(number, 60_000, delay);
            message.is_on_disk = true;
            schedule.add(message, at(0), seconds(0));
        }
        let times = |schedule: &Schedule| [1, 2].map(|number| schedule.waiting(id(number)).unwrap().due.as_millis());
        assert!(!schedule.follow_clock(at(0), seconds(0)));
        assert!(
            !schedule.follow_clock(at(10_900), seconds(10)),
            "clocks are never exact"
        );
        assert!(schedule.follow_clock(at(HOUR + 20_000), seconds(20)));
        assert_eq!(times(&schedule), [HOUR + 60_000, 60_000]);
        assert!(!schedule.follow_clock(at(HOUR + 30_000), seconds(30)));
        assert!(schedule.follow_clock(at(40_000), seconds(40)));
        assert_eq!(times(&schedule), [60_000; 2]);
    }

    #[test]
    fn what_is_late_is_published_in_the_order_in_which_it_was_due() {
        let mut schedule = Schedule::default();
        for (number, due) in [(1, 3_000), (2, 1_000), (3, 4_000)] {
            schedule.add(message(number, due, None), at(0), seconds(0));
        }
        schedule.add(message(4, 2_000, Some(seconds(2))), at(0), seconds(0));
        assert_eq!(due(&mut schedule, 10_000, 10), [2, 4, 1, 3]);
        schedule.postpone(id(4), seconds(11));
        assert!(due(&mut schedule, 10_000, 10).is_empty());
        assert_eq!(due(&mut schedule, 10_000, 11), [4]);
    }

    #[test]
    fn a_message_is_found_by_its_key_until_it_is_removed() {
        let mut schedule = Schedule::default();
        schedule.add(message(7, HOUR, None), at(0), seconds(0));
        let found = |schedule: &Schedule| schedule.with_key(Instance::Events, "t", "7").map(|message| message.id);
        assert_eq!(found(&schedule), Some(id(7)));
        assert!(schedule.waiting(id(7)).is_some());
        assert_eq!(due(&mut schedule, HOUR, 0), [7]);
        assert!(schedule.waiting(id(7)).is_none(), "too late to cancel it");
        assert_eq!(found(&schedule), Some(id(7)));
        assert!(schedule.remove(id(7)).is_some() && schedule.remove(id(7)).is_none());
        assert_eq!((found(&schedule), schedule.bytes), (None, 0));
    }

    #[test]
    fn the_size_is_bounded() {
        let mut schedule = Schedule::default();
        let mut large = message(1, HOUR, None);
        Arc::make_mut(&mut large.draft).payload = vec![0; MAX_LATER_BYTES / 2];
        assert!(schedule.has_capacity_for(&large));
        schedule.add(large.clone(), at(0), seconds(0));
        assert!(!schedule.has_capacity_for(&large));
        assert!(schedule.has_capacity_for(&message(2, HOUR, None)));
    }
}
