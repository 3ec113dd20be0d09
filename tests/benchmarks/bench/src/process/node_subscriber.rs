//! Subscribes on a node.

use anyhow::{Context, bail, ensure};
use bellwether::{ContentType, Delivery, Draft, Node, Subscription, Topic};
use bellwether_tests::measured::{Command, Commands, Kind, Payload, Tally};

use super::node::PROGRESS;

/// Number of messages read in a row before commands are polled.
const BATCH: usize = 64;

pub(crate) struct NodeSubscriber {
    node: Node,
    messages: Subscription,
    tally: Tally,
}

impl NodeSubscriber {
    pub(crate) fn new(node: Node, messages: Subscription) -> Self {
        Self {
            node,
            messages,
            tally: Tally::default(),
        }
    }

    /// Reads messages, and reports on request, until the end of the commands.
    pub(crate) async fn run(mut self, commands: &mut Commands) -> anyhow::Result<()> {
        loop {
            tokio::select! {
                biased;
                delivery = self.messages.next() => self.read_batch(delivery)?,
                command = commands.next() => match command? {
                    Some(Command::Report) => println!("{}", self.tally.report()),
                    Some(other) => bail!("a subscriber does not support {other:?}"),
                    None => return Ok(()),
                },
            }
        }
    }

    /// Reads messages until the node stops. It is an error if one is lost.
    pub(crate) async fn follow(mut self) -> anyhow::Result<()> {
        loop {
            let delivery = self.messages.next().await;
            self.read_batch(delivery)?;
            ensure!(self.tally.lost() == 0, "{} messages were lost", self.tally.lost());
        }
    }

    /// Handles one delivery, and those that are already buffered.
    fn read_batch(&mut self, delivery: Option<Delivery>) -> anyhow::Result<()> {
        self.on_delivery(&delivery.context("the node has stopped")?)?;
        for _ in 1..BATCH {
            let Some(delivery) = self.messages.try_next() else {
                break;
            };
            self.on_delivery(&delivery)?;
        }
        Ok(())
    }

    fn on_delivery(&mut self, delivery: &Delivery) -> anyhow::Result<()> {
        match delivery {
            Delivery::Message(envelope) if self.tally.take(envelope.payload())? => self.report_progress(),
            Delivery::Message(_) => Ok(()),
            // Lost messages are counted by their numbers.
            Delivery::Gap(_) => Ok(()),
            other => bail!("unexpected: {other:?}"),
        }
    }

    fn report_progress(&self) -> anyhow::Result<()> {
        let progress = Payload::new(Kind::Message, self.tally.next()).to_bytes(0);
        let draft = Draft::new(Topic::new(PROGRESS.1)?, "bench").payload(ContentType::Bytes, progress);
        self.node.publish(PROGRESS.0, &draft)?;
        Ok(())
    }
}
