//! Stops a node cleanly and reports the progress.

use std::convert::Infallible;
use std::time::Duration;

use bellwether::{Node, NodeId};
use bellwether_gateway::{Stage, Stop};
use bellwether_outside::Endpoints;
use tokio::sync::watch;
use tokio::time::{Instant, interval};

use super::listeners_thread::ListenersThread;
use crate::commands::operating::control::{not_confirmed_by, not_copied, not_kept};
use crate::failure::Failure;
use crate::output::names;
use crate::systemd::Systemd;

/// Interval between checks which peers have confirmed everything.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between notifications of the service manager, which would end the node after its own timeout otherwise.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(5);
/// Status text while peers have not confirmed everything.
const WAITING_FOR_PEERS: &str = "stopping: waiting for peers to confirm the last messages";

/// Reports the progress of a stop to clients and the service manager.
pub(super) struct Stopping {
    pub(super) stage: watch::Sender<Stage>,
    pub(super) systemd: Systemd,
}

impl Stopping {
    /// Stops the node. To drain, it first asks clients that can switch to another node to do so, then drains the node,
    /// which ends the streams of the other clients, and then stops the listeners. To leave, it does not wait for
    /// clients, and [`Node::leave`] says how long it waits for peers.
    pub(super) async fn stop(
        self,
        node: &Node,
        endpoints: &Endpoints,
        mut listeners: Option<ListenersThread>,
        mode: Stop,
    ) -> Result<(), Failure> {
        let drains = mode == Stop::Drain || node.internals().mesh().is_some_and(|mesh| mesh.leaves_for_good());
        if !drains {
            endpoints.stop().await;
        }
        if let (Some(listeners), Stop::Drain) = (&mut listeners, mode) {
            self.set_stage(Stage::TellingClients);
            self.systemd
                .stopping("stopping: asking clients to switch to other nodes");
            listeners.move_clients().await;
        }
        self.set_stage(Stage::HandingOver { to: node.owed() });
        self.systemd.stopping(WAITING_FOR_PEERS);
        let stopped = tokio::select! {
            stopped = async {
                match drains {
                    true => endpoints.shutdown_node().await,
                    false => node.leave().await,
                }
            } => stopped,
            never = self.report_progress(node) => match never {},
        };
        let unconfirmed = stopped.unconfirmed;
        self.set_stage(Stage::Stopped {
            unconfirmed: unconfirmed.clone(),
        });
        if let Some(listeners) = listeners {
            listeners.stop().await;
        }
        let cut_short = Vec::from_iter(node.copies_cut_short().iter().map(ToString::to_string));
        match node.lost_at_stop() {
            0 if cut_short.is_empty() => outcome(&unconfirmed, drains),
            0 => Err(not_copied(&cut_short.join(", "))),
            lost => Err(not_kept(lost)),
        }
    }

    async fn report_progress(&self, node: &Node) -> Infallible {
        let mut ticks = interval(CHECK_INTERVAL);
        let mut notified = Instant::now();
        loop {
            let now = ticks.tick().await;
            self.set_stage(Stage::HandingOver { to: node.owed() });
            if now.saturating_duration_since(notified) >= NOTIFY_INTERVAL {
                self.systemd.stopping(WAITING_FOR_PEERS);
                notified = now;
            }
        }
    }

    fn set_stage(&self, stage: Stage) {
        self.stage.send_if_modified(|current| {
            let differs = *current != stage;
            *current = stage;
            differs
        });
    }
}

fn outcome(unconfirmed: &[NodeId], had_drain_timeout: bool) -> Result<(), Failure> {
    if unconfirmed.is_empty() {
        tracing::info!("stopped");
        return Ok(());
    }
    let setting = had_drain_timeout.then_some("--drain-timeout-ms");
    Err(not_confirmed_by(&names(unconfirmed), setting))
}
