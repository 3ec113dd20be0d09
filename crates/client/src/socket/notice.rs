//! The frames of JSON that a node sends on a socket.

use bellwether_message::NodeId;
use bellwether_message::views::backends::BackendList;
use bellwether_message::views::member_list::MemberList;
use bellwether_message::views::{EpochEnded, Gap};
use hyper::StatusCode;
use serde::Deserialize;

use super::Hello;
use crate::error::CallError;
use crate::publish::Published;

/// A frame, with the fields that many kinds have.
#[derive(Debug, Deserialize)]
pub(super) struct Addressed<'a> {
    pub(super) op: &'a str,
    /// The id of a channel; in a receipt, that of the message.
    pub(super) id: Option<&'a str>,
    pub(super) cursor: Option<&'a str>,
}

/// The content of a frame.
#[derive(Debug, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub(crate) enum Notice {
    Hello(Hello),
    Receipt {
        number: u32,
        #[serde(flatten)]
        published: Published,
    },
    Refused {
        number: u32,
        #[serde(flatten)]
        refusal: Refusal,
    },
    /// The last frame: what is not answered was not published.
    Bye,
    Subscribed {
        #[serde(default)]
        unreached: Vec<NodeId>,
        #[serde(default)]
        cut_off: bool,
    },
    Gap {
        gap: Gap,
    },
    EpochEnded {
        epoch_ended: EpochEnded,
    },
    Members(MemberList),
    Backends(BackendList),
    /// A subscription was refused.
    Error(Refusal),
    /// The node has ended a subscription.
    Ended,
    /// A subscription is drained.
    Unsubscribed,
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Refusal {
    status: u16,
    reason: String,
    error: String,
}

impl From<Refusal> for CallError {
    fn from(refusal: Refusal) -> Self {
        let status = StatusCode::from_u16(refusal.status).unwrap_or(StatusCode::BAD_REQUEST);
        Self::refusal(status, &refusal.reason, &refusal.error)
    }
}
