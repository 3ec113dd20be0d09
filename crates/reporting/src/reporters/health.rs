//! Reports the health of the host, or of the container: CPU, memory, disk and load.

mod cgroup;
mod sampler;

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_catalogue::alert::OBSERVED;
use bellwether_catalogue::families::health::{CheckState, NodeHealth, NodeStatus};
use bellwether_catalogue::families::metrics::{ResourceKind, ResourceUsage};
use bellwether_config::IntegrationSettings;
use bellwether_mesh::MemberState;
use bellwether_problems::{Kind, Problem};
use serde_json::json;
use tokio::time::Instant;

use self::sampler::{Sample, Sampler};
use crate::alerts::OpenAlert;
use crate::context::LivingMembers;
use crate::context::ticks::every;
use crate::integration::Integration;
use crate::reporters::ReportersPart;
use crate::rules::resources::{Resource, ResourceLimits, ResourceWatch, SAMPLES};
use crate::rules::threshold::ThresholdSeverity;

/// Name of the component in the health messages.
const CHECKER: &str = "health_checker";
/// Delay before the first report, because CPU usage is measured between two samples.
const FIRST_REPORT_AFTER: Duration = Duration::from_millis(500);
/// Time that a node gives each node before it on the same host to raise an alert that all of them could raise. The
/// alert arrives faster than this.
const TURN: Duration = Duration::from_millis(250);
/// Maximum number of turns that a node waits.
const MAX_TURNS: u32 = 8;
/// Length and number of the short pauses by which the node measures its scheduling delay.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSES: u32 = 5;

/// Reports shortly after the start, and then at every interval.
pub(super) async fn run(node: ReportersPart, settings: IntegrationSettings) {
    let integration = node.integration();
    let mut sampler = Sampler::new(&node.data_dir);
    let mut watch = ResourceWatch::new(ResourceLimits {
        warning: settings.resource_warning,
        critical: settings.resource_critical,
    });
    let mut checks = 0_u64;
    tokio::time::sleep(FIRST_REPORT_AFTER).await;
    let mut ticks = every(settings.health_interval);
    loop {
        if integration.enabled() {
            // On a blocking thread, because a file system may respond slowly.
            let sampling = tokio::task::spawn_blocking(move || {
                let sample = sampler.sample();
                (sampler, sample)
            });
            let Ok((back, mut sample)) = sampling.await else {
                tracing::warn!("host health reporting is disabled: sampling failed");
                return std::future::pending().await;
            };
            sampler = back;
            checks += 1;
            if sample.cpu_usage.is_some_and(|usage| usage > settings.resource_warning) {
                sample.delay = Some(delay().await);
            }
            watch.on_sample(&sample.usage(), node.uptime());
            // Before that, it is not known whether a resource is used up.
            if checks >= u64::from(SAMPLES) && node.keeper().is_ready() {
                for resource in Resource::ALL {
                    report_resource(&node, &settings, &watch, &sample, resource).await;
                }
            }
            report(&node, &integration, &watch, &sample, checks);
        }
        ticks.tick().await;
    }
}

/// Scheduling delay of this process: how much longer than intended short pauses take.
async fn delay() -> Duration {
    let began = Instant::now();
    for _ in 0..PAUSES {
        tokio::time::sleep(PAUSE).await;
    }
    (began.elapsed() / PAUSES).saturating_sub(PAUSE)
}

/// Tells the keeper which alert a resource calls for, and which alerts about it are over.
async fn report_resource(
    node: &ReportersPart,
    settings: &IntegrationSettings,
    watch: &ResourceWatch,
    sample: &Sample,
    resource: Resource,
) {
    let (Some(value), observed) = (sample.usage().of(resource), sample.observed(resource)) else {
        return;
    };
    let (own, keeper) = (node.id(), node.keeper());
    for (level, kind, threshold) in [
        (
            ThresholdSeverity::Critical,
            Kind::ResourceCritical,
            settings.resource_critical,
        ),
        (
            ThresholdSeverity::Warning,
            Kind::ResourceWarning,
            settings.resource_warning,
        ),
    ] {
        let words = format!("{value:.0} % of {resource} is used on {own}");
        let context = json!({"resource": resource, "value": value, "threshold": threshold, "node": own});
        let mut problem = Problem::new(kind, format!("{own}:{resource}"), words).context(context);
        if watch.level(resource) == Some(level) {
            problem
                .context
                .extend(observed.map(|observed| (OBSERVED.to_owned(), observed.into())));
            hold_once_for_host(node, problem, observed).await;
        } else if watch.level(resource) > Some(level) || watch.is_rising(resource) {
            // A warning stays when usage becomes critical.
            keeper.release(kind, &problem.subject);
        } else {
            problem.words.insert_str(0, "only ");
            for OpenAlert { subject, reporter, .. } in of_neighbours(node, kind, observed) {
                if !LivingMembers::of(node).has_node(&reporter) {
                    keeper.end(Problem {
                        subject,
                        ..problem.clone()
                    });
                }
            }
            keeper.end(problem);
        }
    }
}

/// Nodes on one host observe the same, so only one of them raises the alert. If several have, the first by name keeps its alert.
async fn hold_once_for_host(node: &ReportersPart, problem: Problem, observed: Option<&str>) {
    let keeper = node.keeper();
    let first_other = || {
        let others = [problem.kind, Kind::ResourceCritical].map(|kind| of_neighbours(node, kind, observed));
        others.into_iter().flatten().map(|alert| alert.reporter).min()
    };
    let is_own = keeper.subjects(problem.kind).contains(&problem.subject);
    if !is_own && first_other().is_none() {
        tokio::time::sleep(TURN * nodes_before(node).min(MAX_TURNS)).await;
    }
    match first_other().filter(|first| !is_own || first < node.id()) {
        Some(first) => keeper.end(Problem {
            words: format!("{first} reports the same"),
            ..problem
        }),
        None => keeper.hold(problem),
    }
}

/// The alerts of other nodes about the same resource of the same host.
fn of_neighbours(node: &ReportersPart, kind: Kind, observed: Option<&str>) -> Vec<OpenAlert> {
    let mut open = node.keeper().open(kind);
    open.retain(|alert| observed.is_some() && alert.observed.as_deref() == observed && alert.reporter != *node.id());
    open
}

/// Number of living members before this node that may be on the same host, by their address.
fn nodes_before(node: &ReportersPart) -> u32 {
    let members = node.zone_members();
    let own = members.iter().find(|member| member.state == MemberState::Own);
    let Some(own) = own.map(|own| own.address.ip()) else {
        return 0;
    };
    let before = members.iter().filter(|member| {
        let address = member.address.ip();
        let is_near = address == own || (address.is_loopback() && own.is_loopback());
        is_near && member.node < *node.id() && member.state != MemberState::Down
    });
    u32::try_from(before.count()).unwrap_or(u32::MAX)
}

/// Publishes the health messages and metrics of one sample. Ignores the results: a failed broadcast has already been
/// logged.
fn report(node: &ReportersPart, integration: &Integration, watch: &ResourceWatch, sample: &Sample, checks: u64) {
    let status = match watch.worst_level() {
        None => NodeStatus::Healthy,
        Some(ThresholdSeverity::Warning) => NodeStatus::Degraded,
        Some(ThresholdSeverity::Critical) => NodeStatus::Unhealthy,
    };
    let details = json!({
        "cpu_usage": sample.cpu_usage, "memory_usage": sample.memory_usage(), "disk_usage": sample.disk_usage(),
        "load_avg": sample.load_avg, "check_duration_ms": sample.took_ms, "check_count": checks,
    });
    *node.usage.lock() = (sample.cpu_usage, sample.memory_usage());
    let _ = integration
        .for_own_parts()
        .broadcast_health_update(CHECKER, &status.to_string(), details);
    let _ = integration.publish(|| {
        let mut health = NodeHealth::new(node.id(), status)
            .checks(checks_of(watch, sample))
            .check_duration_ms(sample.took_ms)
            .details(json!({"check_count": checks}));
        health.load_avg = sample.load_avg;
        health.cpu_usage = sample.cpu_usage;
        health.memory_usage = sample.memory_usage();
        health.disk_usage = sample.disk_usage();
        health
    });
    for (kind, usage, size) in [
        (ResourceKind::Memory, sample.memory_usage(), sample.memory),
        (ResourceKind::Disk, sample.disk_usage(), sample.disk),
    ] {
        if let (Some(percent), Some(size)) = (usage, size) {
            let _ = integration.publish(|| ResourceUsage::new(kind, percent, size.total, size.used));
        }
    }
}

fn checks_of(watch: &ResourceWatch, sample: &Sample) -> BTreeMap<String, CheckState> {
    let state = |resource: Resource| {
        let state = match (sample.usage().of(resource), watch.level(resource)) {
            (None, _) => CheckState::Other("unknown".into()),
            (Some(_), None) => CheckState::Pass,
            (Some(_), Some(ThresholdSeverity::Warning)) => CheckState::Warning,
            (Some(_), Some(ThresholdSeverity::Critical)) => CheckState::Fail,
        };
        (resource.name().to_owned(), state)
    };
    Resource::ALL.map(state).into()
}
