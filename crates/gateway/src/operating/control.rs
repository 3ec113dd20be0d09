//! `POST /v1/reload`, `/v1/drain` and `/v1/leave`: requests to reload or stop the node; `GET /v1/stopping`:
//! progress of a stop; `DELETE /v1/members/{node}` and `/v1/members?down`: forget other nodes.
//!
//! The gateway only forwards the requests. The program that runs the node carries them out and reports the result.

use std::time::Duration;

use axum::response::Response;
use bellwether::NodeId;
use bellwether::audit::Change;
use bellwether::members::{Fate, ForgetError, Kept, RetireError};
use bellwether::streams::StreamName;
use bellwether_delivery::{Reason, Refusal};
use bellwether_message::ZoneName;
use bellwether_message::views::CheckRun;
use bellwether_text::{quantity, with_causes};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot, watch};

use crate::api::Api;
use crate::http::client::Client;
use crate::http::request::{Call, InPath, path_parameter, query_flag};
use crate::http::response::json;
use crate::routes::list_routes;

/// Maximum number of requests waiting to be carried out. Further requests are refused.
const MAX_WAITING_REQUESTS: usize = 16;
/// Longest absence that a node can announce.
const MAX_ABSENCE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

list_routes! {
    /// Reload the configuration and apply everything that needs no restart
    /// Same as SIGHUP. If the configuration is invalid, nothing changes. Simultaneous requests are queued.
    /// 200 {changed needs_restart: text (access)[], unchanged: count} - settings that apply now, those that apply after
    ///   a restart, and the number of unchanged ones
    POST "/v1/reload" reload = reload, errors BadQuery BadConfiguration NotControlled Stopping;

    /// Hand over all messages and stop
    /// Same as SIGTERM: NATS clients are sent to other nodes, publishes are refused, streams with copies are made
    /// independent of this node, peers confirm the remaining messages within the drain time, and the process exits. The
    /// answer comes when that is done.
    /// ?for text (2h) - the node will be back within this time, up to a year; until then its absence raises no warning.
    ///   Default: 10m
    /// ?all boolean - stop all nodes of the mesh, and move no stream
    /// 200 Stopped - stopped
    /// Stopped = {unconfirmed: text (b)[], lost?: count, left_behind?: Kept[], copies_cut_short?: text (orders)[],
    ///   still_running?: text (b)[]}
    POST "/v1/drain" drain = drain, errors BadQuery NotControlled Stopping;

    /// Leave the mesh at once and stop
    /// Does not wait for clients, and at most one second for peers; with `forget`, up to the drain time.
    /// ?forget boolean - retire: first pass streams and copies to other nodes, and wait while jobs get done. Then the node
    ///   and its members forget each other. If the request is aborted, the node goes on running.
    /// ?force boolean - with `forget`: take along what cannot be passed on
    /// 200 Stopped - stopped
    POST "/v1/leave" leave = leave, errors BadQuery CannotRetire NotControlled NotStored Stopping;

    /// Whether the node may retire, and what would move
    /// While it retires, this is what is left.
    /// 200 {may_go: boolean, kept: Kept[]} - all that the node keeps, and the mesh would miss
    /// Kept = {kind: 'stream'|'copy'|'feed_copy'|'jobs'|'dead_letters'|'delayed'|'messages', name: text (orders),
    ///   count: count, fate: 'moves'|'waits'|'blocks'|'stays', words: text (the stream orders moves to another node)}
    GET "/v1/leave" check_leave = check_leave, errors BadQuery;

    /// Forget a member that has stopped or is down
    /// Its copies of streams are replaced at once, and the alerts about it end. Work that only it had raises `work_lost`.
    /// {node} text (web7) - name of the member
    /// 200 {node: text, home_of: text[], left_behind?: Kept[]} - forgotten; the streams that only it can serve, and its work
    DELETE "/v1/members/{node}" forget_member = forget, errors BadQuery UnknownMember MemberRuns;

    /// Forget all members of this zone that are down, or another zone
    /// With `down`, members that have stopped cleanly stay, and ephemeral members need no forgetting.
    /// ?down boolean - the members of this zone that are down
    /// ?force boolean - with `down`: also if this node reaches no other, or more members are down than run
    /// ?zone text (nyc1) - instead of `down`: a zone that has stopped or is unreachable, with all its hosts
    /// 200 {forgotten: {node: text, home_of: text[], left_behind?: Kept[]}[]} - each with the streams that only it can
    ///   serve, and its work
    DELETE "/v1/members" forget_members = forget_down, errors BadQuery UnknownMember MemberRuns;

    /// Progress of a stop
    /// 200 {stage: 'running'|'telling_clients'|'handing_over'|'stopped', to? unconfirmed?: text (b)[]} - the stage, and
    ///   the nodes that have not confirmed everything
    GET "/v1/stopping" stopping = stage, errors BadQuery;
}

/// A request to reload or stop the node, from an authorized client.
#[derive(Debug)]
#[non_exhaustive]
pub enum ControlRequest {
    /// Reload the configuration.
    Reload {
        /// Name of the client.
        by: String,
        /// Receives the result, or the error in the configuration.
        reply: oneshot::Sender<Result<Reloaded, String>>,
    },
    /// Stop the node.
    Stop(Stop),
    /// Run the checks with these names once, or all checks. The reply has the results, or a name that no check has.
    #[doc(hidden)]
    RunChecks {
        names: Vec<String>,
        reply: oneshot::Sender<Result<Vec<CheckRun>, String>>,
    },
}

/// How to stop a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// Send clients to other nodes and hand over all messages first.
    Drain,
    /// Stop at once, and hand over only messages that peers confirm within a second; after a retirement, within the drain time.
    Leave,
}

/// The result of a reload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Reloaded {
    /// Keys of the settings that have changed and apply now.
    pub changed: Vec<String>,
    /// Keys of the settings that apply after a restart.
    pub needs_restart: Vec<String>,
    /// Number of unchanged settings.
    pub unchanged: usize,
}

/// The progress of a stop.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(tag = "stage", rename_all = "snake_case")]
pub enum Stage {
    /// The node is not stopping.
    #[default]
    Running,
    /// Clients that know other nodes are asked to reconnect there.
    TellingClients,
    /// New messages are refused; the remaining ones are handed over.
    HandingOver {
        /// Peers that have not confirmed everything yet.
        to: Vec<NodeId>,
    },
    /// The node has stopped, except that it still answers the clients that asked for it.
    Stopped {
        /// Peers that had not confirmed everything when the time was up.
        unconfirmed: Vec<NodeId>,
    },
}

/// Carries clients' requests to reload or stop the node to the program that runs it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Control {
    requests: mpsc::Sender<ControlRequest>,
    stage: watch::Receiver<Stage>,
}

impl Control {
    /// Returns the control and its other end: the receiver of requests, and the sender that reports the progress of a
    /// stop. Once the receiver is dropped, requests are refused.
    pub fn new() -> (Self, mpsc::Receiver<ControlRequest>, watch::Sender<Stage>) {
        let (requests, incoming) = mpsc::channel(MAX_WAITING_REQUESTS);
        let (stage_sender, stage) = watch::channel(Stage::Running);
        (Self { requests, stage }, incoming, stage_sender)
    }

    /// Whether the node is stopping or was asked to.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.stage.borrow() != Stage::Running
    }

    /// Takes a place for a request, so that it cannot be refused after its first step.
    pub(crate) fn reserve(&self) -> Result<mpsc::OwnedPermit<ControlRequest>, Refusal> {
        self.requests.clone().try_reserve_owned().map_err(|err| match err {
            mpsc::error::TrySendError::Full(_) => {
                let words = format!("{MAX_WAITING_REQUESTS} requests are already waiting; try again later");
                Refusal::new(Reason::LimitExceeded, words)
            }
            mpsc::error::TrySendError::Closed(_) => stopping(),
        })
    }

    /// Waits for the stop to complete, and returns the peers that did not confirm everything.
    async fn stopped(mut self) -> Result<Vec<NodeId>, Refusal> {
        let stopped = self
            .stage
            .wait_for(|stage| matches!(stage, Stage::Stopped { .. }))
            .await;
        match stopped.as_deref() {
            Ok(Stage::Stopped { unconfirmed }) => Ok(unconfirmed.clone()),
            _ => Err(stopping()),
        }
    }
}

pub(crate) async fn reload(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_administer()?;
    let (reply, result) = oneshot::channel();
    let by = client.name().to_owned();
    control(&api)?.reserve()?.send(ControlRequest::Reload { by, reply });
    match result.await {
        Ok(Ok(reloaded)) => Ok(json(&reloaded)),
        Ok(Err(words)) => Err(Refusal::new(Reason::BadConfiguration, words)),
        // The node was asked to stop in the meantime.
        Err(_) => Err(stopping()),
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DrainQuery {
    #[serde(rename = "for")]
    back_within: Option<String>,
    all: Option<String>,
}

/// Drains and stops the node, or all nodes.
pub(crate) async fn drain(Call { api, client, query }: Call<DrainQuery>) -> Result<Response, Refusal> {
    client.may_administer()?;
    let back_within = query.back_within.as_deref().map(parse_absence).transpose()?;
    let (stops_all, control) = (query_flag("all", query.all.as_deref())?, control(&api)?);
    // If the node is stopping already, it continues as it was first asked to.
    if control.is_stopping() {
        return if stops_all {
            Err(stopping())
        } else {
            answer(&api, Vec::new()).await
        };
    }
    let place = control.reserve()?;
    let details = json!({"forget": false, "all": stops_all, "for": query.back_within});
    audit_stop(&api, &client, "drain", details);
    // Runs to its end even if the client goes away, so that a node which has announced its stop does stop.
    let node = api.node.clone();
    let announcing = tokio::spawn(async move {
        let mut still_running = Vec::new();
        if stops_all {
            still_running = node.stop_others(back_within).await;
        } else if let Some(time) = back_within {
            node.announce_stop(time).await;
        }
        place.send(ControlRequest::Stop(Stop::Drain));
        still_running
    });
    answer(&api, announcing.await.map_err(|_| stopping())?).await
}

fn parse_absence(text: &str) -> Result<Duration, Refusal> {
    let time = quantity::duration(text).filter(|time| *time <= MAX_ABSENCE);
    time.ok_or_else(|| Refusal::bad_query("`for` must be a duration of up to a year, such as 2h"))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LeaveQuery {
    forget: Option<String>,
    force: Option<String>,
}

/// Stops the node without draining it.
pub(crate) async fn leave(Call { api, client, query }: Call<LeaveQuery>) -> Result<Response, Refusal> {
    let retires = query_flag("forget", query.forget.as_deref())?;
    let is_forced = query_flag("force", query.force.as_deref())?;
    client.may_administer()?;
    if is_forced && !retires {
        return Err(Refusal::bad_query("`force` is only for `forget`"));
    }
    let control = control(&api)?;
    if control.is_stopping() {
        // Its peers may not learn of it any more, and the data directory may belong to the next process.
        return if retires {
            Err(stopping())
        } else {
            answer(&api, Vec::new()).await
        };
    }
    let place = control.reserve()?;
    if retires {
        let mut stage = control.stage.clone();
        let retiring = async {
            match is_forced {
                true => api.node.retire_by_force().await,
                false => api.node.retire().await,
            }
        };
        tokio::select! {
            biased;
            _ = stage.wait_for(|stage| *stage != Stage::Running) => return Err(stopping()),
            retired = retiring => retired.map_err(not_retired)?,
        }
    }
    audit_stop(&api, &client, "leave", json!({"forget": retires, "force": is_forced}));
    place.send(ControlRequest::Stop(Stop::Leave));
    answer(&api, Vec::new()).await
}

fn not_retired(err: RetireError) -> Refusal {
    match err {
        RetireError::Storage(_) => Refusal::new(
            Reason::NotStored,
            format!("the node goes on, since {}", with_causes(&err)),
        ),
        _ => Refusal::new(Reason::CannotRetire, format!("the node goes on running: {err}")),
    }
}

pub(crate) async fn check_leave(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_administer()?;
    let kept = api.node.check_retiring();
    let may_go = kept.iter().all(|kept| kept.fate != Fate::Blocks);
    Ok(json(&json!({"may_go": may_go, "kept": kept})))
}

pub(crate) async fn forget(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = path_parameter(path)?;
    let node = NodeId::new(&name).map_err(|err| Refusal::new(Reason::UnknownMember, err.to_string()))?;
    let work = api.node.forget(&node).await.map_err(not_forgotten)?;
    Ok(json(&on_forgotten(&api, &client, &node, &work)))
}

fn not_forgotten(err: ForgetError) -> Refusal {
    match err {
        ForgetError::Unknown { .. } | ForgetError::UnknownZone { .. } => {
            Refusal::new(Reason::UnknownMember, err.to_string())
        }
        _ => Refusal::new(Reason::MemberRuns, err.to_string()),
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ForgetQuery {
    down: Option<String>,
    force: Option<String>,
    zone: Option<String>,
}

pub(crate) async fn forget_down(Call { api, client, query }: Call<ForgetQuery>) -> Result<Response, Refusal> {
    client.may_administer()?;
    let is_forced = query_flag("force", query.force.as_deref())?;
    let down = match (query_flag("down", query.down.as_deref())?, query.zone) {
        (true, None) if is_forced => api.node.forget_down_by_force().await.map_err(not_forgotten)?,
        (true, None) => api.node.forget_down().await.map_err(not_forgotten)?,
        (false, _) if is_forced => return Err(Refusal::bad_query("`force` is only for `down`")),
        (false, Some(zone)) => {
            let zone = ZoneName::new(&zone).map_err(|err| Refusal::bad_query(format!("`zone`: {err}")))?;
            let hosts = api.node.forget_zone(&zone).await.map_err(not_forgotten)?;
            client.audit(Change::new("zone", zone.as_str(), "forget"));
            hosts
        }
        _ => {
            let words = "add `?down` to forget all members that are down, or else `?zone=NAME` for a zone, or name one \
                         member: DELETE /v1/members/NODE";
            return Err(Refusal::bad_query(words));
        }
    };
    let forgotten: Vec<Value> = down
        .iter()
        .map(|(node, work)| on_forgotten(&api, &client, node, work))
        .collect();
    Ok(json(&json!({"forgotten": forgotten})))
}

/// Records that a client has forgotten a member. Returns the member with the streams that only it can serve, and its `work`.
fn on_forgotten(api: &Api, client: &Client, node: &NodeId, work: &[Kept]) -> Value {
    client.audit(Change::new("node", node.as_str(), "forget"));
    let streams = api.node.streams().list().into_iter();
    let home_of = streams.filter(|stream| stream.home == *node && stream.voters.is_empty());
    let home_of: Vec<_> = home_of.map(|stream| stream.name).collect();
    match work.is_empty() {
        true => json!({"node": node, "home_of": home_of}),
        false => json!({"node": node, "home_of": home_of, "left_behind": work}),
    }
}

pub(crate) async fn stage(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    let stage = api.control.as_ref().map(|control| control.stage.borrow().clone());
    Ok(json(&stage.unwrap_or_default()))
}

/// Records a stop while the node still publishes. Options that are not set are left out, except `forget`.
fn audit_stop(api: &Api, client: &Client, action: &'static str, mut details: Value) {
    tracing::info!(by = client.name(), how = action, "stop requested by a client");
    if let Value::Object(details) = &mut details {
        details.retain(|name, value| name == "forget" || !matches!(value, Value::Null | Value::Bool(false)));
    }
    client.audit(Change::new("node", api.node.id().as_str(), action).details(details));
}

/// The answer to a stop.
#[derive(Debug, Serialize)]
struct Stopped {
    unconfirmed: Vec<NodeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    left_behind: Vec<Kept>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    copies_cut_short: Vec<StreamName>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    still_running: Vec<NodeId>,
}

/// Waits for the stop to complete.
async fn answer(api: &Api, still_running: Vec<NodeId>) -> Result<Response, Refusal> {
    Ok(json(&Stopped {
        unconfirmed: control(api)?.clone().stopped().await?,
        lost: Some(api.node.lost_at_stop()).filter(|lost| *lost > 0),
        left_behind: api.node.left_behind(),
        copies_cut_short: api.node.copies_cut_short(),
        still_running,
    }))
}

pub(crate) fn control(api: &Api) -> Result<&Control, Refusal> {
    api.control.as_ref().ok_or_else(|| {
        let words = "this node is part of another program, which alone decides when it stops and how it is configured";
        Refusal::new(Reason::NotControlled, words)
    })
}

pub(crate) fn stopping() -> Refusal {
    Refusal::new(Reason::Stopping, "the node is stopping")
}
