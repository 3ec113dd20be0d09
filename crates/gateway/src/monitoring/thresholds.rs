//! `GET /v1/thresholds`, `PUT` and `DELETE /v1/thresholds/{id}`: the thresholds for metrics.
//!
//! A node checks only the metrics published on itself. A change applies to this node, or to the mesh.

use axum::body::Body;
use axum::response::Response;
use bellwether::Node;
use bellwether::audit::Change;
use bellwether::catalogue::Reason as Violation;
use bellwether::config::thresholds::check_labels;
use bellwether::metrics::{AddRuleError, Threshold, ThresholdReach, ThresholdRule, ThresholdScope};
use bellwether_delivery::{Reason, Refusal};
use bellwether_text::{excerpt, without_middle};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::body::read_json;
use crate::http::request::{Call, InPath, path_parameter, query_flag};
use crate::http::response::json;
use crate::routes::list_routes;

/// Maximum size of a rule: three texts of at most 128 bytes, up to six times as long when escaped, labels and numbers.
const RULE_BYTES: usize = 4096;
/// Type of the resource on `audit`.
const THRESHOLD: &str = "threshold";
/// The fields of [`ThresholdReach`]. A request may have them, so that a listed rule can be sent back.
const REACH: [&str; 4] = ["series", "missing", "too_old", "overridden"];

list_routes! {
    /// The thresholds that this node checks metrics against
    /// ?status boolean - add the scope of each rule, and what it matches; asks all nodes if the mesh has rules
    /// 200 ThresholdRule[] - all rules, sorted by id
    /// ThresholdRule = exactly {id? component?: text<128>, metric_name: text<128> (queue_depth), kind: 'min'|'max',
    ///   warning? critical? hysteresis?: number, sustained?: 1..3600, enabled?: boolean, labels?: {*: text},
    ///   scope?: 'node'|'config'|'mesh', series?: count, missing? too_old? overridden?: text[]}
    GET "/v1/thresholds" thresholds = list, errors BadQuery;

    /// Set a threshold on this node, or for the mesh
    /// A threshold of the node is stored, and ends when that of the mesh or of the configuration with its id changes.
    /// {id} text<128> - id of the rule
    /// ?mesh boolean - store it on all nodes; the same as the scope `mesh` in the body
    /// body ThresholdRule
    /// 200 ThresholdRule - the complete rule. For the mesh, it has the number of matching series, and the nodes that have not
    ///   confirmed it, or have a rule of their own with this id; `too_old` is always empty
    PUT "/v1/thresholds/{id}" put_threshold = put, needs Define, errors BadQuery NotStored TooManyThresholds UnknownType;

    /// Remove a threshold of this node, or else of the mesh, and end its alerts
    /// {id} text<128> - id of the rule
    /// ?mesh boolean - only that of the mesh
    /// 200 {id: text, removed: boolean, missing?: text[]} - removed; for the mesh, with the nodes that have not confirmed it
    DELETE "/v1/thresholds/{id}" delete_threshold = delete, errors BadQuery NotStored UnknownThreshold;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    status: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ChangeQuery {
    mesh: Option<String>,
}

/// The status is added only on request, because `ThresholdRule` refuses unknown fields when a client reads the list.
pub(crate) async fn list(Call { api, client, query }: Call<ListQuery>) -> Result<Response, Refusal> {
    client.may_look()?;
    let table = api.node.internals().metric_table();
    if query_flag("status", query.status.as_deref())? {
        let all = table.thresholds_with_reach().await;
        return Ok(json(&Vec::from_iter(
            all.iter().map(|(threshold, reach)| with_status(threshold, reach)),
        )));
    }
    let mut in_force = table.thresholds();
    in_force.dedup_by(|one, other| one.rule.id == other.rule.id);
    Ok(json(&Vec::from_iter(in_force.iter().map(|it| &it.rule))))
}

/// Adds a rule, or replaces the one with this id, and returns the complete rule.
pub(crate) async fn put(
    Call { api, client, query }: Call<ChangeQuery>,
    path: InPath,
    body: Body,
) -> Result<Response, Refusal> {
    let (id, is_for_mesh) = (path_parameter(path)?, query_flag("mesh", query.mesh.as_deref())?);
    let threshold = parse(id, read_json(body, RULE_BYTES).await?, is_for_mesh)?;
    let (id, is_for_mesh) = (&threshold.rule.id, threshold.scope == ThresholdScope::Mesh);
    let before = find(&api.node, id, is_for_mesh);
    // Another rule with this id, in whatever scope, would end its alerts.
    let known = api.node.internals().metric_table().thresholds();
    if known
        .iter()
        .any(|known| known.rule.id == *id && known.rule != threshold.rule)
    {
        client.may_administer().map_err(|denied| {
            Refusal::from(denied).map_words(|words| format!("there is another threshold with this id, and {words}"))
        })?;
    }
    api.node
        .internals()
        .metric_table()
        .set(threshold.clone())
        .map_err(|err| match err {
            AddRuleError::Full => Refusal::new(Reason::TooManyThresholds, err.to_string()),
            AddRuleError::Rule(err) => Refusal::violation(Violation::InvalidFields, &[], without_middle(err)),
        })?;
    client.audit(Change::between(
        THRESHOLD,
        id,
        &audited(before.as_ref()),
        &audited(Some(&threshold)),
    ));
    Ok(json(&match is_for_mesh {
        true => with_status(&threshold, &api.node.internals().metric_table().confirm(id).await),
        false => stored(&api.node).await.map(|()| json!(threshold.rule))?,
    }))
}

pub(crate) async fn delete(Call { api, client, query }: Call<ChangeQuery>, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let (id, is_for_mesh) = (path_parameter(path)?, query_flag("mesh", query.mesh.as_deref())?);
    let (table, before) = (api.node.internals().metric_table(), find(&api.node, &id, is_for_mesh));
    let scope = before.as_ref().map(|threshold| threshold.scope);
    match scope {
        Some(ThresholdScope::Mesh) => table.remove_from_mesh(&id),
        Some(_) => _ = api.node.remove_threshold(&id),
        None if !is_for_mesh && table.end_alerts_of(&id) => {}
        None => {
            let owner = if is_for_mesh {
                "the mesh".to_owned()
            } else {
                format!("node {}", api.node.id())
            };
            let words = format!(
                "{owner} has no threshold `{}`; GET /v1/thresholds lists those it has",
                excerpt(&id)
            );
            return Err(Refusal::new(Reason::UnknownThreshold, words));
        }
    }
    client.audit(Change::new(THRESHOLD, &id, "delete").values(&audited(before.as_ref()), &Value::Null));
    let mut answer = json!({"id": id, "removed": true});
    if scope == Some(ThresholdScope::Mesh) {
        answer["missing"] = json!(table.confirm(&id).await.missing);
    } else {
        stored(&api.node).await?;
    }
    Ok(json(&answer))
}

/// Waits until the node's own thresholds are on its disk.
async fn stored(node: &Node) -> Result<(), Refusal> {
    node.internals().metric_table().stored().await.map_err(|why| {
        let words = format!("the change is in force, but not on disk, so a restart may undo it: {why}");
        Refusal::new(Reason::NotStored, words)
    })
}

/// The threshold of the mesh, or else the threshold that is in force at this node.
fn find(node: &Node, id: &str, is_of_mesh: bool) -> Option<Threshold> {
    let mut all = node.internals().metric_table().thresholds().into_iter();
    all.find(|it| it.rule.id == id && (!is_of_mesh || it.scope == ThresholdScope::Mesh))
}

fn audited(threshold: Option<&Threshold>) -> Value {
    let mut audited = threshold.map(|it| json!(it.rule)).unwrap_or_default();
    if threshold.is_some_and(|it| it.scope == ThresholdScope::Mesh) {
        audited["scope"] = json!(ThresholdScope::Mesh);
    }
    audited
}

fn with_status(threshold: &Threshold, reach: &ThresholdReach) -> Value {
    let mut fields = json!(threshold.rule);
    let reach = json!(reach);
    fields["scope"] = json!(threshold.scope);
    for name in REACH {
        fields[name] = reach[name].clone();
    }
    fields
}

/// Parses a rule. Its `id` may be missing but must not differ from that in the path.
fn parse(id: String, rule: Value, is_for_mesh: bool) -> Result<Threshold, Refusal> {
    let Value::Object(mut rule) = rule else {
        let words =
            "a threshold is a JSON object such as {\"metric_name\":\"queue_depth\",\"kind\":\"max\",\"warning\":100}";
        return Err(Refusal::violation(Violation::InvalidPayload, &[], words));
    };
    let id_in_body = rule.insert("id".to_owned(), id.clone().into());
    if id_in_body.is_some_and(|id_in_body| id_in_body != id) {
        let words = "the `id` in the body differs from that in the path; leave it out";
        return Err(Refusal::violation(Violation::InvalidFields, &["id"], words));
    }
    let invalid = |err: serde_json::Error| {
        let mut words = format!("this is not a valid threshold: {}", without_middle(&err));
        if err.to_string().starts_with("unknown field") {
            words += &format!(", `scope`, `{}`", REACH.join("`, `"));
        }
        Refusal::violation(Violation::InvalidPayload, &[], words)
    };
    let labels = Option::deserialize(rule.remove("labels").unwrap_or_default()).map_err(|_| {
        let words = "`labels` is an object of texts, such as {\"queue\":\"mail\"}";
        Refusal::violation(Violation::InvalidFields, &["labels"], words)
    })?;
    let labels = labels.unwrap_or_default();
    check_labels(&labels).map_err(|err| Refusal::violation(Violation::InvalidFields, &["labels"], err.to_string()))?;
    let given = Option::<ThresholdScope>::deserialize(rule.remove("scope").unwrap_or_default()).map_err(invalid)?;
    let scope = if is_for_mesh || given == Some(ThresholdScope::Mesh) {
        ThresholdScope::Mesh
    } else {
        ThresholdScope::Node
    };
    rule.retain(|name, _| !REACH.contains(&name.as_str()));
    let rule = serde_json::from_value(rule.into()).map_err(invalid)?;
    let rule = ThresholdRule { labels, ..rule };
    Ok(Threshold { rule, scope })
}
