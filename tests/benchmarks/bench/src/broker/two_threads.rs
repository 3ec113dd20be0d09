//! One thread publishes and reads some of the subscriptions; another reads the rest.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, yield_now};
use std::time::{Duration, Instant};

use anyhow::anyhow;
use bellwether_broker::{Broker, Subscription};
use bellwether_message::{Draft, Instance, Topic};

use super::case::{Case, Setup, read};
use super::{BATCH, PASS, PassResult};

/// Number of messages by which the other thread may be behind: a quarter of a buffer.
pub(crate) const WINDOW: u64 = 8_192;
/// Number of messages for which the other thread waits before it reads: polling empty buffers would only slow down the
/// publisher.
const READ_AT_ONCE: u64 = 2_048;

/// State shared by the two threads.
#[derive(Default)]
struct Shared {
    published: AtomicU64,
    /// Number of messages that the other thread has read.
    read: AtomicU64,
    is_over: AtomicBool,
}

pub(super) fn pass(case: &Case, own_percent: usize) -> anyhow::Result<PassResult> {
    let Setup {
        broker,
        draft,
        topics,
        subscriptions: mut own,
    } = case.set_up()?;
    let mut others = own.split_off(own.len() * own_percent / 100);
    let shared = Shared::default();
    let began = Instant::now();
    let (publishing, delivered) = thread::scope(|scope| {
        let reader = scope.spawn(|| shared.read_others(&mut others));
        let published = shared.publish(&broker, draft, &topics, &mut own);
        shared.is_over.store(true, Ordering::Release);
        let read = reader.join().map_err(|_| anyhow!("the reading thread panicked"))??;
        let (publishing, delivered) = published?;
        anyhow::Ok((publishing, delivered + read))
    })?;
    let elapsed = began.elapsed();
    let published = shared.published.into_inner();
    case.check(published, delivered)?;
    Ok(PassResult {
        publishes_per_s: published as f64 / elapsed.as_secs_f64(),
        publish_ns: publishing.as_nanos() as f64 / published as f64,
    })
}

impl Shared {
    /// Publishes and reads. Returns the time spent on publishing, and the number of messages read.
    fn publish(
        &self,
        broker: &Broker,
        mut draft: Draft,
        topics: &[Topic],
        own: &mut [Subscription],
    ) -> anyhow::Result<(Duration, u64)> {
        let (mut publishing, mut delivered) = (Duration::ZERO, 0);
        let mut topics = topics.iter().cycle();
        let began = Instant::now();
        while began.elapsed() < PASS {
            let batch_began = Instant::now();
            for topic in topics.by_ref().take(BATCH) {
                draft.topic = topic.clone();
                broker.publish(Instance::Events, &draft)?;
            }
            publishing += batch_began.elapsed();
            let published = self.published.fetch_add(BATCH as u64, Ordering::Release) + BATCH as u64;
            delivered += read(own)?;
            while published - self.read.load(Ordering::Acquire) > WINDOW && began.elapsed() < PASS {
                yield_now();
            }
        }
        Ok((publishing, delivered))
    }

    /// Reads until the publisher has finished. Returns the number of messages read.
    fn read_others(&self, others: &mut [Subscription]) -> anyhow::Result<u64> {
        let mut delivered = 0;
        loop {
            let is_over = self.is_over.load(Ordering::Acquire);
            let published = self.published.load(Ordering::Acquire);
            if !is_over && published - self.read.load(Ordering::Relaxed) < READ_AT_ONCE {
                yield_now();
                continue;
            }
            delivered += read(others)?;
            self.read.store(published, Ordering::Release);
            if is_over {
                return Ok(delivered);
            }
        }
    }
}
