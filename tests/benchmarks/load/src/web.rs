//! Publishes one message at a time over HTTP or a WebSocket.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) struct Web {
    socket: TcpStream,
    request: Vec<u8>,
}

impl Web {
    pub(crate) async fn connect(address: &str, is_websocket: bool, topic: &str, payload: &str) -> io::Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let length = payload.len();
        let post = format!(
            "POST /v1/publish/events/{topic} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {length}\r\n\r\n{payload}"
        );
        let mut client = Self {
            socket,
            request: post.into(),
        };
        if is_websocket {
            let upgrade = format!(
                "GET /v1/socket HTTP/1.1\r\nhost: {address}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                 sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
            );
            client.request = upgrade.into();
            client.exchange("hello").await?;
            let json =
                format!(r#"{{"op":"publish","ref":"1","instance":"events","topic":"{topic}","text":"{payload}"}}"#);
            let [high, low] = u16::try_from(json.len()).map_err(io::Error::other)?.to_be_bytes();
            // A whole text frame with a length of two bytes. Its mask of zeros changes nothing.
            client.request = [&[0x81, 0x80 | 126, high, low, 0, 0, 0, 0], json.as_bytes()].concat();
        }
        Ok(client)
    }

    pub(crate) async fn publish(&mut self) -> io::Result<()> {
        self.exchange(r#""id":"events/"#).await
    }

    /// Sends the request, and reads the answer, which ends with a JSON object and has to contain `expected`.
    async fn exchange(&mut self, expected: &str) -> io::Result<()> {
        self.socket.write_all(&self.request).await?;
        let mut answer = Vec::with_capacity(1024);
        while !answer.trim_ascii_end().ends_with(b"}") {
            if self.socket.read_buf(&mut answer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        match String::from_utf8_lossy(&answer) {
            answer if answer.contains(expected) => Ok(()),
            answer => Err(io::Error::other(answer)),
        }
    }
}
