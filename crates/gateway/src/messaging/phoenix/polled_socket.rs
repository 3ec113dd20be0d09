//! A socket for clients that cannot open a WebSocket: its messages travel in requests.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bellwether::{Reservation, SMALL_BYTES};
use bellwether_delivery::{Carrier, Inserted, Message, Place, ReadError};
use bellwether_lock::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Messages of the client that wait to be handled. When full, its requests wait.
const INBOX_MESSAGES: usize = 16;

/// The node's end. It has no binary messages for the client.
#[derive(Debug)]
pub(crate) struct PolledSocket {
    inbox: mpsc::Receiver<Message>,
    outgoing: Arc<Outgoing>,
    /// Counts the messages that wait for the client.
    reserved: Option<Reservation>,
    /// Since when the client has had messages to take, and their bytes. Its requests come on other connections, so only this
    /// shows its pace.
    offered: Option<(Instant, usize)>,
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
    pub(crate) code: Option<u16>,
}

/// Messages that wait for the client's next request.
#[derive(Debug, Default)]
struct Outgoing(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    /// Each with the large payload that belongs into it.
    messages: Vec<(String, Inserted)>,
    /// Set from a large answer until the next request. The client is still reading, from buffers that the node cannot see. So it
    /// need not make room, and the socket takes no further deliveries, which would take memory.
    is_reading: bool,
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
        (
            Self {
                inbox,
                outgoing,
                reserved: None,
                offered: None,
            },
            client,
        )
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
        let _ = self.inbox.try_send(Message::Pong(Vec::new()));
    }

    /// The messages that wait for the client, at least one.
    pub(crate) fn poll_messages(&self, context: &mut Context<'_>) -> Poll<Result<Vec<String>, Ended>> {
        let mut waiting = self.outgoing.0.lock();
        let messages = std::mem::take(&mut waiting.messages);
        let size =
            |(text, inserted): &(String, Inserted)| text.len() + inserted.as_ref().map_or(0, |(_, large)| large.len());
        let was_reading = std::mem::replace(
            &mut waiting.is_reading,
            messages.iter().map(size).sum::<usize>() > SMALL_BYTES,
        );
        let node = waiting.node.take_if(|_| was_reading || !messages.is_empty());
        let polled = match (messages.is_empty(), waiting.ended) {
            (false, _) => Poll::Ready(Ok(messages)),
            (true, Some(ended)) => Poll::Ready(Err(ended)),
            (true, None) => {
                waiting.client = Some(context.waker().clone());
                Poll::Pending
            }
        };
        drop(waiting);
        node.into_iter().for_each(Waker::wake);
        polled.map_ok(|messages| messages.into_iter().map(whole).collect())
    }
}

fn whole((mut text, inserted): (String, Inserted)) -> String {
    if let Some((at, large)) = inserted {
        text.insert_str(at, &String::from_utf8_lossy(&large));
    }
    text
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
}

impl Drop for PolledSocket {
    fn drop(&mut self) {
        self.outgoing.change(|waiting| {
            // Its client does not read, and the messages no longer count towards the budget.
            if waiting.ended.is_none() {
                (waiting.ended, waiting.messages) = (Some(Ended { code: None }), Vec::new());
            }
        });
    }
}

impl Carrier for PolledSocket {
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, ReadError>> {
        if self.outgoing.0.lock().ended.is_some() {
            return Poll::Ready(Err(ReadError::Gone));
        }
        self.inbox
            .poll_recv(context)
            .map(|message| message.ok_or(ReadError::Gone))
    }

    fn push(&mut self, message: Message, inserted: Inserted) {
        if let Message::Text(text) = &message {
            let (_, bytes) = self.offered.get_or_insert_with(|| (Instant::now(), 0));
            *bytes += text.len() + inserted.as_ref().map_or(0, |(_, payload)| payload.len());
        }
        self.outgoing.change(|waiting| match message {
            Message::Text(text) => waiting.messages.push((text, inserted)),
            Message::Close(close) => {
                let code = close.map(|(code, _)| code);
                waiting.ended = Some(Ended { code });
            }
            Message::Binary(_) | Message::Ping(_) | Message::Pong(_) => {}
        });
    }

    fn poll_flush(&mut self, context: &mut Context<'_>, _: &mut bool) -> Poll<io::Result<()>> {
        let (mut waiting, place) = (self.outgoing.0.lock(), Place::current());
        let reserved = self.reserved.get_or_insert_with(|| place.pool().count(0));
        reserved.set(waiting.messages.iter().map(|(text, _)| text.capacity()).sum());
        match waiting.is_reading {
            true => place.on_out_of_sight(),
            false => place.on_offered(waiting.messages.is_empty()),
        }
        if waiting.messages.is_empty() && !waiting.is_reading {
            if let Some((since, bytes)) = self.offered.take() {
                place.on_taken(bytes, since.elapsed());
            }
            return Poll::Ready(Ok(()));
        }
        waiting.node = Some(context.waker().clone());
        Poll::Pending
    }
}
