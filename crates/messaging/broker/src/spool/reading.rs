//! Reads the messages of a spool, from its files and from those that are not written yet.

use std::io;

use bellwether_message::{Envelope, Place, Source};

use super::Spool;
use super::record::{self, Decoder, Record};
use super::segment::{Content, SpoolFile};
use super::table::{SpoolId, Table};

/// Consecutive seqs of one epoch, and what a spool has of them.
#[derive(Debug)]
pub struct SpoolPart {
    /// The first place.
    pub first: Place,
    /// The last seq.
    pub last: u64,
    /// What the spool has.
    pub content: SpoolContent,
}

/// What a spool has of some seqs.
#[derive(Debug)]
pub enum SpoolContent {
    /// All messages of the consumer, if there are any. The other seqs belong to other topics.
    Messages(Vec<Envelope>),
    /// Nothing, because it was full. These messages are [counted](super::SpoolFigures::missed).
    Missed,
    /// Nothing, and it is unknown how many messages of the consumer there were: a file is damaged, or they had left the backlog
    /// when the node learned of the consumer.
    Lost,
}

/// Where the seqs from a place up to `last` are.
struct Located {
    first: Place,
    last: u64,
    at: Location,
}

enum Location {
    File(SpoolFile),
    /// A copy of the messages that are not written, as a record.
    Memory(Vec<u8>),
    Nowhere(SpoolContent),
}

impl Spool {
    /// The first place from `from` on that the spool accounts for. What it leaves out is done, or of other topics.
    pub fn first_from(&self, from: Place) -> Option<Place> {
        let table = self.spools.lock();
        let entry = table.spools.get(&self.id)?;
        Some(entry.segments.get(entry.index_from(from))?.start().max(from))
    }

    /// The first place from `from` on at which the spool was full.
    pub fn first_missed_from(&self, from: Place) -> Option<Place> {
        let table = self.spools.lock();
        let entry = table.spools.get(&self.id).filter(|entry| entry.missed > 0)?;
        let mut later = entry.segments.range(entry.index_from(from)..);
        Some(
            later
                .find(|segment| segment.content == Content::Missed)?
                .start()
                .max(from),
        )
    }

    /// Whether [`read`](Self::read) may block.
    pub fn may_block(&self) -> bool {
        self.spools.may_block()
    }

    /// Reads from the [first place](Self::first_from) on, up to `max` messages and within one file. `None` if there is no such
    /// place.
    ///
    /// # Errors
    /// The file cannot be read at present. Nothing counts as lost because of that.
    pub fn read(&self, from: Place, max: usize) -> io::Result<Option<SpoolPart>> {
        loop {
            let Some(Located { first, last, at }) = self.spools.lock().locate(self.id, from) else {
                return Ok(None);
            };
            let records = match at {
                Location::Nowhere(content) => return Ok(Some(SpoolPart { first, last, content })),
                Location::Memory(record) => vec![record],
                Location::File(file) => match self.spools.files.get().map(|files| files.records(&file)) {
                    Some(Ok(records)) => records.intact,
                    Some(Err(err)) if err.kind() != io::ErrorKind::NotFound => return Err(err),
                    // Its messages are done since it was located.
                    _ if self.first_from(first) != Some(first) => continue,
                    _ => Vec::new(),
                },
            };
            return Ok(Some(self.part_of(&records, first, last, max.max(1))));
        }
    }

    /// Takes the part that begins at `first` from the records, which should account for all seqs up to `last`.
    fn part_of(&self, records: &[Vec<u8>], first: Place, last: u64, max: usize) -> SpoolPart {
        let records = records.iter().filter_map(|record| Record::decode(record));
        let mut records = records.filter(|record| record.last >= first.seq).peekable();
        let lost_through = |last| SpoolPart {
            first,
            last,
            content: SpoolContent::Lost,
        };
        let is_signed = match records.peek() {
            Some(record) if record.first <= first.seq => record.is_signed,
            Some(record) => return lost_through(last.min(record.first - 1)),
            None => return lost_through(last),
        };
        let source = Source {
            node: self.spools.source.node.clone(),
            epoch: first.epoch,
        };
        let mut decoder = Decoder::new(source, self.instance, is_signed);
        let mut through = first.seq - 1;
        let mut count = 0;
        'records: while let Some(record) = records.next_if(|record| record.first <= through + 1 && through < last) {
            for body in record.bodies() {
                let Some(seq) = decoder.add(body) else { break 'records };
                count += usize::from(seq >= first.seq);
                through = through.max(seq);
                if count == max {
                    break 'records;
                }
            }
            through = through.max(record.last);
        }
        if through < first.seq {
            return lost_through(last);
        }
        let last = last.min(through);
        let mut messages = decoder.finish();
        messages.retain(|message| (first.seq..=last).contains(&message.seq()));
        SpoolPart {
            first,
            last,
            content: SpoolContent::Messages(messages),
        }
    }
}

impl super::Spools {
    /// Whether reading a file may block.
    pub(crate) fn may_block(&self) -> bool {
        self.files.get().is_some_and(|files| files.may_block())
    }
}

impl Table {
    fn locate(&self, id: SpoolId, from: Place) -> Option<Located> {
        let entry = self.spools.get(&id)?;
        let segment = entry.segments.get(entry.index_from(from))?;
        let first = segment.start().max(from);
        let mut last = segment.last;
        let at = match segment.content {
            Content::Missed => Location::Nowhere(SpoolContent::Missed),
            Content::Unfilled if first.seq < segment.unwritten_from => {
                last = segment.unwritten_from - 1;
                Location::Nowhere(SpoolContent::Messages(Vec::new()))
            }
            Content::Unfilled | Content::Unknown => Location::Nowhere(SpoolContent::Lost),
            Content::Messages if first.seq < segment.unwritten_from => {
                last = segment.unwritten_from - 1;
                Location::File(segment.file(entry.instance, &entry.folder))
            }
            Content::Messages => {
                let runs = segment.unwritten.iter().filter(|run| run.last >= first.seq);
                Location::Memory(record::encode(first.seq, last, &Vec::from_iter(runs.cloned())))
            }
        };
        Some(Located { first, last, at })
    }
}
