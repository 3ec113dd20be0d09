//! `GET /v1/subscribe`: parses the request and creates the subscriptions of the stream.

use std::fmt::Display;
use std::str::FromStr;

use axum::Extension;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use bellwether::{Instance, Node, ReplayFrom};
use bellwether_delivery::{
    Beginning, BeginningError, ClientSubscription, Handover, Reason, Refusal, SubscriptionFilter,
};
use bellwether_text::with_causes;

use crate::http::endless::Endless;
use crate::http::request::{Call, accepts_sse, query_flag};
use crate::http::stream;
use crate::http::stream_format::StreamFormat;
use crate::messaging::deliveries::Deliveries;
use crate::messaging::named_session::{DEFAULT_STORE, NamedSession, check_name};
use crate::messaging::patterns::Patterns;
use crate::messaging::search;
use crate::routes::list_routes;

/// Header with the `id:` of the last event received, which browsers send when they reconnect.
const LAST_EVENT_ID: &str = "last-event-id";
/// Parameter that replaces the header `Last-Event-ID`, for libraries that avoid that because it causes a preflight
/// request (CORS).
const LAST_EVENT_ID_PARAMETER: &str = "lastEventId";

list_routes! {
    /// Receive messages
    /// An endless stream: JSON lines, each a Message, `{"gap"}`, `{"epoch_ended"}`, `{"live"}` or `{"subscribed"}`;
    /// server-sent events with the same JSON; or a CloudEvent per line. It ends with `{"error","reason"}` if the client
    /// loses its access. With `presence`, it also has `{"presence"}`, a Presence that replaces the client's list, and
    /// `{"presence_change"}`.
    /// A CloudEvent also has `messageid`, `reportingnode` and `originatingnode`, and `topic` if that differs from
    /// `subject`. Of the message's headers it has only `traceparent`, `tracestate` and those that begin with `ce-`.
    /// The message of a user has none of its headers, and the user's name in `bellwetheruser`.
    /// Notices are CloudEvents whose `type` begins with `dev.bellwether.`. Outside `logging`, `text` is searched for in
    /// the topic, the event tag and the payload. Give only one of `host` and `origin`. With `last` or `until`, `from`
    /// can only be a time, and by default all history is read. With `until`, items have no cursors. For `last`, a node
    /// keeps up to 64 MiB of one search, and 128 MiB of all searches; older matches become a gap. A `record` has `time`
    /// if the log record states one, `matched` if the search has found its text in another field, and `continues` if it
    /// is a further line of an error. `{"gap_times":{NODE:{"last","missing":[{"epoch","first","after","before"}]}}}`
    /// has the time of each node's last message, and the times of the messages before and after each gap or crash.
    /// ?pattern! text[] (alerts/*) - instance/pattern, at most 256 times
    /// ?format 'ndjson'|'sse'|'cloudevents' - default: sse if the Accept header names it, else ndjson
    /// ?from text (last:10) - live, earliest, last:N, id:ID or time:RFC3339
    /// ?severity Severity - only messages of this severity or a higher one
    /// ?scope 'mesh'|'zone' - zone: only messages of the nodes in the zone of this node; default: mesh
    /// ?host text[] - only messages that the nodes of these hosts have published, and only their gaps
    /// ?origin text[] - only messages with one of these as originating or reporting node; all nodes are searched
    /// ?service text[] - only log records of these services, programs, containers or systemd units; `*` stands for any text
    /// ?text text<512> - only messages with this text; case-sensitive if it has a capital letter
    /// ?regex text<512> - only messages in which this regular expression matches, where `text` is looked for
    /// ?last 1..65536 - begin with the last messages that pass all filters, this many of each instance
    /// ?until text - RFC3339 or now: only messages before this time; the stream ends after the `{"live"}` of each instance
    /// ?own_time boolean - from, until and last go by the time that a log record states, not by the time of publishing
    /// ?gap_times boolean - before `{"live"}`, send `{"gap_times"}` with the times around each gap; for one instance only
    /// ?records boolean - give each message of logging a `record`; a search then leaves out the topic log_summary
    /// ?presence boolean - also send who is in the room, which is the topic of the first pattern, and who comes and goes
    /// ?enter text ({"color":"red"}) - enter that room under the client's name, with this JSON object of up to 1024 bytes
    /// ?heartbeat boolean - in server-sent events, send the heartbeat as the event `heartbeat`, which unlike a comment a script can see
    /// ?session text<96> - name of the session, under which its health is tracked
    /// ?store text<96> - the store of the session; default: gateway
    /// header prefer text (wait=0) - wait=0: answer before other nodes have confirmed the subscription; their messages follow.
    ///   replay-only: end after the `{"live"}` of each instance
    /// header last-event-id text - the `id:` of the last event received; the stream continues after it
    /// ?lastEventId text - like the header last-event-id, for clients that cannot set it
    /// 200 application/x-ndjson text - lines
    /// 200 text/event-stream text - server-sent events
    /// Message = {id: text (events/a/1767225600000/1), instance: Instance, topic event originating_node reporting_node
    ///   content_type reply_to? payload_base64?: text, correlation_id causation_id: text|null, timestamp: time,
    ///   schema_version: count, signed: boolean, headers?: Headers, payload?: any, record?: LogRecord,
    ///   sent_again?: boolean|null}
    /// LogRecord = {text: text, level: Severity|null, program: text|null, time?: time, matched?: text,
    ///   continues?: boolean}
    GET "/v1/subscribe" subscribe = subscribe, is staying searching for_users,
        errors BadInstance BadPattern MissingPattern TooManyPatterns BadToken Stopping;
}

/// Answers with a stream of deliveries, once every known node has confirmed the subscription or the wait for it is
/// over.
pub(crate) async fn subscribe(
    Call { api, client, query }: Call<Vec<(String, String)>>,
    headers: HeaderMap,
    handover: Handover,
) -> Result<Response, Refusal> {
    let request = SubscribeRequest::parse(&query, &headers, &api.node)?;
    if let Some((store, name)) = &request.session {
        // A named session reports its health on this topic, so its client needs the permission.
        client.may_publish(Instance::Health, &format!("subscription_health:{store}:{name}"))?;
    }
    let name = request.session.as_ref().map(|(store, name)| format!("{store}/{name}"));
    handover.identify(client.session(), &headers, name.as_deref().unwrap_or_default());
    let (node, session) = (api.node.clone(), client.session().clone());
    let search = request.filter.search.clone().unwrap_or_default();
    let is_finite = search.query.until.is_some();
    let has_tokens = request.format.has_resume_tokens() && !is_finite;
    let (patterns, from, mut filter) = (request.patterns.0, request.from, request.filter);
    filter.answers_at_once = headers
        .get_all("prefer")
        .iter()
        .any(|preference| preference == "wait=0");
    let replayed = patterns
        .keys()
        .filter(|instance| from.for_instance(**instance) != ReplayFrom::Live);
    let ends_after = search::wants_only_replay(&headers).then(|| Vec::from_iter(replayed.copied()));
    let (subscription, report) = ClientSubscription::open(node, session, patterns, from, filter, has_tokens).await?;
    let session = request
        .session
        .map(|(store, name)| NamedSession::start(&api.node, store, name));
    let mut deliveries = Deliveries::new(subscription, report, session, (*search, request.has_records), &client);
    let endless = (!is_finite && ends_after.is_none()).then_some(Extension(Endless));
    (deliveries.shows_heartbeat, deliveries.ends_after) = (request.shows_heartbeat, ends_after);
    Ok((endless, stream::respond(deliveries, request.format, &client)).into_response())
}

struct SubscribeRequest {
    patterns: Patterns,
    from: Beginning,
    filter: SubscriptionFilter,
    format: StreamFormat,
    has_records: bool,
    shows_heartbeat: bool,
    /// Store and name of a named session.
    session: Option<(String, String)>,
}

impl SubscribeRequest {
    fn parse(pairs: &[(String, String)], headers: &HeaderMap, node: &Node) -> Result<Self, Refusal> {
        let mut patterns = Patterns::default();
        let (mut format, mut has_records, mut shows_heartbeat) = (None, false, false);
        let (mut from, mut last_event, mut filter) = (None, None, SubscriptionFilter::default());
        let (mut store, mut session) = (None, None);
        let (mut watches, mut enters) = (false, None);
        for (name, value) in pairs {
            match name.as_str() {
                "pattern" => patterns.add(value)?,
                "format" => format = Some(value.as_str()),
                "from" => from = Some(parse_from(value)?),
                "severity" => filter.severity = Some(parse_choice("severity", value)?),
                "scope" => filter.scope = parse_choice("scope", value)?,
                "session" => session = Some(parse_name("session", value)?),
                "store" => store = Some(parse_name("store", value)?),
                "presence" => watches = query_flag("presence", Some(value))?,
                "enter" => enters = Some(if value.is_empty() { "true" } else { value.as_str() }),
                "records" => has_records = query_flag("records", Some(value))?,
                "heartbeat" => shows_heartbeat = query_flag("heartbeat", Some(value))?,
                name if search::PARAMETERS.contains(&name) => {
                    search::add(filter.search.get_or_insert_default(), name, value)?
                }
                // Some libraries write `lastEventID`.
                name if name.eq_ignore_ascii_case(LAST_EVENT_ID_PARAMETER) => {
                    last_event = after_event("`lastEventId`", value)?;
                }
                other => {
                    let words = format!(
                        "unknown parameter `{}`; this path takes pattern, from, {LAST_EVENT_ID_PARAMETER}, severity, \
                         scope, {}, records, format, heartbeat, presence, enter, session and store",
                        other.escape_debug(),
                        search::PARAMETERS.join(", ")
                    );
                    return Err(Refusal::bad_query(words));
                }
            }
        }
        patterns.check()?;
        let format = match format {
            Some("sse") => StreamFormat::Sse,
            Some("ndjson") => StreamFormat::Ndjson,
            Some("cloudevents") => StreamFormat::CloudEvents {
                node: node.id().clone(),
                epoch: node.epoch(),
            },
            None if accepts_sse(headers) => StreamFormat::Sse,
            None => StreamFormat::Ndjson,
            Some(_) => {
                let words = "`format` must be sse, ndjson or cloudevents";
                return Err(Refusal::bad_query(words));
            }
        };
        let first = pairs.iter().find(|(name, _)| name == "pattern");
        filter.presence = Patterns::presence(first.map(|(_, text)| text.as_str()), watches, enters)?;
        if filter.presence.is_some() && matches!(format, StreamFormat::CloudEvents { .. }) {
            // A publisher chooses the type and source of its CloudEvents, so it could forge those of presence.
            let words = "`presence` and `enter` need the format sse or ndjson";
            return Err(Refusal::bad_query(words));
        }
        // On a reconnect the query is the same, and the id has the current position. One that is not ASCII cannot be
        // valid; `?` makes it fail to parse.
        if let Some(id) = headers.get(LAST_EVENT_ID) {
            last_event = after_event("the header Last-Event-ID", id.to_str().unwrap_or("?"))?.or(last_event);
        }
        if has_records && filter.severity.is_some() {
            // As a search, the severity is checked by the nodes that have the records.
            filter.search.get_or_insert_default();
        }
        let from = match &mut filter.search {
            Some(search) if search.query.dates_notices && patterns.0.len() > 1 => {
                return Err(Refusal::bad_query(
                    "with `gap_times`, all patterns must be of one instance",
                ));
            }
            Some(search) => {
                search.query.skips_summaries = has_records;
                search::beginning(search, last_event.or(from))?
            }
            None => last_event.or(from).unwrap_or_default(),
        };
        if store.is_some() && session.is_none() {
            let words = "`store` is the store of a named session: give `session`, too";
            return Err(Refusal::bad_query(words));
        }
        let store = store.unwrap_or_else(|| DEFAULT_STORE.to_owned());
        Ok(Self {
            patterns,
            from,
            filter,
            format,
            has_records,
            shows_heartbeat,
            session: session.map(|session| (store, session)),
        })
    }
}

/// Parses the name of a session or store, which must be a valid level of a topic.
fn parse_name(parameter: &str, text: &str) -> Result<String, Refusal> {
    check_name(format_args!("`{parameter}`"), text, Reason::BadQuery)?;
    Ok(text.to_owned())
}

pub(crate) fn parse_from(text: &str) -> Result<Beginning, Refusal> {
    text.parse().map_err(|err| {
        let mut words = format!("`from` is wrong: {}", with_causes(&err));
        if text.contains(' ') {
            words.push_str("; for `+` write %2B in a query");
        }
        bad_beginning(&err, words)
    })
}

/// Reads the value of a parameter whose type names the valid values in its error.
pub(crate) fn parse_choice<T: FromStr<Err: Display>>(name: &str, text: &str) -> Result<T, Refusal> {
    let given = text.escape_debug();
    text.parse()
        .map_err(|err| Refusal::bad_query(format!("`{name}` is `{given}`: {err}")))
}

/// The start after the event with this id. `None` if it is empty, as from clients that have received no event.
fn after_event(place: &str, id: &str) -> Result<Option<Beginning>, Refusal> {
    if id.is_empty() {
        return Ok(None);
    }
    let beginning = Beginning::after(id);
    let refused = |err: BeginningError| bad_beginning(&err, format!("{place} is wrong: {}", with_causes(&err)));
    beginning.map(Some).map_err(refused)
}

fn bad_beginning(err: &BeginningError, words: String) -> Refusal {
    let reason = match err {
        BeginningError::Token { .. } => Reason::BadToken,
        _ => Reason::BadQuery,
    };
    Refusal::new(reason, words)
}
