//! The options of a publish, in the text form that clients send.

use std::ops::RangeInclusive;
use std::time::Duration;

use bellwether::Confirm;
use bellwether::later::{Due, MAX_LATER_TIME};
use bellwether::messages::MAX_ID_BYTES;
use bellwether_message::socket::RunOptions;
use bellwether_text::quantity;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::assurance::Assurance;
use crate::refusal::Refusal;

/// The longest wait for capacity, in seconds. `wait=true` means this long.
const MAX_WAIT_S: u64 = 30;
/// Maximum time for peers to confirm a message, in seconds.
const MAX_CONFIRM_WITHIN_S: u64 = 60;
/// Longest time for which workers may take a message: a year.
const MAX_TTL_S: u64 = 365 * 24 * 60 * 60;

/// The options as the client wrote them.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublishOptions {
    /// Time to wait for capacity, in seconds or with a unit (`500ms`), or `true` for the maximum.
    pub wait: Option<OptionText>,
    /// The nodes that must hold the message: `none`, `local`, `all` or a number of peers.
    pub confirm: Option<OptionText>,
    /// Time to wait for these peers, in seconds or with a unit.
    pub confirm_within: Option<OptionText>,
    /// Text by which the message is recognized when it is published again, 1 to 256 bytes.
    pub idempotency_key: Option<OptionText>,
    /// How long ago the message was sent first, in seconds or with a unit, if its outcome is unknown.
    pub first_attempt: Option<OptionText>,
    /// How long workers may take the message, in seconds or with a unit.
    pub ttl: Option<OptionText>,
    /// Publishes the message after this time, in seconds or with a unit.
    pub delay: Option<OptionText>,
    /// Publishes the message at this time, in RFC 3339.
    pub deliver_at: Option<OptionText>,
}

/// An option as text. In JSON it may also be a number or a boolean.
#[derive(Debug, Clone)]
pub struct OptionText(String);

/// Adds the fields of [`PublishOptions`] to a request that has others, and the method `take_options`. Serde could
/// flatten them, but would not name the known fields when one is unknown.
#[macro_export]
macro_rules! with_publish_options {
    ($(#[$attribute:meta])* $visibility:vis struct $name:ident $(<$life:lifetime>)? { $($fields:tt)* }) => {
        $(#[$attribute])*
        $visibility struct $name $(<$life>)? {
            $($fields)*
            wait: Option<$crate::OptionText>,
            confirm: Option<$crate::OptionText>,
            confirm_within: Option<$crate::OptionText>,
            idempotency_key: Option<$crate::OptionText>,
            first_attempt: Option<$crate::OptionText>,
            ttl: Option<$crate::OptionText>,
            delay: Option<$crate::OptionText>,
            deliver_at: Option<$crate::OptionText>,
        }

        impl $(<$life>)? $name $(<$life>)? {
            fn take_options(&mut self) -> $crate::PublishOptions {
                $crate::PublishOptions {
                    wait: self.wait.take(),
                    confirm: self.confirm.take(),
                    confirm_within: self.confirm_within.take(),
                    idempotency_key: self.idempotency_key.take(),
                    first_attempt: self.first_attempt.take(),
                    ttl: self.ttl.take(),
                    delay: self.delay.take(),
                    deliver_at: self.deliver_at.take(),
                }
            }
        }
    };
}

impl PublishOptions {
    /// Returns these options, with values from `defaults` where none is set.
    #[must_use]
    pub fn or(self, defaults: &Self) -> Self {
        let or = |given: Option<OptionText>, default: &Option<OptionText>| given.or_else(|| default.clone());
        Self {
            wait: or(self.wait, &defaults.wait),
            confirm: or(self.confirm, &defaults.confirm),
            confirm_within: or(self.confirm_within, &defaults.confirm_within),
            idempotency_key: or(self.idempotency_key, &defaults.idempotency_key),
            first_attempt: or(self.first_attempt, &defaults.first_attempt),
            ttl: or(self.ttl, &defaults.ttl),
            delay: or(self.delay, &defaults.delay),
            deliver_at: or(self.deliver_at, &defaults.deliver_at),
        }
    }

    /// Parses the options.
    ///
    /// # Errors
    /// [`Reason::BadQuery`](crate::Reason::BadQuery)
    pub fn assurance(&self) -> Result<Assurance, Refusal> {
        let wait = match &self.wait {
            Some(OptionText(text)) if text == "true" => Some(Duration::from_secs(MAX_WAIT_S)),
            Some(OptionText(text)) if text != "false" => {
                let words = format!(
                    "`wait` must be true, false or a whole number of seconds up to {MAX_WAIT_S}, or with a unit, such \
                     as 500ms"
                );
                Some(duration(text, 0..=MAX_WAIT_S, words)?)
            }
            _ => None,
        };
        let mut assurance = Assurance {
            wait,
            ..Assurance::default()
        };
        if let Some(OptionText(text)) = &self.confirm {
            assurance.confirm = text
                .parse()
                .map_err(|err| Refusal::bad_query(format!("`confirm` is wrong: {err}")))?;
        }
        if let Some(OptionText(text)) = &self.confirm_within {
            let words = format!(
                "`confirm_within` must be a whole number of seconds, 1 to {MAX_CONFIRM_WITHIN_S}, or with a unit, such \
                 as 1500ms"
            );
            assurance.within = duration(text, 1..=MAX_CONFIRM_WITHIN_S, words)?;
        }
        if let Some(OptionText(key)) = &self.idempotency_key {
            if key.is_empty() || key.len() > MAX_ID_BYTES || key.bytes().any(|byte| byte.is_ascii_control()) {
                let words = format!("`idempotency_key` must be 1 to {MAX_ID_BYTES} bytes of printable text");
                return Err(Refusal::bad_query(words));
            }
            assurance.key = Some(key.clone());
        }
        if let Some(OptionText(text)) = &self.first_attempt {
            let words = "`first_attempt` must be the time since the first attempt: a whole number of seconds, or \
                         with a unit, such as 1500ms";
            assurance.first_attempt = Some(duration(text, 0..=u64::MAX, words)?);
        }
        if let Some(OptionText(text)) = &self.ttl {
            let words = "`ttl` must be a whole number of seconds, 1 or more, or with a unit, such as 10m; at most 365d";
            assurance.ttl = Some(duration(text, 1..=MAX_TTL_S, words)?);
        }
        assurance.due = self.due()?;
        if assurance.due.is_some()
            && !matches!(
                assurance,
                Assurance {
                    wait: None,
                    confirm: Confirm::Local,
                    ..
                }
            )
        {
            let words =
                "`wait` and `confirm` are for messages that are published now, without `delay` and `deliver_at`";
            return Err(Refusal::bad_query(words));
        }
        Ok(assurance)
    }

    fn due(&self) -> Result<Option<Due>, Refusal> {
        Ok(match (&self.delay, &self.deliver_at) {
            (None, None) => None,
            (Some(OptionText(text)), None) => {
                let words = "`delay` must be a whole number of seconds, or with a unit, such as 10m; at most 365d";
                let delay = duration(text, 0..=MAX_LATER_TIME.as_secs(), words)?;
                Some(Due::After(delay))
            }
            (None, Some(OptionText(text))) => {
                let time = text
                    .parse()
                    .map_err(|err| Refusal::bad_query(format!("`deliver_at` is wrong: {err}")))?;
                Some(Due::At(time))
            }
            (Some(_), Some(_)) => return Err(Refusal::bad_query("give one of `delay` and `deliver_at`")),
        })
    }
}

impl From<RunOptions> for PublishOptions {
    fn from(options: RunOptions) -> Self {
        let seconds = |seconds: Option<u64>| seconds.map(|seconds| OptionText(seconds.to_string()));
        Self {
            wait: seconds(options.wait),
            confirm: options.confirm.map(|confirm| OptionText(confirm.to_string())),
            confirm_within: seconds(options.confirm_within),
            ttl: seconds(options.ttl),
            ..Self::default()
        }
    }
}

/// Parses a number of seconds, or a duration with its unit. `allowed` is in seconds.
fn duration(text: &str, allowed: RangeInclusive<u64>, words: impl ToString) -> Result<Duration, Refusal> {
    let [shortest, longest] = [*allowed.start(), *allowed.end()].map(Duration::from_secs);
    quantity::seconds(text)
        .filter(|duration| (shortest..=longest).contains(duration))
        .ok_or_else(|| Refusal::bad_query(words))
}

impl<'de> Deserialize<'de> for OptionText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Self(text)),
            Value::Bool(flag) => Ok(Self(flag.to_string())),
            Value::Number(number) if number.is_u64() => Ok(Self(number.to_string())),
            _ => Err(Error::custom("an option must be text, a whole number, true or false")),
        }
    }
}

#[cfg(test)]
mod tests {
    use bellwether::Timestamp;

    use super::*;

    fn parse(json: &str) -> Result<Assurance, String> {
        let options: PublishOptions = serde_json::from_str(json).map_err(|err| err.to_string())?;
        options.assurance().map_err(|err| err.words().to_owned())
    }

    #[test]
    fn options_are_text_numbers_or_booleans() {
        let assurance = |wait: Option<u64>, confirm, within| Assurance {
            wait: wait.map(Duration::from_secs),
            confirm,
            within: Duration::from_secs(within),
            ..Assurance::default()
        };
        for (json, expected) in [
            ("{}", Assurance::default()),
            (r#"{"wait":false,"confirm":"none"}"#, assurance(None, Confirm::None, 10)),
            (
                r#"{"wait":true,"confirm":2}"#,
                assurance(Some(30), Confirm::Peers(2), 10),
            ),
            (
                r#"{"wait":"5","confirm":"all","confirm_within":60}"#,
                assurance(Some(5), Confirm::All, 60),
            ),
        ] {
            assert_eq!(parse(json), Ok(expected), "{json}");
        }
        let once = parse(r#"{"idempotency_key":7,"first_attempt":"1500ms","ttl":"10m"}"#).unwrap();
        assert_eq!((once.key.as_deref(), once.request_key), (Some("7"), None));
        assert_eq!(once.first_attempt, Some(Duration::from_millis(1_500)));
        assert_eq!(once.ttl, Some(Duration::from_secs(600)));
        assert_eq!(
            parse(r#"{"delay":"1.5s"}"#).unwrap().due,
            Some(Due::After(Duration::from_millis(1_500)))
        );
        let at = parse(r#"{"deliver_at":"1970-01-01T01:00:07+01:00"}"#).unwrap();
        assert_eq!(at.due, Some(Due::At(Timestamp::from_millis(7_000))));
        let with_units = parse(r#"{"wait":"1.5 s","confirm_within":"1m"}"#).unwrap();
        assert_eq!(with_units.wait, Some(Duration::from_millis(1_500)));
        assert_eq!(with_units.within, Duration::from_secs(60));
        for (json, words) in [
            (r#"{"wait":"31s"}"#, "seconds up to 30"),
            (r#"{"idempotency_key":""}"#, "1 to 256 bytes"),
            (r#"{"idempotency_key":"a\nb"}"#, "printable"),
            (r#"{"first_attempt":"yesterday"}"#, "`first_attempt` must be"),
            (r#"{"ttl":"500ms"}"#, "`ttl` must be"),
            (r#"{"ttl":"366d"}"#, "at most 365d"),
            (r#"{"delay":"366d"}"#, "at most 365d"),
            (r#"{"deliver_at":"tomorrow"}"#, "2026-11-21T10:57:54.123Z"),
            (r#"{"delay":1,"deliver_at":"2026-11-21T10:57:54Z"}"#, "give one of"),
            (r#"{"delay":1,"confirm":"all"}"#, "published now"),
            (r#"{"confirm_within":"500ms"}"#, "1 to 60"),
            (
                r#"{"wait":31}"#,
                "`wait` must be true, false or a whole number of seconds up to 30",
            ),
            (r#"{"wait":"+5"}"#, "`wait` must be"),
            (r#"{"wait":1.5}"#, "an option must be text"),
            (r#"{"confirm":"some"}"#, "`confirm` is wrong"),
            (r#"{"confirm_within":0}"#, "a whole number of seconds, 1 to 60"),
            (r#"{"confirm":[]}"#, "an option must be text"),
            (r#"{"confirms":1}"#, "unknown field"),
        ] {
            assert!(parse(json).unwrap_err().contains(words), "{json}");
        }
    }
}
