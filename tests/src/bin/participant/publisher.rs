//! The publisher: one load on one instance, at a constant rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bellwether::publishing::PublishWaitingError;
use bellwether::{Draft, MessageId, Node, Topic};
use bellwether_history::Kind;
use bellwether_lock::Mutex;
use bellwether_tests::clock::now_ns;
use bellwether_tests::participant::{Load, Published};
use bellwether_tests::{Recorder, fingerprint};
use tokio::task::JoinHandle;
use tokio::time::{Duration, sleep};

/// Time between two bursts.
const TICK: Duration = Duration::from_millis(2);
/// Maximum number of messages per burst, reached when the publisher has fallen behind its rate.
const BURST: u64 = 256;
/// Longest wait of a publish with back-pressure for slow readers.
const CAPACITY_WITHIN: Duration = Duration::from_secs(30);
/// Next call number, shared by all loads of the process.
static CALLS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(crate) struct Publisher {
    published: Arc<Mutex<Published>>,
    is_stopped: Arc<AtomicBool>,
    task: Option<JoinHandle<()>>,
}

impl Publisher {
    pub(crate) fn start(node: Node, recorder: Recorder, load: Load) -> anyhow::Result<Self> {
        let published = Arc::new(Mutex::new(Published {
            count: 0,
            last_seq: 0,
            is_over: false,
        }));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let work = Work {
            node,
            recorder,
            topic: Topic::new(&load.topic)?,
            load,
            published: published.clone(),
            is_stopped: is_stopped.clone(),
        };
        Ok(Self {
            published,
            is_stopped,
            task: Some(tokio::spawn(work.run())),
        })
    }

    pub(crate) fn published(&self) -> Published {
        *self.published.lock()
    }

    /// Stops the load. Returns its progress.
    pub(crate) async fn stop_publishing(&mut self) -> Published {
        self.is_stopped.store(true, Ordering::Relaxed);
        if let Some(task) = self.task.take() {
            task.await.expect("a publisher does not panic");
        }
        self.published()
    }
}

struct Work {
    node: Node,
    recorder: Recorder,
    topic: Topic,
    load: Load,
    published: Arc<Mutex<Published>>,
    is_stopped: Arc<AtomicBool>,
}

impl Work {
    async fn run(self) {
        let began = now_ns();
        let mut done = 0;
        while done < self.load.count && !self.is_stopped.load(Ordering::Relaxed) {
            let elapsed = u128::from(now_ns() - began);
            let due = elapsed * u128::from(self.load.rate) / 1_000_000_000;
            let due = u64::try_from(due).unwrap_or(u64::MAX).min(self.load.count);
            let burst = (due - done).min(BURST);
            if !self.burst(burst).await {
                break;
            }
            done += burst;
            sleep(TICK).await;
        }
        self.change(|published| published.is_over = true);
    }

    /// Publishes `count` messages. Returns false if one was refused, as on a node that is stopping.
    async fn burst(&self, count: u64) -> bool {
        let drafts: Vec<(u64, Draft)> = (0..count).map(|_| self.draft()).collect();
        for (call, draft) in &drafts {
            let hash = fingerprint(&draft.payload);
            let topic = self.load.topic.as_str();
            self.recorder
                .append(Kind::publish_call(*call, self.load.instance, topic, hash));
        }
        self.recorder.flush();
        let mut is_done = true;
        for (call, draft) in drafts {
            match publish(&self.node, &self.load, &draft).await {
                Ok(id) => {
                    self.recorder.append(Kind::PublishAck { call, seq: id.seq });
                    self.change(|published| {
                        published.count += 1;
                        published.last_seq = id.seq;
                    });
                }
                Err(err) => {
                    let error = err.to_string();
                    self.recorder.append(Kind::PublishFail { call, error });
                    is_done = false;
                }
            }
        }
        self.recorder.flush();
        is_done
    }

    /// Creates a message. Its payload begins with the call number and the time, so no other payload of this node is
    /// equal.
    fn draft(&self) -> (u64, Draft) {
        let call = CALLS.fetch_add(1, Ordering::Relaxed);
        let mut payload = format!("{call:016x}{:016x}", now_ns());
        payload.extend(std::iter::repeat_n('x', self.load.bytes.saturating_sub(payload.len())));
        let draft = Draft::new(self.topic.clone(), "scenario").text(payload);
        (call, draft)
    }

    fn change(&self, change: impl FnOnce(&mut Published)) {
        change(&mut self.published.lock());
    }
}

/// Publishes a message with or without back-pressure.
async fn publish(node: &Node, load: &Load, draft: &Draft) -> Result<MessageId, PublishWaitingError> {
    if load.waits {
        node.publish_waiting(load.instance, draft, CAPACITY_WITHIN).await
    } else {
        Ok(node.publish(load.instance, draft)?)
    }
}

/// Returns the time at which a message was published, from its payload.
pub(crate) fn published_ns(payload: &[u8]) -> Option<u64> {
    let time = str::from_utf8(payload.get(16..32)?).ok()?;
    u64::from_str_radix(time, 16).ok()
}
