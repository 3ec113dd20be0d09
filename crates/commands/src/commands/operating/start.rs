//! `bellwether start`: runs a node and its listeners for clients until it is asked to stop.

mod backends;
mod certificate_watch;
mod checks;
mod files;
mod greeting;
mod key_watch;
mod listeners;
mod listeners_thread;
mod live_settings;
mod names;
mod policy;
mod refusals;
mod reload;
mod revoked_file;
mod shipper_watch;
mod stopping;
mod team;

use std::convert::Infallible;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bellwether::config::{Origin, host_name};
use bellwether::messages::Epoch;
use bellwether::status::{MemberState, Readiness};
use bellwether::{Config, Node, StartError};
use bellwether_gateway::{Control, ControlRequest, Stop};
use bellwether_outside::Endpoints;
use bellwether_store::{OsDisk, layout};
use clap::Args;
use rustix::process::getppid;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use self::certificate_watch::CertificateWatch;
use self::checks::Checks;
pub(crate) use self::files::{check_files, token_keys};
use self::key_watch::KeyWatch;
use self::listeners::{Listeners, are_insecure};
use self::listeners_thread::ListenersThread;
use self::live_settings::LiveSettings;
use self::names::Resolved;
use self::reload::Reloader;
use self::stopping::Stopping;
use crate::commands::operating::store::MISPLACED;
use crate::failure::Failure;
use crate::logging;
use crate::runtime::{self, StopSignals, raise_file_limit};
use crate::settings::Settings;
use crate::stderr;
use crate::systemd::Systemd;
use crate::traces::Traces;

/// Longest time until the service manager is notified that the node is ready, if it has found no other node.
/// Missing seeds do not mean that the start failed, and clients on this host are served from the beginning.
const READY_WITHIN: Duration = Duration::from_secs(5);
/// Interval at which a starting node checks whether it is ready, and at which it asks the service manager for more time.
const READINESS_EVERY: Duration = Duration::from_millis(20);
const EXTEND_START_EVERY: Duration = Duration::from_secs(2);
/// Longest time for which the port of a refused node may stay in use: its connections with distant peers take some
/// round trips to end.
const PORT_FREE_WITHIN: Duration = Duration::from_secs(5);
/// Interval between attempts to use the port again.
const PORT_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Name for clients as the origin of a request in log lines.
const CLIENT: &str = "a client";
/// Why a throw-away node stops, and the interval at which it looks for that. Only Linux could send a signal.
const PARENT: &str = "the end of the parent process";
const PARENT_EVERY: Duration = Duration::from_millis(100);
/// Interval between checks whether the certificate or a token expires soon.
const EXPIRIES_EVERY: Duration = Duration::from_secs(5);
/// Interval at which freed memory is returned to the system.
const GIVE_BACK_EVERY: Duration = Duration::from_secs(10);
/// Status text of a node that has joined its mesh.
const SERVING: &str = "serving";
/// Status text of a node that was asked to stop, and exits with 1 because of a copy. The unit in `deploy/systemd` knows this
/// text, and does not restart the node.
const CUT_SHORT: &str = "stopped before a copy was complete";

/// Run a node until SIGTERM or Ctrl-C
#[derive(Debug, Args)]
pub(crate) struct Start {
    /// For tests: take free ports, print them as JSON when ready, end with the parent process, and leave no files
    #[arg(long, conflicts_with = "data_dir")]
    throwaway: bool,
    #[command(flatten)]
    settings: Settings,
}

impl Start {
    /// Runs the node on this thread and its listeners on another, so that busy clients never delay gossip.
    pub(crate) fn run(mut self) -> Result<(), Failure> {
        bellwether_heap::fix_limits(bellwether_reporting::usable_memory());
        let folder = self.throwaway.then(|| TempDir::with_prefix("bellwether-test-"));
        let folder = folder.transpose().context("cannot create a temporary directory")?;
        self.settings.throwaway = folder.as_ref().map(|folder| folder.path().to_owned());
        stderr::write_in_background()?;
        let Some(Resolved { config, signals }) = names::resolve(&self.settings)? else {
            return Ok(());
        };
        logging::set_filter(config.log.as_deref());
        let host = host_name();
        if config.origin("name") == Origin::Program && config.name != host {
            tracing::info!(node = %config.name, %host, "the host has a new name: the node goes on under that of its data; set `name` to change it");
        }
        raise_file_limit();
        // Bind the listeners first, so that a node that cannot serve clients never appears in the mesh.
        let systemd = (!self.throwaway).then(Systemd::from_environment);
        let bound = Bound::new(&self.settings, &config, systemd.unwrap_or_default())?;
        let runtime = runtime::for_clients()?;
        let traces = Traces::start(&config);
        let outcome = runtime::run_to_end(runtime, async {
            let signals = signals.map_or_else(StopSignals::new, Ok)?;
            run_node(self.settings, config, bound, signals, &traces).await
        });
        traces.stop();
        outcome
    }
}

/// The listeners and controls of a node, before it starts.
struct Bound {
    listeners: Listeners,
    live_settings: LiveSettings,
    endpoint_settings: bellwether_outside::Settings,
    requests: mpsc::Receiver<ControlRequest>,
    stopping: Stopping,
}

impl Bound {
    fn new(settings: &Settings, config: &Config, systemd: Systemd) -> Result<Self, Failure> {
        let (control, requests, stage) = Control::new();
        let keys = match token_keys(config)? {
            None if settings.throwaway.is_some() => Some(files::random_token_keys(config)?),
            keys => keys,
        };
        let surroundings = policy::Surroundings::find(settings.throwaway.is_some());
        let (listeners, live_settings) =
            Listeners::bind(config, surroundings, keys, control).context("cannot serve clients")?;
        Ok(Self {
            listeners,
            live_settings,
            endpoint_settings: bellwether_outside::Settings::read(config).context("cannot use the endpoints")?,
            requests,
            stopping: Stopping { stage, systemd },
        })
    }
}

/// Runs the node until it is asked to stop. If peers refuse it because they know a newer epoch, starts it again with an
/// epoch above that. This happens if the clock was ahead at an earlier start; the node could otherwise not join until
/// its clock has caught up. It also starts again after its machine was set back to a snapshot.
async fn run_node(
    settings: Settings,
    mut config: Config,
    mut bound: Bound,
    mut signals: StopSignals,
    traces: &Traces,
) -> Result<(), Failure> {
    // While this exists, SIGHUP does not kill the process.
    let mut hangups = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    let systemd = bound.stopping.systemd.clone();
    // On the node's runtime, since that is the one whose stalls the watchdog should detect.
    tokio::spawn(systemd.clone().keep_alive());
    tokio::spawn(give_memory_back());
    let mut started = start_node(&config, traces, None).await;
    loop {
        let node = started.context("cannot start the node")?;
        let refused = run_epoch(&settings, config, node, bound, &mut signals, &mut hangups).await?;
        let Some(refused) = refused else { return Ok(()) };
        match refused.node.internals().newer_epoch() {
            Some(newer) => tracing::warn!(
                %newer,
                "peers know a newer epoch of this node, so its clock was ahead at an earlier start; starting again above it"
            ),
            None => tracing::warn!(
                "the machine was set back to a snapshot, and messages may be lost; starting again in a new epoch"
            ),
        }
        config = refused.config;
        bound = Bound::new(&settings, &config, systemd.clone())?;
        started = start_again(&config, traces, &refused.node).await;
    }
}

/// A node shares its host with the programs that the host is there for, so it keeps no memory after a burst.
async fn give_memory_back() {
    loop {
        sleep(GIVE_BACK_EVERY).await;
        // Fails only while the runtime ends.
        let _ = tokio::task::spawn_blocking(bellwether_heap::give_back).await;
    }
}

/// `above`: a newer epoch, and the node that peers have refused because of it.
async fn start_node(config: &Config, traces: &Traces, above: Option<(Epoch, &Node)>) -> Result<Node, StartError> {
    match above {
        Some((newer, refused)) => bellwether::Internals::start_above(config.clone(), newer, refused).await,
        None if traces.is_on() => Node::start(config.clone()).await,
        None => bellwether::Internals::start_without_spans(config.clone()).await,
    }
}

/// Starts the node as soon as the port of the refused one is free.
async fn start_again(config: &Config, traces: &Traces, refused: &Node) -> Result<Node, StartError> {
    let deadline = Instant::now() + PORT_FREE_WITHIN;
    loop {
        match start_node(config, traces, refused.internals().newer_epoch().zip(Some(refused))).await {
            Err(StartError::Mesh(err)) if Instant::now() < deadline => {
                tracing::debug!(%err, "cannot start again yet; will retry");
                sleep(PORT_RETRY_INTERVAL).await;
            }
            started => return started,
        }
    }
}

/// A node that peers have refused before it was part of a mesh, or whose epoch is spoilt.
struct Refused {
    /// The configuration in force.
    config: Config,
    /// The node, which has stopped.
    node: Node,
}

/// Why the node stops.
enum StopReason {
    /// A signal or a client asked for it: which one, and how to stop.
    Requested(&'static str, Stop),
    NodeFailed(String),
    ListenersFailed(String),
}

/// Runs the node until it is asked to stop, or is refused.
async fn run_epoch(
    settings: &Settings,
    config: Config,
    node: Node,
    bound: Bound,
    signals: &mut StopSignals,
    hangups: &mut Signal,
) -> Result<Option<Refused>, Failure> {
    let Bound {
        mut listeners,
        live_settings,
        endpoint_settings,
        mut requests,
        stopping,
    } = bound;
    let systemd = stopping.systemd.clone();
    let (team_url, team_failure) = (config.team_url.clone(), listeners.team_failure.take());
    log_addresses(&node, &listeners, &config);
    let (mesh, http) = (node.listen_addr(), listeners.http());
    let addresses = json!({"http": http, "nats": listeners.nats(), "socket": listeners.socket(), "mesh": mesh});
    log_warnings(&config);
    log_misplaced(config.data_directory());
    let endpoints = Endpoints::start(&node, endpoint_settings);
    // Before clients are served, which may not report in the name of a check.
    let checks = Checks::start(&node, &config.checks);
    let access = listeners.access.clone();
    let mut listeners = match listeners.is_empty() {
        true => None,
        false => Some(ListenersThread::spawn(listeners, node.clone(), endpoints.clone())?),
    };
    let mut reloader = Reloader {
        settings: settings.clone(),
        checks,
        current: config,
        node: node.clone(),
        endpoints: endpoints.clone(),
        live_settings,
        certificate: CertificateWatch::new(),
        keys: KeyWatch::default(),
        systemd: systemd.clone(),
    };
    let stop_reason = tokio::select! {
        signal = signals.next() => StopReason::Requested(signal, stop_at_signal(settings)),
        mode = process_requests(&mut requests, hangups, &mut reloader) => StopReason::Requested(CLIENT, mode),
        () = node.stop_requested() => StopReason::Requested(CLIENT, Stop::Drain),
        () = serve_parent(&node, addresses), if settings.throwaway.is_some() => StopReason::Requested(PARENT, Stop::Leave),
        reason = node.failed() => StopReason::NodeFailed(reason),
        reason = ListenersThread::failed(listeners.as_mut()) => StopReason::ListenersFailed(reason),
        never = greeting::greet(&node, http) => match never {},
        never = refusals::watch(&access, &node) => match never {},
        never = shipper_watch::watch(&node) => match never {},
        never = team::announce(&node, team_url, team_failure) => match never {},
        never = notify_ready(&node, &systemd) => match never {},
    };
    // Clients that still wait for the answer to a request learn that the node is stopping.
    drop(requests);
    reloader.stop();
    let (mode, signals_to_abort, outcome) = match stop_reason {
        StopReason::Requested(by, mode) => {
            match mode {
                Stop::Drain => tracing::info!(by, "stopping; a second signal ends at once"),
                Stop::Leave => tracing::info!(by, "leaving at once"),
            }
            // If a client has asked for the drain, the first signal only asks for the same, and the second one ends the
            // process.
            let signals_to_abort = if by == CLIENT && mode == Stop::Drain { 2 } else { 1 };
            (mode, signals_to_abort, Ok(None))
        }
        StopReason::NodeFailed(reason) => {
            if !needs_new_epoch(&node) {
                return Err(anyhow!(reason).context("the node has failed").into());
            }
            let config = reloader.current;
            endpoints.stop().await;
            // Both must be gone before their addresses can be used again.
            node.leave().await;
            if let Some(listeners) = listeners {
                listeners.stop().await;
            }
            return Ok(Some(Refused { config, node }));
        }
        StopReason::ListenersFailed(reason) => {
            tracing::error!(reason, "clients can no longer be served; stopping");
            let failure = anyhow!(reason).context("clients can no longer be served");
            // Messages that the node has accepted from clients are still delivered.
            (Stop::Drain, 2, Err(failure.into()))
        }
    };
    let stopping = async {
        backends::before_stop(&node).await;
        stopping.stop(&node, &endpoints, listeners, mode).await
    };
    let stopped = stop(stopping, signals, signals_to_abort).await;
    if outcome.is_ok() && !node.copies_cut_short().is_empty() {
        systemd.status(CUT_SHORT);
    }
    stopped?;
    outcome
}

/// Whether a node has failed only because it cannot go on in its epoch.
fn needs_new_epoch(node: &Node) -> bool {
    let internals = node.internals();
    internals.newer_epoch().is_some() || internals.mesh().is_some_and(|mesh| mesh.is_spoilt())
}

fn stop_at_signal(settings: &Settings) -> Stop {
    match settings.throwaway {
        // Its clients have no other node to switch to.
        Some(_) => Stop::Leave,
        None => Stop::Drain,
    }
}

/// Waits until the node has stopped, or until `signals_to_abort` signals have arrived.
async fn stop(
    stopping: impl Future<Output = Result<(), Failure>>,
    signals: &mut StopSignals,
    signals_to_abort: usize,
) -> Result<(), Failure> {
    let repeated_signals = async {
        for _ in 1..signals_to_abort {
            let by = signals.next().await;
            tracing::info!(by, "stopping already; a second signal ends at once");
        }
        signals.next().await
    };
    tokio::select! {
        stopped = stopping => stopped,
        signal = repeated_signals => Err(Failure::new(format!("ended at once by {signal}; messages may be lost"))),
    }
}

/// Carries out the requests of clients and of SIGHUP, one after the other, until one of them stops the node. In
/// between, uses certificates that were replaced on disk.
async fn process_requests(
    requests: &mut mpsc::Receiver<ControlRequest>,
    hangups: &mut Signal,
    reloader: &mut Reloader,
) -> Stop {
    reloader.keys.follow(reloader.settings.key_file());
    let mut expiries = reloader.node.internals().interval(EXPIRIES_EVERY);
    loop {
        tokio::select! {
            // Without an HTTP listener there are no requests, and this branch is disabled.
            Some(request) = requests.recv() => match request {
                ControlRequest::Stop(mode) => return mode,
                ControlRequest::Reload { by, reply } => {
                    let reloaded = reloader.reload(&by).await;
                    // The client may have disconnected.
                    let _ = reply.send(reloaded);
                }
                ControlRequest::RunChecks { names, reply } => reloader.checks.run_once(&names, reply),
                // Requests that a later version of the gateway may add.
                _ => {}
            },
            Some(()) = hangups.recv() => drop(reloader.reload("SIGHUP").await),
            Some(stream) = reloader.keys.accept() => reloader.serve_keys(stream).await,
            () = reloader.certificate_replaced() => reloader.renew_certificate().await,
            _ = expiries.tick() => {
                reloader.check_expiries();
                reloader.check_forwarded();
                reloader.end_former_alerts();
                reloader.check_key_file().await;
            }
        }
    }
}

/// Notifies the service manager when the node is ready, so that a restart of the next host waits for that. A node that finds
/// no other says so earlier, and again when it has joined. Never returns.
async fn notify_ready(node: &Node, systemd: &Systemd) -> Infallible {
    if !systemd.is_listening() {
        return std::future::pending().await;
    }
    let (began, mut has_notified) = (Instant::now(), false);
    let mut extended_at = began;
    while let Readiness {
        ready: false,
        waiting_for,
    } = node.readiness()
    {
        let is_alone = || !node.members().iter().any(|member| member.state == MemberState::Alive);
        if has_notified {
            sleep(EXTEND_START_EVERY).await;
        } else if began.elapsed() >= READY_WITHIN && (is_alone() || node.internals().address_problem().is_some()) {
            systemd.ready("serving clients; still looking for other nodes").await;
            has_notified = true;
        } else if extended_at.elapsed() >= EXTEND_START_EVERY && !is_alone() {
            systemd.starting(&format!("waiting for {waiting_for}"));
            extended_at = Instant::now();
        }
        sleep(READINESS_EVERY).await;
    }
    match has_notified {
        true => systemd.status(SERVING),
        false => systemd.ready(SERVING).await,
    }
    std::future::pending().await
}

/// Prints the addresses of a throw-away node once it is ready. Returns when the parent process has ended.
async fn serve_parent(node: &Node, addresses: Value) {
    let (parent, mut unprinted) = (getppid(), Some(addresses));
    while getppid() == parent {
        if let Some(line) = unprinted.take_if(|_| node.readiness().ready)
            && writeln!(std::io::stdout(), "{line}").is_err()
        {
            // The parent had ended before it was known.
            return;
        }
        sleep(if unprinted.is_some() {
            READINESS_EVERY
        } else {
            PARENT_EVERY
        })
        .await;
    }
}

/// Logs the settings that are valid but may be a mistake.
fn log_warnings(config: &Config) {
    for warning in config.warnings() {
        tracing::warn!(warning, "a setting may be a mistake");
    }
}

/// Logs the messages in the data directory that the node does not read.
fn log_misplaced(data_dir: PathBuf) {
    tokio::task::spawn_blocking(move || {
        for path in layout::misplaced(&OsDisk, &data_dir) {
            tracing::warn!(path = %path.display(), "{MISPLACED}");
        }
    });
}

fn log_addresses(node: &Node, listeners: &Listeners, config: &Config) {
    let off = || "off".to_owned();
    tracing::info!(
            node = %node.id(),
            epoch = %node.epoch(),
            version = node.version(),
            mesh = node.listen_addr().map_or_else(off, |address| address.to_string()),
            http = listeners.http().unwrap_or_else(off),
            nats = listeners.nats().unwrap_or_else(off),
            socket = listeners.socket().unwrap_or_else(off),
    team_url = config.team_url.as_ref().map(ToString::to_string),
            "started"
        );
    if listeners.access.is_blind_to_accounts() {
        tracing::warn!(
            "this system does not tell who connects, so every account of this host may do everything; `[access]` limits them"
        );
    }
    if are_insecure(config) {
        tracing::warn!("`insecure_doors` is set: clients on other hosts are served without TLS or an `[access]` table");
    }
}
