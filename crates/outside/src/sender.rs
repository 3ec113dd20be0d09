//! Decides to which endpoints this node sends, and runs the tasks for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether::work::GroupError;
use bellwether_message::planted::{Planted, is_planted};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::endpoints::Inner;
use crate::on_call::Standby;
use crate::problems::Problems;
use crate::rules::EndpointName;
use crate::sending::{Assignment, Sending};
use crate::{on_call, webhook};

/// How often it is checked to which endpoints this node sends, besides after each change.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Time in which a node that has started, or has got an on-call service, learns which other nodes can send. Earlier, each would
/// send the same.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// A lasting node pages after this time even if it has not joined: the other hosts may never return.
const PAGES_ALONE_AFTER: Duration = Duration::from_secs(30);

/// The tasks of an endpoint to which this node sends.
struct Running {
    assignment: Assignment,
    /// False for an on-call service that is paused or disabled.
    is_on: bool,
    tasks: TaskTracker,
    /// Number of tasks started.
    started: usize,
    /// Stops them, after the requests under way.
    stop: CancellationToken,
}

/// Sends to the endpoints that are this node's, until `stop` is cancelled.
pub(crate) async fn run(inner: Arc<Inner>, stop: CancellationToken) {
    let mut running: BTreeMap<EndpointName, Running> = BTreeMap::new();
    // Webhooks whose work groups cannot be set, with the reason that was logged.
    let mut refused: BTreeMap<EndpointName, GroupError> = BTreeMap::new();
    let mut standby = Standby::default();
    let mut problems = Problems::default();
    let mut known_since = BTreeMap::new();
    let mut changes = inner.shared.changes();
    let mut checks = inner.node.internals().interval(CHECK_EVERY);
    while !stop.is_cancelled() {
        let assigned = assigned(&inner, &mut standby, &problems, &mut known_since);
        problems.report(&inner);
        running.retain(|name, running| {
            // If a task has ended by itself, all are started again. New ones begin once the old ones have ended: both
            // could send the same.
            let has_changed = assigned.get(name) != Some(&running.assignment) || running.is_on != inner.is_on(name);
            if has_changed || running.tasks.len() < running.started {
                running.stop.cancel();
            }
            !running.tasks.is_empty()
        });
        for (name, assignment) in assigned {
            if running.contains_key(&name) {
                continue;
            }
            match start(&inner, &name, assignment, &stop) {
                Ok(started) => {
                    refused.remove(&name);
                    running.extend(started.map(|started| (name, started)));
                }
                Err(err) if refused.get(&name) == Some(&err) => {}
                Err(err) => {
                    tracing::warn!(endpoint = %name, %err, "the work group of a webhook cannot be set; will retry");
                    refused.insert(name, err);
                }
            }
        }
        tokio::select! {
            _ = changes.changed() => {}
            _ = checks.tick() => {
                if inner.assignments().values().any(|known| known.endpoint.kind.is_on_call()) {
                    let open = on_call::open_keys(&inner.node);
                    inner.memory.flapping.lock().on_open(open, inner.node.uptime());
                    inner.memory.returns.lock().on_living(on_call::living(&inner.node), inner.node.uptime());
                }
                problems.check_paging(&inner);
            }
            () = stop.cancelled() => {}
        }
    }
}

/// The endpoints to which this node sends now. `known_since` has the uptime at which it got each endpoint.
fn assigned(
    inner: &Inner,
    standby: &mut Standby,
    problems: &Problems,
    known_since: &mut BTreeMap<EndpointName, Duration>,
) -> BTreeMap<EndpointName, Assignment> {
    let (known, now) = (inner.assignments(), inner.node.uptime());
    let since = |name: &EndpointName| (name.clone(), known_since.get(name).copied().unwrap_or(now));
    *known_since = known.keys().map(since).collect();
    let is_new =
        |name: &EndpointName| now < known_since[name] + SETTLE_TIME && inner.node.internals().living().len() > 1;
    let mut served = inner.served();
    standby.check(inner, &known, &mut served);
    served.heartbeat.clone_from(&problems.heartbeat.own);
    inner.shared.serve(served);
    let servers = inner.shared.servers();
    let has_settled = !inner.node.is_signed() || (inner.node.readiness().ready && inner.node.uptime() >= SETTLE_TIME);
    let is_own = |name: &EndpointName, assignment: &Assignment| {
        let servers = servers.get(name).map(Vec::as_slice).unwrap_or_default();
        inner.shared.sender(name, servers).as_ref() == Some(inner.node.id())
            || (!assignment.endpoint.kind.is_on_call() && inner.shared.sends_for_a_zone(name, servers))
    };
    // A node that stops is not ready, and still sends to its webhooks.
    let is_stopping = inner.stop_on_call.is_cancelled();
    let may_send = |name: &EndpointName, assignment: &Assignment| match assignment.endpoint.kind.is_on_call() {
        true => !is_stopping && !is_new(name) && (has_settled || pages_alone(inner)),
        false => inner.is_on(name) && (is_stopping || has_settled),
    };
    known
        .into_iter()
        .filter(|(name, assignment)| may_send(name, assignment) && is_own(name, assignment))
        .collect()
}

/// Whether this node pages whether or not it is ready.
pub(crate) fn pages_alone(inner: &Inner) -> bool {
    inner.is_lasting() && inner.node.uptime() >= PAGES_ALONE_AFTER && !is_planted(Planted::PagesWaitForJoin)
}

/// Starts to send to an endpoint. `None` if it has no URL, which its check prevents.
fn start(
    inner: &Inner,
    name: &EndpointName,
    assignment: Assignment,
    stop: &CancellationToken,
) -> Result<Option<Running>, GroupError> {
    let stop = match assignment.endpoint.kind.is_on_call() {
        true => inner.stop_on_call.child_token(),
        false => stop.child_token(),
    };
    let sending = Sending::new(inner, name.clone(), assignment.clone(), stop.clone());
    let Some(sending) = sending else { return Ok(None) };
    let (sending, tasks) = (Arc::new(sending), TaskTracker::new());
    let (mut started, is_on) = (1, !assignment.endpoint.kind.is_on_call() || inner.is_on(name));
    if assignment.endpoint.kind.is_on_call() {
        // Two trackers: one for this endpoint, and one for all, which a stop of the node waits for.
        inner
            .on_call_tasks
            .spawn(tasks.track_future(on_call::run(sending, inner.memory.clone(), is_on)));
    } else {
        let endpoint = &assignment.endpoint;
        webhook::set_groups(&inner.node, name, endpoint, inner.configured_at(name))?;
        let instances = endpoint.by_instance();
        started = instances.len();
        for instance in instances.into_keys() {
            inner
                .tasks
                .spawn(tasks.track_future(webhook::run(sending.clone(), instance)));
        }
    }
    tracing::debug!(endpoint = %name, "sending to an endpoint");
    Ok(Some(Running {
        assignment,
        is_on,
        tasks,
        started,
        stop,
    }))
}
