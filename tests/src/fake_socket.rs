//! The end of a node on a WebSocket of `bellwether.v2`, which follows the script of a test. It blocks, so give it a thread.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use bellwether_message::socket::{Answer, PROTOCOL, Run, RunOptions, blank_draft, write_answer};
use bellwether_message::{Draft, Instance};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::{Message, WebSocket};

/// The socket of one client at the node `a`, in epoch 17. Dropping it closes the connection.
#[derive(Debug)]
pub struct FakeSocket(WebSocket<TcpStream>);

/// A message as the client has sent it.
#[derive(Debug)]
pub struct Sent {
    /// The number by which it is answered.
    pub number: u32,
    /// Its instance.
    pub instance: Instance,
    /// The options of its publisher.
    pub options: RunOptions,
    /// Whether an earlier attempt may have published it.
    pub is_repeated: bool,
    /// The message.
    pub draft: Draft,
}

impl FakeSocket {
    /// Accepts the next WebSocket. Other requests, such as probes, get 200.
    pub fn accept(listener: &TcpListener) -> Self {
        let mut stream = Self::accept_request(listener);
        let head = format!(
            "HTTP/1.1 101 \r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-protocol: {PROTOCOL}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).expect("the client waits");
        let mut this = Self(WebSocket::from_raw_socket(stream, Role::Server, None));
        this.say(&json!({"op": "hello", "node": "a", "epoch": 17, "max_frame_bytes": 1 << 20}));
        this
    }

    /// Accepts the next request for a WebSocket, and leaves its answer to the caller.
    pub fn accept_request(listener: &TcpListener) -> TcpStream {
        loop {
            let (mut stream, _) = listener.accept().expect("a client connects");
            while let Some(head) = read_head(&mut stream) {
                if head.starts_with(b"GET /v1/socket ") {
                    return stream;
                }
                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
                stream.write_all(answer).expect("the client waits");
            }
        }
    }

    /// The messages of the next frame; `None` when the client has gone.
    pub fn receive(&mut self) -> Option<Vec<Sent>> {
        let Message::Binary(frame) = self.0.read().ok()? else {
            return None;
        };
        let mut rest = &frame[..];
        let mut messages = Vec::new();
        while !rest.is_empty() {
            let run = Run::take_from(&mut rest).expect("the frame is valid");
            let mut draft = blank_draft();
            run.head.try_copy_to(&mut draft).expect("the head is valid");
            messages.extend(run.payloads.zip(run.number..).map(|(payload, number)| Sent {
                number,
                instance: run.instance,
                options: run.options,
                is_repeated: run.first_attempt.is_some(),
                draft: draft.clone().payload(draft.content_type.clone(), payload),
            }));
        }
        Some(messages)
    }

    /// Says that a message is published. Its seq is its number plus one.
    pub fn publish(&mut self, sent: &Sent) {
        let answer = Answer {
            number: sent.number,
            count: 1,
            seq: u64::from(sent.number) + 1,
        };
        let mut frame = Vec::new();
        write_answer(answer, &mut frame);
        self.0.send(Message::binary(frame)).expect("the client is there");
    }

    /// Refuses a message.
    pub fn refuse(&mut self, sent: &Sent, status: u16, reason: &str, words: &str) {
        self.say(&json!({"op": "refused", "number": sent.number, "status": status, "reason": reason, "error": words}));
    }

    /// Sends a frame of JSON.
    pub fn say(&mut self, frame: &Value) {
        (self.0.send(Message::text(frame.to_string()))).expect("the client is there");
    }

    /// Ends its side of the connection, and returns the messages that the client has sent until it has noticed that.
    pub fn hang_up(mut self) -> Vec<Sent> {
        (self.0.get_mut().shutdown(std::net::Shutdown::Write)).expect("the connection is open");
        std::iter::from_fn(|| self.receive()).flatten().collect()
    }
}

/// `None` if the client has closed the connection.
fn read_head(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).ok()?;
        head.extend(byte);
    }
    Some(head)
}
