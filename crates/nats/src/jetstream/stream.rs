//! A stream: one with a home, an instance, or the messages on some subjects of an instance.

use bellwether::streams::StreamName;
use bellwether::work::{GroupName, MAX_GROUP_NAME_BYTES};
use bellwether::{Instance, Pattern, Timestamp};
use bellwether_delivery::check_has_own_settings;
use bellwether_message::Digest;
use serde::{Deserialize, Serialize};

use crate::jetstream::config::patterns_of;
use crate::jetstream::error::ApiError;
use crate::jetstream::view::config::{StreamConfig, stream_name};
use crate::subject_pattern::is_subset;

/// A stream, as requests refer to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stream {
    pub(crate) config: StreamConfig,
    pub(crate) instance: Instance,
    /// When a client has created it. `None`: it is an instance, and has always been there.
    pub(crate) created: Option<Timestamp>,
    /// Its name, if it has a [home](super::home). Others are views of an instance.
    #[serde(skip)]
    pub(crate) home: Option<StreamName>,
}

impl Stream {
    /// The stream that an instance is by itself.
    pub(crate) fn of_instance(instance: Instance) -> Self {
        Self {
            config: StreamConfig::of_instance(instance),
            instance,
            created: None,
            home: None,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.config.name
    }

    /// Whether it is a whole instance.
    pub(crate) fn is_instance(&self) -> bool {
        self.config.name == stream_name(self.instance)
    }

    pub(crate) fn matches(&self, subject: &[u8]) -> bool {
        let mut patterns = self.config.subjects.iter();
        patterns.any(|pattern| is_subset(subject, pattern.as_bytes()))
    }

    pub(crate) fn patterns(&self) -> Vec<Pattern> {
        patterns_of(&self.config.subjects)
    }

    /// The time of its first message. A stream that is an instance has everything that the instance keeps.
    pub(crate) fn begin(&self) -> Option<Timestamp> {
        self.created.filter(|_| !self.is_instance() && self.home.is_none())
    }

    /// Whether the stream can have a message of this time.
    pub(crate) fn reaches_back_to(&self, time: Timestamp) -> bool {
        self.begin().is_none_or(|begin| time >= begin)
    }

    /// Name of the work group behind a consumer of this stream. The groups of an instance have the same names for all
    /// protocols. The group of a webhook cannot be a consumer, because a client that works on it or changes it would
    /// change the deliveries to the webhook.
    pub(crate) fn group(&self, consumer: &str) -> Result<GroupName, ApiError> {
        let mut name = match self.is_instance() && self.home.is_none() {
            true => consumer.to_owned(),
            false => group_name(self.name(), consumer),
        };
        if self.home.is_some() && name.len() > MAX_GROUP_NAME_BYTES {
            // Clients choose long names for consumers that nobody looks at.
            let mut digest = Digest::default();
            digest.text(&name);
            name = format!(
                "{}-{:016x}",
                name.get(..MAX_GROUP_NAME_BYTES - 17).unwrap_or_default(),
                digest.value()
            );
        }
        let refused = |why: &str| ApiError::consumer_config(format!("work group `{}`: {why}", name.escape_debug()));
        let group = GroupName::new(&name).map_err(|err| refused(&err.to_string()))?;
        match check_has_own_settings(&group) {
            Ok(()) => Ok(group),
            Err(_) => Err(refused("this name is for webhooks")),
        }
    }
}

/// Name of the work group of a consumer in a stream that is not an instance: `STREAM-CONSUMER`. The first odd number of
/// `-` in a row separates the two, so no other consumer has this name.
fn group_name(stream: &str, consumer: &str) -> String {
    let stream = stream.replace('-', "--");
    // Another `-` there would make that number even.
    let mark = match consumer.trim_start_matches('_').starts_with('-') {
        true => "_",
        false => "",
    };
    format!("{stream}-{mark}{consumer}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn no_two_consumers_have_the_same_work_group() {
        let group = |stream: &str, consumer: &str| {
            let mut created = Stream::of_instance(Instance::Events);
            created.config.name = stream.to_owned();
            created.group(consumer).unwrap().to_string()
        };
        assert_eq!(group("A-B", "C"), "A--B-C");
        assert_eq!(group("A", "B-C"), "A-B-C");
        let mut names = vec![String::new()];
        for length in 0..4 {
            let longest = names.iter().filter(|name| name.len() == length);
            let longer: Vec<String> = longest
                .flat_map(|name| ["a", "_", "-"].map(|end| format!("{name}{end}")))
                .collect();
            names.extend(longer);
        }
        let mut consumers = BTreeMap::new();
        for stream in &names[1..] {
            for consumer in &names[1..] {
                let other = consumers.insert(group(stream, consumer), (stream, consumer));
                assert_eq!(other, None, "as {stream} {consumer}");
            }
        }
    }
}
