//! Reads the secret to add to a key file.

use std::io::Read;

use anyhow::{Context, anyhow};
use bellwether::config::Secrets;
use bellwether_access::TOKEN_PREFIX;
use bellwether_message::MIN_SECRET_BYTES;
use bellwether_text::{secret, to_utf8};
use zeroize::Zeroizing;

use super::key_file::MAX_BYTES;
use crate::failure::Failure;

/// Also within a sign-in link, or after `Bearer`.
fn has_token(text: &[u8]) -> bool {
    text.windows(TOKEN_PREFIX.len())
        .any(|part| part == TOKEN_PREFIX.as_bytes())
}

/// Reads a new secret of at least [`MIN_SECRET_BYTES`]: the only line that is not a comment.
pub(super) fn new_secret(input: impl Read) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let mut text = Zeroizing::new(Vec::with_capacity(MAX_BYTES + 1));
    let read = input.take(MAX_BYTES as u64 + 1).read_to_end(&mut text);
    read.context("cannot read the secret from standard input")?;
    if text.len() > MAX_BYTES {
        let message = format!("the secret has more than {MAX_BYTES} bytes; was it the right file?");
        return Err(Failure::misuse(message));
    }
    let text = Zeroizing::new(to_utf8(&text).map_err(Failure::usage)?.into_owned());
    let lines = text.split(|byte| *byte == b'\n');
    let secrets = lines.filter_map(|line| secret::in_line(line).transpose());
    let problem = match secrets.collect::<Result<Vec<_>, _>>().map_err(Failure::usage)?[..] {
        [secret] if has_token(secret) => {
            "this is an access token, not a secret; make one with `bellwether secret new`".to_owned()
        }
        [secret] if is_error_message(secret) => {
            "this looks like an error message, which others can guess; make a secret with `bellwether secret new`"
                .to_owned()
        }
        [secret] if secret.len() >= MIN_SECRET_BYTES => {
            // A node would refuse the whole file.
            let uniform = |_| anyhow!("the secret repeats a single character; make one with `bellwether secret new`");
            Secrets::new([secret]).map_err(uniform).map_err(Failure::Usage)?;
            return Ok(Zeroizing::new(secret.to_vec()));
        }
        [secret] => format!(
            "the secret has {} bytes, at least {MIN_SECRET_BYTES} are needed; make one with `bellwether secret new`",
            secret.len()
        ),
        [] if text.trim_ascii().is_empty() => {
            "standard input is empty: pass the new secret there, as in `bellwether keys add < new-secret`".to_owned()
        }
        [] => "a line that begins with `#` is a comment in a key file, not a secret".to_owned(),
        _ => "standard input has several lines, but a secret is one line".to_owned(),
    };
    Err(Failure::misuse(problem))
}

/// Whether a line begins as the complaints of programs do: `error: …`, `bash: …`, `ssh: …`.
fn is_error_message(line: &[u8]) -> bool {
    let mut words = line.split(|byte| *byte == b' ');
    words.next().is_some_and(|first| first.ends_with(b":")) && words.next().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "fedcba9876543210fedcba9876543210";

    #[test]
    fn an_invalid_secret_is_refused_without_being_shown() {
        let long = "x".repeat(MAX_BYTES + 1);
        for (text, expected) in [
            ("", "standard input is empty"),
            (" \n", "standard input is empty"),
            ("too short", "9 bytes, at least 32"),
            ("0123456789abcdef\n0123456789abcdef", "several lines"),
            ("# 0123456789abcdef0123456789abcdef", "comment"),
            ("bwt1_eyJpZCI6ImEwYTY5OWRiNmZlOTk5.AAAA", "an access token"),
            (
                "https://web-1:7443/dashboard#token=bwt1_eyJpZCI6ImEwYTY5.AAAA",
                "an access token",
            ),
            ("Bearer bwt1_eyJpZCI6ImEwYTY5OWRiNmZlOTk5.AAAA", "an access token"),
            ("bash: line 1: bellwether: command not found", "an error message"),
            (&long, "more than"),
            (&long[..40], "repeat"),
        ] {
            let Err(Failure::Usage(error)) = new_secret(text.as_bytes()) else {
                panic!("{text}")
            };
            assert!(error.to_string().contains(expected), "{error}");
            assert!(
                text.trim().is_empty() || !error.to_string().contains(text.trim()),
                "{error}"
            );
        }
        assert_eq!(
            *new_secret(format!("\u{FEFF}{SECRET}\r\n").as_bytes()).unwrap(),
            SECRET.as_bytes()
        );
    }
}
