//! One pattern group in a catch-up: which messages of each epoch it wants, and what it is told instead of the others.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{
    Broker, Delivery, Earlier, EpochEnded, Gap, GapCause, Located, Missed, Moment, Waiting, unknown_end,
};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, Place, Source, Timestamp};

use super::{History, begun_at};

/// The clocks by which two hosts measure elapsed time differ by at most one part in this many.
const DRIFT_ONE_IN: u32 = 5_000;
/// If this host's wall clock has advanced by this much more than its uptime, the host may have been suspended.
const SUSPENDED_FROM: Duration = Duration::from_secs(2);
/// Of a node that was unknown, an epoch is reported if it ended up to this long before the group began, by the node's
/// clock. That clock may have been an hour off in either direction.
const CLOCK_MARGIN: Duration = Duration::from_secs(2 * 3600);

/// The state of one waiting group.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) waiting: Waiting,
    /// The first place that is wanted of earlier epochs, and the time by the node's clock at which the group began, if that
    /// may be later than the place.
    stored: Option<(Place, Option<Timestamp>)>,
    /// What is wanted of the present epoch, until that is read.
    present: Option<Wanted>,
    /// Seqs of the present epoch that may be missing, and are not fetched.
    doubtful: Range<u64>,
    /// Earlier epochs that have to be read or reported, the oldest first.
    unread: Vec<Epoch>,
    /// The epoch that is being read, and what is wanted of it.
    reading: Option<(Epoch, Wanted)>,
    /// The deliveries that the group gets next.
    out: Vec<Delivery>,
    /// The last earlier epoch that has an item in `out`, or has had one.
    mentioned: Option<Epoch>,
}

/// The messages that are wanted of one epoch.
#[derive(Debug)]
struct Wanted {
    seqs: Range<u64>,
    /// Set until the first message from the beginning of the group on has come.
    search: Option<Search>,
}

/// The search for the first message that was published after the group began.
#[derive(Debug)]
struct Search {
    time: Timestamp,
    /// Messages after this seq are wanted whatever their time is. `None` in an earlier epoch: the clock may have been set
    /// since, so the messages that are passed over become a gap.
    until: Option<u64>,
    /// A gap that counts unless a message after it is too old as well.
    gap: Option<Gap>,
}

impl Reader {
    pub(super) fn new(waiting: Waiting, history: Option<&History>, now: Moment) -> Self {
        let missed = waiting.missed.clone();
        let mut this = Self {
            waiting,
            stored: None,
            present: None,
            doubtful: missed.seqs.clone(),
            unread: Vec::new(),
            reading: None,
            out: Vec::new(),
            mentioned: None,
        };
        let elapsed = now.uptime.saturating_sub(missed.since.uptime);
        let by_clock = now.time.since(missed.since.time);
        let at_most = if by_clock > elapsed + SUSPENDED_FROM {
            by_clock
        } else {
            elapsed
        };
        let locate = |age: Duration| history?.timeline.locate(age + age / DRIFT_ONE_IN);
        match history.zip(locate(elapsed).zip(locate(at_most))) {
            Some((history, (began, earliest))) => {
                // After a further restart, the timeline is that of another feed.
                if history.epoch == missed.source.epoch {
                    this.plan_present(began, earliest);
                }
                this.plan_earlier(history, began, earliest);
            }
            None => {
                this.stored = match missed.earlier {
                    Earlier::None | Earlier::Any => None,
                    Earlier::Rest(last) => Some((Place::after(last.epoch, last.seq), None)),
                    Earlier::After(epoch) | Earlier::Unread(Place { epoch, .. }) => {
                        Some((Place::of_epoch(epoch.next()), None))
                    }
                };
            }
        }
        this.stored.take_if(|(first, _)| first.epoch >= missed.source.epoch);
        if is_planted(Planted::MissedEpochForgotten) {
            (this.stored, this.unread) = (None, Vec::new());
        }
        // Other members may have got the messages.
        if let Some(queue) = this.waiting.patterns.iter().find(|pattern| pattern.queue().is_some()) {
            if let Some(wanted) = this.present.take() {
                this.doubtful = this.doubtful.start.min(wanted.seqs.start)..wanted.seqs.end;
            }
            let present = history.filter(|history| history.epoch == missed.source.epoch);
            if let Some(last) = present.and_then(|history| history.unchosen.get(queue.as_str())) {
                this.doubtful.end = this.doubtful.end.min(last.saturating_add(1));
            }
            this.stored = None;
        }
        this
    }

    /// `began` is where the node was when the group began. If this host was suspended since, that may be as early as
    /// `earliest`.
    fn plan_present(&mut self, began: Located, earliest: Located) {
        let seqs = &self.waiting.missed.seqs;
        let after = |seq: u64| seq.saturating_add(1).max(seqs.start).min(seqs.end);
        let (first, search) = match began {
            Located::BeforeEpoch(_) => (0, None),
            Located::InEpoch { before, until, time } => {
                let search = time.map(|time| Search::new(time, Some(until)));
                (if search.is_some() { before } else { until }, search)
            }
        };
        let certainly_before = match earliest {
            Located::BeforeEpoch(_) => 0,
            Located::InEpoch { before, .. } => before,
        };
        self.doubtful = after(certainly_before)..after(first);
        // With a doubt about the moment, no message after the doubtful ones is passed over.
        let search = search.filter(|_| began == earliest);
        let seqs = after(first)..seqs.end;
        self.present = (!seqs.is_empty()).then_some(Wanted { seqs, search });
    }

    fn plan_earlier(&mut self, history: &History, began: Located, earliest: Located) {
        let time_of = |located| match located {
            Located::BeforeEpoch(time) => Some(time),
            Located::InEpoch { .. } => None,
        };
        let Missed { source, earlier, .. } = &self.waiting.missed;
        let (first, listed_from, time) = match (*earlier, time_of(earliest)) {
            (Earlier::Rest(last), _) => (Some(Place::after(last.epoch, last.seq)), last.epoch.next(), None),
            (Earlier::None, _) | (_, None) => return,
            (Earlier::After(epoch), _) => (
                time_of(began).map(|_| Place::of_epoch(epoch.next())),
                epoch.next(),
                time_of(began),
            ),
            (Earlier::Unread(last), _) => {
                let first = time_of(began).map(|_| Place::after(last.epoch, last.seq));
                (first, last.epoch.next(), time_of(began))
            }
            (Earlier::Any, Some(time)) => {
                let surely_past = begun_at(time.before(CLOCK_MARGIN));
                let oldest = history.earlier.iter().rfind(|epoch| **epoch <= surely_past);
                (
                    time_of(began).map(|_| Place::FIRST),
                    oldest.copied().unwrap_or_default(),
                    time_of(began),
                )
            }
        };
        let listed = history.earlier.iter().copied();
        self.unread = listed
            .filter(|epoch| (listed_from..source.epoch).contains(epoch))
            .collect();
        // No search is needed if all wanted epochs began after the group.
        let time = time.filter(|time| first.is_some_and(|first| first.epoch < begun_at(*time)));
        self.stored = first.filter(|_| history.is_stored).map(|first| (first, time));
    }

    /// The first place to fetch, and the time from which on messages are wanted there. `None` if nothing is to be fetched.
    pub(super) fn start(&self) -> Option<(Place, Option<Timestamp>)> {
        let epoch = self.waiting.missed.source.epoch;
        let present = self.present.as_ref().map(|wanted| wanted.seqs.start);
        self.stored.or(present.map(|seq| (Place { epoch, seq }, None)))
    }

    /// The last seq to fetch of the present epoch; 0 if there is none.
    pub(super) fn through(&self) -> u64 {
        let missed = &self.waiting.missed;
        let is_reading = self
            .reading
            .as_ref()
            .is_some_and(|(epoch, _)| *epoch == missed.source.epoch);
        match self.present.is_some() || is_reading {
            true => missed.seqs.end - 1,
            false => 0,
        }
    }

    /// Goes on to a later epoch. The epochs before it that were not read are reported.
    pub(super) fn enter(&mut self, epoch: Epoch) {
        let Missed { source, instance, .. } = &self.waiting.missed;
        for unread in self.unread.iter().filter(|unread| **unread < epoch) {
            if self.mentioned < Some(*unread) {
                self.out
                    .push(unknown_end(&source.node, *instance, Place { epoch: *unread, seq: 0 }));
                self.mentioned = Some(*unread);
            }
        }
        let wanted = if epoch == source.epoch {
            self.push_gap(epoch, self.doubtful.clone());
            self.present.take()
        } else {
            let stored = self.stored.filter(|(first, _)| first.epoch <= epoch);
            stored.map(|(first, time)| Wanted {
                seqs: if first.epoch == epoch { first.seq } else { 1 }..u64::MAX,
                search: time
                    .filter(|time| epoch < begun_at(*time))
                    .map(|time| Search::new(time, None)),
            })
        };
        self.reading = wanted.map(|wanted| (epoch, wanted));
    }

    /// Takes the next message or gap of the epoch that is being read.
    pub(super) fn take(&mut self, delivery: &Delivery) {
        let (Some((epoch, wanted)), Some((source, first, last))) = (&mut self.reading, delivery.extent()) else {
            return;
        };
        let (epoch, before) = (*epoch, wanted.seqs.start);
        let (first, last) = (first.max(before), last.min(wanted.seqs.end - 1));
        if first > last {
            return;
        }
        let mut passed_over = before..before;
        let delivery = match (delivery, &mut wanted.search) {
            (Delivery::Gap(gap), search) => {
                let mut gap = Gap::up_to(source.clone(), gap.instance, first, last, gap.cause);
                if let Some(search) = search {
                    let first = search.gap.as_ref().map_or(first, |earlier| earlier.first);
                    gap = Gap::up_to(gap.source, gap.instance, first, last, gap.cause);
                    return search.gap = Some(gap);
                }
                Delivery::Gap(gap)
            }
            (Delivery::Message(message), Some(search)) => {
                if message.timestamp() < search.time && search.until.is_none_or(|until| first <= until) {
                    return search.gap = None;
                }
                match search.until {
                    Some(_) => self.out.extend(search.gap.take().map(Delivery::Gap)),
                    None => passed_over.end = first,
                }
                delivery.clone()
            }
            _ => delivery.clone(),
        };
        // So a message that matches several patterns is taken once.
        (wanted.seqs.start, wanted.search) = (last + 1, None);
        self.push_gap(epoch, passed_over);
        self.push(epoch, delivery);
    }

    /// Records that the epoch that is being read has no more than the seqs up to `last`.
    pub(super) fn on_end(&mut self, last: u64, is_cut: bool) {
        let Some((epoch, wanted)) = self.reading.take() else {
            return;
        };
        let missed = &self.waiting.missed;
        if epoch == missed.source.epoch {
            return self
                .out
                .extend(wanted.search.and_then(|search| search.gap).map(Delivery::Gap));
        }
        let is_reported = matches!(missed.earlier, Earlier::Rest(last) | Earlier::Unread(last) if last.epoch == epoch);
        // If nothing was found, the end is reported as unknown, or was.
        if wanted.search.is_none() && (self.mentioned == Some(epoch) || !is_reported) {
            let ended = EpochEnded {
                source: self.source_in(epoch),
                instance: missed.instance,
                last_seq: last,
                tail_unknown: is_cut,
            };
            self.push(epoch, Delivery::EpochEnded(ended));
        }
    }

    fn push_gap(&mut self, epoch: Epoch, seqs: Range<u64>) {
        if !seqs.is_empty() {
            let (source, instance) = (self.source_in(epoch), self.waiting.missed.instance);
            let gap = Gap::up_to(source, instance, seqs.start, seqs.end - 1, GapCause::Unreachable);
            self.push(epoch, Delivery::Gap(gap));
        }
    }

    fn push(&mut self, epoch: Epoch, delivery: Delivery) {
        self.out.push(delivery);
        if epoch < self.waiting.missed.source.epoch {
            self.mentioned = Some(epoch);
        }
    }

    fn source_in(&self, epoch: Epoch) -> Arc<Source> {
        let node = self.waiting.missed.source.node.clone();
        Arc::new(Source { node, epoch })
    }

    /// Passes the deliveries so far to the group. If it waits no longer, they are dropped, and their epochs stay unread.
    pub(super) fn flush(&mut self, broker: &Broker) {
        if !self.out.is_empty() && broker.deliver_missed(&self.waiting, std::mem::take(&mut self.out)) {
            self.unread.retain(|unread| self.mentioned < Some(*unread));
        }
    }

    pub(super) fn end(mut self, is_complete: bool, broker: &Broker) {
        self.flush(broker);
        broker.end_catch_up(&self.waiting, is_complete, &self.unread);
    }
}

impl Search {
    fn new(time: Timestamp, until: Option<u64>) -> Self {
        Self { time, until, gap: None }
    }
}
