//! Decides whether the services of this host stay in their balancers while its node is stopped.

use std::time::Duration;

use bellwether::Node;
use bellwether_reporting::systemctl::is_host_stopping;
use tokio::time::timeout;

/// Longest delay of a stop for the answer of systemd.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// A node that is restarted leaves the services running. If the whole host is shut down, they end too.
pub(super) async fn before_stop(node: &Node) {
    let services = node.services();
    if !services.has_backends() {
        return;
    }
    let is_shutdown = matches!(timeout(ANSWER_WITHIN, is_host_stopping()).await, Ok(Ok(true)));
    if !is_shutdown {
        services.stay_in_during_restart().await;
    }
}
