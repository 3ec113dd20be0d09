//! What nodes ask each other about streams, and how it is written.
//!
//! ```text
//! question, answer = length of the head (u32 LE) ‖ head, as JSON ‖ messages
//! message          = length of the header (u16 LE) ‖ header ‖ length of the body (u32 LE) ‖ body
//! ```
//!
//! A [`StreamHeader`] stands before the first message, and where the header changes. Signatures are not
//! verified again: only members of the mesh have a link.

mod backup;
mod refused;

use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{Lane, Raw, Subject};
use bellwether_message::{
    BatchBuilder, Envelope, Epoch, KeyId, MessageId, NodeId, Pattern, Source, StoredReader, StreamHeader, Topic,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::backup::BackupCursor;
pub(crate) use self::backup::{End, Head};
pub(crate) use self::refused::Refused;
use crate::requests::{ReadStream, StreamError, StreamFigures, Unloaded};
use crate::rules::impairment::Impairment;
use crate::rules::outlook::Leave;
use crate::rules::{self, Appended, Definition, Expect, Keeps, Lineage, Removal, StreamId, StreamName, StreamSettings};

pub(crate) const STREAM: Subject<Raw, Raw> = Subject::new("stream", Lane::Urgent);
/// How long a request waits for a home that is away. A restart takes about a second.
pub(crate) const AWAY_WITHIN: Duration = Duration::from_secs(3);
/// How long a request waits for the election of a home.
pub(crate) const ELECTED_WITHIN: Duration = Duration::from_secs(5);
/// Pause before a request is sent again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A purge that a client has asked for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AskedPurge {
    #[serde(flatten)]
    pub(crate) purge: rules::Purge,
    #[serde(default)]
    pub(crate) hiding: rules::Hiding,
}

/// A question that is sent as a variant of the enum `Any`.
pub(crate) trait Asks<Any>: Into<Any> {
    /// The head of its answer.
    type Answer: Serialize + DeserializeOwned + Send + 'static;
}

/// Declares an enum of questions, and for each variant a struct of the same name that [knows its answer](Asks). The
/// variants in brackets have fields.
macro_rules! questions {
    (
        $(#[$doc:meta])* enum $any:ident {
            $($(#[$unit_doc:meta])* $unit:ident -> $unit_answer:ty;)?
            [$($(#[$name_doc:meta])* $name:ident($($field:ty),+) -> $answer:ty,)+]
        }
    ) => {
        $(#[$doc])*
        #[derive(Debug, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub(crate) enum $any {
            $($unit,)?
            $($name($name),)+
        }
        $(
            $(#[$unit_doc])*
            pub(crate) struct $unit;
            impl From<$unit> for $any {
                fn from(_: $unit) -> Self {
                    Self::$unit
                }
            }
            impl crate::questions::Asks<$any> for $unit {
                type Answer = $unit_answer;
            }
        )?
        $(
            $(#[$name_doc])*
            #[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
            pub(crate) struct $name($(pub(crate) $field),+);
            impl From<$name> for $any {
                fn from(question: $name) -> Self {
                    Self::$name(question)
                }
            }
            impl crate::questions::Asks<$any> for $name {
                type Answer = $answer;
            }
        )+
    };
}
pub(crate) use questions;

/// What a home answers if it can refuse the request.
pub(crate) type OrRefused<T> = Result<T, Refused>;

questions! {
    /// What a node asks the home of a stream, or any node about its definitions.
    enum Question {
        /// What each stream of the node has.
        Figures -> Vec<(StreamId, OrRefused<StreamFigures>)>;
        [
            /// Reserves a name for a new stream at a home. Answered with another home that has the name or a reservation.
            Reserve(StreamName, StreamId, NodeId) -> Option<NodeId>,
            /// The stream with this name.
            Find(StreamName) -> Option<Definition>,
            /// Creates a stream or, if the last field is true, only changes one.
            Set(StreamName, Wanted, bool) -> OrRefused<SetAnswer>,
            /// Answered with the definition of the deleted stream, if it was there.
            Delete(StreamId) -> OrRefused<Option<Definition>>,
            /// Answered with the number of messages that were removed.
            Purge(StreamId, AskedPurge) -> OrRefused<u64>,
            /// The messages of the appends follow, in the same order.
            Append(StreamId, Vec<AppendHead>) -> Outcomes,
            /// The messages of the page follow the answer.
            Read(StreamId, ReadStream) -> OrRefused<PageHead>,
            /// The topics that match a pattern, each with its number of messages.
            Topics(StreamId, Option<Pattern>) -> OrRefused<Vec<(Topic, u64)>>,
            /// Waits until a published message is in the stream. Answered with false if that takes too long.
            Captured(StreamId, MessageId) -> bool,
            /// Waits until one of these streams has another last message than the number beside it.
            News(Vec<(StreamId, u64)>) -> Changes,
            /// The stream with this id, also if it is deleted.
            Known(StreamId) -> Option<Definition>,
            /// Creates a stream at the node that is asked, unless the stream exists.
            Create(StreamName, Wanted) -> OrRefused<SetAnswer>,
            /// Hands a stream over to another node.
            HandOver(StreamId, NodeId) -> OrRefused<Definition>,
            /// Makes the node that is asked the home, in place of a lost home.
            TakeOver(StreamId) -> OrRefused<Definition>,
            /// What a stream has, once it is open.
            FiguresOf(StreamId) -> OrRefused<StreamFigures>,
            /// Has a bucket end its values at their own ages from now on.
            AllowAges(StreamId) -> OrRefused<Definition>,
            /// Whether the node is or was the home of a stream with this name.
            WasHome(StreamName) -> bool,
            /// The deleted streams with this name, each with its last number if that is known.
            Deleted(StreamName) -> Vec<(StreamId, Option<u64>)>,
            /// Removes the messages that are damaged. Answered with their number.
            PurgeDamaged(StreamId) -> OrRefused<u64>,
            /// The next part of a backup. Its groups follow the answer.
            Save(StreamId, Option<BackupCursor>) -> OrRefused<Head>,
            /// Makes the node that is asked the home, also if its copy is the last one.
            AcceptLoss(StreamId) -> OrRefused<Definition>,
            /// The streams of which this node is to have files.
            KeptBy(NodeId) -> Vec<Definition>,
            /// Whether a holder may stop, for each of these streams that is open; the last field says that its time is
            /// running out. Each answer has a number that rises while copies are filled.
            MayGo(NodeId, Vec<StreamId>, bool) -> Vec<(StreamId, Leave, u64)>,
            /// What makes this node, in this epoch, a poor voter at present.
            Impaired(NodeId, Epoch, Impairment) -> (),
            /// This home, in this epoch, has a holder test its disk. Answered with the holder's epoch if it cannot write.
            CheckDisk(NodeId, Epoch) -> Option<Epoch>,
            /// Which of these nodes are reached from the zone of the node that is asked.
            Reached(Vec<NodeId>) -> Vec<NodeId>,
        ]
    }
}

/// Streams that have changed: each with its last number, and whether it is deleted or has moved.
pub(crate) type Changes = Vec<(StreamId, u64, bool)>;

impl Question {
    /// The stream whose home is asked, wherever that is.
    pub(crate) fn stream(&self) -> Option<StreamId> {
        match self {
            Self::Delete(Delete(id))
            | Self::Purge(Purge(id, _))
            | Self::PurgeDamaged(PurgeDamaged(id))
            | Self::Read(Read(id, _))
            | Self::Save(Save(id, _))
            | Self::Topics(Topics(id, _))
            | Self::Captured(Captured(id, _))
            | Self::HandOver(HandOver(id, _))
            | Self::AllowAges(AllowAges(id))
            | Self::FiguresOf(FiguresOf(id)) => Some(*id),
            _ => None,
        }
    }
}

/// The settings that a stream is to have.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Wanted {
    #[serde(flatten)]
    pub(crate) settings: StreamSettings,
    pub(crate) keeps: Keeps,
    /// Whether a new stream gets the copies that its home chooses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_default_copies: bool,
}

/// Whether a stream is new, its definition, and its settings before.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SetAnswer(
    pub(crate) bool,
    pub(crate) Option<Definition>,
    #[serde(default, skip_serializing_if = "Option::is_none")] pub(crate) Option<StreamSettings>,
);

/// An append without its messages.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AppendHead {
    /// The condition of each message.
    pub(crate) expect: Vec<Expect>,
    pub(crate) key: Option<String>,
    /// How long ago the request was first sent, if it may have arrived before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_sent_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expect_last: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expect_last_key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expect_newest: Option<(Vec<Pattern>, u64)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_age_ms: Option<u64>,
}

/// A page without its messages.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PageHead {
    pub(crate) through: u64,
    pub(crate) is_end: bool,
    pub(crate) pending: u64,
    #[serde(default)]
    pub(crate) last: Option<u64>,
    #[serde(default)]
    pub(crate) lineage: Option<Lineage>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) removed: Option<Removal>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unloaded: Option<Unloaded>,
}

/// The error for an answer of a home that cannot be decoded.
pub(crate) fn unreadable_answer(home: &NodeId) -> StreamError {
    StreamError::Refused {
        home: home.clone(),
        words: "its answer cannot be read: check that it runs the release of this node".to_owned(),
    }
}

/// A question or an answer.
pub(crate) fn frame(head: &impl Serialize, messages: &[Envelope]) -> Raw {
    // Heads are made of texts and numbers, which can always be encoded.
    let head = serde_json::to_vec(head).unwrap_or_default();
    let bytes: usize = messages.iter().map(|message| message.body().len() + 64).sum();
    let mut framed = Vec::with_capacity(4 + head.len() + bytes);
    framed.extend_from_slice(&(head.len() as u32).to_le_bytes());
    framed.extend_from_slice(&head);
    let mut before: Option<(&Arc<Source>, Option<KeyId>)> = None;
    for message in messages {
        let present = (message.source(), message.key());
        let header = match before == Some(present) {
            true => Vec::new(),
            false => StreamHeader {
                cluster: String::new(),
                key: message.key().unwrap_or(KeyId::NONE),
                source: Source::clone(message.source()),
                instance: message.instance(),
            }
            .encode(),
        };
        before = Some(present);
        framed.extend_from_slice(&(header.len() as u16).to_le_bytes());
        framed.extend_from_slice(&header);
        framed.extend_from_slice(&(message.body().len() as u32).to_le_bytes());
        framed.extend_from_slice(message.body());
    }
    Raw(framed)
}

/// The head of a question or an answer, and what follows it; `None` if it is malformed.
pub(crate) fn split_head<T: DeserializeOwned>(framed: &[u8]) -> Option<(T, &[u8])> {
    let (length, rest) = framed.split_first_chunk()?;
    let (head, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((serde_json::from_slice(head).ok()?, rest))
}

/// Takes a question or an answer apart; `None` if it is malformed.
pub(crate) fn unframe<T: DeserializeOwned>(framed: &[u8]) -> Option<(T, Vec<Envelope>)> {
    let (head, mut rest) = split_head(framed)?;
    let (mut messages, mut open) = (Vec::new(), None::<(StoredReader, BatchBuilder)>);
    while !rest.is_empty() {
        let (length, behind) = rest.split_first_chunk()?;
        let (header, behind) = behind.split_at_checked(u16::from_le_bytes(*length).into())?;
        let (length, behind) = behind.split_first_chunk()?;
        let (body, behind) = behind.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        rest = behind;
        if !header.is_empty() {
            let reader = StoredReader::new(&StreamHeader::decode(header)?);
            let batch = reader.batch();
            if let Some((_, mut last)) = open.replace((reader, batch)) {
                messages.extend(last.finish());
            }
        }
        let (reader, batch) = open.as_mut()?;
        if batch.is_full() || BatchBuilder::is_large(body) {
            messages.extend(batch.finish());
        }
        reader.read(body, batch).ok()?;
    }
    messages.extend(open.and_then(|(_, mut last)| last.finish()));
    let messages = messages.iter().flat_map(|batch| batch.envelopes());
    Some((head, messages.collect()))
}

/// The outcomes of appends, for their senders.
pub(crate) type Outcomes = Vec<Result<Appended, Refused>>;

#[cfg(test)]
mod tests {
    use bellwether_message::{Draft, Instance, Sealer, Timestamp, Topic};

    use super::*;

    #[test]
    fn a_change_of_settings_has_the_form_that_other_nodes_read() {
        let text = concat!(
            r#"{"instance":"events","patterns":["a"],"max_age_ms":2000,"when_full":"refuse","#,
            r#""keeps":{"copies":false,"max_messages_per_topic":false,"when_full":false}}"#,
        );
        let wanted: Wanted = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&wanted).unwrap(), text);
        assert_eq!(serde_json::from_str::<StreamSettings>(text).unwrap(), wanted.settings);
        let answer: SetAnswer = serde_json::from_str("[true,null]").unwrap();
        assert_eq!(serde_json::to_string(&answer).unwrap(), "[true,null]");
    }

    #[test]
    fn questions_have_the_form_that_other_nodes_read() {
        let (id, node) = (StreamId(7), NodeId::new("b").unwrap());
        let questions: [(Question, _); 4] = [
            (Figures.into(), r#""figures""#),
            (FiguresOf(id).into(), r#"{"figures_of":"0000000000000007"}"#),
            (HandOver(id, node).into(), r#"{"hand_over":["0000000000000007","b"]}"#),
            (News(vec![(id, 3)]).into(), r#"{"news":[["0000000000000007",3]]}"#),
        ];
        for (question, text) in questions {
            assert_eq!(serde_json::to_string(&question).unwrap(), text);
        }
    }

    #[test]
    fn messages_of_several_sources_arrive_with_the_head() {
        let seal = |node: &str, seq, size| {
            let node = NodeId::new(node).unwrap();
            let source = Arc::new(Source { node, epoch: Epoch(7) });
            let draft = Draft::new(Topic::new("a:b").unwrap(), "e").text("x".repeat(size));
            let sealer = Sealer::new("", None, source, Instance::Events);
            sealer.seal_one(&draft, seq, Timestamp::from_millis(5)).unwrap()
        };
        let sent = [
            seal("a", 1, 3),
            seal("a", 9, 100_000),
            seal("a", 12, 0),
            seal("b", 2, 30_000),
            seal("b", 3, 1),
        ];
        let Raw(framed) = frame(&"head", &sent);
        let (head, received) = unframe::<String>(&framed).unwrap();
        assert_eq!(head, "head");
        let ids = |messages: &[Envelope]| -> Vec<String> {
            let text = |message: &Envelope| format!("{} {}", message.id(), message.payload().len());
            messages.iter().map(text).collect()
        };
        assert_eq!(ids(&received), ids(&sent));
        for length in 0..framed.len() {
            if let Some((_, received)) = unframe::<String>(&framed[..length]) {
                assert!(received.len() < sent.len(), "{length}");
            }
        }
    }
}
