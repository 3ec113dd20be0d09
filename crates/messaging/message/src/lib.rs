//! Messages of a Bellwether mesh: instances, topics, envelopes, and how they are signed.
//!
//! Pure: no sockets, no tasks. Time is passed in, except that publishers read the clock with [`Timestamp::now`].

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod digest;
mod enumeration;
mod epoch;
mod group_name;
mod instance;
mod later;
mod message_id;
mod node_id;
mod order_key;
mod overlap;
mod pattern;
mod severity;
mod timestamp;
mod topic;
mod wildcard_warning;
mod zone_name;

mod text;

mod batch;
mod confirm;
mod content_type;
mod draft;
mod envelope;
mod head;
mod headers;
mod held_once;
mod on_demand;
mod publisher_headers;
mod record;
mod request_terms;
#[cfg(test)]
mod sample;
mod segment;
mod trace_context;

mod keyring;
mod mac;
mod open;
mod seal;
mod stored;
mod stream_header;
mod subscription_scope;

pub mod bucket;
pub mod cloud_event;
pub mod codec;
pub mod copy;
pub mod dead_letter;
pub mod json;
pub mod leb128;
pub mod payload_base64;
pub mod planted;
#[doc(hidden)]
pub mod socket;
pub mod token_bucket;
pub mod user_share;

pub mod views;
#[doc(hidden)]
pub mod webhook_group;

pub use self::batch::{Batch, BatchBuilder, HeldMessages};
pub use self::confirm::{Confirm, ConfirmTextError};
pub use self::content_type::ContentType;
pub use self::digest::Digest;
pub use self::draft::{
    DEFAULT_EVENT, DEFAULT_MAX_PAYLOAD_BYTES, Draft, DraftError, MAX_CONTENT_TYPE_BYTES, MAX_EVENT_BYTES, MAX_ID_BYTES,
    MAX_PAYLOAD_BYTES, MAX_REPLY_TO_BYTES, check_payload_size,
};
pub use self::envelope::Envelope;
pub use self::epoch::{Epoch, Place, Source};
pub use self::group_name::{GroupName, GroupNameError, MAX_GROUP_NAME_BYTES};
pub use self::head::{Head, MAX_HEAD_BYTES};
pub use self::headers::{HeaderError, Headers, HeadersView, MAX_HEADERS_BYTES};
pub use self::held_once::HeldOnce;
pub use self::instance::{Instance, InstanceError};
pub use self::keyring::{KeyId, KeyIdError, KeyRing, MIN_SECRET_BYTES, SecretError};
pub use self::later::{Due, LaterId, LaterIdError};
pub use self::mac::TAG_BYTES;
pub use self::message_id::{MessageId, MessageIdError};
pub use self::node_id::{LabelEnd, MAX_NODE_ID_BYTES, MAX_NODE_LABEL_BYTES, NodeId, NodeIdError};
pub use self::on_demand::{OnDemand, SharedDefault};
pub use self::open::{MAX_BODY_BYTES, Opener, Verified, VerifyError};
pub use self::order_key::{OrderKey, OrderKeyError};
pub use self::overlap::overlap;
pub use self::pattern::Pattern;
pub use self::publisher_headers::{EXPIRES_AT, IDEMPOTENCY_KEY, LONG_SUBJECT, NATS_MESSAGE_ID, USER, USER_DATA_PREFIX};
pub use self::request_terms::Hosts;
#[doc(hidden)]
pub use self::request_terms::{RequestTerms, TERM_HEADERS, TIME_LIMIT};
pub use self::seal::{Absorbed, FrameKind, SealError, Sealer};
pub use self::segment::{Piece, Segment};
pub use self::severity::{Severity, SeverityError};
pub use self::stored::StoredReader;
pub use self::stream_header::StreamHeader;
pub use self::subscription_scope::{SubscriptionScope, SubscriptionScopeError};
pub use self::timestamp::{Timestamp, TimestampError, WallClock};
pub use self::topic::{MAX_TOPIC_BYTES, MAX_TOPIC_LEVELS, Topic, TopicError};
pub use self::trace_context::{TRACEPARENT, TRACESTATE, TraceParent};
pub use self::zone_name::{ZoneName, ZoneNameError};
