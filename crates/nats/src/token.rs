//! Translates a token of a NATS subject to a level of a topic, and back.
//!
//! Each of the two forbids characters that the other allows: a token has no dot and no blank, a level has no colon and
//! no control character, and is not `+`. Forbidden characters are percent-encoded, with upper-case digits. The
//! translation is unique: text that is encoded without need is invalid.

use std::borrow::Cow;

use bellwether::Topic;
use bellwether_text::percent_decoded;
use percent_encoding::percent_encode_byte;

/// Writes the token of a level of any topic.
pub(crate) fn write_token(level: &str, out: &mut Vec<u8>) {
    for byte in level.bytes() {
        match byte {
            b'.' | b' ' | b'*' | b'>' | b'%' => write_escape(byte, out),
            byte => out.push(byte),
        }
    }
}

/// The level of a token that [`write_token`] has written; `None` if it would write the token differently.
pub(crate) fn level(token: &str) -> Option<Cow<'_, str>> {
    if token.bytes().all(is_plain) {
        return (!token.is_empty()).then_some(Cow::Borrowed(token));
    }
    let level = percent_decoded(token.as_bytes())?;
    let mut back = Vec::with_capacity(token.len());
    write_token(&level, &mut back);
    (back == token.as_bytes() && is_level(&level)).then_some(Cow::Owned(level))
}

/// The level under `$nats` of any token.
pub(crate) fn nats_level(token: &str) -> Cow<'_, str> {
    if token.bytes().all(is_plain) {
        return Cow::Borrowed(token);
    }
    let mut level = Vec::with_capacity(token.len());
    let mut characters = [0; 4];
    for character in token.chars() {
        let is_whole = token.len() == 1;
        let escaped = match character {
            '%' | ':' => true,
            // As a whole level, these would be wildcards.
            '+' | '*' => is_whole,
            character => character.is_control(),
        };
        for byte in character.encode_utf8(&mut characters).bytes() {
            match escaped {
                true => write_escape(byte, &mut level),
                false => level.push(byte),
            }
        }
    }
    // Only whole characters were written, so it is valid UTF-8.
    Cow::Owned(String::from_utf8(level).unwrap_or_default())
}

/// Writes the token of a level that [`nats_level`] has made. Returns false if it makes no such level.
pub(crate) fn write_nats_token(level: &str, out: &mut Vec<u8>) -> bool {
    if !level.is_empty() && level.bytes().all(is_plain) {
        out.extend_from_slice(level.as_bytes());
        return true;
    }
    match percent_decoded(level.as_bytes()) {
        Some(token) if is_token(&token) && nats_level(&token) == level => {
            out.extend_from_slice(token.as_bytes());
            true
        }
        _ => false,
    }
}

/// Whether a NATS server accepts the token in a subject to publish to.
pub(crate) fn is_token(token: &str) -> bool {
    let is_forbidden = |byte| matches!(byte, b'.' | b' ' | b'\t' | b'\r' | b'\n' | 0);
    !token.is_empty() && !matches!(token, "*" | ">") && !token.bytes().any(is_forbidden)
}

/// Bytes that need no encoding, neither in tokens nor in levels.
fn is_plain(byte: u8) -> bool {
    matches!(byte, b'!'..=b'~') && !matches!(byte, b'.' | b'%' | b'*' | b'>' | b':' | b'+')
}

fn is_level(text: &str) -> bool {
    !text.contains(':') && Topic::check(text).is_ok()
}

fn write_escape(byte: u8, out: &mut Vec<u8>) {
    out.extend_from_slice(percent_encode_byte(byte).as_bytes());
}
