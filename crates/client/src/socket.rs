//! The WebSocket that carries the publishes, subscriptions and requests of a client's buses, and its batches.
//!
//! A [`Socket`] is one connection, with a task that ends with it. Its users outlive it: the [outbox](crate::outbox) and each
//! subscription ask [`Client::socket`] for the next one.

mod channel;
mod notice;
mod opening;
mod task;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use bellwether_lock::Mutex;
use bellwether_message::{Epoch, NodeId};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::channel::Queue;
pub(crate) use self::channel::{Channel, Event};
pub(crate) use self::notice::Notice;
use crate::client::Client;
use crate::error::CallError;

/// The socket that a client uses at present.
#[derive(Debug)]
pub(crate) struct CurrentSocket {
    socket: Mutex<Option<Opened>>,
    /// Of all who need a socket, only one opens it.
    opening: Semaphore,
}

/// A socket, or when and why the attempt to open it has failed.
type Opened = Result<Arc<Socket>, (Instant, CallError)>;

/// One connection.
#[derive(Debug)]
pub(crate) struct Socket {
    pub(crate) hello: Hello,
    state: Mutex<State>,
}

/// The first frame of a node.
#[derive(Debug, Deserialize)]
pub(crate) struct Hello {
    pub(crate) node: NodeId,
    pub(crate) epoch: Epoch,
    pub(crate) max_frame_bytes: usize,
}

#[derive(Debug, Default)]
struct State {
    /// Frames of JSON that are not written yet. They pass the messages of the outbox. Each channel adds a few, and further ones
    /// only for what it has received.
    requests: VecDeque<String>,
    channels: HashMap<u64, Queue>,
    last_id: u64,
    task: Option<Waker>,
    /// It gets no new users, and closes when the last one has left.
    is_retired: bool,
    /// Why it has ended.
    loss: Option<CallError>,
}

impl Client {
    /// The socket to the node, which is opened if there is none. Cancel safe.
    pub(crate) async fn socket(&self) -> Result<Arc<Socket>, CallError> {
        let current = self.current_socket();
        let asked_at = Instant::now();
        let _turn = current.opening.acquire().await;
        match &*current.socket.lock() {
            Some(Ok(socket)) if socket.is_usable() => return Ok(socket.clone()),
            // Otherwise the last of 500 subscriptions would wait for 500 attempts.
            Some(Err((failed_at, err))) if *failed_at > asked_at => return Err(err.copy()),
            _ => {}
        }
        let opened = Box::pin(opening::open(self)).await;
        let failure = |err: &CallError| (Instant::now(), err.copy());
        *current.socket.lock() = Some(opened.as_ref().cloned().map_err(failure));
        opened
    }
}

impl Default for CurrentSocket {
    fn default() -> Self {
        Self {
            socket: Mutex::default(),
            opening: Semaphore::new(1),
        }
    }
}

impl Drop for CurrentSocket {
    fn drop(&mut self) {
        if let Some(Ok(socket)) = &*self.socket.lock() {
            socket.retire();
        }
    }
}

impl Socket {
    /// Whether it takes new users.
    pub(crate) fn is_usable(&self) -> bool {
        let state = self.state.lock();
        !state.is_retired && state.loss.is_none()
    }

    /// Has its task look for something to write.
    pub(crate) fn wake_task(&self) {
        self.state.lock().wake_task();
    }

    /// Has later users open another socket, which a load balancer may give to another node. Its subscriptions go on: a node that
    /// stops still delivers their last messages.
    pub(crate) fn retire(&self) {
        let mut state = self.state.lock();
        state.is_retired = true;
        state.wake_task();
    }
}

impl State {
    fn request(&mut self, frame: String) {
        self.requests.push_back(frame);
        self.wake_task();
    }

    fn wake_task(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }
}
