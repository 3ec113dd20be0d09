//! The list of revoked tokens.

use std::borrow::Cow;
use std::collections::HashSet;

use bellwether_text::to_utf8;

use crate::claims::{Claims, TokenId};
use crate::token::TOKEN_PREFIX;

/// The ids of revoked tokens.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Revoked(HashSet<TokenId>);

impl Revoked {
    /// Parses a list: one id per line; text after a `#` is a comment. Ids may also be separated by blanks or commas, be
    /// in quotes or in upper case, and a whole token stands for its id. Only the ids must be readable: the encoding of
    /// comments does not matter.
    ///
    /// Valid ids count even if other lines are invalid, so that a typo does not make a revoked token valid again. The
    /// first error is returned with them.
    pub fn parse(text: &(impl AsRef<[u8]> + ?Sized)) -> (Self, Option<RevokedError>) {
        Self::parse_utf8(&Self::text_of(text.as_ref()))
    }

    /// Returns the text of a list in UTF-8. If programs have written to it in two encodings, only its ASCII characters
    /// are sure to remain, and so all ids.
    pub fn text_of(list: &[u8]) -> Cow<'_, [u8]> {
        // Every id and every byte order mark in UTF-16 has one of these bytes. Text in UTF-8 has none.
        let is_of_utf16 = |byte: &u8| matches!(byte, 0 | 0xFE | 0xFF);
        if !list.iter().any(is_of_utf16) {
            return to_utf8(list).unwrap_or(Cow::Borrowed(list));
        }
        let ascii: Vec<u8> = list.iter().copied().filter(|byte| !is_of_utf16(byte)).collect();
        let (all, _) = Self::parse_utf8(&ascii);
        match to_utf8(list) {
            Ok(text) if all.0.is_subset(&Self::parse_utf8(&text).0.0) => text,
            _ => Cow::Owned(ascii),
        }
    }

    fn parse_utf8(text: &[u8]) -> (Self, Option<RevokedError>) {
        let (mut ids, mut first_error) = (HashSet::new(), None);
        for (line, text) in (1..).zip(text.split(|byte| *byte == b'\n')) {
            // A carriage return alone ends a line, too, or a comment would hide the ids after it.
            let listed = text
                .split(|byte| *byte == b'\r')
                .filter_map(|text| text.split(|byte| *byte == b'#').next());
            let is_separator = |byte: &u8| !byte.is_ascii_graphic() || matches!(byte, b',' | b';' | b'"' | b'\'');
            for word in listed
                .flat_map(|text| text.split(is_separator))
                .filter(|word| !word.is_empty())
            {
                match parse_id(word) {
                    Some(id) => drop(ids.insert(id)),
                    None => first_error = first_error.or(Some(RevokedError::InvalidId { line })),
                }
            }
        }
        (Self(ids), first_error)
    }

    /// Adds the ids of another list.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Whether a token was revoked.
    pub fn contains(&self, id: &TokenId) -> bool {
        self.0.contains(id)
    }

    /// The ids, in any order.
    pub fn iter(&self) -> impl Iterator<Item = TokenId> {
        self.0.iter().copied()
    }

    /// The number of ids.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<TokenId> for Revoked {
    fn from_iter<I: IntoIterator<Item = TokenId>>(ids: I) -> Self {
        Self(ids.into_iter().collect())
    }
}

/// Parses an id, or the token that has it.
fn parse_id(word: &[u8]) -> Option<TokenId> {
    let word = std::str::from_utf8(word).ok()?;
    match word.starts_with(TOKEN_PREFIX) {
        true => Claims::read_unverified(word).ok().map(|claims| claims.id),
        false => word.to_ascii_lowercase().parse().ok(),
    }
}

/// Error in a list of revoked tokens. The messages never quote the list, because it may contain a token by mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RevokedError {
    /// A line is not a token id.
    #[error(
        "line {line} is not a token id; write one id of 16 hexadecimal digits per line, as `bellwether token revoke` does"
    )]
    InvalidId {
        /// The line number, from 1.
        line: usize,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_has_ids_and_comments() {
        let text = "# gone\n0123456789abcdef\n\n  fedcba9876543210  # lost laptop\r\n";
        let (revoked, first_error) = Revoked::parse(text);
        assert_eq!((revoked.len(), first_error), (2, None));
        assert!(revoked.contains(&"0123456789abcdef".parse().unwrap()));
        assert!(!revoked.contains(&"0000000000000000".parse().unwrap()));
    }

    #[test]
    fn valid_ids_count_even_if_other_lines_are_invalid() {
        let (revoked, first_error) = Revoked::parse("bwt1_secret\n0123456789abcdef\nshort\n");
        let first_error = first_error.unwrap();
        assert_eq!((revoked.len(), first_error), (1, RevokedError::InvalidId { line: 1 }));
        assert!(!first_error.to_string().contains("secret"));
    }

    /// The forms in which editors, spreadsheets and other programs save a list.
    #[test]
    fn a_revoked_token_is_recognised_however_its_id_is_written() {
        let utf16: Vec<u8> = "\u{FEFF}0123456789abcdef\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for text in [
            &utf16[..],
            b"\xEF\xBB\xBF0123456789abcdef\r\n",
            b"0123456789abcdef  # Laptop J\xF6rg",
            b"0123456789ABCDEF",
            b"fedcba9876543210, 0123456789abcdef;",
            b"\"0123456789abcdef\"",
            b"# gone\r0123456789abcdef\r",
            b"\xC2\xA00123456789abcdef",
        ] {
            let (revoked, first_error) = Revoked::parse(text);
            assert_eq!(first_error, None, "{text:?}");
            assert!(revoked.contains(&"0123456789abcdef".parse().unwrap()), "{text:?}");
        }
    }

    /// `echo ID >> FILE` appends UTF-8 to a list that an editor has saved as UTF-16; PowerShell may do the reverse.
    #[test]
    fn a_list_in_two_encodings_revokes_all_of_its_tokens() {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let (one, other) = ("0123456789abcdef  # J\u{f6}rg\r\n", "fedcba9876543210");
        for list in [
            [&utf16(&format!("\u{FEFF}{one}"))[..], other.as_bytes()].concat(),
            [&utf16(&format!("\u{FEFF}{one}"))[..], other.as_bytes(), b"\n"].concat(),
            [one.as_bytes(), &utf16(other)].concat(),
            [&utf16("\u{FEFF}")[..], one.as_bytes(), other.as_bytes()].concat(),
        ] {
            let (revoked, first_error) = Revoked::parse(&list);
            assert_eq!((revoked.len(), first_error), (2, None), "{list:?}");
            // Also after a program has written it in UTF-8.
            assert_eq!(Revoked::parse(&Revoked::text_of(&list)), (revoked, None));
        }
    }

    #[test]
    fn a_whole_token_stands_for_its_id() {
        use std::time::Duration;

        use bellwether_message::{KeyRing, Timestamp};

        use crate::token::TokenKeys;

        let keyring = KeyRing::new("c", ["0123456789abcdef0123456789abcdef"]).unwrap();
        let id = TokenId::new([7; 8]);
        let (now, age) = (Timestamp::from_millis(0), Duration::from_secs(60));
        let claims = Claims::new(id, "web", crate::Grant::default(), now, age).unwrap();
        let token = TokenKeys::new("c", &keyring).sign(claims).unwrap();
        let (revoked, first_error) = Revoked::parse(&token);
        assert_eq!((revoked.contains(&id), first_error), (true, None));
    }
}
