//! The items that a subscription returns.

use std::fmt;

use bellwether_message::NodeId;
use bellwether_message::views::{EpochEnded, Gap, Live};
use bytes::Bytes;
use serde::Deserialize;

use crate::event_stream::Loss;
use crate::message::Message;

/// One item of a subscription, in order with the others.
#[derive(Debug)]
#[non_exhaustive]
pub enum Delivery {
    /// A message.
    Message(Message),
    /// Messages that will not arrive.
    Gap(Gap),
    /// A feed has ended: its node has stopped or restarted, or was given up.
    EpochEnded(EpochEnded),
    /// All retained messages of an instance have been returned; new messages follow.
    Live(Live),
    /// The number of nodes on which the subscription is live. The first item; again when there are more, when the node is
    /// [cut off](Subscribed::is_cut_off) or no longer is, and after each [`Reconnected`](Self::Reconnected).
    /// [On request](crate::Subscribe::with_lost_nodes), also when another node is lost.
    Subscribed(Subscribed),
    /// The connection to the node is lost, and is tried again until the node is back. This alone loses no messages.
    Lost(Loss),
    /// The node is back, and the subscription goes on.
    Reconnected(Reconnected),
    /// An item that only newer versions know, as JSON.
    Unknown(Bytes),
}

/// The nodes on which a subscription is live: they send every message that matches.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Subscribed {
    /// Number of nodes on which it is live.
    pub live: usize,
    /// Number of nodes in the mesh that are not down.
    pub nodes: usize,
    /// Nodes that have not confirmed the subscription yet.
    pub not_yet: Vec<NodeId>,
    /// Whether the node that the client uses has joined its mesh.
    pub joined: bool,
    /// For people: patterns that are certainly mistakes, such as `orders.*`, with corrections.
    #[serde(default)]
    pub warning: Option<String>,
    /// Number of all known nodes, if some of them are unreached.
    #[serde(default)]
    pub known: Option<usize>,
    /// The first 64 of the known nodes from which nothing arrives at present: they are down, missing, or have no link. What
    /// they publish meanwhile follows when they are back, or is reported.
    #[serde(default)]
    pub unreached: Vec<NodeId>,
    /// Whether the node that the client uses reaches no other. Silence then does not mean that nothing happens.
    #[serde(default, rename = "cut_off")]
    pub is_cut_off: bool,
    /// Zones of the mesh from which no messages arrive at present.
    #[serde(default)]
    pub unreached_zones: Vec<String>,
}

impl Subscribed {
    /// Whether the node has joined its mesh, and every node that is not down has confirmed the subscription.
    pub fn is_complete(&self) -> bool {
        self.joined && self.not_yet.is_empty()
    }

    /// Whether a later report is news for a program that has not asked to be told of lost nodes.
    pub(crate) fn is_outdated_by(&self, later: &Self) -> bool {
        let is_any_back = self.unreached.iter().any(|node| !later.unreached.contains(node));
        is_any_back || self.is_cut_off != later.is_cut_off || !self.is_complete()
    }
}

/// A subscription goes on after the node was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reconnected {
    /// The point from which the subscription continues.
    pub how: Continuation,
    /// Number of attempts that it took.
    pub tries: u64,
}

/// The point from which a subscription continues after the node was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Continuation {
    /// After the last item that was returned. Nothing that the nodes retain is lost, and nothing is repeated. Messages
    /// that are no longer retained are reported as a gap.
    Resumed,
    /// At its beginning again. The connection was lost in the replay of the last messages, or of those since a time,
    /// before the node had sent a cursor. Nothing is repeated. If the subscription began with the last messages,
    /// some may be missing in between.
    Anew,
    /// With messages published from now on, because the node has sent no cursor. Messages published in between
    /// are missing.
    Live,
}

impl fmt::Display for Continuation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Resumed => "resumed where it stood",
            Self::Anew => "retained messages are replayed again",
            Self::Live => "messages published in between may be missed",
        })
    }
}

/// The items other than messages: objects with a single key that names the kind.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Marker {
    Subscribed(Subscribed),
    Gap(Gap),
    EpochEnded(EpochEnded),
    Live(Live),
}

impl Delivery {
    /// Parses an item of a stream.
    pub fn of(json: &Bytes) -> Self {
        let unknown = |_| Self::Unknown(json.clone());
        // A message begins with its id. Checking that first avoids parsing most items twice.
        if is_message(json) {
            return Message::from_json(json).map_or_else(unknown, Self::Message);
        }
        match serde_json::from_slice(json) {
            Ok(Marker::Subscribed(report)) => Self::Subscribed(report),
            Ok(Marker::Gap(gap)) => Self::Gap(gap),
            Ok(Marker::EpochEnded(ended)) => Self::EpochEnded(ended),
            Ok(Marker::Live(live)) => Self::Live(live),
            Err(_) => Message::from_json(json).map_or_else(unknown, Self::Message),
        }
    }
}

/// Whether an item of a stream is a message in the form that nodes write.
pub(crate) fn is_message(json: &[u8]) -> bool {
    json.starts_with(b"{\"id\":")
}

#[cfg(test)]
mod tests {
    use bellwether_message::Epoch;

    use super::*;

    #[test]
    fn every_kind_of_item_is_parsed_and_unknown_ones_are_kept() {
        let of = |json: &'static str| Delivery::of(&Bytes::from(json));
        assert!(matches!(
            of(r#"{"subscribed":{"live":1,"nodes":2,"not_yet":["b"],"joined":true}}"#),
            Delivery::Subscribed(report) if !report.is_complete()
        ));
        assert!(matches!(
            of(r#"{"gap":{"instance":"events","node":"a","epoch":1,"first":5,"last":16,"count":12,"cause":"disconnected","exact":true}}"#),
            Delivery::Gap(gap) if gap.is_disconnection() && gap.epoch == Epoch(1)
        ));
        assert!(matches!(
            of(r#"{"epoch_ended":{"instance":"alerts","node":"b","epoch":1,"last_seq":7,"tail_unknown":false}}"#),
            Delivery::EpochEnded(ended) if ended.last_seq == 7
        ));
        assert!(matches!(
            of(r#"{"live":{"instance":"alerts","replayed":12,"incomplete":["b"]}}"#),
            Delivery::Live(live) if live.replayed == 12
        ));
        for json in [r#"{"novelty":1}"#, r#"{"id":"x"}"#, "nothing"] {
            assert!(matches!(of(json), Delivery::Unknown(bytes) if bytes == json), "{json}");
        }
    }
}
