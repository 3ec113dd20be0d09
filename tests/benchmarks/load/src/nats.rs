//! As much of the protocol of NATS as the benchmark needs.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const READ_BYTES: usize = 256 * 1024;

pub(crate) struct Nats {
    socket: TcpStream,
    /// Received bytes that are no whole operation yet.
    input: Vec<u8>,
    has_pong: bool,
}

impl Nats {
    /// Connects, and waits until the server has the subscription.
    pub(crate) async fn connect(address: &str, subject: Option<&str>) -> io::Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let mut client = Self {
            socket,
            input: Vec::with_capacity(READ_BYTES),
            has_pong: false,
        };
        let subscribe = subject
            .map(|subject| format!("SUB {subject} 1\r\n"))
            .unwrap_or_default();
        let hello = format!("CONNECT {{\"verbose\":false,\"headers\":true}}\r\n{subscribe}PING\r\n");
        client.send(hello.as_bytes()).await?;
        while !client.has_pong {
            client.receive(|_, _| ()).await?;
        }
        Ok(client)
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes).await
    }

    /// Reads once, and passes on the reply subject and the payload of each message. Returns their number.
    pub(crate) async fn receive(&mut self, mut on_message: impl FnMut(&str, &[u8])) -> io::Result<usize> {
        if self.socket.read_buf(&mut self.input).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let (mut rest, mut messages, mut is_pinged) = (&self.input[..], 0, false);
        while let Some(end) = rest.iter().position(|byte| *byte == b'\r') {
            let (line, mut length) = (&rest[..end], end + 2);
            if line.starts_with(b"MSG") || line.starts_with(b"HMSG") {
                let mut words = line.rsplit(|byte| *byte == b' ');
                let mut size = || {
                    words
                        .next()
                        .unwrap_or_default()
                        .iter()
                        .fold(0, |size, digit| size * 10 + usize::from(digit & 15))
                };
                let (whole, headers) = (size(), if line[0] == b'H' { size() } else { 0 });
                let Some(payload) = rest.get(length + headers..length + whole + 2) else {
                    break;
                };
                // Without a reply subject, this is the id of the subscription.
                let reply = words
                    .next()
                    .filter(|word| word.len() > 1)
                    .and_then(|word| str::from_utf8(word).ok());
                on_message(reply.unwrap_or_default(), &payload[..whole - headers]);
                (length, messages) = (length + whole + 2, messages + 1);
            } else if line.starts_with(b"-ERR") {
                return Err(io::Error::other(String::from_utf8_lossy(line)));
            }
            let Some(behind) = rest.get(length..) else { break };
            is_pinged |= line == b"PING";
            self.has_pong |= line == b"PONG";
            rest = behind;
        }
        self.input.drain(..self.input.len() - rest.len());
        if is_pinged {
            self.send(b"PONG\r\n").await?;
        }
        Ok(messages)
    }
}

/// The operation that publishes a message. `reply` may be empty.
pub(crate) fn message(subject: &str, reply: &str, payload: &str) -> String {
    let blank = if reply.is_empty() { "" } else { " " };
    format!("PUB {subject}{blank}{reply} {}\r\n{payload}\r\n", payload.len())
}
