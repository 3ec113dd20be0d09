//! `POST /v1/broadcast/{helper}` and `POST /v1/broadcast`: calls of the integration helpers.
//!
//! While the integration is disabled, calls are neither validated nor published. Calls that cannot be parsed are
//! reported to the client only. Messages that the node refuses are also logged and counted.

mod call;

use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::{Headers, MessageId, Sent};
use bellwether_delivery::{Reason, Refusal, check_not_of_process};
use serde::de::{IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use self::call::HelperCall;
use crate::api::Api;
use crate::body::{parse_exact_json, parse_json, read_within};
use crate::client::Client;
use crate::publication::sent_json;
use crate::request::{InPath, path_parameters};
use crate::response::json;
use crate::routes::list_routes;
use crate::trace_context::TraceContext;

/// Maximum number of calls in a batch. Larger batches are refused as a whole.
const BATCH_CALLS: usize = 10_000;
/// Maximum size of a batch: 400 bytes per call.
const BATCH_BYTES: usize = 4_000_000;
/// Maximum size of the arguments of one call.
const CALL_BYTES: usize = 1024 * 1024;
/// After this many calls, some milliseconds of work, other tasks get their turn.
const TURN_CALLS: usize = 64;

list_routes! {
    /// Call an integration helper
    /// {helper} Helper - name of the helper
    /// body object
    /// 200 {id: text}|{disabled: boolean} - the message is published, or the integration is disabled
    POST "/v1/broadcast/{helper}" broadcast = broadcast,
        errors UnknownHelper BadTopic ReservedTopic Stopping UnknownType;

    /// Call many integration helpers
    /// body object[]
    /// 200 {success errors: count, disabled?: boolean, failures: {index: count, reason error: text}[]} - the result of
    ///   the calls; each is made independently
    POST "/v1/broadcast" broadcast_batch = batch, errors TooManyCalls;
}

pub(crate) async fn broadcast(
    State(api): State<Api>,
    client: Client,
    path: InPath,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let helper = path_parameters(path)?;
    let helper = call::helper(&helper)?;
    let body = read_within(body, CALL_BYTES).await?;
    let (arguments, numbers) = parse_exact_json(&body)?;
    let sent = execute(&api, &client, &headers, || {
        HelperCall::parse(helper, arguments, numbers)
    })?;
    if let Sent::Published(id) = &sent {
        api.node.stored(id).await?;
    }
    Ok(sent_json(&sent))
}

/// The result of a batch.
#[derive(Default, Serialize)]
struct BatchAnswer {
    success: usize,
    errors: usize,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disabled: bool,
    /// The failed calls in order, at most one per call.
    failures: Vec<Failure>,
}

#[derive(Serialize)]
struct Failure {
    /// Index of the call in the list, from 0.
    index: usize,
    reason: &'static str,
    error: String,
}

/// Makes many calls. A failed call does not stop the others. If the client disconnects, the batch ends.
pub(crate) async fn batch(
    State(api): State<Api>,
    client: Client,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let body = read_within(body, BATCH_BYTES).await?;
    let calls: Calls<'_> = parse_json(&body)?;
    if calls.count > BATCH_CALLS {
        let words = format!("there are {} calls; a batch has at most {BATCH_CALLS}", calls.count);
        return Err(Refusal::new(Reason::TooManyCalls, words));
    }
    let mut answer = BatchAnswer::default();
    if !api.node.integration().enabled() {
        answer.disabled = true;
        return Ok(json(&answer));
    }
    // The last message in each instance.
    let mut published: Vec<MessageId> = Vec::new();
    for (index, item) in calls.items.into_iter().enumerate() {
        if index % TURN_CALLS == TURN_CALLS - 1 {
            tokio::task::yield_now().await;
        }
        match execute(&api, &client, &headers, || HelperCall::parse_item(item)) {
            Ok(sent) => {
                answer.success += 1;
                if let Sent::Published(id) = sent {
                    published.retain(|earlier| earlier.instance != id.instance);
                    published.push(id);
                }
            }
            Err(err) => {
                answer.errors += 1;
                answer.failures.push(Failure {
                    index,
                    reason: err.reason().code(),
                    error: err.words().to_owned(),
                });
            }
        }
    }
    for id in &published {
        api.node.stored(id).await?;
    }
    Ok(json(&answer))
}

fn execute(
    api: &Api,
    client: &Client,
    request: &HeaderMap,
    call: impl FnOnce() -> Result<HelperCall, Refusal>,
) -> Result<Sent, Refusal> {
    let integration = api.node.integration();
    if !integration.enabled() {
        return Ok(Sent::Disabled);
    }
    let call = call()?;
    let mut headers = Headers::default();
    TraceContext::of(request).apply_to(&mut headers);
    let mut integration = integration
        .with_long_numbers(call.numbers.clone())
        .with_headers(headers);
    if let Some(topic) = call.topic {
        integration = integration.on_topic(topic);
    }
    if let Some(node) = call.node {
        integration = integration.about_node(node);
    }
    let sent = integration.broadcast_if(call.broadcast, |instance, draft| {
        client.may_publish(instance, draft.topic.as_str())?;
        check_not_of_process(&api.node, instance, &draft.topic)?;
        Ok::<_, Refusal>(client.spend(draft.payload.len())?)
    });
    sent?.map_err(|err| Refusal::from(err).map_words(|words| call.numbers.restore(words)))
}

/// The calls of a batch, not yet parsed: parsed all at once, they could need ten times the memory of their text.
struct Calls<'a> {
    /// The first [`BATCH_CALLS`] calls.
    items: Vec<&'a RawValue>,
    /// Total number of calls in the list.
    count: usize,
}

impl<'de: 'a, 'a> Deserialize<'de> for Calls<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct List;

        impl<'de> Visitor<'de> for List {
            type Value = Calls<'de>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(
                    "a list of calls such as [{\"health_update\":{\"component\":\"store\",\"status\":\"healthy\"}}]",
                )
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Calls<'de>, A::Error> {
                let mut items = Vec::new();
                while items.len() < BATCH_CALLS
                    && let Some(item) = list.next_element()?
                {
                    items.push(item);
                }
                let mut count = items.len();
                while list.next_element::<IgnoredAny>()?.is_some() {
                    count += 1;
                }
                Ok(Calls { items, count })
            }
        }

        deserializer.deserialize_seq(List)
    }
}
