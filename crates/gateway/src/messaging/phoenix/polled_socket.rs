//! A socket for clients that cannot open a WebSocket: its messages travel in requests.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use axum::extract::ws::{CloseCode, Message, Utf8Bytes};
use bellwether_lock::Mutex;
use futures_core::Stream;
use futures_sink::Sink;
use tokio::sync::mpsc;

/// Messages of the client that wait to be handled. When full, its requests wait.
const INBOX_MESSAGES: usize = 16;
/// While this many bytes wait for the client, nothing more is accepted for it. One message may exceed the limit.
const OUTGOING_BYTES: usize = 64 * 1024;

/// The node's end. It has no binary messages for the client.
#[derive(Debug)]
pub(crate) struct PolledSocket {
    inbox: mpsc::Receiver<Message>,
    outgoing: Arc<Outgoing>,
}

/// The client's end, used by its requests. When it is dropped, the socket ends.
#[derive(Debug)]
pub(crate) struct PollingClient {
    inbox: mpsc::Sender<Message>,
    outgoing: Arc<Outgoing>,
}

/// The socket has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ended {
    /// Why, if the node has closed it.
    pub(crate) code: Option<CloseCode>,
}

/// Messages that wait for the client's next request.
#[derive(Debug, Default)]
struct Outgoing(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    messages: Vec<Utf8Bytes>,
    bytes: usize,
    ended: Option<Ended>,
    /// Waits for a message.
    client: Option<Waker>,
    /// Waits until the client has taken the messages.
    node: Option<Waker>,
}

impl PolledSocket {
    pub(crate) fn new() -> (Self, PollingClient) {
        let (sender, inbox) = mpsc::channel(INBOX_MESSAGES);
        let outgoing = Arc::<Outgoing>::default();
        let client = PollingClient {
            inbox: sender,
            outgoing: outgoing.clone(),
        };
        (Self { inbox, outgoing }, client)
    }
}

impl PollingClient {
    /// Passes on a message of the client.
    pub(crate) async fn send(&self, message: Message) -> Result<(), Ended> {
        let sent = self.inbox.send(message).await;
        sent.map_err(|_| self.outgoing.0.lock().ended.unwrap_or(Ended { code: None }))
    }

    /// Records that the client is there.
    pub(crate) fn touch(&self) {
        // If the inbox is full, the messages in it show the same.
        let _ = self.inbox.try_send(Message::Ping(axum::body::Bytes::new()));
    }

    /// The messages that wait for the client, at least one.
    pub(crate) fn poll_messages(&self, context: &mut Context<'_>) -> Poll<Result<Vec<Utf8Bytes>, Ended>> {
        let mut waiting = self.outgoing.0.lock();
        match (waiting.messages.is_empty(), waiting.ended) {
            (false, _) => {
                waiting.bytes = 0;
                let messages = std::mem::take(&mut waiting.messages);
                let node = waiting.node.take();
                drop(waiting);
                node.into_iter().for_each(Waker::wake);
                Poll::Ready(Ok(messages))
            }
            (true, Some(ended)) => Poll::Ready(Err(ended)),
            (true, None) => {
                waiting.client = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Outgoing {
    /// Changes the pending frames, and wakes the client.
    fn change(&self, change: impl FnOnce(&mut Waiting)) {
        let mut waiting = self.0.lock();
        change(&mut waiting);
        let client = waiting.client.take();
        drop(waiting);
        client.into_iter().for_each(Waker::wake);
    }

    /// Ready when fewer than `bytes` wait.
    fn poll_below(&self, bytes: usize, context: &mut Context<'_>) -> Poll<Result<(), axum::Error>> {
        let mut waiting = self.0.lock();
        if waiting.bytes < bytes {
            return Poll::Ready(Ok(()));
        }
        waiting.node = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Drop for PolledSocket {
    fn drop(&mut self) {
        self.outgoing.change(|waiting| {
            waiting.ended.get_or_insert(Ended { code: None });
        });
    }
}

impl Stream for PolledSocket {
    type Item = Result<Message, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.outgoing.0.lock().ended.is_some() {
            return Poll::Ready(None);
        }
        self.inbox.poll_recv(context).map(|message| message.map(Ok))
    }
}

impl Sink<Message> for PolledSocket {
    type Error = axum::Error;

    fn poll_ready(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<(), axum::Error>> {
        self.outgoing.poll_below(OUTGOING_BYTES, context)
    }

    fn start_send(self: Pin<&mut Self>, message: Message) -> Result<(), axum::Error> {
        self.outgoing.change(|waiting| match message {
            Message::Text(text) => {
                waiting.bytes += text.len();
                waiting.messages.push(text);
            }
            Message::Close(close) => {
                let code = close.map(|close| close.code);
                waiting.ended = Some(Ended { code });
            }
            Message::Binary(_) | Message::Ping(_) | Message::Pong(_) => {}
        });
        Ok(())
    }

    /// Ready when the client has taken everything.
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<(), axum::Error>> {
        self.outgoing.poll_below(1, context)
    }

    fn poll_close(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<Result<(), axum::Error>> {
        Poll::Ready(Ok(()))
    }
}
