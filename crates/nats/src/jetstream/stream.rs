//! A stream as requests name it, with or without a home, and what both kinds have in common.

use std::sync::Arc;

use bellwether::streams::{StreamName, is_of_stream};
use bellwether::work::{GroupName, MAX_GROUP_NAME_BYTES};
use bellwether::{Envelope, Instance, Pattern, Timestamp};
use bellwether_delivery::check_has_own_settings;
use bellwether_message::Digest;

use crate::jetstream::error::ApiError;
use crate::jetstream::home::HomeStream;
use crate::jetstream::view::View;
use crate::jetstream::view::sequence::sequence;
use crate::server_context::ServerContext;
use crate::subject_pattern::{is_subset, overlap};

/// A stream, as requests refer to it.
#[derive(Debug, Clone)]
pub(crate) enum Stream {
    Home(Arc<HomeStream>),
    View(Arc<View>),
}

impl Stream {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Home(home) => &home.given_name,
            Self::View(view) => view.name(),
        }
    }

    pub(crate) fn instance(&self) -> Instance {
        match self {
            Self::Home(home) => home.instance,
            Self::View(view) => view.instance,
        }
    }

    pub(crate) fn subjects(&self) -> &[String] {
        match self {
            Self::Home(home) => &home.subjects,
            Self::View(view) => &view.config.subjects,
        }
    }

    /// When it was created. `None` for an instance that no client has created as a stream.
    pub(crate) fn created(&self) -> Option<Timestamp> {
        match self {
            Self::Home(home) => Some(home.created),
            Self::View(view) => view.created,
        }
    }

    /// Its name in [`Streams`](bellwether::streams::Streams) and in the settings of work groups. A view has none.
    pub(crate) fn home_name(&self) -> Option<&StreamName> {
        match self {
            Self::Home(home) => Some(&home.name),
            Self::View(_) => None,
        }
    }

    /// Whether work groups that were created over other protocols count as its consumers.
    pub(crate) fn has_foreign_groups(&self) -> bool {
        match self {
            Self::Home(_) => true,
            Self::View(view) => view.is_instance(),
        }
    }

    pub(crate) fn matches(&self, subject: &[u8]) -> bool {
        matches_any(self.subjects(), subject)
    }

    pub(crate) fn patterns(&self) -> Vec<Pattern> {
        match self {
            Self::Home(home) => home.patterns.clone(),
            Self::View(view) => view.patterns(),
        }
    }

    /// Name of the work group behind a consumer of this stream. The groups of an instance have the same names for all
    /// protocols. The group of a webhook cannot be a consumer, because a client that works on it or changes it would
    /// change the deliveries to the webhook.
    pub(crate) fn group(&self, consumer: &str) -> Result<GroupName, ApiError> {
        let name = match self {
            Self::Home(home) => fitted(&group_name(home.name.as_str(), consumer), MAX_GROUP_NAME_BYTES),
            Self::View(view) if view.is_instance() => consumer.to_owned(),
            Self::View(view) => group_name(view.name(), consumer),
        };
        let refused = |why: &str| ApiError::consumer_config(format!("work group `{}`: {why}", name.escape_debug()));
        let group = GroupName::new(&name).map_err(|err| refused(&err.to_string()))?;
        match check_has_own_settings(&group) {
            Ok(()) => Ok(group),
            Err(_) => Err(refused("this name is for webhooks")),
        }
    }
}

impl ServerContext {
    /// The stream with a name. While a view is being adopted, both kinds have its name, and the view is returned.
    pub(crate) fn stream(&self, name: &str) -> Result<Stream, ApiError> {
        let view = self.definitions().view(name).ok().filter(|_| self.naming.shows_views());
        match view {
            Some(created) if created.created.is_some() => Ok(Stream::View(created)),
            instance => {
                let home = self.home_stream(name).map(Stream::Home);
                home.or(instance.map(Stream::View)).ok_or(ApiError::STREAM_NOT_FOUND)
            }
        }
    }

    /// Whether a view is an instance that no client has created as a stream, and of which none has a consumer.
    pub(crate) fn is_unused(&self, view: &View) -> bool {
        let has_consumers = self
            .definitions()
            .consumers()
            .any(|consumer| consumer.stream == view.name());
        view.created.is_none() && !has_consumers && !self.readers.has_any_of(view.name())
    }

    /// Lists the streams by name, filtered by `subject`. An instance is listed last if it is used, or if the subject names
    /// it. A named instance is left out if a stream has the subject, since libraries expect one match.
    pub(crate) fn streams(&self, subject: Option<&str>) -> Vec<Stream> {
        let mut views = match self.naming.shows_views() {
            true => self.definitions().views(),
            false => Vec::new(),
        };
        let homes = self.node.streams().list();
        let mut streams: Vec<Stream> = homes.iter().map(|info| Stream::with_home(info, self.naming)).collect();
        streams.retain(|home| {
            views
                .iter()
                .all(|view| view.created.is_none() || view.name() != home.name())
        });
        views.retain(|view| streams.iter().all(|home| view.name() != home.name()));
        let (created, mut instances): (Vec<_>, Vec<_>) = views.into_iter().partition(|view| view.created.is_some());
        streams.extend(created.into_iter().map(Stream::View));
        let has_subject = |own: &[String]| subject.is_none_or(|subject| own.iter().any(|own| overlap(own, subject)));
        streams.retain(|stream| has_subject(stream.subjects()));
        streams.sort_by(|one, other| one.name().cmp(other.name()));
        let names_instance = subject.is_some_and(|subject| self.naming.is_reserved(subject));
        instances.retain(|view| match names_instance {
            _ if !has_subject(&view.config.subjects) => false,
            true => streams.is_empty(),
            false => !self.is_unused(view),
        });
        streams.extend(instances.into_iter().map(Stream::View));
        streams
    }
}

/// The number of a message in its stream. A stream with a home has numbered its messages itself.
pub(crate) fn sequence_of(envelope: &Envelope) -> u64 {
    match is_of_stream(envelope) {
        true => envelope.seq(),
        false => sequence(envelope.timestamp(), envelope.seq()),
    }
}

/// Whether a subject is among the subjects of a stream.
pub(super) fn matches_any(subjects: &[String], subject: &[u8]) -> bool {
    subjects.iter().any(|pattern| is_subset(subject, pattern.as_bytes()))
}

/// A name of NATS clients as that of a stream or a work group, which has up to `max_bytes` letters, digits, `_` and `-`. One
/// that is longer or has other characters ends with a hash.
pub(crate) fn fitted(name: &str, max_bytes: usize) -> String {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || matches!(character, '_' | '-');
    if name.len() <= max_bytes && name.chars().all(is_allowed) {
        return name.to_owned();
    }
    let mut digest = Digest::default();
    digest.text(name);
    let kept = name
        .chars()
        .map(|character| if is_allowed(character) { character } else { '_' });
    format!(
        "{}-{:016x}",
        kept.take(max_bytes - 17).collect::<String>(),
        digest.value()
    )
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
            let mut created = View::of_instance(Instance::Events);
            created.config.name = stream.to_owned();
            Stream::View(created.into()).group(consumer).unwrap().to_string()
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
