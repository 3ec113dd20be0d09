//! Parses server-sent events from the bytes of a stream.

use bytes::{Buf, Bytes, BytesMut};
use memchr::memchr2;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Accepts bytes that are cut anywhere, and returns events as the HTML standard defines them ("Interpreting an event
/// stream"). Event names and the `retry` field are ignored: the data of each event contains its type, and the client
/// decides when to connect again.
#[derive(Debug, Default)]
pub(crate) struct EventParser {
    /// Received bytes that are not parsed yet. Events are slices of it.
    received: Bytes,
    /// The beginning of a line whose end has not been received yet.
    partial_line: BytesMut,
    /// The last line ended with a carriage return: a line feed that follows belongs to it.
    skip_line_feed: bool,
    /// Whether the first line has been read: only the first can begin with a byte order mark.
    has_read_line: bool,
    /// The data lines of the current event, joined.
    data: Option<Bytes>,
    id: Option<Bytes>,
    /// The id at the end of the last event, if that had no data.
    lone_id: Option<Bytes>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Event {
    /// The last id that was received, with this event or an earlier one.
    pub(crate) id: Option<Bytes>,
    pub(crate) data: Bytes,
}

impl EventParser {
    /// Adds the bytes that were received next.
    pub(crate) fn push(&mut self, mut bytes: Bytes) {
        if self.skip_line_feed && !bytes.is_empty() {
            self.skip_line_feed = false;
            if bytes.starts_with(b"\n") {
                bytes.advance(1);
            }
        }
        self.received = match self.received.is_empty() {
            true => bytes,
            false => [&self.received[..], &bytes[..]].concat().into(),
        };
    }

    /// The next complete event.
    pub(crate) fn next(&mut self) -> Option<Event> {
        while let Some(line) = self.line() {
            if line.is_empty() {
                if let Some(data) = self.data.take() {
                    self.lone_id = None;
                    let id = self.id.clone();
                    return Some(Event { id, data });
                }
                self.lone_id.clone_from(&self.id);
                continue;
            }
            self.field(line);
        }
        None
    }

    /// Takes the id of a heartbeat that has followed the last event.
    pub(crate) fn take_lone_id(&mut self) -> Option<Bytes> {
        self.lone_id.take()
    }

    /// The size of the incomplete event that is held.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.received.len() + self.partial_line.len() + self.data.as_ref().map_or(0, Bytes::len)
    }

    fn field(&mut self, mut line: Bytes) {
        let colon = line.iter().position(|byte| *byte == b':').unwrap_or(line.len());
        let is_data = match line.get(..colon) {
            Some(b"data") => true,
            Some(b"id") => false,
            // A comment has an empty name.
            _ => return,
        };
        // The rest of the line is the value.
        line.advance(line.len().min(colon + 1));
        if line.starts_with(b" ") {
            line.advance(1);
        }
        match is_data {
            true => {
                self.data = Some(match self.data.take() {
                    None => line,
                    Some(before) => [&before[..], b"\n", &line[..]].concat().into(),
                });
            }
            false if line.contains(&0) => {}
            false => self.id = Some(line),
        }
    }

    /// The next complete line, without its end.
    fn line(&mut self) -> Option<Bytes> {
        let Some(end) = memchr2(b'\n', b'\r', &self.received) else {
            self.partial_line.extend_from_slice(&std::mem::take(&mut self.received));
            return None;
        };
        let mut line = self.received.split_to(end);
        if !self.partial_line.is_empty() {
            self.partial_line.extend_from_slice(&line);
            line = self.partial_line.split().freeze();
        }
        if self.received.get_u8() == b'\r' {
            if self.received.first() == Some(&b'\n') {
                self.received.advance(1);
            }
            self.skip_line_feed = self.received.is_empty();
        }
        if !std::mem::replace(&mut self.has_read_line, true) && line.starts_with(BYTE_ORDER_MARK) {
            line.advance(BYTE_ORDER_MARK.len());
        }
        Some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_without_data_counts_once_it_is_complete_and_until_the_next_event() {
        let mut events = EventParser::default();
        let mut lone_id_after = |text: &'static str| {
            events.push(text.into());
            while events.next().is_some() {}
            events.take_lone_id()
        };
        assert_eq!(lone_id_after(":\nid: 1\n\nid: 2\n"), Some("1".into()));
        assert_eq!(lone_id_after("\nid: 3\ndata: x\n\n"), None);
    }

    /// Id and data of each event, if the text arrives in pieces of this size.
    fn events_of(text: &str, piece: usize) -> Vec<(Option<String>, String)> {
        let text_of = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let mut events = EventParser::default();
        let mut all = Vec::new();
        for bytes in text.as_bytes().chunks(piece) {
            events.push(Bytes::copy_from_slice(bytes));
            while let Some(event) = events.next() {
                all.push((event.id.as_deref().map(text_of), text_of(&event.data)));
            }
        }
        all
    }

    #[test]
    fn events_are_parsed_wherever_the_bytes_are_split() {
        let text = "\u{feff}: a comment\n\ndata: one\n\n\
                    id: 7\nevent: gap\ndata: two\ndata:  lines\n\n\
                    data:bare\nretry: 5\nunknown\n\n\
                    id: 8\n\n\
                    id: nul\0\ndata\n\n\
                    id\ndata: no id\n\n\
                    data: never ended\n";
        let id = |id: &str| Some(id.to_owned());
        let expected = [
            (None, "one"),
            (id("7"), "two\n lines"),
            (id("7"), "bare"),
            (id("8"), ""),
            (id(""), "no id"),
        ]
        .map(|(id, data)| (id, data.to_owned()));
        for end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', end);
            for piece in [1, 2, 3, 7, text.len()] {
                assert_eq!(events_of(&text, piece), expected, "{end:?} in pieces of {piece}");
            }
        }
    }

    #[test]
    fn buffered_bytes_are_counted() {
        let mut events = EventParser::default();
        events.push(Bytes::from_static(b"data: 12345\nid: 1"));
        assert_eq!((events.next(), events.buffered_bytes()), (None, 5 + 5));
        events.push(Bytes::from_static(b"\n\n"));
        assert!(events.next().is_some());
        assert_eq!(events.buffered_bytes(), 0);
    }
}
