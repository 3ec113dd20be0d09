//! The health of the services of the mesh, and the tags of its hosts.
//!
//! Each node keeps the last health of the services that report through it. A list of their health asks all nodes, and a list of
//! backends none.

mod alerting;
mod asking;
mod deputies;
mod file;
mod moving;
mod offering;
mod orphans;
mod stopped;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_catalogue::Message;
use bellwether_catalogue::families::health::{ComponentHealth, NodeStatus};
use bellwether_catalogue::field::Object;
use bellwether_config::{CheckKind, CheckSettings};
use bellwether_lock::Mutex;
use bellwether_message::token_bucket::TokenBucket;
#[doc(inline)]
pub use bellwether_message::views::{
    HostInfo, HostList, Service, ServiceCounts, ServiceHost, ServiceList, ServiceStatus, Tags,
};
use bellwether_message::{Draft, NodeId};
use tokio::sync::Notify;
use tokio::time::sleep;

use self::alerting::{Alerting, removing};
#[doc(inline)]
pub use self::asking::Forgotten;
use self::deputies::Deputies;
use self::file::ServicesFile;
pub(crate) use self::file::write_last;
use self::offering::Offering;
use crate::alerts::AlertsPart;
use crate::context::Part;
use crate::rules::backends::{BackendFacts, is_own_host};
use crate::rules::services::{Cards, CheckAlert, Entry, MAX_ENTRIES, Refused, Report, ServiceTable, Stop};

const PERIOD: Duration = Duration::from_secs(1);
/// Shortest time between two changes of the profile, so that services that fail together cost few of them.
const GATHER_FOR: Duration = Duration::from_millis(250);
/// The grace of a declared job is part of its deadline, and a failed run stays failed. So its alert waits only for the next tick.
const JOB_ALERT_AFTER: Duration = Duration::from_millis(100);
/// Log lines about reports that the table refuses.
const LOGGING: TokenBucket = TokenBucket::one_in(Duration::from_secs(300), 0);

pub(crate) type ServicesPart = Part<ServicesState, AlertsPart>;

/// What a node knows of services. No other lock is taken while one of its locks is held, except for `offering`.
#[derive(Debug)]
pub(crate) struct ServicesState {
    table: Mutex<ServiceTable>,
    cards: Mutex<Cards>,
    /// While this node looks for the card that it had before it lost its file: the nodes that lack that card.
    recalling: Mutex<Option<BTreeSet<NodeId>>>,
    /// The stops that other nodes have not been told yet, with their times.
    stops: Mutex<Vec<(Stop, Duration)>>,
    file: Mutex<ServicesFile>,
    logging: Mutex<TokenBucket>,
    offering: Mutex<Offering>,
    /// Notified when a service has another fitness, which balancers must learn before the next tick.
    has_new_fitness: Notify,
}

impl Default for ServicesState {
    fn default() -> Self {
        Self {
            table: Mutex::default(),
            cards: Mutex::default(),
            recalling: Mutex::default(),
            stops: Mutex::default(),
            file: Mutex::default(),
            logging: Mutex::new(LOGGING),
            offering: Mutex::default(),
            has_new_fitness: Notify::new(),
        }
    }
}

/// The services of the mesh, as one node finds them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Services {
    node: ServicesPart,
}

impl ServicesPart {
    pub(crate) fn services(&self) -> Services {
        Services { node: self.clone() }
    }

    /// Keeps what a message that this node has published on `health` says about a service.
    pub(crate) fn record_health(&self, draft: &Draft) {
        let Some(report) = Report::read(draft, self.id()) else {
            return;
        };
        let (state, now) = (&self.state, self.uptime());
        let kept = self.keep_report(report.clone(), false);
        if kept != Err(Refused::Foreign) {
            alerting::end_store_failure(self, &report);
        }
        match kept.err().filter(|_| state.logging.lock().take(1, now)) {
            Some(Refused::Full) => tracing::warn!(
                max = MAX_ENTRIES,
                "the health of further services is not kept: remove old ones with `bellwether services NAME --forget`"
            ),
            Some(Refused::Foreign) => tracing::warn!(
                service = report.service,
                topic = report.topic,
                "a report is ignored: the service has a check, or reports on another topic"
            ),
            None => {}
        }
    }

    fn keep_report(&self, report: Report, is_check: bool) -> Result<(), Refused> {
        let (at, now) = (self.now(), self.uptime());
        let key = (report.service.clone(), report.node.clone());
        let mut table = self.state.table.lock();
        let before = table.entry(&key).and_then(Entry::as_backend);
        table.on_report(report, is_check, at, now)?;
        if table.entry(&key).and_then(Entry::as_backend) != before {
            self.state.has_new_fitness.notify_one();
        }
        Ok(())
    }

    /// Removes a service if a message that this node has published says that it has stopped in order.
    pub(crate) fn record_stop(&self, draft: &Draft) {
        if let Some(stop) = Stop::read(draft, self.id()) {
            let now = self.uptime();
            let here = (stop.node.is_none() && stop.is_for_any_topic()).then_some(&*stop.service);
            let hosts = removing(self, here, |table| table.on_stop(&stop, now));
            moving::pass_on(self, &stop, hosts);
            self.state.has_new_fitness.notify_one();
        }
    }

    /// The grace period of the services that have none of their own. Zero: they have no alerts.
    fn default_grace(&self) -> Duration {
        self.integration.settings.borrow().alerting.service_after
    }
}

impl Services {
    /// The services that report through this node, by name. No other node is asked.
    pub fn here(&self) -> Vec<(String, ServiceHost)> {
        let table = self.node.state.table.lock();
        table
            .entries()
            .map(|entry| (entry.service.clone(), table.view(entry, self.node.id())))
            .collect()
    }

    /// How many reports this node has not kept because it had 1,024 services.
    pub fn refused(&self) -> u64 {
        self.node.state.table.lock().refused
    }

    /// Names the checks that the program runs for this node. The services of its earlier checks are removed.
    #[doc(hidden)]
    pub fn set_checks(&self, checks: &BTreeMap<String, CheckSettings>) {
        let address = self.node.mesh().map(|mesh| mesh.address().ip());
        let is_own = |checked: &str| is_own_host(checked, self.node.id().as_str(), address);
        let alerts = checks.iter().map(|(name, check)| {
            let severity = check.options().severity();
            let (grace, missed_after_ms) = match check.kind() {
                Ok(CheckKind::Job(missed_after)) => (Some(JOB_ALERT_AFTER), Some(missed_after.as_millis() as u64)),
                _ => (check.options().grace, None),
            };
            (
                (name.clone(), self.node.id().to_string()),
                CheckAlert {
                    severity,
                    grace,
                    missed_after_ms,
                    port: check.port(is_own),
                },
            )
        });
        removing(&self.node, None, |table| table.set_checks(alerts.collect()));
    }

    /// Keeps and publishes the result of a check, also while the integration is disabled. If an alert is near, returns the
    /// time within which the check has to run again.
    #[doc(hidden)]
    pub fn report_check(&self, name: &str, status: NodeStatus, details: Object) -> Option<Duration> {
        let (node, message_type) = (&self.node, ComponentHealth::TYPE);
        let payload = serde_json::to_value(ComponentHealth::new(name, node.id(), status).details(details)).ok()?;
        let draft = node.draft_payload(message_type, payload, None).ok()?;
        // Not by `publish`, which would take the message for the report of a client.
        if let Err(err) = node.publish_traced(message_type.instance, &draft) {
            tracing::debug!(check = name, %err, "cannot publish the result of a check");
        }
        node.keep_report(Report::read(&draft, node.id())?, true).ok()?;
        let (default_grace, now) = (node.default_grace(), node.uptime());
        let table = node.state.table.lock();
        let grace = table.check_alert(name).grace.unwrap_or(default_grace);
        table
            .entry(&(name.to_owned(), node.id().to_string()))?
            .look_again_within(grace, now)
    }

    /// What this node knows of the backends of the mesh.
    #[doc(hidden)]
    pub fn backend_facts(&self) -> BackendFacts {
        self.node.uses.backend_facts()
    }

    /// Whether a balancer may be using a service of this host.
    #[doc(hidden)]
    pub fn has_backends(&self) -> bool {
        offering::has_backends(&self.node)
    }

    /// Call it before a stop that leaves the services running. Otherwise they are out as soon as it begins.
    #[doc(hidden)]
    pub async fn stay_in_during_restart(&self) {
        offering::stay_in(&self.node).await;
    }

    /// Gives the names of this node's services to many other nodes, before a clean stop.
    #[doc(hidden)]
    pub async fn hand_over_card(&self) {
        deputies::hand_over(&self.node).await;
    }
}

/// Reads the stored services, before the node answers anybody: a service that was forgotten meanwhile would come back.
pub(crate) fn restore(node: &ServicesPart) {
    file::restore(node);
    asking::answer_nodes(node);
    deputies::answer_nodes(node);
    moving::answer_nodes(node);
}

/// Finds silent services, raises their alerts, and keeps the table on disk and its names at other nodes.
pub(crate) async fn run(node: ServicesPart) {
    let state = &node.state;
    removing(&node, None, ServiceTable::remove_former_checks);
    let watching = async {
        let (mut ticks, mut alerting) = (node.interval(PERIOD), Alerting::default());
        loop {
            ticks.tick().await;
            let (at, now) = (node.now(), node.uptime());
            node.integration.apply_intervals(now);
            state.table.lock().expect_jobs(at, now);
            // The reports of a suspended host have not arrived yet.
            if !node.doubts_itself() {
                state.table.lock().on_tick(at, now);
            }
            offering::share(&node);
            alerting.check(&node);
        }
    };
    let offering = async {
        loop {
            state.has_new_fitness.notified().await;
            offering::share(&node);
            sleep(GATHER_FOR).await;
        }
    };
    // Apart from the alerts, which must not wait for a disk or a peer.
    let keeping = async {
        let (mut ticks, mut deputies) = (node.interval(PERIOD), Deputies::default());
        loop {
            ticks.tick().await;
            deputies.check(&node).await;
            file::write_if_due(&node).await;
        }
    };
    tokio::join!(
        watching,
        offering,
        keeping,
        moving::run(&node),
        stopped::run(&node),
        orphans::run(&node)
    );
}
