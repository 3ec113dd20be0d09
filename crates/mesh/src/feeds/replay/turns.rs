//! The turns in which replays use the connection to one node.

use std::sync::Arc;

use bellwether_message::user_share::for_users;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::MAX_REPLAYS;

/// The turns of one connection. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Turns {
    all: Arc<Semaphore>,
    /// Users wait here first, so other replays never wait behind them.
    of_users: Arc<Semaphore>,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            all: Arc::new(Semaphore::new(MAX_REPLAYS)),
            of_users: Arc::new(Semaphore::new(for_users(MAX_REPLAYS))),
        }
    }
}

/// The turns that each request of a replay takes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    pub(super) turns: u32,
    pub(super) is_for_user: bool,
}

impl Turns {
    /// Waits in order. Cancel safe.
    pub(super) async fn take(&self, claim: Claim) -> Turn {
        let mut permits = Vec::new();
        for semaphore in claim
            .is_for_user
            .then_some(&self.of_users)
            .into_iter()
            .chain([&self.all])
        {
            permits.extend(semaphore.clone().acquire_many_owned(claim.turns).await);
        }
        Turn(permits)
    }
}

/// The turns that one request has.
pub(super) struct Turn(Vec<OwnedSemaphorePermit>);

impl Turn {
    /// Returns false if another replay waits for its turn, which it gets.
    pub(super) fn extend(&mut self) -> bool {
        let take_again = |permit: OwnedSemaphorePermit| {
            let (semaphore, turns) = (permit.semaphore().clone(), permit.num_permits() as u32);
            drop(permit);
            semaphore.try_acquire_many_owned(turns).ok()
        };
        let again: Option<_> = self.0.drain(..).map(take_again).collect();
        again.map(|permits| self.0 = permits).is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn ready<T>(future: impl Future<Output = T>) -> Option<T> {
        match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(turn) => Some(turn),
            Poll::Pending => None,
        }
    }

    #[test]
    fn users_leave_turns_to_others_and_give_theirs_to_users_that_wait() {
        let all = Turns::default();
        let take = |is_for_user| all.take(Claim { turns: 1, is_for_user });
        let mut of_users = Vec::from_iter(std::iter::from_fn(|| ready(take(true))));
        assert!(of_users[0].extend());
        let mut waiting = pin!(take(true));
        assert!(ready(&mut waiting).is_none());
        let of_others = Vec::from_iter(std::iter::from_fn(|| ready(take(false))));
        assert_eq!((of_users.len(), of_others.len()), (14, 2));
        assert!(!of_users[0].extend() && ready(waiting).is_some());
    }
}
