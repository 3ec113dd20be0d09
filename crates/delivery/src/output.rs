//! The output of a connection, in every protocol. Small items are copied into it. A large payload stays where it is, and counts once,
//! however many connections have yet to write it.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};

use base64::Engine;
use bellwether::messages::MessageJson;
use bellwether::streams::Page;
use bellwether::{Envelope, ReadRoom, Reservation};
use bellwether_lock::Mutex;
use bellwether_message::HeldOnce;
use bellwether_message::cloud_event::CloudEvent;
use bellwether_message::json::escape_line_ends;
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;

use crate::place::{NARROW_BYTES, Place};

/// A payload of this size is not copied.
const LARGE_BYTES: usize = 4 * 1024;
/// Items are copied into one chunk up to this size.
const CHUNK_BYTES: usize = 64 * 1024;
/// The first buffer holds a usual item.
const FIRST_BYTES: usize = 1024;
/// Parts that one system call writes.
pub(crate) const MAX_PARTS: usize = 32;
/// What a part takes beside its bytes.
const PART_BYTES: usize = 128;

/// The pieces of memory with large payloads, and the other forms of these, that connections hold. Each is found by its address.
static PIECES: LazyLock<Mutex<HeldOnce<usize, Reservation>>> = LazyLock::new(Mutex::default);
static CONVERTED: LazyLock<Mutex<HeldOnce<(usize, Form), Converted>>> = LazyLock::new(Mutex::default);

/// A large payload, and the position in the rendered bytes at which it belongs.
pub type Inserted = Option<(usize, Bytes)>;

/// What waits to be written to one client. It holds no memory while it is empty.
#[derive(Debug)]
pub struct Output {
    place: Arc<Place>,
    /// Each counts towards the budget until it is dropped. With each, whether it continues an item.
    parts: VecDeque<(Bytes, bool)>,
    parts_bytes: usize,
    /// Follows the parts. Between two writes it is small, and does not count.
    tail: Vec<u8>,
    is_flushed: bool,
}

impl Output {
    /// For the connection of the present task.
    pub fn current() -> Self {
        Self {
            place: Place::current(),
            parts: VecDeque::new(),
            parts_bytes: 0,
            tail: Vec::new(),
            is_flushed: true,
        }
    }

    /// The place of its connection.
    pub fn place(&self) -> &Place {
        &self.place
    }

    /// Size of all that waits.
    pub fn bytes(&self) -> usize {
        self.parts_bytes + self.tail.len()
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    /// Whether more may be rendered before this is written, up to `wide` bytes.
    pub fn has_room(&self, wide: usize) -> bool {
        self.bytes() < self.place.batch_bytes(wide)
    }

    /// The buffer to which one whole item may be appended.
    #[inline]
    pub fn tail(&mut self) -> &mut Vec<u8> {
        if self.tail.len() >= CHUNK_BYTES || self.tail.capacity() - self.tail.len() < FIRST_BYTES / 2 {
            self.grow_tail();
        }
        &mut self.tail
    }

    /// In few steps, since each copies it.
    fn grow_tail(&mut self) {
        let capacity = match self.tail.len() {
            0 => FIRST_BYTES,
            1..NARROW_BYTES => 2 * NARROW_BYTES,
            _ => CHUNK_BYTES + LARGE_BYTES,
        };
        if self.tail.len() >= CHUNK_BYTES {
            self.end_tail(false);
        }
        self.tail.reserve_exact(capacity - self.tail.len());
    }

    /// Appends one whole item.
    #[inline]
    pub fn add(&mut self, write: impl FnOnce(&mut Vec<u8>) -> Inserted) {
        if let Some((at, payload)) = write(self.tail()) {
            let rest = self.tail.split_off(at);
            self.end_tail(false);
            self.push(payload, true);
            self.tail = rest;
            self.end_tail(true);
        }
    }

    /// Appends bytes that count already.
    pub fn push(&mut self, bytes: Bytes, continues_item: bool) {
        self.end_tail(false);
        self.parts_bytes += bytes.len();
        self.parts
            .extend((!bytes.is_empty()).then_some((bytes, continues_item)));
    }

    fn end_tail(&mut self, continues_item: bool) {
        if !self.tail.is_empty() {
            let mut chunk = std::mem::take(&mut self.tail);
            chunk.shrink_to_fit();
            let reserved = self.place.pool().count(chunk.len() + PART_BYTES);
            self.push(counted(chunk, reserved), continues_item);
        }
    }

    /// Takes the next bytes, for a body that another library writes.
    pub fn pop(&mut self) -> Option<Bytes> {
        // hyper keeps up to 16 chunks.
        if self.parts.is_empty() && self.tail.len() <= FIRST_BYTES {
            let mut chunk = std::mem::take(&mut self.tail);
            chunk.shrink_to(FIRST_BYTES);
            return (!chunk.is_empty()).then(|| chunk.into());
        }
        self.end_tail(false);
        let (part, _) = self.parts.pop_front()?;
        self.parts_bytes -= part.len();
        self.parts.shrink_to(2 * self.parts.len());
        Some(part)
    }

    /// Drops the items that are not begun, so that the output ends with a whole item.
    pub fn drop_unstarted(&mut self) {
        if !self.parts.is_empty() {
            let kept = 1 + self.parts.iter().skip(1).take_while(|(_, goes_on)| *goes_on).count();
            self.parts_bytes -= self.parts.drain(kept..).map(|(part, _)| part.len()).sum::<usize>();
            self.tail = Vec::new();
        }
    }

    /// Writes everything, and waits until the stream has room again. Sets `has_written` if the client has taken some.
    pub fn poll_write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
        has_written: &mut bool,
    ) -> Poll<io::Result<()>> {
        while !self.is_empty() {
            let stream = Pin::new(&mut *stream);
            let written = if self.parts.is_empty() {
                stream.poll_write(context, &self.tail)
            } else {
                let mut all = self.parts.iter().map(|(part, _)| &part[..]).chain([&self.tail[..]]);
                let slices: [_; MAX_PARTS] = std::array::from_fn(|_| IoSlice::new(all.next().unwrap_or_default()));
                stream.poll_write_vectored(context, &slices[..MAX_PARTS.min(self.parts.len() + 1)])
            };
            match written? {
                Poll::Ready(0) => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                Poll::Ready(written) => self.advance(written),
                Poll::Pending if self.tail.len() > NARROW_BYTES => {
                    self.end_tail(false);
                    return Poll::Pending;
                }
                Poll::Pending => {
                    self.tail.shrink_to_fit();
                    return Poll::Pending;
                }
            }
            (*has_written, self.is_flushed) = (true, false);
        }
        if !self.is_flushed {
            ready!(Pin::new(stream).poll_flush(context))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, mut bytes: usize) {
        if bytes >= self.bytes() {
            (self.parts, self.parts_bytes, self.tail) = Default::default();
            return;
        }
        // Otherwise each write would move its rest.
        if bytes > self.parts_bytes {
            self.end_tail(false);
        }
        self.parts_bytes -= bytes;
        while let Some((part, _)) = self.parts.pop_front_if(|(part, _)| part.len() <= bytes) {
            bytes -= part.len();
        }
        self.parts.iter_mut().take(1).for_each(|(part, _)| part.advance(bytes));
    }
}

/// Bytes, and what counts them while they exist.
struct Counted<B, R>(B, R);

impl<B: AsRef<[u8]>, R> AsRef<[u8]> for Counted<B, R> {
    fn as_ref(&self) -> &[u8] {
        self.0.as_ref()
    }
}

/// Bytes that keep their reservation until they are dropped.
pub fn counted(bytes: impl AsRef<[u8]> + Send + 'static, reserved: Reservation) -> Bytes {
    Bytes::from_owner(Counted(bytes, reserved))
}

struct PartOfPayload(Envelope, Range<usize>);

impl AsRef<[u8]> for PartOfPayload {
    fn as_ref(&self) -> &[u8] {
        &self.0.payload()[self.1.clone()]
    }
}

/// Appends `part` of the payload of a message to `out`, or returns it if it is large.
#[inline]
pub fn write_payload(envelope: &Envelope, part: &[u8], out: &mut Vec<u8>) -> Inserted {
    let begin = part.as_ptr().addr().wrapping_sub(envelope.payload().as_ptr().addr());
    // `part` may also be a converted copy.
    if part.len() < LARGE_BYTES || begin >= envelope.payload().len() {
        out.extend_from_slice(part);
        return None;
    }
    Some((out.len(), held(envelope, begin..begin + part.len())))
}

/// Whether a connection that begins this message makes the pool hold more.
pub(crate) fn takes_memory(envelope: &Envelope) -> bool {
    envelope.payload().len() >= LARGE_BYTES && !PIECES.lock().is_held(&envelope.piece().begin)
}

/// Whether a page of a stream may wait for its client. A message that other connections hold takes no further memory.
pub fn keeps_page(page: &Page, room: &mut ReadRoom) -> bool {
    if let Some(bytes) = page.unloaded_bytes() {
        // It waits for room for this size.
        room.keeps(bytes);
        return false;
    }
    let mut messages = page.messages.iter().map(|message| &message.envelope);
    room.keeps(messages.clone().map(Envelope::cost).sum()) || !messages.any(takes_memory)
}

/// Counts a large payload, once for all connections, until the result is dropped. `None` for a small payload.
pub fn hold_payload(envelope: &Envelope) -> Option<Bytes> {
    (envelope.payload().len() >= LARGE_BYTES).then(|| held(envelope, 0..0))
}

fn held(envelope: &Envelope, range: Range<usize>) -> Bytes {
    let piece = envelope.piece();
    let reserved = PIECES
        .lock()
        .hold(piece.begin, || Place::current().pool().count(piece.bytes));
    Bytes::from_owner(Counted(PartOfPayload(envelope.clone(), range), reserved))
}

/// The forms in which a large payload is rendered once for all connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Form {
    Json { is_on_lines: bool },
    CloudEvent,
    Base64,
}

struct Converted {
    bytes: Bytes,
    /// Otherwise another message could get its address.
    _original: Bytes,
}

struct Holder(Arc<Converted>);

impl AsRef<[u8]> for Holder {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

fn converted(envelope: &Envelope, form: Form, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let convert = || {
        let mut bytes = Vec::new();
        write(&mut bytes);
        if form != (Form::Json { is_on_lines: false }) {
            escape_line_ends(&mut bytes, 0);
        }
        bytes.shrink_to_fit();
        let reserved = Place::current().pool().count(bytes.len());
        Converted {
            bytes: counted(bytes, reserved),
            _original: held(envelope, 0..0),
        }
    };
    let key = (envelope.payload().as_ptr().addr(), form);
    Bytes::from_owner(Holder(CONVERTED.lock().hold(key, convert)))
}

/// Appends the JSON of a message, and returns its payload instead if that is large. In a format that `is_on_lines`, the caller
/// [escapes line ends](escape_line_ends); those before a returned payload are escaped already, so that it keeps its position.
#[inline]
pub fn write_message(envelope: &Envelope, is_on_lines: bool, out: &mut Vec<u8>) -> Inserted {
    write_json(envelope, MessageJson::new(envelope), is_on_lines, out)
}

/// Like [`write_message`], with this JSON of the message.
#[inline]
pub(crate) fn write_json(envelope: &Envelope, json: MessageJson<'_>, is_on_lines: bool, out: &mut Vec<u8>) -> Inserted {
    let start = out.len();
    if envelope.payload().len() < LARGE_BYTES {
        json.write(out);
        return None;
    }
    let content_type = json.write_before_payload(out);
    if is_on_lines {
        escape_line_ends(out, start);
    }
    let inserted = if let Some(payload) = json.verbatim_payload(&content_type) {
        let quote = &b"\""[..usize::from(content_type.is_json_string())];
        out.extend(br#","payload":"#.iter().chain(quote));
        let inserted = write_payload(envelope, payload, out);
        out.extend_from_slice(quote);
        inserted
    } else {
        let write = |out: &mut Vec<u8>| json.write_payload(&content_type, out);
        Some((out.len(), converted(envelope, Form::Json { is_on_lines }, write)))
    };
    out.push(b'}');
    inserted
}

/// Appends a message as a CloudEvent, or returns that if it is large.
pub fn write_cloud_event(envelope: &Envelope, out: &mut Vec<u8>) -> Inserted {
    // Cannot fail: its keys are text, and it writes to memory.
    let write = |out: &mut Vec<u8>| drop(serde_json::to_writer(out, &CloudEvent::new(envelope)));
    if envelope.payload().len() < LARGE_BYTES {
        write(out);
        return None;
    }
    Some((out.len(), converted(envelope, Form::CloudEvent, write)))
}

/// Appends the payload of a message in base64, or returns that if it is large.
pub fn write_base64(envelope: &Envelope, out: &mut Vec<u8>) -> Inserted {
    let write = |out: &mut Vec<u8>| out.extend_from_slice(PAYLOAD_BASE64.encode(envelope.payload()).as_bytes());
    if envelope.payload().len() < LARGE_BYTES {
        write(out);
        return None;
    }
    Some((out.len(), converted(envelope, Form::Base64, write)))
}

/// Splits an answer into parts, which count once however many answers have them at the same place. This also works for the answers
/// of other nodes, in which the message is not known.
pub fn share_equal(answer: &[u8]) -> Vec<Bytes> {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    static PARTS: LazyLock<Mutex<HeldOnce<u64, Converted>>> = LazyLock::new(Mutex::default);
    let share = |part: &[u8]| {
        let copy = || counted(part.to_vec(), Place::current().pool().count(part.len() + PART_BYTES));
        let hash = HASHER.hash_one(part);
        let held = PARTS.lock().hold(hash, || Converted {
            bytes: copy(),
            _original: Bytes::new(),
        });
        if held.bytes == part {
            Bytes::from_owner(Holder(held))
        } else {
            copy()
        }
    };
    Vec::from_iter(answer.chunks(2 * LARGE_BYTES).map(share))
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use bellwether::messages::ContentType;
    use bellwether::{ClientMemory, Draft, Instance, Topic};
    use bellwether_message::{Sealer, Source, Timestamp};

    use super::*;

    /// Takes up to this many bytes, and then blocks.
    struct Socket(Vec<u8>, usize);

    impl AsyncWrite for Socket {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            let taken = bytes.len().min(self.1);
            self.0.extend_from_slice(&bytes[..taken]);
            self.1 -= taken;
            if taken == 0 {
                Poll::Pending
            } else {
                Poll::Ready(Ok(taken))
            }
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn take(output: &mut Output, bytes: usize) -> Vec<u8> {
        let mut socket = Socket(Vec::new(), bytes);
        let _ = output.poll_write(&mut socket, &mut Context::from_waker(Waker::noop()), &mut false);
        socket.0
    }

    fn message(content_type: &str, payload: &[u8]) -> Envelope {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").correlation_id("é\u{2028}");
        let draft = draft.payload(ContentType::from_name(content_type), payload);
        let sealer = Sealer::new("test", None, Arc::new(Source::new("a", 1).unwrap()), Instance::Events);
        sealer.seal_one(&draft, 1, Timestamp::from_millis(0)).unwrap()
    }

    #[test]
    fn items_are_written_in_order_however_much_the_client_takes() {
        let (mut output, large) = (Output::current(), message("text/plain", &[b'x'; 5_000]));
        let (mut expected, mut written) = (Vec::new(), Vec::new());
        for number in 0..5_000_usize {
            let (text, part) = (format!("item {number}:"), &large.payload()[..number * 37 % 5_000]);
            output.add(|out| {
                out.extend_from_slice(text.as_bytes());
                let inserted = write_payload(&large, part, out);
                out.push(b'\n');
                inserted
            });
            expected.extend([text.as_bytes(), part, b"\n"].concat());
            if number % 50 == 0 {
                written.extend(take(&mut output, number * 61));
                assert_eq!(output.bytes(), expected.len() - written.len());
            }
        }
        written.extend(take(&mut output, usize::MAX));
        assert!(written == expected && output.is_empty());
    }

    #[test]
    fn dropping_unstarted_items_leaves_whole_ones() {
        let large = message("text/plain", &[b'x'; 5_000]);
        for taken in [1, 3, 5_002] {
            let mut output = Output::current();
            for _ in 0..10 {
                output.add(|out| {
                    out.extend_from_slice(b"<<");
                    let inserted = write_payload(&large, large.payload(), out);
                    out.extend_from_slice(b">>");
                    inserted
                });
            }
            let mut written = take(&mut output, taken);
            output.drop_unstarted();
            written.extend(take(&mut output, usize::MAX));
            assert!(written == [b"<<", large.payload(), b">>"].concat(), "{taken}");
        }
    }

    #[tokio::test]
    async fn a_large_message_has_the_same_json_as_a_small_one_and_counts_once() {
        let (memory, text) = (Arc::new(ClientMemory::default()), "é".repeat(50_000));
        let payloads = [
            ("application/json", format!(" [\"{text}\"]\n")),
            ("application/json", format!("[\n\"{text}\"]")),
            ("application/json", format!("\"{text}\u{2029}\"")),
            ("application/json", format!("[\"{text}\"")),
            ("application/json", format!("1{}", " ".repeat(5_000))),
            ("text/json", format!(" {text} ")),
            ("text/plain", format!("{text}\"")),
            ("text/plain", format!("{text}\u{85}")),
            ("image/png", text),
        ];
        let test = async {
            for ((kind, payload), is_on_lines) in payloads.iter().flat_map(|it| [(it, false), (it, true)]) {
                let (envelope, mut expected) = (message(kind, payload.as_bytes()), Vec::new());
                MessageJson::new(&envelope).write(&mut expected);
                if is_on_lines {
                    escape_line_ends(&mut expected, 0);
                }
                let mut outputs = [(); 50].map(|()| Output::current());
                for output in &mut outputs {
                    output.add(|out| write_message(&envelope, is_on_lines, out));
                }
                assert!(memory.output.used() < 300_000, "{kind}: {}", memory.output.used());
                for output in &mut outputs {
                    assert!(take(output, usize::MAX) == expected, "{kind}, {is_on_lines}");
                }
                assert_eq!(memory.output.used(), 0);
            }
        };
        Place::serve(memory.clone(), std::time::Duration::ZERO, Box::pin(test)).await;
    }
}
