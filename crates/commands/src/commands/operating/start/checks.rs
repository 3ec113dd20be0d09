//! Runs the checks of the configuration, and publishes their results as the health of services.

mod blocking;
mod certificate;
mod command;
mod http;
mod network;
mod processes;
mod unit;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bellwether::Node;
use bellwether::config::{CheckKind, CheckOptions, CheckSettings, Probe};
use bellwether::services::ServiceStatus;
use bellwether_http::TlsClient;
use bellwether_message::views::CheckRun;
use bellwether_reporting::rules::units::Crashes;
use bellwether_reporting::systemctl::{Properties, since_boot};
use bellwether_text::shortened;
use serde_json::{Map, json};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use self::blocking::Blocking;
use self::certificate::{Certificate, CertificateHistory};
use self::http::HttpRun;
use self::processes::Processes;

/// Part of a command's output that is published, in bytes. Even with escapes it fits the details that a node keeps.
const OUTPUT_BYTES: usize = 400;
/// The first runs of the checks are spread over this time, or over their interval if that is shorter.
const SPREAD: Duration = Duration::from_secs(2);

/// A status, and the words that explain it.
type Finding = (ServiceStatus, String);
/// The last run of a check, with the time at which it began.
type LastRun = Option<(Instant, CheckRun)>;

/// The checks that run. Dropping it ends them, and kills their commands.
pub(super) struct Checks {
    node: Node,
    running: BTreeMap<String, Handle>,
    /// Trusts the authorities of the system.
    tls: Arc<TlsClient>,
    processes: Arc<Processes>,
}

struct Handle {
    settings: CheckSettings,
    run_now: Arc<Notify>,
    last_run: watch::Receiver<LastRun>,
    _task: AbortOnDropHandle<()>,
}

impl Checks {
    pub(super) fn start(node: &Node, checks: &BTreeMap<String, CheckSettings>) -> Self {
        let mut this = Self {
            node: node.clone(),
            running: BTreeMap::new(),
            tls: Arc::new(TlsClient::new(None).without_resumption()),
            processes: Arc::default(),
        };
        this.configure(checks);
        this
    }

    /// Ends the checks that were removed or changed, and starts the new ones. The others keep their pace.
    pub(super) fn configure(&mut self, checks: &BTreeMap<String, CheckSettings>) {
        for (name, _) in self
            .running
            .extract_if(.., |name, handle| checks.get(name) != Some(&handle.settings))
        {
            self.node
                .internals()
                .keeper()
                .release(certificate::KIND, &certificate::subject(&self.node, &name));
        }
        self.node.services().set_checks(checks);
        for (index, (name, settings)) in checks.iter().enumerate() {
            let target = match settings.kind() {
                _ if self.running.contains_key(name) => continue,
                Ok(CheckKind::Probe(probe)) => Target::Probe(probe),
                Ok(CheckKind::Unit(unit)) => Target::Unit(unit, Crashes::default()),
                Ok(CheckKind::Job(_)) | Err(_) => continue,
            };
            let check = Check {
                name: name.clone(),
                target,
                certificates: None,
                settings: settings.clone(),
                tls: self.tls_for(settings.options()),
                processes: self.processes.clone(),
                blocking: Blocking::default(),
                run_now: Arc::default(),
                last_run: watch::Sender::default(),
            };
            let delay = settings
                .interval
                .min(SPREAD)
                .mul_f64(index as f64 / checks.len() as f64);
            let handle = Handle {
                settings: settings.clone(),
                run_now: check.run_now.clone(),
                last_run: check.last_run.subscribe(),
                _task: AbortOnDropHandle::new(tokio::spawn(check.run(self.node.clone(), delay))),
            };
            self.running.insert(name.clone(), handle);
        }
    }

    /// Ends the alerts about the certificates of checks that were removed, also before this start. Call it at intervals.
    pub(super) fn end_former_alerts(&self) {
        self.node.internals().keeper().end_where(certificate::KIND, |alert| {
            let check = alert.text("service").and_then(|name| self.running.get(name));
            !check.is_some_and(|check| matches!(check.settings.probe(), Ok(Probe::Http(_))))
        });
    }

    /// Ends all checks. Their services keep their last status.
    pub(super) fn stop(&mut self) {
        self.running.clear();
    }

    /// Runs the named checks, or all, as soon as their present runs are over. Replies with the results, or with a name that no
    /// check has.
    pub(super) fn run_once(&self, names: &[String], mut reply: oneshot::Sender<Result<Vec<CheckRun>, String>>) {
        if let Some(unknown) = names.iter().find(|name| !self.running.contains_key(*name)) {
            let _ = reply.send(Err(unknown.clone()));
            return;
        }
        let (asked_at, mut awaited) = (Instant::now(), Vec::new());
        for (name, handle) in self
            .running
            .iter()
            .filter(|(name, _)| names.is_empty() || names.contains(name))
        {
            handle.run_now.notify_one();
            awaited.push(run_after(asked_at, name.clone(), handle.last_run.clone()));
        }
        tokio::spawn(async move {
            let mut results = Vec::new();
            for result in awaited {
                tokio::select! {
                    result = result => results.push(result),
                    () = reply.closed() => return,
                }
            }
            let _ = reply.send(Ok(results));
        });
    }

    fn tls_for(&self, options: &CheckOptions) -> Arc<TlsClient> {
        match &options.tls_ca_file {
            Some(file) => Arc::new(TlsClient::new(Some(file.clone())).without_resumption()),
            None if options.tls_skip_verify => Arc::new(TlsClient::dangerous_unverified().without_resumption()),
            None => self.tls.clone(),
        }
    }
}

/// Waits for the result of a run that begins after `time`.
async fn run_after(time: Instant, check: String, mut last_run: watch::Receiver<LastRun>) -> CheckRun {
    let fresh = last_run
        .wait_for(|last| last.as_ref().is_some_and(|(began, _)| *began >= time))
        .await;
    match fresh.as_deref() {
        Ok(Some((_, run))) => run.clone(),
        _ => CheckRun {
            check,
            status: ServiceStatus::Unknown,
            duration_ms: 0,
            output: Some("a reload or a stop has ended the run".to_owned()),
        },
    }
}

struct Check {
    name: String,
    target: Target,
    /// `None` until a site has answered.
    certificates: Option<CertificateHistory>,
    settings: CheckSettings,
    tls: Arc<TlsClient>,
    processes: Arc<Processes>,
    blocking: Blocking,
    run_now: Arc<Notify>,
    last_run: watch::Sender<LastRun>,
}

enum Target {
    Probe(Probe),
    Unit(String, Crashes),
}

/// How far a run has come, in case it fails.
#[derive(Default)]
struct Progress {
    /// The time that the whole run has.
    limit: Duration,
    waits_for: Option<&'static str>,
    /// Why TLS has failed at one address. That says more than the silence or the refusal of the other addresses.
    failed_handshake: Option<anyhow::Error>,
    /// Of the first connection with TLS.
    certificate: Option<Certificate>,
    /// Whether the service has answered with a redirect, and the check only looks behind it. A failure there is degraded.
    is_behind_redirect: bool,
}

impl Check {
    async fn run(mut self, node: Node, delay: Duration) {
        let (interval, limit) = (self.settings.interval, self.settings.timeout);
        let (mut was, mut due_at) = (ServiceStatus::Healthy, Instant::now() + delay);
        loop {
            let _ = timeout_at(due_at, self.run_now.notified()).await;
            let began = Instant::now();
            let (status, output) = self.find(&node).await;
            let output = output.replace(char::is_control, " ");
            let output = shortened(output.trim(), OUTPUT_BYTES);
            if status != std::mem::replace(&mut was, status) {
                tracing::info!(check = self.name, %status, output, "a check has another result");
            }
            // A run that takes all its time delays the next result.
            let reports_every = interval.max(limit).as_millis();
            let details = [("interval_ms", json!(reports_every)), ("output", json!(output))];
            let details = Map::from_iter(details.map(|(name, value)| (name.to_owned(), value)));
            let again_within = node.services().report_check(&self.name, status.name().into(), details);
            node.internals()
                .metric_table()
                .record_check(&self.name, began.elapsed());
            due_at = began + again_within.unwrap_or(interval).min(interval);
            let run = CheckRun {
                check: self.name.clone(),
                status,
                duration_ms: began.elapsed().as_millis() as u64,
                output: Some(output.to_owned()),
            };
            self.last_run.send_replace(Some((began, run)));
        }
    }

    async fn find(&mut self, node: &Node) -> Finding {
        let limit = self.settings.timeout;
        let mut progress = Progress {
            limit,
            ..Progress::default()
        };
        let found = timeout(limit, self.probe(node, &mut progress)).await;
        let found = found.unwrap_or_else(|_| {
            let waiting = progress.waits_for.map(|what| format!(": still waiting for {what}"));
            Err(progress.failed_handshake.take().unwrap_or_else(|| {
                anyhow!(
                    "no result within {} ms{}",
                    limit.as_millis(),
                    waiting.unwrap_or_default()
                )
            }))
        });
        let (status, words) = found.unwrap_or_else(|err| match progress.is_behind_redirect {
            true => (ServiceStatus::Degraded, format!("behind a redirect: {err:#}")),
            false => (ServiceStatus::Unhealthy, format!("{err:#}")),
        });
        let is_healthy_site = status == ServiceStatus::Healthy && matches!(self.target, Target::Probe(Probe::Http(_)));
        if progress.certificate.is_some() || is_healthy_site {
            self.certificates
                .get_or_insert_default()
                .on_answer(progress.certificate, node.uptime());
        }
        if let Some(certificates) = &self.certificates {
            certificates.report(node, &self.name, self.settings.options());
        }
        match status {
            ServiceStatus::Degraded if self.settings.options().degraded_is_unhealthy == Some(true) => {
                (ServiceStatus::Unhealthy, words)
            }
            _ => (status, words),
        }
    }

    async fn probe(&mut self, node: &Node, progress: &mut Progress) -> anyhow::Result<Finding> {
        let (options, tls, blocking) = (self.settings.options(), &*self.tls, &mut self.blocking);
        match &mut self.target {
            Target::Probe(Probe::Http(url)) => {
                HttpRun {
                    url,
                    options,
                    tls,
                    blocking,
                    progress,
                }
                .run()
                .await
            }
            Target::Probe(Probe::Tcp(address)) => {
                let connected = network::connect(address, blocking, progress, |_| async { Ok(()) }).await;
                connected.with_context(|| format!("no connection with {address}"))?;
                Ok((ServiceStatus::Healthy, format!("connected to {address}")))
            }
            Target::Probe(Probe::Command(program, arguments)) => {
                command::execute(&self.processes, program, arguments, options).await
            }
            Target::Unit(name, crashes) => {
                progress.waits_for = Some("systemd");
                let unit = Properties::of_unit(name).await?;
                let failing = node
                    .internals()
                    .keeper()
                    .subjects(bellwether_problems::Kind::ServiceHealthFailure);
                let may_be_failing = failing.contains(&self.name) || !node.alerts().is_up_to_date();
                Ok(unit::judge(name, &unit, crashes, may_be_failing, since_boot()))
            }
        }
    }
}
