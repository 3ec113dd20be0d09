//! The words and numbers by which loggers name a level.

use bellwether_message::Severity::{self, Critical, Error, Info, Warning};

use crate::severity;

/// Words of a plain line among which its level is looked for: `2026-12-23 03:00:00,123 - shop - ERROR` has six.
const HEAD_WORDS: usize = 6;

/// How the value of a field names a level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// A word, or a number of syslog, pino or Monolog.
    Usual,
    /// `SeverityNumber`, from 1 to 24.
    OpenTelemetry,
    /// `levelno`, whose numbers are ten below those of pino.
    Python,
}

impl Scale {
    pub(super) fn read(self, value: &str) -> Option<Severity> {
        match (self, value.trim().parse::<u16>()) {
            (Self::OpenTelemetry, Ok(1..=12)) | (Self::Python, Ok(1..30)) | (Self::Usual, Ok(100 | 200 | 250)) => {
                Some(Info)
            }
            (Self::OpenTelemetry, Ok(13..=16)) | (Self::Python, Ok(30..40)) | (Self::Usual, Ok(300)) => Some(Warning),
            (Self::OpenTelemetry, Ok(17..=20)) | (Self::Python, Ok(40..50)) | (Self::Usual, Ok(400)) => Some(Error),
            (Self::OpenTelemetry, Ok(21..=24)) | (Self::Python, Ok(50..)) | (Self::Usual, Ok(500 | 550 | 600)) => {
                Some(Critical)
            }
            (Self::Usual, _) => severity::read(value).or_else(|| of_word(value.trim())),
            _ => None,
        }
    }
}

/// The level of a plain line. It is the first word, or follows a time, and stands out by capitals or brackets. So a
/// sentence that only mentions an error has no level.
pub(super) fn in_line(line: &str) -> Option<Severity> {
    // The console of .NET.
    match line.split_at_checked(6) {
        Some(("fail: ", _)) => return Some(Error),
        Some(("trce: " | "dbug: ", _)) => return Some(Info),
        Some((word @ ("info: " | "warn: " | "crit: "), _)) => return of_word(word.trim_end_matches([':', ' '])),
        _ => {}
    }
    let has_time = line.trim_start_matches('[').starts_with(|c: char| c.is_ascii_digit());
    let mut head = line.split_whitespace().take(if has_time { HEAD_WORDS } else { 1 });
    // structlog pads the word within its brackets.
    let is_padded = |word: &str| {
        line.split_once(word)
            .is_some_and(|(_, rest)| rest.trim_start().starts_with(']'))
    };
    head.find_map(|word| {
        match (word.strip_prefix('[')).and_then(|rest| rest.strip_suffix(']').or(is_padded(word).then_some(rest))) {
            Some(word) => of_word(word),
            None => {
                let parts = word.split(['[', ']', ':', '.', '|']);
                // Celery writes `ERROR/MainProcess]`.
                let parts = parts.chain(
                    word.split_once('/')
                        .filter(|_| word.ends_with(']'))
                        .map(|(level, _)| level),
                );
                parts
                    .filter(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_uppercase()))
                    .find_map(of_word)
            }
        }
    })
}

/// The level of a word that loggers use. Words of on-call services, such as `HIGH`, mean something else in a log.
fn of_word(word: &str) -> Option<Severity> {
    // OpenTelemetry also has `ERROR2` to `ERROR4`.
    match &*word.trim_end_matches(['2', '3', '4']).to_ascii_lowercase() {
        "information" | "informational" | "inf" | "dbg" | "verbose" | "vrb" | "fine" | "finer" | "finest" => Some(Info),
        "wrn" => Some(Warning),
        "severe" | "eror" | "dpanic" => Some(Error),
        "ftl" => Some(Critical),
        "low" | "medium" | "high" | "p1" | "p5" => None,
        word => Severity::from_word(word),
    }
}
