//! The log of a stream: one feed whose numbers go on over all epochs of its writer.
//!
//! Its files are those of any feed. Each start begins a new epoch, and so a new file, whose name shows the number with
//! which the stream continues. What an earlier epoch has from that number on was never stored completely.

mod open_files;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{
    Batch, BatchBuilder, Envelope, Epoch, Instance, KeyId, NodeId, Source, StoredReader, StreamHeader, Timestamp,
    leb128,
};
use bellwether_protocol::frame::{Frame, FrameParser};
use bytes::Bytes;

use self::open_files::OpenFiles;
use crate::disk::Disk;
use crate::log::{FeedLog, Segment};
use crate::page_cache::check_may_wait;
use crate::retention::{AgeClock, Retention};
use crate::segment_reader::{SegmentReader, StoredGroup};
use crate::topics::Row;
use crate::writer::{FeedWriter, Group, WriteError};

/// Who writes a stream, and what its messages are signed with.
#[derive(Debug, Clone)]
pub struct StreamOrigin {
    /// Name of the cluster.
    pub cluster: String,
    /// Instance of the stream.
    pub instance: Instance,
    /// Stands for the stream in the ids of its messages.
    pub writer: NodeId,
    /// The present epoch is at least this one.
    pub epoch: Epoch,
}

/// The files of a stream, for its readers. Cheap to clone.
#[derive(Debug, Clone)]
pub struct StreamLog(FeedLog, Arc<OpenFiles>);

/// Appends to a stream. There is one for each [`StreamLog`].
#[derive(Debug)]
pub struct StreamWriter {
    log: FeedLog,
    salt: u64,
    header: StreamHeader,
    writer: FeedWriter,
}

/// The place of a message in its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BodyPlace {
    /// Position of its body.
    pub at: u32,
    /// Size of its body in bytes.
    pub bytes: u32,
    /// CRC-32C of its body.
    pub crc: u32,
}

impl BodyPlace {
    fn new(at: u64, body: &[u8]) -> Self {
        Self {
            // Files have some 32 MiB, and are far from 4 GiB with any group behind that.
            at: u32::try_from(at).unwrap_or(u32::MAX),
            bytes: u32::try_from(body.len()).unwrap_or(u32::MAX),
            crc: crc32c::crc32c(body),
        }
    }

    /// The row of the index.
    pub fn row(self, number: u64, version: u64) -> Row {
        let Self { at, bytes, crc } = self;
        Row {
            number,
            version,
            at,
            bytes,
            crc,
        }
    }
}

impl StreamLog {
    /// Opens the files in a folder, which is created if necessary. Also returns the writer, which begins an epoch, and
    /// the last number that is stored; 0 without messages. Reads the last file. `salt` is a random number.
    ///
    /// # Errors
    /// Any error of the file system, and files of a later program.
    pub fn open(
        disk: Arc<dyn Disk>,
        folder: PathBuf,
        origin: StreamOrigin,
        salt: u64,
    ) -> io::Result<(Self, StreamWriter, u64)> {
        disk.create_folder(&folder)?;
        let newest = FeedLog::newest_epoch(&*disk, &folder)?;
        let after = newest.map_or(Epoch(0), |newest| Epoch(newest.0.saturating_add(1)));
        let source = Source {
            node: origin.writer,
            epoch: origin.epoch.max(after),
        };
        let log = FeedLog::open(disk, folder, Arc::new(source.clone()))?;
        let writer = FeedWriter::new(log.clone(), salt);
        let last = log.last_group()?;
        if let Some(last) = &last {
            // After a crash or a failed sync, the page cache may have more than the disk.
            writer.write_again(last).map_err(io::Error::other)?;
        }
        let writer = StreamWriter {
            log: log.clone(),
            salt,
            header: StreamHeader {
                cluster: origin.cluster,
                key: KeyId::NONE,
                source,
                instance: origin.instance,
            },
            writer,
        };
        Ok((Self::new(log), writer, last.map_or(0, |last| last.record.last)))
    }

    pub(crate) fn new(log: FeedLog) -> Self {
        Self(log, Arc::default())
    }

    /// The epochs that have files, each with its first number, the oldest first.
    pub fn epochs(&self) -> Vec<(Epoch, u64)> {
        let mut epochs: Vec<_> = self.0.all_segments().iter().map(Segment::place).collect();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        epochs
    }

    /// Number at which the oldest file begins.
    pub fn first_in_files(&self) -> Option<u64> {
        Some(self.0.first_segment()?.first)
    }

    /// Measures the age of messages.
    pub fn age_clock(&self) -> AgeClock {
        AgeClock::new(&self.0)
    }

    /// Size of all files in bytes.
    pub fn bytes(&self) -> u64 {
        self.0.bytes()
    }

    /// Reads messages by their rows. Those that are no longer there are left out. May block, except
    /// [in an attempt](crate::from_page_cache). The files stay open [until they are unused](Self::close_unused).
    ///
    /// # Errors
    /// The files cannot be read at present.
    pub fn read(&self, rows: &[Row]) -> io::Result<Vec<Envelope>> {
        let mut messages = Vec::with_capacity(rows.len());
        let mut open: Option<(Segment, Arc<SegmentReader>, StoredReader)> = None;
        for row in rows {
            let Some(segment) = self.0.segment_of(row.number) else {
                continue;
            };
            if open.as_ref().is_none_or(|(known, ..)| known.place() != segment.place()) {
                let before = open.take();
                open = self.1.open(&self.0, &segment)?.map(|reader| {
                    let stored = match before {
                        Some((_, before, stored)) if before.header.stream == reader.header.stream => stored,
                        _ => StoredReader::new(&reader.header.stream),
                    };
                    (segment, reader, stored)
                });
            }
            let Some((_, reader, stored)) = &mut open else { continue };
            let body = reader.body(row, segment.bytes);
            let found = body.inspect_err(|err| self.1.on_error(&segment, err))?;
            let found = found.and_then(|body| read_one(stored, &body));
            match found.filter(|message| message.seq() == row.number) {
                Some(message) => messages.push(message),
                // The file was written again without some messages, or a part of it is damaged.
                None => {
                    check_may_wait()?;
                    messages.extend(self.find(row.number)?);
                }
            }
        }
        Ok(messages)
    }

    /// Closes the files that stay open between reads, for good. A reader that is left must not keep deleted files on disk.
    pub fn close_files(&self) {
        self.1.end();
    }

    /// Closes the files that were deleted, or not [read](Self::read) during the last ten calls. Returns whether any are
    /// still open. May block: the space of a deleted file is freed now.
    pub fn close_unused(&self) -> bool {
        self.1.close_unused(&self.0)
    }

    /// Searches for a message without the index. May block.
    ///
    /// # Errors
    /// The files cannot be read at present.
    pub fn find(&self, number: u64) -> io::Result<Option<Envelope>> {
        let mut scan = StreamScan::new(self.clone(), number);
        let found = scan.next_part()?.into_iter().flat_map(|part| part.messages);
        let mut found = found.map(|(message, _)| message);
        Ok(found.find(|message| message.seq() == number))
    }

    /// The topics of the messages from one number to another, with their numbers. May block.
    ///
    /// # Errors
    /// The files cannot be read at present.
    pub fn topics_of(&self, first: u64, last: u64) -> io::Result<Vec<(Box<str>, u64)>> {
        let (mut scan, mut topics) = (StreamScan::new(self.clone(), first), Vec::new());
        while scan.next <= last
            && let Some(part) = scan.next_part()?
        {
            let messages = part.messages.iter().map(|(message, _)| message);
            let messages = messages.filter(|message| message.seq() <= last);
            topics.extend(messages.map(|message| (message.topic().into(), message.seq())));
        }
        Ok(topics)
    }

    /// Returns a number from which all messages can be read that were stored within `time` before the newest one, and
    /// whether earlier ones would be needed: it goes back over the newest files that have `bytes` together. `None`
    /// without messages. May block.
    pub fn recent_from(&self, time: Duration, bytes: u64) -> Option<(u64, bool)> {
        let ((_, first), is_cut) = self.0.find_newest(time, bytes)?;
        Some((first, is_cut))
    }

    /// Returns a number before which no message was stored at this time or later. May block.
    pub fn number_at(&self, time: Timestamp) -> u64 {
        let segments = self.0.all_segments();
        let reaches = |segment: &&Segment| self.0.end_of(segment).is_none_or(|end| end.latest >= time);
        segments
            .iter()
            .find(reaches)
            .or(segments.last())
            .map_or(1, |first| first.first)
    }

    /// The numbers of the messages in the oldest file that is no longer written.
    pub fn oldest_file(&self) -> Option<(u64, u64)> {
        let first = self.0.first_segment()?;
        let next = self.0.segment_behind(&first)?;
        Some((first.first, next.first - 1))
    }

    /// Deletes the [oldest file](Self::oldest_file).
    ///
    /// # Errors
    /// Any error of the file system. The file is still there.
    pub fn delete_oldest_file(&self) -> io::Result<()> {
        match self.0.first_segment() {
            Some(first) if self.0.segment_behind(&first).is_some() => self.0.delete(&first).map(drop),
            _ => Ok(()),
        }
    }
}

impl StreamWriter {
    /// Node and epoch in the ids of new messages.
    pub fn source(&self) -> Arc<Source> {
        self.log.source().clone()
    }

    /// Writes messages, all or none, which follow those before. When it returns, they survive a power failure. All must
    /// be signed with the same key, and have the latest time `latest`. `max_bytes` is the limit of the stream, so that
    /// files are small enough to delete one by one. Returns the places of the messages.
    ///
    /// # Errors
    /// [`WriteError`]. The messages may or may not survive, but only if nothing else is written in their place before
    /// the next start.
    pub fn append(
        &mut self,
        batches: &[Batch],
        latest: Timestamp,
        max_bytes: Option<u64>,
    ) -> Result<Vec<BodyPlace>, WriteError> {
        let Some((first, last)) = batches.first().zip(batches.last()) else {
            return Ok(Vec::new());
        };
        let frames: Vec<Bytes> = batches.iter().map(|batch| batch.frames(0..batch.len())).collect();
        self.header.key = first.key().unwrap_or(KeyId::NONE);
        let group = Group {
            stream: &self.header,
            first: first.first_seq(),
            last: last.last_seq(),
            latest,
            frames: &frames,
        };
        self.writer.append(&group, file_bytes(max_bytes))?;
        let mut at = self.writer.position() - frames.iter().map(|frames| frames.len() as u64).sum::<u64>();
        let mut places = Vec::new();
        for batch in batches {
            for nth in 0..batch.len() {
                let body = batch.body_at(nth);
                at += framing(1, body);
                places.push(BodyPlace::new(at, body));
                at += body.len() as u64;
            }
        }
        Ok(places)
    }

    /// Marks a clean end.
    ///
    /// # Errors
    /// [`WriteError`]; no message is affected.
    pub fn finish(&mut self) -> Result<(), WriteError> {
        let header = self.header.clone();
        self.writer.finish(&header)
    }

    /// Deletes all files. The next message begins a new one.
    ///
    /// # Errors
    /// Any error of the file system. The newest files are still there.
    pub fn delete_files(&mut self) -> io::Result<()> {
        self.writer = FeedWriter::new(self.log.clone(), self.salt);
        while let Some(first) = self.log.first_segment() {
            self.log.delete(&first)?;
        }
        Ok(())
    }
}

/// Reads a stream in order, over all damage.
#[derive(Debug)]
pub struct StreamScan {
    log: FeedLog,
    /// Number of the next message.
    next: u64,
    open: Option<OpenFile>,
}

/// Where a [`StreamScan`] can continue without reading its file from the beginning.
#[derive(Debug, Clone, Copy)]
pub struct Bookmark {
    /// Number of the next message.
    pub next: u64,
    segment: (Epoch, u64),
    position: u64,
}

#[derive(Debug)]
struct OpenFile {
    segment: Segment,
    /// First number of the next file. Messages from there on were not stored completely in this one.
    until: u64,
    reader: SegmentReader,
    stored: StoredReader,
}

/// Messages that were stored together.
#[derive(Debug)]
pub struct StreamPart {
    /// The messages, with their places.
    pub messages: Vec<(Envelope, BodyPlace)>,
    /// Number of the last one, also if it cannot be read.
    pub through: u64,
}

impl StreamScan {
    /// Reads from a number on.
    pub fn new(log: StreamLog, from: u64) -> Self {
        Self {
            log: log.0,
            next: from.max(1),
            open: None,
        }
    }

    /// Reads from a number on, which is that of the bookmark or a later one.
    ///
    /// # Errors
    /// The files cannot be read at present.
    pub fn from_bookmark(log: StreamLog, from: u64, bookmark: Bookmark) -> io::Result<Self> {
        let mut this = Self::new(log, from);
        if let Some(segment) = this
            .log
            .segment_of(this.next)
            .filter(|segment| segment.place() == bookmark.segment)
        {
            this.open_file(segment)?;
            if let Some(open) = &mut this.open {
                open.reader.seek(bookmark.position);
            }
        }
        Ok(this)
    }

    /// Number of the next message.
    pub fn next_number(&self) -> u64 {
        self.next
    }

    /// The place where the next part begins.
    pub fn bookmark(&self) -> Option<Bookmark> {
        let open = self.open.as_ref()?;
        Some(Bookmark {
            next: self.next,
            segment: open.segment.place(),
            position: open.reader.position(),
        })
    }

    /// Reads the next part. `None` at the end; may block.
    ///
    /// # Errors
    /// The files cannot be read at present, and reading can be continued later.
    pub fn next_part(&mut self) -> io::Result<Option<StreamPart>> {
        while let Some(group) = self.next_group()? {
            if let Some(part) = self.take_group(&group) {
                return Ok(Some(part));
            }
        }
        Ok(None)
    }

    /// Reads the next group that has messages and is not damaged, as it is stored, with the header of its file.
    pub(crate) fn next_intact(&mut self) -> io::Result<Option<(&StreamHeader, StoredGroup)>> {
        while let Some(group) = self.next_group()? {
            let (record, until) = (group.record, self.open.as_ref().map_or(0, |open| open.until));
            if group.frames.is_some() && (self.next..until).contains(&record.first) && !record.is_end() {
                self.next = record.last + 1;
                return Ok(self.open.as_ref().map(|open| (&open.reader.header.stream, group)));
            }
        }
        Ok(None)
    }

    /// Returns the next group of the files that reaches the next number, and leaves its file open.
    fn next_group(&mut self) -> io::Result<Option<StoredGroup>> {
        loop {
            let Some(open) = &mut self.open else {
                let Some(segment) = self.log.segment_of(self.next).or_else(|| self.log.first_segment()) else {
                    return Ok(None);
                };
                self.next = self.next.max(segment.first);
                if !self.open_file(segment)? {
                    return Ok(None);
                }
                continue;
            };
            // In this order: once there is a next file, this one does not grow any more.
            let behind = self.log.segment_behind(&open.segment);
            let group = match open.reader.next_group(self.next) {
                Ok(group) => group,
                Err(err) => {
                    // It has to be opened again.
                    self.open = None;
                    return Err(err);
                }
            };
            if group.is_some() {
                return Ok(group);
            }
            let present = self.log.refreshed(&open.segment);
            if present.is_some_and(|present| open.reader.extend_to(present.bytes)) {
                continue;
            }
            let Some(behind) = behind else { return Ok(None) };
            self.next = self.next.max(behind.first);
            self.open = None;
        }
    }

    /// Opens a file, or the next one that can be read. Returns false if there is none.
    fn open_file(&mut self, mut segment: Segment) -> io::Result<bool> {
        loop {
            let behind = self.log.segment_behind(&segment);
            match self.log.try_open(&segment)? {
                Ok(reader) => {
                    self.open = Some(OpenFile {
                        segment,
                        until: behind.map_or(u64::MAX, |behind| behind.first),
                        stored: StoredReader::new(&reader.header.stream),
                        reader,
                    });
                    return Ok(true);
                }
                Err(err) if err.is_deleted() => self.log.forget(&segment),
                Err(err) => {
                    let file = self.log.path(&segment);
                    tracing::warn!(file = %file.display(), err = &err as &dyn std::error::Error, "cannot read a file of a stream");
                }
            }
            let Some(behind) = behind else { return Ok(false) };
            self.next = self.next.max(behind.first);
            segment = behind;
        }
    }

    /// Takes the messages of a group from the next number on. `None` if all of them were written again elsewhere.
    fn take_group(&mut self, group: &StoredGroup) -> Option<StreamPart> {
        let open = self.open.as_mut()?;
        let through = group.record.last.min(open.until - 1);
        let (mut batches, mut places) = (Vec::new(), Vec::new());
        if let Some(frames) = &group.frames {
            let mut batch = open.stored.batch();
            let mut at = open.reader.position() - frames.len() as u64;
            let (mut parser, mut number) = (FrameParser::default(), group.record.first - 1);
            parser.push(frames.clone());
            while let Ok(Some(Frame::Message { delta, body })) = parser.next_frame() {
                number = number.saturating_add(delta);
                at += framing(delta, body);
                if number >= self.next && number <= through {
                    if batch.is_full() || BatchBuilder::is_large(body) {
                        batches.extend(batch.finish());
                    }
                    if open.stored.read(body, &mut batch) != Ok(number) {
                        break;
                    }
                    places.push(BodyPlace::new(at, body));
                }
                at += body.len() as u64;
            }
            batches.extend(batch.finish());
        } else if through >= self.next {
            let file = self.log.path(&open.segment);
            tracing::warn!(file = %file.display(), first = group.record.first, last = through, "messages of a stream are damaged and left out");
        }
        let is_new = through >= self.next;
        self.next = self.next.max(through + 1);
        let messages = batches.iter().flat_map(Batch::envelopes).zip(places);
        is_new.then(|| StreamPart {
            messages: messages.collect(),
            through,
        })
    }
}

/// Size in bytes from which on the next file begins, in a stream with this limit.
pub(crate) fn file_bytes(max_bytes: Option<u64>) -> u64 {
    let limits = Retention {
        bytes: max_bytes.unwrap_or(u64::MAX),
        age: Duration::ZERO,
        messages: 0,
    };
    limits.file_bytes()
}

/// Bytes of a frame before the message itself: length, kind and distance.
fn framing(delta: u64, body: &[u8]) -> u64 {
    let rest = 1 + leb128::len(delta);
    (leb128::len((rest + body.len()) as u64) + rest) as u64
}

fn read_one(stored: &mut StoredReader, body: &[u8]) -> Option<Envelope> {
    let mut batch: BatchBuilder = stored.batch();
    stored.read(body, &mut batch).ok()?;
    batch.finish()?.envelopes().next()
}

#[cfg(test)]
mod tests;
