//! Reads the frames of a client, and writes those of the node (RFC 6455, section 5).

/// Codes of close frames.
pub mod close_code {
    /// The node stops, or the client is silent.
    pub const AWAY: u16 = 1001;
    /// The client has broken the protocol.
    pub const PROTOCOL: u16 = 1002;
    /// The kind of a frame is not accepted.
    pub const UNSUPPORTED: u16 = 1003;
    /// A text is not UTF-8.
    pub const INVALID: u16 = 1007;
    /// The client has lost its access.
    pub const POLICY: u16 = 1008;
    /// A message is too large.
    pub const SIZE: u16 = 1009;
    /// The node restarts.
    pub const RESTART: u16 = 1012;
    /// The client should try again later.
    pub const AGAIN: u16 = 1013;
}

/// Bits of the first byte of a frame: the last frame of a message, and those for extensions.
const LAST: u8 = 0x80;
const RESERVED: u8 = 0x70;
/// The kinds of frames, in its lowest four bits. Those from `CLOSE` on are control frames.
const CONTINUATION: u8 = 0;
const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
/// The bit of the second byte that says that a mask follows.
const MASKED: u8 = 0x80;
/// Longest payload whose length fits into the second byte, and longest payload of a control frame.
const SHORT_BYTES: usize = 125;

/// A whole message, or a control frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// Text.
    Text(String),
    /// Other data.
    Binary(Vec<u8>),
    /// Asks for a pong with the same data.
    Ping(Vec<u8>),
    /// Shows that its sender is there.
    Pong(Vec<u8>),
    /// Nothing follows. It may have a [code](close_code), with a reason.
    Close(Option<(u16, String)>),
}

/// Why nothing more can be read from a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Its connection has ended.
    #[error("the client has gone")]
    Gone,
    /// A message has more than these bytes.
    #[error("a frame has more than {0} bytes, the maximum")]
    TooLarge(usize),
    /// A text is not UTF-8.
    #[error("a text frame is not UTF-8")]
    NotUtf8,
    /// It has broken this rule.
    #[error("WebSocket protocol error: {0}")]
    Protocol(&'static str),
}

/// Finds the messages in the bytes that a client sends.
#[derive(Debug)]
pub(super) struct FrameReader {
    max_bytes: usize,
    input: Vec<u8>,
    /// Bytes of `input` that were read.
    start: usize,
    /// The kind and the data of a message whose last frame is missing.
    begun: Option<(u8, Vec<u8>)>,
    /// The size of the message that is arriving, at most.
    expected: usize,
}

impl FrameReader {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            input: Vec::new(),
            start: 0,
            begun: None,
            expected: max_bytes,
        }
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.input.drain(..std::mem::take(&mut self.start));
        self.input.extend_from_slice(bytes);
    }

    pub(super) fn free_spare(&mut self) {
        self.add(&[]);
        if self.input.capacity() > 2 * self.input.len() {
            self.input.shrink_to_fit();
        }
    }

    /// Bytes that have arrived of a message that [`next`](Self::next) could not return, and the most that it can have.
    pub(super) fn unfinished(&self) -> (usize, usize) {
        (self.begun_bytes() + self.input.len() - self.start, self.expected)
    }

    fn begun_bytes(&self) -> usize {
        self.begun.as_ref().map_or(0, |(_, data)| data.len())
    }

    /// The next message, if all of it has arrived.
    pub(super) fn next(&mut self) -> Result<Option<Message>, ReadError> {
        while let Some((first, mask, payload)) = self.next_frame()? {
            let (kind, mut data) = match first & !LAST {
                CONTINUATION => self.begun.take().unwrap_or_default(),
                kind => (kind, Vec::new()),
            };
            let begin = data.len();
            data.extend_from_slice(&self.input[self.start - payload..self.start]);
            let (words, rest) = data[begin..].as_chunks_mut::<4>();
            for word in words {
                *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(mask)).to_ne_bytes();
            }
            rest.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
            if first & LAST != 0 {
                return message(kind, data).map(Some);
            }
            self.begun = Some((kind, data));
        }
        Ok(None)
    }

    /// Moves past the next frame, if all of it has arrived. Returns its first byte, its mask, and the length of its payload.
    fn next_frame(&mut self) -> Result<Option<(u8, [u8; 4], usize)>, ReadError> {
        self.expected = self.max_bytes;
        let Some((&[first, second], rest)) = self.input[self.start..].split_first_chunk() else {
            return Ok(None);
        };
        let (kind, short) = (first & !(LAST | RESERVED), usize::from(second & !MASKED));
        let broken = match kind {
            _ if first & RESERVED != 0 => Some("a frame has a reserved bit set"),
            _ if second & MASKED == 0 => Some("a frame of a client must be masked"),
            CONTINUATION => self.begun.is_none().then_some("a frame continues no message"),
            TEXT | BINARY => self.begun.is_some().then_some("a message begins inside another"),
            CLOSE | PING | PONG if first & LAST == 0 => Some("a control frame must not be split"),
            CLOSE | PING | PONG => (short > SHORT_BYTES).then_some("a control frame has more than 125 bytes"),
            _ => Some("a frame has an unknown opcode"),
        };
        if let Some(rule) = broken {
            return Err(ReadError::Protocol(rule));
        }
        let length = match short {
            126 => (rest.split_first_chunk()).map(|(long, rest)| (u16::from_be_bytes(*long).into(), rest)),
            127 => (rest.split_first_chunk()).map(|(long, rest)| (u64::from_be_bytes(*long), rest)),
            _ => Some((short as u64, rest)),
        };
        let Some((length, rest)) = length else { return Ok(None) };
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if kind < CLOSE && length > self.max_bytes - self.begun_bytes() {
            return Err(ReadError::TooLarge(self.max_bytes));
        }
        if kind < CLOSE && first & LAST != 0 {
            self.expected = self.begun_bytes() + length;
        }
        let Some((&mask, rest)) = rest.split_first_chunk().filter(|(_, rest)| rest.len() >= length) else {
            return Ok(None);
        };
        self.start = self.input.len() - rest.len() + length;
        Ok(Some((first, mask, length)))
    }
}

fn message(kind: u8, data: Vec<u8>) -> Result<Message, ReadError> {
    let text = |data| String::from_utf8(data).map_err(|_| ReadError::NotUtf8);
    Ok(match kind {
        TEXT => Message::Text(text(data)?),
        BINARY => Message::Binary(data),
        PING => Message::Ping(data),
        PONG => Message::Pong(data),
        _ if data.is_empty() => Message::Close(None),
        _ => match data
            .split_first_chunk()
            .map(|(code, reason)| (u16::from_be_bytes(*code), reason))
        {
            Some((code @ (1000..=1003 | 1007..=1014 | 3000..=4999), reason)) => {
                Message::Close(Some((code, text(reason.to_vec())?)))
            }
            _ => return Err(ReadError::Protocol("a close frame has no valid code")),
        },
    })
}

/// Appends the head of the one frame for a message, and returns its payload. The frame has `inserted` further bytes.
pub(super) fn write_head(message: Message, inserted: usize, out: &mut Vec<u8>) -> Vec<u8> {
    let (kind, payload) = match message {
        Message::Text(text) => (TEXT, text.into_bytes()),
        Message::Binary(data) => (BINARY, data),
        Message::Ping(data) => (PING, data),
        Message::Pong(data) => (PONG, data),
        Message::Close(None) => (CLOSE, Vec::new()),
        Message::Close(Some((code, reason))) => (CLOSE, [&code.to_be_bytes(), reason.as_bytes()].concat()),
    };
    let length = ((payload.len() + inserted) as u64).to_be_bytes();
    let (short, long) = match payload.len() + inserted {
        ..=SHORT_BYTES => (length[7], &[][..]),
        126..=0xffff => (126, &length[6..]),
        _ => (127, &length[..]),
    };
    out.extend([LAST | kind, short].iter().chain(long));
    payload
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_BYTES: usize = 70_000;

    /// The frame of a client with this first byte.
    fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
        let (mut frame, mask) = (Vec::new(), [0x37, 0xfa, 0x21, 0x3d]);
        write_head(Message::Binary(payload.to_vec()), 0, &mut frame);
        (frame[0], frame[1]) = (first, frame[1] | MASKED);
        frame.extend(mask);
        frame.extend(payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
        frame
    }

    /// The messages in `input`, which arrives in pieces of this size.
    fn read(input: &[u8], piece: usize) -> Result<Vec<Message>, ReadError> {
        let (mut reader, mut messages) = (FrameReader::new(MAX_BYTES), Vec::new());
        for piece in input.chunks(piece) {
            reader.add(piece);
            while let Some(message) = reader.next()? {
                messages.push(message);
            }
            reader.free_spare();
        }
        assert_eq!((reader.unfinished().0, reader.input.capacity()), (0, 0));
        Ok(messages)
    }

    #[test]
    fn the_examples_of_the_standard_are_read_and_written() {
        let hello = [0x81, 0x85, 0x37, 0xfa, 0x21, 0x3d, 0x7f, 0x9f, 0x4d, 0x51, 0x58];
        assert_eq!(read(&hello, 11), Ok(vec![Message::Text("Hello".into())]));
        let heads: [(usize, &[u8]); 3] = [
            (5, &[0x82, 5]),
            (256, &[0x82, 0x7e, 1, 0]),
            (65_536, &[0x82, 0x7f, 0, 0, 0, 0, 0, 1, 0, 0]),
        ];
        for (bytes, expected) in heads {
            let mut head = Vec::new();
            assert_eq!(write_head(Message::Binary(vec![0; bytes]), 0, &mut head).len(), bytes);
            assert_eq!(head, expected);
        }
    }

    #[test]
    fn messages_are_whole_however_they_are_split() {
        let large = [0, 125, 126, 65_535, 65_536, MAX_BYTES].map(|bytes| vec![7; bytes]);
        // The text is split inside a character.
        let mut input = [
            frame(0x01, b"gr\xc3"),
            frame(0x89, b"p"),
            frame(0x00, b""),
            frame(0x80, b"\xbcn"),
        ]
        .concat();
        input.extend(large.iter().flat_map(|data| frame(0x82, data)));
        input.extend(frame(0x88, b"\x03\xe8bye"));
        let mut expected = vec![Message::Ping(b"p".to_vec()), Message::Text("grün".into())];
        expected.extend(large.map(Message::Binary));
        expected.push(Message::Close(Some((1000, "bye".into()))));
        for piece in [1, 3, 1_000, input.len()] {
            assert!(read(&input, piece).unwrap() == expected, "{piece}");
        }
    }

    #[test]
    fn each_broken_rule_is_named() {
        let half = vec![0; MAX_BYTES / 2 + 1];
        let cases = [
            (vec![0x81, 0], "must be masked"),
            (frame(0xc1, b""), "reserved bit"),
            (frame(0x83, b""), "unknown opcode"),
            (frame(0x80, b""), "continues no message"),
            ([frame(0x01, b""), frame(0x81, b"")].concat(), "inside another"),
            (frame(0x09, b""), "must not be split"),
            (frame(0x89, &[0; 126]), "more than 125"),
            (frame(0x88, b"\x03"), "no valid code"),
            (frame(0x88, b"\x03\xed"), "no valid code"),
            (frame(0x81, b"\xff"), "not UTF-8"),
            ([&[0x82, 0xff][..], &[0xff; 8]].concat(), "more than 70000"),
            ([frame(0x02, &half), frame(0x80, &half)].concat(), "more than 70000"),
        ];
        for (input, words) in cases {
            let err = read(&input, 2).unwrap_err().to_string();
            assert!(err.contains(words), "{err}");
        }
    }
}
