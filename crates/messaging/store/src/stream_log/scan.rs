//! Reads the log of a stream in order.

use std::io;
use std::sync::Arc;

use bellwether_message::{Batch, BatchBuilder, Envelope, Epoch, StoredReader, StreamHeader};
use bellwether_protocol::frame::{Frame, FrameParser};
use bytes::Bytes;

use super::{BodyPlace, NewestGroup, StreamLog, UNKNOWN, framing};
use crate::format::{Link, Record};
use crate::log::Segment;
use crate::segment_reader::SegmentReader;

/// Reads a stream in order, also while its files are rewritten. It passes over damage, and
/// [notes it](StreamLog::damaged).
#[derive(Debug)]
pub struct StreamScan {
    log: StreamLog,
    /// Number of the next message.
    next: u64,
    open: Option<OpenFile>,
    /// Where to continue while no file is open.
    bookmark: Option<Bookmark>,
}

/// Where a [`StreamScan`] can continue without reading its file from the beginning.
#[derive(Debug, Clone, Copy)]
pub struct Bookmark {
    /// Number of the next message.
    pub next: u64,
    /// Place and generation of the file.
    file: ((Epoch, u64), u64),
    pub(super) position: u64,
}

#[derive(Debug)]
struct OpenFile {
    segment: Segment,
    reader: SegmentReader,
    stored: StoredReader,
}

/// Messages that were stored together.
#[derive(Debug)]
pub struct StreamPart {
    /// The messages, with their places.
    pub messages: Vec<(Envelope, BodyPlace)>,
    /// The first number that the part covers. Between the previous part and this number, messages are damaged or deleted.
    pub first: u64,
    /// The last number that it covers. Messages that it covers and lacks are removed.
    pub through: u64,
}

/// A stored group, of which the numbers from `first` to `last` count.
#[derive(Debug)]
pub(crate) struct IntactGroup {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) record: Record,
    pub(crate) before: Link,
    pub(crate) frames: Bytes,
}

impl IntactGroup {
    /// Calls `visit` with the number and the body of each message that counts.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(u64, &[u8])) {
        for_each_frame(self.record.first, &self.frames, |number, _, body| {
            if (self.first..=self.last).contains(&number) {
                visit(number, body);
            }
        });
    }
}

/// Calls `visit` with the number, the position among the frames, and the body of each message of a group.
pub(crate) fn for_each_frame(first: u64, frames: &Bytes, mut visit: impl FnMut(u64, u64, &[u8])) {
    let (mut parser, mut number, mut at) = (FrameParser::default(), first.saturating_sub(1), 0);
    parser.push(frames.clone());
    while let Ok(Some(Frame::Message { delta, body })) = parser.next_frame() {
        number = number.saturating_add(delta);
        at += framing(delta, body);
        visit(number, at, body);
        at += body.len() as u64;
    }
}

fn file_of(segment: &Segment) -> ((Epoch, u64), u64) {
    (segment.place(), segment.generation)
}

impl StreamScan {
    /// Reads from a number on.
    pub fn new(log: StreamLog, from: u64) -> Self {
        Self {
            log,
            next: from.max(1),
            open: None,
            bookmark: None,
        }
    }

    /// Reads from a number on, which is that of the bookmark or a later one.
    pub fn from_bookmark(log: StreamLog, from: u64, bookmark: Bookmark) -> Self {
        Self {
            bookmark: Some(bookmark),
            ..Self::new(log, from)
        }
    }

    /// Number of the next message.
    pub fn next_number(&self) -> u64 {
        self.next
    }

    /// The place where the next part begins.
    pub fn bookmark(&self) -> Option<Bookmark> {
        let open = self.open.as_ref().map(|open| Bookmark {
            next: self.next,
            file: file_of(&open.segment),
            position: open.reader.position(),
        });
        open.or(self.bookmark)
    }

    /// Closes the file until the next read. A scan that waits would keep the space of a file that is deleted.
    pub fn close(&mut self) {
        (self.bookmark, self.open) = (self.bookmark(), None);
    }

    /// Reads the next part. `None` at the end; may block.
    ///
    /// # Errors
    /// The files cannot be read at present, and reading can be continued later.
    pub fn next_part(&mut self) -> io::Result<Option<StreamPart>> {
        let Some((group, open)) = self.next_group()?.zip(self.open.as_mut()) else {
            return Ok(None);
        };
        let (mut batch, mut batches, mut places) = (open.stored.batch(), Vec::new(), Vec::new());
        let begin = open.reader.position() - group.frames.len() as u64;
        for_each_frame(group.record.first, &group.frames, |number, at, body| {
            if (group.first..=group.last).contains(&number) {
                if batch.is_full() || BatchBuilder::is_large(body) {
                    batches.extend(batch.finish());
                }
                match open.stored.read(body, &mut batch) {
                    Ok(_) => places.push(BodyPlace::new(begin + at, body)),
                    Err(_) => self.log.note_damaged(number, number),
                }
            }
        });
        batches.extend(batch.finish());
        self.leave(&group);
        Ok(Some(StreamPart {
            messages: batches.iter().flat_map(Batch::envelopes).zip(places).collect(),
            first: group.first,
            through: group.last,
        }))
    }

    /// The stored size of the message with the [next number](Self::next_number), if it is a part by itself. Does not load it; may block.
    ///
    /// # Errors
    /// As for [`next_part`](Self::next_part).
    pub fn bytes_of_next(&mut self) -> io::Result<Option<usize>> {
        self.open_file()?;
        let Some(open) = &mut self.open else { return Ok(None) };
        // After an error, the file has to be opened again.
        let record = open.reader.peek(self.next).inspect_err(|_| self.open = None)?;
        let alone = record.filter(|record| record.first == self.next && record.last == self.next);
        Ok(alone.map(|record| record.bytes as usize))
    }

    /// Reads the next group that is not damaged, as it is stored, and passes it to `take` with the header of its file.
    /// `None` at the end.
    pub(crate) fn with_next_group<T>(
        &mut self,
        take: impl FnOnce(&StreamHeader, &IntactGroup) -> T,
    ) -> io::Result<Option<T>> {
        let Some((group, open)) = self.next_group()?.zip(self.open.as_ref()) else {
            return Ok(None);
        };
        let taken = take(&open.reader.header.stream, &group);
        self.leave(&group);
        Ok(Some(taken))
    }

    /// Passes the group that was written last, if it is the next one and ends at the number `last` or before.
    pub(crate) fn take_newest(&mut self, last: u64) -> Option<Arc<NewestGroup>> {
        let newest = self.log.1.newest.lock().clone();
        let newest = newest.filter(|newest| newest.first == self.next && newest.last <= last)?;
        (self.next, self.open) = (newest.last + 1, None);
        self.bookmark = Some(Bookmark {
            next: self.next,
            file: file_of(&newest.place.segment),
            position: newest.place.segment.bytes,
        });
        Some(newest)
    }

    /// The rest of a group counts once the next file is deleted, so the scan must not go on behind it.
    fn leave(&mut self, group: &IntactGroup) {
        if group.last < group.record.last {
            self.open = None;
        }
    }

    /// Returns the next intact group, and leaves its file open.
    fn next_group(&mut self) -> io::Result<Option<IntactGroup>> {
        loop {
            // In this order: the files have all messages up to the last number.
            let end = self.log.last() + 1;
            let Some(until) = (self.next < end).then(|| self.open_file()).transpose()?.flatten() else {
                return Ok(None);
            };
            let until = until.min(end);
            let read = self.open.as_mut().map(|open| open.reader.next_group(self.next));
            // After an error, the file has to be opened again.
            let group = read.transpose().inspect_err(|_| self.open = None)?.flatten();
            let Some(group) = group.filter(|group| group.record.first < until) else {
                if until > UNKNOWN {
                    return Ok(None);
                }
                self.open = None;
                self.pass_damage(until);
                continue;
            };
            let (record, before) = (group.record, group.before);
            self.pass_damage(record.first);
            let (first, last) = (self.next, record.last.min(until - 1));
            match group.frames {
                Some(frames) if first <= last => {
                    self.next = last + 1;
                    return Ok(Some(IntactGroup {
                        first,
                        last,
                        record,
                        before,
                        frames,
                    }));
                }
                _ => self.pass_damage(last + 1),
            }
            if last < record.last {
                self.open = None;
            }
        }
    }

    /// Continues at a number, because the messages before it cannot be read.
    fn pass_damage(&mut self, next: u64) {
        if self.next < next {
            self.log.note_damaged(self.next, next - 1);
            self.next = next;
        }
    }

    /// Opens the file with the next number, if it can be understood. Returns the number up to which it counts; `None`
    /// without files.
    fn open_file(&mut self) -> io::Result<Option<u64>> {
        if let Some(open) = &mut self.open
            && let Some((present, until)) = self.log.0.segment_from(self.next)
            && file_of(&present) == file_of(&open.segment)
        {
            open.reader.extend_to(present.bytes);
            return Ok(Some(until));
        }
        self.open = None;
        let Some((segment, until, reader)) = self.log.open_from(self.next)? else {
            return Ok(None);
        };
        self.next = self.next.max(segment.first);
        let marked = self
            .bookmark
            .take()
            .filter(|bookmark| bookmark.file == file_of(&segment));
        let started = self
            .log
            .known_starts(&segment)
            .and_then(|starts| starts.position_of(self.next));
        self.open = reader.map(|mut reader| {
            if let Some(position) = marked.map(|bookmark| bookmark.position).max(started) {
                reader.seek(position);
            }
            let stored = StoredReader::new(&reader.header.stream);
            OpenFile {
                segment,
                reader,
                stored,
            }
        });
        Ok(Some(until))
    }
}
