//! `/v1/streams`: the streams of the mesh, with their settings and state.

pub(crate) mod append;
pub(crate) mod messages;

use std::fmt;

use axum::body::Body;
use axum::response::Response;
use bellwether::Pattern;
use bellwether::audit::{Change, changed_fields};
use bellwether::streams::{
    Additions, Bucket, Keeps, Protections, SetOptions, SetOutcome, StreamError, StreamFigures, StreamInfo, StreamName,
    StreamProblem, StreamSettings, Streams, overlap,
};
use bellwether::{Node, NodeId};
use bellwether_delivery::{Reason, Refusal, pattern_warning};
use bellwether_delivery::{Selecting, may_define, may_replace};
use bellwether_message::views::stream::ListedStream;
use bellwether_text::quantity::Unit;
use bellwether_text::{excerpt, with_causes, without_middle};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::api::Api;
use crate::http::body::read_json;
use crate::http::client::Client;
use crate::http::request::{Call, InPath, path_parameter, query_flag};
use crate::http::response::{json, json_of_set};
use crate::messaging::patterns::parse_pattern;
use crate::routes::list_routes;

/// Maximum size of a stream's settings: 256 patterns of 240 bytes, escaped.
const SETTINGS_BYTES: usize = 512 * 1024;
/// Type of the resource on `audit`.
pub(crate) const STREAM: &str = "stream";

/// The settings, as they are written.
const SETTINGS: [&str; 9] = [
    "instance",
    "patterns",
    "max_age_ms",
    "max_bytes",
    "max_messages",
    "max_messages_per_topic",
    "when_full",
    "when_done",
    "copies",
];
/// What `GET` and `PUT` return beside the settings.
const STATE: [&str; 19] = [
    "stream",
    "bucket",
    "home",
    "holders",
    "failover",
    "default_copies",
    "rules",
    "created_at",
    "messages",
    "bytes",
    "first",
    "last",
    "file_bytes",
    "missing_copies",
    "limit_used",
    "problem",
    "problems",
    "warning",
    "changed",
];

/// Line for all routes of a stream.
pub(crate) const STREAM_NAME: &str = " {stream} text<64> (orders) - letters, digits, `_` and `-`";

list_routes! {
    /// The streams of the mesh
    /// 200 Stream[] - all streams, by name
    /// Stream = {stream home: text, created_at: time, instance: Instance, patterns: text[],
    ///   max_age_ms? max_bytes? max_messages? max_messages_per_topic?: count, when_full: 'remove_oldest'|'refuse',
    ///   when_done?: 'keep'|'remove', copies?: count, holders? rules?: text[],
    ///   messages? bytes? first? last? file_bytes? missing_copies?: count, limit_used?: number,
    ///   default_copies: boolean, failover: Failover, bucket? problem? warning?: text, problems?: StreamProblem[], changed?: object}
    /// Failover = {on: boolean, words: text, term: count, voters: Voter[]}
    /// Voter = {node: text, state: 'home'|'current'|'behind'|'away'|'unknown'}
    /// StreamProblem = {kind: text, level: 'warning'|'critical', words remedy: text}
    GET "/v1/streams" streams = list, errors BadQuery NotJoined;

    /// One stream
    /// 200 Stream - its settings and state
    GET "/v1/streams/{stream}" stream = one, with STREAM_NAME, errors BadQuery BadField UnknownStream;

    /// Create a stream, or replace its settings
    /// This node becomes its home, and all nodes can use it.
    /// Without `copies`, a new stream has `default_copies`: none at first, and two once the zone of its home has three
    /// nodes that vote.
    /// What `GET` returns can be sent back: the state in it is ignored, and default copies stay so unless `copies` is changed.
    /// A stream keeps its `copies` and `when_full` if they are left out. `changed` has each setting before and after.
    /// All other settings that are left out return to their defaults. With `when_done` set to `remove`, a message is
    /// removed once every work group that matches it is done; without such a group, it stays. A node that has not joined its
    /// mesh answers `not_joined`, unless `home` names that node.
    /// ?home text (host2) - the node that is to keep a new stream, in place of this one
    /// body {instance: Instance, patterns: text (orders:*)[], max_age_ms?: count|text (365d)|null,
    ///   max_bytes?: count|text (10GiB)|null, max_messages? max_messages_per_topic?: count|null,
    ///   when_full?: 'remove_oldest'|'refuse', when_done?: 'keep'|'remove', copies?: 0..4}
    /// 200 Stream - the stream as it is now
    /// 201 Stream - the new stream
    PUT "/v1/streams/{stream}" put_stream = put, needs Define, with STREAM_NAME,
        errors HomeAway StreamLost TooFewCopies StreamConflict TooManyStreams StorageFailed Stopping;

    /// Give a stream another home
    /// Its messages, numbers and work groups go with it. The answer comes when the stream can be used there.
    /// ?to! text (host2) - the new home
    /// ?lost boolean - the present home is lost for good, and switched off: continue from the copies
    /// ?accept_loss boolean - with `lost`: go on from the copy of the new home, even if it is the last one and lacks messages
    /// 200 Stream - the stream as it is now
    POST "/v1/streams/{stream}/move" move_stream = move_to, with STREAM_NAME,
        errors BadField UnknownStream HomeAway StreamLost TooFewCopies StreamConflict StorageFailed Stopping;

    /// Give a JetStream stream of release 0.1 a home
    /// This node must serve NATS clients, and becomes the home. The stream gets the messages that the nodes retain, and
    /// its consumers go on with the open messages. After an error, the request can be repeated.
    /// 200 Stream - the stream as it is now
    POST "/v1/streams/{stream}/adopt" adopt_stream = adopt, with STREAM_NAME,
        errors BadQuery BadField UnknownStream HomeAway StreamLost TooFewCopies StreamConflict TooManyStreams StorageFailed Stopping;

    /// Delete a stream with all its messages
    /// Its work groups are deleted, too.
    /// 200 {stream: text, removed: boolean} - deleted; its readers end
    DELETE "/v1/streams/{stream}" delete_stream = delete, with STREAM_NAME,
        errors BadQuery BadField UnknownStream HomeAway StreamLost TooFewCopies StreamConflict StorageFailed Stopping;

    /// Remove messages of a stream for good
    /// Without parameters, all messages are removed. Their payloads begin to leave the files of the stream and its copies
    /// at once.
    /// `may_remain_in` lists other places that may still have the payloads.
    /// ?pattern text (orders:7) - only on these topics
    /// ?through count (4711) - only up to this number
    /// ?damaged boolean - only the messages that the disk has damaged and no copy has: accepts their loss
    /// 200 {stream: text, purged: count, may_remain_in?: Remainder[]} - the number of messages that were removed
    /// Remainder = {kind: 'backlog'|'instance'|'history'|'spool'|'dead_letters'|'process', name: text}
    DELETE "/v1/streams/{stream}/messages" purge_stream = purge, with STREAM_NAME,
        errors BadQuery BadPattern BadField UnknownStream HomeAway StreamLost StreamConflict TooFewCopies TooManyPurges StorageFailed Stopping;
}

/// A stream with what it has at present.
#[derive(Debug, Serialize)]
pub(crate) struct StreamView {
    #[serde(flatten)]
    listed: ListedStream<StreamSettings, Value, StreamProblem>,
    /// About patterns that match next to nothing, when they are set.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// The settings that a request has changed, each as `[before, after]`.
    #[serde(skip_serializing_if = "Map::is_empty")]
    changed: Map<String, Value>,
}

impl StreamView {
    async fn of(streams: &Streams, info: StreamInfo) -> Self {
        let figures = streams.figures(&info.name).await;
        Self::new(streams, info, figures)
    }

    fn new(streams: &Streams, mut info: StreamInfo, figures: Result<StreamFigures, StreamError>) -> Self {
        let failover = json!(streams.failover(&info, figures.as_ref().ok()));
        let rules = Protections::of(&info.settings).names();
        let bucket = Bucket::of(&info.name, &info.settings);
        let problems = streams.problems(&info, figures.as_ref());
        let limit_used = figures.as_ref().ok().and_then(|figures| info.limit_used(figures));
        // Only clients of the other protocol understand it. Without it, a change keeps it.
        (info.settings.extra, info.settings.additions) = (None, Additions::default());
        // `/v1/processes` shows it.
        info.settings.process = None;
        let has_copies = info.settings.copies > 0;
        let known = figures.as_ref().ok();
        let listed = ListedStream {
            stream: info.name.to_string(),
            bucket: bucket.map(|bucket| bucket.name().to_owned()),
            home: info.home.to_string(),
            holders: info.holders.iter().map(NodeId::to_string).collect(),
            failover: Some(failover),
            default_copies: info.has_default_copies,
            rules,
            created_at: Some(info.created_at),
            settings: info.settings,
            messages: known.map(|figures| figures.messages),
            bytes: known.map(|figures| figures.bytes),
            first: known.map(|figures| figures.first),
            last: known.map(|figures| figures.last),
            file_bytes: known.map(|figures| figures.file_bytes),
            missing_copies: known
                .filter(|_| has_copies)
                .map(|figures| figures.missing_copies as u64),
            limit_used,
            problem: figures.as_ref().err().map(with_causes),
            problems,
        };
        Self {
            listed,
            warning: None,
            changed: Map::new(),
        }
    }
}

/// The name of a stream in a path.
pub(crate) fn parse_name(name: &str) -> Result<StreamName, Refusal> {
    StreamName::new(name).map_err(Refusal::bad_field)
}

pub(crate) async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&all(&api.node).await?))
}

pub(crate) async fn all(node: &Node) -> Result<Vec<StreamView>, Refusal> {
    let streams = node.streams();
    streams.check_list().await?;
    let mut figures = streams.all_figures().await;
    let views = streams.list().into_iter().map(|info| {
        let unknown = || {
            Err(StreamError::Unknown {
                name: info.name.clone(),
            })
        };
        let figures = figures.remove(&info.name).unwrap_or_else(unknown);
        StreamView::new(&streams, info, figures)
    });
    Ok(views.collect())
}

pub(crate) async fn one(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    let info = api.node.streams().find(&parse_name(&path_parameter(path)?)?).await?;
    Ok(json(&StreamView::of(&api.node.streams(), info).await))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HomeQuery {
    home: Option<String>,
}

impl HomeQuery {
    /// Creates a stream on the node that is asked for, or changes its settings.
    pub(crate) async fn set(
        &self,
        (api, client): (&Api, &Client),
        name: &StreamName,
        settings: StreamSettings,
        keeps: Keeps,
    ) -> Result<SetOutcome, Refusal> {
        let home = self.home.as_deref().map(|home| parse_node(home, "home")).transpose()?;
        let (streams, asked) = (api.node.streams(), home.as_ref());
        let may_read_all = Pattern::new("*").is_ok_and(|all| client.has_work_permission(settings.instance, &all));
        let present = match asked.is_some() || !may_read_all {
            // What an account may change depends on the present settings, so it needs a certain answer.
            _ if client.only_defines() => match streams.find(name).await {
                Err(StreamError::Unknown { .. }) => None,
                found => Some(found?),
            },
            true => streams.find(name).await.ok(),
            false => streams.get(name),
        };
        let selecting = present.as_ref().map(|present| Selecting::Stream(&present.settings));
        may_define(client, Selecting::Stream(&settings), selecting)?;
        if let Some(present) = &present {
            let mut in_force = settings.clone();
            keeps.apply(&mut in_force, &present.settings);
            may_replace(client, &in_force, Some(&present.settings))?;
        }
        let present = present.map(|known| known.home).filter(|_| asked.is_some());
        if let Some(present) = present.filter(|present| Some(present) != asked) {
            let words = format!("`{present}` keeps the stream `{name}` already: leave out `home`, or move the stream");
            return Err(Refusal::new(Reason::StreamConflict, words));
        }
        let mut options = SetOptions::default();
        (options.home, options.keeps, options.has_default_copies) = (home, keeps, keeps.copies);
        Ok(streams.set_with(name, settings, options).await?)
    }
}

/// Whether a request only sends back the default copies that `GET` has shown, which does not choose that number.
pub(crate) fn returns_default_copies(api: &Api, name: &StreamName, fields: &Map<String, Value>) -> bool {
    let is_same =
        |info: StreamInfo| info.has_default_copies && fields.get("copies") == Some(&json!(info.settings.copies));
    fields.get("default_copies") == Some(&Value::Bool(true)) && api.node.streams().get(name).is_some_and(is_same)
}

/// The settings that clients can give, with their defaults.
pub(crate) fn written(settings: &StreamSettings) -> Value {
    let mut fields = json!(settings);
    // Their defaults are left out there.
    (fields["copies"], fields["when_done"]) = (json!(settings.copies), json!(settings.when_done));
    if let Value::Object(fields) = &mut fields {
        fields.retain(|field, _| SETTINGS.contains(&field.as_str()));
    }
    fields
}

/// What a request has done: the record for `audit`, and for the answer the settings that it has changed, each as
/// `[before, after]`. `written` gives the settings as clients know them.
pub(crate) fn changes_of(
    set: &SetOutcome,
    resource: &str,
    id: &str,
    written: fn(&StreamSettings) -> Value,
) -> (Change, Map<String, Value>) {
    let (before, after) = (
        written(set.before.as_ref().unwrap_or(&set.settings)),
        written(&set.settings),
    );
    let change = Change::between(resource, id, if set.is_new { &Value::Null } else { &before }, &after);
    (change, changed_fields(&before, &after))
}

fn parse_node(name: &str, parameter: &str) -> Result<NodeId, Refusal> {
    NodeId::new(name).map_err(|err| Refusal::bad_field(format!("`{parameter}`: {err}")))
}

pub(crate) async fn put(
    Call { api, client, query }: Call<HomeQuery>,
    path: InPath,
    body: Body,
) -> Result<Response, Refusal> {
    let name = parse_name(&path_parameter(path)?)?;
    let (body, mut keeps) = (read_json::<Value>(body, SETTINGS_BYTES).await?, Keeps::default());
    (keeps.copies, keeps.when_full) = (body.get("copies").is_none(), body.get("when_full").is_none());
    keeps.copies |= body
        .as_object()
        .is_some_and(|fields| returns_default_copies(&api, &name, fields));
    let settings = parse_settings(&name, body)?;
    let (warning, streams) = (pattern_warning(&settings.patterns), api.node.streams());
    let set = query.set((&api, &client), &name, settings, keeps).await?;
    let (is_new, (change, changed)) = (set.is_new, changes_of(&set, STREAM, name.as_str(), written));
    tracing::info!(stream = %name, by = client.name(), is_new, "a client has set a stream");
    client.audit(change);
    let view = StreamView::of(&streams, api.node.streams().find(&name).await?).await;
    Ok(json_of_set(
        is_new,
        &StreamView {
            warning,
            changed,
            ..view
        },
    ))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MoveQuery {
    to: String,
    lost: Option<String>,
    accept_loss: Option<String>,
}

pub(crate) async fn move_to(Call { api, client, query }: Call<MoveQuery>, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let (name, to) = (parse_name(&path_parameter(path)?)?, parse_node(&query.to, "to")?);
    let (streams, is_lost) = (api.node.streams(), query_flag("lost", query.lost.as_deref())?);
    let accepts_loss = query_flag("accept_loss", query.accept_loss.as_deref())?;
    if accepts_loss && !is_lost {
        let words = "`accept_loss` is for a stream whose other nodes are lost: add `lost`, or leave it out";
        return Err(Refusal::bad_field(words));
    }
    // First: the stream moves even if the client does not wait for that.
    let before = json!({"home": streams.find(&name).await?.home});
    tracing::info!(stream = %name, by = client.name(), %to, is_lost, accepts_loss, "a client moves a stream");
    let change = Change::new(STREAM, name.as_str(), "move").details(match accepts_loss {
        true => json!({"lost": true, "accept_loss": true}),
        false => json!({"lost": is_lost}),
    });
    client.audit(change.values(&before, &json!({"home": to})));
    match is_lost {
        true if accepts_loss => streams.move_accepting_loss(&name, &to).await?,
        true => streams.move_lost_to(&name, &to).await?,
        false => streams.move_to(&name, &to).await?,
    }
    Ok(json(&StreamView::of(&streams, streams.find(&name).await?).await))
}

pub(crate) async fn adopt(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let (name, streams) = (parse_name(&path_parameter(path)?)?, api.node.streams());
    streams.adopt(&name).await?;
    tracing::info!(stream = %name, by = client.name(), "a client has adopted a stream");
    let after = json!({"home": streams.get(&name).map(|info| info.home)});
    client.audit(Change::new(STREAM, name.as_str(), "adopt").values(&Value::Null, &after));
    Ok(json(&StreamView::of(&streams, streams.find(&name).await?).await))
}

pub(crate) async fn delete(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = parse_name(&path_parameter(path)?)?;
    let before = json!(api.node.streams().get(&name).map(|info| written(&info.settings)));
    if !api.node.streams().delete(&name).await? {
        return Err(StreamError::Unknown { name }.into());
    }
    tracing::info!(stream = %name, by = client.name(), "a client has deleted a stream");
    client.audit(Change::between(STREAM, name.as_str(), &before, &Value::Null));
    Ok(json(&json!({"stream": name.as_str(), "removed": true})))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PurgeQuery {
    pattern: Option<String>,
    through: Option<u64>,
    damaged: Option<String>,
}

pub(crate) async fn purge(Call { api, client, query }: Call<PurgeQuery>, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = parse_name(&path_parameter(path)?)?;
    let pattern = query
        .pattern
        .map(|text| parse_pattern(&text, "`pattern`"))
        .transpose()?;
    let only_damaged = query_flag("damaged", query.damaged.as_deref())?;
    if only_damaged && (pattern.is_some() || query.through.is_some()) {
        let words = "`damaged` removes all damaged messages and no others: leave out `pattern` and `through`";
        return Err(Refusal::bad_query(words));
    }
    let streams = api.node.streams();
    let stream = streams.find(&name).await?;
    let purged = match only_damaged {
        true => streams.purge_damaged(&name).await?,
        false => streams.purge(&name, pattern.clone(), query.through).await?,
    };
    tracing::info!(stream = %name, by = client.name(), purged, "a client has purged a stream");
    let mut details = json!({"pattern": pattern, "through": query.through, "purged": purged});
    let mut answer = json!({"stream": name.as_str(), "purged": purged});
    match only_damaged {
        true => details["damaged"] = true.into(),
        false => add_remainders(&api, &stream, &mut answer),
    }
    let change = Change::new(STREAM, name.as_str(), "purge").details(details);
    client.audit(change.naming(stream.settings.instance, &pattern));
    Ok(json(&answer))
}

/// Tells in the answer to a purge what else may have the payloads of a stream, since no purge reaches it.
pub(crate) fn add_remainders(api: &Api, stream: &StreamInfo, answer: &mut Value) {
    let (node, instance) = (&api.node, stream.settings.instance);
    let remainder = |kind: &str, name: &dyn fmt::Display| json!({"kind": kind, "name": name.to_string()});
    let kind = if node.is_on_disk(instance) {
        "instance"
    } else {
        "backlog"
    };
    let mut all = vec![remainder(kind, &instance)];
    all.extend(
        node.internals()
            .may_be_in_history(instance)
            .then(|| remainder("history", &instance)),
    );
    let is_captured = |pattern| stream.settings.patterns.iter().any(|own| overlap(own, pattern));
    let groups = node.groups();
    for (name, group) in &groups {
        let has_spool = group.stream.is_none() && group.instance == instance && !node.is_on_disk(instance);
        if has_spool && group.patterns.iter().any(is_captured) {
            all.push(remainder("spool", name));
        }
        if group.stream.as_ref() == Some(&stream.name) {
            all.push(remainder("dead_letters", name));
        }
    }
    let processes = node.processes().list().into_iter();
    let processes = processes.filter(|process| process.settings.stream == stream.name);
    all.extend(processes.map(|process| remainder("process", &process.log.name)));
    answer["may_remain_in"] = all.into();
}

/// Parses the settings of a stream. Age and size may be numbers, or have a unit. What `GET` and `PUT` return beside the
/// settings is ignored, so that a client can change the answer and send it back.
fn parse_settings(name: &StreamName, body: Value) -> Result<StreamSettings, Refusal> {
    let Value::Object(mut fields) = body else {
        let words = "a stream is a JSON object such as {\"instance\":\"events\",\"patterns\":[\"orders:*\"]}";
        return Err(Refusal::bad_field(words));
    };
    check_name(&fields, "stream", name.as_str())?;
    fields.retain(|field, _| !STATE.contains(&field.as_str()));
    check_known(&fields, "stream", &SETTINGS)?;
    parse_fields(fields)
}

/// Fails if the settings name another stream, bucket, group or process than the path. `kind` is the field with that name.
pub(crate) fn check_name(fields: &Map<String, Value>, kind: &str, name: &str) -> Result<(), Refusal> {
    if fields.get(kind).is_some_and(|given| given != name) {
        let words = format!("`{kind}` differs from the name in the path; leave it out");
        return Err(Refusal::bad_field(words));
    }
    Ok(())
}

/// Fails if a field is none of the `known` settings of a stream, bucket or group.
pub(crate) fn check_known(fields: &Map<String, Value>, kind: &str, known: &[&str]) -> Result<(), Refusal> {
    if let Some(unknown) = fields.keys().find(|field| !known.contains(&field.as_str())) {
        let (unknown, known) = (excerpt(unknown), known.join(", "));
        let words = format!("a {kind} has no setting `{unknown}`; it has {known}");
        return Err(Refusal::bad_field(words));
    }
    Ok(())
}

/// Adds the limits of `fields` to other settings.
pub(crate) fn parse_limits(fields: Map<String, Value>, settings: &StreamSettings) -> Result<StreamSettings, Refusal> {
    let Ok(Value::Object(mut all)) = serde_json::to_value(settings) else {
        return Err(Refusal::new(Reason::Internal, "the settings have no JSON form"));
    };
    all.extend(fields);
    parse_fields(all)
}

fn parse_fields(mut fields: Map<String, Value>) -> Result<StreamSettings, Refusal> {
    for (field, unit) in [("max_age_ms", Unit::Milliseconds), ("max_bytes", Unit::Bytes)] {
        if let Some(value) = fields.get_mut(field)
            && let Value::String(text) = value
        {
            let number = unit.parse(text);
            *value = number
                .ok_or_else(|| Refusal::bad_field(format!("`{field}` must be {}", unit.expected())))?
                .into();
        }
    }
    serde_json::from_value(fields.into()).map_err(|err| Refusal::bad_field(without_middle(err)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bellwether::Instance;

    use super::*;

    fn parse(body: Value) -> Result<StreamSettings, String> {
        let name = StreamName::new("orders").unwrap();
        parse_settings(&name, body).map_err(|err| err.words().to_owned())
    }

    #[test]
    fn what_get_returns_can_be_sent_back() {
        let settings = parse(json!({
            "instance": "events", "patterns": ["orders:*"], "max_age_ms": "365d", "max_bytes": "1 KiB",
            "max_messages": null, "max_messages_per_topic": 5, "when_full": "refuse", "copies": 1,
        }))
        .unwrap();
        assert_eq!((settings.instance, settings.max_bytes), (Instance::Events, Some(1024)));
        assert_eq!(settings.max_age, Some(Duration::from_secs(365 * 24 * 60 * 60)));
        let problem = json!({"kind": "away", "level": "critical", "words": "", "remedy": ""});
        let listed = ListedStream {
            stream: "orders".to_owned(),
            home: "a".to_owned(),
            holders: vec!["b".to_owned()],
            failover: Some(json!({"on": false})),
            default_copies: false,
            rules: vec!["sealed".to_owned()],
            created_at: Some(bellwether::Timestamp::from_millis(0)),
            settings: settings.clone(),
            bucket: Some("orders".to_owned()),
            problems: vec![serde_json::from_value(problem).unwrap()],
            messages: Some(1),
            bytes: Some(2),
            first: Some(3),
            last: Some(4),
            file_bytes: Some(5),
            missing_copies: Some(0),
            limit_used: Some(0.5),
            problem: Some("of the disk".to_owned()),
        };
        let view = StreamView {
            listed,
            warning: Some("about a pattern".to_owned()),
            changed: changed_fields(&json!({"copies": 0}), &json!({"copies": 1})),
        };
        let view = serde_json::to_value(view).unwrap();
        let fields = view.as_object().unwrap().keys();
        let state = fields.filter(|field| !SETTINGS.contains(&field.as_str()));
        assert_eq!(state.count(), STATE.len(), "{view}");
        assert_eq!(parse(view).unwrap(), settings);
    }

    #[test]
    fn mistakes_in_settings_are_named() {
        let with = |field: &str, value: Value| {
            let mut body = json!({"instance": "events", "patterns": ["a"]});
            body[field] = value;
            parse(body).unwrap_err()
        };
        for (err, expected) in [
            (parse(json!([])).unwrap_err(), "JSON object"),
            (
                parse(json!({"instance": "events"})).unwrap_err(),
                "missing field `patterns`",
            ),
            (with("patterns", json!(["a::b"])), "level 2 is empty"),
            (with("stream", json!("other")), "differs"),
            (with("max_age", json!("1d")), "no setting `max_age`; it has instance"),
            (with("max_age_ms", json!("soon")), "such as 500ms, 10s or 2m"),
            (with("max_bytes", json!("20.000 MB")), "without a separator"),
            (with("when_full", json!("wait")), "remove_oldest"),
        ] {
            assert!(err.contains(expected), "{err}");
        }
    }
}
