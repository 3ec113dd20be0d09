//! `POST /v1/append/{stream}/{topic}`: appends events to a stream if the topic has the expected version, all or none.
//!
//! | Content-Type | the body |
//! | --- | --- |
//! | `application/x-ndjson` | has an event per line, with the fields of [`MessageFields`] |
//! | `application/json`, or [detected](ContentType::detect) | is such events if it is a list, else the payload of one |
//! | `application/cloudevents-batch+json` | is a list of [CloudEvents](crate::messaging::cloud_event) |
//! | any other | is one event, as for [a publish](crate::messaging::publish) |

use std::num::NonZeroU16;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::messages::ContentType;
use bellwether::streams::{Append, AppendError, Expect, MAX_APPENDED};
use bellwether::{Draft, Instance};
use bellwether_delivery::{Assurance, OptionText, PublishOptions, Reason, Refusal, without_byte_order_mark};
use serde::{Deserialize, Serialize};

use super::{STREAM_NAME, parse_name};
use crate::api::Api;
use crate::http::body::{List, read_payload, read_within};
use crate::http::request::{Call, InPath};
use crate::http::response::json;
use crate::messaging::cloud_event::{CloudEvent, EventDestination};
use crate::messaging::idempotency::request_key;
use crate::messaging::message_line::MessageFields;
use crate::messaging::publish::{BodyFormat, RELATIONS, TRACE, add_message_headers, content_type, event};
use crate::routes::list_routes;

/// Maximum size of several events: 16 MiB of payloads in base64, and 10 KiB of other fields for each.
const EVENTS_BYTES: usize = 32 * 1024 * 1024;

list_routes! {
    /// Append events to a stream, all or none
    /// The body is one event, with the types and headers of `POST /v1/publish/{instance}/{topic}`. A JSON list or
    /// application/x-ndjson has up to 1,000 events, each a StreamEvent; a list of CloudEvents likewise. The answer
    /// comes once all are on disk. If the version is another one, the error has the present `version`.
    /// To append one event whose payload is a list, wrap it: `[{"payload":[1,2]}]`. Subscribers get each event with its
    /// stream and number in `appended-as` among its headers. After `home_away` (no home has answered in time) and
    /// `too_few_copies` (too few nodes with a copy have answered for five seconds), nothing was appended. After
    /// `unknown_outcome` and `not_stored`, the events may be appended: repeat the request with the same idempotency
    /// key. `stream_lost` means that the home has lost the stream's files, `stream_full` that the stream or all streams
    /// of its home have reached their limit, and `stream_conflict` that a setting such as `sealed` forbids the request.
    /// {topic} text<240> (orders:7) - a topic of the stream
    /// ?expect! text (0) - the topic's version, which is the number of events that it has had: 0 for a new topic; or
    ///   `any`
    /// ?event text<128> - the event tag; default: `message`
    /// ?originating_node text<128> - the node where the event happened; default: this node
    /// ?schema_version 1..65535 - version of the payload's schema; default: the present one of its event type, or 1
    /// ?reply_to text<256> (events/answers:7) - address for replies: instance/topic
    /// ?idempotency_key text<256> (order-7) - recognizes the request when it is repeated; becomes a header of each
    /// ?first_attempt text (1500ms) - how long ago the request was sent first, if its outcome is unknown
    /// header idempotency-key text ("8e03978e-40d5-43e8-bc93-6894a57f9324") - like the parameter, in quotes or not
    /// body application/octet-stream binary
    /// body text/plain text
    /// body StreamEvent[]|any
    /// body application/x-ndjson text
    /// body application/cloudevents+json CloudEvent
    /// body application/cloudevents-batch+json CloudEvent[]
    /// 200 {number version: count, duplicate?: boolean} - the number of the last event in the stream, and the version
    ///   of the topic
    /// StreamEvent = exactly {event? text? payload_base64? content_type? originating_node? correlation_id?
    ///   causation_id?: text, payload?: any, schema_version?: 1..65535, headers?: Headers,
    ///   reply_to?: text (events/answers:7)}
    POST "/v1/append/{stream}/{*topic}" append = append, is for_programs, needs OfPath, with STREAM_NAME TRACE RELATIONS,
        errors UnknownStream HomeAway StreamLost BadTopic ReservedTopic BadContentType BadCloudEvent TooManyCalls WrongVersion
            StreamFull StreamConflict TooFewCopies UnknownOutcome NotStored StorageFailed SchemaMismatch UnknownVersion Stopping;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AppendQuery {
    expect: Option<String>,
    event: Option<String>,
    originating_node: Option<String>,
    correlation_id: Option<String>,
    causation_id: Option<String>,
    schema_version: Option<NonZeroU16>,
    reply_to: Option<String>,
    idempotency_key: Option<OptionText>,
    first_attempt: Option<OptionText>,
}

#[derive(Serialize)]
struct Answer {
    number: u64,
    version: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    duplicate: bool,
}

/// Appends the events in the body. Other errors in the request are reported before the body is read.
pub(crate) async fn append(
    Call { api, client, query }: Call<AppendQuery>,
    path: InPath<2>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let [name, topic] = path.or(Reason::BadTopic)?;
    let (expect, name) = (query.expect()?, parse_name(&name)?);
    let (fields, assurance) = query.into_parts()?;
    let stream = api.node.streams().find(&name).await?;
    let instance = stream.settings.instance;
    let of_events = fields.refuse_in_query("each of several events sets this itself, and so does a CloudEvent");
    let draft = fields.into_draft(instance, &topic)?;
    client.may_publish(instance, draft.topic.as_str())?;
    let mut drafts = match read_events(&api, instance, &draft, &headers, body).await? {
        Events::Payload(content_type, payload) => vec![draft.payload(content_type, payload)],
        Events::Drafts(drafts) => {
            of_events?;
            drafts
        }
    };
    for draft in &mut drafts {
        add_message_headers(&headers, &mut draft.headers)?;
    }
    let mut drafts = drafts.into_iter();
    let first = drafts.next().ok_or(AppendError::Count { count: 0 })?;
    // The key of an event comes before that of its request.
    let has_key = first.headers.view().idempotency_key().is_some();
    let mut append = Append::new(first, expect);
    // The condition is about the topic before the first one.
    append.messages.extend(drafts.map(|draft| (draft, Expect::Any)));
    append.key = assurance.key.or_else(|| request_key(&headers).filter(|_| !has_key));
    append.first_sent = assurance.first_attempt;
    let appended = bellwether_delivery::append(&api.node, client.session(), &stream, append).await?;
    Ok(json(&Answer {
        number: appended.last,
        version: appended.version,
        duplicate: appended.is_repeated,
    }))
}

impl AppendQuery {
    fn expect(&self) -> Result<Expect, Refusal> {
        let expect = match self.expect.as_deref() {
            Some("any") => Some(Expect::Any),
            text => text.and_then(|text| text.parse().ok()).map(Expect::Version),
        };
        expect.ok_or_else(|| {
            let words = "`expect` is required: the version that the topic must have, which is the number of events \
                         that it has had, 0 for a new topic; or `any`";
            Refusal::bad_query(words)
        })
    }

    fn into_parts(self) -> Result<(MessageFields<'static>, Assurance), Refusal> {
        let options = PublishOptions {
            idempotency_key: self.idempotency_key,
            first_attempt: self.first_attempt,
            ..PublishOptions::default()
        };
        let fields = MessageFields {
            event: self.event,
            originating_node: self.originating_node,
            correlation_id: self.correlation_id,
            causation_id: self.causation_id,
            schema_version: self.schema_version,
            reply_to: self.reply_to,
            ..MessageFields::default()
        };
        Ok((fields, options.assurance()?))
    }
}

/// What a body has.
enum Events {
    /// The payload of one event, whose other parts are in the query.
    Payload(ContentType, Vec<u8>),
    /// Whole events.
    Drafts(Vec<Draft>),
}

/// Reads a body. `draft` names the topic.
async fn read_events(
    api: &Api,
    instance: Instance,
    draft: &Draft,
    headers: &HeaderMap,
    body: Body,
) -> Result<Events, Refusal> {
    let of_cloud_event = |event: CloudEvent| -> Result<Draft, Refusal> {
        let destination = EventDestination::Path(instance, draft.topic.clone());
        Ok(event.into_publication(destination, Assurance::default())?.draft)
    };
    let format = BodyFormat::of(headers)?;
    let content_type = content_type(headers)?;
    let is_json = |given: &ContentType| given.media_type().eq_ignore_ascii_case("application/json");
    let may_be_list = match format {
        BodyFormat::Payload => content_type.as_ref().is_none_or(is_json),
        BodyFormat::Events | BodyFormat::Lines => true,
        BodyFormat::Event | BodyFormat::EventData => {
            let limit = api.node.max_payload_bytes(instance);
            let event = event(format, headers, body, limit, api.max_line_bytes()).await?;
            return Ok(Events::Drafts(vec![of_cloud_event(event)?]));
        }
    };
    let body = match may_be_list {
        true => read_within(body, EVENTS_BYTES).await?,
        false => read_payload(body, api.node.max_payload_bytes(instance)).await?,
    };
    let events = match format {
        BodyFormat::Lines => lines(&body)?,
        BodyFormat::Payload => {
            let content_type = content_type.unwrap_or_else(|| ContentType::detect(&body));
            let begins_as_list = without_byte_order_mark(&body).trim_ascii_start().first() == Some(&b'[');
            if !(is_json(&content_type) && begins_as_list) {
                return Ok(Events::Payload(content_type, body.into()));
            }
            items(&body)?
        }
        _ => items(&body)?,
    };
    let drafts = events.into_iter().zip(1..).map(|(event, number)| {
        let parsed = match format {
            BodyFormat::Events => CloudEvent::parse(event).and_then(of_cloud_event),
            _ => MessageFields::parse(event).and_then(|fields| fields.into_draft(instance, draft.topic.as_str())),
        };
        let hint = match format {
            BodyFormat::Payload => "; if the list is the payload of a single event, send [{\"payload\":LIST}]",
            _ => "",
        };
        parsed.map_err(|err| err.map_words(|words| format!("event {number}: {words}{hint}")))
    });
    Ok(Events::Drafts(drafts.collect::<Result<_, _>>()?))
}

/// The lines that are not empty.
fn lines(body: &[u8]) -> Result<Vec<&[u8]>, Refusal> {
    let lines = without_byte_order_mark(body).split(|byte| *byte == b'\n');
    let lines = lines.filter(|line| !line.trim_ascii().is_empty());
    check_count(lines.clone().count())?;
    Ok(lines.collect())
}

/// The items of a JSON list.
fn items(body: &[u8]) -> Result<Vec<&[u8]>, Refusal> {
    let items = List::parse(body, MAX_APPENDED, "a list of events")?;
    check_count(items.count)?;
    Ok(items.items.into_iter().map(|item| item.get().as_bytes()).collect())
}

fn check_count(count: usize) -> Result<(), Refusal> {
    match count {
        ..=MAX_APPENDED => Ok(()),
        _ => Err(AppendError::Count { count }.into()),
    }
}
