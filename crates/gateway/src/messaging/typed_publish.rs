//! `POST /v1/messages/{instance}/{tag}` and `POST /v1/validate/{instance}/{tag}`: typed messages as JSON.
//!
//! The first publishes a message. Missing fields are filled in, and the answer has the complete message in addition to
//! the fields of [`publish`](crate::messaging::publish): `{"id","topic","payload"}`. The second validates a message as its
//! receivers do, answers `{"valid":true,"payload"}`, and publishes nothing.
//!
//! `{tag}` is the tag or the name of a type: `node_health_updated`, `NodeHealth`. The body is parsed as JSON whatever
//! its Content-Type is. The message of an [event type](crate::messaging::event_types) is only checked, and stays as it is.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::catalogue::field::{Kind, Presence};
use bellwether::catalogue::spelling::canonical_topic;
use bellwether::catalogue::{MessageType, SCHEMA_VERSION, ValidateError, types_of, unknown_type, validate_message};
use bellwether::event_types::{EventType, NEWEST};
use bellwether::messages::ContentType;
use bellwether::{Draft, Envelope, Instance, Node, Pattern, Topic};
use bellwether_delivery::{Publication, Reason, Refusal, with_publish_options};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::http::body::{parse_flat, parse_typed, read_payload, with_tree};
use crate::http::request::{Call, InPath, parse_instance};
use crate::http::response::json;
use crate::messaging::event_types;
use crate::messaging::idempotency::request_key;
use crate::messaging::publication::{PublishedMessage, answer, parse_destination};
use crate::messaging::publish::{ASSURANCE, RELATIONS, TRACE, add_message_headers};
use crate::routes::list_routes;

/// Lines for both routes: the type, and the message as JSON.
const TYPED: &str = "
 {instance} Instance - the instance of the type
 {tag} text<128> (node_health_updated) - the type's tag or name
 ?schema_version 1..65535 - the version of an event type; default: the present one
 body object";

list_routes! {
    /// Publish a typed message
    /// The body is its JSON object; missing fields are filled in. A header `Bellwether-Header-NAME` becomes a header of
    /// the message. For 422, `fields` lists the invalid ones.
    /// Its `reason` names the first rule that is broken: `missing_fields`; `invalid_fields`, `invalid_node_fields` or
    /// `invalid_timestamp`; `unknown_words`, for a value that is not in its field's list; or `invalid_payload`, if the
    /// JSON is not an object. For an event type, the reason is `schema_mismatch`, and `fields` has up to 20 JSON
    /// Pointers. With a repeated idempotency key, the answer has the values that were filled in the first time, unless
    /// the first message is still delayed, is on an unreachable node, or is no longer retained.
    /// ?topic text<240> - default: the topic of the type
    /// 200 PublishedMessage - published
    /// 202 PublishedMessage|PublishedLater - published, but not confirmed as requested; or published later
    /// PublishedMessage = {id topic: text, duplicate?: boolean, confirmed? required?: count,
    ///   peers?: {node outcome: text}[], unreached?: text (c)[], payload: object|any, warning?: text}
    POST "/v1/messages/{instance}/{tag}" publish_typed = publish, is for_programs for_users, needs OfPath, with TYPED TRACE RELATIONS ASSURANCE,
        errors BadInstance UnknownInstance UnknownType BadTopic ReservedTopic NoRoom TooFewPeers NoResponders
            UnknownOutcome SpoolFull TooManyLater Excluded SchemaMismatch UnknownVersion Stopping;

    /// Validate a typed message without publishing it
    /// 200 {valid: boolean, payload: object|any} - the message is valid; only an event type can have a payload that is no
    ///   object
    POST "/v1/validate/{instance}/{tag}" validate = validate, needs NoRight, with TYPED,
        errors BadInstance UnknownInstance UnknownType SchemaMismatch UnknownVersion;
}

with_publish_options! {
    /// Query parameters for a typed message. Everything else is in the message.
    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub(crate) struct MessageQuery {
        topic: Option<String>,
        correlation_id: Option<String>,
        causation_id: Option<String>,
        schema_version: Option<NonZeroU16>,
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ValidateQuery {
    schema_version: Option<NonZeroU16>,
}

/// The type of a message that is published.
enum Type {
    BuiltIn(&'static MessageType),
    Own(Arc<EventType>),
}

pub(crate) async fn publish(
    Call { api, client, mut query }: Call<MessageQuery>,
    path: InPath<2>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let (instance, tag) = parse_path(path)?;
    let message_type = match event_types::find(&api, instance, &tag, Reason::UnknownType)? {
        Some(own) => Type::Own(own),
        None => Type::BuiltIn(find_type(instance, &tag)?),
    };
    let mut assurance = query.take_options().assurance()?;
    assurance.request_key = request_key(&headers);
    let topic = query.topic.as_deref().map(|topic| parse_destination(instance, topic));
    let topic = topic.transpose()?;
    match &topic {
        Some(topic) => client.may_publish(instance, topic.as_str())?,
        None => client.may_publish_some(Some(instance))?,
    }
    let body = read_payload(body, api.node.max_payload_bytes(instance)).await?;
    let mut draft = match &message_type {
        &Type::BuiltIn(message_type) => {
            let node = api.node.clone();
            with_tree(body, move |body| draft(&node, message_type, body, topic, query)).await?
        }
        Type::Own(own) => own_draft(own, &body, topic, query)?,
    };
    add_message_headers(&headers, &mut draft.headers)?;
    let mut publication = Publication {
        instance,
        draft,
        assurance,
    };
    let receipt = publication.publish(&api.node, client.session()).await?;
    if let (Type::BuiltIn(message_type), true) = (message_type, receipt.duplicate) {
        let first = match &receipt.id {
            Some(id) => api.node.internals().first_message(id, &publication.draft.topic).await,
            None => None,
        };
        let repeated = std::mem::take(&mut publication.draft.payload);
        let stamping = with_tree(repeated.into(), move |repeated| {
            Ok(with_first_stamp(
                message_type,
                repeated,
                first.as_ref().map_or(&[], Envelope::payload),
            ))
        });
        publication.draft.payload = stamping.await?;
    }
    let payload: &RawValue = serde_json::from_slice(&publication.draft.payload)
        .map_err(|err| Refusal::new(Reason::Internal, format!("the published JSON is invalid: {err}")))?;
    let message = PublishedMessage {
        topic: &publication.draft.topic,
        payload,
    };
    Ok(answer(&receipt, Some(message)))
}

pub(crate) async fn validate(
    Call { api, query, .. }: Call<ValidateQuery>,
    path: InPath<2>,
    body: Body,
) -> Result<Response, Refusal> {
    #[derive(Serialize)]
    struct Valid {
        valid: bool,
        payload: Box<RawValue>,
    }

    let (instance, tag) = parse_path(path)?;
    if let Some(own) = event_types::find(&api, instance, &tag, Reason::UnknownType)? {
        let body = read_payload(body, api.node.max_payload_bytes(instance)).await?;
        let payload = parse_flat(&body)?;
        let version = query.schema_version.map_or(NEWEST, NonZeroU16::get);
        let checked = api.node.event_types().check_payload(own, version, &body).ended().await;
        let stopping = || Refusal::new(Reason::Stopping, "the node is stopping");
        checked.result().ok_or_else(stopping)?.clone()?;
        return Ok(json(&Valid { valid: true, payload }));
    }
    check_built_in_version(query.schema_version)?;
    let tag = find_type(instance, &tag).map_or(tag.clone(), |found| found.tag.to_owned());
    let body = read_payload(body, api.node.max_payload_bytes(instance)).await?;
    let validating = with_tree(body, move |body| {
        let (payload, numbers) = parse_typed(body, 1)?;
        let payload = validate_message(instance, &tag, payload)
            .map_err(|err| Refusal::from(err).map_words(|words| numbers.restore_in_error(words)))?;
        let payload = RawValue::from_string(numbers.restore(payload.to_string()))
            .map_err(|err| Refusal::new(Reason::Internal, format!("the validated JSON is invalid: {err}")))?;
        Ok(json(&Valid { valid: true, payload }))
    });
    validating.await
}

/// Builds the message of a built-in type.
fn draft(
    node: &Node,
    message_type: &'static MessageType,
    body: &[u8],
    topic: Option<Topic>,
    query: MessageQuery,
) -> Result<Draft, Refusal> {
    check_built_in_version(query.schema_version)?;
    let (payload, numbers) = parse_typed(body, 1)?;
    let drafted = node.internals().draft_payload(message_type, payload, topic);
    let mut draft = drafted.map_err(|err| Refusal::from(err).map_words(|words| numbers.restore_in_error(words)))?;
    numbers.restore_payload(&mut draft);
    (draft.correlation_id, draft.causation_id) = (query.correlation_id, query.causation_id);
    draft.topic = canonical_topic(message_type.instance, &draft.topic).into_owned();
    Ok(draft)
}

/// Gives the payload of a repetition the ids, times and nodes that were filled into the first message, or none if `first`
/// lacks them. Nothing else is copied: the publisher may have no right to read the first message.
fn with_first_stamp(message_type: &MessageType, repeated: &[u8], first: &[u8]) -> Vec<u8> {
    let [mut repeated, mut first]: [BTreeMap<String, &RawValue>; 2] =
        [repeated, first].map(|json| serde_json::from_slice(json).unwrap_or_default());
    for field in message_type
        .fields
        .iter()
        .filter(|field| field.presence == Presence::Filled)
    {
        if field.name.ends_with("_id") || matches!(field.kind, Kind::Time | Kind::Node | Kind::Nodes) {
            repeated.remove(field.name);
            repeated.extend(first.remove_entry(field.name));
        }
    }
    serde_json::to_vec(&repeated).unwrap_or_default()
}

/// Builds the message of an event type. The node checks the payload.
fn own_draft(own: &EventType, body: &[u8], topic: Option<Topic>, query: MessageQuery) -> Result<Draft, Refusal> {
    let only_topic = || match own.topics() {
        [only] => Topic::new(only.as_str()).ok(),
        _ => None,
    };
    let Some(topic) = topic.or_else(only_topic).filter(|topic| own.applies_on(topic)) else {
        let patterns: Vec<&str> = own.topics().iter().map(Pattern::as_str).collect();
        let words = format!(
            "`{}` needs a `topic` that matches {}",
            own.name(),
            patterns.join(" or ")
        );
        return Err(Refusal::new(Reason::BadTopic, words));
    };
    let mut draft = Draft::new(topic, own.name().to_owned()).payload(ContentType::Json, body);
    (draft.correlation_id, draft.causation_id) = (query.correlation_id, query.causation_id);
    draft.schema_version = query.schema_version.map_or(NEWEST, NonZeroU16::get);
    Ok(draft)
}

/// Refuses any version but the one that built-in types have.
pub(crate) fn check_built_in_version(version: Option<NonZeroU16>) -> Result<(), Refusal> {
    match version.is_none_or(|version| version.get() == SCHEMA_VERSION) {
        true => Ok(()),
        false => {
            let words = format!("built-in types have only the version {SCHEMA_VERSION}");
            Err(Refusal::new(Reason::UnknownVersion, words))
        }
    }
}

fn parse_path(path: InPath<2>) -> Result<(Instance, String), Refusal> {
    let [instance, tag] = path.all()?;
    Ok((parse_instance(&instance)?, tag))
}

/// Finds a message type by its tag or name.
pub(crate) fn find_type(instance: Instance, name: &str) -> Result<&'static MessageType, ValidateError> {
    if !instance.has_typed_messages() {
        return Err(ValidateError::UnknownInstance { instance });
    }
    types_of(instance)
        .find(|message| message.tag == name || message.name == name)
        .ok_or_else(|| unknown_type(instance, name))
}
