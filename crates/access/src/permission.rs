//! A permission as it is written: an instance and a topic pattern.

use std::fmt;
use std::str::FromStr;

use bellwether_message::{Instance, Pattern, TopicError, string_conversions};
use bellwether_text::excerpt;
use bellwether_text::value::trim;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// The topics that are allowed or denied: `metrics:*`, `events/orders:+:new`, or `*`.
///
/// | written | means |
/// | --- | --- |
/// | `metrics:*`, `metrics/*` | every topic of `metrics` |
/// | `events:orders:*` | the topics of `events` that match `orders:*` |
/// | `*` | every topic of every instance except `security` and `audit`; a denial covers those, too |
/// | `*/orders:*` | the topics that match `orders:*` in every instance except `security` and `audit`; likewise |
///
/// A wildcard in the first level does not allow topics that begin with `$`, which the mesh uses itself, except those of
/// NATS subjects that name no instance (`$nats:` in `events`). A denial with the same text covers them all.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Permission {
    /// `None`: every instance but `security` and `audit`.
    instance: Option<Instance>,
    pattern: Pattern,
}

impl Permission {
    /// A permission for the topics of one instance.
    pub fn new(instance: Instance, pattern: Pattern) -> Self {
        Self {
            instance: Some(instance),
            pattern,
        }
    }

    /// Parses a permission for a user. A level that is the user's name is never taken for a mistake, although it may have a comma.
    ///
    /// # Errors
    /// [`PermissionError`]
    pub fn for_user(text: &str, name: &str) -> Result<Self, PermissionError> {
        Self::parse(text, |level| level == name)
    }

    /// Deserializes what a token allows, where any level may be the name of a user. A mistake there would allow nothing.
    pub(crate) fn deserialize_allowed<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Self>, D::Error> {
        let texts = Vec::<String>::deserialize(deserializer)?;
        let parsed = texts.iter().map(|text| Self::parse(text, |_| true));
        parsed.collect::<Result<_, _>>().map_err(D::Error::custom)
    }

    /// The pattern of the topics.
    pub fn pattern(&self) -> &Pattern {
        &self.pattern
    }

    /// Whether this covers topics of an instance when it denies: without a named instance, it covers all.
    pub(crate) fn is_denial_in(&self, instance: Instance) -> bool {
        self.instance.is_none_or(|named| named == instance)
    }

    /// Whether this covers topics of an instance when it allows: `security` and `audit` must be named.
    pub fn is_about(&self, instance: Instance) -> bool {
        match self.instance {
            Some(named) => named == instance,
            None => !matches!(instance, Instance::Security | Instance::Audit),
        }
    }

    fn parse(text: &str, is_name: impl Fn(&str) -> bool) -> Result<Self, PermissionError> {
        let text = trim(text);
        let (scope, pattern) = match text.find([':', '/']) {
            Some(at) => (text[..at].trim_end(), &text[at + 1..]),
            None if text == "*" => ("*", "*"),
            None => return Err(PermissionError::NoPattern { given: excerpt(text) }),
        };
        let instance = match scope {
            "*" => None,
            name => Some(
                name.parse()
                    .map_err(|_| PermissionError::Instance { given: excerpt(name) })?,
            ),
        };
        let levels: Vec<&str> = pattern.split(':').map(trim).collect();
        let without_names = levels.iter().map(|level| if is_name(level) { "NAME" } else { level });
        check_intent(&Vec::from_iter(without_names).join(":"))?;
        let pattern = levels.join(":");
        let pattern = Pattern::new(&pattern).map_err(|source| PermissionError::Pattern {
            given: excerpt(&pattern),
            source,
        })?;
        Ok(Self { instance, pattern })
    }
}

impl FromStr for Permission {
    type Err = PermissionError;

    /// White space around the text and its levels is not part of it.
    fn from_str(text: &str) -> Result<Self, PermissionError> {
        Self::parse(text, |_| false)
    }
}

/// Refuses patterns that are valid but certainly a mistake. They match no real topic, so a denial would deny nothing.
fn check_intent(pattern: &str) -> Result<(), PermissionError> {
    let begins_permission = |word: &str| {
        let scope = word.split_once([':', '/']).map(|(scope, _)| scope);
        scope.is_some_and(|scope| scope == "*" || scope.parse::<Instance>().is_ok())
    };
    if pattern.contains([',', ';']) || pattern.split_whitespace().skip(1).any(begins_permission) {
        return Err(PermissionError::Several {
            given: excerpt(pattern),
        });
    }
    match pattern.split(':').find(|level| level.len() > 1 && level.contains('*')) {
        Some(level) => Err(PermissionError::Wildcard { given: excerpt(level) }),
        None => Ok(()),
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.instance {
            None if self.pattern.matches_everything() => f.write_str("*"),
            None => write!(f, "*/{}", self.pattern.as_str()),
            Some(instance) => write!(f, "{}:{}", instance.name(), self.pattern.as_str()),
        }
    }
}

string_conversions!(Permission);

/// Why a text is not a valid permission.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PermissionError {
    /// The permission has no topic pattern.
    #[error("`{given}` names no topics; write INSTANCE:PATTERN, for example metrics:*")]
    NoPattern {
        /// The text that was given.
        given: String,
    },
    /// The instance does not exist.
    #[error(
        "there is no instance `{given}`; write INSTANCE:PATTERN, for example metrics:*, or * for all but security and audit"
    )]
    Instance {
        /// The name that was given.
        given: String,
    },
    /// Several permissions in one text.
    #[error("`{given}` looks like several permissions; write each as a text of its own, without `,` and `;`")]
    Several {
        /// The text that was given.
        given: String,
    },
    /// A level has a wildcard and other text, which would match only a topic with this very text.
    #[error("`{given}` is not a wildcard; `*` stands for whole levels, as in metrics:cpu:*")]
    Wildcard {
        /// The level.
        given: String,
    },
    /// The topic pattern is invalid.
    #[error("`{given}` is not a valid topic pattern: {source}")]
    Pattern {
        /// The pattern that was given.
        given: String,
        /// Why it is invalid.
        source: TopicError,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_is_written_with_either_separator() {
        for (text, normalized) in [
            ("metrics:*", "metrics:*"),
            ("metrics/cpu:*", "metrics:cpu:*"),
            ("events:orders:+:new", "events:orders:+:new"),
            ("*", "*"),
            ("*:*", "*"),
            ("*/orders:*", "*/orders:*"),
            ("events:$nats:*", "events:$nats:*"),
            (" metrics : cpu : * \r\n", "metrics:cpu:*"),
            ("events:c++:New events", "events:c++:New events"),
        ] {
            let permission: Permission = text.parse().unwrap();
            assert_eq!(permission.to_string(), normalized, "{text}");
            assert_eq!(permission.to_string().parse::<Permission>().unwrap(), permission);
        }
    }

    #[test]
    fn an_invalid_permission_is_refused_with_the_reason() {
        for (text, words) in [
            ("metrics", "names no topics"),
            ("", "names no topics"),
            ("metric:*", "no instance `metric`"),
            (":*", "no instance ``"),
            ("metrics:", "not a valid topic pattern"),
            ("metrics:a::b", "not a valid topic pattern"),
            ("\u{7}:*", "no instance `\\u{7}`"),
            ("alerts:billing:*, alerts:hr:*", "several permissions"),
            ("alerts:billing;alerts:hr", "several permissions"),
            ("alerts:billing alerts:hr", "several permissions"),
            ("alerts:billing */hr", "several permissions"),
            ("alerts:billing,hr", "several permissions"),
            ("alerts:billing*", "stands for whole levels"),
            ("alerts:**", "stands for whole levels"),
        ] {
            let err = text.parse::<Permission>().unwrap_err();
            assert!(err.to_string().contains(words), "{text}: {err}");
        }
    }

    #[test]
    fn security_and_audit_must_be_named() {
        let all: Permission = "*".parse().unwrap();
        for instance in Instance::ALL {
            let is_private = matches!(instance, Instance::Security | Instance::Audit);
            assert_eq!(all.is_about(instance), !is_private, "{instance}");
        }
        assert!("audit:*".parse::<Permission>().unwrap().is_about(Instance::Audit));
    }
}
