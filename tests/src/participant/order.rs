//! Orders of a test to a participant, and the answers. Both are lines of JSON; each order gets one answer.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use bellwether::Instance;
use serde::{Deserialize, Serialize};

/// The configuration of a participant, passed as the only argument of its program.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Setup {
    /// The node's id.
    pub name: String,
    /// The cluster secret.
    pub secret: String,
    /// The address on which the node listens.
    pub listen: SocketAddr,
    /// The addresses of the other nodes.
    pub seeds: Vec<SocketAddr>,
    /// The node's data folder.
    pub data: PathBuf,
    /// The file for the participant's history.
    pub history: PathBuf,
    /// Backlog limit of each instance, in messages.
    pub backlog_messages: usize,
    /// Buffer limit of each subscription, in messages.
    pub queue_messages: usize,
    /// Buffer limit of each subscription, in bytes.
    pub queue_bytes: usize,
}

/// An order. The answer is null, unless noted otherwise.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Subscribes; answered with the number of the subscription, which is unique in the history.
    Subscribe(Instance, String),
    /// Ends a subscription.
    Unsubscribe(u64),
    /// Changes how a subscription is read.
    Read(u64, Reading),
    /// Begins to publish a load. There may be one per instance.
    Publish(Load),
    /// Asks for the progress of an instance's load; answered with [`Published`].
    Progress(Instance),
    /// Stops an instance's load; answered with [`Published`].
    StopPublishing(Instance),
    /// Asks for the deliveries to a subscription; answered with [`ReceivedFeeds`].
    ReceivedFeeds(u64),
    /// Asks for the latencies since the last such order; answered with [`Latency`].
    Latency(u64),
    /// Asks for the membership view; answered with a list of [`MemberSeen`], including the node itself.
    Members,
    /// Records the memory in use with the upper bound that follows from the limits of backlogs and buffers; answered
    /// with both, in bytes.
    Memory,
}

/// How a subscription is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    /// Without delay.
    Fast,
    /// One delivery at a time, with this many milliseconds between them.
    Slow(u64),
    /// Not at all.
    Stopped,
}

/// A load: the messages to publish, and their rate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Load {
    /// The instance.
    pub instance: Instance,
    /// The topic.
    pub topic: String,
    /// Number of messages.
    pub count: u64,
    /// Messages per second.
    pub rate: u64,
    /// Whether to publish with back-pressure, which waits for slow readers.
    pub waits: bool,
    /// Size of each payload in bytes; at least 32.
    pub bytes: usize,
}

/// The progress of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// Number of acknowledged messages.
    pub count: u64,
    /// The seq of the last one.
    pub last_seq: u64,
    /// Whether the load has ended.
    pub is_over: bool,
}

/// Latencies of a subscription's messages, from just before the publish to the return of the read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    /// Number of messages.
    pub count: u64,
    /// Median in microseconds.
    pub p50_us: u64,
    /// 99th percentile in microseconds.
    pub p99_us: u64,
    /// Maximum in microseconds.
    pub max_us: u64,
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, max] = [self.p50_us, self.p99_us, self.max_us].map(|us| us as f64 / 1e3);
        write!(
            f,
            "{} messages, p50 {p50:.1} ms, p99 {p99:.1} ms, max {max:.1} ms",
            self.count
        )
    }
}

/// The messages that a subscription has received.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReceivedFeeds {
    /// One feed per node and epoch.
    pub feeds: Vec<Feed>,
}

impl ReceivedFeeds {
    /// The feed of a node in one epoch, which is added if it is new.
    pub fn feed(&mut self, origin: &str, epoch: u64) -> &mut Feed {
        let is_it = |feed: &Feed| feed.epoch == epoch && feed.origin == origin;
        let index = self.feeds.iter().position(is_it).unwrap_or(self.feeds.len());
        if index == self.feeds.len() {
            self.feeds.push(Feed {
                origin: origin.to_owned(),
                epoch,
                ..Feed::default()
            });
        }
        &mut self.feeds[index]
    }

    /// Returns the feed of the newest epoch of a node; empty if nothing was received.
    pub fn of(&self, origin: &str) -> Feed {
        let feeds = self.feeds.iter().filter(|feed| feed.origin == origin);
        feeds.max_by_key(|feed| feed.epoch).cloned().unwrap_or_default()
    }
}

/// The messages that a subscription has received of one feed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feed {
    /// The node that published it.
    pub origin: String,
    /// The node's epoch.
    pub epoch: u64,
    /// Number of messages received.
    pub received: u64,
    /// Seq of the last message or gap.
    pub last_seq: u64,
    /// Number of messages and gaps that were out of order.
    pub disordered: u64,
    /// Reported gaps: first seq, last seq, count and cause.
    pub gaps: Vec<(u64, u64, u64, String)>,
    /// Whether the end of the feed was reported.
    pub has_ended: bool,
}

impl Feed {
    /// Counts a message.
    pub fn on_message(&mut self, seq: u64) {
        self.received += 1;
        self.disordered += u64::from(seq <= self.last_seq);
        self.last_seq = seq;
    }

    /// Records a gap.
    pub fn on_gap(&mut self, first: u64, last: u64, count: u64, cause: &str) {
        self.gaps.push((first, last, count, cause.to_owned()));
        self.disordered += u64::from(first <= self.last_seq);
        self.last_seq = last;
    }

    /// Panics unless these messages have all arrived in order.
    pub fn expect_all(&self, published: Published) {
        let arrived = (self.received, self.disordered, self.gaps.len());
        assert_eq!(arrived, (published.count, 0, 0), "{self:?}");
    }

    /// Panics unless these messages have arrived in order, except for those of one reported gap.
    pub fn expect_one_gap(&self, published: Published) {
        let known = (self.received + self.missing(), self.disordered, self.gaps.len());
        assert_eq!(known, (published.count, 0, 1), "{self:?}");
    }

    /// Number of messages in gaps.
    pub fn missing(&self) -> u64 {
        self.gaps.iter().map(|(_, _, count, _)| count).sum()
    }
}

/// A member, as a participant sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSeen {
    /// The node's id.
    pub node: String,
    /// The node's epoch.
    pub epoch: u64,
    /// Whether it is the participant itself, or alive and linked in both directions.
    pub is_linked: bool,
    /// Whether it is considered down.
    pub is_down: bool,
}
