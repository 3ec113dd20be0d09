//! `POST /v1/reload`, `/v1/drain` and `/v1/leave`: requests to reload or stop the node; `GET /v1/stopping`:
//! progress of a stop.
//!
//! The gateway only forwards the requests. The program that runs the node carries them out and reports the result.

use axum::response::Response;
use bellwether::NodeId;
use bellwether::audit::Change;
use bellwether_delivery::{Reason, Refusal};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::{mpsc, oneshot, watch};

use crate::api::Api;
use crate::client::Client;
use crate::request::{Call, query_flag};
use crate::response::json;
use crate::routes::list_routes;

/// Maximum number of requests waiting to be carried out. Further requests are refused.
const MAX_WAITING_REQUESTS: usize = 16;

list_routes! {
    /// Reload the configuration and apply everything that needs no restart
    /// Same as SIGHUP. If the configuration is invalid, nothing changes. Simultaneous requests are queued.
    /// 200 {changed needs_restart: text (access)[], unchanged: count} - settings that apply now, those that apply after
    ///   a restart, and the number of unchanged ones
    POST "/v1/reload" reload = reload, errors BadQuery BadConfiguration NotControlled Stopping;

    /// Hand over all messages and stop
    /// Same as SIGTERM: NATS clients are sent to other nodes, publishes are refused, peers confirm the remaining
    /// messages within the drain time, streams end, and the process exits. The answer comes when that is done.
    /// 200 {unconfirmed: text (b)[], lost?: count} - stopped; the nodes that had not confirmed everything when the time was
    ///   up, and the number of waiting messages that could not be written to the data directory, if any
    POST "/v1/drain" drain = drain, errors BadQuery NotControlled Stopping;

    /// Leave the mesh at once and stop
    /// Does not wait for clients, and at most one second for peers.
    /// ?forget boolean - for good: the node and its members drop each other's addresses
    /// 200 {unconfirmed: text (b)[], lost?: count} - stopped; the nodes that had not confirmed everything when the time was
    ///   up, and the number of waiting messages that could not be written to the data directory, if any
    POST "/v1/leave" leave = leave, errors BadQuery NotControlled NotStored Stopping;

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
}

/// How to stop a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// Send clients to other nodes and hand over all messages first.
    Drain,
    /// Stop at once, and hand over only messages that peers confirm within a second.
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
    fn reserve(&self) -> Result<mpsc::Permit<'_, ControlRequest>, Refusal> {
        self.requests.try_reserve().map_err(|err| match err {
            mpsc::error::TrySendError::Full(()) => {
                let words = format!("{MAX_WAITING_REQUESTS} requests are already waiting; try again later");
                Refusal::new(Reason::LimitExceeded, words)
            }
            mpsc::error::TrySendError::Closed(()) => stopping(),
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

/// Drains and stops the node.
pub(crate) async fn drain(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    stop(&api, &client, Stop::Drain, false).await
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LeaveQuery {
    forget: Option<String>,
}

/// Stops the node without draining it.
pub(crate) async fn leave(Call { api, client, query }: Call<LeaveQuery>) -> Result<Response, Refusal> {
    stop(
        &api,
        &client,
        Stop::Leave,
        query_flag("forget", query.forget.as_deref())?,
    )
    .await
}

pub(crate) async fn stage(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    let stage = api.control.as_ref().map(|control| control.stage.borrow().clone());
    Ok(json(&stage.unwrap_or_default()))
}

/// Waits for the stop to complete. If the node is stopping already, it continues as it was first asked to.
async fn stop(api: &Api, client: &Client, how: Stop, forgets_members: bool) -> Result<Response, Refusal> {
    client.may_administer()?;
    let control = control(api)?;
    // Its peers may not learn of it any more, and the data directory may belong to the next process.
    if forgets_members && control.is_stopping() {
        return Err(stopping());
    }
    if !control.is_stopping() {
        let place = control.reserve()?;
        if forgets_members {
            api.node.forget_members().await.map_err(|err| {
                let words =
                    format!("the node goes on, since it cannot remove `members.json` from its data directory: {err}");
                Refusal::new(Reason::NotStored, words)
            })?;
        }
        tracing::info!(by = client.name(), how = ?how, "stop requested by a client");
        let action = match how {
            Stop::Drain => "drain",
            Stop::Leave => "leave",
        };
        client.audit(Change::new("node", api.node.id().as_str(), action).details(json!({"forget": forgets_members})));
        place.send(ControlRequest::Stop(how));
    }
    let unconfirmed = control.clone().stopped().await?;
    Ok(json(&match api.node.lost_at_stop() {
        0 => json!({"unconfirmed": unconfirmed}),
        lost => json!({"unconfirmed": unconfirmed, "lost": lost}),
    }))
}

fn control(api: &Api) -> Result<&Control, Refusal> {
    api.control.as_ref().ok_or_else(|| {
        let words = "this node is part of another program, which alone decides when it stops and how it is configured";
        Refusal::new(Reason::NotControlled, words)
    })
}

fn stopping() -> Refusal {
    Refusal::new(Reason::Stopping, "the node is stopping")
}
