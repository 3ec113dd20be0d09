//! Publishes and subscribes over HTTP or a WebSocket.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Each payload begins with this byte twice, so that subscribers count messages without parsing them. A single one may be in the
/// length of a frame.
const MARK: u8 = b'!';
const READ_BYTES: usize = 256 * 1024;

/// A publisher that waits for each answer.
pub(crate) struct Publisher {
    socket: TcpStream,
    request: Vec<u8>,
    /// What each answer has to contain.
    expected: String,
}

impl Publisher {
    /// Each request has `lines` messages.
    pub(crate) async fn over_http(address: &str, topic: &str, payload: &str, lines: usize) -> io::Result<Self> {
        let payload = payload.replacen('x', &char::from(MARK).to_string(), 2);
        let (query, body, expected) = match lines {
            1 => ("", payload, r#""id":"events/"#.to_owned()),
            _ => (
                "?split=lines",
                format!("{payload}\n").repeat(lines),
                format!(r#""published":{lines},"#),
            ),
        };
        let length = body.len();
        let request = format!(
            "POST /v1/publish/events/{topic}{query} HTTP/1.1\r\nhost: {address}\r\ncontent-type: text/plain\r\n\
             content-length: {length}\r\n\r\n{body}"
        );
        Ok(Self {
            socket: connect(address).await?,
            request: request.into(),
            expected,
        })
    }

    pub(crate) async fn over_websocket(address: &str, topic: &str, payload: &str) -> io::Result<Self> {
        let json = format!(r#"{{"op":"publish","ref":"1","instance":"events","topic":"{topic}","text":"{payload}"}}"#);
        Ok(Self {
            socket: open_websocket(address).await?,
            request: frame(&json)?,
            expected: r#""id":"events/"#.to_owned(),
        })
    }

    pub(crate) async fn publish(&mut self) -> io::Result<()> {
        exchange(&mut self.socket, &self.request, &self.expected).await
    }
}

/// A subscriber that only counts.
pub(crate) struct Subscriber {
    socket: TcpStream,
    /// The last byte of the read before, and then the bytes of one read.
    input: Vec<u8>,
}

impl Subscriber {
    /// `format` is `ndjson`, `sse` or `websocket`. Waits until the subscription is live.
    pub(crate) async fn connect(address: &str, format: &str, topic: &str) -> io::Result<Self> {
        let (mut socket, request) = if format == "websocket" {
            let json = format!(r#"{{"op":"subscribe","id":"1","patterns":["events/{topic}"]}}"#);
            (open_websocket(address).await?, frame(&json)?)
        } else {
            let get =
                format!("GET /v1/subscribe?format={format}&pattern=events/{topic} HTTP/1.1\r\nhost: {address}\r\n\r\n");
            (connect(address).await?, get.into())
        };
        exchange(&mut socket, &request, "subscribed").await?;
        Ok(Self {
            socket,
            input: Vec::with_capacity(READ_BYTES),
        })
    }

    /// Reads once, and returns the number of messages.
    pub(crate) async fn receive(&mut self) -> io::Result<usize> {
        self.input.drain(..self.input.len().saturating_sub(1));
        if self.socket.read_buf(&mut self.input).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        // In pieces whose sums fit into a byte, which the compiler turns into vector instructions.
        let marks = |(these, next): (&[u8], &[u8])| -> usize {
            let pairs = these.iter().zip(next);
            pairs
                .fold(0u8, |sum, (this, next)| {
                    sum.wrapping_add(u8::from((*this == MARK) & (*next == MARK)))
                })
                .into()
        };
        Ok(self.input.chunks(128).zip(self.input[1..].chunks(128)).map(marks).sum())
    }
}

async fn connect(address: &str) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

async fn open_websocket(address: &str) -> io::Result<TcpStream> {
    let upgrade = format!(
        "GET /v1/socket HTTP/1.1\r\nhost: {address}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    );
    let mut socket = connect(address).await?;
    exchange(&mut socket, upgrade.as_bytes(), "hello").await?;
    Ok(socket)
}

/// A whole text frame with a length of two bytes. Its mask of zeros changes nothing.
fn frame(json: &str) -> io::Result<Vec<u8>> {
    let json = format!("{json:126}");
    let [high, low] = u16::try_from(json.len()).map_err(io::Error::other)?.to_be_bytes();
    Ok([&[0x81, 0x80 | 126, high, low, 0, 0, 0, 0], json.as_bytes()].concat())
}

/// Sends a request, and reads the answer, which ends with a JSON object and has to contain `expected`.
async fn exchange(socket: &mut TcpStream, request: &[u8], expected: &str) -> io::Result<()> {
    socket.write_all(request).await?;
    let mut answer = Vec::with_capacity(1024);
    while !answer.trim_ascii_end().ends_with(b"}") {
        if socket.read_buf(&mut answer).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    match String::from_utf8_lossy(&answer) {
        answer if answer.contains(expected) => Ok(()),
        answer => Err(io::Error::other(answer)),
    }
}
