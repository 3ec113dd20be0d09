//! The head of an envelope: every field except the payload, as it is sent.

use crate::codec::{self, BorrowDecode, CodecError, Encode};
use crate::draft::{MAX_CONTENT_TYPE_BYTES, MAX_EVENT_BYTES, MAX_ID_BYTES, MAX_REPLY_TO_BYTES, check_text};
use crate::{ContentType, Draft, Epoch, HeadersView, MAX_TOPIC_BYTES, NodeId, Timestamp, Topic, TopicError};

/// Maximum length of an encoded head in bytes. The limits of a [`Draft`] and of a topic keep every head below it.
pub const MAX_HEAD_BYTES: usize = 6 * 1024;

/// The fields that differ from message to message.
///
/// Constant fields of a feed (node, epoch, instance, cluster) are in the [`StreamHeader`](crate::StreamHeader) and not
/// repeated here: after signing, the number of bytes per frame is the biggest cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, BorrowDecode)]
#[bincode(crate = "crate::codec::bincode")]
pub struct Head<'a> {
    /// Number in the feed: 1, 2, 3, … without gaps.
    pub seq: u64,
    /// Publishing time in ms relative to the epoch's number, which is itself close to ms since 1970. So it takes five
    /// bytes instead of nine.
    time: i64,
    /// Topic that the message was published to.
    pub topic: &'a str,
    /// Tag that names the message's type.
    pub event: &'a str,
    /// Node where the event arose, if it is not the publishing node.
    pub originating_node: Option<&'a str>,
    /// Groups related messages.
    pub correlation_id: Option<&'a str>,
    /// Id of the message that caused this one.
    pub causation_id: Option<&'a str>,
    /// Version of the payload's schema.
    pub schema_version: u16,
    content_type: WireContentType<'a>,
    /// Absent in most messages, at the cost of one byte.
    extra: Option<Extra<'a>>,
}

/// Fields that only some messages have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, BorrowDecode)]
#[bincode(crate = "crate::codec::bincode")]
struct Extra<'a> {
    reply_to: Option<&'a str>,
    headers: &'a str,
}

/// The end of a head, after its topic, if the message has nothing else but a payload of plain bytes: the event tag
/// [`DEFAULT_EVENT`](crate::DEFAULT_EVENT), schema version 1, and no optional field.
pub(crate) const ONLY_PAYLOAD: &[u8] = b"\x07message\x00\x00\x00\x01\x02\x00";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, BorrowDecode)]
#[bincode(crate = "crate::codec::bincode")]
enum WireContentType<'a> {
    Json,
    Text,
    Bytes,
    Other(&'a str),
}

impl<'a> Head<'a> {
    /// Creates the head of `draft` as number `seq` of a node's feed in `epoch`.
    pub fn new(draft: &'a Draft, seq: u64, epoch: Epoch, time: Timestamp) -> Self {
        Self {
            seq,
            time: time.as_millis().wrapping_sub_unsigned(epoch.0),
            topic: draft.topic.as_str(),
            event: &draft.event,
            originating_node: draft.originating_node.as_ref().map(|node| node.as_str()),
            correlation_id: draft.correlation_id.as_deref(),
            causation_id: draft.causation_id.as_deref(),
            schema_version: draft.schema_version,
            content_type: match &draft.content_type {
                ContentType::Json => WireContentType::Json,
                ContentType::Text => WireContentType::Text,
                ContentType::Bytes => WireContentType::Bytes,
                ContentType::Other(name) => WireContentType::Other(name),
            },
            extra: (draft.reply_to.is_some() || !draft.headers.is_empty()).then(|| Extra {
                reply_to: draft.reply_to.as_deref(),
                headers: draft.headers.view().as_str(),
            }),
        }
    }

    /// Address where a reply is expected, as `instance/topic`, if there is one.
    pub fn reply_to(&self) -> Option<&'a str> {
        self.extra.and_then(|extra| extra.reply_to)
    }

    /// Further headers of the publisher.
    pub fn headers(&self) -> HeadersView<'a> {
        HeadersView::unchecked(self.extra.map_or("", |extra| extra.headers))
    }

    /// Sets all fields of a draft but its payload, from a head that was not checked. The draft has yet to be [checked](Draft::check).
    ///
    /// # Errors
    /// The name of a field that a draft cannot have.
    #[doc(hidden)]
    pub fn try_copy_to(&self, draft: &mut Draft) -> Result<(), &'static str> {
        HeadersView::checked(self.headers().as_str()).ok_or("headers")?;
        self.copy_to(draft).map_err(|_| "topic")?;
        match draft.originating_node.is_some() == self.originating_node.is_some() {
            true => Ok(()),
            false => Err("originating_node"),
        }
    }

    /// Sets all fields of a draft but its payload. Most fields keep their memory.
    pub(crate) fn copy_to(&self, draft: &mut Draft) -> Result<(), TopicError> {
        let copy = |text: Option<&str>, to: &mut Option<String>| match text {
            Some(text) => text.clone_into(to.get_or_insert_default()),
            None => *to = None,
        };
        // Without `..`, so that a new field cannot be forgotten.
        let Draft {
            topic,
            event,
            originating_node,
            correlation_id,
            causation_id,
            schema_version,
            reply_to,
            headers,
            content_type,
            payload: _,
        } = draft;
        if topic.as_str() != self.topic {
            *topic = Topic::new(self.topic)?;
        }
        if *event != self.event {
            *event = self.event.to_owned().into();
        }
        if originating_node.as_ref().map(NodeId::as_str) != self.originating_node {
            *originating_node = self.originating_node.and_then(|node| NodeId::new(node).ok());
        }
        copy(self.correlation_id, correlation_id);
        copy(self.causation_id, causation_id);
        copy(self.reply_to(), reply_to);
        self.headers().copy_to(headers);
        *schema_version = self.schema_version;
        *content_type = self.content_type();
        Ok(())
    }

    /// Position of the topic in the encoding.
    pub(crate) fn topic_at(&self) -> usize {
        // A signed integer is encoded as an unsigned one whose lowest bit is the sign.
        let time = (self.time.cast_unsigned() << 1) ^ (self.time >> 63).cast_unsigned();
        // A topic's length fits into one byte.
        const { assert!(MAX_TOPIC_BYTES <= 250) };
        codec::varint_len(self.seq) + codec::varint_len(time) + 1
    }

    /// Decodes the seq at the beginning of an encoded head. Also returns the position after seq and time, where the
    /// length of the topic is. `None` if these are malformed.
    #[inline]
    pub(crate) fn decode_front(bytes: &[u8]) -> Option<(u64, usize)> {
        let (seq, seq_len) = codec::decode_varint(bytes)?;
        let (_, time_len) = codec::decode_varint(bytes.get(seq_len..)?)?;
        Some((seq, seq_len + time_len))
    }

    /// Decodes the publishing time, without the rest of the head.
    pub(crate) fn decode_time(bytes: &[u8], epoch: Epoch) -> Result<Timestamp, CodecError> {
        let ((_, time), _): ((u64, i64), usize) = codec::decode_front(bytes)?;
        Ok(Timestamp::from_millis(time.wrapping_add_unsigned(epoch.0)))
    }

    /// Decodes a head.
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, CodecError> {
        codec::decode(bytes)
    }

    /// Whether every field keeps the limits of a draft. Messages from other nodes are held to the same limits.
    pub(crate) fn is_in_bounds(&self) -> bool {
        let content_type = match self.content_type {
            WireContentType::Other(name) => name,
            _ => "",
        };
        let ids = [
            ("correlation_id", self.correlation_id),
            ("causation_id", self.causation_id),
        ];
        self.seq > 0
            && Topic::check(self.topic).is_ok()
            && !self.event.is_empty()
            && self.originating_node.is_none_or(|node| NodeId::new(node).is_ok())
            && check_text("event", self.event, MAX_EVENT_BYTES).is_ok()
            && check_text("content_type", content_type, MAX_CONTENT_TYPE_BYTES).is_ok()
            && ids
                .iter()
                .all(|(field, id)| check_text(field, id.unwrap_or_default(), MAX_ID_BYTES).is_ok())
            && check_text("reply_to", self.reply_to().unwrap_or_default(), MAX_REPLY_TO_BYTES).is_ok()
            && HeadersView::checked(self.headers().as_str()).is_some()
    }

    /// Publishing time, by the publishing node's clock.
    pub fn timestamp(&self, epoch: Epoch) -> Timestamp {
        Timestamp::from_millis(self.time.wrapping_add_unsigned(epoch.0))
    }

    /// Format of the payload.
    pub fn content_type(&self) -> ContentType {
        match self.content_type {
            WireContentType::Json => ContentType::Json,
            WireContentType::Text => ContentType::Text,
            WireContentType::Bytes => ContentType::Bytes,
            WireContentType::Other(name) => ContentType::from_name(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Headers;

    #[test]
    fn seq_and_time_are_read_as_bincode_writes_them() {
        for seq in [0, 250, 251, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, u64::MAX] {
            for time in [0_i64, 125, -126, 70_000, i64::MIN, i64::MAX] {
                let mut bytes = Vec::new();
                codec::encode_into(&(seq, time), &mut bytes).unwrap();
                assert_eq!(Head::decode_front(&bytes), Some((seq, bytes.len())), "{seq} {time}");
                bytes.pop();
                assert_eq!(Head::decode_front(&bytes), None, "{seq} {time}, cut short");
            }
        }
        assert_eq!(Head::decode_front(&[254; 20]), None, "not an integer of 64 bits");
    }

    /// Wire format 1. If this fails, older peers cannot read our heads: raise the format version instead.
    #[test]
    fn the_encoding_of_a_head_is_fixed() {
        let draft = Draft::new(Topic::new("a:b").unwrap(), "tag")
            .correlation_id("c")
            .json("{}");
        let head = Head::new(&draft, 300, Epoch(1_000), Timestamp::from_millis(1_005));
        let mut bytes = Vec::new();
        codec::encode_into(&head, &mut bytes).unwrap();
        assert_eq!(bytes, b"\xfb\x2c\x01\x0a\x03a:b\x03tag\x00\x01\x01c\x00\x01\x00\x00");
        let mut headers = Headers::default();
        headers.push("N", "v").unwrap();
        let full = draft.clone().reply_to("events/r").headers(headers);
        let full = Head::new(&full, 300, Epoch(1_000), Timestamp::from_millis(1_005));
        let mut longer = Vec::new();
        codec::encode_into(&full, &mut longer).unwrap();
        let without_extra = &bytes[..bytes.len() - 1];
        let expected = [without_extra, b"\x01\x01\x08events/r\x06N: v\r\n"].concat();
        assert_eq!(longer, expected);
        assert_eq!(Head::decode(&longer).unwrap(), full);
        let back = Head::decode(&bytes).unwrap();
        assert_eq!(back, head);
        let of_a_later_version = [&bytes[..], &[9, 9]].concat();
        assert_eq!(Head::decode(&of_a_later_version).unwrap(), head);
        assert_eq!(back.timestamp(Epoch(1_000)), Timestamp::from_millis(1_005));
    }
}
