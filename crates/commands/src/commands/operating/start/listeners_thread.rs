//! The thread that runs the listeners.

use std::thread::{self, JoinHandle};

use anyhow::Context;
use bellwether::Node;
use bellwether_delivery::serve_on_threads;
use bellwether_outside::Endpoints;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::listeners::Listeners;
use crate::failure::Failure;
use crate::runtime;

/// The listeners, on a thread and a runtime of their own.
pub(super) struct ListenersThread {
    /// Stops the listeners, also when it is dropped.
    stop_guard: DropGuard,
    /// Asks clients that can switch to another node to do so.
    leaving: CancellationToken,
    /// Notified once these clients have switched, or have had time to.
    clients_moved: oneshot::Receiver<()>,
    /// The result of the listeners, once they have ended.
    outcome: oneshot::Receiver<anyhow::Result<()>>,
    thread: JoinHandle<()>,
}

impl ListenersThread {
    pub(super) fn spawn(listeners: Listeners, node: Node, endpoints: Endpoints) -> Result<Self, Failure> {
        let stop = CancellationToken::new();
        let stop_guard = stop.clone().drop_guard();
        let (outcome_sender, outcome) = oneshot::channel();
        let leaving = stop.child_token();
        let (moved_sender, clients_moved) = oneshot::channel();
        let move_clients = (leaving.clone(), moved_sender);
        let (runtime, of_node) = (runtime::for_clients()?, Handle::current());
        let serve = move || {
            let threads = listeners.threads;
            let serving = listeners.serve(node, endpoints, stop, move_clients);
            let outcome = serve_on_threads(&runtime, of_node, threads, serving);
            // The receiver is gone if the node has failed meanwhile.
            let _ = outcome_sender.send(outcome);
        };
        let thread = thread::Builder::new().name("gateway".to_owned()).spawn(serve);
        Ok(Self {
            stop_guard,
            leaving,
            clients_moved,
            outcome,
            thread: thread.context("cannot start the thread that serves clients")?,
        })
    }

    /// Waits until the listeners end without having been stopped, and returns why. Waits forever without listeners.
    /// Cancel safe.
    pub(super) async fn failed(listeners: Option<&mut Self>) -> String {
        let Some(listeners) = listeners else {
            return std::future::pending().await;
        };
        match (&mut listeners.outcome).await {
            Ok(Ok(())) => "the listeners ended unexpectedly".to_owned(),
            Ok(Err(err)) => format!("{err:#}"),
            Err(_) => "the thread that serves them panicked".to_owned(),
        }
    }

    /// Asks clients that know other nodes to switch to one, and waits for them. This node serves them until then.
    pub(super) async fn move_clients(&mut self) {
        self.leaving.cancel();
        if !self.clients_moved.is_terminated() {
            // An error means that the listeners have ended, which is just as good.
            let _ = (&mut self.clients_moved).await;
        }
    }

    /// Stops the listeners. Open requests may finish within the time that the listeners allow.
    pub(super) async fn stop(self) {
        drop(self.stop_guard);
        if !self.outcome.is_terminated() {
            let _ = self.outcome.await;
        }
        if self.thread.join().is_err() {
            tracing::error!("the thread that serves clients panicked");
        }
    }
}
