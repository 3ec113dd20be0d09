//! The records that an origin keeps on disk of a group: messages that are done, and messages that workers have.
//!
//! Records are added with each change, and replaced by the whole state from time to time. If some are lost or come
//! twice, messages are only worked on again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bellwether_message::codec::{self, Decode, Encode};
use bellwether_message::{Epoch, NodeId, Pattern, Place, Source};
use bellwether_streams::Ranges;

use crate::rules::dispatcher::JobEnd;
use crate::rules::pause::Pause;
use crate::rules::ring_map::RingMap;
use crate::rules::settings::MAX_UNACKNOWLEDGED;

/// Maximum number of changes that are collected. If the disk is slower, the whole state is written instead.
const MAX_CHANGES: usize = 16_384;
/// Maximum number of messages in a `HandedOut` record that is written: well below [`MAX_READ_RANGE`].
const MAX_WRITTEN_RANGE: u64 = 16_384;
/// Maximum number of messages that are read of a `HandedOut` record, so that it cannot take unbounded memory. Earlier
/// releases write one record for all jobs in memory: those that workers have, and fewer that wait.
const MAX_READ_RANGE: u64 = 2 * MAX_UNACKNOWLEDGED as u64;

/// One record. Later versions can add kinds and fields; a node skips unknown ones.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum Record {
    /// The first record: by the change of its definition with this number, the group has begun at this place.
    Begin(u64, Place),
    /// Messages that need no more work: epoch, first and last seq.
    Done(Epoch, u64, u64),
    /// Messages that were handed out this many times: epoch, first and last seq, deliveries. A node with this name and
    /// epoch has them; without a name, they wait.
    HandedOut(Epoch, u64, u64, u32, String, Epoch),
    /// The dead letter at this place is worked on again.
    Again(Place),
    /// Messages from before the beginning were missing, and may have come back since.
    AwaitsEarlier,
    /// Whether the message of a stream with this number is a dead letter. False once that was sent again, and is done.
    Dead(u64, bool),
    /// Digest of the settings that have selected the messages of a stream.
    Selection(u64),
    /// Highest number of a stream that was handed out and has ended.
    FinishedLast(u64),
    /// The messages up to this place are selected by these patterns, which the group had before a change.
    EarlierPatterns(Place, Vec<String>),
    /// Messages that are not handed out again before a time: epoch, first and last seq, that time in milliseconds since 1970,
    /// and the length of the pause in milliseconds. It follows their `HandedOut`, and applies until their next one.
    Due(Epoch, u64, u64, i64, u32),
    /// How the job of a step with this number has ended. The log of its process may not have that yet.
    Ended(u64, JobEnd),
    /// Whether the dead letter at this place, in an instance on disk, is open. False once it was sent again, and has ended.
    Letter(Place, bool),
    /// Up to this number of a stream, `Done` may include messages on the group's topics that no worker has had.
    LeftOutLast(u64),
    /// The dead letter at this place was sent again. Unlike `Again`, this stays true after its job has ended.
    SentAgain(Place),
}

impl Record {
    /// Encodes a record.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        codec::encode_into(self, &mut bytes).expect("numbers and short texts always encode");
        bytes
    }

    /// The record with another epoch of its messages: the present epoch may have taken over the messages of an earlier
    /// one.
    #[must_use]
    pub fn with_epoch(mut self, change: impl Fn(Epoch) -> Epoch) -> Self {
        match &mut self {
            Self::Begin(_, Place { epoch, .. })
            | Self::Done(epoch, ..)
            | Self::HandedOut(epoch, ..)
            | Self::Due(epoch, ..)
            | Self::EarlierPatterns(Place { epoch, .. }, _)
            | Self::Letter(Place { epoch, .. }, _)
            | Self::SentAgain(Place { epoch, .. })
            | Self::Again(Place { epoch, .. }) => *epoch = change(*epoch),
            Self::AwaitsEarlier
            | Self::Dead(..)
            | Self::Selection(_)
            | Self::FinishedLast(_)
            | Self::Ended(..)
            | Self::LeftOutLast(_) => {}
        }
        self
    }

    /// Decodes a record; `None` if it is damaged or of a later version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode_known(bytes).ok().flatten()
    }
}

/// The number of deliveries of a message, the node that has it, and the pause until its next delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Delivered {
    pub(crate) deliveries: u32,
    pub(crate) to: Option<Arc<Source>>,
    pub(crate) pause: Option<Pause>,
}

/// Changes that are not on disk yet.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    done: BTreeMap<Epoch, Ranges>,
    delivered: RingMap<Place, Delivered>,
    again: Vec<Place>,
    sent_again: Vec<Place>,
    dead: BTreeMap<u64, bool>,
    letters: BTreeMap<Place, bool>,
    ends: Vec<(u64, JobEnd)>,
    finished_last: Option<u64>,
    /// Whether the whole state has to be written, because there were too many changes, or the group began again.
    needs_all: bool,
}

impl Changes {
    pub(crate) fn all() -> Self {
        Self {
            needs_all: true,
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.needs_all && self.done.is_empty() && self.len() == 0
    }

    pub(crate) fn on_done(&mut self, epoch: Epoch, first: u64, last: u64) {
        self.done.entry(epoch).or_default().insert(first, last);
        // `Again` records are written after the `Done` records, so they would open a finished letter once more.
        self.again
            .retain(|place| place.epoch != epoch || !(first..=last).contains(&place.seq));
        if first == last {
            self.delivered.remove(&Place { epoch, seq: first });
        }
    }

    pub(crate) fn on_delivered(&mut self, place: Place, delivered: Delivered) {
        self.delivered.insert(place, delivered);
        self.check_size();
    }

    pub(crate) fn on_again(&mut self, place: Place) {
        self.again.push(place);
        self.sent_again.push(place);
        self.check_size();
    }

    pub(crate) fn on_dead(&mut self, number: u64, is_dead: bool) {
        self.dead.insert(number, is_dead);
        self.check_size();
    }

    pub(crate) fn on_letter(&mut self, letter: Place, is_open: bool) {
        self.letters.insert(letter, is_open);
        self.check_size();
    }

    pub(crate) fn on_end(&mut self, number: u64, end: JobEnd) {
        self.ends.push((number, end));
        self.check_size();
    }

    pub(crate) fn on_finished_last(&mut self, number: u64) {
        self.finished_last = Some(number);
    }

    /// Number of changes that are not in ranges.
    fn len(&self) -> usize {
        let listed =
            self.delivered.len() + self.sent_again.len() + self.dead.len() + self.letters.len() + self.ends.len();
        listed + usize::from(self.finished_last.is_some())
    }

    fn check_size(&mut self) {
        if self.len() > MAX_CHANGES {
            *self = Self::all();
        }
    }

    /// Returns the records of all changes; `None` if the whole state has to be written.
    pub(crate) fn take(&mut self) -> Option<Vec<Record>> {
        let changes = std::mem::take(self);
        let delivered = changes.delivered.iter();
        let delivered = delivered.map(|(place, known)| (place, known.clone()));
        // The records of dead letters and ends come before the `Done` records: if a crash cuts the write short, a dead letter
        // must not count as done, and a step must not lack its end.
        let letters = changes
            .letters
            .iter()
            .map(|(letter, is_open)| Record::Letter(*letter, *is_open));
        let dead = changes
            .dead
            .iter()
            .map(|(number, is_dead)| Record::Dead(*number, *is_dead));
        let ends = changes.ends.into_iter().map(|(number, end)| Record::Ended(number, end));
        let first = dead
            .chain(letters)
            .chain(changes.sent_again.into_iter().map(Record::SentAgain))
            .chain(ends)
            .chain(changes.finished_last.map(Record::FinishedLast));
        (!changes.needs_all).then(|| first.chain(records(delivered, &changes.done, changes.again)).collect())
    }
}

/// The records of a state. Of messages that follow each other and share the rest, there is one.
pub(crate) fn records<'a>(
    delivered: impl IntoIterator<Item = (Place, Delivered)>,
    done: impl IntoIterator<Item = (&'a Epoch, &'a Ranges)>,
    again: impl IntoIterator<Item = Place>,
) -> Vec<Record> {
    let mut ranges: Vec<(Place, u64, Delivered)> = Vec::new();
    for (place, delivered) in delivered {
        match ranges.last_mut() {
            Some((first, last, shared))
                if place == Place::after(first.epoch, *last)
                    && place.seq - first.seq < MAX_WRITTEN_RANGE
                    && *shared == delivered =>
            {
                *last = place.seq;
            }
            _ => ranges.push((place, place.seq, delivered)),
        }
    }
    let mut records = Vec::new();
    for (Place { epoch, seq }, last, Delivered { deliveries, to, pause }) in ranges {
        let (node, its_epoch) = to.map_or((String::new(), Epoch(0)), |to| (to.node.to_string(), to.epoch));
        records.push(Record::HandedOut(epoch, seq, last, deliveries, node, its_epoch));
        records.extend(pause.map(|pause| Record::Due(epoch, seq, last, pause.due_ms, pause.length_ms)));
    }
    for (epoch, ranges) in done {
        records.extend(ranges.iter().map(|(first, last)| Record::Done(*epoch, first, last)));
    }
    records.extend(again.into_iter().map(Record::Again));
    records
}

/// A state that was read from disk.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Restored {
    pub(crate) begin: Option<Place>,
    pub(crate) done: Vec<(Epoch, u64, u64)>,
    pub(crate) delivered: BTreeMap<Place, Delivered>,
    pub(crate) again: Vec<Place>,
    pub(crate) awaits_earlier: bool,
    pub(crate) dead: BTreeSet<u64>,
    pub(crate) letters: BTreeSet<Place>,
    pub(crate) sent_again: BTreeSet<Place>,
    pub(crate) ends: BTreeMap<u64, JobEnd>,
    pub(crate) selection: Option<u64>,
    pub(crate) finished_last: u64,
    pub(crate) left_out_last: Option<u64>,
    /// Patterns from before changes, by the last message to which they apply.
    pub(crate) earlier: BTreeMap<Place, Vec<Pattern>>,
}

impl Restored {
    /// Reads records, oldest first. `None` if the group has started again since, by the change with this number, or if
    /// they have no beginning.
    pub fn read(records: impl IntoIterator<Item = Record>, change: u64) -> Option<Self> {
        let mut this = Self::default();
        for record in records {
            match record {
                Record::Begin(number, place) => {
                    let begin = (number == change).then_some(place);
                    // A whole state is written twice in a row. A `Begin` that repeats the present one starts the second
                    // copy, and keeps the records read so far.
                    if begin.is_none() || begin != this.begin {
                        this = Self {
                            begin,
                            ..Self::default()
                        };
                    }
                }
                Record::Done(epoch, first, last) => {
                    this.done.push((epoch, first, last));
                    if !this.again.is_empty() {
                        this.again
                            .retain(|place| place.epoch != epoch || !(first..=last).contains(&place.seq));
                    }
                }
                Record::HandedOut(epoch, first, last, deliveries, node, its_epoch) => {
                    let source = |node| Source { node, epoch: its_epoch };
                    let to = NodeId::new(&node).ok().map(source).map(Arc::new);
                    let last = last.min(first.saturating_add(MAX_READ_RANGE));
                    let delivered = Delivered {
                        deliveries,
                        to,
                        pause: None,
                    };
                    let places = (first..=last).map(|seq| (Place { epoch, seq }, delivered.clone()));
                    this.delivered.extend(places);
                }
                Record::Due(epoch, first, last, due_ms, length_ms) => {
                    let from_first = this.delivered.range_mut(Place { epoch, seq: first }..);
                    for (_, delivered) in from_first.take_while(|(place, _)| **place <= Place { epoch, seq: last }) {
                        delivered.pause = Some(Pause { due_ms, length_ms });
                    }
                }
                Record::Again(place) => this.again.push(place),
                Record::SentAgain(letter) => drop(this.sent_again.insert(letter)),
                Record::AwaitsEarlier => this.awaits_earlier = true,
                Record::Dead(number, true) => drop(this.dead.insert(number)),
                Record::Dead(number, false) => drop(this.dead.remove(&number)),
                Record::Letter(letter, true) => drop(this.letters.insert(letter)),
                Record::Letter(letter, false) => drop(this.letters.remove(&letter)),
                Record::Ended(number, end) => {
                    // Two homes may have seen different ends. What a worker has done stays done.
                    if this.ends.get(&number) != Some(&JobEnd::Done) {
                        this.ends.insert(number, end);
                    }
                }
                Record::Selection(digest) => this.selection = Some(digest),
                Record::FinishedLast(number) => this.finished_last = this.finished_last.max(number),
                Record::LeftOutLast(number) => this.left_out_last = this.left_out_last.max(Some(number)),
                Record::EarlierPatterns(through, patterns) => {
                    let patterns = patterns.iter().filter_map(|pattern| Pattern::new(pattern).ok());
                    this.earlier.insert(through, patterns.collect());
                }
            }
        }
        this.begin.is_some().then_some(this)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_jobs_that_workers_can_have_keep_their_deliveries_in_records_of_bounded_size() {
        let (epoch, most) = (Epoch(1), u64::from(MAX_UNACKNOWLEDGED));
        let read = |records: Vec<Record>| {
            let all = [Record::Begin(1, Place::FIRST)].into_iter().chain(records);
            Restored::read(all, 1).unwrap().delivered
        };
        let range = |last| vec![Record::HandedOut(epoch, 1, last, 2, "b".to_owned(), epoch)];
        let delivered = read(range(most));
        assert_eq!(delivered.len() as u64, most);
        let written = records(delivered.clone(), [], []);
        let is_short =
            |record: &Record| matches!(record, Record::HandedOut(_, first, last, ..) if last - first <= 16_384);
        assert!(written.iter().all(is_short), "{written:?}");
        assert!(read(written) == delivered);
        assert!(read(range(u64::MAX)).len() as u64 <= 3 * most);
    }

    /// Later versions must read them.
    #[test]
    fn the_encodings_are_fixed() {
        let (epoch, seq) = (Epoch(1), 2);
        let place = Place { epoch, seq };
        let handed_out = Record::HandedOut(epoch, 2, 3, 4, "b".to_owned(), Epoch(5));
        let records: [(Record, &[u8]); 16] = [
            (Record::Begin(3, place), b"\0\x03\x01\x02"),
            (Record::Done(epoch, 2, 3), b"\x01\x01\x02\x03"),
            (handed_out, b"\x02\x01\x02\x03\x04\x01b\x05"),
            (Record::Again(place), b"\x03\x01\x02"),
            (Record::AwaitsEarlier, b"\x04"),
            (Record::Dead(7, true), b"\x05\x07\x01"),
            (Record::Selection(8), b"\x06\x08"),
            (Record::FinishedLast(9), b"\x07\x09"),
            (
                Record::EarlierPatterns(place, vec!["t".to_owned()]),
                b"\x08\x01\x02\x01\x01t",
            ),
            (Record::Due(epoch, 2, 3, 4, 5), b"\x09\x01\x02\x03\x08\x05"),
            (Record::Ended(2, JobEnd::Done), b"\x0a\x02\0"),
            (Record::Ended(2, JobEnd::GivenUp("r".into())), b"\x0a\x02\x01\x01r"),
            (Record::Ended(2, JobEnd::Failed("r".into())), b"\x0a\x02\x02\x01r"),
            (Record::Ended(2, JobEnd::Unanswered("r".into())), b"\x0a\x02\x03\x01r"),
            (Record::LeftOutLast(9), b"\x0c\x09"),
            (Record::SentAgain(place), b"\x0d\x01\x02"),
        ];
        for (record, bytes) in records {
            assert_eq!(record.encode(), bytes);
            assert_eq!(Record::decode(bytes), Some(record));
        }
        assert_eq!(Record::decode(b"\x7f\x01"), None, "of a later version");
        assert_eq!(Record::decode(b"\x03"), None, "damaged");
    }
}
