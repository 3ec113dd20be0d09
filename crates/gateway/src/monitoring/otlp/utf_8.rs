//! Makes UTF-8 of the texts in a request. OTLP demands that, but collectors pass on whatever bytes a log file has.
//! A byte that is not UTF-8 becomes U+FFFD, so that it does not cost its record or the whole request.

use std::borrow::Cow;

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field};

use super::encoding::Part;

/// Levels of nested messages that are mended. Each level copies its bytes; deeper levels stay as they are.
const MAX_DEPTH: u8 = 16;

/// The types of protobuf that have texts in them.
#[derive(Clone, Copy)]
enum Type {
    Part(Part),
    KeyValue,
    AnyValue,
    ArrayValue,
    KeyValueList,
    String,
}

impl Type {
    fn of_field(self, tag: u32) -> Option<Self> {
        Some(match (self, tag) {
            (Self::Part(Part::Record), 3 | 12) | (Self::Part(Part::Scope), 1 | 2) => Self::String,
            (Self::KeyValue | Self::AnyValue, 1) => Self::String,
            (Self::Part(Part::Record), 6) | (Self::Part(Part::Scope), 3) => Self::KeyValue,
            (Self::Part(Part::Resource) | Self::KeyValueList, 1) => Self::KeyValue,
            (Self::Part(Part::Record), 5) | (Self::KeyValue, 2) | (Self::ArrayValue, 1) => Self::AnyValue,
            (Self::AnyValue, 5) => Self::ArrayValue,
            (Self::AnyValue, 6) => Self::KeyValueList,
            _ => return None,
        })
    }
}

pub(super) fn mended_json(body: &Bytes) -> Bytes {
    match String::from_utf8_lossy(body) {
        Cow::Borrowed(_) => body.clone(),
        Cow::Owned(text) => text.into(),
    }
}

/// `None` if the part is no protobuf.
pub(super) fn mended_protobuf(part: Part, bytes: &[u8]) -> Option<Vec<u8>> {
    mended(Type::Part(part), bytes, MAX_DEPTH)
}

fn mended(of: Type, mut rest: &[u8], depth: u8) -> Option<Vec<u8>> {
    if let Type::String = of {
        return Some(String::from_utf8_lossy(rest).into_owned().into_bytes());
    }
    let mut out = Vec::new();
    while !rest.is_empty() {
        let field = rest;
        let (tag, wire_type) = decode_key(&mut rest).ok()?;
        let Some(inner) = of
            .of_field(tag)
            .filter(|_| wire_type == WireType::LengthDelimited && depth > 0)
        else {
            skip_field(wire_type, tag, &mut rest, DecodeContext::default()).ok()?;
            out.extend_from_slice(field.get(..field.len() - rest.len())?);
            continue;
        };
        let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let content = mended(inner, rest.split_off(..length)?, depth - 1)?;
        encode_key(tag, wire_type, &mut out);
        encode_varint(content.len() as u64, &mut out);
        out.extend(content);
    }
    Some(out)
}
