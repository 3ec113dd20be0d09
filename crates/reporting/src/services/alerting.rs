//! The alerts about services. Each node raises and ends its own part of a service's alert; the book of alerts joins them.

use std::collections::{BTreeMap, BTreeSet};

use bellwether_catalogue::alert::key;
use bellwether_message::views::ServiceStatus;
use bellwether_problems::{Kind, Problem};
use serde_json::json;

use crate::alerts::named;
use crate::rules::services::{Entry, Report, ServiceTable, Trouble};
use crate::services::ServicesPart;

const KIND: Kind = Kind::ServiceHealthFailure;

/// The recent failures of this node's services.
#[derive(Debug, Default)]
pub(super) struct Alerting(BTreeMap<String, Trouble>);

impl Alerting {
    pub(super) fn check(&mut self, node: &ServicesPart) {
        let keeper = node.keeper();
        if !keeper.is_ready() {
            return;
        }
        let (grace, now) = (node.integration.settings.borrow().alerting.service_after, node.uptime());
        if grace.is_zero() {
            self.0.clear();
            return keeper.report(KIND, [], |_| true);
        }
        let (table, mut failing) = (&node.state.table, BTreeMap::<String, Vec<Entry>>::new());
        for entry in table.lock().entries().filter(|entry| entry.status.is_failing()) {
            failing.entry(entry.service.clone()).or_default().push(entry.clone());
        }
        self.0
            .retain(|service, trouble| table.lock().has(service) && !trouble.is_over(now));
        for service in failing.keys() {
            let new = || match node.known_alerts().fails_at(&KIND.key(service), node.id().as_str()) {
                true => Trouble::alerted(now),
                false => Trouble::default(),
            };
            self.0.entry(service.clone()).or_insert_with(new);
        }
        let is_due = |(service, trouble): (&String, &mut Trouble)| {
            trouble
                .on_check(failing.contains_key(service), grace, now)
                .then(|| service.clone())
        };
        let due: BTreeSet<String> = self.0.iter_mut().filter_map(is_due).collect();
        let problems = due
            .iter()
            .filter_map(|service| Some(failure(service, failing.get(service)?)));
        // A service that this node has lost with its disk may still fail.
        keeper.report(KIND, problems, |alert| {
            let service = &alert.subject;
            !due.contains(service) && !failing.contains_key(service) && table.lock().has(service)
        });
    }
}

fn failure(service: &str, entries: &[Entry]) -> Problem {
    let status = entries
        .iter()
        .map(|entry| entry.status)
        .max()
        .unwrap_or(ServiceStatus::Unhealthy);
    let hosts = named(&Vec::from_iter(entries.iter().map(|entry| &entry.node)));
    let mut context = json!({"service": service, "status": status});
    // The details of a program are only for those who may receive its messages.
    let checked = entries.iter().find(|entry| entry.is_check);
    if let Some(output) = checked.and_then(|entry| entry.details.get("output")) {
        context["output"] = output.clone();
    }
    let mut problem = Problem::new(KIND, service, format!("{service} is {status} on {hosts}")).context(context);
    // Silence is observed all the time.
    if entries.iter().all(|entry| entry.status != ServiceStatus::Silent) {
        problem.observed_at = entries.iter().map(|entry| entry.last_report).max();
    }
    problem
}

/// Removes services on purpose, and ends their alerts at this node. So it does for the `named` service, even if the table has
/// lost that.
pub(super) fn removing<T>(node: &ServicesPart, named: Option<&str>, remove: impl FnOnce(&mut ServiceTable) -> T) -> T {
    let mut table = node.state.table.lock();
    let before = table.entries().map(|entry| entry.service.as_str()).chain(named);
    let mut removed: BTreeSet<String> = before.map(str::to_owned).collect();
    let result = remove(&mut table);
    removed.retain(|service| !table.has(service));
    drop(table);
    for service in removed {
        node.keeper()
            .end(Problem::new(KIND, &service, "").context(json!({"service": service})));
    }
    result
}

/// Ends the alert `store_failure` of a store whose component is healthy again, at the node where it has failed.
pub(super) fn end_store_failure(node: &ServicesPart, report: &Report) {
    let Some(store) = report
        .store
        .as_ref()
        .filter(|_| report.status == ServiceStatus::Healthy)
    else {
        return;
    };
    let component = report
        .service
        .strip_suffix(store)
        .unwrap_or_default()
        .trim_end_matches(':');
    let host = &report.node;
    // An alert is identified by all that its context names.
    let subjects = [
        (store.clone(), json!({"store_id": store})),
        (
            format!("{store}:{component}"),
            json!({"store_id": store, "component": component}),
        ),
        (format!("{host}:{store}"), json!({"node": host, "store_id": store})),
        (
            format!("{host}:{store}:{component}"),
            json!({"node": host, "store_id": store, "component": component}),
        ),
    ];
    for (subject, context) in subjects {
        let key = key("store_failure", &subject);
        if node.known_alerts().fails_at(&key, host) {
            let message = format!("{component} of the store {store} is healthy on {host}");
            node.keeper()
                .publish_recovery("store_recovered", host, &message, context);
        }
    }
}
