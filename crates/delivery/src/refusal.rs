//! Why a request of a client failed: the same reasons for all protocols, of which each has its own format.

mod from_errors;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bellwether::catalogue;
use serde::{Serialize, Serializer};

/// Why a request failed. Unless its reason states otherwise, it had no effect.
///
/// Its JSON is `{"error":"<words>","reason":"<code>"}`. If a message does not match its schema, `"fields":[…]` lists
/// the invalid fields. If a topic of a stream has another version than expected, `"version"` is the present one. As a
/// response of HTTP, it has the status of its reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Refusal {
    #[serde(rename = "error")]
    words: Box<str>,
    reason: Reason,
    #[serde(skip_serializing_if = "Option::is_none")]
    fields: Option<Box<[String]>>,
    #[serde(flatten)]
    hint: Option<Hint>,
}

/// A number with which a program can go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Hint {
    /// The version that the topic has.
    Version(u64),
    /// The last number that a reader and its stream agree on.
    After(u64),
}

impl Refusal {
    /// Creates a refusal. `words` explain the mistake and the correction to users.
    pub fn new(reason: Reason, words: impl Into<String>) -> Self {
        Self {
            words: words.into().into(),
            reason,
            fields: (reason.status() == 422).then(Box::default),
            hint: None,
        }
    }

    /// A parameter of the query is wrong.
    pub fn bad_query(words: impl ToString) -> Self {
        Self::new(Reason::BadQuery, words.to_string())
    }

    /// A field of the request is wrong.
    pub fn bad_field(words: impl ToString) -> Self {
        Self::new(Reason::BadField, words.to_string())
    }

    /// A message that breaks a rule of the catalogue, and its invalid fields.
    pub fn violation(rule: catalogue::Reason, fields: &[&'static str], words: impl Into<String>) -> Self {
        Self {
            fields: Some(fields.iter().map(|field| (*field).to_owned()).collect()),
            ..Self::new(Reason::Invalid(rule), words)
        }
    }

    /// A refusal with the paths of what is wrong in a JSON value.
    fn at_paths(reason: Reason, paths: impl Into<Box<[String]>>, words: impl Into<String>) -> Self {
        Self {
            fields: Some(paths.into()),
            ..Self::new(reason, words)
        }
    }

    /// Returns the refusal with its message changed.
    #[must_use]
    pub fn map_words(mut self, change: impl FnOnce(String) -> String) -> Self {
        self.words = change(self.words.into()).into();
        self
    }

    /// The reason, for programs.
    pub fn reason(&self) -> Reason {
        self.reason
    }

    /// The message for people.
    pub fn words(&self) -> &str {
        &self.words
    }
}

/// Defines [`Reason`]: the name of each, its HTTP status and its code.
macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident $status:literal $code:literal)*) => {
        /// The error codes, by which programs distinguish errors.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason {
            $(#[doc = concat!("`", $code, "`")] $(#[$doc])* $name,)*
            /// The message does not match the schema of its type: the rule that it breaks.
            Invalid(catalogue::Reason),
        }

        impl Reason {
            /// The HTTP status.
            pub fn status(self) -> u16 {
                match self {
                    $(Self::$name => $status,)*
                    Self::Invalid(_) => 422,
                }
            }

            /// The code as it is sent.
            pub fn code(self) -> &'static str {
                match self {
                    $(Self::$name => $code,)*
                    Self::Invalid(rule) => rule.name(),
                }
            }
        }
    };
}

reasons! {
    BadInstance 400 "bad_instance"
    BadTopic 400 "bad_topic"
    BadPattern 400 "bad_pattern"
    MissingPattern 400 "missing_pattern"
    TooManyPatterns 400 "too_many_patterns"
    BadQuery 400 "bad_query"
    /// An invalid resume token.
    BadToken 400 "bad_token"
    BadField 400 "bad_field"
    BadContentType 400 "bad_content_type"
    /// A body that is compressed in an unknown way.
    BadContentEncoding 415 "bad_content_encoding"
    BadJson 400 "bad_json"
    /// An invalid CloudEvent.
    BadCloudEvent 400 "bad_cloud_event"
    /// An invalid frame on a WebSocket.
    BadFrame 400 "bad_frame"
    /// A request that should have been a WebSocket upgrade.
    BadUpgrade 426 "bad_upgrade"
    /// A request that should have opened a socket of Phoenix channels.
    NotAWebSocket 426 "not_a_websocket"
    /// An id chosen by the client that is invalid or in use.
    BadId 400 "bad_id"
    /// The socket has no subscription with this id.
    UnknownId 404 "unknown_id"
    /// The topic of a Phoenix channel names no instance, or the channel was not joined.
    UnmatchedTopic 404 "unmatched topic"
    /// The socket has the maximum number of Phoenix channels.
    TooManyChannels 429 "too many channels joined"
    /// Too many pushes on a socket are waiting.
    Busy 429 "busy"
    /// The subscription read too slowly, and its instance disconnects slow subscribers.
    SlowSubscriber 503 "slow_subscriber"
    /// The body ended prematurely.
    BadBody 400 "bad_body"
    SlowBody 408 "slow_body"
    TooLarge 413 "too_large"
    /// The instance has no typed messages.
    UnknownInstance 422 "unknown_instance"
    /// The instance has no such message type, when publishing or validating.
    UnknownType 422 "unknown_type"
    /// The instance has no such message type, in a path of the catalogue.
    NoSuchType 404 "unknown_type"
    /// The payload does not match the schema of its event type.
    SchemaMismatch 422 "schema_mismatch"
    /// The event type has no such version.
    UnknownVersion 422 "unknown_version"
    /// The schema of an event type cannot be used.
    BadSchema 422 "bad_schema"
    /// The mesh has the maximum of event types, or the type has the maximum of versions.
    TooManyTypes 409 "too_many_types"
    /// The event type was removed while it was set.
    TypeConflict 409 "type_conflict"
    UnknownHelper 404 "unknown_helper"
    /// An item of a batch names no helper.
    UnknownEventType 422 "unknown_event_type"
    TooManyCalls 413 "too_many_calls"
    /// No node knows a service with this name.
    UnknownService 404 "unknown_service"
    UnknownAlert 404 "unknown_alert"
    UnknownSilence 404 "unknown_silence"
    TooManySilences 409 "too_many_silences"
    UnknownBlock 404 "unknown_block"
    TooManyBlocks 409 "too_many_blocks"
    UnknownSubscription 404 "unknown_subscription"
    UnknownThreshold 404 "unknown_threshold"
    TooManyThresholds 409 "too_many_thresholds"
    UnknownEndpoint 404 "unknown_endpoint"
    /// The endpoint cannot be changed so, because of the configuration or of other endpoints.
    EndpointConflict 409 "endpoint_conflict"
    ReservedTopic 403 "reserved_topic"
    UnknownPath 404 "unknown_path"
    WrongMethod 405 "wrong_method"
    /// Fewer peers subscribe to the topic than must confirm the message.
    TooFewPeers 409 "too_few_peers"
    /// The message asks for a reply, but no program subscribes to its topic.
    NoResponders 409 "no_responders"
    /// The message was sent before, and it is unknown whether it was published then. It was not published now.
    UnknownOutcome 409 "unknown_outcome"
    /// The node has the maximum number of messages to publish later.
    TooManyLater 409 "too_many_later"
    /// No message with this id waits to be published later.
    UnknownLater 404 "unknown_later"
    /// No work group has this name.
    UnknownGroup 404 "unknown_group"
    /// The work group has other topics than the request names, or follows the settings of an endpoint.
    OtherGroup 409 "other_group"
    TooManyGroups 409 "too_many_groups"
    /// The job is answered already, or was handed out again.
    NotWaiting 409 "not_waiting"
    /// The node that has published the message cannot be reached.
    Unreachable 503 "unreachable"
    /// The work group has no such dead letter.
    UnknownDeadLetter 404 "unknown_dead_letter"
    /// There is no stream with this name.
    UnknownStream 404 "unknown_stream"
    /// This node has not joined its mesh, and cannot tell whether there is such a stream. Nothing has changed.
    NotJoined 503 "not_joined"
    /// The position of a reader is not of the stream as it is now.
    OtherLineage 409 "other_lineage"
    /// The node that keeps the stream does not answer. Nothing has changed.
    HomeAway 503 "home_away"
    /// The node that keeps the stream has none of its files, and cannot fetch them from copies.
    StreamLost 503 "stream_lost"
    /// Too few nodes that keep a copy of the stream answer.
    TooFewCopies 503 "too_few_copies"
    /// The settings conflict with earlier settings of the stream, or with another stream.
    StreamConflict 409 "stream_conflict"
    TooManyStreams 409 "too_many_streams"
    /// The topic has another version than the append expects.
    WrongVersion 409 "wrong_version"
    UnknownBucket 404 "unknown_bucket"
    /// The key has no value.
    UnknownKey 404 "unknown_key"
    /// The key has another revision than the request expects, or has a value where none may be.
    WrongRevision 412 "wrong_revision"
    /// The stream refuses messages at its limit, or the streams of the node have reached theirs.
    StreamFull 507 "stream_full"
    TooManyPurges 409 "too_many_purges"
    UnknownProcess 404 "unknown_process"
    UnknownRun 404 "unknown_run"
    /// The request conflicts with the process, with the state of a run, or with a stream or work group of the same name.
    ProcessConflict 409 "process_conflict"
    /// A published log filter excludes the log entry.
    Excluded 409 "excluded"
    /// No capacity became free in time: subscribers read more slowly than messages are published.
    NoRoom 503 "no_room"
    /// A stream or work group needs the message, and the node keeps as many for it as it may. Nothing was published.
    SpoolFull 507 "spool_full"
    /// The instance is kept on disk, and the disk is full. Nothing was published.
    DiskFull 507 "disk_full"
    /// The instance is kept on disk, and the disk takes no messages. Nothing was published.
    StorageFailed 503 "storage_failed"
    /// The message is published, but not on disk. One that was appended to a stream may be there after a restart.
    NotStored 500 "not_stored"
    /// The credentials are invalid, or missing where the node requires them.
    Unauthenticated 401 "unauthenticated"
    /// The client is authenticated but lacks the permission.
    Denied 403 "denied"
    /// The client has exceeded one of its limits.
    LimitExceeded 429 "limit_exceeded"
    BadHost 421 "bad_host"
    BadOrigin 403 "bad_origin"
    TooManyConnections 503 "too_many_connections"
    /// The configuration that was read again is invalid.
    BadConfiguration 409 "bad_configuration"
    /// The node keeps something that it cannot pass on, and goes on running.
    CannotRetire 409 "cannot_retire"
    /// No member has this name.
    UnknownMember 404 "unknown_member"
    /// The member is running, so it cannot be forgotten.
    MemberRuns 409 "member_runs"
    /// The node is embedded in a program that accepts no control requests.
    NotControlled 501 "not_controlled"
    Stopping 503 "stopping"
    Internal 500 "internal"
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.code())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let header = match self.reason {
            // After a second, there may be capacity again.
            Reason::NoRoom | Reason::LimitExceeded => Some([(header::RETRY_AFTER, "1")]),
            Reason::Unauthenticated => Some([(header::WWW_AUTHENTICATE, "Bearer")]),
            Reason::BadContentEncoding => Some([(header::ACCEPT_ENCODING, "gzip, zstd, identity")]),
            _ => None,
        };
        let status = StatusCode::from_u16(self.reason.status()).unwrap_or_default();
        let mut body = serde_json::to_vec(&self).unwrap_or_default();
        body.push(b'\n');
        (status, [(header::CONTENT_TYPE, "application/json")], header, body).into_response()
    }
}
