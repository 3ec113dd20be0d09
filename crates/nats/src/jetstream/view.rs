//! Views: streams without a home, which show the messages that the nodes retain on some subjects of an instance.
//!
//! Each instance is a view. Further views come from stored definitions; a stream that a client creates has a home. Each node
//! numbers its own messages, so a view has no numbering of its own: see [`sequence`].

pub(crate) mod config;
mod consumers;
pub(crate) mod definitions;
pub(crate) mod publishing;
pub(crate) mod reader;
mod requests;
pub(crate) mod sequence;
mod survey;

use std::collections::BTreeSet;
use std::error::Error;

use bellwether::{Envelope, Instance, Pattern, Timestamp};
use serde::{Deserialize, Serialize};

use self::config::{ViewConfig, stream_name};
use crate::jetstream::config::patterns_of;
use crate::jetstream::stream::matches_any;
use crate::server_context::ServerContext;
use crate::subject::{Naming, write_subject};
use crate::subject_pattern::overlap;

/// A view. Nodes store and share it as this JSON: a new field needs a default.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct View {
    pub(crate) config: ViewConfig,
    pub(crate) instance: Instance,
    /// When a client has created it. `None`: it is an instance, and has always been there.
    pub(crate) created: Option<Timestamp>,
}

impl View {
    /// The view of a whole instance.
    pub(crate) fn of_instance(instance: Instance) -> Self {
        Self {
            config: ViewConfig::of_instance(instance),
            instance,
            created: None,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.config.name
    }

    /// Whether it is a whole instance.
    pub(crate) fn is_instance(&self) -> bool {
        self.config.name == stream_name(self.instance)
    }

    /// The time of its first message. `None` for an instance, which has everything that the nodes retain.
    pub(crate) fn begin(&self) -> Option<Timestamp> {
        self.created.filter(|_| !self.is_instance())
    }

    /// Whether a message could be both in this view and on one of these subjects.
    pub(crate) fn overlaps(&self, subjects: &[String]) -> bool {
        let overlaps = |other: &String| self.config.subjects.iter().any(|own| overlap(other, own));
        subjects.iter().any(overlaps)
    }

    fn matches(&self, subject: &[u8]) -> bool {
        matches_any(&self.config.subjects, subject)
    }

    pub(crate) fn patterns(&self) -> Vec<Pattern> {
        patterns_of(&self.config.subjects, Naming::Instances)
    }

    /// Whether it can have a message of this time.
    fn reaches_back_to(&self, time: Timestamp) -> bool {
        self.begin().is_none_or(|begin| time >= begin)
    }

    /// The subject of a message, if the view has the message.
    fn subject_of(&self, envelope: &Envelope) -> Option<String> {
        let mut subject = Vec::new();
        let is_inside = self.reaches_back_to(envelope.timestamp())
            && write_subject(envelope.instance(), envelope.topic(), &mut subject)
            && self.matches(&subject);
        String::from_utf8(subject).ok().filter(|_| is_inside)
    }
}

/// Keeps an instance on disk once a view of it asks for that, whichever node has created the view.
pub(super) async fn keep_on_disk(server: &ServerContext) {
    let mut changes = server.definitions.changes();
    let mut impossible = BTreeSet::new();
    loop {
        let wanted = server.definitions().on_disk();
        for instance in wanted {
            if let Err(err) = server.node.internals().keep_on_disk(instance).await
                && impossible.insert(instance)
            {
                tracing::warn!(
                    %instance, err = &err as &dyn Error,
                    "messages in streams of NATS clients are lost with this node, although they are to be on disk"
                );
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
