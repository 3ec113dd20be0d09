//! One subscription or watch on one socket.
//!
//! The socket's task always reads, so a channel that its program does not read holds up no other. Credit bounds what it holds; the rest
//! waits in the node's buffer, whose overflow is reported as a gap.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bellwether_bus::Cursor;
use serde_json::Value;
use tokio::time::timeout;

use super::{Notice, Socket};
use crate::client::Client;
use crate::error::CallError;
use crate::event_stream::Loss;
use crate::lasting_stream::Receive;

/// Bytes that the node may send ahead of the program, at first. One message may exceed them. A member of a queue group stays there,
/// so that it does not hold messages which other members could take.
const FIRST_CREDIT: usize = 64 * 1024;
/// The credit of a program that has read everything doubles up to this size.
const MAX_CREDIT: usize = 1024 * 1024;

/// Dropping it unsubscribes.
pub(crate) struct Channel {
    client: Client,
    socket: Arc<Socket>,
    id: u64,
    received: VecDeque<Event>,
    /// `None` for a watch, which needs none.
    credit: Option<Credit>,
}

struct Credit {
    size: usize,
    max_size: usize,
    /// Bytes that the program has read since credit was last given, and since it last had read everything.
    used: usize,
    read_at_once: usize,
}

/// What the node sends for a channel.
#[derive(Debug)]
pub(crate) enum Event {
    /// [Records](bellwether_message::socket::Records).
    Messages(Vec<u8>),
    /// With the resume token after it.
    Notice(Box<Notice>, Option<Cursor>),
}

/// The events that a channel has not taken yet, each with the credit that it has cost.
#[derive(Debug, Default)]
pub(super) struct Queue {
    events: VecDeque<(Event, usize)>,
    reader: Option<Waker>,
}

impl Queue {
    pub(super) fn push(&mut self, event: Event, cost: usize) {
        // These cost no credit, and each outdates the one before.
        if is_report(&event) {
            self.events.pop_back_if(|(last, _)| is_report(last));
        }
        self.events.push_back((event, cost));
        self.wake();
    }

    pub(super) fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

fn is_report(event: &Event) -> bool {
    matches!(event, Event::Notice(notice, _) if matches!(**notice, Notice::Subscribed { .. } | Notice::Members(_) | Notice::Backends(_)))
}

impl Channel {
    /// Sends a `subscribe` frame, which lacks only its id and credit, and waits until the node confirms it. Cancel safe.
    pub(crate) async fn subscribe(client: Client, frame: Value, is_in_queue: bool) -> Result<Self, CallError> {
        let max_credit = if is_in_queue { FIRST_CREDIT } else { MAX_CREDIT };
        client
            .until_back(|| Self::open(&client, frame.clone(), Some(max_credit)))
            .await
    }

    /// Sends a frame that watches a list, and lacks only its id. Cancel safe.
    pub(crate) async fn watch(client: Client, frame: Value) -> Result<Self, CallError> {
        client.until_back(|| Self::open(&client, frame.clone(), None)).await
    }

    async fn open(client: &Client, mut frame: Value, max_credit: Option<usize>) -> Result<Self, CallError> {
        let socket = client.socket().await?;
        let id = {
            let mut state = socket.state.lock();
            state.last_id += 1;
            let id = state.last_id;
            if let Some(fields) = frame.as_object_mut() {
                fields.insert("id".to_owned(), id.to_string().into());
                fields.extend(max_credit.map(|_| ("credit".to_owned(), FIRST_CREDIT.into())));
            }
            state.channels.insert(id, Queue::default());
            state.request(frame.to_string());
            id
        };
        let mut this = Self {
            client: client.clone(),
            socket,
            id,
            received: VecDeque::new(),
            credit: max_credit.map(|max_size| Credit {
                size: FIRST_CREDIT,
                max_size,
                used: 0,
                read_at_once: 0,
            }),
        };
        let waited = client.settings().options.answer_timeout;
        let answer = timeout(waited, poll_fn(|context| this.poll_event(context))).await;
        let node = client.node().clone();
        match answer.unwrap_or(Err(CallError::Silent { node, waited })) {
            Ok(Event::Notice(notice, cursor)) => match *notice {
                Notice::Error(refusal) => Err(this.fail(refusal.into())),
                first => {
                    this.received.push_back(Event::Notice(first.into(), cursor));
                    Ok(this)
                }
            },
            Ok(Event::Messages(_)) => Err(client.unexpected_json()),
            Err(err) => Err(this.fail(err)),
        }
    }

    /// If the node is stopping, full or frozen, the next attempt should get the chance to reach another.
    fn fail(&self, err: CallError) -> CallError {
        if err.may_heal() {
            self.socket.retire();
        }
        err
    }

    /// An event that was received already.
    pub(crate) fn received(&mut self) -> Option<Event> {
        self.received.pop_front()
    }

    /// Has the node send the messages that are meant for it already, and then [`Notice::Unsubscribed`].
    pub(crate) fn drain(&self) {
        self.socket.state.lock().request(self.frame("drain", ""));
    }

    /// Takes the next event. The program has read all earlier ones, so the node may send as much again.
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Result<Event, CallError>> {
        let mut state = self.socket.state.lock();
        let state = &mut *state;
        let queue = state.channels.entry(self.id).or_default();
        let next = queue.events.pop_front();
        if next.is_none() {
            queue.reader = Some(context.waker().clone());
        }
        let cost = next.as_ref().map(|(_, cost)| *cost);
        if let Some(more) = self.credit.as_mut().and_then(|credit| credit.on_read(cost)) {
            state.request(self.frame("credit", &format!(r#","n":{more}"#)));
        }
        match (next, &state.loss) {
            (Some((event, _)), _) => Poll::Ready(Ok(event)),
            (None, Some(loss)) => Poll::Ready(Err(loss.copy())),
            (None, None) => Poll::Pending,
        }
    }

    fn frame(&self, op: &str, further_fields: &str) -> String {
        format!(r#"{{"op":"{op}","id":"{}"{further_fields}}}"#, self.id)
    }
}

impl Credit {
    /// Takes the cost of the event that the program reads next; `None` if it has read all. Returns the credit to give now.
    fn on_read(&mut self, cost: Option<usize>) -> Option<usize> {
        let mut growth = 0;
        match cost {
            Some(cost) => {
                self.used += cost;
                self.read_at_once += cost;
            }
            // The node may have waited for credit.
            None if std::mem::take(&mut self.read_at_once) >= self.size / 2 => {
                growth = self.size.min(self.max_size - self.size);
            }
            None => {}
        }
        self.size += growth;
        (growth > 0 || self.used >= self.size / 4).then(|| std::mem::take(&mut self.used) + growth)
    }
}

impl Receive for Channel {
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Loss>> {
        self.poll_event(context).map(|event| match event? {
            Event::Notice(notice, _) if matches!(*notice, Notice::Ended) => Err(Loss::Ended {
                node: self.client.node().clone(),
            }),
            event => {
                self.received.push_back(event);
                Ok(())
            }
        })
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        let mut state = self.socket.state.lock();
        state.channels.remove(&self.id);
        state.request(self.frame("unsubscribe", ""));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credit_is_returned_in_quarters_and_grows_only_for_a_program_that_keeps_up() {
        let mut credit = Credit {
            size: 100,
            max_size: 300,
            used: 0,
            read_at_once: 0,
        };
        let given = [
            Some(20),
            Some(20),
            None,
            Some(60),
            None,
            Some(150),
            None,
            Some(160),
            None,
        ]
        .map(|cost| credit.on_read(cost));
        assert_eq!(
            given,
            [
                None,
                Some(40),
                None,
                Some(60),
                Some(100),
                Some(150),
                Some(100),
                Some(160),
                None
            ]
        );
        assert_eq!(credit.size, 300);
    }
}
