//! `/v1/backup` and `/v1/restore`: what `bellwether backup` and `bellwether restore` ask a node.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bellwether::audit::Change;
use bellwether::backup::{BackupCursor, BackupPart, Definitions, NotRestored, RestoreError};
use bellwether::streams::{MAX_COPIES, SetStreamError, StreamError, StreamInfo, StreamName, StreamSettings};
use bellwether::{Envelope, Node};
use bellwether_delivery::{Reason, Refusal, may_receive_all, may_receive_events_of, may_receive_stored};
use bellwether_text::excerpt;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::durable::groups::GROUP;
use crate::durable::streams::{STREAM, STREAM_NAME, parse_name, written};
use crate::http::body::{read_json, read_within};
use crate::http::client::Client;
use crate::http::request::{Call, InPath, path_parameter, query_flag};
use crate::http::response::{json, large_json};
use crate::messaging::event_types::EVENT_TYPE;
use crate::routes::list_routes;

/// Maximum size in bytes of a part, and of the definitions. A part has 2 MiB of messages, one write batch more, and purges.
const BODY_BYTES: usize = 128 * 1024 * 1024;

list_routes! {
    /// What a backup of the mesh has
    /// For `bellwether backup`. The work groups of a stream are in its parts.
    /// ?partial boolean - answers with what this node knows, also if it is cut off from its mesh
    /// 200 {streams: {stream: text, settings: object}[], definitions: object} - the streams in the order in which they are
    ///   to be saved, the event types, and the work groups that have no stream
    GET "/v1/backup" backup = contents, errors BadQuery NotJoined;

    /// The next part of the backup of a stream
    /// For `bellwether backup`. A part begins with the length of its head (4 bytes, little endian) and that head, as JSON.
    /// The head of the last part has an `end`. If its `after` is null, the backup begins with it, and earlier parts are void.
    /// ?after text - `next` in the head of the previous part
    /// 200 application/octet-stream binary - the part
    GET "/v1/backup/{stream}" backup_part = save, is building(8), with STREAM_NAME,
        errors BadField UnknownStream NotJoined HomeAway StreamLost TooFewCopies StreamConflict StorageFailed Stopping;

    /// Begin a restore, with the event types and the work groups that have no stream
    /// For `bellwether restore`. Nothing is changed if the mesh has one of the `streams`, or a definition in another form,
    /// unless `skip_existing` is set.
    /// body {streams?: text[], definitions?: object, skip_existing?: boolean}
    /// 200 {streams skipped left_out: text[], event_types groups: count} - the streams that are still to be restored,
    ///   what the mesh keeps as it is, the NATS consumers that are not restored, and how many definitions were added
    POST "/v1/restore" restore = begin, needs Administer,
        errors BadQuery NotJoined StreamConflict BadSchema TooManyTypes TypeConflict TooManyGroups NotStored Stopping;

    /// Send the next part of the backup of a stream
    /// For `bellwether restore`. All parts go to one node. With the last part, that is the home of the stream.
    /// ?copies 0..4 - in place of the number in the backup
    /// body application/octet-stream binary
    /// 200 {stream: text, restored: boolean, left_out: text[]} - whether it was the last part, and the NATS consumers
    ///   that are not restored
    POST "/v1/restore/{stream}" restore_part = restore, needs Administer, with STREAM_NAME,
        errors BadField UnknownStream NotJoined StreamConflict StreamFull TooManyStreams TooManyGroups StorageFailed Stopping;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ContentsQuery {
    partial: Option<String>,
}

async fn contents(Call { api, client, query }: Call<ContentsQuery>) -> Result<Response, Refusal> {
    client.may_define()?;
    client.may_look()?;
    if query_flag("partial", query.partial.as_deref())? {
        api.node.streams().check_list().await?;
    } else {
        let known = api.node.internals().await_backup_contents().await;
        known.map_err(|err| Refusal::new(Reason::NotJoined, err.to_string()))?;
    }
    let mut streams = api.node.streams().list();
    // A process must not be ahead of the stream with its events, which is older.
    let age_of_log = |stream: &StreamInfo| stream.settings.process.as_ref().map(|_| stream.created_at);
    streams.sort_by_key(|stream| std::cmp::Reverse(age_of_log(stream)));
    let building = large_json(move || {
        let streams = streams.iter();
        let streams = streams.map(|stream| json!({"stream": stream.name, "settings": written(&stream.settings)}));
        json!({"streams": streams.collect::<Vec<_>>(), "definitions": api.node.internals().saved_definitions()})
    });
    Ok(building.await)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SaveQuery {
    after: Option<BackupCursor>,
}

async fn save(Call { api, client, query }: Call<SaveQuery>, path: InPath) -> Result<Response, Refusal> {
    client.may_define()?;
    let name = parse_name(&path_parameter(path)?)?;
    may_read(&client, &api.node.streams().find(&name).await?.settings)?;
    may_receive_events_of(&api.node, client.caller(), &name)?;
    let part = api.node.internals().save_part(&name, query.after).await?;
    // This node may have known earlier settings.
    may_read(&client, part.settings())?;
    let part = check_each(&client, part, |client, message| {
        may_receive_stored(client.caller(), message)
    })
    .await?;
    if part.is_first() {
        client.audit(Change::new(STREAM, name.as_str(), "back_up"));
    }
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], part.encode()).into_response())
}

/// Fails unless the client may read all of a stream.
pub(crate) fn may_read(client: &Client, settings: &StreamSettings) -> Result<(), Refusal> {
    may_receive_all(client.caller(), settings.instance, &settings.patterns)
}

/// Checks the rights of a client for each message of a part. On another thread: there may be tens of thousands.
async fn check_each(
    client: &Client,
    part: BackupPart,
    check: fn(&Client, &Envelope) -> Result<(), Refusal>,
) -> Result<BackupPart, Refusal> {
    let client = client.clone();
    let checking = spawn_blocking(move || {
        let messages = part.messages().ok_or_else(|| refusal(RestoreError::Malformed))?;
        messages.iter().try_for_each(|message| check(&client, message))?;
        Ok(part)
    });
    checking.await.unwrap_or_else(|_| Err(StreamError::Stopping.into()))
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Beginning {
    streams: Vec<StreamName>,
    definitions: Definitions,
    skip_existing: bool,
}

async fn begin(Call { api, client, .. }: Call, body: Body) -> Result<Response, Refusal> {
    let Beginning {
        mut streams,
        mut definitions,
        skip_existing,
    } = read_json(body, BODY_BYTES).await?;
    api.node.streams().check_list().await?;
    let existing = streams.extract_if(.., |name| api.node.streams().get(name).is_some());
    let mut existing: Vec<String> = existing.map(|name| format!("the stream `{name}`")).collect();
    existing.extend(api.node.internals().leave_out_existing(&mut definitions));
    if !existing.is_empty() && !skip_existing {
        let words = format!("a restore overwrites nothing, and the mesh has {}", existing.join(", "));
        return Err(Refusal::new(Reason::StreamConflict, words));
    }
    let (event_types, groups) = (definitions.event_types.len(), definitions.groups.len());
    for saved in &definitions.event_types {
        let of_type = |words| format!("the event type `{}`: {words}", excerpt(saved.name()));
        let restored = api.node.internals().restore_type(saved).await;
        if api.node.event_types().get(saved.name()).is_some() {
            client.audit(Change::new(EVENT_TYPE, saved.name(), "restore"));
        }
        restored.map_err(|err| refusal(err).map_words(of_type))?;
    }
    let mut left_out = Vec::new();
    for (name, settings) in definitions.groups {
        let change = Change::new(GROUP, name.as_str(), "restore").values(&Value::Null, &json!(settings));
        let consumer = definitions.consumers.remove(&name);
        left_out.extend(
            api.node
                .internals()
                .restore_group(&name, settings, consumer)
                .map_err(refusal)?,
        );
        client.audit(change);
    }
    let answer = json!({
        "streams": streams, "skipped": existing, "left_out": left_out, "event_types": event_types, "groups": groups,
    });
    Ok(json(&answer))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RestoreQuery {
    copies: Option<usize>,
}

async fn restore(
    Call { api, client, query }: Call<RestoreQuery>,
    path: InPath,
    body: Body,
) -> Result<Response, Refusal> {
    let name = parse_name(&path_parameter(path)?)?;
    if query.copies.is_some_and(|copies| copies > MAX_COPIES) {
        let words = format!("`copies` must be from 0 to {MAX_COPIES}");
        return Err(Refusal::bad_query(words));
    }
    let part = BackupPart::decode(&read_within(body, BODY_BYTES).await?);
    let mut part = part.ok_or_else(|| refusal(RestoreError::Malformed))?;
    if *part.name() != name {
        let words = format!("this is a part of the stream `{}`, not of `{name}`", part.name());
        return Err(Refusal::new(Reason::BadBody, words));
    }
    if let Some(copies) = query.copies {
        part.set_copies(copies);
    }
    may_restore(&api.node, &client, part.settings()).await?;
    let may_publish =
        |client: &Client, message: &Envelope| Ok(client.may_publish(message.instance(), message.topic())?);
    let part = check_each(&client, part, may_publish).await?;

    let (is_last, details) = (part.is_last(), json!({"last": part.progress().1}));
    let change = Change::new(STREAM, name.as_str(), "restore").values(&Value::Null, &written(part.settings()));
    let stream = name.clone();
    let on_restored = move || {
        tracing::info!(%stream, by = client.name(), "a client has restored a stream from a backup");
        client.audit(change.details(details));
    };
    let left_out = api
        .node
        .internals()
        .restore_part(part, on_restored)
        .await
        .map_err(refusal)?;
    Ok(json(
        &json!({"stream": name, "restored": is_last, "left_out": left_out}),
    ))
}

/// A restore appends messages. If it brings a process, that needs the same rights as its definition.
async fn may_restore(node: &Node, client: &Client, settings: &StreamSettings) -> Result<(), Refusal> {
    let mut patterns = settings.patterns.iter();
    patterns.try_for_each(|pattern| client.may_publish_all(settings.instance, pattern))?;
    if settings.process.is_some() {
        let source = bellwether::processes::source_of(settings).ok_or_else(|| refusal(RestoreError::Malformed))?;
        may_read(client, &node.streams().find(&source).await?.settings)?;
    }
    Ok(())
}

fn refusal(err: impl Into<NotRestored>) -> Refusal {
    let err = err.into();
    let reason = match err {
        NotRestored::Group(err) => return err.into(),
        NotRestored::Type(err) => return err.into(),
        NotRestored::Stream(RestoreError::Set(err @ SetStreamError::TooFewNodes { .. })) => {
            return Refusal::from(err).map_words(|words| format!("{words} (`--copies`, or `?copies=`)"));
        }
        NotRestored::Stream(RestoreError::Set(err)) => return err.into(),
        NotRestored::Stream(RestoreError::Malformed) => Reason::BadBody,
        NotRestored::Stream(RestoreError::NoSpace { .. }) => Reason::StreamFull,
        NotRestored::OtherVersion { .. } => Reason::TypeConflict,
        _ => Reason::StreamConflict,
    };
    Refusal::new(reason, err.to_string())
}
