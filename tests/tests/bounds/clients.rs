//! Clients that copy nothing of what they send, and read only when they are told to.

use std::net::SocketAddr;

use bellwether_tests::deadline::soon;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// A connection to the HTTP listener.
pub(crate) struct Http(pub(crate) BufReader<TcpStream>);

impl Http {
    /// Sends the head of a request, which is written as `METHOD PATH`. Each of the `headers` ends with a line break.
    pub(crate) async fn begin(address: SocketAddr, token: &str, request: &str, headers: &str) -> Self {
        let mut this = Self(BufReader::new(TcpStream::connect(address).await.unwrap()));
        let head = format!("{request} HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n{headers}\r\n");
        this.send(head.as_bytes()).await;
        this
    }

    pub(crate) async fn web_socket(address: SocketAddr, token: &str, path: &str) -> Self {
        let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                       sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
        let mut this = Self::begin(address, token, &format!("GET {path}"), upgrade).await;
        assert_eq!(this.status().await, 101);
        this
    }

    /// Ends early if the node has answered and closed the connection.
    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        let _ = self.0.write_all(bytes).await;
    }

    /// Reads the head of the answer, and nothing more.
    pub(crate) async fn status(&mut self) -> u16 {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.0.read_line(&mut head).await.unwrap() > 0, "{head}");
        }
        head.split(' ').nth(1).unwrap().parse().unwrap()
    }

    /// The beginning of what the node sends next.
    pub(crate) async fn glance(&mut self) -> String {
        String::from_utf8_lossy(soon("an answer", self.0.fill_buf()).await.unwrap()).into_owned()
    }

    /// Sends a text frame. Its mask is zero.
    pub(crate) async fn send_frame(&mut self, text: &str) {
        let length = match u16::try_from(text.len()) {
            Ok(short @ ..126) => vec![0x80 | short as u8],
            Ok(length) => [&[0x80 | 126][..], &length.to_be_bytes()].concat(),
            Err(_) => [&[0x80 | 127][..], &(text.len() as u64).to_be_bytes()].concat(),
        };
        self.send(&[&[0x81][..], &length, &[0; 4]].concat()).await;
        self.send(text.as_bytes()).await;
    }

    /// Reads a frame, and returns its beginning.
    pub(crate) async fn frame(&mut self) -> String {
        let reading = async {
            let length = match self.0.read_u16().await? & 0x7f {
                126 => self.0.read_u16().await?.into(),
                127 => self.0.read_u64().await?,
                short => short.into(),
            };
            beginning(&mut self.0, length).await
        };
        soon("a frame", reading).await.unwrap()
    }
}

/// The options of a `CONNECT`. The token may be empty.
pub(crate) fn nats_options(token: &str, more: &str) -> String {
    match token {
        "" => format!(r#"{{"verbose":false{more}}}"#),
        token => format!(r#"{{"verbose":false,"auth_token":"{token}"{more}}}"#),
    }
}

/// A connection to the NATS listener, with a subscription to `r` and all below it.
pub(crate) struct NatsClient(BufReader<TcpStream>);

impl NatsClient {
    pub(crate) async fn connect(address: SocketAddr, token: &str) -> Self {
        let mut this = Self(BufReader::new(TcpStream::connect(address).await.unwrap()));
        let options = nats_options(token, r#","headers":true,"no_responders":true"#);
        this.send(&format!("CONNECT {options}\r\nSUB r 1\r\nSUB r.> 2\r\n"))
            .await;
        this
    }

    pub(crate) async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
    }

    /// Sends a request that is written as `SUBJECT PAYLOAD`. A subject in upper case follows `$JS.API.`.
    pub(crate) async fn request(&mut self, request: &str) {
        self.request_for("r", request).await;
    }

    pub(crate) async fn request_for(&mut self, reply: &str, request: &str) {
        let (subject, payload) = request.split_once(' ').unwrap_or((request, ""));
        let prefix = if subject.starts_with(char::is_uppercase) {
            "$JS.API."
        } else {
            ""
        };
        self.send(&format!("PUB {prefix}{subject} {reply} {}\r\n", payload.len()))
            .await;
        self.send(payload).await;
        self.send("\r\n").await;
    }

    pub(crate) async fn ask(&mut self, request: &str) -> String {
        self.request(request).await;
        self.next().await.1
    }

    /// Reads a message or an error. Returns its size, and its beginning.
    pub(crate) async fn next(&mut self) -> (usize, String) {
        let reading = async {
            loop {
                let mut line = String::new();
                assert!(self.0.read_line(&mut line).await.unwrap() > 0);
                match line.split_whitespace().collect::<Vec<_>>()[..] {
                    ["MSG" | "HMSG", .., bytes] => {
                        let bytes: usize = bytes.parse().unwrap();
                        return (bytes, beginning(&mut self.0, bytes as u64).await.unwrap());
                    }
                    ["-ERR", ..] => return (0, line),
                    _ => {}
                }
            }
        };
        soon("a message", reading).await
    }
}

/// Reads `length` bytes, and keeps the first of them.
async fn beginning(stream: &mut BufReader<TcpStream>, length: u64) -> std::io::Result<String> {
    let mut kept = vec![0; length.min(8192) as usize];
    stream.read_exact(&mut kept).await?;
    tokio::io::copy_buf(&mut stream.take(length - kept.len() as u64), &mut tokio::io::sink()).await?;
    Ok(String::from_utf8_lossy(&kept).into_owned())
}
