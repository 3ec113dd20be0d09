//! Workers that contain the node.

use std::path::Path;

use anyhow::Context;
use bellwether::config::Storage;
use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Draft, Instance, Node, NodeId, Pattern, Topic};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{CAPACITY, MESSAGES, PAYLOAD_BYTES, Progress, finish};

pub(super) async fn rate(workers: usize, folder: &Path) -> anyhow::Result<f64> {
    let node = Node::builder(NodeId::new("a")?).data_dir(folder);
    let node = node.instance(Instance::Events, |events| {
        (events.storage, events.retain_bytes) = (Storage::Disk, 4 << 30);
    });
    let node = node.start().await?;
    let payload = "x".repeat(PAYLOAD_BYTES);
    let draft = Draft::new(Topic::new("jobs:new")?, "job").text(payload);
    for published in 1..=MESSAGES {
        let id = node.publish(Instance::Events, &draft)?;
        if published % 1_000 == 0 {
            node.stored(&id).await?;
        }
    }
    let name = GroupName::new("jobs")?;
    let mut settings = GroupSettings::new(Instance::Events, [Pattern::new("jobs:*")?]);
    (settings.begin, settings.max_unacknowledged) = (GroupBegin::Earliest, 10_000);
    node.set_group(&name, settings)?;
    let (progress, began) = (Progress::new(), Instant::now());
    let mut running = JoinSet::new();
    for _ in 0..workers {
        let mut worker = node.work(&name)?;
        worker.set_capacity(CAPACITY);
        let progress = progress.clone();
        running.spawn(async move {
            loop {
                tokio::select! {
                    biased;
                    job = worker.next() => {
                        job.context("the worker has ended")?.done();
                        progress.count();
                    }
                    () = progress.is_over.cancelled() => return anyhow::Ok(()),
                }
            }
        });
    }
    let rate = finish(running, began).await;
    node.shutdown().await;
    rate
}
