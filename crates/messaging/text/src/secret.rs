//! Secrets, one per line, as people save them.
//!
//! The same secret must give the same key on every node, however its file was written: a node with another key finds no
//! peers. So white space around a secret is not part of it, and forms that other programs read differently are refused
//! by name. An ordinary secret is taken byte for byte, also if it is not text.

use crate::encoding::{EncodingError, is_control};
use crate::value::trim;

/// Length from which a word before a `#` is taken for a secret with a remark behind it.
const SECRET_BYTES: usize = 32;

/// Finds the secret in a line of a file. `None` for an empty line and for a comment, which begins with `#`. Convert the
/// whole file with [`to_utf8`](crate::to_utf8) first.
///
/// # Errors
/// As [`check`].
pub fn in_line(line: &[u8]) -> Result<Option<&[u8]>, SecretError> {
    match trimmed(line) {
        [] | [b'#', ..] => Ok(None),
        secret => check(secret).map(Some),
    }
}

/// Removes white space around a secret that was given by itself, as in a variable.
///
/// # Errors
/// If it has a form that is not clearly a secret alone.
pub fn check(secret: &[u8]) -> Result<&[u8], SecretError> {
    let secret = trimmed(secret);
    let Ok(text) = std::str::from_utf8(secret) else {
        return match is_binary(secret) {
            true => Ok(secret),
            false => Err(SecretError::Encoding),
        };
    };
    if text.contains('\0') {
        Err(SecretError::Nul)
    } else if text.chars().any(|c| c.is_control() && c != '\t') {
        Err(SecretError::Control)
    } else if text.starts_with("-----BEGIN ") {
        Err(SecretError::Pem)
    } else if is_quoted(text) {
        Err(SecretError::Quotes)
    } else if is_assignment(text) {
        Err(SecretError::Assignment)
    } else if has_remark(text) {
        Err(SecretError::Remark)
    } else {
        Ok(secret)
    }
}

/// Tells random bytes from a phrase that is not UTF-8. The key of such a phrase would differ from that of the same
/// phrase on a node where it was saved as UTF-8.
fn is_binary(secret: &[u8]) -> bool {
    let ascii_bytes = secret.iter().filter(|byte| byte.is_ascii()).count();
    let is_mostly_ascii = 4 * ascii_bytes >= 3 * secret.len();
    !is_mostly_ascii || secret.iter().any(|byte| is_control(char::from(*byte)))
}

fn trimmed(secret: &[u8]) -> &[u8] {
    std::str::from_utf8(secret).map_or(secret.trim_ascii(), |text| trim(text).as_bytes())
}

fn is_quoted(text: &str) -> bool {
    let text = text.trim_end_matches([',', ';']);
    let pairs = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];
    pairs
        .iter()
        .any(|(begin, end)| text.len() > 1 && text.starts_with(*begin) && text.ends_with(*end))
}

/// Recognises `export NAME=…`, `set NAME=…`, `SECRET_KEY_BASE=…` and `secret: …`. Other names are not recognised,
/// because `=` is an ordinary character in a secret.
fn is_assignment(text: &str) -> bool {
    let command = ["export ", "set ", "$env:"]
        .into_iter()
        .find_map(|command| text.strip_prefix(command));
    let assignment = command.unwrap_or(text).trim_start();
    let is_part_of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let (name, value) = assignment.split_at(assignment.find(|c| !is_part_of_name(c)).unwrap_or(assignment.len()));
    let value = match value.trim_start().strip_prefix('=') {
        Some(value) => value,
        None => value.strip_prefix(": ").unwrap_or_default(),
    };
    let name = name.to_ascii_lowercase();
    let is_known = command.is_some()
        || ["secret", "key", "token", "password"]
            .iter()
            .any(|word| name.contains(word));
    // Base64 may end with `=` or `==`.
    is_known && !name.is_empty() && !value.trim_matches(['=', ' ']).is_empty()
}

/// Recognises `SECRET  # remark`. A secret of several words may contain a `#`.
fn has_remark(text: &str) -> bool {
    let Some((word, rest)) = text.split_once(char::is_whitespace) else {
        return false;
    };
    word.len() >= SECRET_BYTES && rest.trim_start().starts_with('#')
}

/// Why a line is not clearly a secret. The messages never quote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The secret is in quotes.
    #[error("the secret is in quotes, which some programs remove and others do not; write it without quotes")]
    Quotes,
    /// The line assigns the secret to a name.
    #[error("this is `NAME=SECRET`, as for a shell or systemd; write the secret alone")]
    Assignment,
    /// The secret is followed by a remark.
    #[error("there is a remark behind the secret; write it on a line of its own that begins with `#`")]
    Remark,
    /// The text has a control character.
    #[error("the secret has a control character, such as a colour code of a terminal; write it without")]
    Control,
    /// The line begins a certificate or key.
    #[error(
        "this is a certificate or key in PEM, whose first line is public; make a secret with `bellwether secret new`"
    )]
    Pem,
    /// The secret is text in another encoding.
    #[error("the secret is in another encoding than UTF-8, so that its key depends on the editor; save it as UTF-8")]
    Encoding,
    /// The text has NUL.
    #[error("the text has a NUL byte, like UTF-16 without a byte order mark; save it as UTF-8")]
    Nul,
}

impl From<EncodingError> for SecretError {
    fn from(err: EncodingError) -> Self {
        match err {
            EncodingError::NotUtf8(_) | EncodingError::NotUtf16(_) => Self::Encoding,
            EncodingError::Nul(_) => Self::Nul,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "demo0secret0for0tests0only0ABCDEFG";

    #[test]
    fn white_space_around_a_secret_is_not_part_of_it() {
        for line in [SECRET, " SECRET\r", "\u{FEFF}SECRET\t", "\u{A0}SECRET \u{200B}"] {
            let line = line.replace("SECRET", SECRET);
            assert_eq!(in_line(line.as_bytes()), Ok(Some(SECRET.as_bytes())), "{line:?}");
        }
        for line in ["", " \r", "# remark", "\u{FEFF}# remark", "  # remark"] {
            assert_eq!(in_line(line.as_bytes()), Ok(None), "{line:?}");
        }
    }

    #[test]
    fn ordinary_secrets_are_taken_byte_for_byte() {
        let binary: Vec<u8> = (0..32).map(|n| n * 8 + 1).collect();
        for secret in [
            "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0a2V5MQ==",
            "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0a2V5=",
            "correct horse #1 battery staple is long enough",
            "a secret of several words: and a colon, = and \"quotes\"",
            "Xk9='q]\"Z{;#w,L.e/r\\t-y+u*i(o)p&a^s%d$f",
            "Grüße aus der Küche, lang genug",
        ] {
            assert_eq!(check(secret.as_bytes()), Ok(secret.as_bytes()), "{secret}");
        }
        assert_eq!(check(&binary), Ok(&binary[..]));
        // In a variable, nothing is a comment.
        let secret = b"#0123456789abcdef0123456789abcdef";
        assert_eq!(check(secret), Ok(&secret[..]));
    }

    #[test]
    fn what_is_not_clearly_a_secret_is_refused_by_name() {
        for (line, err) in [
            ("\"SECRET\"", SecretError::Quotes),
            ("'SECRET',", SecretError::Quotes),
            ("“SECRET”", SecretError::Quotes),
            ("export SECRET_KEY_BASE=SECRET", SecretError::Assignment),
            ("export X='SECRET'", SecretError::Assignment),
            ("SECRET_KEY_BASE = SECRET", SecretError::Assignment),
            ("cluster-key: SECRET", SecretError::Assignment),
            ("$env:SECRET_KEY_BASE = \"SECRET\"", SecretError::Assignment),
            ("SECRET  # of the web shop", SecretError::Remark),
            ("\u{1b}[32m# of the web shop\u{1b}[0m", SecretError::Control),
            ("SECRET\0", SecretError::Nul),
            ("-----BEGIN ENCRYPTED PRIVATE KEY-----", SecretError::Pem),
        ] {
            let line = line.replace("SECRET_KEY_BASE", "NAME_KEY").replace("SECRET", SECRET);
            assert_eq!(in_line(line.as_bytes()), Err(err), "{line}");
            assert!(!err.to_string().contains(SECRET));
        }
        let windows = b"Gr\xFC\xDFe aus der K\xFCche, lang genug";
        assert_eq!(in_line(windows), Err(SecretError::Encoding));
    }
}
