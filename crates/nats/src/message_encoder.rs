//! Writes delivered messages in the format of the protocol.
//!
//! Clients that understand headers also get the origin of a message: `Bellwether-Message-Id`, `-Originating-Node`,
//! `-Reporting-Node`, `-Event`, `-Timestamp`, `-Correlation-Id`, `-Causation-Id`, and `Content-Type` unless the payload
//! is plain bytes. The publisher's own headers follow. Every client with headers gets `bellwether-user`.
//!
//! On a subject that names no instance, a message with only a payload is sent without headers, as a NATS server would:
//! reading ours costs a client four times as much as the message itself.

use std::io::Write;

use bellwether::messages::{ContentType, DEFAULT_EVENT, EXPIRES_AT, Head, IDEMPOTENCY_KEY};
use bellwether::streams::{APPENDED_AS, ORIGIN, ORIGIN_STATED, STREAM_VERSION, UNCHECKED, is_of_stream};
use bellwether::{Envelope, Instance, Timestamp};
use bellwether_delivery::{Inserted, write_payload};
use bellwether_message::copy::COPIED_FROM;
use bellwether_message::{LONG_SUBJECT, USER, USER_DATA_PREFIX};

use crate::destination::Destination;
use crate::headers::{self, CONTENT_TYPE, STATUS, TTL};
use crate::jetstream::frames::Message;
use crate::subject::Naming;

/// Writes the messages of one client, reusing its buffers.
#[derive(Debug, Default)]
pub(crate) struct MessageEncoder {
    naming: Naming,
    block: Vec<u8>,
    reply: Vec<u8>,
    /// The last timestamp that was written, and its text.
    time: Option<(Timestamp, String)>,
}

/// Selects the headers for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeaderChoice {
    /// The client does not understand any.
    None,
    /// The headers of the publisher.
    OfPublisher,
    /// The headers of the publisher, and `Bellwether-*`, which describe the origin.
    WithOrigin,
}

/// Writes a space and a number. Formatting them with `write!` would cost more than the rest of the line.
fn write_number(number: usize, out: &mut Vec<u8>) {
    let mut digits = [b' '; 21];
    let (mut at, mut rest) = (digits.len(), number);
    loop {
        at -= 1;
        if let (Some(digit), Ok(value)) = (digits.get_mut(at), u8::try_from(rest % 10)) {
            *digit = b'0' + value;
        }
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    out.extend_from_slice(digits.get(at - 1..).unwrap_or_default());
}

/// Writes the payload, with which a message ends.
#[inline]
fn write_last_line(envelope: &Envelope, out: &mut Vec<u8>) -> Inserted {
    let inserted = write_payload(envelope, envelope.payload(), out);
    out.extend_from_slice(b"\r\n");
    inserted
}

/// Whether a client gets headers with a message.
fn has_headers(head: &Head<'_>, choice: HeaderChoice, needs_origin: bool) -> bool {
    match choice {
        HeaderChoice::None => false,
        HeaderChoice::OfPublisher => {
            visible_headers(head, choice).next().is_some() || head.content_type() != ContentType::Bytes
        }
        HeaderChoice::WithOrigin => needs_origin || !has_only_payload(head),
    }
}

/// Whether a message has only a payload, and perhaps a reply subject.
fn has_only_payload(head: &Head<'_>) -> bool {
    // A stream gives each message an originating node. That counts only if the publisher has stated it.
    let has_header = |name| head.headers().get(name).is_some();
    let originating_node = head
        .originating_node
        .filter(|_| !has_header(STREAM_VERSION) || has_header(ORIGIN_STATED));
    head.event == DEFAULT_EVENT
        && head.schema_version <= 1
        && visible_headers(head, HeaderChoice::WithOrigin).next().is_none()
        && [originating_node, head.correlation_id, head.causation_id] == [None; 3]
        && head.content_type() == ContentType::Bytes
}

/// The headers that a client gets. Headers added by a stream are left out; with [`HeaderChoice::OfPublisher`], so are
/// headers added by a listener.
fn visible_headers<'a>(head: &Head<'a>, choice: HeaderChoice) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let headers = head.headers();
    let is_stored = !headers.is_empty() && headers.get(STREAM_VERSION).is_some();
    let is_added = move |name: &str| match name {
        STREAM_VERSION | ORIGIN | IDEMPOTENCY_KEY => is_stored,
        APPENDED_AS | COPIED_FROM | LONG_SUBJECT | ORIGIN_STATED => true,
        UNCHECKED => choice == HeaderChoice::OfPublisher,
        EXPIRES_AT => choice == HeaderChoice::OfPublisher && headers.values(TTL).next().is_some(),
        _ => false,
    };
    headers.iter().filter(move |(name, _)| !is_added(name))
}

/// Which headers a consumer delivers with a message of a stream, and whether there are any.
fn stream_headers(message: &Envelope, names_instance: bool, choice: HeaderChoice) -> (HeaderChoice, bool) {
    let choice = match choice {
        // The stream has written the message, and programs that use JetStream expect their own headers only.
        HeaderChoice::WithOrigin if is_of_stream(message) && !names_instance => HeaderChoice::OfPublisher,
        choice => choice,
    };
    let needs_origin = choice == HeaderChoice::WithOrigin && names_instance;
    (choice, has_headers(&message.head(), choice, needs_origin))
}

impl MessageEncoder {
    pub(crate) fn new(naming: Naming) -> Self {
        Self {
            naming,
            ..Self::default()
        }
    }

    /// Writes a message as `HMSG` if it has headers for the client, else as `MSG`.
    pub(crate) fn write(
        &mut self,
        destination: &Destination,
        envelope: &Envelope,
        choice: HeaderChoice,
        out: &mut Vec<u8>,
    ) -> Inserted {
        let needs_origin = choice == HeaderChoice::WithOrigin && destination.names_instance();
        if !needs_origin && envelope.has_only_payload() {
            out.extend_from_slice(b"MSG");
            out.extend_from_slice(destination.line());
            write_number(envelope.payload().len(), out);
            out.extend_from_slice(b"\r\n");
            return write_last_line(envelope, out);
        }
        let head = envelope.head();
        self.reply.clear();
        let reply = head.reply_to().and_then(|reply| reply.split_once('/'));
        let has_reply = reply.is_some_and(|(instance, topic)| {
            let instance = instance.parse::<Instance>();
            instance.is_ok_and(|instance| self.naming.write_subject(instance, topic, &mut self.reply))
        });
        let has_headers = has_headers(&head, choice, needs_origin);
        out.extend_from_slice(if has_headers { b"HMSG" } else { b"MSG" });
        out.extend_from_slice(destination.line());
        if has_reply {
            out.push(b' ');
            out.extend_from_slice(&self.reply);
        }
        self.write_body(envelope, &head, has_headers.then_some(choice), out)
    }

    /// Writes a message that a consumer of a stream delivers, with the subject for the answer.
    pub(crate) fn write_of_stream(
        &mut self,
        message: &Message,
        sid: &[u8],
        choice: HeaderChoice,
        out: &mut Vec<u8>,
    ) -> Inserted {
        let head = message.envelope.head();
        let (choice, has_headers) = stream_headers(&message.envelope, message.names_instance, choice);
        let has_size = !message.has_payload && choice != HeaderChoice::None;
        out.extend_from_slice(if has_headers || has_size { b"HMSG " } else { b"MSG " });
        for part in [&*message.subject, b" ", sid, b" ", message.reply.as_bytes()] {
            out.extend_from_slice(part);
        }
        if !message.has_payload {
            self.write_size(&message.envelope, &head, choice, out);
            return None;
        }
        self.write_body(&message.envelope, &head, has_headers.then_some(choice), out)
    }

    /// Size in bytes of the headers and the payload that [`write_of_stream`](Self::write_of_stream) writes.
    pub(crate) fn size_in_stream(
        &mut self,
        envelope: &Envelope,
        (names_instance, has_payload): (bool, bool),
        choice: HeaderChoice,
    ) -> usize {
        let (choice, has_headers) = stream_headers(envelope, names_instance, choice);
        self.block.clear();
        if !has_payload {
            self.write_block_with_size(envelope, &envelope.head(), choice);
            return self.block.len();
        }
        if has_headers {
            self.write_block(envelope, &envelope.head(), choice);
        }
        self.block.len() + envelope.payload().len()
    }

    /// Writes the headers of a message to `self.block`, with one that has the size of the payload.
    fn write_block_with_size(&mut self, envelope: &Envelope, head: &Head<'_>, choice: HeaderChoice) {
        self.block.clear();
        if choice != HeaderChoice::None {
            self.write_block(envelope, head, choice);
            // The empty line at the end comes behind the size.
            self.block.truncate(self.block.len() - b"\r\n".len());
            headers::write("Nats-Msg-Size", &envelope.payload().len().to_string(), &mut self.block);
            headers::end(&mut self.block);
        }
    }

    /// Writes the headers of a message, with one that has the size of the payload in its place.
    fn write_size(&mut self, envelope: &Envelope, head: &Head<'_>, choice: HeaderChoice, out: &mut Vec<u8>) {
        self.write_block_with_size(envelope, head, choice);
        if choice != HeaderChoice::None {
            write_number(self.block.len(), out);
        }
        write_number(self.block.len(), out);
        for part in [&b"\r\n"[..], &self.block, b"\r\n"] {
            out.extend_from_slice(part);
        }
    }

    /// Writes the sizes, the headers if there are any, and the payload.
    fn write_body(
        &mut self,
        envelope: &Envelope,
        head: &Head<'_>,
        choice: Option<HeaderChoice>,
        out: &mut Vec<u8>,
    ) -> Inserted {
        let payload = envelope.payload();
        if let Some(choice) = choice {
            self.write_block(envelope, head, choice);
            write_number(self.block.len(), out);
            write_number(self.block.len() + payload.len(), out);
            out.extend_from_slice(b"\r\n");
            out.extend_from_slice(&self.block);
        } else {
            write_number(payload.len(), out);
            out.extend_from_slice(b"\r\n");
        }
        write_last_line(envelope, out)
    }

    /// The headers of a message's publisher; `None` if it has none.
    pub(crate) fn publisher_block(&mut self, envelope: &Envelope) -> Option<&[u8]> {
        let head = envelope.head();
        if !has_headers(&head, HeaderChoice::OfPublisher, false) {
            return None;
        }
        self.write_block(envelope, &head, HeaderChoice::OfPublisher);
        Some(&self.block)
    }

    /// Writes a message of the node itself to a subscription. `headers` is the text after the version: a status, and
    /// lines that begin with a line end.
    pub(crate) fn write_control(
        &mut self,
        (subject, sid, reply): (&str, &[u8], Option<&str>),
        headers: Option<&str>,
        payload: &[u8],
        out: &mut Vec<u8>,
    ) {
        out.extend_from_slice(if headers.is_some() { b"HMSG " } else { b"MSG " });
        out.extend_from_slice(subject.as_bytes());
        out.push(b' ');
        out.extend_from_slice(sid);
        if let Some(reply) = reply {
            out.push(b' ');
            out.extend_from_slice(reply.as_bytes());
        }
        self.block.clear();
        if let Some(text) = headers {
            let (status, lines) = text.split_once("\r\n").unwrap_or((text, ""));
            headers::begin(status, &mut self.block);
            if !lines.is_empty() {
                self.block.extend_from_slice(lines.as_bytes());
                self.block.extend_from_slice(b"\r\n");
            }
            headers::end(&mut self.block);
            write_number(self.block.len(), out);
        }
        write_number(self.block.len() + payload.len(), out);
        for part in [&b"\r\n"[..], &self.block, payload, b"\r\n"] {
            out.extend_from_slice(part);
        }
    }

    /// Writes the headers of a message to `self.block`.
    fn write_block(&mut self, envelope: &Envelope, head: &Head<'_>, choice: HeaderChoice) {
        let block = &mut self.block;
        block.clear();
        let carried = head.headers();
        let is_of_user = carried.user().is_some();
        headers::begin(carried.get(STATUS).filter(|_| !is_of_user).unwrap_or_default(), block);
        if choice == HeaderChoice::WithOrigin {
            let source = envelope.source();
            let (instance, node, epoch, seq) = (envelope.instance(), &source.node, source.epoch, envelope.seq());
            // Cannot fail: it writes to memory.
            let _ = write!(block, "Bellwether-Message-Id: {instance}/{node}/{epoch}/{seq}\r\n");
            // A message of a stream has the id with which it was published, if it was not appended there.
            let reporting = match is_of_stream(envelope) {
                true => carried.get(ORIGIN).and_then(|id| id.split('/').nth(1)),
                false => Some(node.as_str()),
            };
            for (name, node) in [
                ("Bellwether-Originating-Node", head.originating_node.or(reporting)),
                ("Bellwether-Reporting-Node", reporting),
            ] {
                node.into_iter().for_each(|node| headers::write(name, node, block));
            }
            headers::write("Bellwether-Event", head.event, block);
            let time = head.timestamp(source.epoch);
            if self.time.as_ref().is_none_or(|(known, _)| *known != time) {
                self.time = Some((time, time.to_string()));
            }
            if let Some((_, text)) = &self.time {
                headers::write("Bellwether-Timestamp", text, block);
            }
            if let Some(id) = head.correlation_id {
                headers::write("Bellwether-Correlation-Id", id, block);
            }
            if let Some(id) = head.causation_id {
                headers::write("Bellwether-Causation-Id", id, block);
            }
            if head.schema_version > 1 {
                let _ = write!(block, "Bellwether-Schema-Version: {}\r\n", head.schema_version);
            }
        }
        // A publisher's header that cannot be written from the content type is among the others.
        let has_type = !is_of_user && carried.values(CONTENT_TYPE).next().is_some();
        match head.content_type() {
            ContentType::Bytes => {}
            _ if has_type => {}
            kind => headers::write(CONTENT_TYPE, kind.name(), block),
        }
        for (name, value) in visible_headers(head, choice) {
            if is_of_user && headers::has_meaning(name) {
                block.extend_from_slice(USER_DATA_PREFIX.as_bytes());
            } else if name == STATUS || (name != USER && headers::own_name(name).is_some()) {
                // A client of another protocol may have sent headers with our names; the true ones are written above.
                continue;
            }
            headers::write(name, value, block);
        }
        headers::end(block);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_in_decimal() {
        for number in [0, 7, 10, 128, 1_048_576, usize::MAX] {
            let mut out = Vec::new();
            write_number(number, &mut out);
            assert_eq!(out, format!(" {number}").into_bytes());
        }
    }
}
