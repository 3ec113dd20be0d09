//! Zenoh, with a peer in each process.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use zenoh::pubsub::Publisher;
use zenoh::qos::CongestionControl;
use zenoh::{Config, Session, Wait};

use super::{Arrivals, Channels, Inbox};
use crate::arguments::ProcessSpec;
use crate::certificate;

/// Time for a peer to connect to those started before it.
const CONNECT_TIMEOUT_MS: u64 = 10_000;
const MESSAGES: &str = "bench/messages";
const ANSWERS: &str = "bench/answers";

/// A handle to the session. Clones share it.
#[derive(Clone)]
pub(crate) struct ZenohBus {
    session: Session,
    publisher: Arc<Publisher<'static>>,
    received: &'static str,
}

impl ZenohBus {
    /// Opens a session. `transport` is the protocol prefix of the endpoints.
    pub(super) async fn join(spec: &ProcessSpec, transport: &str) -> anyhow::Result<Self> {
        let config = settings(spec, transport).to_string();
        let config = Config::from_json5(&config).map_err(anyhow::Error::from_boxed)?;
        let session = zenoh::open(config).await.map_err(anyhow::Error::from_boxed)?;
        let Channels { published, received } = Channels::of(spec, MESSAGES, ANSWERS);
        // Publishers are reliable by default.
        let publisher = session
            .declare_publisher(published)
            .congestion_control(CongestionControl::Block)
            .express(false)
            .await
            .map_err(anyhow::Error::from_boxed)?;
        Ok(Self {
            session,
            publisher: Arc::new(publisher),
            received,
        })
    }

    /// Zenoh calls the inbox directly on its receiving thread, without a queue, which is its fastest way to deliver.
    pub(super) async fn subscribe(&self, inbox: Arc<impl Inbox>) -> anyhow::Result<Arrivals> {
        // Only the first error matters.
        let (raised, mut faults) = mpsc::channel(1);
        let bus = self.clone();
        let take = move |payload: &[u8]| match inbox.take(payload)? {
            Some(answer) => bus.publish(answer),
            None => Ok(()),
        };
        let subscriber = self
            .session
            .declare_subscriber(self.received)
            .callback(move |sample| {
                if let Err(fault) = take(&sample.payload().to_bytes()) {
                    let _ = raised.try_send(fault);
                }
            })
            .await
            .map_err(anyhow::Error::from_boxed)?;
        Ok(tokio::spawn(async move {
            let fault = faults.recv().await.context("the subscription has ended")?;
            drop(subscriber);
            Err(fault)
        }))
    }

    /// Publishes a message. Blocks while the link's send buffer is full.
    pub(super) fn publish(&self, payload: Vec<u8>) -> anyhow::Result<()> {
        self.publisher.put(payload).wait().map_err(anyhow::Error::from_boxed)
    }
}

/// Settings of a peer that knows the addresses of the others and does no discovery.
fn settings(spec: &ProcessSpec, transport: &str) -> Value {
    let path = |file: &str| spec.folder.join(file).display().to_string();
    let endpoint = |address: &SocketAddr| format!("{transport}/{address}");
    let mut settings = json!({
        "mode": "peer",
        "listen": { "endpoints": [endpoint(&spec.address)] },
        "connect": {
            "endpoints": spec.earlier.iter().map(endpoint).collect::<Vec<_>>(),
            "timeout_ms": CONNECT_TIMEOUT_MS,
            "exit_on_failure": true,
        },
        "scouting": { "multicast": { "enabled": false }, "gossip": { "enabled": false } },
    });
    if transport == "quic" {
        settings["transport"]["link"]["tls"] = json!({
            "root_ca_certificate": path(certificate::CERTIFICATE),
            "listen_certificate": path(certificate::CERTIFICATE),
            "listen_private_key": path(certificate::KEY),
        });
    }
    settings
}
