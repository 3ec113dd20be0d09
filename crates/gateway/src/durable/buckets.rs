//! `/v1/kv`: key-value buckets. Each is a stream, which NATS clients use as a bucket, too.

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bellwether::audit;
use bellwether::messages::{ContentType, MessageJson};
use bellwether::streams::{
    Append, Appended, Bucket, Expect, Hiding, Keeps, KeyCondition, KeyOutcome, MAX_MESSAGES_PER_TOPIC, Protected,
    Protections, ReadStream, StreamError, StreamFigures, StreamInfo, StreamMessage, StreamSettings, Streams,
};
use bellwether::{Draft, Pattern};
use bellwether_delivery::{
    Assurance, OptionText, PublishOptions, Reason, Refusal, may_receive_all, may_receive_stored,
};
use bellwether_message::bucket::{BUCKET_OPERATION, sets_value};
use bellwether_message::json::JsonWriter;
use bellwether_text::{quantity, with_causes};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::api::Api;
use crate::durable::streams::{HomeQuery, changes_of, parse_limits, returns_default_copies};
use crate::durable::streams::{add_remainders, check_known, check_name};
use crate::http::admission::{MaxKept, Unloaded};
use crate::http::body::{parse_optional, read_payload, read_within};
use crate::http::client::Client;
use crate::http::request::{Call, InPath, path_parameter, query_flag};
use crate::http::response::{json, json_of_set, push_list};
use crate::messaging::idempotency::request_key;
use crate::messaging::message_line::MessageFields;
use crate::messaging::publish::content_type;
use crate::routes::list_routes;

/// Maximum size of a bucket's settings.
const SETTINGS_BYTES: usize = 64 * 1024;
/// Type of the resource on `audit`.
const BUCKET: &str = "bucket";
/// Maximum number of values in an answer. The next one continues after it.
const MAX_PAGE: usize = 1_000;
/// Values come from other programs: a browser must not run them as a part of this site.
const INERT: [(HeaderName, HeaderValue); 3] = [
    (
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox; default-src 'none'"),
    ),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
];

/// Lines for all routes of a bucket.
const BUCKET_NAME: &str = " {bucket} text<61> (settings) - letters, digits, `_` and `-`";
/// Lines for all routes of a key.
const KEY: &str = " {key} text<220> (ui.theme) - parts joined by dots: letters, digits, `-`, `_`, `=` and `/`";
/// Lines for the routes that change a key.
const CONDITIONS: &str = "
 ?idempotency_key text<256> (theme-7) - recognizes the request when it is repeated
 ?first_attempt text (1500ms) - how long ago the request was sent first, if its outcome is unknown
 header idempotency-key text (\"8e03978e-40d5-43e8-bc93-6894a57f9324\") - like the parameter, in quotes or not
 header if-match text (\"17\") - the revision that the key must have; `*`: any value";

list_routes! {
    /// The key-value buckets of the mesh
    /// 200 Bucket[] - all buckets, by name
    /// Bucket = {bucket home: text, created_at: time, history? max_age_ms? max_bytes? copies? values? bytes?: count,
    ///   default_copies: boolean, failover: Failover, problem?: text, problems?: StreamProblem[], changed?: object}
    GET "/v1/kv" buckets = list, errors BadQuery NotJoined;

    /// One bucket
    /// 200 Bucket - its settings and state
    GET "/v1/kv/{bucket}" bucket = one, with BUCKET_NAME, errors BadQuery BadField UnknownBucket;

    /// Create a bucket, or replace its settings
    /// This node becomes its home, and all nodes can use it.
    /// Without `copies`, a new bucket has `default_copies`: none at first, and two once the zone of its home has three
    /// nodes that vote.
    /// A bucket keeps its `history` and `copies` if they are left out. `changed` has each setting before and after.
    /// `history` is the number of values to keep of each key, by default 1. A value that would exceed `max_bytes` is
    /// refused. Values expire after `max_age_ms`, and so do the markers of removed values. If values are set with
    /// `max_age`, the markers of expired values are kept for at most an hour.
    /// ?home text (host2) - the node that is to keep a new bucket, in place of this one
    /// body? {history?: 1..1000, max_age_ms?: count|text (30d)|null, max_bytes?: count|text (1GiB)|null, copies?: 0..4}
    /// 200 Bucket - the bucket as it is now
    /// 201 Bucket - the new bucket
    PUT "/v1/kv/{bucket}" put_bucket = put, needs Define, with BUCKET_NAME,
        errors BadField HomeAway StreamLost TooFewCopies StreamConflict TooManyStreams StorageFailed Stopping;

    /// Delete a bucket with all its values
    /// 200 {bucket: text, removed: boolean} - deleted
    DELETE "/v1/kv/{bucket}" delete_bucket = delete, with BUCKET_NAME,
        errors BadQuery BadField UnknownBucket HomeAway StreamLost TooFewCopies StorageFailed Stopping;

    /// Read the values of a bucket
    /// ?key text (ui.*) - only this key, or all below it; default: all
    /// ?after count (4711) - only values with a higher revision, for the next page
    /// ?max 1..1000 - maximum number of revisions in the page; default: 1,000
    /// ?stale boolean - take what the home has, without a majority of the bucket's voters: later values may exist
    /// 200 {values: BucketValue[], through: count, end: boolean} - a page, by revision. The next one is `after` the
    ///   number in `through`, unless this is the `end`
    /// BucketValue = {key: text, revision: count, message: Message}
    GET "/v1/kv/{bucket}/keys" bucket_values = values, is building(4), with BUCKET_NAME,
        errors BadField UnknownBucket HomeAway StreamLost TooFewCopies StorageFailed Stopping;

    /// Read a value
    /// The header `ETag` has its revision.
    /// ?stale boolean - take what the home has, without a majority of the bucket's voters: a later value may exist
    /// header if-none-match text (\"17\") - the revision that the client has
    /// 200 */* any - the value, with the type that it was set with
    /// 304 - the client has this revision
    GET "/v1/kv/{bucket}/keys/{*key}" bucket_value = get, is building(1), with BUCKET_NAME KEY,
        errors BadQuery BadField UnknownBucket UnknownKey HomeAway StreamLost TooFewCopies StorageFailed Stopping;

    /// Set a value
    /// The Content-Type is kept. Without one, it is detected. The answer comes once the value is on disk.
    /// ?max_age text (10s) - the value ends after this time: from 1 s up to the `max_age_ms` of the bucket
    /// header if-none-match '*' - only if the key has no value
    /// body application/octet-stream binary
    /// body text/plain text
    /// body any
    /// 200 {key: text, revision: count, duplicate?: boolean} - its number in the bucket
    PUT "/v1/kv/{bucket}/keys/{*key}" set_bucket_value = set, needs OfPath, with BUCKET_NAME KEY CONDITIONS,
        errors BadQuery BadField BadContentType UnknownBucket WrongRevision HomeAway StreamLost StreamFull StreamConflict UnknownOutcome
            TooFewCopies NotStored StorageFailed Stopping;

    /// Remove a value
    /// ?purge boolean - also removes earlier values for good
    /// 200 {key: text, removed: boolean, revision?: count, duplicate?: boolean, may_remain_in?: Remainder[]} - `removed` is
    ///   false if there was none
    DELETE "/v1/kv/{bucket}/keys/{*key}" delete_bucket_value = unset, with BUCKET_NAME KEY CONDITIONS,
        errors BadQuery BadField UnknownBucket WrongRevision HomeAway StreamLost StreamFull StreamConflict TooManyPurges UnknownOutcome
            TooFewCopies NotStored StorageFailed Stopping;
}

/// A bucket that exists.
struct Found {
    bucket: Bucket,
    info: StreamInfo,
}

async fn find(api: &Api, name: &str) -> Result<Found, Refusal> {
    let bucket = Bucket::new(name).map_err(Refusal::bad_field)?;
    let found = match api.node.streams().find(bucket.stream()).await {
        Ok(info) => Some(info),
        Err(StreamError::Unknown { .. }) => None,
        Err(err) => return Err(err.into()),
    };
    match found.filter(|info| Bucket::of(&info.name, &info.settings).is_some()) {
        Some(info) => Ok(Found { bucket, info }),
        None => {
            let words = format!("there is no bucket `{name}`: check its name, or create it");
            Err(Refusal::new(Reason::UnknownBucket, words))
        }
    }
}

fn view(streams: &Streams, bucket: &Bucket, info: &StreamInfo, figures: Result<StreamFigures, StreamError>) -> Value {
    let (settings, problem) = (&info.settings, figures.as_ref().err().map(with_causes));
    let problems = streams.problems(info, figures.as_ref());
    let figures = figures.ok();
    let fields = [
        ("bucket", Some(bucket.name().into())),
        ("home", Some(info.home.as_str().into())),
        ("created_at", Some(json!(info.created_at))),
        ("history", settings.max_messages_per_topic.map(Value::from)),
        (
            "max_age_ms",
            settings
                .max_age
                .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX).into()),
        ),
        ("max_bytes", settings.max_bytes.map(Value::from)),
        ("copies", (settings.copies > 0).then(|| settings.copies.into())),
        ("default_copies", Some(info.has_default_copies.into())),
        ("failover", Some(json!(streams.failover(info, figures.as_ref())))),
        ("values", figures.map(|figures| figures.messages.into())),
        ("bytes", figures.map(|figures| figures.bytes.into())),
        ("problem", problem.map(Value::from)),
        ("problems", (!problems.is_empty()).then(|| json!(problems))),
    ];
    let given = fields
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)));
    Value::Object(given.collect())
}

pub(crate) async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    let streams = api.node.streams();
    streams.check_list().await?;
    let mut figures = streams.all_figures().await;
    let buckets = streams.list().into_iter().filter_map(|info| {
        let bucket = Bucket::of(&info.name, &info.settings)?;
        let figures = figures.remove(&info.name).unwrap_or_else(|| {
            let name = info.name.clone();
            Err(StreamError::Unknown { name })
        });
        Some(view(&streams, &bucket, &info, figures))
    });
    Ok(json(&buckets.collect::<Vec<_>>()))
}

pub(crate) async fn one(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    let Found { bucket, info } = find(&api, &path_parameter(path)?).await?;
    let figures = api.node.streams().figures(&info.name).await;
    Ok(json(&view(&api.node.streams(), &bucket, &info, figures)))
}

pub(crate) async fn put(
    Call { api, client, query }: Call<HomeQuery>,
    path: InPath,
    body: Body,
) -> Result<Response, Refusal> {
    let bucket = Bucket::new(&path_parameter(path)?).map_err(Refusal::bad_field)?;
    let fields: Map<String, Value> = parse_optional(&read_within(body, SETTINGS_BYTES).await?)?;
    let (is_left_out, mut keeps) = (|field| fields.get(field).is_none_or(Value::is_null), Keeps::default());
    (keeps.copies, keeps.max_messages_per_topic) = (is_left_out("copies"), is_left_out("history"));
    keeps.copies |= returns_default_copies(&api, bucket.stream(), &fields);
    let (settings, streams) = (parse_settings(&bucket, fields)?, api.node.streams());
    let set = query.set((&api, &client), bucket.stream(), settings, keeps).await?;
    let (is_new, (change, changed)) = (set.is_new, changes_of(&set, BUCKET, bucket.name(), written));
    tracing::info!(
        bucket = bucket.name(),
        by = client.name(),
        is_new,
        "a client has set a bucket"
    );
    client.audit(change);
    let info = streams.find(bucket.stream()).await?;
    let mut view = view(&streams, &bucket, &info, streams.figures(&info.name).await);
    if !changed.is_empty() {
        view["changed"] = changed.into();
    }
    Ok(json_of_set(is_new, &view))
}

/// The settings of a bucket's stream, with the name that the bucket has for its history.
fn written(settings: &StreamSettings) -> Value {
    let mut fields = crate::durable::streams::written(settings);
    if let Some(history) = fields
        .as_object_mut()
        .and_then(|fields| fields.remove("max_messages_per_topic"))
    {
        fields["history"] = history;
    }
    fields
}

/// Parses the settings of a bucket. What `GET` returns beside them is ignored.
fn parse_settings(bucket: &Bucket, mut fields: Map<String, Value>) -> Result<StreamSettings, Refusal> {
    check_name(&fields, "bucket", bucket.name())?;
    let state = [
        "bucket",
        "home",
        "created_at",
        "default_copies",
        "failover",
        "values",
        "bytes",
        "problem",
        "problems",
        "changed",
    ];
    fields.retain(|field, value| !(state.contains(&field.as_str()) || value.is_null()));
    let history = match fields.remove("history").map(|history| history.as_u64()) {
        None => 1,
        Some(Some(history @ 1..=MAX_MESSAGES_PER_TOPIC)) => history,
        Some(_) => {
            let words =
                format!("`history` must be the number of values to keep of each key, 1 to {MAX_MESSAGES_PER_TOPIC}");
            return Err(Refusal::bad_field(words));
        }
    };
    check_known(&fields, "bucket", &["history", "max_age_ms", "max_bytes", "copies"])?;
    let settings = bucket.settings(history).map_err(Refusal::bad_field)?;
    parse_limits(fields, &settings)
}

pub(crate) async fn delete(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let Found { bucket, info } = find(&api, &path_parameter(path)?).await?;
    let is_removed = api.node.streams().delete(bucket.stream()).await?;
    tracing::info!(
        bucket = bucket.name(),
        by = client.name(),
        "a client has deleted a bucket"
    );
    client.audit(audit::Change::between(
        BUCKET,
        bucket.name(),
        &written(&info.settings),
        &Value::Null,
    ));
    Ok(json(&json!({"bucket": bucket.name(), "removed": is_removed})))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ValuesQuery {
    key: Option<String>,
    #[serde(default)]
    after: u64,
    max: Option<usize>,
    stale: Option<String>,
}

pub(crate) async fn values(Call { api, client, query }: Call<ValuesQuery>, path: InPath) -> Result<Response, Refusal> {
    let max = query.max.unwrap_or(MAX_PAGE);
    if !(1..=MAX_PAGE).contains(&max) {
        let words = format!("`max` must be a number of values, 1 to {MAX_PAGE}");
        return Err(Refusal::bad_query(words));
    }
    let Found { bucket, info } = find(&api, &path_parameter(path)?).await?;
    let pattern = bucket.pattern(query.key.as_deref().unwrap_or("*"));
    let pattern = pattern.map_err(Refusal::bad_field)?;
    may_receive_all(client.caller(), Bucket::INSTANCE, std::slice::from_ref(&pattern))?;
    let mut read = ReadStream::new([pattern]).last_per_topic().after(query.after).max(max);
    read.is_stale = query_flag("stale", query.stale.as_deref())?;
    let page = api.node.streams().read(&info.name, &read).await?;
    let values = page.messages.iter().filter(|message| has_value(message));
    let values = values.filter_map(|message| Some((bucket.key(message.envelope.topic())?, message)));
    let values: Vec<_> = values.collect();
    for (_, message) in &values {
        may_receive_stored(client.caller(), &message.envelope)?;
    }
    let mut body = br#"{"values":"#.to_vec();
    push_list(&mut body, values, |(key, message), out| {
        let mut json = JsonWriter(out);
        json.raw(r#"{"key":"#).string(&key);
        json.raw(r#","revision":"#).number(message.number).raw(r#","message":"#);
        MessageJson::new(&message.envelope).write(out);
        out.push(b'}');
    });
    body.extend_from_slice(format!(r#","through":{},"end":{}}}"#, page.through, page.is_end).as_bytes());
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

fn has_value(message: &StreamMessage) -> bool {
    sets_value(message.envelope.head().headers())
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct GetQuery {
    stale: Option<String>,
}

pub(crate) async fn get(
    Call { api, client, query }: Call<GetQuery>,
    path: InPath<2>,
    headers: HeaderMap,
    MaxKept(max_kept): MaxKept,
) -> Result<Response, Refusal> {
    let [name, key] = path.all()?;
    let found = find(&api, &name).await?;
    let topic = found.bucket.topic(&key).map_err(Refusal::bad_field)?;
    may_receive_all(client.caller(), Bucket::INSTANCE, &[Pattern::from(topic.clone())])?;
    let values = api.node.streams().bucket(&found.bucket);
    let is_stale = query_flag("stale", query.stale.as_deref())?;
    let values = if is_stale { values.stale() } else { values };
    // A client that has the value already gets a short answer.
    let max_loaded = max_kept.filter(|_| !headers.contains_key(header::IF_NONE_MATCH));
    let page = values.page_of_newest(&topic, max_loaded).await?;
    if let Some(bytes) = page.unloaded_bytes() {
        return Ok(Unloaded(bytes).into_response());
    }
    let newest = page.messages.into_iter().next();
    let Some(value) = newest.filter(has_value) else {
        let words = format!("the key `{key}` has no value in the bucket `{name}`");
        return Err(Refusal::new(Reason::UnknownKey, words));
    };
    may_receive_stored(client.caller(), &value.envelope)?;
    let etag = format!("\"{}\"", value.number);
    let known = header_text(&headers, &header::IF_NONE_MATCH)?;
    let revision = [(header::ETAG, etag.clone())];
    if known.is_some_and(|known| known == "*" || known.split(',').any(|known| weak(known) == etag)) {
        return Ok((StatusCode::NOT_MODIFIED, revision, INERT).into_response());
    }
    let content_type = HeaderValue::from_bytes(value.envelope.head().content_type().to_string().as_bytes());
    let content_type = content_type.unwrap_or(HeaderValue::from_static("application/octet-stream"));
    let value = value.envelope.payload().to_vec();
    Ok(([(header::CONTENT_TYPE, content_type)], revision, INERT, value).into_response())
}

/// An entity tag as a proxy may have changed it that compresses answers.
fn weak(tag: &str) -> &str {
    let tag = tag.trim();
    tag.strip_prefix("W/").unwrap_or(tag)
}

fn header_text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Refusal> {
    let value = headers.get(name).map(|value| value.to_str().map(str::trim));
    value.transpose().map_err(|_| {
        let words = format!("the header {name} must be a revision such as \"17\", or *");
        Refusal::bad_field(words)
    })
}

/// What must be true of a key for a change, by the headers of the request.
fn condition_of(headers: &HeaderMap) -> Result<KeyCondition, Refusal> {
    let matches = header_text(headers, &header::IF_MATCH)?;
    match (matches, header_text(headers, &header::IF_NONE_MATCH)?) {
        (None, None) => Ok(KeyCondition::Any),
        (None, Some("*")) => Ok(KeyCondition::HasNoValue),
        (None, Some(_)) => Err(Refusal::bad_field(
            "If-None-Match must be *: the key must have no value",
        )),
        (Some("*"), None) => Ok(KeyCondition::HasValue),
        (Some(tag), None) => match weak(tag).trim_matches('"').parse() {
            Ok(revision) => Ok(KeyCondition::Revision(revision)),
            Err(_) => Err(Refusal::bad_field(
                "If-Match must be the revision that the key has, such as \"17\", or * for any value",
            )),
        },
        (Some(_), Some(_)) => Err(Refusal::bad_field("send If-Match or If-None-Match, not both")),
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ChangeQuery {
    idempotency_key: Option<OptionText>,
    first_attempt: Option<OptionText>,
    max_age: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RemoveQuery {
    idempotency_key: Option<OptionText>,
    first_attempt: Option<OptionText>,
    purge: Option<String>,
}

/// A change of a key.
struct Change {
    found: Found,
    key: String,
    draft: Draft,
    condition: KeyCondition,
    assurance: Assurance,
    max_age: Option<Duration>,
}

impl Change {
    async fn parse(
        api: &Api,
        client: &Client,
        query: ChangeQuery,
        path: InPath<2>,
        headers: &HeaderMap,
    ) -> Result<Self, Refusal> {
        let [name, key] = path.all()?;
        let condition = condition_of(headers)?;
        let max_age = query.max_age.map(|age| {
            let words = "`max_age` must be a number with a unit, such as 10s or 2m";
            quantity::duration(&age).ok_or_else(|| Refusal::bad_query(words))
        });
        let max_age = max_age.transpose()?;
        let options = PublishOptions {
            idempotency_key: query.idempotency_key,
            first_attempt: query.first_attempt,
            ..PublishOptions::default()
        };
        let mut assurance = options.assurance()?;
        assurance.key = assurance.key.or_else(|| request_key(headers));
        let found = find(api, &name).await?;
        let topic = found.bucket.topic(&key).map_err(Refusal::bad_field)?;
        let draft = MessageFields::default().into_draft(Bucket::INSTANCE, topic.as_str())?;
        client.may_publish(Bucket::INSTANCE, draft.topic.as_str())?;
        Ok(Self {
            found,
            key,
            draft,
            condition,
            assurance,
            max_age,
        })
    }

    /// Appends the message, if the key is as expected. `None`: it has no value to remove.
    async fn apply(&self, api: &Api, client: &Client) -> Result<Option<Appended>, Refusal> {
        let mut change = Append::new(self.draft.clone(), Expect::Any);
        change.key.clone_from(&self.assurance.key);
        (change.first_sent, change.max_age) = (self.assurance.first_attempt, self.max_age);
        let store = |append| async move {
            match bellwether_delivery::append(&api.node, client.session(), &self.found.info, append).await {
                Err(err) if err.reason() == Reason::WrongVersion => Ok(None),
                appended => appended.map(Some),
            }
        };
        let values = api.node.streams().bucket(&self.found.bucket);
        match values.change_by(change, self.condition, store).await? {
            KeyOutcome::Changed(appended) => Ok(Some(appended)),
            KeyOutcome::NoValue => Ok(None),
            KeyOutcome::Unmet => Err(self.wrong_revision()),
        }
    }

    fn wrong_revision(&self) -> Refusal {
        let key = &self.key;
        let words = match self.condition {
            KeyCondition::HasNoValue => format!("nothing has changed: the key `{key}` has a value"),
            KeyCondition::HasValue => format!("nothing has changed: the key `{key}` has no value"),
            _ => format!("nothing has changed: the key `{key}` has another revision; read it again"),
        };
        Refusal::new(Reason::WrongRevision, words)
    }
}

pub(crate) async fn set(
    Call { api, client, query }: Call<ChangeQuery>,
    path: InPath<2>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let mut change = Change::parse(&api, &client, query, path, &headers).await?;
    let content_type = content_type(&headers)?;
    let value = read_payload(body, api.node.max_payload_bytes(Bucket::INSTANCE)).await?;
    let content_type = content_type.unwrap_or_else(|| ContentType::detect(&value));
    change.draft = change.draft.payload(content_type, value);
    let Some(appended) = change.apply(&api, &client).await? else {
        return Err(change.wrong_revision());
    };
    Ok(json(&answer(&change.key, None, Some(appended))))
}

pub(crate) async fn unset(
    Call { api, client, query }: Call<RemoveQuery>,
    path: InPath<2>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let purges = query_flag("purge", query.purge.as_deref())?;
    let query = ChangeQuery {
        idempotency_key: query.idempotency_key,
        first_attempt: query.first_attempt,
        max_age: None,
    };
    let mut change = Change::parse(&api, &client, query, path, &headers).await?;
    // The home would refuse the purge, too, but only after the value is removed.
    if purges && Protections::of(&change.found.info.settings).denies_purge {
        return Err(Refusal::new(Reason::StreamConflict, Protected::NoPurge.to_string()));
    }
    let operation = if purges { "PURGE" } else { "DEL" };
    change
        .draft
        .headers
        .push(BUCKET_OPERATION, operation)
        .map_err(Refusal::bad_field)?;
    let removed = change.apply(&api, &client).await?;
    let mut answer = answer(&change.key, Some(removed.is_some()), removed);
    if purges {
        add_remainders(&api, &change.found.info, &mut answer);
        // The earlier values of a key that has none any more go, too.
        let newest = match removed {
            Some(removed) => removed.last,
            None => {
                let values = api.node.streams().bucket(&change.found.bucket);
                values
                    .newest(&change.draft.topic)
                    .await?
                    .map_or(0, |newest| newest.number)
            }
        };
        let (topic, streams) = (Pattern::from(change.draft.topic.clone()), api.node.streams());
        if newest > 1 {
            let hiding = Hiding::of_client(client.has_administer_permission());
            streams
                .purge_hiding(&change.found.info.name, Some(topic), Some(newest - 1), hiding)
                .await?;
        }
    }
    Ok(json(&answer))
}

fn answer(key: &str, removed: Option<bool>, appended: Option<Appended>) -> Value {
    let mut answer = json!({"key": key});
    if let Some(removed) = removed {
        answer["removed"] = removed.into();
    }
    if let Some(appended) = appended {
        answer["revision"] = appended.last.into();
        if appended.is_repeated {
            answer["duplicate"] = true.into();
        }
    }
    answer
}
