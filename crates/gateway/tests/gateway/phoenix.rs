//! Phoenix channels from a client's view: WebSocket clients that write their frames by hand.

mod access;
pub(crate) mod client;
mod closing;
mod connecting;
mod joining;
mod limits;
pub(crate) mod long_poll;
mod messages;
mod publishing;

use bellwether::{Config, Draft, Instance, MessageId, Topic};

use self::client::Client;
use crate::server::TestServer;

/// Payload limit of every instance. Small, so that payloads beyond it stay small too.
const MAX_PAYLOAD_BYTES: usize = 100_000;

async fn start() -> TestServer {
    start_with(|_| {}).await
}

async fn start_with(configure: impl FnOnce(&mut Config)) -> TestServer {
    TestServer::configured(|config| {
        for instance in &mut config.instances {
            instance.max_payload_bytes = MAX_PAYLOAD_BYTES;
        }
        configure(config);
    })
    .await
}

/// A server, and a client that is connected to it.
async fn connected() -> (TestServer, Client) {
    let server = start().await;
    let client = server.phoenix().await;
    (server, client)
}

impl TestServer {
    async fn phoenix(&self) -> Client {
        Client::connect(self.addr).await
    }

    fn publish_event(
        &self,
        instance: Instance,
        topic: &str,
        event: &'static str,
        json: impl Into<String>,
    ) -> MessageId {
        let draft = Draft::new(Topic::new(topic).unwrap(), event).json(json);
        self.node.publish(instance, &draft).unwrap()
    }
}
