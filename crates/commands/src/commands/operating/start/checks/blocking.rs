//! Calls that block and cannot be cancelled, such as the look-up of a name.

use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};

/// Makes one call at a time. A check that has run out of time leaves its call here, and its next run waits for that call.
/// So a silent name server takes one thread for each check, and not all threads of the node.
#[derive(Default)]
pub(super) struct Blocking(Option<JoinHandle<()>>);

impl Blocking {
    /// Cancel safe.
    pub(super) async fn call<T: Send + 'static>(
        &mut self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        if let Some(earlier) = &mut self.0 {
            let _ = earlier.await;
        }
        let (sender, result) = oneshot::channel();
        self.0 = Some(spawn_blocking(move || drop(sender.send(call()))));
        Ok(result.await?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn no_call_begins_while_a_cancelled_call_hangs() {
        let (mut blocking, (answer, answered), short) =
            (Blocking::default(), oneshot::channel::<()>(), Duration::from_millis(50));
        assert!(
            timeout(short, blocking.call(|| answered.blocking_recv()))
                .await
                .is_err()
        );
        assert!(timeout(short, blocking.call(|| 1)).await.is_err());
        drop(answer);
        assert_eq!(blocking.call(|| 2).await.unwrap(), 2);
    }
}
