//! Reports the refusals of clients: in the log, and to the mesh on `security`.

use std::convert::Infallible;
use std::time::Duration;

use bellwether::Node;
use bellwether::catalogue::families::security::{
    AccessViolation, AuthEvent, AuthEventKind, AuthMethod, Severity, ViolationKind,
};
use bellwether_access::{Access, Refusal, RefusalReport};
use serde_json::{Map, json};

/// Interval between checks for refusals to report.
const PERIOD: Duration = Duration::from_secs(2);

/// Reports refusals, forever. Reports are published on the node directly, not through a listener, so that they cannot
/// be refused themselves. Call this on the node's thread, which wakes up anyway. The thread that serves clients can
/// then sleep while nothing is refused.
pub(super) async fn watch(access: &Access, node: &Node) -> Infallible {
    let mut ticks = node.internals().interval(PERIOD);
    loop {
        ticks.tick().await;
        report_due(access, node);
    }
}

/// Reports the refusals that are due.
pub(super) fn report_due(access: &Access, node: &Node) {
    for report in access.take_refusals(node.uptime()) {
        if report.log {
            log(&report);
        }
        if report.publish {
            publish(node, &report);
        }
    }
}

fn log(report: &RefusalReport) {
    let instance = report.instance.map(|instance| instance.name());
    tracing::warn!(
        reason = report.refusal.name(),
        total = report.total,
        principal = &*report.principal,
        instance,
        "clients are refused"
    );
}

/// Publishes a report. Errors are ignored here, since they are reported where they occur.
fn publish(node: &Node, report: &RefusalReport) {
    let principal = &*report.principal;
    let metadata = Map::from_iter([
        ("count".to_owned(), json!(report.unpublished)),
        ("total".to_owned(), json!(report.total)),
    ]);
    let violation = |kind: ViolationKind, action: &str, severity: Severity| {
        let resource = report.instance.map_or("node", |instance| instance.name());
        let mut message = AccessViolation::new(kind, resource, action);
        message.severity = severity;
        message.metadata = metadata.clone();
        message.user_id = Some(principal.to_owned());
        message
    };
    let integration = node.integration();
    let denied = |action| violation(ViolationKind::PermissionDenied, action, Severity::Medium);
    let limited = |action| violation(ViolationKind::RateLimitExceeded, action, Severity::Low);
    let message = match report.refusal {
        Refusal::PublishDenied => denied("publish"),
        Refusal::SubscribeDenied => denied("subscribe"),
        Refusal::LookDenied => denied("look"),
        Refusal::AdministerDenied => denied("administer"),
        Refusal::TooManyConnections => limited("connect"),
        Refusal::TooManySubscriptions => limited("subscribe"),
        Refusal::TooFast | Refusal::TooLarge => limited("publish"),
        reason => {
            let mut message = AuthEvent::new(principal, AuthEventKind::LoginFailure, AuthMethod::Token);
            message.reason = Some(reason.name().to_owned());
            message.metadata = metadata;
            let _ = integration.publish(|| message.node(node.id()));
            return;
        }
    };
    let _ = integration.publish(|| message);
}
