//! The messages that a subscriber has received.

use std::sync::MutexGuard;

use bellwether_lock::Mutex;
use bellwether_tests::measured::{Kind, Payload, Tally};

use crate::bus::Inbox;

/// The inbox of a subscriber. Counts messages, and answers marks and greetings.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// Index of the subscriber's process.
    subscriber: u8,
    /// A mutex, since a system may deliver on any thread. Without contention it costs some nanoseconds per message.
    tally: Mutex<Tally>,
}

impl Ledger {
    pub(crate) fn new(subscriber: u8) -> Self {
        Self {
            subscriber,
            tally: Mutex::default(),
        }
    }

    pub(crate) fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock()
    }
}

impl Inbox for Ledger {
    fn take(&self, payload: &[u8]) -> anyhow::Result<Option<Vec<u8>>> {
        let mut tally = self.tally();
        let is_answered = tally.take(payload)?;
        let answer = Payload {
            sender: self.subscriber,
            ..Payload::new(Kind::Message, tally.next())
        };
        Ok(is_answered.then(|| answer.to_bytes(0)))
    }
}
