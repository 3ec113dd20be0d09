//! The subscriptions of a client that other nodes have not confirmed yet, and the waits for that.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

/// How long a `PONG` waits for other nodes to confirm. Nodes that take longer are not waited for: what is published
/// there may not reach the client yet. When a node is lost, its clients reconnect to others, which take two seconds to
/// notice that it is gone: the clients should not wait for that.
const PONG_WAIT: Duration = Duration::from_secs(1);
/// How long a `PONG` waits for a member to leave its queue group. Messages that are still on their way then are lost, so this
/// is as long as clients allow: nats.go and nats-py give up a flush after 10 s. A node that is found down is not waited for.
const LEAVE_WAIT: Duration = Duration::from_secs(8);
/// How long a request waits, so that the reply finds its way back. nats-py gives up a request after 0.5 s.
const REQUEST_WAIT: Duration = Duration::from_millis(300);

/// Ready when every known node has confirmed a subscription.
pub(crate) type Confirmation = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Default)]
pub(crate) struct Confirmations {
    /// The missing confirmations, by the number of the subscription.
    missing: BTreeMap<u64, Confirmation>,
    /// Those of them that confirm the leaving of a queue group.
    leaving: BTreeSet<u64>,
    /// Requests have waited for all subscriptions before this number.
    waited_before: u64,
}

/// Waits for the subscriptions that there were when it was created.
pub(crate) struct Wait {
    before: u64,
    timeout: Pin<Box<Sleep>>,
    kind: WaitKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitKind {
    Request,
    Pong,
    PongAfterLeaving,
}

impl Confirmations {
    pub(crate) fn add(&mut self, subscription: u64, confirmation: Confirmation) {
        self.missing.insert(subscription, confirmation);
    }

    /// `left` is ready when the last messages for a member of a queue group have arrived.
    pub(crate) fn add_leaving(&mut self, subscription: u64, left: Confirmation) {
        self.add(subscription, left);
        self.leaving.insert(subscription);
    }

    /// The subscription has ended: no node will confirm it.
    pub(crate) fn remove(&mut self, subscription: u64) {
        self.missing.remove(&subscription);
        self.leaving.remove(&subscription);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.missing.is_empty()
    }

    /// Whether a subscription is not confirmed yet.
    pub(crate) fn is_missing(&self, subscription: u64) -> bool {
        self.missing.contains_key(&subscription)
    }

    /// The wait of a `PONG`; `None` if every subscription is confirmed.
    pub(crate) fn wait_for_pong(&self) -> Option<Wait> {
        match self.leaving.is_empty() {
            true => self.wait(PONG_WAIT, WaitKind::Pong),
            false => self.wait(LEAVE_WAIT, WaitKind::PongAfterLeaving),
        }
    }

    /// The wait of a request; `None` if all subscriptions are confirmed, or were waited for before.
    pub(crate) fn wait_for_request(&self) -> Option<Wait> {
        self.wait(REQUEST_WAIT, WaitKind::Request)
            .filter(|wait| wait.before > self.waited_before)
    }

    fn wait(&self, within: Duration, kind: WaitKind) -> Option<Wait> {
        let (newest, _) = self.missing.last_key_value()?;
        Some(Wait {
            before: newest + 1,
            timeout: Box::pin(sleep(within)),
            kind,
        })
    }

    /// Forgets confirmed subscriptions.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) {
        let _ = self.poll_before(u64::MAX, context);
    }

    fn poll_before(&mut self, before: u64, context: &mut Context<'_>) -> Poll<()> {
        while let Some(mut oldest) = self.missing.first_entry()
            && *oldest.key() < before
        {
            ready!(oldest.get_mut().as_mut().poll(context));
            self.leaving.remove(&oldest.remove_entry().0);
            if self.missing.is_empty() {
                // An emptied map keeps its last node, and most clients subscribe only once.
                self.missing = BTreeMap::new();
            }
        }
        Poll::Ready(())
    }
}

impl Wait {
    /// Ready when the subscriptions are confirmed, or have ended, or the time is over.
    pub(crate) fn poll(&mut self, confirmations: &mut Confirmations, context: &mut Context<'_>) -> Poll<()> {
        if confirmations.poll_before(self.before, context).is_pending() {
            ready!(self.timeout.as_mut().poll(context));
            let Confirmations { missing, leaving, .. } = confirmations;
            if self.kind == WaitKind::PongAfterLeaving {
                *leaving = leaving.split_off(&self.before);
            }
            if self.kind != WaitKind::Request {
                missing.retain(|number, _| *number >= self.before || leaving.contains(number));
            }
        }
        confirmations.waited_before = confirmations.waited_before.max(self.before);
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn, ready};

    use tokio::time::Instant;

    use super::*;

    async fn waited(confirmations: &mut Confirmations, mut wait: Wait) -> Duration {
        let started = Instant::now();
        poll_fn(|context| wait.poll(confirmations, context)).await;
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_leaves_its_queue_group_outlasts_the_usual_wait() {
        let mut confirmations = Confirmations::default();
        confirmations.add(0, Box::pin(pending()));
        let earlier = confirmations.wait_for_pong().unwrap();
        confirmations.add_leaving(0, Box::pin(sleep(3 * PONG_WAIT)));
        assert_eq!(waited(&mut confirmations, earlier).await, PONG_WAIT);
        let pong = confirmations.wait_for_pong().unwrap();
        assert_eq!(waited(&mut confirmations, pong).await, 2 * PONG_WAIT);

        confirmations.add_leaving(1, Box::pin(pending()));
        let pong = confirmations.wait_for_pong().unwrap();
        assert_eq!(waited(&mut confirmations, pong).await, LEAVE_WAIT);
        assert!(confirmations.wait_for_pong().is_none() && confirmations.leaving.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_once_and_shorter_than_a_pong() {
        let mut confirmations = Confirmations::default();
        assert!(confirmations.wait_for_pong().is_none());
        confirmations.add(0, Box::pin(ready(())));
        confirmations.add(1, Box::pin(pending()));
        let request = confirmations.wait_for_request().unwrap();
        let waited_for_request = waited(&mut confirmations, request).await;
        assert!((REQUEST_WAIT..PONG_WAIT).contains(&waited_for_request));
        assert!(confirmations.wait_for_request().is_none());
        confirmations.add(2, Box::pin(ready(())));
        assert!(confirmations.wait_for_request().is_some());
        let pong = confirmations.wait_for_pong().unwrap();
        assert!(waited(&mut confirmations, pong).await >= PONG_WAIT);
        assert!(confirmations.wait_for_pong().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_ended_subscription_is_not_waited_for() {
        let mut confirmations = Confirmations::default();
        confirmations.add(0, Box::pin(pending()));
        let pong = confirmations.wait_for_pong().unwrap();
        confirmations.remove(0);
        assert_eq!(waited(&mut confirmations, pong).await, Duration::ZERO);
    }
}
