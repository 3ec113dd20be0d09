//! Raises an alert for a member that has stopped and is overdue, or crashes again and again. Ends the alerts about members
//! that are forgotten, also about ephemeral members that are no longer listed.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_mesh::{Life, Member, MemberLife, MemberState, Mesh};
use bellwether_message::token_bucket::TokenBucket;
use bellwether_message::{NodeId, Severity, Source, Timestamp};
use bellwether_problems::{Kind, Problem};
use serde_json::json;

use crate::alerts::{AlertState, AlertView, COMMON_CAUSE, Keeper};
use crate::context::Context;
use crate::reporters::ReportersPart;
use crate::reporters::members::{is_about_carrier, needed_carriers};

const PERIOD: Duration = Duration::from_secs(1);
/// A node that has just started gives members that stopped before it this long, because the whole mesh may be starting.
pub(super) const OTHERS_START_WITHIN: Duration = Duration::from_secs(600);
/// A lasting node that has not joined within this time goes by what it remembers.
pub(super) const JOINED_WITHIN: Duration = Duration::from_secs(30);
/// Members have stopped together if each has followed another within this time.
const TOGETHER_WITHIN: Duration = Duration::from_secs(120);
/// An ephemeral member is remembered for this long after it has gone, since its last alerts may still be on their way.
const KEEP_EPHEMERAL: Duration = Duration::from_secs(60);
/// Alerts that are searched for those about forgotten members: 500 in a second.
const SEARCHING: TokenBucket = TokenBucket::one_in(Duration::from_millis(2), 0);
/// Interval at which the alerts are searched for those of nodes that went while no node was watching.
const SEARCH_UNKNOWN_EVERY: Duration = Duration::from_secs(60);
/// Time in which a node has counted the crashes of a member itself.
const CRASHES_COUNTED_WITHIN: Duration = Duration::from_secs(600);

pub(super) async fn run(node: ReportersPart, mesh: Mesh) {
    node.joined_or_up_for(JOINED_WITHIN).await;
    let (mut ticks, mut checked, mut search_at) = (node.interval(PERIOD), None, OTHERS_START_WITHIN);
    let (mut searching, mut ephemeral, mut members) = (SEARCHING, Ephemeral::default(), mesh.watch_zone_members());
    members.mark_changed();
    loop {
        ticks.tick().await;
        let mut absent = mesh.absent_lives();
        absent.retain(|member| is_reported_here(&mesh, member));
        report_stopped(&node, &mesh, &absent);
        report_crashing(&node, &mesh);
        if node.uptime() >= search_at {
            search_at = node.uptime() + SEARCH_UNKNOWN_EVERY;
            end_alerts_of_unknown(&node, &mesh);
        }
        forget_retired(&node, &mesh, &absent).await;
        if members.has_changed().unwrap_or(false) {
            let listed = members.borrow_and_update().clone();
            ephemeral.on_members(&mesh, listed, node.uptime());
        }
        ephemeral
            .gone
            .retain(|_, since| node.uptime() < *since + KEEP_EPHEMERAL);
        // The alert about a later epoch may arrive before the notice does.
        let failed = LazyCell::new(|| node.known_alerts().failed_members());
        let has_failed_since = |of: &MemberLife| {
            failed
                .iter()
                .any(|(member, epoch)| *member == of.node && *epoch > of.epoch)
        };
        let forgotten =
            (absent.into_iter()).filter(|member| member.life == Life::Forgotten && !has_failed_since(member));
        let mut forgotten: BTreeSet<NodeId> = forgotten.map(|member| member.node).collect();
        let with_notice = BTreeSet::from_iter(forgotten.iter().map(NodeId::to_string));
        // Behind a cut, ephemeral members only seem to be gone.
        forgotten.extend(
            ephemeral
                .gone
                .keys()
                .filter(|_| !node.standing.is_smaller_side())
                .cloned(),
        );
        if !forgotten.first().is_some_and(|member| mesh.reports_on(member)) || !node.known_alerts().is_up_to_date() {
            checked = None;
            continue;
        }
        // Looking at all alerts takes long, so that is done only when there is something new.
        let (version, records) = node.known_alerts().version();
        let present = (forgotten, version);
        if checked.as_ref() != Some(&present) && searching.take(records as u64, node.uptime()) {
            let gone = BTreeSet::from_iter(present.0.iter().map(NodeId::as_str));
            node.keeper()
                .end_with(&gone, |member| gone.contains(member) && !with_notice.contains(member));
            checked = Some(present);
        }
    }
}

/// Ephemeral members get no notice: they are forgotten when they leave the list of members.
#[derive(Default)]
struct Ephemeral {
    listed: BTreeSet<NodeId>,
    /// When each has left it.
    gone: BTreeMap<NodeId, Duration>,
}

impl Ephemeral {
    fn on_members(&mut self, mesh: &Mesh, members: Vec<Member>, now: Duration) {
        let mut listed: BTreeSet<NodeId> = members.into_iter().map(|member| member.node).collect();
        self.gone.retain(|node, _| !listed.contains(node));
        self.gone
            .extend(self.listed.difference(&listed).map(|node| (node.clone(), now)));
        listed.retain(|node| mesh.is_ephemeral(node));
        self.listed = listed;
    }
}

/// Whether a member has stopped and is overdue, and this node is the one of its zone to say so.
pub(crate) fn reports_as_overdue(node: &Context, mesh: &Mesh, member: &MemberLife) -> bool {
    let now = node.now();
    let had_time = member.since >= Some(now.before(node.uptime())) || node.uptime() >= OTHERS_START_WITHIN;
    let is_own_to_report = is_reported_here(mesh, member) && mesh.reports_on(&member.node);
    // A member that is refused for its release runs. The alert about the refusal has the remedy.
    let may_be_refused = || mesh.is_alone_among_too_old() || mesh.too_old().contains(&member.node);
    member.is_overdue(now) && had_time && is_own_to_report && !may_be_refused()
}

/// Whether this node's zone reports on an absent member. For a zone that was shut down, the first zone that has reached it does.
fn is_reported_here(mesh: &Mesh, member: &MemberLife) -> bool {
    let Some((theirs, own)) = member
        .zone
        .as_ref()
        .zip(mesh.zone())
        .filter(|(theirs, own)| theirs != own)
    else {
        return true;
    };
    if member.life == Life::Forgotten {
        return !mesh.is_zone_up(theirs);
    }
    mesh.rolls().get(theirs).is_some_and(|roll| {
        roll.has_stopped()
            && roll
                .reached_by
                .iter()
                .find(|zone| *zone == own || mesh.is_zone_up(zone))
                == Some(own)
    })
}

fn report_stopped(node: &ReportersPart, mesh: &Mesh, absent: &[MemberLife]) {
    let now = node.now();
    let needed = needed_carriers(node, mesh, absent);
    let is_needed = |member: &MemberLife| needed.iter().any(|carrier| carrier.subject == member.node.as_str());
    let overdue = absent
        .iter()
        .filter(|member| reports_as_overdue(node, mesh, member) && !is_needed(member));
    let causes = LazyCell::new(|| causes_of_stops(&node.keeper(), absent));
    let problems = overdue.map(|MemberLife { node: host, since, .. }| {
        let since = since.unwrap_or(Timestamp::from_millis(0));
        let words =
            format!("Node {host} stopped at {since}, and is not back: start it, or run `bellwether forget {host}`");
        Problem::new(Kind::NodeStopped, host, words)
            .severity(severity_of_stop(node, host, since))
            .context(json!({"node": host, COMMON_CAUSE: causes.get(host)}))
    });
    node.keeper()
        .report(Kind::NodeStopped, problems.chain(needed.clone()), |alert| {
            // A guest that has restarted does not know yet whom it misses.
            let is_missed = |member: &MemberLife| {
                member.is_overdue(now) || (is_about_carrier(alert) && member.life == Life::Stopped)
            };
            let mut lives = mesh.lives().into_iter();
            lives.any(|member| member.node.as_str() == alert.subject && !is_missed(&member))
        });
}

/// A stop that has been a warning stays one, also after a resolution. Earlier releases only warn, and an upgrade must not page for
/// every host that was turned off long ago.
fn severity_of_stop(node: &ReportersPart, host: &NodeId, since: Timestamp) -> Severity {
    let has_warned = |alert: AlertView| {
        let is_of_this_stop =
            alert.state != AlertState::Cleared || (alert.resolution.is_some() && alert.last_seen >= since);
        alert.severity == Severity::Warning && is_of_this_stop
    };
    let (profile, key) = (
        node.uses.profile_of(host.as_str()),
        Kind::NodeStopped.key(host.as_str()),
    );
    match profile.is_some_and(|profile| profile.may_stay_off) || node.uses.alerts().one(&key).is_some_and(has_warned) {
        true => Severity::Warning,
        false => Severity::Error,
    }
}

/// The [common cause](COMMON_CAUSE) of each stopped member among the `absent` members. Members that have stopped together keep the
/// cause in the alert of one of them, also if the first is back.
pub(crate) fn causes_of_stops(keeper: &Keeper, absent: &[MemberLife]) -> BTreeMap<NodeId, String> {
    let stopped = absent.iter().filter(|member| member.life == Life::Stopped);
    let mut stops = Vec::from_iter(stopped.filter_map(|member| Some((member.since?, &member.node))));
    stops.sort();
    let open = keeper.open(Kind::NodeStopped);
    let known = BTreeMap::from_iter(
        open.iter()
            .filter_map(|alert| Some((&*alert.subject, alert.text(COMMON_CAUSE)?))),
    );
    let mut causes = BTreeMap::new();
    for together in stops.chunk_by(|(one, _), (next, _)| next.since(*one) <= TOGETHER_WITHIN) {
        let cause = together.iter().find_map(|(_, host)| known.get(host.as_str()));
        let cause = cause.map_or_else(|| format!("stop at {}", together[0].0), |cause| (*cause).to_owned());
        causes.extend(together.iter().map(|(_, host)| ((*host).clone(), cause.clone())));
    }
    causes
}

fn report_crashing(node: &ReportersPart, mesh: &Mesh) {
    let crashing = mesh.crashing();
    let problems = crashing.iter().filter(|member| mesh.reports_on(member)).map(|member| {
        let words =
            format!("Node {member} crashes again and again: see its log, and the kernel's for a lack of memory");
        Problem::new(Kind::NodeCrashing, member, words).context(json!({"node": member}))
    });
    node.keeper().report(Kind::NodeCrashing, problems, |alert| {
        let has_counted = alert.is_of_this_epoch || node.uptime() >= CRASHES_COUNTED_WITHIN;
        // Only the other nodes of its zone count the crashes of a member.
        let is_counted = |member: &Member| member.node.as_str() == alert.subject && member.state == MemberState::Alive;
        let runs = mesh.zone_members().iter().any(is_counted);
        has_counted && runs && crashing.iter().all(|member| member.as_str() != alert.subject)
    });
}

/// Forgets the members whose alert `node_failure` an operator has acknowledged with a resolution.
async fn forget_retired(node: &ReportersPart, mesh: &Mesh, absent: &[MemberLife]) {
    for member in absent.iter().filter(|member| member.life == Life::Down) {
        let source = Source {
            node: member.node.clone(),
            epoch: member.epoch,
        };
        // It stays in the list of members for its five minutes.
        let is_listed = || mesh.members().iter().any(|listed| listed.node == member.node);
        if node.known_alerts().is_retired(&source) && mesh.reports_on(&member.node) && !is_listed() {
            // Fails only if the member is back.
            let _ = mesh.forget(&member.node).await;
        }
    }
}

/// Lasting members are known until they are forgotten. So a node that sees the whole mesh, and has no trace of another node,
/// knows that the other node has gone for good.
fn end_alerts_of_unknown(node: &ReportersPart, mesh: &Mesh) {
    let lives = mesh.lives();
    let first = lives.iter().find(|member| member.life.runs() && !member.is_ephemeral);
    let sees_all = mesh.has_joined()
        && !node.standing.is_smaller_side()
        && mesh
            .other_zones()
            .iter()
            .all(|zone| matches!(&*zone.state, "up" | "stopped"));
    if first.is_none_or(|first| first.node != *node.id()) || !sees_all || !node.keeper().is_ready() {
        return;
    }
    let failed = node
        .known_alerts()
        .failed_members()
        .into_iter()
        .map(|(member, _)| member);
    let known = lives
        .into_iter()
        .map(|member| member.node)
        .chain(mesh.absent_members())
        .chain(failed);
    let known: BTreeSet<String> = known.map(|member| member.to_string()).collect();
    node.keeper()
        .end_with(&BTreeSet::new(), |member| !known.contains(member));
}
