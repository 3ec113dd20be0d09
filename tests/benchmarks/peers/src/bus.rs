//! The connection of a process to the measured system, for publishing and receiving.
//!
//! The publisher, the subscribers and their checks are the same for all systems. Only this module differs.

mod bellwether;
mod zenoh;

use std::convert::Infallible;
use std::sync::Arc;

use tokio::task::JoinHandle;

use self::bellwether::BellwetherBus;
use self::zenoh::ZenohBus;
use crate::arguments::{PUBLISHER, ProcessSpec};
use crate::system::System;

/// A connection to the measured system. Clones share it. The publisher sends messages to the subscribers, and they send
/// answers to the publisher.
#[derive(Clone)]
pub(crate) enum Bus {
    Bellwether(BellwetherBus),
    Zenoh(ZenohBus),
}

/// Receives payloads, on any thread of the system.
pub(crate) trait Inbox: Send + Sync + 'static {
    /// Handles one payload. If it returns an answer, that is published.
    fn take(&self, payload: &[u8]) -> anyhow::Result<Option<Vec<u8>>>;
}

/// The receiving task. It only ends with an error of the system or an invalid payload.
pub(crate) type Arrivals = JoinHandle<anyhow::Result<Infallible>>;

impl Bus {
    /// Starts to listen.
    pub(crate) async fn join(spec: &ProcessSpec) -> anyhow::Result<Self> {
        Ok(match spec.system {
            System::Bellwether => Self::Bellwether(BellwetherBus::join(spec).await?),
            System::ZenohTcp => Self::Zenoh(ZenohBus::join(spec, "tcp").await?),
            System::ZenohQuic => Self::Zenoh(ZenohBus::join(spec, "quic").await?),
        })
    }

    /// Subscribes, and passes received payloads to the inbox.
    pub(crate) async fn subscribe(&self, inbox: Arc<impl Inbox>) -> anyhow::Result<Arrivals> {
        match self {
            Self::Bellwether(bus) => bus.subscribe(inbox).await,
            Self::Zenoh(bus) => bus.subscribe(inbox).await,
        }
    }

    /// Publishes one message. Blocks if the system applies back-pressure.
    pub(crate) fn publish(&mut self, payload: Vec<u8>) -> anyhow::Result<()> {
        match self {
            Self::Bellwether(bus) => bus.publish(payload),
            Self::Zenoh(bus) => bus.publish(payload),
        }
    }
}

/// The channels for messages and answers, by the role of this process.
struct Channels<T> {
    published: T,
    received: T,
}

impl<T> Channels<T> {
    fn of(spec: &ProcessSpec, messages: T, answers: T) -> Self {
        match spec.index {
            PUBLISHER => Self {
                published: messages,
                received: answers,
            },
            _ => Self {
                published: answers,
                received: messages,
            },
        }
    }
}
