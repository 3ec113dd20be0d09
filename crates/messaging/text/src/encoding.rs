//! Turns bytes into text: UTF-8, or the encoding that a byte order mark names. No encoding is guessed.

use std::borrow::Cow;

use encoding_rs::{DecoderResult, Encoding, UTF_8};

/// Length of the longest byte order mark.
const MARK_BYTES: usize = 3;

/// Bytes at the beginning of a file in which a binary secret never has NUL in every pair.
const HEAD_BYTES: usize = 64;

/// What [`Decoder`] writes for malformed UTF-16. Unlike U+FFFD, this byte is part of no valid text.
const MALFORMED: u8 = 0xFF;

/// Why bytes are not text. Lines are counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodingError {
    /// The line is not UTF-8, and the text has no mark of UTF-16.
    #[error("line {0} is in another encoding than UTF-8; save the text as UTF-8")]
    NotUtf8(usize),
    /// The text has a mark of UTF-16, but the line has an incomplete character.
    #[error("line {0} is not valid UTF-16, which the byte order mark announces; save the text as UTF-8")]
    NotUtf16(usize),
    /// The line has the character NUL.
    #[error("line {0} has a NUL byte, like binary data or UTF-16 without a byte order mark; save the text as UTF-8")]
    Nul(usize),
}

impl EncodingError {
    /// The line number, from 1.
    pub fn line(self) -> usize {
        let (Self::NotUtf8(line) | Self::NotUtf16(line) | Self::Nul(line)) = self;
        line
    }
}

/// Decodes a whole text, without its byte order mark.
///
/// # Errors
/// If the text is malformed or has NUL.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    refuse_nul(text.as_bytes())?;
    if !is_malformed {
        return Ok(text);
    }
    let at = text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0);
    let line = line_of(text.as_bytes(), at);
    match encoding == UTF_8 {
        true => Err(EncodingError::NotUtf8(line)),
        false => Err(EncodingError::NotUtf16(line)),
    }
}

/// Removes the byte order mark, and decodes UTF-16 that has one. Other bytes stay as they are: for files of which only
/// some parts must be text, such as secrets, and lists with comments.
///
/// # Errors
/// If UTF-16 is malformed or has NUL, or if every second byte at the beginning of a file without a mark is NUL.
pub fn to_utf8(bytes: &[u8]) -> Result<Cow<'_, [u8]>, EncodingError> {
    match Encoding::for_bom(bytes) {
        // Taken as a binary secret, UTF-16 without a mark would give another key than its text.
        None if begins_with_padding(bytes) => Err(EncodingError::Nul(1)),
        None => Ok(Cow::Borrowed(bytes)),
        Some((encoding, mark_bytes)) if encoding == UTF_8 => Ok(Cow::Borrowed(&bytes[mark_bytes..])),
        Some(_) => Ok(Cow::Owned(decode(bytes)?.into_owned().into_bytes())),
    }
}

fn begins_with_padding(bytes: &[u8]) -> bool {
    let head = bytes.get(..HEAD_BYTES).unwrap_or(bytes);
    let (pairs, _) = head.as_chunks::<2>();
    !pairs.is_empty() && pairs.iter().all(|pair| pair.contains(&0))
}

/// Decodes a payload that begins with a byte order mark and is text. `None` for all other payloads, which stay bytes.
pub fn marked_text(bytes: &[u8]) -> Option<String> {
    let (encoding, _) = Encoding::for_bom(bytes)?;
    let text = String::from_utf8(to_utf8(bytes).ok()?.into_owned()).ok()?;
    // Binary data may begin with the two bytes of a mark of UTF-16. If so, it soon has a control character.
    let is_text = encoding == UTF_8 || !text.is_empty() && !text.chars().any(is_control);
    is_text.then_some(text)
}

/// Whether bytes are UTF-8 without NUL.
pub fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok() && !bytes.contains(&0)
}

pub(crate) fn refuse_nul(text: &[u8]) -> Result<(), EncodingError> {
    match text.iter().position(|byte| *byte == 0) {
        Some(at) => Err(EncodingError::Nul(line_of(text, at))),
        None => Ok(()),
    }
}

/// Removes the byte order mark of a stream, and decodes UTF-16 that has one. Other bytes stay as they are.
#[derive(Debug)]
pub(crate) enum Decoder {
    /// The first bytes, while they may be the beginning of a mark.
    Undecided(Vec<u8>),
    Unchanged,
    Utf16(encoding_rs::Decoder),
}

impl Decoder {
    pub(crate) fn new() -> Self {
        Self::Undecided(Vec::new())
    }

    /// Converts the next piece. After the first bytes, all but UTF-16 is returned without a copy.
    pub(crate) fn push<'a>(&mut self, piece: &'a [u8], is_last: bool) -> Cow<'a, [u8]> {
        match self {
            Self::Unchanged => Cow::Borrowed(piece),
            Self::Utf16(decoder) => Cow::Owned(decode_piece(decoder, piece, is_last)),
            Self::Undecided(held) => {
                held.extend_from_slice(piece);
                // No mark has an ASCII character, so a short first line need not wait for more input.
                let may_be_mark = held.len() < MARK_BYTES && !held.iter().any(u8::is_ascii);
                if may_be_mark && !is_last {
                    return Cow::Borrowed(&[]);
                }
                let held = std::mem::take(held);
                let (encoding, mark_bytes) = Encoding::for_bom(&held).unwrap_or((UTF_8, 0));
                *self = match encoding == UTF_8 {
                    true => Self::Unchanged,
                    false => Self::Utf16(encoding.new_decoder_without_bom_handling()),
                };
                Cow::Owned(self.push(&held[mark_bytes..], is_last).into_owned())
            }
        }
    }

    /// Whether this part of the output stands for malformed UTF-16.
    pub(crate) fn was_malformed(&self, output: &[u8]) -> bool {
        matches!(self, Self::Utf16(_)) && output.contains(&MALFORMED)
    }
}

fn decode_piece(decoder: &mut encoding_rs::Decoder, mut piece: &[u8], is_last: bool) -> Vec<u8> {
    let mut text = Vec::new();
    let mut buffer = [0; 1024];
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(piece, &mut buffer, is_last);
        text.extend_from_slice(&buffer[..written]);
        piece = &piece[read..];
        match result {
            DecoderResult::InputEmpty => return text,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => text.push(MALFORMED),
        }
    }
}

/// Whether text never contains this character. Form feeds and escapes are rare in text, but frequent in binary data.
pub(crate) fn is_control(character: char) -> bool {
    character.is_ascii_control() && !matches!(character, '\t' | '\n' | '\r')
}

/// The line of a position, from 1.
fn line_of(bytes: &[u8], at: usize) -> usize {
    let before = bytes.get(..at).unwrap_or(bytes);
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The text as editors save it: UTF-8 with and without a mark, and both kinds of UTF-16 with their marks.
    fn saved(text: &str) -> [Vec<u8>; 4] {
        let units = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| {
            [mark, &text.encode_utf16().flat_map(bytes).collect::<Vec<_>>()].concat()
        };
        [
            text.as_bytes().to_vec(),
            [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            units(b"\xFF\xFE", u16::to_le_bytes),
            units(b"\xFE\xFF", u16::to_be_bytes),
        ]
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        for text in ["", "a", "name = \"Jörg\"\r\n", "😀 and €"] {
            for bytes in saved(text) {
                assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
            }
        }
    }

    #[test]
    fn malformed_text_is_refused_with_its_line() {
        assert_eq!(decode(b"a\nb\nJ\xF6rg\n"), Err(EncodingError::NotUtf8(3)));
        // UTF-16 that ends in the middle of a character.
        assert_eq!(decode(b"\xFF\xFEa\0\n\0b"), Err(EncodingError::NotUtf16(2)));
        assert_eq!(decode(b"\xFF\xFEa\0\x3D\xD8"), Err(EncodingError::NotUtf16(1)));
        assert_eq!(to_utf8(b"\xFF\xFEa\0\x3D\xD8"), Err(EncodingError::NotUtf16(1)));
        assert_eq!(to_utf8(b"J\xF6rg").unwrap(), &b"J\xF6rg"[..]);
    }

    #[test]
    fn nul_in_a_text_is_refused_with_its_line() {
        for bytes in saved("a\nb\0") {
            assert_eq!(decode(&bytes), Err(EncodingError::Nul(2)), "{bytes:?}");
        }
        let utf32 = b"\xFF\xFE\0\0a\0\0\0";
        assert_eq!(decode(utf32), Err(EncodingError::Nul(1)));
    }

    #[test]
    fn utf_16_without_a_mark_is_neither_text_nor_binary() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes = Vec::from_iter("Jörg\n".encode_utf16().flat_map(order));
            assert_eq!(decode(&bytes), Err(EncodingError::Nul(1)));
            assert_eq!(to_utf8(&bytes), Err(EncodingError::Nul(1)));
        }
    }

    #[test]
    fn binary_data_is_not_taken_for_text() {
        let with_mark = b"\xFF\xFE\x01\0\x02\0";
        let image = b"\x89PNG\r\n\x1A\n\0\0\0\rIHDR";
        let numbers = [1, 0, 2, 0, 3, 0, 4, 0];
        for bytes in [&with_mark[..], b"\xFF\xFE", image, &numbers] {
            assert_eq!((marked_text(bytes), is_text(bytes)), (None, false), "{bytes:?}");
        }
        assert_eq!(to_utf8(image).unwrap(), &image[..]);
        assert_eq!(marked_text(b"{}"), None, "it needs no decoding");
        assert_eq!(marked_text(b"\xEF\xBB\xBF{}").as_deref(), Some("{}"));
        assert!(is_text("Jörg".as_bytes()));
    }

    fn decoded_in_pieces(bytes: &[u8], size: usize) -> Vec<u8> {
        let mut decoder = Decoder::new();
        let mut decoded = Vec::new();
        for piece in bytes.chunks(size) {
            decoded.extend_from_slice(&decoder.push(piece, false));
        }
        decoded.extend_from_slice(&decoder.push(&[], true));
        decoded
    }

    #[test]
    fn a_long_piece_is_decoded_whole() {
        let text = "aö€😀".repeat(1000);
        for bytes in saved(&text) {
            assert_eq!(decoded_in_pieces(&bytes, bytes.len()), text.as_bytes());
        }
    }

    proptest! {
        #[test]
        fn the_result_does_not_depend_on_how_a_text_is_split(text in "[a\nö€😀]{0,20}", size in 1..6_usize) {
            for bytes in saved(&text) {
                prop_assert_eq!(decoded_in_pieces(&bytes, size), text.as_bytes());
            }
        }

        #[test]
        fn bytes_without_a_mark_pass_unchanged(bytes in proptest::collection::vec(any::<u8>(), 0..40), size in 1..6_usize) {
            prop_assume!(Encoding::for_bom(&bytes).is_none());
            prop_assert_eq!(decoded_in_pieces(&bytes, size), bytes);
        }
    }
}
