//! The reason and the message for each error of the node and of access control.

use bellwether::catalogue::{self, BroadcastError, Invalid, ValidateError};
use bellwether::event_types::{CheckError, TypeError};
use bellwether::later::{CancelError, LaterError};
use bellwether::messages::DraftError;
use bellwether::processes::ProcessError;
use bellwether::publishing::PublishConfirmedError;
use bellwether::status::{NotStored, StorageProblem};
use bellwether::streams::{
    AdoptError, AppendError, DefinitionError, MoveError, PurgeError, SetStreamError, StreamError,
};
use bellwether::team::BlockError;
use bellwether::work::{AnswerError, GroupError, OutcomeError, SendAgainError};
use bellwether::{PublishError, PublishTypedError, SubscribeError};
use bellwether_access::{AuthenticateError, Denied, LimitExceeded};
use bellwether_text::with_causes;

use super::{Hint, Reason, Refusal};

impl From<AuthenticateError> for Refusal {
    fn from(err: AuthenticateError) -> Self {
        Self::new(Reason::Unauthenticated, err.to_string())
    }
}

impl Refusal {
    /// The refusal of a client that is not authenticated. `name` is that in its token, if the token was verified.
    pub fn unauthenticated(err: AuthenticateError, name: Option<&str>) -> Self {
        let words = match (err, name.map(str::escape_debug)) {
            (AuthenticateError::Expired, Some(name)) => format!("the token of `{name}` has expired"),
            (AuthenticateError::Revoked, Some(name)) => format!("the token of `{name}` was revoked"),
            (AuthenticateError::Blocked, Some(name)) => format!("the name `{name}` is blocked"),
            (err, _) => return err.into(),
        };
        Self::new(Reason::Unauthenticated, words)
    }
}

impl From<Denied> for Refusal {
    fn from(err: Denied) -> Self {
        Self::new(Reason::Denied, err.to_string())
    }
}

impl From<BlockError> for Refusal {
    fn from(err: BlockError) -> Self {
        let reason = match err {
            BlockError::TooMany | BlockError::TooManyEnded => Reason::TooManyBlocks,
            BlockError::Unknown => Reason::UnknownBlock,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<LimitExceeded> for Refusal {
    fn from(err: LimitExceeded) -> Self {
        let reason = match err {
            LimitExceeded::Payload { .. } => Reason::TooLarge,
            _ => Reason::LimitExceeded,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<DraftError> for Refusal {
    fn from(err: DraftError) -> Self {
        let reason = match err {
            DraftError::PayloadTooLarge { .. } => Reason::TooLarge,
            _ => Reason::BadField,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<PublishError> for Refusal {
    fn from(err: PublishError) -> Self {
        match err {
            PublishError::Draft(err) => err.into(),
            PublishError::Closed => Self::new(Reason::Stopping, err.to_string()),
            PublishError::UnknownOutcome => Self::new(Reason::UnknownOutcome, err.to_string()),
            PublishError::Excluded { .. } => Self::new(Reason::Excluded, err.to_string()),
            PublishError::Mismatch { words, paths } => Self::at_paths(Reason::SchemaMismatch, paths, words),
            PublishError::UnknownVersion { words } => Self::new(Reason::UnknownVersion, words),
            PublishError::SpoolFull { .. } => Self::new(Reason::SpoolFull, err.to_string()),
            PublishError::Storage(problem) => {
                let reason = match problem {
                    StorageProblem::Full => Reason::DiskFull,
                    StorageProblem::Behind => Reason::NoRoom,
                    _ => Reason::StorageFailed,
                };
                Self::new(reason, err.to_string())
            }
            err => Self::new(Reason::Internal, with_causes(err)),
        }
    }
}

impl From<LaterError> for Refusal {
    fn from(err: LaterError) -> Self {
        let reason = match err {
            LaterError::Publish(err) => return err.into(),
            LaterError::TooLate => Reason::BadQuery,
            LaterError::Full | LaterError::ShareUsed => Reason::TooManyLater,
            LaterError::Storage { .. } => Reason::StorageFailed,
            _ => Reason::Internal,
        };
        Self::new(reason, with_causes(err))
    }
}

impl From<CancelError> for Refusal {
    fn from(err: CancelError) -> Self {
        let reason = match err {
            CancelError::Unknown { .. } => Reason::UnknownLater,
            CancelError::Away { .. } => Reason::Unreachable,
            CancelError::Storage { .. } | CancelError::Elsewhere { .. } => Reason::StorageFailed,
            CancelError::Closed => Reason::Stopping,
            _ => Reason::Internal,
        };
        Self::new(reason, with_causes(err))
    }
}

impl From<PublishConfirmedError> for Refusal {
    fn from(err: PublishConfirmedError) -> Self {
        match err {
            PublishConfirmedError::Publish(err) => err.into(),
            PublishConfirmedError::NotStored(err) => err.into(),
            err => Self::new(Reason::TooFewPeers, format!("{err}; nothing was published")),
        }
    }
}

impl From<NotStored> for Refusal {
    fn from(err: NotStored) -> Self {
        Self::new(Reason::NotStored, err.to_string())
    }
}

impl From<&Invalid> for Refusal {
    fn from(invalid: &Invalid) -> Self {
        Self::violation(invalid.reason(), invalid.fields(), invalid.to_string())
    }
}

impl From<ValidateError> for Refusal {
    fn from(err: ValidateError) -> Self {
        let reason = match err {
            ValidateError::Invalid(invalid) => return (&invalid).into(),
            ValidateError::UnknownInstance { .. } => Reason::UnknownInstance,
            ValidateError::UnknownType { .. } => Reason::UnknownType,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<CheckError> for Refusal {
    fn from(err: CheckError) -> Self {
        match &err {
            CheckError::Mismatch(mismatch) => Self::at_paths(Reason::SchemaMismatch, mismatch.paths(), err.to_string()),
            CheckError::UnknownVersion { .. } => Self::new(Reason::UnknownVersion, err.to_string()),
        }
    }
}

impl From<TypeError> for Refusal {
    fn from(err: TypeError) -> Self {
        let reason = match &err {
            TypeError::Schema(schema) => {
                let paths: Vec<String> = schema.problems.iter().map(|problem| problem.path.clone()).collect();
                return Self::at_paths(Reason::BadSchema, paths, err.to_string());
            }
            TypeError::Name(_) | TypeError::TooManyTopics => Reason::BadField,
            TypeError::TooLargeToShare { .. } => Reason::TooLarge,
            TypeError::ReservedTopic { .. } => Reason::ReservedTopic,
            TypeError::Full | TypeError::TooManyVersions => Reason::TooManyTypes,
            TypeError::Unknown { .. } => Reason::NoSuchType,
            TypeError::Removed => Reason::TypeConflict,
            TypeError::Storage { .. } => Reason::NotStored,
            TypeError::Stopping => Reason::Stopping,
            _ => Reason::Internal,
        };
        Self::new(reason, with_causes(err))
    }
}

impl From<PublishTypedError> for Refusal {
    fn from(err: PublishTypedError) -> Self {
        let reason = match err {
            PublishTypedError::Message(BroadcastError::Invalid(invalid)) => return (&invalid).into(),
            PublishTypedError::Publish(err) => return err.into(),
            PublishTypedError::LogFilter { field, .. } => {
                return Self::violation(catalogue::Reason::InvalidFields, &[field], err.to_string());
            }
            PublishTypedError::Message(_) => Reason::BadTopic,
            PublishTypedError::Reserved => Reason::ReservedTopic,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<SubscribeError> for Refusal {
    fn from(err: SubscribeError) -> Self {
        let reason = match err {
            SubscribeError::NoPattern => Reason::MissingPattern,
            SubscribeError::QueueNotAlone => Reason::BadPattern,
            SubscribeError::QueueReplay => Reason::BadQuery,
            SubscribeError::TooManyPatterns => Reason::TooManyPatterns,
            SubscribeError::Closed => Reason::Stopping,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<GroupError> for Refusal {
    fn from(err: GroupError) -> Self {
        let reason = match err {
            GroupError::Unknown { .. } => Reason::UnknownGroup,
            GroupError::Settings(_) => Reason::BadField,
            GroupError::OtherInstance { .. } | GroupError::OtherStream { .. } | GroupError::OfProcess { .. } => {
                Reason::OtherGroup
            }
            GroupError::UnknownStream { .. } => Reason::UnknownStream,
            GroupError::TooMany { .. } => Reason::TooManyGroups,
            GroupError::Stopping => Reason::Stopping,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<AnswerError> for Refusal {
    fn from(err: AnswerError) -> Self {
        let reason = match err {
            AnswerError::UnknownGroup => Reason::UnknownGroup,
            AnswerError::Unreachable => Reason::Unreachable,
            AnswerError::NoMajority => Reason::TooFewCopies,
            AnswerError::NotWaiting => Reason::NotWaiting,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<SendAgainError> for Refusal {
    fn from(err: SendAgainError) -> Self {
        let reason = match err {
            SendAgainError::UnknownGroup => Reason::UnknownGroup,
            SendAgainError::Unreachable => Reason::Unreachable,
            SendAgainError::NotFound => Reason::UnknownDeadLetter,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<StreamError> for Refusal {
    fn from(err: StreamError) -> Self {
        let reason = match err {
            StreamError::Unknown { .. } => Reason::UnknownStream,
            StreamError::NotJoined { .. } => Reason::NotJoined,
            StreamError::OtherLineage { agreed, .. } => {
                return Self {
                    hint: Some(Hint::After(agreed)),
                    ..Self::new(Reason::OtherLineage, err.to_string())
                };
            }
            StreamError::Storage { .. } => Reason::StorageFailed,
            StreamError::Stopping => Reason::Stopping,
            StreamError::HomeAway { .. } => Reason::HomeAway,
            StreamError::Lost { .. } | StreamError::CopiesAway { .. } => Reason::StreamLost,
            StreamError::NoMajority(_) => Reason::TooFewCopies,
            StreamError::Refused { .. } => Reason::StreamConflict,
            _ => Reason::Internal,
        };
        Self::new(reason, with_causes(err))
    }
}

impl From<SetStreamError> for Refusal {
    fn from(err: SetStreamError) -> Self {
        let reason = match err {
            SetStreamError::Stream(err) => return err.into(),
            SetStreamError::Definition(DefinitionError::Settings(_)) => Reason::BadField,
            SetStreamError::Definition(DefinitionError::TooMany) => Reason::TooManyStreams,
            SetStreamError::NoSuchNode { .. } => Reason::BadField,
            SetStreamError::Definition(_)
            | SetStreamError::MoreOnEachTopic { .. }
            | SetStreamError::TooFewNodes { .. } => Reason::StreamConflict,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<AppendError> for Refusal {
    fn from(err: AppendError) -> Self {
        let reason = match err {
            AppendError::Draft(err) => return err.into(),
            AppendError::EventType(err) => return err.into(),
            AppendError::Stream(err) => return err.into(),
            AppendError::WrongVersion(err) => {
                return Self {
                    hint: Some(Hint::Version(err.newest.version)),
                    ..Self::new(Reason::WrongVersion, err.to_string())
                };
            }
            AppendError::Headers(_) | AppendError::ReservedHeader { .. } | AppendError::Count { count: 0 } => {
                Reason::BadField
            }
            AppendError::NotRepeated => Reason::WrongVersion,
            AppendError::MaxAge { .. } => Reason::BadField,
            AppendError::OtherTopic { .. } => Reason::BadTopic,
            AppendError::Count { .. } => Reason::TooManyCalls,
            AppendError::TooLarge { .. } => Reason::TooLarge,
            AppendError::Full(_) | AppendError::HomeFull { .. } => Reason::StreamFull,
            AppendError::UnknownOutcome | AppendError::HomeLost { .. } => Reason::UnknownOutcome,
            AppendError::TooFewCopies(ref too_few) if too_few.may_be_stored => Reason::UnknownOutcome,
            AppendError::TooFewCopies(_) => Reason::TooFewCopies,
            AppendError::NotStored(_) => Reason::NotStored,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<MoveError> for Refusal {
    fn from(err: MoveError) -> Self {
        let reason = match err {
            MoveError::Stream(err) => return err.into(),
            MoveError::NoSuchNode { .. } => Reason::BadField,
            MoveError::HomeIsRunning { .. } | MoveError::Failed(_) => Reason::StreamConflict,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<AdoptError> for Refusal {
    fn from(err: AdoptError) -> Self {
        match err {
            AdoptError::Set(err) => err.into(),
            AdoptError::Stream(err) => err.into(),
            err => Self::new(Reason::StreamConflict, err.to_string()),
        }
    }
}

impl From<PurgeError> for Refusal {
    fn from(err: PurgeError) -> Self {
        let reason = match err {
            PurgeError::Stream(err) => return err.into(),
            PurgeError::TooMany(_) => Reason::TooManyPurges,
            PurgeError::TooFewCopies(_) => Reason::TooFewCopies,
            PurgeError::QueueGroup => Reason::BadPattern,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<OutcomeError> for Refusal {
    fn from(err: OutcomeError) -> Self {
        let reason = match err {
            OutcomeError::Group(err) => return err.into(),
            OutcomeError::NoStream { .. } => Reason::OtherGroup,
            OutcomeError::HomeAway { .. } => Reason::HomeAway,
            _ => Reason::Internal,
        };
        Self::new(reason, err.to_string())
    }
}

impl From<ProcessError> for Refusal {
    fn from(err: ProcessError) -> Self {
        let reason = match err {
            ProcessError::Log(err) => return err.into(),
            ProcessError::Group(err) => return err.into(),
            ProcessError::Stream(err) => return err.into(),
            ProcessError::Unknown { .. } => Reason::UnknownProcess,
            ProcessError::UnknownRun { .. } | ProcessError::NoEvent { .. } => Reason::UnknownRun,
            ProcessError::Settings(_) => Reason::BadField,
            ProcessError::Halted { .. } => Reason::StorageFailed,
            ProcessError::UnknownOutcome => Reason::UnknownOutcome,
            _ => Reason::ProcessConflict,
        };
        Self::new(reason, err.to_string())
    }
}
