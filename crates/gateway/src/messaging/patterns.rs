//! The patterns of a stream or a work group, as clients write them: `instance/pattern`.

use std::collections::BTreeMap;
use std::fmt::Display;

use bellwether::{Instance, Pattern};
use bellwether_delivery::{PresenceRequest, Reason, Refusal};

use crate::http::request::parse_instance;

/// Maximum number of patterns per stream. All must fit into the request line, and wildcards can replace many. Further
/// patterns are refused (`too_many_patterns`).
const MAX_PATTERNS: usize = 256;

const EXAMPLE: &str = "for example /v1/subscribe?pattern=alerts/system_alerts:*";

/// The patterns of one stream, by instance.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Patterns(pub(crate) BTreeMap<Instance, Vec<Pattern>>);

impl Patterns {
    /// Adds a pattern in the form `instance/pattern`.
    pub(crate) fn add(&mut self, text: &str) -> Result<(), Refusal> {
        let (instance, pattern) = Self::parse_one(text)?;
        self.0.entry(instance).or_default().push(pattern);
        Ok(())
    }

    /// What a subscription wants in its room, which is its `first` pattern. See [`PresenceRequest::new`].
    pub(crate) fn presence(
        first: Option<&str>,
        watches: bool,
        enters: Option<&str>,
    ) -> Result<Option<Box<PresenceRequest>>, Refusal> {
        let Some(first) = first.filter(|_| watches || enters.is_some()) else {
            return Ok(None);
        };
        let (instance, pattern) = Self::parse_one(first)?;
        PresenceRequest::new((instance, &pattern), watches, enters)
    }

    fn parse_one(text: &str) -> Result<(Instance, Pattern), Refusal> {
        let Some((instance, pattern)) = text.split_once('/') else {
            let words = format!("a pattern is written INSTANCE/PATTERN, {EXAMPLE}");
            return Err(Refusal::new(Reason::BadPattern, words));
        };
        let instance = parse_instance(instance)?;
        let pattern = parse_pattern(pattern, format_args!("the pattern for {instance}"))?;
        Ok((instance, pattern))
    }

    /// Fails if there are no patterns, or too many.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self.0.values().map(Vec::len).sum::<usize>() {
            0 => {
                let words = format!("no pattern is given; {EXAMPLE}");
                Err(Refusal::new(Reason::MissingPattern, words))
            }
            1..=MAX_PATTERNS => Ok(()),
            given => {
                let words = format!("{given} patterns are given; one stream allows {MAX_PATTERNS}: use wildcards");
                Err(Refusal::new(Reason::TooManyPatterns, words))
            }
        }
    }
}

/// Parses a pattern from a query. `name` stands for it in errors.
pub(crate) fn parse_pattern(text: &str, name: impl Display) -> Result<Pattern, Refusal> {
    let refused = |words: String| Refusal::new(Reason::BadPattern, words);
    if text.split(':').any(|level| level == " ") {
        // `+` in a query means a space. Such a pattern would silently match nothing.
        let words = "has a level that is one space; for `+` write %2B in a query";
        return Err(refused(format!("{name} {words}")));
    }
    Pattern::new(text).map_err(|err| refused(format!("{name} is wrong: {err}")))
}
