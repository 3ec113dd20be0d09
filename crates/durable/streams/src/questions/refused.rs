//! Errors of streams on their way between nodes.

use std::fmt::Display;
use std::io;

use bellwether_broker::StorageProblem;
use bellwether_message::{NodeId, Topic};
use serde::{Deserialize, Serialize};

use crate::requests::{AppendError, MoveError, PurgeError, SetStreamError, StreamError, TooFewCopies};
use crate::rules::{Limit, StreamName, TooManyPurges, WrongVersion};

/// Why the home of a stream refuses a request.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Refused {
    Unknown,
    /// The node stops, or is not the home at present.
    Stopping,
    Lost,
    CopiesAway(Vec<NodeId>, usize),
    TooFewCopies(TooFewCopies),
    TooFewNodes(usize, usize),
    HomeIsRunning(NodeId),
    NotMoved(String),
    Storage(String),
    WrongVersion(WrongVersion),
    WrongLast(u64, Option<String>),
    OtherTopic(Topic),
    Full(Limit),
    HomeFull(u64),
    UnknownOutcome,
    NotStored(StorageProblem),
    TooManyPurges,
    /// Only for a reader that has sent a lineage.
    OtherLineage(u64),
    /// Any other reason.
    Words(String),
}

impl Refused {
    fn words(err: &dyn Display) -> Self {
        Self::Words(err.to_string())
    }

    pub(crate) fn of_stream(self, name: &StreamName, home: &NodeId) -> StreamError {
        let (name, home) = (name.clone(), home.clone());
        match self {
            Self::Unknown => StreamError::Unknown { name },
            Self::Stopping => StreamError::HomeAway { home },
            Self::Lost => StreamError::Lost { name, home },
            Self::OtherLineage(agreed) => StreamError::OtherLineage { name, agreed },
            Self::CopiesAway(holders, present) => StreamError::CopiesAway { name, holders, present },
            Self::TooFewCopies(too_few) => too_few.into(),
            Self::Storage(words) => StreamError::Storage {
                name,
                source: io::Error::other(words),
            },
            Self::Words(words) => StreamError::Refused { home, words },
            other => StreamError::Refused {
                home,
                words: format!("{other:?}"),
            },
        }
    }

    pub(crate) fn of_append(self, name: &StreamName, home: &NodeId) -> AppendError {
        match self {
            Self::WrongVersion(wrong) => wrong.into(),
            Self::WrongLast(last, key) => AppendError::WrongLast { last, key },
            Self::OtherTopic(topic) => AppendError::OtherTopic {
                topic,
                stream: name.clone(),
            },
            Self::Full(limit) => AppendError::Full(limit),
            Self::HomeFull(limit) => AppendError::HomeFull { limit },
            Self::UnknownOutcome => AppendError::UnknownOutcome,
            Self::NotStored(problem) => AppendError::NotStored(problem),
            Self::TooFewCopies(too_few) => too_few.into(),
            other => other.of_stream(name, home).into(),
        }
    }

    pub(crate) fn of_set(self, name: &StreamName, home: &NodeId) -> SetStreamError {
        match self {
            Self::TooFewNodes(copies, nodes) => SetStreamError::TooFewNodes { copies, nodes },
            other => other.of_stream(name, home).into(),
        }
    }

    pub(crate) fn of_move(self, name: &StreamName, home: &NodeId) -> MoveError {
        match self {
            Self::HomeIsRunning(home) => MoveError::HomeIsRunning { home },
            Self::NotMoved(why) => MoveError::Failed(why),
            other => other.of_stream(name, home).into(),
        }
    }

    pub(crate) fn of_purge(self, name: &StreamName, home: &NodeId) -> PurgeError {
        match self {
            Self::TooManyPurges => PurgeError::TooMany(TooManyPurges),
            Self::TooFewCopies(too_few) => too_few.into(),
            other => other.of_stream(name, home).into(),
        }
    }
}

impl From<StreamError> for Refused {
    fn from(err: StreamError) -> Self {
        match err {
            StreamError::Unknown { .. } => Self::Unknown,
            StreamError::Stopping | StreamError::HomeAway { .. } => Self::Stopping,
            StreamError::CopiesAway { holders, present, .. } => Self::CopiesAway(holders, present),
            StreamError::NoMajority(too_few) => Self::TooFewCopies(*too_few),
            StreamError::Lost { .. } => Self::Lost,
            StreamError::Storage { source, .. } => Self::Storage(source.to_string()),
            StreamError::Refused { words, .. } => Self::Words(words),
            StreamError::OtherLineage { agreed, .. } => Self::OtherLineage(agreed),
            StreamError::NotJoined { .. } => Self::words(&err),
        }
    }
}

impl From<AppendError> for Refused {
    fn from(err: AppendError) -> Self {
        match err {
            AppendError::Stream(err) => err.into(),
            AppendError::WrongVersion(wrong) => Self::WrongVersion(wrong),
            AppendError::WrongLast { last, key } => Self::WrongLast(last, key),
            AppendError::OtherTopic { topic, .. } => Self::OtherTopic(topic),
            AppendError::Full(limit) => Self::Full(limit),
            AppendError::HomeFull { limit } => Self::HomeFull(limit),
            AppendError::UnknownOutcome => Self::UnknownOutcome,
            AppendError::NotStored(problem) => Self::NotStored(problem),
            AppendError::TooFewCopies(too_few) => Self::TooFewCopies(too_few),
            other => Self::words(&other),
        }
    }
}

impl From<PurgeError> for Refused {
    fn from(err: PurgeError) -> Self {
        match err {
            PurgeError::Stream(err) => err.into(),
            PurgeError::TooMany(_) => Self::TooManyPurges,
            PurgeError::TooFewCopies(too_few) => Self::TooFewCopies(too_few),
            PurgeError::QueueGroup => Self::words(&err),
        }
    }
}

impl From<SetStreamError> for Refused {
    fn from(err: SetStreamError) -> Self {
        match err {
            SetStreamError::Stream(err) => err.into(),
            SetStreamError::TooFewNodes { copies, nodes } => Self::TooFewNodes(copies, nodes),
            other => Self::words(&other),
        }
    }
}

impl From<MoveError> for Refused {
    fn from(err: MoveError) -> Self {
        match err {
            MoveError::Stream(err) => err.into(),
            MoveError::HomeIsRunning { home } => Self::HomeIsRunning(home),
            MoveError::Failed(why) => Self::NotMoved(why),
            other => Self::words(&other),
        }
    }
}
