//! Reads a whole archive, and finds out which of its streams are whole.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use bellwether::backup::{BackupCursor, BackupPart};
use bellwether::streams::{StreamName, StreamSettings};
use bellwether_store::{ArchiveItem, ArchiveReader};
use bytes::Bytes;

use super::progress::Progress;
use super::{CONTENTS, Contents, END, End, PART, Size};

/// The first bytes of an archive in the present format: a word that marks the file, and the version.
const HEADER: &[u8] = b"BWBACKUP\x01\x00";
const MARK_BYTES: usize = 8;

/// The file of an archive.
struct Source {
    file: File,
    /// Whether [`HEADER`] is read in place of the first bytes, which are damaged.
    replaces_header: bool,
}

impl Read for Source {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let at = usize::try_from(self.file.stream_position()?).unwrap_or(usize::MAX);
        let count = self.file.read(buffer)?;
        let header = HEADER.get(at..).filter(|_| self.replaces_header).unwrap_or_default();
        for (byte, intact) in buffer.iter_mut().zip(header) {
            *byte = *intact;
        }
        Ok(count)
    }
}

impl Seek for Source {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// An archive that was read once.
pub(super) struct Archive {
    reader: ArchiveReader<Source>,
    /// `None` if that record is damaged, as with `end`.
    pub(super) contents: Option<Contents>,
    end: Option<End>,
    /// The streams that have all their parts, in the order of the file.
    pub(super) whole: Vec<Whole>,
    /// The streams of which any part is intact.
    seen: BTreeSet<StreamName>,
    /// Position of the first damage.
    damaged_at: Option<u64>,
}

/// A stream in an archive.
#[derive(Debug, Clone)]
pub(super) struct Whole {
    pub(super) name: StreamName,
    pub(super) settings: StreamSettings,
    pub(super) size: Size,
    /// Position of its first part.
    pub(super) begin: u64,
}

impl Archive {
    /// With `skips_damage`, a file that does not begin like an archive is searched for intact records all the same.
    pub(super) fn read(path: &Path, skips_damage: bool) -> io::Result<Self> {
        let mut file = File::open(path)?;
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut mark = [0; MARK_BYTES];
        let replaces_header = skips_damage && file.read_exact(&mut mark).is_ok() && !HEADER.starts_with(&mark);
        let mut this = Self {
            reader: ArchiveReader::new(Source { file, replaces_header })?,
            contents: None,
            end: None,
            whole: Vec::new(),
            seen: BTreeSet::new(),
            damaged_at: replaces_header.then_some(0),
        };
        let mut progress = Progress::begin("checking the file".to_owned());
        // Where the present stream begins, and where its last part has ended.
        let mut open = None::<(u64, BackupCursor)>;
        loop {
            let at = this.reader.position();
            progress.show((at, this.reader.bytes()), at);
            let is_understood = match this.reader.read()? {
                None => return Ok(this),
                Some(ArchiveItem::Record(CONTENTS, json)) => {
                    this.contents = serde_json::from_slice(&json).ok();
                    this.contents.is_some()
                }
                Some(ArchiveItem::Record(END, json)) => {
                    this.end = serde_json::from_slice(&json).ok();
                    this.end.is_some()
                }
                Some(ArchiveItem::Record(PART, bytes)) => this.add_part(at, &bytes, &mut open).is_some(),
                Some(ArchiveItem::Record(..)) => true,
                Some(ArchiveItem::Damaged) => false,
            };
            if !is_understood {
                open = None;
                this.damaged_at.get_or_insert(at);
            }
        }
    }

    /// `None` if the part is malformed, or does not follow the one before.
    fn add_part(&mut self, at: u64, bytes: &Bytes, open: &mut Option<(u64, BackupCursor)>) -> Option<()> {
        let part = BackupPart::decode(bytes)?;
        self.seen.insert(part.name().clone());
        let begin = match part.after() {
            None => at,
            Some(after) => open.filter(|(_, cursor)| *cursor == after)?.0,
        };
        *open = (!part.is_last()).then(|| (begin, part.cursor()));
        if part.is_last() {
            let size = Size {
                messages: part.stream_messages(),
                last: part.progress().1,
                bytes: self.reader.position() - begin,
            };
            let (name, settings) = (part.name().clone(), part.settings().clone());
            self.whole.push(Whole {
                name,
                settings,
                size,
                begin,
            });
        }
        Some(())
    }

    /// What is wrong with the file, if anything.
    pub(super) fn problem(&self) -> Option<String> {
        match (self.damaged_at, &self.end) {
            (Some(at), None) => Some(format!("is cut off or damaged at byte {at}")),
            (Some(at), Some(_)) => Some(format!("is damaged at byte {at}")),
            (None, None) => Some("is cut off".to_owned()),
            (None, Some(_)) => self.contents.is_none().then(|| "lacks its contents".to_owned()),
        }
    }

    /// The streams that were to be saved and are not whole, with the reasons.
    pub(super) fn missing(&self) -> BTreeMap<StreamName, String> {
        let listed = self.contents.iter().flat_map(|contents| &contents.streams);
        // If the contents are damaged, these are the only names.
        let listed = listed
            .chain(&self.seen)
            .chain(self.end.iter().flat_map(|end| end.failed.keys()));
        let missing = listed.filter(|name| self.whole.iter().all(|whole| whole.name != **name));
        let why = |name: &StreamName| match self.end.as_ref().and_then(|end| end.failed.get(name)) {
            Some(why) => format!("it was not saved: {why}"),
            None => "the file is damaged or cut off there".to_owned(),
        };
        missing.map(|name| (name.clone(), why(name))).collect()
    }

    /// Reads the first part at a position or behind it. Also returns the position after it.
    pub(super) fn part_from(&mut self, position: u64) -> io::Result<(Bytes, u64)> {
        self.reader.seek(position);
        loop {
            match self.reader.read()? {
                Some(ArchiveItem::Record(PART, bytes)) => return Ok((bytes, self.reader.position())),
                Some(ArchiveItem::Record(..)) => {}
                _ => return Err(io::Error::other("it has changed since it was checked")),
            }
        }
    }
}
