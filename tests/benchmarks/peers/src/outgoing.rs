//! The publisher's side of a bus.

use anyhow::Context;
use bellwether_tests::measured::{Outgoing, Payload, Progress, Sender};
use tokio::sync::mpsc;

use crate::bus::{Bus, Inbox};

/// Capacity for answers that the publisher has not read. The window of messages and the time for greetings allow fewer.
const ANSWERS: usize = 2_048;

/// A bus, and the answers of the subscribers.
pub(crate) struct BusOutgoing {
    bus: Bus,
    answers: mpsc::Receiver<Progress>,
}

/// The inbox of the publisher.
pub(crate) struct Answers(mpsc::Sender<Progress>);

impl BusOutgoing {
    /// Returns the sender and the inbox for `bus`.
    pub(crate) fn new(bus: Bus) -> (Self, Answers) {
        let (sender, answers) = mpsc::channel(ANSWERS);
        (Self { bus, answers }, Answers(sender))
    }
}

impl Outgoing for BusOutgoing {
    type Sender = BusSender;

    fn sender(&self, bytes: usize) -> anyhow::Result<BusSender> {
        let bus = self.bus.clone();
        Ok(BusSender { bus, bytes })
    }

    async fn next_progress(&mut self) -> anyhow::Result<Progress> {
        self.answers.recv().await.context("the subscription has ended")
    }

    fn try_progress(&mut self) -> anyhow::Result<Option<Progress>> {
        Ok(self.answers.try_recv().ok())
    }
}

impl Inbox for Answers {
    fn take(&self, payload: &[u8]) -> anyhow::Result<Option<Vec<u8>>> {
        let answer = Payload::read(payload).context("an invalid answer")?;
        let progress = Progress {
            subscriber: answer.sender.to_string(),
            next: answer.number,
        };
        self.0
            .try_send(progress)
            .context("the publisher does not read answers")?;
        Ok(None)
    }
}

/// Publishes payloads of equal size.
pub(crate) struct BusSender {
    bus: Bus,
    bytes: usize,
}

impl Sender for BusSender {
    async fn send(&mut self, payload: Payload) -> anyhow::Result<()> {
        self.bus.publish(payload.to_bytes(self.bytes))
    }
}
