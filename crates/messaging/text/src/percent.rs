//! Percent-encoded text, as in URLs.

use percent_encoding::percent_decode;

/// Decodes `%XX` in a text. `None` if a `%` is not followed by two hexadecimal digits, or the result is not UTF-8.
pub fn percent_decoded(text: &[u8]) -> Option<String> {
    // The library would let such a `%` stand for itself.
    let begins_with_digits = |rest: &[u8]| rest.get(..2).is_some_and(|pair| pair.iter().all(u8::is_ascii_hexdigit));
    if !text.split(|byte| *byte == b'%').skip(1).all(begins_with_digits) {
        return None;
    }
    Some(percent_decode(text).decode_utf8().ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_encoded_text_is_decoded() {
        assert_eq!(percent_decoded(b"a%20%C3%b6").as_deref(), Some("a ö"));
        for invalid in ["%", "%2", "%2g", "%+1", "%FF"] {
            assert_eq!(percent_decoded(invalid.as_bytes()), None, "{invalid}");
        }
    }
}
