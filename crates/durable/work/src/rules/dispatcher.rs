//! The part of an origin in a group: hands out the messages that its node has published, and remembers the answers.
//!
//! The messages are read from the feeds of the node, in order, as they are needed. So however many messages are
//! pending, memory has only the messages that are handed out, are about to be, or wait to be handed out again. When
//! there are too many of them, [`capacity`](Dispatcher::capacity) is zero, and reading waits. Jobs that wait for a retry
//! give up their payloads, if these are on disk.

mod beginning;
mod changing;
mod dead_letters;
mod ends;
mod handing_out;
mod outcomes;
mod queue;
mod reading;
mod removing;
mod storing;
mod unloading;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::views::{GroupFigures, GroupProgress};
use bellwether_message::{Envelope, NodeId, Place, Segment, Source, Timestamp};

pub use self::beginning::{Since, Start};
use self::changing::Earlier;
pub use self::dead_letters::Dead;
pub use self::ends::{JobEnd, MAX_KNOWN_DEAD, MessageOutcome, Withdrawn};
pub use self::handing_out::{HandedOut, JobRef};
pub use self::outcomes::Outcome;
pub(crate) use self::reading::{LARGEST_READ_BYTES, Room};
pub use self::removing::{Removal, Removals};
use crate::rules::ahead::Ahead;
use crate::rules::done_before::DoneBefore;
use crate::rules::job_times::JobTimes;
use crate::rules::now::Now;
use crate::rules::pause::Pause;
use crate::rules::progress::Progress;
use crate::rules::queue::Candidates;
use crate::rules::record::{Changes, Delivered};
use crate::rules::ring_map::RingMap;
use crate::rules::selection::Selection;
use crate::rules::settings::GroupSettings;

/// Hands out the messages of one node to the workers of one group.
#[derive(Debug)]
pub struct Dispatcher {
    settings: GroupSettings,
    selection: Selection,
    /// Patterns from before changes, the oldest first, while messages are left to which they apply.
    earlier: Vec<Earlier>,
    /// `None` without a stream.
    removals: Option<Box<dyn Removals>>,
    progress: Progress,
    /// Messages at the beginning that are left out.
    since: Option<Since>,
    /// `since` as it was at the beginning.
    first_since: Option<Since>,
    /// Whether it has only left out messages so far. Nothing is stored then: the definition has the beginning of the
    /// group, and after a restart, a stored state would not know which messages are left out.
    is_beginning: bool,
    /// Whether messages from before the beginning are missing that may come back. It is stored, because the node may
    /// end after they are back, and before it begins earlier.
    awaits_earlier: bool,
    /// Whether any message was read. Messages that were deleted before were not missed.
    has_begun: bool,
    /// Everything in memory.
    jobs: RingMap<Place, Job>,
    /// Jobs that can be handed out. The oldest is next, so jobs that have failed come before new jobs.
    ready: RingMap<Place, ()>,
    /// Jobs that have a key, if the group has an order.
    lines: Lines,
    /// When something happens to which job if no answer comes. A job that is handed out may be missing: most are
    /// answered before they are listed, and cost nothing here.
    due: BTreeSet<(Duration, Place)>,
    /// End of the time of the first job that was handed out since the last listing. All jobs that are handed out are
    /// listed again then, which happens at most once in `ack_wait`.
    unlisted: Option<Duration>,
    /// Dead letters that are not published yet.
    dead: VecDeque<Place>,
    /// Numbers of the newest messages of a stream that have become dead letters.
    buried: BTreeSet<u64>,
    /// Without a stream: the newest dead letters in an instance on disk, until they were sent again and have ended.
    letters: BTreeSet<Place>,
    /// The newest dead letters that were sent again, whether or not their jobs have ended.
    sent_again: BTreeSet<Place>,
    /// Dead letters that were sent again, and have ended since the last call.
    resolved: Vec<Place>,
    /// How jobs of a step have ended since the last call, by their numbers.
    ends: Vec<(u64, JobEnd)>,
    /// The ends that the log of the process may lack. They are stored and copied with the progress, so a job that has ended
    /// here has its end wherever the group goes on. There is at most one for each open run.
    kept_ends: BTreeMap<u64, JobEnd>,
    /// Number of jobs that are handed out, and number of jobs that wait for their time.
    handed_out: usize,
    delayed: usize,
    /// Number of jobs that are handed out and have a [`removal`](Job::removal).
    dismissed: usize,
    /// Size in bytes of all messages in memory, and of the message that was read last.
    bytes: usize,
    last_bytes: usize,
    /// Size in bytes of the messages that are handed out.
    handed_out_bytes: usize,
    /// At most this many bytes of payloads could be [unloaded](Self::fit_into).
    unloadable: usize,
    /// Whether reading waits, because the jobs that wait for a retry exceed the group's share of the memory.
    lacks_room: bool,
    /// Memory for messages that were read from among many others.
    own: Segment,
    /// Matching messages that are not read yet.
    ahead: Ahead,
    counts: GroupFigures,
    times: JobTimes,
    /// Messages that its queue may be able to remove, since the last call. `None` without a queue.
    candidates: Option<Candidates>,
    /// Up to this number of a stream, a settled message on the group's topics may have been left out, and not done: it was
    /// before the group's beginning, or the group had other patterns. It is stored.
    left_out_last: u64,
    /// Highest number that was handed out of a stream, and the number of deliveries.
    handed_out_last: u64,
    deliveries: u64,
    /// Highest number of a stream that was handed out and has ended. It is stored.
    finished_last: u64,
    /// When the pause of the group ends. `None`: there is none, as far as known.
    pause: Option<Duration>,
    /// Whether most voters of its stream are missing. Another home may hand out the same jobs then, so this one does not.
    pub(crate) lacks_majority: bool,
    /// Changes that are not on disk yet; `None` if the group is kept in memory.
    changes: Option<Changes>,
    /// Deliveries before this node was restarted, of messages that were not read since.
    restored: BTreeMap<Place, Delivered>,
}

#[derive(Debug)]
struct Job {
    envelope: Envelope,
    /// Size in bytes of the payload that the envelope lacks, until it is read again. 0 if it is complete.
    unloaded: usize,
    /// How many times it was handed out.
    deliveries: u32,
    /// The last delivery that ended without an answer: its time was over, or its worker was gone. 0 if there was none.
    late: u32,
    /// Whether an earlier delivery was reported as done after its time. The answer to the present one no longer
    /// matters, but jobs with the same key wait until it ends.
    is_done: bool,
    /// Why the job is not needed any more, although a worker has it.
    removal: Option<Removal>,
    /// Whether a worker has answered that it can never be done.
    has_given_up: bool,
    key: Option<Arc<str>>,
    expires_at: Option<Timestamp>,
    /// The pause until its next delivery, as it is stored. A job that is neither delayed nor handed out has one only if it
    /// was restored with it, and is delayed when its turn comes.
    pause: Option<Pause>,
    stage: Stage,
}

impl Job {
    /// What is stored of the job.
    fn delivered(&self) -> Delivered {
        let to = match &self.stage {
            Stage::HandedOut { to, .. } => Some(to.clone()),
            _ => None,
        };
        let (deliveries, pause) = (self.deliveries, self.pause);
        Delivered { deliveries, to, pause }
    }

    /// The rest of its pause; `None` if it has none, or that is over.
    fn pause_left(&self, now: Now) -> Option<Duration> {
        Some(self.pause?.left(now)).filter(|left| !left.is_zero())
    }
}

#[derive(Debug)]
enum Stage {
    /// The job can be handed out.
    Ready,
    /// An earlier job with the same key is not done.
    Behind,
    /// A node has it for its workers.
    HandedOut {
        to: Arc<Source>,
        since: Duration,
        until: Duration,
    },
    /// The job is handed out again at this time.
    Delayed { until: Duration },
    /// The message is to be published as a dead letter.
    Dead { reason: String },
}

impl Dispatcher {
    /// Creates the dispatcher of a group that begins with the oldest message. `selection` is what the patterns of the
    /// settings stand for.
    pub fn new(settings: GroupSettings, selection: Selection) -> Self {
        Self {
            selection,
            settings,
            progress: Progress::new(Place::FIRST),
            earlier: Vec::new(),
            removals: None,
            since: None,
            first_since: None,
            is_beginning: false,
            awaits_earlier: false,
            has_begun: false,
            jobs: RingMap::default(),
            ready: RingMap::default(),
            lines: Lines::default(),
            due: BTreeSet::new(),
            unlisted: None,
            dead: VecDeque::new(),
            buried: BTreeSet::new(),
            letters: BTreeSet::new(),
            sent_again: BTreeSet::new(),
            resolved: Vec::new(),
            ends: Vec::new(),
            kept_ends: BTreeMap::new(),
            handed_out: 0,
            delayed: 0,
            dismissed: 0,
            bytes: 0,
            last_bytes: 0,
            handed_out_bytes: 0,
            unloadable: 0,
            lacks_room: false,
            own: Segment::default(),
            ahead: Ahead::default(),
            counts: GroupFigures::default(),
            times: JobTimes::default(),
            candidates: None,
            left_out_last: 0,
            handed_out_last: 0,
            deliveries: 0,
            finished_last: 0,
            pause: None,
            lacks_majority: false,
            changes: None,
            restored: BTreeMap::new(),
        }
    }

    /// The settings in force.
    pub fn settings(&self) -> &GroupSettings {
        &self.settings
    }

    /// Time for an answer, the longest if it depends on the delivery.
    pub fn ack_wait(&self) -> Duration {
        let later = self.settings.later_ack_waits.iter().copied();
        later.fold(self.settings.ack_wait, Duration::max)
    }

    /// Whether a message needs no more work.
    pub fn is_done(&self, place: Place) -> bool {
        self.progress.is_settled(place)
    }

    /// All messages that need no more work. `node` has published them.
    pub fn done(&self, node: NodeId) -> DoneBefore {
        DoneBefore::new(node, &self.progress, self.since)
    }

    fn is_last_delivery(&self, deliveries: u32) -> bool {
        self.settings.max_deliveries > 0 && deliveries >= self.settings.max_deliveries
    }

    /// The metrics of the group, without workers and those that depend on retention.
    pub fn metrics(&self) -> GroupFigures {
        let mut metrics = self.counts.clone();
        metrics.pending = self.pending();
        metrics.unacknowledged = self.unacknowledged() as u64;
        metrics.oldest = self.oldest().map(|oldest| oldest.timestamp());
        if self.settings.stream.is_some() {
            let mut progress = GroupProgress::default();
            progress.done = self.progress.next_open(Place::FIRST).seq - 1;
            progress.handed_out = self.handed_out_last.max(progress.done);
            progress.deliveries = self.deliveries;
            let waits = |job: &&Job| job.deliveries > 0 && !matches!(job.stage, Stage::HandedOut { .. });
            progress.again = self.jobs.values().filter(waits).count() as u64;
            metrics.progress = Some(progress);
        }
        metrics
    }

    /// How long the jobs have taken.
    pub fn times(&self) -> &JobTimes {
        &self.times
    }

    /// The oldest message that is not done, among those that were read. It may lack its payload.
    pub fn oldest(&self) -> Option<&Envelope> {
        let oldest = self.jobs.values().find(|job| job.removal.is_none());
        oldest.map(|job| &job.envelope)
    }

    /// Number of messages that were deleted before they were done, at most.
    pub fn deleted(&self) -> u64 {
        self.counts.deleted
    }

    /// Counts messages as deleted that the group has lost in another way.
    pub fn add_deleted(&mut self, messages: u64) {
        self.counts.deleted = self.counts.deleted.saturating_add(messages);
    }

    fn unacknowledged(&self) -> usize {
        self.handed_out.saturating_sub(self.dismissed)
    }

    /// Stops counting a job as handed out.
    fn end_delivery(&mut self, place: Place) {
        self.handed_out -= 1;
        self.handed_out_bytes -= self.jobs.get(&place).map_or(0, |job| job.envelope.cost());
    }

    fn pending(&self) -> u64 {
        (self.jobs.len() - self.handed_out) as u64 + self.ahead.count()
    }
}

/// Jobs with a key, each behind the earlier ones with the same key.
#[derive(Debug, Default)]
struct Lines(HashMap<Arc<str>, Line>);

/// Jobs with the same key.
#[derive(Debug)]
struct Line {
    /// The job that is handed out, or will be next.
    first: Place,
    behind: BTreeSet<Place>,
}

impl Lines {
    /// Adds a job. Returns whether it is the first one with its key.
    fn add(&mut self, key: &Arc<str>, place: Place) -> bool {
        match self.0.get_mut(key) {
            Some(line) => {
                line.behind.insert(place);
                false
            }
            None => {
                let behind = BTreeSet::new();
                self.0.insert(key.clone(), Line { first: place, behind });
                true
            }
        }
    }

    /// Removes a job. Returns the new first job if the removed job was first.
    fn remove(&mut self, key: &Arc<str>, place: Place) -> Option<Place> {
        let line = self.0.get_mut(key)?;
        if line.first != place {
            line.behind.remove(&place);
            return None;
        }
        match line.behind.pop_first() {
            Some(next) => line.first = next,
            None => drop(self.0.remove(key)),
        }
        self.0.get(key).map(|line| line.first)
    }
}

#[cfg(test)]
mod tests;
