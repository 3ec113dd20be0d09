//! The log of a stream at a node that keeps a copy. It has the groups of the home under their epochs, in the format of the
//! home's files, so the node can open it as [its own](StreamLog::open).
//!
//! ```text
//! copied = (length of the header (u16) ‖ header ‖ link before (32 bytes) ‖ first (u64) ‖ last (u64) ‖ latest time (i64) ‖
//!           size of the frames (u32) ‖ frames)*
//! ```
//!
//! All numbers are little endian. A group has no header if the previous group has the same one.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

use bellwether_message::{Epoch, NodeId, StreamHeader, Timestamp};
use bytes::{Buf, BufMut, Bytes};

use crate::disk::Disk;
use crate::format::Link;
use crate::groups::READ_BYTES;
use crate::log::FeedLog;
use crate::stream_log::{StreamLog, StreamScan, file_bytes};
use crate::writer::{FeedWriter, Group};

/// Appends the groups of another node to a log. After an error, it has to be opened again.
#[derive(Debug)]
pub struct StreamCopy {
    log: FeedLog,
    writer: FeedWriter,
    salt: u64,
    last: u64,
    /// Epoch of the file that is written.
    epoch: Option<Epoch>,
    /// Whether nothing follows the last group, such as a write that a crash has cut off.
    ends_cleanly: bool,
}

/// A group as it is received.
struct Copied {
    header: Arc<StreamHeader>,
    before: Link,
    first: u64,
    last: u64,
    latest: Timestamp,
    frames: [Bytes; 1],
}

impl StreamScan {
    /// Adds the next groups to `copied`, for [`StreamCopy::append`], until it has grown by `bytes`. Damaged groups are left
    /// out. Returns whether it has come to the number `last`, or to the end of the log. May block.
    ///
    /// # Errors
    /// The files cannot be read at present.
    pub fn copy_next(&mut self, copied: &mut Vec<u8>, bytes: usize, last: u64) -> io::Result<bool> {
        let (full, mut previous) = (copied.len() + bytes, None);
        while copied.len() < full && self.next_number() <= last {
            let Some((header, group)) = self.next_intact()? else {
                return Ok(true);
            };
            let encoded = match previous.as_ref() == Some(header) {
                true => Vec::new(),
                false => previous.insert(header.clone()).encode(),
            };
            copied.put_u16_le(encoded.len() as u16);
            copied.put_slice(&encoded);
            copied.put_slice(&group.before);
            copied.put_u64_le(group.record.first);
            copied.put_u64_le(group.record.last);
            copied.put_i64_le(group.record.latest.as_millis());
            copied.put_u32_le(group.record.bytes);
            copied.put_slice(&group.frames.unwrap_or_default());
        }
        Ok(self.next_number() > last)
    }
}

impl StreamCopy {
    /// Opens the files in a folder, which is created if necessary. `writer` stands for the stream in the ids of its
    /// messages, and `salt` is a random number. Reads and syncs the last file.
    ///
    /// # Errors
    /// Any error of the file system, and files of a later program.
    pub fn open(disk: Arc<dyn Disk>, folder: PathBuf, writer: NodeId, salt: u64) -> io::Result<Self> {
        let log = FeedLog::open_copy(disk, folder, writer)?;
        let writer = FeedWriter::new(log.clone(), salt);
        let last = log.last_group()?;
        if let Some(last) = &last {
            writer.write_again(last).map_err(io::Error::other)?;
        }
        let end = last.as_ref().map(|last| (last.segment.place(), last.end));
        let newest = log.all_segments().pop().map(|newest| (newest.place(), newest.bytes));
        Ok(Self {
            log,
            writer,
            salt,
            last: last.map_or(0, |last| last.record.last),
            epoch: None,
            ends_cleanly: end == newest,
        })
    }

    /// The files, for readers.
    pub fn log(&self) -> StreamLog {
        StreamLog::new(self.log.clone())
    }

    /// Number of the last message; 0 without files.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Writes and syncs groups from [`StreamScan::copy_next`]. `max_bytes` is the limit of the stream.
    ///
    /// # Errors
    /// Any error of the file system, and groups that are malformed or come before the end of the copy.
    pub fn append(&mut self, copied: Bytes, max_bytes: Option<u64>) -> io::Result<()> {
        let groups = parse(copied, self.last).ok_or(ErrorKind::InvalidData)?;
        if !groups.is_empty() {
            self.cut(self.last)?;
        }
        let mut bytes = 0;
        // Only so much is written again after a crash.
        let together = groups.chunk_by(|group, next| {
            bytes += group.frames[0].len();
            let follows = next.first == group.last + 1 && next.header == group.header && bytes < READ_BYTES;
            bytes *= usize::from(follows);
            follows
        });
        for groups in together {
            let Some((first, last)) = groups.first().zip(groups.last()) else {
                continue;
            };
            let epoch = first.header.source.epoch;
            if self.epoch.replace(epoch) != Some(epoch) || first.first != self.last + 1 {
                self.writer.continue_from(first.before, first.latest);
            }
            let groups: Vec<Group<'_>> = groups.iter().map(Copied::group).collect();
            let written = self.writer.append_all(&groups, file_bytes(max_bytes));
            written.map_err(io::Error::other)?;
            self.last = last.last;
        }
        Ok(())
    }

    /// Removes everything after the number `last`, which ends a group. When it returns, that survives a power failure.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn cut(&mut self, last: u64) -> io::Result<()> {
        if last >= self.last && self.ends_cleanly {
            return Ok(());
        }
        let last = last.min(self.last);
        let kept = self.log.segment_of(last);
        // The name of the next file shows where the kept one ends.
        let mark = kept.map(|kept| (kept.epoch, last + 1));
        for segment in self.log.all_segments().iter().rev() {
            if segment.first > last && Some(segment.place()) != mark {
                self.log.delete(segment)?;
            }
        }
        (self.writer, self.epoch) = (FeedWriter::new(self.log.clone(), self.salt), None);
        if let Some(kept) = kept {
            let reader = self.log.try_open(&kept)?.map_err(io::Error::other)?;
            self.writer.end(&reader.header.stream, last).map_err(io::Error::other)?;
        }
        (self.last, self.ends_cleanly) = (kept.map_or(0, |_| last), true);
        Ok(())
    }

    /// Deletes the files whose messages all come before the number `first`.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn delete_before(&mut self, first: u64) -> io::Result<()> {
        while let Some(oldest) = self.log.first_segment() {
            let behind = self.log.segment_behind(&oldest);
            if behind.map_or(self.last + 1, |behind| behind.first) > first {
                return Ok(());
            }
            self.log.delete(&oldest)?;
        }
        (self.last, self.epoch, self.ends_cleanly) = (0, None, true);
        Ok(())
    }
}

impl Copied {
    fn group(&self) -> Group<'_> {
        Group {
            stream: &self.header,
            first: self.first,
            last: self.last,
            latest: self.latest,
            frames: &self.frames,
        }
    }
}

/// `None` if the groups are malformed, or their numbers do not rise from `after` on.
fn parse(mut copied: Bytes, mut after: u64) -> Option<Vec<Copied>> {
    fn take(bytes: &mut Bytes, length: usize) -> Option<Bytes> {
        (length <= bytes.len()).then(|| bytes.split_to(length))
    }
    let (mut groups, mut header) = (Vec::new(), None);
    while !copied.is_empty() {
        let length = copied.try_get_u16_le().ok()?;
        if length > 0 {
            header = Some(Arc::new(StreamHeader::decode(&take(&mut copied, length.into())?)?));
        }
        let mut before = Link::default();
        copied.try_copy_to_slice(&mut before).ok()?;
        let (first, last) = (copied.try_get_u64_le().ok()?, copied.try_get_u64_le().ok()?);
        let latest = Timestamp::from_millis(copied.try_get_i64_le().ok()?);
        let length = copied.try_get_u32_le().ok()?;
        after = (after < first && first <= last && last < u64::MAX).then_some(last)?;
        groups.push(Copied {
            header: header.clone()?,
            before,
            first,
            last,
            latest,
            frames: [take(&mut copied, length as usize)?],
        });
    }
    Some(groups)
}
