//! The format of a journal's files, which the files of spools have, too.
//!
//! ```text
//! file   = header ‖ record*
//! header = "BWJRNL" ‖ version (u16 = 1) ‖ size of the first records (u64) ‖ their CRC-32C (u32) ‖ CRC-32C of this (u32)
//! record = size of the content (u32) ‖ its CRC-32C (u32) ‖ CRC-32C of position and all this (u32) ‖ content
//! ```
//!
//! All numbers are little endian. A damaged record, or a damaged header, hides no other record.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;

use crc32c::{crc32c, crc32c_append};

use crate::disk::{Disk, read_file};
use crate::format::take;

pub(super) const MAGIC: &[u8; 6] = b"BWJRNL";
/// Raised when an older program could not read the file any more.
const FORMAT_VERSION: u16 = 1;
const HEADER_BYTES: usize = 24;
pub(super) const RECORD_HEADER_BYTES: usize = 12;

/// The content of a new file, which begins with these records.
pub(crate) fn new_file(records: impl IntoIterator<Item = impl AsRef<[u8]>>) -> io::Result<Vec<u8>> {
    let mut first = Vec::new();
    for record in records {
        put_record(&mut first, HEADER_BYTES as u64, record.as_ref())?;
    }
    Ok([&header(first.len() as u64, crc32c(&first))[..], &first].concat())
}

fn header(first_bytes: u64, first_crc: u32) -> [u8; HEADER_BYTES] {
    let mut fields = Vec::with_capacity(HEADER_BYTES);
    fields.extend_from_slice(MAGIC);
    fields.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
    fields.extend_from_slice(&first_bytes.to_le_bytes());
    fields.extend_from_slice(&first_crc.to_le_bytes());
    fields.extend_from_slice(&crc32c(&fields).to_le_bytes());
    fields.try_into().unwrap_or([0; HEADER_BYTES])
}

/// Appends a record to `bytes`, which will be written at this position of a file.
pub(crate) fn put_record(bytes: &mut Vec<u8>, at: u64, content: &[u8]) -> io::Result<()> {
    let size = u32::try_from(content.len()).map_err(|_| ErrorKind::InvalidInput)?;
    let position = at + bytes.len() as u64;
    let mut fields = Vec::with_capacity(RECORD_HEADER_BYTES);
    fields.extend_from_slice(&size.to_le_bytes());
    fields.extend_from_slice(&crc32c(content).to_le_bytes());
    fields.extend_from_slice(&crc32c_append(crc32c(&position.to_le_bytes()), &fields).to_le_bytes());
    bytes.extend_from_slice(&fields);
    bytes.extend_from_slice(content);
    Ok(())
}

/// What can be read of a file.
#[derive(Debug, Default)]
pub(crate) struct Content {
    /// The records, oldest first.
    pub(crate) records: Vec<Vec<u8>>,
    /// Whether all first records were written at some time. If so, the file has replaced the older ones.
    pub(super) is_complete: bool,
    /// Whether the file ends before its first records do, as after a rewrite that was cut off.
    pub(super) is_cut_off: bool,
    pub(crate) unread: Unread,
}

/// The parts of a file that cannot be read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Unread {
    pub(super) has_header: bool,
    /// Number of separate parts behind the header. Each was one record or more.
    pub(crate) parts: usize,
    /// Size of these parts.
    pub(super) bytes: usize,
    /// Position of the first part.
    pub(super) first_at: usize,
}

/// Where the first records end, and their CRC.
struct Header {
    first_end: usize,
    first_crc: u32,
    is_intact: bool,
}

/// Reads a file.
///
/// # Errors
/// Any error of the file system, and [`ErrorKind::InvalidData`] if a later program has written the file.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Content> {
    let bytes = read_file(disk, path)?;
    let header = read_header(&bytes).map_err(|version| {
        let path = path.display();
        let words = format!("{path} has the format of a later program, version {version}");
        io::Error::new(ErrorKind::InvalidData, words)
    })?;
    let mut content = Content::default();
    content.unread.has_header = !header.as_ref().is_some_and(|header| header.is_intact);
    let mut first_end = usize::MAX;
    let mut end = bytes.len();
    if let Some(header) = header {
        first_end = header.first_end;
        end = end.max(first_end);
        let first = bytes.get(HEADER_BYTES..first_end);
        content.is_complete = first.is_some_and(|first| crc32c(first) == header.first_crc);
    }
    content.is_cut_off = end > bytes.len() || is_empty(&bytes);
    let mut at = HEADER_BYTES;
    while at < end {
        let (record, next) = match record_header(&bytes, at) {
            Some((size, crc)) => (content_at(&bytes, at, size, crc), at + RECORD_HEADER_BYTES + size),
            // Without its header, it is unknown where a record ends.
            None => (None, next_record(&bytes, at + 1).unwrap_or(end)),
        };
        match record {
            Some(record) => {
                content.records.push(record.to_vec());
                // Records are appended only once the first ones are synced.
                content.is_complete |= at >= first_end;
            }
            // After a power failure, there may be space for the last records without them.
            None if content.is_complete && bytes.get(at..).is_some_and(is_empty) => break,
            None => content.unread.add(at, next - at),
        }
        at = next;
    }
    Ok(content)
}

/// Whether nothing was written to this part of a file.
fn is_empty(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Reads the header of a file. Returns `None` if it is damaged, and the version if a later program has written the
/// file.
fn read_header(bytes: &[u8]) -> Result<Option<Header>, u16> {
    let mut rest = bytes;
    let mut fields = || {
        let (magic, version) = (take(&mut rest)?, u16::from_le_bytes(take(&mut rest)?));
        let first_bytes = u64::from_le_bytes(take(&mut rest)?);
        Some((magic, version, first_bytes, u32::from_le_bytes(take(&mut rest)?)))
    };
    let Some((magic, version, first_bytes, first_crc)) = fields() else {
        return Ok(None);
    };
    let expected = header(first_bytes, first_crc);
    // If its CRC fits, the sizes are right, whatever else has changed.
    let fits = bytes.get(..HEADER_BYTES).and_then(<[u8]>::last_chunk::<4>) == expected.last_chunk();
    let has_flipped_bit = fits && (version ^ FORMAT_VERSION).is_power_of_two();
    if magic == *MAGIC && version > FORMAT_VERSION && !has_flipped_bit {
        return Err(version);
    }
    let first_end = usize::try_from(first_bytes)
        .ok()
        .and_then(|size| size.checked_add(HEADER_BYTES));
    Ok(first_end.filter(|_| fits).map(|first_end| Header {
        first_end,
        first_crc,
        is_intact: bytes.starts_with(&expected),
    }))
}

impl Unread {
    pub(super) fn is_none(&self) -> bool {
        *self == Self::default()
    }

    fn add(&mut self, at: usize, bytes: usize) {
        if self.parts == 0 {
            self.first_at = at;
        }
        self.parts += 1;
        self.bytes += bytes;
    }
}

impl fmt::Display for Unread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_header {
            f.write_str("the header")?;
        }
        if self.parts > 0 {
            let and = if self.has_header { ", and " } else { "" };
            let records = if self.parts == 1 { "record" } else { "records" };
            let Self {
                parts, bytes, first_at, ..
            } = self;
            write!(
                f,
                "{and}at least {parts} {records} with {bytes} bytes, from byte {first_at} on"
            )?;
        }
        Ok(())
    }
}

/// The content of a record, if it is there and intact.
fn content_at(bytes: &[u8], at: usize, size: usize, crc: u32) -> Option<&[u8]> {
    let content = bytes.get(at + RECORD_HEADER_BYTES..)?.get(..size)?;
    (crc32c(content) == crc).then_some(content)
}

/// Position of the first intact record from a position on.
fn next_record(bytes: &[u8], from: usize) -> Option<usize> {
    (from..bytes.len()).find(|at| {
        let header = record_header(bytes, *at);
        header.is_some_and(|(size, crc)| content_at(bytes, *at, size, crc).is_some())
    })
}

/// Size and CRC of the content, if a record begins at this position.
fn record_header(bytes: &[u8], at: usize) -> Option<(usize, u32)> {
    let bytes = bytes.get(at..)?;
    let mut rest = bytes;
    let [size, crc, own_crc] = [take(&mut rest)?, take(&mut rest)?, take(&mut rest)?].map(u32::from_le_bytes);
    let fields = bytes.get(..RECORD_HEADER_BYTES - size_of::<u32>())?;
    let position = (at as u64).to_le_bytes();
    (own_crc == crc32c_append(crc32c(&position), fields)).then_some((size as usize, crc))
}
