//! Lines of limited length.

use std::io::BufRead;

use bytes::{Bytes, BytesMut};

use crate::encoding::Decoder;

/// A text that has a `\r` and no `\n` in this many bytes has lines that end with `\r`.
const PROBE_BYTES: usize = 64 * 1024;
/// The memory of a longer line is not kept for the next lines.
const KEPT_BYTES: usize = 64 * 1024;

/// Splits a text that arrives in pieces into lines, which end with `\n` or `\r\n`. What follows the last of these is a
/// line too. Buffers at most one incomplete line and the last piece. A byte order mark before the first line is
/// removed, and UTF-16 that has one is decoded. Other bytes stay as they are.
///
/// A lone `\r` ends lines only if the text has no `\n` in its first 64 KiB, or in the length of a line if that is less.
#[derive(Debug)]
pub struct Lines {
    decoder: Decoder,
    buffer: BytesMut,
    /// Number of bytes at the front that contain no line feed.
    searched: usize,
    limit: usize,
    /// Number of the next line, from 1.
    number: u64,
    /// Whether the rest of an oversized line is being skipped. The line has been reported already.
    is_skipping: bool,
    has_ended: bool,
    /// Whether a lone `\r` ends a line. `None` until enough of the text has arrived.
    ends_at_return: Option<bool>,
    /// Whether the last byte was a `\r` that has ended a line.
    is_after_return: bool,
}

/// A line without its line ending.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// The complete line.
    Whole(Bytes),
    /// A line with more bytes than allowed; its content is skipped.
    TooLong {
        /// Maximum number of bytes.
        limit: usize,
    },
    /// A line of UTF-16 with an incomplete character; its content is skipped.
    Malformed,
}

impl Line {
    /// Cause and remedy of [`Line::Malformed`].
    pub const MALFORMED: &str =
        "the line is not valid UTF-16, which the byte order mark announces; save the text as UTF-8";
}

impl Lines {
    /// For lines of up to `limit` bytes, without their ending.
    pub fn new(limit: usize) -> Self {
        Self {
            decoder: Decoder::new(),
            buffer: BytesMut::new(),
            searched: 0,
            limit,
            number: 1,
            is_skipping: false,
            has_ended: false,
            ends_at_return: None,
            is_after_return: false,
        }
    }

    /// Appends the next piece of the stream.
    pub fn push(&mut self, bytes: &[u8]) {
        let from = self.buffer.len();
        self.buffer.extend_from_slice(&self.decoder.push(bytes, false));
        self.replace_returns(from);
    }

    /// Marks the end of the stream: what is left is the last line.
    pub fn end(&mut self) {
        // A decoder that has been told of the end must not be called again.
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let from = self.buffer.len();
        self.buffer.extend_from_slice(&self.decoder.push(&[], true));
        self.replace_returns(from);
    }

    /// If lines end with `\r`, gives `\n` to the lines that have arrived from this index on.
    fn replace_returns(&mut self, mut from: usize) {
        if self.ends_at_return.is_none() {
            let enough = PROBE_BYTES.min(self.limit.saturating_add(2));
            let probe = &self.buffer[..enough.min(self.buffer.len())];
            if probe[from..].contains(&b'\n') {
                self.ends_at_return = Some(false);
            } else if self.has_ended || probe.len() == enough {
                // The last byte may be the first half of `\r\n`.
                self.ends_at_return = Some(probe.split_last().is_some_and(|(_, before)| before.contains(&b'\r')));
                (from, self.searched) = (0, 0);
            }
        }
        if self.ends_at_return == Some(true) {
            let arrived = self.buffer.split_off(from);
            self.buffer.extend(arrived.into_iter().filter_map(|byte| {
                match (std::mem::replace(&mut self.is_after_return, byte == b'\r'), byte) {
                    (true, b'\n') => None,
                    (_, b'\r') => Some(b'\n'),
                    _ => Some(byte),
                }
            }));
        }
    }

    /// Number of bytes that have arrived and were not returned yet.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Whether the end of a line has arrived, so that [`next_line`](Self::next_line) returns it.
    pub fn has_next(&self) -> bool {
        !self.is_skipping && self.end_of_next().is_some()
    }

    fn end_of_next(&self) -> Option<usize> {
        // Unlike `position`, this compares many bytes at once.
        let skipped = (&self.buffer[self.searched..]).skip_until(b'\n').ok()?;
        Some(self.searched + skipped.checked_sub(1)?).filter(|end| self.buffer[*end] == b'\n')
    }

    /// The next line, with its number. One that is too long is returned at once, and its rest skipped.
    pub fn next_line(&mut self) -> Option<(u64, Line)> {
        loop {
            let Some(end) = self.end_of_next() else {
                self.searched = self.buffer.len();
                if self.is_skipping {
                    self.clear_buffer();
                    return None;
                }
                // One more byte may be the `\r` of a line ending.
                if self.buffer.len() > self.limit + 1 {
                    self.clear_buffer();
                    self.is_skipping = true;
                    return Some((self.number, Line::TooLong { limit: self.limit }));
                }
                if !self.has_ended || self.buffer.is_empty() {
                    return None;
                }
                let last = self.buffer.split().freeze();
                self.searched = 0;
                return Some(self.whole(last));
            };
            let mut line = self.buffer.split_to(end + 1).freeze();
            self.searched = 0;
            if end > KEPT_BYTES.max(self.buffer.len()) {
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            line.truncate(end);
            if std::mem::take(&mut self.is_skipping) {
                self.number += 1;
                continue;
            }
            return Some(self.whole(line));
        }
    }

    fn clear_buffer(&mut self) {
        self.buffer = BytesMut::new();
        self.searched = 0;
    }

    fn whole(&mut self, mut line: Bytes) -> (u64, Line) {
        let number = self.number;
        self.number += 1;
        if line.last() == Some(&b'\r') {
            line.truncate(line.len() - 1);
        }
        match line.len() > self.limit {
            true => (number, Line::TooLong { limit: self.limit }),
            false if self.decoder.was_malformed(&line) => (number, Line::Malformed),
            false => (number, Line::Whole(line)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn lines_of(pieces: &[&[u8]], limit: usize) -> Vec<(u64, Option<String>)> {
        let mut lines = Lines::new(limit);
        let mut found = Vec::new();
        let mut take = |lines: &mut Lines| {
            while let Some((number, line)) = lines.next_line() {
                found.push(match line {
                    Line::Whole(text) => (number, Some(String::from_utf8(text.to_vec()).unwrap())),
                    Line::TooLong { .. } => (number, None),
                    Line::Malformed => (number, Some("malformed".to_owned())),
                });
            }
        };
        for piece in pieces {
            lines.push(piece);
            take(&mut lines);
            assert!(lines.buffer.len() <= limit + 1, "reported bytes are not kept");
        }
        lines.end();
        take(&mut lines);
        found
    }

    #[test]
    fn a_line_ends_with_lf_crlf_or_the_end_of_the_text() {
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(
            lines_of(&[b"a\r\n\nb", b"c\nlast"], 10),
            [(1, text("a")), (2, text("")), (3, text("bc")), (4, text("last"))]
        );
        assert_eq!(lines_of(&[b"", b"a\n"], 10), [(1, text("a"))]);
        assert_eq!(lines_of(&[b""], 10), []);
    }

    #[test]
    fn a_lone_cr_ends_lines_only_in_a_text_that_begins_without_lf() {
        for (text, expected) in [
            ("a\rb\r", "a|b"),
            ("one\rtwo\r\rthree\r\nfour\nfive", "one|two||three|four|five"),
            ("1%\r2%\nb\rc", "1%\r2%|b\rc"),
        ] {
            let lines = lines_of(&[text.as_bytes()], 10)
                .into_iter()
                .map(|(_, line)| line.unwrap());
            assert_eq!(Vec::from_iter(lines).join("|"), expected);
        }
    }

    #[test]
    fn the_first_line_is_understood_however_the_file_was_saved() {
        let utf16: Vec<u8> = "\u{FEFF}a\r\nb".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [&b"\xEF\xBB\xBFa\r\nb"[..], &utf16] {
            let pieces: Vec<&[u8]> = saved.chunks(1).collect();
            assert_eq!(
                lines_of(&pieces, 10),
                [(1, Some("a".to_owned())), (2, Some("b".to_owned()))]
            );
        }
    }

    #[test]
    fn only_the_malformed_lines_of_utf_16_are_skipped() {
        // Line 2 has half of a pair of surrogates, line 3 a U+FFFD of its own, and line 4 is cut off.
        let saved = b"\xFF\xFEa\0\n\0\x3D\xD8\n\0\xFD\xFF\n\0b";
        for size in 1..=saved.len() {
            let lines = lines_of(&Vec::from_iter(saved.chunks(size)), 20);
            let texts = Vec::from_iter(lines.into_iter().map(|(_, line)| line.unwrap()));
            assert_eq!(texts, ["a", "malformed", "\u{FFFD}", "malformed"], "{size}");
        }
    }

    #[test]
    fn a_short_first_line_does_not_wait_for_more_input() {
        let mut lines = Lines::new(10);
        lines.push(b"a\n");
        assert_eq!(lines.next_line(), Some((1, Line::Whole("a".into()))));
    }

    #[test]
    fn an_oversized_line_is_reported_once_and_skipped() {
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(
            lines_of(&[b"ab\n12345", b"67890", b"1\ncd\nlonger\n"], 5),
            [(1, text("ab")), (2, None), (3, text("cd")), (4, None)]
        );
        assert_eq!(lines_of(&[b"12345", b"6"], 5), [(1, None)]);
        for longest in [&b"12345"[..], b"12345\n", b"12345\r\n"] {
            assert_eq!(lines_of(&[longest], 5), [(1, text("12345"))]);
        }
    }

    proptest! {
        #[test]
        fn the_result_does_not_depend_on_how_the_stream_is_split(text in "[ab\r\n]{0,60}", size in 1..7_usize) {
            let pieces: Vec<&[u8]> = text.as_bytes().chunks(size).collect();
            prop_assert_eq!(lines_of(&pieces, 8), lines_of(&[text.as_bytes()], 8));
        }
    }
}
