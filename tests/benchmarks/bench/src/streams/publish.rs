//! Acknowledged publishes of many clients, each on its own topic.

use super::results::Metric;
use super::system::{Kept, System, start_all, stop_all};
use super::{PAYLOAD, Run};
use crate::callers::Caller;
use crate::jetstream::NatsClient;

pub(super) const CLIENTS: u64 = 256;
pub(super) const WITHOUT_COPIES: [System; 4] = [
    System::Home,
    System::Elsewhere,
    System::JETSTREAM,
    System::JETSTREAM_SYNCED,
];
pub(super) const WITH_COPIES: [System; 4] = [
    System::Copied,
    System::jetstream(2, false),
    System::jetstream(3, false),
    System::jetstream(2, true),
];

struct Publisher {
    client: NatsClient,
    request: Vec<u8>,
}

impl Caller for Publisher {
    async fn call(&mut self) -> anyhow::Result<()> {
        self.client.exchange(&self.request, 1).await
    }
}

pub(super) async fn measure(run: &mut Run<'_>, systems: &[System]) -> anyhow::Result<()> {
    let all = start_all(run, systems, Kept::Stream, (0, CLIENTS)).await?;
    let mut turns = Vec::new();
    for running in &all {
        let mut publishers = Vec::new();
        for topic in 0..CLIENTS {
            let client = running.client().await?;
            let request = client.message(&Kept::Stream.subject(topic), true, PAYLOAD);
            publishers.push(Publisher { client, request });
        }
        turns.push((running.system, publishers));
    }
    run.take_turns(Metric::Publishes, turns, |calls| calls.per_s).await?;
    stop_all(all).await
}
