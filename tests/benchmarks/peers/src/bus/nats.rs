//! NATS, with a client in each process that connects to its own server.

use std::sync::Arc;

use anyhow::Context;
use async_nats::{Client, ConnectOptions, Event, Subject};
use futures_util::StreamExt;
use tokio::sync::watch;

use super::{Arrivals, Channels, Inbox};
use crate::arguments::ProcessSpec;

/// Number of messages that the client buffers for a subscription before it drops new ones. This is the default, and
/// above the [`WINDOW`](bellwether_tests::measured::WINDOW) of the publisher.
pub(crate) const PENDING: usize = 65_536;
const MESSAGES: &str = "bench.messages";
const ANSWERS: &str = "bench.answers";

/// A handle to the connection. Clones share it.
#[derive(Clone)]
pub(crate) struct NatsBus {
    client: Client,
    published: Subject,
    received: Subject,
    /// The first error event of the client, such as a lost connection or a slow consumer.
    fault: watch::Receiver<Option<String>>,
}

impl NatsBus {
    pub(super) async fn join(spec: &ProcessSpec) -> anyhow::Result<Self> {
        let (raised, fault) = watch::channel(None);
        let raised = Arc::new(raised);
        let options = ConnectOptions::new()
            .name(spec.name())
            .subscription_capacity(PENDING)
            .event_callback(move |event| {
                let raised = raised.clone();
                async move {
                    if event != Event::Connected {
                        raised.send_if_modified(|first| first.replace(event.to_string()).is_none());
                    }
                }
            });
        let Channels { published, received } = Channels::of(spec, MESSAGES, ANSWERS);
        Ok(Self {
            client: options.connect(format!("nats://{}", spec.address)).await?,
            published: published.into(),
            received: received.into(),
            fault,
        })
    }

    pub(super) async fn subscribe(&self, inbox: Arc<impl Inbox>) -> anyhow::Result<Arrivals> {
        let mut subscriber = self.client.subscribe(self.received.clone()).await?;
        let (mut bus, mut fault) = (self.clone(), self.fault.clone());
        let deliver = async move {
            loop {
                let message = subscriber.next().await.context("the subscription has ended")?;
                if let Some(answer) = inbox.take(&message.payload)? {
                    bus.publish(answer).await?;
                }
            }
        };
        Ok(tokio::spawn(async move {
            tokio::select! {
                raised = fault.wait_for(Option::is_some) => {
                    let event = raised.context("the connection has ended")?.clone().unwrap_or_default();
                    Err(anyhow::anyhow!("NATS: {event}"))
                }
                ended = deliver => ended,
            }
        }))
    }

    /// Publishes a message. Waits while the client's send buffer is full.
    pub(super) async fn publish(&mut self, payload: Vec<u8>) -> anyhow::Result<()> {
        self.client.publish(self.published.clone(), payload.into()).await?;
        Ok(())
    }
}
