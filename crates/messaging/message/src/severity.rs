//! How serious a message is, from the many words that publishers use for it.

use std::str::FromStr;

crate::named! {
    /// How serious a message is, in ascending order. In JSON its [name](Self::name).
    pub enum Severity {
        /// Normal operation. Also debug output.
        Info = "info",
        /// Something needs attention.
        Warning = "warning",
        /// Something has failed.
        Error = "error",
        /// Something has failed, and other parts suffer from it.
        Critical = "critical",
    }
}

impl Severity {
    /// The words that publishers use for the severity, in lower case: words of syslog, of loggers, and of on-call
    /// services (`P1`). The first word is its name.
    pub fn words(self) -> &'static [&'static str] {
        match self {
            Self::Info => &["info", "trace", "debug", "notice", "low", "p4", "p5"],
            Self::Warning => &["warning", "warn", "medium", "p3"],
            Self::Error => &["error", "err", "high", "p2"],
            Self::Critical => &[
                "critical",
                "crit",
                "alert",
                "emergency",
                "emerg",
                "panic",
                "fatal",
                "p1",
            ],
        }
    }

    /// The severity that a word means, in any case and with any blanks around it. `None` if the word is unknown.
    pub fn from_word(word: &str) -> Option<Self> {
        let word = word.trim();
        let means = |severity: &Self| severity.words().iter().any(|known| known.eq_ignore_ascii_case(word));
        Self::ALL.into_iter().find(means)
    }
}

impl FromStr for Severity {
    type Err = SeverityError;

    fn from_str(text: &str) -> Result<Self, SeverityError> {
        Self::from_word(text).ok_or(SeverityError)
    }
}

/// The text is not a severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a severity is info, warning, error or critical")]
pub struct SeverityError;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn severities_are_parsed_from_their_names_and_other_words() {
        for severity in Severity::ALL {
            assert_eq!(severity.name().parse(), Ok(severity));
            assert_eq!(severity.words()[0], severity.name());
            assert_eq!(serde_json::to_value(severity).unwrap(), severity.name());
        }
        for (word, severity) in [
            ("WARN", Some(Severity::Warning)),
            (" warn\n", Some(Severity::Warning)),
            ("high", Some(Severity::Error)),
            ("Fatal", Some(Severity::Critical)),
            ("err", Some(Severity::Error)),
            ("emerg", Some(Severity::Critical)),
            ("P1", Some(Severity::Critical)),
            ("debug", Some(Severity::Info)),
            ("purple", None),
            ("", None),
        ] {
            assert_eq!(Severity::from_word(word), severity, "{word}");
        }
        assert!(Severity::Info < Severity::Warning && Severity::Error < Severity::Critical);
    }
}
