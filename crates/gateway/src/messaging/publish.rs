//! `POST /v1/publish/{instance}/{topic}` publishes one message. `POST /v1/publish` publishes one or many, whose topics
//! are in the body. `GET /v1/publish` tells a client where it may publish.
//!
//! | Content-Type | path | the body |
//! | --- | --- | --- |
//! | any other | `/{instance}/{topic}` | is the payload |
//! | none, or that of `curl -d` | `/{instance}/{topic}` | is the payload; its type is [detected](ContentType::detect) |
//! | any, with `ce-…` headers | both | is the data of a [CloudEvent](crate::messaging::cloud_event) |
//! | `application/cloudevents+json` | both | is a CloudEvent |
//! | `application/cloudevents-batch+json` | `/v1/publish` | is a list of CloudEvents: [`cloud_event_list`] |
//! | `application/x-ndjson`, or any with `?split` | `/{instance}/{topic}` | has a payload per line or item: [`records`] |
//! | `application/x-ndjson` | `/v1/publish` | is a message per line: [`batch`] |
//!
//! The OpenAPI description lists the parameters and answers.

use std::num::NonZeroU16;

use axum::body::Body;
use axum::http::{HeaderMap, header};
use axum::response::Response;
use bellwether::messages::ContentType;
use bellwether::{Headers, Instance};
use bellwether_delivery::{Publication, PublishOptions, Reason, Refusal, max_payload_bytes, with_publish_options};
use bellwether_message::TERM_HEADERS;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use crate::http::body::{Share, next_piece, read_payload, read_within};
use crate::http::request::{Call, InPath, parse_instance};
use crate::http::response::json;
use crate::messaging::batch;
use crate::messaging::cloud_event::{self, CloudEvent, EventDestination};
use crate::messaging::cloud_event_list;
use crate::messaging::idempotency::request_key;
use crate::messaging::message_line::MessageFields;
use crate::messaging::publication::{answer, parse_destination};
use crate::messaging::records::{self, Split};
use crate::messaging::shared_headers::SharedHeaders;
use crate::messaging::trace_context::TraceContext;
use crate::routes::list_routes;

/// Prefix of request headers that become headers of the message.
const HEADER_PREFIX: &str = "bellwether-header-";
/// Media type of HTML forms.
const FORM: &str = "application/x-www-form-urlencoded";

/// Lines for routes whose request has a trace context.
pub(crate) const TRACE: &str = "
 header traceparent text (00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01) - W3C trace context, for each message
   that has none of its own
 header tracestate text - the vendor-specific part of the trace context";

/// Lines for routes that relate a message to others.
pub(crate) const RELATIONS: &str = "
 ?correlation_id text<256> - shared by all messages that belong together
 ?causation_id text<256> - the id of the message that led to this one";

/// Lines for all routes that publish: how it is done, and what it can lead to.
pub(crate) const ASSURANCE: &str = "
 ?wait text (true) - wait for capacity first: true, false, a number of seconds or a duration such as 500ms, at most 30 s
 ?confirm text (all) - nodes that must hold the message before the answer: none, local (default), all or a number of
   peers
 ?confirm_within 1..60|text (10s) - maximum wait for these peers, in seconds or with a unit, 1 s to 60 s; default: 10
 ?idempotency_key text<256> (order-7) - recognizes the message when it is published again within two minutes; becomes
   one of its headers
 header idempotency-key text (\"8e03978e-40d5-43e8-bc93-6894a57f9324\") - the same for the request, in quotes or not;
   the key of message 7 of many is KEY/7
 ?first_attempt text (1500ms) - how long ago the message was sent first, if its outcome is unknown: it is only published
   if it certainly was not
 ?ttl text (10m) - how long workers may take the message, in seconds or with a unit, 1 s to 365 d
 ?delay text (10m) - publish it after this time, in seconds or with a unit, up to 365 d; the answer has `later` instead
   of `id`
 ?deliver_at text (2026-11-21T10:57:54Z) - publish it at this time, likewise";

list_routes! {
    /// Publish the body
    /// The Content-Type is the type of the payload. A header `Bellwether-Header-NAME` becomes a header of the message.
    /// With `ce-…` headers, or as application/cloudevents+json, the body is a CloudEvent, whose attributes replace the
    /// query. As application/x-ndjson, or with `split`, each record of the body is a message.
    /// The answer then counts the records, and `errors` describes the first ten that failed. A line of broken JSON is
    /// published as text, and a string in a list without its quotes. If the Content-Type is missing or names an HTML
    /// form, the node detects whether the body is JSON, text or binary. A `warning` says why a message that looks like
    /// an alert, a metric or a health report has no effect. The `outcome` of a peer is `confirmed`; `timed_out`, if the
    /// peer may still get the message; or `lost`, if the peer has stopped or restarted, or the message has left the
    /// backlog. In an instance with copies, a number of peers counts the nodes that keep them, and `all` needs these
    /// nodes and those with subscribers. With `all`, `unreached` names the members that may have unknown subscribers. The
    /// error `too_few_peers` means that `confirm` asks for more nodes than can confirm, `no_responders` that nobody
    /// subscribes to a message with `reply_to`, and `no_room` that subscribers had no room within `wait`, or that the
    /// disk is too slow.
    /// {instance} Instance - the instance to publish in
    /// {topic} text<240> (orders:new) - levels joined by `:`, at most 16, without wildcards
    /// ?event text<128> - the event tag; default: `message`
    /// ?originating_node text<128> - the node where the event happened; default: this node
    /// ?schema_version 1..65535 - version of the payload's schema; default: the present one of its event type, or 1
    /// ?reply_to text<256> (events/answers:7) - address for replies: instance/topic
    /// ?split 'lines'|'list' - publish each line of the body, or each item of its JSON list
    /// body application/x-ndjson text
    /// body application/octet-stream binary
    /// body text/plain text
    /// body any
    /// body application/cloudevents+json CloudEvent
    /// 200 Published|PublishedRecords - published and confirmed as requested
    /// 202 Published|PublishedLater|PublishedRecords - published, but not confirmed as requested; or published later
    /// PublishedRecords = {published failed excluded: count, errors: {record: count, error reason: text}[], warning?: text}
    /// Published = {id: text, duplicate?: boolean, confirmed? required?: count, peers?: {node outcome: text}[],
    ///   unreached?: text (c)[], warning?: text}
    /// PublishedLater = {later: text (1767225600000-17), due: time, duplicate?: boolean, warning?: text}
    /// CloudEvent = {specversion: '1.0', id: text<256>, source: text<256> (/shop/orders), type: text<128>,
    ///   subject?: text (orders:new), time?: time, datacontenttype? dataschema? data_base64?: text,
    ///   instance?: Instance, data?: any, not data data_base64}
    POST "/v1/publish/{instance}/{*topic}" publish = publish, is for_programs for_users, needs OfPath, with TRACE RELATIONS ASSURANCE,
        errors BadInstance BadTopic ReservedTopic BadContentType BadJson BadField TooManyCalls BadCloudEvent NoRoom TooFewPeers NoResponders
            UnknownOutcome SpoolFull TooManyLater Excluded SchemaMismatch UnknownVersion Stopping;

    /// The instances in which this client may publish
    /// 200 {instances: Instance[]} - those with a topic that the client may publish to
    GET "/v1/publish" publish_permissions = permitted, is for_programs for_users, errors BadQuery;

    /// Publish messages that name their topics
    /// As application/x-ndjson: any number of lines, each a MessageLine. The answer has a line for each, in order, sent
    /// while the body is still being read, and ends with `{"done":{"published","failed"}}`. A client must read while it
    /// writes. As CloudEvents: one, or a list of at most 10,000. With `ce-…` headers the body is the data of one event.
    /// In an error for a line, `line` counts from 1, empty lines included. The parameters in the query are defaults for
    /// all lines. The attributes of a CloudEvent become parts of the message: `type` the event tag, `subject` the
    /// topic, `instance` the instance, `source` the originating node if it is a valid name, and `datacontenttype` the
    /// content type. `correlationid`, `causationid` and `schemaversion` become the fields of these names. Any other
    /// attribute becomes a header such as `ce-id`, and is delivered as an attribute again.
    /// header bellwether-slow-down 'true' - lines beyond the client's rate wait, and are not refused
    /// header ce-specversion '1.0' - for a CloudEvent in headers
    /// header ce-id text<256> - for a CloudEvent in headers
    /// header ce-source text<256> - for a CloudEvent in headers
    /// header ce-type text<128> - for a CloudEvent in headers: the event tag
    /// header ce-subject text<240> - for a CloudEvent in headers: the topic
    /// header ce-instance Instance - for a CloudEvent in headers: the instance; default `events`
    /// body application/cloudevents+json CloudEvent
    /// body application/cloudevents-batch+json CloudEvent[]
    /// body application/x-ndjson text
    /// 200 Published|{published failed: count, results: (Published|PublishedLater|Error)[]} - the event is published;
    ///   for a list, the result of each event
    /// 200 application/x-ndjson text - a line with the result of each message
    /// 202 Published|PublishedLater - published, but not confirmed as requested; or published later
    /// MessageLine = exactly {op?: 'publish', instance: Instance, topic: text (orders:new), ref? event? text?
    ///   payload_base64? content_type? originating_node? correlation_id? causation_id?: text, payload?: any,
    ///   schema_version?: 1..65535, headers?: Headers, reply_to?: text (events/answers:7), first?: boolean, wait? confirm?
    ///   confirm_within? first_attempt? ttl? delay?: text, idempotency_key?: text<256> (order-7), deliver_at?: time}
    /// Headers = {*: text|text[]}
    POST "/v1/publish" publish_body = publish_body, is for_programs for_users, needs Publish, with TRACE ASSURANCE,
        errors BadInstance BadTopic ReservedTopic BadField BadContentType BadJson BadCloudEvent TooManyCalls NoRoom
            TooFewPeers NoResponders UnknownOutcome SpoolFull TooManyLater Excluded SchemaMismatch UnknownVersion Stopping;
}

with_publish_options! {
    /// Query parameters for one message.
    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub(crate) struct PublishQuery {
        event: Option<String>,
        originating_node: Option<String>,
        correlation_id: Option<String>,
        causation_id: Option<String>,
        schema_version: Option<NonZeroU16>,
        reply_to: Option<String>,
        split: Option<Split>,
    }
}

/// Publishes the body. Other errors in the request are reported before the body is read.
pub(crate) async fn publish(
    Call { api, client, mut query }: Call<PublishQuery>,
    path: InPath<2>,
    headers: HeaderMap,
    share: Share,
    body: Body,
) -> Result<Response, Refusal> {
    let [instance, topic] = path.or(Reason::BadTopic)?;
    let instance = parse_instance(&instance)?;
    let mut assurance = query.take_options().assurance()?;
    assurance.request_key = request_key(&headers);
    let limit = api.node.max_payload_bytes(instance);
    let format = BodyFormat::of(&headers)?;
    let split = query.split.or((format == BodyFormat::Lines).then_some(Split::Lines));
    let fields = query.fields();
    if format != BodyFormat::Payload && split.is_none() {
        let topic = parse_destination(instance, &topic)?;
        client.may_publish(instance, topic.as_str())?;
        fields.refuse_in_query(
            "a CloudEvent sets this in its attributes; the query may only set how it is published, such as wait, confirm \
             and ttl",
        )?;
        let destination = EventDestination::Path(instance, topic);
        let event = event(format, &headers, body, limit, api.max_line_bytes()).await?;
        let mut publication = event.into_publication(destination, assurance)?;
        add_message_headers(&headers, &mut publication.draft.headers)?;
        return Ok(answer(&publication.publish(&api.node, client.session()).await?, None));
    }
    let mut draft = fields.into_draft(instance, &topic)?;
    client.may_publish(instance, draft.topic.as_str())?;
    let content_type = content_type(&headers)?;
    draft.content_type = content_type.clone().unwrap_or_default();
    add_message_headers(&headers, &mut draft.headers)?;
    draft.check(0)?;
    if let Some(split) = split {
        let model = Publication {
            instance,
            draft,
            assurance,
        };
        return records::publish(
            (&api, &client),
            model,
            SharedHeaders::of(&headers),
            split,
            (body, share),
        )
        .await;
    }
    draft.payload = read_payload(body, limit).await?.into();
    draft.content_type = content_type.unwrap_or_else(|| ContentType::detect(&draft.payload));
    let mut publication = Publication {
        instance,
        draft,
        assurance,
    };
    Ok(answer(&publication.publish(&api.node, client.session()).await?, None))
}

/// Lists the instances in which the client may publish to some topic, for programs that offer only these.
pub(crate) async fn permitted(Call { client, .. }: Call) -> Response {
    let mut instances = Instance::ALL.to_vec();
    instances.retain(|instance| client.has_publish_permission(*instance));
    json(&json!({"instances": instances}))
}

/// Publishes one or many messages that name their topics in the body. The options apply to each.
pub(crate) async fn publish_body(
    Call { api, client, query }: Call<PublishOptions>,
    headers: HeaderMap,
    share: Share,
    mut body: Body,
) -> Result<Response, Refusal> {
    let format = BodyFormat::of(&headers)?;
    match format {
        BodyFormat::Lines => {
            // The client waits for "100 Continue", which can be sent only before the response: curl waits a second.
            let begin = match headers.contains_key(header::EXPECT) {
                true => next_piece(&mut body).await.transpose()?.unwrap_or_default(),
                false => Bytes::new(),
            };
            batch::publish(api, &client, query, &headers, &begin, (body, share))
        }
        BodyFormat::Events => cloud_event_list::publish(api, client, &query, SharedHeaders::of(&headers), body).await,
        BodyFormat::Event | BodyFormat::EventData => {
            let mut assurance = query.assurance()?;
            assurance.request_key = request_key(&headers);
            let limit = max_payload_bytes(&api.node);
            let event = event(format, &headers, body, limit, api.max_line_bytes()).await?;
            let mut publication = event.into_publication(EventDestination::Attributes, assurance)?;
            add_message_headers(&headers, &mut publication.draft.headers)?;
            Ok(answer(&publication.publish(&api.node, client.session()).await?, None))
        }
        BodyFormat::Payload => {
            let words = "this path accepts application/x-ndjson, application/cloudevents+json, \
                         application/cloudevents-batch+json, or a body with ce-… headers; send a plain payload to \
                         /v1/publish/{instance}/{topic}";
            Err(Refusal::new(Reason::BadContentType, words))
        }
    }
}

/// The format of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyFormat {
    Payload,
    /// The data of a CloudEvent whose attributes are in the headers.
    EventData,
    Event,
    Events,
    Lines,
}

impl BodyFormat {
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self, Refusal> {
        let content_type = content_type(headers)?.unwrap_or_default();
        Ok(match content_type.media_type().to_ascii_lowercase().as_str() {
            "application/cloudevents+json" => Self::Event,
            "application/cloudevents-batch+json" => Self::Events,
            _ if content_type.is_ndjson() => Self::Lines,
            _ if cloud_event::is_in_headers(headers) => Self::EventData,
            _ => Self::Payload,
        })
    }
}

/// Reads the CloudEvent in the body, or in headers and body.
pub(crate) async fn event(
    format: BodyFormat,
    headers: &HeaderMap,
    body: Body,
    data_limit: usize,
    event_limit: usize,
) -> Result<CloudEvent, Refusal> {
    match format {
        BodyFormat::Event => CloudEvent::parse(&read_within(body, event_limit).await?),
        BodyFormat::EventData => {
            let mut event = CloudEvent::from_headers(headers)?;
            event.set_data(content_type(headers)?, read_payload(body, data_limit).await?.into());
            Ok(event)
        }
        BodyFormat::Payload | BodyFormat::Events | BodyFormat::Lines => {
            let words = "this path accepts one message; send many to /v1/publish";
            Err(Refusal::new(Reason::BadContentType, words))
        }
    }
}

impl PublishQuery {
    fn fields(self) -> MessageFields<'static> {
        MessageFields {
            event: self.event,
            originating_node: self.originating_node,
            correlation_id: self.correlation_id,
            causation_id: self.causation_id,
            schema_version: self.schema_version,
            reply_to: self.reply_to,
            ..MessageFields::default()
        }
    }
}

/// The type that the client gives its body. `None` also for the type of HTML forms, which `curl -d` gives every body.
pub(crate) fn content_type(headers: &HeaderMap) -> Result<Option<ContentType>, Refusal> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else {
        return Ok(None);
    };
    let name = value.to_str().map_err(|_| {
        let words = "the Content-Type contains non-ASCII characters";
        Refusal::new(Reason::BadContentType, words)
    })?;
    let content_type = ContentType::from_name(name);
    let is_given = !name.is_empty() && !content_type.media_type().eq_ignore_ascii_case(FORM);
    Ok(is_given.then_some(content_type))
}

/// Adds the headers that a request has for its message, and its trace context.
pub(crate) fn add_message_headers(of_request: &HeaderMap, of_message: &mut Headers) -> Result<(), Refusal> {
    for (name, value) in of_request {
        // Without its selection, a request would run on all hosts.
        let term = TERM_HEADERS.contains(&name.as_str()).then_some(name.as_str());
        let Some(name) = name.as_str().strip_prefix(HEADER_PREFIX).or(term) else {
            continue;
        };
        let value = std::str::from_utf8(value.as_bytes())
            .map_err(|_| Refusal::bad_field(format!("the value of the header {HEADER_PREFIX}{name} is not UTF-8")))?;
        of_message
            .push(name, value)
            .map_err(|err| Refusal::bad_field(format!("the header {HEADER_PREFIX}{name}: {err}")))?;
    }
    TraceContext::of(of_request).apply_to(of_message);
    Ok(())
}
