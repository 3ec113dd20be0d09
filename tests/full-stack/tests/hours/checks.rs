//! Compares the truth with the on-call service, and with the alerts and the judge of each node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use bellwether::Node;
use bellwether::alerts::{AlertState, Severity};
use bellwether::catalogue::alert::PAGED_AS;
use bellwether_access::Access;
use bellwether_gateway::Gateway;
use bellwether_lock::Mutex;
use bellwether_outside::Endpoints;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::fleet::hosts::Fleet;
use crate::hours::pager::{Pager, Uplink};
use crate::hours::story::Trouble;
use crate::hours::truth::Truth;

/// Longest jump of the simulated clock while bytes may wait in a real socket.
const STEP: Duration = Duration::from_millis(20);
/// The acknowledged alert of a program is listed for an hour. The steps take a little longer than their minutes.
const SURELY_LISTED_MINUTES: u64 = 45;

/// Where something differs from the truth.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Pager,
    Alerts,
    Judge,
}

#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) place: Place,
    pub(crate) words: String,
}

/// A problem as a node shows it.
#[derive(Debug)]
struct Shown {
    key: String,
    follows: Option<String>,
    is_acknowledged: bool,
}

impl Trouble {
    /// The [name](name_of) of its alert.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Lost(host) => format!("node_failure:n{host}"),
            Self::Stopped(host) => format!("node_stopped:n{host}"),
            Self::Unlinked => "link_missing".to_owned(),
            Self::Service(service) => format!("service_health_failure:{service}"),
            Self::Payout => "payout".to_owned(),
            Self::Raid => "prometheus:Raid".to_owned(),
        }
    }
}

/// The key of an alert, without the part that nodes choose.
pub(crate) fn name_of(key: &str) -> String {
    let mut shortened = [Trouble::Unlinked, Trouble::Raid].map(Trouble::name).into_iter();
    shortened
        .find(|name| key.starts_with(name))
        .unwrap_or_else(|| key.to_owned())
}

pub(crate) async fn check(
    fleet: &Fleet,
    endpoints: &BTreeMap<usize, (Endpoints, Uplink)>,
    pager: &Mutex<Pager>,
    truth: &Truth,
) -> Result<(), Violation> {
    let at = |place| move |words| Violation { place, words };
    check_pager(&pager.lock(), truth).map_err(at(Place::Pager))?;
    for host in truth.connected() {
        check_known_problems(fleet.node(host), &pager.lock()).map_err(at(Place::Pager))?;
    }
    if truth.has_lost_majority {
        return check_losses(&pager.lock(), truth).map_err(at(Place::Pager));
    }
    let mut judging = JoinSet::new();
    for host in fleet.running() {
        check_shown(host, &alerts(fleet.node(host)), truth).map_err(at(Place::Alerts))?;
        let socket = fleet.folder.path().join(format!("{host}.socket"));
        let judged = judged(fleet.node(host).clone(), endpoints[&host].0.clone(), socket);
        judging.spawn(async move { (host, judged.await) });
    }
    while !judging.is_empty() {
        if let Ok(Some(judged)) = timeout(STEP, judging.join_next()).await {
            let (host, judgement) = judged.unwrap();
            let checked = check_judgement(host, &judgement, truth);
            checked.map_err(|words| at(Place::Judge)(format!("{words}\n{judgement}")))?;
        }
    }
    Ok(())
}

/// Whether an alert is about lost hosts, or about what follows from their absence.
pub(crate) fn is_of_losses(key: &str) -> bool {
    [
        "node_failure:",
        "node_stopped:",
        "node_cut_off:",
        "zone_unreachable:",
        "stream_",
    ]
    .iter()
    .any(|start| key.starts_with(start))
}

/// Whether a person can see a trouble in the `open` incidents. Without a majority, any incident about lost hosts may stand for a host.
pub(crate) fn is_covered(trouble: Trouble, open: &BTreeSet<String>, truth: &Truth) -> bool {
    let is_of_hosts = |key: &str| is_of_losses(key) && !key.starts_with("stream_") && !key.starts_with("node_stopped:");
    let may_be_any = truth.has_lost_majority && matches!(trouble, Trouble::Lost(_));
    open.iter()
        .any(|key| name_of(key) == trouble.name() || (may_be_any && is_of_hosts(key)))
}

/// "Over" means over: a trouble that has had an incident has one at every moment for as long as it is `lasting`.
pub(crate) fn check_ends(pager: &mut Pager, lasting: &BTreeSet<Trouble>, truth: &Truth) -> Result<(), Violation> {
    for open in std::mem::take(&mut pager.after_ends) {
        if let Some(trouble) = lasting.iter().find(|trouble| !is_covered(**trouble, &open, truth)) {
            let words = format!("{trouble:?} was called over: only {open:?} stayed open");
            return Err(Violation {
                place: Place::Pager,
                words,
            });
        }
    }
    Ok(())
}

fn check_pager(pager: &Pager, truth: &Truth) -> Result<(), String> {
    let is_exact = |name: &String| !(truth.has_lost_majority && is_of_losses(name));
    let paging = truth
        .troubles()
        .into_iter()
        .filter(|trouble| truth.pages.contains_key(trouble));
    let mut open = BTreeSet::from_iter(pager.open().iter().map(|key| name_of(key)).filter(is_exact));
    for late in truth.ending_late() {
        open.remove(&late.name());
    }
    same(
        "the open incidents",
        &open,
        &paging.map(Trouble::name).filter(is_exact).collect(),
    )?;
    let mut pages = pager.pages_by_name();
    pages.retain(|name, _| is_exact(name));
    let expected = truth.pages.iter().map(|(trouble, count)| (trouble.name(), *count));
    same(
        "the pages so far",
        &pages,
        &expected.filter(|(name, _)| is_exact(name)).collect(),
    )
}

/// If a node has known of a problem for a minute, and can reach the pager or a node that can, there is an incident.
fn check_known_problems(node: &Node, pager: &Pager) -> Result<(), String> {
    let mut due = node.alerts().open();
    due.retain(|alert| {
        let is_old = node.internals().timestamp().since(alert.raised_at) >= Duration::from_mins(1);
        is_old && alert.severity >= Severity::Error && !alert.context.contains_key(PAGED_AS)
    });
    let missed = &BTreeSet::from_iter(due.into_iter().map(|alert| alert.key)) - &pager.open();
    same(
        &format!("the alerts of {} without an incident", node.id()),
        &missed,
        &BTreeSet::new(),
    )
}

/// Each lost host has an incident, or the hosts that have lost it have.
fn check_losses(pager: &Pager, truth: &Truth) -> Result<(), String> {
    let (open, mut missed) = (pager.open(), truth.troubles());
    let is_of_side = |key: &String| {
        key.starts_with("node_cut_off:") || truth.connected().iter().any(|host| *key == Trouble::Lost(*host).name())
    };
    missed.retain(|one| matches!(one, Trouble::Lost(_)) && !open.contains(&one.name()) && !open.iter().any(is_of_side));
    let has_lost_zone = |host| {
        let zone = truth.layout.zone_of(host);
        // That incident also stands for a host until the hosts that have returned to its zone report it.
        open.iter()
            .any(|key| key.starts_with("zone_unreachable:") && key.ends_with(zone))
    };
    missed.retain(|one| !matches!(one, Trouble::Lost(host) if has_lost_zone(*host)));
    same("the lost hosts without an incident", &missed, &BTreeSet::new())
}

fn check_judgement(host: usize, judgement: &Value, truth: &Truth) -> Result<(), String> {
    let problems = judgement["problems"].as_array().unwrap().iter();
    let shown = problems
        .filter(|problem| problem["severity"] != "info")
        .filter(|problem| !(problem["kind"] == "single_carrier" && truth.has_single_carrier()))
        .map(|problem| Shown {
            key: problem["key"].as_str().unwrap().to_owned(),
            follows: problem["follows"].as_str().map(str::to_owned),
            is_acknowledged: !problem["acknowledged_by"].is_null(),
        });
    check_shown(host, &Vec::from_iter(shown), truth)?;
    same(
        &format!("the members at n{host}"),
        &judgement["members"]["all"],
        &truth.count_zone_of(host).1.into(),
    )
}

fn check_shown(host: usize, shown: &[Shown], truth: &Truth) -> Result<(), String> {
    let what = format!("n{host} shows {shown:?}: its problems");
    let acknowledged_at = |trouble| truth.acknowledged.get(&trouble).copied();
    let real = truth
        .troubles()
        .into_iter()
        .map(|trouble| (trouble.name(), acknowledged_at(trouble).is_some()));
    let mut real = BTreeSet::from_iter(real);
    if !truth.connected().contains(&host) {
        // It cannot know what else is wrong.
        let knows = shown.iter().any(|problem| problem.key == Trouble::Lost(host).name());
        return knows.then_some(()).ok_or(format!("{what} lack its own cut"));
    }
    let is_real = |key: &String| real.iter().any(|(name, _)| *name == name_of(key));
    // A service that has failed only on lost hosts is a part of their loss, and still has to be shown.
    let running = truth
        .failing
        .iter()
        .filter(|(_, host)| truth.connected().contains(host));
    let names = |(service, _): &(&'static str, usize)| Trouble::Service(service).name();
    let on_lost = &BTreeSet::from_iter(truth.failing.iter().map(names)) - &BTreeSet::from_iter(running.map(names));
    let causes = shown
        .iter()
        .filter(|problem| on_lost.contains(&name_of(&problem.key)) || !problem.follows.as_ref().is_some_and(is_real));
    let mut causes = BTreeSet::from_iter(causes.map(|problem| (name_of(&problem.key), problem.is_acknowledged)));
    if acknowledged_at(Trouble::Payout).is_some_and(|minute| truth.minute > minute + SURELY_LISTED_MINUTES) {
        for problems in [&mut real, &mut causes] {
            problems.remove(&(Trouble::Payout.name(), true));
        }
    }
    same(&what, &causes, &real)
}

fn same<T: PartialEq + Debug>(what: &str, found: &T, expected: &T) -> Result<(), String> {
    (found == expected)
        .then_some(())
        .ok_or_else(|| format!("{what} are {found:?}, and not {expected:?}"))
}

fn alerts(node: &Node) -> Vec<Shown> {
    let ongoing = node
        .alerts()
        .all()
        .into_iter()
        .filter(|alert| alert.state != AlertState::Cleared);
    let shown = ongoing.map(|alert| Shown {
        follows: alert.context.get(PAGED_AS).and_then(Value::as_str).map(str::to_owned),
        is_acknowledged: alert.state == AlertState::Acknowledged,
        key: alert.key,
    });
    shown.collect()
}

/// The answer to `GET /v1/problems`, which the dashboard shows.
async fn judged(node: Node, endpoints: Endpoints, socket: PathBuf) -> Value {
    let (gateway, stop) = (Gateway::bind_socket(&socket).unwrap(), CancellationToken::new());
    let serving = tokio::spawn(
        gateway
            .with_endpoints(endpoints)
            .serve(node, Access::open(), stop.clone()),
    );
    let (mut connection, mut answer) = (UnixStream::connect(socket).await.unwrap(), String::new());
    connection
        .write_all(b"GET /v1/problems HTTP/1.0\r\nhost: localhost\r\n\r\n")
        .await
        .unwrap();
    connection.read_to_string(&mut answer).await.unwrap();
    stop.cancel();
    serving.await.unwrap().unwrap();
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}
