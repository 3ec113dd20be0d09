//! The kept-alive connections of a client.

use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::attempts::Keys;
use crate::connection::Connection;
use crate::error::CallError;
use crate::options::Settings;
use crate::outbox::Outbox;
use crate::socket::CurrentSocket;

/// A connection that was idle for longer is not used again: a node may close it after 10 s, perhaps right now.
const MAX_IDLE: Duration = Duration::from_secs(5);

/// The idle connections, with the last one used at the end. Their number is bounded by the permits: each connection in
/// use holds one.
#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) settings: Arc<Settings>,
    pub(crate) socket: CurrentSocket,
    pub(crate) outbox: Arc<Outbox>,
    /// The idempotency keys of messages.
    pub(crate) keys: Keys,
    permits: Arc<Semaphore>,
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl Pool {
    pub(crate) fn new(settings: Settings) -> Arc<Self> {
        let settings = Arc::new(settings);
        Arc::new(Self {
            socket: CurrentSocket::default(),
            outbox: Arc::new(Outbox::new(settings.clone())),
            keys: Keys::default(),
            permits: Arc::new(Semaphore::new(settings.options.connections)),
            settings,
            idle: Mutex::new(Vec::new()),
        })
    }

    /// Returns a connection that can be used now: an idle one or a new one. Waits while all are in use. Cancel safe.
    pub(crate) async fn lease(self: &Arc<Self>) -> Result<Lease, CallError> {
        let mut lease = self.acquire().await;
        while let Some(connection) = self.take_idle() {
            if lease.connection.insert(connection).ready().await {
                lease.is_reused = true;
                return Ok(lease);
            }
            lease.connection = None;
        }
        lease.connection = Some(Connection::dial(&self.settings).await?);
        Ok(lease)
    }

    /// Returns a new connection, even if there are idle ones. Cancel safe.
    pub(crate) async fn dial(self: &Arc<Self>) -> Result<Lease, CallError> {
        let mut lease = self.acquire().await;
        lease.connection = Some(Connection::dial(&self.settings).await?);
        Ok(lease)
    }

    async fn acquire(self: &Arc<Self>) -> Lease {
        // The semaphore is never closed.
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok();
        Lease {
            pool: Arc::clone(self),
            connection: None,
            is_idle: true,
            is_reused: false,
            _permit: permit,
        }
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|(connection, since)| since.elapsed() <= MAX_IDLE && !connection.is_closed());
        idle.pop().map(|(connection, _)| connection)
    }

    fn put_back(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        if idle.len() < self.settings.options.connections {
            idle.push((connection, Instant::now()));
        }
    }
}

/// A connection that is in use. When dropped, it returns to the pool if no request is under way on it, and is closed
/// otherwise.
#[derive(Debug)]
pub(crate) struct Lease {
    pool: Arc<Pool>,
    /// `None` only before the lease is returned, and after the connection was taken out.
    connection: Option<Connection>,
    is_idle: bool,
    /// Whether the connection was used before, so that the node may have closed it since.
    pub(crate) is_reused: bool,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Lease {
    /// Returns the connection for a request, which is under way from now on.
    pub(crate) fn start_request(&mut self) -> &mut Connection {
        self.is_idle = false;
        self.connection
            .as_mut()
            .expect("a lease has a connection once it is handed out")
    }

    /// The whole answer was read: the connection can be used again.
    pub(crate) fn finish_request(&mut self) {
        self.is_idle = true;
    }

    /// Waits until the connection is closed. Cancel safe: others can use the connection afterwards.
    pub(crate) async fn closed(&mut self) {
        if let Some(connection) = &mut self.connection {
            connection.closed().await;
        }
    }

    /// Takes the connection out of the pool for good.
    pub(crate) fn into_connection(mut self) -> Connection {
        self.connection
            .take()
            .expect("a lease has a connection once it is handed out")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.is_idle
            && let Some(connection) = self.connection.take()
        {
            self.pool.put_back(connection);
        }
    }
}
