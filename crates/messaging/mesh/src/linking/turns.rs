//! The turns in which replays use the connection to one node.

use std::sync::Arc;

use bellwether_message::user_share::for_users;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::linking::requests::MAX_REPLAYS;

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

impl Turns {
    /// Waits in order. Cancel safe.
    pub(crate) async fn take(&self, is_for_user: bool) -> Turn {
        let mut permits = Vec::new();
        for semaphore in is_for_user.then_some(&self.of_users).into_iter().chain([&self.all]) {
            permits.extend(semaphore.clone().acquire_owned().await);
        }
        Turn(permits)
    }
}

/// The turn of one request.
pub(crate) struct Turn(Vec<OwnedSemaphorePermit>);

impl Turn {
    /// Returns false if another replay waits for its turn, which it gets.
    pub(crate) fn extend(&mut self) -> bool {
        let take_again = |permit: OwnedSemaphorePermit| {
            let semaphore = permit.semaphore().clone();
            drop(permit);
            semaphore.try_acquire_owned().ok()
        };
        let again: Option<_> = self.0.drain(..).map(take_again).collect();
        again.map(|permits| self.0 = permits).is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;
    use crate::linking::reader::if_ready;

    #[test]
    fn users_leave_turns_to_others_and_give_theirs_to_users_that_wait() {
        let all = Turns::default();
        let take = |is_for_user| all.take(is_for_user);
        let mut of_users = Vec::from_iter(std::iter::from_fn(|| if_ready(take(true))));
        assert!(of_users[0].extend());
        let mut waiting = pin!(take(true));
        assert!(if_ready(&mut waiting).is_none());
        let of_others = Vec::from_iter(std::iter::from_fn(|| if_ready(take(false))));
        assert_eq!((of_users.len(), of_others.len()), (14, 2));
        assert!(!of_users[0].extend() && if_ready(waiting).is_some());
    }
}
