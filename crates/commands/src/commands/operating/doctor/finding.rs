//! The result of a check, with the reason and advice for the operator.

use bellwether_message::named;
use serde::Serialize;

named! {
    /// The verdict of a check, in order of severity.
    pub(crate) enum Verdict {
        Ok = "ok",
        /// The check could not be made.
        Unknown = "unknown",
        Warning = "warning",
        Critical = "critical",
    }
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) check: &'static str,
    pub(super) verdict: Verdict,
    pub(super) found: String,
    /// Why it matters; none if the verdict is ok.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) why: Option<&'static str>,
    #[serde(rename = "do", skip_serializing_if = "Option::is_none")]
    pub(super) advice: Option<String>,
}

impl Verdict {
    /// The exit code by the convention of monitoring plugins (Nagios, Icinga).
    pub(crate) fn exit_code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Warning => 1,
            Self::Critical => 2,
            Self::Unknown => 3,
        }
    }
}

impl Finding {
    pub(super) fn new(check: &'static str, verdict: Verdict, found: impl Into<String>) -> Self {
        Self {
            check,
            verdict,
            found: found.into(),
            why: None,
            advice: None,
        }
    }

    pub(super) fn ok(check: &'static str, found: impl Into<String>) -> Self {
        Self::new(check, Verdict::Ok, found)
    }

    /// A check that could not be made.
    pub(super) fn unknown(check: &'static str, found: impl Into<String>) -> Self {
        Self::new(check, Verdict::Unknown, found)
    }

    /// Adds why a problem matters.
    pub(super) fn why(mut self, why: &'static str) -> Self {
        self.why = Some(why);
        self
    }

    /// Adds advice.
    pub(super) fn advice(mut self, advice: impl Into<String>) -> Self {
        self.advice = Some(advice.into());
        self
    }
}

#[cfg(test)]
impl Finding {
    /// The verdict and the finding.
    pub(super) fn result(&self) -> (Verdict, &str) {
        (self.verdict, &self.found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_is_that_of_the_worst_verdict() {
        let worst = |verdicts: &[Verdict]| verdicts.iter().max().map(|verdict| verdict.exit_code());
        assert_eq!(worst(&[Verdict::Ok, Verdict::Ok]), Some(0));
        assert_eq!(worst(&[Verdict::Ok, Verdict::Unknown]), Some(3));
        assert_eq!(worst(&[Verdict::Warning, Verdict::Unknown]), Some(1));
        assert_eq!(worst(&[Verdict::Critical, Verdict::Warning]), Some(2));
    }
}
