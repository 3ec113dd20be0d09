//! Time limits for new connections, which allow for a node that is served late.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::members::TICK;
use crate::shared::Shared;

/// A node that is served late gives the steps of a new connection up to this many times their time limits.
const PATIENCE_IN_DOUBT: u32 = 3;

/// Like [`timeout`], for a step of a new connection. A node that is served late waits longer: the answer may have arrived
/// unread, and another handshake would only add to its load.
pub(crate) async fn patiently<T>(shared: &Shared, within: Duration, step: impl Future<Output = T>) -> Option<T> {
    let mut step = pin!(step);
    for _ in 0..PATIENCE_IN_DOUBT {
        let began = Instant::now();
        if let Ok(ended) = timeout(within, &mut step).await {
            return Some(ended);
        }
        // After a pause, this task may run before the roster's.
        if began.elapsed() < within + TICK && !shared.members.doubts_itself() {
            break;
        }
    }
    None
}
