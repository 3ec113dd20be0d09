//! Checks whether the client of an open stream or socket still has its access.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether::{Delivery, Node, Timestamp};
use bellwether_access::{Access, Caller, PolicyWatch, Session};
use tokio::time::{Sleep, sleep};

use crate::changes::Changes;
use crate::refusal::Refusal;

/// Interval at which a listener looks for changes. Its clock counts as changed if it has jumped by as much.
const CHECK_PERIOD: Duration = Duration::from_millis(500);
/// Longest timer for the expiry of a token.
const MAX_WAIT: Duration = Duration::from_hours(24);

/// Wakes all clients when blocked names, the clock or the listener's own `version` have changed, so that idle clients need no
/// timers. Never returns.
pub async fn announce_changes<V: PartialEq>(node: &Node, access: &Access, version: impl Fn() -> V) {
    let team = node.internals().team();
    let mut ticks = node.internals().interval(CHECK_PERIOD);
    let versions = || (team.version(), version());
    // Timers stand still while the host is suspended, so that counts as a jump, too.
    let offset_ms = || Timestamp::now().as_millis() - node.uptime().as_millis() as i64;
    let mut seen = (versions(), offset_ms());
    loop {
        ticks.tick().await;
        let now = (versions(), offset_ms());
        if now.0 != seen.0 || Duration::from_millis(now.1.abs_diff(seen.1)) >= CHECK_PERIOD {
            seen = now;
            access.announce_change();
        }
    }
}

/// The session of one open stream or socket, and what makes its next check due.
#[derive(Debug)]
pub struct SessionWatch {
    session: Arc<Session>,
    changes: Changes,
    /// `None` for a client without a token.
    expiry: Option<Pin<Box<Sleep>>>,
    policy: PolicyWatch,
}

impl SessionWatch {
    /// Watches a session. It is checked at the first poll.
    pub fn new(session: Arc<Session>) -> Self {
        let mut changes = session.caller().changes();
        changes.mark_changed();
        Self {
            session,
            changes: Changes::new(changes),
            expiry: None,
            policy: PolicyWatch::default(),
        }
    }

    /// The session.
    pub fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// Ready with an error once the client's credentials are no longer valid. Until then it wakes the task when access has changed.
    pub fn poll_unauthenticated(&mut self, context: &mut Context<'_>) -> Poll<Refusal> {
        while self.is_due(context) {
            let caller = self.session.caller();
            if let Err(err) = caller.check(Timestamp::now()) {
                return Poll::Ready(Refusal::unauthenticated(err, Some(caller.name())));
            }
        }
        Poll::Pending
    }

    /// Whether the session has to be [checked](Caller::check) now. The task is woken only once this has returned false.
    pub fn is_due(&mut self, context: &mut Context<'_>) -> bool {
        let has_expired = |timer: &mut Pin<Box<Sleep>>| timer.as_mut().poll(context).is_ready();
        let is_due = self.expiry.as_mut().is_some_and(has_expired) || self.changes.has_changed(context);
        if is_due {
            let left = self.session.caller().expires_in(Timestamp::now());
            self.expiry = left.map(|left| Box::pin(sleep(left.clamp(CHECK_PERIOD / 5, MAX_WAIT))));
        }
        is_due
    }

    /// Ready with an error once the client's credentials are no longer valid, or `check_access` fails. `check_access`
    /// is only called after a change of the policy.
    pub fn poll_denied(
        &mut self,
        context: &mut Context<'_>,
        check_access: impl FnOnce(&Caller) -> Result<(), Refusal>,
    ) -> Poll<Refusal> {
        if let Poll::Ready(err) = self.poll_unauthenticated(context) {
            return Poll::Ready(err);
        }
        match self.must_recheck().then(|| check_access(self.session.caller())) {
            Some(Err(refusal)) => Poll::Ready(refusal),
            _ => Poll::Pending,
        }
    }

    /// Whether permissions must be checked again, because the policy has changed or they were never checked. Call it
    /// whenever you call [`poll_unauthenticated`](Self::poll_unauthenticated).
    pub fn must_recheck(&mut self) -> bool {
        self.policy.has_changed(self.session.caller())
    }

    /// Forces a new check, for a subscription whose permissions were checked some time ago.
    pub fn force_recheck(&mut self) {
        self.policy.reset();
    }

    /// Whether the client may receive a delivery. Anything but a message reveals no content, so every client may.
    pub fn may_receive(&self, delivery: &Delivery) -> bool {
        match delivery {
            Delivery::Message(envelope) => self.session.caller().may_receive_message(envelope),
            _ => true,
        }
    }
}
