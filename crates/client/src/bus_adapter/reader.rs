//! A subscription of the bus of a client, which survives the loss of its sockets.

use std::fmt::Write;
use std::task::{Context, Poll, ready};

use bellwether_bus::{Absences, Cursor, Error, Feed, Received, Wanted};
use bellwether_message::socket::{CURSOR_SEPARATOR, Malformed, Record, Records, blank_draft};
use bellwether_message::{Draft, MessageId, NodeId};
use bytes::Bytes;
use serde_json::json;

use crate::lasting_stream::{Change, Dialing, LastingStream};
use crate::socket::{Channel, Event, Notice};
use crate::{CallError, Client, StreamError, SubscribeError};

pub(super) struct Reader {
    client: Client,
    wanted: Wanted,
    channel: LastingStream<Channel>,
    /// The records of the present frame, and how many of their bytes are read.
    frame: (Vec<u8>, usize),
    position: Position,
    /// The last message without its payload. The next one often has the same topic.
    model: Draft,
    absences: Absences,
    /// An item that was found before the first one was asked for.
    first: Option<Error>,
    is_draining: bool,
}

/// The position after the last item that was returned.
struct Position {
    token: Option<Cursor>,
    /// The last message of each feed that was returned after the token. The feed of the next message is at the end, with the seq 0
    /// if none was.
    since_token: Vec<MessageId>,
}

impl Reader {
    pub(super) async fn open(client: &Client, wanted: Wanted) -> Result<Self, Error> {
        let opened = dial(client, &wanted, wanted.after.clone()).await;
        let mut channel = opened.map_err(|err| Error::failed(SubscribeError::from(err)))?;
        let report = channel.received();
        let mut this = Self {
            client: client.clone(),
            channel: LastingStream::new(channel),
            frame: Default::default(),
            position: Position {
                token: wanted.after.clone(),
                since_token: Vec::new(),
            },
            model: blank_draft(),
            absences: Absences::default(),
            first: None,
            is_draining: false,
            wanted,
        };
        // So it has a cursor from the beginning.
        this.first = report.and_then(|report| this.on_event(report));
        Ok(this)
    }

    /// The next message of the present frame.
    fn next_message(&mut self) -> Result<Option<Received>, Malformed> {
        let (frame, read) = &mut self.frame;
        let mut records = Records::new(frame.get(*read..).unwrap_or_default());
        while let Some(record) = records.next() {
            *read = frame.len() - records.unread_bytes();
            match record? {
                Record::Source { instance, node, epoch } => {
                    let node = NodeId::new(node).map_err(|_| Malformed)?;
                    let seq = 0;
                    self.position.begin_feed(MessageId {
                        instance,
                        node,
                        epoch,
                        seq,
                    });
                }
                Record::Cursor(token) => self.position.move_to(Cursor::new(Bytes::copy_from_slice(token))),
                Record::Message { head, payload } => {
                    head.try_copy_to(&mut self.model).map_err(|_| Malformed)?;
                    let last = self.position.since_token.last_mut().ok_or(Malformed)?;
                    last.seq = head.seq;
                    let mut draft = self.model.clone();
                    draft.payload = payload.to_vec();
                    return Ok(Some(Received {
                        id: last.clone(),
                        timestamp: head.timestamp(last.epoch),
                        draft,
                    }));
                }
            }
        }
        // An idle subscription holds no memory.
        self.frame = Default::default();
        Ok(None)
    }

    /// Returns the item for an event, if it needs one.
    fn on_event(&mut self, event: Event) -> Option<Error> {
        self.channel.on_progress();
        let notice = match event {
            Event::Messages(records) => {
                self.frame = (records, 0);
                return None;
            }
            Event::Notice(notice, token) => {
                self.position.move_to(token);
                *notice
            }
        };
        match notice {
            Notice::Subscribed { unreached, cut_off } => self.on_reach(unreached, cut_off),
            // After a disconnection, the subscription resumes before the gap, or reports that it could not.
            Notice::Gap { gap } if !gap.is_disconnection() => Some(Error::Gap(gap)),
            Notice::EpochEnded { epoch_ended } if epoch_ended.tail_unknown => {
                Some(Error::TailUnknown(epoch_ended.node))
            }
            Notice::Unsubscribed => {
                self.channel.end();
                None
            }
            _ => None,
        }
    }

    fn on_reach(&mut self, unreached: Vec<NodeId>, is_cut_off: bool) -> Option<Error> {
        let news = self.absences.on_report(unreached, is_cut_off);
        news.filter(|_| self.wanted.tells_of_absences)
    }

    /// Returns the item for a change of the connection, if it needs one.
    fn on_change(&mut self, change: Change) -> Option<Error> {
        match change {
            Change::Received => None,
            Change::Lost(_) if self.is_draining => {
                self.channel.end();
                self.cannot_resume().then_some(Error::NotResumed)
            }
            Change::Lost(_) => self.on_reach(Vec::new(), true),
            Change::Reconnected { .. } => self.cannot_resume().then_some(Error::NotResumed),
            Change::Failed(source) => Some(Error::failed(StreamError::Lost { loss: source.into() })),
            Change::NotResumed(source) => Some(Error::failed(StreamError::NotResumed { source })),
        }
    }

    /// The messages of a queue group are never replayed.
    fn cannot_resume(&self) -> bool {
        self.wanted.pattern.queue().is_some() || self.position.token.is_none()
    }
}

impl Feed<Received> for Reader {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Received, Error>>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(Err(first)));
        }
        loop {
            let item = match self.next_message() {
                Ok(Some(message)) => return Poll::Ready(Some(Ok(message))),
                Err(Malformed) => {
                    self.frame = Default::default();
                    self.channel.end();
                    Some(Error::failed(CallError::invalid_frame(self.client.node())))
                }
                Ok(None) => match self.channel.open().and_then(Channel::received) {
                    Some(event) => self.on_event(event),
                    None => {
                        let dial = || dial(&self.client, &self.wanted, self.position.cursor());
                        match ready!(self.channel.poll(context, dial)) {
                            Some(change) => self.on_change(change),
                            None => return Poll::Ready(None),
                        }
                    }
                },
            };
            if let Some(item) = item {
                return Poll::Ready(Some(Err(item)));
            }
        }
    }

    fn cursor(&mut self) -> Option<Cursor> {
        self.position.cursor()
    }

    fn drain(&mut self) {
        self.is_draining = true;
        match self.channel.open() {
            Some(channel) => channel.drain(),
            None => drop(self.channel.end()),
        }
    }
}

impl Position {
    fn begin_feed(&mut self, feed: MessageId) {
        let is_same =
            |known: &MessageId| (known.instance, &known.node, known.epoch) == (feed.instance, &feed.node, feed.epoch);
        let known = self.since_token.iter().position(is_same);
        let last = known.map_or(feed, |index| self.since_token.remove(index));
        self.since_token.push(last);
    }

    fn move_to(&mut self, token: Option<Cursor>) {
        if token.is_some() {
            self.token = token;
            self.since_token.clear();
        }
    }

    fn cursor(&self) -> Option<Cursor> {
        let mut text = self.token.as_ref()?.to_string();
        for id in self.since_token.iter().filter(|id| id.seq > 0) {
            write!(text, "{CURSOR_SEPARATOR}{id}").ok()?;
        }
        Cursor::new(text.into())
    }
}

fn dial(client: &Client, wanted: &Wanted, after: Option<Cursor>) -> Dialing<Channel> {
    let is_in_queue = wanted.pattern.queue().is_some();
    let frame = json!({
        "op": "subscribe",
        "patterns": [format!("{}/{}", wanted.instance, wanted.pattern)],
        "from": after.filter(|_| !is_in_queue).map(|cursor| format!("id:{cursor}")),
        "at_once": wanted.at_once,
    });
    Box::pin(Channel::subscribe(client.clone(), frame, is_in_queue))
}
