//! `GET /v1/mesh`: snapshots of all nodes, from any of them.
//!
//! Nodes publish snapshots of themselves while there is a subscriber; this handler subscribes. The dashboard asks every
//! second instead of opening a stream, because a browser opens only six connections to a node, for all of its windows.
//! For such requests, which accept snapshots of a certain age, the subscription is kept.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::status::{MemberState, SNAPSHOTS};
use bellwether::{Delivery, Envelope, Instance, Node, NodeId, Pattern, Subscription};
use bellwether_access::{Caller, Permit};
use bellwether_delivery::{Reason, Refusal};
use bellwether_lock::Mutex;
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout_at};

use crate::http::request::{Call, accepts_sse};
use crate::http::response::json;
use crate::http::stream::{self, Items, Output};
use crate::http::stream_format::StreamFormat;
use crate::monitoring::alerts::may_hide_some;
use crate::routes::list_routes;

/// Maximum wait for the nodes' snapshots, which come once a second. Nodes without one by then are listed as missing.
const GATHER_TIMEOUT: Duration = Duration::from_millis(2500);
/// Highest value of `max_age`, in seconds.
const MAX_AGE_S: u64 = 10;
/// Time for which a subscription is kept for the next request with `max_age`.
const KEPT: Duration = Duration::from_secs(3);
/// Target size of a chunk. One snapshot may exceed it.
const CHUNK_BYTES: usize = 64 * 1024;

list_routes! {
    /// Snapshots of all nodes
    /// Waits at most 2.5 s for the snapshots of all members. As server-sent events: an event `snapshot` per node and
    /// second, until the client disconnects.
    /// ?format 'json'|'sse' - default: by Accept
    /// ?max_age 0..10 - for requests every second: accept snapshots of up to this age, in seconds
    /// 200 {snapshots: Snapshot[], missing: text[]} - the snapshots, and the members without one
    /// 200 text/event-stream any - snapshots as they arrive
    /// Snapshot = {node version at: text, epoch uptime_ms open_alerts: count, ready signed: boolean,
    ///   address: text|null, former_names problems missing_nodes: text[],
    ///   foreign_nodes: {node founder: text, since: time}[], members: Member[], links: Link[],
    ///   zone?: text, other_zones?: OtherZone[], without_zone?: text[], nats_own_subjects?: boolean,
    ///   instances: InstanceSnapshot[], own_problems?: {kind subject severity words: text}[],
    ///   ongoing_alerts?: count|null, carried?: {*: text[]}, zones_apart?: text[][], usable_memory_bytes?: count|null,
    ///   history?: {bytes: count, since: {*: time}, lacks_holder: boolean, problem: text|null}, refused_as_too_old?: text[],
    ///   process: {cpu_ms: count, resident_bytes open_files: count|null}, groups: {*: GroupFigures}}
    /// Link = {peer: text, round_trip_us: count, lanes: {lane: 'urgent'|'events'|'bulk',
    ///   sent_bytes received_bytes lost_packets congestion_window_bytes mtu_bytes: count}[]}
    /// InstanceSnapshot = {instance: Instance, published delivered forwarded received subscriptions: count,
    ///   dropped: {*: count}, queue_messages deepest_queue_messages queue_limit_messages: count,
    ///   fullest_queue_percent: 0..100, backlog_messages backlog_bytes backlog_limit_messages: count,
    ///   stored_bytes: count|null, stored_since: time|null, storage_problem: text|null, worst: WorstSubscriber|null}
    /// WorstSubscriber = {patterns: text[], queue_messages: count, client?: ClientInfo}
    GET "/v1/mesh" mesh = mesh, errors LimitExceeded Stopping;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MeshQuery {
    format: Option<String>,
    /// Seconds. Without it, all snapshots are newer than the request.
    max_age: Option<u64>,
}

/// The latest snapshot of every member.
#[derive(Debug, Serialize)]
pub(crate) struct MeshView {
    /// Sorted by node name.
    pub(crate) snapshots: Vec<Box<RawValue>>,
    /// Members that are not down but sent no snapshot.
    missing: Vec<NodeId>,
}

pub(crate) async fn mesh(
    Call { api, client, query }: Call<MeshQuery>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    client.may_look()?;
    let is_stream = match query.format.as_deref() {
        Some("json") => false,
        Some("sse") => true,
        None => accepts_sse(&headers),
        Some(_) => return Err(Refusal::bad_query("`format` must be json or sse")),
    };
    let permit = client.session().permit_subscription()?;
    if query.max_age.is_some_and(|seconds| is_stream || seconds > MAX_AGE_S) {
        let words = format!("`max_age` must be a number of seconds up to {MAX_AGE_S}, and only for format=json");
        return Err(Refusal::bad_query(words));
    }
    if !is_stream {
        let max_age = Duration::from_secs(query.max_age.unwrap_or_default());
        let mut view = latest(&api.node, &api.kept_snapshots, max_age).await?;
        if may_hide_some(&client) {
            view.snapshots = Vec::from_iter(view.snapshots.iter().filter_map(|it| without_alerts(it.get())));
        }
        return Ok(json(&view));
    }
    let snapshots = SnapshotStream {
        subscription: subscribe(&api.node)?,
        caller: client.caller().clone(),
        _permit: permit,
    };
    Ok(stream::respond(snapshots, StreamFormat::Sse, &client))
}

/// Returns snapshots of up to this age. If it is zero, all are newer than the request.
pub(crate) async fn latest(node: &Node, kept: &KeptSnapshots, max_age: Duration) -> Result<MeshView, Refusal> {
    let may_keep = !max_age.is_zero();
    let (mut snapshots, within) = match may_keep.then(|| kept.take()).flatten() {
        // The previous request has waited for nodes that are silent.
        Some(snapshots) => (snapshots, Duration::ZERO),
        None => (Snapshots::new(subscribe(node)?), GATHER_TIMEOUT),
    };
    let view = snapshots.gather(node, max_age, within).await;
    // Without any, the subscription has ended.
    if may_keep && !view.snapshots.is_empty() {
        kept.keep(snapshots);
    }
    Ok(view)
}

fn subscribe(node: &Node) -> Result<Subscription, Refusal> {
    let internal = |words: String| Refusal::new(Reason::Internal, words);
    let pattern = Pattern::new(&format!("{SNAPSHOTS}:*")).map_err(|err| internal(err.to_string()))?;
    let subscribed = node
        .internals()
        .subscribe_at_once(Instance::Diagnostics, [pattern], None);
    subscribed.map_err(|err| Refusal::new(Reason::Stopping, err.to_string()))
}

/// A subscription that waits for the next request, if there was one some seconds ago.
#[derive(Clone, Default)]
pub(crate) struct KeptSnapshots(Arc<Mutex<Option<Snapshots>>>);

impl KeptSnapshots {
    fn take(&self) -> Option<Snapshots> {
        self.0.lock().take()
    }

    /// Keeps a subscription for [`KEPT`], in place of an earlier one.
    fn keep(&self, mut snapshots: Snapshots) {
        let used = Instant::now();
        snapshots.used = used;
        let before = self.0.lock().replace(snapshots);
        drop(before);
        let this = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(KEPT).await;
            let unused = this.0.lock().take_if(|kept| kept.used == used);
            drop(unused);
        });
    }
}

/// The latest snapshot of each node.
struct Snapshots {
    subscription: Subscription,
    latest: BTreeMap<NodeId, (Instant, Box<RawValue>)>,
    used: Instant,
}

impl Snapshots {
    fn new(subscription: Subscription) -> Self {
        Self {
            subscription,
            latest: BTreeMap::new(),
            used: Instant::now(),
        }
    }

    /// Returns at once if there is a snapshot of every member that is not older than `max_age`. Otherwise collects them
    /// until there is, or the time is up.
    async fn gather(&mut self, node: &Node, max_age: Duration, within: Duration) -> MeshView {
        let deadline = Instant::now() + within;
        while let Some(delivery) = self.subscription.try_next() {
            self.add(&delivery);
        }
        self.latest.retain(|_, (received, _)| received.elapsed() < max_age);
        let mut missing = self.missing_members(node);
        while !missing.is_empty() {
            let Ok(Some(delivery)) = timeout_at(deadline, self.subscription.next()).await else {
                break;
            };
            self.add(&delivery);
            missing = self.missing_members(node);
        }
        MeshView {
            snapshots: self.latest.values().map(|(_, snapshot)| snapshot.clone()).collect(),
            missing,
        }
    }

    fn add(&mut self, delivery: &Delivery) {
        if let Delivery::Message(envelope) = delivery
            && let Some(text) = snapshot(envelope)
            && let Ok(raw) = RawValue::from_string(text.to_owned())
        {
            let node = envelope.source().node.clone();
            self.latest.insert(node, (Instant::now(), raw));
        }
    }

    fn missing_members(&self, node: &Node) -> Vec<NodeId> {
        let members = node.zone_members().into_iter();
        members
            .filter(|member| member.state != MemberState::Down && !self.latest.contains_key(&member.node))
            .map(|member| member.node)
            .collect()
    }
}

/// The snapshot in a message: one line of JSON, sent by the node it describes. Anything else is ignored.
fn snapshot(envelope: &Envelope) -> Option<&str> {
    let node = envelope.topic().strip_prefix(SNAPSHOTS)?.strip_prefix(':')?;
    let text = std::str::from_utf8(envelope.payload()).ok()?;
    (node == envelope.source().node.as_str() && !text.contains(['\n', '\r'])).then_some(text)
}

/// A snapshot with an empty list of `problems`, which are the titles of alerts.
fn without_alerts(snapshot: &str) -> Option<Box<RawValue>> {
    let mut fields: BTreeMap<&str, &RawValue> = serde_json::from_str(snapshot).ok()?;
    fields.insert("problems", serde_json::from_str("[]").ok()?);
    serde_json::value::to_raw_value(&fields).ok()
}

/// The snapshots of all nodes as they arrive. If the client reads too slowly, the bounded buffer of the subscription
/// drops the oldest.
struct SnapshotStream {
    subscription: Subscription,
    caller: Caller,
    _permit: Permit,
}

impl Items for SnapshotStream {
    const TURN_ITEMS: usize = 256;

    fn fill(&mut self, out: &mut Output, context: &mut Context<'_>) {
        while out.chunk.has_room(CHUNK_BYTES) && !out.turn.is_over() {
            match Pin::new(&mut self.subscription).poll_next(context) {
                Poll::Ready(Some(Delivery::Message(envelope))) => {
                    out.turn.count(envelope.payload().len());
                    let shortened;
                    let mut shown = snapshot(&envelope);
                    if may_hide_some(&self.caller) {
                        shortened = shown.and_then(without_alerts);
                        shown = shortened.as_deref().map(RawValue::get);
                    }
                    if let Some(text) = shown {
                        let write = |chunk: &mut Vec<u8>| chunk.extend_from_slice(text.as_bytes());
                        out.format.event("snapshot", None, out.chunk.tail(), write);
                    }
                }
                // A lost snapshot does not matter: the next one follows within a second.
                Poll::Ready(Some(_)) => {}
                Poll::Ready(None) => {
                    out.has_ended = true;
                    return;
                }
                Poll::Pending => return,
            }
        }
    }

    fn check_access(&self, caller: &Caller) -> Result<(), Refusal> {
        Ok(caller.may_look()?)
    }
}
