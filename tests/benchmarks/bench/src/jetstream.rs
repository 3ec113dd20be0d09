//! NATS JetStream: its server, and a client that does no more than the protocol needs, so that the server is measured.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, bail};
use bellwether_tests::port;
use bellwether_tests::program::find_installed;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};
use tokio::time::{Duration, Instant, sleep};

pub(crate) const PROGRAM: &str = "nats-server";
const START_WITHIN: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Size from which written bytes are sent without waiting for more.
const WRITE_BYTES: usize = 64 * 1024;
/// Time for which a request for messages is valid.
const EXPIRES_NS: u64 = 30_000_000_000;

/// A running server. Killed when dropped.
pub(crate) struct JetStreamServer {
    pub(crate) address: SocketAddr,
    process: Child,
}

impl JetStreamServer {
    /// Starts a server that keeps its streams in a folder. It syncs each message, or as often as by default.
    pub(crate) async fn start(folder: &Path, syncs_each: bool) -> anyhow::Result<Self> {
        let address = port::free_on_loopback();
        let sync = if syncs_each { "sync_interval: always" } else { "" };
        let store = folder.display();
        let config = format!("listen: \"{address}\"\njetstream {{\n  store_dir: \"{store}\"\n  {sync}\n}}\n");
        let file = folder.join("nats.conf");
        std::fs::write(&file, config)?;
        let mut command = Command::new(find_installed(PROGRAM).context("nats-server is not installed")?);
        command
            .arg("--config")
            .arg(&file)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true);
        let server = Self {
            address,
            process: command.spawn()?,
        };
        let began = Instant::now();
        while let Err(err) = NatsClient::connect(address).await {
            if began.elapsed() > START_WITHIN {
                return Err(err.context("the server does not listen"));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(server)
    }

    /// Connects a client that can be answered.
    pub(crate) async fn client(&self) -> anyhow::Result<NatsClient> {
        NatsClient::with_inbox(self.address).await
    }

    pub(crate) async fn kill(mut self) {
        // It may have ended by itself; then a publisher has failed.
        let _ = self.process.kill().await;
    }

    pub(crate) fn pid(&self) -> anyhow::Result<u32> {
        self.process.id().context("the server has exited")
    }
}

/// A connection to the server.
pub(crate) struct NatsClient {
    reader: BufReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    out: Vec<u8>,
    line: Vec<u8>,
    /// Headers and payload of the last message.
    payload: Vec<u8>,
    header_bytes: usize,
    inbox: String,
}

/// A frame of the server.
enum Frame {
    /// A message; its payload is in the client.
    Message {
        /// The subject for its acknowledgement; `None` for answers.
        reply: Option<String>,
    },
    /// The end of a request for messages, or an error.
    Status,
    Pong,
}

impl NatsClient {
    pub(crate) async fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (reader, writer) = stream.into_split();
        let mut this = Self {
            reader: BufReader::with_capacity(WRITE_BYTES, reader),
            writer,
            out: Vec::new(),
            line: Vec::new(),
            payload: Vec::new(),
            header_bytes: 0,
            inbox: format!("_INBOX.{:x}", rand::random::<u64>()),
        };
        this.reader.read_until(b'\n', &mut this.line).await?;
        anyhow::ensure!(this.line.starts_with(b"INFO "), "it is not a NATS server");
        let options = json!({"verbose": false, "pedantic": false, "headers": true, "no_responders": true});
        this.out.extend_from_slice(format!("CONNECT {options}\r\n").as_bytes());
        this.flush().await?;
        Ok(this)
    }

    /// Connects a client that can be answered.
    pub(crate) async fn with_inbox(address: SocketAddr) -> anyhow::Result<Self> {
        let mut client = Self::connect(address).await?;
        let subscribe = format!("SUB {} 1\r\n", client.inbox);
        client.out.extend_from_slice(subscribe.as_bytes());
        client.flush().await?;
        Ok(client)
    }

    /// Sends a request, with one header (`Name: value`) or none, and returns the payload of the answer.
    pub(crate) async fn request(&mut self, subject: &str, header: Option<&str>, body: &[u8]) -> anyhow::Result<&[u8]> {
        let inbox = &self.inbox;
        self.out.extend(match header {
            None => encode(subject, Some(inbox), body),
            Some(header) => {
                let block = format!("NATS/1.0\r\n{header}\r\n\r\n");
                let head = format!(
                    "HPUB {subject} {inbox} {} {}\r\n",
                    block.len(),
                    block.len() + body.len()
                );
                [head.as_bytes(), block.as_bytes(), body, b"\r\n"].concat()
            }
        });
        loop {
            self.send().await?;
            match self.next().await? {
                Frame::Message { .. } => return Ok(&self.payload[self.header_bytes..]),
                Frame::Status => bail!("{subject}: {}", String::from_utf8_lossy(&self.payload).trim_end()),
                Frame::Pong => {}
            }
        }
    }

    /// Sends a request in JSON and returns the answer.
    pub(crate) async fn ask(&mut self, subject: &str, body: &Value) -> anyhow::Result<Value> {
        let answer = self.request(subject, None, body.to_string().as_bytes()).await?;
        let answer: Value = serde_json::from_slice(answer)?;
        match answer.get("error") {
            Some(error) => bail!("{subject}: {error}"),
            None => Ok(answer),
        }
    }

    /// Encodes a message. If it is answered, the answer comes to this client.
    pub(crate) fn message(&self, subject: &str, is_answered: bool, payload: &[u8]) -> Vec<u8> {
        encode(subject, is_answered.then_some(self.inbox.as_str()), payload)
    }

    /// Sends requests, and waits for this many answers: each a `PONG`, or a message that reports no error.
    pub(crate) async fn exchange(&mut self, requests: &[u8], answers: usize) -> anyhow::Result<()> {
        self.send().await?;
        // Without a copy: the server is measured, not this client.
        self.writer.write_all(requests).await?;
        for _ in 0..answers {
            let frame = self.next().await?;
            let answer = String::from_utf8_lossy(&self.payload);
            let is_refused = match frame {
                Frame::Pong => false,
                Frame::Message { .. } => answer.contains(r#""error""#),
                Frame::Status => true,
            };
            anyhow::ensure!(!is_refused, "the server refuses: {answer}");
        }
        Ok(())
    }

    /// Acknowledges messages of a consumer (`STREAM.NAME`) without end, and calls `on_done` for each. Up to `capacity` are
    /// on their way.
    pub(crate) async fn work(&mut self, consumer: &str, capacity: u32, on_done: impl Fn()) -> anyhow::Result<()> {
        let (inbox, next) = (self.inbox.clone(), format!("$JS.API.CONSUMER.MSG.NEXT.{consumer}"));
        let half = capacity / 2;
        let request = json!({"batch": half, "expires": EXPIRES_NS}).to_string();
        let mut expected = 0;
        loop {
            while expected <= half {
                self.write(&next, Some(&inbox), request.as_bytes()).await?;
                expected += half;
            }
            // Buffered messages are answered together.
            if self.reader.buffer().is_empty() {
                self.send().await?;
            }
            match self.next().await? {
                Frame::Message { reply: Some(reply) } => {
                    self.write(&reply, None, b"+ACK").await?;
                    expected -= 1;
                    on_done();
                }
                Frame::Message { reply: None } | Frame::Pong => {}
                Frame::Status => expected = expected.saturating_sub(half),
            }
        }
    }

    /// Waits until the server has read everything.
    pub(crate) async fn flush(&mut self) -> anyhow::Result<()> {
        self.out.extend_from_slice(b"PING\r\n");
        self.send().await?;
        while !matches!(self.next().await?, Frame::Pong) {}
        Ok(())
    }

    /// Publishes a message, together with others.
    pub(crate) async fn write(&mut self, subject: &str, reply: Option<&str>, payload: &[u8]) -> anyhow::Result<()> {
        self.out.extend(encode(subject, reply, payload));
        if self.out.len() >= WRITE_BYTES {
            self.send().await?;
        }
        Ok(())
    }

    async fn send(&mut self) -> anyhow::Result<()> {
        self.writer.write_all(&self.out).await?;
        self.out.clear();
        Ok(())
    }

    async fn next(&mut self) -> anyhow::Result<Frame> {
        loop {
            self.line.clear();
            self.reader.read_until(b'\n', &mut self.line).await?;
            let line = std::str::from_utf8(&self.line)?.trim_end();
            let words: Vec<&str> = line.split(' ').collect();
            match words[..] {
                ["MSG", _, _, ref rest @ ..] | ["HMSG", _, _, ref rest @ .., _] => {
                    // The last word is the size of everything; before it, `HMSG` has the size of the headers.
                    let size: usize = words.last().context("a size")?.parse()?;
                    self.header_bytes = match words[0] {
                        "HMSG" => rest.last().context("a size")?.parse()?,
                        _ => 0,
                    };
                    let reply = match rest {
                        [reply, _] => Some((*reply).to_owned()),
                        _ => None,
                    };
                    self.payload.resize(size + 2, 0);
                    self.reader.read_exact(&mut self.payload).await?;
                    self.payload.truncate(size);
                    let is_status = self.header_bytes > 0 && self.payload.starts_with(b"NATS/1.0 ");
                    return Ok(match is_status {
                        true => Frame::Status,
                        false => Frame::Message { reply },
                    });
                }
                ["PING"] => {
                    // With the requests that wait: this may have been the last frame until they are sent.
                    self.out.extend_from_slice(b"PONG\r\n");
                    self.send().await?;
                }
                ["PONG"] => return Ok(Frame::Pong),
                ["INFO", ..] | ["+OK"] => {}
                _ => bail!("the server has sent `{line}`"),
            }
        }
    }
}

fn encode(subject: &str, reply: Option<&str>, payload: &[u8]) -> Vec<u8> {
    let reply = reply.map(|reply| format!(" {reply}")).unwrap_or_default();
    let head = format!("PUB {subject}{reply} {}\r\n", payload.len());
    [head.as_bytes(), payload, b"\r\n"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_encoded_with_its_size() {
        assert_eq!(encode("s", None, b"ab"), b"PUB s 2\r\nab\r\n");
        assert_eq!(encode("s", Some("_INBOX.1"), b""), b"PUB s _INBOX.1 0\r\n\r\n");
    }
}
