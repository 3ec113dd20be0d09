//! The format of a file of [history](crate::history) that has ended: its messages in blocks, each packed by zstd.
//!
//! ```text
//! file  = head ‖ block* ‖ head ‖ size of a head (u32)
//! head  = "BWFEED" ‖ version (u16 = 2) ‖ size of the index (u32) ‖ CRC-32C of the index (u32) ‖ index
//! index = zstd(header ‖ last record ‖ entry*), with the header and the record of the file that was packed
//! entry = messages (u32) ‖ size of the block (u32) ‖ CRC-32C of the block (u32) ‖ size of the summary (u32) ‖ summary
//! block = zstd(a byte with the level of each message ‖ frame*)
//! ```
//!
//! All numbers are little endian. The head is at both ends, so that damage in one place costs only the blocks there. A packed
//! file keeps its name, so one rename puts it in place.

use std::collections::VecDeque;
use std::io;

use bellwether_message::{Envelope, MAX_BODY_BYTES};
use bellwether_protocol::frame::put_message;
use bellwether_protocol::replay::BlockSummary;
use bytes::{BufMut, Bytes, BytesMut};
use crc32c::crc32c;
use zstd::bulk::Compressor;
use zstd::zstd_safe::get_frame_content_size;

use crate::disk::DiskFile;
use crate::format::{FileHeader, RECORD_BYTES, Record, take};
use crate::segment_reader::is_passing;

/// A block ends once its frames have this many bytes: about 300 lines of a journal.
const BLOCK_BYTES: usize = 256 * 1024;
/// No block or index is larger, packed or not. Checked before memory is allocated.
const MAX_BYTES: usize = 2 * (BLOCK_BYTES + MAX_BODY_BYTES);
const ZSTD_LEVEL: i32 = 3;

/// The first bytes of a packed file.
pub(crate) const MARK: &[u8; 8] = b"BWFEED\x02\0";
/// Size of a head without its index.
const HEAD_BYTES: usize = 16;

/// Makes the bytes of a packed file from consecutive messages.
pub(crate) struct Packer {
    zstd: Compressor<'static>,
    index: BytesMut,
    blocks: Vec<u8>,
    /// These three are about the block that has not ended yet.
    summary: BlockSummary,
    levels: Vec<u8>,
    frames: BytesMut,
}

impl Packer {
    pub(crate) fn new(header: &FileHeader, last: &Record) -> io::Result<Self> {
        let mut index = header.encode();
        index.put_slice(&last.encode(header.salt, 0));
        Ok(Self {
            zstd: Compressor::new(ZSTD_LEVEL)?,
            index,
            blocks: Vec::new(),
            summary: BlockSummary::default(),
            levels: Vec::new(),
            frames: BytesMut::new(),
        })
    }

    pub(crate) fn push(&mut self, message: &Envelope) -> io::Result<()> {
        if self.frames.len() >= BLOCK_BYTES {
            self.end_block()?;
        }
        self.levels.push(self.summary.add(message));
        put_message(1, message.body(), &mut self.frames);
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<Vec<u8>> {
        self.end_block()?;
        let (index, mut head) = (self.zstd.compress(&self.index)?, MARK.to_vec());
        head.put_u32_le(index.len() as u32);
        head.put_u32_le(crc32c(&index));
        head.put_slice(&index);
        Ok([head.as_slice(), &self.blocks, &head, &(head.len() as u32).to_le_bytes()].concat())
    }

    fn end_block(&mut self) -> io::Result<()> {
        let block = self.zstd.compress(&[self.levels.as_slice(), &self.frames].concat())?;
        let summary = std::mem::take(&mut self.summary).encode();
        for number in [
            self.levels.len() as u32,
            block.len() as u32,
            crc32c(&block),
            summary.len() as u32,
        ] {
            self.index.put_u32_le(number);
        }
        self.index.put_slice(&summary);
        self.blocks.put_slice(&block);
        self.levels.clear();
        self.frames.clear();
        Ok(())
    }
}

/// What the head of a packed file says.
#[derive(Debug)]
pub(crate) struct Index {
    pub(crate) last: Record,
    /// The blocks that were not read yet.
    pub(crate) blocks: VecDeque<Block>,
}

/// The entry of a block.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// An encoded [`BlockSummary`].
    pub(crate) summary: Bytes,
    at: u64,
    bytes: u32,
    crc: u32,
}

impl Index {
    /// Reads one of the heads of a file that has `size` bytes. `None` if the file is not packed, or both are damaged.
    pub(crate) fn read(file: &dyn DiskFile, size: u64) -> io::Result<Option<(FileHeader, Self)>> {
        Self::read_at(file, 0)?.map_or_else(|| Self::read_at_end(file, size), |found| Ok(Some(found)))
    }

    /// Whether both heads can be read.
    pub(crate) fn is_intact(file: &dyn DiskFile) -> io::Result<bool> {
        let last = Self::read_at(file, 0)?.and_then(|(_, mut index)| index.blocks.pop_back());
        let Some(last) = last else { return Ok(false) };
        Ok(Self::read_at(file, last.at + u64::from(last.bytes))?.is_some())
    }

    fn read_at_end(file: &dyn DiskFile, size: u64) -> io::Result<Option<(FileHeader, Self)>> {
        let end = size.saturating_sub(4);
        let at = take_u32(&mut read_exact(file, end, 4)?.as_slice()).and_then(|bytes| end.checked_sub(bytes.into()));
        at.map_or(Ok(None), |at| Self::read_at(file, at))
    }

    fn read_at(file: &dyn DiskFile, at: u64) -> io::Result<Option<(FileHeader, Self)>> {
        let head = read_exact(file, at, HEAD_BYTES)?;
        let mut rest = head.strip_prefix(MARK).unwrap_or_default();
        let Some((bytes, crc)) = take_u32(&mut rest).zip(take_u32(&mut rest)) else {
            return Ok(None);
        };
        let index = unpack(file, at + HEAD_BYTES as u64, bytes, crc)?;
        Ok(index.and_then(|index| Self::decode(&index, HEAD_BYTES as u64 + u64::from(bytes))))
    }

    /// `at` is the position of the first block.
    fn decode(index: &Bytes, mut at: u64) -> Option<(FileHeader, Self)> {
        let (header, len) = FileHeader::read(index).ok()?;
        let mut rest = index.get(len..)?;
        let last = Record::decode(&take::<RECORD_BYTES>(&mut rest)?, header.salt, 0)?;
        let (mut first, mut blocks) = (header.first, VecDeque::new());
        while !rest.is_empty() {
            let next = first.checked_add(take_u32(&mut rest).filter(|count| *count > 0)?.into())?;
            let (bytes, crc, len) = (take_u32(&mut rest)?, take_u32(&mut rest)?, take_u32(&mut rest)?);
            let summary = index.slice_ref(rest.split_off(..len as usize)?);
            blocks.push_back(Block {
                first,
                last: next - 1,
                summary,
                at,
                bytes,
                crc,
            });
            (first, at) = (next, at + u64::from(bytes));
        }
        Some((header, Self { last, blocks }))
    }

    /// Passes the blocks before `seq`, and returns the next.
    pub(crate) fn seek(&mut self, seq: u64) -> Option<&Block> {
        self.blocks
            .drain(..self.blocks.partition_point(|block| block.last < seq));
        self.blocks.front()
    }
}

impl Block {
    /// The levels and the frames of the messages; `None` if they are damaged.
    pub(crate) fn read(&self, file: &dyn DiskFile) -> io::Result<Option<(Bytes, Bytes)>> {
        let count = (self.last + 1 - self.first) as usize;
        let block = unpack(file, self.at, self.bytes, self.crc)?.filter(|block| block.len() >= count);
        Ok(block.map(|mut block| (block.split_to(count), block)))
    }
}

fn unpack(file: &dyn DiskFile, at: u64, bytes: u32, crc: u32) -> io::Result<Option<Bytes>> {
    let packed = read_exact(file, at, bytes as usize)?;
    let size = get_frame_content_size(&packed).ok().flatten();
    let size = size.filter(|size| *size <= MAX_BYTES as u64 && crc32c(&packed) == crc);
    Ok(size
        .and_then(|size| zstd::bulk::decompress(&packed, size as usize).ok())
        .map(Bytes::from))
}

/// Returns nothing if the file lacks these bytes, or the disk cannot read them. Fails only with an [error that passes](is_passing).
fn read_exact(file: &dyn DiskFile, at: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; if len <= MAX_BYTES { len } else { 0 }];
    match file.read_at(&mut bytes, at) {
        Ok(read) if read == len => Ok(bytes),
        Err(err) if is_passing(&err) => Err(err),
        _ => Ok(Vec::new()),
    }
}

fn take_u32(rest: &mut &[u8]) -> Option<u32> {
    take(rest).map(u32::from_le_bytes)
}
