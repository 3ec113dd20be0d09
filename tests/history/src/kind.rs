//! The kinds of events in a history.

use std::sync::Arc;

use bellwether_message::Instance;
use serde::{Deserialize, Serialize};

use crate::feed::Feed;

/// The kind of an event. In JSON, the field `kind` and the fields of the variant.
///
/// Nodes are identified by their ids, and feeds by `origin`, `origin_epoch` and `instance`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(
    missing_docs,
    reason = "fields named after terms of the mesh are described with their variant"
)]
pub enum Kind {
    /// The node started, in a new epoch.
    Start {},
    /// The node has started without the data directory that its previous epoch left: with an empty one, or with a backup.
    OtherData {},
    /// The node stopped cleanly: every peer but the `unconfirmed` ones has confirmed all it published.
    Stop { unconfirmed: Vec<Arc<str>> },
    /// The node is about to be killed. Written by the driver just before it kills the process.
    Kill {},
    /// The process exited; `code` is `None` if a signal ended it. Written by the driver.
    Exit { code: Option<i32> },
    /// A thread of the node panicked.
    Panicked { text: String },

    /// A publisher is about to publish. `call` is unique within the node's epoch; `hash` is that of the payload. A
    /// process that may be killed flushes this line before it publishes.
    PublishCall {
        call: u64,
        instance: Instance,
        topic: Arc<str>,
        hash: u64,
    },
    /// The publish call returned: the message has this seq in the node's feed of that instance.
    PublishAck { call: u64, seq: u64 },
    /// All messages that the node has published in the instance up to this seq count as stored: they survive a crash. A
    /// node that keeps an instance on disk writes this with the seq 0 when it starts.
    Stored { instance: Instance, seq: u64 },
    /// A publisher on this topic would now be told that all have its message once the `peers` have confirmed it. Only for a mesh
    /// without zones.
    WouldConfirm {
        instance: Instance,
        topic: Arc<str>,
        peers: Vec<Arc<str>>,
    },
    /// The publish call was certainly refused. No event is written when the outcome is unknown.
    PublishFail { call: u64, error: String },

    /// A subscriber is about to subscribe. `sub` is unique in the whole history; `from` is `live`, `earliest`,
    /// `last:N`, `id:…` or `time:…`; or `ago:N` for the time N milliseconds before this call.
    SubscribeCall {
        sub: u64,
        instance: Instance,
        patterns: Vec<Arc<str>>,
        from: Arc<str>,
    },
    /// The subscribe call returned: every later message is due. The subscription is live on every node connected at
    /// that time, except the `unconfirmed`.
    SubscribeOk { sub: u64, unconfirmed: Vec<Arc<str>> },
    /// The subscription has become live on one more source. This changes nothing about what is due.
    Confirmed { sub: u64, source: Arc<str> },
    /// The subscription continues where the earlier subscription `of` stopped, by its resume token.
    Resumed { sub: u64, of: u64 },
    /// The subscriber unsubscribed. Nothing is guaranteed from here on.
    Unsubscribe { sub: u64 },
    /// The subscription's stream ended or was cut off. Nothing is guaranteed from here on.
    StreamEnded { sub: u64 },

    /// A message was delivered.
    Deliver {
        sub: u64,
        #[serde(flatten)]
        feed: Feed,
        seq: u64,
        topic: Arc<str>,
        hash: u64,
    },
    /// A gap was reported: `count` matching messages between `first` and `last` will not be delivered.
    Gap {
        sub: u64,
        #[serde(flatten)]
        feed: Feed,
        first: u64,
        last: u64,
        count: u64,
        exact: bool,
        cause: Arc<str>,
    },
    /// The end of the feed was reported.
    EpochEnded {
        sub: u64,
        #[serde(flatten)]
        feed: Feed,
        last_seq: u64,
        tail_unknown: bool,
    },
    /// The replay is complete, except that messages of the `incomplete` nodes may be missing from it.
    Live {
        sub: u64,
        replayed: u64,
        incomplete: Vec<Arc<str>>,
    },

    /// A work group exists from here on: each message that is published later on a topic that matches becomes a job. A
    /// job without an answer for `ack_wait_ms` is handed out again. If the group is `on_disk`, it survives the end of a
    /// node.
    WorkGroup {
        group: Arc<str>,
        instance: Instance,
        patterns: Vec<Arc<str>>,
        ack_wait_ms: u64,
        on_disk: bool,
    },
    /// A worker of the node has begun with a job. Those of one origin with the same `key` have an order.
    JobBegun {
        group: Arc<str>,
        origin: Arc<str>,
        origin_epoch: u64,
        seq: u64,
        delivery: u32,
        key: Option<Arc<str>>,
    },
    /// A worker of the node has ended its work on a job, successfully or not.
    JobEnded {
        group: Arc<str>,
        origin: Arc<str>,
        origin_epoch: u64,
        seq: u64,
        delivery: u32,
        is_done: bool,
    },
    /// The node has published a dead letter of a message that it had published in this epoch.
    DeadLetter {
        group: Arc<str>,
        origin_epoch: u64,
        seq: u64,
    },

    /// The node has added this epoch of another node as a member. Here and below, epoch 0 means the one that is
    /// running.
    MemberUp { member: Arc<str>, member_epoch: u64 },
    /// The node considers this epoch of another node dead or unreachable.
    MemberDown { member: Arc<str>, member_epoch: u64 },
    /// The node was notified that this epoch of another node left.
    MemberLeft { member: Arc<str>, member_epoch: u64 },
    /// All members that the node considers alive. Listing the node itself is optional.
    View { members: Vec<Arc<str>> },

    /// A fault begins that affects these nodes, or all if none is listed.
    FaultBegin { fault: Arc<str>, nodes: Vec<Arc<str>> },
    /// The fault with the same name and nodes has ended.
    FaultEnd { fault: Arc<str>, nodes: Vec<Arc<str>> },
    /// All faults have ended and the mesh has had time to settle, so everything due has been delivered. Messages
    /// published from here on are probes: each must reach every matching subscription in time. A probe is only checked
    /// if its history continues for that long, which a second `quiet` at the end ensures.
    Quiet {},

    /// A measured level and its upper bound, such as the length of a queue or map, or memory in bytes.
    Size { what: Arc<str>, value: u64, bound: u64 },
    /// A level before and after the load. The two may differ by 2 % or by `slack`, whichever is more.
    Idle {
        what: Arc<str>,
        before: u64,
        after: u64,
        #[serde(default)]
        slack: u64,
    },
}

impl Kind {
    /// Creates a [`PublishCall`](Self::PublishCall).
    pub fn publish_call(call: u64, instance: Instance, topic: impl Into<Arc<str>>, hash: u64) -> Self {
        Self::PublishCall {
            call,
            instance,
            topic: topic.into(),
            hash,
        }
    }

    /// Creates a [`SubscribeCall`](Self::SubscribeCall).
    pub fn subscribe_call<P: Into<Arc<str>>>(
        sub: u64,
        instance: Instance,
        patterns: impl IntoIterator<Item = P>,
        from: impl Into<Arc<str>>,
    ) -> Self {
        Self::SubscribeCall {
            sub,
            instance,
            patterns: patterns.into_iter().map(Into::into).collect(),
            from: from.into(),
        }
    }

    /// Creates a [`Deliver`](Self::Deliver).
    pub fn deliver(sub: u64, feed: Feed, seq: u64, topic: impl Into<Arc<str>>, hash: u64) -> Self {
        Self::Deliver {
            sub,
            feed,
            seq,
            topic: topic.into(),
            hash,
        }
    }

    /// Creates a [`Gap`](Self::Gap) over `seqs`. If the count is not exact, it is an upper bound.
    pub fn gap(
        sub: u64,
        feed: Feed,
        seqs: std::ops::RangeInclusive<u64>,
        count: u64,
        exact: bool,
        cause: impl Into<Arc<str>>,
    ) -> Self {
        Self::Gap {
            sub,
            feed,
            first: *seqs.start(),
            last: *seqs.end(),
            count,
            exact,
            cause: cause.into(),
        }
    }

    /// Creates an [`EpochEnded`](Self::EpochEnded).
    pub fn epoch_ended(sub: u64, feed: Feed, last_seq: u64, tail_unknown: bool) -> Self {
        Self::EpochEnded {
            sub,
            feed,
            last_seq,
            tail_unknown,
        }
    }
}
