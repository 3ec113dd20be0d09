//! Accepts the clients of the listeners for a protocol, and serves each in a task of its own.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether::Node;
use bellwether_access::{Access, Caller, Session};
use bellwether_message::user_share::for_user;
use rustix::process::{Resource, getrlimit};
use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::log_throttle::LogThrottle;
use crate::place::Place;
use crate::refusal::{Reason, Refusal};
use crate::threads::serve_client;

/// Default number of connections of a listener without a session: their clients have not identified themselves yet, or
/// are between two requests. `[limits] connections` counts the others.
pub const DEFAULT_IDLE_CONNECTIONS: usize = 4096;
/// Connections beyond the limits: for probes, for operators, and for other clients until they have received their
/// refusal. When there are this many, further clients wait in the kernel's accept queue.
const EXTRA_CONNECTIONS: usize = 64;
/// Maximum number of file descriptors reserved for the node and the extra connections. Up to this number, a third of
/// those that the process may open are reserved.
const RESERVED_FILES: usize = 512;
/// Subscribers leave this part of all connections to publishers and operators.
const RESERVED_PARTS: usize = 8;
/// Time for new connections to begin their sessions before further ones are refused, and the interval of looking at them.
const SESSIONS_WITHIN: Duration = Duration::from_secs(1);
const SESSIONS_POLL: Duration = Duration::from_millis(10);
/// Pause after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// Counts the connections of this process with clients, over all its listeners: each holds a reference, in addition to
/// the reference here.
static OPEN: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

tokio::task_local! {
    /// The number of open connections when the present one was accepted, including itself. Later connections do not count against
    /// it: otherwise, nobody of a crowd would be admitted. The limits hold, since each connection has counted all earlier ones.
    static RANK: Cell<usize>;
}

/// The connections of all clients of a protocol.
#[derive(Debug)]
pub struct Connections {
    protocol: &'static str,
    node: Node,
    access: Access,
    max_idle: usize,
    tasks: JoinSet<()>,
    /// Counts the extra connections: each holds a reference, in addition to the reference here.
    extra: Arc<()>,
    /// For how long the listener has [waited](Self::wait_for_sessions) since too many connections are idle.
    waited: Duration,
    refusals: LogThrottle,
    may_join_node: bool,
}

impl Connections {
    /// The connections of clients that open their sessions with `access`. `protocol` names them in the log.
    pub fn new(protocol: &'static str, node: Node, access: Access, max_idle: usize) -> Self {
        Self {
            protocol,
            node,
            access,
            max_idle,
            tasks: JoinSet::new(),
            extra: Arc::default(),
            waited: Duration::ZERO,
            refusals: LogThrottle::default(),
            may_join_node: false,
        }
    }

    /// Lets clients that talk a lot [move](crate::serve_on_threads) to the thread of the node. Only for a protocol that
    /// spawns no busy tasks: these would stay there.
    #[must_use]
    pub fn may_join_node(mut self) -> Self {
        self.may_join_node = true;
        self
    }

    /// Serves the clients of these listeners until `stop` is cancelled. Then it drops the listeners, and closes the
    /// connections that have not ended `within` this time. The listeners take turns, so a flood on one does not block
    /// the others.
    ///
    /// `serve` also gets whether the connection is an extra one. It must then end soon, and serve only probes and
    /// operators. The runtime must be the one on which the future is polled; dropping it closes all connections.
    pub async fn serve<L, C, S: Future<Output = ()> + Send + 'static>(
        mut self,
        listeners: Vec<L>,
        accept: impl Fn(&L, &mut Context<'_>) -> Poll<io::Result<C>>,
        mut serve: impl FnMut(C, bool) -> S,
        stop: &CancellationToken,
        within: Duration,
    ) {
        let mut turn = 0;
        let mut accept_next = move |context: &mut Context<'_>| {
            for _ in 0..listeners.len() {
                turn = (turn + 1) % listeners.len();
                if let Poll::Ready(accepted) = accept(&listeners[turn], context) {
                    return Poll::Ready(accepted);
                }
            }
            Poll::Pending
        };
        loop {
            let has_capacity = Arc::strong_count(&self.extra) <= EXTRA_CONNECTIONS;
            tokio::select! {
                () = stop.cancelled() => break,
                Some(ended) = self.tasks.join_next() => self.on_ended(ended),
                accepted = poll_fn(&mut accept_next), if has_capacity => match accepted {
                    Ok(client) => {
                        self.wait_for_sessions().await;
                        let extra = self.is_full().then(|| self.extra.clone());
                        let rank = Cell::new(Arc::strong_count(&OPEN));
                        let serving = Box::pin(RANK.scope(rank, serve(client, extra.is_some())));
                        let serving = Box::pin(Place::serve(self.node.internals().client_memory().clone(), self.node.uptime(), serving));
                        let (place, may_join_node) = ((OPEN.clone(), extra), self.may_join_node);
                        self.tasks.spawn(async move {
                            serve_client(serving, may_join_node).await;
                            drop(place);
                        });
                    }
                    Err(err) => self.on_accept_failed(&err).await,
                },
            }
        }
        drop(accept_next);
        let ending = async {
            while let Some(ended) = self.tasks.join_next().await {
                self.on_ended(ended);
            }
        };
        if tokio::time::timeout(within, ending).await.is_err() {
            let (protocol, connections) = (self.protocol, self.tasks.len());
            tracing::info!(protocol, connections, "closed connections that did not end in time");
            self.tasks.shutdown().await;
        }
    }

    fn has_too_many_idle(&self) -> bool {
        self.tasks.len() >= self.max_idle + self.access.open_sessions()
    }

    /// When a crowd connects at once, its requests come a moment later. So before anybody is refused, further clients wait in the
    /// kernel's accept queue, once.
    async fn wait_for_sessions(&mut self) {
        while self.has_too_many_idle() {
            if self.waited >= SESSIONS_WITHIN {
                return;
            }
            tokio::time::sleep(SESSIONS_POLL).await;
            self.waited += SESSIONS_POLL;
            while let Some(ended) = self.tasks.try_join_next() {
                self.on_ended(ended);
            }
        }
        self.waited = Duration::ZERO;
    }

    /// Whether the next connection is an extra one.
    fn is_full(&self) -> bool {
        let open = self.tasks.len();
        let (most, lacking) = max_open(&self.node);
        let has_files = Arc::strong_count(&OPEN) <= most;
        if has_files && !self.has_too_many_idle() {
            return false;
        }
        self.node.internals().client_memory().refused.add(1);
        if let Some(occasions) = self.refusals.count(1) {
            let protocol = self.protocol;
            match has_files {
                true => tracing::warn!(protocol, open, occasions, "refusing clients: too many are idle"),
                false => tracing::warn!(
                    protocol,
                    open,
                    occasions,
                    "refusing clients: raise the limit of {lacking}"
                ),
            }
        }
        true
    }

    fn on_ended(&self, ended: Result<(), JoinError>) {
        if let Err(err) = ended
            && err.is_panic()
        {
            tracing::error!(protocol = self.protocol, %err, "a client's task panicked; its connection was closed");
        }
    }

    async fn on_accept_failed(&self, err: &io::Error) {
        let clients_fault = [
            ErrorKind::ConnectionAborted,
            ErrorKind::ConnectionReset,
            ErrorKind::ConnectionRefused,
        ];
        if !clients_fault.contains(&err.kind()) {
            tracing::warn!(protocol = self.protocol, %err, "cannot accept clients, retrying");
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }
}

/// Says whether a connection may subscribe, and so stay. If not, close it.
///
/// # Errors
/// [`Reason::TooManyConnections`]: the remaining connections are for publishers and operators.
pub fn admit_subscriber(node: &Node) -> Result<(), Refusal> {
    admit(node, "subscribers", |most| most)
}

/// Like [`admit_subscriber`], for a client that is then [served without a socket](serve_without_socket). It is a further
/// connection, so all open connections count against it and its session.
///
/// # Errors
/// As for [`admit_subscriber`].
pub fn admit_without_socket(node: &Node) -> Result<(), Refusal> {
    let _ = RANK.try_with(|rank| rank.set(usize::MAX));
    admit_subscriber(node)
}

/// Opens the session of a connection. An application's user gets only its share of the connections for subscribers.
///
/// # Errors
/// [`Refusal`] if the principal or the node has too many connections.
pub fn open_session(node: &Node, caller: &Caller) -> Result<Session, Refusal> {
    let session = caller.open_session()?;
    if session.user().is_some() {
        admit(node, "connections of this user", |most| {
            for_user(most, session.connections())
        })?;
    }
    Ok(session)
}

/// Fails beyond a `part` of the connections for subscribers.
fn admit(node: &Node, what: &str, part: impl FnOnce(usize) -> usize) -> Result<(), Refusal> {
    let (all, lacking) = max_open(node);
    let most = part(all - all / RESERVED_PARTS);
    // Its own connection counts, and so does `OPEN` itself.
    let open = Arc::strong_count(&OPEN) - 1;
    if open.min(RANK.try_with(Cell::get).unwrap_or(open)) <= most {
        return Ok(());
    }
    node.internals().client_memory().refused.add(1);
    let words = format!(
        "this node has no place for more {what}: its limit of {lacking} allows {most}; try another node, or again later"
    );
    Err(Refusal::new(Reason::TooManyConnections, words))
}

/// Serves a client that has a session, but no connection of its own. It counts like one.
pub fn serve_without_socket<S: Future<Output = ()>, F: FnOnce() -> S>(
    node: &Node,
    serve: F,
) -> impl Future<Output = ()> + use<S, F> {
    let (place, node) = (OPEN.clone(), node.clone());
    async move {
        Place::serve(
            node.internals().client_memory().clone(),
            node.uptime(),
            Box::pin(async { serve().await }),
        )
        .await;
        drop(place);
    }
}

/// The number of connections for which the process has memory and may open files, and which of the two limits that number.
fn max_open(node: &Node) -> (usize, &'static str) {
    let files = getrlimit(Resource::Nofile).current;
    let files = files.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX));
    (files - (files / 3).min(RESERVED_FILES), "open files").min((node.internals().max_connections(), "memory"))
}
