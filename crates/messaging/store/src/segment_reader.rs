//! Reads the groups of one file. Each block of a [packed](crate::packed) file is read as a group.

use std::io::{self, ErrorKind};

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::format::{
    FileHeader, HeaderError, Link, MAX_HEADER_BYTES, RECORD_BYTES, Record, may_be_begun, may_be_record,
};
use crate::packed::{Block, Index, MARK};
use crate::topics::Row;

/// Bytes read at once to search for the next record behind a damaged one.
const SEARCH_BYTES: usize = 64 * 1024;
/// Disks write this many bytes at once, or none of them.
const WRITTEN_AT_ONCE: usize = 512;
/// Bytes that are given up at once where the disk cannot read.
const SECTOR_BYTES: usize = 4 * 1024;
/// Errors of a system that has no free file descriptor: ENFILE and EMFILE, on every Unix.
const NO_DESCRIPTOR: [i32; 2] = [23, 24];
/// `EHOSTDOWN`, the error of an SMB share whose server does not answer.
const HOST_DOWN: i32 = if cfg!(target_os = "linux") { 112 } else { 64 };

/// Reads one file from its beginning to its end, over all damage. After an [error that passes](is_passing), the file
/// has to be opened again.
#[derive(Debug)]
pub(crate) struct SegmentReader {
    file: Box<dyn DiskFile>,
    pub(crate) header: FileHeader,
    /// Position of the next group.
    at: u64,
    /// End of the last group that may be read.
    end: u64,
    /// Link of the last group that was read or passed over.
    link: Link,
    /// Set if the file is packed.
    index: Option<Box<Index>>,
}

/// A group of messages as it is read.
#[derive(Debug)]
pub(crate) struct StoredGroup {
    pub(crate) record: Record,
    /// Link of the group before.
    pub(crate) before: Link,
    /// The frames; `None` if they are damaged.
    pub(crate) frames: Option<Bytes>,
    /// The level of each message, if the group is a packed block.
    pub(crate) levels: Bytes,
}

impl SegmentReader {
    /// Opens a file, of which the first `end` bytes may be read.
    pub(crate) fn open(file: Box<dyn DiskFile>, end: u64) -> Result<Self, OpenError> {
        let mut bytes = [0; 2 * MAX_HEADER_BYTES];
        let plain = match file.read_at(&mut bytes, 0) {
            Err(err) if is_passing(&err) => return Err(err.into()),
            Err(err) => Err(OpenError::Io(err)),
            Ok(read) => FileHeader::read(bytes.get(..read).unwrap_or_default()).map_err(OpenError::from),
        };
        let packed = match plain.is_err() || bytes.starts_with(MARK) {
            true => Index::read(&*file, end)?,
            false => None,
        };
        let ((header, len), index) = match packed {
            Some((header, index)) => ((header, 0), Some(Box::new(index))),
            None => (plain?, None),
        };
        Ok(Self {
            file,
            link: header.link_before,
            header,
            at: len as u64,
            end,
            index,
        })
    }

    pub(crate) fn is_packed(&self) -> bool {
        self.index.is_some()
    }

    /// Whether the file is packed, and one of its two heads cannot be read.
    pub(crate) fn has_damaged_head(&self) -> io::Result<bool> {
        Ok(self.is_packed() && !Index::is_intact(&*self.file)?)
    }

    /// The block that [`next_group`](Self::next_group) would read, if the file is packed, and whether it is the last block.
    pub(crate) fn next_block(&mut self, seq: u64) -> Option<(&Block, bool)> {
        let index = self.index.as_mut()?;
        let last = index.last.last;
        index.seek(seq).map(|block| (block, block.last == last))
    }

    /// Position of the next group.
    pub(crate) fn position(&self) -> u64 {
        self.at
    }

    /// Continues at the position of a group.
    pub(crate) fn seek(&mut self, position: u64) {
        self.at = position;
    }

    /// Reads the body of one message from the first `end` bytes of the file. `None` if something else is there.
    pub(crate) fn body(&self, row: &Row, end: u64) -> io::Result<Option<Vec<u8>>> {
        let at = u64::from(row.at);
        if at + u64::from(row.bytes) > end {
            return Ok(None);
        }
        let mut body = vec![0; row.bytes as usize];
        let read = self.read_at(&mut body, at)?;
        Ok((read == body.len() && crc32c::crc32c(&body) == row.crc).then_some(body))
    }

    /// Reads the group at a position of the first `end` bytes. `None` if something else is there.
    pub(crate) fn group_at(&self, at: u64, end: u64) -> io::Result<Option<(Record, Bytes)>> {
        let mut bytes = [0; RECORD_BYTES];
        self.read_at(&mut bytes, at)?;
        let Some(record) = Record::decode(&bytes, self.header.salt, at) else {
            return Ok(None);
        };
        let frames = self.frames_before(&record, at + RECORD_BYTES as u64, end)?;
        Ok(frames.map(|frames| (record, frames)))
    }

    /// The first seq and the position of each further group. Reads no frames.
    pub(crate) fn group_starts(&mut self) -> io::Result<Vec<(u64, u64)>> {
        let mut starts = Vec::new();
        while let Some((record, begin)) = self.next_record()? {
            starts.push((record.first, begin - RECORD_BYTES as u64));
        }
        Ok(starts)
    }

    /// Allows reading up to `end`. Returns whether that is more than before.
    pub(crate) fn extend_to(&mut self, end: u64) -> bool {
        let is_more = end > self.end;
        self.end = self.end.max(end);
        is_more
    }

    /// Returns the next group that reaches `seq`. Damage between groups is passed over. `None` at the end.
    pub(crate) fn next_group(&mut self, seq: u64) -> io::Result<Option<StoredGroup>> {
        if let Some(index) = &mut self.index {
            index.seek(seq);
            let Some(block) = index.blocks.pop_front() else {
                return Ok(None);
            };
            let (levels, frames) = block.read(&*self.file)?.unzip();
            let record = Record {
                first: block.first,
                last: block.last,
                ..index.last
            };
            return Ok(Some(StoredGroup {
                record,
                before: self.link,
                frames,
                levels: levels.unwrap_or_default(),
            }));
        }
        while let Some((record, begin)) = self.next_record()? {
            let before = std::mem::replace(&mut self.link, record.link);
            if record.last >= seq {
                let frames = self.frames(&record, begin)?;
                return Ok(Some(StoredGroup {
                    record,
                    before,
                    frames,
                    levels: Bytes::new(),
                }));
            }
        }
        Ok(None)
    }

    /// The record of the group that [`next_group`](Self::next_group) would read in a file that is not packed. Reads no frames.
    pub(crate) fn peek(&mut self, seq: u64) -> io::Result<Option<Record>> {
        while let Some((record, begin)) = self.next_record()? {
            if record.last >= seq {
                self.at = begin - RECORD_BYTES as u64;
                return Ok(Some(record));
            }
            self.link = record.link;
        }
        Ok(None)
    }

    /// Returns the record of the last group, without reading the frames of the others, and whether the file ends there.
    /// If the last group is damaged, as after a power failure, returns the record of the group before it.
    pub(crate) fn last_record(&mut self) -> io::Result<Option<(Record, bool)>> {
        if let Some(index) = &self.index {
            return Ok(Some((index.last, true)));
        }
        let (mut before, mut last) = (None, None);
        while let Some(next) = self.next_record()? {
            before = last.replace(next);
        }
        let Some((record, begin)) = last else { return Ok(None) };
        Ok(match self.frames(&record, begin)? {
            Some(_) => Some((record, self.at == self.end)),
            None => before.map(|(record, _)| (record, false)),
        })
    }

    /// Moves behind the next group. Returns its record and the position of its frames.
    fn next_record(&mut self) -> io::Result<Option<(Record, u64)>> {
        let mut at = self.at;
        loop {
            let mut bytes = [0; RECORD_BYTES];
            let is_whole = at + RECORD_BYTES as u64 <= self.end && self.read_at(&mut bytes, at)? == RECORD_BYTES;
            if !is_whole {
                return Ok(None);
            }
            if let Some(record) = Record::decode(&bytes, self.header.salt, at) {
                let begin = at + RECORD_BYTES as u64;
                // Beyond the end of the file if the group was not written completely. Nothing follows it then.
                self.at = begin + u64::from(record.bytes);
                return Ok(Some((record, begin)));
            }
            let Some(next) = self.find_record(at + 1)? else {
                return Ok(None);
            };
            // Another process may have written both groups meanwhile, over zeros that it had written ahead.
            self.read_at(&mut bytes, at)?;
            if Record::decode(&bytes, self.header.salt, at).is_none() {
                at = next;
            }
        }
    }

    /// Reads from a position on, and returns the number of bytes read. Unreadable parts are zeros, which are passed
    /// over like other damage.
    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        let err = match self.file.read_at(bytes, at) {
            Err(err) if !is_passing(&err) => err,
            read => return read,
        };
        if bytes.len() <= SECTOR_BYTES {
            bytes.fill(0);
            return Ok(bytes.len());
        }
        tracing::warn!(%err, "cannot read a part of a feed");
        let mut read = 0;
        for part in bytes.chunks_mut(SECTOR_BYTES) {
            read += self.read_at(part, at + read as u64)?;
        }
        Ok(read)
    }

    /// Reads the frames of a group. `None` if they are damaged.
    fn frames(&self, record: &Record, begin: u64) -> io::Result<Option<Bytes>> {
        self.frames_before(record, begin, self.end)
    }

    fn frames_before(&self, record: &Record, begin: u64, end: u64) -> io::Result<Option<Bytes>> {
        // Checked before memory is allocated.
        if begin + u64::from(record.bytes) > end {
            return Ok(None);
        }
        let mut frames = vec![0; record.bytes as usize];
        let read = match self.file.read_at(&mut frames, begin) {
            Err(err) if !is_passing(&err) => {
                // The disk cannot read these sectors. Others may be readable.
                tracing::warn!(%err, "cannot read a part of a feed");
                0
            }
            read => read?,
        };
        let is_intact = read == frames.len() && crc32c::crc32c(&frames) == record.frames_crc;
        Ok(is_intact.then(|| frames.into()))
    }

    /// Returns the position of the first valid record at `from` or behind it.
    fn find_record(&self, from: u64) -> io::Result<Option<u64>> {
        let mut bytes = vec![0; SEARCH_BYTES];
        let mut at = from;
        loop {
            let left = usize::try_from(self.end.saturating_sub(at)).unwrap_or(usize::MAX);
            let chunk = bytes.get_mut(..left.min(SEARCH_BYTES)).unwrap_or_default();
            let read = self.read_at(chunk, at)?;
            let chunk = chunk.get(..read).unwrap_or_default();
            let mut places = chunk
                .windows(RECORD_BYTES)
                .zip(at..)
                .filter(|(bytes, _)| may_be_record(bytes));
            let found = places.find(|(bytes, at)| Record::decode(bytes, self.header.salt, *at).is_some());
            if let Some((_, at)) = found {
                return Ok(Some(at));
            }
            if read < SEARCH_BYTES {
                return Ok(None);
            }
            // A record may begin in the last bytes.
            at += (SEARCH_BYTES - RECORD_BYTES + 1) as u64;
        }
    }
}

/// Whether a file without a valid header was being created when the node ended: then it has at most one group, none of
/// which counted as stored.
pub(crate) fn is_only_begun(file: &dyn DiskFile) -> io::Result<bool> {
    let mut bytes = vec![0; SEARCH_BYTES];
    let (mut at, mut read) = (0, file.read_at(&mut bytes, 0)?);
    if !may_be_begun(bytes.get(..read.min(WRITTEN_AT_ONCE)).unwrap_or_default()) {
        return Ok(false);
    }
    while read >= RECORD_BYTES {
        for (place, record) in bytes.get(..read).unwrap_or_default().windows(RECORD_BYTES).zip(at..) {
            if may_be_record(place)
                && let Some((record_here, _)) = Record::decode_unchecked(place)
                && follows(file, &record_here, record + RECORD_BYTES as u64)?
            {
                return Ok(false);
            }
        }
        // A record may begin in the last bytes.
        at += (read - RECORD_BYTES + 1) as u64;
        read = file.read_at(&mut bytes, at)?;
    }
    Ok(true)
}

/// Whether another group follows the one with this record, whose frames begin at `begin`.
fn follows(file: &dyn DiskFile, record: &Record, begin: u64) -> io::Result<bool> {
    let mut bytes = [0; RECORD_BYTES];
    let read = file.read_at(&mut bytes, begin.saturating_add(record.bytes.into()))?;
    let next = bytes.get(..read).filter(|bytes| may_be_record(bytes));
    let next = next.and_then(Record::decode_unchecked);
    Ok(next.is_some_and(|(next, _)| record.last.checked_add(1) == Some(next.first)))
}

/// Whether an error is not about the file: the system has no free memory or file descriptor, or the file is on a server
/// that does not answer at present, or the thread must not wait for it.
pub(crate) fn is_passing(err: &io::Error) -> bool {
    let is_of_network = matches!(
        err.kind(),
        ErrorKind::TimedOut
            | ErrorKind::StaleNetworkFileHandle
            | ErrorKind::NotConnected
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::NetworkDown
    );
    let is_exhausted = err.kind() == ErrorKind::OutOfMemory || is_out_of_descriptors(err);
    is_exhausted || is_of_network || err.kind() == ErrorKind::WouldBlock || err.raw_os_error() == Some(HOST_DOWN)
}

/// Whether there was no free file descriptor, so that nothing was opened.
pub(crate) fn is_out_of_descriptors(err: &io::Error) -> bool {
    err.raw_os_error().is_some_and(|code| NO_DESCRIPTOR.contains(&code))
}

/// Why a file cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("its name is that of another feed")]
    OtherFeed,
    #[error("it cannot be read")]
    Io(#[from] io::Error),
}

impl OpenError {
    /// Whether the file was deleted, which a running node does with its oldest ones.
    pub(crate) fn is_deleted(&self) -> bool {
        matches!(self, Self::Io(err) if err.kind() == ErrorKind::NotFound)
    }

    /// Whether the file has another format than this version's, so that it has to be left alone.
    pub(crate) fn is_of_other_format(&self) -> bool {
        matches!(
            self,
            Self::OtherFeed | Self::Header(HeaderError::Foreign | HeaderError::Version(_))
        )
    }

    /// The error with its cause, for operators.
    pub(crate) fn in_full(&self) -> String {
        match self {
            Self::Io(err) => format!("{self}: {err}"),
            _ => self.to_string(),
        }
    }
}
