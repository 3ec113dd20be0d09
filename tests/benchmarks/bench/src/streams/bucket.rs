//! A bucket with many keys: the memory of its server, and how long one client waits to get and to put a random key.

use anyhow::ensure;

use super::results::Metric;
use super::system::{Kept, System, start_all, stop_all};
use super::{PAYLOAD, Run};
use crate::callers::Caller;
use crate::jetstream::NatsClient;

struct User {
    client: NatsClient,
    keys: u64,
    puts: bool,
}

impl Caller for User {
    async fn call(&mut self) -> anyhow::Result<()> {
        let key = Kept::Bucket.subject(rand::random_range(0..self.keys));
        if self.puts {
            let request = self.client.message(&key, true, PAYLOAD);
            return self.client.exchange(&request, 1).await;
        }
        let get = format!("$JS.API.DIRECT.GET.KV_bench.{key}");
        let value = self.client.request(&get, None, b"").await?;
        ensure!(value == PAYLOAD, "{key} is {}", String::from_utf8_lossy(value));
        Ok(())
    }
}

pub(super) async fn measure(run: &mut Run<'_>, keys: u64) -> anyhow::Result<()> {
    let systems = [System::Home, System::JetStream, System::JetStreamSynced];
    let all = start_all(run, &systems, Kept::Bucket, (keys, keys)).await?;
    run.keep_cached(&all);
    for metric in [Metric::Get, Metric::Put] {
        let puts = metric == Metric::Put;
        // Syncing makes no difference to gets.
        let wanted = all
            .iter()
            .filter(|running| puts || running.system != System::JetStreamSynced);
        let mut turns = Vec::new();
        for running in wanted.clone() {
            let client = running.client().await?;
            turns.push((running.system, vec![User { client, keys, puts }]));
        }
        run.take_turns(metric, turns, |calls| calls.p99_ns).await?;
        // After the gets, so that it includes the caches that they need.
        for running in wanted.filter(|_| !puts) {
            run.results
                .add(Metric::Memory, running.system, running.memory()? as f64);
        }
    }
    stop_all(all).await
}
