//! Reading a folder of feeds: all of its messages, or only the part that a start needs.

use std::path::Path;

use anyhow::{Context, bail};
use bellwether::config::Storage;
use bellwether::{Delivery, MessageId, Node, NodeId, Pattern, ReplayFrom};
use bellwether_tests::memory;
use tokio::time::{Duration, Instant, timeout};

use super::INSTANCE;
use super::publisher::draft;
use crate::program::{Program, SECRET};

/// The name of all nodes.
const NAME: &str = "a";
/// More than any benchmark stores, in bytes.
const RETAIN_BYTES: u64 = 1 << 50;
/// The setting [`RETAIN_BYTES`] for a node that is started as a program.
pub(crate) const KEEP_ALL: (&str, &str) = ("BELLWETHER_AUDIT_RETAIN_BYTES", "1125899906842624");
/// Messages that are published before the ones published before them must be stored.
const AT_ONCE: usize = 4096;
/// Payload size of the messages in a large folder.
const PAYLOAD_BYTES: usize = 1024;
/// Time limit for a replay.
const REPLAY_WITHIN: Duration = Duration::from_secs(60);

/// The cost of a start.
pub(crate) struct Start {
    pub(crate) listening_ms: f64,
    pub(crate) resident_bytes: f64,
}

/// Starts a node in this process, with the same folders as [`Program`].
pub(crate) async fn node(folder: &Path) -> anyhow::Result<Node> {
    let node = Node::builder(NodeId::new(NAME)?).secrets([SECRET])?;
    let node = node.data_dir(folder.join(NAME)).instance(INSTANCE, |audit| {
        (audit.storage, audit.retain_bytes) = (Storage::Disk, RETAIN_BYTES);
    });
    Ok(node.start().await?)
}

/// Stores messages until a folder has this many bytes of payload.
pub(crate) async fn fill(folder: &Path, bytes: u64) -> anyhow::Result<()> {
    let node = node(folder).await?;
    let messages = usize::try_from(bytes)? / PAYLOAD_BYTES;
    store(&node, messages, PAYLOAD_BYTES).await?;
    node.shutdown().await;
    Ok(())
}

/// Stores messages as fast as the disk takes them.
async fn store(node: &Node, messages: usize, payload_bytes: usize) -> anyhow::Result<()> {
    let draft = draft(payload_bytes)?;
    let mut before: Option<MessageId> = None;
    let mut left = messages;
    while left > 0 {
        let mut last = None;
        for _ in 0..left.min(AT_ONCE) {
            last = Some(node.publish(INSTANCE, &draft)?);
        }
        left -= left.min(AT_ONCE);
        if let Some(before) = std::mem::replace(&mut before, last) {
            node.stored(&before).await?;
        }
    }
    Ok(node.all_stored(INSTANCE).await?)
}

/// Stores messages, starts the node again, so that it has none of them in memory, and reads them all. Returns the
/// number of messages per second.
pub(crate) async fn replay(folder: &Path, messages: usize, payload_bytes: usize) -> anyhow::Result<f64> {
    let first = node(folder).await?;
    store(&first, messages, payload_bytes).await?;
    first.shutdown().await;
    let node = node(folder).await?;
    let began = Instant::now();
    let patterns = [Pattern::new("*")?];
    let (mut all, _) = node.subscribe_from(INSTANCE, patterns, ReplayFrom::Earliest).await?;
    let reading = async {
        let mut read = 0;
        while read < messages {
            match all.next().await {
                Some(Delivery::Message(_)) => read += 1,
                Some(Delivery::EpochEnded(_)) => {}
                other => bail!("{other:?} after {read} of {messages} messages"),
            }
        }
        Ok(())
    };
    let read = timeout(REPLAY_WITHIN, reading).await;
    read.with_context(|| format!("{messages} messages were not read within {REPLAY_WITHIN:?}"))??;
    let seconds = began.elapsed().as_secs_f64();
    node.shutdown().await;
    Ok(messages as f64 / seconds)
}

/// Starts a node as a program, until it serves clients.
pub(crate) async fn start(folder: &Path) -> anyhow::Result<Start> {
    let program = Program::start(NAME, folder, None, &[KEEP_ALL]).await?;
    let start = Start {
        listening_ms: program.listening.as_secs_f64() * 1e3,
        resident_bytes: memory::resident(program.pid()?) as f64,
    };
    program.kill().await;
    Ok(start)
}
