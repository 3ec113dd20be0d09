//! Counts the deliveries to a subscription.

use bellwether::Gap;
use bellwether::messages::Source;
use bellwether_tests::benchmark::percentile;
use bellwether_tests::clock::now_ns;
use bellwether_tests::participant::{Feed, Latency, ReceivedFeeds};

use crate::publisher::published_ns;

#[derive(Debug, Default)]
pub(crate) struct Tally {
    feeds: ReceivedFeeds,
    latencies_us: Vec<u32>,
}

impl Tally {
    pub(crate) fn on_message(&mut self, source: &Source, seq: u64, payload: &[u8]) {
        self.feed(source).on_message(seq);
        if let Some(published_ns) = published_ns(payload) {
            let latency_us = now_ns().saturating_sub(published_ns) / 1000;
            self.latencies_us.push(u32::try_from(latency_us).unwrap_or(u32::MAX));
        }
    }

    pub(crate) fn on_gap(&mut self, gap: &Gap) {
        let feed = self.feed(&gap.source);
        feed.on_gap(gap.first, gap.last, gap.count, gap.cause.name());
    }

    pub(crate) fn on_end(&mut self, source: &Source) {
        self.feed(source).has_ended = true;
    }

    pub(crate) fn received_feeds(&self) -> ReceivedFeeds {
        self.feeds.clone()
    }

    pub(crate) fn take_latency(&mut self) -> Latency {
        let mut sorted = std::mem::take(&mut self.latencies_us);
        sorted.sort_unstable();
        let [p50_us, p99_us, max_us] = [500, 990, 1000].map(|permille| percentile(&sorted, permille).into());
        Latency {
            count: sorted.len() as u64,
            p50_us,
            p99_us,
            max_us,
        }
    }

    fn feed(&mut self, source: &Source) -> &mut Feed {
        self.feeds.feed(source.node.as_str(), source.epoch.0)
    }
}
