//! Selects the messages of its node that a dispatcher takes, and how many at a time.

use bellwether_message::{Envelope, Epoch, Place};

use super::{Dispatcher, Job, Stage};
use crate::rules::ahead::Ahead;
use crate::rules::job::place_of;
use crate::rules::now::Now;

/// Maximum number of messages read ahead of the workers: more than they finish at full speed while the next ones are
/// read from disk. All others stay in the backlog or on disk.
pub(super) const MAX_WAITING: usize = 4_096;
/// Average size in bytes of the messages in memory above which only half of [`MAX_WAITING`] are read ahead. A node may
/// have a thousand groups.
const SMALL_BYTES: usize = 512;
/// Maximum number of jobs that wait for their time to be handed out again. When it is reached, no more messages are
/// read.
const MAX_DELAYED: usize = 16_384;
/// Maximum size in bytes of all messages in memory. When it is reached, no more are read.
pub(super) const MAX_BYTES: usize = 64 * 1024 * 1024;
/// Messages share memory with their neighbours. If fewer than this, or less than half, of the messages that were read
/// together are taken, they are copied: they would keep much more alive than their own size.
const DENSE: usize = 16;
/// Size in bytes of one read while memory is ample, and while it is short.
pub(crate) const LARGEST_READ_BYTES: usize = 4 * 1024 * 1024;
pub(super) const SHORT_READ_BYTES: usize = 64 * 1024;

/// How much memory the groups of a node leave together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room {
    Ample,
    /// Groups read only what their workers take at once, and nothing while more than these bytes wait for a retry.
    Short(usize),
    /// Also, a group that would exceed these bytes waits for the jobs that it has handed out.
    Share(usize),
}

impl Room {
    /// Bytes that a group may have in jobs that wait for a retry.
    pub(super) fn for_retries(self) -> usize {
        match self {
            Self::Ample => MAX_BYTES,
            Self::Short(share) | Self::Share(share) => share,
        }
    }
}

impl Dispatcher {
    /// Number of messages that may be read now.
    pub fn capacity(&self) -> usize {
        let waiting = self.jobs.len() - self.handed_out - self.delayed;
        let max = match self.bytes <= SMALL_BYTES * self.jobs.len() {
            true => MAX_WAITING,
            false => MAX_WAITING / 2,
        };
        match self.delayed < MAX_DELAYED && self.bytes < MAX_BYTES {
            true => max.saturating_sub(waiting),
            false => 0,
        }
    }

    /// Whether it is time to read further messages. Not for each one that is handed out, as long as there are others,
    /// but long before the last one.
    pub fn wants_messages(&self) -> bool {
        let capacity = self.capacity();
        capacity >= MAX_WAITING / 4 || (capacity > 0 && self.ready.is_empty())
    }

    /// Number of messages to read, if it is [time](Self::wants_messages) for that and there is room. A group with jobs to hand
    /// out or to be answered is woken by these. A group that [lacks room](Self::lacks_room) has to ask again from time to time.
    pub(crate) fn to_read(&self, room: Room) -> Option<usize> {
        let most = match room {
            Room::Ample => usize::MAX,
            _ if !self.ready.is_empty() || self.lacks_room => return None,
            Room::Share(share) if self.handed_out > 0 && self.bytes + self.last_bytes > share => return None,
            _ => SHORT_READ_BYTES.checked_div(self.last_bytes).unwrap_or_default().max(1),
        };
        self.wants_messages().then(|| self.capacity().min(most))
    }

    /// Size in bytes of all messages in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The first place from `place` on whose message has to be read.
    pub fn next_to_read(&self, place: Place) -> Place {
        self.progress.next_open(place)
    }

    /// Takes messages that were read, in the order of their feed. Messages that do not match count as done.
    pub fn on_read(&mut self, envelopes: &[Envelope], now: Now) {
        self.has_begun = true;
        let mut wanted = Vec::new();
        // The current run of consecutive messages that need no work (epoch, first and last seq), settled as one range.
        let mut passed: Option<(Epoch, u64, u64)> = None;
        for envelope in envelopes {
            let place = place_of(envelope);
            if self.progress.is_settled(place) || self.jobs.contains_key(&place) {
                continue;
            }
            if self.since.is_some_and(|since| since.is_over(envelope)) {
                (self.since, self.is_beginning) = (None, false);
            }
            let matches = self.selects(place, envelope);
            if matches {
                self.ahead.take();
            }
            if (matches && self.since.is_none()) || self.progress.is_again(place) {
                wanted.push(envelope);
                continue;
            }
            if self.since.is_some() {
                self.note_left_out(place.seq);
            }
            match &mut passed {
                Some((epoch, _, last)) if *epoch == place.epoch && *last + 1 == place.seq => *last = place.seq,
                _ => {
                    let before = passed.replace((place.epoch, place.seq, place.seq));
                    self.pass(before);
                }
            }
        }
        self.pass(passed);
        let is_dense = wanted.len() >= DENSE && wanted.len() >= envelopes.len() / 2;
        for envelope in wanted {
            let envelope = if is_dense {
                envelope.clone()
            } else {
                self.apart(envelope)
            };
            self.add(envelope, now);
        }
        if let Some(last) = envelopes.last() {
            self.ahead.pass(place_of(last));
        }
    }

    /// Takes messages of a stream, which were selected from all between the number `first` and `through`.
    pub fn on_read_of_stream(&mut self, first: u64, envelopes: &[Envelope], through: u64, now: Now) {
        let (epoch, mut next) = (Place::FIRST.epoch, first);
        for number in envelopes.iter().map(Envelope::seq) {
            self.settle_range(epoch, next, number.saturating_sub(1));
            next = number.saturating_add(1);
        }
        self.settle_range(epoch, next, through);
        // Up to this number, the stream has also left out messages on the group's topics: all but the newest of each.
        let newest_through = self.settings.newest_through.unwrap_or_default();
        self.release(first, through.min(newest_through));
        self.on_read(envelopes, now);
        self.ahead.pass(Place { epoch, seq: through });
    }

    /// Takes the messages that a spool has from `first` to the seq `last`. The others match no pattern.
    pub fn on_read_of_spool(&mut self, first: Place, envelopes: &[Envelope], last: u64, now: Now) {
        self.on_read(envelopes, now);
        let mut next = first;
        for seq in envelopes.iter().map(Envelope::seq).chain([last + 1]) {
            if seq > next.seq {
                self.pass_others(next, seq - 1);
            }
            next.seq = seq + 1;
        }
    }

    /// Sets how many messages wait behind those that were read. `last` is the last one that was counted.
    pub fn set_ahead(&mut self, last: Place, messages: u64) {
        self.ahead = Ahead::default();
        self.ahead.add(last, messages);
    }

    /// Number of messages that need no more work, from a place to the seq `last` of the same epoch.
    pub fn count_done(&self, first: Place, last: u64) -> u64 {
        self.progress.count_settled(first.epoch, first.seq, last)
    }

    /// Whether anything was read since the group was created or rewound.
    pub fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Passes messages that match no pattern, without reading them: from `first` to the seq `last` of the same epoch.
    /// Everything before them was read.
    pub fn pass_others(&mut self, first: Place, last: u64) {
        self.has_begun = true;
        let end = Place { seq: last, ..first };
        let until = self.since.and_then(|since| since.until);
        if until.is_some_and(|until| end > until) {
            (self.since, self.is_beginning) = (None, false);
        }
        self.ahead.pass(end);
        // Dead letters that are worked on again match no pattern either, but are not done.
        let (_, _, again) = self.progress.parts();
        let again: Vec<u64> = again.range(first..=end).map(|place| place.seq).collect();
        let mut next = first.seq;
        for seq in again {
            self.settle_range(first.epoch, next, seq - 1);
            next = seq + 1;
        }
        self.settle_range(first.epoch, next, last);
    }

    /// Counts messages that are published and not read yet, in the order of their feed.
    pub fn count_ahead(&mut self, envelopes: &[Envelope]) {
        let Some(last) = envelopes.last().map(place_of) else {
            return;
        };
        let open = envelopes.iter().filter(|envelope| {
            let place = place_of(envelope);
            self.selects(place, envelope) && !self.progress.is_settled(place)
        });
        let open = open.count() as u64;
        self.ahead.add(last, open);
    }

    /// Records that messages were deleted before they were read. Returns how many of them may have been wanted.
    pub fn on_deleted(&mut self, epoch: Epoch, first: u64, last: u64) -> u64 {
        let settled = self.progress.count_settled(epoch, first, last);
        let lost = match self.has_begun {
            true => (last + 1).saturating_sub(first).saturating_sub(settled),
            false => 0,
        };
        self.counts.deleted += lost;
        self.settle_range(epoch, first, last);
        self.ahead.pass(Place { epoch, seq: last });
        lost
    }

    /// Forgets earlier epochs in which everything is done. Reading continues at `reading`.
    pub fn forget_done(&mut self, reading: Place) {
        let oldest = self.jobs.first().map_or(reading, |(place, _)| place);
        self.progress.forget_before(oldest.min(reading));
        self.earlier.retain(|earlier| earlier.through >= oldest.min(reading));
    }

    /// Lets a dead letter of this node be worked on.
    pub fn send_again(&mut self, envelope: Envelope, now: Now) {
        let place = place_of(&envelope);
        if !self.jobs.contains_key(&place) {
            self.is_beginning = false;
            self.progress.add_again(place);
            self.note_sent_again(place);
            if let Some(changes) = &mut self.changes {
                changes.on_again(place);
            }
            self.add(envelope, now);
        }
    }

    /// Copies a message if it would keep much more memory alive than its own size.
    pub(super) fn apart(&mut self, envelope: &Envelope) -> Envelope {
        match envelope.cost() < envelope.piece().bytes / 2 {
            true => envelope.moved_to(&mut self.own),
            false => envelope.clone(),
        }
    }

    fn pass(&mut self, passed: Option<(Epoch, u64, u64)>) {
        if let Some((epoch, first, last)) = passed {
            self.settle_range(epoch, first, last);
            self.release(first, last);
        }
    }

    fn add(&mut self, envelope: Envelope, now: Now) {
        let place = place_of(&envelope);
        // A dead letter is sent again to be worked on, however late that is.
        let expires_at = match envelope.may_expire() && !self.progress.is_again(place) {
            true => envelope.head().headers().expires_at(),
            false => None,
        };
        if expires_at.is_some_and(|at| at <= now.time) {
            self.note_finished(place);
            return self.settle_range(place.epoch, place.seq, place.seq);
        }
        let key = self.key_of(&envelope);
        let is_first = key.as_ref().is_none_or(|key| self.lines.add(key, place));
        let before = self.restored.remove(&place);
        let (deliveries, pause) = before
            .as_ref()
            .map_or((0, None), |before| (before.deliveries, before.pause));
        self.last_bytes = envelope.cost();
        self.bytes += self.last_bytes;
        let own = envelope.source().clone();
        let job = Job {
            envelope,
            unloaded: 0,
            deliveries,
            late: 0,
            is_done: false,
            removal: None,
            has_given_up: false,
            key,
            expires_at,
            pause,
            stage: if is_first { Stage::Ready } else { Stage::Behind },
        };
        let left = job.pause_left(now);
        if !is_first && self.delayed > 0 {
            self.unloadable += job.unloadable();
        }
        self.jobs.insert(place, job);
        if !is_first {
            return;
        }
        // A node that had the job when this node was restarted may still work on it. The workers of this node do not, but
        // their time for an answer goes on if it is a pause.
        match before
            .and_then(|before| before.to)
            .filter(|to| to.node != own.node || left.is_some())
        {
            Some(to) => self.set_handed_out(place, &to, now),
            None if self.is_last_delivery(deliveries) => {
                self.set_dead(place, "the node was restarted after the last delivery".to_owned());
            }
            None => match left {
                Some(left) => self.delay(place, left, now),
                None => drop(self.ready.insert(place, ())),
            },
        }
    }
}
