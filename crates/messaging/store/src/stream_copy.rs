//! The log of a stream at a node that keeps a copy. It has the groups of the home under their epochs, in the format of the
//! home's files, so the node can open it as [its own](StreamLog::open).
//!
//! ```text
//! copied = (length of the header (u16) ‖ header ‖ link before (32 bytes) ‖ first (u64) ‖ last (u64) ‖ latest time (i64) ‖
//!           size of the frames (u32) ‖ frames)*
//! ```
//!
//! All numbers are little endian. A group has no header if the previous group has the same one.

mod selecting;

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

use bellwether_message::{Epoch, NodeId, StreamHeader, Timestamp};
use bellwether_protocol::frame::put_message;
use bytes::{Buf, BufMut, Bytes, BytesMut};

pub(crate) use self::selecting::messages_of;
pub use self::selecting::{CopiedGroup, read_copied};
use crate::disk::Disk;
use crate::format::{Link, Record};
use crate::groups::READ_BYTES;
use crate::log::FeedLog;
use crate::stream_log::{IntactGroup, Rewrites, StreamLog, StreamRewriter, StreamScan, next_file_at};
use crate::writer::{FeedWriter, Group};

/// Appends the groups of another node to a log. After an error, it has to be opened again.
#[derive(Debug)]
pub struct StreamCopy {
    log: FeedLog,
    shared: StreamLog,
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
    /// Adds the next groups to `copied`, for [`StreamCopy::append`], until it has grown by `bytes`.
    /// [Damaged](StreamLog::damaged) groups are left out. Returns whether it has come to the number `last`, or to the end of
    /// the log. May block.
    ///
    /// # Errors
    /// The files cannot be read at present.
    pub fn copy_next(&mut self, copied: &mut Vec<u8>, bytes: usize, last: u64) -> io::Result<bool> {
        let (full, mut previous) = (copied.len() + bytes, None);
        while copied.len() < full && self.next_number() <= last {
            // First: it leaves the memory only once the files have it.
            if self.copy_newest(copied, last) {
                previous = None;
                continue;
            }
            let from = self.next_number();
            let put = |header: &StreamHeader, group: &IntactGroup| {
                let encoded = match previous.as_ref() == Some(header) {
                    true => Vec::new(),
                    false => previous.insert(header.clone()).encode(),
                };
                let frames = frames_between(group, group.first, group.last);
                put_group(copied, &encoded, group, (group.first, group.last), &frames);
            };
            // Behind damage, the newest group may follow.
            if self.with_next_group(put)?.is_none() && self.next_number() == from {
                return Ok(true);
            }
        }
        Ok(self.next_number() > last)
    }

    /// Like [`copy_next`](Self::copy_next), but only if the next group is the newest one, and still
    /// [in memory](crate::StreamWriter::append). Returns whether it was. Never blocks.
    pub fn copy_newest(&mut self, copied: &mut Vec<u8>, last: u64) -> bool {
        let Some(newest) = self.take_newest(last) else {
            return false;
        };
        let (numbers, place) = ((newest.first, newest.last), &newest.place);
        put_frames(
            copied,
            &newest.header.encode(),
            (&place.before, place.latest),
            numbers,
            &newest.frames,
        );
        true
    }
}

impl StreamLog {
    /// The groups from one number to another, for [`StreamRewriter::mend`], up to the first damaged part and up to about
    /// `bytes`. May block.
    ///
    /// # Errors
    /// The files cannot be read at present.
    pub fn copy_part(&self, first: u64, last: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let (mut scan, mut copied, mut next) = (StreamScan::new(self.clone(), first), Vec::new(), first);
        while copied.len() < bytes && next <= last {
            let put = |header: &StreamHeader, group: &IntactGroup| {
                let through = group.last.min(last);
                (group.first == next || copied.is_empty() && group.first <= last).then(|| {
                    let frames = frames_between(group, group.first, through);
                    put_group(&mut copied, &header.encode(), group, (group.first, through), &frames);
                    through
                })
            };
            let Some(through) = scan.with_next_group(put)?.flatten() else {
                break;
            };
            next = through + 1;
        }
        Ok(copied)
    }
}

fn put_group(copied: &mut Vec<u8>, header: &[u8], group: &IntactGroup, numbers: (u64, u64), frames: &[u8]) {
    put_frames(copied, header, (&group.before, group.record.latest), numbers, &[frames]);
}

fn put_frames(
    copied: &mut Vec<u8>,
    header: &[u8],
    (before, latest): (&Link, Timestamp),
    (first, last): (u64, u64),
    frames: &[impl AsRef<[u8]>],
) {
    /// Size of the link and the numbers.
    const FIXED_BYTES: usize = 62;
    let bytes: usize = frames.iter().map(|part| part.as_ref().len()).sum();
    copied.reserve(FIXED_BYTES + header.len() + bytes);
    copied.put_u16_le(header.len() as u16);
    copied.put_slice(header);
    copied.put_slice(before);
    copied.put_u64_le(first);
    copied.put_u64_le(last);
    copied.put_i64_le(latest.as_millis());
    copied.put_u32_le(bytes as u32);
    frames.iter().for_each(|part| copied.put_slice(part.as_ref()));
}

/// The frames of a group that covers only the numbers from `first` to `last` of this one.
fn frames_between(group: &IntactGroup, first: u64, last: u64) -> Bytes {
    if (first, last) == (group.record.first, group.record.last) {
        return group.frames.clone();
    }
    let (mut frames, mut previous) = (BytesMut::new(), first - 1);
    group.for_each(|number, body| {
        if number <= last {
            put_message(number - std::mem::replace(&mut previous, number), body, &mut frames);
        }
    });
    frames.freeze()
}

impl StreamCopy {
    /// Opens the files in a folder, which is created if necessary. `writer` stands for the stream in the ids of its
    /// messages, and `salt` is a random number. Reads and syncs the last file.
    ///
    /// # Errors
    /// Any error of the file system, and files of a later program.
    pub fn open(disk: Arc<dyn Disk>, folder: PathBuf, writer: NodeId, salt: u64) -> io::Result<Self> {
        let log = FeedLog::open_copy(disk, folder, writer)?;
        let writer = FeedWriter::of_stream(log.clone(), salt);
        let last = log.last_group()?;
        if let Some(last) = &last {
            writer.write_again(last).map_err(io::Error::other)?;
        }
        let end = last.as_ref().map(|last| (last.segment.place(), last.end));
        let newest = log.all_segments().pop().map(|newest| (newest.place(), newest.bytes));
        let last = last.map_or(0, |last| last.record.last);
        Ok(Self {
            shared: StreamLog::to_write(log.clone(), last)?,
            log,
            writer,
            salt,
            last,
            epoch: None,
            ends_cleanly: end == newest,
        })
    }

    /// The files, for readers.
    pub fn log(&self) -> StreamLog {
        self.shared.clone()
    }

    /// Lets the next group begin a new file, and returns a rewriter for all others. `salt` is a random number.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn seal(&mut self, salt: u64) -> io::Result<StreamRewriter> {
        self.cut(self.last)?;
        self.writer.leave_file();
        Ok(self.shared.rewriter(salt))
    }

    /// Marks a clean end behind the groups that were appended.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn finish(&mut self) -> io::Result<()> {
        let Some(newest) = self.log.all_segments().pop() else {
            return Ok(());
        };
        let reader = self.log.try_open(&newest)?.map_err(io::Error::other)?;
        self.writer.finish(&reader.header.stream).map_err(io::Error::other)
    }

    /// Closes the file until the next append.
    pub fn close(&mut self) {
        self.writer.close();
    }

    /// Stores how far the files are rewritten, and interrupts all rewriters.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn set_rewrites(&mut self, rewrites: Rewrites) -> io::Result<()> {
        self.shared.while_changing(|changes| {
            changes.cuts += 1;
            self.shared.set_rewrites(rewrites)
        })
    }

    fn set_last(&mut self, last: u64) {
        self.last = last;
        self.shared.set_last(last);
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
            let written = self
                .writer
                .append_all(&groups, next_file_at(max_bytes, self.log.bytes()), drop);
            written.map_err(io::Error::other)?;
            self.set_last(last.last);
        }
        Ok(())
    }

    /// Removes everything after the number `last`. When it returns, that survives a power failure.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn cut(&mut self, last: u64) -> io::Result<()> {
        if last >= self.last && self.ends_cleanly {
            return Ok(());
        }
        let last = last.min(self.last);
        self.writer.close();
        self.shared.while_changing(|changes| changes.cuts += 1);
        self.shared.forget_damaged(last + 1, u64::MAX);
        let kept = self.log.segment_of(last);
        // The name of the next file shows where the kept one ends.
        let mark = kept.map(|kept| (kept.epoch, last + 1));
        for segment in self.log.all_segments().iter().rev() {
            if segment.first > last && Some(segment.place()) != mark {
                self.shared.delete(segment)?;
            }
        }
        (self.writer, self.epoch) = (FeedWriter::of_stream(self.log.clone(), self.salt), None);
        if let Some(kept) = kept {
            let reader = self.log.try_open(&kept)?.map_err(io::Error::other)?;
            self.writer.end(&reader.header.stream, last).map_err(io::Error::other)?;
        }
        self.set_last(kept.map_or(0, |_| last));
        self.ends_cleanly = true;
        Ok(())
    }

    /// Deletes the files whose messages all come before the number `first`.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn delete_before(&mut self, first: u64) -> io::Result<()> {
        let oldest_before = || {
            let oldest = self.log.first_segment()?;
            let behind = self.log.segment_behind(&oldest);
            (behind.map_or(self.last + 1, |behind| behind.first) <= first).then_some(oldest)
        };
        // Most updates delete nothing, and must not wait for a rewriter.
        if oldest_before().is_some() {
            self.shared.while_changing(|_| {
                std::iter::from_fn(oldest_before).try_for_each(|oldest| self.shared.delete(&oldest).map(drop))
            })?;
        }
        if self.log.first_segment().is_none() {
            self.set_last(0);
            (self.epoch, self.ends_cleanly) = (None, true);
        }
        Ok(())
    }
}

impl Drop for StreamCopy {
    fn drop(&mut self) {
        self.writer.close();
        self.shared.close_files();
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

/// Groups that follow each other, each with its header. `None` if they are malformed.
pub(crate) fn parse_groups(copied: Bytes) -> Option<Vec<(Arc<StreamHeader>, IntactGroup)>> {
    let groups = parse(copied, 0).filter(|groups| groups.is_sorted_by(|one, next| one.last + 1 == next.first))?;
    let intact = |Copied {
                      header,
                      before,
                      first,
                      last,
                      latest,
                      frames: [frames],
                  }| {
        let record = Record::new((first, last), latest, &[], &before);
        (
            header,
            IntactGroup {
                first,
                last,
                record,
                before,
                frames,
            },
        )
    };
    Some(groups.into_iter().map(intact).collect())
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
