//! Writes the frames of the node.

use std::collections::BTreeMap;

use bellwether::messages::Epoch;
use bellwether::presence::Update;
use bellwether::work::Job;
use bellwether::{Delivery, Envelope, NodeId};
use bellwether_delivery::{Inserted, JobJson, PublishReceipt, Refusal, ResumeToken, Subscribed, notice, write_message};
use bellwether_message::json::JsonWriter;
use bellwether_message::views::backends::BackendList;
use bellwether_message::views::member_list::MemberList;
use serde::Serialize;

use super::client_frame::RequestId;

/// Capacity of a frame beside its payload, so that a usual frame is allocated once.
const AROUND_PAYLOAD_BYTES: usize = 1000;

/// A frame from the node.
#[derive(Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub(crate) enum ServerFrame<'a> {
    Hello {
        node: &'a NodeId,
        epoch: Epoch,
        max_frame_bytes: usize,
        max_subscriptions: usize,
        /// A publish may have the field `first`. A node that does not say so refuses it.
        takes_first: bool,
        /// The client may send lists of frames.
        takes_lists: bool,
    },
    Subscribed {
        id: &'a str,
        #[serde(flatten)]
        report: &'a Subscribed,
        #[serde(skip_serializing_if = "Option::is_none")]
        cursor: Option<String>,
    },
    Unsubscribed {
        id: &'a str,
    },
    Ended {
        id: &'a str,
        #[serde(flatten)]
        error: &'a Refusal,
    },
    Published {
        #[serde(rename = "ref", skip_serializing_if = "Option::is_none")]
        reference: Option<&'a str>,
        #[serde(flatten)]
        receipt: &'a PublishReceipt,
    },
    Error {
        #[serde(flatten)]
        request: &'a RequestId,
        /// Only in `bellwether.v2`: the status that HTTP has for it.
        #[serde(skip_serializing_if = "Option::is_none")]
        status: Option<u16>,
        #[serde(flatten)]
        error: &'a Refusal,
    },
    /// In `bellwether.v2`: the answer to a message of a run, if it says more than an id of this node.
    Receipt {
        number: u32,
        #[serde(flatten)]
        receipt: &'a PublishReceipt,
    },
    /// In `bellwether.v2`: a message of a run has failed.
    Refused {
        number: u32,
        status: u16,
        #[serde(flatten)]
        error: &'a Refusal,
    },
    /// In `bellwether.v2`: the last frame. What is not answered was not published. A close code could also come from a proxy.
    Bye,
    Pong {
        #[serde(rename = "ref", skip_serializing_if = "Option::is_none")]
        reference: Option<&'a str>,
    },
    /// The client works on a group.
    Started {
        id: &'a str,
        group: &'a str,
        ack_wait_ms: u64,
    },
    Members {
        id: &'a str,
        #[serde(flatten)]
        list: &'a MemberList,
    },
    Backends {
        id: &'a str,
        #[serde(flatten)]
        list: &'a BackendList,
    },
    Answered {
        #[serde(flatten)]
        request: &'a RequestId,
    },
}

impl ServerFrame<'_> {
    pub(crate) fn text(&self) -> String {
        text(self)
    }
}

/// The frame with a message, as JSON text. `token` is the resume token after it.
pub(crate) fn message_text(id: &str, token: Option<&mut ResumeToken>, envelope: &Envelope) -> (String, Inserted) {
    let mut frame = Vec::with_capacity(AROUND_PAYLOAD_BYTES);
    let mut json = JsonWriter(&mut frame);
    json.raw(r#"{"op":"deliver","id":"#).string(id);
    if let Some(token) = token {
        // A token needs no escapes.
        token.write(json.raw(r#","cursor":""#).0);
        json.raw("\"");
    }
    json.raw(r#","message":"#);
    let inserted = write_message(envelope, false, &mut frame);
    frame.push(b'}');
    (String::from_utf8(frame).unwrap_or_default(), inserted)
}

/// The frame for a delivery other than a message, as JSON text. `None` for kinds without a format.
pub(crate) fn notice_text(id: &str, cursor: Option<&str>, delivery: &Delivery) -> Option<String> {
    #[derive(Serialize)]
    struct Frame<'a, T: Serialize> {
        op: &'a str,
        id: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        cursor: Option<&'a str>,
        /// The content, by its kind.
        #[serde(flatten)]
        content: BTreeMap<&'a str, T>,
    }

    notice(delivery).map(|(op, json)| {
        let content = BTreeMap::from([(op, json)]);
        text(&Frame {
            op,
            id,
            cursor,
            content,
        })
    })
}

/// The frame with the list of a room, or with its changes.
pub(crate) fn presence_text(id: &str, update: &Update) -> String {
    let (kind, id) = (update.kind(), serde_json::Value::from(id));
    format!(r#"{{"op":"{kind}","id":{id},"{kind}":{}}}"#, update.by_person())
}

/// The frame with a job, which the client answers by its id.
pub(crate) fn job_text(id: &str, job: Job) -> (String, Inserted) {
    let mut frame = Vec::with_capacity(AROUND_PAYLOAD_BYTES);
    JsonWriter(&mut frame).raw(r#"{"op":"job","id":"#).string(id).raw(",");
    let inserted = JobJson(&job).write_fields(false, &mut frame);
    frame.push(b'}');
    job.into_id();
    (String::from_utf8(frame).unwrap_or_default(), inserted)
}

fn text(frame: &impl Serialize) -> String {
    serde_json::to_string(frame).unwrap_or_else(|err| {
        tracing::debug!(%err, "cannot serialize a WebSocket frame");
        String::new()
    })
}
