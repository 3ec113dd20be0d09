//! The listeners of a node for clients: HTTP over TCP and a Unix socket, and NATS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::available_parallelism;

use bellwether::config::NatsAdvertise;
use bellwether::{Config, Node};
use bellwether_access::{Access, TokenKeys};
use bellwether_gateway::{Control, Gateway};
use bellwether_nats::{Nats, NatsSettings, keep_consumers};
use bellwether_outside::Endpoints;
use rustls::ServerConfig;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::files::Files;
use super::live_settings::LiveSettings;
use super::policy::Surroundings;
use super::revoked_file::RevokedFile;
use super::{refusals, team};
use crate::stderr;

/// Threads for clients on a host with many cores. All messages of an instance pass one lock, so more rarely help.
const DEFAULT_THREADS: usize = 4;

/// The listeners, bound but not serving yet.
pub(super) struct Listeners {
    gateway: Option<Gateway>,
    /// Why nobody can reach the team listener.
    pub(super) team_failure: Option<std::io::Error>,
    nats: Option<Nats>,
    /// The access control of all listeners.
    pub(super) access: Access,
    revoked: watch::Receiver<Option<RevokedFile>>,
    /// The greatest number of threads that serve their clients.
    pub(super) threads: usize,
}

impl Listeners {
    /// Binds the listeners. Also returns the settings that can be changed later.
    pub(super) fn bind(
        config: &Config,
        surroundings: Surroundings,
        keys: Option<TokenKeys>,
        control: Control,
    ) -> anyhow::Result<(Self, LiveSettings)> {
        let access = Access::new(surroundings.policy(config), keys);
        let files = Files::read(config)?;
        let (file, revoked) = files.revoked.unzip();
        access.set_revoked(revoked.flatten().unwrap_or_default());
        let (revoked_sender, revoked) = watch::channel(file);
        let (hosts_sender, hosts) = watch::channel(config.http_hosts.as_slice().into());
        let (origins_sender, origins) = watch::channel(config.http_origins.as_slice().into());
        let (certified, tls) = files
            .tls
            .map(|tls| (tls.certified, [tls.http, tls.nats].map(watch::Sender::new)))
            .unzip();
        let [http, nats_tls] = match &tls {
            Some(tls) => tls.each_ref().map(|tls| Some(tls.subscribe())),
            None => [None, None],
        };
        let team_tls = files.team_tls.map(|tls| (tls.certified, watch::Sender::new(tls.http)));
        let for_team = team_tls
            .as_ref()
            .map(|(_, tls)| tls.subscribe())
            .or_else(|| http.clone());
        let (local, (team, team_failure)) = (gateway(config, http)?, team::bind(config, for_team)?);
        let gateways = local.into_iter().chain(team);
        let gateway = gateways.reduce(Gateway::merge).map(|gateway| {
            let gateway = gateway.watch_hosts(hosts).watch_origins(origins).controlled_by(control);
            gateway.dropped_log_lines(stderr::dropped_lines)
        });
        let listeners = Self {
            gateway,
            team_failure,
            nats: config.nats.map(|listen| nats(config, listen, nats_tls)).transpose()?,
            access: access.clone(),
            revoked,
            threads: match config.client_threads {
                0 => available_parallelism().map_or(1, |cores| cores.get().min(DEFAULT_THREADS)),
                threads => threads,
            },
        };
        let live_settings = LiveSettings {
            access,
            surroundings,
            certified,
            tls,
            team_tls,
            hosts: hosts_sender,
            origins: origins_sender,
            revoked: revoked_sender,
        };
        Ok((listeners, live_settings))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.gateway.is_none() && self.nats.is_none()
    }

    /// URL for HTTP clients.
    pub(super) fn http(&self) -> Option<String> {
        let gateway = self.gateway.as_ref()?;
        let scheme = if gateway.is_tls() { "https" } else { "http" };
        Some(format!("{scheme}://{}", gateway.local_addr()?))
    }

    /// URL for NATS clients.
    pub(super) fn nats(&self) -> Option<String> {
        Some(format!("nats://{}", self.nats.as_ref()?.local_addr()))
    }

    /// Path of the Unix socket.
    pub(super) fn socket(&self) -> Option<String> {
        Some(self.gateway.as_ref()?.socket_path()?.display().to_string())
    }

    /// Serves clients until `stop` is cancelled. If one listener ends before that, all do.
    ///
    /// When `leaving` is cancelled, NATS clients are asked to move to other nodes. `clients_moved` is notified once
    /// they have had time to do so; other clients are still served.
    pub(super) async fn serve(
        self,
        node: Node,
        endpoints: Endpoints,
        stop: CancellationToken,
        (leaving, clients_moved): (CancellationToken, oneshot::Sender<()>),
    ) -> anyhow::Result<()> {
        let Self {
            gateway,
            nats,
            access,
            mut revoked,
            ..
        } = self;
        // The NATS listener may be the only listener.
        access.block_where(node.internals().team().block_check());
        let sharing = node.internals().share_revoked_tokens(access.clone());
        let nats = async {
            let has_listener = nats.is_some();
            if let Some(nats) = nats {
                nats.serve(node.clone(), access.clone(), leaving).await?;
            }
            // The receiver is gone if the node did not stop cleanly.
            let _ = clients_moved.send(());
            if !has_listener {
                keep_consumers(node.clone(), stop.clone()).await;
            }
            anyhow::Ok(())
        };
        let http = async {
            match gateway.map(|gateway| gateway.with_endpoints(endpoints)) {
                Some(gateway) => gateway.serve(node.clone(), access.clone(), stop.clone()).await?,
                // Without HTTP there is nothing to serve here, but the other listeners run until `stop` is cancelled.
                None => stop.cancelled().await,
            }
            anyhow::Ok(())
        };
        let outcome = tokio::select! {
            // NATS first: it reads its stored streams and consumers, which a backup by HTTP includes.
            served = async { tokio::try_join!(nats, http) } => served.map(drop),
            () = watch_revoked(&mut revoked, &access) => Ok(()),
            () = sharing => Ok(()),
            () = follow_keys(&node, &access) => Ok(()),
        };
        refusals::report_due(&access, &node);
        outcome
    }
}

/// Passes the keys of the node to the access control, now and whenever the cluster secrets are replaced: the keys of
/// tokens are derived from them. Never returns.
async fn follow_keys(node: &Node, access: &Access) {
    let Some(mut keyring) = node.internals().watch_key_ring() else {
        return std::future::pending().await;
    };
    loop {
        access.replace_keyring(&keyring.borrow_and_update());
        if keyring.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Watches the currently configured list of revoked tokens. Never returns.
async fn watch_revoked(files: &mut watch::Receiver<Option<RevokedFile>>, access: &Access) {
    loop {
        let file = files.borrow_and_update().clone();
        let watching = async {
            match file {
                Some(file) => file.watch(access).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = watching => {}
            changed = files.changed() => if changed.is_err() {
                // The sender is gone, since the node is about to exit.
                return std::future::pending().await;
            },
        }
    }
}

fn gateway(config: &Config, tls: Option<watch::Receiver<Arc<ServerConfig>>>) -> anyhow::Result<Option<Gateway>> {
    let bind = |addr| match tls {
        None => Gateway::bind(addr),
        Some(tls) => Gateway::bind_tls(addr, tls),
    };
    let mut over_tcp = config.http.map(bind).transpose()?;
    if let Some(second) = config.second_address("http") {
        over_tcp = over_tcp.map(|gateway| gateway.listen_also(second.ip()));
    }
    let over_socket = config.socket.as_deref().map(Gateway::bind_socket).transpose()?;
    Ok(match (over_tcp, over_socket) {
        (Some(tcp), Some(socket)) => Some(tcp.merge(socket)),
        (one, other) => one.or(other),
    })
}

fn nats(config: &Config, listen: SocketAddr, tls: Option<watch::Receiver<Arc<ServerConfig>>>) -> anyhow::Result<Nats> {
    let mut settings = NatsSettings::new(listen);
    settings.listen_also = config.second_address("nats").map(|second| second.ip());
    let ip = listen.ip().to_canonical();
    settings.advertise = match &config.nats_advertise {
        NatsAdvertise::Off => None,
        NatsAdvertise::Address(address) => Some(address.clone()),
        NatsAdvertise::Listen if ip.is_loopback() || ip.is_unspecified() => None,
        NatsAdvertise::Listen => Some(listen.to_string()),
    };
    settings.origin_headers = config.nats_origin_headers;
    settings.own_subjects = config.nats_own_subjects;
    settings.tls = tls;
    Ok(Nats::bind(settings)?)
}

/// Whether a listener is open to other hosts without TLS or access control.
pub(super) fn are_insecure(config: &Config) -> bool {
    let is_open = |addr: &SocketAddr| !addr.ip().to_canonical().is_loopback();
    let is_secured = config.tls.is_some() && config.access.is_some();
    !is_secured && [config.http, config.nats].iter().flatten().any(is_open)
}
