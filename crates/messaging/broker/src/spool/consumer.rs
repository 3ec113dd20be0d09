//! For whom a spool keeps messages, and how many.

use std::fmt;
use std::sync::Arc;

use bellwether_message::webhook_group::webhook_of;
use bellwether_message::{Digest, Instance, Pattern};

use super::Progressing;

/// Begins the pattern by which a replay asks for the spool of a stream. No message has such a topic.
///
/// Relays of every release leave out patterns that begin with `$bw:snapshot:`. They request missing messages for all their
/// readers at once, and a spool would answer that with the messages of one stream only.
const REQUEST: &str = "$bw:snapshot:spool:";

/// A stream or a work group that needs the messages on some topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// What it is.
    pub kind: ConsumerKind,
    /// Its name, for people.
    pub name: Arc<str>,
    /// The name of the folder of its spool.
    pub folder: Arc<str>,
}

/// The kind of a [`Consumer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerKind {
    /// A stream, whose home fetches the messages.
    Stream,
    /// A work group or a webhook.
    WorkGroup,
}

impl Consumer {
    /// The stream with this name and id.
    pub fn stream(name: &str, id: impl fmt::Display) -> Self {
        Self {
            kind: ConsumerKind::Stream,
            name: name.into(),
            folder: format!("stream-{id}").into(),
        }
    }

    /// The work group with this name.
    pub fn work_group(name: &str) -> Self {
        // Some file systems take `Mail` and `mail` for one name.
        let digest = Digest::of(name.bytes());
        Self {
            kind: ConsumerKind::WorkGroup,
            name: name.into(),
            folder: format!("group-{name}-{digest:016x}").into(),
        }
    }

    /// The pattern that a stream's home adds to its replays, to have them answered from the stream's spool.
    pub fn request(&self) -> Pattern {
        Pattern::new(&format!("{REQUEST}{}", self.folder)).expect("the name of a folder is one level of a topic")
    }

    /// The folder of the spool that a pattern [requests](Self::request).
    pub(crate) fn requested_by(pattern: &Pattern) -> Option<&str> {
        pattern.as_str().strip_prefix(REQUEST)
    }

    /// What an operator can do when its spool fills up.
    pub fn remedy(&self) -> String {
        let name = &self.name;
        match (self.kind, webhook_of(name)) {
            (ConsumerKind::Stream, _) => {
                "start the stream's home or make room in it (`bellwether doctor` says which), or delete the stream"
                    .to_owned()
            }
            (ConsumerKind::WorkGroup, Some(webhook)) => {
                format!("repair the receiver (`bellwether endpoints show {webhook}`), or remove that webhook")
            }
            (ConsumerKind::WorkGroup, None) => "start its workers, or delete the group if nobody needs it".to_owned(),
        }
    }
}

impl fmt::Display for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ConsumerKind::Stream => write!(f, "the stream {}", self.name),
            ConsumerKind::WorkGroup => write!(f, "the work group {}", self.name),
        }
    }
}

/// What a spool holds.
#[derive(Debug, Clone, PartialEq)]
pub struct SpoolFigures {
    /// For whom it keeps messages.
    pub consumer: Consumer,
    /// The instance of the messages.
    pub instance: Instance,
    /// Number of the messages that are not done. It is an estimate while the consumer is within a file, and for the files of
    /// earlier epochs.
    pub messages: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Number of these messages that are not written yet.
    pub unwritten: u64,
    /// The used share of its limit. At 1 it is full.
    pub used: f64,
    /// Number of the messages that it has not taken since the node started, although they were published.
    pub missed: u64,
    /// How its stream gets on.
    pub progressing: Progressing,
}
