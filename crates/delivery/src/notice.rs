//! The JSON of deliveries that are not messages, the same on every listener.

use bellwether::{Delivery, NodeId};
use bellwether_message::views::{EpochEnded, Gap, Live};
use serde::Serialize;

#[derive(Serialize)]
#[serde(untagged)]
enum Notice<'a> {
    Gap(Gap),
    EpochEnded(EpochEnded<&'a NodeId>),
    Live(Live<&'a [NodeId]>),
}

/// The kind of a delivery and its JSON. `None` for messages, whose JSON is a [`MessageJson`](bellwether::messages::MessageJson).
///
/// - `gap`: messages that will not be delivered: `{"instance","node","epoch","first","last","count","cause","exact"}`.
///   `count` is an upper bound unless `exact` is true.
/// - `epoch_ended`: the end of a feed, because its node's epoch is over:
///   `{"instance","node","epoch","last_seq","tail_unknown"}`.
/// - `live`: the end of a replay: `{"instance","replayed","incomplete"}`. Retained messages come before it in the
///   stream, new ones after it; `incomplete` names the nodes that have not answered. It comes again after the messages
///   of such a node.
///
/// The `cause` of a gap is the reason why the messages are missing:
///
/// | cause | the messages |
/// | --- | --- |
/// | `slow_subscriber` | were dropped because this subscription read too slowly |
/// | `disconnected` | did not fit into the buffer; the stream ends here, and a resume delivers those still retained |
/// | `link_overrun` | left their source's backlog before the link, slow or interrupted, could carry them |
/// | `backlog_overrun` | left their source's backlog while the link was down or the reader away |
/// | `restarted` | were lost with the memory of an earlier epoch of their source |
/// | `unverified` | arrived with an invalid signature |
/// | `unreachable` | could not be requested for a replay: their source does not answer |
/// | `storage` | were in a damaged part of a file of their origin |
/// | `purged` | were purged from their stream |
pub fn notice(delivery: &Delivery) -> Option<(&'static str, impl Serialize)> {
    Some(match delivery {
        Delivery::Gap(gap) => ("gap", Notice::Gap(gap.view())),
        Delivery::EpochEnded(ended) => {
            let json = EpochEnded {
                instance: ended.instance,
                node: &ended.source.node,
                epoch: ended.source.epoch,
                last_seq: ended.last_seq,
                tail_unknown: ended.tail_unknown,
            };
            ("epoch_ended", Notice::EpochEnded(json))
        }
        Delivery::Live(live) => {
            let json = Live {
                instance: live.instance,
                replayed: live.replayed,
                incomplete: live.incomplete.as_slice(),
            };
            ("live", Notice::Live(json))
        }
        _ => return None,
    })
}
