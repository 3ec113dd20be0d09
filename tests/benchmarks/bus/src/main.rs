//! `bus-load FROM TO WAY TASKS BYTES TOPICS SECONDS` publishes at one server, and prints how many messages arrive at another in a second.
//!
//! A server is a node (`http://…`), or speaks NATS. The ways are `publish` and `request`, which await each answer, and `send` and
//! `request-send`, in which the publisher or the responder has a `Sender`. With async-nats, no publish is answered.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bellwether_client::{Bus, Client};
use futures_util::StreamExt;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// A publisher stays within these messages and bytes of its subscriber. NATS would otherwise drop messages.
const AHEAD_MESSAGES: usize = 20_000;
const AHEAD_BYTES: usize = 4_000_000;
/// Time for the other server of NATS to learn of a subscription.
const SUBSCRIBED_WITHIN: Duration = Duration::from_millis(300);

#[derive(Clone)]
enum Connection {
    Bus(Bus),
    Nats(async_nats::Client),
}

struct Load {
    is_request: bool,
    has_sender: bool,
    text: String,
    topics: usize,
    sent: AtomicU64,
    received: AtomicU64,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [from, to, way, tasks, bytes, topics, seconds] = &arguments[..] else {
        bail!("usage: bus-load FROM TO WAY TASKS BYTES TOPICS SECONDS");
    };
    let load = Arc::new(Load {
        is_request: way.starts_with("request"),
        has_sender: way.ends_with("send"),
        text: "x".repeat(bytes.parse()?),
        topics: topics.parse()?,
        sent: AtomicU64::new(0),
        received: AtomicU64::new(0),
    });
    let from = Connection::open(from).await?;
    let mut running = JoinSet::new();
    running.spawn(Connection::open(to).await?.receive(load.clone()));
    sleep(SUBSCRIBED_WITHIN).await;
    let began = Instant::now();
    for _ in 0..tasks.parse()? {
        running.spawn(from.clone().publish(load.clone()));
    }
    tokio::select! {
        Some(ended) = running.join_next() => bail!("a task has ended: {:?}", ended?),
        () = sleep(Duration::from_secs_f64(seconds.parse()?)) => {}
    }
    println!(
        "{:.0}",
        load.received.load(Relaxed) as f64 / began.elapsed().as_secs_f64()
    );
    Ok(())
}

impl Connection {
    async fn open(address: &str) -> Result<Self> {
        Ok(match address.starts_with("http://") {
            true => Self::Bus(Client::connect(address).await?.bus()),
            false => Self::Nats(async_nats::connect(address).await?),
        })
    }

    async fn receive(self, load: Arc<Load>) -> Result<()> {
        match self {
            Self::Bus(bus) => {
                let mut messages = bus.subscribe_text("orders:*").await?;
                let mut out = bus.sender();
                while let Some(message) = messages.next().await.transpose()? {
                    load.received.fetch_add(1, Relaxed);
                    match load.has_sender {
                        _ if !load.is_request => {}
                        true => out.reply_text(&message, "ok").await?,
                        false => message.reply_text("ok").await?,
                    }
                }
            }
            Self::Nats(nats) => {
                let mut messages = nats.subscribe("events.orders.*").await?;
                while let Some(message) = messages.next().await {
                    load.received.fetch_add(1, Relaxed);
                    if let Some(reply) = message.reply {
                        nats.publish(reply, "ok".into()).await?;
                    }
                }
            }
        }
        Ok(())
    }

    async fn publish(self, load: Arc<Load>) -> Result<()> {
        let topics = |prefix: &str| Vec::from_iter((0..load.topics).map(|number| format!("{prefix}{number}")));
        match self {
            Self::Bus(bus) => {
                let mut out = bus.sender();
                for topic in topics("orders:").iter().cycle() {
                    load.take_turn().await;
                    match load.has_sender {
                        _ if load.is_request => drop(bus.request_text(topic, &load.text).await?),
                        true => out.send_text(topic, &load.text).await?,
                        false => drop(bus.publish_text(topic, &load.text).await?),
                    }
                }
            }
            Self::Nats(nats) => {
                for subject in topics("events.orders.").into_iter().cycle() {
                    load.take_turn().await;
                    match load.is_request {
                        true => drop(nats.request(subject, load.text.clone().into()).await?),
                        false => nats.publish(subject, load.text.clone().into()).await?,
                    }
                }
            }
        }
        Ok(())
    }
}

impl Load {
    /// Waits until one more message may be under way.
    async fn take_turn(&self) {
        let ahead = AHEAD_MESSAGES.min(AHEAD_BYTES / self.text.len().max(1)) as u64;
        while self.sent.load(Relaxed) > self.received.load(Relaxed) + ahead {
            sleep(Duration::from_millis(1)).await;
        }
        self.sent.fetch_add(1, Relaxed);
    }
}
