//! `GET /v1/alerts`, `GET /v1/alerts/{alert_id}` and `POST /v1/alerts/{alert_id}/acknowledge`: the alerts of the mesh.
//!
//! A node knows the alerts of the whole mesh once its integration has been enabled. An acknowledgement is an ordinary
//! message that takes effect on every node.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use bellwether::Instance;
use bellwether::alerts::{AlertState, AlertView, Alerts, MAX_ALERT_ID_BYTES, Paging, Verdict};
use bellwether::catalogue::Reason as Violation;
use bellwether::catalogue::alert::severity_topics;
use bellwether::catalogue::families::alerts::AlertAck;
use bellwether_access::Caller;
use bellwether_delivery::{Reason, Refusal};
use bellwether_message::Severity;
use bellwether_message::views::Selector;
use bellwether_outside::Notification;
use bellwether_problems::{Check, Kind};
use bellwether_text::excerpt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::Api;
use crate::http::body::{parse_json, read_payload};
use crate::http::request::{Call, InPath, path_parameter};
use crate::http::response::{incomplete_if, json};
use crate::monitoring::services::{hide_output, items, may_receive_alert};
use crate::routes::list_routes;

/// The topic of acknowledgements.
pub(crate) const ACKNOWLEDGEMENTS: &str = "acknowledgements";
const NOT_RESOLVED: &str =
    "it is only acknowledged: a resolution makes the mesh forget the node, and so needs the permission `administer`";

list_routes! {
    /// The alerts of the mesh, most severe first
    /// If the client is denied some that are not cleared, the answer has the header `Bellwether-Incomplete`.
    /// ?state 'open'|'acknowledged'|'cleared'|'all' - default: open
    /// ?hosts text (web-7) - only the alerts about these hosts, separated by commas
    /// 200 Alert[] - the alerts in this state; `silenced` has the id of a silence for each silenced node
    /// Alert = {alert_id key severity title source node reporter: text, context: object, raised_at last_seen: time,
    ///   nodes: {node title: text, recovered: boolean, context: object}[],
    ///   count: count, state: 'open'|'acknowledged'|'cleared', level: 'level1'|'level2'|'level3',
    ///   acknowledged_by ack_note resolution: text|null, requires_ack: boolean, silenced?: {*: text}, hint?: text,
    ///   notifications?: {recipient notice status: text, nodes: text[], attempts: count, error_reason: text|null,
    ///   timestamp: time}[]}
    GET "/v1/alerts" alerts = list;

    /// One alert
    /// {alert_id} AlertId - id of the alert or of a repetition, or its key
    /// 200 Alert - the alert
    GET "/v1/alerts/{alert_id}" alert = one, errors BadQuery UnknownAlert;

    /// Acknowledge an alert on every node
    /// Without `by`, the name in the client's token is taken.
    /// {alert_id} AlertId - id or key of the alert
    /// body exactly {by?: text (ops), note? resolution?: text|null}
    /// 200 Alert - the acknowledged alert; after a resolution, `hint` says whether it can open again
    /// 202 {alert_id acknowledged_by: text, ack_note resolution: text|null, known: boolean} - published; this node does
    ///   not know the alert yet, or the client may not read it
    POST "/v1/alerts/{alert_id}/acknowledge" acknowledge = acknowledge, needs OfPath, errors BadQuery UnknownType Stopping;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AlertsQuery {
    #[serde(default)]
    state: StateFilter,
    hosts: Option<String>,
}

/// The filter by state.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StateFilter {
    #[default]
    Open,
    Acknowledged,
    Cleared,
    All,
}

impl StateFilter {
    /// The matching alerts: open, then acknowledged, then cleared ones; within each state the most severe first, then
    /// the latest.
    fn select(self, alerts: &Alerts) -> Vec<AlertView> {
        let state = match self {
            Self::Open => return alerts.open(),
            Self::Acknowledged => Some(AlertState::Acknowledged),
            Self::Cleared => Some(AlertState::Cleared),
            Self::All => None,
        };
        let mut found = alerts.all();
        found.retain(|alert| state.is_none_or(|state| alert.state == state));
        found.sort_by_key(|alert| {
            let rank = match alert.state {
                AlertState::Open => 0,
                AlertState::Acknowledged => 1,
                AlertState::Cleared => 2,
            };
            (rank, std::cmp::Reverse((alert.severity, alert.last_seen)))
        });
        found
    }
}

/// Lists the alerts in one state, or all that the node remembers.
pub(crate) async fn list(Call { api, client, query }: Call<AlertsQuery>) -> Result<Response, Refusal> {
    client.may_look()?;
    let (alerts, mut wanted) = (api.node.alerts(), Selector::default());
    wanted.hosts = items("hosts", query.hosts.as_deref(), "web-1,web-2")?;
    let mut views = query.state.select(&alerts);
    if !wanted.is_empty() {
        // As a route for these hosts does, which also takes the loss of several hosts.
        let paging = alerts.paging();
        views.retain(|alert| {
            alert
                .nodes
                .iter()
                .any(|node| paging.verdict(alert, node, &wanted) != Verdict::NotRouted)
        });
    }
    let (seen, hidden): (Vec<_>, Vec<_>) = views.into_iter().partition(|alert| may_see(&client, alert));
    let rows = rows(&alerts, seen, client.caller()).into_iter();
    let response = json(&Vec::from_iter(rows.map(|row| row.with_notifications(&api))));
    let lacks_alerts = hidden.iter().any(|alert| alert.state != AlertState::Cleared);
    Ok(incomplete_if(lacks_alerts, response))
}

/// Returns one alert by its id, or by the id of a repetition.
pub(crate) async fn one(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    let alert_id = path_parameter(path)?;
    match api.node.alerts().one(&alert_id).filter(|alert| may_see(&client, alert)) {
        Some(alert) => Ok(json(
            &AlertRow::new(alert, &api.node.alerts().paging(), client.caller()).with_notifications(&api),
        )),
        None => {
            let words = format!(
                "this node knows no alert `{}`; GET /v1/alerts?state=all lists those it knows",
                excerpt(&alert_id)
            );
            Err(Refusal::new(Reason::UnknownAlert, words))
        }
    }
}

/// Publishes an acknowledgement, which takes effect on every node.
pub(crate) async fn acknowledge(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    client.may_publish(Instance::Alerts, ACKNOWLEDGEMENTS)?;
    let alert_id = path_parameter(path)?;
    if alert_id.len() > MAX_ALERT_ID_BYTES {
        let words = format!(
            "the id of an alert has at most {MAX_ALERT_ID_BYTES} bytes, not {}",
            alert_id.len()
        );
        return Err(Refusal::violation(Violation::InvalidFields, &["alert_id"], words));
    }
    let body = read_payload(body, api.node.max_payload_bytes(Instance::Alerts)).await?;
    client.spend(body.len())?;
    let mut ack = Acknowledgement::parse(parse_json(&body)?, client.token_name())?;
    let alerts = api.node.alerts();
    let (mut message, mut hint) = (AlertAck::new(&*alert_id, &*ack.by), None);
    message.resolution = ack.resolution.clone();
    if ack.resolution.is_some() && !client.has_administer_permission() {
        // As `check_resolution` does, but the request still acknowledges a `node_failure`.
        if alerts.is_node_failure(&alert_id) == Some(true) {
            message.resolution = None;
            ack.note = ack.note.or(ack.resolution.take());
            let of_account = client.refusal_of_account("make the mesh forget a node");
            hint = Some(of_account.map_or(NOT_RESOLVED.to_owned(), |words| {
                format!("it is only acknowledged: {words}")
            }));
        }
        message.proposed_resolution = ack.resolution.clone();
    }
    message.ack_note = ack.note.clone();
    alerts.publish_acknowledgement(message)?;
    api.node.all_stored(Instance::Alerts).await?;
    let resolved = || alerts.unlisted(&alert_id).filter(|alert| alert.resolution.is_some());
    let may_read = |alert: &AlertView| {
        let topic = format!("system_alerts:{}", alert.severity);
        (client.has_look_permission() || client.may_receive(Instance::Alerts, &topic)) && may_see(&client, alert)
    };
    let alert = alerts.one(&alert_id).or_else(resolved);
    let is_known = alert.is_some();
    Ok(match alert.filter(may_read) {
        Some(alert) => json(&Acknowledged {
            hint: hint.or_else(|| alert.resolution.as_ref().and_then(|_| alert.after_resolution())),
            alert: AlertRow::new(alert, &alerts.paging(), client.caller()).with_notifications(&api),
        }),
        None => {
            let mut response = json(&json!({
                "alert_id": alert_id, "acknowledged_by": ack.by, "ack_note": ack.note, "resolution": ack.resolution,
                "known": is_known,
            }));
            *response.status_mut() = StatusCode::ACCEPTED;
            response
        }
    })
}

/// Whether the denials of a client leave it an alert. An alert does not keep its topic. Only that of a node's own alert is
/// known, so any denial on `alerts` hides the alerts of programs.
pub(crate) fn may_see(caller: &Caller, alert: &AlertView) -> bool {
    let is_denied = |topic: &str| caller.is_denied(Instance::Alerts, topic);
    match Kind::of_alert(&alert.key, alert.node.as_str(), &alert.context) {
        // It names the service or subscription, with its hosts and details.
        Some(kind)
            if matches!(kind.row().check, Check::Services | Check::Subscriptions)
                && caller.has_denials(Instance::Health) =>
        {
            may_receive_alert(caller, kind, alert)
        }
        _ if !caller.has_denials(Instance::Alerts) => true,
        None => false,
        Some(kind) => {
            let mut topics = Severity::ALL.into_iter().zip(severity_topics());
            !is_denied(kind.name()) && !topics.any(|(severity, topic)| severity == alert.severity && is_denied(&topic))
        }
    }
}

/// Whether some alerts may be hidden from a client. Then it does not get their titles as the problems of members either.
pub(crate) fn may_hide_some(caller: &Caller) -> bool {
    caller.has_denials(Instance::Alerts) || caller.has_denials(Instance::Health)
}

/// An alert as clients get it, with what the silences and the on-call services know about it.
#[derive(Debug, Serialize)]
pub(crate) struct AlertRow {
    #[serde(flatten)]
    alert: AlertView,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    silenced: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notifications: Vec<Notification>,
}

impl AlertRow {
    fn new(mut alert: AlertView, paging: &Paging, caller: &Caller) -> Self {
        hide_output(caller, &mut alert);
        Self {
            silenced: paging.silenced(&alert),
            notifications: Vec::new(),
            alert,
        }
    }

    fn with_notifications(mut self, api: &Api) -> Self {
        if let Some(endpoints) = &api.endpoints {
            self.notifications = endpoints.notifications(&self.alert.alert_id);
        }
        self
    }
}

pub(crate) fn rows(alerts: &Alerts, views: Vec<AlertView>, caller: &Caller) -> Vec<AlertRow> {
    let paging = alerts.paging();
    views
        .into_iter()
        .map(|alert| AlertRow::new(alert, &paging, caller))
        .collect()
}

/// The answer to an acknowledgement.
#[derive(Debug, Serialize)]
struct Acknowledged {
    #[serde(flatten)]
    alert: AlertRow,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
}

/// The fields of an acknowledgement.
const FIELDS: [&str; 3] = ["by", "note", "resolution"];

/// An acknowledgement as the client sends it.
struct Acknowledgement {
    by: String,
    note: Option<String>,
    resolution: Option<String>,
}

impl Acknowledgement {
    /// Parses `{"by","note","resolution"}`; only `by` is needed, and only without a token. Null counts as missing.
    fn parse(fields: Value, token_name: Option<&str>) -> Result<Self, Refusal> {
        let Value::Object(mut fields) = fields else {
            let words = "an acknowledgement is a JSON object such as {\"by\":\"ops\",\"note\":\"looking\"}";
            return Err(Refusal::violation(Violation::InvalidPayload, &[], words));
        };
        let is_wrong = |name: &&str| !matches!(fields.get(*name), None | Some(Value::Null | Value::String(_)));
        let wrong: Vec<&'static str> = FIELDS.into_iter().filter(is_wrong).collect();
        if let Some(first) = wrong.first() {
            let words = format!("`{first}` must be text");
            return Err(Refusal::violation(Violation::InvalidFields, &wrong, words));
        }
        if let Some(unexpected) = fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
            let words = format!(
                "an acknowledgement has no field `{}`; it has by, note and resolution",
                excerpt(unexpected)
            );
            return Err(Refusal::violation(Violation::InvalidPayload, &[], words));
        }
        let [by, note, resolution] = FIELDS.map(|name| match fields.remove(name) {
            Some(Value::String(text)) => Some(text),
            _ => None,
        });
        match by.or_else(|| token_name.map(str::to_owned)) {
            Some(by) if !by.trim().is_empty() => Ok(Self { by, note, resolution }),
            Some(_) => {
                let words = "`by` must name the person who acknowledges the alert; it is empty";
                Err(Refusal::violation(Violation::InvalidFields, &["by"], words))
            }
            None => {
                let words = "`by` is missing; give the name of the person or program that acknowledges the alert";
                Err(Refusal::violation(Violation::MissingFields, &["by"], words))
            }
        }
    }
}
