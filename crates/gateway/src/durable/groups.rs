//! `/v1/groups`: the work groups of the mesh, with their settings and their state.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::Response;
use bellwether::audit::Change;
use bellwether::streams::StreamSettings;
use bellwether::work::{GroupBegin, GroupError, GroupFigures, GroupName, GroupSettings};
use bellwether::{Node, NodeId};
use bellwether_access::covers_all;
use bellwether_delivery::{Refusal, check_has_own_settings, may_affect_endpoint, may_receive_all, pattern_warning};
use bellwether_delivery::{Selecting, may_define, may_replace};
use bellwether_text::quantity::Unit;
use bellwether_text::without_middle;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

use crate::durable::streams;
use crate::durable::work::parse_wait;
use crate::http::body::read_json;
use crate::http::request::{Call, InPath, path_parameter};
use crate::http::response::{json, json_of_set};
use crate::routes::list_routes;

/// Maximum size of a group's settings: 256 patterns of 240 bytes, escaped.
const SETTINGS_BYTES: usize = 512 * 1024;
/// Maximum size of the place to rewind to, as JSON.
const REWIND_BYTES: usize = 4096;
/// Type of the resource on `audit`.
pub(crate) const GROUP: &str = "work_group";

/// The settings, as they are written.
const SETTINGS: [&str; 13] = [
    "instance",
    "patterns",
    "stream",
    "after",
    "newest_through",
    "begin",
    "ack_wait_ms",
    "later_ack_waits_ms",
    "paused_until",
    "max_deliveries",
    "max_unacknowledged",
    "retry_delays_ms",
    "order_by",
];

/// Line for all routes of a group.
pub(crate) const GROUP_NAME: &str = " {group} text<64> (billing) - letters, digits, `_` and `-`";

list_routes! {
    /// The work groups, with their state in the whole mesh
    /// 200 Group[] - all groups, by name
    /// Group = {group: text, instance: Instance, patterns missing: text[], begin: text (now), created_by changed_by: text|null,
    ///   stream?: text, after? newest_through?: count,
    ///   ack_wait_ms max_deliveries max_unacknowledged: count, retry_delays_ms? later_ack_waits_ms?: count[], paused_until?: time, order_by?: text (level:2),
    ///   pending unacknowledged acknowledged redelivered dead deleted workers: count, oldest: time|null,
    ///   dead_kept?: count, dead_open?: count, retention_used: number|null, progress?: GroupProgress, warning?: text}
    /// GroupFigures = {pending unacknowledged acknowledged redelivered dead deleted workers: count, oldest: time|null,
    ///   dead_kept?: count, dead_open?: count, retention_used: number|null, progress?: GroupProgress}
    /// GroupProgress = {done handed_out deliveries again: count}
    GET "/v1/groups" groups = list, errors BadQuery;

    /// One work group
    /// 200 Group - its settings and state
    GET "/v1/groups/{group}" group = one, with GROUP_NAME, errors BadQuery BadField UnknownGroup;

    /// Create a work group, or replace its settings
    /// What `GET` returns can be sent back: the state in it is ignored. A group of a `stream` needs no `instance` and no
    /// `patterns`.
    /// `later_ack_waits_ms` lists how long a worker has to answer the second and each later delivery of a job.
    /// `newest_through` skips the stream's messages up to that number, except for the newest of each topic. The answer
    /// has a `warning` if a new group is only in memory.
    /// body {instance?: Instance, patterns?: text (orders:*)[], stream?: text (orders)|null, after? newest_through?: count|null, begin?: text (earliest), ack_wait_ms?: count|text (30s),
    ///   max_deliveries? max_unacknowledged?: count, retry_delays_ms? later_ack_waits_ms?: (count|text (30s))[],
    ///   paused_until?: time|null, order_by?: text (level:2)|null}
    /// 200 Group - the group as it is now
    /// 201 Group - the new group
    PUT "/v1/groups/{group}" put_group = put, needs Define, with GROUP_NAME,
        errors BadQuery UnknownGroup UnknownStream OtherGroup TooManyGroups Stopping;

    /// Delete a work group
    /// 200 {group: text, removed: boolean} - deleted; its workers end
    DELETE "/v1/groups/{group}" delete_group = delete, with GROUP_NAME, errors BadQuery BadField UnknownGroup OtherGroup;

    /// Wait until a work group is done with a message of its stream
    /// A program that has appended the message can then read what the workers have made of it.
    /// ?number count (4711) - the number of the message
    /// ?through count (4711) - in place of `number`: all messages up to this number
    /// ?wait text (5s) - how long to wait: seconds, or a duration, up to 30 s; default: 0
    /// 200 {group: text, outcome: 'done'|'dead'|'open'} - `dead`: a message has become a dead letter; `open`: the time is
    ///   over
    GET "/v1/groups/{group}/outcome" group_outcome = outcome, is for_programs, with GROUP_NAME,
        errors BadField UnknownGroup OtherGroup HomeAway;

    /// Hand out everything again from a place on, also what is done
    /// body exactly {begin: text (time:2026-01-01T00:00:00Z)}
    /// 200 Group - the group as it is now
    POST "/v1/groups/{group}/rewind" rewind_group = rewind, needs Administer, with GROUP_NAME, errors BadQuery UnknownGroup OtherGroup;
}

/// A group with its state in the whole mesh.
#[derive(Debug, Serialize)]
struct GroupView {
    group: GroupName,
    #[serde(flatten)]
    settings: GroupSettings,
    #[serde(flatten)]
    metrics: GroupFigures,
    /// The node that has created or rewound it.
    created_by: Option<NodeId>,
    /// The node that has made the last change to its definition.
    changed_by: Option<NodeId>,
    /// Nodes that have not answered: their messages are not counted.
    missing: Vec<NodeId>,
    /// About patterns that match next to nothing, when they are set; about an instance in memory, when it is created.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

impl GroupView {
    /// `None` if the group was deleted meanwhile.
    async fn of(node: &Node, group: GroupName, settings: GroupSettings) -> Option<Self> {
        let (metrics, missing) = node.mesh_group_figures(&group).await.ok()?;
        let (created_by, changed_by) = node.internals().group_authors(&group).unzip();
        Some(Self {
            created_by,
            changed_by,
            group,
            settings,
            metrics,
            missing,
            warning: None,
        })
    }

    async fn find(node: &Node, name: &GroupName) -> Result<Self, Refusal> {
        let view = match node.group(name) {
            Some(settings) => Self::of(node, name.clone(), settings).await,
            None => None,
        };
        view.ok_or_else(|| unknown(name))
    }
}

/// The refusal if no group has this name.
pub(crate) fn unknown(name: &GroupName) -> Refusal {
    GroupError::Unknown { name: name.clone() }.into()
}

/// The name of a group in a path.
pub(crate) fn parse_name(path: InPath) -> Result<GroupName, Refusal> {
    let name = path_parameter(path)?;
    GroupName::new(&name).map_err(Refusal::bad_field)
}

pub(crate) async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    // Together, since each may wait for a node that does not answer.
    let mut asking = JoinSet::new();
    for (name, settings) in api.node.groups() {
        let node = api.node.clone();
        asking.spawn(async move { GroupView::of(&node, name, settings).await });
    }
    let views = asking.join_all().await.into_iter().flatten();
    let views: BTreeMap<GroupName, GroupView> = views.map(|view| (view.group.clone(), view)).collect();
    Ok(json(&views.values().collect::<Vec<_>>()))
}

pub(crate) async fn one(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&GroupView::find(&api.node, &parse_name(path)?).await?))
}

pub(crate) async fn put(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    let name = parse_name(path)?;
    check_has_own_settings(&name)?;
    let mut body = read_json(body, SETTINGS_BYTES).await?;
    let stream = add_of_stream(&api.node, &mut body).await?;
    let instance = stream.as_ref().map(|stream| stream.instance);
    let settings = parse_settings(&name, body)?;
    if let Some(instance) = instance.filter(|instance| *instance != settings.instance) {
        let words = format!("the stream is in `{instance}`: leave `instance` out");
        return Err(Refusal::bad_field(words));
    }
    let warning = pattern_warning(&settings.patterns);
    let present = api.node.group(&name);
    // A group without patterns has all messages of its stream.
    let of_stream = stream.as_ref().filter(|_| settings.patterns.is_empty());
    let patterns = of_stream.map_or(&settings.patterns, |stream| &stream.patterns);
    let selecting = present
        .as_ref()
        .map(|group| Selecting::Group(group.instance, &group.patterns));
    may_define(&client, Selecting::Group(settings.instance, patterns), selecting)?;
    let mut in_force = settings.clone();
    if stream
        .as_ref()
        .is_some_and(|stream| covers_all(stream.instance, patterns, &stream.patterns))
    {
        in_force.patterns.clear();
    }
    may_replace(&client, &in_force, present.as_ref())?;
    let before = json!(present);
    let is_new = api.node.set_group(&name, settings)?;
    tracing::info!(group = %name, by = client.name(), is_new, "a client has set a work group");
    client.audit(Change::between(
        GROUP,
        name.as_str(),
        &before,
        &json!(api.node.group(&name)),
    ));
    let view = GroupView::find(&api.node, &name).await?;
    Ok(json_of_set(is_new, &GroupView { warning, ..view }))
}

pub(crate) async fn delete(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = parse_name(path)?;
    may_affect_endpoint(client.caller(), &name)?;
    let before = api.node.group(&name);
    if before.as_ref().is_some_and(|settings| settings.is_step) {
        return Err(GroupError::OfProcess { name }.into());
    }
    if !api.node.delete_group(&name) {
        return Err(unknown(&name));
    }
    tracing::info!(group = %name, by = client.name(), "a client has deleted a work group");
    client.audit(Change::between(GROUP, name.as_str(), &json!(before), &Value::Null));
    Ok(json(&json!({"group": name.as_str(), "removed": true})))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OutcomeQuery {
    number: Option<u64>,
    through: Option<u64>,
    wait: Option<String>,
}

/// Waits until a group is done with messages of its stream.
pub(crate) async fn outcome(
    Call { api, client, query }: Call<OutcomeQuery>,
    path: InPath,
) -> Result<Response, Refusal> {
    let (name, node) = (parse_name(path)?, &api.node);
    // A program that reads the events need not see the state of the mesh.
    client.may_look().map_err(Refusal::from).or_else(|denied| {
        let settings = node.group(&name).ok_or_else(|| denied.clone())?;
        may_receive_all(client.caller(), settings.instance, &settings.patterns).map_err(|_| denied)
    })?;
    let wait = query.wait.as_deref().map(parse_wait).transpose()?.unwrap_or_default();
    let outcome = match (query.number, query.through) {
        (Some(number @ 1..), None) => node.outcome(&name, number, wait).await?,
        (None, Some(number)) => node.internals().outcome_through(&name, number, wait).await?,
        _ => {
            let words = "name either the `number` of a message, from 1 on, or all messages `through` a number";
            return Err(Refusal::bad_query(words));
        }
    };
    Ok(json(&json!({"group": name.as_str(), "outcome": outcome})))
}

/// Hands out all messages from a position on again, including those that are done.
pub(crate) async fn rewind(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Rewind {
        begin: GroupBegin,
    }

    let name = parse_name(path)?;
    may_affect_endpoint(client.caller(), &name)?;
    let Rewind { begin } = read_json(body, REWIND_BYTES).await?;
    let before = json!(api.node.group(&name));
    api.node.rewind_group(&name, begin)?;
    tracing::info!(group = %name, by = client.name(), %begin, "a client has rewound a work group");
    let change = Change::new(GROUP, name.as_str(), "rewind").details(json!({"begin": begin}));
    client.audit(change.values(&before, &json!(api.node.group(&name))));
    Ok(json(&GroupView::find(&api.node, &name).await?))
}

/// Adds what a group of a stream may leave out. Returns the instance of the stream.
async fn add_of_stream(node: &Node, body: &mut Value) -> Result<Option<StreamSettings>, Refusal> {
    let Some(Value::String(stream)) = body.get("stream") else {
        return Ok(None);
    };
    // Another node may have created it just now.
    let stream = node.streams().find(&streams::parse_name(stream)?).await?;
    let instance = stream.settings.instance;
    if let Value::Object(fields) = body {
        fields.entry("instance").or_insert_with(|| json!(instance));
        fields.entry("patterns").or_insert_with(|| json!([]));
    }
    Ok(Some(stream.settings))
}

/// Parses the settings of a group. Durations may be numbers of milliseconds, or have a unit. What `GET` and `PUT`
/// return beside the settings is ignored, so that a client can change the answer and send it back.
fn parse_settings(name: &GroupName, body: Value) -> Result<GroupSettings, Refusal> {
    let Value::Object(mut fields) = body else {
        let words = "a group is a JSON object such as {\"instance\":\"events\",\"patterns\":[\"orders:*\"]}";
        return Err(Refusal::bad_field(words));
    };
    streams::check_name(&fields, "group", name.as_str())?;
    fields.remove("group");
    let state = serde_json::to_value(GroupFigures::default()).unwrap_or_default();
    fields.retain(|field, _| {
        ![
            "created_by",
            "changed_by",
            "missing",
            "warning",
            "progress",
            "dead_kept",
            "dead_open",
        ]
        .contains(&field.as_str())
            && state.get(field).is_none()
    });
    streams::check_known(&fields, "group", &SETTINGS)?;
    parse_durations(&mut fields).map_err(Refusal::bad_field)?;
    serde_json::from_value(fields.into()).map_err(|err| Refusal::bad_field(without_middle(err)))
}

fn parse_durations(fields: &mut Map<String, Value>) -> Result<(), String> {
    let in_ms = |field: &str, value: &mut Value| match value {
        Value::String(text) => match Unit::Milliseconds.parse(text) {
            Some(ms) => {
                *value = ms.into();
                Ok(())
            }
            None => Err(format!("`{field}` must be {}", Unit::Milliseconds.expected())),
        },
        _ => Ok(()),
    };
    if let Some(wait) = fields.get_mut("ack_wait_ms") {
        in_ms("ack_wait_ms", wait)?;
    }
    for field in ["retry_delays_ms", "later_ack_waits_ms"] {
        if let Some(Value::Array(times)) = fields.get_mut(field) {
            times.iter_mut().try_for_each(|time| in_ms(field, time))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn parse(body: Value) -> Result<GroupSettings, String> {
        let name = GroupName::new("mail").unwrap();
        parse_settings(&name, body).map_err(|err| err.words().to_owned())
    }

    #[test]
    fn what_get_returns_can_be_sent_back() {
        let mut settings = parse(json!({
            "instance": "events", "patterns": ["orders:*"], "ack_wait_ms": "1m", "retry_delays_ms": ["1s", 2000],
            "order_by": "level:2",
        }))
        .unwrap();
        assert_eq!(settings.ack_wait, Duration::from_secs(60));
        assert_eq!(settings.retry_delays, [1, 2].map(Duration::from_secs));
        settings.max_deliveries = 7;
        let view = GroupView {
            created_by: None,
            changed_by: None,
            group: GroupName::new("mail").unwrap(),
            settings: settings.clone(),
            metrics: GroupFigures::default(),
            missing: Vec::new(),
            warning: Some("about a pattern".to_owned()),
        };
        let view = serde_json::to_value(view).unwrap();
        assert_eq!((&view["pending"], &view["max_deliveries"]), (&0.into(), &7.into()));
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
            (with("group", json!("other")), "differs"),
            (with("ack_wait", json!(5)), "no setting `ack_wait`; it has instance"),
            (with("ack_wait_ms", json!("soon")), "such as 500ms, 10s or 2m"),
            (with("order_by", json!("topic")), "level:N"),
            (with("begin", json!("live")), "earliest"),
        ] {
            assert!(err.contains(expected), "{err}");
        }
    }
}
